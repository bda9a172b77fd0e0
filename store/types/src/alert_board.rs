//! What the hosts must agree on to send each alert once: the latest alert of each hook, and who was stopped on purpose.
//!
//! The log has it from level 11 on. It only saves mail: a host that cannot read or change it sends its own.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::hook_status::is_hook_name;
use crate::turnover::HostFate;

/// The most bytes of the board.
pub const BOARD_BYTES_MAX: usize = 24 * 1024;
/// The most facts of one alert. Each host reports further ones itself.
pub const FACTS_MAX: usize = 256;

/// What a hook has reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentAlert {
    /// The name of the hook.
    pub hook: String,
    /// The verdict was not OK, so an all-clear must follow.
    pub is_open: bool,
    /// The number of open conflicts.
    pub conflicts: u64,
    /// A hash of each problem and event in it. Only the runners know what they stand for.
    pub facts: BTreeSet<u64>,
}

impl SentAlert {
    /// Whether the board takes it.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        is_hook_name(&self.hook) && self.facts.len() <= FACTS_MAX
    }
}

/// An alert on the board.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PostedAlert {
    /// The entry that has recorded it.
    pub index: Index,
    /// The host that has sent it.
    pub node: String,
    /// What it said.
    pub alert: SentAlert,
}

/// News of the host that proposes it. It is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BoardChange {
    /// One of its hooks has delivered an alert.
    Sent(SentAlert),
    /// Its daemon was told to stop.
    Stopping,
}

/// The answer to `HOOK ALERTS`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertBoard {
    /// The latest alert of each hook, the oldest first.
    alerts: Vec<PostedAlert>,
    /// The hosts whose daemons were stopped on purpose, and have not started since.
    stopped: BTreeSet<String>,
}

impl AlertBoard {
    /// The latest alert of a hook.
    #[must_use]
    pub fn latest(&self, hook: &str) -> Option<&PostedAlert> {
        self.alerts.iter().find(|it| it.alert.hook == hook)
    }

    /// Whether the daemon of a host was stopped on purpose.
    #[must_use]
    pub fn is_stopped(&self, node: &str) -> bool {
        self.stopped.contains(node)
    }

    /// Applies the change that `node` has proposed in the entry `index`. The oldest alerts make room for it.
    pub fn apply(&mut self, change: &BoardChange, node: &str, index: Index) {
        match change {
            BoardChange::Stopping => _ = self.stopped.insert(node.to_owned()),
            BoardChange::Sent(alert) if alert.is_sound() => {
                self.alerts.retain(|it| it.alert.hook != alert.hook);
                self.alerts.push(PostedAlert {
                    index,
                    node: node.to_owned(),
                    alert: alert.clone(),
                });
            }
            BoardChange::Sent(_) => {}
        }
        while !self.fits() {
            if self.alerts.is_empty() {
                self.stopped.clear();
            } else {
                self.alerts.remove(0);
            }
        }
    }

    /// The daemon of a node has started.
    pub fn note_restart(&mut self, node: &str) {
        self.stopped.remove(node);
    }

    /// Takes up a change of the members.
    pub fn follow_members(&mut self, fate: impl Fn(&str) -> HostFate) {
        self.stopped.retain(|node| fate(node) == HostFate::Stays);
    }

    /// Whether it is within its limit.
    #[must_use]
    pub fn fits(&self) -> bool {
        postcard::to_vec(self).is_ok_and(|it| it.len() <= BOARD_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_board_stays_within_its_limit_and_has_the_newest_alert(
            sent in prop::collection::vec(("[a-z]", 0..=u64::try_from(FACTS_MAX).unwrap()), 1..40),
        ) {
            let mut board = AlertBoard::default();
            board.apply(&BoardChange::Stopping, "web2", Index::ZERO);
            for ((hook, count), index) in sent.into_iter().zip(1..) {
                let facts = (0..count).map(|it| u64::MAX - it).collect();
                let alert = SentAlert { hook: hook.clone(), facts, ..SentAlert::default() };
                board.apply(&BoardChange::Sent(alert), "web1", Index::new(index));
                prop_assert_eq!(board.latest(&hook).map(|it| it.index.get()), Some(index));
                prop_assert!(board.fits() && board.is_stopped("web2"));
            }
            board.note_restart("web2");
            prop_assert!(!board.is_stopped("web2"));
        }
    }
}
