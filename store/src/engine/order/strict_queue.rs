//! The order in which changes under the rule `order=strict` are placed.
//!
//! Such a change waits for all earlier large files, so that a package index never appears before its packages. While
//! they wait, the changes must also keep their order among each other, so only the first may be placed. A change of a
//! service waits only for those of its *zone*, the service's directory, since it must not be held up by large files
//! elsewhere when a takeover needs it. Any other change has no such hurry. It keeps the whole promise of the rule, and
//! waits for all, also for those of services.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::Index;
use pickbox_types::record::FileId;
use pickbox_types::zones::{Zone, ZonedQueue};

/// The place of a change among those that wait: its entry, then the order of arrival.
type QueuePlace = (Index, u64);

/// The strict changes that wait.
#[derive(Debug, Default)]
pub(super) struct StrictQueue {
    /// The changes in order.
    waiting: ZonedQueue<(QueuePlace, FileId)>,
    /// Where each change is in `waiting`.
    turns: BTreeMap<FileId, (QueuePlace, Zone)>,
    /// The counter that orders the changes of one entry.
    arrivals: u64,
}

impl StrictQueue {
    /// Adds a change, or moves it to the turn of a later entry. Returns whether it is the first of its zone.
    pub(super) fn enter(&mut self, id: FileId, entry: Index, zone: Zone) -> bool {
        self.arrivals += 1;
        // Each attempt to place a file enters it again. For the same entry it keeps its place, or the first change
        // would move behind the others each time. A newer version must wait for all that came before that version.
        let kept = self.turns.get(&id).map(|(place, _)| *place).filter(|place| place.0 == entry);
        let place = kept.unwrap_or((entry, self.arrivals));
        self.leave(id);
        self.turns.insert(id, (place, zone));
        self.waiting.insert(zone, (place, id));
        self.first(zone) == Some(id)
    }

    /// Removes a change that is placed, or that waits for another reason.
    pub(super) fn leave(&mut self, id: FileId) {
        if let Some((place, zone)) = self.turns.remove(&id) {
            self.waiting.remove(zone, (place, id));
        }
    }

    /// The change whose turn it is in a zone. For the zone of the whole folder, those of services count too.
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
