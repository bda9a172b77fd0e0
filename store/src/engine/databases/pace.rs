//! Decides when an SQLite database in use is copied next, and how much that may disturb its programs.
//!
//! Each version is a consistent copy, which each host reads whole. So versions are spaced by their size, and by how
//! long the last one travelled. A copy is first tried without any lock, and fails if programs write too much meanwhile.
//! After a few failures it may delay them. A large file that holds still is not copied at all: it is read *in place*,
//! and only the pages of its write-ahead log are copied.
//!
//! A *flush* is a client that waits until all changes are sent. It shortens the rests, and gives up on a *stuck*
//! database, whose copies keep failing.

use crate::contents::CopyEffort;
use crate::engine::outbound::budget::cost_ms;

/// The least time from the start of one version to the start of the next.
const REST_MS_MIN: u64 = 1_000;
/// The most time from the start of one version to the start of the next, unless a version travels for longer.
const REST_MS_MAX: u64 = 10_000;
/// The pause after a failure grows by this with each failure in a row.
const RETRY_MS: u64 = 100;
/// The longest pause after a failure.
const RETRY_MS_MAX: u64 = 2_000;
/// Failures in a row after which a copy may delay the programs, since one that they do not notice seems impossible.
const UNNOTICED_FAILURES_MAX: u64 = 2;
/// Failures in a row after which the database is reported as locked.
const STUCK_FAILURES: u64 = 10;
/// How long attempts fail before that raises an alarm: the age that copies should not exceed.
const OVERDUE_MS: u64 = 30_000;
/// A smaller database is always copied whole: that costs less than an interrupted transfer.
const IN_PLACE_BYTES_MIN: u64 = 4 << 20;
/// Whole copies in a row during whose transfer the file must be still, once it was written during a transfer. An
/// interrupted transfer costs the receivers their *spares*, the former versions into which they write only the changed
/// pages. So it has to be rare at any rate of commits.
const STILL_COPIES_MIN: u8 = 8;

/// Whether the file of a database was written between the start of a copy and its arrival on a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileActivity {
    Still,
    Written,
}

/// The next step for a database that has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CopyPlan {
    Copy(CopyEffort),
    Rest { until_ms: u64 },
}

/// The attempts to copy one database.
#[derive(Debug, Default)]
pub(super) struct CopyPace {
    /// When the attempt began whose result is not known.
    began_ms: Option<u64>,
    /// Whether that attempt reads the file in place.
    is_in_place: bool,
    /// The whole copies to be made before the file is read in place; `None` before the first version, when nothing is
    /// known of how often the file is written.
    copies_due: Option<u8>,
    /// The number of failures in a row, and when the first of these attempts began.
    failures: Option<(u64, u64)>,
    /// The earliest time for the next attempt, once there was one.
    next_ms: Option<u64>,
    /// The attempts that a flush still waits for, even if the database is found to be stuck.
    owed: u8,
    /// Whether a flush has begun since the last attempt did, so that the next one skips its rest.
    is_due: bool,
}

impl CopyPace {
    /// Decides about the next attempt. It is called only while none is under way, so one that began and has not
    /// [succeeded](Self::succeeded) has failed.
    pub(super) fn plan(&mut self, now_ms: u64) -> CopyPlan {
        if std::mem::take(&mut self.is_in_place) {
            // A reading in place was interrupted. That says nothing about whether a whole copy can be made, so it
            // counts as no failure, and adds no pause before the copy that follows.
            self.began_ms = None;
            self.copies_due = Some(STILL_COPIES_MIN);
        }
        if let Some(began_ms) = self.began_ms.take() {
            let (count, _) = self.failures.get_or_insert((0, began_ms));
            *count += 1;
            self.owed = self.owed.saturating_sub(1);
            self.next_ms = Some(now_ms + (*count * RETRY_MS).min(RETRY_MS_MAX));
        }
        // A new flush gets one attempt at once, even after a failure: the program may just have closed the database.
        if !std::mem::take(&mut self.is_due)
            && let Some(until_ms) = self.next_ms
            && now_ms < until_ms
        {
            return CopyPlan::Rest { until_ms };
        }
        self.began_ms = Some(now_ms);
        CopyPlan::Copy(match self.failures {
            None | Some((..UNNOTICED_FAILURES_MAX, _)) => CopyEffort::Unnoticed,
            Some(_) => CopyEffort::Delaying,
        })
    }

