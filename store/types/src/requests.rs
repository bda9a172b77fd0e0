//! Requests of clients to a node, and the answers.

use std::fmt;
use std::sync::Arc;

use pickbox_raft_core::ids::{Index, NodeId};

use crate::alert_board::{AlertBoard, BoardChange};
use crate::content_id::ContentId;
use crate::cuts::PauseAnswer;
use crate::cuts::open::PauseReport;
use crate::files::{FileAnswer, FileQuery, NoVersion};
use crate::forget::{ForgetMode, ForgetReport};
use crate::history_rows::HistoryKey;
use crate::hook_roster::HostHook;
use crate::hook_status::HookStatus;
use crate::ignored::RuleRef;
use crate::mirrors::{MirrorQuery, MirrorRefusal, MirrorSet};
use crate::name::RelPath;
use crate::node_status::NodeStatus;
use crate::op::{Refusal, Take};
pub use crate::past::Availability;
use crate::record::{Body, FileId};
use crate::rules::{Rule, RuleChange, RuleRefusal};
use crate::scrub::ScrubKind;
use crate::services::{ListedService, LostReport, LostRequest, ServiceChange, ServiceRefusal};
use crate::status::{HoldLine, StoreStatus};
use crate::time::Time;
use crate::why::WhyReport;

/// A request of a client, with where its answer goes.
pub struct Request {
    /// The request itself.
    pub query: Query,
    /// How new the answer must be; ignored for writes and for the status.
    pub freshness: Freshness,
    /// Called once with the answer. It must not block.
    pub reply: Box<dyn FnOnce(Answer) + Send>,
}

impl fmt::Debug for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Request").field("query", &self.query).finish_non_exhaustive()
    }
}

/// How new the answer to a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Freshness {
    /// The answer includes every change that any node acknowledged before the request. A majority
    /// has to confirm this.
    #[default]
    Fresh,
    /// The state that this node has applied. The answer comes at once and may be old.
    Local,
}

/// The requests of clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    /// Write a file; an existing one is replaced.
    Put {
        /// Its path.
        path: RelPath,
        /// Its whole content.
        data: Vec<u8>,
    },
    /// Delete the file or empty directory at a path.
    Remove {
        /// The path.
        path: RelPath,
    },
    /// The status of this node.
    Status,
    /// The status of this node, with the reports of the other nodes.
    Cluster,
    /// The versions of a path.
    Log(RelPath),
    /// A piece of the version that an entry made, at most `CAT_PIECE_BYTES`.
    Version {
        /// The path.
        path: RelPath,
        /// The entry that made the version. Other entries are refused, even if the path existed then.
        index: Index,
        /// Where the piece begins.
        offset: u64,
    },
    /// The same for the version that was current when an entry had been applied.
    Cat {
        /// The path.
        path: RelPath,
        /// The entry at which the version was current.
        index: Index,
        /// Where the piece begins.
        offset: u64,
    },
    /// The paths that have or had a content.
    Find(ContentId),
    /// One page of the open conflicts, after this one.
    Conflicts(Option<ConflictKey>),
    /// End a conflict.
    Resolve {
        /// The file that kept the name, or the conflict copy.
        path: RelPath,
        /// Which side stays.
        take: Take,
        /// The entries that made the two versions that the user saw: of the file, and of the copy.
        /// `None`: the versions that are current when the request arrives.
        seen: Option<(Index, Index)>,
    },
    /// Answer when every change made in the folder before the request is in the log.
    Flush {
        /// Only changes at or below this path count, and those of the directories above it.
        below: RelPath,
        /// The longest wait, in milliseconds.
        timeout_ms: u64,
    },
    /// The same for the whole folder of any server.
    FlushHost {
        /// Its name.
        node: String,
        /// The longest wait, in milliseconds.
        timeout_ms: u64,
    },
    /// Answer when all changes up to an entry are in the folder.
    Wait {
        /// The entry; `None`: the newest committed one, which a majority confirms.
        index: Option<Index>,
        /// The folders to wait for.
        scope: Scope,
        /// Only changes at or below this path count, and those of the directories above it.
        below: RelPath,
        /// The longest wait, in milliseconds.
        timeout_ms: u64,
    },
    /// The deletions that are held on this node.
    Held,
    /// A page of the files of one hold, which may be on another node.
    HeldFiles {
        /// The id of the hold.
        hold: String,
        /// The number of files on earlier pages.
        skip: u64,
    },
    /// A page of the files that the tree has although they are ignored. It is answered like the one above.
    IgnoredFiles {
        /// The number of files on earlier pages.
        skip: u64,
    },
    /// Propose held deletions.
    Approve(HoldChoice),
    /// Undo held deletions.
    Reject(HoldChoice),
    /// Pause for this reason; `None`: resume.
    SetPause(Scope, Option<String>),
    /// Begin a scrub. The status tells how far it is.
    Scrub(ScrubKind),
    /// Explain the state of a path.
    Why(RelPath),
    /// Raise the level of the log to the newest one that every member supports.
    RaiseLevel,
    /// Compare the clocks of the members, before old versions are removed by age.
    CompareClocks,
    /// A request of the file API.
    File(FileQuery),
    /// The rules by pattern.
    Rules,
    /// Change the rules by pattern.
    ChangeRules(RuleChange),
    /// The records of the services.
    Services,
    /// Changes one of them.
    ChangeService(ServiceChange),
    /// The next step of a supervisor that pauses its service for cuts.
    PauseService(PauseReport),
    /// Lists or discards the writes of a service that a takeover has left on this node.
    Lost(LostRequest),
    /// Forget the old versions of all that was ever at a path or below it.
    Forget(RelPath, ForgetMode),
    /// Keep the latest report of a hook.
    SetHook(Box<HookStatus>),
    /// Forget the hook with this name.
    ClearHook(String),
    /// Take a hook of any host out of the roster.
    ForgetHook(HostHook),
    /// The board of alerts, as this node knows it.
    Alerts,
    /// Change that board.
    ChangeAlerts(BoardChange),
    /// A request about mirrors.
    Mirrors(MirrorQuery),
}

