//! Moves files of this disk to where the log has them, and frees names that other files need.
//!
//! Renames never overwrite, so the file that has a needed name goes first. If it only has to move elsewhere, it is
//! *evicted*: it waits in quarantine, a directory beside the folder that the watcher does not see. That resolves cycles
//! of renames. A rename takes whatever has the name at that moment, so each one is verified afterwards. Before it, the
//! future row goes to the journal as an *intent*, by which a start after a kill tells it from a user's rename.

use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::name::Name;
use pickbox_types::reconcile::{Agreed, Base};
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::stat::Kind;
use pickbox_types::time::Time;
use rustix::io::Errno;

use crate::engine::disk::swapped::{Moved, verify_rename};
use crate::engine::fatal::Fatal;
use crate::engine::inbound::displaced::evicted;
use crate::engine::inbound::wait_reason::{Placing, WaitReason, or_waits};
use crate::engine::row_view::place_in_log;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, RowState, Seen};

/// The most rows below a deleted directory that are searched for those that move out of it. The engine does nothing
/// else during the search. In a larger directory none is evicted, and the file that needs its name goes on waiting
/// until the entries have left.
const CYCLE_ROWS_MAX: usize = 65_536;

impl Engine {
    /// Frees a name for a file of the log, or waits if that could lose a local change. If `wanted` is a new directory,
    /// and the directory at the name is not in the log (any more), that one is returned for the caller to join.
    pub(super) fn free_name(
        &mut self,
        parent: LocalId,
        name: &Name,
        wanted: Option<(FileId, &Record)>,
    ) -> Placing<Option<LocalId>> {
        let Some((other, row)) = self.row_at(parent, name)? else { return Ok(None) };
        let both_directories = wanted.is_some_and(|(_, record)| record.body == Body::Directory)
            && row.seen.as_ref().is_some_and(|seen| seen.stat.kind == Kind::Directory);
        // The log is about to decide between the two files. The outcome is linked to the row as it was proposed, so its
        // file must not be moved meanwhile.
        if self.pending.is_in_flight(other) {
            return Err(WaitReason::Row(other).into());
        }
        // An ignored file exists only on this host and is never moved or deleted. A person has to make room.
        if self.is_ignored_row(other, &row)? {
            if self.look(parent, name) == Found::Absent {
                // A user has made room. The watcher does not report that for an ignored file.
                self.set_row(other, None)?;
                return Ok(None);
            }
            let path = self.path_of_row(other)?.unwrap_or_default();
            return Err(WaitReason::Blocked(FolderError::Exists(path)).into());
        }
        let Some(base) = &row.base else {
            if row.seen.is_none() {
                // Disk and log do not have it any more. The row stays only as the parent of rows that are not settled
                // yet, and the new row takes the name from it.
                return Ok(None);
            }
            // A user's new file is proposed first, and the log resolves the conflict. Directories are simply merged.
            return if both_directories {
                Ok(Some(other))
            } else {
                Err(WaitReason::Row(other).into())
            };
        };
        // Its change is still to be sent, or its deletion awaits the mass-deletion check or a person. The steps below
        // would drop the row and so forget the deletion, or evict the file and so forget an unsent rename.
        if self.pending.is_queued(other) || self.pending.is_withheld(other) {
            return Err(WaitReason::Row(other).into());
        }
        if row.seen.is_none() {
            // It vanished, and that is settled: the name is free.
            self.set_row(other, None)?;
            return Ok(None);
        }
        if self.index.record(base.id)?.is_some() {
            // The log has it at another path: it waits in quarantine until it is placed there. An edit that is not read
            // yet moves with the file, and is read once that is back in the folder.
            let id = base.id;
            self.evict(other, row)?;
            self.inbound.unplaced.insert(id);
            return Ok(None);
        }
        // The log has deleted the file at the name. A directory may still have entries, so it is reused and not
        // removed.
        if both_directories {
            return Ok(Some(other));
        }
        match or_waits(self.take_away(other))? {
            // Entries that cannot leave may be what keeps a deleted directory. `is_undecided` means that the removal
            // waits for a row or a look. After an error of the file system, evicting them would hide files and free
            // nothing.
            Err(why) if why.is_undecided() && self.evict_waiting_entries(other)? => {
                self.take_away(other)?;
            }
            taken => taken?,
        }
        Ok(None)
    }

