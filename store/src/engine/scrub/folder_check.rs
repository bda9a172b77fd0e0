//! The part of `fsck` that compares the folder with the log, after the content worker has verified the bytes. It finds
//! the changes that the daemon has missed.
//!
//! A difference may only be a change whose event is still on its way. So it is a *suspect* first, and counts once the
//! watcher has reported all earlier events and disk, row and record are still the same. The watcher shows that by its
//! answer to a numbered question, a *barrier*. The path is then examined like any edit, which repairs it, and compared
//! a last time.

use pickbox_fs::FolderError;
use pickbox_fs::lease::Lease;
use pickbox_types::name::RelPath;
use pickbox_types::observation::{Flushed, Question};
use pickbox_types::record::{Body, FileId};
use pickbox_types::stat::Kind;
use rustix::io::Errno;

use super::compare_path::{Compared, Mismatch};
use super::difference::Difference;
use super::folder_walk::{FolderStep, FolderWalk};
use crate::engine::fatal::Fatal;
use crate::engine::mounts::covered;
use crate::engine::ports::{Outgoing, WatchRequest};
use crate::engine::state::Engine;

/// Steps of the walk in one pass, so that edits do not wait for it.
const STEPS_PER_PASS: usize = 4;
/// Suspects from which on the walk pauses until they are decided.
const SUSPECTS_MAX: usize = 1_024;
/// The watcher is asked again after this time: it may have been too busy to take the request.
const ASK_AGAIN_MS: u64 = 10_000;
/// How long the check waits for repairs.
const REPAIR_MS: u64 = 30_000;
/// The pause between two looks at the paths that are being repaired.
const LOOK_MS: u64 = 100;

/// A comparison that is under way.
#[derive(Debug)]
pub(super) struct FolderCheck {
    /// `None` once it has reached all paths.
    walk: Option<FolderWalk>,
    suspects: Vec<(RelPath, Box<Mismatch>)>,
    phase: CheckPhase,
    /// The number of the question whose answer ends this phase.
    barrier: u64,
    /// When the next step of this phase is due.
    due_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CheckPhase {
    /// Paths are compared, and those that differ become suspects.
    Walking,
    /// The watcher reports the events from before the suspects were found.
    Confirming,
    /// The watcher examines the confirmed paths.
    Examining,
    /// What it found is being sent or written, until this time at most.
    Repairing { until_ms: u64 },
}

impl FolderCheck {
    pub(super) fn new(now_ms: u64) -> Self {
        // An answer to a former check must not count for this one.
        let barrier = now_ms << 20;
        let walk = Some(FolderWalk::new());
        let suspects = Vec::new();
        Self { walk, suspects, phase: CheckPhase::Walking, barrier, due_ms: now_ms }
    }

    pub(super) fn deadline(&self) -> u64 {
        self.due_ms
    }

    /// Begins a phase that ends with the watcher's answer.
    fn await_watcher(&mut self, phase: CheckPhase) {
        self.phase = phase;
        self.barrier += 1;
        self.due_ms = 0;
    }
}

impl Engine {
    /// Whether the comparison can go on without an event.
    pub(in crate::engine) fn has_folder_to_check(&self) -> bool {
        self.scrubs.folder_check.as_ref().is_some_and(|check| check.phase == CheckPhase::Walking)
    }

    /// Does the next step of the comparison, if one is due.
    pub(in crate::engine) fn folder_check_pass(&mut self) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        let Some(mut check) = self.scrubs.folder_check.take_if(|check| check.due_ms <= now_ms)
        else {
            return Ok(());
        };
        // While the node is halted, differences are to be expected and would not be repaired. The check ends.
        if let Some(why) = self.why_no_scrub() {
            self.scrubs
                .problems
                .add(format!("the folder was not compared with the replicated log: {why}"));
            return Ok(());
        }
        match check.phase {
            CheckPhase::Walking => self.walk_on(&mut check)?,
            CheckPhase::Confirming | CheckPhase::Examining => {}
            CheckPhase::Repairing { until_ms } => self.report_repairs(&mut check, until_ms)?,
        }
        // Suspects outlive the walk. Ending with it would leave them unrepaired and unreported.
        let is_over = check.walk.is_none() && check.suspects.is_empty();
        if !is_over && matches!(check.phase, CheckPhase::Confirming | CheckPhase::Examining) {
            self.out.push_back(Outgoing::Watch(WatchRequest::Flush(Question::FolderCheck(
                check.barrier,
            ))));
            check.due_ms = now_ms + ASK_AGAIN_MS;
        }
        if is_over {
            // The walk shows neither accounts that this host lacks, nor the files beneath a mount.
            for alarm in self.account_alarms() {
                self.scrubs.problems.add(alarm.text);
            }
            self.review_mounts()?;
            for point in self.mounts.hiding() {
                self.scrubs.problems.add(covered::refusal(point, &self.name));
            }
        }
        self.scrubs.folder_check = (!is_over).then_some(check);
        Ok(())
    }

