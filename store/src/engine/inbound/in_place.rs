//! Writes a new version into an SQLite database that programs have open.
//!
//! Such a file cannot be exchanged like others: a connection to the replaced file would take the journal of the new one
//! for its own, and apply and delete it. So the changed pages are copied from the staged version, under SQLite's locks.
//! The staged file is then turned into the former version, for the history.
//!
//! Another thread writes. If that takes long, the engine goes on, and neither reads nor places that file until the
//! write has ended.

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
    /// Writes a new database into the empty file that a connection has made at its name. That file is not in the log,
    /// because it was never closed. Ordinary placing would wait for the name as long as the connection is open. Returns
    /// false if this is not such a case, and the file is to be placed like any other.
    pub(super) fn fill_empty_file(
        &mut self,
        parent: LocalId,
        dir: &Dir,
        id: FileId,
        record: &Record,
    ) -> Placing<bool> {
        let Some(content) = content_of(Some(record)) else { return Ok(false) };
        // By its size or header the version is no database, so no connection could use it.
        if !self.may_bring_database(id, record) {
            return Ok(false);
        }
        let found = DatabaseStamp::of(dir, &record.name).present();
        // A file with any bytes is a user's own, which the write would destroy without a conflict copy.
        let Some(stamp) = found.filter(|stamp| is_empty(&stamp.database)) else { return Ok(false) };
        // An empty file with a row is a change of this disk or another file of the log, and `free_name` decides about
        // it. The write would put this version into that file, and `row_of_written` takes over no row with a base.
        if self.row_at(parent, &record.name)?.is_some() {
            return Ok(false);
        }
        let staged = self.stage_any(id, record)?;
        let now_ms = self.clock.now_ms;
        let version = StagedVersion {
            staging: &self.disk.staging,
            name: &staged.name,
            content,
            // The file is empty, so there is no former version that it must still have.
            replaces: None,
        };
        let attempt = Attempt {
            at: (dir, &record.name),
            stamp,
            version: Some(version),
            now_ms,
            // To linger is to wait briefly for a moment without connections, for an exchange. None is wanted here.
            may_linger: false,
        };
        // Whoever has the file open gets the content, so it must have been closed to the same users.
        let has_same_rights = stamp.database.ids() == staged.stat.ids()
            && stamp.database.masked_mode() == staged.stat.masked_mode();
        let cleared = has_same_rights.then(|| DatabasePlacer::new(now_ms).attempt(&attempt));
        // Only `Locked` allows the write. `Alone` means that no program has the file open, and `None` that it is no
        // database.
        let Some(Ok(Some(Cleared::Locked(locked)))) = cleared else {
            self.unstage(&staged);
            return match cleared {
                // These two pass by themselves, and the write can then be tried again. `Moment` means that the file is
                // still being compared or has just changed, and `Transaction` ends with the program's commit. Ordinary
                // placing would instead wait for the name until the connection is closed.
                Some(Err(
                    why @ (DatabaseWait::Moment | DatabaseWait::Hindered(Hindrance::Transaction)),
                )) => Err(WaitReason::DatabaseInUse(why, None).into()),
                // Ordinary placing goes on. It finds the name taken, and overwrites nothing.
                _ => Ok(false),
            };
        };
        // The base gets the attributes of the empty file, so that they are no edit. The log's are set after the write.
        let mut row = self.new_row(parent, id, record, &staged);
        let seen = self.seen(stamp.database, None, None);
        if let Some(base) = &mut row.base {
            base.view.attributes = seen.attributes();
        }
        row.seen = Some(seen);
        let target = WriteTarget { id, record: record.clone(), staged, row };
        self.write_in_place(*locked, target).map(|()| true)
    }

    /// Begins to write a version into a database. A quick write is finished here; for a slow one the file waits.
    pub(super) fn write_in_place(
        &mut self,
        locked: LockedDatabase,
        target: WriteTarget,
    ) -> Placing<()> {
        let write = self.in_background(|| locked.write());
        // A simulated job ends at once. Every second one counts as slow all the same, so that both ways are tested.
        let is_slow =
            self.disk.folder.is_simulated() && target.record.changed.get().is_multiple_of(2);
        if !is_slow && let Some(result) = write.result(PATIENCE) {
            return self.end_write_in_place(&target, result);
        }
        self.inbound.database_writes.add(target, write);
        Err(WaitReason::DatabaseInUse(DatabaseWait::Writing, None).into())
    }

    /// Runs a job on another thread. A simulation runs it at once instead: it has one thread, so that its seed decides
    /// everything.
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

    /// Takes the results of the writes and restoring jobs that have ended, waiting up to `patience` for each.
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
                // `left` is a content that the file waited for until now. Its fetch can end if nothing else wants it.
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
        let (stat, written) = match result.and_then(|written| Ok((written.stat()?, written))) {
            Ok(written) => written,
            Err(why) => {
                self.unstage(staged);
                // SQLite's journal protects the write: the next connection finds one of the two versions whole. The
                // file waits and is tried again.
                return Err(self.database_write_failed(*id, why)?.into());
            }
        };
        let Some((local, mut row)) = self.row_of_written(target)? else {
            self.unstage(staged);
            return Err(WaitReason::Retry.into());
        };
        // What was noted about this database, such as its copies and its wait for this version, is outdated.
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
        // A user may have changed the permissions meanwhile, or the log the whole file. The attributes of this version
        // must not overwrite either, so the row is compared anew instead.
        let is_as_before =
            target.has_rights_of(&row) && self.index.record(*id)?.as_ref() == Some(record);
        let placed = if is_as_before { self.set_attributes(local, record) } else { Ok(()) };
        // A sighting during the write leaves the row unread and waiting for a look (`awaits_look`). Its content is known
        // now, so the comparison ends that wait at once.
        if !is_as_before || self.pending.awaits_look(local) {
            self.settle(local)?;
        }
        // The row is in the journal before the database is released, and programs can commit to it again. After a
        // crash, such a commit would otherwise count as an edit of the former version, and conflict with this one.
        self.flush_journal()?;
        self.keep_former_version(written, staged);
        // Nothing was renamed. This only tells the content worker that the fetched content is used up.
        self.exposed_now(staged, *id, record);
        placed
    }

    /// The row of a written database as it is now. `None` if a user has deleted or replaced the file meanwhile.
    fn row_of_written(&mut self, target: &WriteTarget) -> Result<Option<(LocalId, Placed)>, Fatal> {
        let is_written =
            |row: &Placed| row.seen.as_ref().is_some_and(|seen| target.is_file(&seen.stat));
        if let Some(local) = self.row_of(target.id)? {
            return Ok(self.row(local)?.filter(is_written).map(|row| (local, row)));
        }
        // It was an empty file without a row. The watcher may have reported it since.
        let Placed { parent, name, .. } = &target.row;
        let now = self.look(*parent, name);
        // A row at the name is taken over only if it is of the written inode and has no base: otherwise a user's file,
        // or another file of the log, would be recorded as this version. For the same reason a new row is made only if
        // the inode surely still has the name.
        let local = match self.row_at(*parent, name)? {
            Some((local, row)) if is_written(&row) && row.base.is_none() => local,
            None if now.is_surely(|stat| target.is_file(stat)) => self.rows.new_id(),
            _ => return Ok(None),
        };
        Ok(Some((local, target.row.clone())))
    }

    /// Releases a database, and starts the job that turns the staged file into the version that the database had. If
    /// that fails, only this host's copy of an old version is lost.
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

    /// Moves a restored version into the history. An incomplete one would not match its hash, and is removed.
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
