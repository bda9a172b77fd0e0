//! The queues by which the consensus thread and the state machine pass data to the bulk thread.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pickbox_raft_core::ids::{Fingerprint, NodeId};

use super::frame::{Frame, Parser};
use super::hello::Hello;
use super::stream::Stream;
use super::trust::Trust;
use super::waker::Waker;

/// Number of connections that may wait for the bulk thread.
const ARRIVALS_MAX: usize = 32;

/// An incoming content connection.
#[derive(Debug)]
pub(crate) struct IncomingBulk {
    pub(crate) hello: Hello,
    pub(crate) key: Fingerprint,
    pub(crate) stream: Stream,
    pub(crate) parser: Parser,
}

/// The outgoing queue for one peer.
#[derive(Debug, Default)]
pub(crate) struct PeerQueue {
    pub(crate) frames: VecDeque<Frame>,
    pub(crate) bytes: usize,
    /// Whether a sender was refused because the queue was full.
    pub(crate) was_full: bool,
}

/// Requests to the bulk thread.
#[derive(Debug, Default)]
pub(crate) struct BulkQueues {
    pub(crate) arrivals: VecDeque<IncomingBulk>,
    /// The peers that have connected for consensus, until they are taken.
    pub(crate) heard: BTreeSet<NodeId>,
    /// A new list of trusted members, until it is taken.
    pub(crate) trust: Option<Arc<Trust>>,
    /// One queue for each connected peer.
    pub(crate) by_peer: BTreeMap<NodeId, PeerQueue>,
    pub(crate) stop: bool,
}

impl BulkQueues {
    /// Whether the bulk thread has nothing to do here.
    pub(crate) fn is_idle(&self) -> bool {
        self.arrivals.is_empty()
            && self.heard.is_empty()
            && self.trust.is_none()
            && !self.stop
            && self.by_peer.values().all(|queue| queue.frames.is_empty())
    }
}

/// The shared queues. Each user holds the lock only briefly.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedBulkQueues {
    queues: Arc<Mutex<BulkQueues>>,
    bytes_sent: Arc<AtomicU64>,
    bytes_received: Arc<AtomicU64>,
}

impl SharedBulkQueues {
    pub(crate) fn lock(&self) -> MutexGuard<'_, BulkQueues> {
        // No code under the lock can leave the queues half changed.
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn count_sent(&self, bytes: usize) {
        self.bytes_sent.fetch_add(u64::try_from(bytes).unwrap_or_default(), Ordering::Relaxed);
    }

    pub(crate) fn count_received(&self, bytes: usize) {
        self.bytes_received.fetch_add(u64::try_from(bytes).unwrap_or_default(), Ordering::Relaxed);
    }

    pub(crate) fn bytes_sent(&self) -> u64 {
        self.bytes_sent.load(Ordering::Relaxed)
    }
}

/// The consensus thread's interface to the bulk thread. Dropping it ends the bulk thread.
#[derive(Debug)]
pub(crate) struct BulkControl {
    queues: SharedBulkQueues,
    waker: Waker,
}

impl BulkControl {
    pub(crate) fn new(queues: SharedBulkQueues, waker: Waker) -> Self {
        Self { queues, waker }
    }

    /// Passes on an accepted connection. Excess connections are dropped; the peer dials again.
    pub(crate) fn adopt(&self, arrival: IncomingBulk) {
        let mut queues = self.queues.lock();
        if queues.arrivals.len() < ARRIVALS_MAX {
            queues.arrivals.push_back(arrival);
        }
        drop(queues);
        self.waker.wake();
    }

    /// A peer has connected for consensus, so it can be dialed for contents too.
    pub(crate) fn heard(&self, peer: NodeId) {
        self.queues.lock().heard.insert(peer);
        self.waker.wake();
    }

    pub(crate) fn set_trust(&self, trust: Arc<Trust>) {
        self.queues.lock().trust = Some(trust);
        self.waker.wake();
    }

    pub(crate) fn bytes_sent(&self) -> u64 {
        self.queues.bytes_sent()
    }

    pub(crate) fn bytes_received(&self) -> u64 {
        self.queues.bytes_received.load(Ordering::Relaxed)
    }
}

impl Drop for BulkControl {
    fn drop(&mut self) {
        self.queues.lock().stop = true;
        self.waker.wake();
    }
}
