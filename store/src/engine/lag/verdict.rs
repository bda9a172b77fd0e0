//! Decides whether the lag of a service, the age of its oldest change that is not replicated, is a problem.
//!
//! A lag rises and falls with each version of a large file, and the problem must not come and go with it. So it begins
//! at the limit, but ends only well below. When a version arrives, the oldest unsent change is one transfer old, and
//! just before the next it is two. So such a lag keeps half of its peak, and `has_recovered` asks for less than a third
//! of the limit.

use pickbox_types::service_lag::has_recovered;

/// Whether the last measurement was a problem.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LagVerdict(bool);

impl LagVerdict {
    /// Takes a measurement, and returns whether the lag is a problem.
    pub(super) fn measure(&mut self, lag_ms: u64, limit_ms: u64) -> bool {
        let was_problem = self.0;
        self.0 = lag_ms >= limit_ms || (was_problem && !has_recovered(lag_ms, limit_ms));
        self.0
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::service_lag::LONG_LAG_MS;
    use proptest::prelude::*;

    use super::*;

    /// The seconds at which the problem begins or ends, for a lag in seconds.
    fn changes(lag_at: impl Fn(u64) -> u64) -> Vec<u64> {
        let (mut verdict, mut was_problem) = (LagVerdict::default(), false);
        let differs = |second: &u64| {
            let is_problem = verdict.measure(lag_at(*second) * 1_000, LONG_LAG_MS);
            std::mem::replace(&mut was_problem, is_problem) != is_problem
        };
        (0..2_000).filter(differs).collect()
    }

    proptest! {
        #[test]
        fn a_busy_database_is_one_problem_or_none_at_any_pace(period in 1..600_u64) {
            prop_assert_eq!(changes(|second| period + second % period).len(), usize::from(period > 30));
        }
    }

    #[test]
    fn a_lag_is_over_as_soon_as_the_host_has_caught_up() {
        assert_eq!(changes(|second| if second < 100 { second } else { 0 }), [60, 100]);
        assert_eq!(
            changes(|second| if second < 240 { second % 120 } else { 0 }),
            [60, 120, 180, 240]
        );
    }
}
