//! Asks the content worker to read the large files that are [in doubt](super::doubts): they may have been written
//! although their size and times are unchanged.
//!
//! The doubt is all that tells such a write from corruption (*rot*). Once it is lost, a scrub would undo the write. So
//! it is settled by a reading soon, before a flush, or by the next run.

use pickbox_types::name::RelPath;

use crate::contents::ContentCommand;
use crate::engine::fatal::Fatal;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::locate::LocalFile;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// Sends the files whose pause is over to the worker. The pause keeps a file that is opened all the time from being
    /// read each time. A doubt ends if its row is gone, has no content and is read anyway, or is in quarantine, where
    /// the sweep looks for edits.
    pub(super) fn check_doubts(&mut self) -> Result<(), Fatal> {
        for id in self.scrubs.doubts.take_due(self.clock.now_ms) {
            if !self.check_file(id)? {
                self.scrubs.doubts.remove(id);
            }
        }
        Ok(())
    }

    /// Makes pending work of the files that may have a write that their times hide, so that a flush waits for it.
    pub(in crate::engine) fn read_doubts_below(&mut self, below: &RelPath) -> Result<(), Fatal> {
        // The other doubts are only about further hard links, with no sign of a writer. Other bytes in such a file may
        // be rot, which the reading below would send to all hosts as an edit. They are left to the worker's check.
        for id in self.scrubs.doubts.of_writers().collect::<Vec<_>>() {
            if !self.path_of_row(id)?.is_some_and(|path| path.is_within(below)) {
                continue;
            }
            // The flush waits for a pending row already. A file that may be rotten must not be read as an edit. The
            // files of a service are left to its cuts, which have doubts of their own.
            if self.pending.is_unsettled(id) || self.scrubs.distrusts(id) || self.is_cut_row(id)? {
                continue;
            }
            if let Some(row) = self.row(id)?.filter(|row| row.content().is_some()) {
                self.scrubs.doubts.remove(id);
                // This has the file read although its size and times are unchanged. Other bytes in it are then an edit.
                self.read_racy(id, row)?;
            }
        }
        Ok(())
    }

    /// Asks the worker to compare the file of a row with the row's content. False if the row has none.
    pub(in crate::engine) fn check_file(&mut self, id: LocalId) -> Result<bool, Fatal> {
        let file = self.row(id)?.map_or(Ok(None), |row| self.local_file(id, &row))?;
        let Some(file) = file else { return Ok(false) };
        self.out.push_back(Outgoing::Content(ContentCommand::Check(Box::new(file))));
        Ok(true)
    }

    /// What the worker needs to read the file of a row; `None` if the row has no content or no path.
    pub(super) fn local_file(&self, id: LocalId, row: &Placed) -> Result<Option<LocalFile>, Fatal> {
        let (Some(content), Some(seen)) = (row.content(), &row.seen) else { return Ok(None) };
        Ok(self.path_of_row(id)?.map(|path| LocalFile { row: id, path, stat: seen.stat, content }))
    }

    /// Prepares a stop. Doubts are not stored, so the rows of all files that may have been written forget their
    /// contents, and the next run reads them. The files that are known to be rotten are stored. A kill skips this. A
    /// start reads only the files that changed shortly before it, so a hidden write to any other counts as rot, which
    /// is a documented limit.
    pub(in crate::engine) fn save_doubts(&mut self) -> Result<(), Fatal> {
        let suspects = &self.scrubs.suspects;
        // These may be rotten, but a write cannot be excluded, for example one through another hard link.
        // A suspect without such a risk keeps its content, or the next run would send its rot as an edit.
        let at_risk =
            |id: &LocalId| suspects.get(*id).is_some_and(|suspect| suspect.risk.is_some());
        let linked: Vec<_> = suspects.ids().filter(at_risk).collect();
        // A file that was read while it was open may get further bytes under the same times, and be closed unseen.
        let mut open = Vec::new();
        for path in &self.sightings.open_for_writing {
            open.extend(self.resolve_local(path)?);
        }
        for id in std::mem::take(&mut self.scrubs.doubts).into_rows().chain(linked).chain(open) {
            self.forget_content(id)?;
        }
        // These files were last changed by a rename, a link or a `chmod`. Without the note, the next run would read
        // them again as recently changed, and send any rot in them as an edit.
        self.save_explained()?;
        self.save_rotten()
    }

    /// Removes the content from a row, so that its file is read again.
    pub(in crate::engine) fn forget_content(&mut self, id: LocalId) -> Result<(), Fatal> {
        let Some(mut row) = self.row(id)?.filter(|row| row.content().is_some()) else {
            return Ok(());
        };
        if let Some(seen) = &mut row.seen {
            seen.body = None;
        }
        self.set_row(id, Some(&row))
    }
}
