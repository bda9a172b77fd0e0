//! The operations that a node proposes to the log.
//!
//! A log entry carries one [`Change`]: operations in order, all from one node. Whether an operation
//! takes effect is decided when it is applied, from the log alone, so every node comes to the same
//! result.

use std::collections::BTreeMap;
use std::fmt;

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::alert_board::BoardChange;
use crate::content_id::{ContentId, INLINE_BYTES_MAX};
use crate::cut_part::CutPart;
use crate::files::{FileRefusal, Step, Transaction};
use crate::history_rows::HistoryKey;
use crate::hook_roster::RosterChange;
use crate::level::Level;
use crate::locks::LockOp;
use crate::mirrors::{MirrorChange, MirrorRefusal};
use crate::name::{Name, PATH_BYTES_MAX, RelPath};
use crate::once::KeyClaim;
use crate::record::{Attributes, Body, FileId, VersionVector};
use crate::rules::{RuleChange, RuleRefusal};
use crate::services::{ServiceChange, ServiceRefusal};
use crate::snapshots::SnapshotChange;
use crate::time::Time;

/// Most bytes of one encoded change.
pub const CHANGE_BYTES_MAX: usize = 1024 * 1024 + 32 * 1024;
/// Most bytes that a [`Step::Put`] carries. A client's write up to this size travels inside the
/// log, since no folder has a file yet from which it could be fetched.
pub const PUT_BYTES_MAX: u64 = 1 << 20;
/// Encoded size of a put without its content, rounded up.
const PUT_FRAME_BYTES: usize = 512;

// The same limit as `usize`.
const PUT_BYTES: usize = 1 << 20;
const _: () = assert!(PUT_BYTES + PATH_BYTES_MAX + PUT_FRAME_BYTES <= CHANGE_BYTES_MAX);
const _: () = assert!(INLINE_BYTES_MAX <= PUT_BYTES_MAX);

/// Most operations in one change.
pub const OPS_MAX: usize = 4096;

/// The operations of one log entry.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The origin's wall clock in milliseconds since 1970: for people, never for ordering.
    pub wall_ms: u64,
    /// The operations, in order.
    pub ops: Vec<Op>,
}

impl Change {
    /// The bytes that it carries, by the number of their operation and their stated hash.
    #[must_use]
    pub fn inline_contents(&self) -> BTreeMap<(usize, ContentId), &[u8]> {
        let mut all = BTreeMap::new();
        for (number, op) in self.ops.iter().enumerate() {
            for (_, new) in op.brings() {
                if let (Body::File { content, .. }, Some(bytes)) = (&new.body, &new.inline) {
                    all.insert((number, *content), bytes.as_slice());
                }
            }
        }
        all
    }
}

/// A directory that an operation names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Parent {
    /// A directory that the log has.
    Id(FileId),
    /// The directory that operation `n` of this same change creates (or joins).
    Op(u32),
}

/// A place in the namespace, as the origin saw it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Location {
    /// The directory.
    pub parent: Parent,
    /// The name there.
    pub name: Name,
    /// The whole path: used only to create the directories again if `parent` is gone.
    pub path: RelPath,
}

/// New content, with its bytes if they travel inside the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incoming {
    /// Kind and content.
    pub body: Body,
    /// Mode, time and owner.
    pub attributes: Attributes,
    /// The bytes of a file of at most `INLINE_BYTES_MAX` ([`PUT_BYTES_MAX`] in a put). `None` for
    /// directories, symlinks and larger files; the proposal lists the nodes that hold a larger
    /// file.
    #[serde(with = "crate::bytes::optional")]
    pub inline: Option<Vec<u8>>,
}

impl Incoming {
    /// Size in bytes of the parts with variable length.
    pub fn bytes(&self) -> usize {
        let target = match &self.body {
            Body::Symlink { target } => target.len(),
            Body::File { .. } | Body::Directory => 0,
        };
        target + self.attributes.bytes() + self.inline.as_ref().map_or(0, Vec::len)
    }
}

/// The attributes that the origin did not change: the operation leaves them as the record has them.
/// So a new mode from one node and new content from another both take effect, in either order. (An
/// unchanged owner is `None` instead.)
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keep(u8);

