//! The one owner of the work that is pending for rows of this disk.
//!
//! Each row with pending work has one record ([`work::Work`]). Only the named transitions here change it, and
//! [`Pending::reason`] derives the one reason why the row waits.
//!
//! ```text
//!            check_deletion            pass_deletions             send            land
//!   Idle ──────────────────▶ Weighing ───────────────▶ Queued ─────────▶ InFlight ─────▶ Idle
//!     │                         │ hold                 ▲    │ block
//!     │                         ▼                      │    ▼
//!     │                       Held                     │  Queued, with a Blocker
//!     ├──────────────────────── queue ─────────────────┘
//!     ├── refuse ──▶ Refused
//!     └── await_operator ──▶ AwaitsOperator
//! ```
//!
//! In any stage a row can also wait for a look of the watcher, be missing from its place, be on offer to other nodes,
//! or be in quarantine.
//!
//! The *outbox* is the queue of rows with a change to send. A *draft* is an attempt to build the next proposal from it.
//! A proposal is *in flight* until it *lands*: its outcome is known, or never will be.
//!
//! # The reasons of a row
//!
//! A row with pending work has exactly one reason ([`Wait`]), and so has a file of the log that is not in the folder
//! yet (`WaitReason`).
//!
//! | reason of a row | meaning | decided in |
//! |---|---|---|
//! | `Look` | the watcher has to read it again; it may be open, unreadable or changing, or need the name of an account | `outbound/read_again.rs` |
//! | `Missing` | it left its place and may turn up elsewhere | `deletions/vanish.rs` |
//! | `Weighing`, `Held` | its deletion awaits the mass-deletion check; its deletion or overwrite awaits a person | `deletions/weigh.rs`, `deletions/overwrites.rs` |
//! | `Offered` | it is over 32 KiB and not on a majority yet | `outbound/offers.rs` |
//! | `Queued` | it is in the outbox; a [`Blocker`] says why the last draft could not take it | `outbound/outbox.rs` |
//! | `InFlight` | it is proposed and not committed | `outbound/outbox.rs` |
//! | `Refused`, `AwaitsOperator` | the log cannot take it; it was there before the node joined | `inbound/outcomes.rs`, `lifecycle/existing_files.rs` |
//! | `Quarantined` | it is outside the folder: a former version that may still be written to, or a file whose name is taken | `inbound/quarantine.rs` |
//!
//! Before that, the watcher keeps a file back while a program has it open or its name is that of a temporary file
//! (`watch/src/dirty.rs`).
//!
//! # Explanations
//!
//! [`explanation`] turns a reason into an `Explanation`: a message, either the time of the next step or an action for a
//! person, and how `flush` and the verdict of `status` treat it. If a halt stops the next step, the halt is the reason
//! (`gates.rs`). `status`, `why`, `flush`, `wait` and the stall reports read only that (`clients/explain.rs`), so they
//! cannot disagree, and a new reason needs no change in any of them.
//!
//! # Repeats
//!
//! A step that repeats 16 times without progress rests for 10 s at a time and raises an alarm ([`repeats`]).
//!
//! # Files
//!
//! - `work.rs`: the record of one row, and which of its reasons comes first.
//! - `table.rs`: all records, with their indexes.
//! - `reason.rs`: the reasons.
//! - `explanation.rs`: what each reason means for people, `flush` and the verdict.
//! - `prerequisites.rs`: the deletions that the change of a directory waits for.
//! - `repeats.rs`: slows down a step that has no effect.

pub(super) mod explanation;
pub(super) mod prerequisites;
pub(super) mod reason;
pub(super) mod repeats;
mod table;
#[cfg(test)]
mod tests;
mod work;

use std::collections::{BTreeMap, BTreeSet};

