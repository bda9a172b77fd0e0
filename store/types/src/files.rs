//! The file API: requests of programs that bypass the folder, and their answers.
//!
//! The engine owns the namespace, and the servers for clients talk to it in these values. Every
//! change is a [`Transaction`]: one log entry, all or nothing. A read names a version (a path and
//! the entry at which it was current) and gets its bytes by [`crate::requests::Query::Version`]. A
//! displaced version is restored by a transaction too ([`Source::Version`]).
//!
//! Every answer names the log entry up to which it is valid, so answers of all nodes can be
//! ordered.

use std::fmt;

pub use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::history_rows::{HistoryKey, Reason};
use crate::level::Level;
use crate::locks::Locks;
use crate::name::{Name, RelPath};
use crate::once::KeyClaim;
use crate::op::Refusal;
use crate::past::{PastAnswer, PastQuery, PastRefusal};
use crate::record::{Attributes, Body};
use crate::restoring::{FileData, JobMark, StateHash};
use crate::time::Time;

/// Most bytes in one [`Transaction`]; the content of a [`Source::Draft`] does not count.
pub const TRANSACTION_BYTES_MAX: usize = 1 << 20;
/// Most entries of a directory in one answer.
pub const LISTING_MAX: usize = 1_000;
/// Most bytes written to, or read from, a draft at a time.
pub const DRAFT_PIECE_BYTES_MAX: usize = 1 << 20;
/// Shortest and longest time for which a lock is given, in milliseconds.
pub const LOCK_TTL_MS: std::ops::RangeInclusive<u64> = 1_000..=24 * 60 * 60 * 1_000;

/// A request of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileQuery {
    /// The entry at this path.
    Stat(RelPath),
    /// One page of a directory's entries after this name, ordered by bytes.
    List {
        /// The directory; the empty path is the folder itself.
        path: RelPath,
        /// The last name of the page before.
        after: Option<Name>,
    },
    /// Starts a draft: new content that is put together on this node's disk.
    Draft {
        /// The version to start from; `None`: start empty.
        from: Option<(RelPath, Index)>,
        /// The size that the client has announced, or 0. The draft is refused if the disk has no room for it.
        announced_bytes: u64,
    },
    /// Writes to a draft; a gap between its end and `offset` is filled with zeros.
    WriteDraft {
        /// The draft.
        draft: DraftId,
        /// Where to write; `None`: at its end.
        offset: Option<u64>,
        /// At most [`DRAFT_PIECE_BYTES_MAX`].
        data: Vec<u8>,
    },
    /// Reads from a draft, so that a client sees what it wrote.
    ReadDraft {
        /// The draft.
        draft: DraftId,
        /// Where to begin.
        offset: u64,
        /// At most [`DRAFT_PIECE_BYTES_MAX`].
        length: usize,
    },
    /// Deletes a draft, because its client is gone.
    DropDraft(DraftId),
    /// Makes all of these changes in one log entry, or none.
    Transact(Transaction),
    /// Takes a lock on a path, which need not exist, or extends a lock.
    Lock {
        /// The path to lock, with everything below it.
        path: RelPath,
        /// The lock ends after this time by the leader's clock; within [`LOCK_TTL_MS`].
        ttl_ms: u64,
        /// The token of the lock to extend.
        renew: Option<Index>,
    },
    /// Lists all locks that are held.
    Locks,
    /// Releases a lock. Releasing an ended lock is no error.
    Unlock {
        /// The locked path.
        path: RelPath,
        /// Its token.
        token: Index,
    },
    /// Changes at or below a path. The answer comes when there are any, or empty after
    /// [`FileQuery::CHANGES_MS`]. The files in a renamed directory are not listed one by one.
    Changes {
        /// The empty path is the folder itself.
        below: RelPath,
        /// Only changes after this entry. `None`: the answer comes at once and only says where to
        /// go on.
        after: Option<Index>,
    },
    /// One page of the versions that were displaced at or below a path, the newest first.
    History {
        /// The empty path is the folder itself.
        below: RelPath,
        /// Only versions that were displaced before this one: the `next` of the previous page.
        before: Option<HistoryKey>,
    },
    /// A request about the exact past or its snapshots.
    Past(PastQuery),
    /// Takes the key of a job that runs on one host. The answer is [`FileAnswer::Done`] if this claim has it.
    Once(KeyClaim),
}

impl FileQuery {
    /// How long [`FileQuery::Changes`] waits for a change, in milliseconds.
    pub const CHANGES_MS: u64 = 10_000;
}

/// The number of a draft; not reused while a node runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DraftId(pub u64);

