//! The interface between the admin protocol and the node: one trait, its requests and its replies.

use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::Sender;
use mio::{Token, Waker};
use pickbox_types::alert_board::{AlertBoard, SentAlert};
use pickbox_types::cuts::PauseAnswer;
use pickbox_types::cuts::open::PauseReport;
use pickbox_types::files::{FileAnswer, FileQuery, Transaction};
use pickbox_types::forget::{ForgetMode, ForgetReport};
use pickbox_types::hook_roster::HostHook;
use pickbox_types::hook_status::HookStatus;
use pickbox_types::name::RelPath;
use pickbox_types::requests::{ConflictKey, HoldChoice};
use pickbox_types::rules::RuleChange;
use pickbox_types::scrub::ScrubKind;
use pickbox_types::services::{ListedService, LostReport, LostRequest, ServiceChange};
use pickbox_types::why::{RuleLine, WhyReport};
use serde::{Deserialize, Serialize};

pub use pickbox_types::op::Take;
pub use pickbox_types::requests::{Freshness, Scope};

use crate::files::txn;
use crate::protocol::conflicts::ConflictList;
use crate::protocol::content_hash::ContentHash;
use crate::protocol::forward::Forward;
use crate::protocol::holds::{HoldDecision, HoldReport, PathPage};
use crate::protocol::join_tokens::{JoinLine, TokenId, TokenReport, TokenRequest};
use crate::protocol::members::{MemberChange, NodeName};
use crate::protocol::mirrors::MirrorRequest;
use crate::protocol::refusal::{Code, Refusal};
use crate::protocol::services::PAUSE_ANSWER_MAX;
use crate::report::status::StatusReport;
use crate::text::path_text;

/// Time limit of a transaction that restores former versions: their content may have to come over the
/// network, as much as a disk holds.
pub(crate) const VERSIONS_BACK: Duration = Duration::from_hours(6);

/// The time beyond its timeout in which a node gives up a request that it has passed on to another one.
const OTHER_HOST: Duration = Duration::from_secs(12);

/// Whether a transaction restores former versions.
pub(crate) fn names_versions(asked: &Transaction) -> bool {
    asked.contents().any(pickbox_types::files::Source::is_restored)
}

/// Answers requests. Implemented by the daemon, and by tests.
pub trait Node {
    /// Accepts a request. Must not block, since the loop that serves all clients calls it. The answer
    /// goes to the ticket, now or later, from any thread.
    fn submit(&self, request: Request, ticket: Ticket);

    /// Accepts a request that the user's groups do not allow. The answer must be [`Code::Denied`], unless it is a
    /// flush or a wait of a user who may write somewhere in the folder, or a service's account asks for the key of a
    /// job. It must not depend on names that the user cannot see. The server replaces the texts of refusals.
    fn submit_for_writer(&self, _uid: u32, _request: Request, ticket: Ticket) {
        ticket.answer(Err(Refusal::new(Code::Denied, "")));
    }
}