impl Query {
    /// Whether this request only waits, and changes nothing.
    #[must_use]
    pub fn is_barrier(&self) -> bool {
        matches!(self, Self::Flush { .. } | Self::FlushHost { .. } | Self::Wait { .. })
    }
}

/// The nodes that a request is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The node that got the request.
    Here,
    /// All members, voters and learners.
    All,
}

/// A page of the files of a hold, or of the ignored files in the tree.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct HeldFiles {
    /// Their paths, in order.
    pub paths: Vec<RelPath>,
    /// Whether more follow.
    pub more: bool,
}

/// A choice among the held deletions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HoldChoice {
    /// All deletions that this node holds.
    All,
    /// The deletions of one hold, by its id. The hold may be on another node.
    One(String),
}

/// An answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// To [`Query::SetPause`]: done. If there was a pause before: the node that ordered it, and its reason.
    PauseChanged(Option<(String, String)>),
    /// To [`Query::Scrub`]: it is running.
    Scrubbing,
    /// Committed at this index.
    Committed(Index),
    /// The log has the operation, and refused it for this reason.
    Refused(Refusal),
    /// Not accepted: too many requests are waiting.
    Busy,
    /// Not accepted: no leader is known, so there is no majority. For a read: no leader confirmed
    /// in time that it still leads.
    NoQuorum,
    /// A read: this node did not apply the entries of the majority in time.
    Behind,
    /// The leader was lost after the proposal, which may still be committed.
    Unknown,
    /// Not accepted: the disk of this node is full.
    NoSpace,
    /// The status of this node.
    Status(Box<StoreStatus>),
    /// To [`Query::Cluster`]: the status of this node, and a report on each of the others.
    Cluster(Box<StoreStatus>, Vec<PeerReport>),
    /// Versions, newest first.
    Versions(Vec<VersionLine>),
    /// A piece of a version.
    Piece(Piece),
    /// Conflicts, oldest first.
    Conflicts(ConflictPage),
    /// One of the two versions has changed since the user saw it.
    Changed,
    /// There are several conflict copies, including these: name one.
    Several(Vec<RelPath>),
    /// No such path, version or content.
    NotFound,
    /// The path has no such version, but others.
    NoVersion(NoVersion),
    /// Not accepted: an ignore rule matches the path.
    Ignored(RuleRef),
    /// Not accepted: the file of ignore rules would be too long.
    RulesTooLong,
    /// The version is known, but no node that can be reached has its bytes.
    Unavailable(String),
    /// All changes are committed at this index or before.
    Flushed(Index),
    /// As `Flushed`, except for these files.
    Partial(Box<Partial>),
    /// All changes up to this index are in the folder, or in all folders.
    Placed(Index),
    /// The state of a path, explained.
    Why(Box<WhyReport>),
    /// Somebody has to act first; the text says what to do, where and why.
    Blocked(String),
    /// A node to wait for cannot be reached; the text has its name and what is known of it.
    Unreachable(String),
    /// The longest wait is over; the text says what is missing.
    TimedOut(String),
    /// To [`Query::Held`].
    Held(Vec<HoldLine>),
    /// To [`Query::HeldFiles`].
    HeldFiles(HeldFiles),
    /// To [`Query::Approve`] and [`Query::Reject`]: so many deletions are decided.
    Decided {
        /// Files and directories.
        count: usize,
    },
    /// The same for a hold with overwrites.
    OverwritesDecided {
        /// Files and directories.
        count: usize,
    },
    /// This node does not hold these deletions; the text says why, and which node may.
    NoHold(String),
    /// To [`Query::File`].
    File(FileAnswer),
    /// To a flush of a path that only another node may change. Nothing is pending there.
    Fenced(crate::writers::Fence),
    /// To [`Query::Services`].
    Services(Vec<ListedService>),
    /// To [`Query::Lost`].
    Lost(LostReport),
    /// To [`Query::Alerts`]. `None`, also to a change: the cluster has no board, or needs none.
    Alerts(Option<AlertBoard>),
    /// To [`Query::ChangeService`]: nothing was changed.
    ServiceRefused(ServiceRefusal),
    /// What a supervisor is to do next.
    PauseService(PauseAnswer),
    /// To [`Query::Rules`].
    Rules(Vec<Rule>),
    /// To [`Query::ChangeRules`]: nothing was changed.
    RuleRefused(RuleRefusal),
    /// To [`Query::Forget`].
    Forgotten(Box<ForgetReport>),
    /// To [`Query::SetHook`] and [`Query::ClearHook`].
    HookNoted,
    /// To [`Query::SetHook`]: this node has as many hooks as it can keep.
    TooManyHooks,
    /// To [`Query::Mirrors`]: the list as of this entry.
    Mirrors(Index, Arc<MirrorSet>),
    /// To [`MirrorQuery::Change`]: nothing was changed.
    MirrorRefused(MirrorRefusal),
}

