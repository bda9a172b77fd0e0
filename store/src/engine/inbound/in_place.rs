//! Versions that are written into an open SQLite database.
//!
//! Another thread writes. If that takes long, the engine goes on, and neither reads nor places that file until the write
//! has ended.

use std::time::Duration;

use pickbox_fs::Dir;
use pickbox_types::name::Name;
use pickbox_types::record::{FileId, Record};
use pickbox_types::sqlite::state::Hindrance;

use crate::background::Background;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::database_writes::{FormerVersion, WriteTarget};
use crate::engine::inbound::staged::Staged;
use crate::engine::inbound::wait_reason::{Placing, WaitReason, or_waits};
use crate::engine::outbound::transfers::content_of;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};
use crate::sqlite::files::{DatabaseStamp, is_empty};
use crate::sqlite::placing::{Attempt, Cleared, DatabasePlacer, DatabaseWait, StagedVersion};
use crate::sqlite::writing::{LockedDatabase, WrittenDatabase};

/// How the name of a version in staging begins while it is restored for the history. A start removes it.
const FORMER_DATABASE: &str = "t.draft.database";
/// How long the engine waits for a write. Most end in that time, and their connections need not wait for a tick.
const PATIENCE: Duration = Duration::from_millis(100);

impl Engine {
    /// Writes a new database into the empty file that a connection has made at its name. That file is not in the log, because
    /// it was never closed. Returns whether there is such a file.
    pub(super) fn fill_empty_file(
        &mut self,
        parent: LocalId,
        dir: &Dir,
        id: FileId,
        record: &Record,
    ) -> Placing<bool> {
        let content = content_of(Some(record)).filter(|_| self.may_bring_database(id, record));
        let found = content
            .and_then(|content| Some((content, DatabaseStamp::of(dir, &record.name).present()?)));
        let Some((content, stamp)) = found.filter(|(_, stamp)| is_empty(&stamp.database)) else {
            return Ok(false);
        };
        if self.row_at(parent, &record.name)?.is_some() {
            return Ok(false);
        }
        let staged = self.stage_any(id, record)?;
        let now_ms = self.clock.now_ms;
        let version = StagedVersion {
            staging: &self.disk.staging,
            name: &staged.name,
            content,
            replaces: None,
        };
        let attempt = Attempt {
            at: (dir, &record.name),
            stamp,
            version: Some(version),
            now_ms,
            may_linger: false,
        };
        // Whoever has the file open gets the content, so it must have been closed to the same users.
        let [own, wanted] = [stamp.database, staged.stat].map(|it| (it.ids(), it.masked_mode()));
        let cleared = (own == wanted).then(|| DatabasePlacer::new(now_ms).attempt(&attempt));
        let Some(Ok(Some(Cleared::Locked(locked)))) = cleared else {
            self.unstage(&staged);
            return match cleared {
                Some(Err(
                    why @ (DatabaseWait::Moment | DatabaseWait::Hindered(Hindrance::Transaction)),
                )) => Err(WaitReason::DatabaseInUse(why, None).into()),
                _ => Ok(false),
            };
        };
        let mut row = self.new_row(parent, id, record, &staged);
        let seen = self.seen(stamp.database, None, None);
        if let Some(base) = &mut row.base {
            base.view.attributes = seen.attributes();
        }
        row.seen = Some(seen);
        let target = WriteTarget { id, record: record.clone(), staged, row };
        self.write_in_place(*locked, target).map(|()| true)
    }

    /// Begins to write a version into a database.
    pub(super) fn write_in_place(
        &mut self,
        locked: LockedDatabase,
        target: WriteTarget,
    ) -> Placing<()> {
        let write = self.in_background(|| locked.write());
        // In a simulation, every second write takes long.
        let is_slow =
            self.disk.folder.is_simulated() && target.record.changed.get().is_multiple_of(2);
        if !is_slow && let Some(result) = write.result(PATIENCE) {
            return self.end_write_in_place(&target, result);
        }
        self.inbound.database_writes.add(target, write);
        Err(WaitReason::DatabaseInUse(DatabaseWait::Writing, None).into())
    }

