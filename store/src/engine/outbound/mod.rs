//! From the disk to the log.
//!
//! A row that is ahead of the log waits in the outbox. `outbox.rs` puts all waiting rows, and the writes of clients,
//! into one proposal, in an order that the log can apply (`outbox/order.rs`). Two things can delay a row:
//!
//! - A file over 32 KiB does not fit into the log. The other nodes copy it first (`offers.rs`), and it is proposed when
//!   a majority holds it. Changes that were made later wait for it ([`super::order`]). One that keeps changing is
//!   offered from snapshots (`changing.rs`).
//! - A file that nodes change in turn all the time has a budget (`traffic/pace.rs`).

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
    /// When the last proposal was made.
    pub(super) sent_ms: u64,
    /// No rows are drafted before this time.
    next_draft_ms: u64,
    /// Whether services have left no room in the last draft. The next one then takes all rows in their order.
    is_crowded: bool,
    /// Whether the last proposal was a part of a cut.
    was_cut: bool,
    pub(super) pace: BulkPace,
    /// The proposal that was in flight when the previous run ended, until this run is open.
    pub(super) former: Option<ProposalNote>,
    /// The forms of the next proposal that a leader has refused.
    pub(super) refused: Vec<ProposalNote>,
    pub(super) last_serial: Serial,
    /// The bytes of small files that were read and wait for a proposal.
    pub(super) data: SmallData,

    pub(super) api_writes: ApiQueue,
    pub(super) traffic: Traffic,
}

/// Large contents on their way between the nodes.
#[derive(Debug, Default)]
pub(super) struct Contents {
    /// Offers that are not needed any more, but that a proposal without a known outcome names.
    pub(super) undecided_offers: Vec<Ticket>,
    pub(super) staging_gc: StagingGc,
    next_ticket: u64,
    pub(super) transfers: Transfers,
    pub(super) changing: ChangingFiles,
    pub(super) snapshots: Snapshots,
}

impl Contents {
    /// A number that no offer of this run had.
    pub(super) fn new_ticket(&mut self) -> Ticket {
        self.next_ticket += 1;
        Ticket(self.next_ticket)
    }
}
