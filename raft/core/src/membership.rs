//! Changing the members of the cluster.
//!
//! Changes run one at a time. Each is one log entry with the complete new list, in force as soon as
//! it is in the log (thesis, 4.1).
//!
//! If the voters change, the entry names both the old and the new voters, and every decision needs
//! a majority of each. Once it is committed, a second entry names the new voters alone (thesis,
//! 4.3). The current leader appends that entry, so a change survives the loss of its leader.
//!
//! A new node starts as a learner. It becomes a voter, by another change, when a catch-up round has
//! taken less than an election timeout. So a dead or slow learner does no harm (thesis, 4.2.1).

use alloc::boxed::Box;
use alloc::vec::Vec;

use crate::change::Changed;
use crate::event::{
    Change, ChangeAnswer, ChangeId, ChangeRefusal, Handover, HandoverReason, RoleReason,
};
use crate::ids::NodeId;
use crate::limits::CHANGES_MAX;
use crate::log::Content;
use crate::machine::Core;
use crate::members::{Member, Members};
use crate::message::Body;
use crate::progress::Peer;
use crate::role::{Leader, PendingChange, RoleState};
use crate::witness::SERVERS_WITHOUT_WITNESS;

impl Core {
    pub(crate) fn on_change(&mut self, request: ChangeId, change: &Change) {
        if let Err(refusal) = self.change_members(request, change) {
            self.out.changes.push(ChangeAnswer { request, result: Err(refusal) });
        }
    }

    /// `Ok`: the request was answered, or will be.
    fn change_members(&mut self, request: ChangeId, change: &Change) -> Result<(), ChangeRefusal> {
        let RoleState::Leader(leader) = &self.role else {
            return Err(ChangeRefusal::NotLeader(self.leader()));
        };
        let at = self.log.members_index().max(leader.start);
        if leader.changes.len() >= CHANGES_MAX {
            return Err(ChangeRefusal::InProgress { at });
        }
        let members = self.log.members();
        let heard = |id| self.may_be_reachable(id);
        let Changed { members: target, member } =
            members.changed(change, self.log.last().index.next(), heard)?;
        if target != members.settled() {
            if !self.may_change_members(leader) {
                return Err(ChangeRefusal::InProgress { at });
            }
            self.check_reach(&target)?;
            self.set_members(target);
        }
        self.await_change(request, member);
        Ok(())
    }

    /// Appends the next list on the way to `target`.
    fn set_members(&mut self, target: Members) {
        let next = self.log.members().on_the_way_to(target);
        self.append_as_leader(Content::Members(next));
    }

    /// One change at a time, and none before this leader has committed in its own term: otherwise
    /// two leaders could use disjoint majorities (Ongaro, raft-dev, July 2015).
    fn may_change_members(&self, leader: &Leader) -> bool {
        self.commit >= leader.start
            && self.commit >= self.log.members_index()
            && !self.log.members().is_joint()
            && leader.transfer.is_none()
    }

    /// New voters that cannot be reached must not stop the cluster.
    fn check_reach(&self, target: &Members) -> Result<(), ChangeRefusal> {
        if self.log.members().voters().eq(target.voters()) {
            return Ok(());
        }
        let (heard, missing): (Vec<NodeId>, Vec<NodeId>) =
            target.voters().partition(|id| self.is_reachable(*id));
        let needed = target.voters().count() / 2 + 1;
        let missing = missing.first().and_then(|id| target.get(*id));
        match missing.filter(|_| heard.len() < needed) {
            None => Ok(()),
            Some(missing) => {
                let (heard, missing) = (heard.len(), Box::new(missing.clone()));
                Err(ChangeRefusal::TooFew { heard, needed, missing })
            }
        }
    }

    /// Whether this leader hears the node. True for the leader itself.
    pub(crate) fn is_reachable(&self, id: NodeId) -> bool {
        self.hears(id, |peer| peer.answered)
    }

