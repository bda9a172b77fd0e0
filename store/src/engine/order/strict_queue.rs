//! The order in which changes under `order=strict` are placed; see [`super::strict_in`].

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft::core::ids::Index as LogIndex;

use crate::record::FileId;

/// The place of a change among those that wait: its entry, then the order of arrival.
type QueuePlace = (LogIndex, u64);

/// Files without their content, and the strict changes that wait for them.
#[derive(Debug, Default)]
pub(super) struct StrictQueue {
    /// The files that lack their content, by the entry since which they do.
    lacking: BTreeSet<(LogIndex, FileId)>,
    lacks_since: BTreeMap<FileId, LogIndex>,
    waiting: BTreeMap<QueuePlace, FileId>,
    turns: BTreeMap<FileId, QueuePlace>,
    arrivals: u64,
}

impl StrictQueue {
    pub(super) fn set_lacking(&mut self, id: FileId, since: Option<LogIndex>) {
        if let Some(former) = self.lacks_since.remove(&id) {
            self.lacking.remove(&(former, id));
        }
        if let Some(since) = since {
            self.lacks_since.insert(id, since);
            self.lacking.insert((since, id));
        }
    }

    /// Whether another file lacks its content since this entry or an earlier one.
    pub(super) fn lacks_content(&self, id: FileId, entry: LogIndex) -> bool {
        self.lacking.iter().find(|(_, other)| *other != id).is_some_and(|it| it.0 <= entry)
    }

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
