//! Keeps the bulk work of this host from queueing ahead of the edits of others.
//!
//! A host can commit files faster than the others place them, and they place in the order of the log. So while other
//! hosts make changes too, many files go in small batches, each once the batch before the last is in all folders. The
//! queue is then in this host's outbox, and no order changes.

use std::collections::BTreeMap;

use pickbox_raft::core::ids::{Index as LogIndex, NodeId};

use crate::engine::cluster::peer_requests::{PeerRequest, PeerResponse};
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::name::RelPath;

/// The number of the questions about batches. No wait of a client gets it.
pub(in crate::engine) const PACES: u64 = u64::MAX;
/// For so long after a change of another host, the log counts as shared.
const SHARED_MS: u64 = 30_000;
/// The operations of a batch on a fast network.
const BATCH_OPS_MIN: usize = 24;
/// A batch gets one for each so many microseconds that a commit takes, so that a slow network or disk is not idle.
const US_PER_OP: u64 = 100;
/// A node is awaited for so long. One that is slower does not hold up the others.
const PATIENCE_MS: u64 = 1_000;
/// After this time its answer counts as lost.
const LOST_MS: u64 = 20_000;

/// The state of the batches.
#[derive(Debug, Default)]
pub(in crate::engine) struct BulkPace {
    shared_until_ms: u64,
    /// The shortest time that a commit has taken.
    fastest_us: Option<u64>,
    last_batch: Option<LogIndex>,
    /// When each node was asked that has not answered.
    asked_ms: BTreeMap<NodeId, u64>,
}

impl BulkPace {
    /// Another host has changed files, or a service may do so at any time.
    pub(in crate::engine) fn share(&mut self, now_ms: u64) {
        self.shared_until_ms = now_ms + SHARED_MS;
    }

    /// A proposal of this host was committed after this time.
    pub(in crate::engine) fn committed(&mut self, took_us: u64) {
        self.fastest_us = Some(self.fastest_us.map_or(took_us, |it| it.min(took_us)));
    }

    /// The number of operations at which a draft takes no further new files.
    pub(super) fn ops_max(&self, now_ms: u64) -> usize {
        let ops = usize::try_from(self.fastest_us.unwrap_or(0) / US_PER_OP).unwrap_or(usize::MAX);
        if now_ms < self.shared_until_ms { ops.max(BATCH_OPS_MIN) } else { usize::MAX }
    }

    /// Whether the next batch has to wait.
    pub(super) fn waits(&self, now_ms: u64) -> bool {
        self.asked_ms.values().any(|asked_ms| now_ms < asked_ms + PATIENCE_MS)
    }

    /// An entry of this host with so many operations is applied. Returns whom to ask for which entry.
    fn landed(
        &mut self,
        (index, ops): (LogIndex, usize),
        peers: &[NodeId],
        now_ms: u64,
    ) -> Vec<(NodeId, LogIndex)> {
        let is_batch = ops >= self.ops_max(now_ms) / 2;
        let Some(before) = is_batch.then(|| self.last_batch.replace(index)).flatten() else {
            return Vec::new();
        };
        self.asked_ms.retain(|_, asked_ms| now_ms < *asked_ms + LOST_MS);
        let due: Vec<_> = peers.iter().filter(|it| !self.asked_ms.contains_key(it)).collect();
        self.asked_ms.extend(due.iter().map(|peer| (**peer, now_ms)));
        due.into_iter().map(|peer| (*peer, before)).collect()
    }

    /// A node has answered, or cannot be reached if there is no response.
    pub(in crate::engine) fn heard(&mut self, from: NodeId, response: Option<&PeerResponse>) {
        if !matches!(response, Some(PeerResponse::Waits { .. })) {
            self.asked_ms.remove(&from);
        }
    }
}

impl Engine {
    /// A change of this host with so many operations was applied.
    pub(in crate::engine) fn pace_bulk(&mut self, ops: usize) -> Result<(), Fatal> {
        let (entry, peers) = ((self.index.position().index, ops), self.peers());
        for (peer, index) in self.outbound.pace.landed(entry, &peers, self.clock.now_ms) {
            self.ask_peer(peer, PACES, PeerRequest::Placed { index, below: RelPath::root() })?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn peers() -> [NodeId; 2] {
        [2, 3].map(NodeId::new)
    }

    #[test]
    fn a_host_that_writes_alone_is_not_paced() {
        let mut pace = BulkPace::default();
        for index in 1..9 {
            assert_eq!(pace.landed((LogIndex::new(index), 4_000), &peers(), index), []);
        }
        assert_eq!((pace.waits(9), pace.ops_max(9)), (false, usize::MAX));
    }

    #[test]
    fn a_batch_waits_for_the_one_before_the_last() {
        let (mut pace, [near, far]) = (BulkPace::default(), peers());
        let [first, second] = [1, 2].map(LogIndex::new);
        pace.share(0);
        assert_eq!(pace.landed((first, 24), &peers(), 1), []);
        assert_eq!(pace.landed((second, 24), &peers(), 2), [(near, first), (far, first)]);
        pace.heard(near, Some(&PeerResponse::Placed { index: first }));
        pace.heard(far, Some(&PeerResponse::Waits { why: String::new() }));
        assert!(pace.waits(3));
        pace.heard(far, None);
        assert!(!pace.waits(3));
    }

    proptest! {
        #[test]
        fn a_silent_node_takes_a_twentieth_of_the_time(step_ms in 1..100_u64) {
            let (mut pace, mut waited_ms) = (BulkPace::default(), 0);
            for now_ms in (0..4 * LOST_MS).step_by(step_ms.try_into().unwrap()) {
                pace.share(now_ms);
                if pace.waits(now_ms) {
                    waited_ms += step_ms;
                } else {
                    pace.landed((LogIndex::new(now_ms), 24), &peers(), now_ms);
                }
            }
            prop_assert!((PATIENCE_MS..=4 * (PATIENCE_MS + step_ms)).contains(&waited_ms));
        }
    }
}
