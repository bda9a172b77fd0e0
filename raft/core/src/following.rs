//! The follower: appending entries, learning the commit index, installing a whole state.

use alloc::sync::Arc;

use crate::event::{Fatal, LogOp, NeedState, RoleReason};
use crate::ids::{Index, LogPosition, NodeId};
use crate::log::{Entry, HardState};
use crate::machine::Core;
use crate::members::Members;
use crate::message::Body;
use crate::role::RoleState;

impl Core {
    pub(crate) fn on_append(
        &mut self,
        from: NodeId,
        previous: LogPosition,
        commit: Index,
        entries: &[Arc<Entry>],
    ) {
        if !self.is_well_formed(previous, entries) {
            return;
        }
        if previous.index < self.log.base().index {
            return self.acknowledge_commit(from);
        }
        if !self.log.contains(previous) {
            return self.reject(from, previous);
        }
        if !self.append_missing(entries) {
            return;
        }
        let matched = entries.last().map_or(previous.index, |entry| entry.index);
        // Entries beyond these may be left from a former leader: they are not vouched for.
        self.commit = self.commit.max(commit.min(matched));
        self.acknowledge(from, matched, Body::Appended { matched });
    }

    /// Whether a correct leader could have sent these entries.
    fn is_well_formed(&self, previous: LogPosition, entries: &[Arc<Entry>]) -> bool {
        let mut before = previous;
        entries.iter().all(|entry| {
            let follows = entry.index == before.index.next()
                && entry.term >= before.term
                && entry.term <= self.hard_state.term;
            before = entry.position();
            follows
        })
    }

    /// Appends the entries that this log lacks, and returns whether that was possible. Existing
    /// entries stay, and so do those after them: the message may be an old one.
    fn append_missing(&mut self, entries: &[Arc<Entry>]) -> bool {
        let known = entries.iter().take_while(|entry| self.log.contains(entry.position())).count();
        let Some(new) = entries.get(known..).filter(|new| !new.is_empty()) else { return true };
        let Some(at) = new.first().map(|entry| entry.position()) else { return true };
        if let Some(ours) = self.log.term_at(at.index) {
            if at.index <= self.commit {
                self.on_contradiction(Fatal::CommittedConflict {
                    at: at.index,
                    ours,
                    theirs: at.term,
                });
                return false;
            }
            self.truncate(at.index);
        }
        self.append(new.to_vec());
        true
    }

    fn reject(&mut self, to: NodeId, previous: LogPosition) {
        if previous.index <= self.commit {
            let ours = self.log.term_at(previous.index).unwrap_or_default();
            return self.on_contradiction(Fatal::CommittedConflict {
                at: previous.index,
                ours,
                theirs: previous.term,
            });
        }
        let hint = self.log.last_not_above(previous);
        self.send(to, Body::AppendRejected { previous: previous.index, hint });
    }

    /// The leader contradicts a committed entry. If that is from an installed state, perhaps of a
    /// later leader, the sender is only outdated, and its message is ignored.
    fn on_contradiction(&mut self, fatal: Fatal) {
        match fatal {
            Fatal::CommittedConflict { at, .. } if at <= self.apply_queue.installed => {}
            fatal => self.halt(fatal),
        }
    }

    /// Sends an acknowledgement of the log up to `index`, once that is durable.
    fn acknowledge(&mut self, to: NodeId, index: Index, body: Body) {
        let message = self.envelope().to(to, body);
        self.journal.send_acknowledgement(&mut self.out, index, message);
    }

    /// Tells a leader that assumes a shorter log where to continue.
    fn acknowledge_commit(&mut self, to: NodeId) {
        let Some(term) = self.log.term_at(self.commit) else { return };
        let at = LogPosition { index: self.commit, term };
        self.acknowledge(to, self.commit, Body::CommittedTo { at });
    }

    /// Takes a commit index from the leader, which has this node's acknowledgement up to there.
    pub(crate) fn learn_commit(&mut self, commit: Index) {
        let last = self.log.last().index;
        if commit > last {
            return self.halt(Fatal::LogLost { acknowledged: commit, last });
        }
        self.commit = self.commit.max(commit);
    }

    pub(crate) fn on_heartbeat(&mut self, from: NodeId, matched: Index, commit: Index, round: u64) {
        // The leader counts the acknowledged entries. If the disk has lost some, this node must
        // stop.
        let last = self.log.last().index;
        if matched > last {
            return self.halt(Fatal::LogLost { acknowledged: matched, last });
        }
        self.learn_commit(commit);
        let answer = self.heartbeat_reply(round);
        self.send(from, answer);
        self.need_state_below_base(from);
    }

    pub(crate) fn heartbeat_reply(&self, round: u64) -> Body {
        let (applied, placed) = (self.apply_queue.applied(), self.apply_queue.placed());
        let sync_us = self.sync_us();
        Body::HeartbeatReply { round, applied, placed, sync_us }
    }

    /// The leader no longer has the next entries for this node.
    pub(crate) fn on_install_state(&mut self, from: NodeId, at_least: LogPosition) {
        if self.commit >= at_least.index {
            // The leader does not know how far this log is committed.
            return self.acknowledge_commit(from);
        }
        self.need_state(NeedState { from, at_least });
    }

    fn need_state(&mut self, need: NeedState) {
        if self.apply_queue.awaiting != Some(need) {
            self.apply_queue.awaiting = Some(need);
            self.out.need_state = Some(need);
        }
    }

    /// Requests a whole state if the state machine ends before the log begins: its disk lost
    /// something.
    fn need_state_below_base(&mut self, leader: NodeId) {
        let at_least = self.log.base();
        if self.apply_queue.emitted() < at_least.index && self.apply_queue.awaiting.is_none() {
            self.need_state(NeedState { from: leader, at_least });
        }
    }

    pub(crate) fn on_new_leader(&mut self, leader: NodeId) {
        if let Some(need) = self.apply_queue.awaiting {
            self.need_state(NeedState { from: leader, ..need });
        }
        self.send_pending_reads(leader);
    }

    pub(crate) fn on_state_installed(&mut self, at: LogPosition, members: Members) {
        let known = self.log.contains(at);
        if at.index < self.log.base().index || (!known && matches!(self.role, RoleState::Leader(_)))
        {
            return;
        }
        if at.term > self.hard_state.term {
            // Another node led that later term, so the leader that this node followed no longer
            // leads.
            self.write_hard_state(HardState { term: at.term, voted_for: None });
            self.become_follower(None, RoleReason::HigherTerm);
        }
        if !known {
            self.log.reset(at, members.clone());
            self.members_changed = true;
            self.journal.write(&mut self.out, self.now, LogOp::Reset { at, members });
            self.commit = at.index;
        }
        self.commit = self.commit.max(at.index);
        self.apply_queue.on_installed(at.index);
        if let Some(leader) = self.leader().filter(|leader| *leader != self.config.id) {
            self.acknowledge_commit(leader);
        }
    }
}
