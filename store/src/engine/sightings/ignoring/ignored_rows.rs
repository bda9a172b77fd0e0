//! What the rules mean for single files, and what follows for their rows and for placing them.
//!
//! An ignored file is neither proposed nor placed, and may be the only copy of what it holds. A file of this disk is
//! *ignored* by its path here, and a record is *hidden* if its path in the log is ignored. The two differ only while a
//! rename is under way. A *kept* directory is one that the log has deleted, and that stays on this disk for its ignored
//! files. A *pin* keeps a name ignored on this host after it has lost its rule.
//!
//! The cluster's *level* says which features all of its nodes have. Until it is raised, a node must act like the older
//! versions, or hosts would treat the same change differently. `untracks` holds from the level at which ignored files
//! leave the log's tree. A *dormant* row is that of an ignored file, and stays as it is so that its base can tell which
//! side has changed when the rule goes.

use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::observation;
use pickbox_types::reconcile::{Decision, Part, reconcile};
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::stat::Kind;

use crate::engine::fatal::Fatal;
use crate::engine::inbound::wait_reason::{Placing, WaitReason, or_waits};
use crate::engine::row_view::Actual;
use crate::engine::sightings::ignoring::ignore_state::{IgnoreState, is_directory};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// What the rules mean for a row.
    pub(super) fn ignore_state(&mut self, id: LocalId, row: &Placed) -> Result<IgnoreState, Fatal> {
        // Both tests only save work. No rule or pin matches the top of the folder, not even `*`.
        if self.sightings.ignoring.is_empty() || id == LocalId::ROOT {
            return Ok(IgnoreState::Replicated);
        }
        let Some(path) = self.path_of_row(id)? else { return Ok(IgnoreState::Replicated) };
        let Some(rule) = self.ignored_here(&path, is_directory(row))? else {
            return Ok(IgnoreState::Replicated);
        };
        let Some(base) = &row.base else { return Ok(IgnoreState::Untracked) };
        let Some(record) = self.index.record(base.id)? else {
            // Rules that are still being fetched may turn out not to ignore it, and then the log has deleted it.
            // Without its row, the file would be sent again as a new one.
            return Ok(if rule.is_known() { IgnoreState::Untracked } else { IgnoreState::Dormant });
        };
        if self.is_hidden(base.id, &record)? {
            return Ok(IgnoreState::Dormant);
        }
        // It is ignored here and not in the log, so one side has renamed it. If that was the log, the file has to
        // follow. Only a file that is on this disk at another place than its base was moved by a user. Taking the log's
        // rename for that would delete the file on all other hosts.
        let moved = row.seen.is_some() && self.place_of(row)? != base.view.place;
        Ok(if moved { IgnoreState::MovedAway } else { IgnoreState::Replicated })
    }

    /// Whether the path of a row on this disk is ignored.
    pub(in crate::engine) fn is_ignored_row(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<bool, Fatal> {
        if self.sightings.ignoring.is_empty() {
            return Ok(false);
        }
        let Some(path) = self.path_of_row(id)? else { return Ok(false) };
        Ok(self.ignored_here(&path, is_directory(row))?.is_some())
    }

    /// Whether a file of the log has a row that is dormant: it is ignored, and stays as it is.
    pub(in crate::engine) fn is_asleep(&mut self, id: FileId) -> Result<bool, Fatal> {
        let Some(local) = self.row_of(id)? else { return Ok(false) };
        let Some(row) = self.row(local)? else { return Ok(false) };
        Ok(self.ignore_state(local, &row)? == IgnoreState::Dormant)
    }

    /// Whether the path of a file in the log is ignored.
    pub(in crate::engine) fn is_hidden(
        &mut self,
        id: FileId,
        record: &Record,
    ) -> Result<bool, Fatal> {
        if self.sightings.ignoring.is_empty() {
            return Ok(false);
        }
        let Some(path) = self.index.path_of(id)? else { return Ok(false) };
        Ok(self.ignored_in_log(&path, record.body == Body::Directory)?.is_some())
    }

    /// Settles a row that is ignored; false if it is replicated and has to be compared.
    pub(in crate::engine) fn settle_ignored(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<bool, Fatal> {
        match self.ignore_state(id, row)? {
            IgnoreState::Replicated => return Ok(false),
            // It has left the log's tree. Its rows go without a deletion, and the files stay.
            IgnoreState::Untracked if row.base.is_some() => self.drop_rows_from(id)?,
            // The log never had it, but may have files that were moved into it. For the other hosts, those are deleted.
            IgnoreState::Untracked => {
                self.children_vanish(id)?;
                self.set_row(id, None)?;
            }
            IgnoreState::MovedAway => self.vanished(id)?,
            IgnoreState::Dormant => {
                // Nothing of it is sent or repaired any more, so all work for it ends.
                self.pending.withdraw(id);
                self.pending.end_missing(id);
                self.outbound.data.remove(id);
                self.cancel_offer(id);
                if let Some(base) = &row.base {
                    // *Suspects* are files that a power outage may have damaged. An ignored one is never read and
                    // judged, and while any is left, no row counts as settled.
                    self.lifecycle.suspects.remove(&base.id);
                    // If both the disk and the log have lost the file, the row has nothing left to remember.
                    let is_over = row.seen.is_none() && self.index.record(base.id)?.is_none();
                    if is_over {
                        self.set_row(id, None)?;
                    } else if row.seen.is_none() {
                        // If the rule goes, this is a deletion to send, and no walk would find it.
                        self.sightings.ignoring.dormant_gone.insert(id);
                    }
                }
            }
        }
        Ok(true)
    }

    /// Whether a sighting is at an ignored path.
    pub(in crate::engine) fn is_to_be_ignored(
        &mut self,
        path: &RelPath,
        seen: &observation::Seen,
    ) -> Result<bool, Fatal> {
        if !matches!(seen, observation::Seen::Gone | observation::Seen::ParentGone) {
            let is_dir = matches!(seen, observation::Seen::Directory(_));
            return Ok(self.ignored_here(path, is_dir)?.is_some());
        }
        // The rest is about a name that is gone. Its kind is not known any more, so it is taken for a file. The work
        // files of package managers are ignored without any ignore file. This test only skips the steps for a deletion:
        // a work file has no row, so none would be sent anyway.
        if self.is_work_file(path, false)? {
            return Ok(true);
        }
        if self.sightings.ignoring.is_empty() {
            return Ok(false);
        }
        // It may have had a pin, which ends with its file.
        self.check_pins_soon();
        // Only its row says whether it was a directory.
        let Some(id) = self.resolve_local(path)? else { return Ok(false) };
        let Some(row) = self.row(id)? else { return Ok(false) };
        self.is_ignored_row(id, &row)
    }

    /// Takes in a sighting at an ignored path: a replicated file that was there before is gone.
    pub(in crate::engine) fn saw_ignored(&mut self, path: &RelPath) -> Result<(), Fatal> {
        let Some((directory, name)) = path.split() else { return Ok(()) };
        let Some(parent) = self.resolve_local(&directory)? else { return Ok(()) };
        // `status` may list problems at or below this path. The watcher does not look there again, so they end here.
        self.review_left_out(parent, &name, path)?;
        // The sighting may be of the removal of the last ignored file in a kept directory.
        self.try_kept(parent)?;
        let Some((id, row)) = self.row_at(parent, &name)? else { return Ok(()) };
        if !self.is_ignored_row(id, &row)? {
            // An ignored entry of another kind has replaced it, such as a directory `build/` a file `build`.
            return self.vanished(id);
        }
        if self.ignore_state(id, &row)? != IgnoreState::Replicated {
            return self.settle(id);
        }
        // No look will tell more about it. The log has it at a path that is not ignored, where it is placed. If a look
        // was pending, the placing may have waited for it, so it is queued again.
        if let Some(base) = row.base
            && self.pending.end_look(id)
        {
            self.inbound.unplaced.insert(base.id);
        }
        Ok(())
    }

    /// Tries again to remove a directory that was kept for the ignored files in it.
    pub(in crate::engine) fn try_kept(&mut self, id: LocalId) -> Result<(), Fatal> {
        if self.sightings.ignoring.kept.remove(&id)
            && let Some(base) = self.row(id)?.and_then(|row| row.base)
        {
            self.inbound.unplaced.insert(base.id);
        }
        Ok(())
    }

    /// Whether a directory holds only ignored files, so that it is kept on this disk when the log has deleted it. If
    /// that cannot be found out, the answer is no, and the removal stays pending.
    pub(in crate::engine) fn holds_only_ignored(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<bool, Fatal> {
        let Some(path) = self.path_of_row(id)? else { return Ok(false) };
        let below = self.dir(row.parent).and_then(|dir| dir.open_dir(&row.name));
        let Ok(below) = below else { return Ok(false) };
        // A user may remove it at any moment.
        let Found::Present(names) = below.names() else { return Ok(false) };
        // Without rules, an empty directory has nothing to be kept for. One with entries is examined even then, since
        // the work files of package managers are ignored without a rule. With rules, an empty one passes. The removal
        // asks only after `rmdir` has found entries, and the sighting of their deletion makes it try again.
        if names.is_empty() && self.sightings.ignoring.is_empty() {
            return Ok(false);
        }
        for name in names {
            let Found::Present(stat) = below.look(&name) else { return Ok(false) };
            let is_dir = stat.kind == Kind::Directory;
            if self.ignored_here(&path.join(&name), is_dir)?.is_some() {
                continue;
            }
            // The journal of an ignored database stays with it.
            if let Found::Present(database) = self.database_beside(id, &name)
                && self.ignored_here(&path.join(&database), false)?.is_some()
            {
                continue;
            }
            // Any other entry must be a directory that is kept itself.
            let Some((there, _)) = self.row_at(id, &name)? else { return Ok(false) };
            if !self.sightings.ignoring.kept.contains(&there) {
                // If the log has deleted this entry, its removal may have been passed over while another directory's
                // rules applied to this path. So it is queued again, or it would stay and keep this directory.
                if let Some(file) = self.file_of(there)?
                    && self.index.record(file)?.is_none()
                    // Work of its own, such as a look or an edit to send, comes first: the removal would wait for it.
                    && self.pending.reason(there).is_none()
                    // A removal that is queued, or was tried and waits, is not lost, and needs no further attempt.
                    && self.inbound.unplaced.since_of(file).is_none()
                {
                    self.inbound.unplaced.insert(file);
                }

                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether an ignored file prevents placing. Only the user can remove it.
    pub(in crate::engine) fn is_ignored_in_the_way(
        &mut self,
        error: &FolderError,
        parent: LocalId,
        name: &Name,
    ) -> Result<bool, Fatal> {
        match error {
            // A kept directory need not be ignored itself, but its ignored files keep it from giving up the name.
            FolderError::Exists(_) if self.kept_at(parent, name)?.is_some() => Ok(true),
            FolderError::Exists(_) => {
                let Some(path) = self.path_of_row(parent)? else { return Ok(false) };
                let Found::Present(stat) = self.look(parent, name) else { return Ok(false) };
                let is_dir = stat.kind == Kind::Directory;
                Ok(self.ignored_here(&path.join(name), is_dir)?.is_some())
            }
            FolderError::NotEmpty(_) => match self.row_at(parent, name)? {
                Some((id, row)) => self.holds_only_ignored(id, &row),
                None => Ok(false),
            },
            _ => Ok(false),
        }
    }

    /// Whether an entry of a directory in quarantine is ignored, and would be replicated after a move into the
    /// directory `into`: no rule covers it there, or it would need another name.
    pub(in crate::engine) fn would_be_unignored(
        &mut self,
        parent: LocalId,
        from: &Dir,
        name: &Name,
        into: LocalId,
        to: &Dir,
    ) -> Result<bool, Fatal> {
        if self.sightings.ignoring.is_empty() {
            return Ok(false);
        }
        // In doubt it stays: a secret that was sent cannot be recalled.
        let Ok(stat) = from.look(name).known() else { return Ok(true) };
        let is_directory = stat.is_some_and(|stat| stat.kind == Kind::Directory);
        match self.path_of_row(into)? {
            Some(path) if self.ignored_here(&path.join(name), is_directory)?.is_some() => {
                Ok(to.look(name).may_exist())
            }
            // In quarantine it has no path for a rule to match, so only its pin tells that it is ignored.
            _ => self.is_pinned(parent, name),
        }
    }

    /// Notes that a directory is kept for the ignored files in it.
    pub(in crate::engine) fn keep_for_ignored(&mut self, id: LocalId) {
        self.sightings.ignoring.kept.insert(id);
        // The removal of its other entries has changed its time.
        self.restore_former_time(id);
    }

    /// Forgets a row that is gone.
    pub(in crate::engine) fn forget_rules_of(&mut self, id: LocalId) {
        self.sightings.ignoring.kept.remove(&id);
        self.sightings.ignoring.edited.remove(&id);
        self.sightings.ignoring.deleted.remove(&id);
        self.sightings.ignoring.arrivals.forget(id);
    }

    /// Places a file of the log that is ignored here or there; false if it is placed like any other.
    pub(in crate::engine) fn place_ignored(
        &mut self,
        id: FileId,
        record: Option<&Record>,
        local: Option<LocalId>,
    ) -> Placing<bool> {
        if self.sightings.ignoring.is_empty() || local == Some(LocalId::ROOT) {
            return Ok(false);
        }
        let row = match local {
            Some(local) => self.row(local)?.map(|row| (local, row)),
            None => None,
        };
        let is_ignored = match &row {
            Some((local, row)) => self.is_ignored_row(*local, row)?,
            None => false,
        };
        let is_hidden = match record {
            Some(record) => self.is_hidden(id, record)?,
            None => false,
        };
        match (record, row) {
            // An ignored record is not placed.
            (Some(record), None) if is_hidden => {
                // `incoming` has the bytes of a small file, which came inside the entry. They would be dropped, and the
                // log may have the only other copy, so they go into the history. A large file is not fetched for this.
                if let Body::File { content, .. } = record.body
                    && let Some(data) = self.inbound.incoming.take(id, content)
                {
                    self.keep_bytes(content, &data);
                }
                Ok(true)
            }
            // The log has deleted it, but an ignored file is never removed.
            (None, Some((local, row))) if is_ignored => Ok(self.settle_ignored(local, &row)?),
            // Both sides are ignored, so the file stays as it is.
            (Some(_), Some(_)) if is_ignored && is_hidden => Ok(true),
            // The log has moved it to an ignored path.
            (Some(record), Some((local, row))) if is_hidden => {
                self.hide(local, row, record).map(|()| true)
            }
            // The log has moved it out of an ignored path. It follows only if it is still as its row says.
            (Some(_), Some((local, mut row))) if is_ignored => {
                let now = self.look_for(&row).known().map_err(WaitReason::Blocked)?;
                if row.is_seen_directory() && now.is_none() {
                    // The watcher does not report the deletion of an ignored directory, so the move would fail for
                    // ever. The directory of the log is made anew.
                    self.drop_rows_from(local)?;
                    return Err(WaitReason::Retry.into());
                }
                // A file that is gone has no edit to lose. A directory has no content, and its times change with each
                // entry. `stands_as_seen` compares the file on the disk with its row. Without this check, the move
                // would make private edits of an ignored file a change for all hosts.
                let has_changed = row.seen.is_some()
                    && !is_directory(&row)
                    && !self.stands_as_seen(row.parent, &row.name)?;
                // A file without a body counts as changed already. `Unread` adds an entry whose accounts have no names
                // yet. It cannot be compared with the log either, so placing would wait for those names (`decided`).
                if has_changed || matches!(self.actual(&row)?, Actual::Unread) {
                    // It may have been edited while it was ignored, and the watcher does not read ignored files. So
                    // this one stays, and the version of the log is placed anew.
                    row.base = None;
                    self.set_row(local, Some(&row))?;
                    self.settle(local)?;
                    return Ok(true);
                }
                Ok(false)
            }
            _ => Ok(false),
        }
    }

    /// Follows the log, which moved a file to an ignored path: the file is moved there if possible, and put into
    /// history otherwise. One that was edited here stays, as a new file.
    fn hide(&mut self, local: LocalId, mut row: Placed, record: &Record) -> Placing<()> {
        // `decided` waits while the file is unread or has an unsent change.
        let Some(actual) = self.decided(local, &row)? else {
            // The file is gone from this disk, so there is nothing to move.
            self.set_row(local, None)?;
            return Ok(());
        };
        let agreed = self.agreed_of(record);
        match reconcile(Some(&agreed), row.base.as_ref(), Some(&actual)) {
            Decision::Place(parts) if parts.place == Part::Change => {}
            // Only a move is followed. Other changes of an ignored record are not placed. Its own place is the same if
            // a directory above it has moved, which takes it along.
            Decision::Place(_) => return Ok(()),
            _ => {
                self.settle(local)?;
                return Ok(());
            }
        }
        // A limit of 0 gives `None` if there is any row below it.
        if self.rows().below(local, 0)?.is_none() {
            // Its entries are in the log too, so it cannot be removed. It needs its new parent on this disk.
            self.make_hidden_directory(record.parent)?;
        }
        if let Some(parent) = self.row_of(record.parent)?
            // A user here may have deleted the new parent, or replaced it by a file. If it is ignored, placing does not
            // make it again, so a directory would wait for the move in vain.
            && self.is_directory(parent)?
        {
            let moved = or_waits(self.relocate(local, record))?;
            // A directory does not go to the history, so it waits for what is in its way, even if it is empty.
            if moved.is_ok() || actual.body == Body::Directory {
                return Ok(moved?);
            }
        }
        // It cannot be moved. Only content that the log has may leave the folder. Any other is an edit that only this
        // host has, so it stays as a new file. A directory gets here only while its new parent is not on this disk, and
        // `take_away` removes none that has entries.
        if row.base.as_ref().is_some_and(|base| base.view.body == actual.body) {
            return self.take_away(local);
        }
        row.base = None;
        self.set_row(local, Some(&row))?;
        self.settle(local)?;
        Ok(())
    }

    /// Makes an ignored directory of the log, and those above it, if they were never placed on this disk.
    fn make_hidden_directory(&mut self, id: FileId) -> Placing<()> {
        let mut missing = Vec::new();
        let mut at = id;
        while self.row_of(at)?.is_none()
            && let Some(record) = self.index.record(at)?
            && self.is_hidden(at, &record)?
        {
            let above = record.parent;
            missing.push((at, record));
            at = above;
        }
        missing.iter().rev().try_for_each(|(id, record)| self.place_new(*id, record))
    }

    /// The ignored files that the log has below a directory, deepest first. Deleting the directory must delete them
    /// too, or it would never be empty. They stay on the disks. The search ends at `limit`, since one proposal cannot
    /// take more, and the next one finds the rest.
    pub(in crate::engine) fn ignored_below(
        &mut self,
        dir: FileId,
        limit: usize,
    ) -> Result<Vec<(FileId, Record)>, Fatal> {
        let mut found = Vec::new();
        if self.sightings.ignoring.is_empty() {
            return Ok(found);
        }
        // Each directory with the last of its entries that was looked at.
        let mut stack: Vec<(FileId, Option<Record>, Option<Name>)> = vec![(dir, None, None)];
        while let Some((dir, record, after)) = stack.pop() {
            let next = self.index.children(dir, after.as_ref(), 1)?.pop();
            let Some((name, id)) = next else {
                // A directory comes after its entries. The topmost one has no record here, and is left to the caller.
                if let Some(record) = record {
                    found.push((dir, record));
                }
                continue;
            };
            stack.push((dir, record, Some(name)));
            let Some(record) = self.index.record(id)? else { continue };
            // A replicated file is not deleted this way: it has a row and a deletion of its own, or another host has
            // just made it.
            if !self.is_hidden(id, &record)? {
                continue;
            }
            match record.body {
                Body::Directory => stack.push((id, Some(record), None)),
                _ => found.push((id, record)),
            }
            if found.len() >= limit {
                break;
            }
        }
        Ok(found)
    }
}
