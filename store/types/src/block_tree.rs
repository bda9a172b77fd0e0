//! The tree of SHA-256 that names a version of a file which changes in place. A change of a few blocks gives the new name
//! without a look at the others.
//!
//! Its leaves are the hashes of the blocks, the last of which is filled up with zeros. Above them are the hashes of
//! groups of leaves, and the root covers those and the size. Each level has a prefix of its own.

use ring::digest::{Context, SHA256};

use crate::content_id::ContentId;

/// The length of a block.
pub const BLOCK_BYTES: usize = 4096;
/// The leaves of a group. The last group is filled up with [`ZEROS`].
pub const GROUP_BLOCKS: usize = 128;
/// The leaf of a block of zeros.
pub const ZEROS: Node = [0; 32];
/// The end of the id of a tree, in the place of the last bytes of its root.
pub(crate) const TAG: [u8; 8] = *b"pbx-tree";

/// A hash in the tree.
pub type Node = [u8; 32];
/// The bytes of a block.
pub type Block = [u8; BLOCK_BYTES];

fn hash<'a>(level: u8, parts: impl IntoIterator<Item = &'a [u8]>) -> Node {
    let mut context = Context::new(&SHA256);
    context.update(&[level]);
    parts.into_iter().for_each(|part| context.update(part));
    context.finish().as_ref().first_chunk().copied().unwrap_or_default()
}

/// Whether a block has only zeros.
#[must_use]
pub fn is_zeros(block: &Block) -> bool {
    *block == [0; BLOCK_BYTES]
}

/// The hash of a block.
#[must_use]
pub fn leaf(block: &Block) -> Node {
    if is_zeros(block) { ZEROS } else { hash(0, [block.as_slice()]) }
}

/// The hash of a group.
#[must_use]
pub fn group(leaves: &[Node; GROUP_BLOCKS]) -> Node {
    hash(1, [leaves.as_flattened()])
}

/// The id of a file with this size and these groups.
#[must_use]
pub fn root(size: u64, groups: &[Node]) -> ContentId {
    let mut id = hash(2, [size.to_le_bytes().as_slice(), groups.as_flattened()]);
    if let Some(end) = id.last_chunk_mut() {
        *end = TAG;
    }
    ContentId(id)
}

/// The tree of a stream of pieces.
#[derive(Clone, Debug, Default)]
pub(crate) struct TreeHasher {
    size: u64,
    /// The bytes of the block that is not complete yet, and likewise the leaves of the group.
    block: Vec<u8>,
    leaves: Vec<Node>,
    groups: Vec<Node>,
}

impl TreeHasher {
    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.size += u64::try_from(bytes.len()).unwrap_or_default();
        let missing = (BLOCK_BYTES - self.block.len()) % BLOCK_BYTES;
        let (head, rest) = bytes.split_at(missing.min(bytes.len()));
        self.block.extend_from_slice(head);
        self.end_block();
        let (blocks, tail) = rest.as_chunks();
        for block in blocks {
            self.leaves.push(leaf(block));
            self.end_group();
        }
        self.block.extend_from_slice(tail);
    }

    fn end_block(&mut self) {
        if let Some(block) = self.block.first_chunk() {
            self.leaves.push(leaf(block));
            self.block.clear();
            self.end_group();
        }
    }

    fn end_group(&mut self) {
        if let Some(leaves) = self.leaves.first_chunk() {
            self.groups.push(group(leaves));
            self.leaves.clear();
        }
    }

    pub(crate) fn finish(mut self) -> ContentId {
        self.block.resize(self.block.len().next_multiple_of(BLOCK_BYTES), 0);
        self.end_block();
        self.leaves.resize(self.leaves.len().next_multiple_of(GROUP_BLOCKS), ZEROS);
        self.end_group();
        root(self.size, &self.groups)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn id(bytes: &[u8], piece_bytes: usize) -> ContentId {
        let mut hasher = TreeHasher::default();
        bytes.chunks(piece_bytes).for_each(|piece| hasher.update(piece));
        hasher.finish()
    }

    /// Stored ids depend on it. The value was computed by another program from the description of the format.
    #[test]
    fn the_format_is_fixed() {
        let bytes = [vec![7; 5_000], vec![0; 600_000], vec![9]].concat();
        assert_eq!(
            id(&bytes, usize::MAX).to_string(),
            "9457db8d8174d0eec70be06f85c4145da1f91fc33bb439977062782d74726565"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn the_id_depends_on_each_byte_and_the_size_but_not_on_the_pieces(
            (size, at) in (1..1_200_000_usize).prop_flat_map(|it| (Just(it), 0..it)),
            piece_bytes in 1_000..20_000_usize,
            filling in 0..2_u8,
        ) {
            let mut bytes = vec![filling; size];
            let whole = id(&bytes, usize::MAX);
            prop_assert!(whole.is_tree() && !ContentId::of(&bytes).is_tree());
            prop_assert_eq!(id(&bytes, piece_bytes), whole);
            prop_assert_ne!(id(&[bytes.as_slice(), &[0]].concat(), piece_bytes), whole);
            bytes[at] = 5;
            prop_assert_ne!(id(&bytes, piece_bytes), whole);
        }
    }
}
