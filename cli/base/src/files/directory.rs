//! An open directory, and the calls on its entries.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::ops::Deref;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

use pickbox_fs::Folder;
use rustix::fs::{
    AtFlags, CWD, Dir, Mode, OFlags, RenameFlags, ResolveFlags, mkdirat, openat, openat2, renameat,
    renameat_with, symlinkat, unlinkat,
};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::PRIVATE_FILE;
use super::inode::{Inode, PIN};
use super::walk::Walk;

/// An open directory. Its methods take the name of one entry, and never follow a symlink.
#[derive(Debug)]
pub struct Directory(Inode);

impl Deref for Directory {
    type Target = Inode;

    fn deref(&self) -> &Inode {
        &self.0
    }
}

impl TryFrom<Inode> for Directory {
    type Error = io::Error;

    fn try_from(inode: Inode) -> io::Result<Self> {
        if inode.metadata()?.is_dir() { Ok(Self(inode)) } else { Err(Errno::NOTDIR.into()) }
    }
}

/// Refuses a name that the kernel would walk as a path.
fn single(name: &OsStr) -> io::Result<&OsStr> {
    if Path::new(name).file_name() == Some(name) { Ok(name) } else { Err(Errno::INVAL.into()) }
}

/// Opening.
impl Directory {
    /// Opens the directory that a path leads to.
    ///
    /// # Errors
    /// If there is none, or it is behind a symlink that root does not follow.
    pub fn open(path: &Path) -> io::Result<Self> {
        Inode::open(path)?.try_into()
    }

    /// Opens a directory whose path must have no symlink at all: it was resolved before, or other hosts control it.
    ///
    /// # Errors
    /// If there is none, or the path has a symlink.
    pub fn open_exact(path: &Path) -> io::Result<Self> {
        let flags = PIN | OFlags::DIRECTORY;
        match openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS) {
            Err(Errno::LOOP) => Err(io::Error::other(
                "it is a symlink or lies behind one, so it is not used. Put a real directory there",
            )),
            opened => Ok(Self(Inode::new(opened?, path.to_owned()))),
        }
    }

    /// Opens the directory that has the last name of a path, and returns that name too.
    ///
    /// # Errors
    /// As [`Self::open`], and if the path ends without a name.
    pub fn around(path: &Path) -> io::Result<(Self, &OsStr)> {
        let (parent, name) = path.parent().zip(path.file_name()).ok_or(Errno::INVAL)?;
        Ok((Self::open(parent)?, name))
    }

    /// Opens a directory. The missing ones of its path are created with this mode.
    ///
    /// # Errors
    /// As [`Self::open`], and if one cannot be created.
    pub fn create_all(path: &Path, mode: u32) -> io::Result<Self> {
        let (mut walk, mut at) = Walk::begin(path)?;
        for part in path.components() {
            at = match (walk.step(&at, part), part) {
                (Err(error), Component::Normal(name)) if error.kind() == ErrorKind::NotFound => {
                    Self(at).make(name, mode)?.0.0
                }
                (next, _) => next?,
            };
        }
        at.try_into()
    }

    /// Refuses a directory that another user has put in the place of one of root's.
    ///
    /// # Errors
    /// If this is root, and the directory is not root's.
    pub fn require_own(self) -> io::Result<Self> {
        if geteuid().is_root() && self.metadata()?.uid() != 0 {
            return Err(io::Error::other("it belongs to another user. Move it away"));
        }
        Ok(self)
    }

    /// Opens it for reading, locking or syncing.
    ///
    /// # Errors
    /// If it may not be read.
    pub fn file(&self) -> io::Result<File> {
        let flags = OFlags::RDONLY | OFlags::DIRECTORY | OFlags::CLOEXEC;
        Ok(openat(&self.handle, ".", flags, Mode::empty())?.into())
    }

    /// Opens it as the top of a tree, for the code that writes copies of a folder.
    ///
    /// # Errors
    /// If it may not be read.
    pub fn folder(&self) -> io::Result<Folder> {
        Folder::open(&self.held()).map_err(|error| error.errno().into())
    }

    /// A path by which another program finds it, for as long as it is held.
    #[must_use]
    pub fn held_for_programs(&self) -> String {
        format!("/proc/{}/fd/{}/.", std::process::id(), self.handle.as_raw_fd())
    }

    /// Makes its names durable, as far as this user and this file system can.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn sync(&self) -> io::Result<()> {
        match self.file().and_then(|it| it.sync_all()) {
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::PermissionDenied | ErrorKind::InvalidInput
                ) =>
            {
                Ok(())
            }
            other => other,
        }
    }
}

