//! Decides how each changed file of a cut is secured, hands that work to a thread, and takes the results in.
//!
//! To *secure* a file is to make sure that its bytes at the moment of the pause can still be sent after the service has
//! gone on. A copy in the pause always does that, but the service waits for it. So a *job* also runs before the pause,
//! in up to four *rounds*, and some files get by with less than a whole copy. The *draft* is the list of the cut's
//! changed paths.

use std::cmp::Reverse;
use std::collections::BTreeMap;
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

/// The most jobs before one pause. A service that writes as fast as they copy would otherwise never get its cut.
const ROUNDS_MAX: u32 = 4;
/// The most bytes of small files that a cut carries in the log. Further ones are offered like large files.
const MEMORY_BYTES_MAX: u64 = 16 << 20;
/// A smaller file is always copied, since that costs less than a spoiled cut.
const IN_PLACE_BYTES_MIN: u64 = 64 * 1024;
/// The smallest file that is sent as patches. A smaller one is copied whole for each cut.
const PATCHED_BYTES_MIN: u64 = 256 * 1024;
/// A smaller file is copied whole even if it only grows.
const EXTENDED_BYTES_MIN: u64 = 8 << 20;
/// A cut with more files syncs the whole file system once, instead of each file.
const SYNCED_FILES_MAX: usize = 200;

/// A job on another thread. It is cancelled when this is dropped.
#[derive(Debug)]
pub(super) struct Job {
    result: Receiver<JobResult>,
    is_cancelled: Arc<AtomicBool>,
}

impl Job {
    /// The result, once the job has ended.
    pub(super) fn result(&self) -> Option<JobResult> {
        self.result.try_recv().ok()
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.is_cancelled.store(true, Ordering::Relaxed);
    }
}

/// Why a file needs no whole copy before the pause, which is what any other file gets. If a file that is sent from the
/// folder changes after the pause, its offer finds other metadata, and the whole cut fails (is *spoiled*).
#[derive(Clone, Copy, Debug)]
enum Shortcut {
    /// The file is closed, and the disk has no room for a copy. It is sent from the folder.
    NoRoom,
    /// The file is closed and looks finished, like an upload. It is sent from the folder, which saves the copy.
    Finished,
    /// The file is large, and the service only appends to it. The pause adds the new end to an early copy, and the rest
    /// is compared afterwards. Otherwise a log or a slow upload would be copied whole in each pause.
    OnlyGrows,
    /// An early copy of the file was in vain, before the last pause or in this attempt. It is copied in the pause only.
    KeepsChanging,
}

impl Shortcut {
    fn method(self) -> Method {
        match self {
            Self::NoRoom | Self::Finished => Method::InPlace,
            Self::OnlyGrows => Method::Extend,
            Self::KeepsChanging => Method::CopyInPause,
        }
    }
}

