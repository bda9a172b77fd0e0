//! Writes rows, and does what follows from each change in the other parts of the engine.

use pickbox_fs::FolderError;
use pickbox_types::name::{DEPTH_MAX, RelPath};
use pickbox_types::record::{Attributes, FileId};
use pickbox_types::stat::Kind;

use crate::engine::fatal::{Fatal, is_full};
use crate::engine::inbound::wait_reason::{Placing, WaitReason};
use crate::engine::ports::WatchRequest;
use crate::engine::rows::RowChange;
use crate::engine::sightings::left_out::moved_below;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Writes or deletes a row. A deleted row that others are still below stays, without a file and a base, until the
    /// last of them is deleted.
    pub(super) fn set_row(&mut self, id: LocalId, row: Option<&Placed>) -> Result<(), Fatal> {
        let Some(row) = row else { return self.remove_row(id) };
        let kept = row.hold.map(|_| row.clone().without_idle_hold());
        let row = kept.as_ref().unwrap_or(row);
        if self.pending.is_ahead(id)
            && self.tables()?.shared(id)?.is_some_and(|old| is_edited(&old, row))
        {
            self.pending.changed_again(id);
        }
        let file = row.base.as_ref().map(|base| base.id);
        let was = self.write_row(id, Some(row))?;
        self.unplace(was.filter(|was| Some(*was) != file));
        Ok(())
    }

    /// Moves the paths of files that are left out or open, if the directory above them moved.
    fn carry_left_out(&mut self, old: &Placed, row: Option<&Placed>) -> Result<(), Fatal> {
        if self.sightings.left_out.is_empty() && self.sightings.open_for_writing.is_empty() {
            return Ok(());
        }
        let is_there =
            |row: &Placed| row.seen.as_ref().is_some_and(|seen| seen.stat.kind == Kind::Directory);

        let row = row.filter(|row| is_there(row));
        if !is_there(old)
            || row.is_some_and(|row| (row.parent, &row.name) == (old.parent, &old.name))
        {
            return Ok(());
        }
        let Some(above) = self.path_of_row(old.parent)? else { return Ok(()) };
        if self.resolve_local(&above)? != Some(old.parent) {
            // Another directory has that path now, and the paths below are in that one.
            return Ok(());
        }
        let from = above.join(&old.name);
        let to = match row {
            Some(row) => self.path_of_row(row.parent)?.map(|above| above.join(&row.name)),
            None => None,
        };
        let mut moved = self.sightings.left_out.moved(&from, to.as_ref());
        moved.extend(moved_below(&mut self.sightings.open_for_writing, &from, to.as_ref()));
        // The watcher may have reported their changes by the former paths.
        for path in moved {
            self.ask_watch(WatchRequest::Examine(path));
        }
        Ok(())
    }

    /// A directory lost its name to another file. The paths of files left out below it are dropped, and the directory
    /// is listed again when it is found.
    fn drop_left_out(&mut self, id: LocalId) -> Result<(), Fatal> {
        let known = self.sightings.left_out.len() + self.sightings.open_for_writing.len();
        if known == 0 {
            return Ok(());
        }
        let row = self.row(id)?;
        let path = self.path_of_row(id)?;
        let (Some(seen), Some(path)) = (row.and_then(|row| row.seen), path) else { return Ok(()) };
        self.sightings.left_out.moved(&path, None);
        moved_below(&mut self.sightings.open_for_writing, &path, None);
        if self.sightings.left_out.len() + self.sightings.open_for_writing.len() < known {
            self.owe_list(&seen.stat);
        }
        Ok(())
    }

    /// Writes a row and returns the file of the log that it had as its base.
    fn write_row(&mut self, id: LocalId, row: Option<&Placed>) -> Result<Option<FileId>, Fatal> {
        log::trace!("event=row id={} {}", id.get(), row.map(in_short).unwrap_or_default());
        debug_assert!(row.is_none_or(|row| row.parent != id), "{id:?} is its own directory");
        debug_assert!(
            row.and_then(|row| row.seen.as_ref())
                .is_none_or(|seen| seen.body.as_ref().is_none_or(|body| seen.has_kind_of(body))),
            "the body of {row:?} is of another kind"
        );
        let moved_by = self.before_row_changes(id, row)?;
        let RowChange { former, had_name, deprived } = self.rows.put(&self.index, id, row)?;
        self.disk.owners.row_changed(id, former.as_ref(), row);
        self.lifecycle.index_changed = true;
        if let Some(other) = deprived {
            // Only one file can have a name: the other one is found elsewhere, or was deleted.
            if !self.pending.is_missing(other) {
                self.mark_missing(other);
            }
            self.drop_left_out(other)?;
        }
        if let Some(former) = &former {
            if had_name {
                self.carry_left_out(former, row)?;
            }
            self.note_unclaimed(former, row);
        }
        let file = |row: &Placed| row.base.as_ref().map(|base| base.id);
        let holds_nothing = row
            .and_then(|row| row.seen.as_ref())
            .is_some_and(|seen| seen.stat.kind != Kind::Directory);
        if !holds_nothing && former.as_ref().is_some_and(|old| file(old) != row.and_then(file)) {
            self.sightings.renamed.insert(id);
            if let Some(row) = row {
                // The ignore rules of that directory of the log apply to this one now.
                self.rules_moved(row);
            }
        }
        if let (Some(former), Some(row)) = (&former, row)
            && !holds_nothing
        {
            self.ask_again(former, row)?;
            self.note_zone_crossing(former, row)?;
            if row.base.is_none() && exposes(former, row) {
                self.pending.expose(id);
            }
        }
        let was = former.as_ref().and_then(file);
        let former = former.and_then(|former| former.seen);
        let is_the_same = row
            .and_then(|row| row.seen.as_ref())
            .zip(former.as_ref())
            .is_some_and(|(seen, former)| seen.stat.same_inode(&former.stat));
        if !is_the_same {
            // The open handle belongs to another directory.
            self.disk.dirs.remove(&id);
            if let Some(former) = &former {
                self.clients.barriers.flushes.file_departed(id, &former.stat);
            }
        }
        if let Some(by) = moved_by {
            self.directory_has_path(id, by)?;
        }
        Ok(was)
    }

    /// Compares the rows in directories whose file in the log changed. Rows in the outbox are compared anyway, and rows
    /// without a base have no place in the log.
    pub(super) fn compare_renamed(&mut self) -> Result<(), Fatal> {
        if !self.is_live() {
            // All rows will be compared.
            self.sightings.renamed.clear();
        }
        while let Some(directory) = self.sightings.renamed.pop_first() {
            let mut after = None;
            while let Some(page) = self.next_children(directory, &mut after)? {
                for (_, child) in page {
                    let is_open = self.pending.is_ahead(child);
                    if !is_open && self.row(child)?.is_some_and(|row| row.base.is_some()) {
                        self.settle(child)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Queues a file of the log that lost its row, so that it is placed again.
    fn unplace(&mut self, was: Option<FileId>) {
        if let Some(file) = was {
            self.inbound.unplaced.insert(file);
        }
    }

    fn remove_row(&mut self, mut id: LocalId) -> Result<(), Fatal> {
        for _ in 0..DEPTH_MAX {
            let Some(old) = self.row(id)? else { return Ok(()) };
            // The removal of a name must be synced like a new name.
            self.lifecycle.unsynced.insert(old.parent);
            self.row_loses_file(id)?;
            self.forget_local(id);
            if !self.tables()?.children(id, None, 1)?.is_empty() {
                let gone = Placed { seen: None, base: None, hold: None, ..old.clone() };
                let was = self.write_row(id, Some(&gone))?;
                self.unplace(was);
                if gone.parent == LocalId::QUARANTINE {
                    // Its caller may have taken it for gone. Only the sweep ends it.
                    self.pending.quarantine(id);
                }
                return Ok(());
            }
            let was = self.write_row(id, None)?;
            self.pending.forget(id);
            self.unplace(was);
            let above = self.row(old.parent)?;
            // One that is being created gets its base from the log, and is deleted there afterwards.
            if above.is_none_or(|above| above.seen.is_some() || above.base.is_some())
                || self.pending.is_in_flight(old.parent)
            {
                return Ok(());
            }
            id = old.parent;
        }
        Ok(())
    }

    /// Stores the future row of a file in the journal. This intent must be written before the folder changes.
    pub(super) fn note_intent(&mut self, id: LocalId, row: &Placed) -> Placing<()> {
        self.row_written(id, row)?;
        self.rows.note_intent(id, row);
        self.flush_journal()?;
        if self.is_journal_written() {
            return Ok(());
        }
        Err(WaitReason::Blocked(FolderError::NoSpace(RelPath::root().join(&row.name))).into())
    }

    /// Writes the journal. If the disk is full, the rest waits in the buffer, and so do the actions that need it
    /// written.
    pub(super) fn flush_journal(&mut self) -> Result<(), Fatal> {
        self.save_pins();
        match self.rows.write_notes() {
            Err(error) if !is_full(&error) => Err(error.into()),
            _ => Ok(()),
        }
    }
}

/// Whether a change of a directory could show its files in a new place or to more users.
fn exposes(before: &Placed, now: &Placed) -> bool {
    let Some((was, is)) = before.seen.as_ref().zip(now.seen.as_ref()) else { return false };
    (before.parent, &before.name) != (now.parent, &now.name)
        || is.attributes().may_open(&was.attributes())
}

/// A row in one line.
pub(super) fn in_short(row: &Placed) -> String {
    let Placed { parent, name, seen, base, .. } = row;
    let rights = |it: &Attributes| format!("{:o}+{}", it.mode, it.xattrs.iter().count());
    let seen = seen.as_ref().map(|it| (it.stat.ino, rights(&it.attributes()), &it.body));
    let base = base
        .as_ref()
        .map(|it| (it.id, rights(&it.view.attributes), &it.view.body, &it.view.place, &it.version));
    format!("in {} {name} {:?} seen {seen:?} base {base:?}", parent.get(), row.state())
}

/// Whether a later state of a row is another change than the earlier one.
fn is_edited(old: &Placed, new: &Placed) -> bool {
    let shown = |row: &Placed| row.seen.as_ref().map(|seen| (seen.body.clone(), seen.attributes()));
    (old.parent, &old.name) != (new.parent, &new.name) || shown(old) != shown(new)
}
