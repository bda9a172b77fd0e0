//! The newest changes of the folder, and the clients that wait for more.
//!
//! A client that follows a path must get every change or learn that it has missed some. So memory is freed only by
//! whole entries of the log, and the *floor* says after which entry the changes are complete.

use std::borrow::Cow;
use std::collections::{HashMap, VecDeque};

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::name::RelPath;
use pickbox_types::record::{Body, FileId, Record};
use pickbox_types::requests::{Answer, Request};
use pickbox_types::time::Time;
use serde::{Deserialize, Serialize};

use crate::agreed::Touched;

/// Memory for changes.
pub(in crate::engine) const KEPT_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Upper bound for the size of a change without its paths.
const CHANGE_BYTES: usize = 256;
/// Changes in one answer. The changes of one entry are never divided, since a client continues after an entry.
const ANSWER_MAX: usize = 1_000;
/// Requests that may wait for a change.
pub(in crate::engine) const WATCHES_MAX: usize = 4_096;

/// The version that a change left at its path.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct NewVersion {
    /// The entry since which the path holds just this.
    pub(super) version: Index,
    pub(super) body: Body,
    pub(super) mode: u16,
    pub(super) mtime: Time,
    /// The node that made the content. After a rename, that need not be the one that made the change.
    pub(super) author: NodeId,
}

/// One change. Checkpoints store it by the order of its fields.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PathChange {
    pub(super) index: Index,
    pub(super) path: RelPath,
    pub(super) from: Option<RelPath>,
    /// `None` after a deletion.
    pub(super) there: Option<NewVersion>,
    /// The node that made this change.
    pub(super) by: NodeId,
}

impl PathChange {
    /// The change that clients are told of. `None` if they would see no difference, or if the path is too long to be
    /// named. No client can follow such a path, and the change is not reported at `from` either.
    fn of(touched: &Touched, index: Index, by: NodeId) -> Option<Self> {
        let Touched { path, from, since, before, after, .. } = touched;
        let path = path.clone()?;
        if before.as_ref().map(seen) == after.as_ref().map(seen) {
            return None;
        }
        let there = after.as_ref().map(|after| NewVersion {
            version: *since,
            body: after.body.clone(),
            mode: after.attributes.mode,
            mtime: after.attributes.mtime,
            author: after.author,
        });
        // A change that ends at the path where it began is no rename, and must not be reported as one.
        let from = from.clone().filter(|from| *from != path);
        Some(Self { index, path, from, there, by })
    }

    fn bytes(&self) -> usize {
        let from = self.from.as_ref().map_or(0, |from| from.as_bytes().len());
        CHANGE_BYTES + self.path.as_bytes().len() + from
    }

    /// Whether it is reported to clients that follow `below`. A rename counts at both ends, or a client would miss that
    /// a file has left. The renaming of a directory is one change, but concerns all paths below it. Other changes of a
    /// directory above, such as a new mode, leave those paths as they are.
    fn concerns(&self, below: &RelPath) -> bool {
        let paths = || self.from.iter().chain([&self.path]);
        let moved = self.from.is_some();
        paths().any(|path| path.is_within(below) || (moved && below.is_within(path)))
    }
}

/// The properties of a record whose change is reported. `made` is the entry that made the content, by which clients
/// name the version. It counts even if the bytes are the same.
fn seen(record: &Record) -> impl PartialEq + use<'_> {
    let Record { parent, name, body, attributes, .. } = record;
    (parent, name, body, record.made(), attributes)
}

/// A request that waits until something changes at or below a path.
#[derive(Debug)]
pub(super) struct LongPoll {
    pub(super) below: RelPath,
    /// Entries up to this one changed nothing there.
    pub(super) after: Index,
    pub(super) due_ms: u64,
    pub(super) request: Request,
}

/// The newest changes, in order, and the requests that wait for more.
#[derive(Debug, Default)]
pub(in crate::engine) struct RecentChanges {
    kept: VecDeque<PathChange>,
    bytes: usize,
    /// The changes of all later entries are here.
    pub(super) floor: Index,
    /// A checkpoint has stored the changes up to this entry.
    pub(super) saved: Index,
    /// Waiting clients have heard of the changes up to this entry.
    pub(super) told: Index,
    /// In the order of arrival, so the first one's time is over first.
    pub(super) waiting: VecDeque<LongPoll>,
}

impl RecentChanges {
    /// Adds the changes of an entry. [`Self::shrink`] has to follow.
    pub(super) fn note(&mut self, index: Index, by: NodeId, touched: &[Touched]) {
        let touched = in_effect(touched);
        for change in touched.iter().filter_map(|touched| PathChange::of(touched, index, by)) {
            self.push(change);
        }
    }

    pub(super) fn push(&mut self, change: PathChange) {
        self.bytes += change.bytes();
        self.kept.push_back(change);
    }

    /// Forgets the oldest changes if there are too many. Forgetting one raises the floor to its entry, so the rest of
    /// that entry goes too. Changes at or below the floor are of no use, since a client that asks for them is refused.
    pub(super) fn shrink(&mut self) {
        while let Some(first) = self.kept.front()
            && (self.bytes > KEPT_BYTES_MAX || first.index <= self.floor)
        {
            self.floor = self.floor.max(first.index);
            self.bytes -= first.bytes();
            self.kept.pop_front();
        }
    }

    /// Forgets the changes up to this entry.
    pub(super) fn begin_at(&mut self, index: Index) {
        self.floor = index;
        self.shrink();
    }