/// A request of a client to the node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// The status of the cluster; must be answered at once, also without a leader.
    Status,
    /// The status of this node, without asking others.
    Own,
    /// Commit a write or a delete; answered when it is committed.
    Forward(Forward),
    /// Change the members; answered when it is committed.
    Change(MemberChange),
    /// Transfer leadership to the voter of this name, or to the one with the longest log.
    Transfer(Option<NodeName>),
    /// Create, list or revoke join tokens.
    Token(TokenRequest),
    /// Replace the key of this node; answered when its former key is no longer accepted.
    RotateKey(AbsentMembers),
    /// Resolve a conflict; answered when the resolution is committed.
    Resolve {
        /// The file that has the name, or the copy.
        path: RelPath,
        /// Which version stays.
        take: Take,
        /// Log indices of the two versions that the user saw: of the file and of the copy.
        seen: Option<(u64, u64)>,
    },
    /// Look something up.
    Read(Lookup, Freshness),
    /// A request of the file API.
    File(FileQuery, Freshness),
    /// Answer when all earlier changes in the folder are committed.
    Flush {
        /// Only changes that concern this path count; the root stands for all.
        below: RelPath,
        /// Give up after this.
        timeout: Duration,
    },
    /// The same for the whole folder of any server.
    FlushHost {
        /// Its name.
        node: NodeName,
        /// Give up after this.
        timeout: Duration,
    },
    /// Answer when the folder contains all changes up to a log entry.
    Wait {
        /// Its index; `None` for the newest committed entry.
        index: Option<u64>,
        /// Whose folders must contain them.
        scope: Scope,
        /// Only changes that concern this path count; the root stands for all.
        below: RelPath,
        /// Give up after this.
        timeout: Duration,
    },
    /// Enable the newest format version that every member supports. Afterwards no member can go back to
    /// an older release.
    FinishUpgrade,
    /// Pause: propose no changes and write none to the folder until [`Request::Resume`].
    Pause(Scope, PauseReason),
    /// End the pause.
    Resume(Scope),
    /// Begin to check this node's disk.
    Scrub(ScrubKind),
    /// List the deletions that this node holds.
    Held,
    /// List the files of the hold with this id, without so many at the start.
    HeldFiles(String, u64),
    /// List the files that the tree has although they are ignored, without so many at the start.
    IgnoredFiles(u64),
    /// Approve or reject held deletions.
    Decide(HoldDecision, HoldChoice),
    /// Explain the state of a path, on this node and on the others.
    Why(RelPath),
    /// List the rules by pattern.
    Rules(Freshness),
    /// Change the rules by pattern; answered when the change is committed.
    ChangeRules(RuleChange),
    /// Lists the services.
    Services(Freshness),
    /// Changes a service.
    ChangeService(ServiceChange),
    /// Lists or discards the writes of a service that a takeover has left on this node.
    Lost(LostRequest),
    /// The next step of a supervisor that pauses its service for cuts.
    PauseService(PauseReport),
    /// Forget the old versions of a path.
    Forget(RelPath, ForgetMode),
    /// Keep the latest report of a hook on this host.
    SetHook(Box<HookStatus>),
    /// Forget the hook with this name.
    ClearHook(String),
    /// `HOOK FORGET`: a host is no longer meant to have a hook.
    ForgetHook(HostHook),
    /// `HOOK ALERTS`: the latest alert of each hook, as this node knows it.
    Alerts,
    /// `HOOK SENT`: a hook of this host has delivered an alert.
    AlertSent(SentAlert),
    /// Create a mirror token, or revoke a mirror.
    Mirror(MirrorRequest),
}

/// What to do if some members cannot be reached, and would not learn of a change now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AbsentMembers {
    /// Change nothing.
    Refuse,
    /// Make the change without them.
    Leave,
}

/// A query for versions, content or conflicts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Lookup {
    /// The versions of the file at this path.
    Log(RelPath),
    /// A part of the content of a version, at most [`crate::server::limits::PIECE_BYTES_MAX`] from `offset`.
    Version {
        /// The file.
        path: RelPath,
        /// The log index of the change that made the version.
        index: u64,
        /// Where the piece begins.
        offset: u64,
    },
    /// The same for the version that was current at a log index.
    Cat {
        /// The file.
        path: RelPath,
        /// Any log index up to the newest.
        index: u64,
        /// Where the piece begins.
        offset: u64,
    },
    /// The versions whose content has this SHA-256.
    Find(ContentHash),
    /// A page of the open conflicts, beginning after this one.
    Conflicts(Option<ConflictKey>),
}

impl Request {
    /// Memory that the request uses while it waits.
    pub(crate) fn held_bytes(&self) -> usize {
        match self {
            Self::Forward(forward) => forward.held_bytes(),
            Self::File(FileQuery::WriteDraft { data, .. }, _) => size_of::<Self>() + data.len(),
            Self::File(FileQuery::Transact(transaction), _) => {
                size_of::<Self>() + txn::held_bytes(transaction)
            }
            Self::PauseService(report) => size_of::<Self>() + size_of_val(report.list()),
            _ => size_of::<Self>(),
        }
    }

    /// Time limit for the answer, if the request has its own.
    pub(crate) fn timeout(&self) -> Option<Duration> {
        match self {
            Self::Flush { timeout, .. } | Self::Wait { timeout, .. } => Some(*timeout),
            Self::FlushHost { timeout, .. } => Some(*timeout + OTHER_HOST),
            Self::PauseService(_) => Some(PAUSE_ANSWER_MAX),
            Self::File(FileQuery::Changes { .. }, _) => {
                Some(Duration::from_millis(FileQuery::CHANGES_MS))
            }
            // The content may have to come from other nodes, and must reach a majority.
            Self::File(FileQuery::Transact(asked), _) if names_versions(asked) => {
                Some(VERSIONS_BACK)
            }
            _ => None,
        }
    }

