//! Saves what an SQLite connection in WAL mode writes after its database was replaced or removed. That takes a program
//! which opens the file in that very moment, or an earlier version of Pickbox.
//!
//! Such a connection does not notice, and goes on with the old file and the old write-ahead log (in this file, "the
//! log"). Both wait in quarantine, a directory outside the folder, until the connection is closed. If the log has
//! anything then, they return to the folder as a conflict copy.

use pickbox_fs::lease::Lease;
use pickbox_fs::{Dir, Found};
use pickbox_types::name::Name;
use pickbox_types::sqlite::SideFile;
use pickbox_types::stat::Stat;

use crate::engine::disk::state_dir::names_in;
use crate::engine::fatal::Fatal;
use crate::engine::pending::reason::Quarantined;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};
use crate::sqlite::files::{OpenDatabase, may_be_database};

const KEPT_WAL_PREFIX: &str = "wal.";

/// The name in quarantine for the write-ahead log of the database with this inode number.
pub(super) fn kept_wal_name(ino: u64) -> Name {
    Name::made(format!("{KEPT_WAL_PREFIX}{ino}"))
}

/// The inode number of the database, if a name in quarantine is that of a kept log. These files have no rows, so the
/// name is their only tie to the database.
pub(in crate::engine) fn parse_kept_wal(name: &Name) -> Option<u64> {
    str::from_utf8(name.as_bytes()).ok()?.strip_prefix(KEPT_WAL_PREFIX)?.parse().ok()
}

impl Engine {
    /// The step of the quarantine's sweep for a *displaced* database, one that was replaced or deleted, if it is open
    /// or has a log. Returns false if the row is to be swept like any other file.
    pub(in crate::engine) fn sweep_database(
        &mut self,
        id: LocalId,
        row: &Placed,
        stat: &Stat,
    ) -> Result<bool, Fatal> {
        // A file that is empty or does not consist of whole pages is no database, which saves the looks below. A row
        // that is not displaced only waits here until its name is free: it must go back as the same file, not as a
        // conflict copy.
        if !may_be_database(stat) || !row.is_displaced() {
            return Ok(false);
        }
        let quarantine = &self.disk.quarantine;
        let kept = kept_wal_name(stat.ino);
        let wal = match quarantine.look(&kept).known() {
            Ok(wal) => wal,
            Err(error) => {
                // There may be a log with commits, so nothing is decided until a look succeeds.
                self.pending.keep_quarantined(id, Quarantined::Failed(error.errno()));
                return Ok(true);
            }
        };
        let database = match quarantine.database(&row.name) {
            // Without a log there is nothing to keep together, and the ordinary sweep deals with a file that it cannot
            // open.
            Found::Unknown(_) if wal.is_none() => Found::Absent,
            found => {
                found.map(|(file, header)| OpenDatabase { name: row.name.clone(), file, header })
            }
        };
        // The file and its log stay together while a connection may write to them. Otherwise an empty log would be
        // removed below, and all later commits with it. A busy lease shows a program that has the file open for
        // writing, even before it takes a lock. But a lease can be `Unknown`, as on NFS or for another user's file. So
        // `has_connections` also tests SQLite's shared lock, which a connection keeps while it uses a log. Without a
        // log, that lock shows no commits that could be lost here.
        let is_in_use = |database: &OpenDatabase| {
            database.file.lease() == Lease::Busy || (wal.is_some() && database.has_connections())
        };
        // A database that has a log and cannot be opened (`Unknown`) may be in use too. A file without SQLite's header
        // is `Absent`, and is not.
        if database.may_be(is_in_use) {
            // This only decides what is reported: commits here reach no other host until the connection is closed.
            let is_unchanged = wal.is_none_or(|wal| wal.size == 0)
                && row.seen.as_ref().is_some_and(|seen| seen.stat.same_content_hint(stat));
            self.pending.keep_quarantined(
                id,
                if is_unchanged { Quarantined::Reader } else { Quarantined::Commits },
            );
            return Ok(true);
        }
        if wal.is_none() {
            return Ok(false);
        }
        // The log is looked at again, since the connection may have committed between the first look and its closing.
        // An empty log has nothing to save, and the ordinary sweep checks the file itself for edits.
        if quarantine.look(&kept).is_surely(|wal| wal.size == 0) {
            self.remove_kept_wal(&kept);
            return Ok(false);
        }
        // The log has commits, so the content that the row knows is no longer that of the database. Without a new
        // reading, the old version would be sent, and the commits would not.
        let mut unread = row.clone();
        if let Some(seen) = &mut unread.seen {
            seen.body = None;
        }
        self.return_to_folder(id, unread)?;
        // If the database could not return, both stay here for the next sweep. If only the log stays behind, the next
        // start tries again.
        if self.return_wal_to_row(&kept, id)? {
            // It is proposed under its former name, so that the cluster lists it as a conflict with the file there.
            if let Some(base) = &row.base {
                self.databases.lost_names.insert(id, base.view.place.name.clone());
            }
        }
        Ok(true)
    }

    /// At the start: gives the logs in quarantine back to databases that are in the folder, and removes those whose
    /// database is gone. A log moves in a step of its own, so a crash can leave it apart from its database.
    pub(in crate::engine) fn recover_kept_wals(&mut self) -> Result<(), Fatal> {
        for name in names_in(&self.disk.quarantine)? {
            let Some(ino) = parse_kept_wal(&name) else { continue };
            let database = self.tables()?.of_inode(ino)?;
            match database {
                Some(id) => drop(self.return_wal_to_row(&name, id)?),
                // A log has only changed pages, and is of no use without its database.
                None => self.remove_kept_wal(&name),
            }
        }
        Ok(())
    }

    /// Moves a log from quarantine to the database of a row. Returns whether that database is in the folder, even if
    /// the log could not be moved. Such a log stays in quarantine until the next start.
    fn return_wal_to_row(&mut self, kept: &Name, id: LocalId) -> Result<bool, Fatal> {
        // If the database is still in quarantine, its log stays there too, where `sweep_database` looks for it.
        let Some(row) = self.row(id)?.filter(|row| row.parent != LocalId::QUARANTINE) else {
            return Ok(false);
        };
        let Ok(dir) = self.dir(row.parent) else { return Ok(false) };
        // SQLite would apply the log to any file at that name, and so corrupt another database.
        let is_there = dir.look(&row.name).is_surely(|stat| Some(stat.ino) == parse_kept_wal(kept));
        if is_there {
            self.return_wal(kept, &dir, &row.name);
        }
        Ok(is_there)
    }

    /// Moves a log from quarantine beside its database. It never replaces a log that a new connection has made there.
    /// If it cannot be moved, it is removed only if it is empty, since it may have commits otherwise.
    pub(super) fn return_wal(&self, kept: &Name, dir: &Dir, database: &Name) {
        let Some(name) = SideFile::Wal.name_beside(database) else { return };
        if let Err(error) = self.disk.quarantine.rename_no_replace(kept, dir, &name) {
            log::warn!("event=journal_not_moved error=\"{error}\"");
            if self.disk.quarantine.look(kept).is_surely(|wal| wal.size == 0) {
                self.remove_kept_wal(kept);
            }
        }
    }

    pub(super) fn remove_kept_wal(&self, kept: &Name) {
        if let Err(error) = self.disk.quarantine.unlink(kept) {
            log::warn!("event=retire_failed error=\"{error}\"");
        }
    }
}
