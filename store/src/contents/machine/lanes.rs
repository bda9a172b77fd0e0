//! Decides which transfers run when there are more than may be open at a time.
//!
//! Shared slots go to the smallest waiting contents. Besides those, each size class (a power of two) has a few slots of
//! its own. So a small file starts at once behind any number of large ones, and a stream of small files cannot keep a
//! large one from starting. Within a class the order is that of arrival.
//!
//! Each service has all these slots for itself.

use std::collections::BTreeMap;

use pickbox_types::zones::Zone;

use crate::contents::{CLASS_SLOTS, SIZE_CLASSES};

/// The binary logarithm of a size, within [`SIZE_CLASSES`].
type SizeClass = u32;

/// The transfers of one kind that run or wait.
#[derive(Debug)]
pub(super) struct Lanes<K, const SHARED_SLOTS: usize>(BTreeMap<Zone, Slots<K, SHARED_SLOTS>>);

impl<K, const SHARED_SLOTS: usize> Default for Lanes<K, SHARED_SLOTS> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Copy + Ord, const SHARED_SLOTS: usize> Lanes<K, SHARED_SLOTS> {
    /// Queues a transfer of `size` bytes.
    pub(super) fn push(&mut self, key: K, size: u64, zone: Zone) {
        self.remove(key);
        self.0.entry(zone).or_default().push(key, size);
    }

    /// Removes a transfer that runs or waits.
    pub(super) fn remove(&mut self, key: K) {
        self.0.retain(|_, slots| {
            slots.remove(key);
            !slots.running.is_empty() || !slots.waiting.is_empty()
        });
    }

    /// Gives a slot to the next waiting transfer, if one is free for it.
    pub(super) fn start_next(&mut self) -> Option<K> {
        self.0.values_mut().find_map(Slots::start_next)
    }
}

/// The transfers of one zone.
#[derive(Debug)]
struct Slots<K, const SHARED_SLOTS: usize> {
    running: BTreeMap<K, SizeClass>,
    /// By class and number of arrival.
    waiting: BTreeMap<(SizeClass, u64), K>,
    /// The keys of `waiting`, by transfer.
    places: BTreeMap<K, (SizeClass, u64)>,
    arrivals: u64,
}

impl<K, const SHARED_SLOTS: usize> Default for Slots<K, SHARED_SLOTS> {
    fn default() -> Self {
        let (running, waiting, places) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { running, waiting, places, arrivals: 0 }
    }
}

impl<K: Copy + Ord, const SHARED_SLOTS: usize> Slots<K, SHARED_SLOTS> {
    /// Queues a transfer of `size` bytes.
    fn push(&mut self, key: K, size: u64) {
        self.remove(key);
        self.arrivals += 1;
        let class = size.max(1).ilog2().clamp(*SIZE_CLASSES.start(), *SIZE_CLASSES.end());
        self.waiting.insert((class, self.arrivals), key);
        self.places.insert(key, (class, self.arrivals));
    }

    /// Removes a transfer that runs or waits.
    fn remove(&mut self, key: K) {
        self.running.remove(&key);
        if let Some(place) = self.places.remove(&key) {
            self.waiting.remove(&place);
        }
    }

    /// Gives a slot to the next waiting transfer, if one is free for it.
    fn start_next(&mut self) -> Option<K> {
        let mut from = 0;
        loop {
            let (&(class, _), &key) = self.waiting.range((from, 0)..).next()?;
            let alike = self.running.values().filter(|other| **other == class);
            if self.running.len() < SHARED_SLOTS || alike.count() < CLASS_SLOTS {
                self.remove(key);
                self.running.insert(key, class);
                return Some(key);
            }
            from = class + 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VIDEO: u64 = 2 << 20;
    const LETTER: u64 = 40 << 10;

    fn started(lanes: &mut Slots<u32, 4>) -> Vec<u32> {
        std::iter::from_fn(|| lanes.start_next()).collect()
    }

    #[test]
    fn a_small_transfer_starts_while_large_ones_fill_all_shared_slots() {
        let mut lanes = Slots::default();
        (0..100).for_each(|key| lanes.push(key, VIDEO));
        assert_eq!(started(&mut lanes), [0, 1, 2, 3]);
        (100..104).for_each(|key| lanes.push(key, LETTER));
        assert_eq!(started(&mut lanes), [100, 101]);
        (0..3).for_each(|key| lanes.remove(key));
        assert_eq!(started(&mut lanes), [102, 4], "the shared slot goes to the small one");
    }

    #[test]
    fn large_transfers_start_in_order_during_a_stream_of_small_ones() {
        let mut lanes = Slots::default();
        (0..100).for_each(|key| lanes.push(key, LETTER));
        assert_eq!(started(&mut lanes), [0, 1, 2, 3]);
        (100..104).for_each(|key| lanes.push(key, VIDEO));
        assert_eq!(started(&mut lanes), [100, 101]);
        lanes.remove(102);
        lanes.remove(100);
        assert_eq!(started(&mut lanes), [103]);
    }
}
