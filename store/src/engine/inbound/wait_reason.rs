//! Why a file of the log cannot be placed in the folder yet.
//!
//! To *place* a file is to bring the folder to its version in the log. Each reason names what it waits for, so that
//! `status` and `why` can explain the wait, and so that cycles of waits can be found.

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
    /// This row: its local change, which the watcher may have yet to report, or its own placing. Going on could
    /// overwrite a user's work.
    Row(LocalId),
    /// The watcher's look at a name in this directory, where the disk was not as the rows say.
    Look(LocalId, Name),
    /// Only the next tick: the attempt itself has changed what was in the way.
    Retry,
    /// The move of its former version from staging to quarantine, which the disk has refused. That version may hold an
    /// edit, and staging the file again could delete it.
    Stranded,
    /// The removal of files that the log has taken out of this directory. Moving it or making it readable first would
    /// show them to more users.
    RemovalsFirst,
    /// The move of its new parent, which is still below this directory on this disk. A directory cannot go into itself.
    DirectoryFirst,
    /// This time. The file was placed many times in a row and had to be placed again, so it rests instead of spinning.
    Repeats { until_ms: u64 },
    /// A git command that holds the lock of the file. It would rename its version over the new one, without having seen
    /// it.
    GitLock,
    /// The programs that use this SQLite database, one of which may be known by name, or a write into it.
    DatabaseInUse(DatabaseWait, Option<String>),
    /// The job that writes the changed blocks of this file of a service, or a program that has to close it first.
    Patching,
    /// This earlier large file, or a change that waits for one, so that changes appear in the order of the log.
    Later(FileId),
    /// A large file that is still on its way. There are three cases:
    /// - The waiting file leads to it, as a symlink does, or belongs to the same git repository. Placed first, it would
    ///   point at something that is missing. The large file is the one named here, or below it.
    /// - The large file takes over the name of a deleted or renamed file. That name would be missing meanwhile.
    /// - The link named here waits for its new target, and still leads to a deleted file. It would lead nowhere.
    BehindLargeFile(FileId),
    /// This earlier file, because the rule `order=strict` applies to it.
    StrictOrder(FileId),
    /// The second rename of a user's `mv site old; mv new site`, which would fail if this new directory took the name.
    NameVacated,
    /// The end of an error of the file system, or the removal of an ignored or special file. That may need a person.
    Blocked(FolderError),
    /// The name service, for an account in the owner or ACL of the file or of a directory above it. A guess could give
    /// a private file to another user.
    Account(AccountUnknown),
}

impl WaitReason {
    /// Whether the folder is not as the step expected, and the step has not failed. A further look, or moving files out
    /// of the way, may end such a wait. Callers then ask for a scan, or evict files to break a cycle of renames. `Row`
    /// and `Look` may be links of such a cycle. After `Retry` or `Stranded` the file is still at its old place, where
    /// it may keep a deleted directory. A wait for a content or a program ends without these steps, and an eviction
    /// would only hide the file meanwhile. The same holds for `NameVacated`, which ends by time. `Blocked` is a
    /// failure, which no scan ends. `evict_waiting_entries` tests for it, and for `DirectoryFirst`, by itself.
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

/// Separates the two ways in which a step ends early, so that `?` passes on a fatal error and the caller keeps the
/// wait.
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
