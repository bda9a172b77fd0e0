//! The order in which changes under `order=strict` are placed; see [`super::incoming`].

use std::collections::BTreeMap;

use pickbox_raft_core::ids::Index;
use pickbox_types::record::FileId;
use pickbox_types::zones::{Zone, ZonedQueue};

/// The place of a change among those that wait: its entry, then the order of arrival.
type QueuePlace = (Index, u64);

/// The strict changes that wait.
#[derive(Debug, Default)]
pub(super) struct StrictQueue {
    waiting: ZonedQueue<(QueuePlace, FileId)>,
    turns: BTreeMap<FileId, (QueuePlace, Zone)>,
    arrivals: u64,
}

impl StrictQueue {
    /// Adds a change, or moves it to the turn of a later entry. Returns whether it is the first of its zone.
    pub(super) fn enter(&mut self, id: FileId, entry: Index, zone: Zone) -> bool {
        self.arrivals += 1;
        let kept = self.turns.get(&id).map(|(place, _)| *place).filter(|place| place.0 == entry);
        let place = kept.unwrap_or((entry, self.arrivals));
        self.leave(id);
        self.turns.insert(id, (place, zone));
        self.waiting.insert(zone, (place, id));
        self.first(zone) == Some(id)
    }

    pub(super) fn leave(&mut self, id: FileId) {
        if let Some((place, zone)) = self.turns.remove(&id) {
            self.waiting.remove(zone, (place, id));
        }
    }

    pub(super) fn first(&self, zone: Zone) -> Option<FileId> {
        self.waiting.first(zone).map(|(_, id)| id)
    }

    /// The zones in which changes wait.
    pub(super) fn zones(&self) -> Vec<Zone> {
        self.waiting.heads().map(|(zone, _)| zone).collect()
    }

    /// All changes, each with its entry.
    pub(super) fn entries(&self) -> impl Iterator<Item = (FileId, Index)> + '_ {
        self.waiting.all().iter().map(|((entry, _), id)| (*id, *entry))
    }
}
