//! Lists the chunks of a content and hashes it, in one pass.
//!
//! Finding the end of a chunk and naming a chunk cost more than hashing the content. In an edited or copied file, a known chunk is
//! mostly followed by the same chunks as before. So those are tried first, by their checksums (as in `RapidCDC`).

use std::io::{self, Read};

use fastcdc::v2020::FastCDC;
use pickbox_types::content_id::ContentId;
use pickbox_types::hasher::{ContentCheck, Hasher};

use super::PIECE_BYTES_U64;
use super::chunks::{CHUNK_BYTES_MAX, CHUNK_BYTES_MIN, CHUNK_BYTES_NORMAL, Chunk};

/// A content that is being listed.
#[derive(Debug)]
pub(crate) struct Chunker {
    size: u64,
    chunks: Vec<Chunk>,
    hasher: Hasher,
    /// Checks for a tree that may name the same bytes.
    former: Option<ContentCheck>,
    /// The chunks that probably come next, in reverse order.
    expected: Vec<Chunk>,
}

impl Chunker {
    pub(crate) fn new(size: u64) -> Self {
        Self {
            size,
            chunks: Vec::new(),
            hasher: Hasher::default(),
            former: None,
            expected: Vec::new(),
        }
    }

    /// Has the content named by an id of the same kind as this one.
    pub(crate) fn name_like(&mut self, id: ContentId) {
        self.hasher = Hasher::like(id);
    }

    /// Has the content compared with a version that is named by a tree. This must come before the first bytes.
    pub(crate) fn compare_with(&mut self, tree: ContentId) {
        self.former = Some(ContentCheck::new(tree));
    }

    /// That tree, if all bytes were taken and it names them.
    pub(crate) fn equal_tree(&self) -> Option<ContentId> {
        self.former.clone().filter(|_| self.rest() == 0)?.finish().ok()
    }

    /// Where the next bytes must begin.
    pub(crate) fn offset(&self) -> u64 {
        self.chunks.last().map_or(0, Chunk::end)
    }

    /// Bytes that are in no chunk yet.
    pub(crate) fn rest(&self) -> u64 {
        self.size - self.offset()
    }

    /// Takes the bytes from [`Self::offset`] on: all the rest, or at least [`CHUNK_BYTES_MAX`]. It leaves those whose
    /// end may depend on later ones. `successors` tells which chunks follow one in another content, if any.
    pub(crate) fn take(&mut self, bytes: &[u8], mut successors: impl FnMut(&Chunk) -> Vec<Chunk>) {
        let is_all = u64::try_from(bytes.len()) == Ok(self.rest());
        let needed = if is_all { 1 } else { CHUNK_BYTES_MAX };
        let mut rest = bytes;
        while rest.len() >= needed {
            let zeros = Chunk::of_zeros(self.offset(), rest).inspect(|_| self.expected.clear());
            let known = zeros.or_else(|| self.take_expected(rest));
            // The name of the first chunk is a state of the content's hash.
            let shares_hash = known.is_none() && self.chunks.is_empty() && !self.hasher.is_tree();
            let chunk = match known {
                Some(chunk) => chunk,
                None if shares_hash => Chunk::hashed_with(&mut self.hasher, 0, first_chunk(rest)),
                None => Chunk::of(self.offset(), first_chunk(rest)),
            };
            let (taken, after) = split_off(&chunk, rest).unwrap_or((rest, &[]));
            if !shares_hash {
                #[cfg(test)]
                super::costs::hashed(taken);
                self.hasher.update(taken);
            }
            if let Some(check) = &mut self.former {
                check.update(taken);
            }
            // A short rest is split faster than its chunks are looked up.
            if known.is_none() && (!is_all || after.len() > CHUNK_BYTES_MAX) {
                self.expected = successors(&chunk);
                self.expected.reverse();
            }
            self.chunks.push(chunk);
            rest = after;
        }
    }

    /// The expected chunk, if these bytes begin with it. The one after it must follow too, because its end depends on the
    /// byte behind it.
    fn take_expected(&mut self, bytes: &[u8]) -> Option<Chunk> {
        let (chunk, next) = (self.expected.pop()?, self.expected.last()?);
        let (first, rest) = split_off(&chunk, bytes)?;
        let (second, _) = split_off(next, rest)?;
        let is_it = chunk.matches(first) && next.matches(second);
        is_it.then(|| Chunk { offset: self.offset(), ..chunk })
    }

