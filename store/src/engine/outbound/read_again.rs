//! Files that have to be read again before anything is decided about them.
//!
//! Such a row waits for a *look*: a report of the watcher on its file. Requests to the watcher can be lost when it is
//! busy, so each look has a time at which it is asked for again.

use pickbox_types::name::RelPath;

use crate::engine::fatal::Fatal;
use crate::engine::pending::Look;
use crate::engine::pending::explanation::FlushRule;
use crate::engine::ports::WatchRequest;
use crate::engine::sightings::LOOK_MS;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// How often a resting file is looked at. It may have stopped changing, and then need not rest any longer.
const REPLAN_MS: u64 = 500;

impl Engine {
    /// Asks the watcher to read the file of a row again. Until then nothing is decided about it.
    pub(in crate::engine) fn look_again(&mut self, id: LocalId) -> Result<(), Fatal> {
        let Some(mut row) = self.row(id)? else { return Ok(()) };
        if row.parent == LocalId::QUARANTINE {
            // The watcher sees nothing outside the folder. The sweep of the quarantine reads each file there whose
            // content is unknown.
            if let Some(seen) = &mut row.seen {
                seen.body = None;
            }
            self.pending.quarantine(id);
            return self.set_row(id, Some(&row));
        }
        let above = self.path_of_row(row.parent)?;
        // The watcher may take a millisecond for each look that is outstanding. To ask again sooner would only add to
        // its work, until its queue overflows and the whole folder has to be walked.
        let patience_ms = LOOK_MS + u64::try_from(self.pending.look_count()).unwrap_or(u64::MAX);
        let at_ms = self.clock.now_ms.saturating_add(patience_ms);
        self.await_look(id, &row, at_ms)?;
        // Without a path there is nothing to ask for now. `retry_looks` comes back to the row.
        if let Some(above) = above {
            self.ask_watch(WatchRequest::Examine(above.join(&row.name)));
        }
        Ok(())
    }

    /// Decides nothing about a row until the watcher reports it. The watcher is asked at `at_ms`.
    pub(in crate::engine) fn await_look(
        &mut self,
        id: LocalId,
        row: &Placed,
        at_ms: u64,
    ) -> Result<(), Fatal> {
        self.note_look(id, row, Look::until(at_ms))
    }

    /// Lets a file that keeps changing *rest*: puts off its next version until this time, or until a flush waits for
    /// it.
    pub(in crate::engine) fn rest_until(
        &mut self,
        id: LocalId,
        row: &Placed,
        until_ms: u64,
    ) -> Result<(), Fatal> {
        let at_ms = until_ms.min(self.clock.now_ms + REPLAN_MS);
        self.note_look(id, row, Look { is_rest: true, ..Look::until(at_ms) })
    }

    fn note_look(&mut self, id: LocalId, row: &Placed, look: Look) -> Result<(), Fatal> {
        // A node that *adopts* a folder first compares the files that were in it with the log, so it waits for their
        // looks. It must not wait for a file outside the folder: that comes back only when placing goes on, which is
        // after the adoption. Nor does it wait for a file that was written since the adoption began, which a busy
        // program could keep up for ever. But if an operator decides about the file, only the look can show a write.
        let is_old = row.seen.as_ref().is_some_and(|seen| self.is_old(seen));
        let delays_adoption =
            (is_old || self.is_up_for_decision(id, row)) && self.path_of_row(row.parent)?.is_some();
        self.pending.await_look(id, Look { delays_adoption, ..look });
        Ok(())
    }

    /// Repeats the requests that the watcher did not answer. It may have been too busy.
    pub(in crate::engine) fn retry_looks(&mut self) -> Result<(), Fatal> {
        let late = self.pending.looks().filter(|(_, look)| look.at_ms <= self.clock.now_ms);
        let late: Vec<_> = late.map(|(id, _)| id).collect();
        for id in late {
            if self.flush_rule(id) == FlushRule::NamesOpen {
                // The row waits because a program has the file open; `NamesOpen` is how a flush treats just that wait.
                // That time must not be reported as a stall of this node.
                self.pending.excuse(id);
            }
            self.pending.end_look(id);
            if id == LocalId::ROOT {
                // The folder's own row stands for requests that the watcher had no room for. A walk makes up for them.
                log::warn!("event=watch_busy action=\"the folder is rescanned\"");
                self.ask_watch(WatchRequest::Rescan(RelPath::root()));
                continue;
            }
            match self.row(id)? {
                // The watcher reports nothing at an ignored path, so asking again would never end.
                Some(row) if self.settle_ignored(id, &row)? => {}
                // This asks again if the row still has its path. Otherwise no look can find it, and it counts as missing
                // or deleted.
                _ => self.end_missing(id)?,
            }
        }
        Ok(())
    }
}