    /// The changes at or below a path after an entry, and the entry up to which they are complete.
    pub(super) fn find(
        &self,
        below: &RelPath,
        after: Index,
        applied: Index,
    ) -> (Vec<&PathChange>, Index) {
        let start = self.kept.partition_point(|change| change.index <= after);
        let mut found: Vec<&PathChange> = Vec::new();
        for change in self.kept.range(start..) {
            // A full answer ends only between two entries. The client continues after the last one, so it would never
            // get the rest of a divided entry.
            if let Some(last) = found.last().map(|last| last.index)
                && found.len() >= ANSWER_MAX
                && last < change.index
            {
                return (found, last);
            }
            if change.concerns(below) {
                found.push(change);
            }
        }
        // A client that comes from another node may be ahead of this one, and must not be sent back.
        (found, after.max(applied))
    }

    /// The newest entry from `first` on that changed something at or below a path.
    pub(super) fn last_change(&self, below: &RelPath, first: Index) -> Option<Index> {
        let mut newer = self.kept.iter().rev().take_while(|change| change.index >= first);
        newer.find(|change| change.concerns(below)).map(|change| change.index)
    }

    /// The first entry after `after` that changed something at or below a path, if that is known.
    pub(super) fn next_change(&self, below: &RelPath, after: Index) -> Option<Index> {
        // The first change may be among the forgotten ones, and a later one would pass for it.
        if after < self.floor {
            return None;
        }
        let start = self.kept.partition_point(|change| change.index <= after);
        self.kept.range(start..).find(|change| change.concerns(below)).map(|change| change.index)
    }

    /// The changes that the table does not have.
    pub(super) fn unsaved(&self) -> Vec<&PathChange> {
        let start = self.kept.partition_point(|change| change.index <= self.saved);
        self.kept.range(start..).collect()
    }

    /// The time at which the first waiting request is answered without a change.
    pub(in crate::engine) fn due_ms(&self) -> Option<u64> {
        self.waiting.front().map(|poll| poll.due_ms)
    }

    /// Takes the waiting requests if there is a new change or a time is over. Otherwise each pass would search for
    /// thousands of requests in vain.
    pub(super) fn take_waiting(&mut self, now_ms: u64) -> Option<VecDeque<LongPoll>> {
        // A very large entry is forgotten at once, and only the floor shows it.
        let newest = self.kept.back().map_or(self.floor, |change| change.index);
        let is_due = self.due_ms().is_some_and(|due_ms| due_ms <= now_ms);
        if newest <= self.told && !is_due {
            return None;
        }
        self.told = newest;
        Some(std::mem::take(&mut self.waiting))
    }

    /// Refuses the waiting requests.
    pub(super) fn give_up(&mut self, answer: &Answer) {
        for poll in self.waiting.drain(..) {
            (poll.request.reply)(answer.clone());
        }
    }
}

/// The changes of an entry without intermediate names: where files exchange their names, one of them gets a
/// temporary name within the entry, which no folder ever shows.
fn in_effect(touched: &[Touched]) -> Cow<'_, [Touched]> {
    // Only renames can have intermediate names, so most entries need no copy.
    if touched.iter().all(|touch| touch.from.is_none()) {
        return Cow::Borrowed(touched);
    }
    // For each file, the position of its latest change in `all`.
    let mut last: HashMap<FileId, usize> = HashMap::new();
    let mut all: Vec<Option<Touched>> = Vec::with_capacity(touched.len());
    for touch in touched {
        let mut touch = touch.clone();
        let passing = last.insert(touch.id, all.len()).and_then(|at| all.get_mut(at));
        // The file moves on from where its previous change left it: the two become one change, from the first place to
        // the last. Clients would otherwise hear of the name in between. A change without `from` is no move, and must
        // not be joined with one whose path is `None` for being too long.
        if let Some(passing) = passing
            && touch.from.is_some()
            && let Some(former) = passing.take_if(|former| former.path == touch.from)
        {
            touch.from = former.from;
            touch.before = former.before;
        }
        all.push(Some(touch));
    }
    Cow::Owned(all.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::agreed::world::rel;

    fn gone(index: u64, path: &str) -> PathChange {
        let (index, by) = (Index::new(index), NodeId::new(1));
        PathChange { index, path: rel(path), from: None, there: None, by }
    }

    /// Memory is bounded, and the changes of one entry are forgotten together.
    #[test]
    fn the_oldest_entries_are_forgotten_whole() {
        let mut changes = RecentChanges::default();
        let entries = u64::try_from(KEPT_BYTES_MAX / CHANGE_BYTES / 3).unwrap();
        for index in 1..=entries {
            for path in ["a", "b", "c"] {
                changes.push(gone(index, path));
            }
            changes.shrink();
        }
        assert!(changes.bytes <= KEPT_BYTES_MAX);
        let floor = changes.floor.get();
        assert!(floor > 0 && floor < entries / 10, "{floor}");
        assert_eq!(changes.kept.len(), 3 * usize::try_from(entries - floor).unwrap());
        let last = Index::new(entries);
        let (found, upto) = changes.find(&rel("b"), Index::new(entries - 2), last);
        assert_eq!((found.len(), upto), (2, last));
        let (found, upto) = changes.find(&rel(""), changes.floor, last);
        assert!(found.len() >= ANSWER_MAX && found.len() < ANSWER_MAX + 3, "{}", found.len());
        assert_eq!(found.last().map(|change| change.index), Some(upto));
        assert_eq!(found.len() % 3, 0);
    }

    /// Such an entry leaves no change behind that could wake them.
    #[test]
    fn an_entry_that_is_forgotten_at_once_wakes_the_waiting_requests() {
        let mut changes = RecentChanges::default();
        for _ in 0..KEPT_BYTES_MAX / CHANGE_BYTES {
            changes.push(gone(1, "a"));
        }
        changes.shrink();
        assert!(changes.kept.is_empty());
        assert!(changes.take_waiting(0).is_some());
        assert!(changes.take_waiting(0).is_none());
    }
}
