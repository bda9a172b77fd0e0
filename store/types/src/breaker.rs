//! The breaker for mass deletions: it decides whether deletions may be proposed, or are held for a
//! person to decide (trap T20).
//!
//! Pure. Deletions are held if, since some moment in the last ten minutes, too many files *and* too
//! large a share of the folder *at that moment* were lost. So it does not matter whether they
//! were deleted at once or one by one. A program that creates and deletes a file every second is
//! not stopped: its files did not exist at that moment. A file whose place another one has taken is
//! not lost.

use std::collections::{BTreeMap, VecDeque};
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

impl HoldRule {
    /// Whether `lost` files are too many in a folder that had `of`.
    #[must_use]
    pub fn is_exceeded(self, lost: u64, of: u64) -> bool {
        let Self::Above { files, percent } = self else { return false };
        lost > files && lost.saturating_mul(100) > of.saturating_mul(percent)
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
    /// Number of these files that were lost since.
    lost: u64,
}

impl Baseline {
    /// Whether a file that was lost at this time counts here.
    fn counts(&self, file: FileId, at_ms: u64) -> bool {
        file < self.newest && at_ms >= self.at_ms
    }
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

/// The files that were lost lately, each with a `T` of the caller.
#[derive(Clone, Debug)]
pub struct Breaker<T> {
    /// The oldest first: one a minute, and those that began a mass deletion.
    moments: VecDeque<Baseline>,
    /// The moment of the last deletions, unless it is among the others.
    latest: Option<Baseline>,
    /// Each loss with its time.
    losses: BTreeMap<FileId, (u64, T)>,
}

impl<T> Default for Breaker<T> {
    fn default() -> Self {
        Self { moments: VecDeque::new(), latest: None, losses: BTreeMap::new() }
    }
}

impl<T> Breaker<T> {
    /// Counts deleted files, without directories. They count even if they are held, since they are deleted here.
    pub fn count(&mut self, size: FolderSize, gone: impl IntoIterator<Item = (FileId, T)>) {
        let FolderSize { now_ms, files, newest } = size;
        self.expire(now_ms);
        self.latest = Some(Baseline { at_ms: now_ms, files, newest, lost: 0 });
        if self.moments.back().is_none_or(|last| last.at_ms + MOMENT_EVERY_MS <= now_ms) {
            self.moments.extend(self.latest.take());
        }
        for (file, loss) in gone {
            self.remove(file);
            self.losses.insert(file, (now_ms, loss));
            self.counting(file, now_ms).for_each(|moment| moment.lost += 1);
        }
    }

    fn expire(&mut self, now_ms: u64) {
        let count = self.moments.len();
        self.moments.retain(|moment| moment.at_ms + WINDOW_MS >= now_ms);
        if self.moments.len() < count {
            self.losses.retain(|_, (at_ms, _)| *at_ms + WINDOW_MS >= now_ms);
        }
    }

    fn counting(&mut self, file: FileId, at_ms: u64) -> impl Iterator<Item = &mut Baseline> {
        let all = self.moments.iter_mut().chain(&mut self.latest);
        all.filter(move |moment| moment.counts(file, at_ms))
    }

    /// Stops counting a file, because it is back or another one has its place.
    pub fn remove(&mut self, file: FileId) -> Option<T> {
        let (at_ms, loss) = self.losses.remove(&file)?;
        self.counting(file, at_ms).for_each(|moment| moment.lost = moment.lost.saturating_sub(1));
        Some(loss)
    }

    /// If too many files are lost: an id above those of all files that belong to the mass deletion.
    pub fn mass(&mut self, rule: HoldRule) -> Option<FileId> {
        let newest = |moment: &Baseline| {
            rule.is_exceeded(moment.lost, moment.files).then_some(moment.newest)
        };
        let (earlier, latest) =
            (self.moments.iter().filter_map(newest).max(), self.latest.as_ref().and_then(newest));
        if latest.is_some() && earlier.is_none() {
            // The next deletions may be the rest of it.
            self.moments.extend(self.latest.take());
        }
        earlier.max(latest)
    }

    /// Keeps the moment of the last deletions, so that further ones add up even if their files are under a minute old.
    pub fn begin_series(&mut self) {
        self.moments.extend(self.latest.take());
    }

    /// Whether some of the lost files would be too many by themselves.
    pub fn is_mass_among(&self, rule: HoldRule, is_meant: impl Fn(&T) -> bool) -> bool {
        let meant: Vec<_> = self.losses().filter(|(.., loss)| is_meant(loss)).collect();
        self.moments.iter().chain(&self.latest).any(|moment| {
            let lost = meant.iter().filter(|(file, at_ms, _)| moment.counts(*file, *at_ms));
            rule.is_exceeded(count(lost.count()), moment.files)
        })
    }

    /// The lost files, each with the time of its deletion.
    pub fn losses(&self) -> impl Iterator<Item = (FileId, u64, &T)> {
        self.losses.iter().map(|(file, (at_ms, loss))| (*file, *at_ms, loss))
    }

    /// The note on a lost file.
    pub fn get_mut(&mut self, file: FileId) -> Option<&mut T> {
        self.losses.get_mut(&file).map(|(_, loss)| loss)
    }

    /// The number of lost files.
    #[must_use]
    pub fn lost_count(&self) -> u64 {
        count(self.losses.len())
    }
}

fn count(number: usize) -> u64 {
    u64::try_from(number).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::Index;
    use proptest::prelude::*;

    use super::*;

    impl Breaker<()> {
        pub(crate) fn weigh(
            &mut self,
            rule: HoldRule,
            size: FolderSize,
            gone: &[FileId],
        ) -> Verdict {
            self.count(size, gone.iter().map(|id| (*id, ())));
            if self.mass(rule).is_some() { Verdict::Hold } else { Verdict::Pass }
        }
    }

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
    fn newer_files_are_no_part_of_a_mass_deletion_and_replaced_ones_end_it() {
        let (mut breaker, rule) = (Breaker::default(), HoldRule::default());
        assert_eq!(breaker.weigh(rule, scale(0, 200, 999), &ids(0..150)), Verdict::Hold);
        breaker.count(scale(9, 201, 2_000), [(id(1_500), ())]);
        assert_eq!(breaker.mass(rule), Some(id(999)));
        for (number, file) in ids(0..50).into_iter().enumerate() {
            assert!(breaker.mass(rule).is_some(), "{number}");
            breaker.remove(file);
        }
        assert_eq!(breaker.mass(rule), None);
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
}
