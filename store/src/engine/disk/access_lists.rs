//! Access lists, between the words of the log and the numbers of this host.
//!
//! The log has them since [`Level::LISTS`]. Before that level, each host keeps its own lists and rows do not contain
//! them. So when the level comes into force, every file is examined once more.

use crate::access_list::{Lists, Principal, RIGHTS};
use crate::agreed::level::Level;
use crate::engine::disk::access_list_scan::AccessListScan;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::folder::{Kind, ReplicatedAttributes, Stat, UserAttributes};
use crate::name::Name;
use crate::owner::AccountKind;
use crate::placed::{LocalId, Seen};
use crate::xattr::Xattrs;

/// Rows that are examined in one tick.
const PAGE_ROWS: usize = 256;

impl Engine {
    fn has_lists(&self) -> bool {
        self.index.level() >= Level::LISTS
    }

    /// The attributes that were found on a file after it was examined. `None` if it changed since then and has a list,
    /// which may belong to other bytes: then it must be examined again.
    pub(in crate::engine) fn as_looked_at(
        &mut self,
        (parent, name): (LocalId, &Name),
        looked_at: &Stat,
        known: Option<&Seen>,
        attached: ReplicatedAttributes,
    ) -> Option<ReplicatedAttributes> {
        if attached.group.is_none() && !attached.xattrs.has_lists() {
            return Some(attached);
        }
        let now = self.dir(parent).and_then(|dir| dir.stat(name)).ok()?;
        let is_of_it = match now.kind {
            Kind::Directory => now.mode == looked_at.mode,
            _ => now.same_to_ctime(looked_at) || known.is_some_and(|known| known.has(&attached)),
        };
        let is_of_it = now.same_inode(looked_at) && is_of_it;
        is_of_it.then(|| self.with_unknown(attached, known))
    }

    /// Adds the accounts of the agreed lists that this host does not know: somebody who edits a list here cannot have
    /// removed them.
    fn with_unknown(
        &mut self,
        attached: ReplicatedAttributes,
        known: Option<&Seen>,
    ) -> ReplicatedAttributes {
        let agreed = known.map(|known| known.attributes().xattrs).filter(Xattrs::has_lists);
        let Some(agreed) = agreed.map(|xattrs| xattrs.lists()) else { return attached };
        let mut lists = attached.xattrs.lists();
        let accounts = &mut self.disk.owners.accounts;
        for (now, agreed) in
            [(&mut lists.access, agreed.access), (&mut lists.default, agreed.default)]
        {
            if let (Some(now), Some(agreed)) = (now, agreed) {
                now.add(&agreed, |kind, who| accounts.id_of(kind, who).is_none());
            }
        }
        let (xattrs, _) = attached.xattrs.with_lists(&lists);
        ReplicatedAttributes { xattrs, ..attached }
    }

    /// The user attributes of a file, with its lists in the words of the log.
    pub(in crate::engine) fn with_lists(&mut self, mut found: UserAttributes) -> UserAttributes {
        if self.has_lists() && found.lists != Lists::default() {
            let lists = self.in_words(&found.lists);
            let (all, left_out) = found.kept.xattrs.with_lists(&lists);
            found.kept.xattrs = all;
            found.left_out.extend(left_out);
        }
        found
    }

    fn in_words(&mut self, lists: &Lists<u32>) -> Lists<Principal> {
        let accounts = &mut self.disk.owners.accounts;
        lists.called(|kind, id| Some(accounts.principal(kind, *id)))
    }

    /// The lists to set on this disk, without accounts that this host does not know; `None` if its lists are to stay.
    pub(in crate::engine) fn lists_here(&mut self, wanted: &Xattrs) -> Option<Lists<u32>> {
        // Lists from before the level are read first, so they must not be removed.
        if !self.has_lists() || self.reads_lists() && !wanted.has_lists() {
            return None;
        }
        let accounts = &mut self.disk.owners.accounts;
        Some(wanted.lists().called(|kind, who| accounts.id_of(kind, who)))
    }

    /// The mode without the rights that others would gain here because this host does not know a group that a list
    /// restricts.
    pub(in crate::engine) fn mode_here(&mut self, mode: u16, wanted: &Xattrs) -> u16 {
        let Some(list) = wanted.lists().access else { return mode };
        let accounts = &mut self.disk.owners.accounts;
        let is_unknown = |kind, who: &Principal| {
            kind == AccountKind::Group && accounts.id_of(kind, who).is_none()
        };
        mode & !RIGHTS | list.bounds(mode & RIGHTS, is_unknown)
    }

    /// The attributes as they are read back from this disk once they are set.
    pub(in crate::engine) fn as_held(&mut self, wanted: &Xattrs) -> Xattrs {
        match self.lists_here(wanted).filter(|_| wanted.has_lists()) {
            Some(lists) => {
                let lists = self.in_words(&lists);
                wanted.with_lists(&lists).0
            }
            None => wanted.clone(),
        }
    }

    /// Examines every file once after the log begins to have lists.
    pub(in crate::engine) fn lists_tick(&mut self) -> Result<(), Fatal> {
        let (after, end) = match self.disk.lists_read {
            AccessListScan::Due => (None, self.journal.next_local),
            AccessListScan::Running { after, end } => (after, end),
            AccessListScan::Done => return Ok(()),
        };
        if !self.has_lists() || !self.has_scanned() {
            return Ok(());
        }
        let mut page = self.tables()?.page(after, PAGE_ROWS)?;
        page.retain(|(id, _)| *id < end);
        let Some((last, _)) = page.last() else {
            self.disk.lists_read = AccessListScan::Done;
            self.lifecycle.index_changed = true;
            return AccessListScan::store_done(&self.index);
        };
        self.disk.lists_read = AccessListScan::Running { after: Some(*last), end };
        for (id, row) in page {
            if row.parent != LocalId::QUARANTINE && row.seen.is_some() {
                self.look_for_lists(id)?;
            }
        }
        Ok(())
    }

    fn look_for_lists(&mut self, id: LocalId) -> Result<(), Fatal> {
        let Some(mut row) = self.row(id)? else { return Ok(()) };
        let Some(seen) = row.seen.take() else { return Ok(()) };
        let at = (row.parent, &row.name);
        let Some(attached) = self.read_attributes(at, &seen.stat, Some(&seen)) else {
            return Ok(());
        };
        // Another file may have the name by now: its list is not for this content. The watcher will report it.
        let attached = self.as_looked_at(at, &seen.stat, Some(&seen), attached);
        let Some(attached) = attached.filter(|attached| !seen.has(attached)) else { return Ok(()) };
        row.seen = Some(seen.with(Some(attached)));
        self.set_row(id, Some(&row))?;
        self.settle(id)
    }

    /// Whether files are still to be examined for lists.
    pub(in crate::engine) fn reads_lists(&self) -> bool {
        self.has_lists() && self.disk.lists_read != AccessListScan::Done
    }
}
