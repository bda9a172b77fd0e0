//! Free space on the disk, and the limits below which the engine pauses.
//!
//! After a failed write the index cannot be used any more (docs/internals/decisions/disk.md). So below [`LOW`] the engine
//! applies, places, proposes and examines nothing, until there is [`ENOUGH`] again. Meanwhile the log continues and
//! requests are answered. A disk without free inodes counts as full.
//!
//! The writer of a service has to renew its lock and send the last changes, or the service could not move. So it goes on
//! *on its reserve*: the journal and the log have their space already, and the pages of the index and the copies for cuts
//! stay in memory. It sends no other files, places nothing and makes no checkpoint. It pauses like any other node when one of these runs out.

use crate::contents::history::KEPT_FREE;
use crate::contents::staging::LEFT_BYTES;

/// Free space on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) struct Room {
    pub(in crate::engine) bytes: u64,
    pub(in crate::engine) files: u64,
}

/// With less free space than this the engine pauses. It leaves room for what one step writes before the next check:
/// eight files of 1 MiB, the pages of a commit, a note.
const LOW: Room = Room { bytes: 16 * 1024 * 1024, files: 256 };
/// The engine continues when this much is free. It is more than [`LOW`], so that single files do not switch it back and
/// forth.
const ENOUGH: Room = Room { bytes: 2 * LOW.bytes, files: 2 * LOW.files };
// Staging and the history leave more than this free, so they cannot keep the engine paused by themselves.
const _: () = assert!(ENOUGH.bytes < LEFT_BYTES);
const _: () = assert!(ENOUGH.bytes < KEPT_FREE.bytes && ENOUGH.files < KEPT_FREE.objects);
/// Log lines about errors of the disk in one window.
const LINES_MAX: u32 = 10;
const WINDOW_MS: u64 = 60_000;

/// The free space as of the last check.
#[derive(Debug, Default)]
pub(in crate::engine) struct Space {
    short: bool,
    /// Whether the node is short of space, and goes on as the writer of a service.
    pub(super) is_on_reserve: bool,
    free: Option<Room>,
    pub(super) log_limiter: ErrorLimiter,
    /// The free space that a test simulates, in bytes and in files.
    #[cfg(test)]
    pub(in crate::engine) told: Option<u64>,
    #[cfg(test)]
    pub(in crate::engine) fake_free_files: Option<u64>,
    /// Whether a test makes staging refuse small contents.
    #[cfg(test)]
    pub(in crate::engine) refuses: bool,
}

impl Space {
    /// Whether the engine pauses, or is on its reserve.
    pub(super) fn is_short(&self) -> bool {
        self.short
    }

    /// Whether the engine has to pause with this much free space, or to stay paused.
    pub(super) fn is_too_little(&self, free: Room) -> bool {
        let needed = if self.short { ENOUGH } else { LOW };
        // Without inodes no file can be made in staging, however many bytes are free.
        free.bytes < needed.bytes || free.files < needed.files
    }

    pub(super) fn update(&mut self, free: Room, short: bool) {
        self.short = short;
        self.free = Some(free);
    }

    /// The line of STATUS while the engine pauses.
    pub(super) fn trouble(&self) -> Option<String> {
        if !self.short {
            return None;
        }
        let Room { bytes, files } = self.free?;
        let what = if files < ENOUGH.files {
            format!("has no inodes for new files ({files} are free, {} are needed)", ENOUGH.files)
        } else {
            format!("is full ({bytes} bytes are free, {} are needed)", ENOUGH.bytes)
        };
        let state = if self.is_on_reserve {
            "this host sends only the changes of its services"
        } else {
            "replication is stopped on this host"
        };
        Some(format!("the disk {what}: {state} until you free some space"))
    }
}

/// Limits the log lines about an error that may occur at every file: the first lines are logged, the others are
/// counted.
#[derive(Debug, Default)]
pub(in crate::engine) struct ErrorLimiter {
    since_ms: u64,
    logged: u32,
    dropped: u64,
}

impl ErrorLimiter {
    /// Whether one more line may be logged now.
    pub(super) fn may_log(&mut self, now_ms: u64) -> bool {
        if now_ms.saturating_sub(self.since_ms) >= WINDOW_MS {
            if self.dropped > 0 {
                log::info!("event=not_logged lines={}", self.dropped);
            }
            *self = Self { since_ms: now_ms, ..Self::default() };
        }
        let may_log = self.logged < LINES_MAX;
        if may_log {
            self.logged += 1;
        } else {
            self.dropped = self.dropped.saturating_add(1);
        }
        may_log
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn trouble_is_logged_ten_times_a_minute() {
        let mut limiter = ErrorLimiter::default();
        let said = (0..100).filter(|_| limiter.may_log(5)).count();
        assert_eq!(said, 10);
        assert!(!limiter.may_log(WINDOW_MS - 1));
        assert!(limiter.may_log(WINDOW_MS));
    }
}