/// A number of files, with the paths of some of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct PathSample {
    /// The number of files.
    pub count: usize,
    /// The paths of some of them.
    pub paths: Vec<RelPath>,
}

impl PathSample {
    /// Counts a file, and adds its path while there are fewer than `most`. A path that is listed
    /// already is not counted again.
    pub fn add(&mut self, path: RelPath, most: usize) {
        if self.paths.contains(&path) {
            return;
        }
        self.count += 1;
        if self.paths.len() < most {
            self.paths.push(path);
        }
    }
}

/// The changes that a flush could not bring into the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Partial {
    /// All other changes are committed at this index or before.
    pub index: Index,
    /// Files that a program has open for writing.
    pub open: PathSample,
    /// Deletions and overwrites that are held for a user to decide.
    pub held: PathSample,
    /// Whether overwrites are among them.
    pub has_overwrites: bool,
    /// Files that cannot be read, or that the log does not accept.
    pub unreadable: PathSample,
    /// Whether the directory of a service is among these paths, because its cuts keep failing.
    pub lacks_cut: bool,
    /// Whether mounts that hide replicated files are among the unreadable paths.
    pub has_mounts: bool,
}

/// The position of a conflict in the list of open conflicts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ConflictKey {
    /// The conflict of this copy.
    Copy(FileId),
    /// A conflict whose losing version is only in the history.
    Lost(HistoryKey),
}

impl fmt::Display for ConflictKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Copy(id) => write!(f, "c.{id}"),
            Self::Lost(HistoryKey { index, ordinal }) => write!(f, "h.{index}.{ordinal}"),
        }
    }
}

