//! New files, directories and symlinks, at names that may be taken.

use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::op::{Incoming, Location, Note, Outcome};
use pickbox_types::record::{Body, FileId, Record, VersionVector};

use super::content::check;
use super::level::Level;
use super::namespace::Namespace;
use super::{LOSING_LINES_MAX, Stop};

impl Namespace<'_, '_> {
    pub(super) fn create(&mut self, at: &Location, new: &Incoming) -> Result<Outcome, Stop> {
        check(new, INLINE_BYTES_MAX)?;
        let version = self.next_version(&VersionVector::default());
        self.create_version(at, new, version)
    }

    /// Creates a record, merges it with an equal one at that name, or makes it a conflict copy beside a different one.
    pub(super) fn create_version(
        &mut self,
        at: &Location,
        new: &Incoming,
        version: VersionVector,
    ) -> Result<Outcome, Stop> {
        let plan = self.plan(at)?;
        self.check_path(&plan, &at.name)?;
        let taken = if plan.is_there() { self.child(plan.top, &at.name)? } else { None };
        let Some(id) = taken else {
            let parent = self.make(plan)?;
            let record = Record { version, ..self.fresh_from(parent, at.name.clone(), new) };
            if let Some(winner) = self.noted_winner(parent)? {
                let version = record.version.clone();
                let copy = self.insert(Record { conflict_of: Some(winner), ..record })?;
                self.add_line(winner, copy, version)?;
                return Ok(Outcome::Conflict { copy });
            }
            return Ok(Outcome::Done(self.insert(record)?));
        };
        let existing = self.referenced(id)?;
        if let Some(outcome) = self.create_at_swapped((id, &existing), new)? {
            return Ok(outcome);
        }
        if existing.body == new.body {
            let (version, mut attributes) = (existing.version.clone(), new.attributes.clone());
            if new.body == Body::Directory && self.context.level >= Level::LISTS {
                attributes = attributes.joined_to(&existing.attributes);
            }
            return Ok(self.merge(id, &existing, &attributes, version)?);
        }
        let loser = Record { version, ..self.fresh_from(plan.top, at.name.clone(), new) };
        self.keep_loser(id, loser)
    }

    /// The file of which a new one in this directory is a conflict copy, as its origin says.
    fn noted_winner(&self, parent: FileId) -> Result<Option<FileId>, Stop> {
        let Some(Note::CopyOf(id)) = self.note else { return Ok(None) };
        let fits =
            |winner: &Record| winner.parent == parent && winner.losing.len() < LOSING_LINES_MAX;
        Ok(self.record(id)?.filter(fits).map(|_| id))
    }
}
