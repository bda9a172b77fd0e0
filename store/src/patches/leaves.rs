//! The leaves of one group of a tree, in memory that is used again.
//!
//! Each version replaces some groups of its file, on a thread of its own. glibc gives threads separate heaps, and memory that
//! is freed in one serves no other. If groups came from there, they would wander through all those heaps, and each heap would
//! keep the size of its largest share.

use std::ops::{Deref, DerefMut};
use std::sync::{Mutex, MutexGuard, PoisonError};

use pickbox_types::block_tree::GROUP_BLOCKS;

use super::tree::Leaf;

/// As many groups as a file of 2 GiB has. They take 24 MiB.
const SPARES_MAX: usize = 4096;

static SPARES: Mutex<Vec<Vec<Leaf>>> = Mutex::new(Vec::new());

fn spares() -> MutexGuard<'static, Vec<Vec<Leaf>>> {
    // A panic elsewhere ends the process.
    SPARES.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Exactly [`GROUP_BLOCKS`] leaves.
#[derive(Debug)]
pub(super) struct Leaves(Vec<Leaf>);

impl Leaves {
    pub(super) fn zeros() -> Self {
        Self::copy_of(&[Leaf::ZEROS; GROUP_BLOCKS])
    }

    fn copy_of(leaves: &[Leaf]) -> Self {
        let mut memory = spares().pop().unwrap_or_default();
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
        let mut spares = spares();
        if spares.len() < SPARES_MAX {
            spares.push(std::mem::take(&mut self.0));
        }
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
