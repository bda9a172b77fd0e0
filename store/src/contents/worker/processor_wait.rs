//! Measures how long a thread that has been woken waits for a processor.

use std::time::Duration;

/// A new measurement counts as one of so many.
const WEIGHT: u32 = 16;
/// A longer wait is a host that stood still.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// The moving average of those waits.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ProcessorWait(Duration);

impl ProcessorWait {
    /// The thread slept when a message arrived, and took it so much later.
    pub(super) fn note(&mut self, wait: Duration) {
        self.0 = (self.0 * (WEIGHT - 1) + wait.min(WAIT_MAX)) / WEIGHT;
    }

    pub(super) fn get(self) -> Duration {
        self.0
    }

    /// Whether it differs so much from `told` that a peer should hear of it.
    pub(super) fn differs_from(self, told: Self) -> bool {
        self.0.abs_diff(told.0) > (told.0 / 4).max(Duration::from_micros(250))
    }
}
