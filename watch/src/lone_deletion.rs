//! Decides which deletions are reported at once. The clock is an argument.
//!
//! Deletions are gathered, so that the store can weigh a mass deletion as a whole (trap T20). A
//! *series* ends after [`DELETE_QUIET`] without any. Its first deletions are *lone* and need not
//! wait, up to an allowance that the store keeps far below a hold. Once one deletion of a series is
//! gathered, so are those behind it, and the store hears which ones escaped the weighing.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use pickbox_types::name::RelPath;

use crate::dirty::DELETE_QUIET;
use crate::tree::Key;

/// The time for the deleting program's next system call. It usually shows that more files go
/// (`rm -r`), or that the name is made again (`install`, `tar`, `git checkout`).
pub(crate) const LONE_WAIT: Duration = Duration::from_micros(200);
/// Deletions within this time of each other are a *run*, as of one command. They wait for its end.
const RUN_GAP: Duration = Duration::from_millis(2);
/// A longer run is gathered, whatever the allowance is.
const RUN_MAX: usize = 16;

/// The current series of deletions.
#[derive(Debug, Default)]
pub(crate) struct LoneDeletions {
    /// How many deletions after the first of a series may be lone.
    allowance: usize,
    last: Option<Instant>,
    /// The deletions after the first; `None` while they are gathered.
    count: Option<usize>,
    /// Lone deletions that are not reported yet.
    waiting: VecDeque<Key>,
    /// How long they wait after the last one.
    wait: Duration,
    /// Lone deletions that are reported.
    reported: Vec<RelPath>,
}

impl LoneDeletions {
    /// Sets how many deletions after the first of a series may be lone.
    pub(crate) fn allow(&mut self, allowance: usize) {
        self.allowance = allowance;
    }

    /// A name was deleted.
    pub(crate) fn deleted(&mut self, key: &Key, now: Instant) {
        let last = self.last.replace(now);
        let gap = last.map_or(Duration::MAX, |last| now.saturating_duration_since(last));
        self.count = self.count.map(|count| count + 1);
        if gap >= DELETE_QUIET {
            self.count = Some(0);
            self.waiting.clear();
            self.reported.clear();
        }
        if self.count.is_none_or(|count| count > self.allowance) || self.waiting.len() == RUN_MAX {
            return self.gather();
        }
        self.wait = if gap < RUN_GAP { RUN_GAP } else { LONE_WAIT };
        self.waiting.push_back(key.clone());
    }

    /// The rest of the series is gathered.
    pub(crate) fn gather(&mut self) {
        self.count = None;
        self.waiting.clear();
    }

    /// When a lone deletion may be reported.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.waiting.front().and(self.last).map(|last| last + self.wait)
    }

    /// Takes the oldest lone deletion if it is due.
    pub(crate) fn take_due(&mut self, now: Instant) -> Option<Key> {
        self.next_due().filter(|due| *due <= now).and_then(|_| self.waiting.pop_front())
    }

    /// The deletion that was taken last has been reported.
    pub(crate) fn reported(&mut self, path: RelPath) {
        self.reported.push(path);
    }

    /// Gathered deletions were reported. Returns the lone ones that they followed. A series that
    /// goes on has its allowance again.
    pub(crate) fn released(&mut self) -> Vec<RelPath> {
        if self.count.is_some() && self.waiting.is_empty() {
            return Vec::new();
        }
        self.count = Some(0);
        self.waiting.clear();
        std::mem::take(&mut self.reported)
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft::clock;
    use pickbox_types::name::Name;
    use pickbox_types::observation::Place;

    use super::*;
    use crate::tree::Tree;

    /// Deletes a name before each pause. Returns those that were lone, and those that are named as
    /// having escaped.
    fn series(allowance: usize, pauses: &[Duration]) -> (Vec<RelPath>, Vec<RelPath>) {
        let dir = Tree::default().add_root(Place::Folder);
        let (mut lone, mut now, mut taken) = (LoneDeletions::default(), clock::now(), Vec::new());
        lone.allow(allowance);
        for (step, pause) in pauses.iter().enumerate() {
            lone.deleted(&Key { dir, name: Name::made(step.to_string()) }, now);
            now += *pause;
            while let Some(key) = lone.take_due(now) {
                taken.push(RelPath::root().join(&key.name));
                lone.reported(RelPath::root().join(&key.name));
            }
        }
        (taken, lone.released())
    }

    /// Every sequence of six pauses that do not end a series.
    #[test]
    fn only_the_first_of_a_series_can_escape_and_they_are_named() {
        let kinds = [Duration::ZERO, LONE_WAIT, RUN_GAP, DELETE_QUIET.saturating_sub(LONE_WAIT)];
        for sequence in 0..kinds.len().pow(6) {
            let pauses = [0, 2, 4, 6, 8, 10].map(|shift| kinds[sequence >> shift & 3]);
            for allowance in [0, 3] {
                let (taken, named) = series(allowance, &pauses);
                assert_eq!(taken, named);
                assert!(taken.len() <= allowance + 1);
                assert!(taken.len() > allowance || pauses[allowance] < RUN_GAP);
                assert!(taken.iter().zip(0..).all(|(path, at)| path.to_string() == at.to_string()));
            }
        }
    }

    #[test]
    fn a_long_run_is_gathered_whole() {
        let run = |length| [vec![Duration::ZERO; length - 1], vec![RUN_GAP]].concat();
        assert_eq!(series(100, &run(RUN_MAX)).0.len(), RUN_MAX);
        assert_eq!(series(100, &run(RUN_MAX + 1)).0, []);
    }

    #[test]
    fn quiet_begins_a_new_series() {
        let (taken, named) = series(0, &[DELETE_QUIET; 3]);
        assert_eq!((taken.len(), named.len()), (3, 0));
    }
}