use crate::contents::Ticket;
use crate::engine::pending::prerequisites::Prerequisites;
use crate::engine::pending::reason::{Blocker, Quarantined, Wait};
use crate::engine::pending::table::WorkTable;
use crate::engine::pending::work::{Clearance, Group, OutboxSlot, Stage, Work};
pub(super) use crate::engine::pending::work::{Holders, Look, RowOffer};
use pickbox_types::stat::Stat;

use crate::placed::LocalId;

/// Whether a committed change of a row brought the log closer to the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Headway {
    Made,
    /// The same change has to be proposed once more.
    None,
}

/// All pending work for rows.
#[derive(Debug, Default)]
pub(super) struct Pending {
    table: WorkTable,
    /// The rows of the offers of large files, by the ticket under which the content worker reports on each.
    tickets: BTreeMap<Ticket, LocalId>,
    /// The place in the outbox of the next row.
    next_turn: u64,
    /// The places of the rows that changed again while they were in flight.
    reserved: BTreeMap<LocalId, OutboxSlot>,
}

// Time.
impl Pending {
    /// Sets the current time, in microseconds of this run.
    pub(super) fn set_time(&mut self, now_us: u64) {
        self.table.set_time(now_us);
    }

    /// Drops the records of rows without work. Until the end of a pass they keep their age, so work that ends and
    /// starts again at once still counts as old.
    pub(super) fn end_pass(&mut self) {
        self.table.drop_idle();
    }

    /// Whether work waits that a tick brings forward, apart from the outbox.
    ///
    /// Each of these ends by time: a look is asked for again, a missing file counts as deleted, a series of deletions
    /// ends, and the quarantine is swept. Without a tick, an idle engine would leave them waiting for ever.
    pub(super) fn waits_for_time(&self) -> bool {
        let timed = [Group::Look, Group::Missing, Group::Weighing, Group::Quarantined];
        timed.into_iter().any(|group| self.table.count(group) > 0)
    }

    /// Whether a later draft may take a row of the outbox even if no event arrives. A *parked* row waits for a transfer
    /// or a person, so a timer would wake the engine in vain.
    pub(super) fn wants_draft(&self) -> bool {
        self.table.queue_len() > self.table.count(Group::Parked)
    }
}

// The rows whose work has changed, for the lag of services.
impl Pending {
    /// Begins or ends the list of rows whose work has changed. It begins with all rows that have work.
    pub(super) fn list_changes(&mut self, is_wanted: bool) {
        self.table.list_changes(is_wanted);
    }

    /// Takes the rows whose work has changed since the last call.
    pub(super) fn take_changed(&mut self) -> BTreeSet<LocalId> {
        self.table.take_changed()
    }

    /// Puts a row back on the list of those whose work has changed.
    pub(super) fn list_again(&mut self, id: LocalId) {
        self.table.note_changed(id);
    }
}

// What the reports read.
impl Pending {
    /// The reason why a row waits; `None` if no work is pending for it.
    pub(super) fn reason(&self, id: LocalId) -> Option<Wait> {
        match self.table.get(id)?.reason()? {
            // The hold was decided after the last draft. With the outdated blocker, the reports would ask a person
            // about a hold that is gone, and a flush would not wait for the row. While another hold is open, the
            // blocker stays until the next draft.
            Wait::Queued(Some(Blocker::HeldDeletion)) if self.held_count() == 0 => {
                Some(Wait::Queued(None))
            }
            reason => Some(reason),
        }
    }

