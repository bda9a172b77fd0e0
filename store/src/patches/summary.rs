//! What a host tells a peer about a version that the peer may not know, in one message. The peer then sends only the
//! blocks that differ from it.

use pickbox_types::content_id::ContentId;
use twox_hash::XxHash3_64;

use super::tree::{BlockNumber, Tree};

/// The most checksums. A file of over 256 MiB has one for each *span* of several blocks.
const SUMS_MAX: usize = 65_536;

/// A checksum of the leaves in each span of a version, the *basis*.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// `None` for an empty file, or none at all.
    pub basis: Option<ContentId>,
    /// Eight bytes for each span of the wanted version.
    pub sums: Vec<u8>,
}

/// The spans of a version with so many blocks, with their checksums in `tree`. The seed keeps a collision from lasting.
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
    /// That of a basis, for a wanted version of so many blocks.
    pub(super) fn of(basis: &Tree, wanted: ContentId, blocks: usize) -> Self {
        let sums = spans(basis, blocks, wanted).flat_map(|(_, sum)| sum).collect();
        Self { basis: Some(basis.id()), sums }
    }

    /// The blocks of the wanted version that the basis may lack.
    pub(super) fn lacking(&self, wanted: &Tree) -> Vec<BlockNumber> {
        let mut told = self.sums.as_chunks().0.iter();
        spans(wanted, wanted.blocks(), wanted.id())
            .filter(|(_, sum)| told.next() != Some(sum))
            .flat_map(|(span, _)| span)
            .collect()
    }
}
