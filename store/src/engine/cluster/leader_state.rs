//! The leader of the log as far as this node knows, and how long there has been none. Clients' writes are refused by
//! that time, and silent nodes are excused by it after the cluster was down.

use pickbox_raft_core::ids::NodeId;

/// After this time without a leader, clients learn that the outcome of a proposed write is unknown.
pub(super) const UNKNOWN_AFTER_MS: u64 = 10_000;

/// After this time without a leader, writes that were not proposed are refused, new ones at once. An election or a
/// change of the leader takes less, so clients do not notice it.
pub(in crate::engine) const REFUSED_AFTER_MS: u64 = 1_000;

/// So long without a leader means that the cluster was down, and did not just hold an election.
const OUTAGE_MS: u64 = 5_000;
/// The time that the other nodes get to reconnect after the cluster was down. A majority elects a leader before the
/// rest is back, and those must not be taken for dead at once.
const RECONNECT_MS: u64 = 10_000;

const _: () = assert!(REFUSED_AFTER_MS < UNKNOWN_AFTER_MS);

/// The leader and its loss.
#[derive(Debug, Default)]
pub(in crate::engine) struct LeaderState {
    /// Known while a majority hears it: a leader without one steps down, and a follower that hears nothing
    /// forgets its leader.
    leader: Option<NodeId>,
    /// Whether this node leads.
    pub(in crate::engine) leads: bool,
    /// The servers without which this node goes on as the leader, since a witness stands in for them.
    pub(in crate::engine) left_out: Vec<NodeId>,
    /// The time at which the last leader was lost. It is 0 until then, so the wait for the first leader counts from
    /// this node's start.
    lost_ms: u64,
    /// The time until which nodes may still be reconnecting after an outage.
    reconnecting_until_ms: u64,
}

impl LeaderState {
    /// Notes the present leader, or that there is none.
    pub(super) fn set(&mut self, leader: Option<NodeId>, now_ms: u64) {
        // Only the loss itself counts. If each report of no leader did, the time without one would begin again, and
        // clients would not be answered.
        if self.leader.is_some() && leader.is_none() {
            self.lost_ms = now_ms;
        }
        // When one leader directly follows another, `lost_ms` is that of an old loss. Neither that nor a short election
        // may excuse a dead node, which would delay what waits for it.
        if self.leader.is_none() && leader.is_some() && self.lost_for_ms(now_ms) >= OUTAGE_MS {
            self.reconnecting_until_ms = now_ms + RECONNECT_MS;
        }
        self.leader = leader;
    }

    /// How much longer a silent node may just be reconnecting after an outage.
    pub(in crate::engine) fn reconnecting_for_ms(&self, now_ms: u64) -> u64 {
        self.reconnecting_until_ms.saturating_sub(now_ms)
    }

    pub(super) fn is_known(&self) -> bool {
        self.leader.is_some()
    }

    /// The time since the last leader was lost.
    pub(super) fn lost_for_ms(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.lost_ms)
    }
}
