//! Decides which peer to ask for a patch, and when to stop waiting for it.
//!
//! A peer that hangs keeps its connection, and looks just like one that is still making the patch. So after a while the
//! next peer is asked as well, and the first answer counts.

use std::collections::BTreeMap;
use std::time::Duration;

use pickbox_raft_core::ids::NodeId;

use crate::contents::machine::STALL;

/// How long a peer may take to make a patch. It answers in any case, unless it hangs or has had to drop its messages.
const ANSWER_WAIT: Duration = Duration::from_mins(2);
/// The speed at which a slow peer makes a patch. Asking another one sooner would only make both do the work.
const MAKING_BYTES_PER_SECOND: u64 = 32 << 20;

/// What to do next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum InquiryStep {
    Ask(NodeId),
    Wait,
    /// All peers were asked, and none will answer any more.
    GiveUp,
}

/// The state of the request to one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Open { since: Duration },
    Closed,
}

/// The requests for one version of a file.
#[derive(Debug)]
pub(super) struct Inquiry {
    /// A peer that has just offered a patch from this version. So it has the version, and it does not hang.
    likely_source: Option<NodeId>,
    /// How long one peer is waited for before the next is asked as well.
    patience: Duration,
    requests: BTreeMap<NodeId, Request>,
    patient_until: Option<Duration>,
}

impl Inquiry {
    /// Begins an inquiry for a version of about `size` bytes.
    pub(super) fn new(size: u64, likely_source: Option<NodeId>) -> Self {
        let patience = STALL + Duration::from_secs(size / MAKING_BYTES_PER_SECOND);
        Self { likely_source, patience, requests: BTreeMap::new(), patient_until: None }
    }

    /// Decides on the next step, and counts the peer that it names as asked. `peers` are the connected ones.
    pub(super) fn next_step(&mut self, peers: &[NodeId], now: Duration) -> InquiryStep {
        let mut latest_open = None;
        for (peer, request) in &mut self.requests {
            let Request::Open { since } = *request else { continue };
            if peers.contains(peer) && now < since + ANSWER_WAIT {
                latest_open = latest_open.max(Some(since));
            } else {
                *request = Request::Closed;
            }
        }
        self.patient_until =
            latest_open.map(|since| since + self.patience).filter(|end| now < *end);
        if self.patient_until.is_some() {
            return InquiryStep::Wait;
        }
        let first = self.likely_source.iter().filter(|peer| peers.contains(peer));
        match first.chain(peers).find(|peer| !self.requests.contains_key(peer)) {
            Some(&peer) => {
                self.requests.insert(peer, Request::Open { since: now });
                self.patient_until = Some(now + self.patience);
                InquiryStep::Ask(peer)
            }
            None if latest_open.is_some() => InquiryStep::Wait,
            None => InquiryStep::GiveUp,
        }
    }

    /// When the next step may differ from the last one, although no answer has come.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.patient_until
    }

    /// Notes the answer of a peer. Returns whether one was awaited.
    pub(super) fn answered(&mut self, peer: NodeId) -> bool {
        let is_awaited = self.awaits(peer);
        if is_awaited {
            self.requests.insert(peer, Request::Closed);
        }
        is_awaited
    }

    /// Forgets an open request whose answer is lost or cannot be used now, so that the peer can be asked again.
    pub(super) fn withdraw(&mut self, peer: NodeId) {
        if self.awaits(peer) {
            self.requests.remove(&peer);
        }
    }

    /// Whether this peer was asked, and nothing more can come of that.
    pub(super) fn is_done_with(&self, peer: NodeId) -> bool {
        self.requests.get(&peer) == Some(&Request::Closed)
    }

    fn awaits(&self, peer: NodeId) -> bool {
        matches!(self.requests.get(&peer), Some(Request::Open { .. }))
    }
}

#[cfg(test)]
mod tests {
    use super::InquiryStep::{Ask, GiveUp, Wait};
    use super::*;

    const ONE: NodeId = NodeId::new(1);
    const TWO: NodeId = NodeId::new(2);
    const BOTH: &[NodeId] = &[ONE, TWO];
    const START: Duration = Duration::ZERO;

    #[test]
    fn the_likely_source_is_asked_first_if_it_is_connected() {
        assert_eq!(Inquiry::new(0, Some(TWO)).next_step(BOTH, START), Ask(TWO));
        assert_eq!(Inquiry::new(0, Some(TWO)).next_step(&[ONE], START), Ask(ONE));
    }

    #[test]
    fn a_silent_peer_is_joined_by_the_next_and_may_still_answer() {
        let mut inquiry = Inquiry::new(0, None);
        assert_eq!(inquiry.next_step(BOTH, START), Ask(ONE));
        assert_eq!(inquiry.next_step(BOTH, STALL / 2), Wait);
        assert_eq!(inquiry.next_step(BOTH, STALL), Ask(TWO));
        assert!(inquiry.answered(TWO));
        assert_eq!(inquiry.next_step(BOTH, ANSWER_WAIT / 2), Wait);
        assert!(inquiry.is_done_with(TWO) && !inquiry.is_done_with(ONE));
        assert!(inquiry.answered(ONE));
        assert_eq!(inquiry.next_step(BOTH, ANSWER_WAIT / 2), GiveUp);
    }

    #[test]
    fn a_large_version_gets_more_time_but_not_without_end() {
        let mut inquiry = Inquiry::new(1 << 40, None);
        assert_eq!(inquiry.next_step(BOTH, START), Ask(ONE));
        assert_eq!(inquiry.next_step(BOTH, ANSWER_WAIT / 2), Wait);
        assert_eq!(inquiry.next_step(BOTH, ANSWER_WAIT), Ask(TWO));
        assert!(!inquiry.answered(ONE));
    }

    #[test]
    fn a_lost_request_is_repeated() {
        let mut inquiry = Inquiry::new(0, None);
        assert_eq!(inquiry.next_step(BOTH, START), Ask(ONE));
        inquiry.withdraw(ONE);
        assert_eq!(inquiry.next_step(BOTH, START), Ask(ONE));
    }
}
