//! Deleted directories that are made again because something is put into them.
//!
//! An example: a private directory is deleted while a file in it is edited on another node. The edit wins, and the
//! directory comes back. It must have its former access rights, or other users could read what they never could.

use pickbox_types::history_rows::HistoryFilter;
use pickbox_types::name::RelPath;
use pickbox_types::record::{Attributes, Body};

use super::level::Level;
use super::namespace::Namespace;
use super::parent::ParentPlan;
use crate::index::IndexError;

/// The mode of a directory if no former one is known.
const NEW_MODE: u16 = 0o755;

/// The attributes of a directory that never existed before.
pub(super) fn new_attributes() -> Attributes {
    Attributes { mode: NEW_MODE, ..Attributes::default() }
}

impl Namespace<'_, '_> {
    /// The attributes for each missing directory of a plan: those of the last directory there, if the history still has
    /// it.
    pub(super) fn former_attributes(
        &mut self,
        plan: &ParentPlan,
    ) -> Result<Vec<Attributes>, IndexError> {
        let mut rights = vec![new_attributes(); plan.missing.len()];
        if plan.is_there() || self.context.level < Level::LISTS {
            return Ok(rights);
        }
        let mut at = Some(self.former_path(plan)?);
        for attributes in rights.iter_mut().rev() {
            let Some(path) = at.filter(|path| !path.is_root()) else { break };
            if let Some(had) = self.attributes_at(&path)? {
                *attributes = had;
            }
            at = path.split().map(|(parent, _)| parent);
        }
        if plan.gone.is_some() && self.context.level >= Level::RULES {
            self.restrict_as_before(plan, &mut rights)?;
        }
        Ok(rights)
    }

    /// The deleted directory may have been below others than those that are made for it. None of these gets more open
    /// than the last one at its own path.
    fn restrict_as_before(
        &mut self,
        plan: &ParentPlan,
        rights: &mut [Attributes],
    ) -> Result<(), IndexError> {
        let mut at = Some(self.planned_path(plan)?);
        for attributes in rights.iter_mut().rev().skip(1) {
            at = at.and_then(|path| path.split()).map(|(parent, _)| parent);
            let had = at.as_ref().map_or(Ok(None), |path| self.attributes_at(path))?;
            if let Some(had) = had.filter(|had| !attributes.shows_no_more_than(had)) {
                *attributes = had;
            }
        }
        Ok(())
    }

    /// The last path of the deleted directory. It was elsewhere if it had been renamed.
    fn former_path(&mut self, plan: &ParentPlan) -> Result<RelPath, IndexError> {
        if let Some(gone) = plan.gone
            && let Some(row) = self.last_directory(&HistoryFilter::File(gone))?
        {
            return Ok(row.path);
        }
        self.planned_path(plan)
    }

    /// The path of the last missing directory.
    fn planned_path(&mut self, plan: &ParentPlan) -> Result<RelPath, IndexError> {
        let mut names = plan.missing.iter();
        let first = match names.next() {
            Some(name) => self.above(plan.top)?.path_below(name),
            None => RelPath::root(),
        };
        Ok(first.join_all(names))
    }

    /// The attributes of the directory at a path, or of the last one that was there.
    fn attributes_at(&self, path: &RelPath) -> Result<Option<Attributes>, IndexError> {
        if let Some(record) = self.entry_at(path)?.and_then(|found| found.record)
            && record.body == Body::Directory
        {
            return Ok(Some(record.attributes));
        }
        Ok(self.last_directory(&HistoryFilter::Path(path))?.map(|row| row.attributes))
    }
}
