//! Divides the folder so that the changes of a service wait for nothing outside its directory.
//!
//! The division works in one direction: a change outside all services keeps its place behind every earlier change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::content_id::ContentId;
use crate::name::RelPath;

/// The part of the folder within which a change keeps its order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Zone {
    /// The whole folder.
    #[default]
    Folder,
    /// The directory of a service, by a hash of its path. So it stays the same when other services come and go.
    Service([u8; 7]),
}

impl Zone {
    /// The zone of the service that has this directory.
    #[must_use]
    pub fn of_service(directory: &RelPath) -> Self {
        let ContentId(hash) = ContentId::of(directory.as_bytes());
        Self::Service(hash.first_chunk().copied().unwrap_or_default())
    }

    /// Whether it is that of a service.
    #[must_use]
    pub fn is_service(self) -> bool {
        self != Self::Folder
    }

    /// Whether a change in this zone waits for an earlier one in `other`.
    #[must_use]
    pub fn covers(self, other: Self) -> bool {
        self == Self::Folder || self == other
    }
}

/// The directories of the services.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Zones(Arc<BTreeMap<RelPath, Zone>>);

impl FromIterator<RelPath> for Zones {
    fn from_iter<I: IntoIterator<Item = RelPath>>(directories: I) -> Self {
        let zones = directories.into_iter().map(|it| (it.clone(), Zone::of_service(&it)));
        Self(Arc::new(zones.collect()))
    }
}

impl Zones {
    /// Whether the folder has no service.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The directory and the zone of each service.
    pub fn services(&self) -> impl ExactSizeIterator<Item = (&RelPath, Zone)> {
        self.0.iter().map(|(directory, zone)| (directory, *zone))
    }

    /// The zone of a path.
    #[must_use]
    pub fn at(&self, path: &RelPath) -> Zone {
        self.services().find(|(it, _)| path.is_within(it)).map_or(Zone::Folder, |(_, zone)| zone)
    }

    /// The directory of a zone.
    #[must_use]
    pub fn directory(&self, zone: Zone) -> RelPath {
        self.services().find(|(_, it)| *it == zone).map_or_default(|(it, _)| it.clone())
    }

    /// Whether a path is in or above the directory of a service.
    #[must_use]
    pub fn overlaps(&self, path: &RelPath) -> bool {
        self.0.keys().any(|it| it.overlaps(path))
    }
}

/// A sorted queue that also finds the first item of each service.
#[derive(Debug)]
pub struct ZonedQueue<T> {
    all: BTreeSet<T>,
    services: BTreeMap<Zone, BTreeSet<T>>,
}

impl<T> Default for ZonedQueue<T> {
    fn default() -> Self {
        Self { all: BTreeSet::new(), services: BTreeMap::new() }
    }
}

impl<T: Copy + Ord> ZonedQueue<T> {
    /// Adds an item. Returns whether it is new.
    pub fn insert(&mut self, zone: Zone, item: T) -> bool {
        if zone.is_service() {
            self.services.entry(zone).or_default().insert(item);
        }
        self.all.insert(item)
    }

    /// Removes an item that was added with this zone. Returns whether it was there.
    pub fn remove(&mut self, zone: Zone, item: T) -> bool {
        if self.services.get_mut(&zone).is_some_and(|it| it.remove(&item) && it.is_empty()) {
            self.services.remove(&zone);
        }
        self.all.remove(&item)
    }

    /// The items of all zones.
    #[must_use]
    pub fn all(&self) -> &BTreeSet<T> {
        &self.all
    }

    /// The first item that a zone [covers](Zone::covers).
    #[must_use]
    pub fn first(&self, zone: Zone) -> Option<T> {
        if zone.is_service() { self.services.get(&zone)? } else { &self.all }.first().copied()
    }

    /// Each zone that covers an item, with its first one.
    pub fn heads(&self) -> impl Iterator<Item = (Zone, T)> + '_ {
        let zones = [Zone::Folder].into_iter().chain(self.services.keys().copied());
        zones.filter_map(|zone| Some((zone, self.first(zone)?)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_first_item_of_a_zone_is_the_least_that_it_covers(steps in prop::collection::vec(0..12_usize, 0..60)) {
            let path = |text: &str| RelPath::new(text).unwrap();
            let zones: Zones = ["srv/a", "srv/b"].map(path).into_iter().collect();
            let all = ["srv/ab", "srv/a/file", "srv/b"].map(|it| zones.at(&path(it)));
            prop_assert_eq!(all.map(Zone::is_service), [false, true, true]);
            let mut queue = ZonedQueue::default();
            for item in steps {
                if !queue.remove(all[item % 3], item) {
                    queue.insert(all[item % 3], item);
                }
                for zone in all {
                    let least = queue.all().iter().copied().find(|it| zone.covers(all[it % 3]));
                    prop_assert_eq!(queue.first(zone), least);
                }
            }
        }
    }
}
