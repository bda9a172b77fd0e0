//! Keeps the former versions of SQLite databases locked while read-only connections still have them open.
//!
//! SQLite finds the journal of a database by its name. A connection to a replaced file would take the journal of the
//! new file for one that a crash has left, and fail. A *fence* is the replaced file, kept open with its lock. While
//! that lasts, the connection takes the journal for that of a running transaction, and goes on reading its old version.

use std::collections::{BTreeSet, VecDeque};

use pickbox_fs::File;
use pickbox_types::name::RelPath;

/// The most fences, since each takes a file descriptor. A read-only connection without a fence may get an error, but
/// can damage nothing, since it cannot roll a journal back. A database with a connection that can write is not replaced
/// at all.
const FENCES_MAX: usize = 64;
/// How often the fences are checked. No event says that the last reader has closed a file.
const CHECK_MS: u64 = 5_000;
/// After this time the daemon's own threads have closed a file, and so has an ordinary request. Whoever still has it
/// open is a lasting connection, which is worth a notice.
const STALE_MS: u64 = 15_000;

#[derive(Debug)]
struct Fence {
    /// The replaced file. Dropping it ends the lock.
    file: File,
    /// Where it was in the folder.
    path: RelPath,
    since_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct Fences {
    /// The oldest come first.
    all: VecDeque<Fence>,
    /// When all fences were last found to be open elsewhere.
    checked_ms: u64,
}

impl Fences {
    /// Keeps a replaced file locked.
    pub(super) fn insert(&mut self, file: File, path: RelPath, now_ms: u64) {
        if self.all.len() >= FENCES_MAX {
            self.all.retain(|fence| fence.file.is_open_elsewhere());
        }
        // If there is still no room, the newest fence gives way. The oldest are those of connections that stay, and so
        // need theirs for longest.
        self.all.truncate(FENCES_MAX - 1);
        self.all.push_back(Fence { file, path, since_ms: now_ms });
    }

    /// Drops the fences that no program has open any more, if a check is due.
    pub(super) fn check(&mut self, now_ms: u64) {
        if self.deadline().is_some_and(|due_ms| due_ms <= now_ms) {
            self.all.retain(|fence| fence.file.is_open_elsewhere());
            self.checked_ms = now_ms;
        }
    }

    /// When the next check is due; `None` without fences.
    pub(super) fn deadline(&self) -> Option<u64> {
        self.all.front().map(|oldest| oldest.since_ms.max(self.checked_ms) + CHECK_MS)
    }

    /// The paths of which a program has been reading an outdated version for a while.
    pub(super) fn stale(&self) -> BTreeSet<&RelPath> {
        // The age counts only up to the last check, since the program may have closed the file after that.
        let stale = self.all.iter().filter(|fence| fence.since_ms + STALE_MS <= self.checked_ms);
        stale.map(|fence| &fence.path).collect()
    }
}
