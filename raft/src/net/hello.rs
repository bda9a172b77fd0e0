//! The greeting on a new connection: identity, intended peer and purpose.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::{
    ClusterId, Epoch, Fingerprint, Incarnation, Index, LogPosition, NodeId, Term,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::frame::{Frame, FrameKind};
use super::protocol::{ProgramVersion, Protocol};
use super::trust::{Trust, Vouched};
use crate::identity::{Identity, check_name};
use crate::runs::Lineage;

/// Longest name of a node.
pub const NAME_BYTES_MAX: usize = 64;
/// Longest address of a node.
pub const ADDRESS_BYTES_MAX: usize = 256;

/// The identity of this node in greetings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalNode {
    /// Its cluster.
    pub cluster: ClusterId,
    /// The epoch of that.
    pub epoch: Epoch,
    /// Its number there.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// Where its peers reach it, `HOST:PORT`.
    pub address: String,
    /// Its current run.
    pub incarnation: Incarnation,
    /// That run and its ancestors.
    pub lineage: Lineage,
    /// Its key, as it started.
    pub key: Fingerprint,
}

impl LocalNode {
    /// The permanent part.
    #[must_use]
    pub fn identity(&self) -> Identity {
        let (cluster, epoch, node, name) = (self.cluster, self.epoch, self.node, self.name.clone());
        Identity { cluster, epoch, node, name }
    }
}

/// The newest run of each member, according to the log.
pub type Runs = BTreeMap<NodeId, Incarnation>;

/// What a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Purpose {
    /// Messages of Raft.
    Consensus,
    /// Contents.
    Bulk,
    /// One request for the node's status.
    Survey,
    /// Nothing but the greeting: a clone that waits for a token shows that it still runs.
    CloneNotice,
    /// One request to a witness to leave the cluster, which the dialer is about to found anew.
    Dismissal,
}

impl Purpose {
    /// Whether `pickbox recover` asks, for a stopped node. That has no run, and may be in its next epoch already.
    pub(crate) const fn is_of_recovery(self) -> bool {
        matches!(self, Self::Survey | Self::Dismissal)
    }
}

/// The dialer's first frame.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hello {
    /// The protocol that was agreed on for this connection.
    pub(crate) protocol: u16,
    /// Its cluster.
    pub(crate) cluster: ClusterId,
    /// The epoch of that.
    pub(crate) epoch: Epoch,
    /// Its number.
    pub(crate) from: NodeId,
    /// Its name.
    pub(crate) name: String,
    /// The address at which it can be dialed.
    pub(crate) address: String,
    /// The node that it wants to reach.
    pub(crate) to: NodeId,
    /// Its run and that run's ancestors.
    pub(crate) lineage: Lineage,
    /// The purpose of the connection.
    pub(crate) purpose: Purpose,
}

/// The acceptor's answer if it accepts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Welcome {
    /// Its number.
    pub(crate) node: NodeId,
    /// Its name.
    pub(crate) name: String,
    /// Its run.
    pub(crate) incarnation: Incarnation,
}

/// A [`Hello`] or a [`Welcome`] as it arrived.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Greeting<T> {
    pub(crate) protocol: Protocol,
    pub(crate) said: T,
    /// The version of the sender's program, if the protocol includes it.
    pub(crate) version: Option<ProgramVersion>,
}

/// The acceptor's answer if it refuses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum HandshakeRefusal {
    /// The acceptor uses another protocol, or requires a newer one.
    Version {
        /// Which.
        ours: u16,
    },
    /// The acceptor belongs to another cluster.
    WrongCluster {
        /// Which.
        ours: ClusterId,
    },
    /// The acceptor is another node.
    WrongNode {
        /// Which.
        ours: NodeId,
        /// Its name.
        name: String,
    },
    /// The dialer reached itself.
    Loop,
    /// The acceptor does not know the dialer's number, or knows it with another name or key.
    UnknownNode,
    /// No member known to the acceptor has the dialer's key.
    UnknownKey,
    /// The greeting breaks a rule of the protocol.
    Malformed,
    /// The dialer was removed.
    Removed {
        /// The entry that removed it; zero if that is not known.
        at: Index,
        /// The acceptor's epoch.
        epoch: Epoch,
    },
    /// The cluster was founded anew, without the dialer or without the acceptor.
    OtherEpoch {
        /// The acceptor's epoch.
        ours: Epoch,
    },
    /// The cluster has seen a run of the dialer that is not an ancestor of the current one.
    OldState,
    /// Another run of the dialer is connected.
    Twin,
    /// The node may not join. It has no join token that is valid here, not the key of the member
    /// with its name, and does not run as this host's user.
    NotAdmitted,
    /// The dialer has run beside the living member whose state it has. It needs a token from now on.
    Cloned,
}

