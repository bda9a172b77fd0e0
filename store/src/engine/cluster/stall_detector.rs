//! Remembers how long the folder has been behind the log, so that the status can report placing that is stuck.

use pickbox_raft_core::ids::Index;

/// Work that waits longer than this is reported.
pub(in crate::engine) const LATE_MS: u64 = 10_000;

/// Interval at which the folder is checked while it is behind.
pub(in crate::engine) const SAMPLE_MS: u64 = 1_000;

/// The last entry that was applied at one moment. On a busy node some entry is always unplaced, so being behind proves
/// nothing. What counts is how long one sampled entry takes; a new one is sampled only when the folder shows this one.
#[derive(Debug, Default)]
pub(in crate::engine) struct StallDetector {
    since_ms: u64,
    applied: Index,
}

impl StallDetector {
    /// Samples the last applied entry, unless the folder lacks the former sample.
    pub(super) fn sample(&mut self, applied: Index, placed: Index, now_ms: u64) {
        if self.applied <= placed {
            *self = Self { since_ms: now_ms, applied };
        }
    }

    /// The sampled entry and its age in milliseconds, if the folder lacks it.
    pub(super) fn behind(&self, placed: Index, now_ms: u64) -> Option<(Index, u64)> {
        (self.applied > placed).then_some((self.applied, now_ms.saturating_sub(self.since_ms)))
    }
}
