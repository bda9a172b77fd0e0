//! Ordered and bounded collections of the engine.

use std::collections::BTreeMap;
use std::hash::Hash;

use foldhash::HashMap;
use pickbox_types::content_id::ContentId;
use pickbox_types::op::CHANGE_BYTES_MAX;

use crate::placed::LocalId;

/// A set that keeps the order in which its members were added.
#[derive(Debug)]
pub(super) struct OrderedSet<T> {
    order: BTreeMap<u64, T>,
    /// The place of each member in the order.
    keys: HashMap<T, u64>,
    next: u64,
}

impl<T> Default for OrderedSet<T> {
    fn default() -> Self {
        Self { order: BTreeMap::new(), keys: HashMap::default(), next: 0 }
    }
}

impl<T: Copy + Eq + Hash> OrderedSet<T> {
    /// Adds a member at the end. An existing member keeps its place.
    pub(super) fn insert(&mut self, item: T) {
        if let std::collections::hash_map::Entry::Vacant(slot) = self.keys.entry(item) {
            slot.insert(self.next);
            self.order.insert(self.next, item);
            self.next += 1;
        }
    }

    /// Moves a member to the end.
    pub(super) fn renew(&mut self, item: T) {
        if self.remove(item) {
            self.insert(item);
        }
    }

    /// Removes a member. Returns whether it was one.
    pub(super) fn remove(&mut self, item: T) -> bool {
        self.keys.remove(&item).and_then(|key| self.order.remove(&key)).is_some()
    }

    pub(super) fn contains(&self, item: T) -> bool {
        self.keys.contains_key(&item)
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The first members, at most `limit`, in order.
    pub(super) fn first(&self, limit: usize) -> Vec<T> {
        self.order.values().take(limit).copied().collect()
    }
}

/// Contents of small files that were read for a proposal. The total size is bounded: contents beyond it are read again.
#[derive(Debug, Default)]
pub(super) struct SmallData {
    bytes: HashMap<LocalId, (ContentId, Vec<u8>)>,
    total: usize,
}

/// The most bytes that are kept.
const SMALL_DATA_BYTES_MAX: usize = 4 * 1024 * 1024;

impl SmallData {
    pub(super) fn insert(&mut self, id: LocalId, content: ContentId, data: Vec<u8>) {
        self.remove(id);
        if self.total + data.len() <= SMALL_DATA_BYTES_MAX {
            self.total += data.len();
            self.bytes.insert(id, (content, data));
        }
    }

    pub(super) fn remove(&mut self, id: LocalId) {
        if let Some((_, data)) = self.bytes.remove(&id) {
            self.total -= data.len();
        }
    }

    /// The bytes that were read for a row, if they are this content.
    pub(super) fn get(&self, id: LocalId, content: ContentId) -> Option<&[u8]> {
        let (found, data) = self.bytes.get(&id)?;
        (*found == content).then_some(data)
    }

    /// Whether there are enough bytes for the proposal in flight and the next one.
    pub(super) fn fills_next_proposal(&self) -> bool {
        self.total >= 2 * CHANGE_BYTES_MAX
    }
}
