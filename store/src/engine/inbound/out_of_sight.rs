//! Directories that wait in quarantine for their names, while something in them has to be examined.
//!
//! The watcher does not look there, and it may not have reported all that users did before the directory left. But the
//! name may become free only after a file is moved into or out of the directory. So it goes on waiting in the folder,
//! under a temporary name beside its own. Its base has that name too: no rename is proposed.

use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::inbound::wait_reason::or_waits;
use crate::engine::sightings::LOOK_MS;
use crate::engine::state::Engine;
use crate::folder::Kind;
use crate::name::Name;
use crate::placed::{LocalId, Placed, Seen};
use crate::record::{Body, FileId, Record};

/// The name that a file has while its own is not free.
pub(in crate::engine) fn temporary_name(file: FileId) -> Name {
    Name::made(format!(".pickbox-aside-{file}"))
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
            self.notice_gone_below(id)?;
            // If this fails, the next sweep tries again.
            let _ = or_waits(self.relocate(id, &Record { name: temporary_name(file), ..record }))?;
            self.ask_rescan(id)?;
        }
        Ok(())
    }

    /// Takes in the entries that a user removed before their directory left the folder, also if another file has the
    /// name of a directory by now. The directory's own place may be below one of them.
    fn notice_gone_below(&mut self, directory: LocalId) -> Result<(), Fatal> {
        for (parent, name) in self.sightings.lookups.names() {
            if !self.rows().is_within(parent, directory)? {
                continue;
            }
            if self.is_absent(parent, &name) {
                self.gone_at(parent, &name)?;
            } else if let Some((id, row)) = self.row_at(parent, &name)?
                && row.is_seen_directory()
                && self.has_stranger(&row)
            {
                self.vanished(id)?;
            }
        }
        Ok(())
    }

    /// Examines a directory below one in quarantine, which may be unable to return before this one has moved out. Returns
    /// whether its row is complete now.
    pub(in crate::engine) fn examine_out_of_sight(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<bool, Fatal> {
        let is_unread = |seen: &&Seen| seen.stat.kind == Kind::Directory && seen.body.is_none();
        let Some(seen) = row.seen.as_ref().filter(is_unread) else { return Ok(false) };
        if !self.rows().is_within(id, LocalId::QUARANTINE)? {
            return Ok(false);
        }
        let now = self.dir(row.parent).and_then(|dir| dir.stat(&row.name)).ok();
        let Some(stat) = now.filter(|now| now.same_inode(&seen.stat)) else { return Ok(false) };
        let seen = self.seen_again((row.parent, &row.name), stat, Some(Body::Directory), seen)?;
        let is_complete = seen.body.is_some();
        self.set_row(id, Some(&Placed { seen: Some(seen), ..row.clone() }))?;
        Ok(is_complete)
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
