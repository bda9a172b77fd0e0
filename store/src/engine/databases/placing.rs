//! Replaces, removes and moves databases together with their side files.
//!
//! SQLite finds side files by name. If they meet another version of the database, it writes their pages into that.

use std::sync::Arc;

use pickbox_types::sqlite::{
    DatabaseHeader, RESERVED_LOCK, SideFile, WAL_WRITE_LOCK, has_database_size,
};

use super::late_writes::kept_wal_name;
use crate::content_id::INLINE_BYTES_MAX;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::{Placing, WaitReason};
use crate::engine::state::Engine;
use crate::folder::{Dir, File, FolderError};
use crate::lease::Lease;
use crate::name::Name;
use crate::observation::Hint;
use crate::placed::{LocalId, Placed, Seen};
use crate::reconcile::Base;
use crate::record::{Body, FileId, Record};
use crate::sqlite::files::{OpenDatabase, filled_wal};

/// A database in which no write transaction is under way, or can begin, until this is dropped. Readers are not affected.
#[derive(Debug)]
pub(in crate::engine) struct HeldDatabase {
    dir: Arc<Dir>,
    database: OpenDatabase,
    _locked_index: Option<File>,

    /// Whether its write-ahead log is a part of its content.
    has_filled_wal: bool,
    /// The name of its write-ahead log in quarantine, once it is there.
    kept_wal: Option<Name>,
}

/// Whether a database may be held while a program has it open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WhileOpen {
    Hold,
    Wait,
}

impl HeldDatabase {
    fn side_name(&self, kind: SideFile) -> Option<Name> {
        kind.name_beside(&self.database.name)
    }

    /// The database was renamed: its side files follow.
    pub(in crate::engine) fn moved_to(self, dir: &Dir, name: &Name) {
        for kind in SideFile::NAMED {
            let Some((from, to)) = self.side_name(kind).zip(kind.name_beside(name)) else {
                continue;
            };
            // An empty file that a reader left there has no header by which it is known as an orphan.
            if self.dir.stat(&from).is_ok() && dir.stat(&to).is_ok_and(|stat| stat.size == 0) {
                let _ = dir.unlink(&to);
            }
            match self.dir.rename_no_replace(&from, dir, &to) {
                Ok(()) | Err(FolderError::Absent(_)) => {}
                Err(error) => log::warn!("event=journal_not_moved error=\"{error}\""),
            }
        }
    }
}

impl Engine {
    /// Whether the content of a record can be a database, as far as that is known without a system call.
    fn may_bring_database(&self, id: FileId, record: &Record) -> bool {
        let Body::File { size, content } = record.body else { return false };
        let is_database = |bytes: &[u8]| DatabaseHeader::parse(bytes).is_some();
        has_database_size(size)
            && self.knows_databases()
            && self.inbound.incoming.get(id, content).is_none_or(|bytes| is_database(&bytes))
    }

    /// Prepares a free name for a file of the log.
    pub(in crate::engine) fn clear_name_for(&self, dir: &Dir, id: FileId, record: &Record) {
        if self.may_bring_database(id, record) {
            Self::remove_orphans_of(dir, &record.name);
        }
    }

    /// Holds the file of a row if it is a database. Waits if a program of this host is writing to it.
    fn hold_database(
        &mut self,
        row: &Placed,
        while_open: WhileOpen,
    ) -> Placing<Option<HeldDatabase>> {
        let Some((dir, database)) = self.open_database(row) else { return Ok(None) };
        self.remove_foreign_side_files(row.parent, &row.name)?;
        // That of another user may be unreadable, and must not keep all versions out.
        let index = database.side_file(&dir, SideFile::SharedMemory).ok().flatten();
        // The locks would fail a writer without a busy timeout at each attempt, and for nothing.
        let waits = while_open == WhileOpen::Wait
            && (database.has_connections() || database.file.lease() == Lease::Busy);
        let is_held = !waits
            && database.file.try_read_lock(RESERVED_LOCK)
            && index.as_ref().is_none_or(|index| index.try_read_lock(WAL_WRITE_LOCK))
            && !database.has_journal(&dir);
        let (seen, now) = (row.seen.as_ref(), database.file.stat().ok());
        let read = seen.filter(|seen| seen.body.is_some());
        if !read.zip(now).is_some_and(|(seen, now)| now.same_content_hint(&seen.stat)) {
            // A commit that is sent under the name of a conflict copy would end the conflict.
            self.ask_while_waiting(row.parent, &row.name)?;
            return Err(WaitReason::Undecided.into());
        }
        if self.check_database(row.parent, &row.name, Hint::default())? {
            return Err(WaitReason::Undecided.into());
        }
        let (has_connections, has_filled_wal) =
            (database.has_connections(), filled_wal(&dir, &row.name).is_some());
        let is_open = has_connections || database.file.lease() == Lease::Busy;
        // A connection that has not read anything yet would take the side files of the next version for its own.
        // RACE: so would one that is opened in the next microseconds. That does harm only if it writes.
        let is_opening = database.header.uses_wal && is_open && !has_connections;
        if !is_held || is_opening || is_open && (has_filled_wal || while_open == WhileOpen::Wait) {
            return Err(WaitReason::DatabaseInUse.into());
        }
        let kept_wal = None;
        Ok(Some(HeldDatabase { dir, database, _locked_index: index, has_filled_wal, kept_wal }))
    }

