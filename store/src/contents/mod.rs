//! Copies files that are too large for the log from node to node. The log only names them by their hash.
//!
//! **Offers.** A node with a new large file *offers* it. Its peers pull pieces from the live file,
//! write them to their staging directories, sync them, and answer `Have` with the SHA-256 of what they received. Once a
//! majority of voters holds the same synced content, the engine gets [`ContentEvent::Held`] and may propose the change.
//! So every content that the log names is on a majority of disks.
//!
//! **Snapshots.** A live file that changes ends its offer. For a file that keeps changing, the engine asks for a private
//! copy ([`Reading`]), and the peers pull from that.
//!
//! **Fetches.** A node that lacks a content which the log names *fetches* it by its SHA-256 from any node that has it:
//! in staging, in history, or as a live file.
//!
//! **Chunks.** In both cases the receiver first asks for the list of the content's chunks, of which long pages come as
//! summaries that it can complete from its own lists. It copies those that any file
//! or old version on its disk has, and requests only the rest. Lists and their index are hints: a content gets its name
//! from the SHA-256 of all its bytes.
//!
//! **Patches.** A file of a service that changes in place is offered as a [patch](crate::patches), which travels like any
//! content. A host that lacks its former version asks a peer for another patch, from whatever it has.
//!
//! Receivers pull, so each limits what is on its way to it. After a lost connection or a restart, a transfer goes on
//! with the chunks that it lacks.
//!
//! The modules, beginning with those that do no I/O:
//!
//! - [`message`], [`envelope`]: the messages between peers. [`chunks`], `chunker`: where contents are split.
//! - [`machine`]: the protocol, with offers, pulls, fetches, windows and retries. No I/O, no clock.
//! - [`staging`], [`history`]: the daemon's own files. `live_file`: the files of the user. [`chunk_index`]: which of them
//!   has a chunk.
//! - [`worker`]: the thread that connects them, and scrubs the disk.

pub use self::chunker::list_chunks;
pub use pickbox_types::hasher;
pub mod chunk_index;
mod chunker;
pub mod chunks;
#[cfg(test)]
mod costs;
mod cut_copy;
pub mod envelope;
pub mod file_hash;
pub mod history;
pub(crate) mod live_file;
pub mod machine;
pub mod message;
mod page_cache;
mod remnants;
pub mod staging;
pub mod wire;
pub mod worker;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use pickbox_raft_core::ids::{Incarnation, Index, NodeId};
use pickbox_types::moment_scope::MomentScope;
use serde::{Deserialize, Serialize};

pub use self::cut_copy::CutCopy;
use pickbox_types::content_id::{ContentId, INLINE_BYTES_MAX};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::scrub::{ScrubKind, ScrubReport};
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;
use pickbox_types::transfers::{Direction, TransferCounts};
use pickbox_types::zones::{Zone, Zones};

use self::message::{OfferId, OfferRefusal};
use crate::locate::LocalFile;
use crate::placed::LocalId;

/// Bytes of one piece, at most.
pub const PIECE_BYTES: usize = 1024 * 1024;
/// Pieces requested from one peer and not received yet. This bounds what a peer queues for this node, and so the memory
/// of both.
pub const WINDOW_PIECES: u64 = 4;
/// Offers of this node whose files are open at a time, besides [`CLASS_SLOTS`]. More wait in a queue.
pub const OFFERS_ACTIVE_MAX: usize = 64;
/// Transfers of each size class that run even if all other slots are taken.
pub const CLASS_SLOTS: usize = 2;
/// The size classes, as binary logarithms. Smaller and larger contents belong to the first and the last.
const SIZE_CLASSES: RangeInclusive<u32> = 15..=38;
/// Offers of one peer that this node accepts at a time, and as many again for each service.
pub const OFFERS_PER_PEER_MAX: usize = 2 * OFFERS_ACTIVE_MAX;
/// Contents that are received at a time, each with an open file, besides [`CLASS_SLOTS`]. More wait.
pub const PULLS_ACTIVE_MAX: usize = 32;
/// Contents that the engine may request at a time. More are refused.
pub const FETCHES_MAX: usize = 65_536;
/// Bytes of small contents in one answer.
pub const SMALL_BATCH_BYTES: usize = 512 * 1024;
/// Small contents in one request.
pub const SMALL_BATCH_COUNT: usize = 128;

