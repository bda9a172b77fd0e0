//! Measures the replication latency: the time from the detection of an edit until all other nodes have placed it.
//!
//! That takes a question to each node. So only one edit is *followed* at a time, and only while a client looks at the
//! status; an idle or unobserved cluster pays nothing.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::node_status::{ReplicationLatency, SPREAD_MS};

use crate::placed::LocalId;

/// The id that each question about the followed edit carries, so that its answer comes here and not to a waiting
/// client. The ids of clients' waits begin at 1.
pub(super) const FOLLOWS: u64 = 0;
/// Edits are followed for so long after a request for the cluster's status.
const LOOKED_MS: u64 = 60_000;
/// Time from one followed edit to the next. The questions about it compete with the edit for the processors.
pub(in crate::engine) const FOLLOW_EVERY_MS: u64 = 1_000;
/// An edit is followed no longer than this.
pub(in crate::engine) const GIVE_UP_MS: u64 = 10_000;

/// The edit that is followed.
#[derive(Debug)]
struct FollowedEdit {
    row: LocalId,
    found_ms: u64,
    /// Its entry, and the nodes that have not placed it. `None` while it is not in the log.
    landed: Option<(Index, BTreeSet<NodeId>)>,
}

/// The measured latencies, and the edit that is followed.
#[derive(Debug, Default)]
pub(in crate::engine) struct LatencyTracker {
    /// No edit is followed before this time, because one was followed just now.
    from_ms: u64,
    /// No edit is followed from this time on, unless a client looks again.
    until_ms: u64,
    followed: Option<FollowedEdit>,
    pub(in crate::engine) spread: ReplicationLatency,
}

impl LatencyTracker {
    /// A client looks at the cluster's status.
    pub(super) fn looked_at(&mut self, now_ms: u64) {
        self.until_ms = now_ms + LOOKED_MS;
    }

    /// Follows an edit if a client has looked lately, no other edit is being followed, and the last one began long
    /// enough ago.
    pub(super) fn follow(&mut self, row: LocalId, now_ms: u64) {
        if self.followed.is_none() && (self.from_ms..self.until_ms).contains(&now_ms) {
            self.from_ms = now_ms + FOLLOW_EVERY_MS;
            self.followed = Some(FollowedEdit { row, found_ms: now_ms, landed: None });
        }
    }

    /// These rows are in the log. Returns whether the followed edit is among them; then these nodes have to
    /// place it.
    pub(super) fn landed(&mut self, rows: &[LocalId], index: Index, peers: &[NodeId]) -> bool {
        // A second edit of the row may land while the first is followed. It must not move the goal to a later entry.
        let is_it = |followed: &&mut FollowedEdit| {
            followed.landed.is_none() && rows.contains(&followed.row)
        };
        let Some(followed) = self.followed.as_mut().filter(is_it) else { return false };
        followed.landed = Some((index, peers.iter().copied().collect()));
        true
    }

    /// The entry of the followed edit.
    pub(super) fn landed_index(&self) -> Option<Index> {
        let landed = self.followed.as_ref().and_then(|followed| followed.landed.as_ref());
        landed.map(|(index, _)| *index)
    }

    /// Waits no longer for `peer`, which has placed the edit or cannot be reached. The measurement ends with the last
    /// node, so it gives the latency to the reachable ones. `None` only checks for that end, which a cluster without
    /// peers needs.
    pub(super) fn placed_by(&mut self, peer: Option<NodeId>, now_ms: u64) {
        let followed = self.followed.as_mut();
        let Some((_, missing)) = followed.and_then(|followed| followed.landed.as_mut()) else {
            return;
        };
        if let Some(peer) = peer {
            missing.remove(&peer);
        }
        if missing.is_empty() {
            self.end(now_ms);
        }
    }

    /// Ends a measurement that takes too long, so that the next edit can be followed. It counts with the time so far,
    /// so that slow edits show in the result.
    pub(super) fn end_late(&mut self, now_ms: u64) {
        let found_ms = self.followed.as_ref().map(|followed| followed.found_ms);
        if found_ms.is_some_and(|found_ms| now_ms >= found_ms + GIVE_UP_MS) {
            self.end(now_ms);
        }
    }

    fn end(&mut self, now_ms: u64) {
        let Some(FollowedEdit { found_ms, .. }) = self.followed.take() else { return };
        let took_ms = now_ms.saturating_sub(found_ms);
        let at = SPREAD_MS.partition_point(|bound_ms| *bound_ms <= took_ms);
        if let Some(count) = self.spread.counts.get_mut(at) {
            *count += 1;
        }
    }
}
