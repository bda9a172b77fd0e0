//! Snapshots: names for moments of the past, which keep those moments from being removed.
//!
//! The set is agreed state. Taking a snapshot adds a name and copies nothing.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::kept_cuts::{KeptCuts, MassChange, PinnedCut, ServiceKey};
use crate::level::Level;
use crate::name::RelPath;

/// Most snapshots of a folder, including those that the schedule will take.
pub const SNAPSHOTS_MAX: usize = 1_000;
/// Longest name of a snapshot.
pub const SNAPSHOT_NAME_BYTES_MAX: usize = 64;

/// The name of a snapshot. It needs no quotes in a shell, and `@NAME` cannot be mistaken for an index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct SnapshotName(String);

impl TryFrom<String> for SnapshotName {
    type Error = &'static str;
    fn try_from(name: String) -> Result<Self, Self::Error> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-:+".contains(&byte);
        if !(1..=SNAPSHOT_NAME_BYTES_MAX).contains(&name.len()) {
            Err("the name of a snapshot must have 1 to 64 characters")
        } else if !name.bytes().all(is_allowed) || name.starts_with('-') {
            Err(
                "the name of a snapshot may contain only the letters A to Z and a to z, digits and . _ - : +, \
                 and must not begin with -",
            )
        } else if name.bytes().all(|byte| byte.is_ascii_digit()) {
            Err("the name of a snapshot must not be a number, because @NUMBER means an index")
        } else {
            Ok(Self(name))
        }
    }
}

impl FromStr for SnapshotName {
    type Err = &'static str;
    fn from_str(name: &str) -> Result<Self, Self::Err> {
        name.to_owned().try_into()
    }
}

impl fmt::Display for SnapshotName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Why a snapshot was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum SnapshotKind {
    /// A person or a script asked for it.
    Manual,
    /// The schedule takes one in each hour.
    Hourly,
    /// The schedule takes one on each day, counted in UTC.
    Daily,
    /// It pins the cut before a mass change of a service. From level 10 on.
    Held,
}

impl SnapshotKind {
    /// Those that count towards [`SNAPSHOTS_MAX`]. Pins have a limit of their own.
    const ALL: [Self; 3] = [Self::Manual, Self::Hourly, Self::Daily];

    /// The name of the scheduled snapshot for the hour or day of this time.
    fn name_at(self, wall_ms: u64) -> Option<SnapshotName> {
        let format = match self {
            Self::Manual | Self::Held => return None,
            Self::Hourly => "hourly-%Y-%m-%dT%HZ",
            Self::Daily => "daily-%Y-%m-%d",
        };
        let time = jiff::Timestamp::from_millisecond(i64::try_from(wall_ms).ok()?).ok()?;
        time.strftime(format).to_string().try_into().ok()
    }
}

impl fmt::Display for SnapshotKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Manual => "manual",
            Self::Hourly => "hourly",
            Self::Daily => "daily",
            Self::Held => "held",
        })
    }
}

/// One snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedSnapshot {
    /// Its name.
    pub name: SnapshotName,
    /// The last entry that it includes.
    pub index: Index,
    /// When it was taken, in milliseconds since 1970.
    pub wall_ms: u64,
    /// The time of the last change that it includes.
    pub changed_ms: u64,
    /// Why it was taken.
    pub kind: SnapshotKind,
    /// Whether each node is to keep its own copy of the files, besides those in its folder.
    pub is_copied: bool,
}

/// How many snapshots of each kind the cluster takes and keeps by itself. With zero it takes none, and deletes none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    /// The number of hourly snapshots.
    pub hourly: u16,
    /// The number of daily snapshots.
    pub daily: u16,
}

impl Schedule {
    fn count(self, kind: SnapshotKind) -> usize {
        usize::from(match kind {
            SnapshotKind::Manual | SnapshotKind::Held => 0,
            SnapshotKind::Hourly => self.hourly,
            SnapshotKind::Daily => self.daily,
        })
    }
}

/// A change of the snapshots.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SnapshotChange {
    /// Takes a snapshot.
    Create {
        /// Its name.
        name: SnapshotName,
        /// See [`NamedSnapshot::is_copied`].
        is_copied: bool,
    },
    /// Deletes a snapshot.
    Delete(SnapshotName),
    /// Changes the given numbers of the schedule, and takes the snapshots that are due then.
    Schedule {
        /// See [`Schedule::hourly`].
        hourly: Option<u16>,
        /// See [`Schedule::daily`].
        daily: Option<u16>,
    },
    /// Adds the present to the [kept cuts](crate::kept_cuts).
    KeepCuts,
    /// The same, for a pin that may follow. Only the writer of a service proposes this and the next.
    ReserveCut,
    /// The same, and pins the cut before a mass change.
    PinCut(MassChange),
}

