//! What the machine takes from the worker, and what it asks of it.

use std::ops::Range;
use std::time::Duration;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::{Name, RelPath};
use pickbox_types::stat::Stat;

use crate::contents::message::{Message, OfferId, OfferRefusal, PageForm, Source};
use crate::contents::{ContentCommand, ContentEvent, OfferedFile, Reading, Ticket};

/// A content that is being written to staging.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PullKey {
    /// The content of a peer's offer.
    Offer {
        /// The peer.
        origin: NodeId,
        /// The offer.
        id: OfferId,
    },
    /// A content that the engine wants.
    Content(ContentId),
    /// This node's own immutable copy of a file that it offers.
    Own(Ticket),
}

impl PullKey {
    /// The pull that reads from this source of a peer.
    pub(super) fn of(peer: NodeId, source: Source) -> Self {
        match source {
            Source::Offer(id) => Self::Offer { origin: peer, id },
            Source::Content(content) => Self::Content(content),
        }
    }
}

/// Whether a content must be on the disk before it counts as stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Synced, with its name: it counts towards a majority.
    Synced,
    /// In the page cache: it can be fetched again.
    Cached,
}

/// Why a content could not be written to staging.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullFailure {
    /// The disk is full.
    NoSpace,
    /// The disk failed.
    Disk,
    /// No local file holds it.
    NotHere,
    /// The bytes hash to something else.
    Mismatch,
}

impl From<PullFailure> for OfferRefusal {
    fn from(failure: PullFailure) -> Self {
        if failure == PullFailure::NoSpace { Self::NoSpace } else { Self::Disk }
    }
}

/// The result of an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Done {
    /// [`Action::OpenOffer`]: the file is as expected.
    Opened {
        /// The offer.
        ticket: Ticket,
        /// Its size.
        size: u64,
    },
    /// The offered file is not as expected, or changed since.
    OfferChanged(Ticket),
    /// The offered file cannot be read, with the error of the system.
    OfferUnreadable(Ticket, String),
    /// The offered file was read to its end.
    OfferHashed {
        /// The offer.
        ticket: Ticket,
        /// Its content.
        content: ContentId,
        /// The `stat` of the file after that.
        stat: Stat,
    },
    /// [`Action::SyncLive`].
    LiveSynced(Ticket),
    /// [`Action::Finish`], [`Action::Local`], [`Action::CopyOwn`], [`Action::StoreSmall`]: the content is in staging
    /// under its hash.
    Stored {
        /// The pull that it belongs to.
        pull: PullKey,
        /// Its hash.
        content: ContentId,
        /// Its size.
        size: u64,
    },
    /// One of the same actions failed. It left nothing in staging.
    PullFailed {
        /// The pull that it belongs to.
        pull: PullKey,
        /// The reason.
        reason: PullFailure,
    },
    /// [`Action::Finish`] of a patch: it needs no more bytes, but may wait for its former version.
    Arrived(PullKey),
    /// [`Action::PassSmall`]: the engine gets the bytes. If they were wrong, the result is [`Self::PullFailed`].
    /// [`Action::Local`]: it needs only the patches.
    Passed(ContentId),
    /// [`Action::Search`], for some of the chunks.
    Searched {
        /// The pull.
        pull: PullKey,
        /// The bytes that were found, and are in the partial file now.
        found: u64,
        /// The bytes that this disk does not have.
        missing: Vec<Range<u64>>,
    },
    /// A chunk in a partial file does not match its checksum. This cancels an [`Action::Finish`].
    Damaged {
        /// The pull.
        pull: PullKey,
        /// The chunk.
        range: Range<u64>,
        /// The peer that sent all of it, if one did.
        sender: Option<NodeId>,
    },
    /// [`Action::SyncStaged`].
    Synced(ContentId),
    /// A whole content is in staging that the machine had given up.
    Found {
        /// Its hash.
        content: ContentId,
        /// Its size.
        size: u64,
    },
    /// The content in staging was gone or damaged, and is removed.
    StagedLost(ContentId),
}

/// An input of the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// A command of the engine.
    Command(ContentCommand),
    /// The peer is connected: messages can be sent to it.
    Up(NodeId),
    /// The peer is not connected any more.
    Down(NodeId),
    /// A message of a peer.
    Message {
        /// The peer.
        from: NodeId,
        /// The message.
        message: Message,
        /// The number of bytes after its header.
        payload_bytes: u64,
        /// How it came.
        transit: Transit,
    },
    /// The result of an action.
    Done(Done),
    /// Time passed.
    Tick,
}