    /// Makes a directory of this disk the one of the log that has its name.
    pub(super) fn join_directory(
        &mut self,
        local: LocalId,
        id: FileId,
        record: &Record,
    ) -> Placing<()> {
        let Some(mut row) = self.row(local)? else { return Ok(()) };
        if row.seen.as_ref().is_some_and(Seen::lacks_names) {
            // The name service has not told the accounts of its owner or ACL, so its rights cannot be compared yet.
            return Err(WaitReason::Row(local).into());
        }

        let Agreed { mut view, version } = self.agreed_of(record);
        if let Some(former) = row.base.take() {
            // It stood for another directory, which the log has deleted. The attributes of that one are no edit. With
            // them in the base, the log's attributes count as the change, and are placed.
            view.attributes = former.view.attributes;
            // The bases of its entries name the former directory, so they would look moved by a user.
            self.leave_to_log(local, former.id, Some(id))?;
        } else {
            // Neither is known to be older. Only rights that both have remain, and count as an edit of the agreed ones.
            self.close_as_joined(local, &mut row, &view.attributes);
        }
        row.base = Some(Base { id, view, version });
        // The times of directories are replicated separately. This has the log's time set on the disk.
        self.directory_joined(local);
        // A zero time marks a directory that no node has sent itself. Its author is the node whose change needed it.
        if record.author == self.me && record.attributes.mtime == Time::default() {
            // The log has made it as a missing parent, so only this disk has a time for it, which is sent.
            self.directory_proposed(local);
        }
        // The log has the directory, so its creation need not be sent.
        self.pending.unqueue(local);
        self.set_row(local, Some(&row))?;
        self.rules_moved(&row);
        self.settle(local)?;
        Ok(())
    }

    /// Moves a file to quarantine until its own name is free. Cycles of renames are resolved this way.
    pub(in crate::engine) fn evict(&mut self, local: LocalId, row: Placed) -> Placing<()> {
        if self.is_suspect(&row) && self.path_of_row(local)?.is_some() {
            // A power outage may have damaged the file, and the rename would change the times by which that is judged.
            // So it waits until the watcher has read it, which is possible only in the folder.
            // This returns the wait while the row is unread.
            self.decided(local, &row)?;
        }
        let dir = self.dir_step(row.parent)?;
        // SQLite finds journals by path, so an open database must not lose its path to another file.
        self.await_databases_below(local, &row)?;
        let _database = self.hold_for_eviction(local, &row)?;
        let parent = row.parent;
        let old = row.name.clone();
        let before = row.clone();
        let name = self.quarantine_name(local, &row);
        let row = evicted(row, name);
        debug_assert_eq!(row.state(), RowState::Evicted, "only a file of the log waits for a name");
        self.note_intent(local, &row)?;
        if let Err(error) = dir.rename_no_replace(&old, &self.disk.quarantine, &row.name) {
            return self.examine_and_wait(error, parent, &old);
        }
        let took = verify_rename(&self.disk.quarantine, &row.name, &dir, &before);
        // The moved entry could not be examined, so the rename was undone, and the row is still right.
        if let Moved::Unknown(error) = took {
            return Err(WaitReason::Blocked(error).into());
        }
        // A user had put another file at the name. It is back there, unless the name is taken again (`Other`): then it
        // goes beside it.
        if took != Moved::Expected {
            if took == Moved::Other {
                self.give_back_stranger(&row.name, parent, &dir, &old)?;
            }
            self.ask_examine(parent, &old)?;
            return Err(WaitReason::Look(parent, old).into());
        }
        // An edit that is under way follows the file. If the rename makes a backup such as `conf.bak`, nobody would
        // look for it there, so it is noted for a conflict copy.
        if let Ok(quarantine) = self.dir(LocalId::QUARANTINE) {
            self.rename_followed(&before, &quarantine, &row.name)?;
        }
        self.set_row(local, Some(&row))?;
        // An outcome may link another row to this file of the log. Placing then follows that row, and only the sweep
        // takes this one out of quarantine.
        self.pending.quarantine(local);
        Ok(())
    }

