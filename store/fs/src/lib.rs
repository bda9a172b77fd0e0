//! The file system calls on the user's folder, and on staging, quarantine and history beside it.
//!
//! This crate decides nothing and keeps no picture of the folder: every answer comes from the disk.
//!
//! # Central ideas
//!
//! - **Nothing leads out of the folder.** Every name is relative to the descriptor of an open directory
//!   and is resolved with `openat2(RESOLVE_BENEATH | NO_SYMLINKS | NO_MAGICLINKS | NO_XDEV)`, whatever a
//!   user or a peer puts into a path or onto the disk (traps T17, T27). No symlink is followed.
//! - **Nothing is overwritten.** A new version is written beside the folder and swapped with the old
//!   file. The old file is kept, so an edit that came in between is not lost.
//! - **Nothing waits.** No call waits for a lock, a lease or the other end of a pipe.
//! - **Reading leaves no trace.** It changes no access time of a file or directory where the kernel allows
//!   that, and the check for writers (`writers.rs`) makes no program's `open` fail.
//!
//! # The way of an edit
//!
//! 1. The watcher opens the file ([`Dir::open_read`]), asks whether a program has it open for writing
//!    ([`File::lease`]), and reads it ([`Dir::read_small_from`]).
//! 2. On the other nodes the store writes the new version to staging ([`Dir::write_new`]) and gives it
//!    what the log does not know, such as the security label ([`Dir::inherit`]).
//! 3. The store swaps it with the old version ([`Dir::exchange`]) and looks at what came out.
//!
//! # Where to begin
//!
//! Read [`Folder`] and [`Dir`] here, then `write.rs` and `read.rs`. `kernel.rs` has the system
//! calls themselves, `simulated` a file system in memory for tests, and [`lease`] the only `unsafe`
//! code.

mod access_list;
mod accounts;
#[cfg(any(test, feature = "simulated"))]
mod any_handle;
#[cfg(test)]
mod conformance;
mod error;
mod file;
mod file_system;
mod found;
mod inherit;
mod kernel;
pub mod lease;
mod list;
mod mark;
mod mounts;
mod name_service;
pub mod processes;
mod properties;
mod read;
mod rename_fallback;
#[cfg(any(test, feature = "simulated"))]
pub mod simulated;
mod socket;
mod space;
mod spare;
mod sparse;
mod sqlite;
mod stat;
#[cfg(test)]
mod tests;
mod write;
mod write_watch;
pub mod writers;
mod xattrs;

use std::path::{Path, PathBuf};
use std::time::Duration;

#[cfg(any(test, feature = "simulated"))]
use any_handle::{Entries, FileHandle};
#[cfg(not(any(test, feature = "simulated")))]
use kernel::{Entries, FileHandle};

pub use access_list::with_group;
#[cfg(any(test, feature = "simulated"))]
pub use accounts::fake::{FakeNameService, ServiceHealth};
pub use accounts::{AccountUnknown, Accounts, KeptNumbers, LOOKUPS_MAX, LocalAccount};
pub use error::FolderError;
pub use file::File;
pub use file_system::{SilentFileSystem, mount_identity};
pub use found::Found;
pub use inherit::Inherited;
use kernel::OpenMode;
pub use list::{ListedEntry, Listing};
pub use mounts::{FolderMounts, MountLine, MountTableWatch, bind_sources};
pub use name_service::{AccountQuery, AccountReply, NameService, Patience};
pub use pickbox_types::stat::{Kind, Stat};
pub use read::READ_TRIES_MAX;
use rustix::io::Errno;
pub use socket::SocketState;
pub use space::{Space, free_bytes};
pub use sparse::Holes;
pub use write::{NewFile, Properties, UNFINISHED_FILE};
pub use write_watch::{Probe, WriteWatch, Writes};
pub use xattrs::{ReplicatedAttributes, UserAttributes};

use pickbox_types::name::{DEPTH_MAX, Name, RelPath};

type Result<T> = std::result::Result<T, FolderError>;

/// A directory tree, held by the descriptor of its root: it stays the same tree when its path is
/// renamed or mounted over.
#[derive(Debug)]
pub struct Folder {
    root: Dir,
    stat: Stat,
    /// Whether its files have security labels (selinux(8)).
    is_labelled: bool,
    /// The operator's path, if it was opened by path.
    at: Option<PathBuf>,
}