/// An action for the worker. Actions are carried out in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send a message without bytes.
    Send(NodeId, Message),
    /// Read and send a piece, or answer that it is gone.
    Answer {
        /// The peer.
        to: NodeId,
        /// What to read from.
        source: Source,
        /// Where the piece begins.
        offset: u64,
        /// Its length.
        len: u32,
    },
    /// Send a page of the list of chunks as soon as there is one, or answer that the source is gone.
    AnswerChunks {
        /// The peer.
        to: NodeId,
        /// What to list.
        source: Source,
        /// Where the page begins.
        offset: u64,
        /// How it may be sent.
        form: PageForm,
    },
    /// Read and send small contents.
    AnswerSmall {
        /// The peer.
        to: NodeId,
        /// The number of the request.
        batch: u64,
        /// The contents.
        contents: Vec<ContentId>,
    },
    /// Open a file, keep it open, and hash it when there is nothing more urgent.
    OpenOffer {
        /// The number of the offer.
        ticket: Ticket,
        /// The file.
        file: OfferedFile,
        /// The `stat` that it must have.
        expect: Stat,
        /// How it is read. With a snapshot, [`Done::Opened`] follows when the copy is made.
        reading: Reading,
    },
    /// Close the file of an offer.
    CloseOffer(Ticket),
    /// Sync the live file itself.
    SyncLive(Ticket),
    /// Make an immutable, synced copy of the offered file as [`PullKey::Own`].
    CopyOwn(Ticket),
    /// The same for [`Action::Retire`], if the history has room for it.
    CopySpare(Ticket),
    /// Take over the offered draft with this name as [`PullKey::Own`].
    TakeDraft(Ticket, Name),
    /// Create a partial file and reserve its space.
    Begin {
        /// The pull.
        pull: PullKey,
        /// The size.
        size: u64,
    },
    /// Put the chunks of this content into the index, if it is on this disk.
    Index(ContentId),
    /// Copy the chunks of the current message from files of this node, as far as they have them.
    Search {
        /// The pull.
        pull: PullKey,
        /// Where the first chunk begins.
        offset: u64,
    },
    /// Write the bytes of the current message.
    Write {
        /// The pull.
        pull: PullKey,
        /// Where they begin.
        offset: u64,
        /// The peer that sent them.
        from: NodeId,
    },
    /// Name a partial file by its hash. If `expect` is set, the hash must be that.
    Finish {
        /// The pull.
        pull: PullKey,
        /// The expected content.
        expect: Option<ContentId>,
        /// Whether it must be synced.
        durability: Durability,
    },
    /// Remove a partial file.
    Abandon(PullKey),
    /// End a pull whose content will probably be wanted again. A large partial file is kept for that.
    Suspend(PullKey),
    /// End a pull whose content is not wanted any more. A large partial file is kept for a moment: the next version of
    /// the file probably has the same chunks.
    Supersede(PullKey),
    /// The same for a whole content in staging.
    SupersedeStaged(ContentId),
    /// Copy a content from another file of this node, if there is one.
    Local {
        /// The content.
        content: ContentId,
        /// Its size.
        size: u64,
    },
    /// Store a part of the bytes of the current message.
    StoreSmall {
        /// The content.
        content: ContentId,
        /// Where its bytes begin.
        offset: usize,
        /// Their number.
        len: usize,
    },
    /// Verify a part of the bytes of the current message, and send it to the engine.
    PassSmall {
        /// The content.
        content: ContentId,
        /// Where its bytes begin.
        offset: usize,
        /// Their number.
        len: usize,
    },
    /// Sync this content in staging.
    SyncStaged(ContentId),
    /// Remove this content from staging.
    Remove(ContentId),
    /// The same, but into the history if that has room: a peer lacks it.
    Retire(ContentId),
    /// The same whatever room the history has: it is this node's copy of the file of a cut at this path.
    KeepForCut(ContentId, RelPath),
    /// Verify the stored content: a peer received wrong bytes of it from here, or a client reads it.
    Verify(ContentId),
    /// Send an event to the engine.
    Notify(ContentEvent),
}

/// What the way of a message tells about the link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Transit {
    /// Its bytes on the link, perhaps compressed.
    pub wire_bytes: u64,
    /// How long it and its request were inside the two nodes, not in the network.
    pub held: Duration,
    /// How long a thread of this host has lately waited for a processor. `held` includes only some of these waits.
    pub processor_wait: Duration,
}
