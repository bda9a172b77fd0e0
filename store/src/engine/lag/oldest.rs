//! A set whose oldest member is found without a search. The lag of a service is the age of its oldest waiting change,
//! and is looked at in every pass.

use std::collections::{BTreeMap, BTreeSet};

/// Members, each with the time or the index since which it waits.
#[derive(Debug)]
pub(super) struct Oldest<K> {
    since: BTreeMap<K, u64>,
    by_since: BTreeSet<(u64, K)>,
}

impl<K> Default for Oldest<K> {
    fn default() -> Self {
        Self { since: BTreeMap::new(), by_since: BTreeSet::new() }
    }
}

impl<K: Copy + Ord> Oldest<K> {
    /// Adds a member. One that has waited for longer keeps its time, or a file that keeps changing would never seem
    /// late.
    pub(super) fn insert(&mut self, key: K, since: u64) {
        let since = self.remove(key).map_or(since, |former| former.min(since));
        self.since.insert(key, since);
        self.by_since.insert((since, key));
    }

    /// Removes a member, and returns since when it waited.
    pub(super) fn remove(&mut self, key: K) -> Option<u64> {
        let since = self.since.remove(&key)?;
        self.by_since.remove(&(since, key));
        Some(since)
    }

    pub(super) fn retain(&mut self, stays: impl Fn(K) -> bool) {
        self.since.retain(|key, _| stays(*key));
        self.by_since.retain(|(_, key)| stays(*key));
    }

    pub(super) fn contains(&self, key: K) -> bool {
        self.since.contains_key(&key)
    }

    pub(super) fn len(&self) -> usize {
        self.since.len()
    }

    /// Since when the oldest member waits, and that member.
    pub(super) fn first(&self) -> Option<(u64, K)> {
        self.by_since.first().copied()
    }
}
