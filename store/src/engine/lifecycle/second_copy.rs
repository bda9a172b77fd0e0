//! Whether this server's disk is a whole second copy, in a cluster of two servers and a witness.
//!
//! A content that is offered to this server is synced before the log names it. One that the other server has committed
//! alone is fetched later, and only a checkpoint syncs it. The leader concludes from the placed index that any machine
//! may fail. So this server reports no more than its last checkpoint covers, until that includes such contents.
//!
//! A checkpoint covers the entries that the folder showed when its sync began. Its floor can be higher: that passes files
//! which a power outage may have damaged, and which are then fetched and placed again.

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_raft_core::log::{Content, Entry, Payload};

/// The contents that this disk may lack, or have only in the page cache.
#[derive(Debug, Default)]
pub(in crate::engine) struct SecondCopy {
    /// The last entry that may name one; `None` if a checkpoint has covered them all.
    unsynced_through: Option<Index>,
    /// The placed index when the latest sync began.
    syncing: Index,
    /// The entry up to which the last checkpoint of this run has synced the log's version of every file.
    synced: Index,
}

/// What to tell the leader, and what to do so that it can be told more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) struct Vouching {
    /// The placed index to report.
    pub(in crate::engine) placed: Index,
    /// Whether all contents have arrived, and only a checkpoint is missing.
    pub(in crate::engine) needs_checkpoint: bool,
}

impl SecondCopy {
    /// Takes an entry that the node `me` applies.
    pub(in crate::engine) fn follow(&mut self, entry: &Entry, me: NodeId) {
        let may_be_unsynced = match &entry.content {
            Content::Noop => false,
            // It may add the witness, or make this server a voter. Until then nobody relied on its fetched contents.
            Content::Members(_) => true,
            Content::Proposal(proposal) => match proposal.payload {
                // A run does not know what the one before has fetched.
                Payload::Open { .. } => proposal.origin == me,
                Payload::Data(_) => {
                    proposal.holders.as_ref().is_some_and(|holders| !holders.contains(&me))
                }
            },
        };
        if may_be_unsynced {
            self.lacks_through(entry.index);
        }
    }

    /// Any content of the entries up to this one may have to be fetched.
    pub(in crate::engine) fn lacks_through(&mut self, index: Index) {
        self.unsynced_through = self.unsynced_through.max(Some(index));
    }

    /// A checkpoint begins a sync while the files are `placed` up to this entry.
    pub(in crate::engine) fn begin_sync(&mut self, placed: Index) {
        self.syncing = placed;
    }

    /// The checkpoint of the latest sync is complete, with this floor.
    pub(in crate::engine) fn end_checkpoint(&mut self, floor: Index) {
        self.synced = self.syncing.min(floor);
    }

    /// Decides what to report while the files are `placed` up to this entry.
    pub(in crate::engine) fn vouch(&mut self, placed: Index) -> Vouching {
        let synced = self.synced;
        self.unsynced_through.take_if(|through| *through <= synced);
        match self.unsynced_through {
            None => Vouching { placed, needs_checkpoint: false },
            Some(through) => {
                Vouching { placed: placed.min(synced), needs_checkpoint: placed >= through }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::{Incarnation, Serial, Term};
    use pickbox_raft_core::log::Proposal;
    use proptest::prelude::*;

    use super::*;

    fn change(index: u64, holders: &[u64]) -> Entry {
        let proposal = Proposal {
            origin: NodeId::new(1),
            incarnation: Incarnation::new(1),
            serial: Serial::new(index),
            holders: Some(holders.iter().copied().map(NodeId::new).collect()),
            payload: Payload::Data(Vec::new()),
        };
        Entry { index: Index::new(index), term: Term::new(1), content: Content::Proposal(proposal) }
    }

    proptest! {
        #[test]
        fn a_content_of_the_other_server_is_reported_only_when_it_is_synced(
            were_offered in prop::collection::vec(any::<bool>(), 1..12),
            placed in 0..12_u64,
            (placed_at_sync, floor) in (0..12_u64, 0..12_u64),
        ) {
            let mut copy = SecondCopy::default();
            copy.begin_sync(Index::new(placed_at_sync));
            copy.end_checkpoint(Index::new(floor));
            // A sync that has not ended covers nothing.
            copy.begin_sync(Index::new(placed));
            let synced = placed_at_sync.min(floor);
            let mut fetched = Vec::new();
            for (index, was_offered) in (1..).zip(were_offered) {
                let holders: &[u64] = if was_offered { &[1, 2] } else { &[1] };
                copy.follow(&change(index, holders), NodeId::new(2));
                if !was_offered {
                    fetched.push(index);
                }
            }
            let vouching = copy.vouch(Index::new(placed));
            fetched.retain(|index| *index > synced);
            prop_assert!(fetched.iter().all(|index| vouching.placed.get() < *index));
            prop_assert!(!fetched.is_empty() || vouching.placed.get() == placed);
            prop_assert_eq!(vouching.needs_checkpoint, fetched.last().is_some_and(|last| *last <= placed));
        }
    }
}
