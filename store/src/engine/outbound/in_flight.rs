//! The proposal whose outcome is not known yet, and what each of its operations stands for.

use std::sync::Arc;

use pickbox_raft_core::ids::Index;
use pickbox_raft_core::log::{Payload, Proposal};

use crate::engine::outbound::api_write::ApiWrite;
use crate::placed::journal::{ProposalNote, ProposedRow};

/// A proposal on its way, with the origin of each of its operations.
#[derive(Debug)]
pub(in crate::engine) struct InFlight {
    pub(in crate::engine) proposal: Arc<Proposal>,
    pub(in crate::engine) flights: Vec<Flight>,
    /// When its rows entered the outbox, in microseconds of this run.
    pub(in crate::engine) since_us: Vec<u64>,
    /// When it was proposed.
    pub(in crate::engine) sent_us: u64,
    /// The last entry that was applied then.
    pub(in crate::engine) after: Index,
}

impl InFlight {
    /// The note in the journal from which the next run recognises this proposal.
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
    /// A row that only gives up its name for now; its content follows.
    Name(ProposedRow),
    /// A client's write.
    Api(ApiWrite),
    /// A client's write of the previous run, or housekeeping. No client waits for the answer.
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

/// The checksum that distinguishes two proposals with the same serial.
pub(in crate::engine) fn payload_crc(proposal: &Proposal) -> u32 {
    match &proposal.payload {
        Payload::Data(bytes) => crc32fast::hash(bytes),
        Payload::Open { .. } => 0,
    }
}
