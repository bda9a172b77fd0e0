//! How often one file may be sent: a version costs time, and a file has a budget of such time.
//!
//! The algorithm is the generic cell rate algorithm (ITU-T I.371). It needs one number for each file: the time when its
//! budget is whole again.

/// The versions of one file are read at about so many bytes a millisecond. Each host hashes each version whole, however
/// little has changed.
const BYTES_PER_MS: u64 = 20_000;
/// The versions of one file are on their way for at most one part in so many of the time. This leaves a slow link to
/// other files, and lets a slower node fetch a version before the next replaces it.
const TRAVEL_PARTS: u64 = 3;

/// The time that a version costs, by its size and by how long the last one travelled.
pub(in crate::engine) fn cost_ms(size: u64, travel_ms: u64) -> u64 {
    (size / BYTES_PER_MS).max(travel_ms.saturating_mul(TRAVEL_PARTS))
}

/// The size of a budget, and what a version takes from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) struct Rate {
    /// Versions in a row that are free.
    pub(in crate::engine) burst: u64,
    /// Milliseconds between further versions.
    pub(in crate::engine) every_ms: u64,
}

/// What one file has spent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::engine) struct Budget {
    /// When it is whole again, in milliseconds of the engine's clock.
    whole_ms: u64,
}

impl Budget {
    /// The earliest time for the next version: when no more than `burst - 1` versions are left to be paid off.
    pub(in crate::engine) fn next_ms(self, rate: Rate) -> u64 {
        self.whole_ms.saturating_sub((rate.burst - 1) * rate.every_ms)
    }

    /// Pays for a version.
    pub(in crate::engine) fn spend(&mut self, rate: Rate, now_ms: u64) {
        // Idle time is not saved up, or a file could change without a limit after a long rest.
        let whole_ms = now_ms.max(self.whole_ms) + rate.every_ms;
        // A version that did not wait for its time, as during a flush, leaves no debt beyond an empty budget.
        self.whole_ms = whole_ms.min(now_ms + rate.burst * rate.every_ms);
    }

    /// Whether the budget has fully recovered by this time, so that it need not be remembered.
    pub(in crate::engine) fn is_whole_at(self, at_ms: u64) -> bool {
        self.whole_ms <= at_ms
    }
}
