//! The breaker for mass deletions: it decides whether deletions may be proposed, or are held for a
//! person to decide (trap T20).
//!
//! Pure. Deletions are held if, since some moment in the last ten minutes, too many files *and* too
//! large a share of the folder *at that moment* were deleted. So it does not matter whether they
//! were deleted at once or one by one. A program that creates and deletes a file every second is
//! not stopped: its files did not exist at that moment.
//!
//! Only one moment a minute is checked, with two numbers each, so memory is bounded.

use std::collections::VecDeque;
use std::fmt;

use crate::record::FileId;

/// How far back deletions count.
pub const WINDOW_MS: u64 = 10 * 60 * 1000;
/// The time between two moments that are checked.
const MOMENT_EVERY_MS: u64 = 60 * 1000;

const _: () = assert!(MOMENT_EVERY_MS < WINDOW_MS);

/// When deletions are held: `--hold-deletes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HoldRule {
    /// Never.
    Off,
    /// When their number exceeds both limits.
    Above {
        /// This many files...
        files: u64,
        /// ...and this percentage of the files in the folder.
        percent: u64,
    },
}

impl Default for HoldRule {
    fn default() -> Self {
        Self::Above { files: 100, percent: 25 }
    }
}

impl fmt::Display for HoldRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str("off"),
            Self::Above { files, percent } => write!(f, "{files},{percent}"),
        }
    }
}

/// The decision about a set of deletions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Propose them.
    Pass,
    /// Ask a person first.
    Hold,
}

/// A moment, and what happened since to the files that existed then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Baseline {
    at_ms: u64,
    /// Number of files in the log.
    files: u64,
    /// An id above all that the log had assigned: files with a lower id existed then.
    newest: FileId,
    /// Number of these files that were deleted since.
    deleted: u64,
}

/// The size of the folder when deletions are weighed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FolderSize {
    /// The time in milliseconds, from any starting point.
    pub now_ms: u64,
    /// Number of files and symlinks in the log, including those whose deletion is weighed.
    pub files: u64,
    /// An id above all that the log has assigned.
    pub newest: FileId,
}

/// The moments that are remembered.
#[derive(Clone, Debug, Default)]
pub struct Breaker {
    moments: VecDeque<Baseline>,
}

impl Breaker {
    /// Weighs the deletion of the files `gone` (without directories, which hold no data of their
    /// own). The deletion counts from then on even if it is held, since the files are deleted here.
    pub fn weigh(&mut self, rule: HoldRule, scale: FolderSize, gone: &[FileId]) -> Verdict {
        let HoldRule::Above { files, percent } = rule else { return Verdict::Pass };
        let FolderSize { now_ms, files: there, newest } = scale;
        while self.moments.front().is_some_and(|moment| moment.at_ms + WINDOW_MS < now_ms) {
            self.moments.pop_front();
        }
        if self.moments.back().is_none_or(|last| last.at_ms + MOMENT_EVERY_MS <= now_ms) {
            self.moments.push_back(Baseline { at_ms: now_ms, files: there, newest, deleted: 0 });
        }
        for moment in &mut self.moments {
            let old = gone.iter().filter(|id| **id < moment.newest).count();
            moment.deleted = moment.deleted.saturating_add(count(old));
        }
        let of_now = Baseline { at_ms: now_ms, files: there, newest, deleted: count(gone.len()) };
        let too_many = |moment: &Baseline| {
            moment.deleted > files
                && moment.deleted.saturating_mul(100) > moment.files.saturating_mul(percent)
        };
        let trips = self.moments.iter().chain([&of_now]).any(too_many);
        if trips { Verdict::Hold } else { Verdict::Pass }
    }

    /// How many more files can be deleted without a hold, if the folder has `scale.files` now.
    #[must_use]
    pub fn margin(&self, rule: HoldRule, scale: FolderSize) -> u64 {
        let HoldRule::Above { files, percent } = rule else { return u64::MAX };
        let limit = |there: u64| files.max(there.saturating_mul(percent) / 100);
        let recent = self.moments.iter().filter(|moment| moment.at_ms + WINDOW_MS >= scale.now_ms);
        recent
            .map(|moment| limit(moment.files).saturating_sub(moment.deleted))
            .fold(limit(scale.files), u64::min)
    }

    /// Clears the count after a person has looked at the deletions.
    pub fn forget(&mut self) {
        self.moments.clear();
    }
}

