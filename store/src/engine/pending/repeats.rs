//! Notices a step that is taken again and again without effect, and slows it down.
//!
//! Such a loop is a bug, for example a change that is committed and still differs from the log. Unchecked, it would
//! fill the log or keep the disk busy. The step is not given up, since its cause may go away.

/// Repetitions in a row that count as no progress. Correct work repeats a step two or three times at most.
pub(in crate::engine) const REPEATS_MAX: u32 = 16;

/// The pause between further attempts.
pub(in crate::engine) const REST_MS: u64 = 10_000;

/// The repetitions of one step. The owner drops them whenever the step makes progress, so real edits of a busy file
/// never add up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::engine) struct Repeats {
    count: u32,
    last_ms: u64,
}

impl Repeats {
    /// The step was taken and is needed again.
    pub(in crate::engine) fn count(&mut self, now_ms: u64) {
        *self = Self { count: self.count.saturating_add(1), last_ms: now_ms };
    }

    /// The time until which the step must not be taken; `None` if it may be taken now.
    pub(in crate::engine) fn rests_until_ms(self, now_ms: u64) -> Option<u64> {
        let until_ms = self.last_ms.saturating_add(REST_MS);
        (self.count >= REPEATS_MAX && now_ms < until_ms).then_some(until_ms)
    }
}
