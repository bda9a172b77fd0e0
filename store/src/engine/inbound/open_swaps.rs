//! What a node remembers between the two renames of a swap; see [`super::swaps`].

use std::collections::VecDeque;

use pickbox_types::name::Name;

use crate::placed::LocalId;

/// The most vacated names that are remembered.
const VACANT_MAX: usize = 64;

/// Swaps of directories that are under way.
#[derive(Debug, Default)]
pub(in crate::engine) struct Swaps {
    /// Names from which a user has renamed a directory, and when; the latest first.
    vacant: VecDeque<(LocalId, Name, u64)>,
    /// A new directory of this disk that cannot be merged into the one that gets its name.
    pub(super) clashing: Option<LocalId>,
}

impl Swaps {
    pub(super) fn vacate(&mut self, parent: LocalId, name: Name, now_ms: u64) {
        self.vacant.truncate(VACANT_MAX - 1);
        self.vacant.push_front((parent, name, now_ms));
    }

    /// When a user last renamed a directory away from a name.
    pub(in crate::engine) fn vacated_ms(&self, parent: LocalId, name: &Name) -> Option<u64> {
        self.vacant.iter().find(|it| (it.0, &it.1) == (parent, name)).map(|it| it.2)
    }
}