    /// All rows with pending work, each once. Those that tell a reader most come first.
    pub(super) fn ids(&self) -> impl Iterator<Item = LocalId> + '_ {
        self.table.ids()
    }

    /// The rows of [`Self::ids`] without those that only wait in a hold, of which there can be very many for days.
    pub(super) fn ids_outside_holds(&self) -> impl Iterator<Item = LocalId> + '_ {
        self.table.ids_outside_holds()
    }

    /// The number of rows whose work goes on without a person's decision.
    pub(super) fn active_count(&self) -> usize {
        self.table.active_count()
    }

    /// When the work for a row began, or last made progress, in milliseconds of this run.
    pub(super) fn since_ms(&self, id: LocalId) -> Option<u64> {
        self.table.get(id).map(|work| work.since_ms)
    }

    /// Whether the disk may have something at this row that the log lacks. Quarantine alone does not count: such a row
    /// is outside the folder, and the sweep finds out whether it has an edit.
    pub(super) fn is_unsettled(&self, id: LocalId) -> bool {
        self.reason(id).is_some_and(|reason| !matches!(reason, Wait::Quarantined(_)))
    }

    /// Whether a change of a row is in the outbox or in flight.
    pub(super) fn is_ahead(&self, id: LocalId) -> bool {
        matches!(self.stage(id), Stage::Queued(_) | Stage::InFlight)
    }

    /// Names a broken invariant of the records, if there is one.
    #[cfg(any(test, feature = "simulated"))]
    pub(super) fn check(&self) -> Result<(), String> {
        self.table.check()?;
        let of_offers = self.offered().filter_map(|id| Some((self.offer(id)?.ticket, id)));
        if of_offers.collect::<BTreeMap<_, _>>() != self.tickets {
            return Err(format!("the tickets {:?} are not those of the offers", self.tickets));
        }
        Ok(())
    }

    fn stage(&self, id: LocalId) -> Stage {
        self.table.get(id).map_or(Stage::Idle, |work| work.stage)
    }

    /// Moves a row to another stage. Only [`Self::land`] ends a flight, since the log may commit the change.
    ///
    /// Otherwise a withdrawn row would count as settled, and a flush would pass it while its change is undecided.
    fn enter(&mut self, id: LocalId, stage: Stage) {
        self.table.update(id, |work| {
            if work.stage != Stage::InFlight {
                work.stage = stage;
            }
        });
    }

    /// Makes a row idle if it is in one of the stages that are meant.
    fn leave(&mut self, id: LocalId, is_meant: impl FnOnce(Stage) -> bool) {
        if is_meant(self.stage(id)) {
            self.enter(id, Stage::Idle);
        }
    }
}

// Comparing a row, and the end of a row.
impl Pending {
    /// A row is compared with the log: its look is answered, and an earlier verdict no longer holds. The file may have
    /// changed, so a refusal or a wait for the operator must not keep it back.
    pub(super) fn compare(&mut self, id: LocalId) {
        self.end_look(id);
        self.leave(id, |stage| matches!(stage, Stage::Refused | Stage::AwaitsOperator));
    }

    /// The log cannot take a row as it is. It is tried again when it is next compared.
    pub(super) fn refuse(&mut self, id: LocalId) {
        self.enter(id, Stage::Refused);
    }

    pub(super) fn is_refused(&self, id: LocalId) -> bool {
        self.stage(id) == Stage::Refused
    }

    /// A file was in the folder before the node joined, and an operator has to decide about it.
    pub(super) fn await_operator(&mut self, id: LocalId) {
        self.enter(id, Stage::AwaitsOperator);
    }

    pub(super) fn awaiting_operator_count(&self) -> usize {
        self.table.count(Group::AwaitsOperator)
    }

    /// Nothing is to be proposed for a row any more. Its offer is ended separately, because the worker must be told.
    pub(super) fn withdraw(&mut self, id: LocalId) {
        self.end_look(id);
        self.forget_deletion(id);
        self.leave(id, |stage| stage != Stage::Idle);
    }

    /// A row no longer exists.
    pub(super) fn forget(&mut self, id: LocalId) {
        self.withdraw(id);
        self.end_missing(id);
        self.release(id);
    }
}

// The outbox and the proposal in flight.
impl Pending {
    /// Puts a row at the end of the outbox. A row that is in the outbox keeps its place. A row in flight stays so, and
    /// is compared again when it lands.
    pub(super) fn queue(&mut self, id: LocalId) {
        if !self.is_ahead(id) {
            let turn = self.new_slot();
            self.table.update(id, |work| {
                // The deletions that a directory waited for belong to its former change. This one needs a new search.
                work.stage = Stage::Queued(turn);
                work.prerequisites = None;
            });
        }
    }

