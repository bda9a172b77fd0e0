//! Which old versions go when the history is too large. The same order serves for their bytes on each node, and for
//! the list of versions.
//!
//! 1. A version that exceeds the limit by itself is removed, and nothing is removed for it.
//! 2. Contents that the list of versions does not name go next.
//! 3. The rest is shared from the top down (`shares`): the subtree that takes the most loses first, and within a
//!    directory the file.
//!
//! A file keeps its *best* version longest. That is the newest, or the one from before a burst of changes: a program
//! that overwrites all files twice must not leave only its own first version. Then come the newest and the oldest, then
//! those that were current for a long time compared with their age.
//!
//! Young versions may stay beside all that, in space that is borrowed ([`to_remove_borrowing`]). Without such space, the
//! best versions of a recent mass deletion or overwrite stay if they fit at all, and a bulky one if it fits beside
//! the best of all other files.
//!
//! Versions belong to one file if their files ended at the same path. So a log that is rotated, and a document that is
//! saved by renaming a new file over it, each count as one file.

mod selection;
mod shares;

use std::collections::{HashMap, HashSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

use self::selection::Selection;
pub use self::shares::{Directories, DirectoryNumber};
use crate::history_rows::{HistoryRow, Reason};

/// A version is young for so long after it was displaced.
pub const YOUNG_MS: u64 = 24 * 60 * 60 * 1_000;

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

/// Where and when a version was current.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Displacement {
    /// A hash of the file's id.
    file: u64,
    /// A hash of the path at which it was displaced.
    path: u64,
    directory: DirectoryNumber,
    /// The entries that made it and displaced it.
    made: u64,
    displaced: u64,
    /// When it was displaced, in milliseconds since 1970.
    wall_ms: u64,
}

/// What the list of versions says about a content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lineage {
    /// It is an old version of a file.
    Version(Displacement),
    /// It is a spare copy of a current file.
    Spare,
    /// The list does not name it.
    Unlisted,
}

