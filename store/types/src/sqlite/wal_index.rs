//! The start of the shared-memory file of a database in WAL mode.
//!
//! Before each transaction, a connection compares this header with the one that it saw last, and drops its cache if they
//! differ. If the header is invalid, it waits for the lock of the writer, and then rebuilds the file from the log.

use super::WAL_VERSION;
use super::wal::native_checksum;

/// The length of the header, which is stored twice.
pub const INDEX_HEADERS_BYTES: usize = 96;
/// Where the count of checkpointed frames and the marks of the readers begin.
pub const MARKS_OFFSET: u64 = 96;
/// Where the count of frames begins that a checkpoint has tried.
pub const ATTEMPTED_OFFSET: u64 = 128;

/// Both copies of the header for an empty log. No connection may have seen this salt before.
#[must_use]
pub fn empty_headers(salt: u64) -> Vec<u8> {
    // After the version: unused bytes, a counter, the flag that it is valid, and the end of the log.
    let fields =
        [&WAL_VERSION.to_ne_bytes()[..], &[0; 8], &[1], &[0; 19], &salt.to_ne_bytes()].concat();
    let checksum = native_checksum(&fields).map(u32::to_ne_bytes);
    [&fields, checksum.as_flattened()].concat().repeat(2)
}

/// The bytes at [`MARKS_OFFSET`] for an empty log: nothing is checkpointed, and the last three marks are unused.
#[must_use]
pub fn empty_marks() -> Vec<u8> {
    [[0; 12], [0xff; 12]].concat()
}
