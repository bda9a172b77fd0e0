//! A file of any kind that is held by a descriptor.

use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Gid, Mode, OFlags, Uid, chownat, openat, readlinkat};
use rustix::io::Errno;

/// Opens a file without reading it, so that no pipe waits and no device wakes up.
pub(super) const PIN: OFlags = OFlags::PATH.union(OFlags::CLOEXEC);

/// A file, directory or symlink. It stays the same one, whatever happens to its name.
#[derive(Debug)]
pub struct Inode {
    pub(super) handle: File,
    pub(super) path: PathBuf,
}

impl Inode {
    pub(super) fn new(handle: OwnedFd, path: PathBuf) -> Self {
        Self { handle: handle.into(), path }
    }

    /// An entry of this directory. A symlink is not followed.
    pub(super) fn entry(&self, name: &OsStr) -> io::Result<Self> {
        let open =
            |flags| openat(&self.handle, name, flags | PIN | OFlags::NOFOLLOW, Mode::empty());
        // Only the first form mounts a directory that is mounted on demand.
        let handle = match open(OFlags::DIRECTORY) {
            Err(Errno::NOTDIR) => open(OFlags::empty()),
            other => other,
        };
        Ok(Self::new(handle?, self.path.join(name)))
    }

    pub(super) fn duplicate(&self) -> io::Result<Self> {
        Ok(Self { handle: self.handle.try_clone()?, path: self.path.clone() })
    }

    /// Its path when it was opened, without symlinks.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// A path that leads to it for as long as it is held, for calls that take no descriptor.
    #[must_use]
    pub fn held(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.handle.as_raw_fd()).into()
    }

    /// Its present metadata.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn metadata(&self) -> io::Result<Metadata> {
        self.handle.metadata()
    }

    /// The target of this symlink.
    ///
    /// # Errors
    /// If it is no symlink.
    pub fn target(&self) -> io::Result<PathBuf> {
        Ok(OsString::from_vec(readlinkat(&self.handle, "", Vec::new())?.into_bytes()).into())
    }

    /// The content of this file.
    ///
    /// # Errors
    /// If it is no regular file, or cannot be read.
    pub fn read(&self) -> io::Result<Vec<u8>> {
        if !self.metadata()?.is_file() {
            return Err(io::Error::new(ErrorKind::InvalidInput, "it is not a regular file"));
        }
        let mut bytes = Vec::new();
        File::open(self.held())?.read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Opens this device or pipe for writing.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn open_for_writing(&self) -> io::Result<File> {
        File::options().write(true).open(self.held())
    }

    /// Gives it to a user, and to a group if there is one.
    ///
    /// # Errors
    /// If this user may not do that.
    pub fn set_owner(&self, uid: u32, gid: Option<u32>) -> io::Result<()> {
        let (uid, gid) = (Some(Uid::from_raw(uid)), gid.map(Gid::from_raw));
        Ok(chownat(&self.handle, "", uid, gid, AtFlags::EMPTY_PATH)?)
    }

    /// Sets its mode.
    ///
    /// # Errors
    /// If this user may not do that.
    pub fn set_mode(&self, mode: u32) -> io::Result<()> {
        std::fs::set_permissions(self.held(), Permissions::from_mode(mode))
    }
}
