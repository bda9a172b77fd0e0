//! Log entries, and the state of Raft that must survive a crash.

use alloc::string::String;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::ids::{Incarnation, Index, LogPosition, NodeId, Serial, Term};
use crate::members::Members;

/// A change that a node wants in the log. Origin, incarnation and serial identify it, so that it is
/// applied exactly once.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Proposal {
    /// The member that made it.
    pub origin: NodeId,
    /// The run of that member.
    pub incarnation: Incarnation,
    /// Its number in that run, from 1. Serial 1 is always [`Payload::Open`].
    pub serial: Serial,
    /// Members that have the file contents synced on disk which this change names but does not
    /// carry. `None`: it carries everything. The leader appends a proposal only if the holders are
    /// a majority of each configuration in force.
    pub holders: Option<Vec<NodeId>>,
    /// The change itself.
    pub payload: Payload,
}

/// The payload of a proposal.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Payload {
    /// Begins an incarnation of the origin and ends its previous one for good.
    Open {
        /// The origin's name, for people.
        name: String,
    },
    /// Bytes for the state machine; Raft does not interpret them.
    Data(#[serde(with = "crate::bytes")] Vec<u8>),
}

/// The content of a log entry.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Content {
    /// A new leader's first entry (Raft paper, 8). In the log of a witness it also stands for each proposal.
    Noop,
    /// A change of the members.
    Members(Members),
    /// A node's proposal.
    Proposal(Proposal),
}

/// One entry of the log.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Entry {
    /// Its index in the log.
    pub index: Index,
    /// The term of the leader that made it.
    pub term: Term,
    /// Its content.
    pub content: Content,
}

impl Entry {
    /// Its size for all bounds of [`crate::limits`]: the bytes that it carries plus a fixed
    /// overhead. Close to its size on the wire, and equal on every node.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        ENTRY_OVERHEAD_BYTES + self.content.bytes()
    }

    /// Its index and term.
    #[must_use]
    pub const fn position(&self) -> LogPosition {
        LogPosition { index: self.index, term: self.term }
    }
}

/// The fixed overhead of an entry.
const ENTRY_OVERHEAD_BYTES: u64 = 64;

impl Content {
    fn bytes(&self) -> u64 {
        let bytes = match self {
            Self::Noop => 0,
            Self::Members(members) => members.bytes(),
            Self::Proposal(proposal) => proposal.bytes(),
        };
        u64::try_from(bytes).unwrap_or(u64::MAX)
    }
}

impl Proposal {
    /// The size of an entry with this proposal, as in [`Entry::bytes`].
    #[must_use]
    pub fn entry_bytes(&self) -> u64 {
        ENTRY_OVERHEAD_BYTES + u64::try_from(self.bytes()).unwrap_or(u64::MAX)
    }

    fn bytes(&self) -> usize {
        let payload = match &self.payload {
            Payload::Open { name } => name.len(),
            Payload::Data(data) => data.len(),
        };
        payload + self.holders.as_ref().map_or(0, |holders| holders.len() * 8)
    }
}

/// The state that Raft must keep over a crash, besides the log (Raft paper, figure 2).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HardState {
    /// The latest term that this node has seen.
    pub term: Term,
    /// The node that it voted for in that term.
    pub voted_for: Option<NodeId>,
}
