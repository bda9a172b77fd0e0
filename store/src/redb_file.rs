//! Lets redb use a file that was opened beneath a directory, real or simulated.

use std::io;

use pickbox_fs::File;
use redb::{BackendError, StorageBackend};

/// The file that holds the database.
#[derive(Debug)]
pub(crate) struct FileBackend(pub(crate) File);

impl StorageBackend for FileBackend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.stat().map_err(io::Error::from)?.size)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read_exact_at(out, offset)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.0.resize(len).map_err(io::Error::from)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync_data()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write_all_at(data, offset)?)
    }
}
