//! The rows whose owners or ACLs are still to be corrected, because the numbers of this host's accounts have changed.
//!
//! A *search* goes through all rows page by page, and makes the wrong ones *due*. A row whose attempt does not finish
//! is *delayed*. Delayed rows are tried again in rounds, so that a file that cannot be corrected does not keep the
//! engine busy.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::time::Time;
use rustix::io::Errno;

use crate::placed::LocalId;

/// Least time between two attempts for a row. Each row that waits adds a millisecond, which bounds the load.
const RETRY_MS: u64 = 1_000;

/// Why a row is tried again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Delay {
    /// The file is being changed, or a look-up has no answer.
    Busy,
    /// The file has been right since this change time, but the row does not show that yet. The row stays in the backlog
    /// until it has that change time. Once the backlog is empty, `stand_ins` drops its notes of the former and new
    /// numbers, and a late sighting of the correction would be sent as a user's `chown`.
    Unseen(Time),
    /// The file system refuses the correction.
    Failed(Errno),
}

/// The corrections that are under way.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// The last row that the search for wrong ones has passed; `None` if there is no search.
    searched: Option<LocalId>,
    /// The rows to try at once.
    due: BTreeSet<LocalId>,
    delayed: BTreeMap<LocalId, Delay>,
    /// The delayed rows that this round has still to try.
    retries: Vec<LocalId>,
    next_round_ms: u64,
}

impl Backlog {
    /// The row after which the search goes on, if there is a search.
    pub(super) fn searched(&self) -> Option<LocalId> {
        self.searched
    }

    /// Lets the search go on after a row, or ends it.
    pub(super) fn search_after(&mut self, last: Option<LocalId>) {
        self.searched = last;
    }

    /// Makes a row due, because a search has found it, or it has gained an account that is known to be wrong. Each new
    /// wrong verdict restarts the search, so a busy or failed row can be found again. It still waits for its round.
    /// An `Unseen` row has not failed, and may have new work, so it need not wait.
    pub(super) fn insert(&mut self, id: LocalId) {
        if !matches!(self.delayed.get(&id), Some(Delay::Busy | Delay::Failed(_))) {
            self.due.insert(id);
        }
    }

    /// The change time of a correction that a row has not shown at the last attempt.
    pub(super) fn unseen_since(&self, id: LocalId) -> Option<Time> {
        if let Some(Delay::Unseen(ctime)) = self.delayed.get(&id) { Some(*ctime) } else { None }
    }

    pub(super) fn has_due(&self) -> bool {
        !self.due.is_empty()
    }

    /// The next row to correct. Due rows come before repeated attempts. A round begins only when the last one is over,
    /// or the rows that are left of it would be listed twice.
    pub(super) fn next(&mut self, now_ms: u64) -> Option<LocalId> {
        if self.retries.is_empty() && now_ms >= self.next_round_ms {
            self.retries.extend(self.delayed.keys());
            self.next_round_ms = now_ms + RETRY_MS + u64::try_from(self.retries.len()).unwrap_or(0);
        }
        self.due.pop_first().or_else(|| self.retries.pop())
    }

    /// Takes the result of an attempt: `None` if the row needs no further one.
    pub(super) fn tried(&mut self, id: LocalId, delay: Option<Delay>) {
        self.due.remove(&id);
        match delay {
            Some(delay) => self.delayed.insert(id, delay),
            None => self.delayed.remove(&id),
        };
    }

    /// The rows that were tried, and whose files are still wrong. The file of an `Unseen` row is right already.
    pub(super) fn uncorrected(&self) -> impl Iterator<Item = (LocalId, Delay)> {
        self.delayed
            .iter()
            .map(|(id, delay)| (*id, *delay))
            .filter(|(_, delay)| !matches!(delay, Delay::Unseen(_)))
    }

    /// Whether some rows have not had their first attempt.
    pub(super) fn has_untried(&self) -> bool {
        self.searched.is_some() || self.has_due()
    }

    /// Whether there is something to do now, without waiting for the next round.
    pub(super) fn has_work(&self) -> bool {
        self.has_untried() || !self.retries.is_empty()
    }

    pub(super) fn is_empty(&self) -> bool {
        !self.has_untried() && self.delayed.is_empty()
    }

    /// When the next round begins, if a row waits for it.
    pub(super) fn deadline(&self) -> Option<u64> {
        (!self.delayed.is_empty()).then_some(self.next_round_ms)
    }
}
