//! Brings changes of the log to SQLite databases, and keeps their rows true.
//!
//! SQLite finds the *side files* of a database (journal, write-ahead log, shared memory) by name. If another file took
//! the name of an open database, the old connection would take the new file's journal for its own, and corrupt it. So a
//! database that is open for writing never gives its name to another one: a version is written into it, or the change
//! waits. And a database never gets the side files of another.
//!
//! [`crate::sqlite::placing`] makes the attempts. A *held* database is one that such an attempt has found without
//! writers, and has locked for the exchange or rename. An *heir* is the file that the log has given a path to.

use std::sync::Arc;

use pickbox_fs::lease::Lease;
use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::{HistoryFilter, Reason};
use pickbox_types::name::Name;
use pickbox_types::observation::Hint;
use pickbox_types::reconcile::Base;
use pickbox_types::record::{Body, FileId, Record, VersionVector};
use pickbox_types::sqlite::state::Hindrance;
use pickbox_types::sqlite::{DatabaseHeader, SideFile, has_database_size};

use super::late_writes::kept_wal_name;
use crate::engine::clock::TICK_MS;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::{Placing, WaitReason};
use crate::engine::outbound::transfers::content_of;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};
use crate::sqlite::files::{DatabaseStamp, is_empty, may_be_database, user_of};
use crate::sqlite::held::HeldDatabase;
use crate::sqlite::placing::{Attempt, Cleared, DatabasePlacer, DatabaseWait, StagedVersion};

/// How long a change waits for a database before that raises an alarm. After as long without an attempt, it is over.
const ALARM_MS: u64 = 5_000;
/// The most old versions with one content that are searched for the one that was written into a database.
const VERSIONS_MAX: usize = 8;

/// A change of the log that waits for a database.
#[derive(Debug)]
pub(super) struct WaitingChange {
    /// The state that the attempts keep between them.
    placer: DatabasePlacer,
    /// When the last attempt was made.
    tried_ms: u64,
    why: DatabaseWait,
    /// The process that was found to use it, and when it is looked for next. That search is too costly for each
    /// attempt.
    user: (Option<String>, u64),
}

impl WaitingChange {
    fn new(now_ms: u64) -> Self {
        Self {
            placer: DatabasePlacer::new(now_ms),
            tried_ms: now_ms,
            why: DatabaseWait::Moment,
            user: (None, now_ms),
        }
    }

    /// Whether the change has not been tried for so long that it counts as no longer waiting, as when a later entry has
    /// made it unnecessary.
    pub(super) fn is_over(&self, now_ms: u64) -> bool {
        now_ms > self.tried_ms + ALARM_MS
    }

    /// Whether an alarm is due. `Moment` is a step of the placing itself, about which no person can do anything.
    pub(super) fn is_overdue(&self, now_ms: u64) -> bool {
        self.why != DatabaseWait::Moment
            && self.placer.waited_ms(now_ms) >= ALARM_MS
            && !self.is_over(now_ms)
    }

    /// Whether it waits for a connection to be closed, which an idle one may never be. A file that the daemon may not
    /// write can only be exchanged, and so needs that too. The other hindrances need no closing: a transaction ends,
    /// and SQLite rolls a journal back.
    pub(super) fn awaits_close(&self, now_ms: u64) -> bool {
        matches!(self.why, DatabaseWait::Hindered(Hindrance::Connection | Hindrance::NotWritable))
            && !self.is_over(now_ms)
    }

    pub(super) fn user(&self) -> Option<&String> {
        self.user.0.as_ref()
    }
}

/// A held database whose side files were taken away.
#[derive(Debug)]
pub(in crate::engine) struct DetachedDatabase {
    dir: Arc<Dir>,
    pub(in crate::engine) held: HeldDatabase,
    /// The name of its write-ahead log in quarantine, if it had one.
    kept_wal: Option<Name>,
}

