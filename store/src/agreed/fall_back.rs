//! Returns the directory of a service to an earlier cut, from the rows of the exact past.
//!
//! One entry changes all files and the writer. So the tree is a whole cut at every index, and no contents have to reach
//! a majority first, which the hosts that are left may not be able to do.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use pickbox_types::history_rows::HistoryKey;
use pickbox_types::name::{DEPTH_MAX, RelPath};
use pickbox_types::op::{Incoming, Outcome};
use pickbox_types::past::{ChangeNote, FileState};
use pickbox_types::record::{Body, FileId};
use pickbox_types::rules::{Assignment, RuleChange, RuleKey, RuleSet};
use pickbox_types::services::{ServiceRefusal, WholeCut, stays_inside};
use pickbox_types::time::Time;
use pickbox_types::writers::Writer;

use super::level::Level;
use super::{Namespace, Stop};
use crate::index::{IndexError, change_rows};

/// Rows of the past that are read at a time.
const PAGE_ROWS: usize = 4_096;

/// What the cut has of the files that have changed since.
#[derive(Debug, Default)]
struct FormerTree {
    /// `None` for a file that was created later.
    states: BTreeMap<FileId, Option<FileState>>,
    /// The times of directories.
    times: BTreeMap<FileId, Time>,
}

impl Namespace<'_, '_> {
    /// The outcome is one of the rules, since the origin becomes the writer. A former writer that returns then sets its
    /// later data aside, as after any takeover. Had it stayed the writer, it would send that on top of the older cut.
    pub(super) fn fall_back(
        &mut self,
        directory: &RelPath,
        cut: WholeCut,
    ) -> Result<Outcome, Stop> {
        let rules = match self.rules_after_fall_back(directory, cut) {
            Ok(rules) => rules,
            Err(refusal) => return Ok(Outcome::Service(Err(refusal))),
        };
        let Some(former) = self.former_tree(directory, cut)? else {
            return Ok(Outcome::Service(Err(ServiceRefusal::CutOutdated)));
        };
        self.atomically(|it| it.return_to(&former))?;
        // A host that has the last cut keeps it, so that it can still be exported.
        self.keep_cut();
        self.state.rules = Arc::new(rules);
        self.set_fences();
        self.services_follow_rules();
        self.state.services.note_fall_back(directory, cut.wall_ms);
        Ok(Outcome::Rules(Ok(())))
    }

    /// The rules with the origin as the writer. Its turn has this entry as its token and no lock, so it ends at once.
    fn rules_after_fall_back(
        &self,
        directory: &RelPath,
        cut: WholeCut,
    ) -> Result<RuleSet, ServiceRefusal> {
        if self.context.level < Level::UPKEEP {
            return Err(ServiceRefusal::NeedsUpgrade);
        }
        let record = self.state.services.at(directory).ok_or(ServiceRefusal::NoSuchService)?;
        // The admin has asked for a start, which ends a stop and no other bar.
        if let Some(bar) = record.order.bar().filter(|it| *it != ServiceRefusal::Stopped) {
            return Err(bar);
        }
        // The holder of a lock runs the service or is about to, and its files must not change under it.
        let is_free = self.locks().is_free(directory, &[]).is_ok();
        // Without all rows since the cut, only some files would return to it.
        let is_known = record.was_cut_at(cut.index) && self.state.past.exact_since() <= cut.index;
        // The changes of this very entry have no rows yet.
        let mut paths = self.effects.touched.iter().flat_map(|it| it.path.iter().chain(&it.from));
        if !is_free || !is_known || paths.any(|path| path.overlaps(directory)) {
            return Err(ServiceRefusal::CutOutdated);
        }
        let mut writers =
            self.rules().all().iter().filter(|it| it.assignment.key() == RuleKey::Writer);
        let rule = writers.find(|it| it.pattern.path().as_ref() == Some(directory));
        let pattern = rule.ok_or(ServiceRefusal::NoSuchService)?.pattern.clone();
        let writer = Writer { node: self.origin_node(), lock: Some(self.context.index) };
        let change = RuleChange::Set(pattern, vec![Assignment::Writer(writer)]);
        self.rules().changed(&change).map_err(ServiceRefusal::Rule)
    }

