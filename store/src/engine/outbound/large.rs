//! Contents of large files: events of the content worker, and the staging directory.

use pickbox_fs::FolderError;
use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::record::{Body, FileId};
use pickbox_types::stat::Stat;

use crate::agreed::Touched;
use crate::contents::{ContentCommand, ContentEvent, FetchFailure, FetchForm, Ticket};
use crate::engine::clients::pending_transactions::Part;
use crate::engine::cuts::CutEvent;
use crate::engine::disk::state_dir::names_in;
use crate::engine::fatal::Fatal;
use crate::engine::inbound::staged::{content_of_whole, whole_name};
use crate::engine::outbound::transfers::content_of;
use crate::engine::pending::Holders;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Seen};

/// Most files that are checked for whether they lack a content.
const HOLDERS_MAX: usize = 64;

impl Engine {
    /// Handles an event of the content worker.
    pub(in crate::engine) fn content_event(&mut self, event: ContentEvent) -> Result<(), Fatal> {
        self.step_cuts(CutEvent::Content(&event))?;
        match event {
            ContentEvent::Held { ticket, content, size, stat, holders } => {
                let holders = holders.into_iter().collect();
                self.content_held(ticket, Part { content, size, holders }, stat)?;
            }
            ContentEvent::SmallSnapshot { ticket, stat, bytes } => {
                self.small_snapshot_made(ticket, stat, bytes)?;
            }
            ContentEvent::NoLongerHeld(_) => {}
            ContentEvent::Over(over) => self.contents.staging_gc.offered(&over),
            ContentEvent::Refused { ticket, peer, reason } => {
                self.offer_refused(ticket, peer, reason)?;
                self.part_is_refused(ticket, peer, reason);
            }
            ContentEvent::Changed(ticket) => self.offer_failed(ticket)?,
            ContentEvent::Failed { ticket, reason } => {
                log::warn!("event=offer_failed reason=\"{reason}\"");
                self.pending.row_of(ticket).map_or(Ok(false), |id| self.check_file(id))?;
                self.offer_failed(ticket)?;
            }
            ContentEvent::Fetched(content) => {
                self.contents.transfers.fetching.remove(&content);
                self.contents.transfers.fetch_over(content);
                self.contents.staging_gc.fetched(content);
                self.read_content_came(content)?;
                self.repair_version(content)?;
                self.repair_with(content)?;
                self.content_came(content)?;
                self.pinned_content_came(content)?;
                self.old_version_came(content)?;
            }
            ContentEvent::Bytes(content, bytes) => {
                self.contents.transfers.fetching.remove(&content);
                self.contents.transfers.fetch_over(content);
                if self.is_wanted_in_staging(content) {
                    self.fetch_from(
                        content,
                        u64::try_from(bytes.len()).unwrap_or_default(),
                        Vec::new(),
                    );
                }
                self.bytes_came(content, &bytes)?;
            }
            ContentEvent::Patchable(content) => self.patches_came(content)?,
            ContentEvent::FetchFailed { content, reason } => self.fetch_failed(content, reason),
            ContentEvent::VerifiedAfterOutage => self.versions_checked_after_outage(),
            ContentEvent::VerifiedCopies(snapshot) => self.keeping.copies_verified(snapshot),
            ContentEvent::Corrupt(content) => {
                log::warn!("event=rotten_history content={content}");
                self.object_was_corrupt(content)?;
                self.version_damaged(content)?;
            }
            ContentEvent::Unreadable(content) => self.version_damaged(content)?,
            ContentEvent::Rotten { file, found } => self.rot_found(&file, found)?,
            ContentEvent::Sound(row) => self.found_sound(row)?,
            ContentEvent::Scrubbed(report) => {
                if report.done {
                    self.keeping.audit_again();
                }
                self.scrubbed(*report)?;
            }
            ContentEvent::Transfers(progress, counts, advancing) => {
                self.contents.transfers.reported(progress, counts, advancing, self.clock.now_ms);
            }
            ContentEvent::Stopped(why) => return Err(Fatal::Worker(why)),
        }
        Ok(())
    }

    /// The history has the patches of a version. Readers and repairs that wait for it need it as a file.
    fn patches_came(&mut self, content: ContentId) -> Result<(), Fatal> {
        self.contents.transfers.fetching.remove(&content);
        self.contents.transfers.fetch_over(content);
        let holder = self.index.holders_of_content(content, 1)?.pop();
        if self.is_wanted_in_staging(content)
            && let Some(Body::File { size, .. }) =
                holder.map_or(Ok(None), |it| self.index.record(it))?.map(|it| it.body)
        {
            self.fetch_from(content, size, Vec::new());
        }
        self.content_came(content)
    }

