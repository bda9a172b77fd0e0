//! Repairs the damage of a power outage.
//!
//! A power outage may lose renames and bytes that were never synced, of placed files and of the journal. It is detected by
//! another boot or mount without the mark of a clean stop. Then the files that the log changed since the last
//! checkpoint are *suspect*. If one differs from the agreed version, and that is no user's edit (see `outage_verdict`), the
//! agreed version is placed again, and the damaged file goes to the history. The power outage is stored in the index until
//! no file is suspect, so that a kill or another power outage during the repair does no harm.
//!
//! The *floor* is the log entry up to which the last checkpoint has synced all files. In the stored keys, `cut` means
//! an outage, and `mark` holds the identity of the mount while a run is under way, or `clean` after a clean stop.

use pickbox_raft_core::ids::{Incarnation, Index};
use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::reconcile::Base;
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::stat::Kind;
use pickbox_types::time::Time;

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::adoption::was_there;
use crate::engine::lifecycle::first_look::FirstLook;
use crate::engine::lifecycle::outage::Outage;
use crate::engine::outbound::wall_clock::wall_time;
use crate::engine::row_view::Actual;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, RowState};

/// The row of the engine's table with the run that detected the last power outage.
const OUTAGE_NOTICED_BY: &str = "cut-noticed-by";
/// The row with the entry that opened the run which detected the outage. Later entries cannot have left damage.
const OUTAGE_OVER: &str = "cut-over";
/// The row with the last entry that the disk was known to show before the outage. `Outage::since` begins as the same
/// entry, but is cleared once a checkpoint has stored the suspects. This one stays, since leftovers that are found
/// later still have to be matched with the entries after it.
const OUTAGE_FLOOR: &str = "cut-floor";

impl Engine {
    /// Detects that the last run ended by a power outage, which may have lost the contents of the page cache.
    pub(super) fn detect_outage(&mut self) -> Result<(), Fatal> {
        let now = pickbox_fs::mount_identity(self.disk.folder.root());
        let floor = self.meta("floor")?;
        self.lifecycle.checkpoint.floor =
            floor.and_then(|bytes| postcard::from_bytes(&bytes).ok()).unwrap_or_default();
        let mark = self.meta("mark")?;
        self.lifecycle.outage = self.open_outage()?;
        if mark.as_deref() == Some(now.as_bytes()) {
            // The last run was killed. What it placed is in the page cache, and only that run knew which files those are.
            self.lifecycle.unsynced.insert_all();
        } else if mark.is_some_and(|mark| mark != b"clean") {
            // The mount is another one, and the stop was not clean. Without any mark, this is a first start or an
            // adoption, and there are no rows that could be wrong. If an earlier outage is still being repaired, its
            // suspects stay suspect, so the lower floor counts.
            let time = wall_time(&self.disk.folder);
            let floor = self.lifecycle.checkpoint.floor.index;
            let first = self.outage_floor()?.map_or(floor, |earlier| earlier.min(floor));
            self.set_outage_entry(OUTAGE_FLOOR, first, time)?;
            let former = self.lifecycle.outage.take();
            if former.is_none() {
                self.lifecycle.own_writes.trust_former_rows();
            }
            let earlier = former.as_ref().and_then(|former| former.since);
            let since = Some(earlier.map_or(floor, |earlier| earlier.min(floor)));
            let left = former.map_or_else(Vec::new, |former| former.left);
            self.note_outage(Outage { since, time, left })?;
            let run = self.incarnation.get().to_be_bytes();
            self.set_meta(OUTAGE_NOTICED_BY, &run)?;
            // The end is known only when the log has opened this run.
            self.drop_meta(OUTAGE_OVER)?;
            // By the time of the last journal write, later changes of the folder are told from the daemon's own.
            self.note_last_write()?;
        }
        if let Some(Outage { since, time, left }) = &self.lifecycle.outage {
            self.lifecycle.outage_time = Some(*time);
            let since = since.map_or(String::from("-"), |since| since.to_string());
            log::warn!("event=power_cut changed_since={since} left={}", left.len());
        }
        self.begin_first_look()?;
        self.set_meta("mark", now.as_bytes())
    }

