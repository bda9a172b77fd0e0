//! Files of the log that are not in the folder yet, and since which entry each of them waits.
//!
//! The queue keeps the order of the log. The oldest waiting entry says up to where the folder shows the log, which
//! `wait`, locks and hooks rely on. So a file counts as waiting from its first unplaced change until it is really
//! placed.

use std::collections::BTreeSet;

use foldhash::HashMap;
use pickbox_raft_core::ids::Index;
use pickbox_types::record::FileId;

use crate::engine::pending::repeats::Repeats;
use crate::engine::queue::OrderedSet;

/// Files in the order in which they are placed. A file that is being tried, or could not be placed, is not in the queue
/// but still waits, until [`Unplaced::done`].
#[derive(Debug, Default)]
pub(in crate::engine) struct Unplaced {
    queue: OrderedSet<FileId>,
    since: HashMap<FileId, Index>,
    by_since: BTreeSet<(Index, FileId)>,
    /// Files that were queued again by their own placing. One that goes on like that has to rest, or the engine would
    /// spin.
    repeats: HashMap<FileId, Repeats>,
    /// Files that wait no longer, each with the log index since which it did, until [`Self::take_left`]. A file may
    /// have left only because a local change keeps it from being placed. Then the folder still lacks that entry.
    left: Vec<(FileId, Index)>,
    /// Log index given to files queued from now on.
    now: Index,
    /// The log index up to which the folder showed everything, as last reported.
    pub(in crate::engine) floor: Index,
}

impl Unplaced {
    /// Sets the log index for files queued from now on.
    pub(in crate::engine) fn begin(&mut self, index: Index) {
        self.now = index;
    }

    /// Adds a file at the end; one that is in the queue keeps its place.
    pub(in crate::engine) fn insert(&mut self, id: FileId) {
        self.queue.insert(id);
        self.waits(id);
    }

    /// Notes that a file waits, whether it is in the queue or not. One that waits already keeps its log index, since
    /// the folder still lacks that earlier entry.
    pub(in crate::engine) fn waits(&mut self, id: FileId) {
        self.waits_since(id, self.now);
    }

    /// Adds a file of which nothing says which entry has outdated it, as when a host joins again with its old folder.
    /// It waits since the first entry after `floor`, so that no further one counts as placed before it is. If `now` is
    /// earlier, it waits since `now`, and the reported index goes down: otherwise a wait for the current entry would
    /// succeed without this file. A file that waits already keeps its index.
    pub(in crate::engine) fn insert_overdue(&mut self, id: FileId) {
        self.queue.insert(id);
        self.waits_since(id, self.now.min(self.floor.next()));
    }

    fn waits_since(&mut self, id: FileId, since: Index) {
        if let std::collections::hash_map::Entry::Vacant(slot) = self.since.entry(id) {
            slot.insert(since);
            self.by_since.insert((since, id));
        }
    }

    /// Moves a file of the queue to the end, because the log has changed it: its new version must not overtake earlier
    /// changes. A new version is progress, so the repetitions are counted anew.
    pub(in crate::engine) fn renew(&mut self, id: FileId) {
        self.repeats.remove(&id);
        self.queue.renew(id);
    }

    /// Whether a file is in the queue.
    pub(in crate::engine) fn has_turn(&self, id: FileId) -> bool {
        self.queue.contains(id)
    }

    /// Takes a file out of the queue to try it.
    pub(in crate::engine) fn take(&mut self, id: FileId) {
        self.queue.remove(id);
    }

    /// Notes that a file is in the folder now, unless it was queued again meanwhile.
    fn done(&mut self, id: FileId) {
        // It still lacks a change. Without its log index, `wait` would succeed before that is placed.
        if self.queue.contains(id) {
            return;
        }
        self.repeats.remove(&id);
        if let Some(since) = self.since.remove(&id) {
            self.by_since.remove(&(since, id));
            self.left.push((id, since));
        }
    }

