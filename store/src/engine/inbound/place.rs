//! Places files: brings the folder to what the log says, without losing what a user writes at the same moment.
//!
//! Exchange first, look after: the new version is made in staging, a directory beside the folder. One system call swaps
//! it with the file in the folder, and only then the old file is looked at. The expected version goes to history.
//! Anything else is an edit by a user: it is safe outside the folder, in quarantine, and is proposed. A look before the
//! exchange could be outdated by the time of the exchange.
//!
//! One thread places files, in log order, from the queue `unplaced`. A file that has to wait (its content is on its
//! way, its path is blocked, an edit of this disk is undecided) moves to `stuck`, and is overtaken by the rest.
//!
//! To *settle* a row is to compare disk, base and log again, and to queue whatever follows from that.

use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::reconcile::{Decision, Part, Parts, View, reconcile};
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::stat::Kind;

use crate::engine::clients::explain::PendingItem;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::inbound::staged::displaced_name;
use crate::engine::inbound::wait_reason::{NotPlaced, Placing, WaitReason, or_waits};
use crate::engine::outbound::transfers::content_of;
use crate::engine::row_view::{Actual, place_in_log};
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, RowState, Seen};
use crate::sqlite::placing::DatabaseWait;

/// Files placed before the engine looks at its other inputs again.
const PLACED_PER_PASS_MAX: usize = 256;
/// New files placed after one check for space. Each takes at most 1 MiB.
const NEW_FILES_PER_CHECK: u64 = 8;
/// Bytes of small contents in memory from which on files are placed first.
const BACKLOG_BYTES: usize = 512 * 1024;
/// Files tried again in one go.
const RETRIED_MAX: usize = 256;
/// Contents checked in one go for whether they are still being fetched.
const ASKED_MAX: usize = 256;
/// Files behind an earlier large file that are tried when a content has come.
const LATER_MAX: usize = 64;
/// Directories that may have to be made for one file.
const PARENTS_MAX: usize = 2048;

impl Engine {
    /// Places what can be placed, in log order, up to a bound a pass.
    pub(in crate::engine) fn place_all(&mut self) -> Result<(), Fatal> {
        // A halt, such as a missing folder or a full disk, forbids writing to the folder. The files stay queued.
        if !self.may(Activity::Place) {
            return Ok(());
        }
        // Files that waited behind a large one are from earlier entries than those in the queue.
        self.place_later(PLACED_PER_PASS_MAX)?;
        for id in self.inbound.unplaced.first(PLACED_PER_PASS_MAX) {
            if self.lacks_space_for(id)? {
                return Ok(());
            }
            self.inbound.unplaced.take(id);
            self.try_place(id)?;
        }
        // Under the rule `order=strict`, the files just placed may have been all that others waited for.
        self.place_strict(PLACED_PER_PASS_MAX)?;
        self.flush_journal()
    }

    /// Whether the disk is too full to place a file. A fresh check also writes the waiting notes to the journal of
    /// rows, since only a refused write reveals a quota. To save that write, most new files rely on the last result:
    /// they write the journal anyway, when they note the row that they are about to get.
    fn lacks_space_for(&mut self, id: FileId) -> Result<bool, Fatal> {
        self.inbound.unchecked_files += 1;
        // The count bounds what is written on an old result. A file that has a row is always checked afresh: a removal,
        // for example, notes no intent, so nothing else would write the journal before it.
        if self.inbound.unchecked_files < NEW_FILES_PER_CHECK && self.row_of(id)?.is_none() {
            return Ok(self.waits_for_space());
        }
        self.inbound.unchecked_files = 0;
        Ok(self.is_short_of_space())
    }

    /// Whether files of applied entries must be placed before more entries are applied. Otherwise their contents
    /// outgrow the memory and take a detour over staging. A shorter queue is placed in one pass anyway, and few bytes
    /// are no danger. During a halt nothing is placed, so waiting for that would keep the node from following the log.
    pub(in crate::engine) fn has_backlog(&self) -> bool {
        self.inbound.unplaced.len() >= PLACED_PER_PASS_MAX
            && self.inbound.incoming.total >= BACKLOG_BYTES
            && self.may(Activity::Place)
    }

