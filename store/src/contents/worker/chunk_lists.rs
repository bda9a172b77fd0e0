//! The lists of chunks that are in memory.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;

use super::content_file::ContentFile;
use crate::contents::chunker::Chunker;
use crate::contents::chunks::Chunk;
use crate::contents::live_file::{ReadError, slice_of};
use crate::contents::message::{PageForm, Source};
use crate::contents::page_cache::ReadPass;

/// A file that is being split and hashed.
#[derive(Debug)]
pub(super) struct ChunkReader {
    pub(super) file: ContentFile,
    pub(super) chunker: Chunker,
    /// `None` if peers or a search are about to read the file too.
    pass: Option<ReadPass>,
    /// The end of the last piece, which the chunker has left because the end of its chunk may depend on later bytes.
    uncut: Vec<u8>,
}

impl ChunkReader {
    pub(super) fn new(file: ContentFile) -> Self {
        let chunker = Chunker::new(file.size());
        Self { file, chunker, pass: Some(ReadPass::default()), uncut: Vec::new() }
    }

    /// The reader leaves the bytes in the page cache.
    pub(super) fn caching(file: ContentFile) -> Self {
        Self { pass: None, ..Self::new(file) }
    }

    /// Reads one piece. Returns the hash at the end. For `successors` see [`Chunker::take`].
    pub(super) fn step(
        &mut self,
        buffer: &mut [u8],
        successors: impl FnMut(&Chunk) -> Vec<Chunk>,
    ) -> Result<Option<ContentId>, ReadError> {
        let (start, piece) = (self.chunker.offset(), slice_of(buffer, self.chunker.rest()));
        let (uncut, unread) = piece.split_at_mut(self.uncut.len());
        uncut.copy_from_slice(&self.uncut);
        let offset = start + u64::try_from(uncut.len()).unwrap_or_default();
        if let Some(pass) = &mut self.pass {
            pass.over(self.file.file(), offset, unread.len());
        }
        self.file.read(unread, offset)?;
        self.chunker.take(piece, successors);
        let taken = usize::try_from(self.chunker.offset() - start).unwrap_or_default();
        self.uncut = piece.get(taken..).unwrap_or_default().to_vec();
        Ok(self.chunker.content())
    }
}

/// The lists in memory: those of open offers, and those that are being made.
#[derive(Debug, Default)]
pub(super) struct ChunkLists {
    pub(super) readers: BTreeMap<Source, ChunkReader>,
    /// Contents that are listed because a later version of them is arriving.
    pub(super) bases: BTreeSet<Source>,
    /// The offsets of the pages that peers wait for.
    pub(super) awaited: BTreeMap<Source, BTreeMap<NodeId, (u64, PageForm)>>,
}

impl ChunkLists {
    pub(super) fn basis_sizes(&self) -> impl Iterator<Item = u64> {
        let readers = self.bases.iter().filter_map(|source| self.readers.get(source));
        readers.map(|reader| reader.chunker.offset() + reader.chunker.rest())
    }

    /// Whether a file of this node is being read for an offer, and may equal a content with this size and these first
    /// chunks. A script that runs on all nodes causes that.
    pub(super) fn is_listing_offer_like(&self, size: u64, chunks: &[Chunk]) -> bool {
        self.readers.iter().any(|(source, ChunkReader { chunker, .. })| {
            matches!(source, Source::Offer(_))
                && chunker.rest() > 0
                && chunker.offset() + chunker.rest() == size
                && chunker.chunks().first().is_some_and(|first| Some(first) == chunks.first())
        })
    }

    /// The file of an offer with this content. The catalog has it only once it is committed.
    pub(super) fn offered(&self, content: ContentId) -> Option<ContentFile> {
        self.readers.values().find_map(|reader| match &reader.file {
            ContentFile::Live(live) if reader.chunker.content() == Some(content) => {
                Some(ContentFile::Live(live.clone()))
            }
            _ => None,
        })
    }
}
