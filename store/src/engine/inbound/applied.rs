//! Applies committed entries: updates the agreed tree, links the rows of this disk to the outcomes of its own changes,
//! and queues files for placing.
//!
//! A *run* (incarnation) of a node begins with an opening entry in the log. Entries before that one are replayed at the
//! start: the node is not *live* yet, so they update the state but are not counted or announced again. A node has one
//! proposal in flight, numbered by a *serial*. The log sends it again and again, until it gets `Command::Settled`.

use std::time::Duration;

use pickbox_raft::api::Command;
use pickbox_raft_core::ids::{Incarnation, NodeId, Serial};
use pickbox_raft_core::log::{Content, Entry, Proposal};
use pickbox_support::clock;
use pickbox_types::op::{Change, OPS_MAX, Op, Outcome, Refusal};
use pickbox_types::record::{Body, Record};
use pickbox_types::requests::Answer;

use crate::agreed::{Effects, Touched};
use crate::engine::deliveries::{inflated_bytes, stored_bytes};
use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::StartPhase;
use crate::engine::outbound::in_flight::{Flight, InFlight, payload_crc};
use crate::engine::outbound::transfers::content_of;
use crate::engine::ports::Outgoing;
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::state::Engine;
use crate::index::{Applied, EntryResult};
use crate::placed::journal::{ProposalNote, ProposedRow};

impl Engine {
    /// Applies committed entries, in order.
    pub(in crate::engine) fn apply_entries(&mut self, entries: &[Entry]) -> Result<(), Fatal> {
        for entry in entries {
            self.apply_entry(entry)?;
        }
        // Nothing must be placed beneath a new mount. A mount wakes nobody, so these entries may be the first event
        // after it.
        self.poll_mounts();
        self.place_all()?;
        self.propose()?;
        self.report_progress()
    }

    /// Applies one entry to the index, and tells each part of the engine what has changed. It places nothing.
    pub(in crate::engine) fn apply_entry(&mut self, entry: &Entry) -> Result<(), Fatal> {
        // An older program would come to another result than the other nodes, so it applies nothing from there on. The
        // test stays true for all entries after the first that it does not understand.
        if self.needs_newer_version(entry) {
            return Ok(());
        }
        let Applied { position, what } = self.apply_to_index(entry)?;
        self.lifecycle.second_copy.follow(entry, self.me);
        match what {
            EntryResult::Opened { node, incarnation } => self.opened(node, incarnation)?,
            EntryResult::Change {
                origin,
                serial,
                change,
                effects: Effects { outcomes, touched, timed, pruned, .. },
            } => {
                if origin == self.me {
                    // This comes first, since it ends the run on a disk that went back.
                    self.follow_sent_mark(entry, &change)?;
                }
                self.follow_settings(&outcomes)?;
                if origin == self.me {
                    // The large contents of a client's transaction are not in the folder, and must be kept until they
                    // are placed.
                    self.claim_large(&change, &outcomes);
                }
                // `pickbox forget` destroys old versions for good, so the audit log gets each path and who asked.
                self.audit_forgetting(origin, &outcomes);
                // The brake on mass overwriting needs the rows as they were before the outcome.
                self.count_overwrites(origin, &change, &touched)?;
                let is_awaited = self.takes_outcome(origin, entry);
                if is_awaited {
                    self.link_outcomes(position, &outcomes)?;
                    // The journal's note is for a next run that has to link these outcomes. That is done now.
                    self.note_flight(None);
                    // An edit is *carried* if a rename took its file away without knowing of it. Unless it is noted, it
                    // may stay hidden in a backup such as `conf.bak`, without a conflict copy.
                    self.find_carried_edits(&change, &outcomes, &touched)?;
                } else if origin == self.me {
                    // This node made the entry, but no row awaits it: it is from a former run, or one leader refused it
                    // and a copy that was sent to another was committed. Its rows must still learn of it, or their next
                    // edits would conflict with it.
                    self.link_refused()?;
                    self.note_own_writes(position.index, &change, &outcomes, &touched);
                }
                // A carried edit needs its conflict copy once another file gets its former path.
                self.carried_touched(&touched);
                // After an own entry, the times that this node sent have arrived, so flushes stop waiting for them.
                self.directory_times_applied(&timed, origin == self.me)?;
                self.count_bytes(&change);
                self.note_changes(position.index, origin, &touched);
                if self.is_live() {
                    self.report_applied(origin, &change, &outcomes)?;
                }
                if origin == self.me {
                    // A large cut takes several entries, and only this lets the writer send its next part.
                    self.cut_parts_applied(&change, &outcomes)?;
                }
                // The keeping of old contents and the cuts of services have to see the change before its files are
                // compared.
                self.keep_applied(&change, &outcomes, &touched, &pruned)?;
                self.cuts_follow_entry(&change, &touched)?;
                self.touch_all(&change, &touched)?;
                if is_awaited {
                    self.settle_landed()?;
                    // After a bulk batch, the peers are asked whether they have placed the one before, and further
                    // batches may wait for that. Only this node's own batches are paced.
                    self.pace_bulk(change.ops.len())?;
                } else if origin != self.me && !touched.is_empty() && self.is_live() {
                    // Another host is making changes. This one sends bulk work in small batches then, so that the
                    // other's edits do not wait behind it. A replayed entry, or one without files such as the renewal
                    // of a lock, shows no such edits.
                    self.outbound.pace.share(self.clock.now_ms);
                }
                // The proposal of this run has arrived, so the log can stop sending it. Serials are counted for each
                // node and run, so another node's entry or a replayed one (not `has_opened`) says nothing about it.
                // The test of the serial is only defensive: `takes_outcome` has set `last_serial` from this entry.
                if origin == self.me && serial == self.outbound.last_serial && self.has_opened() {
                    self.out.push_back(Outgoing::Log(Command::Settled(serial)));
                }
            }
            EntryResult::Members => {
                // Large files that are on their way need a majority of the new members.
                self.regroup_offers();
                // Rules name a writer by its name as a member, and this node's may have changed.
                self.writers_changed()?;
            }
            EntryResult::Undecodable { origin, serial }
            | EntryResult::Duplicate { origin, serial } => {
                self.drop_ineffective_proposal(origin, serial)?;
            }
            // A new leader's empty entry, or a stale proposal: one of a closed run, or ahead of its serial. Neither has
            // an effect or uses a serial.
            _ => {}
        }
        // The entry may have opened this run, or raised the level.
        self.go_live_if_allowed()
    }