    /// `None` if the directory cannot return to the cut.
    fn former_tree(
        &self,
        directory: &RelPath,
        cut: WholeCut,
    ) -> Result<Option<FormerTree>, IndexError> {
        let mut former = FormerTree::default();
        let mut after = Some(HistoryKey { index: cut.index, ordinal: u32::MAX });
        while let Some(key) = after {
            let rows = change_rows::after(&self.tables.changes, key, PAGE_ROWS)?;
            after = rows.last().map(|row| row.head.key);
            for row in rows.into_iter().filter(|row| row.head.concerns(directory)) {
                // A change since the choice shows that the writer is back. The admin has not accepted its loss.
                if row.head.key.index > cut.chosen_at || !stays_inside(&row, directory) {
                    return Ok(None);
                }
                match (row.more.note, row.before) {
                    (Some(ChangeNote::DirectoryTime), Some(before)) => {
                        former.times.entry(row.file).or_insert(before.attributes.mtime);
                    }
                    // It is ignored now, and stays as each disk has it.
                    (Some(ChangeNote::Untracked), _) => _ = former.states.remove(&row.file),
                    (_, before) => _ = former.states.entry(row.file).or_insert(before),
                }
            }
        }
        Ok(Some(former))
    }

    fn return_to(&mut self, former: &FormerTree) -> Result<(), Stop> {
        let later_directories = self.remove_later_files(former)?;
        let mut states = Vec::new();
        for (id, state) in &former.states {
            if let Some(state) = state {
                states.push((self.former_depth(state, former)?, *id, state));
            }
        }
        // Each directory is in its place before its entries, so none is moved into itself.
        states.sort_by_key(|(depth, id, _)| (*depth, *id));
        let mut recreated = BTreeMap::new();
        for (_, id, state) in states {
            let parent = recreated.get(&state.parent).copied().unwrap_or(state.parent);
            // Otherwise its directory is ignored now.
            if self.is_directory(parent)? {
                recreated.insert(id, self.return_file(id, state, parent)?);
            }
        }
        // Only now are they empty, since files of the cut may have been moved into them.
        let mut by_depth = Vec::new();
        for id in later_directories {
            by_depth.push((Reverse(self.above(id)?.ids().count()), id));
        }
        by_depth.sort_unstable();
        for (_, id) in by_depth {
            let record = self.referenced(id)?;
            self.delete_found(id, record)?;
        }
        for (id, mtime) in &former.times {
            self.given_times.push((recreated.get(id).copied().unwrap_or(*id), *mtime));
        }
        Ok(())
    }

    /// Deletes the files and symlinks that the cut lacks, and returns such directories.
    fn remove_later_files(&mut self, former: &FormerTree) -> Result<Vec<FileId>, IndexError> {
        let mut directories = Vec::new();
        for (id, state) in &former.states {
            let Some(record) = self.record(*id)? else { continue };
            if state.as_ref().is_some_and(|state| can_become(&record.body, &state.body)) {
                continue;
            }
            if record.body == Body::Directory {
                directories.push(*id);
            } else {
                self.delete_found(*id, record)?;
            }
        }
        Ok(directories)
    }

    /// The number of directories above a state in the cut.
    fn former_depth(&self, state: &FileState, former: &FormerTree) -> Result<usize, IndexError> {
        let mut above = state.parent;
        let mut depth = 0;
        while above != FileId::ROOT && depth < DEPTH_MAX {
            above = match former.states.get(&above) {
                Some(Some(state)) => state.parent,
                _ => self.record(above)?.map_or(FileId::ROOT, |record| record.parent),
            };
            depth += 1;
        }
        Ok(depth)
    }

    /// Gives a file a former state in `parent`. Returns its id, which is a new one if the file was deleted.
    fn return_file(
        &mut self,
        id: FileId,
        state: &FileState,
        parent: FileId,
    ) -> Result<FileId, Stop> {
        let is_there = self.record(id)?.is_some_and(|it| can_become(&it.body, &state.body));
        // Whatever has the name came there after the cut. So it is moved again or deleted before this entry ends.
        if let Some(other) = self.child(parent, &state.name)?.filter(|it| *it != id || !is_there) {
            let record = self.referenced(other)?;
            let aside = self.free_conflict_name(parent, &state.name, &record.body)?;
            self.move_to(other, &record, parent, aside)?;
        }
        let attributes = state.attributes.clone();
        let new = Incoming { body: state.body.clone(), attributes, inline: None };
        if !is_there {
            let record = self.fresh_from(parent, state.name.clone(), &new);
            return Ok(self.insert(record)?);
        }
        let record = self.referenced(id)?;
        if (record.parent, &record.name) != (parent, &state.name) {
            self.move_to(id, &record, parent, state.name.clone())?;
        }
        let record = self.referenced(id)?;
        if record.body != state.body {
            let version = record.version.bumped(self.context.origin, self.context.index);
            self.overwrite(id, &record, &new, version)?;
        }
        self.reset_attributes(id, &state.attributes)?;
        Ok(id)
    }
}

/// Whether a file keeps its id on the way from one body to another: both are directories, or neither is.
fn can_become(body: &Body, other: &Body) -> bool {
    (*body == Body::Directory) == (*other == Body::Directory)
}
