//! Keeps the bulk work of this host from queueing ahead of the edits of others.
//!
//! A host can commit files faster than the others place them, and they place in the order of the log. So while other
//! hosts make changes too, many files go in small batches, each once the batch before the last is in all folders. The
//! queue is then in this host's outbox, and no order changes.
//!
//! That costs throughput, since the others are idle while a batch is committed. So the batches grow, and overlap, with
//! the time since the last such change. An edit then waits for a small part of the pause before it, and a single edit
//! slows only the beginning of a burst.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::name::RelPath;

use crate::engine::cluster::peer_requests::{PeerRequest, PeerResponse};
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// The request number of the questions about batches. Clients' waits ask the same question, and none of them gets this
/// number, so the answers can be told apart.
pub(in crate::engine) const PACES: u64 = u64::MAX;
/// For so long after a change of another host, the log counts as *shared*. A host that writes alone is not paced, since
/// no edit waits behind its work.
const SHARED_MS: u64 = 30_000;
/// The operations of a batch on a fast network.
const BATCH_OPS_MIN: usize = 24;
/// A batch gets one operation for each so many microseconds that a commit takes, so that a slow network or disk is not
/// idle.
const US_PER_OP: u64 = 100;
/// For each so many milliseconds since the last change of another host, the others may be one more operation behind.
/// Placing a file takes about a hundredth of that.
const QUIET_MS_PER_OP: u64 = 20;
/// How long the next batch waits for a node's answer. A slower node must not hold up the others.
const PATIENCE_MS: u64 = 1_000;
/// After this time an answer counts as lost, and the node is asked and awaited again. So a silent node costs one short
/// wait in each such period.
const LOST_MS: u64 = 20_000;

/// A question to a node: whether a batch is in its folder.
#[derive(Clone, Copy, Debug)]
struct Question {
    asked_ms: u64,
    /// The operations of the batches that were committed since.
    later_ops: usize,
}

/// The state of the batches.
#[derive(Debug, Default)]
pub(in crate::engine) struct BulkPace {
    /// When another host last changed files.
    shared_ms: Option<u64>,
    /// The shortest time that a commit has taken. It stands for the network and the disks, without any backlog.
    fastest_us: Option<u64>,
    /// The entry of this host's last batch.
    last_batch: Option<Index>,
    /// The nodes that have not answered.
    unanswered: BTreeMap<NodeId, Question>,
}

impl BulkPace {
    /// Another host has changed files. This is also called for each draft of other files while the folder has a
    /// service, whose changes must not queue behind them on the standbys.
    pub(in crate::engine) fn share(&mut self, now_ms: u64) {
        self.shared_ms = Some(now_ms);
    }

    /// A proposal of this host was committed, which took so many microseconds.
    pub(in crate::engine) fn committed(&mut self, took_us: u64) {
        self.fastest_us = Some(self.fastest_us.map_or(took_us, |fastest| fastest.min(took_us)));
    }

    /// The number of operations at which a draft takes no further regular file, be it new, edited or renamed.
    /// Deletions, directories and links do not end a batch, so that those of a swap of releases stay in one change.
    pub(super) fn ops_max(&self, now_ms: u64) -> usize {
        self.lead(now_ms).map_or(usize::MAX, |lead| lead.max(self.ops_min()))
    }

    /// The size of a batch just after a change of another host, when batches are smallest.
    fn ops_min(&self) -> usize {
        count(self.fastest_us.unwrap_or(0) / US_PER_OP).max(BATCH_OPS_MIN)
    }

    /// The operations that may be sent while a question is unanswered; `None` if the log is not shared.
    fn lead(&self, now_ms: u64) -> Option<usize> {
        let quiet_ms = now_ms.saturating_sub(self.shared_ms?);
        (quiet_ms < SHARED_MS).then(|| count(quiet_ms / QUIET_MS_PER_OP))
    }

    /// Whether the next batch has to wait: even the smallest one would put a node further behind than is allowed now,
    /// and that node is still worth waiting for.
    pub(in crate::engine) fn waits(&self, now_ms: u64) -> bool {
        let Some(lead) = self.lead(now_ms) else { return false };
        self.unanswered.values().any(|question| {
            question.later_ops + self.ops_min() > lead && now_ms < question.asked_ms + PATIENCE_MS
        })
    }

    /// An entry of this host with so many operations is applied. Returns which peers to ask whether they have placed
    /// which entry.
    fn landed(
        &mut self,
        index: Index,
        ops: usize,
        peers: &[NodeId],
        now_ms: u64,
    ) -> Vec<(NodeId, Index)> {
        // While the log is not shared, no batch waits, so no answer is needed. And an entry of less than half the
        // smallest batch counts as a few edits, which must never cause a wait.
        if self.lead(now_ms).is_none() || ops < self.ops_min() / 2 {
            return Vec::new();
        }
        // The question is about the batch before this one, so that the peers have work while the answer travels.
        let Some(before) = self.last_batch.replace(index) else { return Vec::new() };
        self.unanswered.retain(|_, question| now_ms < question.asked_ms + LOST_MS);
        for question in self.unanswered.values_mut() {
            question.later_ops += ops;
        }
        // Each peer has one question at a time.
        let due: Vec<_> = peers.iter().filter(|peer| !self.unanswered.contains_key(peer)).collect();
        let question = Question { asked_ms: now_ms, later_ops: 0 };
        self.unanswered.extend(due.iter().map(|peer| (**peer, question)));
        due.into_iter().map(|peer| (*peer, before)).collect()
    }

