//! Transactions: changes that programs request by path. A path means whatever is there when the entry is applied. A
//! transaction is applied as a whole or not at all.
//!
//! Each step works on the result of the steps before it. If one fails, the effects recorded so far say what there was
//! before, and that is written back.

use pickbox_types::files::{Check, Expect, FileRefusal, Step, Transaction};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::op::{Incoming, Keep, Outcome, PUT_BYTES_MAX, Refusal};
use pickbox_types::record::{Body, FileId};
use pickbox_types::restoring::{FileData, StateHash};

use super::content::{check, with_kept_attributes};
use super::namespace::Namespace;
use super::recreated::new_attributes;
use super::{Stop, refuse};

impl Namespace<'_, '_> {
    pub(super) fn transact(&mut self, asked: &Transaction<Incoming>) -> Result<Outcome, Stop> {
        self.atomically(|it| it.apply_steps(asked))
    }

    /// Takes back all effects of `work` if it is refused.
    pub(super) fn atomically(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<(), Stop>,
    ) -> Result<Outcome, Stop> {
        let (touched, displaced) = (self.effects.touched.len(), self.effects.displaced.len());
        let (timed, done) = (self.given_times.len(), work(self));
        if let Err(Stop::Refused(_) | Stop::Not(_)) = done {
            self.given_times.truncate(timed);
            self.undo(touched, displaced)?;
        }
        done.map(|()| Outcome::Transacted)
    }

    fn apply_steps(&mut self, asked: &Transaction<Incoming>) -> Result<(), Stop> {
        self.locks().are_held(&asked.tokens).map_err(Stop::Not)?;
        for path in asked.steps.iter().flat_map(Step::paths) {
            self.locks().is_free(path, &asked.tokens).map_err(Stop::Not)?;
        }
        for check in &asked.checks {
            self.expect(check)?;
        }
        self.take_steps(&asked.steps)
    }