    /// Takes a row out of the outbox.
    pub(super) fn unqueue(&mut self, id: LocalId) {
        self.leave(id, |stage| matches!(stage, Stage::Queued(_)));
    }

    /// A draft could not take a row. It goes to the end of the outbox, so that the other rows get their turn.
    pub(super) fn block(&mut self, id: LocalId, blocker: Blocker) {
        if let Stage::Queued(turn) = self.stage(id) {
            let turn = OutboxSlot { place: self.new_turn(), blocker: Some(blocker), ..turn };
            self.enter(id, Stage::Queued(turn));
        }
    }

    fn new_slot(&mut self) -> OutboxSlot {
        OutboxSlot { place: self.new_turn(), since_us: self.table.now_us(), blocker: None }
    }

    pub(super) fn place_in_outbox(&self, id: LocalId) -> Option<OutboxSlot> {
        let Stage::Queued(turn) = self.stage(id) else { return None };
        Some(turn)
    }

    /// Gives a row that was queued again the place that it had before.
    ///
    /// Comparing a row again is no new change, and must not let later ones overtake it. A row that has left the outbox
    /// is not put back.
    pub(super) fn return_to_place(&mut self, id: LocalId, former: Option<OutboxSlot>) {
        if let (Stage::Queued(turn), Some(former)) = (self.stage(id), former) {
            self.enter(id, Stage::Queued(OutboxSlot { blocker: turn.blocker, ..former }));
        }
    }

    /// Moves a queued row to the end of the outbox, because its file has changed again and changes leave in order. A
    /// row in flight is queued only when it has landed, so its place is reserved now, before the changes that come
    /// meanwhile.
    pub(super) fn changed_again(&mut self, id: LocalId) {
        let slot = self.new_slot();
        if self.is_in_flight(id) {
            self.reserved.insert(id, slot);
        } else {
            self.return_to_place(id, Some(slot));
        }
    }

    /// Gives their reserved places to the rows that changed in flight, once they have landed and were compared again.
    pub(super) fn take_reserved_places(&mut self) {
        for (id, slot) in std::mem::take(&mut self.reserved) {
            self.return_to_place(id, Some(slot));
        }
    }

    /// A draft passed over a row, which keeps its place. That is for a row behind a large file: at the end of the
    /// outbox, it would leave after changes that were saved later.
    pub(super) fn note_blocker(&mut self, id: LocalId, blocker: Blocker) {
        if let Stage::Queued(turn) = self.stage(id)
            // This only saves an update that changes nothing.
            && turn.blocker != Some(blocker)
        {
            self.enter(id, Stage::Queued(OutboxSlot { blocker: Some(blocker), ..turn }));
        }
    }

    /// A row is part of a proposal. Returns when it entered the outbox, in microseconds of this run.
    pub(super) fn send(&mut self, id: LocalId) -> Option<u64> {
        let since_us = self.queued_us(id);
        // A place that was reserved in an earlier flight is for the change that leaves now. A later change must not get
        // it, and overtake others.
        self.reserved.remove(&id);
        self.table.update(id, |work| {
            work.stage = Stage::InFlight;
            work.prerequisites = None;
            // A draft takes a directory only after the deletions that it waited for, so a failed proposal need not wait
            // for them again.
            work.is_exposed = false;
        });
        since_us
    }

    /// The outcome of a row's proposal is known, or never will be. The caller compares the row again.
    pub(super) fn land(&mut self, id: LocalId) {
        if self.is_in_flight(id) {
            self.table.update(id, |work| work.stage = Stage::Idle);
        }
    }

