//! The pending work of all rows, with indexes that follow every change of a record.
//!
//! A mass deletion can leave very many records, for days if it is held. With the indexes, each pass counts and lists
//! one kind of work without visiting the others.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use foldhash::HashMap;

use crate::engine::pending::work::{Group, Stage, Work};
use crate::placed::LocalId;

/// The capacity that the table keeps when it is empty. A mass deletion needs much more for a moment.
const KEPT_CAPACITY: usize = 16 * 1024;

/// The groups in which [`WorkTable::ids`] lists rows before the outbox. Reports show only the first rows, so those that
/// tell a reader most come first.
const BEFORE_QUEUE: [Group; 3] = [Group::AwaitsOperator, Group::Offered, Group::Blocked];
/// The groups that are listed after the outbox. `Held` must be the last, so that a row with any other work is also
/// listed when holds are left out.
const AFTER_QUEUE: [Group; 7] = [
    Group::InFlight,
    Group::Look,
    Group::Missing,
    Group::Quarantined,
    Group::Refused,
    Group::Weighing,
    Group::Held,
];

/// The records by row. They change only through [`Self::update`], which keeps the indexes in step.
#[derive(Debug, Default)]
pub(super) struct WorkTable {
    records: HashMap<LocalId, Work>,
    indexes: Indexes,
    /// Rows whose work ended in this pass. Their records stay until its end, so that work which starts again at once
    /// keeps its age and its count of repeats.
    idle: Vec<LocalId>,
    /// Rows whose record has changed, from which the lag of services is updated. `None` while nobody reads them.
    changed: Option<BTreeSet<LocalId>>,
    /// Rows that have entered or left a hold, or have changed in one. The summaries of the holds are updated from them.
    held_changes: BTreeSet<LocalId>,
    now_us: u64,
}

/// Everything here can be derived from the records.
#[derive(Debug, Default, PartialEq, Eq)]
struct Indexes {
    /// The members of each group, in the order of [`Group::ALL`].
    groups: [BTreeSet<LocalId>; Group::ALL.len()],
    /// The outbox, by place.
    queue: BTreeMap<u64, LocalId>,
    holds: BTreeMap<u32, BTreeSet<LocalId>>,
    /// The number of rows whose work goes on without a person's decision.
    active: usize,
}

/// The entries that one record has in the indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct IndexEntries {
    groups: [bool; Group::ALL.len()],
    place: Option<u64>,
    hold: Option<u32>,
    is_active: bool,
}

impl IndexEntries {
    fn of(work: &Work) -> Self {
        let (place, hold) = match work.stage {
            Stage::Queued(turn) => (Some(turn.place), None),
            Stage::Held(number) => (None, Some(number)),
            _ => (None, None),
        };
        let groups = Group::ALL.map(|group| work.is_in(group));
        Self { groups, place, hold, is_active: work.is_active() }
    }
}

impl Indexes {
    fn replace(&mut self, id: LocalId, before: IndexEntries, after: IndexEntries) {
        if before == after {
            return;
        }
        for (members, change) in self.groups.iter_mut().zip(before.groups.iter().zip(after.groups))
        {
            match change {
                (false, true) => drop(members.insert(id)),
                (true, false) => drop(members.remove(&id)),
                _ => {}
            }
        }
        if before.place != after.place {
            if let Some(place) = before.place {
                self.queue.remove(&place);
            }
            if let Some(place) = after.place {
                self.queue.insert(place, id);
            }
        }
        if before.hold != after.hold {
            // A hold ends with its last row.
            if let Some(number) = before.hold
                && let Some(rows) = self.holds.get_mut(&number)
                && rows.remove(&id)
                && rows.is_empty()
            {
                self.holds.remove(&number);
            }
            if let Some(number) = after.hold {
                self.holds.entry(number).or_default().insert(id);
            }
        }
        self.active = self.active + usize::from(after.is_active) - usize::from(before.is_active);
    }

    fn of(&self, group: Group) -> Option<&BTreeSet<LocalId>> {
        self.groups
            .iter()
            .zip(Group::ALL)
            .find_map(|(members, listed)| (listed == group).then_some(members))
    }
}

impl WorkTable {
    pub(super) fn set_time(&mut self, now_us: u64) {
        self.now_us = now_us;
    }

    pub(super) fn now_us(&self) -> u64 {
        self.now_us
    }

    pub(super) fn get(&self, id: LocalId) -> Option<&Work> {
        self.records.get(&id)
    }

    /// Changes the record of a row, which is created if there is none.
    pub(super) fn update(&mut self, id: LocalId, change: impl FnOnce(&mut Work)) {
        self.records.entry(id).or_insert_with(|| Work::new(self.now_us / 1_000));
        self.update_existing(id, change);
    }

    /// Changes the record of a row, if there is one.
    pub(super) fn update_existing<T>(
        &mut self,
        id: LocalId,
        change: impl FnOnce(&mut Work) -> T,
    ) -> Option<T> {
        let work = self.records.get_mut(&id)?;
        let before = IndexEntries::of(work);
        let was_excused = work.waits_for_others();
        let result = change(work);
        // The time spent waiting for a person or a program is no stall, so the age of the work starts anew. Otherwise a
        // row would be reported as stalled as soon as its hold is approved. It starts anew at each change during such a
        // wait, so the last one, which ends the wait, counts.
        if was_excused {
            work.since_ms = self.now_us / 1_000;
        }
        let after = IndexEntries::of(work);
        self.indexes.replace(id, before, after);
        // A row that leaves a hold counts too, or `status` would go on showing it there.
        if before.hold.is_some() || after.hold.is_some() {
            self.held_changes.insert(id);
        }
        // Several changes of one row usually follow each other. Other duplicates do no harm.
        if work.reason().is_none() && self.idle.last() != Some(&id) {
            self.idle.push(id);
        }
        self.note_changed(id);
        Some(result)
    }

