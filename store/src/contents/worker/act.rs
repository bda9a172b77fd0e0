//! Carries out the actions of the protocol.

use pickbox_fs::free_bytes;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::Name;
use pickbox_types::stat::Stat;

use super::ContentWorker;
use super::content_file::{ContentFile, offer_over};
use super::jobs::ReadJob;
use super::peer_queues::Outgoing;
use crate::contents::chunks::decode_page;
use crate::contents::live_file::LiveFile;
use crate::contents::machine::{Action, Done, Durability, Input, PullFailure, PullKey};
use crate::contents::message::{OfferId, Source};
use crate::contents::staging::{
    Partial, Reservation, fits, remove_staged, staged_name, store_small, sync_staged,
};
use crate::contents::{ContentEvent, OfferedFile, Reading, Ticket};

impl ContentWorker {
    /// Carries out one action. Returns the result if the action is complete.
    pub(super) fn act(&mut self, action: Action, payload: &[u8]) -> Option<Done> {
        match action {
            Action::Send(to, message) => self.send(to, Outgoing::Plain(message)),
            Action::Answer { to, source, offset, len } => {
                self.tell_load(to);
                self.send(to, Outgoing::Piece { source, offset, len, waited: self.message_waited });
            }
            Action::AnswerChunks { to, source, offset, form } => {
                self.answer_chunks(to, source, offset, form);
            }
            Action::AnswerSmall { to, batch, contents } => {
                self.send(to, Outgoing::Small { batch, contents });
            }
            Action::OpenOffer { ticket, file, expect, reading } => {
                return self.open_offer(ticket, &file, expect, reading);
            }
            Action::CloseOffer(ticket) => self.close_offer(ticket),
            Action::SyncLive(ticket) => return self.sync_live(ticket),
            Action::CopyOwn(ticket) => return self.copy_own(ticket),
            Action::CopySpare(ticket) => return self.copy_spare(ticket),
            Action::TakeDraft(ticket, name) => return self.take_draft(ticket, &name),
            Action::Begin { pull, size } => return self.begin(pull, size),
            Action::Index(content) => self.index_basis(content),
            Action::Search { pull, offset } => {
                return self.take_page(pull, decode_page(offset, payload)?);
            }
            Action::Write { pull, offset, from } => return self.write(pull, offset, payload, from),
            Action::Finish { pull, expect, durability } => {
                self.assemblies.get_mut(&pull)?.finish = Some((expect, durability));
            }
            Action::Suspend(pull) => self.suspend(pull),
            Action::Supersede(pull) => self.supersede(pull),
            Action::SupersedeStaged(content) => self.supersede_staged(content),
            Action::Abandon(pull) => self.abandon(pull),
            Action::Local { content, size } if content.is_tree() => {
                self.patches.wish(content, size);
            }
            Action::Local { content, size } => return self.copy_local(content, size),
            Action::StoreSmall { content, offset, len } => {
                return Some(self.store_small(content, payload.get(offset..offset + len)));
            }
            Action::PassSmall { content, offset, len } => {
                return Some(self.pass_small(content, payload.get(offset..offset + len)));
            }
            Action::SyncStaged(content) => {
                return Some(match sync_staged(&self.parts.staging, content) {
                    Ok(()) => Done::Synced(content),
                    Err(_) => Done::StagedLost(content),
                });
            }
            Action::Remove(content) => remove_staged(&self.parts.staging, content),
            Action::Retire(content) => self.retire(content),
            Action::KeepForCut(content, path) => self.keep_for_cut(content, path),
            Action::Verify(content) => self.verify(content),
            Action::Notify(event) => self.report(event),
        }
        None
    }

    fn report(&mut self, mut event: ContentEvent) {
        if self.patches.take_event(&event) {
            return;
        }
        if let ContentEvent::Held { ticket, content, holders, .. } = &event
            && let Some(copy) =
                self.offers.get(ticket).filter(|_| self.database_offers.contains(ticket))
        {
            let is_shared = holders.iter().any(|node| *node != self.parts.node);
            self.database_is_held(copy.clone(), *content, is_shared);
        }
        // Under its SHA-256, a patched file that was only read again would count as an edit.
        if let ContentEvent::Held { ticket, content, .. } = &mut event
            && let Some(reader) = self.lists.readers.get(&self.source_of(*ticket))
        {
            *content = reader.chunker.equal_tree().unwrap_or(*content);
        }
        self.notify(event);
    }

