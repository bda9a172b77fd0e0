//! Requests to change the members or the leader, as handled by the consensus thread.

use std::time::Duration;

use pickbox_raft_core::CoreEvent;
use pickbox_raft_core::event::{
    Change, ChangeId, ChangeRefusal, JoinAuthorization, RoleName, TransferFailure,
};
use pickbox_raft_core::ids::{Fingerprint, NodeId, Term};
use pickbox_raft_core::members::Member;
use pickbox_support::clock;

use super::membership_requests::{ForwardedRequest, Outcome, RequestedAction, Requester, unknown};
use super::{Consensus, witnessing};
use crate::address;
use crate::identity::check_name;
use crate::join::STOP_IT_FIRST;
use crate::net::Vouched;
use crate::net::frame::FrameKind;
use crate::net::hello::{self, HandshakeRefusal, JoinReply, LogStatus};
use crate::net::join_request::JoinRequest;
use crate::net::transport::ConnectionId;

/// The shortest time between two requests for the list of members.
const ASK_INTERVAL: Duration = Duration::from_secs(1);

impl Consensus {
    pub(super) fn request_join(
        &mut self,
        connection: ConnectionId,
        request: JoinRequest,
        (key, warrant): (Fingerprint, JoinAuthorization),
    ) {
        let JoinRequest { name, address, .. } = request;
        let change = Change::Join { name, address, key, warrant };
        self.submit_request(Requester::Joiner(connection), RequestedAction::Change(change));
    }

    /// Asks the peers for the list of members, because this node refused a connection that may have
    /// come from a new member, or because it cannot find a leader.
    pub(super) fn ask_for_peers(&mut self) {
        let now = clock::now();
        if now < self.ask_again {
            return;
        }
        self.ask_again = now + ASK_INTERVAL;
        let connected: Vec<NodeId> = self.transport.connected().collect();
        for peer in connected {
            self.ask_peers(peer);
        }
    }

    /// Asks a peer for the list of members.
    pub(super) fn ask_peers(&mut self, peer: NodeId) {
        // Its answer would be dropped.
        if peer.is_witness() {
            return;
        }
        self.asked.insert(peer);
        self.send_forwarded(peer, &ForwardedRequest::AskPeers);
    }

    fn vouched(&self) -> Vouched {
        Vouched { at: self.core.commit(), members: self.core.committed_members().clone() }
    }

    pub(super) fn log_status(&self) -> LogStatus {
        let me = self.transport.me();
        LogStatus {
            cluster: me.cluster,
            epoch: me.epoch,
            node: me.node,
            name: me.name.clone(),
            term: if self.epochs.is_superseded() { Term::ZERO } else { self.core.term() },
            last: self.core.last(),
            commit: self.core.commit(),
            leader: self.core.leader(),
        }
    }

    /// Handles another member's message about requests.
    pub(super) fn handle_forwarded_request(&mut self, from: NodeId, payload: &[u8]) {
        match hello::decode(payload) {
            Some(message) if from.is_witness() && !witnessing::may_send(from, &message) => {
                log::warn!(target: "audit", "event=errand_dropped peer={from} reason=witness");
            }
            Some(ForwardedRequest::Position { at, members }) => self.take_position(at, members),
            Some(ForwardedRequest::Order { request, order }) => {
                self.submit_request(Requester::Member(from, request), order);
            }
            Some(ForwardedRequest::Outcome { request, outcome }) => {
                // Only this node's own requests are forwarded, so answers never go in circles.
                if self.requests.is_own(ChangeId(request)) {
                    self.on_outcome(ChangeId(request), outcome);
                }
            }
            Some(ForwardedRequest::AskPeers) => {
                let mut vouched = self.vouched();
                self.correct_addresses(&mut vouched.members);
                self.send_forwarded(from, &ForwardedRequest::Peers(vouched));
            }
            Some(ForwardedRequest::Peers(vouched)) => {
                // Unrequested lists are ignored.
                if self.asked.remove(&from) {
                    self.note_addresses(&vouched.members);
                    self.transport.vouch(from, vouched, &mut self.incoming);
                }
            }
            Some(ForwardedRequest::Idle) => self.clock.peer_is_idle(from),
            Some(ForwardedRequest::Busy) => self.clock.peer_is_busy(from, clock::now()),
            Some(ForwardedRequest::AskAlive(beside)) => {
                // After a restart the question reaches the refused run itself, or a later one.
                if !self.transport.me().lineage.descends_from(beside) {
                    let run = self.incarnation;
                    self.send_forwarded(from, &ForwardedRequest::Alive { run, beside });
                }
            }
            Some(ForwardedRequest::Alive { run, beside }) => {
                // Two copies that start together must not shut each other out: the log chooses one.
                if self.transport.opened_run(from) == Some(run) {
                    self.transport.confirm_clone(from, beside);
                }
            }
            Some(ForwardedRequest::Receiving) => {
                self.lags.remove(&from);
            }
            None => log::warn!("event=errand_dropped peer={from} reason=malformed"),
        }
    }