    /// Whether this changes something, so that an incomplete request must not be carried out.
    pub(crate) fn is_change(&self) -> bool {
        match self {
            // Requests of the file API are checked earlier: see `FileCommand::is_change`.
            Self::Status
            | Self::File(..)
            | Self::Own
            | Self::Read(..)
            | Self::Held
            | Self::HeldFiles(..)
            | Self::IgnoredFiles(_)
            | Self::Flush { .. }
            | Self::FlushHost { .. }
            | Self::Wait { .. }
            | Self::Why(_)
            | Self::Forget(_, ForgetMode::DryRun)
            | Self::Rules(_)
            | Self::Services(_)
            | Self::Alerts
            | Self::Token(TokenRequest::List) => false,
            Self::Forward(_)
            | Self::Change(_)
            | Self::Transfer(_)
            | Self::Token(TokenRequest::Create { .. } | TokenRequest::Revoke(_))
            | Self::RotateKey(_)
            | Self::FinishUpgrade
            | Self::Pause(..)
            | Self::Resume(_)
            | Self::Scrub(_)
            | Self::Resolve { .. }
            | Self::ChangeRules(_)
            | Self::ChangeService(_)
            | Self::PauseService(_)
            | Self::Forget(_, ForgetMode::Remove)
            | Self::Lost(_)
            | Self::SetHook(_)
            | Self::ClearHook(_)
            | Self::ForgetHook(_)
            | Self::AlertSent(_)
            | Self::Mirror(_)
            | Self::Decide(..) => true,
        }
    }
}

/// The reason that a user gives for a pause: a line of text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PauseReason(String);

impl PauseReason {
    /// `None` if it is not UTF-8, or contains control characters.
    #[must_use]
    pub fn new(text: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(text).ok()?;
        let is_line = !text.chars().any(char::is_control);
        is_line.then(|| Self(if text.is_empty() { "no reason given".into() } else { text.into() }))
    }

    /// The text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// The answer to a request that was carried out.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    /// To [`Request::Status`] and [`Request::Own`].
    Status(Box<StatusReport>),
    /// To [`Request::Forward`] and [`Request::FinishUpgrade`]: committed at this index.
    Committed {
        /// The index of its entry.
        index: u64,
    },
    /// To [`Request::Change`]: the change is committed.
    Changed {
        /// The internal number of the changed member.
        number: u64,
        /// The change.
        change: MemberChange,
    },
    /// To [`Request::Transfer`]: the name of the new leader.
    Leads(String),
    /// To [`TokenRequest::Create`].
    Token(JoinLine),
    /// To [`TokenRequest::List`]: the valid tokens, the oldest first.
    Tokens(Vec<TokenReport>),
    /// To [`TokenRequest::Revoke`].
    Revoked(TokenId),
    /// To [`Request::RotateKey`]: the new key, in hex.
    KeyChanged(String),
    /// To [`Lookup::Log`], the newest first.
    Versions(Vec<VersionReport>),
    /// To [`Lookup::Version`] and [`Lookup::Cat`].
    Piece(Piece),
    /// To [`Request::File`].
    File(FileAnswer),
    /// To [`Lookup::Find`].
    Found(Vec<VersionReport>),
    /// To [`Lookup::Conflicts`].
    Conflicts(ConflictList),
    /// To [`Request::Why`].
    Why(Box<WhyReport>),
    /// To [`Request::Flush`], [`Request::FlushHost`] and [`Request::Wait`]: done, up to this entry.
    UpTo {
        /// Its index.
        index: u64,
    },
    /// To [`Request::Held`], the oldest first.
    Holds(Vec<HoldReport>),
    /// To [`Request::HeldFiles`] and [`Request::IgnoredFiles`].
    Paths(PathPage),
    /// To [`Request::Pause`]: if it was paused already, the node that did it and its reason.
    Paused(Option<(String, String)>),
    /// To [`Request::Resume`]: whether it was paused.
    Resumed(bool),
    /// To [`Request::Scrub`]: it is running.
    Scrubbing,
    /// To [`Request::Decide`]: the number of files and directories.
    Decided(HoldDecision, u64),
    /// The same for a hold with overwrites.
    OverwritesDecided(HoldDecision, u64),
    /// What forgetting a path concerns.
    Forgotten(Box<ForgetReport>),
    /// To [`Request::Services`].
    Services(Vec<ListedService>),
    /// To [`Request::Lost`].
    Lost(LostReport),
    /// To [`Request::Alerts`].
    Alerts(AlertBoard),
    /// To [`Request::PauseService`].
    PauseService(PauseAnswer),
    /// To [`Request::Rules`], the oldest first.
    Rules(Vec<RuleLine>),
    /// To [`Request::SetHook`] and [`Request::ClearHook`].
    HookNoted,
}