    fn open_offer(
        &mut self,
        ticket: Ticket,
        file: &OfferedFile,
        expect: Stat,
        reading: Reading,
    ) -> Option<Done> {
        if let (OfferedFile::Live(path), Reading::Database { effort, moment }) = (file, reading) {
            return self.begin_database_copy(ticket, (path, expect.size), effort, moment);
        }
        let opened = match file {
            OfferedFile::Live(path) if reading == Reading::SnapshotAsItIs => {
                LiveFile::open_any(&self.parts.folder, path)
            }
            OfferedFile::Live(path) | OfferedFile::Cut { path, copy: None } => {
                LiveFile::open(&self.parts.folder, path, expect)
            }
            OfferedFile::Draft(name) | OfferedFile::Staged(name) => {
                LiveFile::open_in(&self.parts.staging, name, expect)
            }
            OfferedFile::Cut { copy: Some(copy), .. } => {
                LiveFile::expecting(copy.open(&self.parts.staging), expect)
            }
        };
        match (opened, reading) {
            (Ok(live), Reading::InPlace | Reading::Patch(_)) => {
                Some(self.serve_offer(ticket, live))
            }
            (Ok(live), Reading::Like(id)) => {
                let done = self.serve_offer(ticket, live);
                self.lists.readers.get_mut(&self.source_of(ticket))?.chunker.name_like(id);
                Some(done)
            }
            (Ok(live), _) => self.begin_snapshot(ticket, live, reading),
            (Err(error), _) => Some(offer_over(ticket, error)),
        }
    }

    /// Begins to hash the file of an offer, and lets peers read it.
    pub(super) fn serve_offer(&mut self, ticket: Ticket, live: LiveFile) -> Done {
        self.begin_list(self.source_of(ticket), ContentFile::Live(live.clone()));
        if let Some(tree) = self.machine.former_tree(ticket)
            && let Some(reader) = self.lists.readers.get_mut(&self.source_of(ticket))
        {
            reader.chunker.compare_with(tree);
        }
        let size = live.size();
        self.offers.insert(ticket, live);
        Done::Opened { ticket, size }
    }

    fn close_offer(&mut self, ticket: Ticket) {
        self.snapshots.remove(&ticket);
        self.database_copies.remove(&ticket);
        self.database_offers.remove(&ticket);
        self.offers.remove(&ticket);
        self.end_list(self.source_of(ticket));
    }

    fn source_of(&self, ticket: Ticket) -> Source {
        Source::Offer(OfferId { incarnation: self.parts.incarnation, ticket })
    }

    fn sync_live(&mut self, ticket: Ticket) -> Option<Done> {
        let live = self.offers.get(&ticket)?;
        Some(match live.sync().and_then(|()| live.look()) {
            Ok(_) => Done::LiveSynced(ticket),
            Err(error) => offer_over(ticket, error),
        })
    }

    fn copy_own(&mut self, ticket: Ticket) -> Option<Done> {
        let live = self.offers.get(&ticket)?.clone();
        let key = PullKey::Own(ticket);
        self.copy(key, ContentFile::Live(live), None, Durability::Synced)
    }

    /// Makes a draft this node's own copy: it only has to be hashed and synced.
    fn take_draft(&mut self, ticket: Ticket, name: &Name) -> Option<Done> {
        let live = self.offers.get(&ticket)?.clone();
        let key = PullKey::Own(ticket);
        match Partial::take(&self.parts.staging, key, name, live.size()) {
            Ok(partial) => {
                self.partials.insert(key, partial);
                let source = ContentFile::Live(live);
                self.jobs.push(ReadJob::copy(key, source, true, None, Durability::Synced));
                None
            }
            Err(reason) => Some(Done::PullFailed { pull: key, reason }),
        }
    }

