//! Decides what becomes of files that have left the folder: an old version goes to the history, an edit to the log.
//!
//! Until that is known, a file waits in *quarantine*, a directory beside the folder. The watcher reports writes to the
//! files directly in it, but reads and lists nothing there. The *sweep* visits its rows at each tick. There are two
//! kinds:
//!
//! - An *evicted* file belongs to the log and waits until its own name is free. Cycles of renames are resolved this
//!   way. Its base says that it is in quarantine, so that comparing brings it back.
//! - A *displaced* file came out of the folder when a newer version went in, or when the log deleted it. Its base says
//!   where it was. Only its content matters: the expected version goes to history as soon as no program can write to it
//!   any more. Anything else is an edit, and is proposed on the base that it was made from.
//!
//! A file that cannot be proposed from here *returns* to the folder as a new one, usually named like a conflict copy.

use pickbox_fs::{Dir, FolderError, Found};
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::Name;
use pickbox_types::reconcile::Base;
use pickbox_types::record::Body;
use pickbox_types::stat::{Kind, Stat};

use crate::contents::UNREADABLE;
use crate::contents::file_hash::hash_file;
use crate::contents::history::{Displaced, OpenEntry, Stored};
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::inbound::displaced::{
    Writers, Written, evicted, former_file, former_name, kept_name, stat_if_closed_with, verifies,
    was_unreadable, writers,
};
use crate::engine::inbound::displaced_hashes::Hashed;
use crate::engine::inbound::staged::file_of_staged;
use crate::engine::mounts::saves::content_before_save;
use crate::engine::pending::reason::Quarantined;
use crate::engine::sightings::attributes::AttributesUnknown;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, RowState, Seen};

/// How long a displaced file is kept where the file system cannot tell whether a program writes to it.
const UNKNOWN_WRITER_MS: u64 = 60_000;
/// Rows looked at in one go.
const SWEPT_MAX: usize = 64;

impl Engine {
    /// Puts a file that came out of the folder, and is in staging under `name`, into history or quarantine. `seen.body`
    /// is known if it is the version that was expected.
    pub(in crate::engine) fn retire(
        &mut self,
        name: &Name,
        seen: &Seen,
        base: Option<Base>,
        written: Written,
    ) -> Result<(), Fatal> {
        let file = base.as_ref().map(|base| base.id).or_else(|| file_of_staged(name));
        let displaced = Displaced { file, mtime: seen.stat.mtime };
        match (seen.stat.kind, &seen.body) {
            // A bind mount shows this very file, as in a container. The history would take it from its owner, and
            // delete it in the end, while the mount still shows it.
            _ if self.mounts.shows_file(&seen.stat) => {}
            // A symlink with an unknown body is one that a user put there at the last moment, and is kept.
            (Kind::Symlink, Some(_)) => {
                // The log has its target.
                if let Err(error) = self.disk.staging.unlink(name) {
                    log::warn!("event=retire_failed error=\"{error}\"");
                }
                return Ok(());
            }
            (Kind::File, Some(Body::File { content: UNREADABLE, .. })) => {
                // The disk could not read it and a sound copy has replaced it, so it has no bytes to keep.
                let staging = &self.disk.staging;
                // But a program that has it open, or may have, could still write an edit into it.
                if writers(staging, name) == Writers::None && staging.unlink(name).is_ok() {
                    return Ok(());
                }
            }
            // The usual case: the expected version, which no program has open for writing.
            (Kind::File, Some(Body::File { content, size }))
                if self.keep_if_closed(name, *content, *size, displaced) =>
            {
                return Ok(());
            }
            // Other bytes in a file that nobody wrote are corruption. As an edit, they would spread to all hosts.
            // `keep_rotten` moves the file to the history under the hash that it has. It returns false if the bytes are
            // the expected ones, or a program may have written them after all.
            _ if written == Written::No && self.keep_rotten(name, seen) => return Ok(()),
            // It may be an edit, may still get one, or the history has refused it.
            _ => {}
        }
        self.quarantine_it(name, seen.clone(), base)
    }

