//! Access to the index for fuzzing. It is not part of the interface of this crate.

use super::error::IndexError;
use super::transaction::OpenTransaction;
use super::{Importer, IndexDb, read_state};

impl IndexDb {
    /// Undoes everything since the last commit, so that the next input finds the same state without a new database.
    ///
    /// # Errors
    /// When the database fails.
    pub fn roll_back(&mut self) -> Result<(), IndexError> {
        self.close_tables()?.abort()?;
        let txn = self.database.begin_write()?;
        self.state = read_state(&txn)?;
        self.directories.forget();
        self.record_cache.take();
        self.changes = 0;
        self.txn = Some(OpenTransaction::new(txn)?);
        Ok(())
    }
}

impl Importer {
    /// Sets the sums of the sender to those of its rows. An attacker can compute them too; random input would never get
    /// past the digest without this.
    pub fn mend(&mut self) {
        if let Some(head) = &mut self.head {
            head.digest = self.sum.digest;
            head.counts = self.sum.counts;
            head.history_rows = self.sum.history_rows;
        }
    }
}
