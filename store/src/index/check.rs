//! Recomputes the sums of the index, to compare them with the stored ones.

use pickbox_types::digest::Digest;
use pickbox_types::record::{FileId, Record};
use redb::{ReadableTable, ReadableTableMetadata};

use super::error::IndexError;
use super::state::Counts;
use super::{IndexDb, tables};

/// The sums of all rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sums {
    /// The digest of the records.
    pub digest: Digest,
    /// The number of records by kind.
    pub counts: Counts,
    /// The number of directory entries.
    pub names: u64,
    /// The number of files in the table by content.
    pub contents: u64,
    /// The number of conflict copies in their table.
    pub copies: u64,
}

/// Reads all rows, which is slow: for tests and for `fsck`.
///
/// # Errors
/// When the database fails.
pub fn recompute(index: &IndexDb) -> Result<Sums, IndexError> {
    let agreed = index.agreed()?;
    let mut sums = Sums {
        names: agreed.names.len()?,
        contents: agreed.contents.len()?,
        copies: agreed.copies.len()?,
        ..Sums::default()
    };
    for row in agreed.records.iter()? {
        let (id, row) = row?;
        let record: Record = tables::decode(row.value(), "a record")?;
        sums.digest.add(&FileId::from_number(id.value()).to_bytes(), row.value());
        sums.counts.add(&record);
    }
    Ok(sums)
}

#[cfg(test)]
impl IndexDb {
    /// Compares the stored sums with those of the rows.
    pub(crate) fn check_sums(&self) {
        let sums = recompute(self).unwrap();
        assert_eq!((sums.digest, sums.counts), (self.digest(), self.counts()));
        assert_eq!(sums.names, self.counts().records());
        assert_eq!(sums.contents, self.counts().files);
        assert_eq!(sums.copies, self.counts().conflicts);
    }

    /// Pretends that this entry was applied last.
    pub(crate) fn pretend(&mut self, position: pickbox_raft_core::ids::LogPosition) {
        self.state.position = position;
    }
}
