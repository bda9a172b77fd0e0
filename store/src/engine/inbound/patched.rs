//! Places the versions of a service's large files that have come as [patches](crate::patches): the blocks that changed.
//!
//! Copying a whole database for a few changed blocks would make a standby's work follow the size of the service. So
//! where no program can see the file half written, the blocks are written in place. In every other case (`MustCopy`)
//! the version is made in staging, from a copy of the former one if that is here, and exchanged like any other file.
//! Both kinds of job run on another thread, while the file waits with `WaitReason::Patching`.
//!
//! A kill or a power outage can leave a file with blocks of two versions. The file then differs from its row, so the
//! folder does not count as showing the log, and no service starts on it. It is replaced whole, and is not set aside as
//! a user's change.

use std::sync::Arc;
use std::time::Duration;

use pickbox_fs::{Dir, FolderError};
use pickbox_types::content_id::ContentId;
use pickbox_types::record::{Attributes, Body, FileId, Record};
use pickbox_types::stat::Stat;
use rustix::io::Errno;

use super::patch_writes::{Built, InPlace, Start, build, open_quietly, write_in_place};
use crate::background::{Background, DeferredJobs};
use crate::contents::live_file::LiveFile;
use crate::contents::staging::LEFT_BYTES;
use crate::contents::{ContentCommand, FetchForm};
use crate::engine::databases::side_files::side_files_of;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::inbound::staged::whole_name;
use crate::engine::inbound::wait_reason::{Placing, WaitReason, or_waits};
use crate::engine::outbound::transfers::large_content;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::patches::{OpenVersion, PatchError};
use crate::placed::{LocalId, Placed, Seen};

/// How long a version waits for a file to be closed, since a copy costs much more. The watcher opens files too.
const CLOSE_WAIT_MS: u64 = 500;

/// Why a patch is not written into the file in the folder, so that the version has to be made in staging.
#[derive(Clone, Copy, Debug)]
enum MustCopy {
    /// Programs on this host may read the file, and would see a mixture of two versions. Only a standby of a service
    /// with `--no-readers` has the admin's word that none does.
    MayHaveReaders,
    /// The version also has another mode, owner or extended attributes. In place, those are set only after the write,
    /// so the new bytes would be exposed under the former permissions.
    AttributesChange,
    /// A job is making a copy in staging already. It may be reading this very file, which a write would change.
    CopyIsRunning,
    /// A job has ended, and its copy or its error waits to be taken. Writing in place would do the work twice.
    CopyHasEnded,
    /// The file is corrupt, or suspected of it. A patch writes only the changed blocks, so the damage would stay and
    /// pass for the new version.
    MayBeCorrupt,
    /// The file is an SQLite database with a journal or write-ahead log beside it. Its version includes the commits in
    /// that log, so the file alone is not what the patch starts from. An exchange takes the side files away.
    HasSideFiles,
}

impl Engine {
    /// The jobs on patches that a simulation has to run. A pass has to follow each.
    #[must_use]
    pub fn deferred_jobs(&self) -> &DeferredJobs {
        &self.deferred_jobs
    }

    /// Runs a job on another thread, which wakes the engine when it is done. In a simulation the job is only queued, so
    /// that the seed decides when it ends.
    fn start_patch_job<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Background<T> {
        if self.disk.folder.is_simulated() {
            return self.deferred_jobs.start(job);
        }
        let bell = self.bell.ringer();
        Background::start_then(job, bell)
    }

    /// A handle of the staging directory that a job can take to its thread.
    fn shared_staging(&self) -> Result<Arc<Dir>, WaitReason> {
        self.disk.staging.reopen().map(Arc::new).map_err(WaitReason::Blocked)
    }