impl SnapshotChange {
    /// Takes the snapshots that are due, and changes nothing else.
    pub const TAKE_DUE: Self = Self::Schedule { hourly: None, daily: None };

    /// The first level that has it.
    #[must_use]
    pub fn level(&self) -> Level {
        if matches!(self, Self::KeepCuts | Self::ReserveCut | Self::PinCut(_)) {
            Level::SERVICES
        } else {
            Level::RULES
        }
    }
}

/// Why the snapshots were not changed, or one was not found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotRefusal {
    /// There is no snapshot of this name.
    Unknown(SnapshotName),
    /// There is one already.
    Taken(SnapshotName),
    /// There would be more than [`SNAPSHOTS_MAX`].
    TooMany,
}

impl fmt::Display for SnapshotRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown(name) => {
                write!(f, "there is no snapshot named {name}: `pickbox snapshot list` shows all")
            }
            Self::Taken(name) => {
                write!(
                    f,
                    "a snapshot named {name} exists already: choose another name, or delete it first"
                )
            }
            Self::TooMany => write!(
                f,
                "a folder can have at most {SNAPSHOTS_MAX} snapshots, including the scheduled ones: delete some, \
                 or schedule fewer"
            ),
        }
    }
}

/// The moment of a new snapshot, or of a kept cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotTime {
    /// See [`NamedSnapshot::index`].
    pub index: Index,
    /// See [`NamedSnapshot::wall_ms`].
    pub wall_ms: u64,
    /// See [`NamedSnapshot::changed_ms`].
    pub changed_ms: u64,
}

/// All snapshots of a folder, and their schedule.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotSet {
    /// Ordered by index.
    snapshots: Vec<NamedSnapshot>,
    schedule: Schedule,
    /// They are stored apart, so that former levels keep their bytes.
    #[serde(skip)]
    cuts: KeptCuts,
}

impl SnapshotSet {
    /// The snapshots, the oldest first.
    #[must_use]
    pub fn all(&self) -> &[NamedSnapshot] {
        &self.snapshots
    }

    /// The index of the newest snapshot that was made with `--copy`.
    #[must_use]
    pub fn newest_copied(&self) -> Option<Index> {
        self.snapshots.iter().rfind(|snapshot| snapshot.is_copied).map(|snapshot| snapshot.index)
    }

    /// The schedule.
    #[must_use]
    pub fn schedule(&self) -> Schedule {
        self.schedule
    }

    /// The kept cuts. Their trees stay known like those of snapshots.
    #[must_use]
    pub fn cuts(&self) -> &KeptCuts {
        &self.cuts
    }

    /// The same, to load or expire them.
    pub fn cuts_mut(&mut self) -> &mut KeptCuts {
        &mut self.cuts
    }

    /// Whether a snapshot or a kept cut is in this range.
    #[must_use]
    pub fn has_tree_in(&self, range: Range<Index>) -> bool {
        self.has_one_in(range.clone()) || self.cuts.first_in(range).is_some()
    }

    /// The oldest snapshot or kept cut that a later set lacks.
    #[must_use]
    pub fn first_dropped(&self, later: &Self) -> Option<Index> {
        let named = self.snapshots.iter().find(|old| later.named(&old.name).is_none());
        let cut = self.cuts.all().iter().find(|old| !later.cuts.all().contains(old));
        named.map(|it| it.index).into_iter().chain(cut.map(|it| it.index)).min()
    }

    /// The pinned cuts of the service that has this directory.
    #[must_use]
    pub fn pinned_cuts(&self, directory: &RelPath) -> Vec<PinnedCut> {
        let pinned = self.cuts.pins_of(ServiceKey::of(directory)).filter_map(|(name, change)| {
            let NamedSnapshot { index, wall_ms, .. } = *self.named(name)?;
            let MassChange { files, lacks_room, .. } = *change;
            Some(PinnedCut { id: name.clone(), index, since_ms: wall_ms, files, lacks_room })
        });
        pinned.collect()
    }

