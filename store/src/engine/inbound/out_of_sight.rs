//! Directories that wait in quarantine for their names, while something in them has to be examined.
//!
//! The watcher does not look there, and it may not have reported all that users did before the directory left. But the
//! name may become free only after a file is moved into or out of the directory. So the engine answers the looks there
//! itself. New entries and contents need the watcher: for those the directory goes on waiting in the folder, under a
//! temporary name beside its own. Its base has that name too: no rename is proposed.

use pickbox_fs::Found;
use pickbox_types::name::Name;
use pickbox_types::record::{Body, FileId, Record};

use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::inbound::staged::parse_file_id;
use crate::engine::inbound::wait_reason::or_waits;
use crate::engine::sightings::LOOK_MS;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

const TEMPORARY_PREFIX: &str = ".pickbox-aside-";

/// The name that a file has while its own is not free.
pub(in crate::engine) fn temporary_name(file: FileId) -> Name {
    Name::made(format!("{TEMPORARY_PREFIX}{file}"))
}

/// The file that has this as its temporary name.
pub(in crate::engine) fn file_of_temporary(name: &Name) -> Option<FileId> {
    parse_file_id(str::from_utf8(name.as_bytes()).ok()?.strip_prefix(TEMPORARY_PREFIX)?.split('.'))
}

impl Engine {
    /// Moves the row `id` from quarantine into the folder, if a look below it is overdue.
    pub(super) fn bring_into_sight(
        &mut self,
        id: LocalId,
        file: FileId,
        record: Record,
    ) -> Result<(), Fatal> {
        let is_overdue =
            self.pending.quarantined_ms(id).is_some_and(|ms| ms + LOOK_MS <= self.clock.now_ms);
        if is_overdue
            && self.may(Activity::Place)
            && self.is_directory(id)?
            && self.needs_look_below(id)?
        {
            // If this fails, the next sweep tries again.
            let _ = or_waits(self.relocate(id, &Record { name: temporary_name(file), ..record }))?;
            self.ask_rescan(id)?;
        }
        Ok(())
    }

    /// Answers the requests to the watcher that are about names below quarantine.
    pub(super) fn look_out_of_sight(&mut self) -> Result<(), Fatal> {
        let mut has_directory = false;
        for id in self.pending.quarantined() {
            has_directory = has_directory || self.is_directory(id)?;
        }
        if !has_directory {
            return Ok(());
        }
        let mut names = self.sightings.lookups.names();
        for (id, _) in self.pending.looks() {
            names.extend(self.row(id)?.map(|row| (row.parent, row.name)));
        }
        for (parent, name) in names {
            if parent != LocalId::QUARANTINE
                && self.rows().is_within(parent, LocalId::QUARANTINE)?
                && let Some((id, row)) = self.row_at(parent, &name)?
            {
                self.answer_look(id, &row)?;
            }
        }
        Ok(())
    }

    /// Takes in that the file of a row is gone, or what its directory is like.
    fn answer_look(&mut self, id: LocalId, row: &Placed) -> Result<(), Fatal> {
        let Some(seen) = &row.seen else { return Ok(()) };
        match self.look(row.parent, &row.name) {
            Found::Absent => self.gone_at(row.parent, &row.name),
            Found::Present(now) if row.is_seen_directory() && !now.same_inode(&seen.stat) => {
                self.vanished(id)
            }
            Found::Present(now) if row.is_seen_directory() && seen.body.is_none() => {
                let seen =
                    self.seen_again((row.parent, &row.name), now, Some(Body::Directory), seen)?;
                self.set_row(id, Some(&Placed { seen: Some(seen), ..row.clone() }))?;
                self.settle(id)
            }
            Found::Present(_) | Found::Unknown(_) => Ok(()),
        }
    }

    /// Whether a directory in quarantine has an entry that the log has deleted or moved, and that can follow without a look.
    pub(super) fn is_being_emptied(&self, directory: LocalId) -> Result<bool, Fatal> {
        let Some((_, child)) = self.tables()?.children(directory, None, 1)?.pop() else {
            return Ok(false);
        };
        let is_unplaced =
            self.file_of(child)?.is_some_and(|file| self.inbound.unplaced.since_of(file).is_some());
        Ok(is_unplaced
            && self.pending.reason(child).is_none()
            && !self.needs_look_below(directory)?)
    }

    fn needs_look_below(&self, directory: LocalId) -> Result<bool, Fatal> {
        for id in self.sightings.lookups.directories().chain(self.pending.looks().map(|(id, _)| id))
        {
            if self.rows().is_within(id, directory)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
