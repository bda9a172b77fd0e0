//! Reads files again that may have changed unseen at the end of the last run.
//!
//! A second write within one tick of the file system's clock can leave size and times as they were. While the daemon
//! runs, an event reveals it; around a stop, nothing does. So the first scan reads the *racy* files: those that changed
//! shortly before the last journal write. Otherwise such an edit would never be sent, and a scrub would undo it as
//! corruption.
//!
//! A change time is *explained* if events showed that it came from a rename, a link or a `chmod`. Such a file is not
//! read again, because corruption in it would be sent as an edit.

use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::time::Time;

use crate::engine::cuts::noted_turns;
use crate::engine::fatal::Fatal;
use crate::engine::sightings::attribute_review::AttributeReview;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

/// A change must be this much older than the last journal to be certainly seen: the time from the stop of the watcher
/// to the last journal at a clean stop, plus the coarsest clock (2 s).
const MARGIN_SECS: i64 = 15;
/// The margin on a host that was the writer of a service. Its [files in doubt](pickbox_types::cuts::doubts) are not
/// stored, and a write that was queued in the kernel (`io_submit`, `io_uring`) may have landed since they were read.
/// Such a write sets the times when it is submitted, so its change time can be well before the stop.
const WRITER_MARGIN_SECS: i64 = 120;

/// The row of the engine's table with the change time from which on files are racy.
const RACY_ROW: &str = "racy";
/// The row with the explained changes of the last run, if it stopped cleanly.
const EXPLAINED_ROW: &str = "explained";

impl Engine {
    /// Finds out which files to read again. The time is stored until a first scan is complete, because this run may end
    /// before.
    pub(in crate::engine) fn begin_racy(&mut self) -> Result<(), Fatal> {
        self.load_explained()?;
        // A noted turn means that this host took the cuts of a service as its writer.
        let secs = if noted_turns::all(&self.index)?.is_empty() {
            MARGIN_SECS
        } else {
            WRITER_MARGIN_SECS
        };
        let margin = |last: Time| Time { secs: last.secs.saturating_sub(secs), ..last };
        let former = self.rows.former_written().map(margin);
        let open = self.meta(RACY_ROW)?.and_then(|bytes| postcard::from_bytes(&bytes).ok());
        // An earlier run may have ended before it had read its own racy files.
        self.lifecycle.racy.since = former.into_iter().chain(open).min();
        // A second change of attributes can hide in the same way.
        self.sightings.review = AttributeReview::new(self.lifecycle.racy.since);
        let Some(since) = self.lifecycle.racy.since else { return Ok(()) };
        let bytes = postcard::to_vec(&since).map_err(|_| Fatal::Encode)?;
        self.set_meta(RACY_ROW, &bytes)
    }

    /// Stores the explained changes at a clean stop.
    pub(in crate::engine) fn save_explained(&mut self) -> Result<(), Fatal> {
        let rows = &self.lifecycle.explained.rows;
        if rows.is_empty() {
            return Ok(());
        }
        let bytes = postcard::to_vec(rows).map_err(|_| Fatal::Encode)?;
        self.set_meta(EXPLAINED_ROW, &bytes)
    }

    fn load_explained(&mut self) -> Result<(), Fatal> {
        let Some(bytes) = self.meta(EXPLAINED_ROW)? else { return Ok(()) };
        for (id, ctime) in postcard::from_bytes::<Vec<(LocalId, Time)>>(&bytes).unwrap_or_default()
        {
            // The explanation holds only for the change that it was noted for.
            if self.seen_stat(id)?.is_some_and(|stat| stat.ctime == ctime) {
                self.lifecycle.racy.done.insert(id);
            }
        }
        // If this run ends before its first scan, the next one reads these files after all.
        self.drop_meta(EXPLAINED_ROW)
    }

    /// The first scan is complete, so all racy files are being read. A large one is read even after a restart, since
    /// its row has lost its content. A small one only awaits a look of the watcher, which is not stored. The stored
    /// time goes only with the next checkpoint, so after a kill before that, the next run reads the file. If a
    /// checkpoint and the end of the run both come before the look, the file is not read again.
    pub(in crate::engine) fn end_racy(&mut self) -> Result<(), Fatal> {
        match std::mem::take(&mut self.lifecycle.racy).since {
            Some(_) => self.drop_meta(RACY_ROW),
            None => Ok(()),
        }
    }

    /// Reads a file again although its size and times are the same.
    pub(in crate::engine) fn read_racy(
        &mut self,
        id: LocalId,
        mut row: Placed,
    ) -> Result<(), Fatal> {
        self.lifecycle.racy.was_read(id);
        if row.seen.as_ref().is_some_and(|seen| seen.stat.size <= INLINE_BYTES_MAX) {
            // The watcher reads a small file whenever it looks at it.
            return self.look_again(id);
        }
        // A large file is read when its row has no content.
        if let Some(seen) = &mut row.seen {
            seen.body = None;
        }
        self.set_row(id, Some(&row))?;
        // Without a base it has to be sent anyway, so hashing it first would read it twice.
        //
        // A proposal in flight is about to change the base. Against the old base, the proposed bytes would look like a
        // new edit, and the reading would be wasted. `settle` leaves such a row until the outcome is known.
        //
        // A database in use may be torn or lack commits, so it can only be read through a copy.
        if row.base.is_some() && !self.pending.is_in_flight(id) && !self.needs_database_copy(&row) {
            // It is nearly always as it was. `settle` would offer the unread file, and all other nodes would copy it
            // before its hash is known.
            return self.hash_locally(id, &row);
        }
        self.settle(id)
    }
}