    /// A simulation has one thread, so that its seed decides everything.
    pub(in crate::engine) fn in_background<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
    ) -> Background<T> {
        if self.disk.folder.is_simulated() {
            Background::done(job())
        } else {
            Background::start(job)
        }
    }

    /// Takes in the writes that end within this time.
    pub(in crate::engine) fn end_database_writes(
        &mut self,
        patience: Duration,
    ) -> Result<(), Fatal> {
        while let Some((target, result)) = self.inbound.database_writes.take_ended(patience) {
            if self.waits_for_space() {
                // No row can be written. The version is recognised later, as after a crash.
                self.unstage(&target.staged);
            } else if let Err(why) = or_waits(self.end_write_in_place(&target, result))? {
                let left = self.inbound.stuck.insert(target.id, why);
                self.release_unwanted(left);
            }
        }
        while let Some((former, is_whole)) = self.inbound.database_writes.take_restored(patience) {
            self.former_version_restored(&former, is_whole);
        }
        Ok(())
    }

    /// Writes the row of a database that was given a version in place, and keeps the version that it had.
    fn end_write_in_place(
        &mut self,
        target: &WriteTarget,
        result: Result<WrittenDatabase, DatabaseWait>,
    ) -> Placing<()> {
        let WriteTarget { id, record, staged, .. } = target;
        let (stat, written) = match result.and_then(|it| Ok((it.stat()?, it))) {
            Ok(written) => written,
            Err(why) => {
                self.unstage(staged);
                return Err(self.database_write_failed(*id, why)?.into());
            }
        };
        let Some((local, mut row)) = self.row_of_written(target)? else {
            self.unstage(staged);
            return Err(WaitReason::Retry.into());
        };
        self.databases.forget(local);
        if let (Some(seen), Some(base)) = (&mut row.seen, &mut row.base) {
            seen.stat = stat;
            seen.body = Some(record.body.clone());
            base.view.body = record.body.clone();
            base.version = record.version.clone();
            // The time of the write is no edit.
            base.view.attributes.mtime = stat.mtime;
        }
        self.inbound.placed_count += 1;
        self.set_row(local, Some(&row))?;
        // A user may have changed the permissions meanwhile, or the log the whole file.
        let is_as_before =
            target.has_rights_of(&row) && self.index.record(*id)?.as_ref() == Some(record);
        let placed = if is_as_before { self.set_attributes(local, record) } else { Ok(()) };
        if !is_as_before || self.pending.awaits_look(local) {
            self.settle(local)?;
        }
        self.flush_journal()?;
        self.keep_former_version(written, staged);
        self.exposed_now(staged, *id, record);
        placed
    }

    /// The row of a written database as it is now. `None` if a user has deleted or replaced the file meanwhile.
    fn row_of_written(&mut self, target: &WriteTarget) -> Result<Option<(LocalId, Placed)>, Fatal> {
        let is_it = |row: &Placed| row.seen.as_ref().is_some_and(|it| target.is_file(&it.stat));
        if let Some(local) = self.row_of(target.id)? {
            return Ok(self.row(local)?.filter(is_it).map(|row| (local, row)));
        }
        // It was an empty file without a row. The watcher may have reported it since.
        let Placed { parent, name, .. } = &target.row;
        let now = self.look(*parent, name);
        let local = match self.row_at(*parent, name)? {
            Some((local, row)) if is_it(&row) && row.base.is_none() => local,
            None if now.is_surely(|stat| target.is_file(stat)) => self.rows.new_id(),
            _ => return Ok(None),
        };
        Ok(Some((local, target.row.clone())))
    }

    /// Releases a database, and has the staged file turned into the version that it had.
    fn keep_former_version(&mut self, written: WrittenDatabase, staged: &Staged) {
        // Under its staged name, a start would take the half-changed file for an edit.
        let staging = &self.disk.staging;
        let name = Name::made(format!("{FORMER_DATABASE}.{}", staged.stat.ino));
        let moved = staging
            .reopen()
            .and_then(|own| staging.rename_no_replace(&staged.name, staging, &name).map(|()| own));
        let Ok(own) = moved else {
            let _ = staging.unlink(&staged.name);
            return;
        };
        let former = FormerVersion { name: name.clone(), content: written.former };
        let job = self.in_background(move || written.keep_former(&own, &name).is_ok());
        match job.result(PATIENCE) {
            Some(is_whole) => self.former_version_restored(&former, is_whole),
            None => self.inbound.database_writes.add_former(former, job),
        }
    }

    fn former_version_restored(
        &mut self,
        FormerVersion { name, content }: &FormerVersion,
        is_whole: bool,
    ) {
        if !is_whole || !self.keep_in_history(name, *content) {
            let _ = self.disk.staging.unlink(name);
        }
    }
}
