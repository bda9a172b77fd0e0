//! Gives elections more time while their answers come too late.
//!
//! Only an answer that does come counts. Silence does not: a partition or a dead majority would otherwise leave the
//! cluster slow to elect when it ends. The time in which a follower misses its leader never grows.

use core::time::Duration;

use crate::ids::Term;
use crate::message::{Ballot, Body};
use crate::time::Time;

/// The time of an election doubles at most so often. A vote that takes longer still counts when it arrives.
const DOUBLINGS_MAX: u32 = 3;
/// A late answer says nothing about the elections after this time.
const FORGOTTEN_AFTER: Duration = Duration::from_mins(1);

/// How much longer than usual this node waits for the outcome of an election.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backoff {
    pub(crate) doublings: u32,
    /// When the last late answer came.
    pub(crate) doubled: Time,
    /// The term of the last election for which this node, as candidate or voter, has waited in vain.
    pub(crate) overdue: Option<Term>,
}

impl Backoff {
    /// The time for an election, if it is usually `timeout`.
    pub(crate) fn stretch(&self, timeout: Duration, now: Time) -> Duration {
        timeout.saturating_mul(1 << self.doublings(now))
    }

    /// The time for the election of this term has run out.
    pub(crate) fn on_timeout(&mut self, term: Term) {
        self.overdue = Some(term);
    }

    /// A message has arrived. A candidate waits for votes, and a voter for the first word of the winner.
    pub(crate) fn on_message(&mut self, term: Term, body: &Body, now: Time) {
        let is_outcome = matches!(
            body,
            Body::VoteReply { ballot: Ballot::Real | Ballot::Handover, .. }
                | Body::Append { .. }
                | Body::Heartbeat { .. }
        );
        if is_outcome {
            self.on_answer(term, now);
        }
    }

    /// Something has come that the election of this term waited for. Returns whether it is late.
    pub(crate) fn on_answer(&mut self, term: Term, now: Time) -> bool {
        let is_late = self.overdue.take_if(|overdue| *overdue == term).is_some();
        if is_late {
            self.doublings = DOUBLINGS_MAX.min(self.doublings(now) + 1);
            self.doubled = now;
        }
        is_late
    }

    fn doublings(&self, now: Time) -> u32 {
        if now.since(self.doubled) < FORGOTTEN_AFTER { self.doublings } else { 0 }
    }
}
