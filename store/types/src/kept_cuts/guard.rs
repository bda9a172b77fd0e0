//! Applies the [breaker](crate::breaker) and the [brake](crate::brake) to the cuts of one service.
//!
//! Pure. A mass change can span many cuts, and by the time it is one, the busy files of the first are gone. So the moment
//! before each cut that takes away much more than usual is reserved, and can be pinned later.
//!
//! An update can look like a mass deletion for a few cuts, while its new files wait elsewhere in the service. If that may
//! be so, the decision is put off until they have arrived or nothing happens any more.

use std::collections::{BTreeMap, VecDeque};

use pickbox_raft_core::ids::Index;

use super::replacements::{Arrival, ArrivalSource, CutRecord, Evidence, FileContent, RecentCuts};
use super::{KeptCuts, MassChange, ServiceKey};
use crate::brake::{Brake, BrakeRule, DisplacedVersion, HistoryRoom};
use crate::breaker::{Breaker, FolderSize, HoldRule, Verdict, WINDOW_MS};
use crate::name::RelPath;
use crate::record::FileId;
use crate::snapshots::SnapshotChange;

/// A few changes from before a pause of this length are no part of a mass change.
const SERIES_PAUSE_MS: u64 = 10_000;
/// The most groups of displaced versions that are remembered.
const DISPLACED_MAX: usize = 4_096;
/// A mass deletion that may be an update is pinned when its count has not changed for so long...
const SUCCESSORS_MS: u64 = 20_000;
/// ...and at the latest after this time.
const UNDECIDED_MS_MAX: u64 = 120_000;
/// The time between two looks at it.
const REVIEW_MS: u64 = 2_000;
/// For so long after an update, unusual deletions are checked for being its rest. That reads all recent cuts.
const CLEAN_UP_MS: u64 = 120_000;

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
    /// The written and the renamed ones.
    pub arrived: Vec<Arrival>,
    /// The directories that are deleted, renamed, or exchanged for others.
    pub left_directories: Vec<RelPath>,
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
    /// The peak at this time.
    fn at(&mut self, now_ms: u64) -> u64 {
        let window = now_ms / WINDOW_MS;
        if window != self.window {
            let former = if window == self.window + 1 { self.present } else { 0 };
            *self = Self { window, present: 0, former };
        }
        self.present.max(self.former)
    }

    /// Takes in a value, and returns whether it is over twice the peak.
    fn surges(&mut self, value: u64, now_ms: u64) -> bool {
        let surges = value > self.at(now_ms).saturating_mul(2);
        self.present = self.present.max(value);
        surges
    }
}

/// A mass deletion whose files may be about to be replaced.
#[derive(Clone, Copy, Debug)]
struct Undecided {
    /// When it became one.
    since_ms: u64,
    /// The breaker's time. It goes on by only a millisecond for each cut, so that none of the files is forgotten.
    breaker_ms: u64,
    /// The number of lost files, and since when it has been that.
    lost: u64,
    changed_ms: u64,
    /// When it is looked at again.
    review_ms: u64,
}

impl Undecided {
    fn is_overdue(self, now_ms: u64) -> bool {
        now_ms >= (self.changed_ms + SUCCESSORS_MS).min(self.since_ms + UNDECIDED_MS_MAX)
    }
}

