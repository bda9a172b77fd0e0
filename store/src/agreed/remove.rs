//! Deletions.

use pickbox_types::history_rows::Reason;
use pickbox_types::op::Outcome;
use pickbox_types::record::{Body, FileId, Record, VersionVector};

use super::Stop;
use super::namespace::{Namespace, not_root};
use crate::index::IndexError;

impl Namespace<'_, '_> {
    pub(super) fn delete(&mut self, id: FileId, base: &VersionVector) -> Result<Outcome, Stop> {
        not_root(id)?;
        let Some(record) = self.record(id)? else { return Ok(Outcome::Nothing) };
        if *base != record.version {
            return Ok(Outcome::Kept(id));
        }
        Ok(self.delete_found(id, record)?)
    }

    /// Removes an ignored file from the tree, whatever version it has.
    pub(super) fn untrack(&mut self, id: FileId) -> Result<Outcome, Stop> {
        not_root(id)?;
        let Some(record) = self.record(id)? else { return Ok(Outcome::Nothing) };
        Ok(self.delete_found(id, record)?)
    }

    /// Deletes a file, or a directory without entries.
    pub(super) fn delete_found(
        &mut self,
        id: FileId,
        record: Record,
    ) -> Result<Outcome, IndexError> {
        if record.body == Body::Directory && !self.is_empty(id)? {
            return Ok(Outcome::Kept(id));
        }
        self.displace(id, &record, Reason::Deleted)?;
        self.remove_record(id, record)?;
        Ok(Outcome::Done(id))
    }

    /// Removes a record and ends the losing lines from and to it. Its version is in the history already.
    pub(super) fn remove_record(
        &mut self,
        id: FileId,
        mut record: Record,
    ) -> Result<(), IndexError> {
        self.end_line(id, &mut record)?;
        // Read again: if the two were copies of each other, the line to it has just ended.
        let record = self.referenced(id)?;
        self.end_lines(record.losing.clone())?;
        self.erase(id, record)
    }
}