    /// Begins or ends the list of changed rows. It begins with all rows that have work, and keeps those that were on
    /// it, whose work may have ended. The lag of a service learns of that end only from this list, and would go on
    /// counting them as unsent.
    pub(super) fn list_changes(&mut self, is_wanted: bool) {
        let listed = self.take_changed();
        self.changed = is_wanted.then(|| self.ids().chain(listed).collect());
    }

    pub(super) fn note_changed(&mut self, id: LocalId) {
        if let Some(changed) = &mut self.changed {
            changed.insert(id);
        }
    }

    pub(super) fn take_changed(&mut self) -> BTreeSet<LocalId> {
        self.changed.as_mut().map_or_default(std::mem::take)
    }

    pub(super) fn next_held_change(&mut self) -> Option<LocalId> {
        self.held_changes.pop_first()
    }

    pub(super) fn has_held_changes(&self) -> bool {
        !self.held_changes.is_empty()
    }

    /// Drops the records whose work ended in this pass, unless they have got new work since.
    pub(super) fn drop_idle(&mut self) {
        for id in std::mem::take(&mut self.idle) {
            if let Entry::Occupied(record) = self.records.entry(id)
                // Dropping a record with new work would lose that work, and the change would never be sent.
                && record.get().reason().is_none()
            {
                self.indexes.replace(
                    id,
                    IndexEntries::of(&record.remove()),
                    IndexEntries::default(),
                );
            }
        }
        if self.records.is_empty() {
            self.records.shrink_to(KEPT_CAPACITY);
        }
    }

    pub(super) fn members(&self, group: Group) -> impl Iterator<Item = LocalId> + '_ {
        self.indexes.of(group).into_iter().flatten().copied()
    }

    pub(super) fn members_after(
        &self,
        group: Group,
        after: LocalId,
    ) -> impl Iterator<Item = LocalId> + '_ {
        let members = self.indexes.of(group).into_iter();
        members.flat_map(move |members| members.range((Excluded(after), Unbounded))).copied()
    }

    pub(super) fn count(&self, group: Group) -> usize {
        self.indexes.of(group).map_or(0, BTreeSet::len)
    }

    pub(super) fn queue(&self) -> impl DoubleEndedIterator<Item = LocalId> + '_ {
        self.indexes.queue.values().copied()
    }

    pub(super) fn queue_len(&self) -> usize {
        self.indexes.queue.len()
    }

    pub(super) fn holds(&self) -> impl DoubleEndedIterator<Item = u32> + '_ {
        self.indexes.holds.keys().copied()
    }

    pub(super) fn held_in(&self, number: u32) -> impl Iterator<Item = LocalId> + '_ {
        self.indexes.holds.get(&number).into_iter().flatten().copied()
    }

    pub(super) fn held_count_in(&self, number: u32) -> usize {
        self.indexes.holds.get(&number).map_or(0, BTreeSet::len)
    }

    pub(super) fn active_count(&self) -> usize {
        self.indexes.active
    }

    /// All rows with work, each once: under the first group that has it, or with the outbox.
    pub(super) fn ids(&self) -> impl Iterator<Item = LocalId> + '_ {
        self.ids_outside_holds().chain(self.listed_in(Group::Held))
    }

    /// The rows of [`Self::ids`] without those that only wait in a hold. It does not visit those.
    pub(super) fn ids_outside_holds(&self) -> impl Iterator<Item = LocalId> + '_ {
        let before = BEFORE_QUEUE.into_iter().flat_map(|group| self.listed_in(group));
        let queued = self.queue().filter(|id| self.is_listed_under(*id, None));
        let after = AFTER_QUEUE.into_iter().filter(|group| *group != Group::Held);
        before.chain(queued).chain(after.flat_map(|group| self.listed_in(group)))
    }

    fn listed_in(&self, group: Group) -> impl Iterator<Item = LocalId> + '_ {
        self.members(group).filter(move |id| self.is_listed_under(*id, Some(group)))
    }

    fn is_listed_under(&self, id: LocalId, group: Option<Group>) -> bool {
        self.get(id).is_some_and(|work| listed_under(work) == group)
    }

    /// Checks that the indexes are those of the records, and that each row with work is listed once.
    #[cfg(any(test, feature = "simulated"))]
    pub(super) fn check(&self) -> Result<(), String> {
        let mut derived = Indexes::default();
        for (id, work) in &self.records {
            derived.replace(*id, IndexEntries::default(), IndexEntries::of(work));
        }
        if derived != self.indexes {
            return Err(format!("the indexes are {:?}, not {derived:?}", self.indexes));
        }
        let with_work = self.records.iter().filter(|(_, work)| work.reason().is_some());
        let mut expected: Vec<_> = with_work.map(|(id, _)| *id).collect();
        let mut listed: Vec<_> = self.ids().collect();
        expected.sort_unstable();
        listed.sort_unstable();
        if listed != expected {
            return Err(format!("{listed:?} are listed, but {expected:?} have work"));
        }
        Ok(())
    }
}

/// The group under which a row is listed; `None` for the outbox.
fn listed_under(work: &Work) -> Option<Group> {
    let first = |groups: &[Group]| groups.iter().copied().find(|group| work.is_in(*group));
    let is_queued = matches!(work.stage, Stage::Queued(_));
    first(&BEFORE_QUEUE).or_else(|| if is_queued { None } else { first(&AFTER_QUEUE) })
}
