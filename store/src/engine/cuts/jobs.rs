//! Hands the files of a draft to a thread that secures them, and takes the results in.

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crossbeam_channel::{Receiver, bounded};
use pickbox_fs::{Folder, FolderError};
use pickbox_types::cuts::WriteAccess;
use pickbox_types::cuts::growth::SERVICE_BYTES_MAX;
use pickbox_types::name::RelPath;
use pickbox_types::rules::OpenFiles;
use pickbox_types::service_lag::OPEN_NAMED_MAX;

use super::draft::{DraftBytes, DraftEntry};
use super::ports::{CutEffect, Work};
use super::service::{Interruption, Phase, ServiceCuts};
use super::step::Step;
use super::view::Condition;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::transfers::{content_of, large_content};
use crate::patches::PATCHED_BYTES_MAX;
use crate::securing::{
    COMPARED_BYTES_MAX, CloneFacts, Cloning, Copier, FileOrder, JobResult, Method, Obstacle,
    PatchStart, Reading, Round, SecuredBytes, Securer, Trust,
};
use crate::sqlite::SideFile;
use crate::syncer::{SyncJob, sync};

/// The most jobs before one pause.
const ROUNDS_MAX: u32 = 4;
/// The most bytes of small files that a cut carries in the log.
const MEMORY_BYTES_MAX: u64 = 16 << 20;
/// A smaller file is always copied, since that costs less than a spoiled cut.
const IN_PLACE_BYTES_MIN: u64 = 64 * 1024;
/// The smallest file that is sent as patches. A smaller one is copied whole for each cut.
const PATCHED_BYTES_MIN: u64 = 256 * 1024;
/// A smaller file is copied whole even if it only grows.
const EXTENDED_BYTES_MIN: u64 = 8 << 20;
/// For more files, the whole file system is synced.
const SYNCED_FILES_MAX: usize = 200;

/// A job on another thread. It is cancelled when this is dropped.
#[derive(Debug)]
pub(super) struct Job {
    result: Receiver<JobResult>,
    is_cancelled: Arc<AtomicBool>,
}

impl Job {
    pub(super) fn result(&self) -> Option<JobResult> {
        self.result.try_recv().ok()
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }
}

