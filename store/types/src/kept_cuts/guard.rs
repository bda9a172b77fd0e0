//! Applies the [breaker](crate::breaker) and the [brake](crate::brake) to the cuts of one service.
//!
//! Pure. A mass change can span many cuts, and by the time it is one, the busy files of the first are gone. So the moment
//! before each cut that takes away much more than usual is reserved, and can be pinned later.

use std::collections::{BTreeMap, VecDeque};

use super::{KeptCuts, MassChange, ServiceKey};
use crate::brake::{Brake, BrakeRule, DisplacedVersion, HistoryRoom};
use crate::breaker::{Breaker, FolderSize, HoldRule, Verdict, WINDOW_MS};
use crate::files::Index;
use crate::name::RelPath;
use crate::record::FileId;
use crate::snapshots::SnapshotChange;

/// A few changes from before a pause of this length are no part of a mass change.
const SERIES_PAUSE_MS: u64 = 10_000;
/// The most groups of displaced versions that are remembered.
const DISPLACED_MAX: usize = 4_096;

/// A file or symlink that a cut deletes.
#[derive(Clone, Debug)]
pub struct GoneFile {
    /// Its id.
    pub file: FileId,
    /// Its path.
    pub path: RelPath,
    /// The entry that made its content.
    pub made: Index,
}

/// The changes of a cut that count.
#[derive(Debug, Default)]
pub struct CutChanges {
    /// The deleted files.
    pub deleted: Vec<GoneFile>,
    /// The new ones.
    pub created: Vec<RelPath>,
    /// The versions that only the histories have afterwards.
    pub displaced: Vec<DisplacedVersion>,
}

/// The rules of a node, and the state before a cut.
#[derive(Clone, Copy, Debug)]
pub struct GuardTerms {
    /// For deletions.
    pub deletions: HoldRule,
    /// For overwrites.
    pub overwrites: BrakeRule,
    /// The room of the other nodes.
    pub room: HistoryRoom,
    /// The folder, and the time.
    pub size: FolderSize,
    /// The last entry.
    pub last: Index,
}

/// Versions that were made by one entry, and taken away by one cut.
#[derive(Clone, Copy, Debug)]
struct EndedVersions {
    made: Index,
    /// The entry before that cut. Until it has taken effect: the last entry when it was weighed.
    last: Index,
    at_ms: u64,
    count: u64,
}

/// The largest value of a figure in the present window of time, and in the one before.
#[derive(Clone, Copy, Debug, Default)]
struct RecentPeak {
    window: u64,
    present: u64,
    former: u64,
}

impl RecentPeak {
    /// Takes in a value, and returns whether it is over twice the peak.
    fn surges(&mut self, value: u64, now_ms: u64) -> bool {
        let window = now_ms / WINDOW_MS;
        if window != self.window {
            let former = if window == self.window + 1 { self.present } else { 0 };
            *self = Self { window, present: 0, former };
        }
        let surges = value > self.present.max(self.former).saturating_mul(2);
        self.present = self.present.max(value);
        surges
    }
}

/// What the recent cuts of a service have taken away.
#[derive(Clone, Debug, Default)]
pub struct CutGuard {
    /// Each loss has its directory.
    breaker: Breaker<(RelPath, EndedVersions)>,
    brake: Brake,
    displaced: VecDeque<EndedVersions>,
    lost_files: RecentPeak,
    displaced_percent: RecentPeak,
}

