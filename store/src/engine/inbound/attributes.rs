//! Brings mode, owner, times and extended attributes of a file to what the log says.
//!
//! Attributes are set on the file in the folder, by several system calls. That has two dangers. A user's change at the
//! same moment could be overwritten, or pass for the engine's own and never be sent. And after an error or a kill the
//! attributes are *half set*: that part could pass for a user's edit, and undo newer attributes in the log.
//!
//! `FolderError::Unstable` means that a user has changed the file: the watcher looks at it, and placing waits.

use std::collections::BTreeMap;

use pickbox_fs::{Dir, FolderError, Found, Properties, with_group};
use pickbox_types::name::Name;
use pickbox_types::owner::Ids;
use pickbox_types::record::{Attributes, Record};
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;
use pickbox_types::xattr::{Xattr, Xattrs};

use crate::engine::disk::long_lists::with_long_lists;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::{Placing, WaitReason};
use crate::engine::sightings::attributes::AttributesUnknown;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};
use crate::state_file::{self, Survives};

/// Rows whose attributes may be partly set: their change time before that, and the attributes.
pub(in crate::engine) type HalfSet = BTreeMap<LocalId, (Time, Attributes)>;

/// The file in the state directory that holds [`HalfSet`].
const HALF_SET_FILE: &str = "half-set";

impl Engine {
    /// Sets the agreed attributes of a file.
    pub(super) fn set_attributes(&mut self, local: LocalId, record: &Record) -> Placing<()> {
        let Some(mut row) = self.row(local)? else { return Ok(()) };
        let Some(seen) = row.seen.clone() else { return Ok(()) };
        let dir = self.dir_step(row.parent)?;
        let wanted = self.agreed_of(record).view.attributes;
        if self.opens_too_early(local, &seen, &wanted)? {
            // More users could read the directory, which still has files that the log removed while it was private.
            return Err(WaitReason::RemovalsFirst.into());
        }
        let mut check = || {
            let now = dir.stat(&row.name)?;
            self.check_no_unseen_edit(&dir, row.parent, &row.name, &seen, &now)
        };
        if let Err(error) = check() {
            return self.examine_and_wait(error, row.parent, &row.name);
        }
        let mut properties = match &row.base {
            // For a file of the log, an account that was renamed on this host keeps its number, and so its access.
            Some(base) => self.properties_of(base.id, record)?,
            None => self.properties(&record.attributes)?,
        };
        if seen.xattrs.has_lists() {
            // `lists: None` leaves the access lists on the disk alone, which is right while the first scan has yet to
            // read them. The row has read these, so if the log has none, an empty set removes them.
            properties.lists.get_or_insert_default();
        }
        if wanted.owner.is_none() && seen.owner.is_some() {
            // A restore took the owner out of the log, so the file belongs to the daemon's user again, who owns
            // staging. If the row has no owner either, the log never set one, and the file keeps the one that it has on
            // this host.
            properties.owner =
                Some(self.disk.staging.stat_self().map_err(WaitReason::Blocked)?.ids());
        }
        // Lists that are too long for the log exist only on this host. The log's placeholder must not replace them.
        let properties = match with_long_lists(&dir, &row.name, &seen, record, &properties) {
            Ok(kept) => kept.unwrap_or(properties),
            Err(error) => return self.examine_and_wait(error, row.parent, &row.name),
        };
        // Setting takes several calls, so the journal gets the wanted attributes first. After a kill, the part that was
        // set must not come back as an edit: by then the log may have newer attributes, which it would undo.
        let mut intent = row.clone();
        if let Some(base) = &mut intent.base {
            base.view.attributes = wanted.clone();
        }
        self.note_intent(local, &intent)?;
        let seen = match self.apply_and_check(&dir, &row.name, seen, &wanted, &properties) {
            Ok(seen) => seen,
            Err(error) => return self.attributes_interrupted(local, &wanted, error),
        };
        self.inbound.half_set.remove(&local);
        if !seen.is_whole() {
            log::debug!("event=attributes_differ name=\"{}\"", row.name);
        }
        row.seen = Some(seen);
        if let Some(base) = &mut row.base {
            // Also if the file system could not keep all of them: the row notes what is missing, so that this is not
            // tried for ever, and not proposed as an edit.
            base.view.attributes = wanted.clone();
            base.version = record.version.clone();
        }
        self.set_row(local, Some(&row))?;
        if row.seen.as_ref().is_some_and(|seen| seen.xattrs.has_long_lists()) {
            // For lists that are too long, the log has a placeholder that makes the file private on other hosts. If the
            // attributes that were just placed lack it, the row differs from its base, and it is sent again.
            self.settle_touched(local, &row)?;
        }
        Ok(())
    }

