//! Decides whether a lag is a problem. A lag rises and falls with each version of a large file, and the problem must
//! not come and go with it.

/// A long lag is over when it falls below this part of its limit. One that only swings with the versions keeps half of its
/// peak.
const RECOVERED_DIVISOR: u64 = 3;
/// A lag that is long again within this time is recurring. It is over only when it has not been long for this time.
const RECURRING_MS: u64 = 180_000;

/// What earlier measurements have shown. Times are those of the last long lag.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum LagVerdict {
    #[default]
    Short,
    Long(u64),
    Recovered(u64),
    Recurring(u64),
}

impl LagVerdict {
    /// Takes a measurement, and returns whether the lag is a problem.
    pub(super) fn measure(&mut self, lag_ms: u64, limit_ms: u64, now_ms: u64) -> bool {
        if let Self::Long(at_ms) | Self::Recovered(at_ms) | Self::Recurring(at_ms) = *self
            && now_ms >= at_ms + RECURRING_MS
        {
            *self = Self::Short;
        }
        *self = match *self {
            Self::Short | Self::Long(_) if lag_ms >= limit_ms => Self::Long(now_ms),
            _ if lag_ms >= limit_ms => Self::Recurring(now_ms),
            Self::Long(at_ms) if lag_ms < limit_ms / RECOVERED_DIVISOR => Self::Recovered(at_ms),
            same => same,
        };
        matches!(self, Self::Long(_) | Self::Recurring(_))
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
            let is_problem = verdict.measure(lag_at(*second) * 1_000, LONG_LAG_MS, second * 1_000);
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
    fn a_single_lag_ends_at_once_and_a_recurring_one_lasts() {
        assert_eq!(changes(|second| if second < 100 { second } else { 0 }), [60, 100]);
        assert_eq!(
            changes(|second| if second < 600 { second % 120 } else { 0 }),
            [60, 120, 180, 779]
        );
    }
}
