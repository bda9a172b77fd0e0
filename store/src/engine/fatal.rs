//! Errors that end the node.
//!
//! Trouble with a single file is not among them: that file waits, and the rest goes on. These errors mean that the node
//! can no longer record what it does, or no longer knows that the folder is the one that its rows describe. Going on
//! could send an empty or old directory to all hosts as deletions and edits.
//!
//! The *mark* is an extended attribute on the top of the folder, by which a start recognises it.

use std::fmt;
use std::io::ErrorKind;

use pickbox_fs::FolderError;
use rustix::io::Errno;

use crate::index::IndexError;

/// An error that ends the node.
#[derive(Debug)]
pub enum Fatal {
    /// The index failed.
    Index(IndexError),
    /// The folder or the state directory failed, and the engine cannot go on without it.
    Folder(FolderError),
    /// The journal of the rows could not be written. Without it, a restart could not tell the daemon's writes from
    /// edits.
    Journal(std::io::Error),
    /// A value could not be encoded.
    Encode,
    /// Another thread of the store ended.
    Worker(String),
    /// The folder is not the one of the last run; nothing was changed.
    FolderMismatch(FolderMismatch),
    /// The mark of the folder cannot be read, so it is unknown which folder this is; nothing was changed.
    MarkUnreadable(Errno),
    /// The folder's file system was rolled back during this run, or is older than a cut that this node has sent. Its old
    /// versions would look like edits. The next start recognises them as old, and replaces them.
    FolderWentBack,
}

/// Why a folder is not the one of the last run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FolderMismatch {
    /// Another directory, or one that has lost its mark: an empty mount point, most often.
    Unmarked,
    /// The directory has this node's mark but is another one: a copy, or restored from a backup. Its files may be old.
    Copied,
    /// The directory has the mark of another node. This is the text of that mark.
    Foreign(String),
}

impl fmt::Display for FolderMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unmarked => f.write_str("it is not the directory that this host used last time"),
            Self::Copied => {
                f.write_str("it is a copy of the directory that this host used last time")
            }
            // The mark comes from the disk, so it is escaped before it reaches a terminal.
            Self::Foreign(mark) => {
                write!(f, "it is marked as belonging to another node: {}", mark.escape_debug())
            }
        }
    }
}

impl Fatal {
    /// Whether the index is damaged, so that the node needs a new state. The daemon then marks its state as lost, which
    /// a passing error must not cause.
    #[must_use]
    pub fn is_damaged_index(&self) -> bool {
        matches!(self, Self::Index(error) if error.is_damage())
    }

    /// Whether the disk was full. The node ends all the same; this only makes its last message ask for space.
    #[must_use]
    pub fn is_no_space(&self) -> bool {
        match self {
            Self::Journal(error) => is_full(error),
            Self::Folder(FolderError::NoSpace(_)) => true,
            Self::Index(error) => error.io().is_some_and(is_full),
            _ => false,
        }
    }
}

impl fmt::Display for Fatal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Index(_) => f.write_str("cannot use the index database"),
            Self::Folder(_) => f.write_str("cannot access the state directory or the folder"),
            Self::Journal(_) => f.write_str("cannot write the journal in the state directory"),
            Self::Encode => f.write_str("a change cannot be encoded"),
            Self::Worker(why) => write!(f, "a worker thread stopped: {why}"),
            Self::FolderMismatch(why) => write!(f, "wrong folder: {why}"),
            Self::FolderWentBack => f.write_str(
                "the folder's file system was rolled back to a snapshot. The next start of pickboxd \
                 brings the folder up to date from the other hosts",
            ),
            Self::MarkUnreadable(errno) => write!(
                f,
                "cannot read the extended attribute user.pickbox, which identifies the folder: {errno}. Nothing was \
                 changed. Check the folder's disk and file system, then start pickboxd again"
            ),
        }
    }
}

impl std::error::Error for Fatal {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Index(error) => Some(error),
            Self::Folder(error) => Some(error),
            Self::Journal(error) => Some(error),
            Self::Encode
            | Self::FolderWentBack
            | Self::Worker(_)
            | Self::FolderMismatch(_)
            | Self::MarkUnreadable(_) => None,
        }
    }
}

impl From<IndexError> for Fatal {
    fn from(error: IndexError) -> Self {
        Self::Index(error)
    }
}

impl From<FolderError> for Fatal {
    fn from(error: FolderError) -> Self {
        Self::Folder(error)
    }
}

impl From<std::io::Error> for Fatal {
    fn from(error: std::io::Error) -> Self {
        Self::Journal(error)
    }
}

/// Whether a file system refused bytes because it, or a quota on it, is full.
pub(super) fn is_full(error: &std::io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}