    /// Begins to write a patched version into the file of a row, if that is safe.
    ///
    /// `Ok` means that nothing was begun, and that the caller has to stage the version and exchange the file. Otherwise
    /// the file waits: for the patch, for a program to close it, or for the write that has just begun.
    pub(super) fn patch_in_place(
        &mut self,
        local: LocalId,
        row: &Placed,
        id: FileId,
        record: &Record,
        dir: &Dir,
    ) -> Placing<()> {
        let store = self.disk.history.patches().clone();
        // A patch leads from one version in the patch store to another. Small files travel whole, in the log.
        // `row.content()` is what the disk has. The caller has found no local edit, and `open_quietly` checks for an
        // unreported one.
        let from = large_content(&record.body)
            .and(row.content())
            .and_then(|present| store.open_version(present));
        let (Some(from), Some(seen), &Body::File { content, size }) =
            (from, &row.seen, &record.body)
        else {
            return Ok(());
        };
        let Some(to) = store.open_version(content) else {
            // Only a content that is named by a tree of hashes can come as a patch, and none is needed if the whole
            // file is in staging. A failed look counts as absent, as in `stage_file`: that could not take the file
            // either, and would go on to the patch.
            // RACE: the patch may arrive at any moment. If the caller went on and found it at a second look, it would
            // copy the whole file. So the patch is requested here, and the file waits.
            let is_missing = content.is_tree() && !self.look_in_staging(content).surely_exists();
            return if is_missing {
                Err(self.fetch_patch(id, record, Some(row), content, size).into())
            } else {
                Ok(())
            };
        };
        if let Some(reason) = self.why_not_in_place(local, row, id, record, dir)? {
            log::debug!("event=patch_needs_copy name=\"{}\" reason={reason:?}", row.name);
            return Ok(());
        }
        let staging = self.shared_staging()?;
        // The file is opened through a hard link under a scratch name in staging, so that the writes raise no events in
        // the folder.
        let Some(file) = open_quietly(dir, &row.name, &seen.stat, &store.scratch(&staging)) else {
            // The file is open, has changed since it was seen, or has a second hard link, whose file would change too.
            // If that lasts, it is replaced by a copy, so that a program which has it open keeps a whole version.
            let since_ms =
                *self.inbound.patch_writes.open_since_ms.entry(id).or_insert(self.clock.now_ms);
            return if self.clock.now_ms < since_ms + CLOSE_WAIT_MS {
                Err(WaitReason::Patching.into())
            } else {
                Ok(())
            };
        };
        self.inbound.patch_writes.open_since_ms.remove(&id);
        let job = self.start_patch_job(move || write_in_place(&store, &staging, &file, &from, &to));
        self.inbound.patch_writes.add_in_place(
            id,
            InPlace { local, row: row.clone(), record: record.clone() },
            job,
        );
        Err(WaitReason::Patching.into())
    }

    /// The first reason against overwriting the file of a row with the version of `record`. Whether a program has the
    /// file open is checked afterwards, when it is opened for the write.
    fn why_not_in_place(
        &self,
        local: LocalId,
        row: &Placed,
        id: FileId,
        record: &Record,
        dir: &Dir,
    ) -> Result<Option<MustCopy>, Fatal> {
        let changes_only_mtime = row.base.as_ref().is_some_and(|base| {
            let wanted = self.agreed_of(record).view.attributes;
            Attributes { mtime: wanted.mtime, ..base.view.attributes.clone() } == wanted
        });
        let has_no_readers =
            self.index.path_of(id)?.is_some_and(|path| self.order.services.has_no_readers(&path));
        Ok(if !has_no_readers {
            Some(MustCopy::MayHaveReaders)
        } else if !changes_only_mtime {
            Some(MustCopy::AttributesChange)
        } else if self.inbound.patch_writes.builds(id) {
            Some(MustCopy::CopyIsRunning)
        } else if self.inbound.patch_writes.built.contains_key(&id) {
            Some(MustCopy::CopyHasEnded)
        } else if self.scrubs.distrusts(local) {
            Some(MustCopy::MayBeCorrupt)
        } else if !side_files_of(dir, &row.name).is_empty() {
            Some(MustCopy::HasSideFiles)
        } else {
            None
        })
    }

    /// Takes the next step towards a patched version as a whole file in staging. It is there if this returns `Ok`.
    pub(super) fn stage_patched(
        &mut self,
        id: FileId,
        record: &Record,
        version: ContentId,
        size: u64,
    ) -> Result<(), WaitReason> {
        let store = self.disk.history.patches().clone();
        // If the rows cannot be read, the next step of placing ends the node.
        let row =
            self.row_of(id).ok().flatten().and_then(|local| Some((local, self.row(local).ok()??)));
        let Some(opened) = store.open_version(version) else {
            let row = row.as_ref().map(|(_, row)| row);
            return Err(self.fetch_patch(id, record, row, version, size));
        };
        // A second job would replace the first in the list, so each retry would begin the copy anew.
        if self.inbound.patch_writes.builds(id) {
            return Err(WaitReason::Patching);
        }
        let start = match self.inbound.patch_writes.built.remove(&id) {
            Some(Ok(Built { file, opened })) if opened.version == version => {
                // Under this name it is placed like a fetched file. One that has the name already has the same bytes.
                return match file.dir.rename_no_replace(&file.name, &file.dir, &whole_name(version))
                {
                    Ok(()) | Err(FolderError::Exists(_)) => Ok(()),
                    Err(error) => Err(WaitReason::Blocked(error)),
                };
            }
            // The log got a newer version during the job. Patching the result further saves another copy.
            Some(Ok(earlier)) => Start::Earlier(earlier),
            Some(Err(error @ PatchError::Disk(errno))) => {
                return Err(self.patch_refused(error, errno, size));
            }
            // No job has run, or it failed because of the patches and not the disk: a new one begins.
            Some(Err(_)) | None => {
                row.and_then(|(local, row)| self.live_start(local, &row)).unwrap_or(Start::Nothing)
            }
        };
        let staging = self.shared_staging()?;
        let job = self.start_patch_job(move || build(&store, &staging, start, opened));
        self.inbound.patch_writes.add_building(id, job);
        Err(WaitReason::Patching)
    }