    /// Notes that a file has changed in the log, and that the comparison with its row did not queue it. It is either up
    /// to date or kept back by a local change, which the caller of [`Self::take_left`] finds out.
    pub(in crate::engine) fn passed_over(&mut self, id: FileId) {
        // A file that waits already is counted under an earlier entry, and gets into `left` when that wait ends.
        if !self.since.contains_key(&id) {
            self.left.push((id, self.now));
        }
    }

    /// The files that stopped waiting or were passed over since the last call. A local change may be the reason.
    pub(super) fn take_left(&mut self) -> Vec<(FileId, Index)> {
        std::mem::take(&mut self.left)
    }

    /// A file was placed. If that queued it again, it counts as a repetition.
    pub(in crate::engine) fn placed(&mut self, id: FileId, now_ms: u64) {
        if self.queue.contains(id) {
            self.repeats.entry(id).or_default().count(now_ms);
        }
        self.done(id);
    }

    /// The time until which a file must not be placed, because that repeats without progress.
    pub(in crate::engine) fn rests_until_ms(&self, id: FileId, now_ms: u64) -> Option<u64> {
        self.repeats.get(&id)?.rests_until_ms(now_ms)
    }

    /// All files that are not in the folder, whether they are in the queue or not, the one that waits longest first.
    pub(in crate::engine) fn all(
        &self,
    ) -> impl ExactSizeIterator<Item = (Index, FileId)> + DoubleEndedIterator + '_ {
        self.by_since.iter().copied()
    }

    /// Removes a file that need not be placed any more.
    pub(in crate::engine) fn remove(&mut self, id: FileId) {
        self.queue.remove(id);
        self.done(id);
    }

    /// The log index of the file that waits longest.
    pub(in crate::engine) fn since(&self) -> Option<Index> {
        self.by_since.first().map(|(since, _)| *since)
    }

    /// The log index since which a file waits.
    pub(in crate::engine) fn since_of(&self, id: FileId) -> Option<Index> {
        self.since.get(&id).copied()
    }

    /// The number of files in the queue, without those that were tried and wait.
    pub(in crate::engine) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// The first files of the queue, at most `limit`.
    pub(in crate::engine) fn first(&self, limit: usize) -> Vec<FileId> {
        self.queue.first(limit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(ordinal: u32) -> FileId {
        FileId { ordinal, ..FileId::ROOT }
    }

    /// Trap T28: only a file that cannot be placed holds back the log index up to which everything is in the folder.
    #[test]
    fn the_longest_wait_counts_until_it_is_over() {
        let index = Index::new;
        let mut unplaced = Unplaced::default();
        for number in 1..=3 {
            unplaced.begin(index(u64::from(number)));
            unplaced.insert(file(number));
        }
        unplaced.take(file(1));
        assert_eq!((unplaced.since(), unplaced.len()), (Some(index(1)), 2));
        unplaced.begin(index(9));
        unplaced.waits(file(1));
        unplaced.take(file(2));
        unplaced.done(file(2));
        assert_eq!(unplaced.since(), Some(index(1)), "it is stuck since then");
        unplaced.insert(file(3));
        assert_eq!(unplaced.since_of(file(3)), Some(index(3)));
        unplaced.take(file(3));
        unplaced.insert(file(3));
        unplaced.done(file(3));
        assert_eq!(unplaced.since_of(file(3)), Some(index(3)), "it changed while it was tried");
        unplaced.done(file(1));
        assert_eq!(unplaced.since(), Some(index(3)));
        unplaced.remove(file(3));
        assert_eq!((unplaced.since(), unplaced.is_empty()), (None, true));
    }

    #[test]
    fn an_overdue_file_holds_back_every_entry_that_is_not_placed_yet() {
        let mut unplaced = Unplaced { floor: Index::new(4), ..Unplaced::default() };
        unplaced.begin(Index::new(60));
        unplaced.insert_overdue(file(1));
        assert_eq!(unplaced.since(), Some(Index::new(5)));
    }
}