impl CutGuard {
    /// Counts a cut, and returns what its entry has to keep or pin.
    pub fn weigh(
        &mut self,
        service: ServiceKey,
        changes: &CutChanges,
        terms: GuardTerms,
        kept: &KeptCuts,
    ) -> Option<SnapshotChange> {
        let now_ms = terms.size.now_ms;
        let lost = self.count_deleted(changes, terms);
        let verdict = self.count_displaced(&changes.displaced, terms);
        let mass = self.breaker.mass(terms.deletions);
        let ended: Vec<_> = if let Some(newest) = mass {
            let losses = self.breaker.losses().filter(|(file, ..)| *file < newest);
            losses.map(|(.., (_, ended))| *ended).collect()
        } else if verdict == Verdict::Hold {
            let worst = self.brake.worst().map_or(terms.last, |(index, _)| index);
            self.displaced
                .iter()
                .filter(|it| (it.made..=it.last).contains(&worst))
                .copied()
                .collect()
        } else {
            let bytes = changes.displaced.iter().map(|it| it.bytes()).fold(0, u64::saturating_add);
            let percent = bytes / (terms.room.bytes / 100).max(1);
            let surges = [
                self.lost_files.surges(lost, now_ms),
                self.displaced_percent.surges(percent, now_ms),
            ];
            if !surges.contains(&true) {
                return None;
            }
            self.breaker.begin_series();
            return Some(SnapshotChange::ReserveCut);
        };
        *self = Self::default();
        let series = last_series(ended);
        Some(SnapshotChange::PinCut(MassChange {
            service,
            after: fullest_moment(&series, kept, terms.last),
            files: series.iter().map(|it| it.count).sum(),
            lacks_room: mass.is_none(),
        }))
    }

    /// The cut that was weighed after the entry `weighed` has taken effect at `index`. Other entries can lie between them.
    pub fn committed(&mut self, weighed: Index, index: Index) {
        let correct = |ended: &mut EndedVersions| {
            if ended.last == weighed {
                ended.last = index.previous();
            }
        };
        self.displaced.iter_mut().for_each(correct);
        for file in self.breaker.losses().map(|(file, ..)| file).collect::<Vec<_>>() {
            if let Some((_, ended)) = self.breaker.get_mut(file) {
                correct(ended);
            }
        }
    }

    /// Returns by how much the losses have grown. A new file makes up for a lost one of its directory.
    fn count_deleted(&mut self, changes: &CutChanges, terms: GuardTerms) -> u64 {
        let directory = |path: &RelPath| path.split().map(|(above, _)| above).unwrap_or_default();
        // This drops the losses that are too old.
        self.breaker.count(terms.size, []);
        let before = self.breaker.lost_count();
        let gone = changes
            .deleted
            .iter()
            .map(|it| (it.file, (directory(&it.path), terms.ended(it.made, 1))));
        self.breaker.count(terms.size, gone);
        let mut vacancies = BTreeMap::<_, Vec<_>>::new();
        for (file, _, (directory, _)) in self.breaker.losses() {
            vacancies.entry(directory.as_bytes()).or_default().push(file);
        }
        let replaced = changes
            .created
            .iter()
            .filter_map(|it| vacancies.get_mut(directory(it).as_bytes())?.pop());
        for file in replaced.collect::<Vec<_>>() {
            self.breaker.remove(file);
        }
        self.breaker.lost_count().saturating_sub(before)
    }

    fn count_displaced(&mut self, versions: &[DisplacedVersion], terms: GuardTerms) -> Verdict {
        let (mut verdict, mut counts) = (Verdict::Pass, BTreeMap::new());
        self.brake.expire(terms.size.now_ms);
        for version in versions {
            if self.brake.weigh(terms.overwrites, terms.room, *version) == Verdict::Hold {
                verdict = Verdict::Hold;
            }
            self.brake.count(terms.room, *version, terms.last, terms.size.now_ms);
            *counts.entry(version.made).or_default() += 1;
        }
        self.displaced.drain(..self.displaced.len().saturating_sub(DISPLACED_MAX));
        self.displaced.extend(counts.into_iter().map(|(made, count)| terms.ended(made, count)));
        verdict
    }
}

impl GuardTerms {
    fn ended(self, made: Index, count: u64) -> EndedVersions {
        EndedVersions { made, last: self.last, at_ms: self.size.now_ms, count }
    }
}

/// Leaves out up to a tenth of the versions, if a pause follows them.
fn last_series(mut all: Vec<EndedVersions>) -> Vec<EndedVersions> {
    all.sort_by_key(|it| it.at_ms);
    let (few, mut earlier, mut first) = (all.iter().map(|it| it.count).sum::<u64>() / 10, 0, 0);
    for (position, (one, next)) in (1..).zip(all.iter().zip(all.iter().skip(1))) {
        earlier += one.count;
        if earlier <= few && next.at_ms - one.at_ms >= SERIES_PAUSE_MS {
            first = position;
        }
    }
    all.split_off(first)
}