    /// Places the files that waited for this small content, which a peer has sent. If several wait, those beyond the
    /// bounds of a pass and of memory get no copy of their own, and share one. A single file without room has its
    /// content fetched again, into staging.
    pub(in crate::engine) fn bytes_came(
        &mut self,
        content: ContentId,
        bytes: &[u8],
    ) -> Result<(), Fatal> {
        let waiting = self.inbound.stuck.waiting_for(content);
        if waiting.len() > 1 {
            self.inbound.repeated.insert(content, bytes.to_vec());
        }
        for id in waiting.into_iter().take(PLACED_PER_PASS_MAX) {
            // A file that changed while it waited may have its newer content in memory, which these bytes would
            // replace.
            if self.inbound.incoming.has_room_for(bytes)
                && content_of(self.index.record(id)?.as_ref()) == Some(content)
            {
                self.inbound.incoming.insert(id, content, bytes.to_vec());
            }
        }
        self.content_came(content)
    }

    /// Places the files that waited for a content that is here now, and then those that waited behind them. To save a
    /// write, the journal is not flushed: the next file or the end of the pass does that.
    pub(in crate::engine) fn content_came(&mut self, content: ContentId) -> Result<(), Fatal> {
        if !self.may(Activity::Place) {
            return Ok(());
        }
        // Placing thousands of equal files at once would keep clients and locks waiting. The ticks go on with the rest.
        for id in self.inbound.stuck.waiting_for(content).into_iter().take(PLACED_PER_PASS_MAX) {
            if self.lacks_space_for(id)? {
                return Ok(());
            }
            self.try_place(id)?;
            if self.inbound.stuck.get(id) == Some(&WaitReason::Content(content)) {
                // The one copy in staging was renamed into the folder for an equal file. It is fetched again, and the
                // rest would wait for it too.
                break;
            }
        }
        self.place_later(LATER_MAX)?;
        // Symlinks and refs of git that wait for a large file which they lead to may be free to go now.
        for id in self.inbound.stuck.next_together(LATER_MAX) {
            self.try_place(id)?;
        }
        Ok(())
    }

    /// Places files that waited for an earlier large file, in order.
    fn place_later(&mut self, most: usize) -> Result<(), Fatal> {
        for id in self.inbound.stuck.later(most) {
            if self.is_short_of_space() {
                break;
            }
            self.try_place(id)?;
            if matches!(self.inbound.stuck.get(id), Some(WaitReason::Later(_)))
                // A file that is in the queue again was not tried, so its reason is stale and says nothing about the
                // rest.
                && !self.inbound.unplaced.has_turn(id)
            {
                // It was tried and still waits for a large file, so all behind it have to wait too.
                break;
            }
        }
        Ok(())
    }

    /// Tries again to place the files that do not wait for a content that is being fetched.
    pub(in crate::engine) fn retry_stuck(&mut self) -> Result<(), Fatal> {
        if !self.may(Activity::Place) {
            return Ok(());
        }
        // A content may have come while nothing could be placed, or too many were wanted at a time.
        for content in self.inbound.stuck.next_contents(ASKED_MAX) {
            if !self.contents.transfers.fetching.contains(&content) {
                self.content_came(content)?;
            }
        }
        let together = self.inbound.stuck.next_together(RETRIED_MAX);
        for id in together.into_iter().chain(self.inbound.stuck.next(RETRIED_MAX)) {
            if self.is_short_of_space() {
                return Ok(());
            }
            self.try_place(id)?;
        }
        self.flush_journal()
    }