impl Step<'_> {
    /// Asks for `work` to be run on another thread, with handles of its own for the folder and staging.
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
        // A writer with a full disk still has to send its last changes, so that another host can take over.
        let copier =
            if self.view.meets(Condition::ShortOfSpace) { copier.into_memory() } else { copier };
        // Nobody takes the result of a cancelled job.
        let work = move || drop(done.send(work(folder, copier)));
        self.effect(CutEffect::StartJob(Work(Box::new(work))));
        Ok(Job { result, is_cancelled })
    }

    /// How a file can be secured more cheaply than by an early copy, if it can.
    fn shortcut_for(
        &self,
        service: &ServiceCuts,
        path: &RelPath,
        entry: &DraftEntry,
        is_patched: bool,
        cloning: Cloning,
    ) -> Option<Shortcut> {
        let stat = &entry.seen.stat;
        let habits = &service.habits;
        // A file that the service has open would change while it is sent, so only a closed one can stay in the folder.
        let access = service.supervisor.open.get(&stat.ino).map(|file| file.access);
        let is_closed = access.is_none();

        // Copies go to memory now, which is scarce. So even small files stay in the folder, except empty ones, which
        // take no memory.
        if is_closed && self.view.meets(Condition::ShortOfSpace) && stat.size > 0 {
            return Some(Shortcut::NoRoom);
        }
        if stat.size < IN_PLACE_BYTES_MIN {
            return None;
        }
        // The last attempt found no room for its copies. A patched file needs room only for its changed blocks.
        if is_closed && !is_patched && service.lacks_room() {
            return Some(Shortcut::NoRoom);
        }

        // The next two shortcuts bet that the bytes stay as they are after the pause; if not, the whole cut is spoiled.
        // A patch or a clone is cheap without that risk, and after a lost bet none is made for a while.
        let is_worth_a_risk =
            !is_patched && cloning != Cloning::Preferred && self.now_ms >= habits.careful_until_ms;
        // It is a new file, or was still being appended to in the last pause. Any other closed file was overwritten,
        // and probably will be again while it is sent, unless no process is left to do so. `is_at_rest` says that the
        // log has no running turn. It is false in a planned move, whose last cut is taken while the turn still runs.
        let looks_finished = entry.is_new || habits.growing.contains(path) || service.is_at_rest();
        if is_worth_a_risk && is_closed && looks_finished {
            return Some(Shortcut::Finished);
        }
        // Simulated files are small, and have to take this path too.
        let extended_min =
            if self.view.folder().is_simulated() { IN_PLACE_BYTES_MIN } else { EXTENDED_BYTES_MIN };
        // A write in the middle would fail the comparison after the pause, so the file must be open only for appending.
        // A small one is copied so quickly that the risk does not pay.
        if is_worth_a_risk && access == Some(WriteAccess::Appends) && stat.size >= extended_min {
            return Some(Shortcut::OnlyGrows);
        }

        // `restless` has the files whose early copy the last pause found outdated. In the first round, an outdated copy
        // is from a failed attempt, and does not show that the file is busy. This only saves work, also for a patched
        // or cloned file.
        let has_outdated_copy = matches!(entry.bytes, DraftBytes::Wanted(Some(_)));
        let is_later_round = service.attempt.as_ref().is_some_and(|attempt| attempt.rounds > 0);
        if habits.restless.contains(path) || (has_outdated_copy && is_later_round) {
            return Some(Shortcut::KeepsChanging);
        }
        None
    }

    /// What the patch of a file begins from, or `None` if the file travels whole.
    ///
    /// A patch has only the changed blocks, so it pays for a file that will change again. An upload that is closed by
    /// now travels whole, so that it has a SHA-256 and chunks, which are deduplicated. That holds even if earlier cuts
    /// have carried its beginning as patches.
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
        // A single host has nobody to send patches to. They are stored on the disk, so a full one cannot make any.
        let has_patches =
            self.view.meets(Condition::HasPeers) && !self.view.meets(Condition::ShortOfSpace);
        // A small file costs little when it is sent whole. The hash tree of a huge one would take too much memory.
        if !has_patches || !(least..=PATCHED_BYTES_MAX).contains(&stat.size) {
            return Ok(None);
        }
        // The row is found by the inode, because the file may have had another name in the last cut.
        let rows = self.view.rows();
        // `same_inode` rules out the row of a deleted file whose number was used again.
        let row = rows.tables()?.of_inode(stat.ino)?.map_or(Ok(None), |id| rows.get(id))?;
        let own_version = row
            .filter(|row| row.seen.as_ref().is_some_and(|seen| seen.stat.same_inode(stat)))
            .and_then(|row| large_content(&row.base?.view.body));
        let version_at_path = content_of(index.record_at(path)?.as_ref());
        // An earlier round may have stored all blocks of the file as a first version, which the log does not know.
        let imported = match &entry.bytes {
            DraftBytes::Wanted(Some(earlier)) => {
                earlier.patch.as_ref().and_then(|start| start.former.as_ref())
            }
            _ => None,
        };
        let imported = imported.map(|opened| opened.version);
        // The first that the store has is used. The file's own last version is the closest. The one at its path serves
        // a file that was replaced by a new inode. Both are in the log, so the peers can have them, unlike `imported`.
        let former = [own_version, version_at_path, imported]
            .into_iter()
            .flatten()
            .find_map(|version| store.open_version(version));

        // This inode was in an earlier cut and has changed. If it was only growing, it is an upload.
        let changes_in_place = own_version.is_some() && !service.habits.growing.contains(path);
        // Without a `former` version the patch has all blocks, and pays only in later cuts. None are expected once
        // the turn has ended in the log (`is_at_rest`).
        let patch_pays = former.is_some() || !service.is_at_rest();
        // An open file will change again. This includes an upload, whose bytes thus travel ahead of its last cut.
        let is_open = service.supervisor.open.contains_key(&stat.ino);
        let is_patched = (changes_in_place && patch_pays) || is_open;
        // A patch from a `former` version needs room only for the changed blocks. A first version needs it for all, and
        // would fail again if the last attempt lacked room. A closed file can then still be sent from the folder.
        let has_room = former.is_some() || !service.lacks_room();
        Ok((is_patched && has_room).then(|| PatchStart { store: store.clone(), former }))
    }

    /// The orders for the files that have yet to be secured, the largest first since the status names those, and the
    /// [effort](Reading::effort) of those that are not cloned.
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
        // Clones fragment a file and slow down each later pause, so they are the last resort for patched files. They
        // are used if there is too much to compare, or if earlier pauses have run out (`call_for_clones`).
        let can_compare_in_time =
            patched_bytes <= COMPARED_BYTES_MAX && !service.habits.overruns.call_for_clones();

        let mut orders = Vec::new();
        let mut effort = 0_u64;
        for (path, entry, patch) in wanted {
            let stat = &entry.seen.stat;
            let reading = if patch.is_some() { Reading::Compare } else { Reading::Copy };
            let cloning = Cloning::choose(CloneFacts {
                has_reflinks: self.view.meets(Condition::HasReflinks),
                reading,
                // Cloning this file has proved slower than reading it, so it is not cloned again.
                is_fragmented: service.habits.fragmented.contains(stat.ino),
                can_compare_in_time,
            });
            let shortcut = self.shortcut_for(service, path, entry, patch.is_some(), cloning);
            let method = shortcut.map_or(Method::Copy, Shortcut::method);
            // Only files that are read whole make a pause long.
            if cloning != Cloning::Preferred && matches!(method, Method::Copy | Method::CopyInPause)
            {
                effort = effort.saturating_add(reading.effort(stat.size));
            }
            orders.push(FileOrder {
                path: path.clone(),
                method,
                cloning,
                open: service.supervisor.open.get(&stat.ino).copied(),
                // The content of the log's file that this one may equal. If it does, the job makes no copy, and no
                // bytes are sent.
                expected: entry.origin.as_ref().map(|origin| origin.content),
                patch,
                earlier: None,
            });
        }
        Ok((orders, effort))
    }

    /// Starts a job for the files of the draft that are not secured yet. Without any, the attempt goes on at once.
    pub(super) fn secure_draft(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        let (mut orders, effort) = self.file_orders(service)?;
        // The job gets the outdated copies, since updating one is quicker than making a new one.
        for order in &mut orders {
            if let Some(DraftEntry { bytes: DraftBytes::Wanted(earlier), .. }) =
                service.draft.get_mut(&order.path)
            {
                order.earlier = earlier.take();
            }
        }
        if orders.is_empty() {
            return self.draft_is_secured(service);
        }
        // This is only defensive: a survey runs only within an attempt.
        let Some(attempt) = &mut service.attempt else { return self.draft_is_secured(service) };
        attempt.rounds += 1;
        attempt.largest =
            orders.iter().take(OPEN_NAMED_MAX).map(|order| order.path.clone()).collect();
        // The status blames the files for a long pause only beyond the size that the manual allows. Below, it is the
        // host.
        if attempt.is_paused && effort > SERVICE_BYTES_MAX {
            attempt.oversized.clone_from(&attempt.largest);
        }
        let round = match attempt.rounds {
            _ if attempt.is_paused => Round::Pause,
            ..ROUNDS_MAX => Round::Early,
            // This job asks for no further round, however long it takes.
            _ => Round::Last,
        };
        let in_memory = service.draft.size_of(|bytes| matches!(bytes, SecuredBytes::Memory(_)));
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

    /// Starts the job that follows a whole pause: it completes the copies and patches, and syncs the draft's files.
    ///
    /// Without the sync, a writer that returns from a power outage could have less on its disk than its last cut, and
    /// its next cut would take that back on all hosts.
    pub(super) fn finish_draft(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        let mut paths: Vec<_> =
            service.draft.entries.keys().take(SYNCED_FILES_MAX + 1).cloned().collect();
        let mut unfinished = Vec::new();
        let mut outsiders = Vec::new();
        service.habits.growing.clear();
        for (path, entry) in service.draft.present_mut() {
            let Some(secured) = entry.secured() else { continue };
            // The service was paused, so a write between survey and copy came from another process. So may one from a
            // process that merely had the file open (`has_other_writer`). The status says so, since the cut can have
            // half of its work.
            if secured.has_other_writer || !secured.stat.same_content_hint(&entry.seen.stat) {
                outsiders.push(path.clone());
            }
            // A cut needs its open files, so it overrides the rule `open=skip`. The admin is told of that, since other
            // hosts may now show an unfinished file. The copy of a database has only whole commits, so it is none.
            // `writer` is set if the file was open for writing when it was read.
            if secured.writer.is_some()
                && secured.database.is_none()
                && self.view.index().rules().policy(path.as_bytes(), false).open == OpenFiles::Skip
            {
                service.unskipped = Some(path.clone());
            }
            // The service only appends to it. Once closed, such a file counts as a finished upload, and is sent from
            // the folder without a copy. `into` adds the ordinary mode of I/O, which excludes nothing: the supervisor
            // lists every appended file with that mode, since its size shows even an asynchronous write.
            if service.supervisor.open.get(&secured.stat.ino) == Some(&WriteAccess::Appends.into())
            {
                service.habits.growing.insert(path.clone());
            }
            // The cut has the commits in the write-ahead log, so that is synced too.
            if secured.database.is_some()
                && let Some((parent, name)) = path.split()
            {
                paths.extend(SideFile::Wal.name_beside(&name).map(|wal| parent.join(&wal)));
            }
            // The job takes the copy with it, and `take_job` puts it back.
            if secured.is_unfinished()
                && let DraftBytes::Secured(taken) =
                    std::mem::replace(&mut entry.bytes, DraftBytes::Wanted(None))
            {
                unfinished.push((path.clone(), taken));
            }
        }
        for path in outsiders {
            service.saw_outsider(path, self.now_ms);
        }
        let job = if paths.len() > SYNCED_FILES_MAX {
            SyncJob::All
        } else {
            SyncJob::Files { paths, holders: BTreeMap::new() }
        };
        let directory = service.directory.clone();
        let leftovers =
            service.attempt.as_mut().map(|attempt| std::mem::take(&mut attempt.leftovers));
        let job = self.start_job(&service.directory, move |folder, mut copier| {
            // This removes the outdated copies, which would have lengthened the pause or held up the engine.
            drop(leftovers);
            let failure = unfinished.iter_mut().find_map(|(path, secured)| {
                Some((path.clone(), secured.finish(&mut copier).err()?))
            });
            let failure = failure
                .or_else(|| sync(&folder, &job).err().map(|_| (directory, Obstacle::Unreadable)));
            JobResult { secured: unfinished, failure, ..JobResult::default() }
        })?;
        service.enter(Phase::Finishing(job));
        Ok(())
    }
}