    /// A change of a row was committed, and the row was compared again. Without headway it counts as a repeat, so that
    /// an endless loop of commits is slowed down.
    pub(super) fn committed(&mut self, id: LocalId, headway: Headway) {
        let now_ms = self.table.now_us() / 1_000;
        self.table.update_existing(id, |work| match headway {
            Headway::Made => work.restart(now_ms),
            Headway::None => work.repeats.count(now_ms),
        });
    }

    /// The time until which a row must not be proposed, because its change repeats without progress.
    pub(super) fn rests_until_ms(&self, id: LocalId) -> Option<u64> {
        self.table.get(id)?.repeats.rests_until_ms(self.table.now_us() / 1_000)
    }

    pub(super) fn is_queued(&self, id: LocalId) -> bool {
        matches!(self.stage(id), Stage::Queued(_))
    }

    pub(super) fn is_in_flight(&self, id: LocalId) -> bool {
        self.stage(id) == Stage::InFlight
    }

    /// When a row entered the outbox, in milliseconds of this run.
    pub(super) fn queued_ms(&self, id: LocalId) -> Option<u64> {
        self.queued_us(id).map(|since_us| since_us / 1_000)
    }

    /// The rows of the outbox, in order.
    pub(super) fn queued(&self) -> impl DoubleEndedIterator<Item = LocalId> + '_ {
        self.table.queue()
    }

    /// Sorts some rows of the outbox into its order.
    pub(super) fn sort_as_queued(&self, rows: &mut [LocalId]) {
        rows.sort_by_cached_key(|id| self.place_in_outbox(*id).map(|slot| slot.place));
    }

    pub(super) fn queued_count(&self) -> usize {
        self.table.queue_len()
    }

    #[cfg(any(test, feature = "simulated"))]
    pub(super) fn in_flight(&self) -> impl Iterator<Item = LocalId> + '_ {
        self.table.members(Group::InFlight)
    }

    pub(super) fn in_flight_count(&self) -> usize {
        self.table.count(Group::InFlight)
    }

    fn queued_us(&self, id: LocalId) -> Option<u64> {
        let Stage::Queued(turn) = self.stage(id) else { return None };
        Some(turn.since_us)
    }

    fn new_turn(&mut self) -> u64 {
        self.next_turn += 1;
        self.next_turn
    }
}

// Deletions.
impl Pending {
    /// Lets a deletion await the mass-deletion check. One that has passed it before, as when its proposal failed, goes
    /// straight to the outbox.
    ///
    /// Checking it again could hold what a person has approved.
    pub(super) fn check_deletion(&mut self, id: LocalId) {
        if self.table.get(id).is_some_and(|work| work.clearance.is_some()) {
            return self.queue(id);
        }
        self.enter(id, Stage::Weighing);
    }

    /// All deletions that await the check have passed it and go to the outbox, except those that are about to be held.
    pub(super) fn pass_deletions(&mut self, held: &BTreeSet<LocalId>) {
        for id in self.weighing().filter(|id| !held.contains(id)).collect::<Vec<_>>() {
            self.clear_deletion(id, Clearance::Passed);
        }
    }

    /// Queues a deletion that no later hold takes back: a person approved it, or it is exempt from the check.
    pub(super) fn approve_deletion(&mut self, id: LocalId) {
        self.clear_deletion(id, Clearance::Approved);
    }

    fn clear_deletion(&mut self, id: LocalId, clearance: Clearance) {
        self.table.update(id, |work| work.clearance = Some(clearance));
        self.queue(id);
    }

    /// Takes back the verdict on all deletions that passed the check, because a hold begins and they may be the start
    /// of the same accident. Returns those that are still in the outbox. One in flight cannot be stopped, but is
    /// checked again if its proposal fails.
    pub(super) fn recall_passed(&mut self) -> Vec<LocalId> {
        let passed = self.with(Group::Cleared, |work| {
            work.clearance.filter(|clearance| *clearance == Clearance::Passed)
        });
        let mut passed: Vec<_> = passed.map(|(id, _)| id).collect();
        for id in &passed {
            self.table.update(*id, |work| work.clearance = None);
        }
        passed.retain(|id| self.is_queued(*id));
        passed
    }