impl Engine {
    /// Whether the content of a record can be a database, as far as that is known without a system call. Bytes that are
    /// not in memory may be one: placed as a plain file, a database could get the journal of another.
    pub(in crate::engine) fn may_bring_database(&self, id: FileId, record: &Record) -> bool {
        let Body::File { size, content } = record.body else { return false };
        let is_database = |bytes: &[u8]| DatabaseHeader::parse(bytes).is_some();
        has_database_size(size)
            && self.inbound.incoming.get(id, content).is_none_or(|bytes| is_database(&bytes))
    }

    /// Prepares a free name for a file of the log. SQLite would apply a journal that a deleted database has left there
    /// to the new one.
    pub(in crate::engine) fn clear_name_for(&self, dir: &Dir, id: FileId, record: &Record) {
        if self.may_bring_database(id, record) {
            Self::remove_orphans_of(dir, &record.name);
        }
    }

    /// Prepares the file of a row, if it is a database, for the version with this name in staging, or else for leaving
    /// its name. Returns `None` if it is to be treated like any other file, and never [`Cleared::Checkpointed`].
    fn clear_database(
        &mut self,
        local: LocalId,
        row: &Placed,
        staged: Option<(&Name, ContentId)>,
    ) -> Placing<Option<Cleared>> {
        let dir = match self.open_database(row) {
            Found::Present((dir, _)) => dir,
            // It may be an open database, which would be corrupted if it were treated as a plain file.
            Found::Unknown(error) => return Err(WaitReason::Blocked(error).into()),
            Found::Absent if !may_become_database(row) => return Ok(None),
            // A connection makes an empty file, which has no header yet. A database that arrives for it is written into
            // it.
            Found::Absent if staged.is_some() => self.dir_step(row.parent)?,
            Found::Absent => return self.await_empty_file(local, row).map(|()| None),
        };
        // An older version or a client can have brought side files of another host here. SQLite would apply them to
        // this database, and corrupt it.
        self.remove_foreign_side_files(row.parent, &row.name)?;
        let read = row.seen.as_ref().filter(|seen| seen.body.is_some());
        let stamp =
            DatabaseStamp::of(&dir, &row.name).known().map_err(WaitReason::Blocked)?.zip(read);
        let Some((stamp, seen)) =
            stamp.filter(|(now, seen)| now.database.same_content_hint(&seen.stat))
        else {
            // The file is unread or has changed, so it may have commits that the log lacks. They have to be read and
            // proposed first, under its present name, so that the log sees their conflict with this change.
            self.ask_while_waiting(row.parent, &row.name)?;
            return Err(WaitReason::Look(row.parent, row.name.clone()).into());
        };
        // The watcher may have yet to report a commit that left the times as they were. `check_database` also finds
        // those in the write-ahead log, and asks for a copy. Placing now would overwrite them unsent.
        if self.check_database(row.parent, &row.name, Hint::WROTE)? {
            return Err(WaitReason::Row(local).into());
        }
        let mut change = self.take_waiting(local);
        let now_ms = self.clock.now_ms;
        let staging = &self.disk.staging;
        // Before a version is written into an open database, the attempt hashes what is there. If that is not the row's
        // content (`replaces`), it answers `Edited`. Otherwise a commit that left the times as they were would be
        // overwritten unsent.
        let version = staged.map(|(name, content)| StagedVersion {
            staging,
            name,
            content,
            replaces: row.content(),
        });
        let may_linger = now_ms >= self.databases.linger_ms;
        let why = match change.placer.attempt(&Attempt {
            at: (&dir, &row.name),
            stamp,
            version,
            now_ms,
            may_linger,
        }) {
            Ok(Some(Cleared::Checkpointed(stat))) => {
                // The write-ahead log was written into the file. The row gets the new metadata, so that this is not
                // taken for an edit, and the next attempt goes on from there. The state of its copies is dropped for
                // the same reason: it has the former metadata, and would cause a needless copy.
                self.databases.all.remove(&local);
                self.set_row(
                    local,
                    Some(&Placed { seen: Some(seen.clone().with_stat(stat)), ..row.clone() }),
                )?;
                DatabaseWait::Moment
            }
            // Programs have it open, and it is locked so that the caller can write the version into it.
            Ok(locked @ Some(Cleared::Locked(_))) => {
                // If the write fails, the change has waited since its first attempt.
                self.databases.waiting.insert(local, change);
                return Ok(locked);
            }
            // It is held and can be renamed or exchanged (`Alone`), or it is no database after all (`None`).
            Ok(cleared) => return Ok(cleared),
            Err(DatabaseWait::Edited) => {
                // It has commits that the row does not know. They are copied and proposed first, so they are not lost.
                self.databases.all.entry(local).or_default();
                self.copy_database_again(local)?;
                return Err(WaitReason::Row(local).into());
            }
            Err(why) => why,
        };
        if may_linger {
            // Waiting for a moment without connections holds up the engine, so not every attempt may do it. Only an
            // attempt that leaves the change waiting is counted, since only that is repeated.
            self.databases.linger_ms = now_ms + TICK_MS / 2;
        }
        Err(self.keep_waiting(local, change, &dir, &row.name, why).into())
    }