/// One version of one file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionReport {
    /// The path of the file at that time.
    #[serde(with = "path_text::json")]
    pub path: RelPath,
    /// The log index of the change that made the version, or of the deletion.
    pub index: u64,
    /// What the change did, in one word: `write`, `delete`, or `conflict`: it lost against a
    /// concurrent one, and is a conflict copy, or below `.git` in the history only. Renames and
    /// changes of mode make no version.
    pub change: String,
    /// The node on which the change was made.
    pub node_id: String,
    /// Size in bytes, if it is a file.
    pub size: Option<u64>,
    /// SHA-256 of the content in hex, if it is a file.
    pub sha256: Option<String>,
    /// Modification time, seconds since 1970; none for directories and deletions.
    pub mtime: Option<i64>,
    /// When the change was made, by the clock of that node, in milliseconds since 1970. May be unknown for
    /// the first version of a file.
    #[serde(default)]
    pub wall_ms: Option<u64>,
    /// Set on the last version of an answer if there are older ones.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_older: bool,
    /// Whether it is the current version, and whether its bytes are on this node.
    pub state: VersionState,
    /// What it is, or was before the deletion: `file`, `directory` or `symlink`.
    #[serde(default)]
    pub kind: String,
}

/// Where the bytes of a version are.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum VersionState {
    /// It is the current version of its path, by the log.
    Current,
    /// It is kept on this node.
    Kept,
    /// This node does not have the content. Other nodes may, and `CAT` asks them. Also the state of a
    /// deletion, which has no content.
    Gone,
}

/// A part of a version's content. The node has verified the hash only if the part is the whole
/// content. A client that reads several parts must verify the hash itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Piece {
    /// Size of the whole content.
    pub size: u64,
    /// SHA-256 of the whole content in hex, if it is a file.
    pub sha256: Option<String>,
    /// Where this part begins.
    pub offset: u64,
    /// The bytes; empty at the end.
    pub data: Vec<u8>,
}

/// The answer to one ticket on its way back to the loop.
#[derive(Debug)]
pub(crate) struct Answered {
    pub(crate) connection: Token,
    pub(crate) result: Result<Reply, Refusal>,
}

/// The right to answer one request. If it is dropped without an answer, the client is told that the
/// outcome is unknown.
#[derive(Debug)]
pub struct Ticket {
    connection: Token,
    /// Has room for the answers of all tickets ([`crate::Limits::requests_max`]), so it never blocks.
    answers: Sender<Answered>,
    waker: Arc<Waker>,
    open: bool,
}

impl Ticket {
    pub(crate) fn new(connection: Token, answers: Sender<Answered>, waker: Arc<Waker>) -> Self {
        Self { connection, answers, waker, open: true }
    }

    /// Sends the answer to the client; never blocks.
    pub fn answer(mut self, result: Result<Reply, Refusal>) {
        self.send(result);
    }

    fn send(&mut self, result: Result<Reply, Refusal>) {
        self.open = false;
        let sent = self.answers.try_send(Answered { connection: self.connection, result });
        if sent.is_ok()
            && let Err(error) = self.waker.wake()
        {
            log::warn!("admin=wake error={error}");
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        if self.open {
            let text =
                "the daemon dropped the request, so its outcome is unknown: check before you retry";
            self.send(Err(Refusal::new(Code::Unknown, text)));
        }
    }
}
