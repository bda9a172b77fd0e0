//! Access to the daemon's own files. Everything that this crate stores on disk goes through
//! [`Disk`].
//!
//! Paths are relative to the state directory, have `/` between their parts, and never leave it.
//! There are two implementations: [`RealDisk`] uses a directory. [`sim::SimDisk`] is in memory and
//! can lose unsynced data, tear writes, fill up, fail and damage bytes, all from one seed.
//!
//! The contract is that of POSIX and no more. Data is durable after [`DiskFile::sync_data`] has
//! returned, and a name after [`Disk::sync_dir`] of its directory. After a failed sync the content
//! of the disk is unknown.

use std::fmt;
use std::io::{self, IoSlice};

mod private;
mod real;
pub mod sim;

pub use real::{RealDisk, RealFile};

/// The operation that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Opening the state directory or a file of it.
    Open,
    /// Creating a file or directory.
    Create,
    /// Listing a directory.
    List,
    /// Reading.
    Read,
    /// Writing.
    Write,
    /// Syncing a file or a directory.
    Sync,
    /// Renaming a file.
    Rename,
    /// Removing a file.
    Remove,
    /// Asking for a length or setting it.
    Length,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Open => "open",
            Self::Create => "create",
            Self::List => "list",
            Self::Read => "read",
            Self::Write => "write",
            Self::Sync => "sync",
            Self::Rename => "rename",
            Self::Remove => "remove",
            Self::Length => "measure",
        })
    }
}

/// A failed disk operation.
#[derive(Debug)]
pub struct DiskError {
    /// The operation.
    pub operation: Operation,
    /// The path.
    pub path: String,
    /// The error from the system.
    pub source: io::Error,
}

impl DiskError {
    /// Combines the system's error with the operation and path.
    #[must_use]
    pub fn new(operation: Operation, path: &str, source: io::Error) -> Self {
        Self { operation, path: path.to_owned(), source }
    }

    /// Whether there was no space or quota left, which may be temporary.
    #[must_use]
    pub fn is_full(&self) -> bool {
        matches!(self.source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
    }

    /// Whether the path does not exist.
    #[must_use]
    pub fn is_not_found(&self) -> bool {
        self.source.kind() == io::ErrorKind::NotFound
    }

    /// Whether another process holds the state directory.
    #[must_use]
    pub fn is_locked(&self) -> bool {
        self.source.kind() == io::ErrorKind::WouldBlock
    }
}

impl fmt::Display for DiskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cannot {} {:?}: {}", self.operation, self.path, self.source)
    }
}

impl std::error::Error for DiskError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        Some(&self.source)
    }
}

/// The result of a disk operation.
pub type DiskResult<T> = Result<T, DiskError>;

/// The files of one state directory. The empty path is the state directory itself.
pub trait Disk {
    /// An open file.
    type File: DiskFile;

    /// Opens an existing file for reading and writing.
    ///
    /// # Errors
    /// When there is no such file, or the system refuses.
    fn open(&self, path: &str) -> DiskResult<Self::File>;

    /// Creates a file with mode 0600, which must not exist yet (`O_EXCL`). Its name is durable only
    /// after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// When it exists, when there is no space, or the system refuses.
    fn create(&self, path: &str) -> DiskResult<Self::File>;

    /// Creates a directory with mode 0700, unless it exists.
    ///
    /// # Errors
    /// When there is no space, or the system refuses.
    fn make_dir(&self, path: &str) -> DiskResult<()>;

    /// The names in a directory, sorted, without `.` and `..`.
    ///
    /// # Errors
    /// When there is no such directory, or the system refuses.
    fn list(&self, path: &str) -> DiskResult<Vec<String>>;

    /// Renames a file and replaces any file with the new name. Atomic; durable after
    /// [`Disk::sync_dir`].
    ///
    /// # Errors
    /// When there is no such file, or the system refuses.
    fn rename(&self, from: &str, to: &str) -> DiskResult<()>;

    /// Removes a file. Durable after [`Disk::sync_dir`].
    ///
    /// # Errors
    /// When there is no such file, or the system refuses.
    fn remove(&self, path: &str) -> DiskResult<()>;

    /// Makes the names in a directory durable.
    ///
    /// # Errors
    /// When the disk failed. Then it is unknown which names are durable.
    fn sync_dir(&self, path: &str) -> DiskResult<()>;
}

/// One open file.
pub trait DiskFile {
    /// Reads from `offset` until the buffer is full or the file ends. Returns how many bytes were
    /// read.
    ///
    /// # Errors
    /// When the disk failed.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> DiskResult<usize>;

    /// Writes all parts in sequence at `offset`, normally with one system call. Durable after
    /// [`DiskFile::sync_data`]; until then any part of the data may be on the disk.
    ///
    /// # Errors
    /// When there is no space or the disk failed. Any part of the data may then be in the file.
    fn write_at(&self, parts: &[IoSlice<'_>], offset: u64) -> DiskResult<()>;

    /// Makes the written data and the length durable (`fdatasync`).
    ///
    /// # Errors
    /// When the disk failed. A later success proves nothing, because the kernel may have dropped
    /// the data that it could not write (Rebello et al., ATC 2020).
    fn sync_data(&self) -> DiskResult<()>;

    /// The length in bytes.
    ///
    /// # Errors
    /// When the disk failed.
    fn length(&self) -> DiskResult<u64>;

    /// Gives an empty file this length and reserves its blocks without writing them: they read as
    /// zeros. Returns whether the file system can do that. Durable after [`DiskFile::sync_data`].
    ///
    /// # Errors
    /// When there is no space or the disk failed.
    fn allocate(&self, length: u64) -> DiskResult<bool>;

    /// Writes zeros over a range, so that its blocks are allocated and later writes to it change
    /// no metadata. Durable after [`DiskFile::sync_data`].
    ///
    /// # Errors
    /// When there is no space or the disk failed.
    fn write_zeros(&self, offset: u64, length: u64) -> DiskResult<()> {
        const CHUNK_BYTES: usize = 64 * 1024;
        let in_memory =
            |bytes: u64| usize::try_from(bytes).map_or(CHUNK_BYTES, |b| b.min(CHUNK_BYTES));
        let zeros = vec![0_u8; in_memory(length)];
        let mut done = 0;
        while done < length {
            let part = zeros.get(..in_memory(length - done)).unwrap_or(&zeros);
            self.write_at(&[IoSlice::new(part)], offset + done)?;
            done += u64::try_from(part.len()).unwrap_or(0);
        }
        Ok(())
    }
}
