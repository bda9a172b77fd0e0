//! Finds the files of a disk that differs from the log, although this host wrote them: after it lost a turn, or came
//! back with less than it had sent, or with more. `put_back` sets aside those that it may not send.

use pickbox_types::name::RelPath;
use pickbox_types::record::{Body, FileId};

use crate::engine::clients::explain::PendingItem;
use crate::engine::fatal::Fatal;
use crate::engine::pending::reason::Wait;
use crate::engine::ports::WatchRequest;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Whether a row has a file that an adopted folder brought along in a service of this host, and that is no version
    /// of the log. The service has to start on the cluster's state alone. With such a file, say a segment of a
    /// write-ahead log that was deleted long ago, it would start on a state that never existed.
    pub(in crate::engine) fn is_leftover_of_service(
        &mut self,
        id: LocalId,
        row: &Placed,
    ) -> Result<bool, Fatal> {
        // The only server has no other state to go by, so its folder counts.
        if !self.adopts_former() || self.index.members().servers().count() == 1 {
            return Ok(false);
        }
        let (None, Some(seen)) = (&row.base, &row.seen) else { return Ok(false) };
        let directory = self.own_directory(id)?;
        if directory.is_none_or(|directory| self.index.services().at(&directory).is_none()) {
            return Ok(false);
        }
        // What was written since is the work of the service or its admin. But the daemon itself changes a directory
        // when it removes the leftovers in it, and a database when it rolls a journal back.
        Ok(self.is_old(seen)
            || (self.lifecycle.predates_adoption(&seen.stat)
                && (row.is_seen_directory() || self.open_database(row).may_exist())))
    }

    /// Whether such a file is still being read or set aside, after all else is compared. The service must not start
    /// meanwhile, and the adoption must not end, or the file would be sent.
    pub(in crate::engine) fn has_leftovers_of_services(&mut self) -> Result<bool, Fatal> {
        if !self.adopts_former() || self.writers.own.is_empty() || !self.has_adopted() {
            return Ok(false);
        }
        for id in self.pending.ids().collect::<Vec<_>>() {
            if matches!(self.pending.reason(id), Some(Wait::Look { .. } | Wait::Offered))
                && let Some(row) = self.row(id)?
                && self.is_leftover_of_service(id, &row)?
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Has all files of a lost turn compared, so that each difference raises the problem.
    pub(in crate::engine) fn compare_lost_turn(
        &mut self,
        directory: &RelPath,
    ) -> Result<(), Fatal> {
        self.writers.lost.insert(&self.index, directory.clone())?;
        // The first scan covers a turn that is lost during the replay.
        if self.is_live() {
            self.ask_watch(WatchRequest::Rescan(directory.clone()));
        }
        for (id, file) in self.files_with_unproven_bytes(directory)? {
            self.mark_suspect(file)?;
            self.settle(id)?;
        }
        Ok(())
    }

    /// Has all files read that this host was the writer of when its power failed, so that it sends each write that it
    /// had stored.
    pub(in crate::engine) fn read_own_directories_again(&mut self) -> Result<(), Fatal> {
        for directory in self.writers.own.clone() {
            for (id, file) in self.files_with_unproven_bytes(&directory)? {
                if self.cuts.covers(&directory) {
                    // The next cut reads a suspect, and takes what the disk has. The outage stays open until then, so
                    // a restart forgets none of them, and the history keeps the cut before.
                    self.mark_suspect(file)?;
                } else {
                    // Here other bytes in a suspect would be undone as damage.
                    self.lifecycle.racy.distrust_times(id);
                }
            }
        }
        Ok(())
    }

    /// The files of the log in a directory whose rows may not name their bytes. `fdatasync` stores no times, so an
    /// outage can leave new bytes under old times in any file, however long it had rested. Nothing else does that.
    fn files_with_unproven_bytes(
        &mut self,
        directory: &RelPath,
    ) -> Result<Vec<(LocalId, FileId)>, Fatal> {
        let top = self.resolve_local(directory)?.filter(|_| self.lifecycle.outage.is_some());
        let Some(top) = top else { return Ok(Vec::new()) };
        let mut files = Vec::new();
        for id in self.rows().below(top, usize::MAX / 2)?.unwrap_or_default() {
            let row = self.row(id)?.filter(|row| row.content().is_some());
            files.extend(row.and_then(|row| row.base).map(|base| (id, base.id)));
        }
        Ok(files)
    }

    /// Whether a row is a file or a symlink in the directory of a lost turn. A directory has no data of its own.
    pub(super) fn is_of_lost_turn(&self, id: LocalId, row: &Placed) -> Result<bool, Fatal> {
        let was_directory = row.base.as_ref().is_some_and(|base| base.view.body == Body::Directory);
        let is_directory = if row.seen.is_some() { row.is_seen_directory() } else { was_directory };
        let paths = self.paths_of_item(PendingItem::Row(id))?;
        Ok(!is_directory && paths.iter().any(|path| self.writers.lost.covers(path)))
    }

    /// Forgets the lost turns whose files are all compared. Later changes there are those of any standby.
    pub(in crate::engine) fn end_lost_directories(&mut self) -> Result<(), Fatal> {
        if self.lifecycle.outage.is_some() {
            return Ok(());
        }
        for directory in self.writers.lost.walked() {
            let mut has_work = false;
            for id in self.pending.ids().filter(|id| self.pending.is_unsettled(*id)) {
                let paths = self.paths_of_item(PendingItem::Row(id))?;
                has_work |= paths.iter().any(|path| path.is_within(&directory));
            }
            if !has_work {
                self.writers.lost.remove(&self.index, &directory)?;
            }
        }
        Ok(())
    }
}
