//! Keeps the journals and shared-memory files of databases on their host.
//!
//! The log can still have such files: from before the upgrade, or from a client. They are never written to a folder
//! beside a database, and their deletion removes only copies that came from the log.

use pickbox_fs::{Dir, Found};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::Hint;
use pickbox_types::record::{Body, Record};
use pickbox_types::sqlite::SideFile;

use super::reading::author_of_base;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::{Placing, WaitReason};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// The database to which a name in a directory belongs as a side file.
    pub(in crate::engine) fn database_beside(
        &mut self,
        parent: LocalId,
        name: &Name,
    ) -> Found<Name> {
        if SideFile::parse_name(name).is_none() {
            return Found::Absent;
        }
        if !self.knows_databases() {
            self.databases.were_plain_files = true;
            return Found::Absent;
        }
        Found::from(self.dir(parent)).and_then(|dir| dir.database_beside(name))
    }

    /// The side files that exist beside a name, if that is a database.
    pub(in crate::engine) fn side_files_of(&self, dir: &Dir, database: &Name) -> Vec<Name> {
        let named = SideFile::NAMED.into_iter().filter_map(|kind| kind.name_beside(database));
        let exists =
            |name: &Name| dir.look(name).may_exist() && dir.database_beside(name).may_exist();
        named.filter(|name| self.knows_databases() && exists(name)).collect()
    }

    /// The side files that must go along when an ignored file is moved out of a directory. Those that are ignored
    /// themselves are moved like any ignored file.
    pub(in crate::engine) fn side_files_to_follow(
        &mut self,
        id: LocalId,
        dir: &Dir,
        database: &Name,
    ) -> Result<Vec<Name>, Fatal> {
        let path = self.path_of_row(id)?.unwrap_or_default();
        let mut following = Vec::new();
        for name in self.side_files_of(dir, database) {
            if self.ignored_here(&path.join(&name), false)?.is_none() {
                following.push(name);
            }
        }
        Ok(following)
    }

    /// Whether a path is that of a side file.
    pub(in crate::engine) fn is_side_file(&self, path: &RelPath) -> bool {
        path.split().is_some_and(|(parent, name)| {
            SideFile::parse_name(&name).is_some()
                && self.knows_databases()
                && Found::from(self.disk.folder.dir(&parent))
                    .is_surely(|it| it.database_beside(&name).surely_exists())
        })
    }

    /// Takes in a sighting if it is of a side file, which may be gone. Returns whether it was.
    pub(in crate::engine) fn saw_side_file(
        &mut self,
        parent: LocalId,
        name: &Name,
        hint: Hint,
    ) -> Result<bool, Fatal> {
        let database = match self.database_beside(parent, name) {
            Found::Present(database) => database,
            Found::Absent => return Ok(false),
            // It is not sent, and no flush succeeds, until another look tells.
            Found::Unknown(error) => {
                return self.retry_attributes_later(parent, name, error.errno()).map(|()| true);
            }
        };
        self.remove_foreign_side_files(parent, &database)?;
        if let Some((id, row)) = self.row_at(parent, name)?
            && row.seen.is_some()
        {
            self.vanished(id)?;
        }
        self.check_database(parent, &database, hint)?;
        Ok(true)
    }

    /// Takes in a sighting at an ignored path. A rule for side files must not hide the commits in them.
    pub(in crate::engine) fn saw_ignored_side_file(
        &mut self,
        parent: Option<LocalId>,
        name: &Name,
        hint: Hint,
    ) -> Result<(), Fatal> {
        if let Some(parent) = parent
            && self.database_beside(parent, name).may_exist()
            && let Some((_, database)) = SideFile::parse_name(name)
            && let Some((id, row)) = self.row_at(parent, &database)?
            && !self.is_ignored_row(id, &row)?
        {
            self.check_database(parent, &database, hint)?;
        }
        Ok(())
    }

    /// Has the database at a name read again if it is outdated. Returns whether it is.
    pub(super) fn check_database(
        &mut self,
        parent: LocalId,
        name: &Name,
        hint: Hint,
    ) -> Result<bool, Fatal> {
        let Some((id, row)) = self.row_at(parent, name)? else { return Ok(false) };
        let is_outdated = row.seen.is_some() && self.is_database_outdated(id, &row, hint);
        if is_outdated && self.outdate_database(id)? {
            self.settle(id)?;
        }
        Ok(is_outdated)
    }

    /// Removes the side files of a database that came from another host and were not changed since.
    pub(super) fn remove_foreign_side_files(
        &mut self,
        parent: LocalId,
        database: &Name,
    ) -> Result<(), Fatal> {
        for name in SideFile::NAMED.into_iter().filter_map(|kind| kind.name_beside(database)) {
            let Some((id, row)) = self.row_at(parent, &name)? else { continue };
            if self.is_foreign(&row) && self.dir(parent).and_then(|dir| dir.unlink(&name)).is_ok() {
                self.vanished(id)?;
            }
        }
        Ok(())
    }

    fn is_foreign(&mut self, row: &Placed) -> bool {
        let Some((seen, base)) = row.seen.as_ref().zip(row.base.as_ref()) else { return false };
        let now = self.look(row.parent, &row.name);
        matches!(base.view.body, Body::File { .. })
            && seen.body.as_ref() == Some(&base.view.body)
            && now.is_surely(|now| now.same_content_hint(&seen.stat))
            // If its author has left the cluster, no other node would save the commits in it.
            && author_of_base(row).is_some_and(|author| self.peers().contains(&author))
    }

    /// Passes over a change of the log to a side file. Returns whether it was one.
    pub(in crate::engine) fn place_side_file(
        &mut self,
        record: Option<&Record>,
        local: Option<LocalId>,
    ) -> Placing<bool> {
        let (parent, name) = match (local, record) {
            (Some(local), _) => match self.tables()?.shared(local)? {
                Some(row) if SideFile::parse_name(&row.name).is_some() => {
                    (row.parent, row.name.clone())
                }
                _ => return Ok(false),
            },
            (None, Some(record @ Record { body: Body::File { .. }, .. }))
                if SideFile::parse_name(&record.name).is_some() =>
            {
                let Some(parent) = self.row_of(record.parent)? else { return Ok(false) };
                (parent, record.name.clone())
            }
            (None, _) => return Ok(false),
        };
        let database = self.database_beside(parent, &name).known().map_err(WaitReason::Blocked)?;
        let Some(database) = database else { return Ok(false) };
        if let Some(local) = local {
            if self.pending.is_in_flight(local) {
                return Err(WaitReason::Row(local).into());
            }
            self.remove_foreign_side_files(parent, &database)?;
            self.set_row(local, None)?;
            self.check_database(parent, &database, Hint::default())?;
        }
        Ok(true)
    }

    /// Removes the side files that a deleted database left at a free name, before another one gets the name.
    pub(super) fn remove_orphans_of(dir: &Dir, database: &Name) {
        let named = SideFile::NAMED.into_iter().filter_map(|kind| kind.name_beside(database));
        named.for_each(|name| remove_orphan(dir, &name));
    }

    /// Removes such files from a directory that the log has deleted.
    pub(in crate::engine) fn remove_orphans_in(&mut self, directory: LocalId) -> Result<(), Fatal> {
        let Some(dir) = self.dir(directory).ok().filter(|_| self.knows_databases()) else {
            return Ok(());
        };
        let Some(path) = self.path_of_row(directory)? else { return Ok(()) };
        let Found::Present(names) = dir.names() else { return Ok(()) };
        for name in names {
            if SideFile::parse_name(&name).is_some()
                && self.row_at(directory, &name)?.is_none()
                && self.ignored_here(&path.join(&name), false)?.is_none()
            {
                remove_orphan(&dir, &name);
            }
        }
        Ok(())
    }
}

fn remove_orphan(dir: &Dir, name: &Name) {
    if dir.look(name).may_exist()
        && let Found::Present(database) = dir.database_beside(name)
        && dir.look(&database) == Found::Absent
        && dir.unlink(name).is_ok()
    {
        log::info!("event=orphaned_journal_removed path=\"{}\"", dir.path().join(name));
    }
}