    /// Waits if an empty file is open for writing, and the log has given its path to another file that may be a
    /// database. The program may be an SQLite connection, which would delete the journal of that database.
    fn await_empty_file(&mut self, local: LocalId, row: &Placed) -> Placing<()> {
        let heir = self.path_of_row(local)?.map_or(Ok(None), |path| self.index.resolve(&path))?;
        let own = self.file_of(local)?;
        // If the path stays empty or stays this file's, no other database gets a journal there.
        let Some(heir) = heir.filter(|heir| Some(*heir) != own) else { return Ok(()) };
        let Some(record) = self.index.record(heir)? else { return Ok(()) };
        let here = self.row_of(heir)?;
        // An heir that is no database has no journal to lose, and must not wait for a program that may keep an empty
        // file open for ever. If the heir is on this disk already, at another path, its header tells for certain.
        if !self.may_bring_database(heir, &record) || (here.is_some() && !self.is_database(here)?) {
            return Ok(());
        }
        self.await_close(local, row)
    }

    /// Waits if a program has the file of a row open for writing.
    fn await_close(&mut self, local: LocalId, row: &Placed) -> Placing<()> {
        let dir = self.dir_step(row.parent)?;
        let change = self.take_waiting(local);
        let file = dir.file(&row.name);
        // A file that the daemon may not open cannot be checked. Its permissions will not change by themselves, so a
        // wait would never end. After any other failure it may be open, and is tried again. Only a busy lease counts,
        // which shows a writer: a read-only connection can damage nothing. Where the file system has no leases, a
        // writer goes unnoticed, but a wait could never end there either.
        let is_closed_to_us = matches!(file, Found::Unknown(FolderError::Blocked { .. }));
        if is_closed_to_us || !file.may_be(|file| file.lease() == Lease::Busy) {
            return Ok(());
        }
        let why = DatabaseWait::Hindered(Hindrance::Connection);
        Err(self.keep_waiting(local, change, &dir, &row.name, why).into())
    }

    /// Notes that a version could not be written into a database, and returns why its file waits.
    pub(in crate::engine) fn database_write_failed(
        &mut self,
        id: FileId,
        why: DatabaseWait,
    ) -> Result<WaitReason, Fatal> {
        let change = self.row_of(id)?.and_then(|local| self.databases.waiting.get_mut(&local));
        if let Some(change) = change {
            change.tried_ms = self.clock.now_ms;
            change.why = why.clone();
        }
        Ok(WaitReason::DatabaseInUse(why, None))
    }

