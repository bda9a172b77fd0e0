//! Names that the watcher was asked to look at and has not reported yet.
//!
//! They are kept by the row of their directory, so that they can be asked for again after that directory is renamed.

use std::collections::BTreeMap;

use pickbox_types::name::Name;

use crate::placed::LocalId;

/// Names that are asked for at a time; beyond it, the folder is walked. Tests get there with fewer files.
pub(in crate::engine) const LOOKUPS_MAX: usize = if cfg!(test) { 256 } else { 4_096 };

/// A name that something waits for is asked for again after this time.
const ANSWER_MS: u64 = 5_000;

/// Requests to the watcher without an answer: the row of the directory, the name, and the time of the request in
/// milliseconds of this run.
#[derive(Debug, Default)]
pub(in crate::engine) struct PendingLookups(BTreeMap<(LocalId, Name), u64>);

impl PendingLookups {
    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(in crate::engine) fn names(&self) -> Vec<(LocalId, Name)> {
        self.0.keys().cloned().collect()
    }

    /// The directory of each name.
    pub(in crate::engine) fn directories(&self) -> impl Iterator<Item = LocalId> {
        self.0.keys().map(|(parent, _)| *parent)
    }

    pub(super) fn insert(&mut self, parent: LocalId, name: &Name, now_ms: u64) {
        self.0.insert((parent, name.clone()), now_ms);
    }

    pub(super) fn remove(&mut self, parent: LocalId, name: &Name) {
        // This is called for each sighting, and the key needs a copy of the name.
        if !self.0.is_empty() {
            self.0.remove(&(parent, name.clone()));
        }
    }

    /// Whether there were more than the watcher can answer. They are forgotten then, and the caller must ask for a walk
    /// of the folder, which covers them.
    pub(super) fn clear_if_too_many(&mut self) -> bool {
        let is_over = self.0.len() > LOOKUPS_MAX;
        if is_over {
            self.0.clear();
        }
        is_over
    }

    /// Whether a file that waits to be placed may ask for a name again. Not if it was asked for just now, since the
    /// answer is on its way. Not if the list is full either: thousands of waiting files would overflow it again and
    /// again, and each overflow costs a walk of the whole folder.
    pub(super) fn may_retry(&mut self, parent: LocalId, name: &Name, now_ms: u64) -> bool {
        let is_fresh = |asked_ms: u64| now_ms.saturating_sub(asked_ms) < ANSWER_MS;
        if self.0.get(&(parent, name.clone())).is_some_and(|asked_ms| is_fresh(*asked_ms)) {
            return false;
        }
        if self.0.len() >= LOOKUPS_MAX {
            // Requests that were never answered must not keep the list full for ever. No walk is needed here: this
            // withdraws nothing from the watcher, and a file that still waits for a name asks again.
            self.0.retain(|_, asked_ms| is_fresh(*asked_ms));
        }
        self.0.len() < LOOKUPS_MAX
    }

    pub(super) fn into_names(self) -> impl Iterator<Item = (LocalId, Name)> {
        self.0.into_keys()
    }
}
