//! Gets the contents that snapshots *pin* (need) into the history of this node.
//!
//! Most come by themselves, when a file is displaced. A node lacks one if a program there overwrote or deleted the
//! file, or if the node never had it. Then it is fetched like any content. The copies of `snapshot create --copy` are
//! fetched too: the content worker finds them in the folder, and shares their blocks where it can.
//!
//! Two things find such contents: each displaced content is looked for, and an *audit* passes over all pins. `Claims`
//! is a view of the committed index that says which snapshots need a content.

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::Reason;
use pickbox_types::record::Body;
use pickbox_types::snapshots::SnapshotKind;

use super::AuditStep;
use super::wanted::{Lack, WantedContent};
use crate::contents::{ContentCommand, FetchFailure};
use crate::engine::clock::TICK_MS;
use crate::engine::fatal::Fatal;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::index::Claims;
use crate::locate::Catalog;

/// Contents that each kind of work looks for in one tick, some 20 us each.
const PER_TICK: usize = 512;
/// The pass waits while so many contents are queued.
const QUEUED_MAX: usize = 4_096;

impl Engine {
    /// The periodic work. The index has just been committed, so other threads see the same pins.
    pub(in crate::engine) fn keeping_tick(&mut self) -> Result<(), Fatal> {
        if std::mem::take(&mut self.keeping.has_new_pins) {
            // The history's count of pinned bytes, which the status shows, is outdated after a change of the snapshots.
            self.disk.history.request_recount();
        }
        // Until the log is applied, the index may lack snapshots, and a pinned content would be judged as unpinned.
        if !self.is_live() {
            return Ok(());
        }
        // Two other parts use this tick: the search for the newest old version whose bytes are missing, and the
        // fetching of versions from before this node joined, or from while it was away.
        self.search_gap()?;
        self.backfill_tick()?;
        // The history removes no recent object until it is told whether that is pinned (`settle`). Without snapshots,
        // none is. But contents that are still wanted for a snapshot that was just deleted (`due_ms`) have to go
        // through the steps below, which drop them and end their fetches.
        if self.index.snapshots().all().is_empty() && self.keeping.wanted.due_ms().is_none() {
            self.keeping.audit.next = None;
            // With no snapshot, the audit is complete. While `done` is `None`, the status would call no later snapshot
            // whole.
            self.keeping.audit.done = Some(Index::ZERO);
            return self.disk.history.settle(|_| Ok(false));
        }
        // No object has entered the history since the last tick (`has_recent`), and no audit or fetch is due, so the
        // view of the index is not needed. With a recent object, this shortcut would count a pinned one as unpinned.
        if !self.disk.history.has_recent()
            && self.pins_due_ms().is_none_or(|ms| ms > self.clock.now_ms)
        {
            return self.disk.history.settle(|_| Ok(false));
        }
        let claims = self.disk.history.claims(&self.index.reader())?;
        self.disk.history.settle(|content| claims.is_pinned(content))?;
        // Until the first scan has ended, the rows cannot tell whether a content is still in the folder. It could be
        // fetched needlessly, or be reported as lost.
        if !self.has_scanned() {
            return Ok(());
        }
        for _ in 0..PER_TICK {
            let Some((content, size)) = self.keeping.wanted.unchecked.pop_front() else { break };
            self.look_for_pinned(&claims, content, size)?;
        }
        self.audit_pins(&claims)?;
        self.end_failed_fetches();
        self.keeping.wanted.wake(self.clock.now_ms);
        self.fetch_pinned(&claims)
    }

    fn pins_due_ms(&self) -> Option<u64> {
        if self.keeping.audit.next.is_some() { Some(0) } else { self.keeping.wanted.due_ms() }
    }

    /// When the next tick is needed.
    pub(in crate::engine) fn keeping_deadline(&self) -> Option<u64> {
        let waits = self.disk.history.has_recent()
            || self.keeping.completeness.search.is_some()
            || !self.keeping.backfill.is_done();
        let pins = self.pins_due_ms().map(|due_ms| due_ms.max(self.clock.now_ms + TICK_MS));
        self.next_tick(waits).into_iter().chain(pins).min().filter(|_| self.is_live())
    }