    /// Begins to read the files that an open outage may have damaged, before programs save them again.
    fn begin_first_look(&mut self) -> Result<(), Fatal> {
        let Some(detected) = self.lifecycle.outage_time else { return Ok(()) };
        let last_write = self.outage_times(detected)?.last_write;
        let folder = self.disk.folder.reopen()?;
        self.lifecycle.first_look =
            FirstLook::begin(folder, last_write, |work| self.in_background(work));
        Ok(())
    }

    /// Forgets all outages, because the folder is adopted: each file is compared with the log, which covers any damage.
    /// No checkpoint vouches for these files, so the next one syncs them all.
    pub(super) fn forget_outages(&mut self) -> Result<(), Fatal> {
        self.lifecycle.unsynced.insert_all();
        ["mark", "cut", "floor"].into_iter().try_for_each(|row| self.drop_meta(row))
    }

    /// The log opened a run of this node. If that run detected the power outage, or is the present one, later entries did
    /// not exist at the time of the outage.
    pub(in crate::engine) fn note_end_of_outage(
        &mut self,
        incarnation: Incarnation,
    ) -> Result<(), Fatal> {
        let run = incarnation.get().to_be_bytes();
        if self.lifecycle.outage.is_some()
            // The detecting run may have been killed. If it had reached the log, its entry is replayed and gives the
            // true end. If not, the present run's entry has to do, or the outage would have no end.
            && (incarnation == self.incarnation
                || self.meta(OUTAGE_NOTICED_BY)?.as_deref() == Some(run.as_slice()))
        {
            self.end_outage_here()?;
        }
        Ok(())
    }

    /// Notes that the entries after the applied ones did not exist at the time of the outage, unless an earlier end is known.
    pub(super) fn end_outage_here(&mut self) -> Result<(), Fatal> {
        if let Some(Outage { time, .. }) = self.lifecycle.outage
            && self.outage_over()?.is_none()
        {
            self.set_outage_entry(OUTAGE_OVER, self.index.position().index, time)?;
        }
        Ok(())
    }

    /// Marks the files as suspect that the log changed after the last checkpoint and before the power outage. Their rows
    /// may not match the bytes on the disk.
    pub(super) fn find_suspects(&mut self, floor: Index) -> Result<(), Fatal> {
        let over = self.outage_over()?.unwrap_or(Index::MAX);
        for id in self.tables()?.ids()? {
            let Some(base) = self.row(id)?.and_then(|row| row.base) else { continue };
            // The counters of a version are the entries that made it. The log may have deleted such a file. Torn, it
            // would come back as an edit. A version up to `floor` is synced. One after `over` was placed after the
            // outage, so a change of it is a user's, which suspicion could undo.
            let is_young = base.version.counters().any(|(_, made)| floor < made && made <= over);
            // A *superseded* base marks a file that is no edit and waits to be replaced. No entry tells whether its
            // bytes were synced. If they are torn, they differ from that base and would be sent.
            if is_young || base.is_superseded() {
                self.mark_suspect(base.id)?;
            } else if self.index.record(base.id)?.is_none() {
                // Its own bytes were synced, but the disk may have a later version. The log has deleted the file, so
                // the loop below misses it. That version would bring it back as an edit. Its metadata would differ from
                // the row, so the file need not be read again as by `mark_suspect`.
                self.lifecycle.suspects.insert(base.id);
            }
        }
        let mut after = None;
        loop {
            let page = self.index.records(after, 1024)?;
            let Some((last, _)) = page.last() else { return Ok(()) };
            after = Some(*last);
            for (id, record) in page {
                // Its last change is synced, or it was created after the outage. A user's change of such a file must
                // not be undone as damage. The folder itself has no row, so there is nothing to judge or restore.
                // An older file that was changed after `over` is suspect too: `changed` is only its last change, and
                // hides any before the outage.
                if record.changed <= floor || id == FileId::ROOT || id.index > over {
                    continue;
                }
                self.mark_suspect(id)?;
            }
        }
    }

