//! Resolving a conflict as a user decided.

use pickbox_types::op::{Incoming, Outcome, Refusal, SeenVersion, Take};
use pickbox_types::record::{Body, FileId, Record};

use super::namespace::Namespace;
use super::{Stop, refuse};
use crate::index::IndexError;

impl Namespace<'_, '_> {
    /// Ends the conflict of `file` and its `copy`, if both are still as the user saw them.
    pub(super) fn resolve(
        &mut self,
        file: &SeenVersion,
        copy: &SeenVersion,
        take: Take,
    ) -> Result<Outcome, Stop> {
        let (Some(winner), Some(loser)) = (self.record(file.id)?, self.record(copy.id)?) else {
            return Ok(Outcome::Changed);
        };
        let as_seen = winner.version == file.version && loser.version == copy.version;
        if !as_seen || loser.conflict_of != Some(file.id) {
            return Ok(Outcome::Changed);
        }
        match take {
            Take::Ours => self.delete_whole(copy.id, loser)?,
            Take::Theirs if winner.body == Body::Directory || loser.body == Body::Directory => {
                self.take_place(file.id, winner, copy.id)?;
                return Ok(Outcome::Done(copy.id));
            }
            Take::Theirs => {
                self.take_content(file.id, &winner, &loser)?;
                self.delete_whole(copy.id, self.referenced(copy.id)?)?;
            }
            Take::Both => {
                let mut after = loser.clone();
                self.end_line(copy.id, &mut after)?;
                self.update(copy.id, &loser, after)?;
            }
        }
        Ok(Outcome::Done(file.id))
    }

    /// Gives the winner the content of the copy. The file at the name stays the same, so every disk changes it in one
    /// step.
    fn take_content(
        &mut self,
        id: FileId,
        winner: &Record,
        loser: &Record,
    ) -> Result<(), IndexError> {
        let seen = winner.version.joined(&loser.version);
        let version = seen.bumped(self.context.origin, self.context.index);
        let (body, attributes) = (loser.body.clone(), loser.attributes.clone());
        let new = Incoming { body, attributes, inline: None };
        self.set_content(id, winner, winner.clone(), &new, version.clone())?;
        // The winner may itself be a copy of another file.
        match winner.conflict_of {
            Some(above) => self.move_line(above, id, &version),
            None => Ok(()),
        }
    }

    /// Gives the name to the copy itself, because a directory brings all its entries along. Other copies of the former
    /// file become ordinary files.
    fn take_place(&mut self, id: FileId, winner: Record, copy: FileId) -> Result<(), Stop> {
        if self.above(winner.parent)?.contains_file(copy) {
            return refuse(Refusal::Cycle);
        }
        let (parent, name) = (winner.parent, winner.name.clone());
        self.delete_whole(id, winner)?;
        let copy_now = self.referenced(copy)?;
        Ok(self.move_to(copy, &copy_now, parent, name)?)
    }

    /// Deletes a file or an empty directory. A directory with entries is refused: the user did not see what it holds.
    fn delete_whole(&mut self, id: FileId, record: Record) -> Result<(), Stop> {
        match self.delete_found(id, record)? {
            Outcome::Kept(_) => refuse(Refusal::NotEmpty),
            _ => Ok(()),
        }
    }
}