    /// Places a file, or notes why it has to wait.
    pub(in crate::engine) fn try_place(&mut self, id: FileId) -> Result<(), Fatal> {
        if self.inbound.unplaced.has_turn(id) {
            // It changed while it waited and is in the queue again. Placing it now would overtake earlier changes.
            return Ok(());
        }
        self.inbound.tried_count += 1;
        if let Some(WaitReason::Blocked(_)) = self.inbound.stuck.get(id) {
            // A cached handle of a renamed directory would put its former path into the error.
            self.close_moved_parents(id)?;
        }
        // Where this host takes the cuts of a service, the service owns the files: the next cut compares them instead.
        let placed = if self.divert_file(id)? {
            Ok(())
        } else {
            match self.reason_to_wait(id)? {
                Some(reason) => Err(reason),
                None => or_waits(self.place_file(id))?,
            }
        };
        // A read-only directory refuses a daemon that is not root. It is made writable for a second attempt.
        let placed = match placed {
            Err(refused @ WaitReason::Blocked(_)) => or_waits(self.place_in_closed(id, refused))?,
            placed => placed,
        };
        // Changes that must not overtake a large file wait for this one only while it is its content that is missing.
        // Behind a file that is blocked, they could wait for ever.
        self.note_content_wait(id, placed.as_ref().err())?;
        match placed {
            Ok(()) => {
                let left = self.inbound.stuck.remove(id);
                // `left` is a content for which no file waits any more.
                self.release_unwanted(left);
                self.inbound.unplaced.placed(id, self.clock.now_ms);
                self.inbound.incoming.remove(id);
            }
            Err(why) => {
                // It is tried ten times a second, so only a new reason is logged.
                if let WaitReason::Blocked(error) = &why
                    && self.inbound.stuck.get(id) != Some(&why)
                {
                    self.metrics.counters.blocked += 1;
                    if let FolderError::NoSpace(_) = error {
                        // This may be a quota, which the check for free space does not show. The history is trimmed to
                        // make room.
                        self.disk.history.note_refusal(INLINE_BYTES_MAX);
                    }
                    if self.may_log() {
                        // The error may name a file in staging. Users need the path in the folder.
                        let path = self.path_of_item(PendingItem::File(id))?;
                        log::info!("event=blocked path=\"{path}\" error=\"{error}\"");
                    }
                }
                self.inbound.unplaced.waits(id);
                let left = self.inbound.stuck.insert(id, why);
                self.release_unwanted(left);
                // In a git repository, later changes must not overtake a file that waits for a large one.
                self.note_wait_in_repository(id)?;
            }
        }
        Ok(())
    }

    /// Why a file must not be placed yet, as far as that is known before the attempt.
    fn reason_to_wait(&mut self, id: FileId) -> Result<Option<WaitReason>, Fatal> {
        // A file whose placing only ever queues it again would keep the engine busy.
        if let Some(until_ms) = self.inbound.unplaced.rests_until_ms(id, self.clock.now_ms) {
            return Ok(Some(WaitReason::Repeats { until_ms }));
        }
        // Some files must not appear before an earlier large file that is still on its way: a symlink to it would lead
        // nowhere, and a ref of git or an index would name what is missing.
        if let Some(reason) = self.waits_for_content(id)? {
            return Ok(Some(reason));
        }
        // A directory must not take files that the log has deleted along to its new path, where more users may be able
        // to read them.
        Ok(self.has_to_be_emptied(id)?.then_some(WaitReason::RemovalsFirst))
    }

    /// Makes one attempt to create, update or remove a file, as the log says.
    pub(in crate::engine) fn place_file(&mut self, id: FileId) -> Placing<()> {
        debug_assert!(!self.is_recovering(), "the rows may be older than the disk");
        // While another thread writes into the file, its row does not describe it.
        if self.inbound.database_writes.has(id) {
            return Err(WaitReason::DatabaseInUse(DatabaseWait::Writing, None).into());
        }
        if self.inbound.patch_writes.writes(id) {
            return Err(WaitReason::Patching.into());
        }
        let record = self.index.record(id)?;
        let local = self.row_of(id)?;
        // Ignored paths and the journals of SQLite databases belong to this host alone, and have steps of their own.
        if self.place_ignored(id, record.as_ref(), local)?
            || self.place_side_file(record.as_ref(), local)?
        {
            return Ok(());
        }
        if let Some(record) = &record {
            self.await_rights_above(record)?;
        }
        match (record, local) {
            (None, None) => Ok(()),
            (None, Some(local)) => self.take_away(local),
            (Some(record), None) => self.place_new(id, &record),
            (Some(record), Some(local)) => self.update_file(local, id, &record),
        }
    }

    /// Waits while a directory above a file waits for the name service: its new owner, mode or ACL may be what protects
    /// the file.
    fn await_rights_above(&self, record: &Record) -> Placing<()> {
        let mut at = record.parent;
        for _ in 0..PARENTS_MAX {
            // Usually nothing waits for the name service, and no record has to be read.
            if at == FileId::ROOT || !self.inbound.stuck.awaits_accounts() {
                break;
            }
            if let Some(reason @ WaitReason::Account(_)) = self.inbound.stuck.get(at) {
                return Err(reason.clone().into());
            }
            let Some(above) = self.index.record(at)? else { break };
            at = above.parent;
        }
        Ok(())
    }