    /// The snapshot with this name.
    #[must_use]
    pub fn named(&self, name: &SnapshotName) -> Option<&NamedSnapshot> {
        self.snapshots.iter().find(|snapshot| snapshot.name == *name)
    }

    /// The set without the snapshots that `is_left_out` selects.
    #[must_use]
    pub fn without(&self, is_left_out: impl Fn(&NamedSnapshot) -> bool) -> Self {
        let snapshots = self.snapshots.iter().filter(|it| !is_left_out(it)).cloned().collect();
        Self { snapshots, schedule: self.schedule, cuts: self.cuts.clone() }
    }

    /// The snapshots whose index is in this range.
    #[must_use]
    pub fn within(&self, range: Range<Index>) -> &[NamedSnapshot] {
        let position = |index| self.snapshots.partition_point(|snapshot| snapshot.index < index);
        self.snapshots.get(position(range.start)..position(range.end)).unwrap_or_default()
    }

    /// Whether the index of any snapshot is in this range.
    #[must_use]
    pub fn has_one_in(&self, range: Range<Index>) -> bool {
        !self.within(range).is_empty()
    }

    /// Whether the schedule has a snapshot to take at this time.
    #[must_use]
    pub fn is_due(&self, wall_ms: u64) -> bool {
        SnapshotKind::ALL.into_iter().any(|kind| self.due_name(kind, wall_ms).is_some())
    }

    fn due_name(&self, kind: SnapshotKind, wall_ms: u64) -> Option<SnapshotName> {
        let is_scheduled = self.schedule.count(kind) > 0;
        kind.name_at(wall_ms).filter(|name| is_scheduled && self.named(name).is_none())
    }

    /// The set after a change.
    ///
    /// # Errors
    /// When the change is not possible.
    pub fn changed(
        &self,
        change: &SnapshotChange,
        now: SnapshotTime,
    ) -> Result<Self, SnapshotRefusal> {
        let mut set = self.clone();
        match change {
            SnapshotChange::Create { name, .. } if self.named(name).is_some() => {
                return Err(SnapshotRefusal::Taken(name.clone()));
            }
            SnapshotChange::Create { name, is_copied } => {
                set.add(name.clone(), SnapshotKind::Manual, *is_copied, now);
            }
            SnapshotChange::Delete(name) => {
                self.named(name).ok_or_else(|| SnapshotRefusal::Unknown(name.clone()))?;
                set.snapshots.retain(|snapshot| snapshot.name != *name);
                set.cuts.release(name);
            }
            SnapshotChange::KeepCuts => set.cuts.keep(now),
            SnapshotChange::ReserveCut => set.cuts.reserve(now),
            SnapshotChange::PinCut(change) => set.pin_cut(*change, now),
            SnapshotChange::Schedule { hourly, daily } => {
                set.schedule.hourly = hourly.unwrap_or(self.schedule.hourly);
                set.schedule.daily = daily.unwrap_or(self.schedule.daily);
                for kind in SnapshotKind::ALL {
                    set.rotate(kind, now);
                }
            }
        }
        if set.fits() { Ok(set) } else { Err(SnapshotRefusal::TooMany) }
    }

    fn add(&mut self, name: SnapshotName, kind: SnapshotKind, is_copied: bool, now: SnapshotTime) {
        let SnapshotTime { index, wall_ms, changed_ms } = now;
        self.snapshots.push(NamedSnapshot { name, index, wall_ms, changed_ms, kind, is_copied });
    }

    fn pin_cut(&mut self, change: MassChange, now: SnapshotTime) {
        // One entry can have the cuts of several services.
        let mut names = (now.index.get()..=u64::MAX).map(|it| SnapshotName(format!("held.{it}")));
        if let Some(name) = names.find(|it| self.named(it).is_none())
            && self.cuts.pin(&name, change)
        {
            let earlier = self.cuts.all().iter().find(|it| Some(it.index) == change.after).copied();
            self.add(name, SnapshotKind::Held, false, earlier.unwrap_or(now));
            self.snapshots.sort_by_key(|it| it.index);
        }
        self.cuts.keep(now);
    }

    /// Takes the snapshot of a kind if it is due, and deletes the oldest beyond the scheduled number.
    fn rotate(&mut self, kind: SnapshotKind, now: SnapshotTime) {
        let kept = self.schedule.count(kind);
        if kept == 0 {
            return;
        }
        if let Some(name) = self.due_name(kind, now.wall_ms) {
            self.add(name, kind, false, now);
        }
        let mut excess = self.count(kind).saturating_sub(kept);
        self.snapshots.retain(|snapshot| {
            let goes = snapshot.kind == kind && excess > 0;
            excess -= usize::from(goes);
            !goes
        });
    }

