//! This node's one outstanding proposal, and when to send it again.
//!
//! A message may be lost or a leader may fail, so the proposal is repeated until the state machine
//! has seen it as an entry. A duplicate is harmless, because the serial identifies it when entries
//! are applied, but it takes space in the log. So there is no hurry.

use std::sync::Arc;
use std::time::{Duration, Instant};

use pickbox_raft_core::event::Refused;
use pickbox_raft_core::ids::{Incarnation, NodeId, Serial, Term};
use pickbox_raft_core::log::Proposal;
use pickbox_raft_core::message::ProposalRefusal;

use crate::api::ProposalError;

/// When to repeat a proposal that was forwarded and has no outcome.
const RESEND: Duration = Duration::from_secs(1);
/// When to repeat one that was refused as "busy" or "not leader".
const RETRY: Duration = Duration::from_millis(20);

/// The leader that got the proposal, and its term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    pub(crate) leader: NodeId,
    pub(crate) term: Term,
}

/// The proposal under way.
#[derive(Debug)]
struct PendingProposal {
    proposal: Arc<Proposal>,
    last: Option<Attempt>,
    /// When to send it again; `None`: only when the leader changes.
    retry_at: Option<Instant>,
}

/// The place for at most one proposal.
#[derive(Debug, Default)]
pub(crate) struct Outstanding(Option<PendingProposal>);

impl Outstanding {
    /// Replaces the outstanding proposal.
    pub(crate) fn put(&mut self, proposal: Arc<Proposal>, now: Instant) {
        self.0 = Some(PendingProposal { proposal, last: None, retry_at: Some(now) });
    }

    /// This serial, and so all before it, were applied.
    pub(crate) fn settle(&mut self, serial: Serial) {
        if self.0.as_ref().is_some_and(|pending| pending.proposal.serial <= serial) {
            self.0 = None;
        }
    }