    /// Brings a file that is on this disk to the agreed version.
    fn update_file(&mut self, local: LocalId, id: FileId, record: &Record) -> Placing<()> {
        // Only defensive: the folder itself has no record, so it never gets here.
        if local == LocalId::ROOT {
            return Ok(());
        }
        let Some(mut row) = self.row(local)? else { return Ok(()) };
        // A file is *evicted* to quarantine when another one needs its name before it can move. Without `seen` it is
        // gone, so there is nothing to bring back.
        let is_evicted = row.state() == RowState::Evicted && row.seen.is_some();
        // An evicted file waits in quarantine for its name. If it is unedited and a directory replaces it, it need not
        // come back first. It is removed in quarantine instead, because its move could wait for ever, as explained
        // below. A directory has to come back with its entries, and so has a file whose bytes are not known to be those
        // of its base.
        let seen = row.seen.as_ref().and_then(|seen| seen.body.as_ref());
        let is_replaced = record.body == Body::Directory
            && row.base.as_ref().is_some_and(|base| {
                base.view.body != Body::Directory && seen == Some(&base.view.body)
            });
        if (is_evicted && !is_replaced) || self.leaves_quarantine_unread(&row, record)? {
            // It may have been edited. Only in the folder can its content be read and replicated.
            if self.pending.is_in_flight(local) {
                // The outcome of its proposal may give it another place.
                return Err(WaitReason::Row(local).into());
            }
            self.relocate(local, record)?;
            self.settle(local)?;
            let Some(back) = self.row(local)? else { return Ok(()) };
            row = back;
        }
        let actual = self.decided(local, &row)?;
        let agreed = self.agreed_of(record);
        let is_leaf = actual.as_ref().is_some_and(|actual| actual.body != Body::Directory);
        match reconcile(Some(&agreed), row.base.as_ref(), actual.as_ref()) {
            Decision::Place(Parts { place: Part::Change, content: Part::Change, .. })
                if is_leaf && record.body == Body::Directory =>
            {
                // A file becomes a directory under another name. Moving the file first could wait for ever: a deleted
                // directory may have the new name, and keep it because the log has moved its entries into this one,
                // which is still a file here. So the file is removed, and `place_new` reuses the deleted directory,
                // with its entries, as the new one.
                self.take_away(local)?;
                if self.row_of(id)?.is_some() {
                    // It was not removed, and one file of the log cannot have two rows.
                    return Err(WaitReason::Row(local).into());
                }
                self.place_new(id, record)
            }
            Decision::Place(parts) if row.seen.is_some() => {
                self.update_parts(local, id, record, parts)?;
                // A user here may have renamed a directory above without having seen this version. It is then noted for
                // a conflict copy, or it could stay hidden in a backup such as `conf.bak/`.
                Ok(self.edit_arrived(&row)?)
            }
            Decision::Place(_) => {
                // It vanished here while it was changed elsewhere: it comes back.
                self.edit_arrived(&row)?;
                self.set_row(local, None)?;
                self.place_new(id, record)
            }
            // The disk is up to date, or has a change of its own that is sent first.
            _ => {
                self.settle(local)?;
                Ok(())
            }
        }
    }

    /// Whether the log has moved an unread row out of a directory that is in quarantine. The watcher cannot read it
    /// there, and that directory may be waiting for it to leave.
    fn leaves_quarantine_unread(&self, row: &Placed, record: &Record) -> Result<bool, Fatal> {
        // A row that is read can be compared where it is, and is moved by the ordinary steps.
        Ok(row.seen.as_ref().is_some_and(|seen| seen.body.is_none())
            // A row directly in quarantine is evicted itself, which the caller tests.
            && row.parent != LocalId::QUARANTINE
            // An entry that the log has not moved comes back with its directory.
            && row.base.as_ref().is_some_and(|base| base.view.place != place_in_log(record))
            // In the folder the watcher reads it first, since it may hold an edit.
            && self.rows().is_within(row.parent, LocalId::QUARANTINE)?)
    }

