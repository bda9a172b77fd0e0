//! What a node remembers about swaps of directories, such as `mv site old; mv new site`.
//!
//! Between the two renames the name is vacant, and a program on any host may create a directory there. [`super::swaps`]
//! has the steps that keep the name for the renamed directory.

use std::collections::VecDeque;

use pickbox_types::name::Name;

use crate::placed::LocalId;

/// The most vacated names that are remembered. Each matters only for a moment, so the oldest is dropped.
const VACANT_MAX: usize = 64;

/// Swaps of directories that are under way.
#[derive(Debug, Default)]
pub(in crate::engine) struct Swaps {
    /// Names from which a user has renamed a directory, each with its parent and the time; the latest first. For a
    /// moment no directory from the log is placed there, or the user's second rename would fail or go into it.
    vacant: VecDeque<(LocalId, Name, u64)>,
    /// A new directory of this disk that cannot be merged into the one that gets its name, because both have a file of
    /// one name, for example, or more users could read its files. It is proposed as a conflict copy, instead of waiting
    /// for a merge. One slot is enough: a directory that loses it is noted again when placing is retried.
    pub(super) clashing: Option<LocalId>,
}

impl Swaps {
    /// Notes that a user has just renamed a directory away from a name.
    pub(super) fn vacate(&mut self, parent: LocalId, name: Name, now_ms: u64) {
        self.vacant.truncate(VACANT_MAX - 1);
        self.vacant.push_front((parent, name, now_ms));
    }

    /// When a user last renamed a directory away from a name.
    pub(in crate::engine) fn vacated_ms(&self, parent: LocalId, name: &Name) -> Option<u64> {
        let latest = self
            .vacant
            .iter()
            .find(|(directory, vacated, _)| *directory == parent && vacated == name);
        latest.map(|(_, _, at_ms)| *at_ms)
    }
}
