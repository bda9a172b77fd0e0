//! Transfer of the whole agreed tree to a node that was away for longer than the log reaches.
//!
//! The tree is sent in pages. The contents of files follow by hash when the files are placed.
//!
//! A state is identified by its log position, because every node makes the same of the log up to there. So a page is
//! identified by position and number, and a broken connection costs only the page that was on its way. The [`receiver`]
//! asks for one page at a time, from any node. The [`sender`] limits the pages per tick, so that its own entries do not
//! wait, and keeps the log from the position on, so that the receiver can continue from there.

mod receive;
mod receiver;
mod send;
pub(in crate::engine) mod sender;

use std::collections::BTreeMap;

#[cfg(test)]
use pickbox_raft_core::ids::LogPosition;
use pickbox_raft_core::ids::{Index, NodeId};

use self::receiver::StateReceiver;
use self::sender::{
    HELD_LOG_BYTES_MAX, PAGE_BYTES, PAGES_PER_TICK_MAX, PageRequest, SERVED_MAX, SNAPSHOT_IDLE_MS,
    StateSender,
};

/// Both sides of the transfer.
#[derive(Debug)]
pub(in crate::engine) struct StateTransfer {
    /// The approximate size of a page.
    pub(in crate::engine) page_bytes: usize,
    receiver: Option<StateReceiver>,
    senders: BTreeMap<NodeId, StateSender>,
    /// The peer that got the last page: the next page goes to another one, if any waits.
    last_served: Option<NodeId>,
    /// Pages sent since the last tick.
    sent_pages: usize,
    /// Bytes of all entries that were applied since the start.
    applied_bytes: u64,
}

impl Default for StateTransfer {
    fn default() -> Self {
        Self {
            page_bytes: PAGE_BYTES,
            receiver: None,
            senders: BTreeMap::new(),
            last_served: None,
            sent_pages: 0,
            applied_bytes: 0,
        }
    }
}

impl StateTransfer {
    pub(in crate::engine) fn is_active(&self) -> bool {
        self.receiver.is_some() || !self.senders.is_empty()
    }

    /// Notes the request of a peer until its turn comes. The request of a new peer is dropped while [`SERVED_MAX`]
    /// others are being served, since each of them keeps a snapshot of the index and a part of the log.
    fn request(&mut self, from: NodeId, request: PageRequest, now_ms: u64) {
        // A peer that has its last page does not count, or it would keep others waiting until it is dropped as idle. A
        // peer that is being served is never turned away, or no transfer would end once the limit is reached.
        if self.senders.values().filter(|sender| !sender.is_sent).count() >= SERVED_MAX
            && !self.senders.contains_key(&from)
        {
            // The peer repeats its request.
            return;
        }
        let sender = self.senders.entry(from).or_default();
        sender.used_ms = now_ms;
        sender.request = Some(request);
    }

    /// Whether a peer waits for a page that may be sent before the next tick.
    fn has_pages_to_send(&self) -> bool {
        // Without the limit, pages would take the engine's time and the connection from the entries of the log.
        self.sent_pages < PAGES_PER_TICK_MAX
            && self.senders.values().any(|sender| sender.request.is_some())
    }

    /// The peer that gets the next page, if one may be sent now. The waiting peers take turns.
    fn next_peer(&mut self) -> Option<NodeId> {
        if !self.has_pages_to_send() {
            return None;
        }
        let waiting = self.senders.iter().filter(|(_, sender)| sender.request.is_some());
        let peers: Vec<_> = waiting.map(|(peer, _)| *peer).collect();
        let next = peers.iter().find(|peer| Some(**peer) > self.last_served);
        let to = next.or(peers.first()).copied()?;
        self.last_served = Some(to);
        self.sent_pages += 1;
        Some(to)
    }

    /// Drops the snapshots of peers that have stopped asking, so that the log is not kept for them for ever.
    fn end_idle_senders(&mut self, now_ms: u64) {
        self.senders.retain(|_, sender| now_ms.saturating_sub(sender.used_ms) < SNAPSHOT_IDLE_MS);
    }

    /// Whether the log is still kept for a snapshot that was taken when `begun_bytes` of entries were applied. The
    /// limit keeps a slow receiver from filling this disk. Past it the pages still go out, but the receiver may need a
    /// newer state afterwards.
    fn holds_log_for(&self, begun_bytes: u64) -> bool {
        self.applied_bytes.saturating_sub(begun_bytes) <= HELD_LOG_BYTES_MAX
    }

    /// The entry after which peers that receive a state need the log. Without it the state would not connect to the log,
    /// and a cluster that writes faster than it sends would have to send another one, again and again.
    pub(super) fn held_after(&self) -> Option<Index> {
        let holding = self.senders.values().filter(|sender| self.holds_log_for(sender.begun_bytes));
        holding.filter_map(StateSender::position).map(|position| position.index).min()
    }

    /// The position of the state that is sent to a peer.
    #[cfg(test)]
    pub(in crate::engine) fn given_to(&self, peer: NodeId) -> Option<LogPosition> {
        self.senders.get(&peer)?.position()
    }
}
