//! Moves a new version from staging into the folder: to a free name, or in exchange for the old version.
//!
//! Staging is a directory beside the folder, so programs never see half a file. No step overwrites: a user may create
//! or edit a file at any moment. A free name is taken with `RENAME_NOREPLACE`, and a replaced file is examined after it
//! has come out.
//!
//! Before each rename, the future row is written to the journal as an *intent*. Without it, a start after a kill would
//! take the new file for a user's edit. A step that gives up *unstages* its file, so that none is left behind.

use pickbox_fs::{Dir, FolderError, Found, Properties};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;
use pickbox_types::reconcile::{Agreed, Base, View};
use pickbox_types::record::{FileId, Record};
use pickbox_types::stat::{Kind, Stat};

use crate::contents::ContentCommand;
use crate::engine::databases::placing::DetachedDatabase;
use crate::engine::disk::long_lists::with_long_lists;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::database_writes::WriteTarget;
use crate::engine::inbound::staged::Staged;
use crate::engine::inbound::wait_reason::{Placing, WaitReason};
use crate::engine::outbound::transfers::large_content;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};
use crate::sqlite::held::HeldDatabase;
use crate::sqlite::placing::{Cleared, DatabaseWait};

impl Engine {
    /// Places a file that has no row on this disk.
    pub(in crate::engine) fn place_new(&mut self, id: FileId, record: &Record) -> Placing<()> {
        let parent = self.directory(record.parent)?;
        // A user here may be between the two renames of `mv site old; mv new site`.
        self.await_swap(parent, record)?;
        let dir = self.dir_step(parent)?;
        // An SQLite connection may have made an empty file at this name. That file must be filled and not replaced: the
        // connection keeps its inode, and would damage a database that took the name.
        if self.fill_empty_file(parent, &dir, id, record)? {
            return Ok(());
        }
        // `free_name` below moves or removes only a file with a base. `lacks_bytes` says that the new content has yet
        // to be fetched.
        if self.row_at(parent, &record.name)?.is_some_and(|(_, row)| row.base.is_some())
            && self.lacks_bytes(id)?
        {
            // The file that has the name keeps it until the content is here, or the name would be empty for the whole
            // transfer. Staging starts the fetch, and fails with the reason to wait. It succeeds if the bytes have just
            // come. `expose_new` then stages the file again.
            let staged = self.stage_new(id, record)?;
            self.unstage(&staged);
        }
        // A directory that is at the name already becomes the log's, with all its entries.
        if let Some(joined) = self.free_name(parent, &record.name, Some((id, record)))? {
            return self.join_directory(joined, id, record);
        }
        let local = self.rows.new_id();
        self.expose_new(local, parent, &dir, id, record)
    }

    /// Moves a new file from staging to a free name, for this row.
    pub(in crate::engine) fn expose_new(
        &mut self,
        local: LocalId,
        parent: LocalId,
        dir: &Dir,
        id: FileId,
        record: &Record,
    ) -> Placing<()> {
        let properties = self.properties_of(id, record)?;
        let is_labelled = self.disk.folder.is_labelled();
        let mut staged = self.stage_new(id, record)?;
        // A rename does not give a file the group and security label that it would get if it were created there.
        match self.disk.staging.inherit_from_directory(&staged.name, &properties, dir, is_labelled)
        {
            Ok(None) => {}
            Ok(Some(ids)) => staged.stat.gid = ids.gid,
            Err(error) => return self.not_exposed(&staged, error, parent, &record.name),
        }
        let row = self.new_row(parent, id, record, &staged);
        self.note_intent(local, &row).inspect_err(|_| self.unstage(&staged))?;
        // SQLite would apply the leftover journal of a former database to the new one.
        self.clear_name_for(dir, id, record);
        match self.disk.staging.rename_no_replace(&staged.name, dir, &record.name) {
            Ok(()) => {
                let made = self.exposed_now(&staged, id, record);
                self.placed_at(local, row, dir, made)
            }
            Err(error) => self.not_exposed(&staged, error, parent, &record.name),
        }
    }

