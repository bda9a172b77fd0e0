//! SQLite databases, from [`Level::RULES`] on.
//!
//! A database and its side files (journal, write-ahead log, shared memory) are one thing. The side files have no rows.
//! The row of the database has the metadata of the database file, but its content is that of a consistent copy with
//! the committed part of the log. So while a log exists, the bytes at the path can differ from the row.
//!
//! - `side_files` keeps side files out of the replicated log, and takes a write to one as a change of the database.
//! - `reading` has a database in use copied, by way of a [snapshot](super::outbound::snapshot_offers); `pace` says when.
//!   A database at rest is read like any other file.
//! - `placing` keeps a database from being replaced or moved under a writer, and from meeting the side files of another
//!   version. `late_writes` saves what a connection writes after its database was replaced.
//!
//! [`Level::RULES`]: crate::agreed::level::Level::RULES

pub(super) mod late_writes;
mod pace;
mod placing;
mod reading;
mod side_files;

use std::collections::BTreeMap;

use self::pace::CopyPace;
use crate::content_id::ContentId;
use crate::folder::{Dir, Stat};
use crate::name::Name;
use crate::placed::LocalId;
use crate::sqlite::files::{filled_wal, may_hide_writes};

/// The databases that this run has copied, or is about to.
#[derive(Debug, Default)]
pub(super) struct Databases {
    all: BTreeMap<LocalId, DatabaseCopies>,
    /// For a database that came back from quarantine under another name: the name for which it competes.
    lost_names: BTreeMap<LocalId, Name>,
    /// Whether the watcher was asked to report databases that are open.
    pub(super) is_watcher_told: bool,
}

/// The copies of one database.
#[derive(Debug, Default)]
struct DatabaseCopies {
    pace: CopyPace,
    /// The files just before the last copy.
    stamp: Option<DatabaseStamp>,
    /// The last copy, if it fits into a log entry. It cannot be read again from the file.
    small: Option<(ContentId, Vec<u8>)>,
}

/// The metadata of a database and of its write-ahead log.
#[derive(Clone, Copy, Debug)]
struct DatabaseStamp {
    database: Stat,
    wal: Option<Stat>,
    /// Whether a write right after the look could have left both as they were.
    is_racy: bool,
}

impl DatabaseStamp {
    fn of(dir: &Dir, name: &Name) -> Option<Self> {
        let (database, wal) = (dir.stat(name).ok()?, filled_wal(dir, name));
        let is_racy = wal.iter().chain([&database]).any(|stat| may_hide_writes(dir, stat));
        Some(Self { database, wal, is_racy })
    }

    fn is_like(&self, other: &Self) -> bool {
        let is_same_wal = match (&self.wal, &other.wal) {
            (Some(own), Some(other)) => own.same_content_hint(other),
            (own, other) => own == other,
        };
        is_same_wal && self.database.same_content_hint(&other.database)
    }
}

impl Databases {
    /// The row is gone, or stands for another inode.
    pub(super) fn forget(&mut self, id: LocalId) {
        self.all.remove(&id);
        self.lost_names.remove(&id);
    }

    /// Whether the row is read by copies.
    pub(super) fn has(&self, id: LocalId) -> bool {
        self.all.contains_key(&id)
    }

    /// Whether the last attempts to copy it have all failed.
    pub(super) fn is_stuck(&self, id: LocalId) -> bool {
        self.all.get(&id).is_some_and(|copies| copies.pace.is_stuck())
    }

    /// The databases of which no copy has succeeded for too long.
    fn overdue(&self, now_ms: u64) -> impl Iterator<Item = LocalId> + '_ {
        self.all.iter().filter(move |(_, copies)| copies.pace.is_overdue(now_ms)).map(|(id, _)| *id)
    }

    /// Whether it was copied a short time ago. Later changes of other files do not wait for such a database.
    pub(super) fn keeps_changing(&self, id: LocalId, now_ms: u64) -> bool {
        self.all.get(&id).is_some_and(|copies| copies.pace.is_recent(now_ms))
    }

    /// The bytes of the last copy, if they are this small content.
    pub(super) fn small_copy(&self, id: LocalId, content: ContentId) -> Option<&[u8]> {
        let (found, bytes) = self.all.get(&id)?.small.as_ref()?;
        (*found == content).then_some(bytes)
    }

    /// The name under which a new row is proposed, if that is not its own. The log then lists it as a conflict.
    pub(super) fn lost_name(&self, id: LocalId) -> Option<&Name> {
        self.lost_names.get(&id)
    }
}
