//! When the next cut begins, and when cuts count as failing. Times are in milliseconds of one clock.

use std::collections::VecDeque;

use super::CutStatus;

/// The least time from the start of one cut to the start of the next.
const APART_MS_MIN: u64 = 1_000;
/// Each node hashes all copied files of a cut. So cuts are so many times as far apart as one takes, which leaves a busy
/// host most of its time,
const APART_PER_CUT: u64 = 3;
/// but at most a millisecond for so many of their bytes, like the versions of an SQLite database,
const BYTES_PER_MS: u64 = 20_000;
/// and at most this time.
const APART_MS_MAX: u64 = 10_000;
/// After a pause, the service runs so many times as long. That leaves 5 % of the time to pauses.
pub(super) const RUNS_PER_PAUSE: u64 = 19;
/// The least time between a failure and the next attempt.
const RETRY_MS: u64 = 100;
/// Cuts keep failing after so many failures in a row,
const FAILURES_MAX: u32 = 3;
/// if those have lasted so long.
const FAILING_MS: u64 = 10_000;
/// From then on, only a flush brings an attempt sooner than this.
const STALLED_RETRY_MS: u64 = 5_000;
/// After a fallback to single files, they are tried again after this time, which doubles with each fallback,
const FALLBACK_MS_MIN: u64 = 60_000;
/// up to this.
const FALLBACK_MS_MAX: u64 = 3_600_000;
/// The pauses from which the status takes the median and the longest.
const RECENT_PAUSES: usize = 101;

/// The cuts and pauses of one turn.
#[derive(Debug, Default)]
pub struct CutPace {
    next_ms: u64,
    /// The same for a flush.
    next_urgent_ms: u64,
    failures: u32,
    first_failure_ms: u64,
    keeps_failing: bool,
    /// The length of the last fallback, or 0 if a cut has succeeded since.
    fallback_ms: u64,
    recent_us: VecDeque<u64>,
    cuts: u64,
    pauses: u64,
    paused_us: u64,
}

impl CutPace {
    /// When the next attempt may begin. It `is_urgent` if a flush waits for it.
    #[must_use]
    pub fn next_ms(&self, is_urgent: bool) -> u64 {
        if is_urgent { self.next_urgent_ms } else { self.next_ms.max(self.next_urgent_ms) }
    }

    /// A pause has ended.
    pub fn paused(&mut self, pause_us: u64, now_ms: u64) {
        self.recent_us.truncate(RECENT_PAUSES - 1);
        self.recent_us.push_front(pause_us);
        (self.pauses, self.paused_us) = (self.pauses + 1, self.paused_us.saturating_add(pause_us));
        self.held_up(pause_us, now_ms);
    }

    /// The service, or only its commits, had to wait for so long.
    pub fn held_up(&mut self, wait_us: u64, now_ms: u64) {
        let run_ms = wait_us.saturating_mul(RUNS_PER_PAUSE).div_ceil(1_000);
        self.next_ms = self.next_ms.max(now_ms.saturating_add(run_ms));
    }

    /// An attempt has found that the log is up to date.
    pub fn found_nothing(&mut self, began_ms: u64) {
        (self.failures, self.fallback_ms, self.keeps_failing) = (0, 0, false);
        self.next_ms = self.next_ms.max(began_ms + APART_MS_MIN);
    }

    /// A cut with copies of so many bytes is in the log.
    pub fn succeeded(&mut self, began_ms: u64, copied_bytes: u64, now_ms: u64) {
        self.found_nothing(began_ms);
        self.cuts += 1;
        let apart_ms = (APART_PER_CUT * (now_ms - began_ms))
            .min(copied_bytes / BYTES_PER_MS)
            .min(APART_MS_MAX);
        self.next_ms = self.next_ms.max(began_ms + apart_ms);
    }

    /// An attempt has ended for a reason that would hinder any kind of replication.
    pub fn delay(&mut self, now_ms: u64) {
        self.next_urgent_ms = now_ms + APART_MS_MIN;
    }

    /// An attempt has failed.
    pub fn failed(&mut self, now_ms: u64) {
        if self.failures == 0 {
            self.first_failure_ms = now_ms;
        }
        self.failures = self.failures.saturating_add(1);
        // Even a flush leaves the service half of the time.
        let last_pause_ms = self.recent_us.front().map_or(0, |pause_us| pause_us / 1_000);
        self.next_urgent_ms = now_ms.saturating_add(last_pause_ms.max(RETRY_MS));
        // Nothing is sent between the attempts, so those after a fallback are not repeated for long.
        self.keeps_failing |= if self.fallback_ms > 0 {
            self.next_ms(false) >= self.first_failure_ms + APART_MS_MIN
        } else {
            self.failures >= FAILURES_MAX && now_ms >= self.first_failure_ms + FAILING_MS
        };
        if self.keeps_failing {
            self.next_ms = self.next_ms.max(now_ms + STALLED_RETRY_MS);
        }
    }

    /// Whether all attempts have failed for some time.
    #[must_use]
    pub fn keeps_failing(&self) -> bool {
        self.keeps_failing
    }

    /// The service falls back to single files. Returns when cuts are tried again.
    pub fn fall_back(&mut self, now_ms: u64) -> u64 {
        (self.failures, self.keeps_failing) = (0, false);
        self.fallback_ms = (2 * self.fallback_ms).clamp(FALLBACK_MS_MIN, FALLBACK_MS_MAX);
        self.next_ms.max(now_ms + self.fallback_ms)
    }

    /// Its figures.
    #[must_use]
    pub fn status(&self) -> CutStatus {
        let mut recent = Vec::from(self.recent_us.clone());
        recent.sort_unstable();
        CutStatus {
            count: self.cuts,
            pauses: self.pauses,
            paused_us: self.paused_us,
            median_pause_us: recent.get(recent.len() / 2).copied().unwrap_or(0),
            longest_pause_us: recent.last().copied().unwrap_or(0),
            ..CutStatus::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn pauses_take_at_most_a_twentieth_of_the_time(
            attempts in prop::collection::vec((0..3_000_u64, any::<bool>()), 1..50),
        ) {
            let (mut pace, mut now_ms) = (CutPace::default(), 0);
            for (pause_ms, succeeds) in attempts {
                pace.paused(pause_ms * 1_000, now_ms + pause_ms);
                if succeeds {
                    pace.succeeded(now_ms, 0, now_ms + pause_ms);
                    prop_assert!(pace.next_ms(true) <= now_ms, "a flush does not wait");
                } else {
                    pace.failed(now_ms + pause_ms);
                }
                now_ms = pace.next_ms(false);
                prop_assert!(pace.status().paused_us * 20 <= now_ms * 1_000);
            }
        }
    }

    #[test]
    fn cuts_are_given_up_only_after_lasting_failures_and_for_ever_longer() {
        let mut pace = CutPace::default();
        let fail = |pace: &mut CutPace, now_ms| {
            pace.failed(now_ms);
            pace.keeps_failing().then(|| pace.fall_back(now_ms))
        };
        assert_eq!([0, 100, 200, 300].map(|now_ms| fail(&mut pace, now_ms)), [None; 4]);
        pace.succeeded(400, 0, 400);
        assert_eq!(
            [20_000, 40_000, 60_000].map(|now_ms| fail(&mut pace, now_ms)),
            [None, None, Some(120_000)]
        );
        pace.paused(1_000_000, 121_000);
        assert_eq!(fail(&mut pace, 121_000), Some(241_000));
    }
}
