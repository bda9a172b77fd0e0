//! Spaces out bytes so that they keep to a rate.

use std::num::NonZeroU64;
use std::time::Duration;

/// Unused time that may be made up for, since a thread wakes up late.
const CREDIT_MAX: Duration = Duration::from_millis(20);
/// The longest pause. Peers take a longer one for a stall. Only pieces that were requested before the limit began, or
/// by version 0.1.0, are that large.
const DEBT_MAX: Duration = Duration::from_secs(2);

/// When the next bytes may go.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Pacer {
    pub(super) free_at: Duration,
}

impl Pacer {
    /// These bytes went now, under a limit of `rate` bytes a second.
    pub(super) fn charge(&mut self, bytes: u64, rate: Option<NonZeroU64>, now: Duration) {
        let Some(rate) = rate else { return };
        let cost = Duration::from_nanos(bytes.saturating_mul(1_000_000_000) / rate);
        self.free_at =
            (self.free_at.max(now.saturating_sub(CREDIT_MAX)) + cost).min(now + DEBT_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sender_that_wakes_up_late_reaches_the_rate_and_no_more() {
        let (mut pacer, mut now, mut sent) = (Pacer::default(), Duration::from_hours(1), 0);
        let end = now + Duration::from_secs(10);
        while now < end {
            while pacer.free_at <= now {
                pacer.charge(4_000, NonZeroU64::new(1_000_000), now);
                sent += 4_000;
            }
            now = pacer.free_at + Duration::from_millis(7);
        }
        assert!((9_990_000..10_030_000).contains(&sent), "{sent}");
    }
}
