//! Files that were renamed to serve as backups.
//!
//! An edit follows its file when another host renames that. But `sed -i.bak`, `patch -b` and many editors rename a
//! file only to keep its old content, and write a new one at its name. An edit that followed would be hidden in the
//! backup. So it stays at the name, in either order of the two changes, and is in conflict with the new file there.
//! If the new file comes later, or a whole directory was replaced, the edit follows and a node asks for a copy of it.

use pickbox_types::name::{Name, RelPath};
use pickbox_types::op::{Incoming, Location, Note, Outcome, Parent};
use pickbox_types::record::{Body, FileId, Record, VersionVector};

use super::Stop;
use super::level::Level;
use super::namespace::Namespace;
use super::parent::ParentPlan;
use super::tree::PathEntry;

/// Endings of backups, besides `~`. Digits or further endings may follow.
const ENDINGS: [&[u8]; 6] = [b"bak", b"backup", b"old", b"orig", b"sav", b"save"];

/// Whether the names alone show that a rename makes a backup. The new file may follow much later, or never.
pub(crate) fn makes_backup(from: &Name, to: &Name) -> bool {
    is_backup(to) && !is_backup(from)
}

fn is_backup(name: &Name) -> bool {
    let mut endings = name.as_bytes().split(|byte| *byte == b'.').skip(1);
    name.as_bytes().ends_with(b"~")
        || endings.any(|ending| {
            let word = ending.split(|byte| !byte.is_ascii_alphabetic()).next().unwrap_or_default();
            ENDINGS.iter().any(|known| known.eq_ignore_ascii_case(word))
        })
}

impl Namespace<'_, '_> {
    /// Whether a file became a backup since its editor saw it at `at`.
    pub(super) fn became_backup(
        &mut self,
        (id, record): (FileId, &Record),
        at: &Location,
    ) -> Result<bool, Stop> {
        let is_there = at.parent == Parent::Id(record.parent) && at.name == record.name;
        if is_there
            || self.context.level < Level::RULES
            || record.conflict_of.is_some()
            || !matches!(record.body, Body::File { .. })
        {
            return Ok(false);
        }
        let plan = match self.plan(at) {
            Ok(plan) if plan.is_there() => plan,
            Err(Stop::Failed(error)) => return Err(error.into()),
            _ => return Ok(false),
        };
        Ok(match self.child(plan.top, &at.name)? {
            Some(there) => there != id && !self.is_directory(there)?,
            None => makes_backup(&at.name, &record.name),
        })
    }

    /// Copies the content of a renamed file to its former path. `copied` is the version of an earlier such copy.
    pub(super) fn copy_edit(
        &mut self,
        id: FileId,
        path: &RelPath,
        copied: &VersionVector,
    ) -> Result<Outcome, Stop> {
        let record = self.record(id)?.filter(|record| record.body != Body::Directory);
        let place = path.split().filter(|_| self.context.level >= Level::RULES);
        let Some((record, (directory, name))) = record.zip(place) else {
            return Ok(Outcome::Nothing);
        };
        let Some(parent) = self.entry_at(&directory)?.filter(PathEntry::is_directory) else {
            return Ok(Outcome::Nothing);
        };
        let Record { body, attributes, version, author, .. } = record;
        let new = Incoming { body, attributes, inline: None };
        let copy = Record { version, author, ..self.fresh_from(parent.id, name, &new) };
        let Some(there) = self.child(parent.id, &copy.name)? else {
            if !makes_backup(&copy.name, &record.name) {
                return Ok(Outcome::Nothing);
            }
            self.check_path(&ParentPlan::there(parent.id), &copy.name)?;
            return Ok(Outcome::Done(self.insert(copy)?));
        };
        let successor = self.referenced(there)?;
        if there == id || successor.body == Body::Directory {
            return Ok(Outcome::Nothing);
        }
        if successor.body == copy.body {
            return Ok(Outcome::Merged(there));
        }
        if let Some(line) = successor.losing.iter().find(|line| line.version == *copied)
            && author == self.context.origin
            && !self.is_directory(line.copy)?
        {
            self.continue_line(there, line.copy, &new, &copy.version)?;
            return Ok(Outcome::Conflict { copy: line.copy });
        }
        // The copy is named after the node that made the edit.
        let editor = self.name_of(author);
        let origin = std::mem::replace(&mut self.context.origin_name, editor);
        let outcome = self.keep_loser(there, copy);
        self.context.origin_name = origin;
        outcome
    }

    /// Whether the current move is to make a backup of a content that the file does not have any more.
    pub(super) fn would_hide_edit(&self, record: &Record) -> bool {
        matches!((self.note, &record.body),
            (Some(Note::Backup(seen)), Body::File { content, .. }) if seen != *content)
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::op::Op;

    use super::*;
    use crate::agreed::world::{World, create, file, name, rel, rename, replace};

    #[test]
    fn an_edit_that_goes_on_has_one_copy_at_its_former_path() {
        let mut world = World::new();
        world.outcome(1, Op::Raise(Level::RULES));
        let id = world.done(2, create("f", file("edit")));
        let copy_edit = |copied| Op::CopyEdit { id, path: rel("f"), copied };
        world.done(1, rename(id, "g"));
        assert_eq!(world.outcome(2, copy_edit(VersionVector::default())), Outcome::Nothing);
        let successor = world.done(1, create("f", file("new")));
        let copy = world.conflict(1, copy_edit(VersionVector::default()));
        assert_eq!(world.conflict(2, copy_edit(VersionVector::default())), copy);
        let copied = world.version(id);
        world.done(2, replace(id, &copied, "g", file("more")));
        assert_eq!(world.conflict(2, copy_edit(copied)), copy);
        let copy = world.record(copy);
        assert_eq!((copy.body, copy.conflict_of), (file("more").body, Some(successor)));
        assert_eq!(world.paths().len(), 3);
    }

    #[test]
    fn backups_are_known_by_their_endings() {
        for to in
            ["a.conf.bak", "a.BAK", "a.conf~", "a.conf.~1~", "a.conf.orig.2", "a.conf.bak-0101"]
        {
            assert!(makes_backup(&name("a.conf"), &name(to)), "{to}");
            assert!(!makes_backup(&name(to), &name("b.bak")), "{to} is one already");
        }
        for to in ["b.conf", "old.conf", "a.bakery", "a.conf.disabled"] {
            assert!(!makes_backup(&name("a.conf"), &name(to)), "{to}");
        }
    }
}