    /// The version of a row on this disk, `None` if it is gone. Waits if that is not known or not decided yet, since
    /// nothing may be placed over it then.
    pub(in crate::engine) fn decided(
        &mut self,
        local: LocalId,
        row: &Placed,
    ) -> Placing<Option<View>> {
        // A change of this row is in the outbox or in flight. Placing would replace the base on which it was made,
        // before the log has decided between the two versions.
        if self.pending.is_ahead(local) {
            return Err(WaitReason::Row(local).into());
        }
        match self.actual(row)? {
            Actual::Known(view) => Ok(Some(view)),
            Actual::Gone => Ok(None),
            Actual::Unread => {
                // A look that is asked for already is waited for.
                if !self.pending.awaits_look(local) {
                    self.settle(local)?;
                }
                Err(WaitReason::Row(local).into())
            }
        }
    }

    /// Brings the parts of a file that the log has changed to the disk: its place, then its content or attributes.
    fn update_parts(
        &mut self,
        local: LocalId,
        id: FileId,
        record: &Record,
        parts: Parts,
    ) -> Placing<()> {
        if parts.place == Part::Change {
            self.relocate(local, record)?;
        }
        // New attributes alone are set on the file itself, unless that would change another hard link too.
        if parts.content == Part::Change
            || (parts.attributes == Part::Change && self.is_hard_link_under_writer(local)?)
        {
            self.exchange(local, id, record)?;
        } else if parts.attributes == Part::Change {
            self.set_attributes(local, record)?;
        } else if self
            .row(local)?
            .and_then(|row| row.base)
            .is_some_and(|base| base.version != record.version)
        {
            // Only the version differs. The base has to take it, or the next edit would be a conflict.
            self.settle(local)?;
        }
        Ok(())
    }

    /// Whether a file in a directory with the rule `writer` has a second hard link, which new attributes would change
    /// too. On a standby, that change would count as a user's and be put back, for each link in turn and for ever. On
    /// the writer, a restore would leave the other link with a wrong mode. An exchange breaks the link.
    fn is_hard_link_under_writer(&mut self, local: LocalId) -> Result<bool, Fatal> {
        let Some(row) = self.row(local)? else { return Ok(false) };
        // There is a fence if another host is the writer, and an own directory if this one is. Elsewhere the link is
        // kept, and the change of the other name is sent as an edit. Directories are left out, since their link count
        // is above 1 without any second name.
        Ok((self.fence_around(&row)?.is_some() || self.own_directory(local)?.is_some())
            // A failed look counts as no link. `set_attributes` then looks again, and waits if that fails too.
            && self.dir(row.parent).is_ok_and(|dir| {
                dir.look(&row.name).is_surely(|stat| stat.kind != Kind::Directory && stat.nlink > 1)
            }))
    }

    /// The row of a directory of the log. The directory is made if it is missing on this disk.
    pub(super) fn directory(&mut self, id: FileId) -> Placing<LocalId> {
        let mut missing = Vec::new();
        let mut at = id;
        let top = loop {
            if let Some(local) = self.row_of(at)?
                // A row without `seen` is of a directory that was deleted here, and nothing can be put into that. The
                // folder itself has no record from which it could be made, so the search must end there.
                && (local == LocalId::ROOT || self.seen_stat(local)?.is_some())
            {
                break local;
            }
            let Some(record) = self.index.record(at)? else {
                return Err(WaitReason::Retry.into());
            };
            if missing.len() >= PARENTS_MAX {
                return Err(WaitReason::Retry.into());
            }
            missing.push(at);
            at = record.parent;
        };
        if missing.is_empty() {
            return Ok(top);
        }
        for id in missing.into_iter().rev() {
            match self.row_of(id)? {
                // A user here has deleted it, and that awaits approval. Ordinary placing would wait for the decision.
                // Only the directory is made again, and the deletions in it stay held.
                Some(local) if self.pending.is_held(local) => self.revive(local, id)?,
                _ => self.place_file(id)?,
            }
        }
        let made = self.row_of(id)?;
        made.ok_or_else(|| WaitReason::Retry.into())
    }

