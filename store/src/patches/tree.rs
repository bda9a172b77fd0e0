//! The hashes of one version of a large file, in memory.
//!
//! Each block has a *leaf*, a fixed number of leaves make a *group*, and the hash over the groups and the size names
//! the version. So a change of a few blocks gives the new name without reading the file. Versions share the groups in
//! which they are equal, so a further version takes little memory.

use std::sync::{Arc, OnceLock};

use pickbox_types::block_tree::{self, BLOCK_BYTES, Block, GROUP_BLOCKS, Node};
use pickbox_types::content_id::ContentId;
use twox_hash::XxHash3_128;

use super::leaves::Leaves;

/// The number of a block in its file.
pub(crate) type BlockNumber = usize;

/// Where a block begins.
pub(crate) fn offset_of(number: BlockNumber) -> u64 {
    u64::try_from(number.saturating_mul(BLOCK_BYTES)).unwrap_or(u64::MAX)
}

/// The number of blocks in so many bytes.
pub(super) fn blocks_in(size: u64) -> usize {
    usize::try_from(size.div_ceil(offset_of(1))).unwrap_or(usize::MAX)
}

/// What is known of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Leaf {
    /// Its SHA-256, which goes into the name of the version.
    pub(super) hash: Node,
    /// A checksum that is many times quicker to compute. It finds the changed blocks while the service is paused.
    pub(super) sum: u128,
}

impl Leaf {
    pub(super) const ZEROS: Self = Self { hash: block_tree::ZEROS, sum: 0 };

    pub(super) fn of(block: &Block) -> Self {
        Self { hash: block_tree::leaf(block), sum: sum_of(block) }
    }

    /// Whether a block is this one, by the quick checksum alone.
    pub(crate) fn matches(&self, block: &Block) -> bool {
        self.sum == sum_of(block)
    }
}

/// Zeros have the checksum 0, so that their leaf is a constant and holes need no hashing.
fn sum_of(block: &Block) -> u128 {
    if block_tree::is_zeros(block) { 0 } else { XxHash3_128::oneshot(block) }
}

#[derive(Clone, Debug)]
struct Group {
    leaves: Leaves,
    /// It is computed when it is first needed, and cleared by a change of a leaf.
    hash: OnceLock<Node>,
}

impl Group {
    fn hash(&self) -> Node {
        let hash_at = |at| self.leaves.get(at).map_or(block_tree::ZEROS, |leaf: &Leaf| leaf.hash);
        *self.hash.get_or_init(|| block_tree::group(&std::array::from_fn(hash_at)))
    }
}

/// The tree of a version. Beyond its size, all blocks are zeros.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tree {
    size: u64,
    groups: Vec<Arc<Group>>,
}

impl Tree {
    pub(crate) fn size(&self) -> u64 {
        self.size
    }

    pub(super) fn blocks(&self) -> usize {
        blocks_in(self.size)
    }

    pub(crate) fn leaf(&self, number: BlockNumber) -> Leaf {
        let group = self.groups.get(number / GROUP_BLOCKS);
        group
            .and_then(|group| group.leaves.get(number % GROUP_BLOCKS))
            .copied()
            .unwrap_or(Leaf::ZEROS)
    }

    /// Changes a block within the size.
    pub(super) fn set(&mut self, number: BlockNumber, leaf: Leaf) {
        // A shared group is copied before it is changed, so an equal leaf must not touch it.
        if self.leaf(number) != leaf
            && let Some(group) = self.groups.get_mut(number / GROUP_BLOCKS).map(Arc::make_mut)
            && let Some(own) = group.leaves.get_mut(number % GROUP_BLOCKS)
        {
            *own = leaf;
            group.hash = OnceLock::new();
        }
    }

    /// Changes the size. New blocks are zeros.
    pub(super) fn resize(&mut self, size: u64) {
        self.size = size;
        let blocks = self.blocks();
        let count = self.blocks().div_ceil(GROUP_BLOCKS);
        if count > self.groups.len() {
            let zeros = Group { leaves: Leaves::zeros(), hash: OnceLock::new() };
            self.groups.resize(count, Arc::new(zeros));
        }
        self.groups.truncate(count);
        // Leaves beyond the end would count in the hash of the last group, and come back if the file grows again.
        (blocks..count * GROUP_BLOCKS).for_each(|number| self.set(number, Leaf::ZEROS));
    }

    /// The name of the version.
    pub(super) fn id(&self) -> ContentId {
        block_tree::root(
            self.size,
            &self.groups.iter().map(|group| group.hash()).collect::<Vec<_>>(),
        )
    }

    /// The blocks of this version that are not as in another one, in order.
    pub(super) fn differing(&self, other: &Self) -> Vec<BlockNumber> {
        // A group that both trees share needs no comparison.
        let is_shared = |at: &usize| {
            self.groups.get(*at).zip(other.groups.get(*at)).is_some_and(|(a, b)| Arc::ptr_eq(a, b))
        };
        (0..self.groups.len())
            .filter(|at| !is_shared(at))
            .flat_map(|at| at * GROUP_BLOCKS..self.blocks().min((at + 1) * GROUP_BLOCKS))
            .filter(|number| self.leaf(*number) != other.leaf(*number))
            .collect()
    }
}