    /// A deletion waits for a person, in the hold with this number.
    pub(super) fn hold(&mut self, id: LocalId, number: u32) {
        self.enter(id, Stage::Held(number));
    }

    /// A file exists again, or its deletion is decided.
    ///
    /// The verdict goes too, or a later deletion of the file would skip the check.
    pub(super) fn forget_deletion(&mut self, id: LocalId) {
        self.table.update_existing(id, |work| {
            work.clearance = None;
            if matches!(work.stage, Stage::Weighing | Stage::Held(_)) {
                work.stage = Stage::Idle;
            }
        });
    }

    pub(super) fn is_weighing(&self, id: LocalId) -> bool {
        self.stage(id) == Stage::Weighing
    }

    pub(super) fn is_held(&self, id: LocalId) -> bool {
        matches!(self.stage(id), Stage::Held(_))
    }

    /// Whether a deletion awaits the check or is held.
    pub(super) fn is_withheld(&self, id: LocalId) -> bool {
        matches!(self.stage(id), Stage::Weighing | Stage::Held(_))
    }

    /// The rows whose deletion awaits the check.
    pub(super) fn weighing(&self) -> impl Iterator<Item = LocalId> + '_ {
        self.table.members(Group::Weighing)
    }

    pub(super) fn weighing_count(&self) -> usize {
        self.table.count(Group::Weighing)
    }

    /// The numbers of all holds, the oldest first.
    pub(super) fn holds(&self) -> impl DoubleEndedIterator<Item = u32> + '_ {
        self.table.holds()
    }

    /// The rows of a hold.
    pub(super) fn held_in(&self, number: u32) -> impl Iterator<Item = LocalId> + '_ {
        self.table.held_in(number)
    }

    /// The number of the hold that a row is in.
    pub(super) fn hold_of(&self, id: LocalId) -> Option<u32> {
        let Stage::Held(number) = self.stage(id) else { return None };
        Some(number)
    }

    /// Takes the next row that has entered or left a hold, or has changed in one.
    pub(super) fn next_held_change(&mut self) -> Option<LocalId> {
        self.table.next_held_change()
    }

    pub(super) fn has_held_changes(&self) -> bool {
        self.table.has_held_changes()
    }

    pub(super) fn held_count_in(&self, number: u32) -> usize {
        self.table.held_count_in(number)
    }

    pub(super) fn held_count(&self) -> usize {
        self.table.count(Group::Held)
    }

    /// The rows that are deleted or missing and not committed yet; `None` if they are more than `limit`.
    ///
    /// `Cleared` are those that have passed the check and are in the outbox or in flight. The log still has the
    /// files of all four groups, so a directory that is moved or made readable to more users could expose them. With
    /// too many, searching the directory is cheaper than testing each.
    pub(super) fn removals(&self, limit: usize) -> Option<BTreeSet<LocalId>> {
        let groups = [Group::Weighing, Group::Held, Group::Cleared, Group::Missing];
        let count: usize = groups.into_iter().map(|group| self.table.count(group)).sum();
        (count <= limit)
            .then(|| groups.into_iter().flat_map(|group| self.table.members(group)).collect())
    }
}

// Directories that wait for deletions below them.
impl Pending {
    /// Notes that a new directory was moved or made readable to more users since it was first seen. It has no base that
    /// would show this, and must wait for the deletions below it so that no host shows the deleted files.
    pub(super) fn expose(&mut self, id: LocalId) {
        self.table.update(id, |work| work.is_exposed = true);
    }

    pub(super) fn is_exposed(&self, id: LocalId) -> bool {
        self.table.get(id).is_some_and(|work| work.is_exposed)
    }