/// Changes that take effect together, in this order, or not at all. A client says where the bytes
/// come from ([`Source`]); the log has the content itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction<Content = Source> {
    /// Conditions that must hold when the entry is applied, before the first step.
    pub checks: Vec<Check>,
    /// The changes.
    pub steps: Vec<Step<Content>>,
    /// Tokens of the client's locks. A step at, above or below a locked path needs the token of
    /// that lock. If any of these locks has ended, nothing is done.
    pub tokens: Vec<Index>,
}

impl<Content> Default for Transaction<Content> {
    fn default() -> Self {
        Self { checks: Vec::new(), steps: Vec::new(), tokens: Vec::new() }
    }
}

/// A condition on a path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// The path.
    pub path: RelPath,
    /// What must be there.
    pub expect: Expect,
}

/// The state of a path that a client expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expect {
    /// Nothing is there.
    Absent,
    /// The version that was there after this entry, from [`Entry::version`] or the answer to a
    /// write.
    Version(Index),
}

/// One change of the namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step<Content = Source> {
    /// Writes a file. It replaces the file or symlink that is there and keeps its mode. Missing
    /// parents are created.
    Put {
        /// The path.
        path: RelPath,
        /// The new content.
        content: Content,
    },
    /// Creates a directory and its parents. An existing one is no error.
    MakeDirectory(RelPath),
    /// Deletes what is at this path, a directory only if it is empty. A missing path is no error.
    Remove(RelPath),
    /// Renames the first path to the second, as rename(2): it replaces a file, or an empty
    /// directory by a directory.
    Rename(RelPath, RelPath),
    /// Gives what is at this path exactly these attributes, but for the time of a directory. From
    /// level 8 on, like the following steps.
    Attributes(RelPath, Attributes),
    /// Changes nothing, and refuses the transaction unless the path has this state after the steps
    /// so far. `None`: nothing is there.
    Expect(RelPath, Option<StateHash>),
    /// Changes nothing. As the first step, it marks the changes of the transaction in the past.
    Job(JobMark),
    /// Gives a directory this time, after all other steps. It does nothing if no directory is there. From level 9 on.
    DirectoryTime(RelPath, Time),
}

/// The path of a step that has none.
static NO_PATH: RelPath = RelPath::root();

impl<Content> Transaction<Content> {
    /// The same transaction with each content converted.
    pub fn map<Other>(self, mut other: impl FnMut(Content) -> Other) -> Transaction<Other> {
        let Self { checks, steps, tokens } = self;
        let steps = steps.into_iter().map(|step| step.map(&mut other));
        Transaction { checks, steps: steps.collect(), tokens }
    }

    /// The job that it is part of.
    #[must_use]
    pub fn job(&self) -> Option<JobMark> {
        if let Some(Step::Job(mark)) = self.steps.first() { Some(*mark) } else { None }
    }

    /// The lowest level that knows all its steps.
    #[must_use]
    pub fn level(&self) -> Level {
        let level = |step: &Step<Content>| match step {
            Step::DirectoryTime(..) => Level::UNTRACK,
            Step::Attributes(..) | Step::Expect(..) | Step::Job(_) => Level::RULES,
            Step::Put { .. } | Step::MakeDirectory(_) | Step::Remove(_) | Step::Rename(..) => {
                Level::FIRST
            }
        };
        self.steps.iter().map(level).max().unwrap_or(Level::FIRST)
    }

    /// The contents of the files that it writes.
    pub fn contents(&self) -> impl Iterator<Item = &Content> {
        self.steps.iter().filter_map(|step| match step {
            Step::Put { content, .. } => Some(content),
            _ => None,
        })
    }
}

impl<Content> Step<Content> {
    /// The same step with its content converted.
    pub fn map<Other>(self, other: impl FnOnce(Content) -> Other) -> Step<Other> {
        match self {
            Self::Put { path, content } => Step::Put { path, content: other(content) },
            Self::MakeDirectory(path) => Step::MakeDirectory(path),
            Self::Remove(path) => Step::Remove(path),
            Self::Rename(from, to) => Step::Rename(from, to),
            Self::Attributes(path, attributes) => Step::Attributes(path, attributes),
            Self::Expect(path, state) => Step::Expect(path, state),
            Self::Job(mark) => Step::Job(mark),
            Self::DirectoryTime(path, mtime) => Step::DirectoryTime(path, mtime),
        }
    }

    /// Encoded size in bytes, rounded up.
    pub fn bytes(&self, content: impl Fn(&Content) -> usize) -> usize {
        let rest = match self {
            Self::Put { content: new, .. } => content(new),
            Self::Rename(from, _) => from.as_bytes().len(),
            Self::Attributes(_, attributes) => attributes.bytes(),
            _ => 0,
        };
        self.target().as_bytes().len() + rest + PART_BYTES
    }