    /// A majority of nodes holds an offered content, as it was read when the file had this `stat`.
    fn content_held(&mut self, ticket: Ticket, large: Part, stat: Stat) -> Result<(), Fatal> {
        if self.part_is_held(ticket, &large) {
            return Ok(());
        }
        let Some(id) = self.pending.row_of(ticket) else { return Ok(()) };
        let Some(mut row) = self.row(id)? else { return Ok(()) };
        if self.contents.snapshots.is_on_offer(id) {
            return self.snapshot_held(id, ticket, &row, large, stat);
        }
        if row.content() == Some(large.content) && self.scrubs.is_rotten(id, large.content) {
            // The sound copy of the file was offered.
            return self
                .offer_is_held(id, Holders { content: large.content, nodes: large.holders });
        }
        let is_as_read = |seen: &Seen| seen.stat.same_inode(&stat) && seen.stat.ctime <= stat.ctime;
        if !row.seen.as_ref().is_some_and(is_as_read) {
            // The file was deleted, replaced or changed since then, so these bytes are no version of it. The worker
            // reports them again whenever another node has them.
            self.drop_offer(ticket);
            return self.settle(id);
        }
        let Part { content, size, holders } = large;
        if self.suspects_rot_in_change(id, &row, &stat, content)? {
            self.drop_offer(ticket);
            return self.settle(id);
        }
        let body = Body::File { size, content };
        if self.is_hashed_locally(ticket)
            && self.fence_around(&row)?.is_none()
            && self.has_found_edit(id, &row, &body)?
        {
            // An edit after all. It goes the usual way, which begins with the check for writers.
            self.note_unknown_file(id);
            self.drop_offer(ticket);
            return self.settle(id);
        }
        let body = Some(body);
        row.seen = Some(match &row.seen {
            // It was deleted while it was read, so its attributes cannot be read again.
            Some(before) if stat.nlink == 0 && self.is_needed(id) => {
                Seen { body, ..before.clone() }
            }
            Some(before) if before.stat.ctime != stat.ctime => {
                self.seen_again((row.parent, &row.name), stat, body, before)?
            }
            before => self.seen(stat, body, before.as_ref()),
        });
        self.set_row(id, Some(&row))?;
        if self.end_reading(ticket) {
            self.drop_offer(ticket);
            return self.settle(id);
        }
        self.lifecycle.racy.was_read(id);
        self.offer_is_held(id, Holders { content, nodes: holders })
    }

    fn offer_is_held(&mut self, id: LocalId, holders: Holders) -> Result<(), Fatal> {
        self.pending.offer_is_held(id, holders);
        self.settle(id)?;
        if !self.pending.is_ahead(id) {
            self.settle_offer(id);
        }
        Ok(())
    }

    fn fetch_failed(&mut self, content: ContentId, reason: FetchFailure) {
        log::debug!("event=fetch_waits content={content} reason={reason:?}");
        self.fail_content_reads(content, reason);
        self.version_not_fetched(content, reason);
        if reason == FetchFailure::Busy {
            self.contents.transfers.fetching.remove(&content);
            return self.contents.transfers.fetch_over(content);
        }
        self.metrics.counters.fetch_failures += 1;
        self.contents.transfers.fetch_waits(content, reason);
    }

    /// A node has started a new run. The contents that its former run offered and never committed can go. First this
    /// claims the contents that were committed and that this disk does not show yet.
    pub(in crate::engine) fn close_former(&mut self, origin: NodeId) -> Result<(), Fatal> {
        let session = self.index.sessions().get(origin);
        let Some(incarnation) = session.and_then(|session| session.closed.last().copied()) else {
            return Ok(());
        };
        // While a start reads the log, small contents pile up in staging. Its own opening entry looks at them, once.
        let leaves_small = origin != self.me && !self.is_live();
        for name in names_in(&self.disk.staging)? {
            let Some(content) = content_of_whole(&name) else { continue };
            let is_small = |stat: &Stat| stat.size <= INLINE_BYTES_MAX;
            if leaves_small && self.look_in_staging(content).is_surely(is_small) {
                continue;
            }
            match self.unplaced_size(content)? {
                None => {}
                // It came in the log, not by an offer. The worker does not know it, and would fetch it again.
                Some(..=INLINE_BYTES_MAX) => self.contents.staging_gc.stashed(content),
                Some(size) => {
                    // The content is here, so the worker answers at once.
                    let from = Vec::new();
                    let form = FetchForm::Staged;
                    let fetch = ContentCommand::Fetch { content, size, from, form };
                    self.out.push_back(Outgoing::Content(fetch));
                }
            }
        }
        self.out.push_back(Outgoing::Content(ContentCommand::Close { origin, incarnation }));
        Ok(())
    }

