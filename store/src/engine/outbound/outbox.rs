//! Proposes the rows that are ahead of the log.
//!
//! Only one proposal is in flight at a time. Rows that change meanwhile wait in the outbox, and the next proposal takes
//! as many of them as fit. So a single edit leaves at once, and a burst forms batches. The rows of services go first.

mod draft;
mod draft_rows;
mod order;
mod places;

use std::sync::Arc;

use pickbox_raft::api::Command;
use pickbox_raft_core::ids::Serial;
use pickbox_raft_core::log::{Payload, Proposal};
use pickbox_types::level::Level;
use pickbox_types::op::{Change, OPS_MAX, Op, Parent};
use pickbox_types::zones::Zone;

use self::draft::Draft;
use self::order::Drafted;
use crate::agreed::payload;
use crate::engine::clients::explain::PendingItem;
use crate::engine::clients::pending_restores::RIGHTS_BYTES;
use crate::engine::clock::TICK_MS;
use crate::engine::cuts::CutEvent;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::order::chains::Tie;
use crate::engine::order::renames::WaitingRenames;
use crate::engine::order::services::ZoneRows;
use crate::engine::outbound::in_flight::{Flight, InFlight};
use crate::engine::outbound::write_set::WriteSet;
use crate::engine::pending::reason::{Blocker, Delay};
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// If so many rows wait while large files travel, the next draft waits a moment. Each draft looks at all of them again,
/// and every file that arrives would cause one.
const WAITING_ROWS_MANY: usize = 128;
/// Refused forms of one proposal that are remembered. Only one that went to two leaders can still be committed.
const REFUSED_MAX: usize = 4;

impl Engine {
    /// Proposes what waits, if nothing is in flight.
    pub(in crate::engine) fn propose(&mut self) -> Result<(), Fatal> {
        self.review_needed_files()?;
        self.compare_renamed()?;
        self.weigh_deletions()?;
        if !self.is_live() || self.outbound.in_flight.is_some() {
            return Ok(());
        }
        // Parts of cuts take turns with all else, so that a long cut costs no program its lock.
        if !self.outbound.was_cut {
            self.propose_cut()?;
        }
        if self.outbound.in_flight.is_none() {
            self.propose_rows_and_writes()?;
        }
        self.propose_cut()
    }

    fn propose_cut(&mut self) -> Result<(), Fatal> {
        let Some(entry) = self.draft_cut()? else { return Ok(()) };
        let mut draft = Draft::default();
        *draft.holders_mut() = entry.holders;
        for op in entry.ops {
            draft.push(op, Flight::Forgotten, 0);
        }
        // Below that level, an earlier time could turn the time of the past back.
        let paused_ms = entry.wall_ms.filter(|_| self.index.level() >= Level::DEFAULTS);
        self.send_at(draft, paused_ms.unwrap_or_else(|| self.wall_now_ms()))
    }

    fn propose_rows_and_writes(&mut self) -> Result<(), Fatal> {
        self.end_first_files()?;
        self.find_files_to_untrack()?;
        let idle = self.pending.queued_count() == 0
            && !self.has_files_to_untrack()
            && self.outbound.api_writes.is_empty()
            && !self.has_directory_times_to_send()
            && !self.inbound.carried.has_due();
        if idle && self.cluster.retention.before_ms.is_none() && !self.has_late_locks() {
            return Ok(());
        }
        if self.clock.now_ms < self.outbound.next_draft_ms && self.outbound.api_writes.is_empty() {
            return Ok(());
        }
        let mut draft = Draft::default();
        let is_paced = self.outbound.pace.waits(self.clock.now_ms);
        let may_propose = self.may(Activity::Propose) && !self.awaits_first_level();
        if may_propose && self.waits_for_space() {
            // Other files wait for space, as on any host: a program may have cut one short, and the admin may repair it.
            let queues = self.service_queues()?;
            self.draft_queues(queues, &mut draft)?;
            self.draft_directory_times(&mut draft)?;
        } else if may_propose && !is_paced {
            // They come first: a new file may need a name that one of them has.
            for id in self.files_to_untrack(OPS_MAX / 2)? {
                draft.push(Op::Untrack { id }, Flight::Forgotten, 0);
            }
            self.draft_rows(&mut draft)?;
            self.draft_directory_times(&mut draft)?;
            for (op, bytes) in self.copies_of_edits()? {
                if draft.has_room(bytes) {
                    draft.push(op, Flight::Forgotten, bytes);
                }
            }
        } else if may_propose && !self.has_files_to_untrack() {
            self.draft_between_batches(&mut draft)?;
        }
        if draft.has_room(0) {
            // If the log refuses one of these, its lock is late again.
            for op in self.end_late_locks() {
                draft.push(op, Flight::Forgotten, 0);
            }
        }
        self.draft_api_writes(&mut draft)?;
        if let Some(before_wall_ms) =
            self.cluster.retention.before_ms.take_if(|_| draft.has_room(0))
        {
            // If the log refuses it, the next check finds the same rows.
            draft.push(Op::PruneHistory { before_wall_ms }, Flight::Forgotten, 0);
        }
        if draft.ops.is_empty() { Ok(()) } else { self.send(draft) }
    }