    /// Evicts the entries of a deleted directory that the log has elsewhere, and that have failed to get there. They
    /// may be waiting, through any number of others, for the file that needs the name of this directory. Returns
    /// whether there were any.
    fn evict_waiting_entries(&mut self, directory: LocalId) -> Placing<bool> {
        let mut has_evicted = false;
        for id in self.rows().below(directory, CYCLE_ROWS_MAX)?.unwrap_or_default() {
            let Some((file, row)) = self.file_of(id)?.zip(self.row(id)?) else { continue };
            // An entry that waits for its turn keeps its name until then. A wait for a row or a look (`is_undecided`),
            // or for its new parent (`DirectoryFirst`), may be part of the cycle. `Blocked` may last until a person
            // acts, and would hold up the other file as long. A wait for a content or a program ends without this name,
            // so an eviction would only take the file out of the users' sight.
            let has_failed = self.inbound.stuck.get(file).is_some_and(|why| {
                why.is_undecided()
                    || matches!(why, WaitReason::DirectoryFirst | WaitReason::Blocked(_))
            });
            // Without a file there is nothing to move. A local change (`is_ahead`) goes to the log from where it was
            // made: an eviction would forget an unsent rename.
            if !has_failed || row.seen.is_none() || self.pending.is_ahead(id) {
                continue;
            }
            // A deleted entry is removed instead, and one in a directory that lives on leaves with that directory.
            let outlives_parent = self.is_logged(&row)?
                && !self.row(row.parent)?.map_or(Ok(true), |above| self.is_logged(&above))?;
            // Ignored files stay in their place.
            if outlives_parent && !self.is_ignored_row(id, &row)? {
                self.evict(id, row)?;
                has_evicted = true;
            }
        }
        Ok(has_evicted)
    }

    /// Moves a file to its path in the log.
    pub(in crate::engine) fn relocate(&mut self, local: LocalId, record: &Record) -> Placing<()> {
        let Some(mut row) = self.row(local)? else { return Ok(()) };
        // SQLite finds journals by path, so an open database must not lose its path to another file.
        self.await_databases_below(local, &row)?;
        let parent = self.directory(record.parent)?;
        let to = self.dir_step(parent)?;
        // If a program here has made a directory at the new name, the two are exchanged and merged.
        row = self.swap_in(local, parent, record)?.unwrap_or(row);
        if (parent, &record.name) != (row.parent, &row.name) {
            if record.body == Body::Directory && self.rows().is_within(parent, local)? {
                // A directory cannot move below itself: the new parent has to be moved out of it first.
                return Err(WaitReason::DirectoryFirst.into());
            }
            if self.is_below_name(parent, &record.name, &row)? {
                // The directory at the new name cannot go before this file is out of it.
                self.evict(local, row.clone())?;
            }
            // Without `wanted`, no directory is returned to join, so the wait here is only defensive.
            if let Some(other) = self.free_name(parent, &record.name, None)? {
                return Err(WaitReason::Row(other).into());
            }
            // The row has changed if the file was evicted.
            let Some(current) = self.row(local)? else { return Ok(()) };
            row = current;
            if record.body == Body::Directory {
                // A deleted directory that is kept for its ignored files may still have the name. Its ignored files can
                // follow into a new directory, but not into a file, which has to wait for a person.
                self.move_kept_aside(parent, &record.name)?;
            }
            // The row of its directory shows a file or symlink by now, so there is nothing to rename it from.
            if self.is_no_directory(row.parent)? {
                // It went with its directory, and the watcher has not reported that.
                self.children_vanish(row.parent)?;
                return Err(WaitReason::Row(local).into());
            }
            let from = self.dir_step(row.parent)?;
            // An SQLite database waits for its connections, and its side files move with it.
            let database = self.hold_for_move(local, &row, &to, record)?;
            let mut moved = Placed { parent, name: record.name.clone(), ..row.clone() };
            moved.base = row.base.clone().map(|base| with_place(base, record));
            self.note_intent(local, &moved)?;
            if let Err(error) = from.rename_no_replace(&row.name, &to, &record.name) {
                self.ask_examine(row.parent, &row.name)?;
                // `EINVAL` means a move into itself only for a directory that changes its parent. In any other case it
                // is an error to report, and no move of a parent would end the wait.
                if error.errno() == Errno::INVAL
                    && record.body == Body::Directory
                    && parent != row.parent
                {
                    // A user has moved the new parent below this directory, and the watcher has not reported that yet.
                    return Err(WaitReason::DirectoryFirst.into());
                }
                return self.examine_and_wait(error, parent, &record.name);
            }
            let took = verify_rename(&to, &record.name, &from, &row);
            // The moved entry could not be examined, so the rename was undone, and the row is still right.
            if let Moved::Unknown(error) = took {
                return Err(WaitReason::Blocked(error).into());
            }
            // A user had put another file at the old name, and the rename took that one. The watcher has to sort it
            // out.
            if took != Moved::Expected {
                if row.parent == LocalId::QUARANTINE {
                    // It is another file, of a user, that came to quarantine inside a directory and was set aside by
                    // its name. The watcher does not examine files there, so it has to go back into the folder.
                    self.return_to_folder(local, row)?;
                } else {
                    self.ask_examine(row.parent, &row.name)?;
                }
                if took == Moved::Other {
                    self.ask_examine(parent, &record.name)?;
                }
                return Err(WaitReason::Row(local).into());
            }
            if let Some(database) = database {
                database.moved(&from, (&to, &record.name));
            }
            // An edit that is under way follows the file. If the rename makes a backup such as `conf.bak`, nobody would
            // look for it there, so it is noted for a conflict copy.
            self.rename_followed(&row, &to, &record.name)?;
            self.pending.release(local);
            row = moved;
        }
        self.relocated(local, row, parent, &to, record)
    }

