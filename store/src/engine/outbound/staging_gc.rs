//! The contents in staging that this node may not need any more.
//!
//! A content comes into staging because a peer offers it, or because a file needs it. It can become useless in several
//! ways: the same bytes come into the folder otherwise, the file is deleted, or the offer is never committed. No single
//! event tells that. So each content is checked again and again until the log names it for no file that this disk still
//! lacks, and is released then.
//!
//! *Staging* is the directory beside the folder in which contents wait to be placed. This file has only the queue of
//! candidates; `staging_sweep.rs` checks them.

use std::collections::VecDeque;

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::content_id::ContentId;

use crate::contents::EndedOffer;
use crate::contents::message::OfferId;

/// The most contents in the queue. Further ones are not checked, and at worst stay in staging until the next start.
/// Ended offers are queued beyond this bound: all those of a cut end at once, and the content worker keeps each until
/// the check has answered it.
const CANDIDATES_MAX: usize = 65_536;

/// The contents that have to be checked.
#[derive(Debug, Default)]
pub(in crate::engine) struct StagingGc {
    /// The queue.
    waiting: VecDeque<GcCandidate>,
    /// The contents that the start found in staging. They are checked once, apart from the queue, since it is not known
    /// what brought them. One that a file still needs stays for its placing. The others go into the history, from where
    /// the worker copies one back if an offer needs it.
    found: Vec<ContentId>,
}

/// A content that may be useless.
#[derive(Clone, Copy, Debug)]
pub(super) struct GcCandidate {
    pub(super) content: ContentId,
    pub(super) source: StagedBy,
    /// The last entry that may name it. Until that is applied, the index cannot tell whether the content is needed.
    /// Only an offer comes ahead of its entry, so all others have zero here.
    pub(super) after: Index,
}

/// How a content came into staging.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StagedBy {
    /// By this offer of a peer, which has ended.
    Offer(NodeId, OfferId),
    /// This node fetched it, because the log names it.
    Fetched,
    /// It may still be on its way, but no file waits for it any more.
    Unwanted,
    /// The engine wrote it from a log entry, so the content worker does not know of it.
    Stashed,
}

impl StagingGc {
    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// An offer of a peer has ended.
    pub(in crate::engine) fn offered(&mut self, over: &EndedOffer) {
        let EndedOffer { origin, id, content, after } = *over;
        self.add(GcCandidate { content, source: StagedBy::Offer(origin, id), after });
    }

    /// A content was fetched for a file.
    pub(in crate::engine) fn fetched(&mut self, content: ContentId) {
        self.add(GcCandidate { content, source: StagedBy::Fetched, after: Index::ZERO });
    }

    /// A content may be on its way, but no file waits for it any more.
    pub(super) fn unwanted(&mut self, content: ContentId) {
        self.add(GcCandidate { content, source: StagedBy::Unwanted, after: Index::ZERO });
    }

    /// The engine wrote a content from a log entry.
    pub(in crate::engine) fn stashed(&mut self, content: ContentId) {
        self.add(GcCandidate { content, source: StagedBy::Stashed, after: Index::ZERO });
    }

    /// The start found a content in staging.
    pub(in crate::engine) fn found(&mut self, content: ContentId) {
        self.found.push(content);
    }

    /// The contents that the start found, once.
    pub(super) fn take_found(&mut self) -> Vec<ContentId> {
        std::mem::take(&mut self.found)
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Takes the next content out of the queue.
    pub(super) fn pop(&mut self) -> Option<GcCandidate> {
        self.waiting.pop_front()
    }

    /// Puts a content at the end of the queue, within the bound of [`CANDIDATES_MAX`].
    pub(super) fn add(&mut self, candidate: GcCandidate) {
        if self.waiting.len() < CANDIDATES_MAX || matches!(candidate.source, StagedBy::Offer(..)) {
            self.waiting.push_back(candidate);
        }
    }
}