    /// Moves a file from staging to history; false if the disk refuses.
    pub(in crate::engine) fn keep_in_history(&mut self, name: &Name, content: ContentId) -> bool {
        let kept = self.disk.history.keep(&self.disk.staging, name, content);
        self.is_kept(content, &kept)
    }

    /// Moves a file from staging to history if it has this content and no writer, and returns whether it did. The file
    /// is opened once for all of that.
    fn keep_if_closed(
        &mut self,
        name: &Name,
        content: ContentId,
        size: u64,
        displaced: Displaced,
    ) -> bool {
        let staging = &self.disk.staging;
        let file = match staging.open_read(name) {
            Ok(file) => file,
            // It may have a writer, and the sweep tries again.
            Err(FolderError::Other { .. } | FolderError::Unstable(_)) => return false,
            // The daemon may not open it, so it cannot test for writers either, now or in quarantine. A large file is
            // judged by its metadata anyway, and that was as expected. A small one is not kept unread here, and is
            // judged in quarantine.
            Err(_) => return size > INLINE_BYTES_MAX && self.keep_in_history(name, content),
        };
        let Some(stat) = stat_if_closed_with(staging, name, &file, content, size) else {
            return false;
        };
        let open = OpenEntry { file, stat };
        let kept =
            self.disk.history.keep_open(staging, name, Some(&open), content, Some(displaced));
        self.is_kept(content, &kept)
    }

    /// Removes a content from the history again if a user has asked to forget it. A version can reach the history long
    /// after that: it was ignored, or a program had it open.
    fn drop_if_forgotten(&self, content: ContentId) {
        // During the replay the index shows the past, and a later entry may have given the content to a file again.
        if self.is_live() && self.index.is_forgotten(content).unwrap_or(false) {
            drop(self.disk.history.drop_object(content));
        }
    }

    /// Ends an attempt to put a content into the history, and returns whether it has succeeded.
    fn is_kept(&mut self, content: ContentId, kept: &Result<Stored, FolderError>) -> bool {
        self.drop_if_forgotten(content);
        if let Err(error) = kept
            && self.may_log()
        {
            log::warn!("event=history_failed content={content} error=\"{error}\"");
        }
        kept.is_ok()
    }

    /// Moves a file from staging to quarantine, with a row of its own.
    pub(in crate::engine) fn quarantine_it(
        &mut self,
        name: &Name,
        seen: Seen,
        base: Option<Base>,
    ) -> Result<(), Fatal> {
        let local = self.rows.new_id();
        let stood = base.as_ref().map(|base| &base.view.place.name);
        let file = base.as_ref().map(|base| base.id).or_else(|| file_of_staged(name));
        let kept = kept_name(self.incarnation, local, file, stood);
        // Its content is read once no program writes to it any more.
        let seen = Some(Seen { body: None, ..seen });
        let row = Placed { parent: LocalId::QUARANTINE, name: kept, seen, base, hold: None };
        debug_assert_eq!(row.state(), RowState::Displaced, "it must not stand for its file");
        // The row goes first: after a kill, only it tells of which version the file is an edit.
        self.set_row(local, Some(&row))?;
        self.flush_journal()?;
        if let Err(error) =
            self.disk.staging.rename_no_replace(name, &self.disk.quarantine, &row.name)
        {
            if self.may_log() {
                log::warn!("event=quarantine_failed error=\"{error}\"");
            }
            // Unless it is gone, it stays in staging and may be an edit: each tick tries the move again.
            if let Some(seen) = row.seen
                && !matches!(error, FolderError::Absent(_))
            {
                self.inbound.stranded.insert(name.clone(), (seen, row.base));
            }
            return self.set_row(local, None);
        }
        self.pending.quarantine(local);
        self.sweep_one(local, row)
    }

    /// The name in quarantine for a row that is in the folder.
    pub(in crate::engine) fn quarantine_name(&self, local: LocalId, row: &Placed) -> Name {
        kept_name(self.incarnation, local, row.base.as_ref().map(|base| base.id), Some(&row.name))
    }

