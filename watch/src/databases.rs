//! SQLite's files do not wait for their close: programs keep them open, even to read. The store decides when and how a
//! database is read.

use pickbox_fs::Dir;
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
        if dir.database_beside(name).is_some() {
            return examine_entry(dir, name, Hint::default(), patience);
        }
        match examine_entry(dir, name, hint, patience) {
            Seen::Busy(stat)
                if has_database_size(stat.size)
                    && self.may_be_hot(dir, name)
                    && is_complete_database(dir, name) =>
            {
                examine_entry(dir, name, hint, (Patience::None, Evidence::Lacking))
            }
            seen => seen,
        }
    }
}

/// A database that is still being copied into the folder waits like any other file.
fn is_complete_database(dir: &Dir, name: &Name) -> bool {
    dir.open_read(name).is_ok_and(|file| {
        let header = file.database_header();
        header.zip(file.stat().ok()).is_some_and(|(header, stat)| header.is_complete(stat.size))
    })
}
