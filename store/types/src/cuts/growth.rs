//! When a service has outgrown its cuts.
//!
//! Its lag then swings: it drops with each cut, and is long again before the next one. A database may also need a long pause
//! only at each checkpoint. So the verdict follows the pauses of the last minutes, not the lag of the moment.

use super::pace::RUNS_PER_PAUSE;
use crate::name::RelPath;
use crate::service_lag::PROMISED_LAG_MS;

/// The changed files that the manual allows a service with patches. Below this, a long pause is the fault of the host.
pub const SERVICE_BYTES_MAX: u64 = 2_000_000_000;
/// A long pause counts for this time, which is three times the usual interval of a database's checkpoints.
const REMEMBERED_MS: u64 = 900_000;

/// Whether the next cut comes too late after such a pause.
#[must_use]
pub fn breaks_promise(pause_us: u64) -> bool {
    pause_us.saturating_mul(RUNS_PER_PAUSE + 1) / 1_000 >= PROMISED_LAG_MS
}

/// The recent pauses of a turn that were too long because of the size of the changed files.
#[derive(Debug, Default)]
pub struct Growth {
    last_ms: Option<u64>,
    /// The files of the last such pause, unless it was the only one: that may be an import or a repair.
    files: Vec<RelPath>,
}

impl Growth {
    /// A pause has ended. `oversized` has its largest files if it read more than [`SERVICE_BYTES_MAX`].
    pub fn paused(&mut self, pause_us: u64, oversized: &[RelPath], now_ms: u64) {
        if oversized.is_empty() || !breaks_promise(pause_us) {
            return;
        }
        self.files = if self.is_recent(now_ms) { oversized.to_vec() } else { Vec::new() };
        self.last_ms = Some(now_ms);
    }

    /// The largest files of a service that has outgrown its cuts. It is empty for any other.
    #[must_use]
    pub fn oversized_files(&self, now_ms: u64) -> &[RelPath] {
        if self.is_recent(now_ms) { &self.files } else { &[] }
    }

    fn is_recent(&self, now_ms: u64) -> bool {
        self.last_ms.is_some_and(|last_ms| now_ms < last_ms + REMEMBERED_MS)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const LONG_US: u64 = 750_000;

    proptest! {
        #[test]
        fn the_verdict_stands_from_the_second_long_pause_until_they_end(apart_s in 15..900_u64) {
            let files = [RelPath::new("table").unwrap()];
            let mut growth = Growth::default();
            for second in 0..5 * apart_s {
                if second % apart_s == 0 {
                    growth.paused(LONG_US, &files, second * 1_000);
                } else {
                    growth.paused(10_000, &[], second * 1_000);
                }
                prop_assert_eq!(growth.oversized_files(second * 1_000).is_empty(), second < apart_s);
            }
            prop_assert!(growth.oversized_files(4_000 * apart_s + REMEMBERED_MS).is_empty());
        }
    }

    #[test]
    fn neither_a_slow_host_nor_a_large_service_with_short_pauses_counts() {
        let mut growth = Growth::default();
        for now_ms in [0, 20_000, 40_000] {
            growth.paused(10 * LONG_US, &[], now_ms);
            growth.paused(LONG_US - 1, &[RelPath::new("table").unwrap()], now_ms);
        }
        assert!(growth.oversized_files(40_000).is_empty());
    }
}
