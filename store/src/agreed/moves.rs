//! Renames and moves. Name and parent are metadata, so the last change in the log wins.

use pickbox_types::history_rows::Reason;
use pickbox_types::name::Name;
use pickbox_types::op::{Location, Outcome, Refusal};
use pickbox_types::record::{Body, FileId, Record};

use super::namespace::{Namespace, PendingMove, not_root};
use super::parent::ParentPlan;
use super::{Stop, refuse};
use crate::index::IndexError;

impl Namespace<'_, '_> {
    pub(super) fn move_file(&mut self, id: FileId, to: &Location) -> Result<Outcome, Stop> {
        not_root(id)?;
        let Some(record) = self.record(id)? else { return Ok(Outcome::Nothing) };
        if self.would_hide_edit(&record) {
            return Ok(Outcome::Kept(id));
        }
        let plan = self.plan(to)?;
        self.check_path(&plan, &to.name)?;
        if self.above(plan.top)?.contains_file(id) {
            return refuse(Refusal::Cycle);
        }
        let parent = if plan.is_there() { plan.top } else { self.make(plan)? };
        match self.child(parent, &to.name)? {
            Some(there) if there == id => Ok(Outcome::Merged(id)),
            Some(there) => self.move_beside(id, &record, there, parent, &to.name),
            None => {
                self.move_to(id, &record, parent, to.name.clone())?;
                Ok(Outcome::Done(id))
            }
        }
    }

    pub(super) fn move_to(
        &mut self,
        id: FileId,
        before: &Record,
        parent: FileId,
        name: Name,
    ) -> Result<(), IndexError> {
        let mut after = Record { parent, name, ..before.clone() };
        self.end_line(id, &mut after)?;
        self.update(id, before, after)
    }

    /// The name is taken, so the file gets a conflict name there, for now or for good.
    pub(super) fn move_beside(
        &mut self,
        id: FileId,
        before: &Record,
        there: FileId,
        parent: FileId,
        name: &Name,
    ) -> Result<Outcome, Stop> {
        let beside = self.free_conflict_name(parent, name, &before.body)?;
        self.check_path(&ParentPlan::there(parent), &beside)?;
        let mut after = Record { parent, name: beside.clone(), ..before.clone() };
        self.end_line(id, &mut after)?;
        after.conflict_of = Some(there);
        let version = after.version.clone();
        self.update(id, before, after)?;
        self.add_line(there, id, version)?;
        self.waiting.push(PendingMove { op: self.op, id, parent, name: name.clone(), beside });
        Ok(Outcome::Conflict { copy: id })
    }

    /// Retries the moves whose names were taken: a later operation of the same change may have freed a name, as when
    /// two files swap their names.
    pub(super) fn retry_moves(&mut self) -> Result<(), IndexError> {
        for waiting in std::mem::take(&mut self.waiting) {
            self.op = waiting.op;
            let retried = match self.fenced(|it| Ok(it.retry_move(&waiting)?)) {
                Err(Stop::Failed(error)) => return Err(error),
                other => other.ok().flatten(),
            };
            if let Some(outcome) = retried
                && let Some(slot) = self.effects.outcomes.get_mut(waiting.op)
            {
                *slot = outcome;
            }
        }
        Ok(())
    }

    fn retry_move(&mut self, waiting: &PendingMove) -> Result<Option<Outcome>, IndexError> {
        let PendingMove { id, parent, ref name, ref beside, .. } = *waiting;
        let Some(record) = self.record(id)? else { return Ok(None) };
        // A later operation moved it elsewhere, and there it stays.
        if (record.parent, &record.name) != (parent, beside) {
            return Ok(None);
        }
        let Some(winner) = self.child(parent, name)? else {
            self.move_to(id, &record, parent, name.clone())?;
            return Ok(Some(Outcome::Done(id)));
        };
        if self.take_name(id, winner)? {
            return Ok(Some(Outcome::Done(id)));
        }
        if record.body == Body::Directory || !self.is_of_repository(parent)? {
            return Ok(None);
        }
        let path = self.above(parent)?.path_below(name);
        self.displace_at(id, path, &record, Reason::Deleted)?;
        self.remove_record(id, record)?;
        Ok(Some(Outcome::History { winner }))
    }
}
