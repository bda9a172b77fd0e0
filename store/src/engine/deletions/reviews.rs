//! When the young holds are reviewed, and how far a review is.
//!
//! A *hold* is deletions that await a person's approval; it is young for ten minutes. After that its losses are no
//! longer counted, so a review would find nothing wrong although the files are still gone.
//!
//! A review ends a hold whose files have copies by now, or were replaced by new files in their directories. It is owed
//! after a file has arrived. A flush does not answer before the review that was owed at its time has ended, or it would
//! name a hold that is about to end.

use pickbox_types::series::{PAUSE_MS, WAIT_MS_MAX};

use crate::engine::deletions::survey::Survey;

/// From the beginning of a review to that of the next, there is a rest of one millisecond for so many held rows, unless
/// a flush waits. So a stream of new files cannot keep the engine busy with reviews of a large hold.
const REVIEWED_PER_MS: usize = 10;

/// Reviews are numbered from 1, as they begin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::engine) struct ReviewNumber(u64);

/// The review that runs, and the one that is owed.
#[derive(Debug, Default)]
pub(in crate::engine) struct Reviews {
    owed_since_ms: Option<u64>,
    /// Whether a flush waits for the review that is owed.
    is_awaited: bool,
    /// When the rest after the last review ends.
    rested_ms: u64,
    last_begun: ReviewNumber,
    /// What the running review has read so far. It reads a slice of the held rows in each pass.
    running: Option<Survey>,
}

impl Reviews {
    /// Something has happened that may end a hold.
    pub(super) fn owe(&mut self, now_ms: u64) {
        self.owed_since_ms.get_or_insert(now_ms);
    }

    /// Lets the review that is owed begin as soon as it can. Returns the review that a flush has to wait for: the next
    /// one if one is owed, since a running review may have missed the last files, and otherwise the last one begun.
    pub(super) fn hurry(&mut self) -> ReviewNumber {
        self.is_awaited = self.owed_since_ms.is_some();
        ReviewNumber(self.last_begun.0 + u64::from(self.is_awaited))
    }

    /// Whether a flush that was given this number still has to wait.
    pub(in crate::engine) fn delays(&self, awaited: ReviewNumber) -> bool {
        // Reviews that are owed later do not count, or steady arrivals would delay the flush for ever. Without
        // `is_awaited`, which `put_off` clears, the flush would wait for as long as a halt lasts.
        let has_yet_to_begin = self.is_awaited && awaited > self.last_begun;
        // The awaited review is the one that runs, or comes after it. If a later one runs, the awaited one is over.
        let is_running = self.running.is_some() && awaited >= self.last_begun;
        has_yet_to_begin || is_running
    }

    /// Whether a review has work to do at once: one is running, or a flush waits for the next. That one does not wait
    /// for a pause or for the end of the rest, which would only delay the flush.
    pub(super) fn is_busy(&self) -> bool {
        self.is_awaited || self.running.is_some()
    }

    /// When the next review begins by itself. It waits for a pause in the arrival of files, so that it sees all that an
    /// installer writes after deleting the old version, but for `WAIT_MS_MAX` at most. It never begins during the rest.
    pub(super) fn due_ms(&self, arrived_ms: Option<u64>) -> Option<u64> {
        let since_ms = self.owed_since_ms?;
        let quiet_ms = arrived_ms.unwrap_or(since_ms) + PAUSE_MS;
        Some(quiet_ms.min(since_ms + WAIT_MS_MAX).max(self.rested_ms))
    }

    /// The review that was owed begins, while so many rows are held.
    pub(super) fn begin(&mut self, held_count: usize, now_ms: u64) {
        self.owed_since_ms = None;
        self.is_awaited = false;
        self.rested_ms = now_ms + u64::try_from(held_count / REVIEWED_PER_MS).unwrap_or(0);
        self.last_begun.0 += 1;
    }

    /// Takes the survey of the running review. That ends the review, unless it [goes on](Self::go_on).
    pub(super) fn take_running(&mut self) -> Option<Survey> {
        self.running.take()
    }

    pub(super) fn go_on(&mut self, survey: Survey) {
        self.running = Some(survey);
    }

    /// Gives up the running review, because no hold may end for now: the node is halted, or is carrying out a decision.
    /// Its findings would grow old, so it is owed again. No flush waits for it, since a halt can last.
    pub(super) fn put_off(&mut self, now_ms: u64) {
        self.is_awaited = false;
        if self.running.take().is_some() {
            self.owe(now_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flush_waits_for_a_review_that_begins_after_the_last_arrival_and_for_no_later_one() {
        let mut reviews = Reviews::default();
        let idle = reviews.hurry();
        assert!(!reviews.delays(idle));

        reviews.owe(0);
        let first = reviews.hurry();
        reviews.begin(0, 0);
        reviews.go_on(Survey::default());
        reviews.owe(1);
        let second = reviews.hurry();
        assert!(reviews.delays(first) && reviews.delays(second));

        reviews.take_running();
        assert!(!reviews.delays(first) && reviews.delays(second));
        reviews.begin(0, 1);
        reviews.go_on(Survey::default());
        assert!(!reviews.delays(first) && reviews.delays(second));

        reviews.put_off(2);
        assert!(!reviews.delays(second) && reviews.due_ms(None).is_some());
    }
}