    /// Like [`Core::is_reachable`], but also true before a node has had time to answer.
    fn may_be_reachable(&self, id: NodeId) -> bool {
        self.hears(id, |_| true)
    }

    fn hears(&self, id: NodeId, counts: impl Fn(&Peer) -> bool) -> bool {
        let RoleState::Leader(leader) = &self.role else { return false };
        let timeout = self.election_timeout();
        let heard = |peer| counts(peer) && self.now < peer.heard.after(timeout);
        leader.peer(id).map_or(id == self.config.id, heard)
    }

    /// Queues the answer until the members in force are committed and no longer joint.
    fn await_change(&mut self, request: ChangeId, member: Member) {
        if let RoleState::Leader(leader) = &mut self.role {
            leader.changes.push(PendingChange { request, member });
        }
        self.answer_changes();
    }

    /// After a commit: continues a change, answers finished requests, and steps down if this node
    /// is no longer a voter.
    pub(crate) fn continue_changes(&mut self) {
        self.leave_joint();
        self.answer_changes();
        self.step_down_if_removed();
    }

    /// The members in force, if they are committed.
    fn committed_in_force(&self) -> Option<&Members> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let committed = self.commit >= leader.start && self.commit >= self.log.members_index();
        committed.then(|| self.log.members())
    }

    /// Ends a joint change once both sets of voters have committed it. The leader first commits an
    /// entry of its own term, so that the final list is not appended twice.
    fn leave_joint(&mut self) {
        if let Some(members) = self.committed_in_force().filter(|members| members.is_joint()) {
            let settled = members.settled();
            self.append_as_leader(Content::Members(settled));
        }
    }

    fn answer_changes(&mut self) {
        if self.committed_in_force().is_none_or(Members::is_joint) {
            return;
        }
        let RoleState::Leader(leader) = &mut self.role else { return };
        for PendingChange { request, member } in core::mem::take(&mut leader.changes) {
            self.out.changes.push(ChangeAnswer { request, result: Ok(member) });
        }
    }

    /// A removed leader completes the change, hands over and steps down (thesis, 4.2.2).
    fn step_down_if_removed(&mut self) {
        let me = self.config.id;
        if self.committed_in_force().is_none_or(|members| members.is_voter(me)) {
            return;
        }
        if let Some(to) = self.best_voter(None) {
            self.out.handover = Some(Handover { to, reason: HandoverReason::Removed });
            self.send(to, Body::TimeoutNow);
        }
        self.become_follower(None, RoleReason::Removed);
    }

    pub(crate) fn fail_changes(&mut self) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        for change in core::mem::take(&mut leader.changes) {
            let (request, result) = (change.request, Err(ChangeRefusal::Unknown));
            self.out.changes.push(ChangeAnswer { request, result });
        }
    }

    /// Makes a learner a voter if that was requested and it has caught up.
    pub(crate) fn promote_learner(&mut self, id: NodeId) {
        let (last, now) = (self.log.last().index, self.now);
        let Some(target) = self.log.members().promoted(id, last.next()) else { return };
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Some(peer) = leader.peer_mut(id) else { return };
        let round = peer.catch_up_round(last, now);
        let caught_up = round.is_some_and(|took| took < self.election_timeout());
        let RoleState::Leader(leader) = &self.role else { return };
        if caught_up && self.may_change_members(leader) && self.check_reach(&target).is_ok() {
            self.set_members(target);
        }
    }

    /// Removes the witness once a third server votes. It stays while a server is away: the new one may be meant to
    /// replace that, and the two that remain need the witness.
    pub(crate) fn retire_witness(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let members = self.log.members();
        let Some(witness) = members.witness() else { return };
        let present = members.voting_servers().filter(|id| self.is_reachable(*id)).count();
        if present >= SERVERS_WITHOUT_WITNESS && self.may_change_members(leader) {
            let target = members.without(witness, self.log.last().index.next());
            self.set_members(target);
        }
    }
}