    /// Makes the attempt that was just planned read a file of this size in place, if the file will probably not be
    /// written meanwhile: it held still during the last transfers (no `copies_due`). Returns whether it does.
    pub(super) fn try_in_place(&mut self, size: u64) -> bool {
        // After `failures`, the planned effort has to stand. A reading in place would replace it and never delays the
        // programs, so those that made the copies fail could interrupt it too. This is rare: with no copies due, a
        // whole copy was tried only if the file was still small, or this node was a majority by itself.
        self.is_in_place =
            size >= IN_PLACE_BYTES_MIN && self.copies_due == Some(0) && self.failures.is_none();
        self.is_in_place
    }

    /// Ends the rest after a version, because a flush waits for the next copy, or a change of the log does: that cannot
    /// be placed until a copy shows whether there are local commits. The pause after a failure stays, or the database
    /// would be copied in vain all the time.
    pub(super) fn hurry(&mut self, now_ms: u64) {
        if self.failures.is_none() {
            self.next_ms = self.next_ms.map(|next_ms| next_ms.min(now_ms));
        }
    }

    /// A flush has begun. What has disturbed or locked the database may be over, so the next attempt does not wait.
    pub(super) fn retry(&mut self) {
        self.is_due = true;
        // If it is stuck already, the flush would give up without an attempt, although the database may be free now.
        // Below `STUCK_FAILURES`, the attempt under way may be the one that makes it stuck, with the same result.
        // Otherwise an earlier flush is still owed an attempt. Adding more would let a series of flushes keep that one
        // from ever giving up.
        if self.is_stuck() || self.failures.is_none_or(|(count, _)| count < STUCK_FAILURES) {
            // The flush gives up only after an attempt that began after it. One that is under way does not count.
            self.owed = 1 + u8::from(self.is_attempting());
        }
    }

    /// A majority holds the copy of the current attempt, which has this size.
    pub(super) fn succeeded(&mut self, size: u64, file: FileActivity, now_ms: u64) {
        let Some(began_ms) = self.began_ms.take() else { return };
        self.is_in_place = false;
        // A flush that still needs a later copy ends the next rest by `hurry`.
        self.is_due = false;
        self.copies_due = Some(match file {
            FileActivity::Still => self.copies_due.unwrap_or(0).saturating_sub(1),
            FileActivity::Written => STILL_COPIES_MIN,
        });
        let rest_ms = cost_ms(size, now_ms - began_ms);
        self.next_ms = Some(began_ms + rest_ms.clamp(REST_MS_MIN, REST_MS_MAX));
        self.failures = None;
        self.owed = 0;
    }

    pub(super) fn is_attempting(&self) -> bool {
        self.began_ms.is_some()
    }

    /// Whether so many attempts have failed that a flush does not wait for another.
    pub(super) fn is_stuck(&self) -> bool {
        self.owed == 0 && self.failures.is_some_and(|(count, _)| count >= STUCK_FAILURES)
    }

    /// Whether attempts have failed for so long that an alarm is due. Neither a quick series of failures nor a few slow
    /// ones suffice: the next attempt may well succeed.
    pub(super) fn is_overdue(&self, now_ms: u64) -> bool {
        self.failures.is_some_and(|(count, since_ms)| {
            count >= STUCK_FAILURES && now_ms >= since_ms + OVERDUE_MS
        })
    }

