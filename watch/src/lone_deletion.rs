//! Decides which deletion is reported at once. The clock is an argument.
//!
//! Deleted names are gathered, because a name that is made again was replaced and not deleted. A deletion that comes
//! after [`DELETE_QUIET`] without any is *lone*, and need not wait.

use std::time::{Duration, Instant};

use crate::dirty::DELETE_QUIET;
use crate::tree::Key;

/// The time for the next system call of the deleting program, or the next command of its script. It usually shows that
/// more files go (`rm -r`), or that the name is filled again (`rm data; mv new data`).
const LONE_WAIT: Duration = Duration::from_millis(20);

/// The last deletion.
#[derive(Debug, Default)]
pub(crate) struct LoneDeletion {
    last: Option<Instant>,
    /// Its name, if it is lone and not reported yet.
    waiting: Option<Key>,
}

impl LoneDeletion {
    /// A name was deleted.
    pub(crate) fn deleted(&mut self, key: &Key, now: Instant) {
        let is_lone = self.last.replace(now).is_none_or(|last| now >= last + DELETE_QUIET);
        self.waiting = is_lone.then(|| key.clone());
    }

    /// When the lone deletion may be reported.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.waiting.as_ref().and(self.last).map(|last| last + LONE_WAIT)
    }

    /// Takes the lone deletion if it is due.
    pub(crate) fn take_due(&mut self, now: Instant) -> Option<Key> {
        self.next_due().filter(|due| *due <= now).and_then(|_| self.waiting.take())
    }
}

#[cfg(test)]
mod tests {
    use pickbox_support::clock;
    use pickbox_types::name::Name;
    use pickbox_types::observation::Place;

    use super::*;
    use crate::tree::Tree;

    /// Every sequence of six pauses: none, a short one, just under and exactly the time of quiet.
    #[test]
    fn a_deletion_is_lone_if_quiet_comes_before_it_and_a_moment_after_it() {
        let pauses =
            [Duration::ZERO, LONE_WAIT, DELETE_QUIET.saturating_sub(LONE_WAIT), DELETE_QUIET];
        let dir = Tree::default().add_root(Place::Folder);
        for sequence in 0..pauses.len().pow(6) {
            let (mut lone, mut now, mut was_quiet) = (LoneDeletion::default(), clock::now(), true);
            for step in 0..6 {
                let key = Key { dir, name: Name::made(step.to_string()) };
                let pause = pauses[sequence >> (2 * step) & 3];
                lone.deleted(&key, now);
                now += pause;
                assert_eq!(lone.take_due(now), (was_quiet && !pause.is_zero()).then_some(key));
                was_quiet = pause == DELETE_QUIET;
            }
        }
    }
}