impl Lineage {
    /// The lineage of a row. The loser of a conflict never was a version of the file that won, so it stands alone.
    #[must_use]
    pub fn of(row: &HistoryRow, directory: DirectoryNumber) -> Self {
        let (file, path) = match row.reason {
            Reason::Lost => (hash(&row.key), hash(&row.key)),
            Reason::Replaced | Reason::Deleted => (hash(&row.file), hash(&row.path.as_bytes())),
        };
        Self::Version(Displacement {
            file,
            path,
            directory,
            made: row.made.get(),
            displaced: row.key.index.get(),
            wall_ms: row.wall_ms,
        })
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
    /// Whether it was displaced less than [`YOUNG_MS`] ago.
    pub is_young: bool,
}

impl OldVersion {
    fn size(&self) -> HistorySize {
        HistorySize::one(self.bytes)
    }
}

/// The positions of the versions to remove, so that the rest is within `limit`. `versions` are in the order in which
/// they were displaced.
#[must_use]
pub fn to_remove(
    versions: &[OldVersion],
    directories: &Directories,
    limit: HistorySize,
) -> Vec<usize> {
    Selection::new(versions, limit).choose(directories)
}

/// As [`to_remove`], but the young versions do not count towards `share` as long as all stays within `ceiling`. Also
/// returns the space that they borrow.
#[must_use]
pub fn to_remove_borrowing(
    versions: &[OldVersion],
    directories: &Directories,
    share: HistorySize,
    ceiling: HistorySize,
) -> (Vec<usize>, HistorySize) {
    let (mut young, mut last_paths) = (Vec::new(), HashMap::new());
    for (at, version) in versions.iter().enumerate().rev() {
        if let Lineage::Version(Displacement { file, path, .. }) = version.lineage {
            let path = *last_paths.entry(file).or_insert(path);
            young.extend(version.is_young.then_some((path, at, version.bytes)));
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
        return (to_remove(versions, directories, ceiling), ceiling.minus(share));
    }
    let others = versions
        .iter()
        .map(|it| OldVersion { is_young: false, ..*it })
        .enumerate()
        .filter(|(at, _)| !borrowers.contains(at));
    let (positions, others): (Vec<_>, Vec<_>) = others.unzip();
    let removed = to_remove(&others, directories, share.at_most(ceiling.minus(borrowed)));
    (removed.into_iter().filter_map(|at| positions.get(at).copied()).collect(), borrowed)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::LazyLock;

    use proptest::prelude::*;

    use super::*;
    use crate::name::RelPath;

    const PLACES: [&str; 5] = ["", "a/", "a/x/", "a/y/", "b/"];

    const LIMIT: HistorySize = HistorySize { objects: 30, bytes: 1_000 };

    fn version(file: u64, path: u64, secs: u64, bytes: u64) -> OldVersion {
        let row = Displacement {
            file,
            path,
            displaced: secs + 1,
            wall_ms: secs * 1_000,
            ..Displacement::default()
        };
        OldVersion { lineage: Lineage::Version(row), bytes, is_busy: false, is_young: true }
    }

    /// The directories of the tests, and the one of a path among them.
    fn directories(path: &str) -> (&'static Directories, DirectoryNumber) {
        static KNOWN: LazyLock<(Directories, HashMap<String, DirectoryNumber>)> =
            LazyLock::new(|| {
                let (mut all, mut numbers) = (Directories::default(), HashMap::new());
                let dated = (0..60).map(|day| format!("gone{day}/"));
                for place in PLACES.map(String::from).into_iter().chain(dated) {
                    let file = RelPath::new(format!("{place}f")).unwrap();
                    numbers
                        .insert(place, all.above(&file, |it| !it.as_bytes().starts_with(b"gone")));
                }
                (all, numbers)
            });
        (&KNOWN.0, KNOWN.1[path.trim_end_matches(|it| it != '/')])
    }

    /// A version that was at a path for these days.
    fn lived(path: &str, days: std::ops::Range<u64>, bytes: u64) -> OldVersion {
        let row = Displacement {
            file: hash(&path),
            path: hash(&path),
            directory: directories(path).1,
            made: days.start,
            displaced: days.end,
            wall_ms: days.end * YOUNG_MS,
        };
        OldVersion { lineage: Lineage::Version(row), bytes, is_busy: false, is_young: false }
    }

    fn kept(versions: &[OldVersion]) -> Vec<OldVersion> {
        let removed: BTreeSet<_> =
            to_remove(versions, directories("f").0, LIMIT).into_iter().collect();
        let kept = versions.iter().enumerate().filter(|(at, _)| !removed.contains(at));
        kept.map(|(_, version)| *version).collect()
    }

    /// Adds versions one by one, as a node does.
    fn after(first: &[OldVersion], more: impl Iterator<Item = OldVersion>) -> Vec<OldVersion> {
        more.fold(first.to_vec(), |held, version| kept(&[held, vec![version]].concat()))
    }

    fn any_versions() -> impl Strategy<Value = Vec<OldVersion>> {
        let lineage = prop_oneof![
            8 => (0..12_u64, 0..12_usize, any::<[u64; 3]>()).prop_map(|(file, path, [made, displaced, wall_ms])| {
                let (_, directory) = directories(&format!("{}f", PLACES[path % PLACES.len()]));
                Lineage::Version(Displacement { file, path: hash(&path), directory, made, displaced, wall_ms })
            }),
            1 => Just(Lineage::Spare),
            1 => Just(Lineage::Unlisted),
        ];
        let bytes = prop_oneof![6 => 0..60_u64, 1 => 0..1_200_u64];
        let one = (lineage, bytes, any::<[bool; 2]>()).prop_map(
            |(lineage, bytes, [is_busy, is_young])| OldVersion {
                lineage,
                bytes,
                is_busy,
                is_young,
            },
        );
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

        /// Large ones use up the bytes, small ones the inodes.
        #[test]
        fn files_that_come_and_go_leave_other_directories_their_share(
            places in prop::sample::subsequence(PLACES.to_vec(), 2).prop_shuffle(),
            bytes in 1..150_u64,
            is_young: bool,
        ) {
            let daily: Vec<_> = (0..10).map(|day| lived(&format!("{}f", places[0]), day..day + 1, 20)).collect();
            let rotated = (10..200).map(|day| lived(&format!("{}{day}", places[1]), day..day + 3, bytes));
            let held = after(&daily, rotated.map(|it| OldVersion { is_young, ..it }));
            prop_assert!(held.starts_with(&daily));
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
            Lineage::Version(Displacement { wall_ms, .. }) => 9_999 - wall_ms / 1_000,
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
    fn within_a_directory_the_oldest_of_the_largest_files_goes() {
        let daily: Vec<_> = (0..10).map(|day| lived("b/f", day..day + 1, 5)).collect();
        let dump = |day: u64| lived(&format!("b/{day}"), day..day + 1, 130 + day);
        assert_eq!(
            after(&daily, (10..50).map(dump)),
            [daily, (46..50).map(dump).collect()].concat()
        );
    }

    #[test]
    fn deleted_directories_have_one_share_together() {
        let daily: Vec<_> = (0..10).map(|day| lived("b/f", day..day + 1, 20)).collect();
        let dumps = (10..60).map(|day| lived(&format!("gone{day}/f"), day..day + 3, 80));
        assert!(after(&daily, dumps).starts_with(&daily));
    }

    #[test]
    fn a_mass_deletion_outweighs_fairness_while_it_is_young() {
        for is_young in [true, false] {
            let deleted =
                (0..20).map(|n| OldVersion { is_young, ..lived(&format!("a/{n}"), 0..1, 40) });
            let deleted: Vec<_> = deleted.collect();
            let busy = (1..99).map(|day| lived("b/f", day..day + 1, 40));
            assert_eq!(after(&deleted, busy).starts_with(&deleted), is_young);
        }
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