const _: () = assert!(INLINE_BYTES_MAX < PIECE_BYTES_U64);

/// [`PIECE_BYTES`], for offsets.
pub(crate) const PIECE_BYTES_U64: u64 = 1024 * 1024;
const _: () = assert!(PIECE_BYTES == 1 << PIECE_BYTES_U64.ilog2());

/// Stands for the hash of a file whose bytes the disk cannot return. No content has it.
pub const UNREADABLE: ContentId = ContentId([0; 32]);

/// The number of a [`ContentCommand`], to which its answers refer. Never reused within one run.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Ticket(pub u64);

/// Which offers only need time. It does not list the queued ones, since a large copy has one for each file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AdvancingOffers {
    /// Each open offer, and whether it advances.
    pub open: BTreeMap<Ticket, bool>,
    /// The newest queued offer, if the queue advances.
    pub queued_up_to: Option<Ticket>,
}

impl AdvancingOffers {
    /// Whether an offer that has not ended advances.
    #[must_use]
    pub fn contains(&self, ticket: Ticket) -> bool {
        self.open.get(&ticket).copied().unwrap_or(Some(ticket) <= self.queued_up_to)
    }

    #[cfg(test)]
    pub(crate) fn only(ticket: Ticket) -> Self {
        Self { open: [(ticket, true)].into(), queued_up_to: None }
    }
}

/// A majority: more than half of each set of voters. There are two sets while the members change.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quorum {
    /// The voters of each configuration in force; empty sets do not count.
    pub sets: Vec<Vec<NodeId>>,
    /// Whether a witness can stand in for a server, so that this node may have to go on alone.
    pub has_witness: bool,
    /// Beside a witness, the sets that count if this node cannot store a copy. Otherwise a writer with a full disk could
    /// never send its last cut to the only other server.
    pub sets_without_own_disk: Vec<Vec<NodeId>>,
}

impl Quorum {
    /// A majority of each of these sets, in a cluster without a witness.
    #[must_use]
    pub fn of(sets: Vec<Vec<NodeId>>) -> Self {
        Self { sets, ..Self::default() }
    }

    /// Whether the log would accept the nodes for which `holds` is true as holders.
    pub fn satisfied(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        self.is_reached(&holds) || is_majority_of_each(&self.sets_without_own_disk, &holds)
    }

    /// Whether those nodes are a majority of each set. An offer waits for that as long as this disk may take a copy.
    pub fn is_reached(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        is_majority_of_each(&self.sets, &holds)
    }
}

/// Whether the nodes for which `holds` is true are a majority of each set that is not empty. False without such a set.
fn is_majority_of_each(sets: &[Vec<NodeId>], holds: &impl Fn(NodeId) -> bool) -> bool {
    let mut sets = sets.iter().filter(|set| !set.is_empty()).peekable();
    sets.peek().is_some()
        && sets.all(|set| set.iter().filter(|id| holds(**id)).count() * 2 > set.len())
}

/// The file of an offer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OfferedFile {
    /// A file of the folder, at this path.
    Live(RelPath),
    /// A file that the engine wrote in staging, under this name. The worker takes it over as this node's own copy,
    /// whether or not other nodes hold one.
    Draft(Name),
    /// A fetched content in staging, under this name. It stands in for a rotten file, and stays where it is.
    Staged(Name),
    /// A file of a cut, of any size but 0. Any number of them can be held at a time.
    Cut {
        /// Its path in the folder.
        path: RelPath,
        /// A copy that is read in its place, and stays where it is.
        copy: Option<CutCopy>,
    },
}