    /// Starts to copy a file of this node into staging.
    fn copy(
        &mut self,
        key: PullKey,
        source: ContentFile,
        expect: Option<ContentId>,
        durability: Durability,
    ) -> Option<Done> {
        let mut partial =
            match self.create_partial(key, source.size(), Reservation::like(source.file())) {
                Ok(partial) => partial,
                Err(reason) => return Some(Done::PullFailed { pull: key, reason }),
            };
        let is_view = matches!(&source, ContentFile::Live(live) if live.is_view());
        let cloned = !is_view && partial.clone_from(source.file());
        if !cloned
            && let Some((name, file)) = self.take_former_copy(key)
            && let Err(reason) = partial.resume(&self.parts.staging, &name, file)
        {
            partial.remove(&self.parts.staging);
            return Some(Done::PullFailed { pull: key, reason });
        }
        self.partials.insert(key, partial);
        self.jobs.push(ReadJob::copy(key, source, cloned, expect, durability));
        None
    }

    fn copy_spare(&mut self, ticket: Ticket) -> Option<Done> {
        let free = free_bytes(&self.parts.staging).unwrap_or(u64::MAX);
        let has_room = |size| fits(size, free) && self.parts.history.has_room_for_spare(size);
        let needed = |live: &LiveFile| Reservation::like(live.file()).bytes(live.size());
        if self.offers.get(&ticket).map(needed).is_some_and(has_room) {
            return self.copy_own(ticket);
        }
        Some(Done::PullFailed { pull: PullKey::Own(ticket), reason: PullFailure::NoSpace })
    }

    /// Tells the protocol of a large content that is still in staging after the engine took or released it. The engine
    /// renames files there on its own thread, so its command may be about an earlier copy.
    pub(super) fn reclaim_staged(&mut self, content: ContentId) {
        if !self.machine.is_staged(content)
            && let Some(Ok(Stat { size, .. })) =
                staged_name(content).map(|name| self.parts.staging.stat(&name))
            && size > INLINE_BYTES_MAX
        {
            self.input(Input::Done(Done::Found { content, size }), &[]);
        }
    }

    fn retire(&self, content: ContentId) {
        let (staging, history) = (&self.parts.staging, &self.parts.history);
        let is_kept = staged_name(content).is_some_and(|name| {
            staging.look(&name).is_surely(|stat| history.has_room_for_spare(stat.size))
                && history.keep(staging, &name, content).is_ok()
        });
        if !is_kept {
            remove_staged(staging, content);
        }
    }

    pub(super) fn abandon(&mut self, key: PullKey) {
        self.remnants.remove_of(&self.parts.staging, key);
        self.remove_partials(key);
    }

    pub(super) fn remove_partials(&mut self, key: PullKey) {
        self.jobs.retain(|job| !job.is_copy_of(key));
        let pulled = self.assemblies.remove(&key).map(|assembly| assembly.partial);
        if let Some(partial) = self.partials.remove(&key).or(pulled) {
            partial.remove(&self.parts.staging);
        }
        let staging = &self.parts.staging;
        self.finishing.retain(|finishing| {
            let other = finishing.key != key;
            if !other {
                finishing.partial.remove(staging);
            }
            other
        });
    }

    /// Looks for a wanted content on this node.
    pub(super) fn copy_local(&mut self, content: ContentId, size: u64) -> Option<Done> {
        let key = PullKey::Content(content);
        let absent = Some(Done::PullFailed { pull: key, reason: PullFailure::NotHere });
        if size <= INLINE_BYTES_MAX {
            return match self.read_small(content) {
                Some(bytes) => Some(self.store_small(content, Some(&bytes))),
                None => absent,
            };
        }
        match self.open_elsewhere(content) {
            Some(source) if source.size() == size => {
                self.copy(key, source, Some(content), Durability::Cached)
            }
            _ => absent,
        }
    }

    fn pass_small(&mut self, content: ContentId, bytes: Option<&[u8]>) -> Done {
        let Some(bytes) = bytes.filter(|bytes| content.names(bytes)) else {
            return Done::PullFailed {
                pull: PullKey::Content(content),
                reason: PullFailure::Mismatch,
            };
        };
        self.notify(ContentEvent::Bytes(content, bytes.to_vec()));
        Done::Passed(content)
    }

    fn store_small(&mut self, content: ContentId, bytes: Option<&[u8]>) -> Done {
        let pull = PullKey::Content(content);
        let bytes = bytes.unwrap_or_default();
        let size = u64::try_from(bytes.len()).unwrap_or_default();
        match store_small(&self.parts.staging, content, bytes)
            .inspect_err(|reason| self.write_failed(size, *reason))
        {
            Ok(()) => Done::Stored { pull, content, size },
            Err(reason) => Done::PullFailed { pull, reason },
        }
    }
}
