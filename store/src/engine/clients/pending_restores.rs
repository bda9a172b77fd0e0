//! Transactions that restore old versions, while the bytes of those are gathered.
//!
//! A small version is read into the log entry. Another one is first copied into a *draft*, a file in staging, from
//! whichever node has it; if it is large, it is then *offered* to the other nodes, until a majority has it.

use crossbeam_channel::{Receiver, Sender, bounded};
use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::files::Transaction;
use pickbox_types::op::Incoming;
use pickbox_types::requests::{Answer, Request};

use crate::contents::OFFERS_ACTIVE_MAX;
use crate::engine::clients::pending_transactions::FileContent;
use crate::engine::outbound::transfers::large_content;
pub use pickbox_types::restoring::VERSIONS_AHEAD_MAX;

/// Versions that one transaction may restore.
pub const VERSIONS_BACK_MAX: usize = 2_000;
// All large versions of a transaction are on offer at once. With too few slots for that, it would wait for ever.
const _: () = assert!(VERSIONS_AHEAD_MAX < OFFERS_ACTIVE_MAX);
/// Drafts that one transaction fills at a time.
pub(super) const FILLING_MAX: usize = 64;
/// Lost versions that an answer names.
const LOST_NAMED_MAX: usize = 8;

/// A transaction whose versions are gathered.
#[derive(Debug)]
pub(in crate::engine) struct PendingRestore {
    pub(super) request: Request,
    /// Its contents are positions in `contents`.
    pub(super) asked: Transaction<usize>,
    pub(super) contents: Vec<RestoredContent>,
    /// The next content to begin with.
    pub(super) next: usize,
    /// Bytes that still fit into the entry.
    pub(super) room: u64,
    /// The largest version that goes into the entry.
    inline_max: u64,
    /// Drafts that were requested and have not been taken from `drafts` yet.
    pub(super) filling: usize,
    /// The channel on which the filled drafts come back.
    pub(super) drafts: (Sender<FilledDraft>, Receiver<FilledDraft>),
    /// The versions that no node could deliver. Gathering goes on after a loss, so that one answer can name the first
    /// few and count the rest.
    pub(super) lost: Vec<String>,
    /// The reason for the last of these losses.
    pub(super) why: String,
}

/// The answer to the request for a draft with a version.
#[derive(Debug)]
pub(super) struct FilledDraft {
    pub(super) position: usize,
    pub(super) answer: Answer,
}

/// A content of such a transaction.
#[derive(Debug)]
pub(super) enum RestoredContent {
    /// Its bytes are still to be gathered. The text names it in an answer.
    Version(String, Incoming),
    /// Complete.
    Here(FileContent),
}

impl RestoredContent {
    /// Its size in an entry without its bytes.
    pub(super) fn frame_bytes(&self) -> usize {
        match self {
            Self::Here(content) => content.bytes(),
            Self::Version(_, new) => new.bytes(),
        }
    }
}

impl PendingRestore {
    pub(super) fn new(
        request: Request,
        asked: Transaction<usize>,
        contents: Vec<RestoredContent>,
        room: u64,
    ) -> Self {
        // A large version is better offered than put into the entry, since other nodes take it from their own disks.
        // But a transaction with more than `VERSIONS_AHEAD_MAX` offers is refused, so then as many as fit go into the
        // entry. A large content that the client has given counts too, since it needs an offer as well.
        let is_large = |content: &&RestoredContent| {
            matches!(content, RestoredContent::Version(_, new) if large_content(&new.body).is_some())
                || matches!(content, RestoredContent::Here(FileContent::Large(..)))
        };
        let may_offer_all = contents.iter().filter(is_large).count() <= VERSIONS_AHEAD_MAX;
        Self {
            inline_max: if may_offer_all { INLINE_BYTES_MAX } else { room },
            request,
            asked,
            contents,
            next: 0,
            room,
            filling: 0,
            drafts: bounded(FILLING_MAX),
            lost: Vec::new(),
            why: String::new(),
        }
    }

    /// The size up to which the next version goes into the entry.
    pub(super) fn room_for_one(&self) -> u64 {
        self.room.min(self.inline_max)
    }

    /// Notes that the content at this position is complete.
    pub(super) fn set(&mut self, position: usize, content: FileContent) {
        if let Some(slot) = self.contents.get_mut(position) {
            *slot = RestoredContent::Here(content);
        }
    }

    /// Whether every version is complete or known to be lost. All must have been begun, and no draft may still be
    /// filling, or the transaction would name a version without its bytes.
    pub(super) fn is_whole(&self) -> bool {
        self.filling == 0 && self.next >= self.contents.len()
    }

    /// Whether the next pass gathers more, without an event.
    pub(super) fn has_to_gather(&self) -> bool {
        // With the most drafts filling, or nothing left to begin, only a filled draft brings progress. To claim work
        // then would keep the engine busy while it waits for a fetch.
        let may_begin = self.filling < FILLING_MAX && self.next < self.contents.len();
        let (_, filled) = &self.drafts;
        may_begin || !filled.is_empty()
    }

    /// Contents that are too large for the entry.
    pub(super) fn large_count(&self) -> usize {
        let is_large = |content: &&RestoredContent| {
            matches!(content, RestoredContent::Here(FileContent::Large(..)))
        };
        self.contents.iter().filter(is_large).count()
    }

    /// The message that names the lost versions.
    pub(super) fn lost_words(&self) -> String {
        let mut words: Vec<_> = self.lost.iter().take(LOST_NAMED_MAX).cloned().collect();
        if self.lost.len() > LOST_NAMED_MAX {
            words.push(format!("{} more", self.lost.len() - LOST_NAMED_MAX));
        }
        format!("{}: {}; nothing was changed", words.join(", "), self.why)
    }
}
