//! Replicates SQLite databases consistently while programs use them.
//!
//! A database and its *side files* (journal, write-ahead log, shared memory) are one thing. A side file on another host
//! would damage the database there, so side files have no rows. The row of the database has the metadata of the
//! database file, but its content is that of a consistent copy with the committed part of the write-ahead log. So while
//! that log exists, the bytes at the path can differ from the row. A database at rest is read like any other file.
//!
//! | file | job |
//! |---|---|
//! | `side_files` | keeps side files out of the replicated log, and takes a write to one as a change of the database |
//! | `reading` | asks for a copy of a database in use, which is sent as a [snapshot](super::outbound::snapshot_offers) |
//! | `pace` | decides when the next copy is made |
//! | `placing` | brings changes of the log to a database, as [`crate::sqlite::placing`] allows |
//! | `late_writes` | saves the commits of a connection that got the old file in the moment of an exchange |
//! | `fences` | keeps a lock on replaced files that read-only connections still have open |
//! | `alarms` | reports the databases that need a person |

mod alarms;
mod fences;
pub(super) mod late_writes;
mod pace;
pub(super) mod placing;
pub(super) mod reading;
pub(super) mod side_files;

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
    /// The databases in use, which are read by copies.
    all: BTreeMap<LocalId, DatabaseCopies>,
    /// For a database that got commits after it was replaced, and came back from quarantine under another name: its
    /// former name. It is proposed under that, so that the log lists a conflict.
    lost_names: BTreeMap<LocalId, Name>,
    /// The databases that a change of the log waits for.
    waiting: BTreeMap<LocalId, WaitingChange>,
    /// When an attempt to place a database may next spend a few milliseconds on waiting for a moment without
    /// connections. That holds up the engine, so it is limited for all databases together.
    linger_ms: u64,
    fences: Fences,
    /// Whether the watcher was asked to report databases that are open.
    pub(super) is_watcher_told: bool,
}

/// The copies of one database.
#[derive(Debug, Default)]
struct DatabaseCopies {
    pace: CopyPace,
    /// The metadata of the database and its write-ahead log just before the last copy. A difference means that there
    /// may be new commits.
    stamp: Option<DatabaseStamp>,
    /// The last copy, if it fits into a log entry. It cannot be read again from the file.
    small: Option<(ContentId, Vec<u8>)>,
    /// When the last copy was ready to be proposed. That is its turn under `order=strict`, which further commits must
    /// not move back.
    held_ms: Option<u64>,
}

impl Databases {
    /// Forgets a row that is gone, or stands for another inode. The fences stay: they belong to replaced files, which
    /// readers may still have open.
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

    /// The databases that show signs of a program. Only these are checked for the status, which counts the outdated
    /// ones and warns of commits that go to a conflict copy. A database with an idle connection can be at rest, and so
    /// have no copies. Then only the change that waits for it (`waiting`) shows that it is in use.
    fn in_use(&self) -> BTreeSet<LocalId> {
        self.all.keys().chain(self.waiting.keys()).copied().collect()
    }

    /// Whether a change of the log waits until a connection to a database is closed.
    pub(super) fn awaits_close(&self, id: LocalId, now_ms: u64) -> bool {
        self.waiting.get(&id).is_some_and(|change| change.awaits_close(now_ms))
    }

    /// The number of databases for which a change of the log waits until a connection is closed.
    pub(super) fn awaiting_close(&self, now_ms: u64) -> usize {
        self.waiting.values().filter(|change| change.awaits_close(now_ms)).count()
    }

    /// Whether the last attempts to copy a database have all failed. A flush then reports it instead of waiting for it.
    pub(super) fn is_stuck(&self, id: LocalId) -> bool {
        self.all.get(&id).is_some_and(|copies| copies.pace.is_stuck())
    }

    /// A flush has begun to wait for a row. Its database gets another attempt at once, since its programs may have
    /// stopped.
    pub(super) fn retry(&mut self, id: LocalId) {
        if let Some(copies) = self.all.get_mut(&id) {
            copies.pace.retry();
        }
    }

    /// The databases of which no copy has succeeded for too long.
    fn overdue(&self, now_ms: u64) -> impl Iterator<Item = LocalId> + '_ {
        self.all.iter().filter(move |(_, copies)| copies.pace.is_overdue(now_ms)).map(|(id, _)| *id)
    }

    /// Whether a database was copied a short time ago. Later changes usually wait a moment for an earlier large file,
    /// but not for such a database: it is on its way nearly all the time, and would delay each of them. Only this
    /// short wait leaves it out; the wait of the rule `order=strict` does not.
    pub(super) fn keeps_changing(&self, id: LocalId, now_ms: u64) -> bool {
        self.all.get(&id).is_some_and(|copies| copies.pace.is_recent(now_ms))
    }

    /// The bytes of the last copy, if they are this small content. Those of another copy would not fit the content id
    /// under which they are proposed.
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
