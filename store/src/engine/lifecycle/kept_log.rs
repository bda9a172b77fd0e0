//! How much of the log this node keeps for members that are away, so that they need no transfer of the whole state.
//!
//! Every node keeps it, since any of them may lead when the member returns. They know each other's positions from the
//! digests that they compare.

use std::collections::BTreeMap;

use pickbox_raft::api::{Command, Release};
use pickbox_raft_core::ids::{Index, NodeId};

use crate::contents::history::KEPT_FREE;
use crate::engine::lifecycle::catchup::sender::HELD_LOG_BYTES_MAX;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;

/// The kept entries take at most one part in so many of the free space.
const FREE_SHARE: u64 = 4;

/// What decides how far the log may be dropped.
#[derive(Debug, Default)]
pub(in crate::engine) struct KeptLog {
    /// The last checkpoint has all entries up to here.
    durable: Index,
    /// The last entry that each member has reported to this run.
    reported: BTreeMap<NodeId, Index>,
    /// What the log was last told.
    released: Release,
}

impl KeptLog {
    /// A checkpoint has made the entries up to here durable.
    pub(super) fn checkpointed(&mut self, through: Index) {
        self.durable = through;
    }

    /// The last entry that all these members are known to have; `None` if there are none. One that has not reported to
    /// this run may lack everything.
    fn common_to(&mut self, peers: &[NodeId]) -> Option<Index> {
        self.reported.retain(|peer, _| peers.contains(peer));
        peers.iter().map(|peer| self.reported.get(peer).copied().unwrap_or_default()).min()
    }
}

/// The size of the entries that are kept on a disk with so much free space. It is a power of two, so that it seldom
/// changes: each change is a message to the log.
fn room_for_log(free_bytes: u64) -> u64 {
    let share = (free_bytes.saturating_sub(KEPT_FREE.bytes) / FREE_SHARE).min(HELD_LOG_BYTES_MAX);
    share.checked_ilog2().map_or(0, |bits| 1 << bits)
}

impl Engine {
    /// A member has applied the entries up to this one.
    pub(in crate::engine) fn peer_has_applied(&mut self, peer: NodeId, index: Index) {
        let reported = self.lifecycle.kept_log.reported.entry(peer).or_default();
        *reported = index.max(*reported);
        self.release_log();
    }

    /// Tells the log which entries it may drop, if that has changed.
    pub(in crate::engine) fn release_log(&mut self) {
        let durable = self.lifecycle.kept_log.durable;
        let peers = self.peers();
        // Entries after the last checkpoint are needed by a restart, and those after a state that is being sent by its
        // receiver.
        let through = self.lifecycle.catchup.held_after().map_or(durable, |held| held.min(durable));
        let release = match self.lifecycle.kept_log.common_to(&peers) {
            // The entries that a member lacks are kept as far as there is room. If all members have reached `through`,
            // there are none; that test only saves a message to the log for each of their reports. During an erasure
            // none are kept, or an absent member would keep the contents on this disk that an admin wants gone.
            Some(lacked_after) if lacked_after < through && !self.is_erasing_log() => {
                Release { through, lacked_after, kept_bytes_max: room_for_log(self.free_bytes()) }
            }
            _ => Release::all(through),
        };
        if std::mem::replace(&mut self.lifecycle.kept_log.released, release) != release {
            self.release_log_again();
        }
    }

    /// Repeats the last release, which the log ignores while its own copy of those entries is not durable. The disks of
    /// a majority of others suffice to commit an entry. The erasure of contents calls this until they are gone.
    pub(in crate::engine) fn release_log_again(&mut self) {
        self.out.push_back(Outgoing::Log(Command::Checkpoint(self.lifecycle.kept_log.released)));
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Promise P8.
        #[test]
        fn the_kept_log_is_bounded_by_size_and_by_free_space(free in 0..4_u64 << 30, more in 0..1_u64 << 30) {
            let room = room_for_log(free);
            prop_assert!(room <= HELD_LOG_BYTES_MAX && room <= room_for_log(free + more));
            prop_assert!(room == 0 || room * FREE_SHARE + KEPT_FREE.bytes <= free);
            prop_assert!(free < 2 << 30 || room == HELD_LOG_BYTES_MAX);
        }
    }
}
