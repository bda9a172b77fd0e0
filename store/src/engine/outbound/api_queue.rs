//! The writes of clients that wait for a proposal. The queue is bounded by bytes, so that clients cannot fill the
//! memory while the log makes no progress.

use std::collections::VecDeque;

use pickbox_types::op::Op;

use super::api_write::{ApiWrite, Sent};
use crate::contents::Ticket;
use crate::engine::clients::pending_transactions::Part;

/// Bytes of writes that may wait; one more is answered `Busy`.
const API_WAITING_BYTES_MAX: usize = 8 * 1024 * 1024;

/// The waiting writes in order, and their size.
#[derive(Debug, Default)]
pub(in crate::engine) struct ApiQueue {
    writes: VecDeque<ApiWrite>,
    bytes: usize,
}

impl ApiQueue {
    pub(in crate::engine) fn len(&self) -> usize {
        self.writes.len()
    }

    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Whether a new write fits. One that returns from a refused proposal is queued without this check (`push_front`).
    /// An earlier leader may have got that proposal too and still commit it, so `Busy` could be a false answer.
    pub(in crate::engine) fn has_room_for(&self, write: &ApiWrite) -> bool {
        self.bytes + write.bytes() <= API_WAITING_BYTES_MAX
    }

    pub(in crate::engine) fn push_back(&mut self, write: ApiWrite) {
        self.bytes += write.bytes();
        self.writes.push_back(write);
    }

    /// Puts a write back ahead of the later ones, after a proposal could not take it or was refused.
    pub(super) fn push_front(&mut self, write: ApiWrite) {
        self.bytes += write.bytes();
        self.writes.push_front(write);
    }

    pub(super) fn pop_front(&mut self) -> Option<ApiWrite> {
        self.writes.pop_front().inspect(|write| self.bytes -= write.bytes())
    }

    /// Takes the first write that raises the level.
    pub(super) fn take_raise(&mut self) -> Option<ApiWrite> {
        let at = self.writes.iter().position(|write| matches!(write.op, Op::Raise(_)))?;
        self.writes.remove(at).inspect(|write| self.bytes -= write.bytes())
    }

    pub(in crate::engine) fn take_all(&mut self) -> VecDeque<ApiWrite> {
        std::mem::take(self).writes
    }

    /// Takes the writes that were in no proposal, and so can be refused without doubt. The others stay, since the log
    /// may have them.
    pub(in crate::engine) fn take_unsent(&mut self) -> Vec<ApiWrite> {
        let (unsent, sent): (Vec<_>, Vec<_>) =
            self.take_all().into_iter().partition(|write| write.sent == Sent::Never);
        for write in sent {
            self.push_back(write);
        }
        unsent
    }

    /// The tickets of the offers that bring the large contents of these writes to the other nodes.
    pub(in crate::engine) fn tickets(&self) -> impl Iterator<Item = &Ticket> {
        self.writes.iter().flat_map(|write| write.large.keys())
    }

    /// The large content that is offered under a ticket, if a waiting write has it.
    pub(in crate::engine) fn part_mut(&mut self, ticket: Ticket) -> Option<&mut Part> {
        self.writes.iter_mut().find_map(|write| write.large.get_mut(&ticket))
    }
}