    /// The size of a content, if the log names it for a file that this disk does not show yet.
    pub(in crate::engine) fn unplaced_size(
        &self,
        content: ContentId,
    ) -> Result<Option<u64>, Fatal> {
        for id in self.index.holders_of_content(content, HOLDERS_MAX)? {
            if !self.is_placed(id, content)?
                && !self.is_sent_in_cuts(id)?
                && let Some(Body::File { size, .. }) = self.index.record(id)?.map(|r| r.body)
            {
                return Ok(Some(size));
            }
        }
        Ok(None)
    }

    /// Whether this node is the writer of a file, and places no version of it.
    fn is_sent_in_cuts(&self, id: FileId) -> Result<bool, Fatal> {
        let has_cuts = self.index.services().all().iter().any(|it| self.cuts.covers(&it.directory));
        Ok(has_cuts && self.index.path_of(id)?.is_some_and(|path| self.cuts.covers(&path)))
    }

    pub(in crate::engine) fn is_placed(
        &self,
        id: FileId,
        content: ContentId,
    ) -> Result<bool, Fatal> {
        let Some(local) = self.row_of(id)? else { return Ok(false) };
        Ok(self.row(local)?.and_then(|row| row.content()) == Some(content))
    }

    /// A version was superseded before this node placed it. If its bytes are in staging, they become history. If they
    /// are on their way, the fetch ends, unless a client waits for it: nothing else would answer that client.
    pub(in crate::engine) fn release_superseded(&mut self, touch: &Touched) -> Result<(), Fatal> {
        let author = touch.before.as_ref().map(|record| record.author);
        let Some((content, author)) = content_of(touch.before.as_ref()).zip(author) else {
            return Ok(());
        };
        if content_of(touch.after.as_ref()) == Some(content) || self.is_placed(touch.id, content)? {
            return Ok(());
        }
        let is_here = self.look_in_staging(content).may_exist();
        let is_coming = self.contents.transfers.fetching.contains(&content);
        if !is_here && (!is_coming || self.is_wanted_in_staging(content))
            || !self.index.holders_of_content(content, 1)?.is_empty()
            || self.scrubs.wants(content)
        {
            return Ok(());
        }
        self.contents.transfers.fetching.remove(&content);
        self.contents.transfers.fetch_over(content);
        if is_here {
            self.retire_staged(content, author);
        } else {
            self.out.push_back(Outgoing::Content(ContentCommand::Release(content)));
        }
        Ok(())
    }

    /// Moves a content from staging into the history.
    pub(in crate::engine) fn retire_staged(&mut self, content: ContentId, author: NodeId) {
        let staged = whole_name(content);
        match self.disk.history.keep(&self.disk.staging, &staged, content) {
            Ok(_) => {
                let adopted = ContentCommand::Adopted { content, author };
                return self.out.push_back(Outgoing::Content(adopted));
            }
            // Another change with the same content has moved it already.
            Err(FolderError::Absent(_)) => {}
            Err(error) => log::warn!("event=history_failed content={content} error=\"{error}\""),
        }
        self.release_unless_coming(content);
    }

    /// Has the worker drop a content from staging. That would also end a fetch of it, which nobody would begin again.
    pub(in crate::engine) fn release_unless_coming(&mut self, content: ContentId) {
        if self.contents.transfers.fetching.contains(&content) {
            self.contents.staging_gc.unwanted(content);
        } else {
            self.out.push_back(Outgoing::Content(ContentCommand::Release(content)));
        }
    }

    /// Ends all work for a row that neither the disk nor the log has any more.
    pub(in crate::engine) fn forget_local(&mut self, id: LocalId) {
        self.inbound.half_set.remove(&id);
        self.cancel_offer(id);
        self.pending.withdraw(id);
        self.order.content_is_sent(id);
        self.order.leaves_outbox(id);
        self.contents.snapshots.remove(id);
        self.contents.changing.forget(id);
        self.databases.forget(id);
        self.forget_rules_of(id);
        self.outbound.data.remove(id);
        self.lifecycle.unsynced.remove(id);
        self.disk.unnamed.remove(id);
        self.forget_long_lists(id);
    }
}