    /// Puts as many rows of the outbox into a draft as fit, and notes why the others have to wait.
    fn draft_rows(&mut self, draft: &mut Draft) -> Result<(), Fatal> {
        let mut queues = self.service_queues()?;
        let is_alone =
            queues.first().map_or(0, |first| first.rows.len()) == self.pending.queued_count();
        if !is_alone && !self.order.services.zones().is_empty() {
            // Otherwise standbys would get a backlog to place before a service's next change, or a takeover.
            self.outbound.pace.share(self.clock.now_ms);
        }
        if std::mem::take(&mut self.outbound.is_crowded) || is_alone {
            queues.clear();
        }
        queues.push(ZoneRows {
            zone: Zone::Folder,
            rows: self.pending.queued().take(OPS_MAX).collect(),
        });
        self.draft_queues(queues, draft)
    }

    /// Drafts the rows of services while the next batch has to wait, unless they are bulk work themselves.
    fn draft_between_batches(&mut self, draft: &mut Draft) -> Result<(), Fatal> {
        let mut queues = self.service_queues()?;
        queues.retain(|it| it.rows.len() <= self.outbound.pace.ops_max(self.clock.now_ms));
        if queues.is_empty() {
            return Ok(());
        }
        self.draft_queues(queues, draft)?;
        self.draft_directory_times(draft)
    }

    /// Drafts a batch of each queue, until the draft is full.
    fn draft_queues(&mut self, queues: Vec<ZoneRows>, draft: &mut Draft) -> Result<(), Fatal> {
        self.begin_commit_order();
        self.step_cuts(CutEvent::BeforeFiles)?;
        let edited_rules = self.edited_rules();
        draft.rules = self.rules_to_come()?;
        let mut queues = queues.into_iter();
        for ZoneRows { zone, rows } in queues.by_ref() {
            // Large files that a majority holds go first, since other files may wait for them.
            let held = self
                .pending
                .queued_with_majority()
                .filter(|id| zone.covers(self.order.services.zone(*id)));
            let ids = edited_rules.iter().copied().chain(held).chain(rows).collect();
            if self.draft_batch(ids, draft)? == Drafted::Full {
                break;
            }
        }
        self.outbound.is_crowded = queues.next().is_some();
        Ok(())
    }

