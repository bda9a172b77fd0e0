//! Splits the batches of committed entries that the log delivers into parts, by their size without compression.
//!
//! The log bounds a delivery by its stored bytes. Compressed entries bring many times that: applied in one go, their
//! contents would outgrow the memory, and clients would get no answer meanwhile.

use std::collections::VecDeque;

use pickbox_raft::api::Delivery;
use pickbox_raft_core::limits::APPLY_BYTES_MAX;
use pickbox_raft_core::log::{Content, Entry, Payload};

use crate::agreed::payload;

/// The approximate size of an entry without its change. It makes entries without a change count too.
const ENTRY_OVERHEAD_BYTES: u64 = 64;

/// The entries of the last delivery that were not handed on yet.
#[derive(Debug, Default)]
pub(super) struct Deliveries {
    rest: VecDeque<Entry>,
}

impl Deliveries {
    /// Whether entries wait here. The engine must not sleep then, since no channel would wake it for them.
    pub(super) fn has_rest(&self) -> bool {
        !self.rest.is_empty()
    }

    /// The next part of the last delivery, or else the first part of the one that `receive` brings.
    pub(super) fn next(&mut self, receive: impl FnOnce() -> Option<Delivery>) -> Option<Delivery> {
        // Nothing new is received while entries are left, so that the log's messages stay in order.
        if self.rest.is_empty() {
            match receive()? {
                Delivery::Entries(entries) => self.rest = entries.into(),
                other => return Some(other),
            }
        }
        let mut bytes = 0;
        let fitting = self.rest.iter().take_while(|entry| {
            bytes += inflated_bytes(entry);
            bytes <= APPLY_BYTES_MAX
        });
        // An entry that exceeds the limit by itself goes alone, or it would never be applied.
        // `min` is for an empty delivery, on which `drain` would panic otherwise.
        let count = fitting.count().max(1).min(self.rest.len());
        Some(Delivery::Entries(self.rest.drain(..count).collect()))
    }
}

/// The size of an entry in the log.
pub(super) fn stored_bytes(entry: &Entry) -> u64 {
    with_overhead(change_of(entry).len())
}

/// The size of an entry without compression: a measure for the work that it brings.
pub(super) fn inflated_bytes(entry: &Entry) -> u64 {
    with_overhead(payload::inflated_len(change_of(entry)))
}

fn with_overhead(len: usize) -> u64 {
    u64::try_from(len).unwrap_or(u64::MAX).saturating_add(ENTRY_OVERHEAD_BYTES)
}

/// The encoded change of the folder in an entry. Entries about members, leaders or the start of a run have none.
fn change_of(entry: &Entry) -> &[u8] {
    match &entry.content {
        Content::Proposal(proposal) => match &proposal.payload {
            Payload::Data(bytes) => bytes,
            Payload::Open { .. } => &[],
        },
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::{Incarnation, Index, NodeId, Serial, Term};
    use pickbox_raft_core::log::Proposal;
    use pickbox_types::level::Level;
    use pickbox_types::op::Change;

    use super::*;
    use crate::agreed::world::{file, put};

    #[test]
    fn compressed_entries_come_in_parts_and_before_the_next_delivery() {
        let change = Change { wall_ms: 1, ops: vec![put("f", file(&"x".repeat(1_000_000)))] };
        let content = Content::Proposal(Proposal {
            origin: NodeId::new(1),
            incarnation: Incarnation::new(1),
            serial: Serial::new(2),
            holders: None,
            payload: Payload::Data(payload::encode(&change, Level::LISTS).unwrap()),
        });
        let entry = |index| Entry {
            index: Index::new(index),
            term: Term::new(1),
            content: content.clone(),
        };
        assert!(stored_bytes(&entry(1)) < 1_000);
        let mut log = [1..10, 10..11].into_iter().map(|all| all.map(entry).collect());
        let (mut deliveries, mut parts) = (Deliveries::default(), Vec::<Vec<u64>>::new());
        while let Some(Delivery::Entries(part)) =
            deliveries.next(|| log.next().map(Delivery::Entries))
        {
            parts.push(part.iter().map(|entry| entry.index.get()).collect());
            assert_eq!(deliveries.has_rest(), parts.len() < 3);
        }
        assert_eq!(parts, [vec![1, 2, 3, 4], vec![5, 6, 7, 8], vec![9], vec![10]]);
    }
}