/// What the recent cuts of a service have taken away.
#[derive(Clone, Debug, Default)]
pub struct CutGuard {
    /// Each loss has its directory.
    breaker: Breaker<(RelPath, EndedVersions)>,
    recent: RecentCuts,
    undecided: Option<Undecided>,
    /// When a mass deletion last proved to be an update.
    updated_ms: Option<u64>,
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
        // The update may have ended since the last review. These deletions would then pass for a part of it.
        if self.undecided.is_some() && !changes.deleted.is_empty() {
            self.mass_after_replacements(terms);
        }
        let was_undecided = self.undecided.is_some();
        let lost = self.count_deleted(changes, terms);
        let verdict = self.count_displaced(&changes.displaced, terms);
        if let Some(mass) = self.review(service, terms, kept) {
            return Some(SnapshotChange::PinCut(mass));
        }
        if verdict == Verdict::Hold {
            let worst = self.brake.worst().map_or(terms.last, |(index, _)| index);
            let displaced = self.displaced.iter().filter(|it| (it.made..=it.last).contains(&worst));
            let mass = mass_change(service, displaced.copied().collect(), kept, terms.last);
            *self = Self::default();
            return Some(SnapshotChange::PinCut(MassChange { lacks_room: true, ..mass }));
        }
        let bytes = changes.displaced.iter().map(|it| it.bytes()).fold(0, u64::saturating_add);
        let percent = bytes / (terms.room.bytes / 100).max(1);
        let lost = self.without_update(lost, &changes.deleted, now_ms);
        let reasons = [
            self.lost_files.surges(lost, now_ms),
            self.displaced_percent.surges(percent, now_ms),
            self.undecided.is_some() && !was_undecided,
        ];
        if !reasons.contains(&true) {
            return None;
        }
        self.breaker.begin_series();
        Some(SnapshotChange::ReserveCut)
    }

    /// When [`Self::review`] is due although no cut is weighed.
    #[must_use]
    pub fn review_ms(&self) -> Option<u64> {
        self.undecided.map(|it| it.review_ms)
    }

    /// Whether a decision has been put off for the longest time.
    #[must_use]
    pub fn is_out_of_time(&self, now_ms: u64) -> bool {
        self.undecided.is_some_and(|it| now_ms >= it.since_ms + UNDECIDED_MS_MAX)
    }

    /// Decides whether the deletions so far are a mass change that has to be pinned now.
    pub fn review(
        &mut self,
        service: ServiceKey,
        terms: GuardTerms,
        kept: &KeptCuts,
    ) -> Option<MassChange> {
        let now_ms = terms.size.now_ms;
        if self.review_ms().is_some_and(|due_ms| now_ms < due_ms) {
            return None;
        }
        let former = self.undecided.take();
        self.breaker.mass(terms.deletions)?;
        let newest = self.mass_after_replacements(terms)?;
        let lost = self.breaker.lost_count();
        let undecided = Undecided {
            since_ms: former.map_or(now_ms, |it| it.since_ms),
            breaker_ms: former.map_or(now_ms, |it| it.breaker_ms),
            lost,
            changed_ms: former.filter(|it| it.lost == lost).map_or(now_ms, |it| it.changed_ms),
            review_ms: now_ms + REVIEW_MS,
        };
        if !undecided.is_overdue(now_ms) && self.may_be_update(terms.deletions) {
            self.undecided = Some(undecided);
            return None;
        }
        let losses = self.breaker.losses().filter(|(file, ..)| *file < newest);
        let ended = losses.map(|(.., (_, ended))| *ended).collect();
        *self = Self::default();
        Some(mass_change(service, ended, kept, terms.last))
    }

    /// Returns what [`Breaker::mass`] says without the replaced files. If that is nothing, the mass was an update.
    fn mass_after_replacements(&mut self, terms: GuardTerms) -> Option<FileId> {
        self.forget_replaced();
        let newest = self.breaker.mass(terms.deletions);
        if newest.is_none() {
            self.undecided = None;
            self.updated_ms = Some(terms.size.now_ms);
            // An update does not make so many deletions usual.
            self.lost_files = RecentPeak::default();
        }
        newest
    }

    fn forget_replaced(&mut self) {
        for file in self.recent.replaced(Evidence::Proven) {
            self.breaker.remove(file);
        }
    }

    /// Of the `lost` files of a cut, the number that are not the rest of an update. That rest is too small to be a
    /// mass. If it counted as usual, the cut before a wipe that begins at the same pace would not be reserved.
    fn without_update(&mut self, lost: u64, deleted: &[GoneFile], now_ms: u64) -> u64 {
        let follows_update = self.updated_ms.is_some_and(|it| now_ms <= it + CLEAN_UP_MS);
        if follows_update && lost > self.lost_files.at(now_ms) {
            self.forget_replaced();
        }
        let still_lost = deleted.iter().filter(|it| self.breaker.get_mut(it.file).is_some());
        lost.min(still_lost.map(|_| 1).sum())
    }

    /// Whether the service has enough new files to bring the losses below the limit.
    fn may_be_update(&self, rule: HoldRule) -> bool {
        let mut at_best = self.breaker.clone();
        for file in self.recent.replaced(Evidence::Possible) {
            at_best.remove(file);
        }
        at_best.mass(rule).is_none()
    }

    /// The cut that was weighed after the entry `weighed` has taken effect at `index`. Other entries can lie between them.
    /// `content_at` gives what the log has at a path now.
    pub fn committed(
        &mut self,
        weighed: Index,
        index: Index,
        content_at: impl Fn(&RelPath) -> Option<FileContent>,
    ) {
        self.recent.complete(content_at);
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

    /// Returns by how many files this cut raises the losses.
    fn count_deleted(&mut self, changes: &CutChanges, terms: GuardTerms) -> u64 {
        if let Some(undecided) = &mut self.undecided {
            undecided.breaker_ms += 1;
        }
        let now_ms = self.undecided.map_or(terms.size.now_ms, |it| it.breaker_ms);
        let size = FolderSize { now_ms, ..terms.size };
        // This drops the losses that are too old.
        self.breaker.count(size, []);
        let before = self.breaker.lost_count();
        let gone = changes
            .deleted
            .iter()
            .map(|it| (it.file, (directory_of(&it.path), terms.ended(it.made, 1))));
        self.breaker.count(size, gone);
        // Once the deletions are too many, a new file proves nothing: the service may be starting from scratch.
        let offsets =
            if self.undecided.is_none() { self.offset(&changes.arrived) } else { BTreeMap::new() };
        self.recent.push(CutRecord {
            at_ms: now_ms,
            deleted: changes.deleted.iter().map(|it| (it.file, it.path.clone())).collect(),
            arrived: changes.arrived.clone(),
            left_directories: changes.left_directories.clone(),
            offsets,
        });
        self.breaker.lost_count().saturating_sub(before)
    }

    /// Lets each new file make up for a lost one of its directory. Returns those, by the positions of the new ones.
    fn offset(&mut self, arrived: &[Arrival]) -> BTreeMap<usize, FileId> {
        let mut vacancies = BTreeMap::<_, Vec<_>>::new();
        for (file, _, (directory, _)) in self.breaker.losses() {
            vacancies.entry(directory).or_default().push(file);
        }
        let is_new =
            |it: &Arrival| matches!(it.source, ArrivalSource::Written(_)) && !it.overwrites;
        let created = arrived.iter().enumerate().filter(|(_, it)| is_new(it));
        let offsets: BTreeMap<_, _> = created
            .filter_map(|(position, it)| {
                Some((position, vacancies.get_mut(&directory_of(&it.path))?.pop()?))
            })
            .collect();
        for file in offsets.values() {
            self.breaker.remove(*file);
        }
        offsets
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

fn directory_of(path: &RelPath) -> RelPath {
    path.split().map_or_default(|(above, _)| above)
}

/// The change that has taken these versions away, up to the entry `last`.
fn mass_change(
    service: ServiceKey,
    ended: Vec<EndedVersions>,
    kept: &KeptCuts,
    last: Index,
) -> MassChange {
    let series = last_series(ended);
    MassChange {
        service,
        after: fullest_moment(&series, kept, last),
        files: series.iter().map(|it| it.count).sum(),
        lacks_room: false,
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
            self.guard.committed(last, Index::new(self.last + 2), |_| None);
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
            let source = ArrivalSource::Written(FileContent { size: 1, id: None });
            let create = |path| Arrival { path, source: source.clone(), overwrites: false };
            let arrived = (first..first + 9).map(path).map(create).collect();
            assert_eq!(service.cut(&deleting(first..first + 9)), None);
            assert_eq!(service.cut(&CutChanges { arrived, ..CutChanges::default() }), None);
        }
        assert_eq!(service.kept.all().len(), 1);
    }
}
