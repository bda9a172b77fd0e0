//! An open regular file. All operations go to this inode, whatever happened to its name.

use std::io::{self, ErrorKind};
use std::time::Duration;

use rustix::io::Errno;

use super::FileHandle;
use crate::lease::Lease;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;

/// An open regular file.
#[derive(Debug)]
pub struct File {
    pub(super) handle: FileHandle,
    /// The bytes at its beginning that [`Self::update_at`] must not change.
    pub(super) fixed_bytes: u64,
}

impl File {
    pub(super) fn new(handle: FileHandle) -> Self {
        Self { handle, fixed_bytes: 0 }
    }

    /// An empty file in memory, which has no name.
    ///
    /// # Errors
    /// When descriptors or memory run out.
    pub fn in_memory() -> Result<Self, Errno> {
        FileHandle::in_memory().map(Self::new)
    }

    /// Another descriptor of the same file.
    ///
    /// # Errors
    /// When descriptors run out.
    pub fn duplicate(&self) -> Result<Self, Errno> {
        Ok(Self { handle: self.handle.duplicate()?, ..*self })
    }

    /// Its metadata.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn stat(&self) -> Result<Stat, Errno> {
        self.handle.stat()
    }

    /// Reads some bytes from `offset`; 0 is the end of the file. The zeros of a large hole are not read, which would
    /// fill the page cache with them.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        if buffer.len() >= LONG_READ_BYTES
            && let Some(hole @ 1..) = self.hole_at(offset)
        {
            let len = usize::try_from(hole).unwrap_or(usize::MAX).min(buffer.len());
            buffer.get_mut(..len).unwrap_or_default().fill(0);
            return Ok(len);
        }
        loop {
            match self.handle.read_at(buffer, offset) {
                Err(Errno::INTR) => {}
                other => return Ok(other?),
            }
        }
    }

    /// The length of the hole from `offset` on, if the file is sparse.
    pub(super) fn hole_at(&self, offset: u64) -> Option<u64> {
        let (size, _) = self.sparse_sizes()?;
        match self.handle.next_data(offset) {
            // The file may have been truncated in between.
            Err(Errno::NXIO) => size.min(self.stat().ok()?.size).checked_sub(offset),
            data => data.ok()?.checked_sub(offset),
        }
    }

    /// The bytes that it takes on the disk, if those are far fewer than its length.
    #[must_use]
    pub fn sparse_bytes(&self) -> Option<u64> {
        self.sparse_sizes().map(|(_, allocated)| allocated)
    }

    fn sparse_sizes(&self) -> Option<(u64, u64)> {
        let sizes = self.handle.size_and_allocation().ok();
        sizes.filter(|(size, allocated)| size.saturating_sub(*allocated) >= SPARSE_BYTES_MIN)
    }

    /// Fills the buffer.
    ///
    /// # Errors
    /// `UnexpectedEof` when the file ends before; when the disk fails.
    pub fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        match self.read_some_at(buffer, offset)? {
            read if read == buffer.len() => Ok(()),
            _ => Err(ErrorKind::UnexpectedEof.into()),
        }
    }

    /// The first bytes of the file, at most `bytes_max`.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn read_up_to(&self, bytes_max: usize) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; bytes_max];
        let read = self.read_some_at(&mut bytes, 0)?;
        bytes.truncate(read);
        Ok(bytes)
    }

    /// Fills the buffer until it is full or the file ends.
    pub(super) fn read_some_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let (mut at, mut read) = (offset, 0);
        while let Some(rest) = buffer.get_mut(read..).filter(|rest| !rest.is_empty()) {
            match self.read_at(rest, at)? {
                0 => break,
                count => (at, read) = (at + u64::try_from(count).unwrap_or(0), read + count),
            }
        }
        Ok(read)
    }

    /// Writes some of the bytes and returns how many.
    ///
    /// # Errors
    /// When the disk is full or fails.
    pub fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        Ok(self.handle.write_at(bytes, offset)?)
    }

    /// Writes all of the bytes.
    ///
    /// # Errors
    /// When the disk is full or fails; some bytes may have been written.
    pub fn write_all_at(&self, mut bytes: &[u8], mut offset: u64) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.handle.write_at(bytes, offset) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(count) => {
                    bytes = bytes.get(count..).unwrap_or_default();
                    offset += u64::try_from(count).unwrap_or(0);
                }
                Err(Errno::INTR) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        Ok(())
    }

    /// Waits until its bytes are on the disk.
    ///
    /// # Errors
    /// When they are not: then no assumption about the file's content on disk is safe.
    pub fn sync_data(&self) -> io::Result<()> {
        Ok(self.handle.sync_data()?)
    }

    /// As [`Self::sync_data`], but also for mode and times.
    ///
    /// # Errors
    /// As [`Self::sync_data`].
    pub fn sync_all(&self) -> io::Result<()> {
        Ok(self.handle.sync()?)
    }

    /// Reserves disk space for these bytes, and extends the file to their end.
    ///
    /// # Errors
    /// `NOSPC`; `OPNOTSUPP` if the file system cannot reserve space.
    pub fn reserve(&self, offset: u64, bytes: u64) -> Result<(), Errno> {
        self.handle.reserve(offset, bytes)
    }

    /// Reserves bytes for later appends. Its size stays.
    ///
    /// # Errors
    /// As [`Self::reserve`].
    pub fn reserve_ahead(&self, offset: u64, bytes: u64) -> Result<(), Errno> {
        self.handle.reserve_ahead(offset, bytes)
    }

    /// Sets its modification time.
    ///
    /// # Errors
    /// Without ownership.
    pub fn set_mtime(&self, mtime: Time) -> Result<(), Errno> {
        self.handle.set_mtime_pinned(mtime)
    }

    /// Sets its size.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn resize(&self, bytes: u64) -> Result<(), Errno> {
        self.handle.resize(bytes)
    }

    /// Asks the kernel to start writing these bytes to the disk, and to drop those that are there from its cache.
    pub fn write_behind(&self, offset: u64, bytes: u64) {
        self.handle.write_behind(offset, bytes);
    }

    /// Whether the byte at `offset` can be read without the disk. True beyond the end, and where the file system
    /// cannot tell.
    #[must_use]
    pub fn is_cached_at(&self, offset: u64) -> bool {
        self.handle.is_cached_at(offset)
    }

    /// Makes it share the blocks of `source`. Returns whether the file system supports this.
    #[must_use]
    pub fn clone_from(&self, source: &Self) -> bool {
        self.handle.clone_from(&source.handle).is_ok()
    }

    /// Clones like [`Self::clone_from`], and returns the processor time that this took. That time grows with the extents
    /// of `source`, and does not depend on how busy the host is.
    #[must_use]
    pub fn timed_clone_from(&self, source: &Self) -> Option<Duration> {
        let before = self.handle.processor_time();
        self.clone_from(source).then(|| self.handle.processor_time().saturating_sub(before))
    }

    /// Whether a program has it open for writing; `None` if only a lease could tell.
    #[must_use]
    pub fn writers(&self) -> Option<Lease> {
        self.handle.writers()
    }

    /// As [`Self::writers`], but takes a lease if necessary, which can make an `open` with `O_NONBLOCK` fail. It must
    /// have been opened for reading.
    #[must_use]
    pub fn lease(&self) -> Lease {
        self.handle.lease()
    }
}

/// A shorter read is not worth the search for a hole.
const LONG_READ_BYTES: usize = 256 * 1024;
/// A file counts as sparse if it takes so much less than its length. Others are not searched for holes: on ZFS that
/// waits until their new bytes are on the disk.
const SPARSE_BYTES_MIN: u64 = 8 * 1024 * 1024;
/// The unit in which file systems allocate space.
pub(super) const PAGE_BYTES: usize = 4096;