    /// Whether the rest after the last attempt has not ended yet, or only just. The database then counts as busy, and
    /// later changes of other files do not wait for it. Without the margin it would hardly ever count: its next copy
    /// usually begins when the rest is over.
    pub(super) fn is_recent(&self, now_ms: u64) -> bool {
        self.next_ms.is_some_and(|next_ms| now_ms < next_ms + REST_MS_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// When versions of a busy database begin within a minute, if only attempts with this effort succeed.
    fn versions(size: u64, needed: CopyEffort) -> Vec<u64> {
        let mut pace = CopyPace::default();
        let succeeds = |now_ms: &u64| {
            let is_enough = pace.plan(*now_ms) == CopyPlan::Copy(needed);
            if is_enough {
                pace.succeeded(size, FileActivity::Still, *now_ms);
            }
            is_enough
        };
        (0..60_000).step_by(100).filter(succeeds).collect()
    }

    #[test]
    fn a_larger_database_is_copied_less_often() {
        let count = |size| versions(size, CopyEffort::Unnoticed).len();
        assert_eq!([4_096, 100_000_000, 10_000_000_000].map(count), [60, 12, 6]);
    }

    /// The numbers of the attempts, among 12, that read in place. The file is written during the one with this number.
    fn read_in_place(size: u64, written: u64) -> Vec<u64> {
        let (mut pace, mut now_ms) = (CopyPace::default(), 0);
        let is_in_place = |number: &u64| {
            assert_eq!(pace.plan(now_ms), CopyPlan::Copy(CopyEffort::Unnoticed));
            let is_in_place = pace.try_in_place(size);
            match (*number == written, is_in_place) {
                // It fails, and the next attempt does not wait.
                (true, true) => return true,
                (true, false) => pace.succeeded(size, FileActivity::Written, now_ms),
                (false, _) => pace.succeeded(size, FileActivity::Still, now_ms),
            }
            now_ms += REST_MS_MAX;
            is_in_place
        };
        (0..12).filter(is_in_place).collect()
    }

    #[test]
    fn a_large_file_is_read_in_place_while_it_holds_still_for_its_transfers() {
        assert_eq!(read_in_place(IN_PLACE_BYTES_MIN, 0), [9, 10, 11]);
        assert_eq!(read_in_place(IN_PLACE_BYTES_MIN, 2), [1, 2, 11]);
        assert!(read_in_place(IN_PLACE_BYTES_MIN - 1, 2).is_empty());
    }

    #[test]
    fn writers_are_delayed_soon() {
        assert_eq!(versions(4_096, CopyEffort::Delaying)[0], 500);
    }

    #[test]
    fn a_database_is_overdue_from_half_a_minute_of_failures_until_the_next_version() {
        let mut pace = CopyPace::default();
        let overdue_ms = (0..60_000).step_by(100).find(|now_ms| {
            pace.plan(*now_ms);
            pace.is_overdue(*now_ms)
        });
        assert_eq!(overdue_ms, Some(OVERDUE_MS));
        assert!((40_000..60_000).any(|now_ms| matches!(pace.plan(now_ms), CopyPlan::Copy(_))));
        pace.succeeded(4_096, FileActivity::Still, 60_000);
        assert!(!pace.is_overdue(60_000));
    }

    #[test]
    fn a_flush_gives_up_only_after_an_attempt_that_began_later() {
        for flush_ms in (40_000..43_000).step_by(100) {
            let mut pace = CopyPace::default();
            (0..flush_ms).step_by(100).for_each(|now_ms| _ = pace.plan(now_ms));
            assert!(pace.is_stuck());
            pace.retry();
            let (mut now_ms, mut attempts) = (flush_ms, 0);
            while !pace.is_stuck() {
                assert!(pace.is_overdue(now_ms));
                attempts += u32::from(matches!(pace.plan(now_ms), CopyPlan::Copy(_)));
                now_ms += 100;
            }
            assert_eq!(attempts, 1);
        }
    }

    #[test]
    fn a_flush_outlasts_the_attempt_that_makes_a_database_stuck() {
        let mut pace = CopyPace::default();
        (0..STUCK_FAILURES).for_each(|number| {
            // The first call notes the failure, and the second begins the next attempt.
            if pace.is_attempting() {
                pace.plan(number * REST_MS_MAX - RETRY_MS_MAX);
            }
            assert!(matches!(pace.plan(number * REST_MS_MAX), CopyPlan::Copy(_)));
        });
        pace.retry();
        assert!(matches!(pace.plan(STUCK_FAILURES * REST_MS_MAX), CopyPlan::Copy(_)));
        assert!(!pace.is_stuck());
        // A further flush does not prolong the wait.
        pace.retry();
        pace.plan(STUCK_FAILURES * REST_MS_MAX);
        assert!(pace.is_stuck());
    }

    #[test]
    fn a_flush_ends_the_rest_after_a_version_but_not_that_after_a_failure() {
        let mut pace = CopyPace::default();
        pace.plan(0);
        pace.succeeded(4_096, FileActivity::Still, 10);
        pace.hurry(20);
        assert_eq!(pace.plan(20), CopyPlan::Copy(CopyEffort::Unnoticed));
        assert_eq!(pace.plan(30), CopyPlan::Rest { until_ms: 130 });
        pace.hurry(40);
        assert_eq!(pace.plan(40), CopyPlan::Rest { until_ms: 130 });
    }

    /// A program commits and closes the database, which fails the copy that its commit has started. Then it flushes.
    #[test]
    fn a_new_flush_gets_one_attempt_without_a_pause() {
        for has_failed_before in [false, true] {
            let mut pace = CopyPace::default();
            pace.plan(0);
            if has_failed_before {
                assert_eq!(pace.plan(5), CopyPlan::Rest { until_ms: 105 });
            }
            pace.retry();
            assert_eq!(pace.plan(10), CopyPlan::Copy(CopyEffort::Unnoticed));
            assert_eq!(pace.plan(20), CopyPlan::Rest { until_ms: 220 });
        }
    }
}