    /// Repeats requests that are due, and gives up those that took too long.
    pub(super) fn poll_requests(&mut self) {
        let now = clock::now();
        for (id, outcome) in self.requests.overdue(now) {
            self.finish_request(id, outcome);
        }
        for id in self.requests.take_due(now) {
            self.pass_to_core(id);
        }
    }

    /// The connection to a member is lost, and with it the answers that it owes.
    pub(super) fn fail_forwarded_requests(&mut self, member: NodeId) {
        for (id, outcome) in self.requests.lost(member, clock::now()) {
            self.finish_request(id, outcome);
        }
    }

    pub(super) fn submit_request(&mut self, requester: Requester, order: RequestedAction) {
        if !is_sound(&order) || !is_allowed(&requester, &order) {
            return self.answer(requester, Outcome::Changed(Err(ChangeRefusal::Invalid)));
        }
        let busy = match &order {
            RequestedAction::Change(_) => {
                Outcome::Changed(Err(ChangeRefusal::InProgress { at: self.core.commit() }))
            }
            RequestedAction::Transfer(_) => unknown(&order),
        };
        let subject = match &order {
            RequestedAction::Change(Change::Remove(id)) => self.core.members().get(*id).cloned(),
            _ => None,
        };
        match self.requests.open(requester, order, subject, clock::now()) {
            Ok(id) => self.pass_to_core(id),
            Err(requester) => self.answer(requester, busy),
        }
    }

    fn pass_to_core(&mut self, request: ChangeId) {
        let Some(pending) = self.requests.get(request) else { return };
        match pending.order.clone() {
            RequestedAction::Change(change) => {
                self.step(CoreEvent::ChangeMembers { request, change });
            }
            RequestedAction::Transfer(to) if self.core.role() == RoleName::Leader => {
                self.step(CoreEvent::Transfer(to));
            }
            RequestedAction::Transfer(_) => {
                let outcome = Outcome::Transferred(Err(TransferFailure::NotLeader));
                self.on_outcome(request, outcome);
            }
        }
    }

    pub(super) fn answer_transfers(&mut self, result: Result<NodeId, TransferFailure>) {
        for id in self.requests.transfers() {
            self.finish_request(id, Outcome::Transferred(result));
        }
    }

    /// Handles an answer from this node's core or from the leader.
    pub(super) fn on_outcome(&mut self, id: ChangeId, outcome: Outcome) {
        let outcome = match self.requests.get(id) {
            // A removed node gets no answer to its own removal, but it learns that it was removed.
            Some(pending) if self.is_removed() && pending.removes(self.core.id()) => {
                pending.done(outcome)
            }
            Some(pending) => pending.settle(outcome),
            None => return,
        };
        let leader = match &outcome {
            Outcome::Changed(Err(ChangeRefusal::NotLeader(leader))) => *leader,
            Outcome::Transferred(Err(TransferFailure::NotLeader)) => self.core.leader(),
            _ => None,
        };
        if leader.is_some_and(|leader| self.forward_request(id, leader)) {
            return;
        }
        if self.requests.get(id).is_some_and(|pending| pending.may_retry(&outcome)) {
            self.requests.retry_later(id, outcome, clock::now());
        } else {
            self.finish_request(id, outcome);
        }
    }

    /// Forwards one of this node's own requests to the leader. Returns whether that was possible.
    fn forward_request(&mut self, id: ChangeId, leader: NodeId) -> bool {
        let possible = self.requests.is_own(id)
            && leader != self.core.id()
            && self.transport.is_connected(leader);
        let Some(pending) = self.requests.get(id).filter(|_| possible) else { return false };
        let order = pending.order.clone();
        self.requests.forwarded(id, leader);
        self.send_forwarded(leader, &ForwardedRequest::Order { request: id.0, order });
        true
    }

    fn finish_request(&mut self, id: ChangeId, outcome: Outcome) {
        if let Some(pending) = self.requests.close(id) {
            self.answer(pending.requester, outcome);
        }
    }

    fn answer(&mut self, requester: Requester, outcome: Outcome) {
        match (requester, outcome) {
            (Requester::StateMachine(reply), Outcome::Changed(result)) => {
                drop(reply.try_send(result));
            }
            (Requester::StateMachineTransfer(reply), Outcome::Transferred(result)) => {
                // The asker may have gone.
                let _ = reply.try_send(result);
            }
            (Requester::Member(from, request), outcome) => {
                self.send_forwarded(from, &ForwardedRequest::Outcome { request, outcome });
            }
            (Requester::Joiner(connection), Outcome::Changed(result)) => {
                let reply = self.join_reply(result);
                self.transport.answer(connection, &reply);
            }
            (Requester::ThisNode, Outcome::Changed(Err(refusal))) => {
                // A lost answer is no refusal. The next check sees whether the list has the address.
                if refusal != ChangeRefusal::Unknown
                    && self.moves.refusals.allow(clock::now()).is_some()
                {
                    log::warn!("event=move_not_listed reason=\"{refusal:?}\"");
                }
            }
            // A peer's answer does not match the request.
            (
                Requester::StateMachine(_)
                | Requester::StateMachineTransfer(_)
                | Requester::Joiner(_)
                | Requester::ThisNode,
                _,
            ) => {}
        }
    }