    fn walk_on(&mut self, check: &mut FolderCheck) -> Result<(), Fatal> {
        for _ in 0..STEPS_PER_PASS {
            let Some(walk) = &mut check.walk else { break };
            let mut directories = Vec::new();
            match walk.step(&self.disk.folder, &self.index)? {
                FolderStep::Done => {
                    check.walk = None;
                    break;
                }
                // The directory was removed, replaced or moved since it was found.
                FolderStep::Failed(
                    FolderError::Absent(_)
                    | FolderError::NotDirectory(_)
                    | FolderError::Unstable(_),
                ) => {
                    self.scrubs.skipped += 1;
                }
                // A mount is reported at the end, if it hides files.
                FolderStep::Failed(error) if error.errno() == Errno::XDEV => {}
                FolderStep::Failed(error) => self.scrubs.problems.add(format!(
                    "{}: cannot be listed ({}): check its permissions and the disk",
                    error.path(),
                    error.errno()
                )),
                FolderStep::Names(dir, names) => {
                    for name in names {
                        let path = dir.path().join(&name);
                        let compared = self.compare_entry(dir, &name)?;
                        // An ignored directory is not entered. An entry that cannot be examined may be a directory, so
                        // it is tried.
                        if compared != Compared::Exempt
                            && dir.look(&name).may_be(|stat| stat.kind == Kind::Directory)
                        {
                            directories.push(path.clone());
                        }
                        match compared {
                            Compared::Equal | Compared::Exempt => {}
                            Compared::Changing => self.skip_changing(&path),
                            Compared::Differs(mismatch) => check.suspects.push((path, mismatch)),
                        }
                    }
                }
            }
            for path in directories {
                walk.enter(path);
            }
        }
        // The limit bounds the memory for a folder in which everything differs.
        if check.walk.is_none() || check.suspects.len() >= SUSPECTS_MAX {
            check.await_watcher(CheckPhase::Confirming);
        }
        Ok(())
    }

    fn skip_changing(&mut self, path: &RelPath) {
        log::debug!("event=fsck_skipped path=\"{path}\"");
        self.scrubs.skipped += 1;
    }

    /// Takes the watcher's answer to a question of the comparison.
    pub(in crate::engine) fn folder_check_flushed(
        &mut self,
        number: u64,
        flushed: &Flushed,
    ) -> Result<(), Fatal> {
        let Some(mut check) = self.scrubs.folder_check.take_if(|check| check.barrier == number)
        else {
            return Ok(());
        };
        match check.phase {
            CheckPhase::Confirming => {
                for (path, before) in std::mem::take(&mut check.suspects) {
                    match self.compare_path(&path)? {
                        // Nothing has moved, and all earlier events are in: the daemon has missed this difference. One
                        // that has changed since may have an event after the barrier, and would be a false report.
                        Compared::Differs(now)
                            if now == before && !self.may_change_silently(&path, &now, flushed) =>
                        {
                            self.examine_mismatch(&path, &now)?;
                            check.suspects.push((path, now));
                        }
                        Compared::Differs(_) | Compared::Changing => self.skip_changing(&path),
                        Compared::Equal | Compared::Exempt => {}
                    }
                }
                check.await_watcher(CheckPhase::Examining);
                if check.suspects.is_empty() {
                    check.phase = CheckPhase::Walking;
                }
            }
            CheckPhase::Examining => {
                check.phase = CheckPhase::Repairing { until_ms: self.clock.now_ms + REPAIR_MS };
                check.due_ms = 0;
            }
            // This is a second answer to a question that was repeated.
            CheckPhase::Walking | CheckPhase::Repairing { .. } => {}
        }
        self.scrubs.folder_check = Some(check);
        Ok(())
    }