    /// Sets the attributes of a file, and returns what it has then. Fails if a user changes the file meanwhile, so that
    /// the change is sent as an edit.
    fn apply_and_check(
        &mut self,
        dir: &Dir,
        name: &Name,
        seen: Seen,
        wanted: &Attributes,
        properties: &Properties,
    ) -> Result<Seen, FolderError> {
        let first = self.apply_attributes(dir, name, seen.clone(), wanted, properties)?;
        // `is_whole` says that the disk shows the wanted mode, time and extended attributes. It leaves the owner out,
        // so a file that still has its former owner would get no second attempt without the other test.
        if first.is_whole() && properties.owner.is_none_or(|ids| ids == first.stat.ids()) {
            return Ok(first);
        }
        // Either the file system cannot keep something, or a user has just changed it. Only the first happens twice.
        let again = Seen { stat: first.stat, ..seen };
        let second = self.apply_attributes(dir, name, again, wanted, properties)?;
        let mtime = second.stat.mtime;
        // The first attempt's time may come again, if the file system rounds times. The wanted one may come only now,
        // if the first attempt saw a write; that is put back below. Any other time is from a new write. A directory is
        // exempt, here and below: its time moves with its entries, so a busy one would never get its attributes.
        if second.stat.kind != Kind::Directory && ![first.stat.mtime, wanted.mtime].contains(&mtime)
        {
            // In the row, the time of a user's write would stand for the log's time, and would never be sent.
            return Err(FolderError::Unstable(dir.path().join(name)));
        }
        // With an access list, the group bits are the list's mask, so the mode alone cannot restore what a user set. A
        // difference in the mode is then not put back, and the log's rights stay.
        let mode = if wanted.xattrs.has_lists() { second.stat.mode } else { first.stat.mode };
        // The time may be all that shows a write.
        let is_written = second.stat.kind != Kind::Directory && mtime != first.stat.mtime;
        if second.stat.mode == mode && !is_written {
            // The owner may still differ, if the daemon may not change it. The row has the log's owner all the same, or
            // this host's would be sent as an edit.
            return Ok(second);
        }
        // The two attempts differ, so the first saw a user's change, which the second has overwritten. It is put back.
        let users = Properties { mode, mtime: first.stat.mtime, owner: None, lists: None };
        dir.set_properties(name, &second.stat, users)?;
        Err(FolderError::Unstable(dir.path().join(name)))
    }

    /// Makes one attempt to set the attributes of a file that was last `seen` so, and returns what it has then.
    fn apply_attributes(
        &mut self,
        dir: &Dir,
        name: &Name,
        seen: Seen,
        wanted: &Attributes,
        properties: &Properties,
    ) -> Result<Seen, FolderError> {
        let xattrs = change_xattrs(dir, name, &seen, &wanted.xattrs)?;
        // RACE: a write between the look and this call loses its modification time, which would show it. Its own event
        // makes the watcher read the content.
        let stat = dir.set_properties(name, &seen.stat, properties.clone())?;
        if has_other_owner(stat.ids(), seen.stat.ids(), properties.owner) {
            // In the row, these numbers would stand for the log's owner, and the change would never be sent.
            return Err(FolderError::Unstable(dir.path().join(name)));
        }
        // A user has written to it. The row must not pair the new size with the old content. The size of a directory
        // changes with its entries, and is no edit.
        if stat.kind == Kind::File && stat.size != seen.stat.size {
            return Err(FolderError::Unstable(dir.path().join(name)));
        }
        // `held` is `wanted` as it should read back on this host, whose access lists have only the accounts that it can
        // look up. Long lists were left as they are. Other lists are read back, because the file system may not have
        // kept them.
        let held = self.as_held(&wanted.xattrs);
        let xattrs = if seen.xattrs.has_long_lists() {
            xattrs.with_lists(&seen.xattrs.lists()).0
        } else if wanted.xattrs.has_lists() {
            match dir.user_attributes(name, &stat) {
                Ok((mut found, _)) => {
                    // The new mode may forbid reading the user attributes, so those from before it count.
                    found.kept.xattrs = xattrs;
                    held.also_in(&self.with_lists(found).kept.xattrs)
                }
                // The event of this change has them read again.
                Err(_) => held.clone(),
            }
        } else {
            xattrs
        };
        let seen = Seen { stat, owner: wanted.owner.clone(), xattrs, ..seen };
        // The row notes what the disk did not store, so that the lack is not sent as a user's edit.
        Ok(seen.placed_with(wanted, &held))
    }