impl HandshakeRefusal {
    /// A number for the kind of refusal.
    pub(crate) const fn kind(&self) -> usize {
        match self {
            Self::Version { .. } => 0,
            Self::WrongCluster { .. } => 1,
            Self::WrongNode { .. } => 2,
            Self::Loop => 3,
            Self::UnknownNode => 4,
            Self::Malformed => 5,
            Self::Removed { .. } => 6,
            Self::OtherEpoch { .. } => 7,
            Self::OldState => 8,
            Self::Twin => 9,
            Self::UnknownKey => 10,
            Self::NotAdmitted => 11,
            Self::Cloned => 12,
        }
    }
}

impl std::fmt::Display for HandshakeRefusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Version { ours } => {
                write!(f, "version mismatch: the receiving host uses protocol {ours}")
            }
            Self::WrongCluster { ours } => {
                write!(f, "wrong cluster: the receiving host belongs to cluster {ours}")
            }
            Self::WrongNode { ours, name } => {
                write!(f, "wrong node: the receiving node is number {ours}, {name:?}")
            }
            Self::Loop => write!(f, "the address points to the connecting host itself"),
            Self::UnknownNode => write!(f, "the receiving host does not know the sender"),
            Self::Malformed => write!(f, "malformed handshake"),
            Self::UnknownKey => write!(f, "the receiving host does not know this key"),
            Self::Removed { at, .. } => {
                write!(f, "the connecting host was removed from the cluster (at index {at})")
            }
            Self::OtherEpoch { ours } => {
                write!(f, "the cluster was re-created: the receiving host is at epoch {ours}")
            }
            Self::OldState => {
                write!(
                    f,
                    "the connecting host's state is a copy or an old image: a more recent \
                     run of that host was seen"
                )
            }
            Self::Twin => write!(f, "another process is already connected as the same node"),
            Self::Cloned => write!(f, "the connecting host is a clone of a member"),
            Self::NotAdmitted => write!(
                f,
                "no valid join token: it was already used, was revoked, has expired, or \
                 belongs to another cluster (create a new one with `pickbox token create`)"
            ),
        }
    }
}

impl Hello {
    /// The greeting of a member on a connection with this protocol.
    pub(crate) fn of(me: &LocalNode, to: NodeId, purpose: Purpose, protocol: Protocol) -> Self {
        Self {
            protocol: protocol.number(),
            cluster: me.cluster,
            epoch: me.epoch,
            from: me.node,
            name: me.name.clone(),
            address: me.address.clone(),
            to,
            lineage: me.lineage.clone(),
            purpose,
        }
    }

    /// Decodes the greeting on a connection with this protocol.
    pub(crate) fn read(
        payload: &[u8],
        protocol: Protocol,
    ) -> Result<Greeting<Self>, HandshakeRefusal> {
        // The protocol number comes first, because the rest may have an unknown format.
        let said =
            postcard::take_from_bytes::<u16>(payload).map_err(|_| HandshakeRefusal::Malformed)?.0;
        if said != protocol.number() {
            return Err(HandshakeRefusal::Version { ours: protocol.number() });
        }
        decode_greeting(payload, protocol).ok_or(HandshakeRefusal::Malformed)
    }