    /// Starts the work that follows when a snapshot was created or deleted.
    pub(in crate::engine) fn pins_changed(&mut self) {
        self.keeping.has_new_pins = true;
        self.keeping.wanted.hurry();
        // An ordinary snapshot is of the present, so its contents are noticed when they are displaced. The one that
        // keeps a service's cut from before a mass change (`Held`) can be of an earlier moment, whose contents are
        // displaced already.
        if self.index.snapshots().all().iter().any(|snapshot| snapshot.kind == SnapshotKind::Held) {
            self.keeping.audit_again();
        }
        // A new snapshot with `--copy` needs copies of all current files. `audit.copied` is the newest one for which a
        // pass has begun. Without the comparison, each change of the snapshots would cost a pass over all files.
        let newest = self.index.snapshots().newest_copied();
        if newest > self.keeping.audit.copied {
            self.keeping.audit_again();
            // It must not rely on a damaged copy, so those that exist are read first. That is done only when the last
            // entry has created the snapshot, and not again at each start. A snapshot is of the index before the entry
            // that creates it, and `is_live` is false while a start replays that entry.
            if let Some(snapshot) = newest
                && snapshot.next() == self.index.position().index
                && self.is_live()
            {
                self.keeping.audit.verifying = newest;
                self.out.push_back(Outgoing::Content(ContentCommand::VerifyCopies(snapshot)));
            }
        }
    }

    /// Looks for the contents of snapshots again, because an object of the history was corrupt and is removed.
    pub(in crate::engine) fn object_was_corrupt(
        &mut self,
        content: ContentId,
    ) -> Result<(), Fatal> {
        if self.disk.history.claims(&self.index.reader())?.is_pinned(content)? {
            self.keeping.corrupt.insert(content);
        }
        self.keeping.audit_again();
        Ok(())
    }

    /// Does the next step of the pass over all contents of snapshots.
    fn audit_pins(&mut self, claims: &Claims) -> Result<(), Fatal> {
        // A full queue would grow by all pins that are missing. While the existing copies are being read (`verifying`),
        // the pass would count a damaged one as present.
        if self.keeping.wanted.queued() >= QUEUED_MAX || self.keeping.audit.verifying.is_some() {
            return Ok(());
        }
        let mut contents = Vec::new();
        self.keeping.audit.next = match self.keeping.audit.next.take() {
            None => return Ok(()),
            Some(AuditStep::Begin) => {
                self.keeping.audit.copied = self.index.snapshots().newest_copied();
                Some(AuditStep::Pins(None))
            }
            Some(AuditStep::Pins(after)) => {
                let mut pins = self.index.pins(after, PER_TICK)?;
                contents.extend(pins.iter().map(|pin| (pin.content, pin.size)));
                let is_full_page = contents.len() == PER_TICK;
                match pins.pop() {
                    Some(last) if is_full_page => Some(AuditStep::Pins(Some(last))),
                    // Only a snapshot with `--copy` needs the current files in the history.
                    _ => self.keeping.audit.copied.map(|_| AuditStep::Files(None)),
                }
            }
            Some(AuditStep::Files(after)) => {
                let records = self.index.records(after, PER_TICK)?;
                contents.extend(records.iter().filter_map(|(_, record)| match record.body {
                    Body::File { content, size } => Some((content, size)),
                    _ => None,
                }));
                records.get(PER_TICK - 1).map(|(last, _)| AuditStep::Files(Some(*last)))
            }
        };
        if self.keeping.audit.next.is_none() {
            // The status may now call snapshots whole, except those with `--copy` that are newer than this pass.
            self.keeping.audit.done = Some(self.keeping.audit.copied.unwrap_or_default());
        }
        for (content, size) in contents {
            self.look_for_pinned(claims, content, size)?;
        }
        Ok(())
    }

    /// Notes a content as wanted if a snapshot needs it in the history, and it is not there.
    fn look_for_pinned(
        &mut self,
        claims: &Claims,
        content: ContentId,
        size: u64,
    ) -> Result<Option<Lack>, Fatal> {
        // An empty content has no bytes, and one that no snapshot needs is not worth a fetch. `secures` says that the
        // history has it already, at its full size.
        if size == 0 || !claims.is_pinned(content)? || self.disk.history.secures(content, size) {
            return Ok(None);
        }
        let spans = claims.spans_of(content)?;
        let lack = if claims.is_current(&content.0)? {
            let mut copied =
                self.index.snapshots().all().iter().filter(|snapshot| snapshot.is_copied);
            // A current file has the content: it was only renamed, or another one has the same bytes. That is enough,
            // except for a snapshot with `--copy`.
            if !copied.any(|snapshot| spans.iter().any(|span| span.contains(&snapshot.index))) {
                return Ok(None);
            }
            Lack::Uncopied
        } else if self.index.reader().holders(content)?.is_empty() {
            // No file on this disk has it either: `holders` asks the rows, and `is_current` the log. A node keeps each
            // file that it removes for another one, so if the file was deleted, a program here did that. A content
            // without a row counts as deleted, since a snapshot can outlast the list of versions. Only this kind of
            // loss is excused in scheduled snapshots, and corruption must not pass for it.
            let was_deleted =
                claims.row_of(content)?.is_none_or(|row| row.reason == Reason::Deleted);
            if was_deleted && !self.keeping.corrupt.contains(&content) {
                Lack::Deleted
            } else {
                Lack::Missing
            }
        } else {
            // The log has displaced it, but it is still on this disk, and enters the history when its file is replaced.
            Lack::Leaving
        };
        // A content is reported as lost after two failures. Without other nodes no fetch can succeed, so the first is
        // counted at once, which only brings the report one pause earlier. The other two kinds are still on this disk.
        let is_lost = matches!(lack, Lack::Missing | Lack::Deleted) && self.peers().is_empty();
        let failed = is_lost.then_some((FetchFailure::NobodyHasIt, 1));
        self.keeping.wanted.note(content, WantedContent { size, lack, spans, failed });
        Ok(Some(lack))
    }