/// The newest of the kept moments that have the most of these versions; `None` if the present has as many.
fn fullest_moment(series: &[EndedVersions], kept: &KeptCuts, last: Index) -> Option<Index> {
    let count_at = |index: Index| -> u64 {
        series.iter().filter(|it| (it.made..=it.last).contains(&index)).map(|it| it.count).sum()
    };
    let (count, index) = kept.all().iter().map(|it| (count_at(it.index), it.index)).max()?;
    (count > count_at(last)).then_some(index)
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use proptest::prelude::*;

    use super::*;
    use crate::kept_cuts::tests::moment;

    /// A service with 400 files, and a history with room for 100. Each cut is the second entry after it was weighed.
    #[derive(Default)]
    struct Service {
        guard: CutGuard,
        kept: KeptCuts,
        last: u64,
    }

    impl Service {
        /// Returns the index that the cut pins.
        fn cut(&mut self, changes: &CutChanges) -> Option<u64> {
            self.last += 2;
            let (last, now_ms) = (Index::new(self.last), self.last * 1_000);
            let terms = GuardTerms {
                deletions: HoldRule::default(),
                overwrites: BrakeRule::default(),
                room: HistoryRoom { bytes: 100 * 4_096, versions: u64::MAX },
                size: FolderSize {
                    now_ms,
                    files: 400,
                    newest: FileId { index: last, ..FileId::ROOT },
                },
                last,
            };
            let change = self.guard.weigh(ServiceKey([0; 8]), changes, terms, &self.kept);
            self.guard.committed(last, Index::new(self.last + 2));
            if let SnapshotChange::PinCut(pin) = change? {
                return Some(pin.after.map_or(self.last + 1, Index::get));
            }
            self.kept.keep(moment(self.last + 1));
            None
        }
    }

    fn path(number: u32) -> RelPath {
        RelPath::new(format!("wal/{number}")).unwrap()
    }

    fn deleting(numbers: Range<u32>) -> CutChanges {
        let gone = |ordinal| GoneFile {
            file: FileId { ordinal, ..FileId::ROOT },
            path: path(ordinal),
            made: Index::ZERO,
        };
        CutChanges { deleted: numbers.map(gone).collect(), ..CutChanges::default() }
    }

    fn overwriting(numbers: Range<u32>) -> CutChanges {
        let displaced =
            numbers.map(|_| DisplacedVersion { made: Index::ZERO, size: 4_096 }).collect();
        CutChanges { displaced, ..CutChanges::default() }
    }

    proptest! {
        #[test]
        fn the_cut_before_a_series_is_pinned_at_any_pace(pace in 3..200_u32, deletes: bool) {
            let changes = if deletes { deleting } else { overwriting };
            let mut service = Service::default();
            prop_assert_eq!(service.cut(&changes(399..400)), None);
            service.last = 60;
            let pinned = (0..=100 / pace).find_map(|at| service.cut(&changes(at * pace..(at + 1) * pace)));
            prop_assert_eq!(pinned, Some(63));
        }
    }

    #[test]
    fn the_deletions_of_young_files_add_up() {
        let mut service = Service::default();
        service.cut(&CutChanges::default());
        service.last = 10;
        let pinned = [0..60, 60..120].map(|numbers| {
            let mut changes = deleting(numbers);
            changes.deleted.iter_mut().for_each(|it| it.file.index = Index::new(4));
            service.cut(&changes)
        });
        assert_eq!(pinned, [None, Some(13)]);
    }

    #[test]
    fn recycled_files_pin_nothing_and_keep_one_moment() {
        let mut service = Service::default();
        for first in (0..9_000).step_by(9) {
            let created = (first..first + 9).map(path).collect();
            assert_eq!(service.cut(&deleting(first..first + 9)), None);
            assert_eq!(service.cut(&CutChanges { created, ..CutChanges::default() }), None);
        }
        assert_eq!(service.kept.all().len(), 1);
    }
}
