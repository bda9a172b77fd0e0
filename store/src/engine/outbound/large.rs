//! Takes the events of the content worker, and decides what becomes of the contents in staging.
//!
//! The content worker is a thread that moves large contents between the nodes. An *offer*, numbered by a *ticket*,
//! brings a local file to a majority before it is proposed. A *fetch* brings a content that the log names into
//! *staging*, a directory beside the folder, from where it is placed or moved into the history.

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

/// Of the files that have one content in the log, at most so many are checked for whether this disk still lacks it.
/// The limit only saves work. If just a further file lacks the content, it may leave staging, and is fetched again.
const HOLDERS_MAX: usize = 64;

impl Engine {
    /// Handles an event of the content worker.
    pub(in crate::engine) fn content_event(&mut self, event: ContentEvent) -> Result<(), Fatal> {
        // Cuts make offers of their own, and pick out the events about those.
        self.step_cuts(CutEvent::Content(&event))?;
        match event {
            ContentEvent::Held { ticket, content, size, stat, holders } => {
                let holders = holders.into_iter().collect();
                self.content_held(ticket, Part { content, size, holders }, stat)?;
            }
            ContentEvent::SmallSnapshot { ticket, stat, bytes } => {
                self.small_snapshot_made(ticket, stat, bytes)?;
            }
            // This concerns only cuts.
            ContentEvent::NoLongerHeld(_) => {}
            // A peer's offer has ended, so its content may be useless now.
            ContentEvent::Over(over) => self.contents.staging_gc.offered(&over),
            ContentEvent::Refused { ticket, peer, reason } => {
                // The ticket is that of a row, or of a *part*: one large content of a client's transaction.
                self.offer_refused(ticket, peer, reason)?;
                self.part_is_refused(ticket, peer, reason);
            }
            ContentEvent::Changed(ticket) => self.offer_failed(ticket)?,
            ContentEvent::Failed { ticket, reason } => {
                log::warn!("event=offer_failed reason=\"{reason}\"");
                // A file that cannot be read may be damaged.
                if let Some(id) = self.pending.row_of(ticket) {
                    self.check_file(id)?;
                }
                self.offer_failed(ticket)?;
            }
            ContentEvent::Fetched(content) => self.staged_content_came(content)?,
            ContentEvent::Bytes(content, bytes) => {
                self.contents.transfers.fetching.remove(&content);
                self.contents.transfers.fetch_over(content);
                // A small content came in memory, which is enough for placing. Clients and repairs read from staging,
                // and would wait for ever without another fetch.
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
                // The worker has removed the object, so a snapshot may lack it now. An unreadable one stays in place.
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

    /// A fetched content has arrived in staging.
    fn staged_content_came(&mut self, content: ContentId) -> Result<(), Fatal> {
        self.contents.transfers.fetching.remove(&content);
        self.contents.transfers.fetch_over(content);
        self.contents.staging_gc.fetched(content);
        // One fetch serves all that wait for the content: clients, repairs, files to place, and the history. Placing
        // and the history move the file out of staging. So readers open it first, and `share_staged` keeps a small one
        // in memory for the further files that have the same content.
        self.read_content_came(content)?;
        self.repair_version(content)?;
        self.repair_with(content)?;
        self.share_staged(content);
        self.content_came(content)?;
        self.pinned_content_came(content)?;
        self.old_version_came(content)
    }

    /// A version has arrived as patches, the changed blocks of a service's file. That is enough for placing. Clients
    /// and repairs that wait for it need a whole file in staging, so it is fetched again for them.
    fn patches_came(&mut self, content: ContentId) -> Result<(), Fatal> {
        self.contents.transfers.fetching.remove(&content);
        self.contents.transfers.fetch_over(content);
        // A fetch needs the size, which the event lacks. Any file of the log with that content tells it. A superseded
        // version has none, but nobody waits in vain: now that no fetch runs, `can_read` lets readers and drafts ask
        // again with the size that they know, and `scrub_tick` does so for repairs.
        let holder = self.index.holders_of_content(content, 1)?.pop();
        if self.is_wanted_in_staging(content)
            && let Some(Body::File { size, .. }) =
                holder.map_or(Ok(None), |file| self.index.record(file))?.map(|record| record.body)
        {
            self.fetch_from(content, size, Vec::new());
        }
        self.content_came(content)
    }

    /// A majority of nodes holds an offered content, as it was read when the file had this `stat`.
    fn content_held(&mut self, ticket: Ticket, large: Part, stat: Stat) -> Result<(), Fatal> {
        // The offer may be that of a client's write, which has no row.
        if self.part_is_held(ticket, &large) {
            return Ok(());
        }
        let Some(id) = self.pending.row_of(ticket) else { return Ok(()) };
        let Some(mut row) = self.row(id)? else { return Ok(()) };
        if self.contents.snapshots.is_on_offer(id) {
            // A private copy was offered, so it does not matter whether the file has changed since.
            return self.snapshot_held(id, ticket, &row, large, stat);
        }
        // `sound_copy` chooses what to offer by the same test. If the row has another content by now, the file was
        // edited since its rot was noted, and this majority is not for its bytes.
        if row.content() == Some(large.content) && self.scrubs.is_rotten(id, large.content) {
            // The file is corrupt, and a sound copy was offered in its place. So `stat` is not that of the file.
            return self
                .offer_is_held(id, Holders { content: large.content, nodes: large.holders });
        }
        // The worker may have read a newer state than the watcher has reported, so a later `ctime` is accepted.
        let is_as_read = |seen: &Seen| seen.stat.same_inode(&stat) && seen.stat.ctime <= stat.ctime;
        if !row.seen.as_ref().is_some_and(is_as_read) {
            // The file was deleted, replaced or changed since then, so these bytes are no version of it. The worker
            // reports them again whenever another node has them.
            self.drop_offer(ticket);
            return self.settle(id);
        }
        let Part { content, size, holders } = large;
        // Other bytes under unchanged times may be corruption, which must not be sent as an edit.
        if self.suspects_rot_in_change(id, &row, &stat, content)? {
            self.drop_offer(ticket);
            return self.settle(id);
        }
        let body = Body::File { size, content };
        // Some offers have no peers: they only hash an existing file to see whether the log knows it. In the directory
        // of another writer, the hash is kept even if it shows an edit. That edit is set aside instead of being sent,
        // and without its hash it would be read again for ever. `fence_around` finds such a directory, and
        // `has_found_edit` says that the hash is not one that the log explains.
        if self.is_hashed_locally(ticket)
            && self.fence_around(&row)?.is_none()
            // Such a file is set aside too.
            && !self.is_leftover_of_service(id, &row)?
            && self.has_found_edit(id, &row, &body)?
        {
            // An edit after all. It may be half written, so it goes the usual way, which begins with the check for
            // programs that have it open. Without the note, an existing file would only be hashed again, and never
            // sent.
            self.note_unknown_file(id);
            self.drop_offer(ticket);
            return self.settle(id);
        }
        let body = Some(body);
        row.seen = Some(match &row.seen {
            // It was deleted while it was read, but is sent all the same because the copy of a database may name it.
            // Its attributes cannot be read again.
            Some(before) if stat.nlink == 0 && self.is_needed(id) => {
                Seen { body, ..before.clone() }
            }
            // Its permissions or attributes may have changed since the watcher saw it.
            Some(before) if before.stat.ctime != stat.ctime => {
                self.seen_again(row.parent, &row.name, stat, body, before)?
            }
            before => self.seen(stat, body, before.as_ref()),
        });
        self.set_row(id, Some(&row))?;
        // Only the hash was wanted, and no other node holds the content.
        if self.end_reading(ticket) {
            self.drop_offer(ticket);
            return self.settle(id);
        }
        // The start reads files again that may have changed unseen around the last stop. This one needs that no more.
        self.lifecycle.racy.was_read(id);
        self.offer_is_held(id, Holders { content, nodes: holders })
    }

    /// Notes the majority for the content of a row, which can then be proposed.
    fn offer_is_held(&mut self, id: LocalId, holders: Holders) -> Result<(), Fatal> {
        self.pending.offer_is_held(id, holders);
        self.settle(id)?;
        if !self.pending.is_ahead(id) {
            // The hash has shown that there is nothing to send.
            self.settle_offer(id);
        }
        Ok(())
    }

    /// An attempt to fetch a content has failed.
    fn fetch_failed(&mut self, content: ContentId, reason: FetchFailure) {
        log::debug!("event=fetch_waits content={content} reason={reason:?}");
        self.fail_content_reads(content, reason);
        self.version_not_fetched(content, reason);
        if reason == FetchFailure::Busy {
            // The worker had too many fetches and did not take this one, so it has to be asked again. After any other
            // failure it keeps trying by itself.
            self.contents.transfers.fetching.remove(&content);
            return self.contents.transfers.fetch_over(content);
        }
        self.metrics.counters.fetch_failures += 1;
        self.contents.transfers.fetch_waits(content, reason);
    }

    /// A node has started a new run, so the worker may remove the contents that its former run offered and never
    /// committed. First this claims the contents that were committed and that this disk does not show yet, or they
    /// would be removed too.
    pub(in crate::engine) fn close_former(&mut self, origin: NodeId) -> Result<(), Fatal> {
        let session = self.index.sessions().get(origin);
        let Some(incarnation) = session.and_then(|session| session.closed.last().copied()) else {
            return Ok(());
        };
        // While this node replays the log at its start, small contents pile up in staging. To look all of them up for
        // each restart of another node would be slow. The entry that opens this node's own run does it once. To skip
        // them is safe: the worker removes only what offers have brought.
        let leaves_small = origin != self.me && !self.is_live();
        for name in names_in(&self.disk.staging)? {
            let Some(content) = content_of_whole(&name) else { continue };
            let is_small = |stat: &Stat| stat.size <= INLINE_BYTES_MAX;
            // A file whose size is unknown may be a large one from an offer, so it has to be claimed.
            if leaves_small && self.look_in_staging(content).is_surely(is_small) {
                continue;
            }
            match self.unplaced_size(content)? {
                None => {}
                // It came in the log, not by an offer. The worker does not know it, and would fetch it again.
                Some(..=INLINE_BYTES_MAX) => self.contents.staging_gc.stashed(content),
                Some(size) => {
                    // A fetch makes the worker keep the content. It is here, so the worker answers at once.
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
                && let Some(Body::File { size, .. }) =
                    self.index.record(id)?.map(|record| record.body)
            {
                return Ok(Some(size));
            }
        }
        Ok(None)
    }

    /// Whether a file belongs to a service of which this node takes cuts. The service writes that file, so no version
    /// is ever placed here, and none has to be kept in staging for that.
    fn is_sent_in_cuts(&self, id: FileId) -> Result<bool, Fatal> {
        // This saves looking up the path on nodes that take no cuts.
        let has_cuts =
            self.index.services().all().iter().any(|service| self.cuts.covers(&service.directory));
        Ok(has_cuts && self.index.path_of(id)?.is_some_and(|path| self.cuts.covers(&path)))
    }

    /// Whether the row of a file has this content.
    pub(in crate::engine) fn is_placed(
        &self,
        id: FileId,
        content: ContentId,
    ) -> Result<bool, Fatal> {
        let Some(local) = self.row_of(id)? else { return Ok(false) };
        Ok(self.row(local)?.and_then(|row| row.content()) == Some(content))
    }

    /// An entry has replaced or deleted a version, perhaps before this node placed it. If its bytes are in staging,
    /// they become history. If they are on their way, the fetch ends.
    pub(in crate::engine) fn release_superseded(&mut self, touch: &Touched) -> Result<(), Fatal> {
        let author = touch.before.as_ref().map(|record| record.author);
        let Some((content, author)) = content_of(touch.before.as_ref()).zip(author) else {
            return Ok(());
        };
        // The content is still current, or it is in the folder and reaches the history when it is replaced there.
        if content_of(touch.after.as_ref()) == Some(content) || self.is_placed(touch.id, content)? {
            return Ok(());
        }
        // A failed look counts as here, or bytes that are in staging would miss the history. If they are absent after
        // all, `retire_staged` only releases the content.
        let is_here = self.look_in_staging(content).may_exist();
        let is_coming = self.contents.transfers.fetching.contains(&content);
        // Either there is nothing to release, or a client or repair waits for the fetch: nothing else would answer it.
        // Bytes that are here need not stay for a client: `read_content_came` opens the file for it on arrival, an open
        // file survives the move, and later readers find it in the history. A repair reads only from staging, so it is
        // checked again below.
        if !is_here && (!is_coming || self.is_wanted_in_staging(content)) {
            return Ok(());
        }
        // Another file of the log has the same content, or a corrupt file is to be repaired with it.
        if !self.index.holders_of_content(content, 1)?.is_empty() || self.scrubs.wants(content) {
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

    /// Moves a content from staging into the history. If that fails, the content is released, so that it does not stay
    /// in staging for ever. Returns whether it was moved.
    pub(in crate::engine) fn retire_staged(&mut self, content: ContentId, author: NodeId) -> bool {
        let staged = whole_name(content);
        match self.disk.history.keep(&self.disk.staging, &staged, content) {
            Ok(_) => {
                // The worker counts one offer of `author` as used. Otherwise it would take the offer for one whose
                // entry is still to come, and bring the content into staging again.
                let adopted = ContentCommand::Adopted { content, author };
                self.out.push_back(Outgoing::Content(adopted));
                return true;
            }
            // Another change with the same content has moved it already.
            Err(FolderError::Absent(_)) => {}
            Err(error) => log::warn!("event=history_failed content={content} error=\"{error}\""),
        }
        self.release_unless_coming(content);
        false
    }

    /// Asks the worker to drop a content from staging. That would also end a fetch of it, which nobody would begin
    /// again. So during a fetch, the content is only queued for the sweep of staging, which checks whether it is
    /// wanted.
    pub(in crate::engine) fn release_unless_coming(&mut self, content: ContentId) {
        if self.contents.transfers.fetching.contains(&content) {
            self.contents.staging_gc.unwanted(content);
        } else {
            self.out.push_back(Outgoing::Content(ContentCommand::Release(content)));
        }
    }

    /// Ends all work for a row that is removed, or that the cuts of a service take over.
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
        // The alarm about access lists that are too long for the log must not go on counting it.
        self.forget_long_lists(id);
    }
}
