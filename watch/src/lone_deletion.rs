//! Decides which deletion is reported at once. The clock is an argument.
//!
//! Deletions are gathered, so that the store can weigh a mass deletion as a whole (trap T20). One
//! that comes after [`DELETE_QUIET`] without any is *lone* and need not wait. If others follow, it
//! was the first of a series after all, and the only one that escaped the weighing.

use std::time::{Duration, Instant};

use pickbox_types::name::RelPath;

use crate::dirty::DELETE_QUIET;
use crate::tree::Key;

/// The time for the deleting program's next system call. It usually shows that more files go
/// (`rm -r`), or that the name is made again (`install`, `tar`, `git checkout`).
pub(crate) const LONE_WAIT: Duration = Duration::from_micros(200);

/// The last deletion, and what became of the last lone one.
#[derive(Debug, Default)]
pub(crate) struct LoneDeletion {
    last: Option<Instant>,
    /// The last deletion, if it is lone and not reported yet.
    waiting: Option<Key>,
    /// The last deletion, if it was reported as a lone one.
    reported: Option<RelPath>,
    /// A reported one that others followed.
    first_of_series: Option<RelPath>,
}

impl LoneDeletion {
    /// A name was deleted.
    pub(crate) fn deleted(&mut self, key: &Key, now: Instant) {
        let is_lone = self.last.replace(now).is_none_or(|last| now >= last + DELETE_QUIET);
        self.waiting = is_lone.then(|| key.clone());
        let reported = self.reported.take();
        if is_lone || reported.is_some() {
            self.first_of_series = reported.filter(|_| !is_lone);
        }
    }

    /// When a lone deletion may be reported.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.waiting.as_ref().and(self.last).map(|last| last + LONE_WAIT)
    }

    /// Takes the lone deletion if it is due.
    pub(crate) fn take_due(&mut self, now: Instant) -> Option<Key> {
        self.next_due().filter(|due| *due <= now).and_then(|_| self.waiting.take())
    }

    /// The deletion that was taken last has been reported.
    pub(crate) fn reported(&mut self, path: RelPath) {
        self.reported = Some(path);
    }

    /// Takes the reported deletion that turned out to be the first of a series.
    pub(crate) fn take_first_of_series(&mut self) -> Option<RelPath> {
        self.first_of_series.take()
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft::clock;
    use pickbox_types::name::Name;
    use pickbox_types::observation::Place;

    use super::*;
    use crate::tree::Tree;

    /// Every sequence of six pauses: none, a short one, just under and exactly the time of quiet.
    #[test]
    fn only_the_first_of_a_series_can_escape_and_it_is_named() {
        let pauses =
            [Duration::ZERO, LONE_WAIT, DELETE_QUIET.saturating_sub(LONE_WAIT), DELETE_QUIET];
        let dir = Tree::default().add_root(Place::Folder);
        for sequence in 0..pauses.len().pow(6) {
            let (mut lone, mut now) = (LoneDeletion::default(), clock::now());
            let (mut begins_series, mut escaped) = (true, None);
            for step in 0..6 {
                let key = Key { dir, name: Name::made(format!("f{step}")) };
                lone.deleted(&key, now);
                assert_eq!(lone.take_first_of_series(), escaped.filter(|_| !begins_series));

                let pause = pauses[sequence >> (2 * step) & 3];
                now += pause;
                let taken = lone.take_due(now);
                assert_eq!(taken, (begins_series && !pause.is_zero()).then_some(key));
                escaped = taken.map(|key| RelPath::root().join(&key.name));
                if let Some(path) = &escaped {
                    lone.reported(path.clone());
                }
                begins_series = pause == DELETE_QUIET;
            }
        }
    }
}
