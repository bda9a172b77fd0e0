//! The snapshots of changing files that are on their way to the log.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::record::Body;
use pickbox_types::stat::{Kind, Stat};

use crate::placed::{LocalId, Placed, Seen};

/// The snapshots, by row.
#[derive(Debug, Default)]
pub(in crate::engine) struct Snapshots {
    all: BTreeMap<LocalId, OfferedSnapshot>,
    /// The rows whose snapshot is not on offer any more.
    ended: BTreeSet<LocalId>,
}

/// One snapshot.
#[derive(Debug)]
pub(super) struct OfferedSnapshot {
    /// The row when the offer began.
    offered: Placed,
    /// The number of the last flush that had asked the watcher by then. Later ones may wait for later writes.
    last_flush: u64,
    /// The `stat` and the content of the copy, once a majority holds it.
    held: Option<(Stat, Body)>,
    /// Whether the file may have changed since.
    is_outdated: bool,
    /// Whether it is the copy of an SQLite database, which may have any size.
    is_of_database: bool,
}

impl OfferedSnapshot {
    /// Whether the copy may be proposed for a row. Older bytes must not appear under a name or with permissions that
    /// the file got only later.
    pub(super) fn fits(&self, row: &Placed) -> bool {
        let Some((then, now)) = self.offered.seen.as_ref().zip(row.seen.as_ref()) else {
            return false;
        };
        (row.parent, &row.name) == (self.offered.parent, &self.offered.name)
            && self.fits_stat(&now.stat)
            && now.xattrs == then.xattrs
    }

    /// Whether this is a large file with the mode and the owner that the offered one had.
    pub(super) fn fits_stat(&self, stat: &Stat) -> bool {
        let has_rights = |then: &Seen| (then.stat.mode, then.stat.ids()) == (stat.mode, stat.ids());
        stat.kind == Kind::File
            && (stat.size > INLINE_BYTES_MAX || self.is_of_database)
            && self.offered.seen.as_ref().is_some_and(has_rights)
    }

    pub(super) fn is_of_database(&self) -> bool {
        self.is_of_database
    }

    pub(super) fn is_held(&self) -> bool {
        self.held.is_some()
    }

    /// A majority holds the copy.
    pub(super) fn hold(&mut self, stat: Stat, body: Body) {
        self.held = Some((stat, body));
    }

    /// Whether this is the content of the copy.
    pub(super) fn has(&self, body: Option<&Body>) -> bool {
        self.held.as_ref().is_some_and(|(_, held)| Some(held) == body)
    }

    /// The watcher reported the file again. Even with the same times, a write may have been under way during the copy.
    pub(super) fn outdate(&mut self) {
        self.is_outdated = true;
    }

    pub(super) fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// Makes a look at the file describe the copy; until a majority holds that, the content is unknown. The inode
    /// stays the current one, so that renames are still recognised. Returns whether `seen` changed.
    pub(super) fn show(&mut self, seen: &mut Seen) -> bool {
        if self.has(seen.body.as_ref()) {
            return false;
        }
        let is_as_offered = |then: &Seen| then.stat.same_to_ctime(&seen.stat);
        self.is_outdated |= !self.offered.seen.as_ref().is_some_and(is_as_offered);
        let Some((Stat { size, mtime, ctime, .. }, body)) = self.held.clone() else {
            return seen.body.take().is_some();
        };
        seen.stat = Stat { size, mtime, ctime, ..seen.stat };
        seen.body = Some(body);
        true
    }
}

impl Snapshots {
    /// The offer of a snapshot begins.
    pub(super) fn begin(&mut self, id: LocalId, row: &Placed, last_flush: u64) {
        let offered = Placed { base: None, ..row.clone() };
        self.ended.remove(&id);
        self.all.insert(
            id,
            OfferedSnapshot {
                offered,
                last_flush,
                held: None,
                is_outdated: false,
                is_of_database: false,
            },
        );
    }

    /// The offer of a copy of an SQLite database begins.
    pub(in crate::engine) fn begin_database(&mut self, id: LocalId, row: &Placed, last_flush: u64) {
        self.begin(id, row, last_flush);
        self.all.entry(id).and_modify(|snapshot| snapshot.is_of_database = true);
    }

    /// The file of a row has changed since its snapshot began. Returns false if it has none.
    pub(in crate::engine) fn outdate(&mut self, id: LocalId) -> bool {
        self.all.get_mut(&id).map(OfferedSnapshot::outdate).is_some()
    }

    pub(super) fn get(&self, id: LocalId) -> Option<&OfferedSnapshot> {
        self.all.get(&id)
    }

    pub(super) fn get_mut(&mut self, id: LocalId) -> Option<&mut OfferedSnapshot> {
        self.all.get_mut(&id)
    }

    /// Whether the offer of a row is that of a snapshot.
    pub(in crate::engine) fn is_on_offer(&self, id: LocalId) -> bool {
        self.all.contains_key(&id) && !self.ended.contains(&id)
    }

    /// Whether the version of a row that reached the log has everything that the flush with this number waits for.
    pub(in crate::engine) fn satisfies_flush(&self, id: LocalId, flush: u64) -> bool {
        self.all.get(&id).is_none_or(|snapshot| flush <= snapshot.last_flush)
    }

    /// The offer of a row is over.
    pub(super) fn offer_over(&mut self, id: LocalId) {
        if self.all.contains_key(&id) {
            self.ended.insert(id);
        }
    }

    /// Whether a row has a snapshot that is not on offer any more.
    pub(in crate::engine) fn has_ended(&self, id: LocalId) -> bool {
        self.ended.contains(&id)
    }

    /// The rows whose snapshot is not on offer any more.
    pub(in crate::engine) fn ended(&self) -> Vec<LocalId> {
        self.ended.iter().copied().collect()
    }

    pub(super) fn remove(&mut self, id: LocalId) -> Option<OfferedSnapshot> {
        self.ended.remove(&id);
        self.all.remove(&id)
    }
}