    /// Stores what the queued change of a directory depends on. It is dropped when the row is queued again.
    ///
    /// A row outside the outbox has no change that they could belong to.
    pub(super) fn set_prerequisites(&mut self, id: LocalId, prerequisites: Prerequisites) {
        if self.is_queued(id) {
            self.table.update(id, |work| work.prerequisites = Some(Box::new(prerequisites)));
        }
    }

    /// The deletions that the change of a directory is known to wait for.
    pub(super) fn awaited_deletions(&self, id: LocalId) -> &[LocalId] {
        match self.table.get(id).and_then(|work| work.prerequisites.as_deref()) {
            Some(Prerequisites::Search(search)) => &search.rows,
            // `Reported`: the watcher has reported all deletions below it, but the next draft has yet to collect them.
            Some(Prerequisites::Reported) | None => &[],
        }
    }

    pub(super) fn take_prerequisites(&mut self, id: LocalId) -> Option<Prerequisites> {
        self.table.update_existing(id, |work| work.prerequisites.take())?.map(|boxed| *boxed)
    }
}

// Looks of the watcher, and files that left their place.
impl Pending {
    /// Nothing is decided about a row until the watcher has examined it. The row of the folder itself stands for a walk
    /// that the watcher was too busy for.
    pub(super) fn await_look(&mut self, id: LocalId, look: Look) {
        self.table.update(id, |work| work.look = Some(look));
    }

    /// A row has waited for a program that has its file open. That time does not count towards a stall.
    pub(super) fn excuse(&mut self, id: LocalId) {
        let now_ms = self.table.now_us() / 1_000;
        self.table.update_existing(id, |work| work.since_ms = now_ms);
    }

    /// A row no longer waits for a look. Returns whether it did.
    pub(super) fn end_look(&mut self, id: LocalId) -> bool {
        self.table.update_existing(id, |work| work.look.take()).flatten().is_some()
    }

    pub(super) fn awaits_look(&self, id: LocalId) -> bool {
        self.table.get(id).is_some_and(|work| work.look.is_some())
    }

    /// Whether the look at a row was put off because its file keeps changing, so that not each change is sent as a
    /// version.
    pub(super) fn is_resting(&self, id: LocalId) -> bool {
        self.table.get(id).and_then(|work| work.look).is_some_and(|look| look.is_rest)
    }

    /// The rows that wait for a look.
    pub(super) fn looks(&self) -> impl Iterator<Item = (LocalId, Look)> + '_ {
        self.with(Group::Look, |work| work.look)
    }

    pub(super) fn look_count(&self) -> usize {
        self.table.count(Group::Look)
    }

    /// A file left its place. Until this time it may be found elsewhere.
    pub(super) fn mark_missing(&mut self, id: LocalId, until_ms: u64) {
        self.table.update(id, |work| work.missing_until_ms = Some(until_ms));
    }

    /// A missing file was found, or counts as deleted.
    pub(super) fn end_missing(&mut self, id: LocalId) {
        self.table.update_existing(id, |work| work.missing_until_ms = None);
    }

    pub(super) fn is_missing(&self, id: LocalId) -> bool {
        self.table.get(id).is_some_and(|work| work.missing_until_ms.is_some())
    }

    /// The missing rows whose time is over at `at_ms`.
    pub(super) fn missing_until(&self, at_ms: u64) -> Vec<LocalId> {
        let missing = self.with(Group::Missing, |work| work.missing_until_ms);
        missing.filter(|(_, until_ms)| *until_ms <= at_ms).map(|(id, _)| id).collect()
    }

    /// The rows of a group, each with one part of its record.
    fn with<T>(
        &self,
        group: Group,
        part: impl Fn(&Work) -> Option<T>,
    ) -> impl Iterator<Item = (LocalId, T)> {
        self.table.members(group).filter_map(move |id| Some((id, part(self.table.get(id)?)?)))
    }
}

