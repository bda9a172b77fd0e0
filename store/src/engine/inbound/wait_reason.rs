//! Why a file of the log cannot be placed in the folder yet.

use pickbox_fs::{AccountUnknown, FolderError};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;
use pickbox_types::record::FileId;

use crate::engine::fatal::Fatal;
use crate::index::IndexError;
use crate::placed::LocalId;
use crate::sqlite::placing::DatabaseWait;

/// What a file waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::engine) enum WaitReason {
    /// Its content, which is being fetched.
    Content(ContentId),
    /// This row: its local change, which the watcher may have yet to report, or its own placing.
    Row(LocalId),
    /// The watcher's look at a name in this directory.
    Look(LocalId, Name),
    /// Only the next tick: the attempt itself has changed what was in the way.
    Retry,
    /// The move of its former version from staging to quarantine, which the disk has refused.
    Stranded,
    /// It is a directory that is about to be moved or made readable, and still has files that the log removed from it.
    RemovalsFirst,
    /// It is a directory that goes into one that is still below it on this disk.
    DirectoryFirst,
    /// It was placed many times in a row and had to be placed again. The next attempt is at this time.
    Repeats { until_ms: u64 },
    /// A git command that holds the lock of the file.
    GitLock,
    /// The programs of an SQLite database, one of which may be known.
    DatabaseInUse(DatabaseWait, Option<String>),
    /// The job that writes its patches.
    Patching,
    /// This earlier large file, or a change that waits for one.
    Later(FileId),
    /// A large file that it leads to, or that belongs to the same git repository.
    /// It is this file or below it.
    BehindLargeFile(FileId),
    /// This earlier file, because the rule `order=strict` applies to it.
    StrictOrder(FileId),
    /// It is a new directory, and a user may be about to rename another one to its name.
    NameVacated,
    /// The file system refuses.
    Blocked(FolderError),
    /// The name service, for an account in the owner or ACL of the file or of a directory above it.
    Account(AccountUnknown),
}

impl WaitReason {
    /// Whether the folder is not as the step expected, and nothing has failed.
    pub(super) fn is_undecided(&self) -> bool {
        matches!(self, Self::Row(_) | Self::Look(..) | Self::Retry | Self::Stranded)
    }
}

/// Why a step of placing ended early: it waits, or the node has to stop.
#[derive(Debug)]
pub(in crate::engine) enum NotPlaced {
    Waits(WaitReason),
    Fatal(Fatal),
}

/// The result of a step of placing.
pub(in crate::engine) type Placing<T> = Result<T, NotPlaced>;

/// For callers that go on when a file waits, and end when the node has to stop.
pub(in crate::engine) fn or_waits<T>(placed: Placing<T>) -> Result<Result<T, WaitReason>, Fatal> {
    match placed {
        Ok(value) => Ok(Ok(value)),
        Err(NotPlaced::Waits(reason)) => Ok(Err(reason)),
        Err(NotPlaced::Fatal(error)) => Err(error),
    }
}

impl From<WaitReason> for NotPlaced {
    fn from(reason: WaitReason) -> Self {
        Self::Waits(reason)
    }
}

impl From<AccountUnknown> for WaitReason {
    fn from(unknown: AccountUnknown) -> Self {
        Self::Account(unknown)
    }
}

impl From<AccountUnknown> for NotPlaced {
    fn from(unknown: AccountUnknown) -> Self {
        Self::Waits(unknown.into())
    }
}

impl From<Fatal> for NotPlaced {
    fn from(error: Fatal) -> Self {
        Self::Fatal(error)
    }
}

impl From<IndexError> for NotPlaced {
    fn from(error: IndexError) -> Self {
        Self::Fatal(error.into())
    }
}