    /// The path that it changes; for a rename the new one.
    #[must_use]
    pub fn target(&self) -> &RelPath {
        match self {
            Self::Put { path, .. }
            | Self::MakeDirectory(path)
            | Self::Remove(path)
            | Self::Attributes(path, _)
            | Self::DirectoryTime(path, _)
            | Self::Expect(path, _) => path,
            Self::Rename(_, to) => to,
            Self::Job(_) => &NO_PATH,
        }
    }

    /// All paths that it changes. The time of a directory does not count.
    pub fn paths(&self) -> impl Iterator<Item = &RelPath> {
        let from = if let Self::Rename(from, _) = self { Some(from) } else { None };
        let changes = !matches!(self, Self::Expect(..) | Self::Job(_) | Self::DirectoryTime(..));
        from.into_iter().chain(changes.then(|| self.target()))
    }
}

/// Encoded size of a check, step or token without paths and contents, rounded up.
pub const PART_BYTES: usize = 96;

impl<Content> Transaction<Content> {
    /// Encoded size in bytes, rounded up.
    pub fn bytes(&self, content: impl Fn(&Content) -> usize) -> usize {
        let checks = self.checks.iter().map(|check| check.path.as_bytes().len());
        let steps = self.steps.iter().map(|step| step.bytes(&content));
        let parts = self.checks.len() + self.tokens.len();
        checks.chain(steps).sum::<usize>() + parts * PART_BYTES
    }
}

/// Where the bytes of a file come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// These bytes.
    Bytes(Vec<u8>),
    /// A draft, which may be as large as the disks allow. It ends with the transaction, whatever
    /// the outcome.
    Draft(DraftId),
    /// One of the others, with the permission bits for a new file; without this they are 0644.
    New(u16, Box<Source>),
    /// The version of this path that this entry made, whichever node has the bytes: a file or
    /// symlink with its mode, time, owner and attributes.
    Version(RelPath, Index),
    /// A file, symlink or directory with exactly these attributes, such as a state of the past. The
    /// bytes come from whichever node has them. From level 8 on.
    Past(Box<FileData>),
}

impl Source {
    /// Whether the node has to find the bytes, which can take long.
    #[must_use]
    pub fn is_restored(&self) -> bool {
        self.version().is_some() || matches!(self, Self::Past(_))
    }

    /// This source, with these permission bits for a new file.
    #[must_use]
    pub fn with_mode(self, mode: Option<u16>) -> Self {
        match mode {
            Some(mode) => Self::New(mode, Box::new(self)),
            None => self,
        }
    }

    /// The path and entry, if the source is an old version.
    #[must_use]
    pub fn version(&self) -> Option<(&RelPath, Index)> {
        match self {
            Self::Version(path, index) => Some((path, *index)),
            Self::New(_, source) => source.version(),
            Self::Bytes(_) | Self::Draft(_) | Self::Past(_) => None,
        }
    }

    /// The draft, if the source is one.
    #[must_use]
    pub fn draft(&self) -> Option<DraftId> {
        match self {
            Self::Bytes(_) | Self::Version(..) | Self::Past(_) => None,
            Self::Draft(draft) => Some(*draft),
            Self::New(_, source) => source.draft(),
        }
    }

    /// The bytes, if the source contains them.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        match self {
            Self::Bytes(bytes) => bytes,
            Self::Draft(_) | Self::Version(..) | Self::Past(_) => &[],
            Self::New(_, source) => source.bytes(),
        }
    }
}