impl Keep {
    /// The mode.
    pub const MODE: Self = Self(1);
    /// The time.
    pub const MTIME: Self = Self(1 << 1);
    /// The extended attributes of users.
    pub const XATTRS: Self = Self(1 << 2);
    /// All but the time: a program that writes bytes says nothing about these.
    pub const ALL_BUT_TIME: Self = Self(Self::MODE.0 | Self::XATTRS.0);
    /// None of them.
    pub const NOTHING: Self = Self(0);

    /// The attributes that are the same in both.
    #[must_use]
    pub fn same(base: &Attributes, actual: &Attributes) -> Self {
        let mut keep = Self::NOTHING;
        for (is_same, which) in [
            (base.mode == actual.mode, Self::MODE),
            (base.mtime == actual.mtime, Self::MTIME),
            (base.xattrs == actual.xattrs, Self::XATTRS),
        ] {
            keep.0 |= if is_same { which.0 } else { 0 };
        }
        keep
    }

    fn has(self, which: Self) -> bool {
        self.0 & which.0 != 0
    }

    /// The result of applying `new` to a record that has the attributes `before`.
    #[must_use]
    pub fn over(self, before: &Attributes, new: &Attributes) -> Attributes {
        Attributes {
            mode: if self.has(Self::MODE) { before.mode } else { new.mode },
            mtime: if self.has(Self::MTIME) { before.mtime } else { new.mtime },
            owner: new.owner.clone(),
            xattrs: if self.has(Self::XATTRS) { &before.xattrs } else { &new.xattrs }.clone(),
        }
    }
}

/// One operation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Op {
    /// Creates a file, directory or symlink. A directory joins an existing one. Anything else at a
    /// taken name becomes a conflict copy, unless its content equals the existing one.
    Create {
        /// Its place.
        at: Location,
        /// Its kind, content and attributes.
        new: Incoming,
    },
    /// Replaces the content or kind of a file or symlink, based on version `base`.
    Replace {
        /// The file.
        id: FileId,
        /// The version that was edited.
        base: VersionVector,
        /// Its place: used to create it again if it was deleted meanwhile.
        at: Location,
        /// Its kind, content and attributes.
        new: Incoming,
        /// The attributes that the edit did not change.
        keep: Keep,
    },
    /// Changes mode, time, owner or extended attributes, not the content.
    Attributes {
        /// The file.
        id: FileId,
        /// The new attributes.
        attributes: Attributes,
        /// The attributes that did not change.
        keep: Keep,
    },
    /// Renames a file or moves it to another directory.
    Move {
        /// The file.
        id: FileId,
        /// The new place.
        to: Location,
    },
    /// Deletes a file if it is still at version `base` (an edit beats a delete), or a directory if
    /// it is empty.
    Delete {
        /// The file.
        id: FileId,
        /// The version that the deletion was decided on.
        base: VersionVector,
    },
    /// A transaction of a program. It names paths and means whatever is there when it is applied.
    /// All of it takes effect, or nothing.
    Transact(Transaction<Incoming>),
    /// Removes the oldest history rows up to this age, at most `PRUNE_ROWS_MAX`; proposed by the
    /// leader.
    PruneHistory {
        /// Rows that were displaced before this wall time (milliseconds since 1970) are removed.
        before_wall_ms: u64,
    },
    /// Ends a conflict. A person decided it on these two versions, so it does not apply to any
    /// others.
    Resolve {
        /// The file that has the name.
        file: SeenVersion,
        /// The conflict copy beside it.
        copy: SeenVersion,
        /// What happens to the two.
        take: Take,
    },
    /// An operation on the locks of programs.
    Lock(LockOp),
    /// Puts the rules of this level in force from the next entry on; proposed when every member
    /// knows them.
    Raise(Level),
    /// Changes the rules by pattern.
    Rule(RuleChange),
    /// Says that an ignore file, which the same change deletes or replaces, was deleted and not edited. It changes
    /// nothing in the tree. Each node keeps ignoring the files that it has there.
    KeepIgnored {
        /// The ignore file.
        id: FileId,
    },
    /// As [`Op::Create`], but a directory becomes a conflict copy instead of joining an existing one.
    CreateApart {
        /// Its place.
        at: Location,
        /// Its kind and attributes.
        new: Incoming,
    },
    /// Sets the modification time of a directory. No other operation of a folder does.
    DirectoryTime {
        /// The directory.
        directory: Parent,
        /// Its time in the origin's folder.
        mtime: Time,
    },
    /// Says more about the next operation of the change.
    Note(Note),
    /// Creates, deletes or schedules snapshots.
    Snapshot(SnapshotChange),
    /// Shortens the exact past by at most `PRUNE_ROWS_MAX` rows; proposed by the leader.
    PruneChanges {
        /// The oldest changes are removed while they are from before this time,
        before_wall_ms: u64,
        /// or while there are more than this many.
        rows_max: u64,
    },
    /// Copies the current version of a file to the path at which it was made, and from which a rename took it. It is a
    /// conflict copy of the file that has this path now.
    CopyEdit {
        /// The renamed file.
        id: FileId,
        /// Its former path.
        path: RelPath,
        /// The version that was copied before, if the edit goes on. That copy is replaced.
        copied: VersionVector,
    },
    /// Forgets the old versions of all that was ever at a path or below it, after the other operations of the change.
    Forget(RelPath),
    /// Removes these history rows, at most `PRUNE_ROWS_MAX`; proposed by the leader when there are too many.
    ThinHistory(Vec<HistoryKey>),
    /// Takes the key of a job that runs on one host, unless it is taken.
    Once(KeyClaim),
    /// Changes the mirrors or their tokens.
    Mirror(MirrorChange),
    /// Removes an ignored file, or an empty directory, from the tree. Unlike [`Op::Delete`], it leaves it on all disks.
    Untrack {
        /// The file.
        id: FileId,
    },
    /// Changes the record of a service.
    Service(ServiceChange),
    /// A part of a cut. If it is refused, the operations after it in the change are skipped.
    Cut(CutPart),
    /// Changes the roster of hooks.
    Hooks(RosterChange),
    /// Changes the board of alerts.
    Alerts(BoardChange),
}

