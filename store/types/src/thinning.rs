//! Which old versions go when the history is too large. The same order serves for their bytes on each node, and for
//! the list of versions.
//!
//! Versions are kept in this order, each if it still fits:
//!
//! 1. One old version of each file, the most recently displaced first. It is the newest, or the one from before a burst
//!    of changes: a program that overwrites all files twice must not leave only its own first version.
//! 2. Such versions that are bulky: larger than half of the limit, or than a tenth if the file is busy.
//! 3. Further versions, with equal room for each file: the file that takes the most loses one first. A file keeps its
//!    newest and its oldest version longest, then those that were current for a long time compared with their age.
//! 4. Contents that the list of versions does not name.
//!
//! Young versions may stay beside all that, in space that is borrowed ([`to_remove_borrowing`]).
//!
//! A version that exceeds the limit by itself is removed, and nothing is removed for it.
//!
//! Versions belong to one file if their files ended at the same path. So a log that is rotated, and a document that is
//! saved by renaming a new file over it, each count as one file.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use crate::history_rows::{HistoryRow, Reason};

/// Versions of a file that were displaced within this time of its newest belong to one burst.
const BURST_MS: u64 = crate::brake::PAUSE_MS;

/// Of the young versions of one file, so many of the oldest and of the newest may borrow space. A file that is rewritten
/// all day must not fill the disk.
const BORROWING_VERSIONS: usize = 4;

/// The space that old versions take, or may take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct HistorySize {
    /// Their number, which is also that of their inodes.
    pub objects: u64,
    /// Their size in whole blocks.
    pub bytes: u64,
}

impl HistorySize {
    /// No limit.
    pub const ALL: Self = Self { objects: u64::MAX, bytes: u64::MAX };

    /// One version of this size.
    #[must_use]
    pub fn one(bytes: u64) -> Self {
        Self { objects: 1, bytes }
    }

    /// The sum of both.
    #[must_use]
    pub fn plus(self, other: Self) -> Self {
        Self {
            objects: self.objects.saturating_add(other.objects),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }

    /// The difference, at least zero.
    #[must_use]
    pub fn minus(self, other: Self) -> Self {
        Self {
            objects: self.objects.saturating_sub(other.objects),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }

    /// Whether neither figure exceeds the limit.
    #[must_use]
    pub fn is_within(self, limit: Self) -> bool {
        self.objects <= limit.objects && self.bytes <= limit.bytes
    }

    /// The smaller of each figure.
    #[must_use]
    pub fn at_most(self, limit: Self) -> Self {
        Self { objects: self.objects.min(limit.objects), bytes: self.bytes.min(limit.bytes) }
    }

    /// A tenth less than this limit, so that the next version does not cause another search.
    fn with_slack(self) -> Self {
        self.minus(Self { objects: self.objects / 10, bytes: self.bytes / 10 })
    }
}

/// What the list of versions says about a content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lineage {
    /// It is an old version of a file.
    Version {
        /// A hash of the file's id.
        file: u64,
        /// A hash of the path at which it was displaced.
        path: u64,
        /// When it was displaced, in milliseconds since 1970.
        wall_ms: u64,
    },
    /// It is a spare copy of a current file.
    Spare,
    /// The list does not name it.
    Unlisted,
}

impl Lineage {
    /// The lineage of a row. The loser of a conflict never was a version of the file that won, so it stands alone.
    #[must_use]
    pub fn of(row: &HistoryRow) -> Self {
        let (file, path) = match row.reason {
            Reason::Lost => (hash(&row.key), hash(&row.key)),
            Reason::Replaced | Reason::Deleted => (hash(&row.file), hash(&row.path.as_bytes())),
        };
        Self::Version { file, path, wall_ms: row.wall_ms }
    }
}

fn hash(value: &impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// A version that may be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OldVersion {
    /// Where it comes from.
    pub lineage: Lineage,
    /// The space that it takes.
    pub bytes: u64,
    /// Whether its file changes often, even if no other version of it is left.
    pub is_busy: bool,
}

/// The claim of a version to stay; the least one is served first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Priority {
    Best,
    Bulky,
    /// With the weight that its file has if it stays.
    Further(u64),
    Unlisted,
}