    /// Makes a directory again whose deletion awaits approval, because another node edited or made something below it.
    /// That wins over its deletion, whatever is decided about the other held deletions.
    pub(super) fn revive(&mut self, local: LocalId, id: FileId) -> Placing<()> {
        let Some(record) = self.index.record(id)? else { return Err(WaitReason::Retry.into()) };
        let Some(parent) = self.row_of(record.parent)? else {
            return Err(WaitReason::Retry.into());
        };
        let dir = self.dir_step(parent)?;
        // The directory's own row may still have the name. Freeing it from that one would wait for the hold.
        if self.row_at(parent, &record.name)?.is_some_and(|(other, _)| other != local) {
            self.free_name(parent, &record.name, None)?;
        }
        // If this fails, the directory stays in its hold, so that a decision about that includes it.
        self.expose_new(local, parent, &dir, id, &record)?;
        self.pending.forget_deletion(local);
        Ok(())
    }

    /// Writes the row of a file that was just moved into the folder. `made` is the metadata that the engine gave it.
    pub(super) fn placed_at(
        &mut self,
        local: LocalId,
        mut row: Placed,
        dir: &Dir,
        made: Stat,
    ) -> Placing<()> {
        // The rename changed its ctime. If another inode is there by now, the watcher will report it.
        if let (Some(seen), Found::Present(stat)) = (&mut row.seen, dir.look(&row.name))
            // If a user has written to it already, the row keeps the staged metadata. With the new one, the edit would
            // pass for the placed version and never be sent.
            && stat.same_content_hint(&made)
        {
            // Attributes that the file system could not store are noted as such, so that they are not sent as an edit.
            // Any difference between `made` and `stat` is a user's.
            let mut as_made = Seen { stat: made, ..seen.clone() };
            if let Some(base) = &row.base {
                let wanted = &base.view.attributes;
                as_made = as_made.placed_with(wanted, &self.as_held(&wanted.xattrs));
            }
            *seen = self.seen(stat, as_made.body.clone(), Some(&as_made));
            // The first scan of a run reads all recently changed files again (*racy* ones). If that scan is still to
            // come here, it can skip this file, whose content is known.
            self.lifecycle.racy.was_placed(local, &stat);
        }
        // The next checkpoint syncs it.
        self.lifecycle.unsynced.insert(local);
        self.inbound.placed_count += 1;
        self.set_row(local, Some(&row))?;
        // If it is a directory, other ignore rules may apply below it now.
        self.rules_moved(&row);
        self.settle_touched(local, &row)?;
        Ok(())
    }

    /// Compares a file whose attributes a user changed while it was being placed: that is an edit.
    pub(super) fn settle_touched(&mut self, local: LocalId, row: &Placed) -> Result<(), Fatal> {
        match (&row.seen, &row.base) {
            (Some(seen), Some(base)) if seen.attributes() != base.view.attributes => {
                self.settle(local)
            }
            _ => Ok(()),
        }
    }

