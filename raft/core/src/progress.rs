//! The leader's record of one peer, and the flow control for it.

use alloc::collections::VecDeque;
use core::time::Duration;

use crate::ids::{Index, LogPosition, NodeId};
use crate::limits::INFLIGHT_MESSAGES_MAX;
use crate::time::Time;
use crate::witness::Pace;

#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    /// Up to here the peer's log equals ours and is durable.
    pub(crate) matched: Index,
    /// The next entry to send.
    pub(crate) next: Index,
    pub(crate) flow: Flow,
    /// When it was last heard in this term, or when this leader began to send to it.
    pub(crate) heard: Time,
    /// Whether it has answered in this term, since its connection was last lost.
    pub(crate) answered: bool,
    /// The latest heartbeat round that it answered.
    pub(crate) round: u64,
    /// As last reported, like the next two.
    pub(crate) applied: Index,
    pub(crate) placed: Index,
    pub(crate) sync_time: Duration,
    /// The commit index that was last sent to it.
    pub(crate) commit_sent: Index,
    /// For a learner: the end of the log when the current catch-up round began, and the time of
    /// that (thesis, 4.2.1).
    pub(crate) goal: Option<(Index, Time)>,
    /// Whether old entries for it are being read from disk.
    pub(crate) reading: bool,
    /// Followed only in a cluster with a witness.
    pub(crate) pace: Pace,
}

/// How entries are sent to a peer.
#[derive(Clone, Debug, Hash)]
pub(crate) enum Flow {
    /// The last common entry is unknown: send one append, then wait for its answer or for the next
    /// heartbeat answer.
    Probe { paused: bool },
    /// Send entries until the window is full.
    Replicate(Window),
    /// It needs entries that the log no longer has: send none until it has a whole state.
    Snapshot { at_least: LogPosition },
}

/// Appends sent and not yet acknowledged.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Window {
    sent: VecDeque<(Index, u64)>,
    bytes: u64,
}

impl Window {
    fn is_full(&self, bytes_max: u64) -> bool {
        self.bytes >= bytes_max || self.sent.len() >= INFLIGHT_MESSAGES_MAX
    }

    fn push(&mut self, last: Index, bytes: u64) {
        self.sent.push_back((last, bytes));
        self.bytes += bytes;
    }

    fn acknowledge(&mut self, matched: Index) {
        while let Some((_, bytes)) = self.sent.front().filter(|(last, _)| *last <= matched) {
            self.bytes -= *bytes;
            self.sent.pop_front();
        }
    }
}

impl Peer {
    /// A peer with unknown progress. The leader first tries `next`.
    pub(crate) fn new(id: NodeId, next: Index, now: Time) -> Self {
        Self {
            id,
            matched: Index::ZERO,
            next,
            flow: Flow::Probe { paused: false },
            heard: now,
            answered: false,
            round: 0,
            applied: Index::ZERO,
            placed: Index::ZERO,
            sync_time: Duration::ZERO,
            commit_sent: Index::ZERO,
            goal: None,
            reading: false,
            pace: Pace::default(),
        }
    }

    /// Whether an append may be sent, with at most this many unacknowledged bytes.
    pub(crate) fn may_send(&self, inflight_bytes_max: u64) -> bool {
        match &self.flow {
            Flow::Probe { paused } => !paused,
            Flow::Replicate(window) => !window.is_full(inflight_bytes_max),
            Flow::Snapshot { .. } => false,
        }
    }

    pub(crate) fn on_sent(&mut self, last: Index, bytes: u64) {
        match &mut self.flow {
            Flow::Probe { paused } => *paused = true,
            Flow::Replicate(window) => {
                window.push(last, bytes);
                self.next = last.next();
            }
            Flow::Snapshot { .. } => {}
        }
    }

    /// The peer has everything up to `matched`. Our own log begins at `base`.
    pub(crate) fn on_matched(&mut self, matched: Index, base: Index) {
        self.matched = self.matched.max(matched);
        self.next = self.next.max(self.matched.next());
        match &mut self.flow {
            Flow::Probe { .. } => self.flow = Flow::Replicate(Window::default()),
            Flow::Replicate(window) => window.acknowledge(self.matched),
            Flow::Snapshot { .. } if self.matched >= base => self.probe(),
            Flow::Snapshot { .. } => {}
        }
    }

    /// Continues a learner's catch-up. Returns how long the current round took, if it ends now.
    pub(crate) fn catch_up_round(&mut self, last: Index, now: Time) -> Option<Duration> {
        let (goal, began) = *self.goal.get_or_insert((last, now));
        if self.matched < goal {
            return None;
        }
        self.goal = Some((last, now));
        Some(now.since(began))
    }

    /// Restarts from the last acknowledged entry.
    pub(crate) fn probe(&mut self) {
        self.next = self.matched.next();
        self.flow = Flow::Probe { paused: false };
    }

    /// What was sent to it may be lost.
    pub(crate) fn on_unreachable(&mut self) {
        self.answered = false;
        if matches!(self.flow, Flow::Replicate(_)) {
            self.probe();
        }
    }

    /// Whether a rejection of `previous` is news. It is not if a later append has succeeded since.
    pub(crate) fn is_news(&self, previous: Index) -> bool {
        match &self.flow {
            Flow::Probe { .. } => previous.next() == self.next,
            Flow::Replicate(_) => previous > self.matched,
            Flow::Snapshot { .. } => false,
        }
    }
}
