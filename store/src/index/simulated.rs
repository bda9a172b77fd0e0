//! The index in a file of a simulated volume, where kills and power cuts affect it like any other file.

use std::io;

use redb::{Database, StorageBackend};

use super::{Index, IndexError};
use crate::folder::File;

/// The file that holds the database.
#[derive(Debug)]
struct FileBackend(File);

impl StorageBackend for FileBackend {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.stat()?.size)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(out, offset)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        Ok(self.0.resize(len)?)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write_all_at(data, offset)
    }
}

impl Index {
    /// Opens the database in this open file, or makes it if the file is empty.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub(crate) fn in_file(file: File) -> Result<Self, IndexError> {
        let mut builder = Database::builder();
        builder.set_cache_size(super::CACHE_BYTES);
        Self::start(builder.create_with_backend(FileBackend(file))?)
    }
}
