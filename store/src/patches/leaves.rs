//! A pool for the hashes of the blocks (*leaves*) of patched files, which are allocated in *groups* of a fixed size.
//!
//! Each version replaces some groups of its file, on a thread of its own. glibc gives threads separate heaps, and
//! memory that is freed in one serves no other. If groups came from there, they would wander through all those heaps,
//! and each heap would keep the size of its largest share.

use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, MutexGuard, PoisonError};

use pickbox_types::block_tree::GROUP_BLOCKS;

use super::tree::Leaf;

/// A merge loads two whole trees beside the current one of a file. Their memory is kept for the next merge.
const SPARES_PER_USED: usize = 2;

/// The memory of all groups.
#[derive(Default)]
struct Pool {
    /// The number of groups that are in use.
    used: usize,
    spares: Vec<Vec<Leaf>>,
}

static POOL: Mutex<Pool> = Mutex::new(Pool { used: 0, spares: Vec::new() });

fn pool() -> MutexGuard<'static, Pool> {
    // A panic elsewhere ends the process.
    POOL.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Pool {
    fn take(&mut self) -> Vec<Leaf> {
        self.used += 1;
        self.spares.pop().unwrap_or_default()
    }

    fn give_back(&mut self, memory: Vec<Leaf>) {
        self.used -= 1;
        self.spares.push(memory);
        // The limit follows the use, so the pool shrinks with the trees, and is empty after the last one.
        self.spares.truncate(SPARES_PER_USED * self.used);
    }
}

/// Exactly [`GROUP_BLOCKS`] leaves.
#[derive(Debug)]
pub(super) struct Leaves(Vec<Leaf>);

impl Leaves {
    pub(super) fn zeros() -> Self {
        Self::copy_of(&[Leaf::ZEROS; GROUP_BLOCKS])
    }

    fn copy_of(leaves: &[Leaf]) -> Self {
        let mut memory = pool().take();
        memory.clear();
        memory.extend_from_slice(leaves);
        Self(memory)
    }
}

impl Clone for Leaves {
    fn clone(&self) -> Self {
        Self::copy_of(self)
    }
}

impl Drop for Leaves {
    fn drop(&mut self) {
        pool().give_back(std::mem::take(&mut self.0));
    }
}

impl Deref for Leaves {
    type Target = [Leaf];

    fn deref(&self) -> &[Leaf] {
        &self.0
    }
}

impl DerefMut for Leaves {
    fn deref_mut(&mut self) -> &mut [Leaf] {
        &mut self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_used_again_and_goes_with_the_last_tree() {
        let mut pool = Pool::default();
        let mut groups: Vec<_> = (0..30).map(|_| pool.take()).collect();
        for mut memory in groups.drain(10..) {
            memory.reserve(GROUP_BLOCKS);
            pool.give_back(memory);
        }
        groups.extend((0..20).map(|_| pool.take()));
        assert_eq!(groups.iter().filter(|it| it.capacity() >= GROUP_BLOCKS).count(), 20);

        for memory in groups {
            pool.give_back(memory);
        }
        assert!(pool.spares.is_empty());
    }
}
