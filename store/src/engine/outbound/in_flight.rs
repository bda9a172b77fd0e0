//! The proposal whose outcome is not known yet, and what each of its operations stands for.
//!
//! The log answers with one outcome for each operation. This is what tells the engine which row to update or which
//! client to answer.

use std::sync::Arc;

use pickbox_raft_core::ids::Index;
use pickbox_raft_core::log::{Payload, Proposal};

use crate::engine::outbound::api_write::ApiWrite;
use crate::placed::journal::{ProposalNote, ProposedRow};

/// A proposal on its way, with the origin of each of its operations.
#[derive(Debug)]
pub(in crate::engine) struct InFlight {
    pub(in crate::engine) proposal: Arc<Proposal>,
    /// One item for each operation, in the same order.
    pub(in crate::engine) flights: Vec<Flight>,
    /// When its rows entered the outbox, in microseconds of this run, for the statistics of latency.
    pub(in crate::engine) since_us: Vec<u64>,
    /// When it was proposed.
    pub(in crate::engine) sent_us: u64,
    /// The last entry that was applied when it was proposed. If it is committed, it is in a later one. If this node
    /// skips that entry by loading another node's state, it looks for the effects of the proposal, and tells them from
    /// older versions by this index.
    pub(in crate::engine) after: Index,
}

impl InFlight {
    /// The note for the journal. The log may commit the proposal after this run has ended, and the next run must then
    /// recognise it as the change of these rows. A `Name` needs no mark of its own: its `ProposedRow` says that the
    /// operation is a move.
    pub(in crate::engine) fn note(&self) -> ProposalNote {
        ProposalNote {
            incarnation: self.proposal.incarnation,
            serial: self.proposal.serial,
            payload_crc: payload_crc(&self.proposal),
            rows: self.flights.iter().map(|flight| flight.row().cloned()).collect(),
            after: Some(self.after),
        }
    }
}

/// The origin of one operation of a proposal.
#[derive(Debug)]
pub(in crate::engine) enum Flight {
    /// A row of this disk.
    Row(ProposedRow),
    /// A row of which only the rename is proposed, because another row needs its former name. Its new content follows
    /// in a later proposal.
    Name(ProposedRow),
    /// A client's write.
    Api(ApiWrite),
    /// No row or client waits for the outcome: housekeeping, a part of a cut, a note or helper step beside a row's
    /// operation, or a client's write of the previous run.
    Forgotten,
}

impl Flight {
    /// The row that the operation is about, if any.
    pub(in crate::engine) fn row(&self) -> Option<&ProposedRow> {
        match self {
            Self::Row(row) | Self::Name(row) => Some(row),
            Self::Api(_) | Self::Forgotten => None,
        }
    }
}

/// The checksum that distinguishes two proposals with the same serial. After a refusal the serial is used again, for a
/// proposal that is drafted anew and may differ.
pub(in crate::engine) fn payload_crc(proposal: &Proposal) -> u32 {
    match &proposal.payload {
        Payload::Data(bytes) => crc32fast::hash(bytes),
        Payload::Open { .. } => 0,
    }
}
