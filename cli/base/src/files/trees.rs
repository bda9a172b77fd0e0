//! Visits and removes everything below a directory, by descriptors.

use std::ffi::OsStr;
use std::io;

use pickbox_support::terminal::shell_path;
use rustix::fs::{AtFlags, StatxAttributes, StatxFlags, statx};

use super::{Directory, Inode};

/// The deepest tree. A copy holds two descriptors for each level, and a process usually has 1,024.
const DEPTH_MAX: usize = 400;

/// The depth of the entries of a directory that has this depth.
pub(super) fn deeper(depth: usize) -> io::Result<usize> {
    if depth < DEPTH_MAX {
        return Ok(depth + 1);
    }
    Err(io::Error::other(format!("it has more than {DEPTH_MAX} levels of directories")))
}

impl Directory {
    /// Calls `visit` for everything in it, and then for itself. Symlinks are visited, and not followed.
    ///
    /// # Errors
    /// The first one of the disk or of `visit`.
    pub fn visit_all(&self, visit: &mut dyn FnMut(&Inode) -> io::Result<()>) -> io::Result<()> {
        self.visit_at(0, visit)
    }

    fn visit_at(
        &self,
        depth: usize,
        visit: &mut dyn FnMut(&Inode) -> io::Result<()>,
    ) -> io::Result<()> {
        for name in self.names()? {
            let entry = self.inode(name)?;
            if entry.metadata()?.is_dir() {
                Self::try_from(entry)?.visit_at(deeper(depth)?, visit)?;
            } else {
                visit(&entry)?;
            }
        }
        visit(self)
    }

    /// Removes an entry with everything in it.
    ///
    /// # Errors
    /// If it is missing, has a mount point below it, or cannot be removed.
    pub fn remove_tree(&self, name: impl AsRef<OsStr>) -> io::Result<()> {
        self.remove_at(name.as_ref(), 0)
    }

    fn remove_at(&self, name: &OsStr, depth: usize) -> io::Result<()> {
        let entry = self.inode(name)?;
        if !entry.metadata()?.is_dir() {
            return self.remove_file(name);
        }
        let found = statx(&entry.handle, "", AtFlags::EMPTY_PATH, StatxFlags::empty())?;
        if depth > 0 && found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT) {
            return Err(io::Error::other(format!("{} is a mount point", shell_path(&entry.path))));
        }
        let directory = Self::try_from(entry)?;
        for inner in directory.names()? {
            directory.remove_at(&inner, deeper(depth)?)?;
        }
        self.remove_directory(name)
    }
}
