//! Files that the log has changed while a change of this disk to them is undecided.
//!
//! Nothing is placed over such a file, so it is not [unplaced](super::unplaced). But the folder does not show the log's
//! entry either, until the local change is decided and the result is placed. Without this list, `wait` would succeed
//! too early. A local change on top of the log's current version is no such case.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};

use pickbox_raft_core::ids::Index;
use pickbox_types::record::FileId;

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// Files that are checked again in one pass, apart from those that wait longest.
const REVIEWED_MAX: usize = 16;

/// The outdated files, each with the entry since which the folder lacks its version.
#[derive(Debug, Default)]
pub(in crate::engine) struct Outdated {
    since: BTreeMap<FileId, Index>,
    by_since: BTreeSet<(Index, FileId)>,
    /// The last file that [`Self::next_to_review`] returned.
    reviewed: Option<FileId>,
}

impl Outdated {
    /// Adds a file. One that is outdated already keeps the earlier entry, since the folder still lacks that one too.
    fn insert(&mut self, id: FileId, since: Index) {
        let since = self.since_of(id).map_or(since, |former| former.min(since));
        self.remove(id);
        self.since.insert(id, since);
        self.by_since.insert((since, id));
    }

    fn remove(&mut self, id: FileId) {
        if let Some(since) = self.since.remove(&id) {
            self.by_since.remove(&(since, id));
        }
    }

    pub(in crate::engine) fn since_of(&self, id: FileId) -> Option<Index> {
        self.since.get(&id).copied()
    }

    /// All files, the one that waits longest first.
    pub(in crate::engine) fn all(&self) -> impl ExactSizeIterator<Item = (Index, FileId)> + '_ {
        self.by_since.iter().copied()
    }

    fn oldest(&self) -> Option<FileId> {
        self.by_since.first().map(|(_, id)| *id)
    }

    /// The next files, in turn.
    fn next_to_review(&mut self) -> Vec<FileId> {
        let from = self.reviewed.take().map_or(Unbounded, Excluded);
        let next = self.since.range((from, Unbounded)).take(REVIEWED_MAX);
        let next: Vec<_> = next.map(|(id, _)| *id).collect();
        // After a short batch the end is reached, and the next call starts from the beginning.
        if next.len() == REVIEWED_MAX {
            self.reviewed = next.last().copied();
        }
        next
    }
}

impl Engine {
    /// Finds the outdated files among those that were not queued, or have left the queue. It must run before the next
    /// entry is applied, which would make a file that was placed look outdated.
    pub(in crate::engine) fn find_outdated(&mut self) -> Result<(), Fatal> {
        // Once the first scan is over, a local change always has pending work. Without any, no row has to be read.
        // Before the node is live nothing is compared, and the folder is not reported to show any further entry. Going
        // live compares all rows.
        let may_be_any =
            self.is_live() && (self.pending.ids().next().is_some() || !self.has_scanned());
        for (id, since) in self.inbound.unplaced.take_left() {
            if may_be_any && self.is_behind_local_change(id)? {
                self.inbound.outdated.insert(id, since);
            } else if self.inbound.unplaced.since_of(id).is_none() {
                // A file that is queued again keeps its earlier entry here until it is placed.
                self.inbound.outdated.remove(id);
            }
        }
        Ok(())
    }

    /// Removes the files from the list that are not outdated any more. A file can also end its wait without being
    /// placed, as when the local change turns out to be equal to the log's.
    pub(in crate::engine) fn review_outdated(&mut self) -> Result<(), Fatal> {
        self.find_outdated()?;
        // The oldest file decides up to which entry the folder shows the log, so it is always checked. The others take
        // turns, which bounds the work of a pass.
        while let Some(id) = self.inbound.outdated.oldest()
            && self.is_up_to_date(id)?
        {
            self.inbound.outdated.remove(id);
        }
        for id in self.inbound.outdated.next_to_review() {
            if self.is_up_to_date(id)? {
                self.inbound.outdated.remove(id);
            }
        }
        Ok(())
    }

    /// Whether a file can leave the list. One that waits to be placed stays: the queue may have it only since a later
    /// entry, so `wait` would pass the earlier one.
    fn is_up_to_date(&self, id: FileId) -> Result<bool, Fatal> {
        Ok(self.inbound.unplaced.since_of(id).is_none() && !self.is_behind_local_change(id)?)
    }

    /// Whether the row of a file may have a change that began before the log's current version.
    fn is_behind_local_change(&self, id: FileId) -> Result<bool, Fatal> {
        let Some(local) = self.row_of(id)? else { return Ok(false) };
        let is_unsettled = self.pending.is_unsettled(local);
        let has_scanned = self.has_scanned();
        // *Unsettled* means that the disk may have something here that the log lacks: work is pending for the row.
        // After the first scan, every local change has that.
        if !is_unsettled && has_scanned {
            return Ok(false);
        }
        let Some(row) = self.row(local)? else { return Ok(false) };
        // A file with unknown content may hold an edit. Nothing is pending for it until the first scan has read it.
        let is_unread = row.seen.as_ref().is_some_and(|seen| seen.body.is_none());
        if !is_unsettled && !is_unread {
            return Ok(false);
        }
        let agreed = self.agreed(id)?;
        // What a power outage may have damaged is no edit of any version, so its base proves nothing. A row is
        // found through its base, so `None` differs from that, and the file counts as outdated until it is judged.
        // Otherwise `wait` could succeed while the folder has torn bytes.
        let agreed = if self.lifecycle.suspects.contains(&id) { None } else { agreed };
        // If the base is the log's version, the change was made on top of it, and the folder has shown that entry.
        Ok(agreed.map(|agreed| agreed.view) != row.base.map(|base| base.view))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn file(ordinal: u32) -> FileId {
        FileId { ordinal, ..FileId::ROOT }
    }

    proptest! {
        #[test]
        fn a_file_keeps_its_earliest_entry_and_each_is_reviewed_in_turn(
            steps in prop::collection::vec((0..60_u32, prop::option::of(0..9_u64)), 0..200),
        ) {
            let (mut outdated, mut model) = (Outdated::default(), BTreeMap::new());
            for (ordinal, since) in steps {
                let id = file(ordinal);
                if let Some(since) = since.map(Index::new) {
                    outdated.insert(id, since);
                    let earliest = model.entry(id).or_insert(since);
                    *earliest = since.min(*earliest);
                } else {
                    outdated.remove(id);
                    model.remove(&id);
                }
            }
            let by_since: BTreeSet<_> = model.iter().map(|(id, since)| (*since, *id)).collect();
            prop_assert!(outdated.all().eq(by_since));
            let turns = model.len().div_ceil(REVIEWED_MAX);
            let reviewed = (0..turns).flat_map(|_| outdated.next_to_review());
            prop_assert!(reviewed.eq(model.into_keys()));
        }
    }
}