    /// When to send it again, if nothing else happens.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.0.as_ref().and_then(|pending| pending.retry_at)
    }

    /// The proposal, if it should be sent to this leader now.
    pub(crate) fn due(&self, now: Instant, to: Attempt) -> Option<Arc<Proposal>> {
        let pending = self.0.as_ref()?;
        let due = pending.last != Some(to) || pending.retry_at.is_some_and(|at| at <= now);
        due.then(|| Arc::clone(&pending.proposal))
    }

    /// This node appended it as the leader. It stays in the log as long as the term lasts.
    pub(crate) fn appended(&mut self, at: Attempt) {
        self.tried(at, None);
    }

    /// It was forwarded to the leader.
    pub(crate) fn sent(&mut self, to: Attempt, now: Instant) {
        self.tried(to, Some(now + RESEND));
    }

    /// It could not be sent.
    pub(crate) fn postpone(&mut self, now: Instant) {
        if let Some(pending) = &mut self.0 {
            pending.retry_at = Some(now + RETRY);
        }
    }

    /// The connection to this leader broke: what was sent may be lost.
    pub(crate) fn lost(&mut self, leader: NodeId) {
        if let Some(pending) = &mut self.0
            && pending.last.is_some_and(|last| last.leader == leader)
        {
            pending.last = None;
        }
    }

    /// The leader refused it. `Some`: the state machine must decide what to do.
    pub(crate) fn refused(
        &mut self,
        incarnation: Incarnation,
        refused: &Refused,
        now: Instant,
    ) -> Option<ProposalError> {
        let pending = self.0.as_ref()?;
        if refused.incarnation != incarnation || refused.serial != pending.proposal.serial {
            return None;
        }
        let reason = match refused.reason {
            ProposalRefusal::NeedHolders => ProposalError::NeedHolders,
            ProposalRefusal::TooLarge => ProposalError::TooLarge,
            ProposalRefusal::Busy | ProposalRefusal::NotLeader(_) => {
                self.postpone(now);
                return None;
            }
        };
        self.0 = None;
        Some(reason)
    }

    fn tried(&mut self, attempt: Attempt, retry_at: Option<Instant>) {
        if let Some(pending) = &mut self.0 {
            pending.last = Some(attempt);
            pending.retry_at = retry_at;
        }
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::log::Payload;
    use pickbox_support::clock;

    use super::*;

    const RUN: Incarnation = Incarnation::new(9);

    fn proposal(serial: u64) -> Arc<Proposal> {
        Arc::new(Proposal {
            origin: NodeId::new(1),
            incarnation: RUN,
            serial: Serial::new(serial),
            holders: None,
            payload: Payload::Data(Vec::new()),
        })
    }

    fn to(leader: u64, term: u64) -> Attempt {
        Attempt { leader: NodeId::new(leader), term: Term::new(term) }
    }

    fn outstanding(now: Instant) -> Outstanding {
        let mut outstanding = Outstanding::default();
        outstanding.put(proposal(5), now);
        outstanding
    }

    fn refused(reason: ProposalRefusal) -> Refused {
        Refused { incarnation: RUN, serial: Serial::new(5), reason }
    }

    /// checklist 53: a proposal without an outcome is sent again after a while, and at once to a
    /// new leader.
    #[test]
    fn a_proposal_is_sent_again_late_or_to_a_new_leader() {
        let now = clock::now();
        let mut outstanding = outstanding(now);
        assert!(outstanding.due(now, to(2, 1)).is_some());
        outstanding.sent(to(2, 1), now);
        assert!(outstanding.due(now, to(2, 1)).is_none());
        assert_eq!(outstanding.deadline(), Some(now + RESEND));
        assert!(outstanding.due(now + RESEND, to(2, 1)).is_some());
        assert!(outstanding.due(now, to(2, 2)).is_some(), "the same node in a later term");
        assert!(outstanding.due(now, to(3, 2)).is_some(), "another leader");
    }

    /// An entry that this node appended as leader is not proposed again in the same term.
    #[test]
    fn what_the_leader_appended_itself_is_not_appended_twice() {
        let now = clock::now();
        let mut outstanding = outstanding(now);
        outstanding.appended(to(1, 4));
        assert_eq!(outstanding.deadline(), None);
        assert!(outstanding.due(now + 10 * RESEND, to(1, 4)).is_none());
        assert!(outstanding.due(now, to(1, 5)).is_some());
    }

    /// A message may be lost with a broken connection.
    #[test]
    fn a_broken_connection_to_the_leader_makes_it_due() {
        let now = clock::now();
        let mut outstanding = outstanding(now);
        outstanding.sent(to(2, 1), now);
        outstanding.lost(NodeId::new(3));
        assert!(outstanding.due(now, to(2, 1)).is_none(), "another's connection says nothing");
        outstanding.lost(NodeId::new(2));
        assert!(outstanding.due(now, to(2, 1)).is_some());
    }

    /// Temporary refusals are hidden from the state machine. Permanent ones are reported.
    #[test]
    fn only_lasting_refusals_are_told() {
        let now = clock::now();
        let mut outstanding = outstanding(now);
        outstanding.sent(to(2, 1), now);
        assert_eq!(outstanding.refused(RUN, &refused(ProposalRefusal::Busy), now), None);
        assert!(outstanding.due(now, to(2, 1)).is_none());
        assert!(outstanding.due(now + RETRY, to(2, 1)).is_some());
        let need = refused(ProposalRefusal::NeedHolders);
        assert_eq!(outstanding.refused(Incarnation::new(8), &need, now), None, "a former run's");
        assert_eq!(outstanding.refused(RUN, &need, now), Some(ProposalError::NeedHolders));
        assert!(outstanding.due(now + RESEND, to(2, 9)).is_none());
    }

    /// An applied serial settles itself and all earlier ones, but no later one.
    #[test]
    fn a_serial_seen_settles_itself_and_those_before() {
        let now = clock::now();
        let mut outstanding = outstanding(now);
        outstanding.settle(Serial::new(4));
        assert!(outstanding.due(now, to(2, 1)).is_some());
        outstanding.settle(Serial::new(6));
        assert!(outstanding.due(now, to(2, 1)).is_none());
    }
}
