//! A cache of bounded size. If several threads miss the same key, one makes the value and the others wait for it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use pickbox_admin::mirror::FeedRefusal;
use pickbox_support::clock;

use super::source::{PULSE_EVERY, Pulse};

/// The memory of an item without what its key and value point to, rounded up.
const ITEM_BYTES: usize = 384;

/// Values that never change, the oldest out first.
#[derive(Debug)]
pub(super) struct Cache<K, V> {
    bytes_max: usize,
    lifetime: Duration,
    items: Mutex<Items<K, V>>,
    made: Condvar,
}

#[derive(Debug)]
struct Items<K, V> {
    values: BTreeMap<K, Arc<V>>,
    /// The keys of the values with their sizes and times of expiry, the oldest first.
    order: VecDeque<(K, usize, Instant)>,
    bytes: usize,
    in_making: BTreeSet<K>,
}

impl<K: Clone + Ord, V> Cache<K, V> {
    pub(super) fn new(bytes_max: usize, lifetime: Duration) -> Self {
        let (values, order, in_making) = Default::default();
        let items = Mutex::new(Items { values, order, bytes: 0, in_making });
        Self { bytes_max, lifetime, items, made: Condvar::new() }
    }

    /// The value of a key. `make` returns it with its size in bytes. Failures are not kept.
    pub(super) fn get(
        &self,
        key: &K,
        pulse: &mut Pulse<'_>,
        make: impl FnOnce(&mut Pulse<'_>) -> Result<(V, usize), FeedRefusal>,
    ) -> Result<Arc<V>, FeedRefusal> {
        loop {
            pulse.beat()?;
            let mut items = self.fresh_items();
            if let Some(value) = items.values.get(key) {
                return Ok(value.clone());
            }
            if items.in_making.insert(key.clone()) {
                break;
            }
            drop(self.made.wait_timeout(items, PULSE_EVERY));
        }
        let result = make(pulse);
        let mut items = self.fresh_items();
        items.in_making.remove(key);
        self.made.notify_all();
        let (value, bytes) = result.map(|(value, bytes)| (Arc::new(value), bytes + ITEM_BYTES))?;
        items.values.insert(key.clone(), value.clone());
        items.order.push_back((key.clone(), bytes, clock::now() + self.lifetime));
        items.bytes += bytes;
        Ok(value)
    }

    /// Frees the values that are too old or too many.
    pub(super) fn expire(&self) {
        drop(self.fresh_items());
    }

    fn fresh_items(&self) -> MutexGuard<'_, Items<K, V>> {
        let mut items = self.items.lock().unwrap_or_else(PoisonError::into_inner);
        let now = clock::now();
        while items
            .order
            .front()
            .is_some_and(|(.., end)| *end <= now || items.bytes > self.bytes_max)
            && let Some((key, bytes, _)) = items.order.pop_front()
        {
            items.values.remove(&key);
            items.bytes -= bytes;
        }
        items
    }
}
