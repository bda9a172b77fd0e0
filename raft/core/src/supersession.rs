//! Decides whether a forced recovery has *superseded* this node's cluster, so that the node must stop.
//!
//! A recovered host refuses its former members, and names its later epoch. A copy of a member that was recovered for a
//! trial says the same, with the same key. The only difference is that its original still runs in this epoch. See
//! docs/internals/decisions/recovery.md.

use alloc::collections::BTreeMap;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::ids::{Epoch, NodeId};
use crate::time::Time;

/// The time that a member gets to connect again, before a later epoch in its name counts. A copy with its address
/// breaks its connections. A real recovery needs about as long until it runs a service.
pub const RETURN_WITHIN: Duration = Duration::from_secs(20);

/// The members that have named a later epoch, with that epoch. A node is stopped for as long as there is one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaterEpochs(BTreeMap<NodeId, Epoch>);

impl LaterEpochs {
    /// Stands in for a record that cannot be read. It names no member, so only the admin ends it.
    #[must_use]
    pub fn unknown(own: Epoch) -> Self {
        Self(BTreeMap::from([(NodeId::default(), own.next())]))
    }

    /// Without the epochs that a node has reached since, by a recovery or by joining again.
    #[must_use]
    pub fn after(mut self, own: Epoch) -> Self {
        self.0.retain(|_, epoch| *epoch > own);
        self
    }

    /// The highest epoch, and a member that has named it.
    #[must_use]
    pub fn latest(&self) -> Option<(NodeId, Epoch)> {
        self.0.iter().map(|(member, epoch)| (*member, *epoch)).max_by_key(|(_, epoch)| *epoch)
    }
}

/// What follows when a member names an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Credence {
    /// It is no later than this node's. If anyone was left behind, it is the other node.
    NotLater,
    /// A witness named it. No witness takes its key into a later epoch, and a small machine must not be able to stop
    /// the servers.
    FromWitness,
    /// The same member is connected in this epoch, or just was. A recovery needs a stopped daemon, so the answer may be
    /// a copy's. If it is not, it is repeated until it counts.
    OriginalMayRun,
    /// The cluster was re-created without this node.
    Believed,
}

/// What one node knows of later epochs.
#[derive(Clone, Debug)]
pub struct Supersession {
    own: Epoch,
    later: LaterEpochs,
    /// When each member was last seen to be connected in this node's epoch.
    present: BTreeMap<NodeId, Time>,
}

impl Supersession {
    /// Begins a run in the epoch `own`, with what earlier runs have stored.
    #[must_use]
    pub fn new(own: Epoch, stored: LaterEpochs) -> Self {
        Self { own, later: stored.after(own), present: BTreeMap::new() }
    }

    /// What has to be stored.
    #[must_use]
    pub fn later(&self) -> &LaterEpochs {
        &self.later
    }

    /// Whether this node must neither campaign, vote nor commit.
    #[must_use]
    pub fn is_superseded(&self) -> bool {
        !self.later.0.is_empty()
    }

    /// Judges the epoch with which `member` has refused this node. The caller has checked its key.
    pub fn hear(&mut self, member: NodeId, epoch: Epoch, now: Time) -> Credence {
        let was_just_here =
            self.present.get(&member).is_some_and(|seen| now.since(*seen) < RETURN_WITHIN);
        if epoch <= self.own {
            Credence::NotLater
        } else if member.is_witness() {
            Credence::FromWitness
        } else if was_just_here {
            Credence::OriginalMayRun
        } else {
            let known = self.later.0.entry(member).or_insert(epoch);
            *known = epoch.max(*known);
            Credence::Believed
        }
    }

    /// Notes that `member` is connected in this node's epoch. Call it again and again while that lasts.
    ///
    /// A recovered host never returns to its former epoch. So a later one in this member's name was a copy's, and no
    /// longer counts. Returns whether there was one.
    pub fn see(&mut self, member: NodeId, now: Time) -> bool {
        self.present.insert(member, now);
        self.later.0.remove(&member).is_some()
    }
}