    pub(super) fn take_steps<'s>(
        &mut self,
        steps: impl IntoIterator<Item = &'s Step<Incoming>>,
    ) -> Result<(), Stop> {
        for step in steps {
            self.step(step).map_err(|stop| match stop {
                Stop::Refused(why) => Stop::Not(FileRefusal::Cannot(step.target().clone(), why)),
                other => other,
            })?;
        }
        Ok(())
    }

    fn expect(&self, check: &Check) -> Result<(), Stop> {
        let now = self.entry_at(&check.path)?.map(|found| found.since);
        let holds = match check.expect {
            Expect::Absent => now.is_none(),
            Expect::Version(seen) => now.is_some_and(|now| now <= seen),
        };
        let path = check.path.clone();
        if holds { Ok(()) } else { Err(Stop::Not(FileRefusal::Conflict { path, now })) }
    }

    fn step(&mut self, step: &Step<Incoming>) -> Result<(), Stop> {
        match step {
            Step::Put { path, content } => self.put(path, content),
            Step::MakeDirectory(path) => self.make_directory(path),
            Step::Remove(path) => self.remove(path),
            Step::Rename(from, to) => self.rename(from, to),
            Step::Attributes(path, attributes) => {
                let id = self.there(path)?;
                self.reset_attributes(id, attributes)
            }
            Step::Expect(path, state) => self.expect_state(path, *state),
            Step::Job(_) => Ok(()),
            Step::DirectoryTime(path, mtime) => Ok(self.give_time(path, *mtime)?),
        }
    }

    fn expect_state(&self, path: &RelPath, wanted: Option<StateHash>) -> Result<(), Stop> {
        let found = self.entry_at(path)?;
        let now = found.as_ref().map(|found| found.since);
        let state = found.and_then(|found| {
            let record = found.record?;
            Some(StateHash::of(found.id, &FileData::new(record.body, record.attributes)))
        });
        let path = path.clone();
        if state == wanted { Ok(()) } else { Err(Stop::Not(FileRefusal::Conflict { path, now })) }
    }

    fn put(&mut self, path: &RelPath, new: &Incoming) -> Result<(), Stop> {
        check(new, PUT_BYTES_MAX)?;
        let (parent, name) = split(path)?;
        let plan = self.plan_for_client(&parent)?;
        self.check_path(&plan, &name)?;
        let there = if plan.is_there() { self.child(plan.top, &name)? } else { None };
        if let Some(id) = there {
            return self.put_over(id, new);
        }
        let parent = self.make(plan)?;
        let record = self.fresh_from(parent, name, new);
        self.insert(record)?;
        Ok(())
    }

    /// A program writes bytes only: the file keeps its mode, owner and extended attributes.
    fn put_over(&mut self, id: FileId, new: &Incoming) -> Result<(), Stop> {
        let record = self.referenced(id)?;
        let new = with_kept_attributes(new, Keep::ALL_BUT_TIME, &record);
        if record.body == new.body {
            let version = record.version.clone();
            self.merge(id, &record, &new.attributes, version)?;
            return Ok(());
        }
        match (&record.body, &new.body) {
            (Body::Directory, _) => refuse(Refusal::IsADirectory),
            (_, Body::Directory) => refuse(Refusal::NotADirectory),
            _ => {
                let version = record.version.bumped(self.context.origin, self.context.index);
                Ok(self.overwrite(id, &record, &new, version)?)
            }
        }
    }

    fn make_directory(&mut self, path: &RelPath) -> Result<(), Stop> {
        let mut plan = self.plan_for_client(path)?;
        // The directory that was asked for is new. Missing ones above it get their former access rights.
        if let Some(name) = plan.missing.pop() {
            let parent = self.make(plan)?;
            let new = self.fresh(parent, name, Body::Directory, new_attributes());
            self.insert(new)?;
        }
        Ok(())
    }

    fn remove(&mut self, path: &RelPath) -> Result<(), Stop> {
        let (parent, name) = split(path)?;
        let plan = self.plan_for_client(&parent)?;
        let there = if plan.is_there() { self.child(plan.top, &name)? } else { None };
        match there {
            Some(id) => self.clear(id),
            None => Ok(()),
        }
    }

    /// Deletes a file, or a directory without entries.
    fn clear(&mut self, id: FileId) -> Result<(), Stop> {
        let record = self.referenced(id)?;
        match self.delete_found(id, record)? {
            Outcome::Kept(_) => refuse(Refusal::NotEmpty),
            _ => Ok(()),
        }
    }

    /// As rename(2).
    fn rename(&mut self, from: &RelPath, to: &RelPath) -> Result<(), Stop> {
        let id = self.there(from)?;
        let (parent, name) = split(to)?;
        if id == FileId::ROOT {
            return refuse(Refusal::Root);
        }
        let parent = self.there(&parent)?;
        if !self.is_directory(parent)? {
            return refuse(Refusal::NotADirectory);
        }
        if self.above(parent)?.contains_file(id) {
            return refuse(Refusal::Cycle);
        }
        self.check_path(&super::parent::ParentPlan::there(parent), &name)?;
        match self.child(parent, &name)? {
            Some(there) if there == id => return Ok(()),
            Some(there) => self.clear_target(there, id)?,
            None => {}
        }
        // Read now: the file that was just removed may have been its conflict copy.
        let record = self.referenced(id)?;
        Ok(self.move_to(id, &record, parent, name)?)
    }

    /// Frees a name for something of the same kind.
    fn clear_target(&mut self, there: FileId, id: FileId) -> Result<(), Stop> {
        match (self.is_directory(there)?, self.is_directory(id)?) {
            (true, false) => refuse(Refusal::IsADirectory),
            (false, true) => refuse(Refusal::NotADirectory),
            _ => self.clear(there),
        }
    }

    fn there(&self, path: &RelPath) -> Result<FileId, Stop> {
        let found = self.entry_at(path)?;
        found.map(|found| found.id).ok_or_else(|| Stop::Not(FileRefusal::NotFound(path.clone())))
    }
}

fn split(path: &RelPath) -> Result<(RelPath, Name), Stop> {
    path.split().ok_or(Stop::Refused(Refusal::Root))
}