    /// Begins to fetch the queued contents that are still wanted.
    fn fetch_pinned(&mut self, claims: &Claims) -> Result<(), Fatal> {
        let now_ms = self.clock.now_ms;
        let is_alone = self.peers().is_empty();
        for _ in 0..PER_TICK {
            let Some((content, size)) = self.keeping.wanted.next() else { break };
            // Since it was queued, the content may have arrived, or its snapshot may have been deleted.
            match self.look_for_pinned(claims, content, size)? {
                None => self.keeping.wanted.remove(content),
                // It enters the history by itself when its file is replaced, so a fetch would be wasted.
                Some(Lack::Leaving) => self.keeping.wanted.rest(content, None, now_ms),
                // There is nobody to ask. An `Uncopied` content is fetched even then, since the worker finds it in the
                // folder.
                Some(Lack::Missing | Lack::Deleted) if is_alone => {
                    self.keeping.wanted.rest(content, Some(FetchFailure::NobodyHasIt), now_ms);
                }
                Some(Lack::Missing | Lack::Deleted | Lack::Uncopied) => {
                    self.keeping.wanted.begin_fetch(content, size);
                    self.fetch_from(content, size, Vec::new());
                }
            }
        }
        Ok(())
    }

    /// Gives up the fetches that have failed or were ended by others, so that the rest gets its turn.
    fn end_failed_fetches(&mut self) {
        for content in self.keeping.wanted.fetching() {
            let failure = self.contents.transfers.failure_of(content);
            // A fetch that is gone without a failure was ended by another part of the engine, and nothing will arrive.
            if failure.is_some() || !self.contents.transfers.fetching.contains(&content) {
                self.keeping.wanted.end_fetch(content);
                self.keeping.wanted.rest(content, failure, self.clock.now_ms);
                self.release_unwanted(Some(content));
            }
        }
    }

    /// Moves a content from staging to the history, unless a file of the folder needs it first. Returns whether the
    /// history has it.
    pub(super) fn keep_fetched(&mut self, content: ContentId) -> Result<bool, Fatal> {
        // A file of the log that is not placed yet (`unplaced_size`), or the repair of a corrupt one (`scrubs`),
        // expects the content in staging. Moving it away would leave them without it.
        if self.unplaced_size(content)?.is_none() && !self.scrubs.wants(content) {
            self.retire_staged(content, self.me);
        }
        let is_kept = self.disk.history.has(content);
        if is_kept {
            // No log entry has these bytes, so the next checkpoint syncs them. The one byte only says that a checkpoint
            // is owed.
            self.lifecycle.unsynced.insert_all();
            self.lifecycle.bytes_since_checkpoint += 1;
        }
        Ok(is_kept)
    }

    /// Moves a content that has arrived in staging into the history, if it was fetched for a snapshot, and begins the
    /// next fetches.
    pub(in crate::engine) fn pinned_content_came(
        &mut self,
        content: ContentId,
    ) -> Result<(), Fatal> {
        // It was fetched for something else, which expects it in staging.
        if !self.keeping.wanted.end_fetch(content) {
            return Ok(());
        }
        if self.keep_fetched(content)? {
            self.keeping.wanted.remove(content);
        } else {
            // A file or a repair needs it first, or the move failed. It is looked for again later, and fetched anew if
            // necessary.
            self.keeping.wanted.rest(content, None, self.clock.now_ms);
        }
        // With pins that are not committed yet, the old view would drop contents that are wanted.
        if self.lifecycle.index_changed {
            return Ok(());
        }
        self.fetch_pinned(&self.disk.history.claims(&self.index.reader())?)
    }
}
