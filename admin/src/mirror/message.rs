//! The messages. The order of variants and fields is the format on the wire.

use std::fmt;
use std::time::Duration;

use pickbox_raft_core::ids::{ClusterId, Fingerprint, Index};
use pickbox_types::mirrors::MirrorReport;
use pickbox_types::name::RelPath;
use pickbox_types::past::Depth;
use pickbox_types::record::{Attributes, Body};
use serde::{Deserialize, Serialize};

use super::order::{OrderPage, OrderQuery, UntrackedPage};

/// The longest time for which a node keeps back its answer to [`FeedRequest::Next`].
pub const NEXT_WAIT: Duration = Duration::from_secs(1);
/// Most paths in [`Changed::Paths`].
pub const CHANGED_PATHS_MAX: usize = 256;
/// Most chunks in [`Response::Chunks`].
pub const PAGE_CHUNKS_MAX: usize = 16_384;
/// Most parts in one [`FeedRequest::Read`].
pub const READ_PARTS_MAX: usize = 256;
/// Most bytes that one [`FeedRequest::Read`] asks for.
pub const READ_BYTES_MAX: u32 = 512 * 1024;

/// What a mirror asks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedRequest {
    /// Asks who the mirror is and which nodes there are.
    Hello,
    /// Asks for a newer tree, and waits at most [`NEXT_WAIT`] for one.
    Next {
        /// The index of the tree that the mirror has, in the cluster and epoch of [`Hello`].
        have: Option<Index>,
        /// The state of the mirror, for `status`.
        report: MirrorReport,
    },
    /// Asks for one page of a tree.
    List(ListQuery),
    /// Asks for one page of the chunks of a file.
    Chunks {
        /// The file.
        path: RelPath,
        /// The tree.
        index: Index,
        /// The number of chunks to skip.
        from: u64,
    },
    /// Asks for bytes of files.
    Read {
        /// The tree.
        index: Index,
        /// At most [`READ_PARTS_MAX`], with at most [`READ_BYTES_MAX`] together.
        parts: Vec<FilePart>,
    },
    /// Says that the mirror knows this request and the following ones, which a node of 0.3.0 refuses as invalid.
    Introduce {
        /// A random number of this process. It tells two hosts with one key apart.
        run: u64,
    },
    /// Asks for one page of the changes between two trees, in their order.
    Changes(OrderQuery),
    /// Asks what has become of the mirror's directory in a tree.
    Top(Index),
    /// Has a majority confirm that the node has every committed change.
    Confirm,
    /// Asks for which of these files the rule `order=strict` applies.
    Strict(Vec<RelPath>),
    /// Begins a preview, in which only [`FeedRequest::List`] may follow, and only for the tree of the answer.
    Preview,
    /// Asks whether `pickbox forget` has removed the content of a file.
    IsForgotten {
        /// The file.
        path: RelPath,
        /// The tree.
        index: Index,
    },
    /// Says that the mirror runs only from time to time. A node of 0.4.0 refuses this and the next as invalid.
    SignOff,
    /// Asks for one page of the files that have left the tree because they are ignored.
    Untracked(OrderQuery),
}

/// What a node answers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// To [`FeedRequest::Hello`].
    Hello(Hello),
    /// To [`FeedRequest::Next`].
    Step(Step),
    /// To [`FeedRequest::List`].
    Page(Page),
    /// To [`FeedRequest::Chunks`]. A page with fewer than [`PAGE_CHUNKS_MAX`] is the last one.
    Chunks(Vec<Chunk>),
    /// To [`FeedRequest::Read`]: the bytes of all parts, one after the other.
    Bytes(#[serde(with = "pickbox_types::bytes")] Vec<u8>),
    /// The node is still reading a large file, and another response follows.
    Working,
    /// The request has no answer.
    Refused(FeedRefusal),
    /// To [`FeedRequest::Introduce`].
    Introduction {
        /// Whether the node maps owners by their numbers.
        owners_by_number: bool,
    },
    /// To [`FeedRequest::Changes`].
    Changes(OrderPage),
    /// To [`FeedRequest::Top`].
    Top(TopState),
    /// To [`FeedRequest::Confirm`] and [`FeedRequest::SignOff`].
    Confirmed,
    /// To [`FeedRequest::Strict`]: one answer for each path.
    Strict(Vec<bool>),
    /// To [`FeedRequest::Preview`].
    Preview {
        /// The newest tree.
        index: Index,
        /// How the node treats owners.
        owners: ClusterOwners,
    },
    /// To [`FeedRequest::IsForgotten`].
    IsForgotten(bool),
    /// To [`FeedRequest::Untracked`].
    Untracked(UntrackedPage),
}

/// The values of the setting `owners`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClusterOwners {
    /// Files belong to the daemon's user.
    #[default]
    Own,
    /// Owners are replicated by name, for which the daemon runs as root.
    Kept,
    /// Likewise by number.
    Numeric,
}

