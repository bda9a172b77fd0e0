//! The [cuts](crate::cuts) that the history keeps whole.
//!
//! Thinning file by file would leave each file at other moments. So the log names some moments, and each node keeps all
//! that a service had at as many of them as it has room for (`choice`). The moment before a mass deletion or overwrite
//! becomes a snapshot instead, which *pins* it until the admin decides (`guard`). The files that an update has
//! replaced do not count as deleted (`replacements`).

mod choice;
mod guard;
mod replacements;
#[cfg(test)]
mod update_tests;

use std::ops::Range;

use serde::{Deserialize, Serialize};

pub use self::choice::{CutContents, contents_to_keep, room_for_cuts};
pub use self::guard::{CutChanges, CutGuard, GoneFile, GuardTerms};
pub use self::replacements::{Arrival, ArrivalSource, FileContent};
use pickbox_raft_core::ids::Index;

use crate::breaker::WINDOW_MS;
use crate::content_id::ContentId;
use crate::interim::PERIOD_MS;
use crate::name::RelPath;
use crate::snapshots::{SnapshotName, SnapshotTime};

/// The most moments that are kept.
pub const KEPT_CUTS_MAX: usize = 96;
/// The most pinned cuts of one service, and of a folder.
const SERVICE_PINS_MAX: usize = 4;
const PINS_MAX: usize = 24;
/// The most moments that are reserved at a time.
const RESERVED_MAX: usize = 4;
/// The most bytes of all that in the agreed state, with the snapshots of the pins.
pub const KEPT_CUTS_BYTES_MAX: usize = 6 * 1024;

/// The moments, and the reasons for the pins. They are agreed state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptCuts {
    /// Ordered by index.
    moments: Vec<SnapshotTime>,
    /// Those after which a mass change may have begun.
    reserved: Vec<SnapshotTime>,
    pins: Vec<(SnapshotName, MassChange)>,
}

/// A change of a service that would be held without cuts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MassChange {
    /// The service.
    pub service: ServiceKey,
    /// The kept moment before it, unless it begins with the entry that reports it.
    pub after: Option<Index>,
    /// The number of its files up to that entry.
    pub files: u64,
    /// Whether their old versions exceed the history. Else too many were deleted.
    pub lacks_room: bool,
}

/// A hash of the directory of a service. Unlike the path, it has a fixed size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceKey([u8; 8]);

impl ServiceKey {
    /// That of a directory.
    #[must_use]
    pub fn of(directory: &RelPath) -> Self {
        Self(ContentId::of(directory.as_bytes()).0.first_chunk().copied().unwrap_or_default())
    }
}

/// A cut that awaits the admin's decision, for the status.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinnedCut {
    /// The id for `approve` and `reject`, which is the name of its snapshot.
    pub id: SnapshotName,
    /// The last entry that it includes.
    pub index: Index,
    /// When the change began, in milliseconds since 1970.
    pub since_ms: u64,
    /// See [`MassChange::files`].
    pub files: u64,
    /// See [`MassChange::lacks_room`].
    pub lacks_room: bool,
}

impl KeptCuts {
    /// The moments, the oldest first.
    #[must_use]
    pub fn all(&self) -> &[SnapshotTime] {
        &self.moments
    }

    fn positions(&self, range: Range<Index>) -> Range<usize> {
        let position = |index| self.moments.partition_point(|it| it.index < index);
        position(range.start)..position(range.end)
    }

    /// The first moment in a range of entries.
    #[must_use]
    pub fn first_in(&self, range: Range<Index>) -> Option<SnapshotTime> {
        self.moments.get(self.positions(range))?.first().copied()
    }

    /// Whether the moment before a cut at this time is to be kept. These are the periods of [`crate::interim`], so it costs
    /// no further copy of a busy file.
    #[must_use]
    pub fn is_due(&self, wall_ms: u64) -> bool {
        self.moments.last().is_none_or(|it| it.wall_ms / PERIOD_MS != wall_ms / PERIOD_MS)
    }

    pub(crate) fn keep(&mut self, now: SnapshotTime) {
        if self.moments.last().is_none_or(|last| last.index < now.index) {
            self.moments.push(now);
        }
        if self.moments.len() > KEPT_CUTS_MAX {
            let times: Vec<_> = self.moments.iter().map(|it| it.wall_ms).collect();
            self.moments.remove(least_missed(&times));
        }
    }

    pub(crate) fn reserve(&mut self, now: SnapshotTime) {
        self.reserved = self.reserved_at(now.wall_ms).chain([now]).take(RESERVED_MAX).collect();
        self.keep(now);
    }

    /// The moments that may still be pinned at this time. They do not count against the room of a history, since a mass
    /// change could push them out before it is recognised.
    pub fn reserved_at(&self, wall_ms: u64) -> impl Iterator<Item = SnapshotTime> {
        self.reserved.iter().copied().filter(move |it| it.wall_ms.abs_diff(wall_ms) <= WINDOW_MS)
    }

