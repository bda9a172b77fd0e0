//! A content that is put together from pieces of peers and chunks of this disk, in any order.
//!
//! The bytes are hashed in order: as they are written if it is their turn, else read back from the partial file. So the
//! hash is that of the file, even if a file of the folder changed while it was copied or cloned.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;

use super::repeats::Repeats;
use super::search::{ChunkSearch, Prefill};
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
    pub(super) repeats: Repeats,
    pub(super) space: SpaceState,
    /// The disk space for the chunks that are listed and were not looked for yet.
    pub(super) unsearched_bytes: u64,
    /// The first chunk that is not hashed.
    next_chunk: usize,
    /// The bytes that are written but not hashed, by their start: their end, and the peer that sent them.
    unhashed: BTreeMap<u64, (u64, Option<NodeId>)>,
    /// How it gets its name, once the protocol has counted all bytes.
    pub(super) finish: Option<(Option<ContentId>, Durability)>,
}

/// How a content gets its disk space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SpaceState {
    /// It has all.
    Reserved,
    /// Each chunk gets its own before it is requested.
    ByChunk,
    /// Its length does not fit. Its data may.
    AwaitsList,
}

/// A chunk that does not match its checksum, and the peer that sent all of it.
pub(super) type DamagedChunk = (Range<u64>, Option<NodeId>);

impl Assembly {
    pub(super) fn new(partial: Partial, search: ChunkSearch) -> Self {
        Self {
            partial,
            chunks: Vec::new(),
            search,
            repeats: Repeats::default(),
            space: SpaceState::Reserved,
            unsearched_bytes: 0,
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

    /// Writes bytes, and hashes them if it is their turn. A damaged chunk is left to [`Self::hash`].
    pub(super) fn write(
        &mut self,
        offset: u64,
        bytes: &[u8],
        from: Option<NodeId>,
    ) -> Result<(), PullFailure> {
        self.partial.write_at(bytes, offset)?;
        let end = offset + u64::try_from(bytes.len()).unwrap_or_default();
        self.note(offset..end, from);
        while let Some(range) =
            self.hashable().filter(|range| range.end > offset && range.end <= end)
        {
            let index = |at: u64| usize::try_from(at.saturating_sub(offset)).unwrap_or_default();
            let mut chunk =
                Cow::from(bytes.get(index(range.start)..index(range.end)).unwrap_or_default());
            if range.start < offset {
                // It began in an earlier piece.
                let mut head = vec![0; usize::try_from(offset - range.start).unwrap_or(0)];
                self.read_back(&mut head, range.start)?;
                chunk = [&head, &*chunk].concat().into();
            }
            if !self.count(&chunk) {
                break;
            }
            self.take_unhashed(range.end);
        }
        Ok(())
    }

    /// Reserves the space of chunks that are about to be requested.
    pub(super) fn reserve(&self, missing: &[Range<u64>]) -> Result<(), PullFailure> {
        if self.space == SpaceState::Reserved {
            return Ok(());
        }
        let runs = missing.chunk_by(|one, next| one.end == next.start);
        let mut runs = runs.filter_map(|run| Some(run.first()?.start..run.last()?.end));
        runs.try_for_each(|run| self.partial.reserve_range(&run))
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
            let read = self.read_back(bytes, range.start);
            let sender = self.take_unhashed(range.end);
            if read.is_err() && sender.is_none() && self.partial.is_reused() {
                // A bad sector of a spare is repaired by writing to it.
                return Ok(Some((range, None)));
            }
            read?;
            if !self.count(bytes) {
                return Ok(Some((range, sender)));
            }
        }
        Ok(None)
    }

    /// Whether [`Self::hash`] or [`Self::copy_repeats`] has work.
    pub(super) fn can_advance(&self) -> bool {
        self.hashable().is_some() || self.repeats.is_due(self.partial.written())
    }

    /// Copies repeated chunks whose turn it is, up to two pieces. Returns their bytes.
    pub(super) fn copy_repeats(&mut self, buffer: &mut [u8]) -> Result<u64, PullFailure> {
        let mut copied = 0;
        while copied < 2 * PIECE_BYTES_U64
            && let Some((chunk, first)) = self.repeats.take_due(self.partial.written())
        {
            let bytes = slice_of(buffer, chunk.len.into());
            self.read_back(bytes, first)?;
            self.write(chunk.offset, bytes, None)?;
            copied += u64::from(chunk.len);
        }
        Ok(copied)
    }

    fn read_back(&self, bytes: &mut [u8], offset: u64) -> Result<(), PullFailure> {
        self.partial.file().read_exact_at(bytes, offset).map_err(|_| PullFailure::Disk)
    }

    /// Hashes the bytes of [`Self::hashable`], unless they are a damaged chunk.
    fn count(&mut self, bytes: &[u8]) -> bool {
        if let Some(chunk) = self.chunks.get(self.next_chunk) {
            if !chunk.matches(bytes) {
                return false;
            }
            self.next_chunk += 1;
        }
        self.partial.count(bytes);
        true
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

#[cfg(test)]
mod tests {
    use pickbox_fs::Folder;
    use proptest::prelude::*;

    use super::*;
    use crate::contents::chunks::tests::{noise, split};
    use crate::contents::machine::PullKey;
    use crate::contents::{PIECE_BYTES, Ticket};

    /// Writes these pieces of `data`, and hashes what is left. Returns the bytes that were read meanwhile.
    fn assemble(data: &[u8], piece_bytes: usize, order: impl Iterator<Item = usize>) -> usize {
        let read_bytes = || {
            let counts = std::fs::read_to_string("/proc/thread-self/io").unwrap();
            counts.split_whitespace().nth(1).unwrap().parse::<usize>().unwrap()
        };
        let home = tempfile::tempdir().unwrap();
        let (folder, size) = (Folder::open(home.path()).unwrap(), data.len().try_into().unwrap());
        let partial = Partial::create(folder.root(), PullKey::Own(Ticket(1)), size).unwrap();
        let mut assembly = Assembly::new(partial, ChunkSearch::default());
        assembly.chunks = split(data, usize::MAX);
        let before = read_bytes();
        for at in order {
            let Some(piece) = data.chunks(piece_bytes).nth(at) else { continue };
            assembly.write((at * piece_bytes).try_into().unwrap(), piece, None).unwrap();
        }
        while assembly.hashable().is_some() {
            assert_eq!(assembly.hash(&mut vec![0; PIECE_BYTES]), Ok(None));
        }
        assert_eq!(assembly.partial.content(), ContentId::of(data));
        read_bytes() - before
    }

    #[test]
    fn only_pieces_that_come_before_their_turn_are_read_back() {
        let data = noise(1, 6 * PIECE_BYTES);
        assert!(assemble(&data, PIECE_BYTES, 0..6) < data.len() / 8);
        assert!(assemble(&data, PIECE_BYTES, (0..6).rev()) > data.len() * 5 / 6);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        #[test]
        fn pieces_in_any_order_give_the_hash_of_the_content(
            seed: u64,
            piece_bytes in 20_000..200_000_usize,
            order in Just((0..6).collect::<Vec<usize>>()).prop_shuffle(),
        ) {
            let in_order = 0..4;
            let order = in_order.chain(order.into_iter().map(|at| at + 4));
            assemble(&noise(seed, 10 * piece_bytes - 1), piece_bytes, order);
        }
    }
}
