//! The last order of a person to pause or resume replication, and the members that know it. The node that receives an
//! order for all members repeats it until each has answered. Orders go beside the log, so they need no majority.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::NodeId;
use serde::{Deserialize, Serialize};

/// An order to pause or to resume.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// When, in milliseconds since 1970. Of two orders the later one counts; at equal times a node keeps the one that
    /// it has. A new order gets a later time than the last one that its node knows, so a slow clock cannot make it lose
    /// against that one.
    pub at_ms: u64,
    /// The node that received it.
    pub node: String,
    /// The reason for a pause; `None` to resume.
    pub why: Option<String>,
}

/// Whether this node is paused, and which members still have to learn the order.
#[derive(Debug, Default)]
pub(in crate::engine) struct Pause {
    pub(super) order: Order,
    /// Members that know the order. `None` if it is for this node alone, or another node distributes it.
    pub(super) told: Option<BTreeSet<NodeId>>,
    /// When the order is repeated next.
    pub(super) next_ms: u64,
}

impl Pause {
    /// Whether this node may propose and place nothing.
    pub(in crate::engine) fn is_on(&self) -> bool {
        self.order.why.is_some()
    }

    /// Whether this node still distributes the order.
    pub(super) fn waits_for_time(&self) -> bool {
        self.told.is_some()
    }

    /// A member confirms the order of this time. A late answer to a former order does not count, or the member would
    /// never get the present one.
    pub(super) fn known_by(&mut self, from: NodeId, at_ms: u64) {
        if let Some(told) = &mut self.told
            && at_ms == self.order.at_ms
        {
            told.insert(from);
        }
    }
}
