//! Chunks that a content has more than once. Only the first is requested; the others are copied from it.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;

use foldhash::HashMap;

use crate::contents::chunks::{Chunk, ChunkId};

/// Requested chunks that are remembered, in about 3 MiB: those of 8 GiB.
const REQUESTED_MAX: usize = 100_000;

/// The repetitions in one arriving content.
#[derive(Debug, Default)]
pub(super) struct Repeats {
    /// The offsets of requested chunks.
    requested: HashMap<ChunkId, u64>,
    /// Chunks that are still to be copied, in order, and from where.
    copies: VecDeque<(Chunk, u64)>,
}

impl Repeats {
    /// Notes the next chunk that this disk lacks. Returns whether it must be requested.
    pub(super) fn lacks(&mut self, chunk: Chunk) -> bool {
        if self.requested.len() >= REQUESTED_MAX {
            self.requested.clear();
        }
        match self.requested.entry(chunk.id) {
            Entry::Occupied(first) => {
                self.copies.push_back((chunk, *first.get()));
                false
            }
            Entry::Vacant(slot) => {
                slot.insert(chunk.offset);
                true
            }
        }
    }

    /// Whether the next copy can be made, now that the bytes before `verified` are here.
    pub(super) fn is_due(&self, verified: u64) -> bool {
        self.copies.front().is_some_and(|(chunk, _)| chunk.offset <= verified)
    }

    /// That copy, and the offset of its source.
    pub(super) fn take_due(&mut self, verified: u64) -> Option<(Chunk, u64)> {
        self.copies.pop_front_if(|(chunk, _)| chunk.offset <= verified)
    }
}