    /// Handles an error that may have left the attributes of a file partly set: the part that was set goes into the
    /// base of its row, and the file waits.
    fn attributes_interrupted(
        &mut self,
        local: LocalId,
        wanted: &Attributes,
        error: FolderError,
    ) -> Placing<()> {
        let Some(row) = self.row(local)? else { return Ok(()) };
        if let Some(row) = self.with_attributes_set(local, &row, wanted) {
            self.set_row(local, Some(&row))?;
            self.settle(local)?;
        }
        self.examine_and_wait(error, row.parent, &row.name)
    }

    /// Reads which rows the last run left with partly set attributes.
    pub(in crate::engine) fn load_half_set(&mut self) -> Result<(), Fatal> {
        let stored = state_file::load(&self.disk.state.dir()?, HALF_SET_FILE)?;
        self.inbound.half_set = stored.unwrap_or_default();
        Ok(())
    }

    /// Drops the notes about half-set rows that the last run has looked at since, which their other change time shows.
    /// A later difference in such a row is a user's.
    pub(in crate::engine) fn drop_outdated_half_set(&mut self) -> Result<(), Fatal> {
        for (id, (ctime, wanted)) in std::mem::take(&mut self.inbound.half_set) {
            if self.seen_stat(id)?.is_some_and(|stat| stat.ctime == ctime) {
                self.inbound.half_set.insert(id, (ctime, wanted));
            }
        }
        Ok(())
    }

    /// Stores the notes about half-set rows, so that they outlast a kill. They are not synced, so a power outage may
    /// lose them. This is needed only if a row's file cannot be read; otherwise the row takes in the part that was set.
    fn save_half_set(&self) {
        let save =
            |dir| state_file::save(&dir, HALF_SET_FILE, &self.inbound.half_set, Survives::Kill);
        if let Err(error) = self.disk.state.dir().map_err(Into::into).and_then(save) {
            log::warn!("event=half_set_not_saved error=\"{error}\"");
        }
    }

    /// Takes into the base of a row what its file shows of the attributes that an interrupted attempt was setting, so
    /// that the comparison which follows does not find an edit in them.
    pub(in crate::engine) fn adopt_half_set(
        &mut self,
        local: LocalId,
        row: &mut Placed,
    ) -> Result<(), Fatal> {
        let (Some((ctime, wanted)), Some(seen), Some(base)) =
            (self.inbound.half_set.get(&local), &row.seen, &mut row.base)
        else {
            return Ok(());
        };
        let common = partly_set(&base.view.attributes, wanted, &seen.attributes());
        // The row has seen the file after the attempt, so the note has served.
        if seen.stat.ctime != *ctime {
            self.inbound.half_set.remove(&local);
        }
        if common == base.view.attributes {
            return Ok(());
        }
        base.view.attributes = common;
        self.set_row(local, Some(row))
    }

    /// The row of a file after an interrupted attempt to set `wanted`: the attributes that the disk shows of them are
    /// common to disk and log. `None` if there are none, or if the next look has to tell.
    pub(in crate::engine) fn with_attributes_set(
        &mut self,
        local: LocalId,
        row: &Placed,
        wanted: &Attributes,
    ) -> Option<Placed> {
        let before = row.seen.as_ref()?;
        let mut base = row.base.clone()?;
        self.inbound.half_set.insert(local, (before.stat.ctime, wanted.clone()));
        let read = match self.look_for(row) {
            Found::Present(stat) => {
                let read = self.read_attributes(row.parent, &row.name, &stat, Some(before));
                read.ok().map(|read| (stat, read))
            }
            Found::Absent | Found::Unknown(_) => None,
        };
        let Some((stat, read)) = read else {
            // The file cannot be read now, and the next look may come only in the next run.
            self.save_half_set();
            return None;
        };
        // A user may have written to a file meanwhile.
        let body = if stat.kind == Kind::File { None } else { before.body.clone() };
        let seen = self.seen(stat, body, Some(before)).with(Some(read.attached));
        let common = partly_set(&base.view.attributes, wanted, &seen.attributes());
        // The note stays until `adopt_half_set` finds that the row has seen the file again.
        if common == base.view.attributes {
            return None;
        }
        self.inbound.half_set.remove(&local);
        base.view.attributes = common;
        Some(Placed { seen: Some(seen), base: Some(base), ..row.clone() })
    }

