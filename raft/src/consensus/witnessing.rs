//! What the consensus thread does for [a witness](crate::witness), on the servers and on the witness itself.

use std::collections::VecDeque;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;

use pickbox_raft_core::event::{Change, RoleName};
use pickbox_raft_core::ids::{Incarnation, Index, LogPosition, NodeId, Serial, Term};
use pickbox_raft_core::log::{Payload, Proposal};
use pickbox_raft_core::members::Members;
use pickbox_raft_core::{CoreEvent, Unfitness};

use super::membership_requests::{ForwardedRequest, RequestedAction};
use super::{Consensus, apply_channel};
use crate::api::{Delivery, RoleChange};
use crate::log_writer::Job;
use crate::net::hello::JoinReply;
use crate::net::transport::ConnectionId;
use crate::witness;

/// A witness drops its entries when it has so many. Each time costs a write.
const KEPT_ENTRIES_MAX: u64 = 65_536;

/// What this node has already done about the witness.
#[derive(Debug, Default)]
pub(super) struct Witnessing {
    /// The run of the witness that this node has proposed, and the term in which it did.
    proposed_run: Option<(Incarnation, Term)>,
    /// The last [`Delivery::LeftOut`].
    left_out: Vec<NodeId>,
    /// On a witness: the connections that wait until its disk has their dismissal, oldest first.
    dismissals: VecDeque<ConnectionId>,
    /// On a witness: what was wrong with its disk at the last report.
    unfitness: Option<Discriminant<Unfitness>>,
}

impl Consensus {
    /// At the end of a turn, does what the witness needs.
    pub(super) fn follow_witness(&mut self) {
        if self.core.left_out() != self.witnessing.left_out {
            self.witnessing.left_out = self.core.left_out().to_vec();
            log::info!("event=left_out servers={:?}", self.witnessing.left_out);
            self.apply_channel.push(Delivery::LeftOut(self.witnessing.left_out.clone()));
        }
        if self.core.id().is_witness() {
            self.apply_blank_entries();
            self.report_fitness();
        } else if self.core.role() == RoleName::Leader {
            self.open_witness_run();
        }
    }

    /// Notes the present run of the witness in the log, so that the servers recognise an image of an earlier one. Other
    /// members do that themselves, but a witness may propose nothing.
    fn open_witness_run(&mut self) {
        let Some(origin) = self.core.members().witness() else { return };
        let Some(run) = self.transport.connected_run(origin) else { return };
        let attempt = Some((run, self.core.term()));
        if self.transport.opened_run(origin) == Some(run) || self.witnessing.proposed_run == attempt
        {
            return;
        }
        let Some(name) = self.core.members().get(origin).map(|member| member.name.clone()) else {
            return;
        };
        let payload = Payload::Open { name };
        let proposal =
            Proposal { origin, incarnation: run, serial: Serial::new(1), holders: None, payload };
        let last = self.core.last();
        self.step(CoreEvent::Propose(Arc::new(proposal)));
        // A busy leader refuses it. Then a later turn tries again.
        if self.core.last() != last {
            self.witnessing.proposed_run = attempt;
        }
    }

    /// A witness has no state machine, so an entry is applied as soon as it is committed.
    fn apply_blank_entries(&mut self) {
        if self.applied < self.delivered {
            self.applied = self.delivered;
            self.placed = self.delivered;
            // If the disk fills up, they make room.
            self.released = self.delivered;
            self.step(CoreEvent::Applied { applied: self.applied, placed: self.placed });
        }
        if self.core.base().index.distance_to(self.applied) >= KEPT_ENTRIES_MAX {
            self.step(CoreEvent::Compact { through: self.applied });
        }
    }

    /// Repeats the role when the disk of this witness has become fit or unfit. Its process then reads the status, which
    /// it cannot do at intervals without keeping the cluster from resting.
    fn report_fitness(&mut self) {
        let unfitness = self.core.witness_unfitness().as_ref().map(discriminant);
        if std::mem::replace(&mut self.witnessing.unfitness, unfitness) != unfitness {
            let role = apply_channel::role(self.core.role());
            let change = RoleChange { role, term: self.core.term(), leader: self.core.leader() };
            self.apply_channel.push(Delivery::Role(change));
        }
    }

    /// Sends a witness all that it needs of a whole state: where this log begins, and the members there.
    pub(super) fn send_position(&mut self, to: NodeId) {
        let at = self.core.base();
        let members = self.core.members_at(at.index).clone();
        self.send_forwarded(to, &ForwardedRequest::Position { at, members });
    }

    /// Lets the log of this witness go on from a committed position.
    pub(super) fn take_position(&mut self, at: LogPosition, members: Members) {
        // The log of a node that has joined begins without members, and gets them with an entry.
        let is_list = members == Members::default() || members.is_sound();
        let is_sound = at.index <= Index::MAX && at.term <= Term::MAX && is_list;
        // A position that is not ahead is a repetition.
        if self.core.id().is_witness() && is_sound && at.index > self.core.commit() {
            self.delivered = at.index;
            self.step(CoreEvent::StateInstalled { at, members });
        }
    }

    /// A server is about to found the cluster anew. Unless a leader is known, this witness stops talking to all other
    /// servers for good, and answers once its disk says so.
    pub(super) fn dismiss(&mut self, connection: ConnectionId, by: NodeId) {
        let remaining = witness::after_dismissal(self.transport.trusted(), by);
        // With a leader the majority is not lost, and what it commits at this moment would be.
        let Some(remaining) = remaining.filter(|_| self.core.leader().is_none()) else {
            return self.transport.answer(connection, &JoinReply::Standing(self.log_status()));
        };
        log::warn!(target: "audit", "event=dismissed by={by}");
        self.transport.trust_only(remaining.clone(), &mut self.incoming);
        self.witnessing.dismissals.push_back(connection);
        self.log.order(Job::Dismiss(remaining));
    }

    /// The disk has the oldest waiting dismissal, or has failed to store it.
    pub(super) fn on_dismissal_stored(&mut self, is_stored: bool) {
        if let Some(connection) = self.witnessing.dismissals.pop_front() {
            let reply = if is_stored { JoinReply::Dismissed } else { JoinReply::Later };
            self.transport.answer(connection, &reply);
        }
    }
}

/// Whether a server takes this message from a witness.
pub(super) fn may_send(witness: NodeId, message: &ForwardedRequest) -> bool {
    match message {
        // It may tell where it is now, and order nothing else.
        ForwardedRequest::Order { order, .. } => {
            matches!(order, RequestedAction::Change(Change::Readdress { id, .. }) if *id == witness)
        }
        // Its list of members could admit a server of its choice. The other two come only from a leader.
        ForwardedRequest::Peers(_)
        | ForwardedRequest::Outcome { .. }
        | ForwardedRequest::Position { .. } => false,
        ForwardedRequest::AskPeers
        | ForwardedRequest::Idle
        | ForwardedRequest::Busy
        | ForwardedRequest::AskAlive(_)
        | ForwardedRequest::Alive { .. }
        | ForwardedRequest::Receiving => true,
    }
}
