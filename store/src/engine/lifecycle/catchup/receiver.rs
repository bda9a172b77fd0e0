//! The progress of a *state* that is being received: the whole agreed tree, for a node that lacks entries which the
//! others have dropped. It is requested a page at a time.
//!
//! A state of a given position is the same on every node, so the transfer can outlast a change of the leader. It
//! *connects* to the leader's log if the leader still has the entries after its position; any other state is useless.

use pickbox_raft_core::ids::{LogPosition, NodeId};

use crate::engine::peer_message::PeerMessage;
use crate::index::{Cursor, Importer};

/// A request without an answer is repeated after this.
const ANSWER_MS: u64 = 2_000;
/// After so many requests without an answer, the leader is asked instead.
const SILENT_MAX: u32 = 3;
/// After refused states the next request waits longer and longer, up to this.
const REFUSED_MS_MAX: u64 = 64_000;

/// A state that is being received.
#[derive(Debug)]
pub(super) struct StateReceiver {
    /// The node that sends it.
    pub(super) from: NodeId,
    /// The last known leader, who is asked when `from` does not answer.
    leader: NodeId,
    /// A state before this position does not connect to the log of the leader.
    at_least: LogPosition,
    /// Where the missing page begins; `None` before the first.
    cursor: Option<Cursor>,
    pub(super) importer: Importer,
    /// When the next request is due.
    next_ms: u64,
    /// Requests since the last page.
    unanswered: u32,
    /// The states that were refused. The count ends with the receiver, when one is installed.
    refused: u32,
    /// Why the last one was refused.
    pub(super) refused_reason: Option<String>,
}

impl StateReceiver {
    pub(super) fn new(
        leader: NodeId,
        at_least: LogPosition,
        importer: Importer,
        now_ms: u64,
    ) -> Self {
        Self {
            from: leader,
            leader,
            at_least,
            cursor: None,
            importer,
            next_ms: now_ms,
            unanswered: 0,
            refused: 0,
            refused_reason: None,
        }
    }

    /// Notes that `leader` leads, and that its log begins behind `at_least`. The transfer stays with `from` while that
    /// answers.
    pub(super) fn update_leader(&mut self, leader: NodeId, at_least: LogPosition) {
        self.leader = leader;
        // The bound only rises. A lower one could let a state pass that does not connect to the shortest log that was
        // reported.
        if at_least.index > self.at_least.index {
            self.at_least = at_least;
        }
    }

    /// Begins again with the leader, because the received pages are useless. Without a `reason`, their sender has
    /// dropped that state, or it no longer connects. With one, this node's index has refused it, as for wrong sums or
    /// an unknown level. The next request then waits longer, so that a bad state is not transferred over and over.
    pub(super) fn restart(&mut self, importer: Importer, reason: Option<String>, now_ms: u64) {
        self.refused += u32::from(reason.is_some());
        let pause = ANSWER_MS.saturating_mul(1 << self.refused.min(5)).min(REFUSED_MS_MAX);
        let pause = if reason.is_some() { pause } else { ANSWER_MS };
        self.next_ms = now_ms + pause;
        self.from = self.leader;
        self.cursor = None;
        self.unanswered = 0;
        self.importer = importer;
        // The status shows the last refusal until a state is installed.
        self.refused_reason = reason.or(self.refused_reason.take());
    }

    /// The request for the missing page, and the node to ask.
    pub(super) fn next_request(&mut self, now_ms: u64) -> (NodeId, PeerMessage) {
        self.next_ms = now_ms + ANSWER_MS;
        let request = match (self.importer.position(), self.cursor) {
            (Some(position), Some(cursor)) => PeerMessage::Continue { position, cursor },
            _ => PeerMessage::Begin { at_least: self.at_least },
        };
        (self.from, request)
    }

    /// Whether the next request is due. Counts it, and turns to the leader if `from` is silent.
    pub(super) fn is_due(&mut self, now_ms: u64) -> bool {
        if now_ms < self.next_ms {
            return false;
        }
        self.unanswered += 1;
        // One lost answer is no reason to leave `from`: another node may not have this position, and the transfer would
        // begin again. If `from` is the leader, no better node is known, and it is asked again.
        if self.unanswered > SILENT_MAX && self.from != self.leader {
            log::info!("event=state_giver_silent from={} leader={}", self.from, self.leader);
            self.from = self.leader;
            self.unanswered = 0;
        }
        true
    }

    /// A page was received; the next one begins at `next`.
    pub(super) fn page_received(&mut self, next: Option<Cursor>) {
        self.cursor = next;
        self.unanswered = 0;
    }

    /// Whether a state of this position connects to the log of the leader.
    pub(super) fn is_enough(&self, position: Option<LogPosition>) -> bool {
        position.is_some_and(|position| position.index >= self.at_least.index)
    }

    /// Whether the received pages, or the expected ones, will connect to the log of the leader.
    pub(super) fn is_useful(&self) -> bool {
        match self.importer.position() {
            Some(position) => self.is_enough(Some(position)),
            // No page has come yet. Only the leader is sure to have a state that is new enough.
            None => self.from == self.leader,
        }
    }
}
