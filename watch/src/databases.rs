//! SQLite's files do not wait for their close: programs keep them open, even to read. The store decides when and how a
//! database is read.

use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::name::Name;
use pickbox_types::observation::{Hint, Place, Seen};
use pickbox_types::sqlite::has_database_size;

use crate::examine::{Evidence, Patience, examine_entry};
use crate::watcher::Watcher;

impl Watcher {
    /// As [`examine_entry`], with the exceptions for SQLite.
    pub(crate) fn examine_marked(
        &self,
        (place, dir, name): (Place, &Dir, &Name),
        hint: Hint,
        patience: (Patience, Evidence),
    ) -> Seen {
        if !self.reports_open_databases || place != Place::Folder {
            return examine_entry(dir, name, hint, patience);
        }
        if dir.database_beside(name).surely_exists() {
            return examine_entry(dir, name, Hint::default(), patience);
        }
        match examine_entry(dir, name, hint, patience) {
            Seen::Busy(stat) if has_database_size(stat.size) && self.may_be_hot(dir, name) => {
                match complete_database(dir, name) {
                    Found::Present(()) => {
                        examine_entry(dir, name, hint, (Patience::None, Evidence::Lacking))
                    }
                    // As an open file, its commits would wait for a close that may never come.
                    Found::Unknown(error @ FolderError::Other { .. }) => {
                        Seen::Unreadable(error.errno())
                    }
                    Found::Absent | Found::Unknown(_) => Seen::Busy(stat),
                }
            }
            seen => seen,
        }
    }
}

/// Looks for a database. One that is still being copied into the folder waits like any other file.
fn complete_database(dir: &Dir, name: &Name) -> Found<()> {
    dir.database(name).and_then(|(_, header)| {
        dir.look(name).filter(|stat| header.is_complete(stat.size)).map(drop)
    })
}
