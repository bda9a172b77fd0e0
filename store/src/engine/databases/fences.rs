//! The former versions of databases that programs still have open for reading, each with its
//! [fence](crate::sqlite::held::HeldDatabase::into_fence).

use std::collections::{BTreeSet, VecDeque};

use pickbox_fs::File;
use pickbox_types::name::RelPath;

/// The most fences. Each takes a file descriptor, and without one a read-only connection can only get an error.
const FENCES_MAX: usize = 64;
const CHECK_MS: u64 = 5_000;
/// After this time the daemon's own threads have closed a file, and so has an ordinary request.
const STALE_MS: u64 = 15_000;

#[derive(Debug)]
struct Fence {
    file: File,
    path: RelPath,
    since_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct Fences {
    /// The oldest come first.
    all: VecDeque<Fence>,
    checked_ms: u64,
}

impl Fences {
    pub(super) fn insert(&mut self, file: File, path: RelPath, now_ms: u64) {
        if self.all.len() >= FENCES_MAX {
            self.all.retain(|fence| fence.file.is_open_elsewhere());
        }
        // The oldest are those of connections that stay.
        self.all.truncate(FENCES_MAX - 1);
        self.all.push_back(Fence { file, path, since_ms: now_ms });
    }

    pub(super) fn check(&mut self, now_ms: u64) {
        if self.deadline().is_some_and(|due_ms| due_ms <= now_ms) {
            self.all.retain(|fence| fence.file.is_open_elsewhere());
            self.checked_ms = now_ms;
        }
    }

    pub(super) fn deadline(&self) -> Option<u64> {
        self.all.front().map(|oldest| oldest.since_ms.max(self.checked_ms) + CHECK_MS)
    }

    /// The paths of which a program has been reading an outdated version for a while.
    pub(super) fn stale(&self) -> BTreeSet<&RelPath> {
        let stale = self.all.iter().filter(|fence| fence.since_ms + STALE_MS <= self.checked_ms);
        stale.map(|fence| &fence.path).collect()
    }
}