    /// Removes a file from the folder that the log has deleted.
    pub(in crate::engine) fn take_away(&mut self, local: LocalId) -> Placing<()> {
        let Some(row) = self.row(local)? else { return Ok(()) };
        // `None` means that it is gone here too.
        let Some(actual) = self.decided(local, &row)? else {
            self.set_row(local, None)?;
            return Ok(());
        };
        // A local change wins over the deletion, and is sent.
        if reconcile(None, row.base.as_ref(), Some(&actual)) != Decision::Remove {
            self.settle(local)?;
            return Ok(());
        }
        if self.tables()?.is_nameless(local)? {
            // Another row has taken its name, so a removal by name would hit the wrong file. The row waits until its
            // own file is found elsewhere, or counts as deleted.
            if !self.pending.is_missing(local) {
                self.mark_missing(local);
            }
            return Err(WaitReason::Row(local).into());
        }
        let dir = self.dir_step(row.parent)?;

        // The removal changes the time of the directory, which must not count as an edit.
        self.directory_loses_entry(&row, &dir);
        if actual.body == Body::Directory {
            self.take_away_directory(local, row, &dir)
        } else {
            self.take_away_file(local, row, &dir)
        }
    }

    /// Removes a deleted directory from `parent`. Only rmdir(2) is used, so entries that the log does not know survive.
    fn take_away_directory(&mut self, local: LocalId, row: Placed, parent: &Dir) -> Placing<()> {
        match self.remove_directory(local, parent, &row.name)? {
            // If it is `Absent`, a user has removed or moved it first. The name is free, as the log wants.
            Ok(()) | Err(FolderError::Absent(_)) => {
                self.children_vanish(local)?;
                self.set_row(local, None)?;
                Ok(())
            }
            Err(FolderError::NotEmpty(_) | FolderError::NotDirectory(_))
                if row.parent == LocalId::QUARANTINE =>
            {
                // Its entries are about to be placed elsewhere or removed. Returning it now would show a deleted
                // directory under the name of a conflict copy.
                if self.is_being_emptied(local)? {
                    return Err(WaitReason::RemovalsFirst.into());
                }
                // Something here is not in the log and has to be proposed. The watcher does not list quarantine, so the
                // directory goes back into the folder. It stays deleted unless a new entry is found in it.
                // `NotDirectory` means that a file has its name there, which may be a user's, and so returns too.
                let base = row.base.clone();
                self.return_to_folder(local, row)?;
                // The return has dropped the base. Without it, the directory would be sent as a new one.
                Ok(self.keep_deleted(local, base)?)
            }
            Err(error @ FolderError::NotEmpty(_)) => {
                // The journal of a deleted database is never replicated, and would keep the directory for ever.
                self.remove_orphans_in(local)?;
                // Ignored files exist only on this host, so they must not be deleted, and keep their directory.
                if self.holds_only_ignored(local, &row)? {
                    self.keep_for_ignored(local);
                    return Ok(());
                }
                let waits = self.examine_and_wait(error, row.parent, &row.name);
                // A wait that is not `is_undecided` names an ignored or special file, which no scan would remove.
                if matches!(&waits, Err(NotPlaced::Waits(why)) if why.is_undecided()) {
                    // It may have an entry that the watcher has not reported.
                    self.ask_rescan(local)?;
                }
                waits
            }
            Err(error) => self.examine_and_wait(error, row.parent, &row.name),
        }
    }

    /// Moves a deleted file or symlink from `dir` to staging, and only then decides whether it is the expected version.
    fn take_away_file(&mut self, local: LocalId, row: Placed, dir: &Dir) -> Placing<()> {
        // The name says which file it was, in case this process ends before it is put into history.
        let out = displaced_name(&row);
        // If nobody can have written the file, unexpected bytes are corruption, and `retire` must not send them as an
        // edit. The ctime tells that, and the rename changes it.
        let written = self.was_written(local, &row, dir);
        // An SQLite database waits for its connections, and its side files leave with it.
        let database = self.hold_database(local, &row)?;
        let database = self.detach_database(&row, database)?;
        if let Err(error) = dir.rename_no_replace(&row.name, &self.disk.staging, &out) {
            self.reattach_database(database);
            return self.examine_and_wait(error, row.parent, &row.name);
        }
        self.set_row(local, None)?;
        let Some(seen) = row.seen else { return Ok(()) };
        let Found::Present(stat) = self.disk.staging.look(&out) else {
            // A file that cannot be examined may be an edit.
            return Ok(self.quarantine_it(&out, seen, row.base)?);
        };
        // Other metadata than expected means that a user wrote to it at the last moment: its content is unknown.
        let body = if seen.stat.same_content_hint(&stat) { seen.body.clone() } else { None };
        // Clearing the former body has no effect: `self.seen` takes over only the owner and the attributes.
        let seen = Seen { body: None, ..seen };
        let seen = self.seen(stat, body, Some(&seen));
        // True for a database with a write-ahead log that cannot go to the history like any other file: it went to
        // quarantine with that log, or was deleted.
        if !self.retire_database(local, database, &out, &seen, row.base.as_ref())? {
            self.retire(&out, &seen, row.base, written)?;
        }
        Ok(())
    }

