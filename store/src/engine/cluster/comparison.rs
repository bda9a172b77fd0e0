//! The digests of the members at equal positions of the log, and which of them are wrong.
//!
//! A *digest* sums up the agreed tree, so equal positions must give equal digests. Busy nodes are seldom at the same
//! position, so each also remembers its digests at *milestones*, which are the same entries for all. A node is
//! *outvoted*, and stops replicating, only if a majority of all members agrees on another state. With less, nobody can
//! tell who is right, and stopping could halt the sound nodes.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::{Index, LogPosition, NodeId};
use pickbox_types::digest::Digest;
use pickbox_types::level::Level;
use serde::{Deserialize, Serialize};

/// Digests are remembered at entries whose index is a multiple of this.
const MILESTONE: u64 = 256;
/// Remembered digests: those of the last 65,536 entries.
const MILESTONES_MAX: usize = 256;

/// The state that a node has after an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) struct StateDigest {
    /// The level that applies to the next entry. The log decides it too.
    pub(super) level: Level,
    /// The entry.
    pub(super) position: LogPosition,
    /// The root digest of the agreed tree.
    pub(super) digest: Digest,
}

/// The level and the root digest: what has to be equal at equal positions.
type LevelAndDigest = (Level, Digest);

impl StateDigest {
    fn state(&self) -> LevelAndDigest {
        (self.level, self.digest)
    }
}

/// How the state of this node compares with the others at one position.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ComparisonResult {
    Same,
    /// These nodes differ, and no majority is against this node.
    Differs(Vec<NodeId>),
    /// More than half of all members agree on another state.
    Outvoted,
}

/// Compares the states at one position. `members` counts all of the cluster, including this node.
fn judge(
    mine: LevelAndDigest,
    others: &BTreeMap<NodeId, LevelAndDigest>,
    members: usize,
) -> ComparisonResult {
    let different: Vec<_> = others.iter().filter(|(_, state)| **state != mine).collect();
    let count = |value: LevelAndDigest| others.values().filter(|state| **state == value).count();
    if different.iter().any(|(_, state)| count(**state) * 2 > members) {
        return ComparisonResult::Outvoted;
    }
    if different.is_empty() {
        return ComparisonResult::Same;
    }
    ComparisonResult::Differs(different.into_iter().map(|(id, _)| *id).collect())
}

/// All known digests.
#[derive(Debug, Default)]
pub(in crate::engine) struct Comparison {
    /// The digests of this node at the last milestones.
    milestones: BTreeMap<Index, StateDigest>,
    /// The last digest that each other member has reported. It counts only at its own position. It stays after the
    /// member has left, and then still counts there, towards a majority of the present members.
    heard: BTreeMap<NodeId, StateDigest>,
    /// The last position that this node reported.
    pub(super) told: LogPosition,
    /// The earliest time of the next report.
    pub(super) next_tell_ms: u64,
    /// The entries at which this node sent its digest to all because of a difference: remembered milestones, and at
    /// most one other. Without them, two nodes that differ there would answer each other for ever.
    answered: BTreeSet<Index>,
    /// The members that differed when they were last compared.
    pub(super) differing: Vec<NodeId>,
    /// The position at which this node was outvoted.
    pub(super) outvoted: Option<LogPosition>,
}

impl Comparison {
    /// Whether the state of this node is wrong.
    pub(in crate::engine) fn is_outvoted(&self) -> bool {
        self.outvoted.is_some()
    }

    /// Remembers this node's state if it is at a milestone.
    pub(super) fn note(&mut self, state: StateDigest) {
        if state.position.index.get().is_multiple_of(MILESTONE) {
            self.milestones.insert(state.position.index, state);
            if self.milestones.len() > MILESTONES_MAX {
                self.milestones.pop_first();
            }
        }
    }

    pub(super) fn milestone(&self, index: Index) -> Option<StateDigest> {
        self.milestones.get(&index).copied()
    }

    pub(super) fn last_milestone(&self) -> Option<StateDigest> {
        self.milestones.last_key_value().map(|(_, state)| *state)
    }

    /// Notes that a difference at this entry is answered, and returns whether that is the first time.
    pub(super) fn note_answer(&mut self, index: Index) -> bool {
        // An earlier entry that is no remembered milestone cannot be compared again.
        self.answered.retain(|other| *other >= index || self.milestones.contains_key(other));
        self.answered.insert(index)
    }

    /// Remembers the state of another member.
    pub(super) fn hear(&mut self, from: NodeId, state: StateDigest) {
        self.heard.insert(from, state);
    }

    /// The positions of the other members' states.
    pub(super) fn heard_indices(&self) -> Vec<Index> {
        let mut indices: Vec<_> = self.heard.values().map(|state| state.position.index).collect();
        indices.dedup();
        indices
    }

    /// Compares a state of this node with those of the others at the same position. Applied entries are committed, so
    /// their index identifies them without the term.
    pub(super) fn compare(&mut self, mine: StateDigest, members: usize) -> ComparisonResult {
        let there =
            self.heard.iter().filter(|(_, state)| state.position.index == mine.position.index);
        let others: BTreeMap<_, _> = there.map(|(id, state)| (*id, state.state())).collect();
        let result = judge(mine.state(), &others, members);
        // This result replaces the former one for the members that took part. If this node is the wrong one, it says
        // nothing about them.
        if result != ComparisonResult::Outvoted {
            self.differing.retain(|id| !others.contains_key(id));
        }
        if let ComparisonResult::Differs(differing) = &result {
            self.differing.extend(differing);
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn state(value: u16) -> LevelAndDigest {
        let mut digest = Digest::default();
        digest.add(b"", &value.to_be_bytes());
        (Level::FIRST, digest)
    }

    proptest! {
        /// Source: promise P3. Never more than one side is outvoted, and never the majority.
        #[test]
        fn a_majority_is_never_outvoted(values in prop::collection::vec(0u16..3, 1..8)) {
            let outvoted = |me: usize| {
                let others = values.iter().enumerate().filter(|(other, _)| *other != me);
                let others = others.map(|(id, value)| {
                    (NodeId::new(u64::try_from(id).unwrap()), state(*value))
                });
                let result = judge(state(values[me]), &others.collect(), values.len());
                result == ComparisonResult::Outvoted
            };
            let count = |value: u16| values.iter().filter(|other| **other == value).count() * 2;
            let has_majority = (0u16..3).any(|value| count(value) > values.len());
            for (me, value) in values.iter().enumerate() {
                let is_minority = count(*value) <= values.len();
                prop_assert_eq!(outvoted(me), has_majority && is_minority);
            }
        }
    }
}