    /// A node has answered, or cannot be reached if there is no response.
    pub(in crate::engine) fn heard(&mut self, from: NodeId, response: Option<&PeerResponse>) {
        // `Waits` says that the node has not placed the batch yet. After anything else there is nothing to wait for.
        // The question is not repeated: the node answers again by itself when it has.
        if !matches!(response, Some(PeerResponse::Waits { .. })) {
            self.unanswered.remove(&from);
        }
    }
}

fn count(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

impl Engine {
    /// A change of this host with so many operations was applied.
    pub(in crate::engine) fn pace_bulk(&mut self, ops: usize) -> Result<(), Fatal> {
        let entry = self.index.position().index;
        let peers = self.peers();
        for (peer, index) in self.outbound.pace.landed(entry, ops, &peers, self.clock.now_ms) {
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
            assert_eq!(pace.landed(Index::new(index), 4_000, &peers(), index), []);
        }
        assert_eq!((pace.waits(9), pace.ops_max(9)), (false, usize::MAX));
    }

    #[test]
    fn a_batch_waits_for_the_one_before_the_last() {
        let (mut pace, [near, far]) = (BulkPace::default(), peers());
        let [first, second] = [1, 2].map(Index::new);
        pace.share(0);
        assert_eq!(pace.landed(first, 24, &peers(), 1), []);
        assert_eq!(pace.landed(second, 24, &peers(), 2), [(near, first), (far, first)]);
        pace.heard(near, Some(&PeerResponse::Placed { index: first }));
        pace.heard(far, Some(&PeerResponse::Waits { why: String::new() }));
        assert!(pace.waits(3));
        pace.heard(far, None);
        assert!(!pace.waits(3));
    }

    /// The operations that a host sends before it waits, if no node answers. The last edit elsewhere is so long ago.
    fn sent_unanswered(quiet_ms: u64, entry_ops_max: usize) -> usize {
        let (mut pace, mut sent) = (BulkPace::default(), 0);
        pace.share(0);
        while !pace.waits(quiet_ms) {
            let ops = pace.ops_max(quiet_ms).min(entry_ops_max);
            sent += ops;
            pace.landed(Index::new(sent.try_into().unwrap()), ops, &peers(), quiet_ms);
        }
        sent
    }

    #[test]
    fn batches_grow_and_overlap_after_an_edit_elsewhere() {
        let sent = [0, 400, 1_000, 2_000, 20_000].map(|quiet_ms| sent_unanswered(quiet_ms, 200));
        assert_eq!(sent, [2 * 24, 2 * 24, 3 * 50, 3 * 100, 7 * 200]);
    }

    #[test]
    fn another_edit_makes_the_batches_small_again() {
        let mut pace = BulkPace::default();
        pace.share(0);
        for index in [1, 2] {
            pace.landed(Index::new(index), 200, &peers(), 9_000);
        }
        assert_eq!((pace.waits(9_001), pace.ops_max(9_001)), (false, 450));
        pace.share(9_001);
        assert_eq!((pace.waits(9_001), pace.ops_max(9_001)), (true, BATCH_OPS_MIN));
    }

    proptest! {
        #[test]
        fn the_backlog_is_in_proportion_to_the_quiet_time(
            quiet_ms in 0..SHARED_MS, entry_ops_max in BATCH_OPS_MIN..5_000,
        ) {
            let lead = count(quiet_ms / QUIET_MS_PER_OP).max(BATCH_OPS_MIN);
            prop_assert!(sent_unanswered(quiet_ms, entry_ops_max) <= 4 * lead);
        }

        #[test]
        fn single_edits_never_wait(entries in prop::collection::vec(1..12_usize, 0..200)) {
            let mut pace = BulkPace::default();
            pace.share(0);
            for (now_ms, ops) in (1..).zip(entries) {
                prop_assert_eq!(pace.landed(Index::new(now_ms), ops, &peers(), now_ms), []);
            }
        }

        #[test]
        fn a_silent_node_takes_a_twentieth_of_the_time(step_ms in 1..100_u64) {
            let (mut pace, mut waited_ms) = (BulkPace::default(), 0);
            for now_ms in (0..4 * LOST_MS).step_by(step_ms.try_into().unwrap()) {
                pace.share(now_ms);
                if pace.waits(now_ms) {
                    waited_ms += step_ms;
                } else {
                    pace.landed(Index::new(now_ms), 24, &peers(), now_ms);
                }
            }
            prop_assert!((PATIENCE_MS..=4 * (PATIENCE_MS + step_ms)).contains(&waited_ms));
        }
    }
}