    /// Drops the moments from before a time.
    pub fn expire(&mut self, before_wall_ms: u64) {
        self.moments.retain(|it| it.wall_ms >= before_wall_ms);
    }

    pub(crate) fn pins_of(
        &self,
        service: ServiceKey,
    ) -> impl Iterator<Item = &(SnapshotName, MassChange)> {
        self.pins.iter().filter(move |(_, change)| change.service == service)
    }

    /// Adds a pin if there is room, and returns whether there is. An earlier one never makes way.
    pub(crate) fn pin(&mut self, name: &SnapshotName, change: MassChange) -> bool {
        let has_room =
            self.pins.len() < PINS_MAX && self.pins_of(change.service).count() < SERVICE_PINS_MAX;
        if has_room {
            self.pins.push((name.clone(), change));
            self.reserved.retain(|it| change.after.is_none_or(|after| it.index < after));
        }
        has_room
    }

    pub(crate) fn release(&mut self, name: &SnapshotName) {
        self.pins.retain(|(other, _)| other != name);
    }

    pub(crate) fn is_sound(&self, newest: Index) -> bool {
        self.moments.len() <= KEPT_CUTS_MAX
            && self.reserved.len() <= RESERVED_MAX
            && self.pins.len() <= PINS_MAX
            && self.moments.iter().map(|it| it.index).chain([newest]).is_sorted()
    }
}

/// The position of the time that leaves the smallest gap for its age. The oldest and then the newest go last.
fn least_missed(times_ms: &[u64]) -> usize {
    let now_ms = times_ms.last().copied().unwrap_or_default();
    let gaps = (1..).zip(times_ms.windows(3)).filter_map(|(position, times)| {
        let [before, own, after] = *times else { return None };
        let age_ms = now_ms.abs_diff(own).max(1);
        Some((after.abs_diff(before).saturating_mul(10_000) / age_ms, position))
    });
    gaps.min().map_or(0, |(_, position)| position)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snapshots::{SnapshotChange, SnapshotSet};

    /// The moment of an entry, with one entry a second.
    pub(super) fn moment(index: u64) -> SnapshotTime {
        let wall_ms = index.saturating_mul(1_000);
        SnapshotTime { index: Index::new(index), wall_ms, changed_ms: wall_ms }
    }

    fn pin(set: &SnapshotSet, service: &RelPath, after: Option<u64>, at: u64) -> SnapshotSet {
        let (service, after) = (ServiceKey::of(service), after.map(Index::new));
        let change = MassChange { service, after, files: u64::MAX, lacks_room: false };
        set.changed(&SnapshotChange::PinCut(change), moment(at)).unwrap()
    }

    #[test]
    fn a_month_of_cuts_leaves_gaps_of_at_most_a_fifth_of_their_age() {
        let (mut cuts, end) = (KeptCuts::default(), moment(30 * 86_400));
        for now in (0..end.index.get()).map(moment) {
            if cuts.is_due(now.wall_ms) {
                cuts.keep(now);
            }
        }
        assert_eq!((cuts.all().len(), cuts.all()[0]), (KEPT_CUTS_MAX, moment(0)));
        for pair in cuts.all().windows(2) {
            let allowed_ms = PERIOD_MS.max((end.wall_ms - pair[0].wall_ms) / 5);
            assert!(pair[1].wall_ms - pair[0].wall_ms <= allowed_ms, "{pair:?}");
        }
    }

    #[test]
    fn the_oldest_pins_stay_until_they_are_released() {
        let top = RelPath::root();
        let indices = |set: &SnapshotSet| -> Vec<_> {
            set.pinned_cuts(&top).iter().map(|it| it.index.get()).collect()
        };
        let set = SnapshotSet::default().changed(&SnapshotChange::KeepCuts, moment(1)).unwrap();
        let set = pin(&pin(&set, &top, None, 2), &top, Some(1), 3);
        let set = (4..9).fold(set, |set, at| pin(&set, &top, None, at));
        assert_eq!(indices(&set), [2, 1, 4, 5]);
        assert!(set.is_sound(Index::new(8)));
        let set =
            set.changed(&SnapshotChange::Delete("held.2".parse().unwrap()), moment(9)).unwrap();
        assert_eq!(indices(&pin(&set, &top, None, 10)), [1, 4, 5, 10]);
    }

    #[test]
    fn the_state_is_bounded() {
        let set = (u64::MAX - 200..u64::MAX).fold(SnapshotSet::default(), |set, at| {
            pin(&set, &RelPath::new(at.to_string()).unwrap(), Some(at - 1), at)
        });
        assert!(postcard::to_vec(&(&set, set.cuts())).unwrap().len() <= KEPT_CUTS_BYTES_MAX);
    }
}