/// A version, and its position in the caller's list.
type Numbered<'a> = (usize, &'a OldVersion);

/// The positions of the versions to remove, so that the rest is within `limit`. `versions` are in the order in which
/// they were displaced.
#[must_use]
pub fn to_remove(versions: &[OldVersion], limit: HistorySize) -> Vec<usize> {
    let size = |version: &OldVersion| HistorySize::one(version.bytes);
    let (fitting, oversized): (Vec<Numbered<'_>>, Vec<_>) =
        versions.iter().enumerate().rev().partition(|(_, it)| size(it).is_within(limit));
    let mut removed: Vec<usize> = oversized.into_iter().map(|(at, _)| at).collect();
    let total = fitting.iter().fold(HistorySize::default(), |sum, (_, it)| sum.plus(size(it)));
    if total.is_within(limit) {
        return removed;
    }
    let mut queue = prioritise(fitting, limit);
    queue.sort_unstable_by_key(|(priority, (at, _))| (*priority, Reverse(*at)));
    let best = queue.iter().take_while(|(priority, _)| *priority == Priority::Best);
    let best = best.fold(HistorySize::default(), |sum, (_, (_, it))| sum.plus(size(it)));
    let mut kept = HistorySize::default();
    for (priority, (at, version)) in queue {
        // The last version of a file never goes only to leave some slack.
        let room = match priority {
            Priority::Best if best.is_within(limit) => limit,
            Priority::Bulky => limit,
            _ => limit.with_slack(),
        };
        if kept.plus(size(version)).is_within(room) {
            kept = kept.plus(size(version));
        } else {
            removed.push(at);
        }
    }
    removed
}

/// As [`to_remove`], but the young versions do not count towards `share` as long as all stays within `ceiling`. Also
/// returns the space that they borrow.
#[must_use]
pub fn to_remove_borrowing(
    versions: &[OldVersion],
    is_young: impl Fn(usize) -> bool,
    (share, ceiling): (HistorySize, HistorySize),
) -> (Vec<usize>, HistorySize) {
    let (mut young, mut last_paths) = (Vec::new(), HashMap::new());
    for (at, version) in versions.iter().enumerate().rev() {
        if let Lineage::Version { file, path, .. } = version.lineage {
            let path = *last_paths.entry(file).or_insert(path);
            young.extend(is_young(at).then_some((path, at, version.bytes)));
        }
    }
    young.sort_unstable();
    let (mut borrowers, mut borrowed) = (HashSet::new(), HistorySize::default());
    for file in young.chunk_by(|one, other| one.0 == other.0) {
        let newest = file.iter().rev().take(BORROWING_VERSIONS);
        for (_, at, bytes) in file.iter().take(BORROWING_VERSIONS).chain(newest) {
            if borrowers.insert(*at) {
                borrowed = borrowed.plus(HistorySize::one(*bytes));
            }
        }
    }
    if share == ceiling || !borrowed.is_within(ceiling) {
        return (to_remove(versions, ceiling), ceiling.minus(share));
    }
    let others = versions.iter().copied().enumerate().filter(|(at, _)| !borrowers.contains(at));
    let (positions, others): (Vec<_>, Vec<_>) = others.unzip();
    let removed = to_remove(&others, share.at_most(ceiling.minus(borrowed)));
    (removed.into_iter().filter_map(|at| positions.get(at).copied()).collect(), borrowed)
}

/// Gives each version its priority. They come newest first.
fn prioritise(versions: Vec<Numbered<'_>>, limit: HistorySize) -> Vec<(Priority, Numbered<'_>)> {
    // A small version weighs as much as its inode.
    let least = limit.bytes.checked_div(limit.objects).unwrap_or_default().max(1);
    let weight = |version: &OldVersion| version.bytes.max(least);
    let (mut queue, mut listed, mut last_paths) = (Vec::new(), Vec::new(), HashMap::new());
    for numbered @ (_, version) in versions {
        match version.lineage {
            Lineage::Version { file, path, wall_ms } => {
                listed.push((*last_paths.entry(file).or_insert(path), wall_ms, numbered));
            }
            Lineage::Spare => queue.push((Priority::Further(weight(version)), numbered)),
            Lineage::Unlisted => queue.push((Priority::Unlisted, numbered)),
        }
    }
    listed.sort_by_key(|(path, ..)| *path);
    for file in listed.chunk_by(|one, other| one.0 == other.0) {
        let Some(&(_, now_ms, _)) = file.first() else { continue };
        let began = file.iter().skip(1).map(|(_, wall_ms, _)| Some(*wall_ms)).chain([None]);
        let mut ranked: Vec<_> = file.iter().zip(began).collect();
        let before_burst = file.iter().rposition(|(_, ended_ms, (_, version))| {
            ended_ms.abs_diff(now_ms) < BURST_MS && version.bytes <= limit.bytes / 10
        });
        let ((_, _, best), _) = ranked.remove(before_burst.unwrap_or_default());
        let is_busy = best.1.is_busy || !ranked.is_empty();
        let is_bulky = best.1.bytes > limit.bytes / if is_busy { 10 } else { 2 };
        queue.push((if is_bulky { Priority::Bulky } else { Priority::Best }, *best));
        // The newest version comes next, if it is not the best.
        let skipped = usize::from(before_burst > Some(0));
        if let Some(rest) = ranked.get_mut(skipped..) {
            rest.sort_by_key(|((_, ended_ms, _), began)| Reverse(worth(*began, *ended_ms, now_ms)));
        }
        let mut sum = weight(best.1);
        for ((_, _, numbered), _) in ranked {
            sum = sum.saturating_add(weight(numbered.1));
            queue.push((Priority::Further(sum), *numbered));
        }
    }
    queue
}

/// The time for which a version stands, relative to its age. A version inherits the time of those that were removed
/// before it, so the gaps between the remaining ones grow with their age.
fn worth(began_ms: Option<u64>, ended_ms: u64, now_ms: u64) -> u64 {
    let age_secs = now_ms.saturating_sub(ended_ms) / 1_000 + 1;
    began_ms
        .map_or(u64::MAX, |began| ended_ms.saturating_sub(began).saturating_mul(1_000) / age_secs)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    const LIMIT: HistorySize = HistorySize { objects: 30, bytes: 1_000 };

    fn version(file: u64, path: u64, secs: u64, bytes: u64) -> OldVersion {
        let lineage = Lineage::Version { file, path, wall_ms: secs * 1_000 };
        OldVersion { lineage, bytes, is_busy: false }
    }

    fn kept(versions: &[OldVersion]) -> Vec<OldVersion> {
        let removed: BTreeSet<_> = to_remove(versions, LIMIT).into_iter().collect();
        let kept = versions.iter().enumerate().filter(|(at, _)| !removed.contains(at));
        kept.map(|(_, version)| *version).collect()
    }

    /// Adds versions one by one, as a node does.
    fn after(first: &[OldVersion], more: impl Iterator<Item = OldVersion>) -> Vec<OldVersion> {
        more.fold(first.to_vec(), |held, version| kept(&[held, vec![version]].concat()))
    }

    fn any_versions() -> impl Strategy<Value = Vec<OldVersion>> {
        let lineage = prop_oneof![
            8 => (0..12_u64, 0..12_u64, any::<u64>())
                .prop_map(|(file, path, wall_ms)| Lineage::Version { file, path, wall_ms }),
            1 => Just(Lineage::Spare),
            1 => Just(Lineage::Unlisted),
        ];
        let bytes = prop_oneof![6 => 0..60_u64, 1 => 0..1_200_u64];
        let one = (lineage, bytes, any::<bool>())
            .prop_map(|(lineage, bytes, is_busy)| OldVersion { lineage, bytes, is_busy });
        prop::collection::vec(one, 0..80)
    }

    proptest! {
        #[test]
        fn the_rest_fits_and_is_left_alone(versions in any_versions()) {
            let rest = kept(&versions);
            let bytes = rest.iter().map(|version| version.bytes).sum();
            let size = HistorySize { objects: rest.len().try_into().unwrap(), bytes };
            prop_assert!(size.is_within(LIMIT));
            prop_assert_eq!(kept(&rest), rest);
        }

        #[test]
        fn a_version_that_can_never_fit_evicts_nothing(
            versions in any_versions(),
            file in 0..12_u64,
        ) {
            let huge = version(file, file, 0, LIMIT.bytes + 1);
            prop_assert_eq!(kept(&[versions.clone(), vec![huge]].concat()), kept(&versions));
        }

        /// The busy file is written in place, saved by rename (a new id each time), or renamed each time.
        #[test]
        fn a_busy_file_never_evicts_the_only_version_of_another(
            only in prop::collection::vec(0..45_u64, 0..20),
            busy in prop::collection::vec(0..1_200_u64, 1..100),
            (new_id, new_path) in prop::sample::select(vec![(0, 0), (1, 0), (0, 1)]),
        ) {
            let only: Vec<_> = (0..).zip(only).map(|(n, bytes)| version(n, n, n, bytes)).collect();
            let next = |(n, bytes): (u64, u64)| version(100 + n * new_id, 100 + n * new_path, 100 + n, bytes);
            let busy: Vec<_> = (0..).zip([1].into_iter().chain(busy)).map(next).collect();
            prop_assert!(kept(&[only.clone(), busy.clone()].concat()).starts_with(&only));
            let one_by_one = busy.into_iter().map(|it| OldVersion { is_busy: true, ..it });
            prop_assert!(after(&only, one_by_one).starts_with(&only));
        }
    }

    /// Each generation is a new file, written as `app.log` and deleted as `app.log.2`.
    #[test]
    fn a_rotated_log_is_one_file() {
        let only: Vec<_> = (0..20).map(|n| version(n, n, n, 20)).collect();
        let generation = |n: u64| {
            let written = (0..5).map(move |at| version(100 + n, 100, 100 + 10 * n + at, 50));
            written.chain([version(98 + n, 102, 109 + 10 * n, 50)])
        };
        assert!(after(&only, (0..50).flat_map(generation)).starts_with(&only));
    }

    #[test]
    fn a_busy_file_keeps_its_first_and_last_version_and_some_between() {
        let held = after(&[], (0..10_000).map(|secs| version(1, 1, secs, 40)));
        let ages = held.iter().map(|version| match version.lineage {
            Lineage::Version { wall_ms, .. } => 9_999 - wall_ms / 1_000,
            _ => unreachable!(),
        });
        let ages: Vec<_> = ages.collect();
        for span in [0..1, 1..10, 10..100, 100..1_000, 1_000..9_999, 9_999..10_000] {
            assert!(ages.iter().any(|age| span.contains(age)), "{span:?}: {ages:?}");
        }
    }

    #[test]
    fn a_busy_file_loses_versions_before_a_quiet_one() {
        let quiet: Vec<_> = (0..5).map(|secs| version(1, 1, secs, 40)).collect();
        let held = after(&quiet, (10..500).map(|secs| version(2, 2, secs, 40)));
        assert!(held.starts_with(&quiet));
    }

    #[test]
    fn files_that_are_overwritten_twice_keep_their_good_versions() {
        let pass = |secs: u64| (0..20).map(move |n| version(n, n, secs + n, 40));
        let good: Vec<_> = pass(0).collect();
        assert!(after(&good, pass(60).chain(pass(120))).starts_with(&good));
    }

    #[test]
    fn of_only_versions_the_oldest_go() {
        let all: Vec<_> = (0..31).map(|n| version(n, n, n, 1)).collect();
        assert_eq!(kept(&all), all[4..]);
    }

    #[test]
    fn a_bulky_version_stays_only_in_room_that_is_left() {
        let bulky = version(9, 9, 9, 950);
        let (few, more) = (version(1, 1, 9_000, 50), version(1, 1, 9_000, 51));
        let further = version(1, 1, 0, 50);
        assert_eq!(kept(&[further, few, bulky]), [few, bulky]);
        assert_eq!(kept(&[more, bulky]), [more]);
    }
}
