//! Free space of a file system.

use pickbox_types::name::Name;

use super::{Dir, FolderError, Result};

/// Total and free space of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Total bytes; 0 if unlimited.
    pub total: u64,
    /// Bytes that an ordinary user may still write.
    pub free: u64,
    /// Total inodes; 0 if unlimited.
    pub total_files: u64,
    /// Inodes that an ordinary user may still use.
    pub free_files: u64,
}

impl Space {
    /// The space of the file system that has a directory.
    ///
    /// # Errors
    /// When the system call fails.
    pub fn of(dir: &Dir) -> Result<Self> {
        let space = dir.handle.space();
        space.map_err(|errno| FolderError::from_errno(dir.path().clone(), errno))
    }

    /// Bytes that may still be written.
    #[must_use]
    pub fn bytes_left(&self) -> u64 {
        // An unlimited tmpfs reports that it has no blocks at all.
        if self.total > 0 { self.free } else { u64::MAX }
    }

    /// Files that may still be created.
    #[must_use]
    pub fn files_left(&self) -> u64 {
        if self.total_files > 0 { self.free_files } else { u64::MAX }
    }
}

impl Dir {
    /// The space that an entry takes on the disk. For a sparse or compressed file it is less than the length.
    ///
    /// # Errors
    /// Usually `Absent`.
    pub fn allocated_bytes(&self, name: &Name) -> Result<u64> {
        self.handle.allocated_at(self.entry(name)?).map_err(|errno| self.error(name, errno))
    }
}

/// Bytes that an ordinary user may still write to the file system of a directory.
///
/// # Errors
/// When the system call fails.
pub fn free_bytes(dir: &Dir) -> Result<u64> {
    Ok(Space::of(dir)?.bytes_left())
}