/// An answer to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileAnswer {
    /// To [`FileQuery::Stat`]; `None`: nothing is there.
    Entry {
        /// The last log entry that the answer includes.
        at: Index,
        /// The entry at the path.
        entry: Option<Entry>,
    },
    /// To [`FileQuery::List`].
    Listing {
        /// The last log entry that the answer includes.
        at: Index,
        /// At most [`LISTING_MAX`].
        entries: Vec<(Name, Entry)>,
        /// Whether more entries follow.
        more: bool,
    },
    /// To [`FileQuery::Draft`].
    Draft(DraftId),
    /// To [`FileQuery::WriteDraft`]: the size of the draft.
    Written(u64),
    /// To [`FileQuery::ReadDraft`]; shorter than requested only at the end of the draft.
    Bytes(Vec<u8>),
    /// To [`FileQuery::Transact`], [`FileQuery::Unlock`] and [`FileQuery::DropDraft`] (then 0): the
    /// log entry that did it.
    Done(Index),
    /// To [`FileQuery::Lock`]: held until it is released or its time is over.
    Locked {
        /// Proves that the client holds the lock. Later holders of the same path get larger tokens,
        /// so it can be used for fencing.
        token: Index,
    },
    /// To [`FileQuery::Locks`].
    Locks(Locks),
    /// To [`FileQuery::Changes`].
    Changes {
        /// The answer has all changes up to this entry; use it as the next `after`.
        upto: Index,
        /// Ordered by entry.
        changes: Vec<FileChange>,
    },
    /// To [`FileQuery::History`].
    History {
        /// The last log entry that the answer includes.
        at: Index,
        /// The newest first. The page may be empty if many other versions were displaced meanwhile.
        versions: Vec<PastVersion>,
        /// The `before` of the next page; `None`: there are no more.
        next: Option<HistoryKey>,
        /// The wall clock of the last row that was searched, at any path, in milliseconds since
        /// 1970.
        back_to_ms: Option<u64>,
    },
    /// The request was refused.
    Not(FileRefusal),
    /// To [`FileQuery::Past`].
    Past(PastAnswer),
}

/// A file, directory or symlink at a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The log entry since which this path has exactly this content: the version in `PATH@VERSION`
    /// and in [`Expect::Version`]. It is the entry that made the content (or the directory), or a
    /// later one that renamed it to this path.
    pub version: Index,
    /// Its kind and content.
    pub body: Body,
    /// Permission bits.
    pub mode: u16,
    /// Modification time of files and symlinks.
    pub mtime: Option<Time>,
    /// The name of the node that made this version.
    pub author: String,
}

/// A change that a log entry made at a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileChange {
    /// The log entry.
    pub index: Index,
    /// The path, or the former path of a deleted file.
    pub path: RelPath,
    /// The new state; `None`: deleted.
    pub entry: Option<Entry>,
    /// The former path, if it was renamed.
    pub from: Option<RelPath>,
    /// The name of the node that proposed it.
    pub by: String,
}

/// A version that is not current any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastVersion {
    /// Its path at that time.
    pub path: RelPath,
    /// Its state; `version` is the entry that made it.
    pub entry: Entry,
    /// The entry that displaced it.
    pub until: Index,
    /// Why it was displaced.
    pub reason: Reason,
    /// The name of the node that displaced it.
    pub by: String,
    /// That node's wall clock at that time, in milliseconds since 1970.
    pub wall_ms: u64,
    /// Whether this node has its bytes.
    pub is_here: bool,
}

/// The error that an entry made no version of a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoVersion {
    /// The path.
    pub path: RelPath,
    /// The entry that was asked for.
    pub index: Index,
    /// Some of the versions that exist, the newest first.
    pub there: Vec<Index>,
}

impl NoVersion {
    /// Most versions in `there`.
    pub const NAMED_MAX: usize = 8;
}

impl fmt::Display for NoVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { path, index, there } = self;
        write!(f, "{path} has no version {index}")?;
        for (at, version) in there.iter().enumerate() {
            write!(f, "{} {version}", if at == 0 { "; its newest versions are" } else { "," })?;
        }
        Ok(())
    }
}

/// Why a request was refused. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileRefusal {
    /// There is nothing at this path.
    NotFound(RelPath),
    /// There is no such version.
    NoVersion(NoVersion),
    /// A [`Check`] did not hold: the path has this version (`None`: nothing).
    Conflict {
        /// The path of the check.
        path: RelPath,
        /// The current version.
        now: Option<Index>,
    },
    /// Only another node may change that path.
    Fenced(crate::writers::Fence),
    /// Another client holds a lock on this path.
    Locked {
        /// The path that is locked.
        path: RelPath,
    },
    /// The lock with this token has ended or never existed.
    NoLock,
    /// A step is not possible at this path.
    Cannot(RelPath, Refusal),
    /// This node no longer knows all changes after the requested entry. List the files again, then
    /// continue from this one.
    Compacted(Index),
    /// There is no such draft: the node was restarted, or the draft was too old.
    NoDraft,
    /// There are too many drafts, or too much in them or in a [`Transaction`].
    TooMuch,
    /// The request about the past cannot be answered.
    Past(PastRefusal),
    /// Another client has the key of a job.
    KeyTaken {
        /// The name of its node.
        node: String,
        /// The time since it was taken.
        age_ms: u64,
        /// The time until it is free.
        left_ms: u64,
    },
    /// The most keys of jobs are stored.
    TooManyKeys,
    /// The level of the cluster has no keys of jobs.
    KeysNeedUpgrade,
}
