//! Decides whether the *level* can be raised: the version of the rules by which all nodes apply the log.
//!
//! A member that does not know the new level would stop replicating, and there is no way back. So every member has to
//! report that it knows it; a majority is not enough.

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::level::Level;

use crate::agreed::payload::Needed;

/// The first entry that this version does not understand, and what it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) struct UnsupportedEntry {
    pub(super) index: Index,
    pub(super) needed: Needed,
}

/// Whether and when this node tries to raise the level.
#[derive(Debug)]
pub(in crate::engine) struct LevelUpgrade {
    /// The newest level that this program knows.
    pub(super) newest: Level,
    /// When the level of a new cluster is proposed again, in case the last proposal was refused.
    pub(super) next_try_ms: u64,
}

impl LevelUpgrade {
    pub(super) fn new(newest: Level) -> Self {
        Self { newest, next_try_ms: 0 }
    }
}

/// What can be done about the level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum UpgradeStep {
    /// Nothing: no member knows a newer one.
    Settled,
    /// Raise it to this one.
    Raise(Level),
    /// Wait for these members: they know no newer one, or did not answer.
    Hindered(Vec<NodeId>),
}

/// Decides whether the level can be raised. `members` are all of the cluster, each with the newest level that it has
/// just reported, or `None` if it did not answer.
pub(super) fn upgrade_step(level: Level, members: &[(NodeId, Option<Level>)]) -> UpgradeStep {
    let which = |hinders: fn(Option<Level>, Level) -> bool| -> Vec<_> {
        let hindering = members.iter().filter(|(_, newest)| hinders(*newest, level));
        hindering.map(|(id, _)| *id).collect()
    };
    let is_any_newer =
        members.iter().any(|(_, newest)| newest.is_some_and(|newest| newest > level));
    // If nobody knows a newer level, those who answered hinder nothing. The level cannot be raised then, whatever a
    // silent member knows. But `Settled` would tell the admin that the upgrade is finished, although that member may
    // run another release.
    let hindering = if is_any_newer {
        which(|newest, level| newest.is_none_or(|newest| newest <= level))
    } else {
        which(|newest, _| newest.is_none())
    };
    match members.iter().filter_map(|(_, newest)| *newest).min() {
        _ if !hindering.is_empty() => UpgradeStep::Hindered(hindering),
        Some(common) if common > level => UpgradeStep::Raise(common),
        _ => UpgradeStep::Settled,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The level rises to the newest one that every member has just reported. Only members that prevent a raise
        /// are named.
        #[test]
        fn a_level_rises_to_what_all_know(
            level in 6u32..9,
            known in prop::collection::vec(prop::option::weighted(0.9, 6u32..10), 1..6),
        ) {
            let level = Level::from_report(level);
            let known: Vec<_> = known.into_iter().map(|newest| newest.map(Level::from_report)).collect();
            let members: Vec<_> = (1..).map(NodeId::new).zip(known.iter().copied()).collect();
            let lowest = known.iter().copied().collect::<Option<Vec<_>>>().and_then(|all| all.into_iter().min());
            match upgrade_step(level, &members) {
                UpgradeStep::Raise(to) => prop_assert_eq!(Some(to), lowest.filter(|lowest| *lowest > level)),
                UpgradeStep::Settled => prop_assert!(known.iter().all(|newest| newest.is_some_and(|it| it <= level))),
                UpgradeStep::Hindered(ids) => {
                    prop_assert!(lowest.is_none_or(|lowest| lowest <= level));
                    let helps = known.iter().flatten().any(|newest| *newest > level);
                    for (id, newest) in members {
                        let hinders = newest.is_none_or(|newest| helps && newest <= level);
                        prop_assert_eq!(ids.contains(&id), hinders);
                    }
                }
            }
        }
    }
}