impl OfferedFile {
    /// The path in the folder that it stands for.
    #[must_use]
    pub fn path(&self) -> Option<&RelPath> {
        match self {
            Self::Live(path) | Self::Cut { path, .. } => Some(path),
            Self::Draft(_) | Self::Staged(_) => None,
        }
    }
}

/// How the bytes of an offered file are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reading {
    /// From the file itself. Any change ends the offer.
    InPlace,
    /// The same only for its id, which is of the same kind as this one. The offer has no peers.
    Like(ContentId),
    /// The file is the [patch](crate::patches) that leads to this version. A host counts once it has that version.
    Patch(ContentId),
    /// From a private copy. Only a change while the copy is made ends the offer.
    Snapshot,
    /// From a private copy of whatever file is at the path, even if it changes meanwhile. The copy of a file that only
    /// grows is a former state of it; that of another file may mix two states.
    SnapshotAsItIs,
    /// From a consistent private copy of the SQLite database at the path, with the committed part of its write-ahead log.
    Database {
        /// How much it may disturb the programs.
        effort: CopyEffort,
        /// For which directory the watcher is to report [its moment](pickbox_types::observation::Sighting::CopyMoment).
        moment: Option<MomentScope>,
    },
}

/// How much the copy of an SQLite database may disturb its programs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyEffort {
    /// Not at all, and only the pages of its write-ahead log are copied. The others are read in place, so a write to the
    /// file of the database ends the offer.
    LogOnly,
    /// Not at all. The copy fails if they change too much meanwhile.
    Unnoticed,
    /// Checkpoints are put off. With a rollback journal the next transaction waits, if that is possible without a lock.
    /// If it is not, the copy begins anew after each commit for a while.
    Delaying,
}

/// A large file to be copied to the other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OfferRequest {
    /// The number to which the answers refer.
    pub ticket: Ticket,
    /// The file.
    pub file: OfferedFile,
    /// The `stat` of the file when the engine decided.
    pub expect: Stat,
    /// How it is read.
    pub reading: Reading,
    /// The former content of the file, if it has the same permissions still. Only then do peers patch a spare.
    pub basis: Option<ContentId>,
    /// All other members, including learners.
    pub peers: Vec<NodeId>,
    /// The majority that the change needs when it is proposed.
    pub quorum: Quorum,
}

impl OfferRequest {
    /// The former version of a file of the folder, if that is named by a tree. If the file still has its bytes, the
    /// offer is held under that name.
    #[must_use]
    pub fn former_tree(&self) -> Option<ContentId> {
        let is_live = matches!(self.file, OfferedFile::Live(_));
        self.basis.filter(|it| it.is_tree() && is_live && !matches!(self.reading, Reading::Like(_)))
    }
}

/// How the engine takes a fetched content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchForm {
    /// As a file in staging.
    Staged,
    /// Also as [`ContentEvent::Bytes`], if it is small and comes from a peer. Then its file is written once and renamed
    /// once, like one from the log.
    StagedOrBytes,
    /// Also as [`ContentEvent::Patchable`], if it is named by a tree.
    StagedOrPatches,
}