    /// The chunks so far.
    pub(crate) fn chunks(&self) -> &[Chunk] {
        &self.chunks
    }

    /// The hash of the content, once all of it was taken.
    pub(crate) fn content(&self) -> Option<ContentId> {
        (self.rest() == 0).then(|| self.hasher.clone().finish().into_id())
    }
}

/// The chunks and the hash of the first `size` bytes of a reader, split as every node splits them.
///
/// # Errors
/// When the reader fails or ends early.
pub fn list_chunks(mut reader: impl Read, size: u64) -> io::Result<(Vec<Chunk>, ContentId)> {
    let (mut chunker, mut bytes, mut unread) = (Chunker::new(size), Vec::new(), size);
    while unread > 0 {
        let (wanted, start) = (unread.min(PIECE_BYTES_U64), chunker.offset());
        let count = reader.by_ref().take(wanted).read_to_end(&mut bytes)?;
        if u64::try_from(count) != Ok(wanted) {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        unread -= wanted;
        chunker.take(&bytes, |_| Vec::new());
        bytes.drain(..usize::try_from(chunker.offset() - start).unwrap_or(bytes.len()));
    }
    Ok((chunker.chunks, chunker.hasher.finish().into_id()))
}

/// The bytes of the first chunk.
fn first_chunk(bytes: &[u8]) -> &[u8] {
    let finder = FastCDC::new(bytes, CHUNK_BYTES_MIN, CHUNK_BYTES_NORMAL, CHUNK_BYTES_MAX);
    let (_, end) = finder.cut(0, bytes.len());
    bytes.get(..end).unwrap_or(bytes)
}

/// As many bytes as a chunk has, and the rest.
fn split_off<'b>(chunk: &Chunk, bytes: &'b [u8]) -> Option<(&'b [u8], &'b [u8])> {
    bytes.split_at_checked(usize::try_from(chunk.len).ok()?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::contents::PIECE_BYTES;
    use crate::contents::chunks::tests::{noise, split};

    /// Lists bytes with the help of another list. Returns how many chunks had to be searched for.
    fn searches_after(former: &[Chunk], bytes: &[u8]) -> usize {
        let (mut chunker, mut searches) = (Chunker::new(bytes.len().try_into().unwrap()), 0);
        while chunker.rest() > 0 {
            let rest = &bytes[chunker.offset().try_into().unwrap()..];
            chunker.take(&rest[..rest.len().min(PIECE_BYTES)], |chunk| {
                searches += 1;
                former.iter().skip_while(|known| known.id != chunk.id).skip(1).copied().collect()
            });
        }
        assert_eq!(chunker.chunks, split(bytes, usize::MAX));
        assert_eq!(chunker.content(), Some(ContentId::of(bytes)));
        assert_eq!(
            list_chunks(bytes, chunker.size).unwrap(),
            (chunker.chunks, ContentId::of(bytes))
        );
        searches
    }

    #[test]
    fn only_the_chunks_around_an_edit_are_cut_and_named_anew() {
        let mut bytes = noise(1, 12 * PIECE_BYTES);
        let former = split(&bytes, usize::MAX);
        bytes.insert(5 * PIECE_BYTES, 7);
        let searches = searches_after(&former, &bytes);
        assert!(former.len() > 120 && searches <= 10, "{searches} of {}", former.len());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        /// The edit is next to the end of a chunk, which it may move.
        #[test]
        fn a_former_list_changes_no_cut(
            seed: u64, at in 1..6_usize, shift in -1..=1_isize, removed in 0..3_usize, added in 0..3_usize, ends: bool,
        ) {
            let mut bytes = noise(seed, 2 * PIECE_BYTES);
            let former = split(&bytes, usize::MAX);
            let start = usize::try_from(former[at].end()).unwrap().strict_add_signed(shift);
            let end = if ends { bytes.len() } else { start + removed };
            bytes.splice(start..end, noise(!seed, added));
            searches_after(&former, &bytes);
        }
    }
}
