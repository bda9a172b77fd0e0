//! Pending requests to change the members or to hand over leadership.
//!
//! A request comes from the state machine, a joining node, another member that forwards it, or this
//! node itself after its address has changed. The leader's core handles it and answers when it is
//! done.
//!
//! A node that does not lead forwards its own requests, and repeats them for a while if there is no
//! leader or another change is under way. A joining node is given the leader's address, and repeats
//! the request itself.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crossbeam_channel::Sender;
use pickbox_raft_core::event::{Change, ChangeId, ChangeRefusal, TransferFailure};
use pickbox_raft_core::ids::{Incarnation, LogPosition, NodeId};
use pickbox_raft_core::members::{Member, Members};
use serde::{Deserialize, Serialize};

use crate::net::Vouched;
use crate::net::transport::ConnectionId;

/// Number of pending requests. Further ones are refused for the moment.
const REQUESTS_MAX: usize = 64;
/// How long a request is repeated.
const PATIENCE: Duration = Duration::from_secs(5);
/// How often a request is repeated.
const RETRY: Duration = Duration::from_millis(100);

/// Who gets the answer.
#[derive(Debug)]
pub(crate) enum Requester {
    /// The state machine, for a change.
    StateMachine(Sender<Result<Member, ChangeRefusal>>),
    /// The state machine, for a handover.
    StateMachineTransfer(Sender<Result<NodeId, TransferFailure>>),
    /// This node itself: its address has changed.
    ThisNode,
    /// A node that joins.
    Joiner(ConnectionId),
    /// Another member, with its own number for the request.
    Member(NodeId, u64),
}

impl Requester {
    /// Whether the request is this node's own. Only these are forwarded and repeated.
    const fn is_own(&self) -> bool {
        matches!(self, Self::StateMachine(_) | Self::StateMachineTransfer(_) | Self::ThisNode)
    }
}

/// The requested action.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RequestedAction {
    /// Change the members.
    Change(Change),
    /// Hand leadership over.
    Transfer(Option<NodeId>),
}

impl RequestedAction {
    /// Whether it may be repeated when its outcome is unknown.
    const fn is_idempotent(&self) -> bool {
        matches!(
            self,
            Self::Change(
                Change::Add { .. }
                    | Change::Remove(_)
                    | Change::Promote(_)
                    | Change::Demote(_)
                    | Change::Readdress { .. }
                    | Change::Rekey { .. }
                    | Change::IssueToken(_)
            )
        )
    }
}

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// Of a change of the members.
    Changed(Result<Member, ChangeRefusal>),
    /// Of a handover.
    Transferred(Result<NodeId, TransferFailure>),
}

/// A message between members about requests.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ForwardedRequest {
    /// Asks the leader to carry out a request.
    Order {
        /// Repeated in the answer.
        request: u64,
        /// The action.
        order: RequestedAction,
    },
    /// Answers [`ForwardedRequest::Order`].
    Outcome {
        /// The number of the request.
        request: u64,
        /// Its outcome.
        outcome: Outcome,
    },
    /// Asks for the list of members.
    AskPeers,
    /// Answers [`ForwardedRequest::AskPeers`].
    Peers(Vouched),
    /// The sender has had nothing to do for a while.
    Idle,
    /// The sender has work.
    Busy,
    /// Asks whether the receiver lives beside this other run of its node.
    AskAlive(Incarnation),
    /// Answers [`ForwardedRequest::AskAlive`].
    Alive {
        /// The sender's run.
        run: Incarnation,
        /// The run in the question.
        beside: Incarnation,
    },
    /// The sender is making progress with a long entry or with a state.
    Receiving,
    /// For a witness, in place of a whole state: a committed position from which its log can go on.
    Position {
        /// The position.
        at: LogPosition,
        /// The members as of that.
        members: Members,
    },
}

