//! SQLite databases, from [`Level::RULES`] on.
//!
//! A database and its side files (journal, write-ahead log, shared memory) are one thing. The side files have no rows.
//! The row of the database has the metadata of the database file, but its content is that of a consistent copy with
//! the committed part of the log. So while a log exists, the bytes at the path can differ from the row.
//!
//! - `side_files` keeps side files out of the replicated log, and takes a write to one as a change of the database.
//! - `reading` has a database in use copied, by way of a [snapshot](super::outbound::snapshot_offers); `pace` says when.
//!   A database at rest is read like any other file.
//! - `placing` brings changes of the log to a database, as [`crate::sqlite::placing`] allows. `alarms` reports what has to
//!   wait. `late_writes` saves what a connection writes that got the old file in the moment of an exchange.
//!
//! [`Level::RULES`]: pickbox_types::level::Level::RULES

mod alarms;
mod fences;
pub(super) mod late_writes;
mod pace;
pub(super) mod placing;
pub(super) mod reading;
mod side_files;

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;

use self::fences::Fences;
use self::pace::CopyPace;
use self::placing::WaitingChange;
use crate::placed::LocalId;
use crate::sqlite::files::DatabaseStamp;

/// The databases that this run has copied, or is about to.
#[derive(Debug, Default)]
pub(super) struct Databases {
    all: BTreeMap<LocalId, DatabaseCopies>,
    /// For a database that came back from quarantine under another name: the name for which it competes.
    lost_names: BTreeMap<LocalId, Name>,
    /// The databases that a change of the log waits for.
    waiting: BTreeMap<LocalId, WaitingChange>,
    /// When an attempt may next look for a moment without connections, which holds up the engine.
    linger_ms: u64,
    fences: Fences,
    /// Whether this run may have taken a side file for a plain one.
    were_plain_files: bool,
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
    /// When the last copy was ready to be proposed.
    held_ms: Option<u64>,
}

impl Databases {
    /// The row is gone, or stands for another inode.
    pub(super) fn forget(&mut self, id: LocalId) {
        self.all.remove(&id);
        self.lost_names.remove(&id);
        self.waiting.remove(&id);
    }

    /// Lets go of the former versions that no program reads any more.
    pub(super) fn tick(&mut self, now_ms: u64) {
        self.fences.check(now_ms);
    }

    /// When the next [`Self::tick`] is due.
    pub(super) fn deadline(&self) -> Option<u64> {
        self.fences.deadline()
    }

    /// Whether the row is read by copies.
    pub(super) fn has(&self, id: LocalId) -> bool {
        self.all.contains_key(&id)
    }

    /// The rows that are read by copies, or that a change waits for.
    fn in_use(&self) -> BTreeSet<LocalId> {
        self.all.keys().chain(self.waiting.keys()).copied().collect()
    }

    /// Whether a change of the log waits until a connection to a database is closed.
    pub(super) fn awaits_close(&self, id: LocalId, now_ms: u64) -> bool {
        self.waiting.get(&id).is_some_and(|change| change.awaits_close(now_ms))
    }

    /// The number of such databases.
    pub(super) fn awaiting_close(&self, now_ms: u64) -> usize {
        self.waiting.values().filter(|change| change.awaits_close(now_ms)).count()
    }

    /// Whether the last attempts to copy it have all failed.
    pub(super) fn is_stuck(&self, id: LocalId) -> bool {
        self.all.get(&id).is_some_and(|copies| copies.pace.is_stuck())
    }

    /// A flush has begun to wait for a row.
    pub(super) fn retry(&mut self, id: LocalId) {
        if let Some(copies) = self.all.get_mut(&id) {
            copies.pace.retry();
        }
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

    /// When the last copy of a database was ready to be proposed.
    pub(super) fn held_ms(&self, id: LocalId) -> Option<u64> {
        self.all.get(&id)?.held_ms
    }

    /// The name under which a new row is proposed, if that is not its own. The log then lists it as a conflict.
    pub(super) fn lost_name(&self, id: LocalId) -> Option<&Name> {
        self.lost_names.get(&id)
    }
}
