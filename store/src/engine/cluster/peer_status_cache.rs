//! The last status of each other node, and the clients that wait for a newer one.
//!
//! Nodes are asked only when a client looks, and an answer is reused for a moment, so that many clients cost no more
//! than one. A node that does not answer delays clients only briefly: they get its last status, marked as silent.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::node_status::NodeStatus;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::requests::{Answer, PeerReport, Request};

/// A status is not requested again for so long.
pub(in crate::engine) const FRESH_MS: u64 = 250;
/// Clients wait for the status of a node for so long.
pub(in crate::engine) const ANSWER_MS: u64 = 1_000;
/// An unanswered request is repeated after this: it may be lost, and standbys judge by the answers whether a writer lives.
const RESEND_MS: u64 = 1_500;
/// Clients wait again for a node that did not answer after this. Until then they do not, or a dead node would slow down
/// every one of them.
pub(in crate::engine) const ASK_AGAIN_MS: u64 = 5_000;
/// Clients that may wait for the other nodes; one more is answered with what is known.
pub(in crate::engine) const STATUS_REQUESTS_MAX: usize = 64;

/// The status of one other node.
#[derive(Debug, Default)]
struct CachedStatus {
    /// The time of the request that is not answered yet.
    asked_ms: Option<u64>,
    /// When that request was last sent.
    sent_ms: u64,
    /// The last answer and its time.
    heard: Option<(u64, Box<NodeStatus>)>,
    /// Whether a message could not be sent to the node since its last answer.
    is_unreachable: bool,
    /// Whether the answer must not be reused: the node was joining, or has confirmed a later entry since.
    is_outdated: bool,
    /// A hash of the path of the node's folder; zero if that is unknown. By it, the status counts the hosts that have
    /// the folder at another path.
    path_hash: u64,
}

/// The status of all other nodes, and the clients that wait.
#[derive(Debug, Default)]
pub(in crate::engine) struct PeerStatusCache {
    waiting: Vec<Request>,
    known: BTreeMap<NodeId, CachedStatus>,
}

impl PeerStatusCache {
    /// How many clients wait.
    pub(in crate::engine) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn push(&mut self, request: Request) {
        self.waiting.push(request);
    }

    pub(super) fn take_waiting(&mut self) -> Vec<Request> {
        std::mem::take(&mut self.waiting)
    }

    /// Forgets nodes that have left the cluster.
    pub(super) fn keep_members(&mut self, members: &[NodeId]) {
        self.known.retain(|id, _| members.contains(id));
    }

    /// Lets no answer be reused that has come so far.
    pub(super) fn outdate(&mut self) {
        self.known.values_mut().for_each(|known| known.is_outdated = true);
    }

    /// Whether a node has to be asked now. If so, this counts as asked.
    pub(in crate::engine) fn ask(&mut self, peer: NodeId, now_ms: u64) -> bool {
        let is_due = self.is_due(peer, now_ms);
        if is_due {
            let known = self.known.entry(peer).or_default();
            // A repetition keeps the time of the first request, by which clients stop waiting.
            let is_repeated =
                known.asked_ms.is_some_and(|asked_ms| now_ms < asked_ms + ASK_AGAIN_MS);
            if !is_repeated {
                known.asked_ms = Some(now_ms);
            }
            known.sent_ms = now_ms;
        }
        is_due
    }

    fn is_due(&self, peer: NodeId, now_ms: u64) -> bool {
        let is_within = |since_ms: u64, ms| now_ms.saturating_sub(since_ms) < ms;
        let Some(CachedStatus { asked_ms, sent_ms, heard, is_outdated, .. }) =
            self.known.get(&peer)
        else {
            return true;
        };
        match (asked_ms, heard) {
            (Some(_), _) => !is_within(*sent_ms, RESEND_MS),
            (None, Some((heard_ms, _))) => *is_outdated || !is_within(*heard_ms, FRESH_MS),
            (None, None) => true,
        }
    }

    /// Whether clients wait and all answers have come, or are late. Without waiting clients, each pass would build a
    /// status for nobody. Without the time limit, a dead node would keep them all waiting.
    pub(super) fn is_complete(&self, now_ms: u64) -> bool {
        let mut asked = self.known.values().filter_map(|known| known.asked_ms);
        !self.waiting.is_empty()
            && !asked.any(|asked_ms| now_ms.saturating_sub(asked_ms) < ANSWER_MS)
    }

