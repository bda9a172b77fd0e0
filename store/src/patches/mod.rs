//! Versions of large files that change in place, whose cost follows the change.
//!
//! Such a version is named by its [tree](pickbox_types::block_tree). A *patch* has the blocks in which a version
//! differs from its *former* one. Each host keeps the patches that it has sent or received, and they are its history of
//! the file: a version is a chain of patches that begins with one from nothing. No stored patch is ever changed.
//!
//! `docs/internals/decisions/patches.md` gives the reasons. The files, beginning with those that do no I/O:
//!
//! - `tree`: the hashes of the blocks of a version.
//! - `leaves`: the memory for those hashes.
//! - `summary`: what a host tells a peer of a version, to get only the blocks that it lacks.
//! - `thinning`: decides which versions are kept.
//! - `format`: the file of a patch.
//! - `store`: the patches of this host.
//! - `adding`: how versions come into the store.
//! - `reading`: how they get into files of the folder, and to peers.
//! - `merging`: removes versions, and merges their patches into those of their successors.

mod adding;
mod format;
mod leaves;
mod merging;
mod reading;
mod store;
mod summary;
#[cfg(test)]
pub(crate) mod tests;
mod thinning;
mod tree;

use std::{fmt, io};

use rustix::io::Errno;

pub(crate) use self::adding::{ChangedBlocks, each_block};
pub(crate) use self::format::Header;
pub use self::format::reread_patch;
pub(crate) use self::store::Scratch;
pub use self::store::{OpenVersion, PatchStore};
pub use self::summary::Summary;
pub(crate) use self::thinning::Need;
pub(crate) use self::tree::Tree;
use pickbox_fs::FolderError;

use crate::contents::live_file::is_damage;

/// The largest file that is patched. Its tree takes 400 MB of memory.
pub const PATCHED_BYTES_MAX: u64 = 32 << 30;

/// Why work on patches has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PatchError {
    /// This host lacks a version that the work needs, or cannot read it.
    Lacking,
    /// A patch is not what it claims to be. A stored one is then replaced by a peer's.
    Damaged,
    /// A file of the folder has changed meanwhile.
    Changed,
    /// The disk refuses.
    Disk(Errno),
}

impl PatchError {
    /// Whether the disk is full.
    #[must_use]
    pub fn is_no_space(self) -> bool {
        matches!(self, Self::Disk(Errno::NOSPC | Errno::DQUOT))
    }

    /// Converts an error from reading a patch. Stored patches never change, so one that is short, missing or unreadable
    /// on the disk is damaged, and has to be repaired. Other errors may pass, and do not condemn it.
    fn of_patch(error: impl Into<Self>) -> Self {
        match error.into() {
            Self::Changed | Self::Disk(Errno::NOENT) => Self::Damaged,
            Self::Disk(errno) if is_damage(errno) => Self::Damaged,
            other => other,
        }
    }
}

impl fmt::Display for PatchError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Lacking => f.write_str("this host lacks the version"),
            Self::Damaged => f.write_str("a patch is damaged"),
            Self::Changed => f.write_str("the file has changed"),
            Self::Disk(errno) => errno.fmt(f),
        }
    }
}

impl From<Errno> for PatchError {
    fn from(errno: Errno) -> Self {
        Self::Disk(errno)
    }
}

impl From<FolderError> for PatchError {
    fn from(error: FolderError) -> Self {
        Self::Disk(error.errno())
    }
}

impl From<io::Error> for PatchError {
    fn from(error: io::Error) -> Self {
        // The file has shrunk since its size was read.
        if error.kind() == io::ErrorKind::UnexpectedEof {
            return Self::Changed;
        }
        Self::Disk(Errno::from_io_error(&error).unwrap_or(Errno::IO))
    }
}
