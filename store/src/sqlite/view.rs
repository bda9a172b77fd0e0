//! A version of a database that is read from the file of the database itself, with the pages of its log laid over it.
//!
//! Each read is judged like a piece of a [copy](super::copy) without a log: it counts if the file is as it was when the
//! copy began. Commits to the log do not matter, since its pages were copied.

use std::collections::BTreeSet;

use pickbox_fs::{Dir, File};
use pickbox_types::sqlite::DatabaseHeader;
use pickbox_types::stat::Stat;

use super::files::OpenDatabase;
use crate::contents::live_file::{ReadError, read_exact, slice_of};

/// One such version. It holds no lock.
#[derive(Debug)]
pub(crate) struct DatabaseView {
    pub(super) dir: Dir,
    pub(super) database: OpenDatabase,
    /// The header and the metadata of the file when the copy began.
    pub(super) header: DatabaseHeader,
    pub(super) stat: Stat,
    /// A private file with the size of the version, which has only the pages of the log.
    pub(super) copy: File,
    /// The offsets of these pages.
    pub(super) copied: BTreeSet<u64>,
}

impl DatabaseView {
    /// The metadata of the database, if the version can still be read.
    pub(crate) fn look(&self) -> Result<Stat, ReadError> {
        match self.database.is_unchanged(&self.dir, self.header, &self.stat) {
            Ok(true) => Ok(self.stat),
            Ok(false) => Err(ReadError::Changed),
            Err(errno) => Err(ReadError::Unreadable(errno.to_string())),
        }
    }

    /// The size of the version.
    pub(crate) fn size(&self) -> Result<u64, ReadError> {
        let stat = self.copy.stat().map_err(|errno| ReadError::Unreadable(errno.to_string()))?;
        Ok(stat.size)
    }

    /// Fills the buffer from `offset` on.
    pub(crate) fn read(&self, buffer: &mut [u8], offset: u64) -> Result<(), ReadError> {
        let end = offset.saturating_add(u64::try_from(buffer.len()).unwrap_or(u64::MAX));
        let in_file = slice_of(buffer, self.stat.size.saturating_sub(offset));
        read_exact(&self.database.file, in_file, offset)?;
        self.look()?;
        let mut read_copied = |from: u64, to: u64| {
            let index = |at: u64| usize::try_from(at.clamp(offset, end) - offset).unwrap_or(0);
            let part = buffer.get_mut(index(from)..index(to)).unwrap_or_default();
            read_exact(&self.copy, part, from.max(offset))
        };
        // The log may have made the database longer than its file.
        read_copied(self.stat.size, end)?;
        let page_bytes = u64::from(self.header.page_bytes);
        let mut pages = self.copied.range(offset - offset % page_bytes..end);
        pages.try_for_each(|page| read_copied(*page, page + page_bytes))
    }
}