impl Step<'_> {
    fn start_job(
        &mut self,
        directory: &RelPath,
        work: impl FnOnce(Folder, Copier) -> JobResult + Send + 'static,
    ) -> Result<Job, Interruption> {
        let failed = |error: FolderError| Interruption::File(directory.clone(), error.into());
        let folder = self.view.folder().reopen().map_err(failed)?;
        let staging = self.view.staging().reopen().map_err(failed)?;
        let (done, result) = bounded(1);
        let is_cancelled = Arc::<AtomicBool>::default();
        let copier = Copier::new(staging, self.cuts.next_number(), is_cancelled.clone());
        let copier =
            if self.view.holds(Condition::ShortOfSpace) { copier.into_memory() } else { copier };
        // Nobody takes the result of a cancelled job.
        let work = move || drop(done.send(work(folder, copier)));
        self.effect(CutEffect::StartJob(Work(Box::new(work))));
        Ok(Job { result, is_cancelled })
    }

    fn method_for(
        &self,
        service: &ServiceCuts,
        path: &RelPath,
        entry: &DraftEntry,
        is_patched: bool,
        cloning: Cloning,
    ) -> Method {
        let stat = &entry.seen.stat;
        let habits = &service.habits;
        let is_worth_a_risk =
            !is_patched && cloning != Cloning::Preferred && self.now_ms >= habits.careful_until_ms;
        let is_finished = entry.is_new || habits.growing.contains(path) || service.is_at_rest();
        let extended_min =
            if self.view.folder().is_simulated() { IN_PLACE_BYTES_MIN } else { EXTENDED_BYTES_MIN };
        let has_changed_again = matches!(entry.bytes, DraftBytes::Wanted(Some(_)));
        match service.supervisor.open.get(&stat.ino).map(|it| it.access) {
            None if self.view.holds(Condition::ShortOfSpace) && stat.size > 0 => Method::InPlace,
            _ if stat.size < IN_PLACE_BYTES_MIN => Method::Copy,
            None if is_worth_a_risk && is_finished || !is_patched && service.lacks_room() => {
                Method::InPlace
            }
            Some(WriteAccess::Appends) if is_worth_a_risk && stat.size >= extended_min => {
                Method::Extend
            }
            _ if habits.restless.contains(path)
                || has_changed_again
                    && service.attempt.as_ref().is_some_and(|it| it.rounds > 0) =>
            {
                Method::CopyInPause
            }
            _ => Method::Copy,
        }
    }

    /// What the patch of a file begins from, if it travels as one. A finished upload keeps its SHA-256 and its chunks.
    fn patch_start(
        &self,
        service: &ServiceCuts,
        path: &RelPath,
        entry: &DraftEntry,
    ) -> Result<Option<PatchStart>, Fatal> {
        let stat = &entry.seen.stat;
        let index = self.view.index();
        let store = self.view.patches();
        let least =
            if self.view.folder().is_simulated() { IN_PLACE_BYTES_MIN } else { PATCHED_BYTES_MIN };
        let has_patches = index.rules().has_patches(&service.directory, index.level())
            && self.view.holds(Condition::HasPeers)
            && !self.view.holds(Condition::ShortOfSpace);
        if !has_patches || !(least..=PATCHED_BYTES_MAX).contains(&stat.size) {
            return Ok(None);
        }
        // The file may have had another name in the last cut.
        let rows = self.view.rows();
        let row = rows.tables()?.of_inode(stat.ino)?.map_or(Ok(None), |id| rows.get(id))?;
        let own = row.filter(|it| it.seen.as_ref().is_some_and(|it| it.stat.same_inode(stat)));
        let own = own.and_then(|it| large_content(&it.base?.view.body));
        let imported = match &entry.bytes {
            DraftBytes::Wanted(Some(earlier)) => {
                earlier.patch.as_ref().and_then(|it| it.former.as_ref())
            }
            _ => None,
        };
        let imported = imported.map(|it| it.version);
        let former = [own, content_of(index.record_at(path)?.as_ref()), imported]
            .into_iter()
            .flatten()
            .find_map(|it| store.open_version(it));
        let changes_in_place = own.is_some()
            && !service.habits.growing.contains(path)
            && (former.is_some() || !service.is_at_rest());
        let is_patched = changes_in_place || service.supervisor.open.contains_key(&stat.ino);
        // Without room for its first version, the file can still be sent from the folder.
        let has_room = former.is_some() || !service.lacks_room();
        Ok((is_patched && has_room).then(|| PatchStart { store: store.clone(), former }))
    }

    /// The orders for the files that have yet to be secured, the largest first, and the [effort](Reading::effort) of
    /// those that are not cloned.
    fn file_orders(&self, service: &ServiceCuts) -> Result<(Vec<FileOrder>, u64), Fatal> {
        let mut wanted = Vec::new();
        for (path, entry) in service.draft.present() {
            if matches!(entry.bytes, DraftBytes::Wanted(_)) {
                wanted.push((path, entry, self.patch_start(service, path, entry)?));
            }
        }
        wanted.sort_by_key(|(_, entry, _)| Reverse(entry.seen.stat.size));
        let patched = wanted.iter().filter(|(.., patch)| patch.is_some());
        let patched_bytes: u64 = patched.map(|(_, entry, _)| entry.seen.stat.size).sum();
        let can_compare_in_time =
            patched_bytes <= COMPARED_BYTES_MAX && !service.habits.overruns.call_for_clones();

        let mut orders = Vec::new();
        let mut effort = 0_u64;
        for (path, entry, patch) in wanted {
            let stat = &entry.seen.stat;
            let reading = if patch.is_some() { Reading::Compare } else { Reading::Copy };
            let cloning = Cloning::choose(CloneFacts {
                has_reflinks: self.view.holds(Condition::HasReflinks),
                reading,
                is_fragmented: service.habits.fragmented.contains(stat.ino),
                can_compare_in_time,
            });
            let method = self.method_for(service, path, entry, patch.is_some(), cloning);
            if cloning != Cloning::Preferred && matches!(method, Method::Copy | Method::CopyInPause)
            {
                effort = effort.saturating_add(reading.effort(stat.size));
            }
            orders.push(FileOrder {
                path: path.clone(),
                method,
                cloning,
                open: service.supervisor.open.get(&stat.ino).copied(),
                expected: entry.origin.as_ref().map(|it| it.content),
                patch,
                earlier: None,
            });
        }
        Ok((orders, effort))
    }

    /// Has the files secured that need it.
    pub(super) fn secure_draft(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        let (mut orders, effort) = self.file_orders(service)?;
        for order in &mut orders {
            if let Some(DraftEntry { bytes: DraftBytes::Wanted(earlier), .. }) =
                service.draft.get_mut(&order.path)
            {
                order.earlier = earlier.take();
            }
        }
        let (Some(attempt), false) = (&mut service.attempt, orders.is_empty()) else {
            return self.draft_is_secured(service);
        };
        attempt.rounds += 1;
        attempt.largest = orders.iter().take(OPEN_NAMED_MAX).map(|it| it.path.clone()).collect();
        if attempt.is_paused && effort > SERVICE_BYTES_MAX {
            attempt.oversized.clone_from(&attempt.largest);
        }
        let round = match attempt.rounds {
            _ if attempt.is_paused => Round::Pause,
            ..ROUNDS_MAX => Round::Early,
            _ => Round::Last,
        };
        let in_memory = service.draft.size_of(|it| matches!(it, SecuredBytes::Memory(_)));
        let memory_left = MEMORY_BYTES_MAX.saturating_sub(in_memory);
        let fragmented = service.habits.fragmented.clone();
        attempt.phase =
            Phase::Securing(self.start_job(&service.directory, move |folder, copier| {
                Securer {
                    folder,
                    copier,
                    round,
                    fragmented,
                    memory_left,
                    done: JobResult::default(),
                }
                .run(orders)
            })?);
        Ok(())
    }

    /// Has the work done that is left after the pause, and the files of the draft synced.
    pub(super) fn finish_draft(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        let mut paths: Vec<_> =
            service.draft.entries.keys().take(SYNCED_FILES_MAX + 1).cloned().collect();
        let mut unfinished = Vec::new();
        let mut outsiders = Vec::new();
        service.habits.growing.clear();
        for (path, entry) in service.draft.present_mut() {
            let Some(secured) = entry.secured() else { continue };
            if secured.has_other_writer || !secured.stat.same_content_hint(&entry.seen.stat) {
                outsiders.push(path.clone());
            }
            if secured.writer.is_some()
                && secured.database.is_none()
                && self.view.index().rules().policy(path.as_bytes(), false).open == OpenFiles::Skip
            {
                service.unskipped = Some(path.clone());
            }
            if service.supervisor.open.get(&secured.stat.ino) == Some(&WriteAccess::Appends.into())
            {
                service.habits.growing.insert(path.clone());
            }
            if secured.database.is_some()
                && let Some((parent, name)) = path.split()
            {
                paths.extend(SideFile::Wal.name_beside(&name).map(|it| parent.join(&it)));
            }
            if secured.is_unfinished()
                && let DraftBytes::Secured(it) =
                    std::mem::replace(&mut entry.bytes, DraftBytes::Wanted(None))
            {
                unfinished.push((path.clone(), it));
            }
        }
        for path in outsiders {
            service.saw_outsider(path, self.now_ms);
        }
        let job = if paths.len() > SYNCED_FILES_MAX { SyncJob::All } else { SyncJob::Files(paths) };
        let directory = service.directory.clone();
        let leftovers = service.attempt.as_mut().map(|it| std::mem::take(&mut it.leftovers));
        let job = self.start_job(&service.directory, move |folder, mut copier| {
            drop(leftovers);
            let failure = unfinished
                .iter_mut()
                .find_map(|(path, it)| Some((path.clone(), it.finish(&mut copier).err()?)));
            let failure = failure
                .or_else(|| sync(&folder, &job).err().map(|_| (directory, Obstacle::Unreadable)));
            JobResult { secured: unfinished, failure, ..JobResult::default() }
        })?;
        service.enter(Phase::Finishing(job));
        Ok(())
    }
}