    /// Takes the waiting change of a row out of the list, or begins a new one. It stays out unless the attempt fails.
    fn take_waiting(&mut self, local: LocalId) -> WaitingChange {
        let now_ms = self.clock.now_ms;
        let known = self.databases.waiting.remove(&local).filter(|change| !change.is_over(now_ms));
        known.unwrap_or_else(|| WaitingChange::new(now_ms))
    }

    /// Puts a change back on the list after a failed attempt, and returns why its file waits.
    fn keep_waiting(
        &mut self,
        local: LocalId,
        mut change: WaitingChange,
        dir: &Dir,
        name: &Name,
        why: DatabaseWait,
    ) -> WaitReason {
        let now_ms = self.clock.now_ms;
        change.tried_ms = now_ms;
        change.why = why.clone();
        // Reports name the process, so that a person can restart it. The last name is kept if none is found now.
        if why != DatabaseWait::Moment && now_ms >= change.user.1 {
            change.user = (user_of(dir, name).or(change.user.0), now_ms + ALARM_MS / 2);
        }
        let reason = WaitReason::DatabaseInUse(why, change.user.0.clone());
        self.databases.waiting.insert(local, change);
        reason
    }

    /// Waits if a directory is about to give its name to another one, and a database in it is open whose path the log
    /// has given to another file. Its connections would use the side files of that one.
    pub(in crate::engine) fn await_databases_below(
        &mut self,
        local: LocalId,
        row: &Placed,
    ) -> Placing<()> {
        if !self.is_directory(local)? {
            return Ok(());
        }
        let heir = self
            .file_of(row.parent)?
            .map_or(Ok(None), |parent| self.index.lookup(parent, &row.name))?;
        // If nothing takes the name, the connections meet no other database, just as after a rename on any disk.
        if heir.is_none() || heir == self.file_of(local)? {
            return Ok(());
        }
        // The one that was open at the last attempt saves the search.
        for id in self.databases.waiting.keys().copied().collect::<Vec<_>>() {
            if self.rows().is_within(id, local)? {
                self.await_path_of(id)?;
            }
        }
        let below = self.rows().below(local, usize::MAX / 2)?.unwrap_or_default();
        below.into_iter().try_for_each(|id| self.await_path_of(id))
    }

    /// Waits if the file of a row may be a database, is open for writing, and the log has given its path to another
    /// file.
    fn await_path_of(&mut self, id: LocalId) -> Placing<()> {
        let Some(row) = self.row(id)? else { return Ok(()) };
        if may_become_database(&row) {
            return self.await_empty_file(id, &row);
        }
        if !self.open_database(&row).may_exist() {
            return Ok(());
        }
        let heir = self.path_of_row(id)?.map_or(Ok(None), |path| self.index.resolve(&path))?;
        // No other file comes to its path, so its connections can meet no other database's journal.
        if heir.is_none() || heir == self.file_of(id)? {
            return Ok(());
        }
        self.await_close(id, &row)
    }

    /// Holds the file of a row if it is a database that is about to leave its name.
    pub(in crate::engine) fn hold_database(
        &mut self,
        local: LocalId,
        row: &Placed,
    ) -> Placing<Option<HeldDatabase>> {
        Ok(match self.clear_database(local, row, None)? {
            Some(Cleared::Alone(held)) => Some(held),
            // It is no database. `Locked` needs a version to write, so it cannot come here.
            _ => None,
        })
    }

    /// Holds the file of a row if it is a database that is about to be renamed, and removes the side files that a
    /// deleted database has left at its new name in the directory `to`.
    pub(in crate::engine) fn hold_for_move(
        &mut self,
        local: LocalId,
        row: &Placed,
        to: &Dir,
        record: &Record,
    ) -> Placing<Option<HeldDatabase>> {
        let held = self.hold_database(local, row)?;
        // SQLite would apply those side files to a database, while a plain file takes no harm from them. A file that
        // comes back from quarantine is not held, but may be a database too.
        let may_return = row.parent == LocalId::QUARANTINE;
        if held.is_some() || may_return {
            Self::remove_orphans_of(to, &record.name);
        }
        Ok(held)
    }