/// What the origin of an operation knows, and the log cannot find out.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Note {
    /// The new content is the index of a git repository, with this fingerprint of what it stages.
    GitIndex(u64),
    /// The new content is the list of a git repository's tables of refs, with this newest update index.
    Reftable(u64),
    /// The move makes a backup of this content. It is not done if the file has another one by now.
    Backup(ContentId),
    /// The new file is an edit of this one that came too late, under the name of a conflict copy.
    CopyOf(FileId),
    /// The new directory came to its place by a rename: from outside the folder, or before it was proposed.
    MovedIn,
    /// Whether the files that the rest of the change creates were in the folder before it was replicated. Unlike the
    /// other notes, it holds until the next one of its kind.
    Existing(bool),
}

impl Op {
    /// The lowest level that knows this operation.
    #[must_use]
    pub fn level(&self) -> Level {
        match self {
            Self::Raise(to) => *to,
            Self::Service(change) => change.action.level(),
            Self::Cut(_) | Self::Hooks(_) => Level::SERVICES,
            Self::Alerts(_) => Level::DEFAULTS,
            Self::Rule(change) => change.level(),
            Self::Snapshot(change) => change.level(),
            Self::Untrack { .. } | Self::Note(Note::MovedIn | Note::Existing(_)) => Level::UNTRACK,
            Self::KeepIgnored { .. }
            | Self::Note(_)
            | Self::Forget(_)
            | Self::PruneChanges { .. }
            | Self::ThinHistory(_)
            | Self::Once(_)
            | Self::Mirror(_)
            | Self::CreateApart { .. }
            | Self::CopyEdit { .. }
            | Self::DirectoryTime { .. } => Level::RULES,
            Self::Transact(transaction) if transaction.level() >= Level::RULES => {
                transaction.level()
            }
            Self::Attributes { attributes, .. } => attributes.xattrs.level(),
            _ => {
                let levels = self.brings().map(|(_, new)| new.attributes.xattrs.level());
                levels.max().unwrap_or(Level::FIRST)
            }
        }
    }

    /// The contents in this operation, each with its path.
    pub fn brings(&self) -> impl Iterator<Item = (&RelPath, &Incoming)> {
        let (one, steps): (_, &[Step<Incoming>]) = match self {
            Self::Create { at, new }
            | Self::CreateApart { at, new }
            | Self::Replace { at, new, .. } => (Some((&at.path, new)), &[]),
            Self::Transact(transaction) => (None, &transaction.steps),
            Self::Cut(part) if part.is_last => (None, &part.steps),
            _ => (None, &[]),
        };
        one.into_iter().chain(steps.iter().filter_map(|step| match step {
            Step::Put { path, content } => Some((path, content)),
            _ => None,
        }))
    }