// Offers of large files.
impl Pending {
    /// The file of a row, which had this `stat`, is offered to other nodes. The caller must have ended an earlier
    /// offer, since the content worker is not told here. Ending it again only keeps `tickets` consistent.
    pub(super) fn begin_offer(&mut self, id: LocalId, ticket: Ticket, stat: Stat) {
        self.end_offer(id);
        self.tickets.insert(ticket, id);
        let offer = Box::new(RowOffer { ticket, stat, holders: None });
        self.table.update(id, |work| work.offer = Some(offer));
    }

    /// A majority holds the offered content of a row.
    pub(super) fn offer_is_held(&mut self, id: LocalId, holders: Holders) {
        let now_ms = self.table.now_us() / 1_000;
        self.table.update_existing(id, |work| work.reach_majority(holders, now_ms));
    }

    /// Ends the offer of a row, and returns its ticket.
    pub(super) fn end_offer(&mut self, id: LocalId) -> Option<Ticket> {
        let offer = self.table.update_existing(id, |work| work.offer.take())??;
        self.tickets.remove(&offer.ticket);
        Some(offer.ticket)
    }

    pub(super) fn offer(&self, id: LocalId) -> Option<&RowOffer> {
        self.table.get(id)?.offer.as_deref()
    }

    pub(super) fn is_offered(&self, id: LocalId) -> bool {
        self.offer(id).is_some()
    }

    /// The row of an offer.
    pub(super) fn row_of(&self, ticket: Ticket) -> Option<LocalId> {
        self.tickets.get(&ticket).copied()
    }

    /// The tickets of all offers of rows.
    pub(super) fn tickets(&self) -> impl Iterator<Item = Ticket> + '_ {
        self.tickets.keys().copied()
    }

    pub(super) fn has_offers(&self) -> bool {
        !self.tickets.is_empty()
    }

    /// The rows in the outbox whose content a majority holds.
    pub(super) fn queued_with_majority(&self) -> impl Iterator<Item = LocalId> + '_ {
        self.table.members(Group::HasMajority).filter(|id| self.is_queued(*id))
    }

    #[cfg(any(test, feature = "simulated"))]
    fn offered(&self) -> impl Iterator<Item = LocalId> + '_ {
        self.table.members(Group::Offered)
    }
}

// Quarantine.
impl Pending {
    /// Notes that a row is in quarantine. One that is there already keeps its time and its reason.
    ///
    /// Each comparison calls this, and would otherwise restart the time for which the old file is watched for writers.
    pub(super) fn quarantine(&mut self, id: LocalId) {
        let now_ms = self.table.now_us() / 1_000;
        self.table.update(id, |work| {
            work.quarantine.get_or_insert((now_ms, Quarantined::Unexamined));
        });
    }

    /// Notes why the sweep, which empties the quarantine, has to leave a row there for now.
    pub(super) fn keep_quarantined(&mut self, id: LocalId, why: Quarantined) {
        self.quarantine(id);
        self.table.update(id, |work| work.quarantine.iter_mut().for_each(|kept| kept.1 = why));
    }

    /// A row has left quarantine.
    pub(super) fn release(&mut self, id: LocalId) {
        self.table.update_existing(id, |work| work.quarantine = None);
    }

    /// Since when a row is in quarantine, in milliseconds of this run.
    pub(super) fn quarantined_ms(&self, id: LocalId) -> Option<u64> {
        self.table.get(id)?.quarantine.map(|(since_ms, _)| since_ms)
    }

    /// The rows in quarantine with numbers above `after`, in order.
    pub(super) fn quarantined_after(&self, after: LocalId) -> impl Iterator<Item = LocalId> + '_ {
        self.table.members_after(Group::Quarantined, after)
    }

    pub(super) fn quarantined(&self) -> impl Iterator<Item = LocalId> + '_ {
        self.table.members(Group::Quarantined)
    }
}
