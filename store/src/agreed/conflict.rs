//! Conflicts: making the copy, and remembering which edits belong to it.

use pickbox_types::history_rows::Reason;
use pickbox_types::name::Name;
use pickbox_types::op::{Outcome, Refusal};
use pickbox_types::record::{Body, FileId, LosingLine, Record, VersionVector};

use super::conflict_name::CopyNames;
use super::namespace::Namespace;
use super::parent::ParentPlan;
use super::{ChangeContext, Stop, refuse};
use crate::index::IndexError;

/// How many conflict names are tried for one thing: `-2`, `-3`...
pub const CONFLICT_TRIES_MAX: u32 = 64;
/// Losing lines that one file remembers, and so the number of its conflict copies. Further losing versions go to the
/// history only, until a user deals with one of the copies (trap T26). A move can add one line more: then the oldest is
/// forgotten, and its copy becomes an ordinary file.
pub const LOSING_LINES_MAX: usize = 16;

impl Namespace<'_, '_> {
    /// The names that a conflict copy of `name` in this directory can get, in the order in which they are tried.
    pub(super) fn conflict_names(
        &self,
        parent: FileId,
        name: &Name,
        is_directory: bool,
    ) -> Result<impl Iterator<Item = Name>, Stop> {
        let ChangeContext { origin_name, index, level, .. } = &self.context;
        let parent = self.path_of_directory(parent)?;
        let names = CopyNames::new((&parent, name), is_directory, *level, self.rules());
        Ok((1..=CONFLICT_TRIES_MAX).map_while(move |number| names.name(origin_name, index, number)))
    }

    /// The first conflict name that is free in this directory.
    pub(super) fn free_conflict_name(
        &self,
        parent: FileId,
        name: &Name,
        body: &Body,
    ) -> Result<Name, Stop> {
        for candidate in self.conflict_names(parent, name, *body == Body::Directory)? {
            if self.child(parent, &candidate)?.is_none() {
                return Ok(candidate);
            }
        }
        refuse(Refusal::NameTooLong)
    }

    /// Makes `loser`, which has the place that it wanted, a conflict copy beside `winner`. In a git repository, or when
    /// there are too many copies, a file goes to the history instead.
    pub(super) fn keep_loser(
        &mut self,
        winner: FileId,
        mut loser: Record,
    ) -> Result<Outcome, Stop> {
        let parent = self.above(loser.parent)?;
        let is_whole = loser.body != Body::Directory;
        if is_whole && self.is_of_repository(loser.parent)? {
            let path = parent.path_below(&loser.name);
            self.displace_at(winner, path, &loser, Reason::Lost)?;
            return Ok(Outcome::History { winner });
        }
        if let Some(copy) = self.same_copy(winner, &loser)? {
            return Ok(Outcome::Conflict { copy });
        }
        if is_whole && self.referenced(winner)?.losing.len() >= LOSING_LINES_MAX {
            let path = parent.path_below(&loser.name);
            self.displace_at(winner, path, &loser, Reason::Lost)?;
            return Ok(Outcome::History { winner });
        }
        loser.name = self.free_conflict_name(loser.parent, &loser.name, &loser.body)?;
        self.check_path(&ParentPlan::there(loser.parent), &loser.name)?;
        loser.conflict_of = Some(winner);
        let version = loser.version.clone();
        let copy = self.insert(loser)?;
        self.add_line(winner, copy, version)?;
        Ok(Outcome::Conflict { copy })
    }

    /// The copy that has the content of `loser` already, if there is one: the two lines are merged.
    fn same_copy(&mut self, winner: FileId, loser: &Record) -> Result<Option<FileId>, IndexError> {
        for LosingLine { copy, .. } in self.referenced(winner)?.losing {
            let record = self.referenced(copy)?;
            if record.body == loser.body {
                let version = record.version.joined(&loser.version);
                self.merge(copy, &record, &loser.attributes, version)?;
                return Ok(Some(copy));
            }
        }
        Ok(None)
    }

    /// Records at `winner` that a losing line goes on in `copy`.
    pub(super) fn add_line(
        &mut self,
        winner: FileId,
        copy: FileId,
        version: VersionVector,
    ) -> Result<(), IndexError> {
        let ChangeContext { index: since, wall_ms, .. } = self.context;
        let before = self.referenced(winner)?;
        let mut after = before.clone();
        after.losing.push(LosingLine { version, copy, since, wall_ms });
        let surplus = after.losing.len().saturating_sub(LOSING_LINES_MAX);
        let forgotten: Vec<LosingLine> = after.losing.drain(..surplus).collect();
        self.update(winner, &before, after)?;
        self.end_lines(forgotten)
    }

    /// Records at `winner` the new version of the line in `copy`.
    pub(super) fn move_line(
        &mut self,
        winner: FileId,
        copy: FileId,
        version: &VersionVector,
    ) -> Result<(), IndexError> {
        let before = self.referenced(winner)?;
        let mut after = before.clone();
        for line in after.losing.iter_mut().filter(|line| line.copy == copy) {
            line.version = version.clone();
        }
        self.update(winner, &before, after)
    }

    /// Ends the line of `copy`, and clears the link in its `record`, which the caller writes.
    pub(super) fn end_line(&mut self, copy: FileId, record: &mut Record) -> Result<(), IndexError> {
        let Some(winner) = record.conflict_of.take() else { return Ok(()) };
        let before = self.referenced(winner)?;
        let mut after = before.clone();
        after.losing.retain(|line| line.copy != copy);
        self.update(winner, &before, after)
    }

    /// Makes the copies of these lines ordinary files.
    pub(super) fn end_lines(&mut self, lines: Vec<LosingLine>) -> Result<(), IndexError> {
        for line in lines {
            let before = self.referenced(line.copy)?;
            let after = Record { conflict_of: None, ..before.clone() };
            self.update(line.copy, &before, after)?;
        }
        Ok(())
    }
}
