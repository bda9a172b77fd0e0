//! A content that is put together from pieces of peers and chunks of this disk, in any order.
//!
//! Whatever their source, the bytes are read back from the partial file in order and hashed. So the hash is that of the
//! file, even if a file of the folder changed while it was copied or cloned.

use std::collections::BTreeMap;
use std::ops::Range;

use pickbox_raft::core::ids::NodeId;

use super::search::{ChunkSearch, Prefill};
use crate::content_id::ContentId;
use crate::contents::PIECE_BYTES_U64;
use crate::contents::chunks::Chunk;
use crate::contents::live_file::slice_of;
use crate::contents::machine::{Durability, PullFailure};
use crate::contents::staging::Partial;

/// A content that is being pulled.
#[derive(Debug)]
pub(super) struct Assembly {
    pub(super) partial: Partial,
    /// Its list, as far as it is known. Bytes beyond it came without one.
    pub(super) chunks: Vec<Chunk>,
    pub(super) search: ChunkSearch,
    /// The first chunk that is not hashed.
    next_chunk: usize,
    /// The bytes that are written but not hashed, by their start: their end, and the peer that sent them.
    unhashed: BTreeMap<u64, (u64, Option<NodeId>)>,
    /// How it gets its name, once the protocol has counted all bytes.
    pub(super) finish: Option<(Option<ContentId>, Durability)>,
}

/// A chunk that does not match its checksum, and the peer that sent all of it.
pub(super) type DamagedChunk = (Range<u64>, Option<NodeId>);

impl Assembly {
    pub(super) fn new(partial: Partial, search: ChunkSearch) -> Self {
        Self {
            partial,
            chunks: Vec::new(),
            search,
            next_chunk: 0,
            unhashed: BTreeMap::new(),
            finish: None,
        }
    }

    /// Bytes that are not hashed yet.
    pub(super) fn rest(&self) -> u64 {
        self.partial.size() - self.partial.written()
    }

    /// Whether none of its bytes is here yet.
    pub(super) fn is_empty(&self) -> bool {
        self.partial.written() == 0
            && self.unhashed.is_empty()
            && self.search.prefill == Prefill::Nothing
    }

    pub(super) fn write(
        &mut self,
        offset: u64,
        bytes: &[u8],
        from: Option<NodeId>,
    ) -> Result<(), PullFailure> {
        self.partial.write_at(bytes, offset)?;
        self.note(offset..offset + u64::try_from(bytes.len()).unwrap_or_default(), from);
        Ok(())
    }

    /// These bytes are in the partial file.
    pub(super) fn note(&mut self, range: Range<u64>, from: Option<NodeId>) {
        let before = self.unhashed.range(..range.start).next_back();
        let adjacent = before.filter(|(_, written)| **written == (range.start, from));
        self.unhashed.insert(adjacent.map_or(range.start, |(start, _)| *start), (range.end, from));
    }

    /// The bytes to hash next, if they are here: a whole chunk, or any that are beyond the list.
    pub(super) fn hashable(&self) -> Option<Range<u64>> {
        let start = self.partial.written();
        let mut here = self.unhashed.get(&start)?.0;
        let end =
            self.chunks.get(self.next_chunk).map_or(here.min(start + PIECE_BYTES_U64), Chunk::end);
        while here < end {
            here = self.unhashed.get(&here)?.0;
        }
        Some(start..end)
    }

    /// Hashes what is next, up to two pieces. It stops at a damaged chunk, which counts as missing again.
    pub(super) fn hash(&mut self, buffer: &mut [u8]) -> Result<Option<DamagedChunk>, PullFailure> {
        let limit = self.partial.written() + 2 * PIECE_BYTES_U64;
        while let Some(range) = self.hashable().filter(|range| range.start < limit) {
            let bytes = slice_of(buffer, range.end - range.start);
            self.partial.file().read_exact_at(bytes, range.start).map_err(|_| PullFailure::Disk)?;
            let sender = self.take_unhashed(range.end);
            if let Some(chunk) = self.chunks.get(self.next_chunk) {
                if !chunk.matches(bytes) {
                    return Ok(Some((range, sender)));
                }
                self.next_chunk += 1;
            }
            self.partial.count(bytes);
        }
        Ok(None)
    }

    /// Forgets the written bytes before `end`. Returns the peer that sent them, if it was one.
    fn take_unhashed(&mut self, end: u64) -> Option<NodeId> {
        let taken: Vec<_> =
            self.unhashed.extract_if(..end, |_, _| true).map(|(_, it)| it).collect();
        let (last_end, sender) = *taken.last()?;
        if last_end > end {
            self.unhashed.insert(end, (last_end, sender));
        }
        sender.filter(|_| taken.iter().all(|(_, other)| *other == sender))
    }
}