    /// The last entry that existed when the power outage was detected.
    pub(super) fn outage_over(&self) -> Result<Option<Index>, Fatal> {
        self.outage_entry(OUTAGE_OVER)
    }

    /// The last entry that no open power outage can have undone.
    pub(super) fn outage_floor(&self) -> Result<Option<Index>, Fatal> {
        Ok(self.outage_entry(OUTAGE_FLOOR)?.or(self
            .lifecycle
            .outage
            .as_ref()
            .and_then(|outage| outage.since)))
    }

    /// The log position that a row of the engine's table stores for the open outage. Older releases store a later
    /// outage without replacing that row, so it counts only if it has the time of this outage.
    fn outage_entry(&self, row: &str) -> Result<Option<Index>, Fatal> {
        let stored = self.meta(row)?.and_then(|bytes| postcard::from_bytes(&bytes).ok());
        let known = stored.filter(|(_, time)| {
            self.lifecycle.outage.as_ref().is_some_and(|outage| outage.time == *time)
        });
        Ok(known.map(|(index, _)| index))
    }

    fn set_outage_entry(&mut self, row: &str, index: Index, time: Time) -> Result<(), Fatal> {
        self.set_meta(row, &postcard::to_vec(&(index, time)).map_err(|_| Fatal::Encode)?)
    }

    /// Makes a file suspect. Its row forgets the content, so that the file is read again although its times are
    /// unchanged.
    pub(in crate::engine) fn mark_suspect(&mut self, id: FileId) -> Result<(), Fatal> {
        if !self.lifecycle.suspects.insert(id) {
            return Ok(());
        }
        let Some(local) = self.row_of(id)? else { return Ok(()) };
        let Some(mut row) = self.row(local)? else { return Ok(()) };
        self.lifecycle.own_writes.note_unsent(&row);
        if let Some(seen) = &mut row.seen {
            // Links and directories too: if the outage removed one, it must not count as deleted.
            seen.body = None;
        }
        if row.state() == RowState::Evicted {
            // The file is in quarantine until its name is free. The watcher can read it only after its move back into
            // the folder, which gives it a new change time. With its true base, that time would make its damage look
            // like a user's edit. A superseded base never proves that the file had survived (`placement`).
            row.base = row.base.map(|base| Base::superseded(id, base.view));
        }
        self.set_row(local, Some(&row))?;
        // In the directory of a service that is sent in cuts, the next cut compares the file. Elsewhere it is judged
        // when the first scan has ended.
        if !self.divert_row(local, &row)? {
            self.awaits_scan(local, &row)?;
        }
        Ok(())
    }

    /// Judges a row that is about to be proposed, which ends the suspicion. Returns the file of the log that the row
    /// was before a power outage damaged it; `None` if the row is an edit.
    pub(in crate::engine) fn suspect(&mut self, row: &Placed) -> Result<Option<FileId>, Fatal> {
        let file = match &row.base {
            Some(base) => Some(base.id),
            None => self.file_at_same_place(row)?,
        };
        let Some(file) = file else { return Ok(None) };
        // Without a sound copy there is nothing to restore. A database that this host writes is recovered by SQLite, and
        // may have commits that the log lacks.
        // Restoring the log's version would discard them. A database that is no suspect is left to the test for emptied
        // files below.
        if self.is_only_copy_lost(file)?
            || (self.lifecycle.suspects.contains(&file) && self.is_own_database(row))
        {
            self.lifecycle.suspects.remove(&file);
            return Ok(None);
        }
        if self.lifecycle.suspects.remove(&file) {
            // Mainly the times decide: an outage can leave those of an old version, but makes up no new ones.
            return Ok((!self.is_edit_despite_outage(row, file)?).then_some(file));
        }
        // A file that had lost its end before this start is suspect too, however old its version. As an edit, it would
        // shorten the file on all nodes.
        let (Some(outage), Some(seen)) = (self.lifecycle.outage_time, &row.seen) else {
            return Ok(None);
        };
        // A file that was shortened after the outage was detected is a user's work, and must not be filled again. So is
        // one that was shortened between the reboot and this start, which `is_edit_despite_outage` finds below.
        if seen.stat.kind != Kind::File || seen.stat.ctime >= outage {
            return Ok(None);
        }
        let Some(Record { body: Body::File { size, .. }, attributes, .. }) =
            self.index.record(file)?
        else {
            return Ok(None);
        };
        // A program's save may have lost all its bytes. And a small version that was placed again, as after `reject`, was
        // not synced, and may have lost some: no write of a program leaves that version's time. Any other change of a
        // file that is no suspect is an edit.
        let is_torn_copy = size <= INLINE_BYTES_MAX && seen.attributes().mtime == attributes.mtime;
        let has_lost_end = seen.stat.size < size && (seen.stat.size == 0 || is_torn_copy);
        Ok((has_lost_end && !self.is_edit_despite_outage(row, file)?).then_some(file))
    }