    /// Holds a database that is about to wait in quarantine because another file needs its name. One with a filled
    /// write-ahead log cannot go: the log would stay behind, and its commits with it. Holding writes the log into the
    /// file if the daemon may do that. So this waits only for a file that it may not write, until a program has emptied
    /// the log.
    pub(in crate::engine) fn hold_for_eviction(
        &mut self,
        local: LocalId,
        row: &Placed,
    ) -> Placing<Option<HeldDatabase>> {
        match self.hold_database(local, row)? {
            Some(held) if held.has_filled_wal => {
                Err(WaitReason::DatabaseInUse(DatabaseWait::Hindered(Hindrance::HotJournal), None)
                    .into())
            }
            held => Ok(held),
        }
    }

    /// Prepares the file of a row, if it is a database, for the version of a record that is in staging.
    pub(in crate::engine) fn clear_for_version(
        &mut self,
        local: LocalId,
        row: &Placed,
        id: FileId,
        record: &Record,
        staged: &Name,
    ) -> Placing<Option<Cleared>> {
        // Only a database can be written into an open one. For any other version, the database is treated as leaving
        // its name, so the change waits for its writers to close it.
        let content = content_of(Some(record)).filter(|_| self.may_bring_database(id, record));
        self.clear_database(local, row, content.map(|content| (staged, content)))
    }

    /// Takes the side files away from a database that is about to leave the folder. Read-only connections that stay open
    /// keep them, and new ones make their own.
    pub(in crate::engine) fn detach_database(
        &mut self,
        row: &Placed,
        held: Option<HeldDatabase>,
    ) -> Placing<Option<DetachedDatabase>> {
        let Some(held) = held else { return Ok(None) };
        let dir = self.dir_step(row.parent)?;
        let failed = |errno| FolderError::from_errno(dir.path().join(&row.name), errno);
        let stat = held.database.file.stat().map_err(failed).map_err(WaitReason::Blocked)?;
        let kept = kept_wal_name(stat.ino);
        let side_files = held.side_files(&dir).map_err(WaitReason::Blocked)?;
        let mut detached = DetachedDatabase { dir, held, kept_wal: None };
        for (kind, name) in side_files {
            let taken = if kind == SideFile::Wal {
                // The write-ahead log is kept, because a connection that opens the file in this very moment commits
                // there.
                let moved = detached.dir.rename_no_replace(&name, &self.disk.quarantine, &kept);
                moved.map(|()| detached.kept_wal = Some(kept.clone()))
            } else {
                // These have no commits: a database is held only if its journal has nothing to roll back, and SQLite
                // makes the shared memory anew.
                detached.dir.unlink(&name)
            };
            match taken {
                Ok(()) | Err(FolderError::Absent(_)) => {}
                Err(error) => {
                    // The database stays in the folder, and must not be without its write-ahead log.
                    self.reattach_database(Some(detached));
                    return Err(WaitReason::Blocked(error).into());
                }
            }
        }
        Ok(Some(detached))
    }

    /// Gives a detached database its write-ahead log back, because it stays in the folder after all.
    pub(in crate::engine) fn reattach_database(&self, detached: Option<DetachedDatabase>) {
        let Some(DetachedDatabase { kept_wal: Some(kept), dir, held }) = detached else { return };
        self.return_wal(&kept, &dir, &held.database.name);
    }

