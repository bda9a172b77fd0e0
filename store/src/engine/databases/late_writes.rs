//! Saves what a connection in WAL mode writes after its database was replaced or removed. That takes a program which opens
//! the file in that very moment, or an earlier version of Pickbox.
//!
//! Such a connection does not notice, and goes on with the old file and the old log. Both wait in quarantine until it is
//! closed. If the log has anything then, they return to the folder as a conflict copy.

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

/// The inode number in such a name. These files have no rows.
pub(in crate::engine) fn parse_kept_wal(name: &Name) -> Option<u64> {
    str::from_utf8(name.as_bytes()).ok()?.strip_prefix(KEPT_WAL_PREFIX)?.parse().ok()
}

impl Engine {
    /// The step of the sweep for a displaced database that is open or has a log. Returns false for any other row.
    pub(in crate::engine) fn sweep_database(
        &mut self,
        id: LocalId,
        row: &Placed,
        stat: &Stat,
    ) -> Result<bool, Fatal> {
        if !may_be_database(stat) || !row.is_displaced() {
            return Ok(false);
        }
        let quarantine = &self.disk.quarantine;
        let kept = kept_wal_name(stat.ino);
        let wal = match quarantine.look(&kept).known() {
            Ok(wal) => wal,
            Err(error) => {
                self.pending.keep_quarantined(id, Quarantined::Failed(error.errno()));
                return Ok(true);
            }
        };
        let database = match quarantine.database(&row.name) {
            Found::Unknown(_) if wal.is_none() => Found::Absent,
            found => {
                found.map(|(file, header)| OpenDatabase { name: row.name.clone(), file, header })
            }
        };
        // The file and its log stay together while a connection may write to them.
        if database
            .may_be(|it| it.file.lease() == Lease::Busy || wal.is_some() && it.has_connections())
        {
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
        if quarantine.look(&kept).is_surely(|wal| wal.size == 0) {
            self.remove_kept_wal(&kept);
            return Ok(false);
        }
        let mut unread = row.clone();
        if let Some(seen) = &mut unread.seen {
            seen.body = None;
        }
        self.return_to_folder(id, unread)?;
        if self.return_wal_to_row(&kept, id)? {
            let lost_name = row.base.as_ref().map(|base| (id, base.view.place.name.clone()));
            self.databases.lost_names.extend(lost_name);
        }
        Ok(true)
    }

    /// At the start: gives the logs in quarantine back to databases that are in the folder, and removes those whose
    /// database is gone.
    pub(in crate::engine) fn recover_kept_wals(&mut self) -> Result<(), Fatal> {
        for name in names_in(&self.disk.quarantine)? {
            let Some(ino) = parse_kept_wal(&name) else { continue };
            let database = self.tables()?.of_inode(ino)?;
            match database {
                Some(id) => drop(self.return_wal_to_row(&name, id)?),
                None => self.remove_kept_wal(&name),
            }
        }
        Ok(())
    }

    /// Moves a log from quarantine to the database of a row. Returns false if that is not in the folder.
    fn return_wal_to_row(&mut self, kept: &Name, id: LocalId) -> Result<bool, Fatal> {
        let Some(row) = self.row(id)?.filter(|row| row.parent != LocalId::QUARANTINE) else {
            return Ok(false);
        };
        let Ok(dir) = self.dir(row.parent) else { return Ok(false) };
        let is_there = dir.look(&row.name).is_surely(|it| Some(it.ino) == parse_kept_wal(kept));
        if is_there {
            self.return_wal(kept, &dir, &row.name);
        }
        Ok(is_there)
    }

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