    /// The status of a node as clients see it.
    pub(super) fn neighbour(&self, id: NodeId, now_ms: u64) -> PeerReport {
        let known = self.known.get(&id);
        let heard = known.and_then(|known| known.heard.as_ref());
        PeerReport {
            id,
            // A node that was unreachable stays silent until it answers. Even if it is connected again, its last status
            // may be one of its former run.
            silent: known.is_some_and(|known| known.asked_ms.is_some() || known.is_unreachable),
            vitals: heard.map(|(at_ms, vitals)| (now_ms.saturating_sub(*at_ms), vitals.clone())),
            path_hash: known.map_or(0, |known| known.path_hash),
        }
    }

    /// The status of a node, if it answered the last request.
    /// With an open request, or after the node was unreachable, the last one may be of a former run and release.
    /// The caller judges by it which messages the node understands, and one that it does not would end in a timeout.
    pub(in crate::engine) fn current(&self, id: NodeId) -> Option<&NodeStatus> {
        let known = self
            .known
            .get(&id)
            .filter(|known| known.asked_ms.is_none() && !known.is_unreachable)?;
        known.heard.as_ref().map(|(_, status)| &**status)
    }

    /// Whether a node was asked, can be reached, and has not reported since a time.
    pub(in crate::engine) fn is_awaited(&self, id: NodeId, since_ms: u64) -> bool {
        self.known.get(&id).is_some_and(|known| {
            // The caller holds work back for the answer. That would be in vain if no request is open or the node cannot
            // be reached, and needless if a recent status is here.
            let is_old = known.heard.as_ref().is_none_or(|(heard_ms, _)| *heard_ms < since_ms);
            known.asked_ms.is_some() && !known.is_unreachable && is_old
        })
    }

    /// The last status of a node, however old.
    pub(in crate::engine) fn last_heard(&self, id: NodeId) -> Option<&NodeStatus> {
        self.known.get(&id)?.heard.as_ref().map(|(_, status)| &**status)
    }

    /// The statuses that have come since a time.
    pub(in crate::engine) fn heard_since(
        &self,
        since_ms: u64,
    ) -> impl Iterator<Item = &NodeStatus> {
        let heard = self.known.values().filter_map(|known| known.heard.as_ref());
        heard.filter(move |(at_ms, _)| *at_ms >= since_ms).map(|(_, status)| &**status)
    }

    /// Another node reports its status. It is dropped if that node was never asked, or has left the cluster.
    pub(in crate::engine) fn take_status(
        &mut self,
        from: NodeId,
        status: Box<NodeStatus>,
        now_ms: u64,
    ) {
        if let Some(known) = self.known.get_mut(&from) {
            // The problem that a node is joining usually ends within milliseconds, and a script checks the status right
            // after. So such an answer is not reused.
            let is_outdated =
                status.typed_alarms.iter().any(|alarm| alarm.kind == ProblemKind::Joining);
            *known = CachedStatus {
                heard: Some((now_ms, status)),
                is_outdated,
                ..CachedStatus::default()
            };
        }
    }

    /// Notes the hash of its folder's path that a node has sent with its status. Call it after `take_status`, which
    /// clears the hash.
    pub(super) fn note_path(&mut self, from: NodeId, path_hash: u64) {
        self.known.entry(from).and_modify(|known| known.path_hash = path_hash);
    }

    /// A node has confirmed an entry to a client. A status from before the node applied that entry would contradict
    /// this, and is not reused. Whether the status shows the entry as placed is not checked.
    pub(super) fn note_confirmed(&mut self, from: NodeId, index: Index) {
        if let Some(CachedStatus { heard: Some((_, status)), is_outdated, .. }) =
            self.known.get_mut(&from)
        {
            *is_outdated |= status.applied_index < index.get();
        }
    }

    /// Waits no longer for a node that cannot be reached. The next client causes a new request, unless the last answer
    /// is still fresh (`FRESH_MS`).
    pub(in crate::engine) fn skip_peer(&mut self, peer: NodeId) {
        if let Some(known) = self.known.get_mut(&peer) {
            known.asked_ms = None;
            known.is_unreachable = true;
        }
    }

    /// Refuses the clients that wait.
    pub(in crate::engine) fn give_up(&mut self, answer: &Answer) {
        for request in self.take_waiting() {
            (request.reply)(answer.clone());
        }
    }
}