    /// Drafts rows in this order, up to the size of a batch.
    fn draft_batch(&mut self, ids: Vec<LocalId>, draft: &mut Draft) -> Result<Drafted, Fatal> {
        let ops_max = self.outbound.pace.ops_max(self.clock.now_ms).saturating_add(draft.ops.len());
        let mut waiting = 0;
        let mut outcome = Drafted::Taken;
        let mut renames = WaitingRenames::default();
        let sees_all = ids.len() < OPS_MAX;
        for id in ids.into_iter().take(OPS_MAX) {
            if draft.ops.len() >= ops_max && self.brings_file(id)? {
                break;
            }
            // What a large file waits for must not wait for large files.
            let is_urgent = draft.needed_by_offers.contains(&id);
            let is_large = is_urgent || self.pending.is_offered(id);
            if !is_large && let Some(first) = self.large_file_before(id) {
                // Such rows keep their order, and all of them are released together.
                self.pending.note_blocker(id, Blocker::LargeFile(Some(first)));
                continue;
            }
            let drafted = if self.waits_for_cuts(id)? {
                Drafted::Blocked(Blocker::Cuts)
            } else if !is_large
                && !draft.is_done(id)
                && let Some(rename) = self.rename_before(id, &renames)?
            {
                Drafted::Blocked(Blocker::LargeFile(Some(rename)))
            } else if !is_urgent && let Some(blocker) = self.strict_blocker(id, draft)? {
                Drafted::Blocked(blocker)
            } else if !is_urgent && self.waits_for_commits(id, |it| draft.is_done(it))? {
                Drafted::Blocked(Blocker::Commits)
            } else if let Some(link) = self.link_to_deleted_row(id)? {
                Drafted::Blocked(Blocker::Link(link))
            } else {
                self.draft_with_successors(id, is_large, draft)?
            };
            match drafted {
                Drafted::Full => {
                    outcome = Drafted::Full;
                    break;
                }
                // It keeps its place, unless rows behind it would never get their turn.
                Drafted::Blocked(
                    blocker @ (Blocker::LargeFile(_) | Blocker::Needs(_, Delay::LargeFile)),
                ) if sees_all => {
                    self.pending.note_blocker(id, blocker);
                    self.note_waiting_rename(id, &mut renames)?;
                    waiting += 1;
                }
                Drafted::Blocked(blocker) => {
                    self.pending.block(id, blocker);
                    if blocker == Blocker::Directory {
                        self.check_directory_of(id)?;
                    }
                    if self.pending.is_offered(id)
                        && self.awaited_by(PendingItem::Row(id))?.0 == Tie::Need
                    {
                        draft.needed_by_offers.extend(self.needed_by(id)?);
                    }
                    waiting += 1;
                }
                Drafted::Taken => {
                    self.order.leaves_outbox(id);
                    draft.ring_is_closed();
                }
            }
        }
        if waiting >= WAITING_ROWS_MANY && self.pending.has_offers() {
            self.outbound.next_draft_ms = self.clock.now_ms + TICK_MS / 2;
        }
        Ok(outcome)
    }

    /// Puts a row into a draft. A database comes after the successors that it takes along, so those that do not fit into
    /// its change go just before it.
    fn draft_with_successors(
        &mut self,
        id: LocalId,
        is_large: bool,
        draft: &mut Draft,
    ) -> Result<Drafted, Fatal> {
        let successors = self.successors_for(id)?;
        if successors.is_empty() {
            return self.draft_in_order(id, is_large, draft);
        }
        let before = draft.savepoint();
        for row in successors.into_iter().chain([id]) {
            match self.draft_in_order(row, true, draft)? {
                Drafted::Taken => draft.ring_is_closed(),
                Drafted::Blocked(blocker) => {
                    draft.return_to(before);
                    return Ok(Drafted::Blocked(if row == id {
                        blocker
                    } else {
                        Blocker::Commits
                    }));
                }
                Drafted::Full => return Ok(Drafted::Full),
            }
        }
        Ok(Drafted::Taken)
    }

    /// Whether a row is a regular file. A batch ends only before one, so that the steps of a swap stay together.
    fn brings_file(&self, id: LocalId) -> Result<bool, Fatal> {
        Ok(self.seen_stat(id)?.is_some_and(|stat| stat.kind == pickbox_types::stat::Kind::File))
    }

    /// Why a row waits because of `order=strict`. A large file that needs its name may still take it along.
    fn strict_blocker(&self, id: LocalId, draft: &mut Draft) -> Result<Option<Blocker>, Fatal> {
        if let Some(blocker) = self.wait_strictly(id, id, &mut draft.needs)? {
            return Ok(Some(blocker));
        }
        let Some(edit) = self.edit_before(id)? else { return Ok(None) };
        let waits = !draft.is_done(edit) && !draft.needs.has(self, edit, id)?;
        Ok(waits.then_some(Blocker::StrictOrder(Some(edit))))
    }

    /// Adds the times of the directories that users changed.
    fn draft_directory_times(&mut self, draft: &mut Draft) -> Result<(), Fatal> {
        // Not while the rows are drafted: one that is taken back would have its time sent again and again.
        for id in draft.directories() {
            self.directory_proposed(id);
        }
        while draft.has_room(0)
            && let Some((id, mtime)) = self.next_directory_time(|id| draft.makes(id))?
        {
            if let Some(directory) = draft.made_parent(id).or(self.file_of(id)?.map(Parent::Id)) {
                draft.push(Op::DirectoryTime { directory, mtime }, Flight::Forgotten, 0);
            }
        }
        Ok(())
    }

    fn send(&mut self, draft: Draft) -> Result<(), Fatal> {
        self.send_at(draft, self.wall_now_ms())
    }