    /// The work that every kind of entry needs.
    fn apply_to_index(&mut self, entry: &Entry) -> Result<Applied, Fatal> {
        // This compares the bases of the files that have left the queue with the log, to find those that a local change
        // kept back. Once this entry has changed the log, a file that was placed properly would differ too.
        self.find_outdated()?;
        let begun = clock::now();
        let level = self.index.level();
        let applied = self.index.apply(entry)?;
        self.metrics.counters.applied.record(clock::now().saturating_duration_since(begun));
        self.lifecycle.index_changed = true;
        self.note_digest();
        if self.is_live() {
            // Files that are queued from now on wait since this entry.
            self.inbound.unplaced.begin(applied.position.index);
        }
        self.lifecycle.bytes_since_checkpoint += inflated_bytes(entry);
        self.count_applied(stored_bytes(entry));
        if self.index.level() > level {
            self.level_raised();
        }
        Ok(applied)
    }

    /// Counts a change that is new to this node. If this node has deleted snapshots by it, the others are told beside
    /// the log: a node with a full disk applies no entries, and needs the space.
    fn report_applied(
        &mut self,
        origin: NodeId,
        change: &Change,
        outcomes: &[Outcome],
    ) -> Result<(), Fatal> {
        self.metrics.counters.change(change, outcomes);
        self.count_appends(origin, change, outcomes)?;
        if origin == self.me {
            self.announce_deletions(change, outcomes)?;
        }
        Ok(())
    }

    /// Takes up the rules, snapshots and mirrors that a change has set.
    fn follow_settings(&mut self, outcomes: &[Outcome]) -> Result<(), Fatal> {
        if outcomes.contains(&Outcome::Rules(Ok(()))) {
            // This does the two steps below too.
            self.rules_changed()?;
        } else if outcomes.contains(&Outcome::Service(Ok(()))) {
            self.follow_lost_turns()?;
            self.follow_services();
        }
        if outcomes.iter().any(|outcome| matches!(outcome, Outcome::SnapshotsChanged(_))) {
            self.snapshots_changed();
        }
        if outcomes.contains(&Outcome::Mirrors(Ok(()))) {
            self.mirrors_changed();
        }
        Ok(())
    }

    /// Adds the files of a change to the statistics of the busiest paths.
    fn count_bytes(&mut self, change: &Change) {
        if !self.is_live() {
            return;
        }
        for op in &change.ops {
            for (path, new) in op.brings() {
                if let Body::File { size, .. } = new.body {
                    self.outbound.traffic.busiest.add(path, size, self.clock.now_ms);
                }
            }
        }
    }