fn count(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use pickbox_raft::core::ids::Index;
    use proptest::prelude::*;

    use super::*;

    fn id(index: u64) -> FileId {
        FileId { epoch: 0, index: Index::new(index), ordinal: 0 }
    }

    fn ids(range: std::ops::Range<u64>) -> Vec<FileId> {
        range.map(id).collect()
    }

    fn scale(now_ms: u64, files: u64, newest: u64) -> FolderSize {
        FolderSize { now_ms, files, newest: id(newest) }
    }

    /// Trap T20, fault 47: more than 100 and more than a quarter; neither alone.
    #[test]
    fn both_bounds_have_to_be_passed() {
        let rule = HoldRule::default();
        for (gone, files, verdict) in [
            (100, 100, Verdict::Pass),
            (101, 101, Verdict::Hold),
            (101, 403, Verdict::Hold),
            (101, 404, Verdict::Pass),
            (250, 1000, Verdict::Pass),
            (251, 1000, Verdict::Hold),
            (1000, 1000, Verdict::Hold),
        ] {
            let found = Breaker::default().weigh(rule, scale(5, files, 9999), &ids(0..gone));
            assert_eq!(found, verdict, "{gone} of {files}");
        }
        let all = Breaker::default().weigh(HoldRule::Off, scale(5, 1000, 9999), &ids(0..1000));
        assert_eq!(all, Verdict::Pass);
    }

    /// Trap T20: for ten minutes a slow `rm` in a loop counts the same as one `rm`.
    #[test]
    fn slow_deletions_add_up_for_ten_minutes() {
        let held_at = |pause_ms: u64| {
            let mut breaker = Breaker::default();
            (0..400).find(|n| {
                let scale = scale(n * pause_ms, 400 - n, 1000);
                breaker.weigh(HoldRule::default(), scale, &[id(*n)]) == Verdict::Hold
            })
        };
        assert_eq!(held_at(1), Some(100));
        assert_eq!(held_at(5_000), Some(100));
        // 100 in ten minutes, and not one more.
        assert_eq!(held_at(6_700), None);
    }

    /// A program creates and removes a file without end, in a folder with few files.
    #[test]
    fn files_that_come_and_go_do_not_trip_it() {
        let mut breaker = Breaker::default();
        for n in 0..5_000 {
            let scale = scale(n * 300, 10, 100 + n);
            assert_eq!(
                breaker.weigh(HoldRule::default(), scale, &[id(99 + n)]),
                Verdict::Pass,
                "{n}"
            );
        }
    }

    #[test]
    fn what_a_person_has_looked_at_counts_no_more() {
        let mut breaker = Breaker::default();
        let rule = HoldRule::default();
        assert_eq!(breaker.weigh(rule, scale(0, 200, 999), &ids(0..150)), Verdict::Hold);
        assert_eq!(breaker.weigh(rule, scale(9, 200, 999), &[id(170)]), Verdict::Hold);
        breaker.forget();
        assert_eq!(breaker.weigh(rule, scale(9, 200, 999), &[id(171)]), Verdict::Pass);
    }

    /// One weighing: the time since the last, the number of the oldest files that are deleted, the
    /// number of files created before.
    fn steps() -> impl Strategy<Value = Vec<(u64, u64, u64)>> {
        prop::collection::vec((0..400_000_u64, 0..60_u64, 0..80_u64), 1..40)
    }

    proptest! {
        /// Compares with a plain reading of the rule, in which every weighing of the window is a
        /// moment: never held where that would pass, and always held if one batch alone is too
        /// much.
        #[test]
        fn it_holds_what_the_rule_says(steps in steps(), few in 0..50_u64, percent in 0..100_u64) {
            let rule = HoldRule::Above { files: few, percent };
            let mut breaker = Breaker::default();
            let (mut now_ms, mut oldest, mut next) = (0, 0, 100_u64);
            let mut past: Vec<(u64, u64, u64, Vec<u64>)> = Vec::new();
            for (pause, gone, made) in steps {
                now_ms += pause;
                next += made;
                let files = next - oldest;
                let batch: Vec<u64> = (oldest..(oldest + gone).min(next)).collect();
                oldest += count(batch.len());
                past.push((now_ms, files, next, batch.clone()));
                let gone: Vec<FileId> = batch.iter().copied().map(id).collect();
                let verdict = breaker.weigh(rule, scale(now_ms, files, next), &gone);
                let trips = |start: usize| {
                    let (_, files, newest, _) = past[start];
                    let lost = past[start..].iter().flat_map(|(.., batch)| batch);
                    let lost = count(lost.filter(|id| **id < newest).count());
                    lost > few && lost * 100 > files * percent
                };
                let in_window = |start: &usize| past[*start].0 + WINDOW_MS >= now_ms;
                let any = (0..past.len()).filter(in_window).any(trips);
                let alone = trips(past.len() - 1);
                prop_assert!(any || verdict == Verdict::Pass, "held {past:?}");
                prop_assert!(!alone || verdict == Verdict::Hold, "passed {past:?}");
            }
        }

        /// A window with so few deletions passes, whatever happened before.
        #[test]
        fn few_deletions_always_pass(pauses in prop::collection::vec(0..9_000_u64, 1..100)) {
            let mut breaker = Breaker::default();
            let mut now_ms = 0;
            for (n, pause) in pauses.into_iter().enumerate() {
                now_ms += pause;
                let verdict =
                    breaker.weigh(HoldRule::default(), scale(now_ms, 1, 999), &[id(count(n))]);
                prop_assert_eq!(verdict, Verdict::Pass);
            }
        }
    }

    #[test]
    fn the_margin_is_what_passes() {
        let id = |ordinal| FileId { ordinal, ..FileId::ROOT };
        for (files, deleted) in [(150, 0), (150, 70), (2_001, 0), (2_001, 499)] {
            let (rule, mut breaker) = (HoldRule::default(), Breaker::default());
            let scale = FolderSize { now_ms: 0, files, newest: id(1) };
            breaker.weigh(rule, scale, &vec![id(0); deleted]);
            let margin = usize::try_from(breaker.margin(rule, scale)).unwrap();
            assert_eq!(breaker.weigh(rule, scale, &vec![id(0); margin]), Verdict::Pass);
            assert_eq!(breaker.weigh(rule, scale, &[id(0)]), Verdict::Hold);
        }
    }
}