    /// Holds a database that is about to be renamed. A program that wrote it keeps it under its name until it closes
    /// it: it could not write any more, or its writes would end the conflict that it has lost.
    fn hold_unless_written(&mut self, row: &Placed) -> Placing<Option<HeldDatabase>> {
        let while_open = if self.is_based_on_own(row) { WhileOpen::Wait } else { WhileOpen::Hold };
        self.hold_database(row, while_open)
    }

    /// As [`Self::hold_unless_written`], and prepares the name that the log has for it in the directory `to`.
    pub(in crate::engine) fn hold_for_move(
        &mut self,
        row: &Placed,
        (to, record): (&Dir, &Record),
    ) -> Placing<Option<HeldDatabase>> {
        let held = self.hold_unless_written(row)?;
        let may_return = row.parent == LocalId::QUARANTINE && self.knows_databases();
        if held.is_some() || may_return {
            Self::remove_orphans_of(to, &record.name);
        }
        Ok(held)
    }

    /// Holds a database that is about to wait in quarantine for its name. Its write-ahead log stays behind.
    pub(in crate::engine) fn hold_for_eviction(
        &mut self,
        row: &Placed,
    ) -> Placing<Option<HeldDatabase>> {
        match self.hold_unless_written(row)? {
            Some(held) if held.has_filled_wal || held.database.has_connections() => {
                Err(WaitReason::DatabaseInUse.into())
            }
            held => Ok(held),
        }
    }

    /// As [`Self::detach_database`], before a file is exchanged for the version of a record.
    pub(in crate::engine) fn detach_for_exchange(
        &mut self,
        (local, row): (LocalId, &Placed),
        id: FileId,
        record: &Record,
    ) -> Placing<Option<HeldDatabase>> {
        // A small edit of another kind of file takes no system call here.
        let is_small = matches!(record.body, Body::File { size: ..=INLINE_BYTES_MAX, .. });
        if is_small && !self.may_bring_database(id, record) && !self.databases.has(local) {
            return Ok(None);
        }
        self.detach_database(row)
    }

    /// Holds a database that is about to leave the folder, and takes its side files away. Connections that stay open
    /// keep them, and new ones make their own.
    pub(in crate::engine) fn detach_database(
        &mut self,
        row: &Placed,
    ) -> Placing<Option<HeldDatabase>> {
        let Some(mut held) = self.hold_database(row, WhileOpen::Hold)? else { return Ok(None) };
        let kept = kept_wal_name(held.database.file.stat().map_or(0, |stat| stat.ino));
        for kind in SideFile::NAMED {
            let name = held.side_name(kind).filter(|name| held.dir.database_beside(name).is_some());
            let Some(name) = name else { continue };
            let taken = if kind == SideFile::Wal {
                let moved = held.dir.rename_no_replace(&name, &self.disk.quarantine, &kept);
                moved.map(|()| held.kept_wal = Some(kept.clone()))
            } else {
                held.dir.unlink(&name)
            };
            match taken {
                Ok(()) | Err(FolderError::Absent(_)) => {}
                Err(error) => {
                    self.reattach_database(Some(held));
                    return Err(WaitReason::Blocked(error).into());
                }
            }
        }
        Ok(Some(held))
    }

    /// A detached database stays in the folder after all.
    pub(in crate::engine) fn reattach_database(&self, held: Option<HeldDatabase>) {
        let Some(HeldDatabase { kept_wal: Some(kept), dir, database, .. }) = held else { return };
        self.return_wal(&kept, &dir, &database.name);
    }

    /// Deals with a detached database that came out of the folder, and is in staging under `name`. Returns false if it
    /// is to be retired like any other file.
    pub(in crate::engine) fn retire_database(
        &mut self,
        (local, held): (LocalId, Option<HeldDatabase>),
        name: &Name,
        seen: &Seen,
        base: Option<&Base>,
    ) -> Result<bool, Fatal> {
        self.databases.forget(local);
        let Some(held) = held else { return Ok(false) };
        let Some(kept) = &held.kept_wal else { return Ok(false) };
        if held.database.has_connections() || seen.body.is_none() {
            self.quarantine_it(name, seen.clone(), base.cloned())?;
            return Ok(true);
        }
        self.remove_kept_wal(kept);
        // Without its log, the file is not the version under whose hash the history would keep it.
        Ok(held.has_filled_wal && self.disk.staging.unlink(name).is_ok())
    }
}