/// Commands of the engine to the worker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(
    clippy::large_enum_variant,
    reason = "few wait at a time, so a box would only cost an allocation"
)]
pub enum ContentCommand {
    /// Copy a file to a majority. Answered by [`ContentEvent::Held`], [`ContentEvent::Changed`] or
    /// [`ContentEvent::Failed`]. The offer stays open until [`Self::End`].
    Offer(OfferRequest),
    /// The members changed before the offer was committed. [`ContentEvent::Held`] follows once the new majority holds
    /// it.
    Regroup {
        /// The offer.
        ticket: Ticket,
        /// All other members now.
        peers: Vec<NodeId>,
        /// The majority that the change needs now.
        quorum: Quorum,
    },
    /// The engine is done with an offer. If a majority ever held it, the log may name it: peers that still pull may
    /// finish, and then hear that it is over. Otherwise all peers forget it at once. This node's own copy is released.
    End {
        /// The offer.
        ticket: Ticket,
        /// The newest entry that may name it.
        after: Index,
    },
    /// Get this content into staging, because the log names it. Answered by [`ContentEvent::Fetched`], perhaps after
    /// some [`ContentEvent::FetchFailed`]. It stays there until [`Self::Release`] or [`Self::Adopted`]. Idempotent.
    Fetch {
        /// The content.
        content: ContentId,
        /// Its size, according to the record.
        size: u64,
        /// Nodes that may have it, the best first. After them, all connected peers are asked.
        from: Vec<NodeId>,
        /// How it may be delivered.
        form: FetchForm,
    },
    /// A service needs a content that is being fetched.
    Prefer(ContentId, Zone),
    /// The services have changed. Each has slots of its own for transfers, and a fair share of the links.
    Zones(Zones),
    /// The services whose files no program reads on this node, so that any bytes of their spares may be patched.
    WithoutReaders(Zones),
    /// The engine no longer wants this content in staging, or no longer wants it fetched. It is removed unless an offer
    /// of a peer still needs it. Sent only because of log entries.
    Release(ContentId),
    /// The engine has renamed this content to a name of its own, for placing. It never exchanges a `c.SHA256` itself,
    /// since the worker may remove files with such names at any time.
    Adopted {
        /// The content.
        content: ContentId,
        /// The author of the version for which it was taken.
        author: NodeId,
    },
    /// Answers [`ContentEvent::Over`]: everything that the log names of this offer is in the folder.
    Forget {
        /// The node that made the offer.
        origin: NodeId,
        /// The offer.
        id: OfferId,
    },
    /// The log closed this run of a node: its offers that were never committed may be removed.
    Close {
        /// The node.
        origin: NodeId,
        /// The run.
        incarnation: Incarnation,
    },
    /// Read the files that hold a content. [`ContentEvent::Corrupt`] or [`ContentEvent::Rotten`] follows for those
    /// that have other bytes.
    Verify(ContentId),
    /// The same for the old versions that a power outage may have damaged. It was noticed at this time.
    VerifyAfterOutage(Time),
    /// The same for the copies of current files in the history, on which the snapshot at this index will rely.
    VerifyCopies(Index),
    /// Read one file. Answered by [`ContentEvent::Sound`] or [`ContentEvent::Rotten`], unless the file is changing.
    Check(Box<LocalFile>),
    /// A later version of this content is about to be fetched: its chunks should be in the index.
    Basis(ContentId),
    /// A version that is named by a tree is about to be fetched for the file at this path, which has this content here.
    PatchHint(ContentId, RelPath, Option<ContentId>),
    /// Check this node's disk now. Answered by [`ContentEvent::Scrubbed`].
    Scrub(ScrubKind),
    /// Remove the partial files that are kept for another attempt.
    DropRemnants,
    /// Stop the thread.
    Stop,
}

/// An offer of a peer that has ended, with or without a change in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndedOffer {
    /// The node that made the offer.
    pub origin: NodeId,
    /// The offer.
    pub id: OfferId,
    /// Its content.
    pub content: ContentId,
    /// If the log names the offer, it does so at this entry or before.
    pub after: Index,
}