    /// Notes that a file of the log is in quarantine until its own name is free.
    pub(in crate::engine) fn set_aside(
        &mut self,
        id: LocalId,
        row: Placed,
        kept: Name,
    ) -> Result<(), Fatal> {
        // An outcome may link another row to this file of the log. Placing then follows that row, and only the sweep
        // takes this one out of quarantine.
        self.pending.quarantine(id);
        self.set_row(id, Some(&evicted(row, kept)))
    }

    /// Tries to settle the next rows in quarantine. A sweep is bounded, and the next one goes on where it ended.
    pub(in crate::engine) fn sweep_quarantine(&mut self) -> Result<(), Fatal> {
        self.inbound.hashes.retain(|id| self.pending.quarantined_ms(id).is_some());
        let after = std::mem::take(&mut self.inbound.swept);
        let waiting: Vec<_> = self.pending.quarantined_after(after).take(SWEPT_MAX).collect();
        if waiting.len() == SWEPT_MAX {
            self.inbound.swept = waiting.last().copied().unwrap_or_default();
        }
        for id in waiting {
            match self.row(id)?.filter(|row| row.parent == LocalId::QUARANTINE) {
                Some(row) => self.sweep_one(id, row)?,
                None => self.pending.release(id),
            }
        }
        Ok(())
    }