    /// The inline bytes for a file with this body, if the operation carries them.
    #[must_use]
    pub fn bytes_of(&self, body: &Body) -> Option<&[u8]> {
        self.brings().find(|(_, new)| new.body == *body).and_then(|(_, new)| new.inline.as_deref())
    }
}

/// A version of a file that a user has seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeenVersion {
    /// The file.
    pub id: FileId,
    /// The version of its content.
    pub version: VersionVector,
}

/// How a conflict ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Take {
    /// The file with the name stays; the copy goes to history.
    Ours,
    /// The copy's content takes the name; the content that had it goes to history.
    Theirs,
    /// Both stay; the copy becomes an ordinary file.
    Both,
}

impl Take {
    /// The side of this name, in whatever letters.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        match text.to_ascii_lowercase().as_str() {
            "ours" => Some(Self::Ours),
            "theirs" => Some(Self::Theirs),
            "both" => Some(Self::Both),
            _ => None,
        }
    }
}

/// The result of one operation, the same on every node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Done, to this file.
    Done(FileId),
    /// Lost against a concurrent change; its content is in this conflict copy.
    Conflict {
        /// The copy.
        copy: FileId,
    },
    /// Lost against a concurrent change below a `.git` directory, where no copy may be made; its
    /// content is only in the history.
    History {
        /// The file that it lost against.
        winner: FileId,
    },
    /// Dropped: it only refreshed an index of git that another node has changed since.
    Outdated {
        /// The index.
        winner: FileId,
    },
    /// The content was the same already: at most mode or time changed.
    Merged(FileId),
    /// Not deleted, or not made a backup: an edit came first, or the directory is not empty.
    Kept(FileId),
    /// The file does not exist (any more).
    Nothing,
    /// This many history rows were removed.
    Pruned(u32),
    /// Not done: the decision was about versions that are not current any more, or the conflict is
    /// over.
    Changed,
    /// Not possible, for this reason.
    Refused(Refusal),
    /// The whole transaction was done.
    Transacted,
    /// The rules of this level or a later one are in force.
    Raised,
    /// This lock is held.
    Locked {
        /// Its token.
        token: Index,
    },
    /// The transaction or lock operation was refused, and nothing changed.
    Not(FileRefusal),
    /// The rules by pattern were changed, or not for this reason.
    Rules(Result<(), RuleRefusal>),
    /// The mirrors were changed, or not for this reason.
    Mirrors(Result<(), MirrorRefusal>),
    /// A service was changed, or not for this reason.
    Service(Result<(), ServiceRefusal>),
    /// The snapshots were changed. A new one has this index.
    SnapshotsChanged(Index),
    /// The old versions of this path are forgotten.
    Forgotten(RelPath),
}

/// Why an operation is not possible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// A parent in the path is a file or symlink.
    NotADirectory,
    /// There is a directory where a file was to go.
    IsADirectory,
    /// The move would put a directory below itself.
    Cycle,
    /// The folder itself cannot be changed in this way.
    Root,
    /// No conflict name could be made, or a path became too long.
    NameTooLong,
    /// The operation contradicts itself: inline bytes with another hash, a symlink without a
    /// target...
    Malformed,
    /// The directory is not empty.
    NotEmpty,
    /// A symlink has no bytes to start from.
    NotAFile,
    /// A program holds a lock there.
    Locked,
}

/// Completes a sentence whose subject is the path.
impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotADirectory => "is not a directory, or has a file or a symlink as a parent",
            Self::IsADirectory => "is a directory",
            Self::Cycle => "cannot be moved into itself",
            Self::Root => "is the top of the folder, which cannot be changed this way",
            Self::NameTooLong => "would get a name or path that is too long",
            Self::Malformed => "cannot be changed this way, because the change is invalid",
            Self::NotEmpty => "is a directory that is not empty",
            Self::NotAFile => "is not a regular file",
            Self::Locked => "is locked by another client",
        })
    }
}
