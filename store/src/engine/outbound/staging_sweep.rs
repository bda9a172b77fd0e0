//! Releases the contents in staging that this node does not need any more.
//!
//! *Staging* is the directory beside the folder in which contents wait to be placed. The content worker puts them
//! there, when a peer *offers* one ahead of its entry or when this node *fetches* one. No single event says that a
//! content has become useless, so the candidates ([`super::staging_gc`]) are checked again and again.

use pickbox_types::content_id::ContentId;

use crate::contents::ContentCommand;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::staging_gc::{GcCandidate, StagedBy};
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;

/// Contents checked in one tick.
const LOOKS_PER_TICK: usize = 256;

/// Why a content has to stay in staging, or its fetch has to go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StillNeeded {
    /// An entry that is not applied yet may name it, and this node may be one of the majority that holds it.
    EntryToCome,
    /// It is being fetched. Releasing it would end the fetch, and whoever needs it would have to start the
    /// transfer again.
    BeingFetched,
    /// The log names it for a file that this disk does not show yet.
    Unplaced,
    /// A corrupt file is to be repaired with it.
    Repair,
}

impl Engine {
    /// Moves the contents that the start found and that no file needs into the history. The offers that brought them
    /// are not known any more, and may be over. They are not deleted, since this node may count as a holder for an
    /// entry that is still to come. If an offer still needs a content, the worker copies it back. Their authors are
    /// unknown, so this node stands in, and no peer's offer counts as used.
    pub(in crate::engine) fn retire_found(&mut self) -> Result<(), Fatal> {
        for content in self.contents.staging_gc.take_found() {
            // A content that a file still waits for stays, since it is placed from staging.
            if self.unplaced_size(content)?.is_none() {
                self.retire_staged(content, self.me);
            }
        }
        Ok(())
    }

    /// Notes that a file or client has stopped waiting for a content. If it is being fetched, the sweep ends that fetch
    /// unless another one still wants it.
    pub(in crate::engine) fn release_unwanted(&mut self, content: Option<ContentId>) {
        if let Some(content) = content
            && self.contents.transfers.fetching.contains(&content)
        {
            self.contents.staging_gc.unwanted(content);
        }
    }

    /// Whether a file or a client waits for a content.
    fn is_wanted(&self, content: ContentId) -> bool {
        self.inbound.stuck.wants(content) || self.is_wanted_in_staging(content)
    }

    /// Whether a repair or a client waits for a content. They read it from staging. A client waits to read it, or for a
    /// transaction that restores it (`drafts`).
    pub(in crate::engine) fn is_wanted_in_staging(&self, content: ContentId) -> bool {
        self.scrubs.wants(content)
            || self.clients.content_reads.wait_for(content)
            || self.clients.drafts.wait_for(content)
    }

    /// Why a candidate cannot be released yet; `None` if it can.
    fn why_still_needed(&self, candidate: GcCandidate) -> Result<Option<StillNeeded>, Fatal> {
        let GcCandidate { content, source, after } = candidate;
        // `after` comes with the end of a peer's offer: it is the last entry that may name the content.
        if after > self.index.position().index {
            return Ok(Some(StillNeeded::EntryToCome));
        }
        // Only a candidate that was queued as unwanted may end a fetch, and only if nothing has come to want it since.
        // For other candidates `is_wanted` would not be enough: it does not know the fetches for the history, such as
        // those of old versions.
        if self.contents.transfers.fetching.contains(&content)
            && (source != StagedBy::Unwanted || self.is_wanted(content))
        {
            return Ok(Some(StillNeeded::BeingFetched));
        }
        if self.unplaced_size(content)?.is_some() {
            return Ok(Some(StillNeeded::Unplaced));
        }
        // A client needs no entry here: the file was opened for it on arrival, and stays readable after its removal.
        Ok(self.scrubs.wants(content).then_some(StillNeeded::Repair))
    }

    /// Checks the next contents in staging and releases the useless ones.
    pub(super) fn staging_gc_tick(&mut self) -> Result<(), Fatal> {
        for _ in 0..LOOKS_PER_TICK.min(self.contents.staging_gc.len()) {
            let Some(candidate) = self.contents.staging_gc.pop() else { break };
            let GcCandidate { content, source, .. } = candidate;
            if source == StagedBy::Unwanted && !self.contents.transfers.fetching.contains(&content)
            {
                // There is no fetch left to end. If the content has arrived, the queue has another item for that.
                continue;
            }
            if self.why_still_needed(candidate)?.is_some() {
                self.contents.staging_gc.add(candidate);
                continue;
            }
            // The engine wrote this one from a log entry, so it is a real version, and belongs in the history. The
            // worker does not know it, so `Release` would leave it in staging.
            if source == StagedBy::Stashed {
                self.retire_staged(content, self.me);
                continue;
            }
            // The worker keeps the content of an ended offer until it is told to forget that offer.
            if let StagedBy::Offer(origin, id) = source {
                self.out.push_back(Outgoing::Content(ContentCommand::Forget { origin, id }));
            }
            self.contents.transfers.fetching.remove(&content);
            // This forgets a failure of the fetch, which the status would otherwise go on reporting.
            self.contents.transfers.fetch_over(content);
            // The worker deletes the content, unless another offer of a peer still needs it.
            self.out.push_back(Outgoing::Content(ContentCommand::Release(content)));
        }
        Ok(())
    }
}
