//! Writes rows, and tells the other parts of the engine what follows from each change.
//!
//! A *row* is what this node knows about one entry of its disk: its place (the row of its directory, and a name), what
//! the watcher last saw there (`seen`), and the last version in common with the log (`base`). Other parts keep state by
//! row or by path, which goes stale when a row moves, gets another file or is deleted. `write_row` updates that state
//! in one place, so that no caller can forget it.
//!
//! A path is *left out* if it cannot be replicated, such as a socket or an unreadable file. Those paths, and the paths
//! of files that are open for writing, often have no row. So they are listed by path, and have to follow their
//! directories.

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
    /// Writes a row, or deletes it if `row` is `None`.
    pub(super) fn set_row(&mut self, id: LocalId, row: Option<&Placed>) -> Result<(), Fatal> {
        let Some(row) = row else { return self.remove_row(id) };
        // A row that no longer deletes or overwrites anything has nothing to approve, so it leaves its hold.
        let kept = row.hold.map(|_| row.clone().without_idle_hold());
        let row = kept.as_ref().unwrap_or(row);
        // Changes leave in the order in which they were made. A queued file that is edited again goes to the end of the
        // outbox, or its new state would overtake the changes of other files in between.
        // Only a row that is queued or in flight (`is_ahead`) has a place in that order. Without `is_edited`, a mere
        // second look would cost it that place, and later changes would overtake it.
        if self.pending.is_ahead(id)
            && self.tables()?.shared(id)?.is_some_and(|old| is_edited(&old, row))
        {
            self.pending.changed_again(id);
        }
        let file = row.base.as_ref().map(|base| base.id);
        let was = self.write_row(id, Some(row))?;
        // If the row has stopped standing for a file of the log, nothing else would bring that file to this disk. One
        // that keeps its row is left alone, or each write of a row would queue a placing.
        self.unplace(was.filter(|was| Some(*was) != file));
        Ok(())
    }

    /// Follows a directory's change from `old` to `row` in the lists of paths that are left out or open for writing.
    /// The paths below it move with it, or are dropped if it is gone. Otherwise `status` would list paths that do not
    /// exist.
    fn carry_left_out(&mut self, old: &Placed, row: Option<&Placed>) -> Result<(), Fatal> {
        if self.sightings.left_out.is_empty() && self.sightings.open_for_writing.is_empty() {
            return Ok(());
        }
        let is_there =
            |row: &Placed| row.seen.as_ref().is_some_and(|seen| seen.stat.kind == Kind::Directory);

        let row = row.filter(|row| is_there(row));
        let has_stayed = row.is_some_and(|row| (row.parent, &row.name) == (old.parent, &old.name));
        // Only a directory that was on the disk has paths below it, and they stay valid if it has not moved.
        if !is_there(old) || has_stayed {
            return Ok(());
        }
        // A directory in quarantine has no path, so no paths are listed below it.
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
        // The watcher may have reported their changes by the former paths, so they are looked at again.
        for path in moved {
            self.ask_watch(WatchRequest::Examine(path));
        }
        Ok(())
    }

    /// Drops the paths that are left out or open for writing below a directory that has lost its name to another file.
    /// They cannot be moved, since the directory's new place is not known yet.
    fn drop_left_out(&mut self, id: LocalId) -> Result<(), Fatal> {
        let known = self.sightings.left_out.len() + self.sightings.open_for_writing.len();
        if known == 0 {
            return Ok(());
        }
        let row = self.row(id)?;
        let path = self.path_of_row(id)?;
        let Some(seen) = row.and_then(|row| row.seen) else { return Ok(()) };
        let Some(path) = path else { return Ok(()) };
        self.sightings.left_out.moved(&path, None);
        moved_below(&mut self.sightings.open_for_writing, &path, None);
        if self.sightings.left_out.len() + self.sightings.open_for_writing.len() < known {
            // The directory is listed again when it turns up, which finds the dropped entries at their new paths.
            self.owe_list(&seen.stat);
        }
        Ok(())
    }

    /// Stores a row, or removes it if `row` is `None`, and updates all state that depends on it. Returns the file of
    /// the log that was the row's base before.
    fn write_row(&mut self, id: LocalId, row: Option<&Placed>) -> Result<Option<FileId>, Fatal> {
        log::trace!("event=row id={} {}", id.get(), row.map_or_default(in_short));
        debug_assert!(row.is_none_or(|row| row.parent != id), "{id:?} is its own directory");
        debug_assert!(
            row.and_then(|row| row.seen.as_ref())
                .is_none_or(|seen| seen.body.as_ref().is_none_or(|body| seen.has_kind_of(body))),
            "the body of {row:?} is of another kind"
        );
        // The ignore rules of a directory that moves have to be noted while its row still has the former path.
        let moved_by = self.before_row_changes(id, row)?;
        let RowChange { former, had_name, deprived } = self.rows.put(&self.index, id, row)?;
        // The part for owners counts how many files use each account.
        self.disk.owners.row_changed(id, former.as_ref(), row);
        self.lifecycle.index_changed = true;
        if let Some(other) = deprived {
            // This row took the name of another one. That row's file was moved or deleted, so it counts as missing
            // until it turns up elsewhere or its deletion is sent.
            // Marking it again would restart the wait for that, and delay the deletion.
            if !self.pending.is_missing(other) {
                self.mark_missing(other);
            }
            self.drop_left_out(other)?;
        }
        if let Some(former) = &former {
            // If the row had lost its name before, the paths below that name are another directory's.
            if had_name {
                self.carry_left_out(former, row)?;
            }
            // A file that stays in quarantine without its row would otherwise be forgotten there.
            self.note_unclaimed(former, row);
        }
        let file = |row: &Placed| row.base.as_ref().map(|base| base.id);
        // Only a row that is known to be no directory has nothing below it. One whose file is gone may still have rows.
        let is_leaf = row
            .and_then(|row| row.seen.as_ref())
            .is_some_and(|seen| seen.stat.kind != Kind::Directory);
        if !is_leaf && former.as_ref().is_some_and(|old| file(old) != row.and_then(file)) {
            // The rows below it are in another directory of the log now, which `compare_renamed` follows up.
            self.sightings.renamed.insert(id);
            if let Some(row) = row {
                // The ignore rules of that directory of the log apply to this one now.
                self.rules_moved(row);
            }
        }
        if let (Some(former), Some(row)) = (&former, row)
            && !is_leaf
        {
            // If the directory has moved, the watcher will not find names that were asked for by its former path, and
            // pending work below it may have entered or left the directory of a service. Changes there form a *zone*,
            // and wait only for each other; in the wrong zone, a service's change could wait behind unrelated large
            // files.
            self.ask_again(former, row)?;
            self.note_zone_crossing(former, row)?;
            // A directory that is moved or made readable waits for the deletions below it, so that no host shows the
            // deleted files. A new directory has no base that would reveal such a change, so it is noted here.
            // `exposes` leaves out all other changes, which would otherwise wait for those deletions needlessly.
            if row.base.is_none() && exposes(former, row) {
                self.pending.expose(id);
            }
        }
        let was = former.as_ref().and_then(file);
        let former = former.and_then(|former| former.seen);
        let is_same_inode = row
            .and_then(|row| row.seen.as_ref())
            .zip(former.as_ref())
            .is_some_and(|(seen, former)| seen.stat.same_inode(&former.stat));
        if !is_same_inode {
            // The row stands for another inode now, or for none. A cached handle would lead into the former directory,
            // and a flush that waits for this row has to look for the former file elsewhere.
            self.disk.dirs.remove(&id);
            if let Some(former) = &former {
                self.clients.barriers.flushes.file_departed(id, &former.stat);
            }
        }
        // Files that were ignored at the former path stay ignored. They may be secrets, which a move must not send.
        if let Some(by) = moved_by {
            self.directory_has_path(id, by)?;
        }
        Ok(was)
    }

    /// Compares the rows in the directories that stand for another directory of the log than before. In the log, a
    /// place is a name in a directory, so these rows have moved although nothing happened to them on the disk.
    pub(super) fn compare_renamed(&mut self) -> Result<(), Fatal> {
        if !self.is_live() {
            // The start is still replaying the log, and compares all rows afterwards.
            self.sightings.renamed.clear();
        }
        while let Some(directory) = self.sightings.renamed.pop_first() {
            let mut after = None;
            while let Some(page) = self.next_children(directory, &mut after)? {
                for (_, child) in page {
                    // A row with `is_ahead` needs no comparison now. A queued one is compared when the next proposal is
                    // drafted, and one in flight when its outcome is known. A row without a base has no place in the
                    // log that could differ.
                    let is_ahead = self.pending.is_ahead(child);
                    if !is_ahead && self.row(child)?.is_some_and(|row| row.base.is_some()) {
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

    /// Deletes a row. If other rows are still below it, it stays as a placeholder without a file and a base, because
    /// their paths lead through it. The placeholder is deleted with the last of them.
    fn remove_row(&mut self, mut id: LocalId) -> Result<(), Fatal> {
        // Each round goes up one directory. The bound ends the loop even if rows form a cycle.
        for _ in 0..DEPTH_MAX {
            let Some(old) = self.row(id)? else { return Ok(()) };
            // The next checkpoint syncs the directory, or a power outage could bring the file back without its row.
            self.lifecycle.unsynced.insert(old.parent);
            // Databases in a service may wait for this row, or have a copy that needs its file. Those waits end, and
            // such a copy is given up, or the log would get a database without a file that it names.
            self.row_loses_file(id)?;
            self.forget_local(id);
            if !self.tables()?.children(id, None, 1)?.is_empty() {
                let gone = Placed { seen: None, base: None, hold: None, ..old.clone() };
                let was = self.write_row(id, Some(&gone))?;
                self.unplace(was);
                if gone.parent == LocalId::QUARANTINE {
                    // The caller may have ended the row's pending work. But only the sweep of the quarantine removes a
                    // row from there, so the row has to stay queued for that.
                    self.pending.quarantine(id);
                }
                return Ok(());
            }
            let was = self.write_row(id, None)?;
            self.pending.forget(id);
            self.unplace(was);
            // The row of the directory may have stayed only for the rows below it. Then it is deleted next.
            let above = self.row(old.parent)?;
            let is_placeholder =
                above.is_some_and(|above| above.seen.is_none() && above.base.is_none());
            // If the directory's creation is in flight, its row is about to get a base. It is needed then, to
            // propose the directory's deletion.
            // A directory with `seen` is still on the disk. One with a base is still in the log, and without its row
            // the deletion would never be sent.
            if !is_placeholder || self.pending.is_in_flight(old.parent) {
                return Ok(());
            }
            id = old.parent;
        }
        Ok(())
    }

    /// Writes the row that a file is about to have into the journal. Call it before the folder is changed: after a
    /// kill, the next run can then tell the daemon's own write from a user's edit. On a full disk it fails, and the
    /// folder must be left as it is.
    pub(super) fn note_intent(&mut self, id: LocalId, row: &Placed) -> Placing<()> {
        // The write will change the times of directories, which must not be sent as a user's change.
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
        match self.write_notes() {
            Err(error) if !is_full(&error) => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Writes the notes of the journal, after the new *pins*, which keep files ignored whose directory has moved.
    /// Otherwise a restart would find the moved directory without them, and send those files. While the pins cannot be
    /// written, the notes wait as on a full disk.
    pub(super) fn write_notes(&mut self) -> std::io::Result<()> {
        if !self.save_new_pins() {
            return Err(std::io::ErrorKind::StorageFull.into());
        }
        self.rows.write_notes()
    }
}

/// Whether a change of a directory could show its files in a new place or to more users.
fn exposes(before: &Placed, now: &Placed) -> bool {
    let Some((was, is)) = before.seen.as_ref().zip(now.seen.as_ref()) else { return false };
    (before.parent, &before.name) != (now.parent, &now.name)
        || is.attributes().may_open(&was.attributes())
}

/// Describes a row in one line, for traces and for the simulator.
pub(super) fn in_short(row: &Placed) -> String {
    let Placed { parent, name, seen, base, .. } = row;
    let rights = |attributes: &Attributes| {
        format!("{:o}+{}", attributes.mode, attributes.xattrs.iter().count())
    };
    let seen = seen.as_ref().map(|seen| (seen.stat.ino, rights(&seen.attributes()), &seen.body));
    let base = base.as_ref().map(|base| {
        (base.id, rights(&base.view.attributes), &base.view.body, &base.view.place, &base.version)
    });
    format!("in {} {name} {:?} seen {seen:?} base {base:?}", parent.get(), row.state())
}

/// Whether a row differs from its earlier state in what would be proposed: its place, content or attributes.
fn is_edited(old: &Placed, new: &Placed) -> bool {
    let shown = |row: &Placed| row.seen.as_ref().map(|seen| (seen.body.clone(), seen.attributes()));
    (old.parent, &old.name) != (new.parent, &new.name) || shown(old) != shown(new)
}
