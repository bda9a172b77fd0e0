//! The rate of a transfer.

use std::time::Duration;

/// The shortest time between two readings.
const READING_MIN: Duration = Duration::from_millis(250);

/// The rate at which a count of bytes grows.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Meter {
    pub(super) bytes: u64,
    at: Duration,
    /// Bytes a second, mostly of the last two seconds; `None` before the first reading.
    pub(super) rate: Option<u64>,
}

impl Meter {
    pub(super) fn starting(at: Duration) -> Self {
        Self { at, ..Self::default() }
    }

    /// Takes a reading, unless the last one is too recent. Returns whether the count has grown.
    pub(super) fn read(&mut self, bytes: u64, now: Duration) -> bool {
        let (grown, elapsed) = (bytes.saturating_sub(self.bytes), now.saturating_sub(self.at));
        if elapsed < READING_MIN {
            return false;
        }
        let rate =
            u64::try_from(u128::from(grown) * 1_000 / elapsed.as_millis()).unwrap_or(u64::MAX);
        // Chunks of this disk come far faster than those of a peer, so their rate says nothing about the rest.
        let former = self.rate.filter(|former| grown == 0 || former / 4 <= rate);
        let rate = former.map_or(rate, |former| former / 4 * 3 + rate / 4);
        *self = Self { bytes, at: now, rate: Some(rate) };
        grown > 0
    }
}
