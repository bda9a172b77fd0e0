//! A directory that is renamed into a name which another node has just filled, from [`Level::RULES`] on.
//!
//! `mv site old; mv new site` leaves the name free for a moment, and a program on another host may run
//! `mkdir -p site/cache` then. In either order of the two changes, the renamed directory has the name afterwards, with
//! its own attributes. The other one is merged into it. If that would lose a file or show one to more users, the other
//! one becomes a conflict copy instead.

use pickbox_types::op::{Incoming, Location, Outcome};
use pickbox_types::record::{Body, FileId, Record};

use super::Stop;
use super::level::Level;
use super::namespace::Namespace;
use crate::index::IndexError;

/// The most entries that are checked to merge one directory into another.
pub(crate) const MERGED_ENTRIES_MAX: usize = 4_096;

/// One step of a merge.
#[derive(Debug)]
enum MergeStep {
    /// An entry moves into this directory under the same name.
    Move(FileId, FileId),
    /// An entry is deleted, because the other directory has an equal one.
    Delete(FileId),
}

impl Namespace<'_, '_> {
    /// Gives the directory `id` the name that `there` has, if `there` only fills a gap. Returns whether it did.
    pub(super) fn take_name(&mut self, id: FileId, there: FileId) -> Result<bool, IndexError> {
        let other = self.referenced(there)?;
        if self.context.level < Level::RULES
            || self.referenced(id)?.body != Body::Directory
            || !self.fills_gap(there, &other)?
        {
            return Ok(false);
        }
        if let Some(steps) = self.plan_merge(there, id)? {
            for step in steps {
                match step {
                    MergeStep::Move(entry, into) => {
                        let record = self.referenced(entry)?;
                        self.move_to(entry, &record, into, record.name.clone())?;
                    }
                    MergeStep::Delete(entry) => {
                        let record = self.referenced(entry)?;
                        self.delete_found(entry, record)?;
                    }
                }
            }
        } else {
            match self.move_beside(there, &other, id, other.parent, &other.name) {
                Ok(_) => {}
                Err(Stop::Failed(error)) => return Err(error),
                Err(Stop::Refused(_) | Stop::Not(_)) => return Ok(false),
            }
        }
        let record = self.referenced(id)?;
        self.move_to(id, &record, other.parent, other.name)?;
        Ok(true)
    }

    /// Whether a directory was created at its name, or has nothing left of what it had when it was moved there. Of two
    /// directories that were both swapped in, the first keeps the name.
    fn fills_gap(&self, id: FileId, record: &Record) -> Result<bool, IndexError> {
        if record.body != Body::Directory {
            return Ok(false);
        }
        if record.named == id.index {
            return Ok(true);
        }
        let entries = self.entries(id, MERGED_ENTRIES_MAX + 1)?;
        for (_, entry) in &entries {
            if self.referenced(*entry)?.named <= record.named {
                return Ok(false);
            }
        }
        Ok(entries.len() <= MERGED_ENTRIES_MAX)
    }

    /// The steps that empty and delete `from`; `None` if it cannot be merged into `into`.
    fn plan_merge(&self, from: FileId, into: FileId) -> Result<Option<Vec<MergeStep>>, IndexError> {
        let (mut steps, mut emptied, mut pairs) = (Vec::new(), Vec::new(), vec![(from, into)]);
        let mut room = MERGED_ENTRIES_MAX;
        while let Some((from, into)) = pairs.pop() {
            let (source, target) = (self.referenced(from)?, self.referenced(into)?);
            let entries = self.entries(from, room + 1)?;
            let Some(left) = room.checked_sub(entries.len()) else { return Ok(None) };
            if !target.attributes.shows_no_more_than(&source.attributes) {
                return Ok(None);
            }
            room = left;
            emptied.push(MergeStep::Delete(from));
            for (name, entry) in entries {
                let record = self.referenced(entry)?;
                if record.conflict_of.is_some() || !record.losing.is_empty() {
                    // The conflict must stay listed.
                    return Ok(None);
                }
                match self.child(into, &name)? {
                    None => steps.push(MergeStep::Move(entry, into)),
                    Some(same) if self.referenced(same)?.body != record.body => return Ok(None),
                    Some(same) if record.body == Body::Directory => pairs.push((entry, same)),
                    Some(_) => steps.push(MergeStep::Delete(entry)),
                }
            }
        }
        steps.extend(emptied.into_iter().rev());
        Ok(Some(steps))
    }

    /// Creates a directory at the name of one that was renamed there; `None` if that is not the case.
    pub(super) fn create_at_swapped(
        &mut self,
        (id, existing): (FileId, &Record),
        new: &Incoming,
    ) -> Result<Option<Outcome>, Stop> {
        let are_directories = existing.body == Body::Directory && new.body == Body::Directory;
        if self.context.level < Level::RULES || !are_directories || existing.named == id.index {
            return Ok(None);
        }
        if existing.attributes.shows_no_more_than(&new.attributes) {
            return Ok(Some(Outcome::Merged(id)));
        }
        let loser = self.fresh_from(existing.parent, existing.name.clone(), new);
        self.keep_loser(id, loser).map(Some)
    }

    /// Creates a directory that must not be merged with the one that has its name.
    pub(super) fn create_apart(&mut self, at: &Location, new: &Incoming) -> Result<Outcome, Stop> {
        let plan = self.plan(at)?;
        let taken = if plan.is_there() { self.child(plan.top, &at.name)? } else { None };
        let is_apart = self.context.level >= Level::RULES && new.body == Body::Directory;
        let Some(id) = taken.filter(|_| is_apart && new.inline.is_none()) else {
            return self.create(at, new);
        };
        let loser = self.fresh_from(plan.top, at.name.clone(), new);
        self.keep_loser(id, loser)
    }
}