    /// Drops the proposal in flight if the log has skipped it, as undecodable or as a duplicate. Otherwise it would be
    /// sent for ever. The duplicate is only defensive: the first entry with a serial ends the flight.
    fn drop_ineffective_proposal(&mut self, origin: NodeId, serial: Serial) -> Result<(), Fatal> {
        let has_serial = |in_flight: &mut InFlight| in_flight.proposal.serial == serial;
        // Another node's proposal may have the same serial as the one in flight here. The test of `has_opened` is only
        // defensive: nothing is in flight during the replay.
        if origin != self.me || !self.has_opened() {
            return Ok(());
        }
        let Some(in_flight) = self.outbound.in_flight.take_if(has_serial) else { return Ok(()) };
        log::error!("event=proposal_without_effect serial={serial}");
        // The times of directories in this proposal count as sent, or a flush would wait for them for ever.
        self.directory_times_applied(&[], true)?;
        // The peers kept the large contents of this proposal in case it was committed. Now it never will be.
        self.settle_undecided_offers();
        self.outbound.last_serial = serial;
        self.note_flight(None);
        self.out.push_back(Outgoing::Log(Command::Settled(serial)));
        for flight in in_flight.flights {
            match flight {
                Flight::Row(ProposedRow { id, .. }) | Flight::Name(ProposedRow { id, .. }) => {
                    self.pending.land(id);
                    // Proposed again as it is, the row would be undecodable again. `LeftOut` has no reason for that, so
                    // it is reported as too long.
                    self.leave_out(id, LeftOut::TooLong)?;
                }
                Flight::Api(write) => write.answer(Answer::Refused(Refusal::Malformed)),
                Flight::Forgotten => {}
            }
        }
        self.give_up_sent_cuts();
        Ok(())
    }

    /// Whether a change is the one in flight, or was when the former run ended. Its operations move to
    /// `inbound.landed`.
    ///
    /// Another change with its serial is an earlier form of it, which was committed although it had been refused. The
    /// outcomes do not fit the operations in flight then. The serial is used up, and those operations start over.
    fn takes_outcome(&mut self, origin: NodeId, entry: &Entry) -> bool {
        let Content::Proposal(proposal) = &entry.content else { return false };
        if origin != self.me {
            return false;
        }
        // A former run's proposal is not the one in flight, and its serial must not become this run's last one.
        if proposal.incarnation != self.incarnation {
            return self.takes_former(proposal);
        }
        self.outbound.last_serial = proposal.serial;
        // The peers kept the large contents of each form of this proposal, since any might be committed. The serial is
        // used now, so no other form can be.
        self.settle_undecided_offers();
        let Some(in_flight) = self.outbound.in_flight.take() else { return false };
        self.inbound.landed = in_flight.flights;
        self.outbound.pace.committed(self.clock.now_us.saturating_sub(in_flight.sent_us));
        for since in in_flight.since_us {
            self.metrics
                .counters
                .committed
                .record(Duration::from_micros(self.clock.now_us.saturating_sub(since)));
        }
        if in_flight.proposal.payload == proposal.payload {
            // None of the refused forms was committed. In the other case `link_refused` needs them.
            self.outbound.refused.clear();
            return true;
        }
        log::warn!("event=proposal_superseded serial={}", proposal.serial);
        false
    }

    /// Whether a proposal is the one that the journal notes as in flight at the end of the former run. The checksum
    /// tells apart two forms with one serial. Outcomes are matched to rows by position, so those of any other proposal
    /// would give the rows wrong bases.
    fn takes_former(&mut self, proposal: &Proposal) -> bool {
        let is_noted = |note: &mut ProposalNote| {
            note.incarnation == proposal.incarnation
                && note.serial == proposal.serial
                && note.payload_crc == payload_crc(proposal)
        };
        let Some(note) = self.outbound.former.take_if(is_noted) else { return false };
        // An operation without a row, such as a client's write, only keeps its position among the outcomes.
        let flight = |row: Option<ProposedRow>| row.map_or(Flight::Forgotten, Flight::Row);
        self.inbound.landed = note.rows.into_iter().map(flight).collect();
        true
    }

    /// Follows the opening entry of a node's run, after which nothing of its former runs can be committed.
    fn opened(&mut self, node: NodeId, incarnation: Incarnation) -> Result<(), Fatal> {
        // What the node's former run offered and never committed would otherwise stay in staging here.
        self.close_former(node)?;
        if node == self.me {
            // Entries after the opening of the run that noticed a power outage are newer than it, so it cannot have
            // damaged their files. That run may be a former one.
            self.note_end_of_outage(incarnation)?;
        }
        // The replay also passes the openings of this node's former runs. Going live at one of them would compare the
        // disk with an old state of the log.
        if node == self.me && incarnation == self.incarnation {
            self.open_run();
        }
        Ok(())
    }