/// A pending request.
#[derive(Debug)]
pub(crate) struct MembershipRequest {
    pub(crate) requester: Requester,
    pub(crate) order: RequestedAction,
    /// The leader that it was forwarded to.
    forwarded: Option<NodeId>,
    /// When to repeat it; `None` while an answer is awaited.
    retry_at: Option<Instant>,
    /// When to give up.
    until: Instant,
    /// The last refusal.
    last_refusal: Option<Outcome>,
    /// Whether a leader had the request and its answer was lost.
    was_lost: bool,
    /// The member to remove, as it was when the request was made.
    subject: Option<Member>,
}

impl MembershipRequest {
    /// The outcome if time runs out: the last refusal, or "unknown" if a leader's answer was lost.
    pub(crate) fn final_outcome(&self) -> Outcome {
        let last_refusal = self.last_refusal.clone().filter(|_| !self.was_lost);
        last_refusal.unwrap_or_else(|| unknown(&self.order))
    }

    /// Whether repeating the request may help.
    pub(crate) fn may_retry(&self, outcome: &Outcome) -> bool {
        match outcome {
            Outcome::Changed(Err(refusal)) => match refusal {
                ChangeRefusal::NotLeader(_) | ChangeRefusal::InProgress { .. } => {
                    self.requester.is_own()
                }
                ChangeRefusal::Unknown => self.requester.is_own() && self.order.is_idempotent(),
                // The previous run of that node may have ended only just now.
                ChangeRefusal::Connected(_) => matches!(self.requester, Requester::Joiner(_)),
                _ => false,
            },
            Outcome::Transferred(Err(TransferFailure::NotLeader)) => self.requester.is_own(),
            _ => false,
        }
    }

    /// Whether it removes this member.
    pub(crate) fn removes(&self, id: NodeId) -> bool {
        self.order == RequestedAction::Change(Change::Remove(id))
    }

    /// The outcome after the removal.
    pub(crate) fn done(&self, outcome: Outcome) -> Outcome {
        self.subject.clone().map_or(outcome, |member| Outcome::Changed(Ok(member)))
    }

    /// Turns "no such member" into success if the member existed when its removal was requested: an
    /// earlier attempt has removed it.
    pub(crate) fn settle(&self, outcome: Outcome) -> Outcome {
        match (&outcome, &self.subject) {
            (Outcome::Changed(Err(ChangeRefusal::NoSuchMember(id))), Some(member))
                if *id == member.id =>
            {
                Outcome::Changed(Ok(member.clone()))
            }
            _ => outcome,
        }
    }

    fn retry_later(&mut self, now: Instant) {
        self.forwarded = None;
        self.retry_at = Some(now + RETRY);
    }
}

/// The outcome of a request whose answer was lost.
pub(crate) const fn unknown(order: &RequestedAction) -> Outcome {
    match order {
        RequestedAction::Change(_) => Outcome::Changed(Err(ChangeRefusal::Unknown)),
        RequestedAction::Transfer(_) => Outcome::Transferred(Err(TransferFailure::TimedOut)),
    }
}

/// All pending requests.
#[derive(Debug, Default)]
pub(crate) struct MembershipRequests {
    open: BTreeMap<ChangeId, MembershipRequest>,
    last: u64,
}

impl MembershipRequests {
    /// Adds a request under a new number. Returns the asker if there are too many.
    pub(crate) fn open(
        &mut self,
        requester: Requester,
        order: RequestedAction,
        subject: Option<Member>,
        now: Instant,
    ) -> Result<ChangeId, Requester> {
        if self.open.len() >= REQUESTS_MAX {
            return Err(requester);
        }
        self.last += 1;
        let id = ChangeId(self.last);
        let until = now + PATIENCE;
        let pending = MembershipRequest {
            requester,
            order,
            forwarded: None,
            retry_at: None,
            until,
            last_refusal: None,
            was_lost: false,
            subject,
        };
        self.open.insert(id, pending);
        Ok(id)
    }

    /// Removes a finished request.
    pub(crate) fn close(&mut self, id: ChangeId) -> Option<MembershipRequest> {
        self.open.remove(&id)
    }

    pub(crate) fn get(&self, id: ChangeId) -> Option<&MembershipRequest> {
        self.open.get(&id)
    }