    /// Removes a directory that is empty but for leftovers: dead sockets, and ignored files that the rule
    /// `ignored=disposable` gives up.
    pub(super) fn remove_directory(
        &mut self,
        local: LocalId,
        parent: &Dir,
        name: &Name,
    ) -> Result<Result<(), FolderError>, Fatal> {
        match parent.rmdir(name) {
            Err(FolderError::NotEmpty(_)) => {
                self.remove_leftovers(local)?;
            }
            other => return Ok(other),
        }
        Ok(parent.rmdir(name))
    }

    /// Says why a file has to wait after an error. If the folder is not as expected, the watcher looks again.
    pub(super) fn examine_and_wait(
        &mut self,
        error: FolderError,
        parent: LocalId,
        name: &Name,
    ) -> Placing<()> {
        // A socket on which nobody listens is removed, so the next attempt finds the name free.
        if self.remove_dead_socket(&error, parent, name) {
            return Err(WaitReason::Retry.into());
        }
        // Ignored and special files are never replicated, so no look would end the wait. A person has to remove them.
        if self.is_ignored_in_the_way(&error, parent, name)? {
            return Err(WaitReason::Blocked(error).into());
        }
        if let Some(path) = self.special_in_the_way(&error, parent, name) {
            return Err(WaitReason::Blocked(FolderError::WrongKind(path)).into());
        }
        match error {
            FolderError::Absent(_)
            | FolderError::Exists(_)
            | FolderError::NotDirectory(_)
            | FolderError::WrongKind(_)
            | FolderError::Unstable(_)
            | FolderError::NotEmpty(_) => {
                // A user has changed something here. The cached handle may be of a directory that was moved or
                // replaced.
                self.disk.dirs.remove(&parent);
                self.ask_while_waiting(parent, name)?;
                // If an entry with pending work keeps the directory, the wait names that entry.
                if let (FolderError::NotEmpty(_), Some((there, _))) =
                    (error, self.row_at(parent, name)?)
                    && let Some(entry) = self.busy_entry_of(there)?
                {
                    return Err(WaitReason::Row(entry).into());
                }
                Err(WaitReason::Look(parent, name.clone()).into())
            }
            other => Err(WaitReason::Blocked(other).into()),
        }
    }

    /// A pipe, socket or device that has the name, or is left in the directory to be removed. Dead sockets were removed
    /// before, where that is allowed. Only the user can remove what is left.
    fn special_in_the_way(
        &mut self,
        error: &FolderError,
        parent: LocalId,
        name: &Name,
    ) -> Option<RelPath> {
        let dir = self.dir(parent).ok()?;
        match error {
            FolderError::Exists(_) => dir
                .look(name)
                .is_surely(|stat| stat.kind == Kind::Special)
                .then(|| dir.path().join(name)),
            FolderError::NotEmpty(_) => {
                let below = dir.open_dir(name).ok()?;
                let Found::Present(names) = below.names() else { return None };
                let special = names
                    .into_iter()
                    .find(|name| below.look(name).is_surely(|stat| stat.kind == Kind::Special));
                special.map(|name| below.path().join(&name))
            }
            _ => None,
        }
    }

    /// The open directory of a row, or why a file in it has to wait.
    pub(in crate::engine) fn dir_step(
        &mut self,
        id: LocalId,
    ) -> Result<std::sync::Arc<Dir>, WaitReason> {
        self.dir(id).map_err(|error| match error {
            FolderError::Absent(_) | FolderError::NotDirectory(_) => WaitReason::Row(id),
            other => WaitReason::Blocked(other),
        })
    }
}
