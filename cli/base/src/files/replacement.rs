//! Replaces a file in one step: a reader finds the old one or the new one, also after a power cut.

use std::ffi::{OsStr, OsString};
use std::fs::{File, Permissions};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, fchown};
use std::path::Path;

use pickbox_raft::identity::random_u64;

use super::{Directory, PRIVATE_FILE};

/// This much of a file's name is in that of its replacement, which must not exceed 255 bytes.
const NAME_BYTES_MAX: usize = 200;

/// A new file that gets its name when it is finished. Dropping it before that removes it.
#[derive(Debug)]
pub struct Replacement {
    directory: Directory,
    name: OsString,
    /// Its name until it is finished.
    part: Option<OsString>,
    file: File,
}

impl Replacement {
    /// Begins the file for a path, with this mode less the umask. A symlink with its name is replaced, not followed.
    ///
    /// # Errors
    /// If its directory cannot be reached or written.
    pub fn begin(path: &Path, mode: u32) -> io::Result<Self> {
        let (directory, name) = Directory::around(path)?;
        Self::within(directory, name, mode)
    }

    /// The same for a name in an open directory.
    ///
    /// # Errors
    /// If the directory cannot be written.
    pub fn within(directory: Directory, name: impl AsRef<OsStr>, mode: u32) -> io::Result<Self> {
        let name = name.as_ref().to_owned();
        let short = name.as_bytes().get(..NAME_BYTES_MAX).map_or(&*name, OsStr::from_bytes);
        // Nobody can take a random name first.
        let mut part = OsString::from(".");
        part.extend([short, OsStr::new(&format!(".{:016x}.part", random_u64()?))]);
        let file = directory.create(&part, mode)?;
        Ok(Self { directory, name, part: Some(part), file })
    }

    /// Sets its mode, whatever the umask is.
    ///
    /// # Errors
    /// If the file system refuses that.
    pub fn set_mode(&self, mode: u32) -> io::Result<()> {
        self.file.set_permissions(Permissions::from_mode(mode))
    }

    /// Gives it to a user and a group.
    ///
    /// # Errors
    /// If this user may not do that.
    pub fn set_owner(&self, uid: u32, gid: u32) -> io::Result<()> {
        fchown(&self.file, Some(uid), Some(gid))
    }

    /// Writes the last bytes, and gives the file its name, durably.
    ///
    /// # Errors
    /// If the disk is full or fails.
    pub fn finish(mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.file.sync_all()?;
        if let Some(part) = &self.part {
            self.directory.rename(part, &self.directory, &self.name)?;
        }
        self.part = None;
        self.directory.sync()
    }
}

impl Write for Replacement {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for Replacement {
    fn drop(&mut self) {
        if let Some(part) = &self.part {
            // The error that has led here says more.
            let _ = self.directory.remove_file(part);
        }
    }
}

/// Gives a file this content and this mode, durably and in one step.
///
/// # Errors
/// If it cannot be written. The former file then stays.
pub fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let new = Replacement::begin(path, PRIVATE_FILE)?;
    if mode != PRIVATE_FILE {
        new.set_mode(mode)?;
    }
    new.finish(bytes)
}