impl ConflictKey {
    /// Parses a key as it is displayed.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let number = |text: &str| {
            let plain = text.bytes().all(|byte| byte.is_ascii_digit());
            text.parse::<u64>().ok().filter(|_| plain)
        };
        let short = |text: &str| u32::try_from(number(text)?).ok();
        let parts: Vec<&str> = text.split('.').collect();
        match parts.as_slice() {
            ["c", epoch, index, ordinal] => Some(Self::Copy(FileId {
                epoch: short(epoch)?,
                index: Index::new(number(index)?),
                ordinal: short(ordinal)?,
            })),
            ["h", index, ordinal] => Some(Self::Lost(HistoryKey {
                index: Index::new(number(index)?),
                ordinal: short(ordinal)?,
            })),
            _ => None,
        }
    }
}

/// One page of conflicts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConflictPage {
    /// The number of all open conflicts, without those that are only in the history.
    pub open: u64,
    /// The conflicts of this page.
    pub conflicts: Vec<ConflictLine>,
    /// Where the next page begins; `None` on the last page.
    pub next: Option<ConflictKey>,
}

/// One conflict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConflictLine {
    /// The current path of the file that kept the name. If that file is gone: the path that both
    /// versions wanted.
    pub path: RelPath,
    /// Its current version, if the file exists.
    pub winner: Option<ConflictSide>,
    /// The path of the conflict copy; `None`: the losing version is only in the history.
    pub copy: Option<RelPath>,
    /// The current version of the losing side.
    pub loser: ConflictSide,
    /// The entry that decided it.
    pub since: Index,
    /// The time of that entry by the clock of the losing node, in milliseconds since 1970.
    pub wall_ms: u64,
}

impl ConflictLine {
    /// Whether the two sides still have different contents.
    #[must_use]
    pub fn differs(&self) -> bool {
        self.winner.as_ref().is_none_or(|winner| winner.body != self.loser.body)
    }
}

/// One of the two sides of a conflict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConflictSide {
    /// The entry that made this version, as in `cat PATH@INDEX`.
    pub index: Index,
    /// The name of the node that made it.
    pub author: String,
    /// Its kind and content.
    pub body: Body,
    /// Its modification time; `None` for a directory, and for a version that is only in the history.
    pub mtime: Option<Time>,
}

/// A part of a version. A part that has the whole content is verified. The reader of a longer
/// version has to hash all parts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// Size of the whole version in bytes.
    pub size: u64,
    /// Where this part begins.
    pub offset: u64,
    /// The hash of the whole version; `None` for a symlink.
    pub content: Option<ContentId>,
    /// The bytes; empty at the end.
    pub data: Vec<u8>,
}

/// One version of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionLine {
    /// Its path at that time.
    pub path: RelPath,
    /// The entry that made or deleted it, as in `cat PATH@INDEX`.
    pub index: Index,
    /// Its kind as in [`Body::kind`]; for a deletion that of the deleted file.
    pub kind: &'static str,
    /// Its hash, if it is a regular file.
    pub content: Option<ContentId>,
    /// Bytes.
    pub size: u64,
    /// The name of the node that made it.
    pub author: String,
    /// The modification time of the file on the node that made the version; `None` for directories
    /// and deletions.
    pub mtime: Option<Time>,
    /// The time of the entry by the clock of that node, in milliseconds since 1970. `None` if the
    /// entry displaced no version, since only the history records this time.
    pub wall_ms: Option<u64>,
    /// For the last version of a list: whether there are older ones.
    pub has_older: bool,
    /// The effect of the entry.
    pub made: ChangeKind,
    /// Whether this node has its bytes.
    pub bytes: Availability,
}

/// The effect of an entry on a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// It wrote this version.
    Write,
    /// It lost against a concurrent change. The version is in a conflict copy or, below `.git`, only
    /// in the history.
    Conflict,
    /// It deleted the file.
    Delete,
}

impl fmt::Display for ChangeKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Write => "write",
            Self::Conflict => "conflict",
            Self::Delete => "delete",
        })
    }
}

/// A report on another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerReport {
    /// Its number.
    pub id: NodeId,
    /// Whether it did not answer in time.
    pub silent: bool,
    /// Its last status, and the age of that in milliseconds.
    pub vitals: Option<(u64, Box<NodeStatus>)>,
    /// A hash of its folder's path; zero if that is unknown.
    pub path_hash: u64,
}
