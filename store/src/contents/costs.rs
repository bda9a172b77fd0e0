//! Counts the costly steps of a thread, for tests.

use std::cell::Cell;

thread_local! {
    /// Bytes that went through SHA-256.
    pub(super) static HASHED: Cell<usize> = const { Cell::new(0) };
    /// Syncs of files and directories.
    pub(super) static SYNCS: Cell<usize> = const { Cell::new(0) };
}

pub(super) fn hashed(bytes: &[u8]) {
    HASHED.set(HASHED.get() + bytes.len());
}

pub(super) fn synced(count: usize) {
    SYNCS.set(SYNCS.get() + count);
}