/// Enters the result of a job into the draft. What the job did before a failure is kept for the next attempt.
pub(super) fn take_job(
    service: &mut ServiceCuts,
    mut result: JobResult,
) -> Result<(), Interruption> {
    let is_paused = service.is_paused();
    for (path, mut secured) in result.secured.drain(..) {
        let Some(entry) = service.draft.get_mut(&path) else { continue };
        let seen = entry.seen.stat;
        let read = secured.stat;
        // The file has changed between the survey and the job, so the times in the draft do not vouch for these bytes.
        // The pause then secures it again. If this was the pause's own job, the next cut reads it again.
        if !seen.same_to_ctime(&read) {
            secured.trust = Trust::Nothing;
        }
        // The cut combines the job's bytes with the survey's owner and mode. If the file was replaced or got other
        // permissions in between, private bytes could become readable. Before the pause, a later job tries again.
        if seen.same_inode(&read) && (seen.mode, seen.ids()) == (read.mode, read.ids()) {
            entry.bytes = DraftBytes::Secured(secured);
        } else if is_paused {
            // The pause has no further round for this file, so the attempt cannot secure it.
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
        // These locks keep SQLite from outdating the early copies of databases, so they have to outlast the job.
        attempt.stillness.append(&mut result.stillness);
        // Commits have waited since the first of those locks, and all that time delays the next attempt.
        attempt.commits_wait_since = attempt.commits_wait_since.or(result.commits_wait_since);
        attempt.leftovers.push(result);
    }
    Ok(())
}