    /// Writes the row of a file that is at its path in the log now.
    fn relocated(
        &mut self,
        local: LocalId,
        mut row: Placed,
        parent: LocalId,
        to: &Dir,
        record: &Record,
    ) -> Placing<()> {
        row.base = row.base.map(|base| with_place(base, record));
        let now = to.look(&row.name);
        // If something else has the name of a directory by now, the watcher will report it. The rows below go then. If
        // the row took that inode now, the report would find no change, and those rows would stay under the wrong
        // directory. A file's row can take any inode, since its content is read again.
        if let (Some(seen), Found::Present(stat)) = (&mut row.seen, now)
            && (seen.stat.kind != Kind::Directory || seen.stat.same_inode(&stat))
        {
            // If another inode or another content was moved along, that is an edit, and is read like any other.
            let is_same = seen.stat.same_content_hint(&stat);
            let body = if is_same { seen.body.clone() } else { None };
            *seen = self.seen_again(parent, &row.name, stat, body, seen)?;
        }
        // The next checkpoint syncs the rename, or a power outage could undo it and leave the row.
        self.lifecycle.unsynced.insert(local);
        self.set_row(local, Some(&row))?;
        // Other ignore rules may apply at the new path, also to the rows below.
        self.rules_moved(&row);
        self.review_moved(local, &row)?;
        // It may hold an edit, so the caller must not go on to replace it before it is read.
        if row.seen.as_ref().is_some_and(|seen| seen.body.is_none()) {
            self.settle(local)?;
            return Err(WaitReason::Row(local).into());
        }
        // The row has just taken in the file's present attributes. If a user has changed them, this queues that edit. A
        // row with the attributes of its base is not compared, since the caller goes on placing it.
        self.settle_touched(local, &row)?;
        Ok(())
    }

    /// Whether a row is below the directory at a name.
    fn is_below_name(&self, parent: LocalId, name: &Name, row: &Placed) -> Result<bool, Fatal> {
        let Some(there) = self.tables()?.at(parent, name)? else { return Ok(false) };
        Ok(self.rows().is_within(row.parent, there)?)
    }
}

fn with_place(mut base: Base, record: &Record) -> Base {
    base.view.place = place_in_log(record);
    base
}