impl ClusterOwners {
    /// The value as it is written.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Self::Own => "own",
            Self::Kept => "keep",
            Self::Numeric => "numeric",
        }
    }
}

/// What is at the path of a mirror's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TopState {
    /// A directory.
    Here,
    /// Nothing, since the directory was deleted.
    Deleted,
    /// Nothing, since the directory or one above it was renamed.
    Renamed,
    /// A symlink or a file has its place, or that of a directory above it.
    Replaced,
    /// Nothing, for as long as the past that the mirror may read.
    Missing,
}

/// The mirror and its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// The cluster.
    pub cluster: ClusterId,
    /// A forced recovery raises it. Indices of different epochs cannot be compared.
    pub epoch: u32,
    /// The name of the mirror.
    pub name: String,
    /// Its directory, from the top of the folder.
    pub directory: RelPath,
    /// The nodes that can serve it.
    pub nodes: Vec<NodeAddress>,
}

/// Where a node is, and how it proves who it is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAddress {
    /// Its peer port, as `HOST:PORT`.
    pub address: String,
    /// Its key.
    pub key: Fingerprint,
}

/// The way from the tree that a mirror has to a newer one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    /// The new tree. It is never older than the one that the mirror has.
    pub index: Index,
    /// Where the two trees may differ.
    pub changed: Changed,
}

/// Where two trees may differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Changed {
    /// Anywhere.
    Everything,
    /// Only at these paths, and below them down to these depths. Without paths, the trees are equal.
    Paths(Vec<(RelPath, Depth)>),
}

/// A request for one page of a tree: the path itself, then what is below it down to a depth.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListQuery {
    /// The top of the listing. If nothing is there, the listing is empty. The empty path is listed only if the
    /// mirror's directory is a directory below the top of the folder.
    pub path: RelPath,
    /// The tree.
    pub index: Index,
    /// How far to go below the path.
    pub depth: Depth,
    /// The `next` of the page before.
    pub after: Option<RelPath>,
}

/// A part of a tree. A directory comes before its entries, and those are ordered by the bytes of their names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// The entries. There may be none though more follow.
    pub entries: Vec<ListedEntry>,
    /// The `after` of the next page; `None` on the last one.
    pub next: Option<RelPath>,
}

/// A file, directory or symlink.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedEntry {
    /// Its path from the mirror's directory.
    pub path: RelPath,
    /// Its kind, with the size and SHA-256 of a file or the target of a symlink.
    pub body: Body,
    /// Its mode, time, owner and extended attributes. The time of a directory is zero before
    /// [`FeedRequest::Introduce`], and if it is not known.
    pub attributes: Attributes,
}

/// One chunk of a file. It begins where the one before it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Chunk {
    /// Its length.
    pub len: u32,
    /// The first 64 bits of its SHA-256. They only find candidates: the SHA-256 of the whole file decides.
    pub id: [u8; 8],
}

/// A range of bytes within a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilePart {
    /// The file.
    pub path: RelPath,
    /// Where the range begins.
    pub offset: u64,
    /// Its length.
    pub len: u32,
}

/// Why a request has no answer. It holds no text, so it cannot hold a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedRefusal {
    /// The request is malformed or too large.
    Invalid,
    /// The node has not reached that index yet, or has nothing new and cannot reach a majority.
    Behind,
    /// That index is before the mirror's enrolment or before the exact past.
    TooEarly,
    /// That tree has no such file or range.
    NotFound,
    /// The node cannot get the bytes of that version.
    Unavailable,
    /// The node cannot answer now.
    Busy,
}

impl fmt::Display for FeedRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Invalid => "the daemon did not understand the request",
            Self::Behind => "the host is behind this mirror, or cut off from the others",
            Self::TooEarly => "the host no longer serves that state of the directory",
            Self::NotFound => "the host has no such file in that state of the directory",
            Self::Unavailable => "the host cannot get the content of a file from any other",
            Self::Busy => "the daemon is busy, starting or stopping",
        })
    }
}

impl FeedRequest {
    /// Whether it keeps to the limits of the protocol.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        match self {
            Self::Read { parts, .. } => {
                let bytes: u64 = parts.iter().map(|part| u64::from(part.len)).sum();
                parts.len() <= READ_PARTS_MAX && bytes <= u64::from(READ_BYTES_MAX)
            }
            Self::List(query) => query.after.iter().all(|after| after.is_within(&query.path)),
            Self::Changes(query) => query.since <= query.until,
            Self::Hello
            | Self::Next { .. }
            | Self::Chunks { .. }
            | Self::Introduce { .. }
            | Self::Top(_)
            | Self::Strict(_)
            | Self::Preview
            | Self::IsForgotten { .. }
            | Self::SignOff
            | Self::Untracked(_)
            | Self::Confirm => true,
        }
    }
}
