//! Transactions on their way into the log, and the contents that they bring.
//!
//! A small content travels in the log entry. A large one is a file in staging, which is *offered* to the other nodes
//! under a *ticket*. Its transaction waits until a majority has stored it, so that the entry never names bytes that one
//! failed disk could take away.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;
use pickbox_types::files::Transaction;
use pickbox_types::name::Name;
use pickbox_types::op::Incoming;
use pickbox_types::record::{Attributes, Body};
use pickbox_types::requests::Request;
use pickbox_types::stat::Stat;

use crate::contents::Ticket;

/// Upper bound for the size of an encoded change without its operations.
pub(super) const CHANGE_FRAME_BYTES: usize = 64;

/// A file in staging that a client has written as a draft, and that its transaction has taken over.
#[derive(Debug)]
pub(in crate::engine) struct StagedFile {
    pub(super) name: Name,
    pub(super) stat: Stat,
}

/// The new content of a file in a transaction.
#[derive(Debug)]
pub(in crate::engine) enum FileContent {
    /// Small enough for the entry.
    Here(Incoming),
    /// Has to be on a majority of disks first. A new file gets these attributes.
    Large(StagedFile, Attributes),
}

impl FileContent {
    /// Sets the mode that the file gets if it is new.
    pub(super) fn with_mode(mut self, new: u16) -> Self {
        match &mut self {
            Self::Here(Incoming { attributes, .. }) | Self::Large(_, attributes) => {
                attributes.mode = new;
            }
        }
        self
    }

    /// Its size in an entry, which has the bytes of a small content but not those of a large one.
    pub(super) fn bytes(&self) -> usize {
        match self {
            Self::Here(new) => new.bytes(),
            Self::Large(_, attributes) => attributes.bytes(),
        }
    }

    /// The size of the file.
    pub(super) fn size(&self) -> u64 {
        match self {
            Self::Here(Incoming { body: Body::File { size, .. }, .. }) => *size,
            Self::Here(_) => 0,
            Self::Large(file, _) => file.stat.size,
        }
    }
}

/// A content that a majority holds.
#[derive(Clone, Debug)]
pub(in crate::engine) struct Part {
    pub(in crate::engine) content: ContentId,
    pub(in crate::engine) size: u64,
    pub(in crate::engine) holders: BTreeSet<NodeId>,
}

/// A transaction that waits until a majority holds its large contents.
#[derive(Debug)]
pub(in crate::engine) struct PendingTransaction {
    pub(super) request: Request,
    /// The transaction. `Ok` is a small content; `Err` is no error, but the ticket of a large one, with the attributes
    /// for a new file.
    pub(super) asked: Transaction<Result<Incoming, (Ticket, Attributes)>>,
    /// `None` until a majority holds the content.
    pub(super) parts: BTreeMap<Ticket, Option<Part>>,
    /// Nodes that cannot take one of the contents, as for lack of space. The transaction is refused once the others are
    /// no majority, since it would wait for ever. One set serves for all contents: a proposal names a single majority
    /// that holds them all, so a node that lacks one is of no use for the others.
    pub(super) refused: BTreeSet<NodeId>,
    /// The names that the files had as drafts. If the transaction is refused, those that the content worker has not
    /// taken over yet are deleted. Nothing else would remove them before the next start.
    pub(super) drafts: Vec<Name>,
}

impl PendingTransaction {
    /// Whether it needs several offers at a time. The number of open offers is limited, so two such transactions could
    /// each hold some and wait for the other's. So a restore of that kind waits until no other such transaction is
    /// here; one that does not pass through `bring_back` is not checked. One with a single offer holds none while it
    /// waits.
    pub(super) fn has_several(&self) -> bool {
        self.parts.len() > 1
    }

    /// Whether a majority holds all its contents. If it were proposed earlier, its entry could commit and name bytes
    /// that only this disk has.
    pub(super) fn is_whole(&self) -> bool {
        self.parts.values().all(Option::is_some)
    }
}