/// Reading entries.
impl Directory {
    /// The names of its entries, in order.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn names(&self) -> io::Result<Vec<OsString>> {
        let mut names = Vec::new();
        for entry in Dir::new(self.file()?)? {
            let name = OsStr::from_bytes(entry?.file_name().to_bytes()).to_owned();
            names.extend((name != "." && name != "..").then_some(name));
        }
        names.sort();
        Ok(names)
    }

    /// Opens an entry of any kind.
    ///
    /// # Errors
    /// If it is missing.
    pub fn inode(&self, name: impl AsRef<OsStr>) -> io::Result<Inode> {
        self.entry(single(name.as_ref())?)
    }

    /// Opens a directory in it.
    ///
    /// # Errors
    /// If the entry is missing, or is something else.
    pub fn child(&self, name: impl AsRef<OsStr>) -> io::Result<Self> {
        self.inode(name)?.try_into()
    }

    /// The target of a symlink in it, if there is one.
    #[must_use]
    pub fn target_of(&self, name: impl AsRef<OsStr>) -> Option<PathBuf> {
        self.inode(name).ok()?.target().ok()
    }
}

/// Changing entries.
impl Directory {
    /// Opens a directory in it, and returns whether that is new. A new one gets this mode, whatever the umask is.
    ///
    /// # Errors
    /// If something else has the name, or it cannot be created.
    pub fn make(&self, name: impl AsRef<OsStr>, mode: u32) -> io::Result<(Self, bool)> {
        let name = single(name.as_ref())?;
        match mkdirat(&self.handle, name, Mode::from_raw_mode(mode)) {
            Err(Errno::EXIST) => return Ok((self.child(name)?, false)),
            other => other?,
        }
        let directory = self.child(name)?;
        // Another directory can have got the name since. Only an empty one may be opened up or given away.
        let is_new = directory.names()?.is_empty();
        if is_new {
            // Some file systems have fixed modes, and refuse to set even those.
            match directory.set_mode(mode) {
                Err(error) if error.kind() == ErrorKind::PermissionDenied => {}
                other => other?,
            }
            self.sync()?;
        }
        Ok((directory, is_new))
    }

    /// Creates a file for writing, with this mode less the umask.
    ///
    /// # Errors
    /// If anything has the name, or it cannot be created.
    pub fn create(&self, name: impl AsRef<OsStr>, mode: u32) -> io::Result<File> {
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        Ok(openat(&self.handle, single(name.as_ref())?, flags, Mode::from_raw_mode(mode))?.into())
    }

    /// Opens a private file for appending or locking, and creates it if it is missing.
    ///
    /// # Errors
    /// If anything but a regular file has the name.
    pub fn append(&self, name: impl AsRef<OsStr>) -> io::Result<File> {
        let flags = OFlags::WRONLY | OFlags::APPEND | OFlags::CREATE | OFlags::CLOEXEC;
        let (flags, mode) =
            (flags | OFlags::NOFOLLOW | OFlags::NONBLOCK, Mode::from_raw_mode(PRIVATE_FILE));
        let file = File::from(openat(&self.handle, single(name.as_ref())?, flags, mode)?);
        if !file.metadata()?.is_file() {
            return Err(io::Error::other("it is not a regular file"));
        }
        Ok(file)
    }

    /// Creates a symlink.
    ///
    /// # Errors
    /// If anything has the name, or it cannot be created.
    pub fn link(&self, name: impl AsRef<OsStr>, target: &Path) -> io::Result<()> {
        Ok(symlinkat(target, &self.handle, single(name.as_ref())?)?)
    }

    /// Renames an entry. That replaces a file, a symlink or an empty directory.
    ///
    /// # Errors
    /// As rename(2).
    pub fn rename(
        &self,
        name: impl AsRef<OsStr>,
        to: &Self,
        new_name: impl AsRef<OsStr>,
    ) -> io::Result<()> {
        Ok(renameat(&self.handle, single(name.as_ref())?, &to.handle, single(new_name.as_ref())?)?)
    }

    /// Renames an entry, unless that would replace anything.
    ///
    /// # Errors
    /// As rename(2) with `RENAME_NOREPLACE`.
    pub fn rename_to_free(&self, name: &OsStr, to: &Self, new_name: &OsStr) -> io::Result<()> {
        let (name, new_name) = (single(name)?, single(new_name)?);
        Ok(renameat_with(&self.handle, name, &to.handle, new_name, RenameFlags::NOREPLACE)?)
    }

    /// Removes a file, or a symlink itself.
    ///
    /// # Errors
    /// If it is missing, or cannot be removed.
    pub fn remove_file(&self, name: impl AsRef<OsStr>) -> io::Result<()> {
        Ok(unlinkat(&self.handle, single(name.as_ref())?, AtFlags::empty())?)
    }

    /// Removes an empty directory.
    ///
    /// # Errors
    /// If it is missing, or not empty.
    pub fn remove_directory(&self, name: impl AsRef<OsStr>) -> io::Result<()> {
        Ok(unlinkat(&self.handle, single(name.as_ref())?, AtFlags::REMOVEDIR)?)
    }
}