    /// Whether a power outage destroyed the only copy of a file, on the only node. Then the damaged file counts as its
    /// next version.
    pub(super) fn is_only_copy_lost(&self, file: FileId) -> Result<bool, Fatal> {
        // Without an outage, missing bytes are not its damage. With other members, one of them may have a sound copy,
        // which the damaged file would replace.
        if self.lifecycle.outage.is_none() || !self.peers().is_empty() {
            return Ok(false);
        }
        let Some(Body::File { content, size }) = self.index.record(file)?.map(|record| record.body)
        else {
            return Ok(false);
        };
        // The version can still be placed if it needs no bytes, or they are among the small contents that came with the
        // log (`incoming`), in staging or in the history. A failed look into staging counts as a copy, so that an error
        // does not give up a sound version. In the history only an object that can be opened counts, and no packed or
        // patched version.
        let is_at_hand = size == 0
            || self.inbound.incoming.has(file, content)
            || self.look_in_staging(content).may_exist()
            || self.disk.history.open_object(content).is_some();
        Ok(!is_at_hand)
    }

    /// The file that the log has at the place of a row without a base, if no other row stands for it. The outage may
    /// have lost the row that connected them.
    fn file_at_same_place(&self, row: &Placed) -> Result<Option<FileId>, Fatal> {
        let (Some(outage), Some(seen)) = (&self.lifecycle.outage, &row.seen) else {
            return Ok(None);
        };
        let Some(parent) = self.file_of(row.parent)? else { return Ok(None) };
        let Some(file) = self.index.lookup(parent, &row.name)? else { return Ok(None) };
        let fits = match (seen.stat.kind, self.index.record(file)?.map(|record| record.body)) {
            // The log may have another kind there, since the outage may have undone a replacement. Whether it is damage
            // or an edit is decided afterwards, by its times.
            (Kind::File, _) => true,
            // A symlink that was made after the outage was noticed is a user's.
            (Kind::Symlink, Some(Body::Symlink { .. })) => was_there(&seen.stat, outage.time),
            // Directories are recognised by their entries, in `outage_matching`.
            _ => false,
        };
        // If another row stands for the file, its link was not lost, and this one may be a user's new file. A repair
        // would give it a superseded base, so that it would count as no edit.
        Ok((fits && self.row_of(file)?.is_none()).then_some(file))
    }

    /// Whether the first scan is complete and no file is suspect any more.
    pub(in crate::engine) fn is_outage_settled(&mut self) -> Result<bool, Fatal> {
        if !self.has_scanned() {
            return Ok(false);
        }
        let ids: Vec<_> = self.lifecycle.suspects.iter().copied().collect();
        for id in ids {
            // A file that is not here is placed anew anyway, and an ignored one (`is_asleep`) is never compared.
            // Neither would be judged, so they would keep the outage open for ever.
            if !self.exists_on_disk(id)? || self.is_asleep(id)? {
                self.lifecycle.suspects.remove(&id);
            }
        }
        // A place that no walk has reached may have leftovers that are no suspects yet. Once the outage is closed, they
        // would be sent as a user's files.
        Ok(self.has_scanned_all()? && self.lifecycle.suspects.is_empty())
    }

