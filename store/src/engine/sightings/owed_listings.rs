//! The directories that have just arrived, and whose contents the rows may lack.
//!
//! The watcher reports the entries of a directory only once. If the directory is renamed before the engine has taken
//! them in, they are dropped, and the engine asks for a walk at the new path. A walk finds files without reading them,
//! so a directory stays on the list after it.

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

/// Such directories by path, each with the walk that was asked for it, if any.
#[derive(Debug, Default)]
pub(in crate::engine) struct OwedListings(BTreeMap<RelPath, OwedListing>);

impl OwedListings {
    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Notes that a walk of a directory was asked for.
    pub(super) fn insert(&mut self, directory: RelPath, now_ms: u64) {
        self.note(directory, Walk::Asked, now_ms);
    }

    /// Notes that a directory was moved to this path. A walk for another reason may be the first to find its files.
    pub(super) fn moved_to(&mut self, directory: RelPath, now_ms: u64) {
        let walk = self.0.get(&directory).map_or(Walk::Done, |owed| owed.walk);
        self.note(directory, walk, now_ms);
    }

    /// The list is bounded, since each waiting link searches it.
    fn note(&mut self, directory: RelPath, walk: Walk, now_ms: u64) {
        if self.0.len() >= GIVEN_UP_MAX {
            self.0.retain(|_, owed| owed.walk != Walk::Done && now_ms < owed.until_ms);
        }
        if self.0.len() < GIVEN_UP_MAX {
            self.0.insert(directory, OwedListing { walk, until_ms: now_ms + WAIT_MS });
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
        self.0.retain(|_, owed| now_ms < owed.until_ms);
        self.0.values_mut().for_each(|owed| owed.walk.ended());
    }

    /// Whether one of these walks may still report something at or below a path.
    pub(in crate::engine) fn may_find_at(&self, path: &RelPath, now_ms: u64) -> bool {
        self.walks_at(path, now_ms).any(|walk| walk != Walk::Done)
    }

    /// Whether a directory has arrived at, above or below a path, and no walk is owed for it. It may have unread files.
    pub(in crate::engine) fn has_arrived_at(&self, path: &RelPath, now_ms: u64) -> bool {
        self.walks_at(path, now_ms).any(|walk| walk == Walk::Done)
    }

    fn walks_at(&self, path: &RelPath, now_ms: u64) -> impl Iterator<Item = Walk> {
        let current = self.0.iter().filter(move |(_, owed)| now_ms < owed.until_ms);
        current.filter(|(directory, _)| directory.overlaps(path)).map(|(_, owed)| owed.walk)
    }
}
