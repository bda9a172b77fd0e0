//! From the disk to the log.
//!
//! A row that is ahead of the log waits in the outbox. All waiting rows, and the writes of clients, go into one
//! proposal, and only one proposal is in flight at a time. Two things can delay a row:
//!
//! - A file over 32 KiB does not fit into the log. It is *offered*: the content worker, a thread of its own, lets the
//!   other nodes copy it into their staging directories. It is proposed when a majority holds it, so that the log never
//!   names bytes that one lost disk could take away. Changes that were made later wait for it ([`super::order`]).
//! - A file that nodes change in turn all the time has a budget of versions.
//!
//! | file | job |
//! |---|---|
//! | `outbox` | drafts and sends proposals, in an order that the log can apply |
//! | `in_flight` | the proposal whose outcome is not known yet |
//! | `api_write`, `api_queue` | a client's write, and the queue of those |
//! | `write_set` | keeps two writes of one path out of the same entry |
//! | `bulk_pace` | sends many files in small batches while other hosts make changes too |
//! | `traffic` | budgets of versions, and statistics, for each path |
//! | `budget` | the arithmetic of such budgets |
//! | `offers` | begins and ends offers |
//! | `large` | takes the events of the content worker |
//! | `changing` | decides whether a large file is read in place, or from a private copy (a *snapshot*) |
//! | `snapshots`, `snapshot_offers` | the snapshots on their way, and the steps that offer and propose them |
//! | `transfers` | progress and failures of transfers |
//! | `crawl` | notices transfers that are too slow to be of use |
//! | `staging_gc`, `staging_sweep` | the contents in staging that may be useless, and their removal |
//! | `read_again` | asks the watcher for another look at a file |
//! | `wall_clock` | the time of day |
//! | `tick` | timer work |

mod api_queue;
pub(super) mod api_write;
pub(super) mod budget;
pub(super) mod bulk_pace;
mod changing;
mod crawl;
pub(super) mod in_flight;
mod large;
mod offers;
mod outbox;
mod read_again;

pub(super) mod snapshot_offers;
pub(super) mod snapshots;
pub(super) mod staging_gc;
mod staging_sweep;
mod tick;
pub(super) mod traffic;
pub(super) mod transfers;
pub(super) mod wall_clock;
mod write_set;

use pickbox_raft_core::ids::Serial;

use self::api_queue::ApiQueue;
use self::bulk_pace::BulkPace;
use self::changing::ChangingFiles;
use self::in_flight::InFlight;
use self::snapshots::Snapshots;
use self::staging_gc::StagingGc;
use self::traffic::Traffic;
use self::transfers::Transfers;
use crate::contents::Ticket;
use crate::engine::queue::SmallData;
use crate::placed::journal::ProposalNote;

/// Writes that wait for a proposal, and the proposal in flight.
#[derive(Debug, Default)]
pub(super) struct Outbound {
    pub(super) in_flight: Option<InFlight>,
    /// When the last proposal was made. While the next one is full, sightings are left unread for a short time from
    /// then on (`is_next_batch_full`). Without that limit, a node without a majority would never learn of further
    /// changes, and could not report them as pending.
    pub(super) sent_ms: u64,
    /// No rows are drafted before this time. It is set while many rows wait for large files, since each draft would
    /// look at all of them again.
    next_draft_ms: u64,
    /// Whether the rows of services filled the last draft. They go first, because a takeover loses what was not sent.
    /// The next one then takes all rows in their order, so that other files are not starved.
    is_crowded: bool,
    /// Whether the last proposal was a part of a cut. Other work then goes first, so that a long cut cannot keep a lock
    /// from being renewed.
    was_cut: bool,
    pub(super) pace: BulkPace,
    /// The proposal that was in flight when the previous run ended. The log may still commit it, until it has the entry
    /// that opens this run. Its rows stay in flight until then, or their changes would be proposed twice.
    pub(super) former: Option<ProposalNote>,
    /// Earlier attempts at the next proposal, which a leader has refused. One that had also gone to another leader can
    /// still be committed, and must then be recognised. Otherwise its files would come back as another host's changes,
    /// and meet their own rows as conflicts.
    pub(super) refused: Vec<ProposalNote>,
    /// The next proposal gets the serial after this one.
    pub(super) last_serial: Serial,
    /// The bytes of small files that were read and wait for a proposal. This saves a second reading: a file whose bytes
    /// are not here is read again when it is drafted.
    pub(super) data: SmallData,

    pub(super) api_writes: ApiQueue,
    pub(super) traffic: Traffic,
}

/// Large contents on their way between the nodes.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// Offers that are not needed any more, but that a proposal without a known outcome names. Ending them now would
    /// let the peers drop bytes that the log may yet commit.
    pub(super) undecided_offers: Vec<Ticket>,
    pub(super) staging_gc: StagingGc,
    next_ticket: u64,
    pub(super) transfers: Transfers,
    pub(super) changing: ChangingFiles,
    pub(super) snapshots: Snapshots,
}

impl Contents {
    /// Returns a number for a new offer. None is used twice in a run, so a late event about an ended offer matches no
    /// other.
    pub(super) fn new_ticket(&mut self) -> Ticket {
        self.next_ticket += 1;
        Ticket(self.next_ticket)
    }
}