    pub(super) fn send_forwarded(&mut self, to: NodeId, message: &ForwardedRequest) {
        if let Ok(payload) = postcard::to_vec(message) {
            self.transport.send(to, FrameKind::ForwardedRequest, payload);
        }
    }

    fn join_reply(&self, result: Result<Member, ChangeRefusal>) -> JoinReply {
        match result {
            Ok(member) => JoinReply::Joined {
                cluster: self.transport.me().cluster,
                epoch: self.transport.me().epoch,
                node: member.id,
                peers: self.vouched(),
            },
            Err(ChangeRefusal::NotLeader(leader)) => JoinReply::NotLeader(self.contact_of(leader)),
            Err(ChangeRefusal::Taken(member)) if member.id.is_witness() => {
                JoinReply::Taken(format!(
                    "{0} at {1} is already the witness: remove it first with `pickbox member remove {0}`, or take its \
                 place with a token from `pickbox token create --witness --node {0}`",
                    member.name, member.address
                ))
            }
            Err(ChangeRefusal::Taken(member)) => JoinReply::Taken(format!(
                "{0} at {1} is already a member: choose another name and address, or take its \
                 place with a token from `pickbox token create --node {0}`",
                member.name, member.address
            )),
            Err(ChangeRefusal::Connected(member)) => JoinReply::Taken(format!(
                "a member named {} is connected from {}: {STOP_IT_FIRST}",
                member.name, member.address
            )),
            Err(ChangeRefusal::TokenForOther(name)) => JoinReply::Taken(format!(
                "this join token is for a node named {name}: pass --node-id {name}, or \
                 create another token with `pickbox token create`"
            )),
            Err(ChangeRefusal::NoSuchToken | ChangeRefusal::NotListed) => {
                JoinReply::Taken(HandshakeRefusal::NotAdmitted.to_string())
            }
            Err(ChangeRefusal::Invalid) => {
                JoinReply::Taken("invalid node name or address".to_owned())
            }
            Err(ChangeRefusal::TooMany) => {
                JoinReply::Taken("the cluster has the maximum number of members".to_owned())
            }
            Err(_) => JoinReply::Later,
        }
    }

    fn contact_of(&self, leader: Option<NodeId>) -> Option<(String, Fingerprint)> {
        let leader = leader.filter(|leader| *leader != self.core.id())?;
        let member = self.core.members().get(leader)?;
        Some((member.address.clone(), member.key?))
    }
}

/// Whether this asker may make this request. Joining nodes have to contact the leader directly, and
/// a member may change no key but its own.
fn is_allowed(requester: &Requester, order: &RequestedAction) -> bool {
    match (requester, order) {
        (Requester::Member(..), RequestedAction::Change(Change::Join { .. })) => false,
        (Requester::Member(from, _), RequestedAction::Change(Change::Rekey { id, .. })) => {
            from == id
        }
        _ => true,
    }
}

/// Whether the names and addresses in a request are valid.
fn is_sound(order: &RequestedAction) -> bool {
    let is_address =
        |address: &str| address.len() <= hello::ADDRESS_BYTES_MAX && address::is_valid(address);
    match order {
        RequestedAction::Change(
            Change::Add { name, address, .. }
            | Change::Join { name, address, .. }
            | Change::Replace { name, address, .. },
        ) => check_name(name).is_ok() && is_address(address),
        RequestedAction::Change(Change::Readdress { address, .. }) => is_address(address),
        RequestedAction::Change(Change::IssueToken(token)) => {
            token.name.as_deref().is_none_or(|name| check_name(name).is_ok())
        }
        RequestedAction::Change(
            Change::Remove(_)
            | Change::Promote(_)
            | Change::Demote(_)
            | Change::Rekey { .. }
            | Change::RevokeToken(_),
        )
        | RequestedAction::Transfer(_) => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Security: a member, or a thief of its key, can neither change another member's key nor admit
    /// a node.
    #[test]
    fn a_member_orders_no_key_but_its_own() {
        let (two, key) = (NodeId::new(2), Fingerprint([1; 32]));
        let by_member = Requester::Member(two, 1);
        let rekey = |id| RequestedAction::Change(Change::Rekey { id, key });
        assert!(is_allowed(&by_member, &rekey(two)));
        assert!(!is_allowed(&by_member, &rekey(NodeId::new(1))));
        assert!(is_allowed(&Requester::ThisNode, &rekey(NodeId::new(1))));
        let (name, address) = ("node4".into(), "127.0.0.1:4".into());
        let join = Change::Join { name, address, key, warrant: JoinAuthorization::SameUser };
        assert!(!is_allowed(&by_member, &RequestedAction::Change(join)));
        assert!(is_allowed(&by_member, &RequestedAction::Change(Change::Remove(two))));
    }
}