/// Events of the worker for the engine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ContentEvent {
    /// A majority holds the offered content. Sent again when more nodes hold it, until [`ContentCommand::End`].
    Held {
        /// The offer.
        ticket: Ticket,
        /// Its content.
        content: ContentId,
        /// Its size.
        size: u64,
        /// The `stat` of the file, the same before and after it was read. For a snapshot: when the copy began, with
        /// the size of the copy, unless it is of a database.
        stat: Stat,
        /// The nodes that hold it, immutable and synced. This node is among them only if it made a copy or is the only
        /// voter.
        holders: Vec<NodeId>,
    },
    /// A file of a cut has lost its majority, because a holder was restarted. It is offered again.
    NoLongerHeld(Ticket),
    /// The copy of a database fits into a log entry, so no peer hears of it. The offer stays open until
    /// [`ContentCommand::End`].
    SmallSnapshot {
        /// The offer.
        ticket: Ticket,
        /// The `stat` of the database when the copy began.
        stat: Stat,
        /// The copy.
        bytes: Vec<u8>,
    },
    /// The file does not match the request (any more). The ticket is closed: look at the file again.
    Changed(Ticket),
    /// The request is impossible. The ticket is closed.
    Failed {
        /// The request.
        ticket: Ticket,
        /// Why its file cannot be opened or read.
        reason: String,
    },
    /// A peer cannot take an offer now. It is asked again later.
    Refused {
        /// The offer.
        ticket: Ticket,
        /// The peer.
        peer: NodeId,
        /// The reason.
        reason: OfferRefusal,
    },
    /// The content is in staging as [`staging::staged_name`].
    Fetched(ContentId),
    /// The verified bytes of a small content: see [`FetchForm::StagedOrBytes`]. The fetch is over.
    Bytes(ContentId, Vec<u8>),
    /// The history has the [patches](crate::patches) of this version. The fetch is over.
    Patchable(ContentId),
    /// The content could not be fetched yet. The worker keeps trying.
    FetchFailed {
        /// The content.
        content: ContentId,
        /// The reason.
        reason: FetchFailure,
    },
    /// An offer of a peer is over. Answer with [`ContentCommand::Forget`] once `after` is applied and placed here.
    Over(EndedOffer),
    /// A history object did not hash to its name and was removed.
    Corrupt(ContentId),
    /// [`ContentCommand::VerifyAfterOutage`] is done.
    VerifiedAfterOutage,
    /// [`ContentCommand::VerifyCopies`] is done.
    VerifiedCopies(Index),
    /// The disk cannot read a history object. It is still there, since the error may pass.
    Unreadable(ContentId),
    /// A file of the folder has other bytes than its row says, though its size and times are the same.
    Rotten {
        /// The file according to its row.
        file: Box<LocalFile>,
        /// The hash of its bytes, or [`UNREADABLE`].
        found: ContentId,
    },
    /// The file of this row has its content. It answers [`ContentCommand::Check`], or takes back [`Self::Rotten`].
    Sound(LocalId),
    /// The transfers under way, the counts since the start, and the offers that are getting closer to a majority or wait
    /// behind such offers. Sent twice a second while they change.
    Transfers(Vec<TransferProgress>, TransferCounts, AdvancingOffers),
    /// How far [`ContentCommand::Scrub`] is.
    Scrubbed(Box<ScrubReport>),
    /// The thread is about to end, for this reason.
    Stopped(String),
}

/// A transfer under way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransferProgress {
    /// What is transferred, if that is known.
    pub subject: Option<TransferSubject>,
    /// Whether it comes or goes.
    pub direction: Direction,
    /// The nodes that send it, or the one that receives it.
    pub peers: Vec<NodeId>,
    /// The size of the content.
    pub size: u64,
    /// The bytes that the receiver has.
    pub present: u64,
    /// Those of them that it found on its own disk.
    pub reused: u64,
    /// By how many bytes a second `present` grows.
    pub rate: u64,
}

/// What is transferred.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransferSubject {
    /// An offered file.
    Path(RelPath),
    /// A content. The engine knows which file has it.
    Content(ContentId),
}

/// Why a content could not be fetched yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchFailure {
    /// No peer that could be reached has it.
    NobodyHasIt,
    /// No peer can be reached.
    NobodyReachable,
    /// The disk here is full.
    NoSpace,
    /// The disk here failed.
    Disk,
    /// More than [`FETCHES_MAX`] are wanted: ask again later.
    Busy,
}