    fn count(&self, kind: SnapshotKind) -> usize {
        self.snapshots.iter().filter(|snapshot| snapshot.kind == kind).count()
    }

    /// The scheduled snapshots count from the start, so that the schedule never fails.
    fn fits(&self) -> bool {
        let needed = SnapshotKind::ALL.map(|kind| self.count(kind).max(self.schedule.count(kind)));
        needed.iter().sum::<usize>() <= SNAPSHOTS_MAX
    }

    /// Whether a log up to this index can have produced the set.
    #[must_use]
    pub fn is_sound(&self, newest: Index) -> bool {
        self.fits()
            && self.cuts.is_sound(newest)
            && self.snapshots.is_sorted_by_key(|snapshot| snapshot.index)
            && self.snapshots.last().is_none_or(|last| last.index <= newest)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const HOUR_MS: u64 = 60 * 60 * 1_000;

    fn at(index: u64, wall_ms: u64) -> SnapshotTime {
        SnapshotTime { index: Index::new(index), wall_ms, changed_ms: 0 }
    }

    fn create(name: &str) -> SnapshotChange {
        SnapshotChange::Create { name: name.parse().unwrap(), is_copied: false }
    }

    fn names(set: &SnapshotSet) -> Vec<String> {
        set.all().iter().map(|snapshot| snapshot.name.to_string()).collect()
    }

    #[test]
    fn a_name_is_no_index_no_flag_and_needs_no_quotes() {
        for name in ["before-upgrade", "v1.2.3", "2026-12-27T10:00+01:00", "1a"] {
            assert!(name.parse::<SnapshotName>().is_ok(), "{name}");
        }
        for name in ["", "12", "-x", "a b", "a/b", "$x", "é", &"x".repeat(65)] {
            assert!(name.parse::<SnapshotName>().is_err(), "{name}");
        }
    }

    #[test]
    fn the_schedule_rotates_its_own_snapshots_only() {
        let mut set = SnapshotSet::default().changed(&create("mine"), at(1, 0)).unwrap();
        let schedule = SnapshotChange::Schedule { hourly: Some(2), daily: Some(1) };
        set = set.changed(&schedule, at(2, 0)).unwrap();
        for hour in 1..=25 {
            assert!(set.is_due(hour * HOUR_MS) && !set.is_due(hour * HOUR_MS - 1));
            set = set.changed(&SnapshotChange::TAKE_DUE, at(2 + hour, hour * HOUR_MS)).unwrap();
        }
        let expected =
            ["mine", "hourly-1970-01-02T00Z", "daily-1970-01-02", "hourly-1970-01-02T01Z"];
        assert_eq!(names(&set), expected);
        let stop = SnapshotChange::Schedule { hourly: Some(0), daily: Some(0) };
        assert_eq!(names(&set.changed(&stop, at(99, 99 * HOUR_MS)).unwrap()), expected);
    }

    #[test]
    fn room_is_reserved_for_the_schedule() {
        let hourly = Some(u16::try_from(SNAPSHOTS_MAX - 1).unwrap());
        let schedule = SnapshotChange::Schedule { hourly, daily: None };
        let set = SnapshotSet::default().changed(&schedule, at(1, 0)).unwrap();
        let set = set.changed(&create("a"), at(2, 0)).unwrap();
        assert_eq!(set.changed(&create("b"), at(3, 0)), Err(SnapshotRefusal::TooMany));
        assert!(matches!(set.changed(&create("a"), at(3, 0)), Err(SnapshotRefusal::Taken(_))));
    }

    proptest! {
        #[test]
        fn a_range_has_exactly_the_snapshots_inside_it(
            indices in prop::collection::btree_set(0..30_u64, 0..8),
            (start, end) in (0..32_u64, 0..32_u64),
        ) {
            let set = indices.iter().fold(SnapshotSet::default(), |set, index| {
                set.changed(&create(&format!("s{index}")), at(*index, 0)).unwrap()
            });
            let inside = indices.iter().filter(|index| (start..end).contains(index)).count();
            prop_assert_eq!(set.within(Index::new(start)..Index::new(end)).len(), inside);
        }
    }
}
