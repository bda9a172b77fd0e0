//! The directories that have arrived without their contents, until a walk has reported those.
//!
//! The watcher reports the entries of a directory only once. If the directory is renamed before the engine has taken
//! them in, they are dropped, and the engine asks for a walk at the new path.

use std::collections::BTreeMap;

use pickbox_types::name::RelPath;

use crate::engine::order::WAIT_MS;
use crate::engine::sightings::GIVEN_UP_MAX;
use crate::engine::sightings::owed_walk::Walk;

#[derive(Debug)]
struct OwedListing {
    walk: Walk,
    /// When nothing waits for it any more. The request may be lost, or its path may be outdated.
    until_ms: u64,
}

/// The walks that were asked for such directories, by path.
#[derive(Debug, Default)]
pub(in crate::engine) struct OwedListings(BTreeMap<RelPath, OwedListing>);

impl OwedListings {
    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Notes that a walk of a directory was asked for. The list is bounded, since each waiting link searches it.
    pub(super) fn insert(&mut self, directory: RelPath, now_ms: u64) {
        if self.0.len() < GIVEN_UP_MAX {
            self.0.insert(directory, OwedListing { walk: Walk::Asked, until_ms: now_ms + WAIT_MS });
        }
    }

    /// The watcher has begun a walk of `top`.
    pub(in crate::engine) fn walk_started(&mut self, top: &RelPath) {
        for (directory, owed) in &mut self.0 {
            if directory.is_within(top) {
                owed.walk.started();
            }
        }
    }

    /// The watcher has reported all that its walk found. It makes one walk at a time.
    pub(in crate::engine) fn walk_done(&mut self, now_ms: u64) {
        self.0.retain(|_, owed| owed.walk == Walk::Asked && now_ms < owed.until_ms);
    }

    /// Whether one of these walks may still report something at or below a path.
    pub(in crate::engine) fn may_find_at(&self, path: &RelPath, now_ms: u64) -> bool {
        self.0.iter().any(|(directory, owed)| now_ms < owed.until_ms && directory.overlaps(path))
    }
}
