//! Places the versions that have come as [patches](crate::patches).
//!
//! On a standby without readers they are written in place. Anywhere else the version is made in staging, from a copy of
//! the former one if that is here, and exchanged like any other.
//!
//! A kill or a power outage can leave a file with blocks of two versions. It then differs from its row, so the folder does
//! not count as showing the log, and no service starts on it. It is replaced whole, and is not set aside as a user's change.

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

impl Engine {
    /// The jobs on patches that a simulation has to run. A pass has to follow each.
    #[must_use]
    pub fn deferred_jobs(&self) -> &DeferredJobs {
        &self.deferred_jobs
    }

    /// Runs a job, and wakes the engine when it is done.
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

    fn shared_staging(&self) -> Result<Arc<Dir>, WaitReason> {
        self.disk.staging.reopen().map(Arc::new).map_err(WaitReason::Blocked)
    }

    /// Begins to write a patched version into the file of a row, if it may be.
    pub(super) fn patch_in_place(
        &mut self,
        local: LocalId,
        row: &Placed,
        id: FileId,
        record: &Record,
        dir: &Dir,
    ) -> Placing<()> {
        let store = self.disk.history.patches().clone();
        let from =
            large_content(&record.body).and(row.content()).and_then(|it| store.open_version(it));
        let (Some(from), Some(seen), &Body::File { content, size }) =
            (from, &row.seen, &record.body)
        else {
            return Ok(());
        };
        let Some(to) = store.open_version(content) else {
            // RACE: the patch may arrive at any moment. A second look, for staging, would then copy the whole file.
            let is_missing = content.is_tree() && !self.look_in_staging(content).surely_exists();
            return if is_missing {
                Err(self.fetch_patch(id, record, Some(row), content, size).into())
            } else {
                Ok(())
            };
        };
        let has_same_rights = row.base.as_ref().is_some_and(|base| {
            let wanted = self.agreed_of(record).view.attributes;
            Attributes { mtime: wanted.mtime, ..base.view.attributes.clone() } == wanted
        });
        let is_unread =
            self.index.path_of(id)?.is_some_and(|it| self.order.services.has_no_readers(&it));
        if !is_unread
            || !has_same_rights
            || self.inbound.patch_writes.builds(id)
            || self.inbound.patch_writes.built.contains_key(&id)
            || self.scrubs.distrusts(local)
            || !self.side_files_of(dir, &row.name).is_empty()
        {
            return Ok(());
        }
        let staging = self.shared_staging()?;
        let Some(file) = open_quietly(dir, &row.name, &seen.stat, &store.scratch(&staging)) else {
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
        if self.inbound.patch_writes.builds(id) {
            return Err(WaitReason::Patching);
        }
        let start = match self.inbound.patch_writes.built.remove(&id) {
            Some(Ok(Built { file, opened })) if opened.version == version => {
                return match file.dir.rename_no_replace(&file.name, &file.dir, &whole_name(version))
                {
                    Ok(()) | Err(FolderError::Exists(_)) => Ok(()),
                    Err(error) => Err(WaitReason::Blocked(error)),
                };
            }
            Some(Ok(earlier)) => Start::Earlier(earlier),
            Some(Err(error @ PatchError::Disk(errno))) => {
                return Err(self.patch_refused(error, errno, size));
            }
            Some(Err(_)) | None => {
                row.and_then(|(local, row)| self.live_start(local, &row)).unwrap_or(Start::Nothing)
            }
        };
        let staging = self.shared_staging()?;
        let job = self.start_patch_job(move || build(&store, &staging, start, opened));
        self.inbound.patch_writes.add_building(id, job);
        Err(WaitReason::Patching)
    }

    /// Asks for a version that the store lacks, as a patch for the version in the row.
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
            let basis = row.and_then(|it| large_content(&it.base.as_ref()?.view.body));
            self.out.push_back(Outgoing::Content(ContentCommand::PatchHint(version, path, basis)));
        }
        self.fetch_as(version, size, vec![record.author], FetchForm::StagedOrPatches);
        WaitReason::Content(version)
    }

    fn patch_refused(&self, error: PatchError, errno: Errno, size: u64) -> WaitReason {
        if error.is_no_space() {
            self.disk.history.make_room(size.saturating_add(LEFT_BYTES));
        }
        WaitReason::Blocked(FolderError::from_errno(self.disk.staging.path().clone(), errno))
    }

    /// The file of a row as the start of another version, if it has one that the store has too.
    fn live_start(&mut self, local: LocalId, row: &Placed) -> Option<Start> {
        let opened: OpenVersion = self.disk.history.patches().open_version(row.content()?)?;
        let dir = self.dir(row.parent).ok()?;
        // The version of a database includes the commits in its log.
        if self.scrubs.distrusts(local) || !self.side_files_of(&dir, &row.name).is_empty() {
            return None;
        }
        Some(Start::Live(LiveFile::open_in(&dir, &row.name, row.seen.as_ref()?.stat).ok()?, opened))
    }

    /// Takes in the jobs that have ended, and the writes in place that end within this time.
    pub(in crate::engine) fn end_patch_jobs(&mut self, patience: Duration) -> Result<(), Fatal> {
        let mut ended = Vec::new();
        while let Some((id, target, result)) = self.inbound.patch_writes.take_written(patience) {
            // Without room for the row, the version is recognised later, as after a kill.
            if !self.waits_for_space() {
                drop(or_waits(self.end_patch_in_place(id, &target, result))?);
                ended.push(id);
            }
        }
        ended.extend(std::iter::from_fn(|| self.inbound.patch_writes.take_built()));
        for id in ended {
            if self.may(Activity::Place) && !self.is_short_of_space() {
                self.try_place(id)?;
            }
        }
        let writes = &mut self.inbound.patch_writes;
        let unplaced = &self.inbound.unplaced;
        writes.built.retain(|id, _| unplaced.since_of(*id).is_some());
        writes.open_since_ms.retain(|id, _| unplaced.since_of(*id).is_some());
        Ok(())
    }

    /// Writes the row of a file that was given a version in place.
    fn end_patch_in_place(
        &mut self,
        id: FileId,
        target: &InPlace,
        result: Result<Stat, PatchError>,
    ) -> Placing<()> {
        let InPlace { local, record, .. } = target;
        let is_it =
            |it: &Seen| target.row.seen.as_ref().is_some_and(|then| then.stat.same_inode(&it.stat));
        let Some(mut row) = self.row(*local)? else { return Ok(()) };
        let is_untouched = row == target.row;
        let (Some(seen), Some(base)) = (row.seen.as_mut().filter(|it| is_it(it)), &mut row.base)
        else {
            return Ok(());
        };
        let stat = match result {
            Ok(stat) => stat,
            Err(error) => {
                log::warn!("event=patch_failed name=\"{}\" error=\"{error}\"", row.name);
                seen.body = None;
                self.set_row(*local, Some(&row))?;
                return Ok(self.settle(*local)?);
            }
        };
        // Whatever the watcher has seen meanwhile may be a user's write, and is read.
        seen.body = is_untouched.then(|| record.body.clone());
        if is_untouched {
            seen.stat =
                Stat { mode: seen.stat.mode, uid: seen.stat.uid, gid: seen.stat.gid, ..stat };
            self.lifecycle.racy.was_read(*local);
        }
        base.view.body = record.body.clone();
        base.version = record.version.clone();
        // The time of the write is no edit.
        base.view.attributes.mtime = stat.mtime;
        self.inbound.placed_count += 1;
        self.lifecycle.unsynced.insert(*local);
        self.set_row(*local, Some(&row))?;
        if !is_untouched || self.pending.awaits_look(*local) {
            return Ok(self.settle(*local)?);
        }
        if self.index.record(id)?.as_ref() == Some(record) {
            self.set_attributes(*local, record)?;
        }
        Ok(self.flush_journal()?)
    }

    /// Whether a changed file has only blocks of the version in its row and of later ones of the log, so that no user has
    /// written it. `None` while that is being found out.
    pub(in crate::engine) fn is_half_patched(
        &mut self,
        local: LocalId,
        row: &Placed,
    ) -> Result<Option<bool>, Fatal> {
        let store = self.disk.history.patches().clone();
        let former =
            row.base.as_ref().and_then(|it| store.open_version(large_content(&it.view.body)?));
        let (Some(former), Some(seen), Ok(dir)) = (former, &row.seen, self.dir(row.parent)) else {
            return Ok(Some(false));
        };
        if !self.side_files_of(&dir, &row.name).is_empty() {
            return Ok(Some(false));
        }
        let begun = self
            .inbound
            .patch_writes
            .verdicts
            .remove(&local)
            .filter(|(it, _)| it.same_to_ctime(&seen.stat));
        let job = if let Some((_, job)) = begun {
            job
        } else {
            let Ok(live) = LiveFile::open_in(&dir, &row.name, seen.stat) else {
                return Ok(Some(false));
            };
            // A writer also has versions that the log never got, and those are what it has to set aside.
            let mut later = Vec::new();
            for content in store.descendants(former.version) {
                later.extend(
                    self.is_content_known(&Body::File { size: 1, content })?.then_some(content),
                );
            }
            self.start_patch_job(move || {
                store.is_mixture(live.file(), former.version, &later) == Ok(true)
                    && live.look().is_ok()
            })
        };
        let verdict = job.result(Duration::ZERO);
        self.inbound
            .patch_writes
            .verdicts
            .extend(verdict.is_none().then_some((local, (seen.stat, job))));
        Ok(verdict)
    }
}
