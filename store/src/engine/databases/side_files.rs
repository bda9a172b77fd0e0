//! Keeps the *side files* of SQLite databases on their host: journals, write-ahead logs and shared-memory files.
//!
//! SQLite applies any journal that it finds beside a database, so one from another host would roll that database back
//! or corrupt it. Side files therefore have no rows. A write to one counts as a change of its database, whose next copy
//! includes the commits.
//!
//! The replicated log can still have such files: from an older version, or from a client. They are never written to a
//! folder beside a database, and their deletion removes only copies that came from the log.

use pickbox_fs::{Dir, Found};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation::Hint;
use pickbox_types::record::{Body, Record};
use pickbox_types::sqlite::SideFile;

use super::reading::author_of_base;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::{Placing, WaitReason, or_waits};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// The database to which a name in a directory belongs as a side file. The name has to end like one, and the file
    /// with the rest of the name has to be a database. The side file itself need not exist. If the database is gone,
    /// the side file's first bytes decide.
    pub(in crate::engine) fn database_beside(
        &mut self,
        parent: LocalId,
        name: &Name,
    ) -> Found<Name> {
        if SideFile::parse_name(name).is_none() {
            return Found::Absent;
        }
        Found::from(self.dir(parent)).and_then(|dir| dir.database_beside(name))
    }

    /// The side files that must go along when an ignored file is moved out of a directory, or a database would lose its
    /// commits. Those that are ignored themselves are left out here, since they are moved like any ignored file.
    pub(in crate::engine) fn side_files_to_follow(
        &mut self,
        id: LocalId,
        dir: &Dir,
        database: &Name,
    ) -> Result<Vec<Name>, Fatal> {
        let path = self.path_of_row(id)?.unwrap_or_default();
        let mut following = Vec::new();
        for name in side_files_of(dir, database) {
            if self.ignored_here(&path.join(&name), false)?.is_none() {
                following.push(name);
            }
        }
        Ok(following)
    }

    /// Whether a path surely is that of a side file. In doubt it counts as an ordinary file, since the callers excuse a
    /// side file from being sent or checked.
    pub(in crate::engine) fn is_side_file(&self, path: &RelPath) -> bool {
        path.split().is_some_and(|(parent, name)| {
            SideFile::parse_name(&name).is_some()
                && Found::from(self.disk.folder.dir(&parent))
                    .is_surely(|dir| dir.database_beside(&name).surely_exists())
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
        let has_failed = or_waits(self.remove_foreign_side_files(parent, &database))?.is_err();
        // It has a row from a time when it counted as a plain file. It leaves the log like a deleted file, but stays on
        // this disk. A row without `seen` counts as deleted already.
        if let Some((id, row)) = self.row_at(parent, name)?
            && row.seen.is_some()
            // Only its row shows that a file is foreign. One that could not be removed keeps that, so that the next
            // sighting, or the next change of the log to it or its database, tries again.
            && !(has_failed && self.is_foreign(&row))
        {
            self.vanished(id)?;
        }
        self.check_database(parent, &database, hint)?;
        Ok(true)
    }

    /// Takes in a sighting at an ignored path. A rule such as `*-wal` must not hide the commits in a side file, unless
    /// the database is ignored too.
    pub(in crate::engine) fn saw_ignored_side_file(
        &mut self,
        parent: Option<LocalId>,
        name: &Name,
        hint: Hint,
    ) -> Result<(), Fatal> {
        // In a directory without a row, the database has none either. A failed look (`may_exist`) costs only a needless
        // check.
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

    /// Asks for a new copy of the database at a name if it may have commits that its row lacks. Returns whether it may.
    pub(super) fn check_database(
        &mut self,
        parent: LocalId,
        name: &Name,
        hint: Hint,
    ) -> Result<bool, Fatal> {
        let Some((id, row)) = self.row_at(parent, name)? else { return Ok(false) };
        // A row without `seen` is that of a deleted database, which has nothing to copy. The hint of a write counts
        // where the times are too recent to show one.
        let is_outdated = row.seen.is_some() && self.is_database_outdated(id, &row, hint);
        // If a copy is on its way or planned already, the row needs no settling.
        if is_outdated && self.outdate_database(id)? {
            self.settle(id)?;
        }
        Ok(is_outdated)
    }

    /// Removes the side files of a database that came from another host and were not changed since. SQLite would apply
    /// them to this host's database. So a step that cannot remove one has to wait.
    pub(super) fn remove_foreign_side_files(
        &mut self,
        parent: LocalId,
        database: &Name,
    ) -> Placing<()> {
        let mut failure = None;
        for name in SideFile::NAMED.into_iter().filter_map(|kind| kind.name_beside(database)) {
            let Some((id, row)) = self.row_at(parent, &name)? else { continue };
            if !self.is_foreign(&row) {
                continue;
            }
            match self.dir(parent).and_then(|dir| dir.unlink(&name)) {
                Ok(()) => self.vanished(id)?,
                // The file may still be on the disk, so its row must not show a deletion.
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(()), |error| Err(WaitReason::Blocked(error).into()))
    }

    /// Whether the file of a row is just as the log brought it from another member, so that deleting it loses nothing.
    /// A file that was written here, even if the watcher has not reported that yet, may have commits.
    fn is_foreign(&mut self, row: &Placed) -> bool {
        let Some((seen, base)) = row.seen.as_ref().zip(row.base.as_ref()) else { return false };
        let now = self.look(row.parent, &row.name);
        // A directory or link with such a name is no side file. Other bytes than the base's were written here, and so
        // were those of a file whose metadata has changed since it was read.
        matches!(base.view.body, Body::File { .. })
            && seen.body.as_ref() == Some(&base.view.body)
            && now.is_surely(|now| now.same_content_hint(&seen.stat))
            // Its author saves the commits in it with its own copy of the database. If that host has left the cluster,
            // no other would. `peers` also leaves out this host: a side file that it has sent itself is the real one of
            // this database.
            && author_of_base(row).is_some_and(|author| self.peers().contains(&author))
    }

    /// Passes over a change of the log to a side file, and returns whether it was one. `record` is what the log has, if
    /// anything, and `local` is the file's row, if it has one.
    pub(in crate::engine) fn place_side_file(
        &mut self,
        record: Option<&Record>,
        local: Option<LocalId>,
    ) -> Placing<bool> {
        let (parent, name) = match (local, record) {
            // The kind is not tested here: `database_beside` below says no for a directory or a link.
            (Some(local), _) => match self.tables()?.shared(local)? {
                Some(row) if SideFile::parse_name(&row.name).is_some() => {
                    (row.parent, row.name.clone())
                }
                _ => return Ok(false),
            },
            (None, Some(record @ Record { body: Body::File { .. }, .. }))
                if SideFile::parse_name(&record.name).is_some() =>
            {
                // Without its directory the file cannot be placed either, so this is asked again.
                let Some(parent) = self.row_of(record.parent)? else { return Ok(false) };
                (parent, record.name.clone())
            }
            (None, _) => return Ok(false),
        };
        let database = self.database_beside(parent, &name).known().map_err(WaitReason::Blocked)?;
        let Some(database) = database else { return Ok(false) };
        if let Some(local) = local {
            // The outcome of its proposal is written to the row's base. Without the row, `link` would discard it, and
            // this host would not learn which file of the log its change became.
            if self.pending.is_in_flight(local) {
                return Err(WaitReason::Row(local).into());
            }
            self.remove_foreign_side_files(parent, &database)?;
            // Only the row goes. A side file that was written here stays, and its commits go into the database's next
            // copy.
            self.set_row(local, None)?;
            self.check_database(parent, &database, Hint::default())?;
        }
        Ok(true)
    }

    /// Removes the side files that a deleted database left at a free name, before another one gets the name. SQLite
    /// would apply them to that one.
    pub(super) fn remove_orphans_of(dir: &Dir, database: &Name) {
        let named = SideFile::NAMED.into_iter().filter_map(|kind| kind.name_beside(database));
        named.for_each(|name| remove_orphan(dir, &name));
    }

    /// Removes the side files of deleted databases from a directory that the log has deleted. They have no rows, so
    /// nothing else would remove them, and they would keep the directory from becoming empty. If it cannot be listed,
    /// they stay, and so does the directory.
    pub(in crate::engine) fn remove_orphans_in(&mut self, directory: LocalId) -> Result<(), Fatal> {
        let Ok(dir) = self.dir(directory) else { return Ok(()) };
        let Some(path) = self.path_of_row(directory)? else { return Ok(()) };
        let Found::Present(names) = dir.names() else { return Ok(()) };
        for name in names {
            // A file with a row is replicated, and placing decides about it. An ignored file stays on its host.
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

/// Deletes a side file whose database is gone.
fn remove_orphan(dir: &Dir, name: &Name) {
    // The first look only saves the other calls in the usual case that there is no such file.
    if dir.look(name).may_exist()
        // Unless it surely is a side file, it could be a user's file that merely has such a name.
        && let Found::Present(database) = dir.database_beside(name)
        // Unless the database surely is gone, the side file could have its commits.
        && dir.look(&database) == Found::Absent
        && dir.unlink(name).is_ok()
    {
        log::info!("event=orphaned_journal_removed path=\"{}\"", dir.path().join(name));
    }
}

/// The side files that may exist beside a name, if that is a database. One that cannot be examined counts, since
/// the callers keep or move these files, and leaving one out could lose commits. `NAMED` lacks only the journal of
/// a transaction over several databases, which has no fixed name.
pub(in crate::engine) fn side_files_of(dir: &Dir, database: &Name) -> Vec<Name> {
    let named = SideFile::NAMED.into_iter().filter_map(|kind| kind.name_beside(database));
    // Beside a file that is no database, such a name is a user's own file. `database_beside` leaves that out.
    let exists = |name: &Name| dir.look(name).may_exist() && dir.database_beside(name).may_exist();
    named.filter(exists).collect()
}