    /// Whether a row has yet to be judged after a power outage.
    pub(in crate::engine) fn is_suspect(&self, row: &Placed) -> bool {
        row.base.as_ref().is_some_and(|base| self.lifecycle.suspects.contains(&base.id))
    }

    /// Takes a suspect directory that the log has deleted for damage. Another directory of the log may take it over,
    /// and its old attributes must not count as an edit of that one.
    pub(in crate::engine) fn give_up_suspect(
        &mut self,
        id: LocalId,
        row: Placed,
        file: FileId,
    ) -> Result<(), Fatal> {
        self.lifecycle.suspects.remove(&file);
        self.place_anew(id, row, file)
    }

    /// Whether a file of the log is on this disk, or a file without a base at its name.
    fn exists_on_disk(&self, id: FileId) -> Result<bool, Fatal> {
        if self.row_of(id)?.is_some() {
            return Ok(true);
        }
        let Some(record) = self.index.record(id)? else { return Ok(false) };
        let Some(parent) = self.row_of(record.parent)? else { return Ok(false) };
        // That may be the file itself, whose row the outage has lost. If it were no suspect, its damage would be sent.
        Ok(self.row_at(parent, &record.name)?.is_some_and(|(_, row)| row.base.is_none()))
    }

    /// Restores a file that a power outage damaged.
    pub(in crate::engine) fn recover(
        &mut self,
        id: LocalId,
        row: Placed,
        file: FileId,
    ) -> Result<(), Fatal> {
        // An intact file may have lost only its row. It does not count in the status as recovered.
        let agreed = self.agreed(file)?.map(|agreed| agreed.view);
        let is_intact = agreed.is_some() && self.actual(&row)?.known() == agreed;
        self.lifecycle.recovered += u64::from(!is_intact);
        // The entry is missing (it has no `seen`), and the log has renamed it since the last checkpoint. An older
        // rename is synced, so the outage cannot have undone it. The rows below then stay, and are judged singly.
        if row.seen.is_none() && self.is_renamed_since_floor(file)? {
            // The outage may have undone the rename, and left it where the scan could not look. The rows below it are
            // dropped, or their files would count as deleted.
            self.drop_rows_from(id)?;
        }
        self.place_anew(id, row, file)
    }

    fn is_renamed_since_floor(&self, file: FileId) -> Result<bool, Fatal> {
        let both = self.index.record(file)?.zip(self.outage_floor()?);
        Ok(both.is_some_and(|(record, floor)| record.named > floor))
    }

    /// Queues the agreed version of `file` for placing over a damaged file, which goes to the history.
    pub(in crate::engine) fn place_anew(
        &mut self,
        id: LocalId,
        mut row: Placed,
        file: FileId,
    ) -> Result<(), Fatal> {
        match self.actual(&row)? {
            // Without a row, the file is missing here and not deleted by a user. Repairs come here only with files that
            // were read. An unread one would be found again as a new file.
            Actual::Gone | Actual::Unread => self.set_row(id, None)?,
            Actual::Known(view) => {
                // With its present state as its base it is no edit, and any version of the log is newer.
                row.base = Some(Base::superseded(file, view));
                self.set_row(id, Some(&row))?;
            }
        }
        log::info!("event=recovered file={file} name=\"{}\"", row.name);
        self.inbound.unplaced.insert(file);
        Ok(())
    }

    /// The power outage that a former run detected, if its damage is not repaired yet.
    pub(in crate::engine) fn open_outage(&self) -> Result<Option<Outage>, Fatal> {
        Ok(self.meta("cut")?.and_then(|bytes| postcard::from_bytes(&bytes).ok()))
    }

    /// Stores an open outage; durable with the next checkpoint.
    pub(in crate::engine) fn note_outage(&mut self, outage: Outage) -> Result<(), Fatal> {
        let bytes = postcard::to_vec(&outage).map_err(|_| Fatal::Encode)?;
        self.lifecycle.outage = Some(outage);
        self.set_meta("cut", &bytes)
    }
}