/// What the path of a folder leads to now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Whereabouts {
    /// The directory that is open.
    Here,
    /// Nothing, or something that cannot be examined.
    Absent,
    /// Another directory.
    Other,
    /// The same directory by inode, birth time and mark, but on another mount: it was unmounted and
    /// mounted again, and the open descriptor belongs to the old mount.
    Remounted,
}

impl Folder {
    /// Whether it is on a simulated volume.
    #[must_use]
    pub fn is_simulated(&self) -> bool {
        #[cfg(any(test, feature = "simulated"))]
        return self.simulated().is_some();
        #[cfg(not(any(test, feature = "simulated")))]
        false
    }

    /// Opens the directory at `path`. Symlinks in this path are allowed: the operator chose them.
    ///
    /// # Errors
    /// When it is absent, no directory, or may not be read.
    pub fn open(path: &Path) -> Result<Self> {
        let opened = FileHandle::open(path);
        let opened = opened.map_err(|errno| FolderError::from_errno(RelPath::root(), errno))?;
        Ok(Self { at: Some(path.to_owned()), ..Self::over(opened)? })
    }

    /// Checks where the folder's path leads now. An open folder stays usable when it is renamed,
    /// lazily unmounted or mounted over, but nobody else sees it any more (trap T20).
    #[must_use]
    pub fn whereabouts(&self) -> Whereabouts {
        let Some(path) = &self.at else { return Whereabouts::Here };
        let Ok(found) = self.look_up(path).and_then(Self::of) else { return Whereabouts::Absent };
        if (found.stat.dev, found.stat.ino) == (self.stat.dev, self.stat.ino) {
            return Whereabouts::Here;
        }
        if !found.stat.same_inode(&self.stat) {
            return Whereabouts::Other;
        }
        let (Ok(mark), Ok(found_mark)) = (self.root.mark(), found.root.mark()) else {
            return Whereabouts::Absent;
        };
        // If a sandbox only knows the old mount, the new one is as good as another directory.
        if mark.is_some() && mark == found_mark && Self::open(path).is_ok() {
            Whereabouts::Remounted
        } else {
            Whereabouts::Other
        }
    }

    /// Opens what is at the operator's path now, for its metadata.
    #[cfg_attr(
        not(any(test, feature = "simulated")),
        expect(clippy::unused_self, reason = "only a simulated folder knows its volume")
    )]
    fn look_up(&self, path: &Path) -> rustix::io::Result<FileHandle> {
        #[cfg(any(test, feature = "simulated"))]
        if let Some(volume) = self.simulated() {
            return volume.open_directory(path.as_os_str().as_encoded_bytes());
        }
        FileHandle::open_for_metadata(path)
    }

    fn over(handle: FileHandle) -> Result<Self> {
        Self::of(handle).map_err(|errno| FolderError::from_errno(RelPath::root(), errno))
    }

    fn of(handle: FileHandle) -> rustix::io::Result<Self> {
        let stat = handle.stat()?;
        let is_labelled = handle.attribute(inherit::LABEL).is_ok();
        let root = Dir { handle, path: RelPath::root() };
        Ok(Self { root, stat, is_labelled, at: None })
    }

    /// Metadata of the root when it was opened: (`dev`, `ino`, `btime`) distinguish it from a copy.
    #[must_use]
    pub fn identity(&self) -> &Stat {
        &self.stat
    }

    /// Whether its files have security labels (selinux(8)).
    #[must_use]
    pub fn is_labelled(&self) -> bool {
        self.is_labelled
    }

    /// The operator's path, if it was opened by path.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        self.at.as_deref()
    }

    /// Another handle on the same folder, whatever is at its path now.
    ///
    /// # Errors
    /// When descriptors run out.
    pub fn reopen(&self) -> Result<Self> {
        let (stat, is_labelled) = (self.stat, self.is_labelled);
        Ok(Self { root: self.root.reopen()?, stat, is_labelled, at: self.at.clone() })
    }

    /// The folder whose root has taken the place of this one's.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn successor(&self, root: Dir) -> Result<Self> {
        Ok(Self { at: self.at.clone(), ..Self::over(root.handle)? })
    }

    /// The root itself.
    #[must_use]
    pub fn root(&self) -> &Dir {
        &self.root
    }

    /// Whether `dir` is this folder's root or lies below it, by whatever path either was opened.
    /// Follows the parent directories upwards.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn holds(&self, dir: &Dir) -> Result<bool> {
        let mut at = dir.reopen()?;
        let mut stat = dir.stat_self()?;
        for _ in 0..DEPTH_MAX {
            if (stat.dev, stat.ino) == (self.stat.dev, self.stat.ino) {
                return Ok(true);
            }
            // A parent that may not be examined cannot be the folder, which is open.
            let Ok(handle) = at.handle.open_parent() else { return Ok(false) };
            at = Dir { handle, path: RelPath::root() };
            let above = at.stat_self()?;
            if (above.dev, above.ino) == (stat.dev, stat.ino) {
                return Ok(false);
            }
            stat = above;
        }
        Ok(false)
    }

    /// Opens a directory below the root, resolving the whole path again.
    ///
    /// # Errors
    /// `Absent`, `NotDirectory` (also when a symlink was planted on the way), `Blocked`.
    pub fn dir(&self, path: &RelPath) -> Result<Dir> {
        let bytes = path.checked().map_err(|_| refused(path.clone()))?;
        let bytes: &[u8] = if path.is_root() { b"." } else { bytes };
        let opened = self.root.handle.open_beneath(bytes, OpenMode::Directory);
        opened
            .map(|handle| Dir { handle, path: path.clone() })
            .map_err(|errno| FolderError::from_errno(path.clone(), errno))
    }
}

