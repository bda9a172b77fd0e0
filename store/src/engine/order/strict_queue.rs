//! The order in which changes under `order=strict` are placed; see [`super::incoming`].

use std::collections::BTreeMap;

use pickbox_raft::core::ids::Index as LogIndex;

use crate::record::FileId;

/// The place of a change among those that wait: its entry, then the order of arrival.
type QueuePlace = (LogIndex, u64);

/// The strict changes that wait.
#[derive(Debug, Default)]
pub(super) struct StrictQueue {
    waiting: BTreeMap<QueuePlace, FileId>,
    turns: BTreeMap<FileId, QueuePlace>,
    arrivals: u64,
}

impl StrictQueue {
    /// Adds a change, or moves it to the turn of a later entry. Returns whether it is the first.
    pub(super) fn enter(&mut self, id: FileId, entry: LogIndex) -> bool {
        if self.turns.get(&id).is_none_or(|turn| turn.0 != entry) {
            self.leave(id);
            self.arrivals += 1;
            self.turns.insert(id, (entry, self.arrivals));
            self.waiting.insert((entry, self.arrivals), id);
        }
        self.first() == Some(id)
    }

    pub(super) fn leave(&mut self, id: FileId) {
        if let Some(turn) = self.turns.remove(&id) {
            self.waiting.remove(&turn);
        }
    }

    pub(super) fn first(&self) -> Option<FileId> {
        self.waiting.values().next().copied()
    }
}
