//! Chunks, and the pages of their lists. A content is split where its bytes say so (`FastCDC`). An edit then changes only the chunks that it touches,
//! even if it moves all later bytes.
//!
//! The ends of chunks are protocol: a node that splits elsewhere finds none of its chunks in the lists of the others.

use std::ops::Range;
use std::sync::LazyLock;

use pickbox_types::hasher::Hasher;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_64;

use super::PIECE_BYTES;

/// The shortest chunk, but for the last one of a content.
pub const CHUNK_BYTES_MIN: usize = 32 * 1024;
/// The length from which on a chunk is likely to end.
pub(super) const CHUNK_BYTES_NORMAL: usize = 64 * 1024;
/// The longest chunk.
pub const CHUNK_BYTES_MAX: usize = 256 * 1024;
/// Chunks in one page of a list.
pub const PAGE_CHUNKS_MAX: usize = 512;
/// Bytes of a chunk in a page.
const RECORD_BYTES: usize = 15;

const _: () = assert!(CHUNK_BYTES_MAX < PIECE_BYTES && CHUNK_BYTES_MAX < 1 << 24);

/// The first 64 bits of the SHA-256 of a chunk. It only finds candidates: the SHA-256 of the whole content decides.
pub type ChunkId = [u8; 8];

/// One chunk of a content.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// Where it begins.
    pub offset: u64,
    /// Its length.
    pub len: u32,
    /// Its name.
    pub id: ChunkId,
    /// The low 32 bits of its XXH3-64, which tell whether bytes are this chunk at a twentieth of the cost of SHA-256. A
    /// CRC would miss a record that changed together with its own CRC.
    pub checksum: u32,
}

/// Every long run of zeros, such as a hole, is split into this chunk.
static ZEROS: LazyLock<Chunk> = LazyLock::new(|| Chunk::of(0, &vec![0; CHUNK_BYTES_MAX]));

impl Chunk {
    /// The chunk of zeros, if these bytes begin with it. That is found far faster than the end of any other.
    pub(super) fn of_zeros(offset: u64, bytes: &[u8]) -> Option<Self> {
        let (pages, _) = bytes.get(..CHUNK_BYTES_MAX)?.as_chunks::<4096>();
        pages.iter().all(|page| *page == [0; 4096]).then(|| Self { offset, ..*ZEROS })
    }

    /// The space that it needs on a disk: none for zeros, which become a hole.
    pub(super) fn disk_bytes(&self) -> u64 {
        if (Self { offset: 0, ..*self }) == *ZEROS { 0 } else { self.len.into() }
    }

    /// The chunk with these bytes.
    #[must_use]
    pub fn of(offset: u64, bytes: &[u8]) -> Self {
        Self::hashed_with(&mut Hasher::default(), offset, bytes)
    }

    /// The same, by a new hasher that can go on with further bytes.
    pub(super) fn hashed_with(hasher: &mut Hasher, offset: u64, bytes: &[u8]) -> Self {
        #[cfg(test)]
        super::costs::hashed(bytes);
        hasher.update(bytes);
        let id = hasher.clone().finish().into_id().0.first_chunk().copied().unwrap_or_default();
        let len = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        Self { offset, len, id, checksum: checksum(bytes) }
    }

    /// Where the next one begins.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.offset + u64::from(self.len)
    }

    pub(crate) fn range(&self) -> Range<u64> {
        self.offset..self.end()
    }

    pub(crate) fn matches(&self, bytes: &[u8]) -> bool {
        checksum(bytes) == self.checksum
    }
}

fn checksum(bytes: &[u8]) -> u32 {
    let [low @ .., _, _, _, _] = XxHash3_64::oneshot(bytes).to_le_bytes();
    u32::from_le_bytes(low)
}

/// Consecutive chunks as bytes, for peers and for the index.
#[must_use]
pub fn encode_page(chunks: &[Chunk]) -> Vec<u8> {
    let mut page = Vec::with_capacity(chunks.len() * RECORD_BYTES);
    for chunk in chunks {
        let [len @ .., _] = chunk.len.to_le_bytes();
        page.extend(len.into_iter().chain(chunk.id).chain(chunk.checksum.to_le_bytes()));
    }
    page
}

/// The chunks of a page that begins at `offset`; `None` if it is not a page.
#[must_use]
pub fn decode_page(mut offset: u64, page: &[u8]) -> Option<Vec<Chunk>> {
    let (records, []) = page.as_chunks::<RECORD_BYTES>() else { return None };
    if !(1..=PAGE_CHUNKS_MAX).contains(&records.len()) {
        return None;
    }
    let mut chunks = Vec::with_capacity(records.len());
    for &[l0, l1, l2, id @ .., c0, c1, c2, c3] in records {
        let len = u32::from_le_bytes([l0, l1, l2, 0]);
        let shortest = if chunks.len() + 1 == records.len() { 1 } else { CHUNK_BYTES_MIN };
        if !(shortest..=CHUNK_BYTES_MAX).contains(&usize::try_from(len).ok()?) {
            return None;
        }
        chunks.push(Chunk { offset, len, id, checksum: u32::from_le_bytes([c0, c1, c2, c3]) });
        offset = offset.checked_add(u64::from(len))?;
    }
    Some(chunks)
}

