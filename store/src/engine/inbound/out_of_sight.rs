//! Stands in for the watcher below directories that wait in quarantine for their names.
//!
//! Quarantine is a directory beside the folder. The watcher does not look there, and it may not have reported all that
//! users did before the directory left. Work on an entry may then wait for a *look*, a request to the watcher, while
//! the directory's name becomes free only after that entry has moved. Both would wait for ever.
//!
//! So the engine answers the looks there itself. New entries and contents need the watcher: for those the directory
//! goes on waiting in the folder, under a temporary name beside its own. Its base has that name too: no rename is
//! proposed.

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

/// The file that has this as its temporary name. An id is printed as three numbers with dots.
pub(in crate::engine) fn file_of_temporary(name: &Name) -> Option<FileId> {
    parse_file_id(str::from_utf8(name.as_bytes()).ok()?.strip_prefix(TEMPORARY_PREFIX)?.split('.'))
}

impl Engine {
    /// Moves the directory `id` from quarantine into the folder, under its temporary name, if a look below it is still
    /// open.
    pub(super) fn bring_into_sight(
        &mut self,
        id: LocalId,
        file: FileId,
        record: Record,
    ) -> Result<(), Fatal> {
        // Most directories get their own names at once, and users should see the temporary one only if it is needed.
        let is_overdue =
            self.pending.quarantined_ms(id).is_some_and(|ms| ms + LOOK_MS <= self.clock.now_ms);
        if is_overdue
            // A halt forbids writing to the folder.
            && self.may(Activity::Place)
            // A file in quarantine is read by the sweep. A directory without an open look only waits for its name, and
            // can do that out of sight.
            && self.is_directory(id)?
            && self.needs_look_below(id)?
        {
            // If this fails, the next sweep tries again.
            let _ = or_waits(self.relocate(id, &Record { name: temporary_name(file), ..record }))?;
            // The watcher has seen nothing below the directory while it was away.
            self.ask_rescan(id)?;
        }
        Ok(())
    }

    /// Answers the requests to the watcher that are about names below quarantine.
    pub(super) fn look_out_of_sight(&mut self) -> Result<(), Fatal> {
        // Usually no directory is in quarantine, which saves going through all requests.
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
            // The files directly in quarantine are examined by its sweep.
            if parent != LocalId::QUARANTINE
                // A name in the folder is left to the watcher, which sees it and can read its content.
                && self.rows().is_within(parent, LocalId::QUARANTINE)?
                // A name without a row is a new entry, which only the watcher can report.
                && let Some((id, row)) = self.row_at(parent, &name)?
            {
                self.answer_look(id, &row)?;
            }
        }
        Ok(())
    }

    /// Does what the watcher's report about a row would do, as far as metadata can tell.
    fn answer_look(&mut self, id: LocalId, row: &Placed) -> Result<(), Fatal> {
        let Some(seen) = &row.seen else { return Ok(()) };
        match self.look(row.parent, &row.name) {
            Found::Absent => self.gone_at(row.parent, &row.name),
            // Another file has its name, so the directory is gone. For the row of a file, another inode may be its next
            // version, which only the watcher can read.
            Found::Present(now) if row.is_seen_directory() && !now.same_inode(&seen.stat) => {
                self.vanished(id)
            }
            // A directory has no content to read, so its metadata and attributes are the whole answer. Its `body` is
            // missing while it counts as unread, and this arm supplies it. With a `body`, it goes to the last arm.
            Found::Present(now) if row.is_seen_directory() && seen.body.is_none() => {
                let seen =
                    self.seen_again(row.parent, &row.name, now, Some(Body::Directory), seen)?;
                self.set_row(id, Some(&Placed { seen: Some(seen), ..row.clone() }))?;
                self.settle(id)
            }
            // The look stays open, and in time brings the directory back into the folder.
            Found::Present(_) | Found::Unknown(_) => Ok(()),
        }
    }

    /// Whether a deleted directory in quarantine is going to lose an entry without the watcher: its first entry waits
    /// to be placed and has no local work pending, and no look below is open. Its removal can wait for that. Otherwise
    /// it has to go back into the folder.
    pub(super) fn is_being_emptied(&self, directory: LocalId) -> Result<bool, Fatal> {
        // No row is left, so what keeps the directory is unknown to the engine, and only the watcher can report it.
        let Some((_, child)) = self.tables()?.children(directory, None, 1)?.pop() else {
            return Ok(false);
        };
        let is_unplaced =
            self.file_of(child)?.is_some_and(|file| self.inbound.unplaced.since_of(file).is_some());
        // An entry that is not queued would never leave. Local work on it, or an open look, may need the watcher, which
        // does not see quarantine. In each case the removal could wait for ever.
        Ok(is_unplaced
            && self.pending.reason(child).is_none()
            && !self.needs_look_below(directory)?)
    }

    /// Whether a request to the watcher is open for a directory or anything below it.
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
