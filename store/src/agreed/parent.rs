//! Finds the directory for a new or moved file, or makes it again.

use pickbox_types::name::{Name, PATH_BYTES_MAX, RelPath};
use pickbox_types::op::{Location, Outcome, Parent, Refusal};
use pickbox_types::record::{Attributes, Body, FileId, Record, VersionVector};

use super::namespace::Namespace;
use super::{Stop, refuse};
use crate::index::IndexError;

/// What to do if a file or symlink stands where a directory is needed.
#[derive(Clone, Copy, Debug)]
enum Blocked {
    /// Refuse: the client gets an error, and still has its content.
    Refuse,
    /// Make the directory beside it, under a conflict name: the content is in a folder already, and must go somewhere.
    Beside,
}

/// A directory that exists, or that is still to be made.
#[derive(Clone, Debug)]
pub(super) struct ParentPlan {
    /// The lowest directory that exists.
    pub(super) top: FileId,
    /// The directories to make below it, from the top down.
    pub(super) missing: Vec<Name>,
    /// The deleted directory that the last of them replaces, if the operation named one.
    pub(super) gone: Option<FileId>,
}

impl ParentPlan {
    pub(super) fn there(top: FileId) -> Self {
        Self { top, missing: Vec::new(), gone: None }
    }

    /// Whether the directory exists.
    pub(super) fn is_there(&self) -> bool {
        self.missing.is_empty()
    }
}

impl Namespace<'_, '_> {
    /// The directory that an operation names, or, if it is gone, the one at the path it carries.
    pub(super) fn plan(&self, at: &Location) -> Result<ParentPlan, Stop> {
        let named = match at.parent {
            Parent::Id(id) => Some(id),
            Parent::Op(number) => self.created_by(number),
        };
        if let Some(id) = named
            && self.is_directory(id)?
        {
            return Ok(ParentPlan::there(id));
        }
        let parent = at.path.split().map_or_default(|(parent, _)| parent);
        Ok(ParentPlan { gone: named, ..self.plan_path(&parent, Blocked::Beside)? })
    }

    /// The file that operation `number` of this change created or merged with.
    pub(super) fn created_by(&self, number: u32) -> Option<FileId> {
        let number = usize::try_from(number).ok()?;
        match self.effects.outcomes.get(number)? {
            Outcome::Done(id) | Outcome::Merged(id) | Outcome::Conflict { copy: id } => Some(*id),
            _ => None,
        }
    }

    /// The directory at a path that a client names.
    pub(super) fn plan_for_client(&mut self, path: &RelPath) -> Result<ParentPlan, Stop> {
        if let Some(id) = self.directories.at(path) {
            return Ok(ParentPlan::there(id));
        }
        let plan = self.plan_path(path, Blocked::Refuse)?;
        if plan.is_there() {
            self.directories.insert(path, plan.top);
        }
        Ok(plan)
    }

    /// The directory at a path.
    fn plan_path(&self, path: &RelPath, blocked: Blocked) -> Result<ParentPlan, Stop> {
        let mut plan = ParentPlan::there(FileId::ROOT);
        for name in path.names() {
            self.descend(&mut plan, name, blocked)?;
        }
        Ok(plan)
    }

    fn descend(&self, plan: &mut ParentPlan, name: Name, blocked: Blocked) -> Result<(), Stop> {
        if !plan.is_there() {
            plan.missing.push(name);
            return Ok(());
        }
        let Some(id) = self.child(plan.top, &name)? else {
            plan.missing.push(name);
            return Ok(());
        };
        if self.is_directory(id)? {
            plan.top = id;
            return Ok(());
        }
        match blocked {
            Blocked::Refuse => refuse(Refusal::NotADirectory),
            Blocked::Beside => self.descend_beside(plan, &name),
        }
    }

    /// A file is in the way: takes the first conflict name that no file has, for an existing directory or a new one.
    fn descend_beside(&self, plan: &mut ParentPlan, name: &Name) -> Result<(), Stop> {
        for candidate in self.conflict_names(plan.top, name, true)? {
            match self.child(plan.top, &candidate)? {
                None => {
                    plan.missing.push(candidate);
                    return Ok(());
                }
                Some(id) if self.is_directory(id)? => {
                    plan.top = id;
                    return Ok(());
                }
                Some(_) => {}
            }
        }
        refuse(Refusal::NameTooLong)
    }

    /// Refuses a `name` whose path below the planned directory would be too long.
    pub(super) fn check_path(&mut self, plan: &ParentPlan, name: &Name) -> Result<(), Stop> {
        let names = plan.missing.iter().chain([name]);
        let below: usize = names.map(|name| name.as_bytes().len() + 1).sum();
        // The folder's own path is empty, and no slash precedes the first name.
        let above = match plan.top {
            FileId::ROOT => 0,
            top => self.above(top)?.path_bytes() + 1,
        };
        if above + below - 1 > PATH_BYTES_MAX { refuse(Refusal::NameTooLong) } else { Ok(()) }
    }

    /// Makes the missing directories, with their former access rights.
    pub(super) fn make(&mut self, plan: ParentPlan) -> Result<FileId, IndexError> {
        let (mut top, rights) = (plan.top, self.former_attributes(&plan)?);
        for (name, attributes) in plan.missing.into_iter().zip(rights) {
            let directory = self.fresh(top, name, Body::Directory, attributes);
            let above = self.above(top)?;
            top = self.insert(directory.clone())?;
            // Otherwise each directory of a deep path would read all those above it.
            self.directories.remember(top, above.below(top, &directory));
        }
        Ok(top)
    }

    /// A new record, made by this change.
    pub(super) fn fresh(
        &self,
        parent: FileId,
        name: Name,
        body: Body,
        attributes: Attributes,
    ) -> Record {
        let (author, index) = (self.context.origin, self.context.index);
        Record {
            parent,
            name,
            body,
            attributes,
            version: VersionVector::default().bumped(author, index),
            author,
            changed: index,
            named: index,
            losing: Vec::new(),
            conflict_of: None,
        }
    }
}
