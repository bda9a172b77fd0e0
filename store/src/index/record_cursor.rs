//! Looks up many records that mostly follow each other.

use redb::{Range, ReadOnlyTable};

use super::error::IndexError;
use super::tables::decode;
use crate::record::{FileId, Record};

/// Reads committed records. The one after the last costs no search of the tree.
pub(crate) struct RecordCursor {
    records: ReadOnlyTable<u128, &'static [u8]>,
    rest: Range<'static, u128, &'static [u8]>,
}

impl RecordCursor {
    pub(super) fn new(records: ReadOnlyTable<u128, &'static [u8]>) -> Result<Self, IndexError> {
        Ok(Self { rest: records.range(0..)?, records })
    }

    /// The record of a file.
    pub(crate) fn get(&mut self, id: FileId) -> Result<Option<Record>, IndexError> {
        if let Some(record) = self.next_if(id)? {
            return Ok(Some(record));
        }
        self.rest = self.records.range(id.to_number()..)?;
        self.next_if(id)
    }

    /// Steps to the next record, and returns it if it is that of `id`.
    fn next_if(&mut self, id: FileId) -> Result<Option<Record>, IndexError> {
        let next = self.rest.next().transpose()?.filter(|(key, _)| key.value() == id.to_number());
        next.map(|(_, row)| decode(row.value(), "a record")).transpose()
    }
}
