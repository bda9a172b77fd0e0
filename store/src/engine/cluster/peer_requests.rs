//! Requests between the engines of two nodes, and their responses.
//!
//! They share the connection with the pieces in which a node that is far behind gets the whole agreed state
//! ([`crate::engine::ENGINE_TAG`]): each node receives them in order, and a broken connection loses them, so senders
//! repeat them. A request changes nothing on the node that answers it, except for a person's order to all nodes or
//! decision about a hold or a snapshot, and a mirror's sign-off. The longest message of the connection bounds a
//! request, and [`pickbox_types::why`] bounds the texts of a response.

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;
use pickbox_types::node_status::NodeStatus;
use pickbox_types::requests::{HeldFiles, Partial};
use pickbox_types::snapshots::SnapshotName;
use pickbox_types::why::{NodeFacts, cut};
use serde::{Deserialize, Serialize};

use crate::engine::cluster::pause_order::Order;

/// The version of requests and responses. A request of another version is answered with [`PeerResponse::Unknown`], a
/// response of another version is dropped. Single kinds were added without a new version. Each is sent only where it is
/// understood, which the *level* (the version of the rules for applying the log) or the node's status shows.
pub(in crate::engine) const QUESTIONS_VERSION: u8 = 1;

/// The paths of each kind that the response to a flush names. It counts the others.
const UNFLUSHED_NAMED_MAX: usize = 2;

/// A request to another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerRequest {
    /// Whether the folder shows everything up to an entry.
    Placed {
        /// The entry.
        index: Index,
        /// Only changes that concern this path count. Nodes up to 0.2.0 ignore it, and answer for the whole folder.
        below: RelPath,
    },
    /// The facts about a path.
    Why {
        /// The path.
        path: RelPath,
    },
    /// The status of the node.
    NodeStatus,
    /// Which of these contents the node lacks. A node asks all members when it cannot fetch the content of a file that
    /// it has to place. If all lack it repeatedly, the file gets an older version or is deleted, so that the wait ends.
    Contents {
        /// The contents that are wanted.
        contents: Vec<ContentId>,
    },
    /// A person paused or resumed all nodes.
    Order(Order),
    /// The mode of the folder itself. A new node asks for it, so that its folder is no more open than the others.
    FolderMode,
    /// A person approved a hold of the node: changes that it keeps back, such as a mass deletion. It is sent once,
    /// since a repetition would be answered with `NoHold`. And it is sent only if [`NodeStatus::accepts_decisions`],
    /// since older releases do not understand it.
    Approve {
        /// The id of the hold.
        hold: String,
    },
    /// A person rejected a hold of the node. It is sent once, and only if [`NodeStatus::accepts_decisions`].
    Reject {
        /// The id of the hold.
        hold: String,
    },
    /// A page of the files of a hold. It is sent only to nodes that know level 9.
    HeldFiles {
        /// The id of the hold.
        hold: String,
        /// The number of files on earlier pages.
        skip: u64,
    },
    /// A person deletes a snapshot. This goes beside the log, because a node with a full disk applies no entries, and
    /// may need just that space. Only such a node acts on it, and only by releasing the contents: the log deletes the
    /// snapshot itself. It has no response, and is sent only from level 9 on.
    SnapshotEnds {
        /// Its name.
        name: SnapshotName,
        /// The last entry that the sender had applied. Only a snapshot from before it is meant, or a late request
        /// could release the contents of a newer one with the same name.
        before: Index,
    },
    /// This mirror has ended a run with `--once`. The receiver notes that its absence is intended, and no failure.
    /// There is no answer.
    MirrorSignsOff {
        /// Its name.
        name: String,
    },
    /// Flush the whole folder, because a person wants to remove the node. It is sent once, and only to nodes that know
    /// level 13.
    Flush {
        /// The longest wait, in milliseconds.
        timeout_ms: u64,
    },
}

/// A response of another node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerResponse {
    /// The folder shows everything up to an entry.
    Placed {
        /// The requested entry, or a later one.
        index: Index,
    },
    /// The folder does not show the entry yet. Another response follows when that changes.
    Waits {
        /// The reason.
        why: String,
    },
    /// The folder cannot show the entry before a person helps.
    Blocked {
        /// The obstacle, its place, and the remedy.
        why: String,
    },
    /// The facts about the path.
    Why(Box<NodeFacts>),
    /// The node does not support the version of the request.
    Unknown,
    /// The status of the node, and a hash of its folder's path, which is zero up to 0.5.0. By it, the asker counts the
    /// hosts that have the folder at another path.
    NodeStatus(Box<NodeStatus>, u64),
    /// These contents are not on the node's disk, neither in the folder nor beside it.
    Lacks {
        /// Some of the requested contents.
        contents: Vec<ContentId>,
    },
    /// The node knows the order, or a later one.
    Ordered {
        /// The time of the order.
        at_ms: u64,
    },
    /// The mode of the folder itself.
    FolderMode {
        /// The permission bits.
        mode: u16,
    },
    /// The hold is approved or rejected.
    Decided {
        /// Its files and directories.
        count: u64,
    },
    /// The node does not have that hold.
    NoHold {
        /// The message for the person.
        why: String,
    },
    /// A hold with overwrites or ignore rules is approved or rejected. It is a kind of its own only for the wording of
    /// the client's answer, since `Decided` means deletions. From level 8 on.
    OverwritesDecided {
        /// Its files and directories.
        count: u64,
    },
    /// The page of the files of a hold.
    HeldFiles(HeldFiles),
    /// The end of a flush.
    Flush(FlushOutcome),
}

/// How a flush for another node has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FlushOutcome {
    /// All changes are committed at this index or before.
    Done(Index),
    /// The same, except for these files.
    Partial(Box<Partial>),
    /// A further flush may succeed. The text says what this one waited for.
    Late(String),
    /// A person has to act first. The text says how.
    Blocked(String),
}

impl PeerResponse {
    /// This response with its texts cut to their bounds, so that it fits into a message and a peer cannot fill this
    /// node's memory. The lists of `Lacks` and `HeldFiles` are limited where they are made. Cut here, `Lacks` would say
    /// that the peer has the omitted contents, and the last page of a hold would hide files from the admin.
    pub(super) fn bounded(mut self) -> Self {
        match &mut self {
            Self::Waits { why }
            | Self::Blocked { why }
            | Self::NoHold { why }
            | Self::Flush(FlushOutcome::Late(why) | FlushOutcome::Blocked(why)) => cut(why),
            Self::Flush(FlushOutcome::Partial(partial)) => {
                for sample in [&mut partial.open, &mut partial.held, &mut partial.unreadable] {
                    sample.paths.truncate(UNFLUSHED_NAMED_MAX);
                }
            }
            Self::Why(facts) => facts.bound(),
            Self::NodeStatus(vitals, _) => vitals.bound(),
            Self::Placed { .. }
            | Self::Unknown
            | Self::Lacks { .. }
            | Self::Ordered { .. }
            | Self::Decided { .. }
            | Self::OverwritesDecided { .. }
            | Self::HeldFiles(_)
            | Self::Flush(FlushOutcome::Done(_))
            | Self::FolderMode { .. } => {}
        }
        self
    }
}