    /// Asks other hosts for a version that the patch store lacks, as a patch for the version in the row.
    fn fetch_patch(
        &mut self,
        id: FileId,
        record: &Record,
        row: Option<&Placed>,
        version: ContentId,
        size: u64,
    ) -> WaitReason {
        if !self.contents.transfers.fetching.contains(&version)
            && let Ok(Some(path)) = self.index.path_of(id)
        {
            // The hint goes once, ahead of the fetch. It names the version that is here, so that only the blocks that
            // differ have to travel. If the patch store lacks that one, the content worker reads the file at `path`.
            // Without a hint it has nothing to compare with.
            let basis = row.and_then(|row| large_content(&row.base.as_ref()?.view.body));
            self.out.push_back(Outgoing::Content(ContentCommand::PatchHint(version, path, basis)));
        }
        self.fetch_as(version, size, vec![record.author], FetchForm::StagedOrPatches);
        WaitReason::Content(version)
    }

    /// Why a file waits after the disk has refused its copy. A full disk gives up old versions from the history, so
    /// that the next attempt fits and still leaves `LEFT_BYTES` free.
    fn patch_refused(&self, error: PatchError, errno: Errno, size: u64) -> WaitReason {
        if error.is_no_space() {
            self.disk.history.make_room(size.saturating_add(LEFT_BYTES));
        }
        WaitReason::Blocked(FolderError::from_errno(self.disk.staging.path().clone(), errno))
    }

    /// The file of a row as the start of a copy, if the patch store knows its version. Without a start, all blocks of
    /// the new version are written from the patches.
    fn live_start(&mut self, local: LocalId, row: &Placed) -> Option<Start> {
        let opened: OpenVersion = self.disk.history.patches().open_version(row.content()?)?;
        let dir = self.dir(row.parent).ok()?;
        // The copy would inherit the damage of a corrupt file. And the version of a database includes the commits in
        // its write-ahead log, which a copy of the file alone would lose.
        if self.scrubs.distrusts(local) || !side_files_of(&dir, &row.name).is_empty() {
            return None;
        }
        Some(Start::Live(LiveFile::open_in(&dir, &row.name, row.seen.as_ref()?.stat).ok()?, opened))
    }

    /// Takes the results of the jobs that have ended, and goes on placing their files. It waits up to `patience` for
    /// each write in place, and not at all for copies. Only a stop waits, so that the last checkpoint has the rows of
    /// the written files.
    pub(in crate::engine) fn end_patch_jobs(&mut self, patience: Duration) -> Result<(), Fatal> {
        let mut ended = Vec::new();
        while let Some((id, target, result)) = self.inbound.patch_writes.take_written(patience) {
            // Without room for the row, the version is recognised later, as after a kill. `waits_for_space` is the
            // result of the last check, and `is_short_of_space` below checks anew before more is written.
            if !self.waits_for_space() {
                // The reason to wait can be dropped: the file is tried again, which finds it anew.
                drop(or_waits(self.end_patch_in_place(id, &target, result))?);
                ended.push(id);
            }
        }
        ended.extend(std::iter::from_fn(|| self.inbound.patch_writes.take_built()));
        for id in ended {
            // Otherwise the file stays among the waiting ones, which a later tick retries. `try_place` itself checks
            // neither for a halt nor for a full disk, on which the new row could not be written.
            if self.may(Activity::Place) && !self.is_short_of_space() {
                self.try_place(id)?;
            }
        }
        // A file that no longer waits to be placed needs no copy, which would only take up space in staging.
        let writes = &mut self.inbound.patch_writes;
        let unplaced = &self.inbound.unplaced;
        writes.built.retain(|id, _| unplaced.since_of(*id).is_some());
        writes.open_since_ms.retain(|id, _| unplaced.since_of(*id).is_some());
        Ok(())
    }