    /// Whether this is one of this node's own requests.
    pub(crate) fn is_own(&self, id: ChangeId) -> bool {
        self.open.get(&id).is_some_and(|pending| pending.requester.is_own())
    }

    /// Whether this node is announcing a new address.
    pub(crate) fn is_announcing_address(&self) -> bool {
        self.open.values().any(|pending| matches!(pending.requester, Requester::ThisNode))
    }

    /// The handovers that this node carries out as leader.
    pub(crate) fn transfers(&self) -> Vec<ChangeId> {
        let here = |pending: &MembershipRequest| {
            matches!(pending.order, RequestedAction::Transfer(_)) && pending.forwarded.is_none()
        };
        let waiting =
            self.open.iter().filter(|(_, pending)| here(pending) && pending.retry_at.is_none());
        waiting.map(|(id, _)| *id).collect()
    }

    /// It was forwarded.
    pub(crate) fn forwarded(&mut self, id: ChangeId, to: NodeId) {
        if let Some(pending) = self.open.get_mut(&id) {
            (pending.forwarded, pending.retry_at) = (Some(to), None);
        }
    }

    /// It was refused, but may succeed later.
    pub(crate) fn retry_later(&mut self, id: ChangeId, outcome: Outcome, now: Instant) {
        if let Some(pending) = self.open.get_mut(&id) {
            pending.was_lost |= outcome == unknown(&pending.order);
            pending.last_refusal = Some(outcome);
            pending.retry_later(now);
        }
    }

    /// This member's answers will not come.
    pub(crate) fn lost(&mut self, member: NodeId, now: Instant) -> Vec<(ChangeId, Outcome)> {
        let forwarded =
            self.open.iter_mut().filter(|(_, pending)| pending.forwarded == Some(member));
        let mut unknowns = Vec::new();
        for (id, pending) in forwarded {
            pending.was_lost = true;
            if pending.order.is_idempotent() {
                pending.retry_later(now);
            } else {
                unknowns.push((*id, unknown(&pending.order)));
            }
        }
        unknowns
    }

    /// When the next request has to be repeated or given up.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let due = |pending: &MembershipRequest| {
            pending.retry_at.map_or(pending.until, |at| at.min(pending.until))
        };
        self.timed().map(|(_, pending)| due(pending)).min()
    }

    /// The requests to repeat now.
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<ChangeId> {
        let is_due = |pending: &MembershipRequest| pending.retry_at.is_some_and(|at| at <= now);
        let due: Vec<_> = self.timed().filter(|(_, w)| is_due(w)).map(|(id, _)| id).collect();
        for id in &due {
            if let Some(pending) = self.open.get_mut(id) {
                pending.retry_at = None;
            }
        }
        due
    }

    /// The requests to give up now, with their outcome.
    pub(crate) fn overdue(&self, now: Instant) -> Vec<(ChangeId, Outcome)> {
        let overdue = self.timed().filter(|(_, pending)| pending.until <= now);
        overdue.map(|(id, pending)| (id, pending.final_outcome())).collect()
    }

    /// The requests that this node repeats or waits for.
    fn timed(&self) -> impl Iterator<Item = (ChangeId, &MembershipRequest)> {
        let timed = |(_, pending): &(&ChangeId, &MembershipRequest)| {
            pending.requester.is_own() || pending.retry_at.is_some()
        };
        self.open.iter().filter(timed).map(|(id, pending)| (*id, pending))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The leader redials a member whose address changes, which can drop its answer.
    #[test]
    fn an_announcement_without_an_answer_makes_way_for_the_next() {
        let (mut requests, now) = (MembershipRequests::default(), pickbox_support::clock::now());
        let change = Change::Readdress { id: NodeId::new(1), address: "web1:1".to_owned() };
        let id = requests.open(Requester::ThisNode, RequestedAction::Change(change), None, now);
        requests.forwarded(id.unwrap(), NodeId::new(2));
        assert_eq!(requests.overdue(now + PATIENCE).len(), 1);
    }
}