    /// Exchanges the file of a row for a new version.
    pub(super) fn exchange(&mut self, local: LocalId, id: FileId, record: &Record) -> Placing<()> {
        // These two tests are only defensive: the caller has just compared the row's file with its base.
        let Some(row) = self.row(local)? else { return Ok(()) };
        let (Some(old_seen), Some(old_base)) = (row.seen.clone(), row.base.clone()) else {
            return Ok(());
        };
        let dir = self.dir_step(row.parent)?;
        // A standby may write only the changed blocks into the file. Then this returns early, with a reason to wait.
        self.patch_in_place(local, &row, id, record, &dir)?;
        let mut properties = self.properties_of(id, record)?;
        let mut staged = self
            .stage_any(id, record)
            .inspect_err(|why| self.offer_as_basis(why, &old_base, record))?;
        if old_seen.owner.is_some() {
            // The row has an owner. If the log has none, a restore has removed it there, or it is a local one that was
            // set aside or found when the node joined. The new version must not inherit it: it belongs to the daemon's
            // user, as on the other nodes. If neither row nor log has an owner, the log never set one, and the file
            // keeps the one that it has on this host.
            properties.owner.get_or_insert(staged.stat.ids());
        }
        let ready = self
            .inherit_rights(&mut staged, &dir, &row.name, &old_seen, &properties)
            .and_then(|()| {
                self.keep_long_lists(&mut staged, &dir, &row.name, &old_seen, record, &properties)
            })
            // An unreported `chmod` or `chown` would go to the history with the old file and never be sent, since the
            // look after the exchange finds only new content.
            .and_then(|()| self.check_before_replacing(&dir, row.parent, &row.name, &old_seen));
        if let Err(error) = ready {
            return self.not_exposed(&staged, error, row.parent, &row.name);
        }
        let new = Placed {
            parent: row.parent,
            name: row.name.clone(),
            ..self.new_row(row.parent, id, record, &staged)
        };
        // An exchange would take the directory out of the folder with any entries that a user has just made in it.
        if old_seen.stat.kind == Kind::Directory {
            self.note_intent(local, &new).inspect_err(|_| self.unstage(&staged))?;
            return self.put_for_directory(local, new, &dir, &staged, id, record);
        }
        let cleared = self.clear_for_version(local, &row, id, record, &staged.name);
        let held = match cleared.inspect_err(|_| self.unstage(&staged))? {
            // An open SQLite database must keep its inode: its connections would damage a file that took its name.
            Some(Cleared::Locked(locked)) => {
                let target = WriteTarget { id, record: record.clone(), staged, row };
                return self.write_in_place(*locked, target);
            }
            // This database can be exchanged. It is held meanwhile, so that a program that opens it is noticed.
            Some(Cleared::Alone(held)) => Some(held),
            // `None` is an ordinary file. `Checkpointed` cannot occur here: `clear_for_version` turns it into a wait.
            Some(Cleared::Checkpointed(_)) | None => None,
        };
        self.note_intent(local, &new).inspect_err(|_| self.unstage(&staged))?;
        // This tells corruption from an edit later. It has to be asked now, because the exchange changes the ctime.
        let written = self.was_written(local, &row, &dir);
        // A running git command would rename its own version over the new one, without having seen it.
        if let Some(reason) = self.await_git(&dir, row.parent, &row.name, &old_seen.stat)? {
            self.unstage(&staged);
            return Err(reason.into());
        }
        let database = self.swap(&dir, &row, held, &staged)?;
        // The old file has the staged name now. If it is not as last seen, a user has edited it: its content is
        // unknown.
        let out = self.disk.staging.look(&staged.name);
        let place = new.base.as_ref().map(|base| base.view.place.clone());
        let displaced = staged.name.clone();
        // A failed look counts as an edit too. Taken for the old version, an edit would end in the history and never be
        // sent.
        let expected = out.is_surely(|out| old_seen.stat.same_content_hint(out));
        let made = self.exposed_now(&staged, id, record);
        self.placed_at(local, new, &dir, made)?;
        let body = if expected { old_seen.body.clone() } else { None };
        let out = if let Found::Present(out) = out { out } else { old_seen.stat };
        let out = self.seen(out, body, Some(&old_seen));
        // Such an edit is based on the old version, and belongs where the file is now.
        let base = Base {
            view: View { place: place.unwrap_or(old_base.view.place), ..old_base.view },
            ..old_base
        };
        // True for a database with a write-ahead log that cannot go to the history like any other file: it went to
        // quarantine with that log, or was deleted.
        if !self.retire_database(local, database, &displaced, &out, Some(&base))? {
            self.retire(&displaced, &out, Some(base), written)?;
        }
        Ok(())
    }

    /// Tells the content worker which large version is here, if the next one has to be fetched: the chunks that both
    /// share need not travel.
    fn offer_as_basis(&mut self, why: &WaitReason, old: &Base, record: &Record) {
        if let (WaitReason::Content(_), Some(basis)) = (why, large_content(&old.view.body))
            // This only saves work. A version that is named by a tree comes as a patch, so the worker would read the
            // whole old file to list chunks that a patch does not use.
            && !large_content(&record.body).is_some_and(ContentId::is_tree)
        {
            // Before the fetch, which may be among the messages already.
            self.out.push_front(Outgoing::Content(ContentCommand::Basis(basis)));
        }
    }

    /// Does the exchange itself. If the file is a database, its side files leave with it.
    fn swap(
        &mut self,
        dir: &Dir,
        row: &Placed,
        held: Option<HeldDatabase>,
        staged: &Staged,
    ) -> Placing<Option<DetachedDatabase>> {
        let database = self.detach_database(row, held).inspect_err(|_| self.unstage(staged))?;
        // RACE: a change of permissions or attributes alone, between their check and the exchange, stays with the old
        // version.
        let swapped = match &database {
            Some(database) => database.held.exchange(dir, (&self.disk.staging, &staged.name)),
            None => self.disk.staging.exchange(&staged.name, dir, &row.name).map(|()| true),
        };
        if swapped == Ok(true) {
            return Ok(database);
        }
        self.reattach_database(database);
        match swapped {
            // A program opened the database at that moment, so the exchange was taken back.
            Ok(_) => self.unstage(staged),
            Err(error) => self.not_exposed(staged, error, row.parent, &row.name)?,
        }
        Err(WaitReason::DatabaseInUse(DatabaseWait::Moment, None).into())
    }