/// Takes in the result of a job.
pub(super) fn take_job(
    service: &mut ServiceCuts,
    mut result: JobResult,
) -> Result<(), Interruption> {
    let is_paused = service.is_paused();
    for (path, mut secured) in result.secured.drain(..) {
        let Some(entry) = service.draft.get_mut(&path) else { continue };
        let seen = entry.seen.stat;
        let read = secured.stat;
        if !seen.same_to_ctime(&read) {
            secured.trust = Trust::Nothing;
        }
        // Bytes must not get the permissions of another file.
        if seen.same_inode(&read) && (seen.mode, seen.ids()) == (read.mode, read.ids()) {
            entry.bytes = DraftBytes::Secured(secured);
        } else if is_paused {
            return Err(Interruption::File(path, Obstacle::Changed));
        }
    }
    for FileOrder { path, earlier, .. } in result.left.drain(..) {
        if let Some(entry) = service.draft.get_mut(&path) {
            entry.bytes = DraftBytes::Wanted(earlier);
        }
    }
    if let Some((path, why)) = result.failure.take() {
        return Err(Interruption::File(path, why));
    }
    if let Some(attempt) = &mut service.attempt {
        attempt.stillness.append(&mut result.stillness);
        attempt.commits_wait_since = attempt.commits_wait_since.or(result.commits_wait_since);
        attempt.leftovers.push(result);
    }
    Ok(())
}
