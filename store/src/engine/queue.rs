//! Two collections of the engine: a queue without duplicates, and a bounded cache of small files that wait to be
//! proposed.

use std::collections::BTreeMap;
use std::hash::Hash;

use foldhash::HashMap;
use pickbox_types::content_id::ContentId;
use pickbox_types::op::CHANGE_BYTES_MAX;

use crate::placed::LocalId;

/// A set that keeps the order in which its items were added.
#[derive(Debug)]
pub(super) struct OrderedSet<T> {
    /// The items by their places.
    order: BTreeMap<u64, T>,
    /// The place of each item in the order.
    keys: HashMap<T, u64>,
    /// The place of the next item. Places are never reused, so a removal shifts nothing.
    next: u64,
}

impl<T> Default for OrderedSet<T> {
    fn default() -> Self {
        Self { order: BTreeMap::new(), keys: HashMap::default(), next: 0 }
    }
}

impl<T: Copy + Eq + Hash> OrderedSet<T> {
    /// Adds an item at the end. An existing item keeps its place.
    pub(super) fn insert(&mut self, item: T) {
        if let std::collections::hash_map::Entry::Vacant(slot) = self.keys.entry(item) {
            slot.insert(self.next);
            self.order.insert(self.next, item);
            self.next += 1;
        }
    }

    /// Moves an item to the end. One that is not in the set is not added.
    pub(super) fn renew(&mut self, item: T) {
        if self.remove(item) {
            self.insert(item);
        }
    }

    /// Removes an item. Returns whether the set had it.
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

    /// The first items, at most `limit`, in order.
    pub(super) fn first(&self, limit: usize) -> Vec<T> {
        self.order.values().take(limit).copied().collect()
    }
}

/// The contents of small files that were read for a proposal, by their rows. A small file travels inside its log entry,
/// so keeping the bytes saves a second read. This is only a cache: a content that does not fit is read again.
#[derive(Debug, Default)]
pub(super) struct SmallData {
    bytes: HashMap<LocalId, (ContentId, Vec<u8>)>,
    total: usize,
}

/// The most bytes that are kept.
const SMALL_DATA_BYTES_MAX: usize = 4 * 1024 * 1024;

impl SmallData {
    /// Keeps the bytes of a row's file if they fit. Its former bytes are outdated, and are dropped in any case.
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

    /// The bytes that were read for a row, if they are this content. The row may have a newer content by now, and the
    /// old bytes must not be sent under its hash.
    pub(super) fn get(&self, id: LocalId, content: ContentId) -> Option<&[u8]> {
        let (found, data) = self.bytes.get(&id)?;
        (*found == content).then_some(data)
    }

    /// Whether there are enough bytes for two full proposals: the one in flight and the next. The engine then stops
    /// taking sightings for a moment, since their bytes might not fit and would be read twice.
    pub(super) fn fills_next_proposal(&self) -> bool {
        self.total >= 2 * CHANGE_BYTES_MAX
    }
}