    fn send_at(&mut self, draft: Draft, wall_ms: u64) -> Result<(), Fatal> {
        for path in draft.versions() {
            self.outbound.traffic.pace.went(path, self.clock.now_ms);
        }
        let (ops, flights, holders) = draft.into_parts();
        self.outbound.was_cut = matches!(ops.first(), Some(Op::Cut(_)));
        let change = Change { wall_ms, ops };
        let payload = payload::encode(&change, self.index.level()).map_err(|_| Fatal::Encode)?;
        let proposal = Arc::new(Proposal {
            origin: self.me,
            incarnation: self.incarnation,
            serial: self.outbound.last_serial.next(),
            holders: holders.map(|holders| holders.into_iter().collect()),
            payload: Payload::Data(payload),
        });
        let mut since_us = Vec::new();
        for row in flights.iter().filter_map(Flight::row) {
            since_us.extend(self.pending.send(row.id));
        }
        let sent_us = self.clock.now_us;
        let after = self.index.position().index;
        let in_flight = InFlight { proposal: proposal.clone(), flights, since_us, sent_us, after };
        self.note_flight(Some(&in_flight));
        self.outbound.in_flight = Some(in_flight);
        self.outbound.sent_ms = self.clock.now_ms;
        self.out.push_back(Outgoing::Log(Command::Propose(proposal)));
        Ok(())
    }

    fn draft_api_writes(&mut self, draft: &mut Draft) -> Result<(), Fatal> {
        if !self.knows_leader() {
            // A write that was never proposed can still be refused without doubt.
            return Ok(());
        }
        let mut written = WriteSet::default();
        let mut later = Vec::new();
        while let Some(mut write) = self.outbound.api_writes.pop_front() {
            if !self.joins(&write, draft.holders_mut()) {
                later.push(write);
                continue;
            }
            let bytes = write.bytes();
            let is_second_lock = write.takes_lock() && draft.gives_lock;
            let rights = self.rights_of(&write)?;
            if !draft.has_room(bytes + rights.len() * RIGHTS_BYTES)
                || is_second_lock
                || !written.take(&write.paths())
            {
                later.push(write);
                break;
            }
            draft.gives_lock |= write.takes_lock();
            self.contents.undecided_offers.extend(write.large.keys());
            write.goes_out();
            let op = write.op();
            draft.push(op, Flight::Api(write), bytes);
            for op in rights {
                draft.push(op, Flight::Forgotten, RIGHTS_BYTES);
            }
        }
        for write in later.into_iter().rev() {
            self.outbound.api_writes.push_front(write);
        }
        Ok(())
    }

    /// Notes the proposal in flight in the journal, for the case that this run ends before its outcome is known. The
    /// note is written before the proposal leaves, and again with the rows that its outcome changes.
    pub(in crate::engine) fn note_flight(&mut self, in_flight: Option<&InFlight>) {
        self.rows.note_flight(in_flight.map(InFlight::note));
    }

    /// The log refused the proposal, so its rows and writes wait again.
    pub(in crate::engine) fn refused(&mut self, serial: Serial) -> Result<(), Fatal> {
        let matches = self.outbound.in_flight.as_ref().is_some_and(|f| f.proposal.serial == serial);
        if !matches {
            return Ok(());
        }
        let Some(in_flight) = self.outbound.in_flight.take() else { return Ok(()) };
        if self.outbound.refused.len() < REFUSED_MAX {
            self.outbound.refused.push(in_flight.note());
        }
        self.give_back(in_flight)
    }

    /// Puts the rows and writes of a proposal back into their queues.
    pub(in crate::engine) fn give_back(&mut self, in_flight: InFlight) -> Result<(), Fatal> {
        self.note_flight(None);
        self.disk.times.send_again(self.clock.now_ms);
        let mut rows = Vec::new();
        for flight in in_flight.flights.into_iter().rev() {
            match flight {
                Flight::Row(row) | Flight::Name(row) => rows.push(row.id),
                Flight::Api(mut write) => {
                    self.recheck_holders(&mut write);
                    self.outbound.api_writes.push_front(write);
                }
                Flight::Forgotten => {}
            }
        }
        for id in rows.into_iter().rev() {
            self.pending.land(id);

            // After a takeover of another node's state, the log may have the change all the same. So the other nodes
            // keep the content, and it is offered again if it is still needed.
            self.end_proposed_offer(id);
            self.settle(id)?;
        }
        Ok(())
    }
}