/// An open directory. It stays the same directory when it is renamed: operations name its entries
/// and never resolve its path again.
#[derive(Debug)]
pub struct Dir {
    handle: FileHandle,
    /// Its path when it was opened, for messages.
    path: RelPath,
}

impl Dir {
    /// Its path when it was opened.
    #[must_use]
    pub fn path(&self) -> &RelPath {
        &self.path
    }

    /// A path for exactly this directory, wherever it is now, for calls that only take a path
    /// (`inotify_add_watch`).
    #[must_use]
    pub fn proc_path(&self) -> String {
        self.handle.proc_path()
    }

    /// The time since 1970 by the clock that sets this file system's timestamps.
    #[must_use]
    pub fn wall(&self) -> Duration {
        self.handle.wall()
    }

    /// Another handle on the same directory.
    ///
    /// # Errors
    /// When descriptors run out.
    pub fn reopen(&self) -> Result<Self> {
        let path = self.path.clone();
        match self.handle.duplicate() {
            Ok(handle) => Ok(Self { handle, path }),
            Err(errno) => Err(FolderError::Other { path, errno }),
        }
    }

    /// Metadata of the directory itself.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn stat_self(&self) -> Result<Stat> {
        self.handle.stat().map_err(|errno| FolderError::from_errno(self.path.clone(), errno))
    }

    /// Metadata of an entry; a symlink is not followed.
    ///
    /// # Errors
    /// Usually `Absent`.
    pub fn stat(&self, name: &Name) -> Result<Stat> {
        self.handle.stat_at(self.entry(name)?).map_err(|errno| self.error(name, errno))
    }

    /// Opens a directory in this one.
    ///
    /// # Errors
    /// As [`Folder::dir`].
    pub fn open_dir(&self, name: &Name) -> Result<Self> {
        let opened = self.open_entry(name, OpenMode::Directory);
        let handle = opened.map_err(|errno| self.error(name, errno))?;
        Ok(Self { handle, path: self.path.join(name) })
    }

    fn open_entry(&self, name: &Name, what: OpenMode) -> std::result::Result<FileHandle, Errno> {
        self.handle.open_beneath(name.checked().map_err(|_| NO_NAME)?, what)
    }

    /// A handle on the inode that has this name now, for reading its metadata and changing its
    /// attributes.
    fn pin(&self, name: &Name) -> std::result::Result<FileHandle, Errno> {
        self.open_entry(name, OpenMode::Metadata)
    }

    /// Checks a name once more before a system call. Names are checked when they are decoded, but a
    /// call relative to a directory must never get a path.
    fn entry<'n>(&self, name: &'n Name) -> Result<&'n [u8]> {
        name.checked().map_err(|_| refused(self.path.clone()))
    }

    fn error(&self, name: &Name, errno: Errno) -> FolderError {
        FolderError::from_errno(self.path.join(name), errno)
    }
}

/// The error for an invalid name.
const NO_NAME: Errno = Errno::ILSEQ;

fn refused(path: RelPath) -> FolderError {
    FolderError::Blocked { path, errno: NO_NAME }
}
