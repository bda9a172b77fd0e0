//! The snapshots of changing files that are on their way to the log.
//!
//! A *snapshot* is a private copy of a large file that keeps changing, or of an SQLite database in use. It is *offered*
//! to the other nodes in place of the file, and later writes do not end that offer. Once a majority holds it, the row
//! describes the copy and is proposed like any other. This file remembers what is needed to do that safely, and to read
//! the file again afterwards.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::record::Body;
use pickbox_types::stat::{Kind, Stat};

use crate::placed::{LocalId, Placed, Seen};

/// The snapshots, by row.
#[derive(Debug, Default)]
pub(in crate::engine) struct Snapshots {
    all: BTreeMap<LocalId, OfferedSnapshot>,
    /// The rows whose snapshot is not on offer any more. They stay in `all` until the engine has checked whether the
    /// file must be read again.
    ended: BTreeSet<LocalId>,
}

/// One snapshot.
#[derive(Debug)]
pub(super) struct OfferedSnapshot {
    /// The row when the offer began.
    offered: Placed,
    /// The number of the last flush that had asked the watcher when the offer began. A later flush may wait for writes
    /// that the copy lacks.
    last_flush: u64,
    /// The `stat` and the content of the copy, once a majority holds it.
    held: Option<(Stat, Body)>,
    /// Whether the file may have changed since the copy began, so that it has to be read again afterwards.
    is_outdated: bool,
    /// Whether it is the copy of an SQLite database, which may have any size.
    is_of_database: bool,
}

impl OfferedSnapshot {
    /// Whether the copy may be proposed for a row. Older bytes must not appear under a name or with permissions that
    /// the file got only later: half a download would show under its final name, or private bytes would get new
    /// readers. The inode is not compared, so a file that is replaced all the time is still sent.
    pub(super) fn fits(&self, row: &Placed) -> bool {
        let Some((then, now)) = self.offered.seen.as_ref().zip(row.seen.as_ref()) else {
            return false;
        };
        (row.parent, &row.name) == (self.offered.parent, &self.offered.name)
            && self.fits_stat(&now.stat)
            // Extended attributes include the ACL, which gives rights as the mode does.
            && now.xattrs == then.xattrs
    }

    /// Whether a file still has the mode and the owner that the offered one had, and still needs a snapshot. One that
    /// has become small goes into the log as it is. A database needs a consistent copy at any size.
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

    /// Makes `seen`, the row's picture of the file, describe the copy, so that the copy is what gets proposed. Until a
    /// majority holds the copy, the content is unknown. The inode stays the current one, so that renames are still
    /// recognised. Returns whether `seen` changed.
    pub(super) fn show(&mut self, seen: &mut Seen) -> bool {
        // `seen` has the times of the copy already. Comparing those below could mark the copy as outdated for no
        // reason.
        if self.has(seen.body.as_ref()) {
            return false;
        }
        // The file's own times are about to be overwritten, so this is the last chance to notice that it has changed.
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
        // Only the place and `seen` are compared later, so the base need not be kept.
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

    /// Whether the version of a row that reached the log has everything that the flush with this number waits for. A
    /// snapshot that began before the flush may lack writes, and the flush then has to wait for the next version.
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
