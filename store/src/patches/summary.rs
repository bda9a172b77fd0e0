//! Lets a host that lacks a version of a large file get only the blocks that it needs.
//!
//! The host has another version, the *basis*, which the peer may not know. So it sends checksums of the basis in one
//! message, and the peer answers with a patch of the blocks that differ. A collision of checksums does no harm: the
//! patch then gives the wrong root hash, and is refused.

use pickbox_types::content_id::ContentId;
use twox_hash::XxHash3_64;

use super::tree::{BlockNumber, Tree};

/// The most checksums, so that they fit into one message. A file of over 256 MiB has one for each *span* of several
/// blocks.
const SUMS_MAX: usize = 65_536;

/// A checksum of the leaves in each span of a version, the *basis*.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// `None` for an empty file, or none at all.
    pub basis: Option<ContentId>,
    /// Eight bytes for each span of the wanted version.
    pub sums: Vec<u8>,
}

/// The spans of the `wanted` version, which has so many blocks, with their checksums in `tree`. That version is the
/// seed, so a collision does not come back with the next one.
fn spans(
    tree: &Tree,
    blocks: usize,
    wanted: ContentId,
) -> impl Iterator<Item = (std::ops::Range<BlockNumber>, [u8; 8])> {
    let width = blocks.div_ceil(SUMS_MAX).max(1);
    let seed = u64::from_le_bytes(wanted.0.first_chunk().copied().unwrap_or_default());
    (0..blocks).step_by(width).map(move |first| {
        let span = first..blocks.min(first + width);
        let leaves: Vec<_> = span.clone().map(|number| tree.leaf(number).hash).collect();
        (span, XxHash3_64::oneshot_with_seed(seed, leaves.as_flattened()).to_le_bytes())
    })
}

impl Summary {
    /// The summary of a basis, divided into the spans of a wanted version of so many blocks, so that both hosts use the
    /// same.
    pub(super) fn of(basis: &Tree, wanted: ContentId, blocks: usize) -> Self {
        let sums = spans(basis, blocks, wanted).flat_map(|(_, sum)| sum).collect();
        Self { basis: Some(basis.id()), sums }
    }

    /// The blocks of the wanted version that the basis may lack: all of each span whose checksum differs or is missing.
    pub(super) fn lacking(&self, wanted: &Tree) -> Vec<BlockNumber> {
        let mut told = self.sums.as_chunks().0.iter();
        spans(wanted, wanted.blocks(), wanted.id())
            .filter(|(_, sum)| told.next() != Some(sum))
            .flat_map(|(span, _)| span)
            .collect()
    }
}