    /// Whether a row below a directory is still to be proposed, or waits for the outcome of its proposal. With too many
    /// rows to check, the answer is yes.
    fn has_proposals_below(&self, id: LocalId) -> Result<bool, Fatal> {
        let Some(rows) = self.rows().below(id, SWEPT_MAX)? else { return Ok(true) };
        for below in rows {
            let is_vacant = self.row(below)?.is_none_or(|row| row.state() == RowState::Vacant);
            // A vacant row has neither a file nor a base. If its creation is in flight, it is about to get a base, and
            // is needed to send the file's deletion.
            if !is_vacant || self.pending.is_in_flight(below) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Settles a row in quarantine as far as that is possible now.
    pub(in crate::engine) fn sweep_one(&mut self, id: LocalId, row: Placed) -> Result<(), Fatal> {
        // The log has yet to decide about its edit, or has refused it. Either way this is the only copy. A refusal ends
        // when the row is next compared.
        if self.pending.is_in_flight(id) || self.pending.is_refused(id) {
            return Ok(());
        }
        // After a power outage the rows may be older than the disk, until the scan has ended. An old version could be
        // taken for an edit and sent, or the reverse.
        if self.is_recovering() {
            return Ok(());
        }
        if row.base.is_none() && !self.has_scanned() {
            // The scan may still find which file of the log it was. Judged without a base, it could return to the
            // folder as a needless copy.
            return Ok(());
        }
        let now = match self.disk.quarantine.look(&row.name).known() {
            Ok(now) => now,
            Err(error) => return self.keep(id, Quarantined::Failed(error.errno())),
        };
        if row.seen.is_some() && now.is_none() {
            // Somebody has removed it. No look can reach the rows below it, so their files are placed anew. A row
            // without `seen` was known to have no file, and may still have to wait below.
            self.pending.release(id);
            return self.drop_rows_from(id);
        }
        let (Some(seen), Some(stat)) = (&row.seen, now) else {
            // The row has no file any more. It stays only while the rows below it need a parent. Dropping them earlier
            // would forget a user's deletion or rename that the log does not have yet.
            if self.has_proposals_below(id)? {
                return Ok(());
            }
            self.pending.release(id);
            return self.drop_rows_from(id);
        };
        // Placing would move this other inode to the name as if it were the log's directory. A file needs no such test,
        // since another inode makes it unread. Nor does a displaced directory, which is only emptied.
        if seen.stat.kind == Kind::Directory && !row.is_displaced() && !seen.stat.same_inode(&stat)
        {
            // A user replaced it unreported, and its parent then came to quarantine, where `hand_over` took it out by
            // name. The row's own file is placed anew.
            return self.return_to_folder(id, row);
        }
        // An SQLite database may have commits in its write-ahead log, which its own bytes do not show. If so, or if it
        // is in use, this keeps or returns it and is true. The steps below would take it for unedited.
        if self.sweep_database(id, &row, &stat)? {
            return Ok(());
        }
        // An outage has undone the move of this old version into the history. As an edit it would replace the current
        // one. It is told from a real edit by its times: it was not written since the outage, and is a known version or
        // a torn one.
        if self.is_left_by_outage(&row, stat)? {
            return self.finish_unread(id, row, stat);
        }
        // Its edit is in the outbox, but the log has deleted the directory that the proposal has to name.
        if self.pending.is_queued(id) && self.home_in_log(&row)?.directory().is_none() {
            // It cannot be proposed from here: its directories have to be made again.
            return self.return_to_folder(id, row);
        }
        self.sweep_present(id, row, stat)
    }

    /// Settles an ordinary row in quarantine, whose file is there and has this `stat` now.
    fn sweep_present(&mut self, id: LocalId, row: Placed, stat: Stat) -> Result<(), Fatal> {
        let Some(seen) = &row.seen else { return Ok(()) };
        let is_content_unknown = seen.body.is_none() || !seen.stat.same_content_hint(&stat);
        let waits_for_name = self.waits_for_its_name(id, &row)?;
        if waits_for_name {
            // An unread file may hold an edit, so a flush must not pass it.
            let is_unread = stat.kind != Kind::Directory && is_content_unknown;
            self.pending.keep_quarantined(id, Quarantined::ForName { is_unread });
            if self.leave_to_placing(id, &row)? {
                return Ok(());
            }
        }
        // A row that waits for a name and gets here will not get one: the log has deleted its file, or it is ignored.
        if stat.kind == Kind::Directory {
            if seen.body.is_none() && !row.is_displaced() {
                // Nothing is decided about an unread row, and the watcher cannot read it here. A displaced directory is
                // never compared with the log, so it need not be read.
                return self.record_content(id, row, stat, Body::Directory);
            }
            // No placing is queued that would remove it, so without a comparison it would stay for ever. A directory
            // that waits for no name can look overdue too, but has to be emptied by `sweep_directory`.
            if waits_for_name && self.is_overdue(&row) {
                return self.settle_aside(id, &row);
            }
            return self.sweep_directory(id, row);
        }
        if is_content_unknown {
            return self.read_displaced(id, row, stat);
        }
        if waits_for_name {
            return if self.is_overdue(&row) { self.settle_aside(id, &row) } else { Ok(()) };
        }
        if row.base.is_none() && !self.is_seen_known(&row)? {
            // The log never had these bytes. In the history no command would list them, and a small disk would drop
            // them.
            return self.return_to_folder(id, row);
        }
        if self.is_edit(&row)? {
            return self.send_late_edit(id, row, &stat);
        }
        self.finish_displaced(id, &row)
    }

    /// Starts the edit of a displaced file on its way to the log, unless another host is the writer of its directory.
    fn send_late_edit(&mut self, id: LocalId, row: Placed, stat: &Stat) -> Result<(), Fatal> {
        if self.put_back_displaced(id, &row)? {
            return Ok(());
        }
        if self.mounts.shows_file(stat) {
            // The mount follows the file into the folder. From here, each save would make another conflict copy.
            return self.return_to_folder(id, row);
        }
        self.pending.queue(id);
        Ok(())
    }

    /// Makes sure that a row which waits for its name is going to be placed. Its content is read once it is back in the
    /// folder. Returns false if the sweep has to deal with it: the log has deleted its file, or it is unread and its
    /// path is ignored, where the watcher would never read it.
    fn leave_to_placing(&mut self, id: LocalId, row: &Placed) -> Result<bool, Fatal> {
        let Some(base) = &row.base else { return Ok(false) };
        let Some(record) = self.index.record(base.id)? else { return Ok(false) };
        let is_unread = row.seen.as_ref().is_some_and(|seen| seen.body.is_none());
        // `is_hidden` says that its path in the log is ignored.
        if is_unread && self.is_hidden(base.id, &record)? {
            return Ok(false);
        }
        // It is in no queue, so nothing else would ever bring it back.
        if self.is_overdue(row) {
            self.inbound.unplaced.insert(base.id);
        }
        // A directory's name may depend on a look of the watcher below it, which is impossible in quarantine. It then
        // waits in the folder under a temporary name.
        self.bring_into_sight(id, base.id, record).map(|()| true)
    }

    /// Leaves a row in quarantine until a later sweep.
    #[expect(clippy::unnecessary_wraps, reason = "it ends a step of the sweep")]
    pub(super) fn keep(&mut self, id: LocalId, why: Quarantined) -> Result<(), Fatal> {
        self.pending.keep_quarantined(id, why);
        Ok(())
    }

    /// Whether a row waits until its name is free. It does not if another row stands for its file by now.
    fn waits_for_its_name(&self, id: LocalId, row: &Placed) -> Result<bool, Fatal> {
        let Some(base) = row.base.as_ref().filter(|_| !row.is_displaced()) else {
            return Ok(false);
        };
        Ok(self.row_of(base.id)?.is_none_or(|stands_in| stands_in == id))
    }

    /// Whether a file waits for its name but is not queued to be placed, so that only the sweep can bring it forward.
    fn is_overdue(&self, row: &Placed) -> bool {
        row.base.as_ref().is_some_and(|base| self.inbound.unplaced.since_of(base.id).is_none())
    }

    /// Compares a row that waits for its name with the log. The row is written first, so that it is the one that stands
    /// for its file: another row may have done so, and be gone.
    fn settle_aside(&mut self, id: LocalId, row: &Placed) -> Result<(), Fatal> {
        self.set_row(id, Some(row))?;
        self.settle(id)
    }

    /// Whether the log or its history knows the content of a row that has no base, so that nothing is lost with it.
    fn is_seen_known(&self, row: &Placed) -> Result<bool, Fatal> {
        let Some(body) = row.seen.as_ref().and_then(|seen| seen.body.as_ref()) else {
            return Ok(false);
        };
        let Some(before) = content_before_save(&former_name(&row.name)) else {
            return self.is_content_known(body);
        };
        // The name holds a hash only if this is an old version from the history, to which a program has written through
        // a mount. That is an edit even if some other file has the same bytes, so only its former and its file's
        // current content count as known.
        let agreed = former_file(&row.name).map_or(Ok(None), |id| self.index.record(id))?;
        Ok(row.content() == Some(before) || agreed.is_some_and(|agreed| agreed.body == *body))
    }

    /// Whether a displaced file was edited: neither its base nor the log has its content.
    fn is_edit(&self, row: &Placed) -> Result<bool, Fatal> {
        let (Some(base), Some(body)) =
            (&row.base, row.seen.as_ref().and_then(|seen| seen.body.as_ref()))
        else {
            return Ok(false);
        };
        if *body == base.view.body {
            return Ok(false);
        }
        let agreed = self.index.record(base.id)?;
        // If the log has the same bytes by now, there is nothing to send. If it has deleted the file, the edit wins.
        Ok(agreed.is_none_or(|agreed| agreed.body != *body))
    }

    /// Moves a displaced file to history under the hash of whatever bytes it has.
    fn finish_unread(&mut self, id: LocalId, mut row: Placed, stat: Stat) -> Result<(), Fatal> {
        let is_read = row
            .seen
            .as_ref()
            .is_some_and(|seen| seen.body.is_some() && seen.stat.same_content_hint(&stat));
        if stat.kind == Kind::File && !is_read {
            let file = self.disk.quarantine.open_read(&row.name).ok();
            let Some((hash, size)) = file.and_then(|file| hash_file(&file).ok()) else {
                return self.read_displaced(id, row, stat);
            };
            let body = Body::File { size, content: hash.into_id() };
            row.seen = Some(self.seen(stat, Some(body), row.seen.as_ref()));
            self.set_row(id, Some(&row))?;
        }
        self.finish_displaced(id, &row)
    }

    /// Moves a displaced file that was not edited to history, as soon as no program can write to it any more. A later
    /// write would spoil the old version, and be lost as an edit.
    fn finish_displaced(&mut self, id: LocalId, row: &Placed) -> Result<(), Fatal> {
        let Some(seen) = &row.seen else { return Ok(()) };
        let until_ms =
            self.pending.quarantined_ms(id).unwrap_or(self.clock.now_ms) + UNKNOWN_WRITER_MS;
        match writers(&self.disk.quarantine, &row.name) {
            Writers::Some => return self.keep(id, Quarantined::Writer),
            Writers::Unknown if self.clock.now_ms < until_ms => {
                return self.keep(id, Quarantined::PossibleWriter { until_ms });
            }
            // Some file systems can never tell, so an unknown writer must not keep the file for ever.
            Writers::Unknown | Writers::None => {}
        }
        // Through a bind mount of this file, a program can open it again at any time.
        if self.mounts.shows_file(&seen.stat) {
            return self.keep(id, Quarantined::Mounted);
        }
        let done = match &seen.body {
            // The disk cannot return its bytes, so there is nothing to keep.
            Some(Body::File { content: UNREADABLE, .. }) => self.disk.quarantine.unlink(&row.name),
            // A write that left size and time alone: the file is an edit after all. Unlike in `retire`, nothing rules a
            // write out here. Only small files are read for this. In quarantine, `look_again` marks the content as
            // unknown, and the next sweep reads it.
            Some(Body::File { content, size })
                if !verifies(&self.disk.quarantine, &row.name, *content, *size) =>
            {
                return self.look_again(id);
            }
            Some(Body::File { content, .. }) => {
                let quarantine = &self.disk.quarantine;
                let open = OpenEntry::of(quarantine, &row.name);
                let displaced = Displaced { file: former_file(&row.name), mtime: seen.stat.mtime };
                let kept = self.disk.history.keep_open(
                    quarantine,
                    &row.name,
                    open.as_ref(),
                    *content,
                    Some(displaced),
                );
                self.drop_if_forgotten(*content);
                kept.map(drop)
            }
            // A symlink: the log has its target.
            _ => self.disk.quarantine.unlink(&row.name),
        };
        if let Err(error) = done {
            if self.may_log() {
                log::warn!("event=history_failed name=\"{}\" error=\"{error}\"", row.name);
            }
            return self.keep(id, Quarantined::NotKept(error.errno()));
        }
        self.pending.release(id);
        self.set_row(id, None)
    }

    /// Reads a displaced file whose content is not known, once its writers are done. Only a small edit can be proposed
    /// from here, with its bytes in the log entry. Peers can pull a large one only from the folder.
    fn read_displaced(&mut self, id: LocalId, row: Placed, stat: Stat) -> Result<(), Fatal> {
        let body = match stat.kind {
            // If the file system cannot tell, it is read now. `finish_displaced` still waits for a later write.
            Kind::File if writers(&self.disk.quarantine, &row.name) == Writers::Some => {
                return self.keep(id, Quarantined::Writer);
            }
            Kind::File if stat.size > INLINE_BYTES_MAX => {
                return self.judge_by_stat(id, row, stat);
            }
            Kind::File => match self.disk.quarantine.read_small(&row.name, INLINE_BYTES_MAX) {
                Ok((stat, Some(data))) => {
                    let content = ContentId::of(&data);
                    // If it is an edit, the proposal needs the bytes.
                    self.outbound.data.insert(id, content, data);
                    Body::File { size: stat.size, content }
                }
                // It belongs to another user, who made it private.
                Err(FolderError::Blocked { .. }) => return self.judge_by_stat(id, row, stat),
                // The error is the damage for which it was replaced, so another attempt would fail too.
                Err(FolderError::Other { .. }) if was_unreadable(&row) => {
                    return self.judge_by_stat(id, row, stat);
                }
                Err(error @ FolderError::Other { .. }) => {
                    return self.keep(id, Quarantined::Failed(error.errno()));
                }
                // It has changed or grown during the reading. The next sweep tries again.
                _ => return self.keep(id, Quarantined::Unexamined),
            },
            Kind::Symlink => match self.disk.quarantine.read_link(&row.name) {
                Ok((_, target)) => Body::Symlink { target },
                Err(error) => return self.keep(id, Quarantined::Failed(error.errno())),
            },
            // A program put a pipe where a file was about to be placed.
            Kind::Special => return self.return_to_folder(id, row),
            Kind::Directory => return Ok(()),
        };
        self.record_content(id, row, stat, body)
    }

    /// Records the content of a file in quarantine together with its current attributes. The watcher does not report
    /// attributes there, and they may have changed just before the file left the folder.
    fn record_content(
        &mut self,
        id: LocalId,
        mut row: Placed,
        stat: Stat,
        body: Body,
    ) -> Result<(), Fatal> {
        let read = match self.read_attributes(row.parent, &row.name, &stat, row.seen.as_ref()) {
            Ok(read) => read,
            Err(AttributesUnknown::Changed) => return self.keep(id, Quarantined::Unexamined),
            Err(AttributesUnknown::Failed(errno)) => {
                return self.keep(id, Quarantined::Failed(errno));
            }
        };
        row.seen = Some(self.seen(stat, Some(body), row.seen.as_ref()).with(Some(read.attached)));
        self.set_row(id, Some(&row))?;
        self.settle(id)
    }

    /// Decides about a displaced file that is large or unreadable: if size and time are those of its base, it is the
    /// expected version. Otherwise it is an edit, unless it has a known content.
    fn judge_by_stat(&mut self, id: LocalId, row: Placed, stat: Stat) -> Result<(), Fatal> {
        let is_as_seen = row.seen.as_ref().is_some_and(|seen| seen.stat.same_content_hint(&stat));
        let is_as_base = row.base.as_ref().is_some_and(|base| {
            let mtime = base.view.attributes.mtime;
            matches!(base.view.body, Body::File { size, .. } if size == stat.size)
                && mtime == stat.mtime
        });
        // Without a base there is no version to compare it with, so it may be a user's only copy.
        let Some(base) = &row.base else { return self.return_to_folder(id, row) };
        // Either test alone could send an edit to the history. The row's metadata was taken after the file came out, so
        // it may include the edit. And another inode can have the size and time of the base, as after `cp -p`.
        if is_as_seen && is_as_base {
            let body = base.view.body.clone();
            return self.record_content(id, row, stat, body);
        }
        // A program may only have touched the file, or written the same bytes on several nodes. Neither is a conflict.
        let mut known = vec![base.view.body.clone()];
        known.extend(self.index.record(base.id)?.map(|record| record.body));
        known.retain(|body| matches!(body, Body::File { size, .. } if *size == stat.size));
        known.dedup();
        // Hashing is worth it only if one of those versions has this size.
        let file = (!known.is_empty()).then(|| self.disk.quarantine.open_read(&row.name).ok());
        let contents: Vec<_> = known
            .iter()
            .filter_map(|body| match body {
                Body::File { content, .. } => Some(*content),
                _ => None,
            })
            .collect();
        match file.flatten().map(|file| self.inbound.hashes.step(id, &file, stat, &contents)) {
            Some(Hashed::InPart) => self.keep(id, Quarantined::Unexamined),
            // With a known content it is no edit, and goes to the history.
            Some(Hashed::Known(body)) if known.contains(&body) => {
                self.record_content(id, row, stat, body)
            }
            // It is an edit, or cannot be shown to be none. In the folder it is replicated like any new file.
            _ => self.return_to_folder(id, row),
        }
    }

    /// Settles a directory in quarantine. It waits until its name is free, unless another directory stands for its file
    /// by now: its contents are moved there.
    fn sweep_directory(&mut self, id: LocalId, mut row: Placed) -> Result<(), Fatal> {
        let into = match &row.base {
            Some(base) => self.row_of(base.id)?,
            None => None,
        };
        // It still stands for its file and waits for its name, so placing brings it back whole. `is_displaced` is only
        // defensive: `row_of` never gives a displaced row.
        if into == Some(id) && !row.is_displaced() {
            return Ok(());
        }
        let into = match into {
            // `into != id` is only defensive, for the same reason.
            Some(into) if into != id && self.is_directory(into)? => into,
            // No directory can take its entries, and they may be a user's.
            _ => return self.return_to_folder(id, row),
        };
        // The moves write to the folder, which a halt forbids.
        if !self.may(Activity::Place) {
            return self.keep(id, Quarantined::Returning(None));
        }
        // If either directory cannot be opened or listed, the next sweep tries again.
        let (Ok(from), Ok(to)) = (self.disk.quarantine.open_dir(&row.name), self.dir(into)) else {
            return Ok(());
        };
        let Found::Present(names) = from.names() else { return Ok(()) };
        let mut staying = 0;
        for name in &names {
            // An ignored entry may be a secret of this host, and must not be replicated because of the move.
            if self.would_be_unignored(id, &from, name, into, &to)? {
                staying += 1;
            } else {
                self.hand_over(id, name, &from, into, &to)?;
            }
        }
        // Only such entries are left. They go back into the folder with their directory. An empty directory is removed
        // instead, or it would return as an empty conflict copy.
        if staying > 0 && staying == names.len() {
            return self.return_to_folder(id, row);
        }
        // If entries are left, the next sweep goes on with them.
        if self.disk.quarantine.rmdir(&row.name).is_err() {
            return Ok(());
        }
        self.children_vanish(id)?;
        row.seen = None;
        self.set_row(id, Some(&row))?;
        self.sweep_one(id, row)
    }

    /// Moves one entry of a displaced directory into the one that stands for its file; under another name if its own is
    /// taken there.
    fn hand_over(
        &mut self,
        directory: LocalId,
        name: &Name,
        from: &Dir,
        into: LocalId,
        to: &Dir,
    ) -> Result<(), Fatal> {
        let known = self.row_at(directory, name)?;
        // The outcome of a proposal in flight can write the proposed place into the row's base. A conflict copy's name
        // given meanwhile would then be sent as a user's rename, and an evicted file would count as displaced.
        if let Some((id, _)) = &known
            && self.pending.is_in_flight(*id)
        {
            return Ok(());
        }
        match from.rename_no_replace(name, to, name) {
            Ok(()) => return self.handed_over(known, into, name),
            Err(FolderError::Exists(_)) => {}
            Err(error) => {
                if self.may_log() {
                    log::warn!("event=hand_over_failed error=\"{error}\"");
                }
                return self.keep(directory, Quarantined::Failed(error.errno()));
            }
        }
        // The name is taken. A file of the log is evicted, and placing finds its name. Any other is named like a
        // conflict copy. For a file of the log, that name would be sent as a user's rename.
        if let Some((id, row)) = &known
            && row.base.is_some()
        {
            let kept = self.quarantine_name(*id, row);
            if from.rename_no_replace(name, &self.disk.quarantine, &kept).is_ok() {
                self.set_aside(*id, row.clone(), kept)?;
                self.settle(*id)?;
            }
            return Ok(());
        }
        match self.move_beside(from, name, into, to, name) {
            Ok(beside) => self.handed_over(known, into, &beside),
            Err(errno) => self.keep(directory, Quarantined::Failed(errno)),
        }
    }

    /// Notes that an entry is at `name` in the directory `into` now, and asks the watcher to read it there.
    pub(super) fn handed_over(
        &mut self,
        known: Option<(LocalId, Placed)>,
        into: LocalId,
        name: &Name,
    ) -> Result<(), Fatal> {
        let Some((id, mut row)) = known else { return self.ask_examine(into, name) };
        row.parent = into;
        row.name = name.clone();
        self.set_row(id, Some(&row))?;
        if row.seen.is_some_and(|seen| seen.stat.kind == Kind::Directory) {
            // The watcher has not reported its contents here.
            self.ask_rescan(id)?;
        }
        self.look_again(id)
    }

    pub(in crate::engine) fn is_directory(&self, id: LocalId) -> Result<bool, Fatal> {
        let seen = self.row(id)?.and_then(|row| row.seen);
        Ok(id == LocalId::ROOT || seen.is_some_and(|seen| seen.stat.kind == Kind::Directory))
    }
}