    /// Gives a staged file the owner, access lists and attributes of the file at `name` that it replaces, as far as the
    /// log does not know them. They exist only on this host, and each new version would otherwise erase them.
    fn inherit_rights(
        &self,
        staged: &mut Staged,
        dir: &Dir,
        name: &Name,
        old: &Seen,
        wanted: &Properties,
    ) -> Result<(), FolderError> {
        let inherited =
            self.disk.staging.inherit(&staged.name, wanted, dir, name, &old.stat, &old.xattrs)?;
        if let Some(ids) = inherited.owner {
            // `ids` is the owner that the staged file has now. If it is not the last seen one, a user has changed that
            // unreported, and the change must be sent. But if it is still the staged one, the daemon was not allowed to
            // set another. Sending that would give the file to the daemon's user on all hosts.
            staged.has_users_owner = ids != old.stat.ids() && ids != staged.stat.ids();
            staged.stat.uid = ids.uid;
            staged.stat.gid = ids.gid;
        }
        staged.stat.mode = inherited.mode.unwrap_or(staged.stat.mode);
        staged.has_users_attributes = inherited.has_users_attributes;
        Ok(())
    }

    /// Gives a staged file the access lists of the file that it replaces, if they are too long for the log.
    fn keep_long_lists(
        &self,
        staged: &mut Staged,
        dir: &Dir,
        name: &Name,
        old: &Seen,
        record: &Record,
        wanted: &Properties,
    ) -> Result<(), FolderError> {
        if let Some(kept) = with_long_lists(dir, name, old, record, wanted)? {
            staged.stat = self.disk.staging.set_properties_ours(&staged.name, kept)?;
            // The row has to get these lists from the disk, also if the log's version has no attributes at all.
            staged.has_users_attributes = true;
        }
        Ok(())
    }

    /// Puts something else in the place of a directory. The directory is removed first, because only rmdir(2) knows
    /// whether it is empty. An exchange might have to be undone, and a program could write to the new file meanwhile.
    pub(super) fn put_for_directory(
        &mut self,
        local: LocalId,
        new: Placed,
        dir: &Dir,
        staged: &Staged,
        id: FileId,
        record: &Record,
    ) -> Placing<()> {
        let name = &new.name;
        let removed = self.remove_directory(local, dir, name)?;
        if removed.is_ok() {
            // It was empty, even if the watcher has not reported all deletions in it.
            self.children_vanish(local)?;
        }
        let put =
            removed.and_then(|()| self.disk.staging.rename_no_replace(&staged.name, dir, name));
        if let Err(error) = put {
            return self.not_exposed(staged, error, new.parent, name);
        }
        let made = self.exposed_now(staged, id, record);
        self.placed_at(local, new, dir, made)
    }

    /// Cleans up after a file that could not be moved into the folder.
    pub(super) fn not_exposed(
        &mut self,
        staged: &Staged,
        error: FolderError,
        parent: LocalId,
        name: &Name,
    ) -> Placing<()> {
        self.unstage(staged);
        self.examine_and_wait(error, parent, name)
    }

    /// The row that a staged file gets in the folder. Its base is the log's version. Whatever it has inherited from a
    /// user appears only in `seen`, and so is sent as an edit.
    pub(super) fn new_row(
        &mut self,
        parent: LocalId,
        id: FileId,
        record: &Record,
        staged: &Staged,
    ) -> Placed {
        let Agreed { view, version } = self.agreed_of(record);
        let stat = staged.stat;
        let owner = if staged.has_users_owner {
            self.seen(stat, None, None).owner
        } else {
            view.attributes.owner.clone()
        };
        let xattrs = self.staged_xattrs(staged, &record.attributes.xattrs);
        let seen = Seen { stat, body: Some(record.body.clone()), owner, xattrs, unsupported: None };
        Placed {
            parent,
            name: record.name.clone(),
            seen: Some(seen.placed_with(&view.attributes, &self.as_held(&view.attributes.xattrs))),
            base: Some(Base { id, view, version }),
            hold: None,
        }
    }
}