    /// Records in the row of a file how its write in place has ended.
    fn end_patch_in_place(
        &mut self,
        id: FileId,
        target: &InPlace,
        result: Result<Stat, PatchError>,
    ) -> Placing<()> {
        let InPlace { local, record, .. } = target;
        let is_written_inode = |now: &Seen| {
            target.row.seen.as_ref().is_some_and(|then| then.stat.same_inode(&now.stat))
        };
        let Some(mut row) = self.row(*local)? else { return Ok(()) };
        let is_untouched = row == target.row;
        let (Some(seen), Some(base)) =
            (row.seen.as_mut().filter(|seen| is_written_inode(seen)), &mut row.base)
        else {
            // The file was deleted or replaced during the write, so the row is not about the written bytes.
            return Ok(());
        };
        let stat = match result {
            Ok(stat) => stat,
            Err(error) => {
                log::warn!("event=patch_failed name=\"{}\" error=\"{error}\"", row.name);
                // The file may have blocks of both versions, so its content counts as unknown and is read again.
                seen.body = None;
                self.set_row(*local, Some(&row))?;
                return Ok(self.settle(*local)?);
            }
        };
        // If the row has changed during the job, the watcher may have seen a user's write: the file has to be read.
        seen.body = is_untouched.then(|| record.body.clone());
        if is_untouched {
            // The write changes neither mode nor owner. A difference there is a user's, for the watcher to report.
            seen.stat =
                Stat { mode: seen.stat.mode, uid: seen.stat.uid, gid: seen.stat.gid, ..stat };
            // The content is known, so the fresh modification time is no reason to read the whole file.
            self.lifecycle.racy.was_read(*local);
        }
        // Also if a user may have written: with the former base, the patched blocks alone would count as an edit.
        base.view.body = record.body.clone();
        base.version = record.version.clone();
        // The time of the write is no edit.
        base.view.attributes.mtime = stat.mtime;
        self.inbound.placed_count += 1;
        // The job has synced the blocks, but not the file's times, which are set below. The next checkpoint syncs the
        // file like any other that was placed.
        self.lifecycle.unsynced.insert(*local);
        self.set_row(*local, Some(&row))?;
        // A possible change by a user is compared first: the log's attributes must not overwrite it. Such a change may
        // be in the row already, or be what the watcher was asked to look at (`awaits_look`).
        if !is_untouched || self.pending.awaits_look(*local) {
            return Ok(self.settle(*local)?);
        }
        // The file still needs the log's modification time, unless a newer version is about to replace this one.
        if self.index.record(id)?.as_ref() == Some(record) {
            self.set_attributes(*local, record)?;
        }
        // This writes the row to the journal of rows now, so that a start after a kill knows the version.
        Ok(self.flush_journal()?)
    }

    /// Whether a changed file is what an interrupted write in place has left: each block is from the version in its row
    /// or from a later one of the log. Such a file is simply replaced, while a user's change is set aside first. So any
    /// doubt gives `Some(false)`. `None` while a job is still reading the file.
    pub(in crate::engine) fn is_half_patched(
        &mut self,
        local: LocalId,
        row: &Placed,
    ) -> Result<Option<bool>, Fatal> {
        let store = self.disk.history.patches().clone();
        let former =
            row.base.as_ref().and_then(|base| store.open_version(large_content(&base.view.body)?));
        let (Some(former), Some(seen), Ok(dir)) = (former, &row.seen, self.dir(row.parent)) else {
            return Ok(Some(false));
        };
        // A database with side files is never patched in place, and they may hold a program's commits.
        if !side_files_of(&dir, &row.name).is_empty() {
            return Ok(Some(false));
        }
        // A running job counts only if the file has not changed since the job began. Its verdict could otherwise miss
        // a user's write, which would be replaced without being set aside.
        let begun = self
            .inbound
            .patch_writes
            .verdicts
            .remove(&local)
            .filter(|(judged, _)| judged.same_to_ctime(&seen.stat));
        let job = if let Some((_, job)) = begun {
            job
        } else {
            let Ok(live) = LiveFile::open_in(&dir, &row.name, seen.stat) else {
                return Ok(Some(false));
            };
            // A writer also has versions that the log never got, and those are what it has to set aside.
            let mut later = Vec::new();
            for content in store.descendants(former.version) {
                // The size only has to differ from 0: an empty content always counts as known.
                if self.is_content_known(&Body::File { size: 1, content })? {
                    later.push(content);
                }
            }
            // The last look fails if the file has changed while it was read.
            self.start_patch_job(move || {
                store.is_mixture(live.file(), former.version, &later) == Ok(true)
                    && live.look().is_ok()
            })
        };
        let verdict = job.result(Duration::ZERO);
        if verdict.is_none() {
            self.inbound.patch_writes.verdicts.insert(local, (seen.stat, job));
        }
        Ok(verdict)
    }
}
