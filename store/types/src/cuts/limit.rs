//! How long a supervisor lets a pause last.

use super::PAUSE_MAX_MS_DEFAULT;

/// The limit for a service whose cuts need more than the default. Its lock may allow less.
pub const LONG_PAUSE_MS: u64 = 10_000;
/// So many pauses have to use up the default first.
const OVERRUNS_MAX: u32 = 2;
/// They are forgotten after this time without another. A database needs a long pause at each checkpoint, and has many short
/// ones between two.
const REMEMBERED_MS: u64 = 3_600_000;

/// The limit for the pauses of one turn.
///
/// A rare long pause is better than standbys without data. But a limit that the admin has set is never exceeded.
#[derive(Clone, Copy, Debug, Default)]
pub struct PauseLimit {
    fixed_ms: Option<u64>,
    overruns: u32,
    last_overrun_ms: u64,
}

impl PauseLimit {
    /// `fixed_ms` is the value of `--max-pause`, if that was passed.
    #[must_use]
    pub fn new(fixed_ms: Option<u64>) -> Self {
        Self { fixed_ms, overruns: 0, last_overrun_ms: 0 }
    }

    /// The limit for the next pause.
    #[must_use]
    pub fn ms(&self) -> u64 {
        let free_ms =
            if self.overruns >= OVERRUNS_MAX { LONG_PAUSE_MS } else { PAUSE_MAX_MS_DEFAULT };
        self.fixed_ms.unwrap_or(free_ms)
    }

    /// A pause has ended, at `now_ms` of any steady clock. It `is_whole` if it has brought a cut.
    pub fn paused(&mut self, pause_ms: u64, is_whole: bool, now_ms: u64) {
        // A timer can end a pause a little early.
        if pause_ms >= PAUSE_MAX_MS_DEFAULT * 9 / 10 {
            self.overruns = self.overruns.saturating_add(1);
            self.last_overrun_ms = now_ms;
        } else if is_whole && now_ms >= self.last_overrun_ms + REMEMBERED_MS {
            self.overruns = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_cut_comes_by_the_third_pause_unless_the_admin_has_set_the_limit(
            fixed_ms in prop::option::of(1..60_000_u64),
            needed_ms in 0..LONG_PAUSE_MS,
        ) {
            let mut limit = PauseLimit::new(fixed_ms);
            for pause in 0..6 {
                prop_assert!(fixed_ms.is_none_or(|it| it == limit.ms()));
                let is_whole = needed_ms < limit.ms();
                prop_assert!(is_whole || fixed_ms.is_some() || pause < OVERRUNS_MAX);
                limit.paused(needed_ms.min(limit.ms()), is_whole, 0);
            }
            limit.paused(5, true, REMEMBERED_MS);
            prop_assert_eq!(limit.ms(), fixed_ms.unwrap_or(PAUSE_MAX_MS_DEFAULT));
        }
    }

    #[test]
    fn short_pauses_between_checkpoints_keep_the_long_limit() {
        let mut limit = PauseLimit::new(None);
        let mut failures = 0;
        for second in 0..7_200 {
            let needed_ms = if second % 300 == 0 { 3_000 } else { 10 };
            let is_whole = needed_ms < limit.ms();
            failures += u32::from(!is_whole);
            limit.paused(needed_ms.min(limit.ms()), is_whole, second * 1_000);
        }
        assert_eq!(failures, OVERRUNS_MAX);
    }
}
