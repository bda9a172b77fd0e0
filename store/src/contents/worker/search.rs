//! Looks for the chunks of an arriving content on this disk.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use pickbox_types::content_id::ContentId;

use super::content_file::ContentFile;
use crate::contents::chunks::Chunk;
use crate::contents::machine::PullKey;
use crate::contents::page_cache::ReadPass;

/// How long a content may be out of sight. The catalog is as old as the engine's last commit, so it misses a file that
/// was just placed or renamed.
const OUT_OF_SIGHT: Duration = Duration::from_millis(300);
/// A shorter fetch does not wait for a content that is out of sight. The index also names the files that were deleted
/// here, so each file of a rejected deletion would wait for itself.
const PATIENT_FETCH_BYTES_MIN: u64 = 1024 * 1024;
/// Files that stay open for one search.
const DONORS_MAX: usize = 2;

/// A content that has a chunk, and the chunk's offset in it.
pub(super) type ChunkPlace = (ContentId, u64);

/// How far the search for one content is.
#[derive(Debug, Default)]
pub(super) struct ChunkSearch {
    /// The first chunk that was not looked for.
    pub(super) next_chunk: usize,
    /// What the index says of that chunk and some after it.
    pub(super) places: VecDeque<Vec<ChunkPlace>>,
    pub(super) prefill: Prefill,
    /// The files from which chunks were read last.
    donors: VecDeque<(ContentId, ContentFile, ReadPass)>,
    /// Contents that the index names and this disk does not have.
    gone: BTreeSet<ContentId>,
    /// When the one pause of this search ends.
    pub(super) paused_until: Option<Duration>,
}

/// What the partial file held before any chunk was written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Prefill {
    #[default]
    Nothing,
    /// The bytes of an earlier attempt.
    Remnant,
    /// The bytes of this content, which the history has given up.
    Spare(ContentId),
    /// The blocks of this content.
    Clone(ContentId),
}

/// The result for one chunk.
#[derive(Debug)]
pub(super) enum ChunkLookup<'a> {
    /// It was read from this place in this file.
    Read(&'a ContentFile, ChunkPlace),
    Missing,
    /// Look again after the pause.
    Paused,
}

impl ChunkSearch {
    pub(super) fn new(pull: PullKey, size: u64) -> Self {
        let skips_pause = matches!(pull, PullKey::Content(_)) && size < PATIENT_FETCH_BYTES_MIN;
        Self { paused_until: skips_pause.then_some(Duration::ZERO), ..Self::default() }
    }

    /// Reads the next chunk into `bytes` from one of its places.
    pub(super) fn read(
        &mut self,
        chunk: &Chunk,
        bytes: &mut [u8],
        now: Duration,
        open: impl Fn(ContentId) -> Option<ContentFile>,
    ) -> ChunkLookup<'_> {
        let mut places = self.places.front().cloned().unwrap_or_default();
        places.sort_by_key(|(content, _)| self.donor(*content).is_none());
        for &(content, offset) in &places {
            if self.donor(content).is_none() && !self.gone.contains(&content) {
                let Some(file) = open(content) else {
                    self.gone.insert(content);
                    continue;
                };
                self.donors.truncate(DONORS_MAX - 1);
                self.donors.push_front((content, file, ReadPass::default()));
            }
            // A file that has changed meanwhile may still have the chunk.
            if let Some((_, donor, pass)) =
                self.donors.iter_mut().find(|(open, ..)| *open == content)
                && pass.over(donor.file(), offset, bytes.len()).read_exact_at(bytes, offset).is_ok()
                && chunk.matches(bytes)
            {
                return self.donor(content).map_or(ChunkLookup::Missing, |donor| {
                    ChunkLookup::Read(donor, (content, offset))
                });
            }
        }
        if self.paused_until.is_none()
            && places.iter().any(|(content, _)| self.gone.contains(content))
        {
            self.paused_until = Some(now + OUT_OF_SIGHT);
            self.gone.clear();
            return ChunkLookup::Paused;
        }
        ChunkLookup::Missing
    }

    /// Whether the index lists the next chunk at its own offset in this content.
    pub(super) fn is_listed_in(&self, basis: ContentId, chunk: &Chunk) -> bool {
        self.places.front().is_some_and(|places| places.contains(&(basis, chunk.offset)))
    }

    fn donor(&self, content: ContentId) -> Option<&ContentFile> {
        self.donors.iter().find(|(open, ..)| *open == content).map(|(_, file, _)| file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_long_fetch_waits_for_a_content_that_is_gone() {
        let content = ContentId::of(b"deleted");
        for (size, waits) in [(100_000, false), (PATIENT_FETCH_BYTES_MIN, true)] {
            let mut search = ChunkSearch::new(PullKey::Content(content), size);
            search.places.push_back(vec![(content, 0)]);
            let chunk = Chunk { offset: 0, len: 1, id: [0; 8], checksum: 0 };
            let found = search.read(&chunk, &mut [0], Duration::ZERO, |_| None);
            assert_eq!(matches!(found, ChunkLookup::Paused), waits, "{size} bytes");
        }
    }
}
