//! The order of a start after a power outage: scan, judge once, then work.
//!
//! The rows may be older or newer than the disk. So nothing is placed or proposed until the first scan has ended, and
//! the scan only records: a row follows its inode, and one that is not found stays missing. Then each row that differs
//! is [matched](super::outage_matching) and compared. What could not be read is judged when it is found, and keeps
//! the outage open until then.
//!
//! A *suspect* is a file that the outage may have damaged. While the outage is open, a suspect that differs from the
//! log is restored, unless the difference is provably a user's.

use pickbox_fs::Found;
use pickbox_raft_core::ids::Index;
use pickbox_types::name::Name;
use pickbox_types::observation::Hint;

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::outage::Outage;
use crate::engine::lifecycle::outage_matching::OutageSpan;
use crate::engine::pending::Look;
use crate::engine::sightings::left_out::LeftOut;
use crate::engine::sightings::owed_walk::Walk;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Whether the scan after a power outage has yet to end.
    pub(in crate::engine) fn is_recovering(&self) -> bool {
        self.lifecycle.outage.is_some() && !self.has_scanned()
    }

    /// The log is applied: notes what an open power outage may have undone.
    pub(super) fn begin_scan_after_outage(&mut self) -> Result<(), Fatal> {
        let Some(Outage { since, left, time }) = self.lifecycle.outage.clone() else {
            return Ok(());
        };
        // The outage can have undone only the entries after the floor, which a checkpoint had synced, and up to `over`,
        // the last one that existed then. `times` tell the daemon's changes on the disk from a user's later ones.
        let over = self.outage_over()?.unwrap_or(Index::MAX);
        let times = self.outage_times(time)?;
        self.lifecycle.outage_span =
            self.outage_floor()?.map(|since| OutageSpan { since, over, times });
        // A row may say that its entry waits in quarantine for a name, although the outage has undone that move.
        self.forget_undone_evictions()?;
        // `left` has the suspects that an earlier run stored, and `since` the entry after which all changes are
        // suspect. It is `None` once a checkpoint has put all remaining suspects into `left`.
        left.into_iter().try_for_each(|id| self.mark_suspect(id))?;
        since.map_or(Ok(()), |since| self.find_suspects(since))?;
        self.read_own_directories_again()
    }

    /// Leaves a row to the end of the scan, and returns whether it has to wait. Only a row that equals its base, and
    /// whose file is still in the log, is compared at once.
    pub(in crate::engine) fn awaits_scan(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<bool, Fatal> {
        if !self.is_recovering() {
            return Ok(false);
        }
        let both = self.actual(row)?.known().zip(row.base.as_ref());
        let may_differ = both.is_none_or(|(actual, base)| actual != base.view);
        // A difference may be damage, which must not be sent. An equal row that the log has deleted (`is_logged`) waits
        // for the sake of directories: comparing one ends its suspicion (`give_up_suspect`). `judge_after_outage` would
        // then not note its inodes, and if the outage has moved it, it could pass for a user's new directory.
        let waits = may_differ || !self.is_logged(row)?;
        if waits {
            // The look has no deadline: `judge_after_outage` takes the row up.
            // `delays_adoption` keeps an adoption of existing files from ending before this row is compared.
            self.pending.await_look(id, Look { delays_adoption: true, ..Look::until(u64::MAX) });
        }
        Ok(waits)
    }

    /// Takes in the hint of a name that is gone. A file that a user has deleted during the scan is no suspect any more,
    /// or it would be restored.
    pub(in crate::engine) fn note_deleted_in_scan(
        &mut self,
        parent: LocalId,
        name: &Name,
        hint: Hint,
    ) -> Result<(), Fatal> {
        // The daemon removes nothing during the scan. Later, the event may be the echo of its own work.
        if self.is_recovering()
            // Only an event proves a deletion. A name that a look merely misses may be lost to the outage, and that
            // loss would be sent to all hosts.
            && hint.has(Hint::WENT)
            // A file that was renamed within the folder is still there. Its damage would be sent as an edit.
            && !hint.has(Hint::PAIRED)
            && let Some((_, Placed { base: Some(base), .. })) = self.row_at(parent, name)?
        {
            self.lifecycle.suspects.remove(&base.id);
        }
        Ok(())
    }

    /// The scan has ended: judges all rows that wait, each after its directory.
    pub(super) fn judge_after_outage(&mut self) -> Result<(), Fatal> {
        // What is damaged may be of any entry, so no wait passes it: the files that are queued from here on count as
        // missing since the start of the log, until they are placed.
        self.inbound.unplaced.begin(Index::ZERO);
        // Rows that lost their names before this run, and that the scan has not found, are missing too.
        self.recheck_unnamed_rows()?;
        let mut rows = Vec::new();
        for id in self.pending.ids() {
            if let Some(row) = self.row(id)? {
                rows.push((self.depth(&row)?, id));
            }
        }
        // An entry is matched by the file of the log that its directory stands for, so directories go first.
        rows.sort_unstable();
        // The files of rows that are gone become free for the entries that were found.
        for &(_, id) in &rows {
            if let Some(row) = self.row(id)?
                // A suspect directory is looked for even if the scan has not reported it missing. A later report would
                // drop its inodes without `note_unfound`, and under another name it could then pass for a user's.
                && (self.pending.is_missing(id) || self.is_suspect_directory(&row))
                // After a failed look the entry may still be there. Its row would count as deleted, with all below it.
                && self.look_for(&row) == Found::Absent
            {
                // The outage may have moved it to where the scan could not look. Its inodes identify it there.
                if self.is_suspect_directory(&row) {
                    self.note_unfound(id)?;
                }
                self.vanished(id)?;
            }
        }
        // An ignore file that is matched may *pin* the entries beside it, that is, keep them on this host when its
        // rules go. So all rows are matched before any is read or sent.
        for &(_, id) in &rows {
            if let Some(mut row) = self.row(id)? {
                self.match_after_outage(id, &mut row)?;
            }
        }
        // A look that has to be repeated may find more, too.
        self.lifecycle.has_unscanned =
            self.has_unreached_entries()? || !self.sightings.lookups.is_empty();
        log::info!("event=power_cut_scanned rows={}", rows.len());
        rows.into_iter().try_for_each(|(_, id)| self.settle(id))
    }

    pub(in crate::engine) fn is_suspect_directory(&self, row: &Placed) -> bool {
        row.is_seen_directory() && self.is_suspect(row)
    }

    /// Whether a walk has reached all places where the outage may have left something. If the last of them has just
    /// come within reach, this asks for that walk.
    pub(super) fn has_scanned_all(&mut self) -> Result<bool, Fatal> {
        let is_hindered = self.has_unreached_entries()?;
        if std::mem::replace(&mut self.lifecycle.has_unscanned, is_hindered) && !is_hindered {
            // This is the walk that otherwise makes up for lost events.
            self.sightings.after_loss = Walk::Asked;
            self.ask_rescan(LocalId::ROOT)?;
        }
        // That walk has to be over, and so has any other walk of the folder that is under way (`is_walking`). If the
        // outage were closed before, the leftovers that they find would be sent as a user's files.
        Ok(!is_hindered
            && self.sightings.after_loss == Walk::Done
            && !self.deletions.held.is_walking())
    }

    /// Whether the outage may have left entries that no walk has seen. The outage stays open then, or they would pass
    /// for a user's when they are found.
    fn has_unreached_entries(&mut self) -> Result<bool, Fatal> {
        // The walk covers only the folder, so it misses the entries of a directory in quarantine.
        for id in self.pending.quarantined() {
            if self.is_directory(id)? {
                return Ok(true);
            }
        }
        let mut mounts = Vec::new();
        for (path, why) in self.sightings.left_out.iter() {
            let is_unknown = match why {
                // Anything may be in a directory that cannot be listed.
                LeftOut::Unlisted(_) => true,
                // If it has a row, it is known, and is judged as a suspect.
                LeftOut::Unreadable(_) | LeftOut::Attributes(_) => {
                    self.resolve_local(path)?.is_none()
                }
                LeftOut::Beyond | LeftOut::Mounted => {
                    mounts.push(path.clone());
                    false
                }
                // The other reasons hide nothing from the walk.
                _ => false,
            };
            // The daemon cannot have put anything at a path that the log never had.
            if is_unknown && !self.index.ever_at(path)?.is_empty() {
                return Ok(true);
            }
        }
        for point in mounts {
            // Only a mount that hides replicated files counts, and that is reported as a problem. One on a placeholder
            // may stay for good, and the outage would never end.
            if self.would_hide_files(&point)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