    /// Whether a path may differ for a reason that needs no repair: it belongs to a service with unsent changes, a
    /// program has it open for writing, or it was changed through another hard link. The daemon finds all of these by
    /// itself later: by the next cut, at the close, or because the watcher polls files with several names.
    fn may_change_silently(&self, path: &RelPath, mismatch: &Mismatch, flushed: &Flushed) -> bool {
        if self.cuts.may_find_changes(path) {
            return true;
        }
        // The other two reasons need a file at the path. A missing file has none, nor has the top of the folder.
        let (Some(stat), Some((directory, name))) = (mismatch.stat, path.split()) else {
            return false;
        };
        // A directory cannot be open for writing, and its link count only counts its subdirectories. That would excuse
        // every difference.
        if stat.kind == Kind::Directory {
            return false;
        }
        let is_open = || {
            let file = self.disk.folder.dir(&directory).and_then(|dir| dir.open_read(&name));
            match file.map(|file| file.writers().unwrap_or(Lease::Unknown)) {
                Ok(Lease::Busy) => true,
                // The kernel does not tell, as for another user's file, so the watcher's list of open files decides. If
                // that list is cut short, this may be one of the rest.
                Ok(Lease::Unknown) => flushed.open_count > flushed.open.len(),
                // A file that cannot be opened shows no sign of a writer. Excusing it would hide it from the report.
                Ok(Lease::Idle) | Err(_) => false,
            }
        };
        // The watcher checks only the hard links that it knows of. A link without a row would never be found, so it is
        // not excused.
        let is_known_link = stat.nlink > 1 && mismatch.row.is_some();
        is_known_link
            // It was open when the watcher answered. Even if it is closed by now, that event is still to come.
            || flushed.open.contains(path)
            || is_open()
    }

    /// Asks the watcher to examine a path, and queues the work that its row and its record call for.
    fn examine_mismatch(&mut self, path: &RelPath, mismatch: &Mismatch) -> Result<(), Fatal> {
        // Without differences, only the change time of a large file is off, which proves no missed edit to warn of.
        if !mismatch.differences.is_empty() && self.may_log() {
            log::warn!(
                "event=fsck_differs path=\"{path}\" how=\"{}\"",
                in_words(&mismatch.differences)
            );
        }
        self.ask_watch(WatchRequest::Examine(path.clone()));
        if mismatch.stat.is_some_and(|stat| stat.kind == Kind::Directory)
            && mismatch.record.is_none()
        {
            // `FolderWalk` gives no names from a directory that the log lacks, so only the watcher finds its entries.
            self.ask_watch(WatchRequest::Rescan(path.clone()));
        }
        if let Some((id, _)) = mismatch.row {
            self.settle(id)?;
        }
        if let Some((file, _)) = mismatch.record {
            self.inbound.unplaced.insert(file);
        }
        Ok(())
    }

    /// Reports the examined paths that are repaired, and at `until_ms` the rest.
    fn report_repairs(&mut self, check: &mut FolderCheck, until_ms: u64) -> Result<(), Fatal> {
        for (path, before) in std::mem::take(&mut check.suspects) {
            let compared = self.compare_path(&path)?;
            // The repair is still being sent or placed. With `Differs`, no work is pending, so waiting would not help.
            // Without the time limit, a file that stays open or stuck would keep `fsck` from ending.
            if compared == Compared::Changing && self.clock.now_ms < until_ms {
                check.suspects.push((path, before));
                continue;
            }
            let mut differences = before.differences;
            if differences.is_empty() {
                // It was only a large file whose change time differed from its row's, which proves no edit.
                let has_other_bytes = match &before.record {
                    Some((file, record)) => self.has_other_body(*file, &record.body)?,
                    None => false,
                };
                if !has_other_bytes {
                    // Its reading has not ended, so it must not pass as equal.
                    if matches!(compared, Compared::Changing | Compared::Differs(_)) {
                        self.skip_changing(&path);
                    }
                    continue;
                }
                differences.push(Difference::Content);
            }
            let how = in_words(&differences);
            match compared {
                Compared::Equal | Compared::Exempt => self.scrubs.repaired.add(format!(
                    "{path}: differed from the replicated log ({how}) and was synchronized again"
                )),
                Compared::Changing | Compared::Differs(_) => self.scrubs.problems.add(format!(
                    "{path}: differs from the replicated log ({how}) and is not repaired yet: see `pickbox why PATH`"
                )),
            }
        }
        check.due_ms = self.clock.now_ms + LOOK_MS;
        if check.suspects.is_empty() {
            check.phase = CheckPhase::Walking;
            check.due_ms = 0;
        }
        Ok(())
    }

    /// Whether a file is known to have another body by now: in the log, or in its row while that change is being sent.
    fn has_other_body(&self, file: FileId, former: &Body) -> Result<bool, Fatal> {
        let agreed = self.index.record(file)?.map(|record| record.body);
        let row = self.row_of(file)?.map_or(Ok(None), |id| self.row(id))?;
        let read = row.and_then(|row| row.seen?.body);
        Ok(agreed.into_iter().chain(read).any(|body| body != *former))
    }
}

fn in_words(differences: &[Difference]) -> String {
    differences.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
