//! The index in a file of a simulated volume, where kills and power outages affect it like any other file.

use pickbox_fs::File;
use redb::Database;

use super::{IndexDb, IndexError, Overflow};
use crate::redb_file::FileBackend;

impl IndexDb {
    /// Opens the database in this open file, or makes it if the file is empty.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub(crate) fn in_file(file: File) -> Result<Self, IndexError> {
        let mut builder = Database::builder();
        builder.set_cache_size(super::CACHE_BYTES);
        let overflow = Overflow::default();
        let database = builder.create_with_backend(overflow.around(FileBackend(file)))?;
        Ok(Self { overflow, ..Self::start(database)? })
    }
}