    /// Checks whether `me` accepts this dialer, which has proved `key`.
    pub(crate) fn check(
        &self,
        me: &LocalNode,
        (trust, runs): (&Trust, &Runs),
        key: Fingerprint,
    ) -> Result<(), HandshakeRefusal> {
        let is_plain = self.address.bytes().all(|byte| byte.is_ascii_graphic());
        let fits =
            check_name(&self.name).is_ok() && is_plain && self.address.len() <= ADDRESS_BYTES_MAX;
        if !fits || !self.lineage.is_plausible() {
            return Err(HandshakeRefusal::Malformed);
        }
        if self.cluster != me.cluster {
            return Err(HandshakeRefusal::WrongCluster { ours: me.cluster });
        }
        // A witness needs only Raft's messages. On any other connection it could read contents, or end a member.
        // The key decides, since the greeting may name any number.
        let is_of_witness = trust.member_with(key).is_some_and(|member| member.id.is_witness());
        if is_of_witness && self.purpose != Purpose::Consensus {
            return Err(HandshakeRefusal::Malformed);
        }
        if self.purpose == Purpose::Survey {
            // Any node with a member's key may ask for the status.
            return Ok(());
        }
        if self.purpose == Purpose::Dismissal {
            let is_right =
                me.node.is_witness() && self.to == me.node && trust.is_key_of(key, self.from);
            return if is_right { Ok(()) } else { Err(HandshakeRefusal::UnknownNode) };
        }
        if self.purpose == Purpose::CloneNotice {
            return Err(HandshakeRefusal::Cloned);
        }
        if self.epoch != me.epoch {
            return Err(HandshakeRefusal::OtherEpoch { ours: me.epoch });
        }
        if self.from == me.node {
            return Err(HandshakeRefusal::Loop);
        }
        if self.to != me.node {
            return Err(HandshakeRefusal::WrongNode { ours: me.node, name: me.name.clone() });
        }
        if !trust.is_key_of(key, self.from) {
            let removed = HandshakeRefusal::Removed { at: Index::ZERO, epoch: me.epoch };
            let was_removed = trust.has_removed(self.from);
            return Err(if was_removed { removed } else { HandshakeRefusal::UnknownNode });
        }
        if trust.get(self.from).is_some_and(|member| member.name != self.name) {
            return Err(HandshakeRefusal::UnknownNode);
        }
        let newest = runs.get(&self.from);
        if newest.is_some_and(|newest| !self.lineage.descends_from(*newest)) {
            return Err(HandshakeRefusal::OldState);
        }
        Ok(())
    }
}

/// The status of a node's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogStatus {
    /// Its cluster.
    pub cluster: ClusterId,
    /// The epoch of its cluster.
    pub epoch: Epoch,
    /// Its number.
    pub node: NodeId,
    /// Its name.
    pub name: String,
    /// Its term. Zero if it would not vote with the asker: it refuses it, or a later epoch has stopped it.
    pub term: Term,
    /// The last entry of its log.
    pub last: LogPosition,
    /// Highest index that it knows to be committed.
    pub commit: Index,
    /// The leader, if it knows one.
    pub leader: Option<NodeId>,
}

/// The answer to a [`super::join_request::JoinRequest`], or to a survey or a dismissal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum JoinReply {
    /// The node is a member now.
    Joined {
        /// Of this cluster,
        cluster: ClusterId,
        /// in this epoch,
        epoch: Epoch,
        /// with this number,
        node: NodeId,
        /// among these, as of an entry.
        peers: Vouched,
    },
    /// Ask the leader. Has its address and key, if known.
    NotLeader(Option<(String, Fingerprint)>),
    /// Ask again later: another change is under way, or the outcome is unknown.
    Later,
    /// The name or the address belongs to another member.
    Taken(String),
    /// How far this node is.
    Standing(LogStatus),
    /// This witness will never again talk to another server of the cluster.
    Dismissed,
}

/// Encodes a value as a frame.
pub(crate) fn encode<T: Serialize>(kind: FrameKind, value: &T) -> Option<Frame> {
    Frame::new(kind, postcard::to_vec(value).ok()?)
}

/// Encodes a [`Hello`] or a [`Welcome`] for this protocol.
pub(crate) fn encode_greeting<T: Serialize>(
    kind: FrameKind,
    greeting: &T,
    protocol: Protocol,
) -> Option<Frame> {
    if protocol.includes_version() {
        encode(kind, &(greeting, ProgramVersion::own()))
    } else {
        encode(kind, greeting)
    }
}

/// Decodes a [`Hello`] or a [`Welcome`] of this protocol.
pub(crate) fn decode_greeting<T: DeserializeOwned>(
    payload: &[u8],
    protocol: Protocol,
) -> Option<Greeting<T>> {
    let (said, version) = if protocol.includes_version() {
        let (said, version) = decode(payload)?;
        (said, Some(version))
    } else {
        (decode(payload)?, None)
    };
    Some(Greeting { protocol, said, version })
}

/// Decodes a value that must fill the payload.
pub(crate) fn decode<T: DeserializeOwned>(payload: &[u8]) -> Option<T> {
    let (value, rest) = postcard::take_from_bytes(payload).ok()?;
    rest.is_empty().then_some(value)
}