    /// Fails if a file that is about to be replaced has an unreported change of its mode, owner, ACL or extended
    /// attributes. That change goes first, or it would go to the history with the file. A file with new content needs
    /// no check: it becomes a conflict copy with its own attributes.
    pub(super) fn check_before_replacing(
        &mut self,
        dir: &Dir,
        parent: LocalId,
        name: &Name,
        seen: &Seen,
    ) -> Result<(), FolderError> {
        let now = dir.stat(name)?;
        if !now.same_content_hint(&seen.stat) {
            return Ok(());
        }
        if (now.mode, now.ids()) != (seen.stat.mode, seen.stat.ids()) {
            return Err(FolderError::Unstable(dir.path().join(name)));
        }
        self.check_no_unseen_edit(dir, parent, name, seen, &now)
    }

    /// Fails if a user changed attributes that the watcher has not reported yet. That edit goes first: setting the
    /// agreed attributes would overwrite it, or hide it behind a new change time. This compares only extended
    /// attributes and access lists. Mode and owner are compared by `check_before_replacing`, or by `set_properties`
    /// before it sets them.
    fn check_no_unseen_edit(
        &mut self,
        dir: &Dir,
        parent: LocalId,
        name: &Name,
        seen: &Seen,
        now: &Stat,
    ) -> Result<(), FolderError> {
        // Any change of attributes moves the change time.
        if now.ctime == seen.stat.ctime {
            return Ok(());
        }
        let path = dir.path().join(name);
        match self.read_attributes(parent, name, now, Some(seen)) {
            Ok(read) if read.attached.xattrs == seen.xattrs => Ok(()),
            Ok(_) | Err(AttributesUnknown::Changed) => Err(FolderError::Unstable(path)),
            Err(AttributesUnknown::Failed(errno)) => Err(FolderError::from_errno(path, errno)),
        }
    }
}

/// Whether a user has changed the owner of a file since the engine tried to set it: the user or the group is neither
/// the former nor the wanted one.
fn has_other_owner(now: Ids, before: Ids, wanted: Option<Ids>) -> bool {
    let wanted = wanted.unwrap_or(before);
    ![before.uid, wanted.uid].contains(&now.uid) || ![before.gid, wanted.gid].contains(&now.gid)
}

/// Sets the user attributes of a file as far as this file system keeps them, and returns those that it keeps. This
/// comes before the mode, which may forbid it.
fn change_xattrs(
    dir: &Dir,
    name: &Name,
    seen: &Seen,
    wanted: &Xattrs,
) -> Result<Xattrs, FolderError> {
    if seen.xattrs == *wanted {
        return Ok(wanted.clone());
    }
    dir.change_user_attributes(name, &seen.stat, &seen.xattrs, wanted)?;
    // The event of this change has them read again.
    let Ok((found, _)) = dir.user_attributes(name, &seen.stat) else { return Ok(wanted.clone()) };
    // If they may not be read, only those that were there before are known to be there.
    Ok(wanted.also_in(if found.is_denied { &seen.xattrs } else { &found.kept.xattrs }))
}

/// The attributes that disk and log have in common after an interrupted attempt: `before`, with each of those in
/// `wanted` that the disk shows. Any other difference on the disk stays an edit.
fn partly_set(before: &Attributes, wanted: &Attributes, shown: &Attributes) -> Attributes {
    let mut names: Vec<_> =
        before.xattrs.iter().chain(wanted.xattrs.iter()).map(Xattr::name).collect();
    names.sort_unstable();
    names.dedup();
    let mut xattrs = Xattrs::default();
    for name in names {
        let is_set = shown.xattrs.get(name) == wanted.xattrs.get(name);
        if let Some(value) = if is_set { wanted } else { before }.xattrs.get(name) {
            // One that does not fit counts as an edit.
            let _ = xattrs.push(name.to_vec(), value.to_vec());
        }
    }
    // While an access list is removed, the group briefly has no rights. That mode is the engine's too. For a file that
    // had no list, it is a user's `chmod`, which has to be sent.
    let is_mode_set = shown.mode == wanted.mode
        || (before.xattrs.has_lists() && shown.mode == with_group(wanted.mode, 0));
    Attributes {
        mode: if is_mode_set { shown.mode } else { before.mode },
        mtime: if shown.mtime == wanted.mtime { wanted.mtime } else { before.mtime },
        owner: if shown.owner == wanted.owner { &wanted.owner } else { &before.owner }.clone(),
        xattrs,
    }
}