/// Stands for a page that the receiver probably has in the list of another content, at any offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageSummary {
    /// Where its first chunk begins.
    pub offset: u64,
    /// The name of that chunk.
    pub first: ChunkId,
    /// The number of its chunks, at most [`PAGE_CHUNKS_MAX`].
    pub count: u16,
    /// The encoded page, named like a chunk.
    pub digest: ChunkId,
}

impl PageSummary {
    /// The summary of a page; `None` if it is empty.
    #[must_use]
    pub fn of(page: &[Chunk]) -> Option<Self> {
        let (first, count) = (page.first()?, u16::try_from(page.len()).ok()?);
        let digest = Chunk::of(0, &encode_page(page)).id;
        Some(Self { offset: first.offset, first: first.id, count, digest })
    }

    /// The page, if it consists of these chunks of another list.
    pub(crate) fn expand(&self, chunks: &[Chunk]) -> Option<Vec<Chunk>> {
        let page = decode_page(self.offset, &encode_page(chunks))?;
        (Self::of(&page)? == *self).then_some(page)
    }
}

/// At most a page of the chunks from `offset` on; none if no chunk begins there.
pub(crate) fn page_at(chunks: &[Chunk], offset: u64) -> &[Chunk] {
    let first = chunks.binary_search_by_key(&offset, |chunk| chunk.offset).ok();
    let rest = first.and_then(|first| chunks.get(first..)).unwrap_or_default();
    rest.get(..PAGE_CHUNKS_MAX).unwrap_or(rest)
}

#[cfg(test)]
pub(crate) mod tests {
    use pickbox_types::content_id::ContentId;
    use proptest::prelude::*;

    use super::*;
    use crate::contents::chunker::Chunker;

    /// Bytes that neither repeat nor compress.
    pub(crate) fn noise(seed: u64, len: usize) -> Vec<u8> {
        let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
        let mut bytes = Vec::with_capacity(len + 8);
        while bytes.len() < len {
            state ^= state << 13;
            state ^= state >> 7;
            state ^= state << 17;
            bytes.extend_from_slice(&state.to_le_bytes());
        }
        bytes.truncate(len);
        bytes
    }

    pub(crate) fn split(bytes: &[u8], read_bytes: usize) -> Vec<Chunk> {
        let mut chunker = Chunker::new(bytes.len().try_into().unwrap());
        while chunker.rest() > 0 {
            let rest = &bytes[chunker.offset().try_into().unwrap()..];
            chunker.take(&rest[..rest.len().min(read_bytes)], |_| Vec::new());
        }
        assert_eq!(chunker.content(), Some(ContentId::of(bytes)));
        chunker.chunks().to_vec()
    }

    /// If this fails after an update of `fastcdc`, nodes of two versions share no chunks.
    #[test]
    fn the_cut_points_and_their_page_never_change() {
        let chunks = split(&[noise(1, 600_000), vec![0; 500_001]].concat(), PIECE_BYTES);
        let lengths: Vec<u32> = chunks.iter().map(|chunk| chunk.len).collect();
        assert_eq!(lengths, [44_750, 219_962, 100_125, 69_513, 78_783, 262_144, 262_144, 62_580]);
        // `sha256sum` and `xxhsum -H3` of "abc" are ba7816bf8f01cfea... and 78af5f94892f3950.
        let page = b"\x03\0\0\xba\x78\x16\xbf\x8f\x01\xcf\xea\x50\x39\x2f\x89";
        assert_eq!(encode_page(&[Chunk::of(0, b"abc")]), page);
    }

    #[test]
    fn what_is_no_page_is_refused() {
        let chunk = Chunk::of(0, &vec![1; CHUNK_BYTES_MIN]);
        let of = |len| Chunk { len, ..chunk };
        let many = vec![chunk; PAGE_CHUNKS_MAX + 1];
        for chunks in [&[][..], &[of(0)], &[of(1), chunk], &[of(1 << 20)], &many] {
            assert_eq!(decode_page(0, &encode_page(chunks)), None);
        }
        assert_eq!(decode_page(0, &encode_page(&[chunk; 2])[1..]), None);
        assert_eq!(decode_page(u64::MAX, &encode_page(&[chunk])), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]

        #[test]
        fn chunks_do_not_depend_on_how_a_file_is_read(
            seed: u64, len in 1..2 * PIECE_BYTES, read_bytes in CHUNK_BYTES_MAX..PIECE_BYTES,
        ) {
            let bytes = noise(seed, len);
            let chunks = split(&bytes, read_bytes);
            prop_assert_eq!(&chunks, &split(&bytes, usize::MAX));
            prop_assert_eq!(decode_page(0, &encode_page(&chunks)), Some(chunks));
        }
    }
}
