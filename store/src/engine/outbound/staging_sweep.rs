//! Releases contents in staging that this node does not need any more. [`super::staging_gc`] has the queue.

use pickbox_types::content_id::ContentId;

use crate::contents::ContentCommand;
use crate::engine::fatal::Fatal;
use crate::engine::outbound::staging_gc::{GcCandidate, StagedBy};
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;

/// Contents checked in one tick.
const LOOKS_PER_TICK: usize = 256;

impl Engine {
    /// Moves the contents that the start found and that no file needs into the history. The offers that brought them
    /// are not known any more, and may be over. If an offer still needs a content, the worker copies it back.
    pub(in crate::engine) fn retire_found(&mut self) -> Result<(), Fatal> {
        for content in self.contents.staging_gc.take_found() {
            if self.unplaced_size(content)?.is_none() {
                self.retire_staged(content, self.me);
            }
        }
        Ok(())
    }

    /// No file waits for this content any more, although it may be on its way.
    pub(in crate::engine) fn release_unwanted(&mut self, content: Option<ContentId>) {
        if let Some(content) =
            content.filter(|content| self.contents.transfers.fetching.contains(content))
        {
            self.contents.staging_gc.unwanted(content);
        }
    }

    /// Whether a file or a client waits for a content.
    fn is_wanted(&self, content: ContentId) -> bool {
        self.inbound.stuck.wants(content) || self.is_wanted_in_staging(content)
    }

    /// Whether a repair or a client waits for a content. They read it from staging.
    pub(in crate::engine) fn is_wanted_in_staging(&self, content: ContentId) -> bool {
        self.scrubs.wants(content)
            || self.clients.content_reads.wait_for(content)
            || self.clients.drafts.wait_for(content)
    }

    /// Checks the next contents in staging and releases the useless ones.
    pub(super) fn staging_gc_tick(&mut self) -> Result<(), Fatal> {
        for _ in 0..LOOKS_PER_TICK.min(self.contents.staging_gc.len()) {
            let Some(candidate) = self.contents.staging_gc.pop() else { break };
            let GcCandidate { content, source, after } = candidate;
            let is_unwanted = source == StagedBy::Unwanted;
            let is_coming = self.contents.transfers.fetching.contains(&content);
            if is_unwanted && !is_coming {
                // It has arrived, and the queue has another item for that.
                continue;
            }
            if after > self.index.position().index
                || is_coming && (!is_unwanted || self.is_wanted(content))
                || self.unplaced_size(content)?.is_some()
                || self.scrubs.wants(content)
            {
                self.contents.staging_gc.add(candidate);
                continue;
            }
            if source == StagedBy::Stashed {
                self.retire_staged(content, self.me);
                continue;
            }
            if let StagedBy::Offer(origin, id) = source {
                self.out.push_back(Outgoing::Content(ContentCommand::Forget { origin, id }));
            }
            self.contents.transfers.fetching.remove(&content);
            self.contents.transfers.fetch_over(content);
            self.out.push_back(Outgoing::Content(ContentCommand::Release(content)));
        }
        Ok(())
    }
}
