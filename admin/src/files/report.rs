//! The JSON answers of the file API.

use pickbox_raft_core::ids::Index;
use pickbox_types::files::{Entry, FileChange, PastVersion};
use pickbox_types::history_rows::Reason;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::Body;
use serde::{Deserialize, Serialize};

use super::parse_key;
use crate::protocol::holds::ReportedPath;
use crate::protocol::node::VersionState;
use crate::text::{json, path_text};

/// A lock that is held.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LockReport {
    /// The locked path.
    #[serde(with = "path_text::json")]
    pub path: RelPath,
    /// The index of the entry that granted the lock.
    pub token: Index,
    /// How long it lasts after its latest renewal.
    pub ttl_ms: u64,
}

/// The entry at a path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryReport {
    /// The log entry that made its content: the version in `if-version` and in `CAT path@version`.
    pub version: u64,
    /// `file`, `directory` or `symlink`.
    pub kind: String,
    /// Size in bytes, if it is a file.
    pub size: Option<u64>,
    /// SHA-256 of the content in hex, if it is a file.
    pub sha256: Option<String>,
    /// The target of a symlink. Bytes that are not UTF-8 are written as in paths.
    pub target: Option<String>,
    /// Permission bits, in octal.
    pub mode: String,
    /// Modification time, seconds since 1970; none for directories.
    pub mtime: Option<i64>,
    /// The node that made this version.
    pub node_id: String,
}

impl From<Entry> for EntryReport {
    fn from(entry: Entry) -> Self {
        let kind = entry.body.kind().to_owned();
        let (size, sha256, target) = match entry.body {
            Body::File { size, content } => (Some(size), content.sha256(), None),
            Body::Directory => (None, None, None),
            Body::Symlink { target } => (None, None, Some(path_text::bytes_to_json(&target))),
        };
        Self {
            version: entry.version.get(),
            kind,
            size,
            sha256,
            target,
            mode: format!("{:04o}", entry.mode),
            mtime: entry.mtime.map(|mtime| mtime.secs),
            node_id: entry.author,
        }
    }
}

/// The answer to `STAT`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntryAnswer {
    /// As of this entry of the log.
    pub index: u64,
    /// The entry; null if there is none.
    pub entry: Option<EntryReport>,
}

/// The answer to `LIST`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    /// As of this entry of the log.
    pub index: u64,
    /// At most 1,000, ordered by the bytes of their names.
    pub entries: Vec<NamedEntry>,
    /// Whether more entries follow: ask for those after the last name.
    pub more: bool,
}

/// One entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedEntry {
    /// Its name, in the JSON form of paths.
    #[serde(with = "path_text::json")]
    pub name: RelPath,
    /// Its attributes.
    #[serde(flatten)]
    pub entry: EntryReport,
}

impl NamedEntry {
    pub(super) fn new((name, entry): (Name, Entry)) -> Self {
        Self { name: RelPath::root().join(&name), entry: entry.into() }
    }
}

/// The answer to `HISTORY`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryPage {
    /// As of this entry of the log.
    pub index: u64,
    /// The versions, newest first. A page may be empty though more follow.
    pub versions: Vec<PastReport>,
    /// The key of the next page; null on the last one.
    pub next: Option<String>,
    /// How far back the search went, at any path: the wall clock of that time, in milliseconds since 1970; null
    /// if there is no history.
    pub back_to_ms: Option<u64>,
}

impl HistoryPage {
    /// All versions displaced after this entry are in this page or in those before it; `None`: there are no
    /// more.
    #[must_use]
    pub fn reached(&self) -> Option<u64> {
        self.next.as_deref().and_then(parse_key).map(|key| key.index.get())
    }
}

/// A version that is no longer current.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastReport {
    /// Its path at that time.
    #[serde(with = "path_text::json")]
    pub path: RelPath,
    /// Its attributes.
    #[serde(flatten)]
    pub entry: EntryReport,
    /// The entry that displaced it.
    pub until: u64,
    /// How it was displaced.
    pub ended: Ended,
    /// The node that displaced it.
    pub ended_by: String,
    /// When, by the clock of that node, in milliseconds since 1970.
    pub wall_ms: u64,
    /// Whether the node that was asked has its bytes.
    pub state: VersionState,
}

/// How a version ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Ended {
    /// New content replaced it.
    Replaced,
    /// The file was deleted.
    Deleted,
    /// It lost against a concurrent change below `.git`, and was never current.
    Lost,
}

impl From<PastVersion> for PastReport {
    fn from(version: PastVersion) -> Self {
        let PastVersion { path, entry, until, reason, by, wall_ms, is_here } = version;
        let ended = match reason {
            Reason::Replaced => Ended::Replaced,
            Reason::Deleted => Ended::Deleted,
            Reason::Lost => Ended::Lost,
        };
        let state = if is_here { VersionState::Kept } else { VersionState::Gone };
        let (entry, until) = (entry.into(), until.get());
        Self { path, entry, until, ended, ended_by: by, wall_ms, state }
    }
}

/// One line of a `WATCH`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum WatchLine {
    /// All changes up to this entry were sent; `WATCH path from N` resumes after it. This line follows each
    /// group of changes, and comes from time to time when there are none.
    UpTo {
        /// Its index.
        upto: u64,
    },
    /// A path has changed.
    Change(Box<WatchedChange>),
}

/// The effect of an entry on a path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchedChange {
    /// The log index of the entry.
    pub index: u64,
    /// The path; if nothing is there now, the last one.
    #[serde(with = "path_text::json")]
    pub path: RelPath,
    /// What is there now; null if nothing is.
    pub entry: Option<EntryReport>,
    /// The former path, if it was renamed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<ReportedPath>,
    /// The node that made the change.
    pub node_id: String,
}

impl From<FileChange> for WatchedChange {
    fn from(change: FileChange) -> Self {
        let FileChange { index, path, entry, from, by } = change;
        let (entry, from) = (entry.map(Into::into), from.map(ReportedPath));
        Self { index: index.get(), path, entry, from, node_id: by }
    }
}

/// The lines for a group of changes.
pub(super) fn watch_lines(changes: Vec<FileChange>, upto: Index) -> Vec<u8> {
    let changes = changes.into_iter().map(|change| WatchLine::Change(Box::new(change.into())));
    let mut text = String::new();
    for line in changes.chain([WatchLine::UpTo { upto: upto.get() }]) {
        // Strings and numbers are always JSON.
        text.push_str(&json::line(&line).unwrap_or_default());
        text.push('\n');
    }
    text.into_bytes()
}
