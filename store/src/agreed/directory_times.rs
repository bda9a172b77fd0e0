//! The modification times of directories, from [`Level::RULES`] on.
//!
//! A directory's time is no part of its version: setting it leaves `changed` as it is and is not listed among the
//! touched records. Zero means that the time is not known. From [`Level::UNTRACK`] on, the past has a row for each time
//! that has ended.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::name::RelPath;
use pickbox_types::op::{Change, Op, Outcome, Parent};
use pickbox_types::past::{ChangeDetails, ChangeHead, ChangeNote, ChangeRow, FileState};
use pickbox_types::record::{Attributes, Body, FileId, Record};
use pickbox_types::restoring::JobMark;
use pickbox_types::time::Time;

use super::content::NANOS_MAX;
use super::level::Level;
use super::namespace::Namespace;
use crate::index::IndexError;
use crate::index::change_rows::last_time_change;

impl Namespace<'_, '_> {
    /// Sets the time that a directory has in the origin's folder.
    pub(super) fn set_directory_time(
        &mut self,
        directory: Parent,
        mtime: Time,
    ) -> Result<Outcome, IndexError> {
        let id = match directory {
            Parent::Id(id) => Some(id),
            Parent::Op(number) => self.created_by(number),
        };
        let Some(id) = id.filter(|_| self.context.level >= Level::RULES) else {
            return Ok(Outcome::Nothing);
        };
        if self.fence_around(id)?.is_some() {
            return Ok(Outcome::Nothing);
        }
        let is_set = self.write_time(id, Time { nanos: mtime.nanos.min(NANOS_MAX), ..mtime })?;
        Ok(if is_set { Outcome::Done(id) } else { Outcome::Nothing })
    }

    /// Notes the time that a transaction wants for the directory at a path.
    pub(super) fn give_time(&mut self, path: &RelPath, mtime: Time) -> Result<(), IndexError> {
        if let Some(found) = self.entry_at(path)?.filter(|_| self.context.level >= Level::UNTRACK) {
            self.given_times.push((found.id, Time { nanos: mtime.nanos.min(NANOS_MAX), ..mtime }));
        }
        Ok(())
    }

    /// Gives the time of the change to the directories that clients changed, unless they gave one. No folder has a time
    /// for them.
    pub(super) fn time_directories_of_clients(
        &mut self,
        change: &Change,
    ) -> Result<(), IndexError> {
        if self.context.level < Level::RULES {
            return Ok(());
        }
        let mut directories = BTreeSet::new();
        for touch in &self.effects.touched {
            if matches!(change.ops.get(touch.op), Some(Op::Transact(_) | Op::Resolve { .. })) {
                directories.extend(touch.before.iter().chain(&touch.after).map(|it| it.parent));
                let is_new = touch.before.is_none()
                    && touch.after.as_ref().is_some_and(|after| after.body == Body::Directory);
                directories.extend(is_new.then_some(touch.id));
            }
        }
        let secs = i64::try_from(self.context.wall_ms / 1_000).unwrap_or(i64::MAX);
        let nanos = u32::try_from(self.context.wall_ms % 1_000).unwrap_or_default() * 1_000_000;
        let mut times: BTreeMap<_, _> =
            directories.into_iter().map(|id| (id, Time { secs, nanos })).collect();
        times.extend(std::mem::take(&mut self.given_times));
        for (id, mtime) in times {
            self.write_time(id, mtime)?;
        }
        Ok(())
    }

    /// The rows for the times that this entry has ended, by a change or by deleting their directories. `head` makes the
    /// head for a path.
    pub(super) fn ended_times(
        &mut self,
        deleted: Vec<(FileId, Record, RelPath)>,
        job: Option<JobMark>,
        head: impl Fn(RelPath) -> ChangeHead,
    ) -> Result<Vec<ChangeRow>, IndexError> {
        let mut ended: BTreeMap<_, _> =
            deleted.into_iter().map(|(id, record, path)| (id, (record, path))).collect();
        for (id, former) in self.effects.timed.clone() {
            if id.index < self.context.index
                && !ended.contains_key(&id)
                && let Some(mut record) = self.record(id)?
            {
                let path = self.above(record.parent)?.path_below(&record.name);
                record.attributes.mtime = former;
                ended.insert(id, (record, path));
            }
        }
        // A directory may have got another time just before it was deleted.
        let first_times: BTreeMap<_, _> = self.effects.timed.iter().rev().copied().collect();
        let mut rows = Vec::new();
        for (file, (record, path)) in ended {
            let mtime = first_times.get(&file).copied().unwrap_or(record.attributes.mtime);
            let changed = last_time_change(&self.tables.change_keys, file)?.unwrap_or(file.index);
            let attributes = Attributes { mtime, ..Attributes::default() };
            let before = Some(FileState { attributes, changed, ..record.into() });
            let more = ChangeDetails { note: Some(ChangeNote::DirectoryTime), copy_of: None };
            rows.push(ChangeRow { head: head(path), file, before, after: None, job, more });
        }
        Ok(rows)
    }

    /// Returns false if there is no such directory. The folder itself has no record, so its time is local.
    fn write_time(&mut self, id: FileId, mtime: Time) -> Result<bool, IndexError> {
        let Some(before) = self.record(id)?.filter(|record| record.body == Body::Directory) else {
            return Ok(false);
        };
        if before.attributes.mtime != mtime {
            let mut after = before.clone();
            after.attributes.mtime = mtime;
            self.write_quietly(id, &before, &after)?;
            self.effects.timed.push((id, before.attributes.mtime));
        }
        Ok(true)
    }
}
