//! Decides how long deletions wait for further ones, so that a mass deletion is held as a whole.
//!
//! Pure. Deletions less than [`PAUSE_MS`] apart are a *series*. Its first file need not wait. The others wait for its
//! end, or for [`WAIT_MS_MAX`].

/// A series ends after this time without a deletion.
pub const PAUSE_MS: u64 = 2_000;
/// The longest time that a deletion waits for the end of its series.
pub const WAIT_MS_MAX: u64 = 11_000;

/// Why the deletions that wait are decided now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeriesEnd {
    /// There was a pause, a client asked for a flush, or only the first deletion waits.
    Complete,
    /// They have waited as long as they may, and more may follow.
    Overdue,
}

/// The latest series of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Series {
    began_ms: u64,
    last_ms: Option<u64>,
    /// Since when deletions wait.
    waiting_ms: u64,
    /// Whether none of its deletions is decided yet.
    is_new: bool,
    is_flushed: bool,
}

impl Series {
    /// A file or directory was deleted. `waiting` is the number of earlier deletions that still wait.
    pub fn deleted(&mut self, waiting: usize, now_ms: u64) {
        if waiting == 0 {
            (self.waiting_ms, self.is_flushed) = (now_ms, false);
            if self.last_ms.is_none_or(|last_ms| now_ms >= last_ms + PAUSE_MS) {
                (self.began_ms, self.is_new) = (now_ms, true);
            }
        }
        self.last_ms = Some(now_ms);
    }

    /// A client waits for the deletions so far.
    pub fn flush(&mut self) {
        (self.is_flushed, self.last_ms) = (true, None);
    }

    /// Whether a client waits for the deletions.
    #[must_use]
    pub fn is_flushed(&self) -> bool {
        self.is_flushed
    }

    /// When its first deletion was reported.
    #[must_use]
    pub fn began_ms(&self) -> u64 {
        self.began_ms
    }

    /// How long the oldest undecided deletion has waited.
    #[must_use]
    pub fn waited_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.waiting_ms)
    }

    /// Whether the `waiting` deletions are decided now. Other work prolongs the series as if it were a deletion at
    /// `busy_ms`.
    #[must_use]
    pub fn end(&self, waiting: usize, busy_ms: Option<u64>, now_ms: u64) -> Option<SeriesEnd> {
        let is_over = self.last_ms.max(busy_ms).is_none_or(|ms| now_ms >= ms + PAUSE_MS);
        if self.is_flushed || self.is_new && waiting == 1 || is_over {
            Some(SeriesEnd::Complete)
        } else {
            (self.waited_ms(now_ms) >= WAIT_MS_MAX).then_some(SeriesEnd::Overdue)
        }
    }

    /// The deletions that waited have passed or are held.
    pub fn decided(&mut self) {
        (self.is_new, self.is_flushed) = (false, false);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Deletes a file after each pause. Returns for each file when it was deleted, and when it was decided.
    fn decisions(pauses_ms: &[u64]) -> Vec<(u64, u64)> {
        let sum = |now_ms: &mut u64, pause_ms: &u64| {
            *now_ms += pause_ms;
            Some(*now_ms)
        };
        let times: Vec<_> = pauses_ms.iter().scan(0, sum).collect();
        let (mut series, mut waiting, mut done) = (Series::default(), Vec::new(), Vec::new());
        for now_ms in (0..=times.last().unwrap() + WAIT_MS_MAX).step_by(100) {
            if times.contains(&now_ms) {
                series.deleted(waiting.len(), now_ms);
                waiting.push(now_ms);
            }
            if !waiting.is_empty() && series.end(waiting.len(), None, now_ms).is_some() {
                series.decided();
                done.extend(waiting.drain(..).map(|at_ms| (at_ms, now_ms)));
            }
        }
        done
    }

    proptest! {
        #[test]
        fn only_the_first_of_a_series_passes_at_once_and_none_waits_beyond_the_bound(
            tenths in prop::collection::vec(1..PAUSE_MS / 100, 2..40),
        ) {
            let pauses_ms: Vec<_> = tenths.iter().map(|tenths| tenths * 100).collect();
            let done = decisions(&pauses_ms);
            prop_assert_eq!(done.len(), pauses_ms.len());
            prop_assert_eq!(done[0].0, done[0].1);
            prop_assert!(done.iter().all(|(at_ms, end_ms)| end_ms - at_ms <= WAIT_MS_MAX));
            let early = done.iter().skip(1).filter(|(at_ms, _)| *at_ms <= done[1].0 + WAIT_MS_MAX);
            prop_assert!(early.into_iter().all(|(_, end_ms)| *end_ms == done[1].1), "{done:?}");
        }
    }

    #[test]
    fn a_pause_or_a_flush_ends_a_series() {
        assert!(decisions(&[PAUSE_MS; 3]).iter().all(|(at_ms, end_ms)| at_ms == end_ms));
        let mut series = Series::default();
        series.deleted(0, 0);
        series.deleted(1, 0);
        assert_eq!(series.end(2, None, PAUSE_MS - 1), None);
        assert_eq!(series.end(2, Some(1), PAUSE_MS), None);
        series.flush();
        assert_eq!(series.end(2, Some(1), 1), Some(SeriesEnd::Complete));
    }
}