    /// Deals with a detached database that came out of the folder, and is in staging under `name`. Returns false if it
    /// is to be retired like any other file.
    pub(in crate::engine) fn retire_database(
        &mut self,
        local: LocalId,
        detached: Option<DetachedDatabase>,
        name: &Name,
        seen: &Seen,
        base: Option<&Base>,
    ) -> Result<bool, Fatal> {
        self.databases.forget(local);
        let Some(DetachedDatabase { dir, held, kept_wal }) = detached else { return Ok(false) };
        let path = dir.path().join(&held.database.name);
        let has_filled_wal = held.has_filled_wal;
        // A program has opened it for writing after all, or it has changed since it was read. Its write-ahead log may
        // then get or have commits that exist nowhere else, and must not be removed.
        let may_be_written = held.database.file.lease() == Lease::Busy || seen.body.is_none();
        // Read-only connections that stay open need the file locked, as a *fence*, or the journal of the new file would
        // give them errors. But an edited file returns to the folder, where the lock would stop its writers.
        if let Some(file) = held.into_fence().filter(|_| seen.body.is_some()) {
            self.databases.fences.insert(file, path, self.clock.now_ms);
        }
        // Without a write-ahead log, any edit is in the file itself, where the ordinary retirement finds it.
        let Some(kept) = &kept_wal else { return Ok(false) };
        if may_be_written {
            // It joins its write-ahead log in quarantine. If the two get commits, they come back as a conflict copy.
            self.quarantine_it(name, seen.clone(), base.cloned())?;
            return Ok(true);
        }
        // Any commits in it are those of the replaced version: `clear_database` had them read before it held the file.
        self.remove_kept_wal(kept);
        // Without its write-ahead log, the file is not the version under whose hash the history would keep it. So it is
        // deleted, and this host's history lacks that version. If the deletion fails, the caller retires the file
        // like any other.
        Ok(has_filled_wal && self.disk.staging.unlink(name).is_ok())
    }

    /// Gives a row the base that its database has in fact, if the daemon died between writing a version into it and
    /// writing the row. As an edit, that version would be a conflict with the next one.
    pub(in crate::engine) fn adopt_written_version(
        &mut self,
        id: LocalId,
        row: &mut Placed,
    ) -> Result<(), Fatal> {
        let (Some(seen), Some(base)) = (&row.seen, &row.base) else { return Ok(()) };
        let Some(body @ Body::File { content, .. }) = &seen.body else { return Ok(()) };
        // Nothing was written if the file has the bytes of its base, or cannot be a database.
        if *body == base.view.body || !may_be_database(&seen.stat) {
            return Ok(());
        }
        let current = self
            .index
            .record(base.id)?
            .filter(|record| record.body == *body)
            .map(|record| (record.author, record.version));
        let rows = self.index.newest_history(&HistoryFilter::Content(*content), VERSIONS_MAX)?;
        // The log may have moved on since. A version that lost a conflict never was current, so it was never written
        // here.
        let former =
            rows.into_iter().filter(|old| old.file == base.id && old.reason != Reason::Lost);
        // Placing writes only versions that are newer than the base, and this host's own came from the file, not into
        // it. The bytes of any other version stay an edit, since a user may have restored them. With such a version as
        // its base, the file would seem merely outdated, and placing would undo the restore.
        let is_later = |(author, version): &(_, VersionVector)| {
            *author != self.me && version.covers(&base.version) && *version != base.version
        };
        let Some((_, version)) =
            current.into_iter().chain(former.map(|old| (old.author, old.version))).find(is_later)
        else {
            return Ok(());
        };
        let mut base = Base { version, ..base.clone() };
        base.view.body = body.clone();
        // The interrupted write has left its own time on the file. With any other in the base, that would be proposed
        // as an edit.
        base.view.attributes.mtime = seen.stat.mtime;
        // Its size alone does not make it a database, and only databases are written in this way. If the look fails,
        // the bytes stay an edit. That costs at most a conflict, while a wrong base would let placing replace them.
        if self.open_database(row).surely_exists() {
            row.base = Some(base);
            self.set_row(id, Some(row))?;
        }
        Ok(())
    }
}

/// Whether a row is an empty file in the folder. A database looks like that until its first commit. One in
/// quarantine has given up its name already, so no wait could protect that.
fn may_become_database(row: &Placed) -> bool {
    row.parent != LocalId::QUARANTINE && row.seen.as_ref().is_some_and(|seen| is_empty(&seen.stat))
}