    /// Lets this node propose. The log has this run's opening entry, so everything that a former run proposed is
    /// decided. It is also called if a state that was taken over has that entry. A second call would reset the serial.
    pub(in crate::engine) fn open_run(&mut self) {
        if self.has_opened() {
            return;
        }
        self.lifecycle.phase = StartPhase::Opened;
        // The opening entry was the first proposal of this run.
        self.outbound.last_serial = Serial::new(1);
        self.out.push_back(Outgoing::Log(Command::Settled(self.outbound.last_serial)));
    }

    /// Compares all files that a change touched, and keeps the contents that it carried.
    fn touch_all(&mut self, change: &Change, touched: &[Touched]) -> Result<(), Fatal> {
        // Operations that are still here got no outcome, because an earlier form of their proposal was committed.
        let superseded = std::mem::take(&mut self.inbound.landed);
        self.give_back_landed(superseded)?;
        // The check for mass deletions has to know a directory's former path: installers rename the old version aside
        // before they delete it, and put the new files there.
        self.note_renames(touched);
        // New ignore rules have to be in force before any file of the change is compared.
        self.rules_touched(change, touched)?;
        let inline = change.inline_contents();
        for touch in touched {
            let is_cut = matches!(change.ops.get(touch.op), Some(Op::Cut(_)));
            // The writer updates the rows of its own cut in steps, since a cut may have very many files. `has_landed`
            // says that this entry is such a cut. Its files came from this disk, so none has to be placed.
            if is_cut && self.cuts.has_landed(self.index.position().index) {
                continue;
            }
            self.keep_unplaced(touch);
            // The large content of a version that will never be placed must not be fetched further, or stay in staging.
            self.release_superseded(touch)?;
            // An operation that lost a conflict touches the winner too, with other contents.
            if let Some(after) = &touch.after
                && let Body::File { content, .. } = after.body
                && let Some(data) = inline.get(&(touch.op, content))
            {
                // An own cut gets here if its draft is gone, as in the replay. Its bytes came from this disk, so they
                // are not kept for placing.
                let is_own_cut = is_cut && after.author == self.me;
                // A large cut would overflow the memory, and a file in staging for each content is slow.
                let is_large_cut = is_cut && inline.len() > OPS_MAX;
                // What the spool does not take is remembered like any other content, or it could not be placed.
                let is_kept =
                    is_own_cut || (is_large_cut && self.spool_incoming(touch.id, content, data));
                if !is_kept {
                    self.remember_incoming(touch.id, after, data)?;
                }
            }
            // A file that waits with an older version is placed as the newer one, so it moves to the newer one's place
            // in the queue: a ref of git must not appear before the objects it names.
            self.inbound.unplaced.renew(touch.id);
            self.inbound.stuck.renew(touch.id);
            match self.row_of(touch.id)? {
                Some(local) => {
                    // What a symlink on this disk leads to must not be deleted before the link has changed. So the
                    // order of placing learns whether this file was up to date, and below whether it is a link that
                    // waits now. A link that is in the queue, or was tried and is stuck, is not up to date: the disk
                    // still shows an older target, which has to stay protected.
                    if !self.inbound.unplaced.has_turn(touch.id)
                        && self.inbound.stuck.get(touch.id).is_none()
                    {
                        self.link_is_placed(touch.id);
                    }
                    self.settle(local)?;
                    self.link_is_turned(touch)?;
                    // An SQLite database that waits for its next copy is unread, so `settle` has not queued it. This
                    // does, and hurries the copy.
                    self.database_is_touched(local, touch)?;
                    // If a local change has kept the file out of the queue, the entry must not count as placed.
                    self.inbound.unplaced.passed_over(touch.id);
                }
                None if touch.after.is_some() => self.inbound.unplaced.insert(touch.id),
                None => {
                    // It was deleted before it ever reached this disk, so nothing waits for it any more.
                    self.inbound.unplaced.remove(touch.id);
                    let left = self.inbound.stuck.remove(touch.id);
                    self.release_unwanted(left);
                    self.note_content_wait(touch.id, None)?;
                }
            }
        }
        Ok(())
    }

    /// Writes a version to history that was superseded before it was placed: no version may be only in the log.
    fn keep_unplaced(&mut self, touch: &Touched) {
        if let Some(Record { body: Body::File { content, .. }, .. }) = touch.before
            // If only name or mode changed, the content is still to be placed.
            && content_of(touch.after.as_ref()) != Some(content)
            && let Some(data) = self.inbound.incoming.take(touch.id, content)
        {
            self.keep_bytes(content, &data);
        }
    }
}
