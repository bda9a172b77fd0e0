//! Translates access lists (POSIX ACLs) between the log, which names accounts, and this disk, which has numbers.
//!
//! The entries of accounts that this host lacks are left out on the disk, and others may have a former number until the
//! daemon corrects it (`stand_ins` has the notes of both). Neither may be read back as a user's edit, which would
//! remove those entries on all hosts.
//!
//! Rows from early releases lack lists, or parts of them, so every file is examined once after such an upgrade.

use pickbox_fs::{AccountUnknown, Accounts, Dir, ReplicatedAttributes, UserAttributes};
use pickbox_types::access_list::{AccessList, Lists, Principal};
use pickbox_types::stat::Stat;
use pickbox_types::xattr::Xattrs;

use crate::engine::disk::access_list_scan::{AccessListScan, ScanReason};
use crate::engine::disk::owners::Owners;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Seen};

/// Rows that are examined in one tick.
const PAGE_ROWS: usize = 256;

impl Engine {
    /// Adds to the lists that were read from the disk (`attached`) the entries of the row (`known`) whose accounts this
    /// host does not know, or that are not corrected yet: somebody who edits a list here cannot have removed them.
    pub(in crate::engine) fn with_unknown(
        &mut self,
        attached: ReplicatedAttributes,
        stat: &Stat,
        known: Option<&Seen>,
    ) -> ReplicatedAttributes {
        if attached.xattrs.has_long_lists() {
            // Lists that are too long for the log were replaced by a placeholder, which has none of their entries. So
            // the tests below could not tell which entries the disk lacks, and would only add some to the placeholder.
            return attached;
        }
        // Without a row, no entries are known that could be added. The filter only saves work: if the disk has no list
        // and had none before, the test for empty lists below returns too.
        let Some(known) =
            known.filter(|known| attached.xattrs.has_lists() || known.xattrs.has_lists())
        else {
            return attached;
        };
        let Owners { accounts, stand_ins, .. } = &mut self.disk.owners;
        let mut lists = attached.xattrs.lists();
        // `attributes()` includes what this disk could not store, while `known.xattrs` has only what the row saw on it.
        let agreed = known.attributes().xattrs.lists();
        // A power outage may have undone the correction that gave this very file its list. That is no removal, and
        // sending it would remove the list on all hosts. Another inode is a user's new file, which never had that list.
        // `may_have_lost` holds only while such a correction may be undone, so any other `setfacl -b` still counts.
        if lists.access.is_none() && known.stat.same_inode(stat) {
            lists.access = known.xattrs.lists().access.filter(|list| stand_ins.may_have_lost(list));
        }
        // Entries are added only to a list that both the disk and the row have. A user who removes a whole list
        // (`setfacl -b`) means all its entries, and a row without a list has none to add.
        if lists == Lists::default() || agreed == Lists::default() {
            return attached;
        }
        for (now, agreed) in
            [(&mut lists.access, agreed.access), (&mut lists.default, agreed.default)]
        {
            let (Some(now), Some(agreed)) = (now, agreed) else { continue };
            // Former numbers get their accounts' names, and the entries that await their correction are added.
            *now = stand_ins.as_meant(now, &agreed, accounts);
            // Pickbox before 0.5.0 did not note which entries it left out. Such an entry was not removed if the file is
            // unchanged, or if the disk did not have the entry before either.
            now.add(&agreed, |kind, who| {
                stand_ins.is_unrecorded(kind, who)
                    && (known.stat.same_to_ctime(stat)
                        || !known.xattrs.lists().named().any(|entry| entry == (kind, who)))
            });
            // Entries of missing accounts stay. So do those whose look-up has no answer, but they may have been
            // removed: the list then gets a placeholder, which keeps it from being sent until it is read again.
            let mut is_undecided = false;
            now.add(&agreed, |kind, who| {
                let id = accounts.id_of(kind, who);
                is_undecided |= id.is_err();
                // The absence of an account that exists here is a user's removal. A placeholder is no account: if it
                // were carried over, the list would never lose it.
                !who.is_placeholder() && !matches!(id, Ok(Some(_)))
            });
            if is_undecided {
                let users = vec![(Principal::unnamed(), 0)];
                now.add(&AccessList { users, ..AccessList::default() }, |_, _| true);
            }
        }
        fitted(&attached, &lists).0
    }

    /// Reads the lists of a new entry with the accounts of its directory's default list, from which the kernel has
    /// copied them. That list may have the number of an account that is gone, or that awaits its correction.
    pub(in crate::engine) fn with_inherited(
        &mut self,
        attached: ReplicatedAttributes,
        dir: &Dir,
    ) -> ReplicatedAttributes {
        // Without lists, or with only the placeholder for long ones, there are no entries to rename.
        if !attached.xattrs.has_lists() || attached.xattrs.has_long_lists() {
            return attached;
        }
        let Some(inherited) = self.default_list_of(dir) else { return attached };
        let Owners { accounts, stand_ins, .. } = &mut self.disk.owners;
        let Lists { access, default } = attached.xattrs.lists();
        let mut named = |list| stand_ins.with_names_of(&list, &inherited, accounts);
        fitted(&attached, &Lists { access: access.map(&mut named), default: default.map(named) }).0
    }

    /// Reads back the lists of an entry that the daemon made with `wanted`. A number that it has kept for a renamed
    /// account reads as the new name, but stands for the account in `wanted`.
    pub(in crate::engine) fn with_kept_names(&mut self, read: Xattrs, wanted: &Xattrs) -> Xattrs {
        // Without lists, or with only the placeholder for long ones, there are no entries to rename.
        if !read.has_lists() || read.has_long_lists() {
            return read;
        }
        let Owners { accounts, stand_ins, .. } = &mut self.disk.owners;
        let mut lists = read.lists();
        let agreed = wanted.lists();
        for (now, agreed) in
            [(&mut lists.access, agreed.access), (&mut lists.default, agreed.default)]
        {
            let (Some(now), Some(agreed)) = (now, agreed) else { continue };
            // The list has a kept number if this changes one of its names. Any other list stays as it was read: it
            // equals what `as_held` predicts, and the row then counts it as `wanted`.
            if stand_ins.with_names_of(now, &agreed, accounts) != *now {
                // `as_held` does not predict kept numbers, so the row would take this list for an edit and send it.
                // It is therefore made equal to `wanted`: it gets those names, and the entries of missing accounts.
                *now = stand_ins.as_meant(now, &agreed, accounts);
                now.add(&agreed, |kind, who| accounts.id_of(kind, who) == Ok(None));
            }
        }
        read.with_lists(&lists).0
    }

    fn default_list_of(&self, dir: &Dir) -> Option<AccessList<Principal>> {
        // An index that cannot be read ends the daemon when the row of the entry is made.
        let id = self.resolve_local(dir.path()).ok()??;
        self.row(id).ok()??.seen?.attributes().xattrs.lists().default
    }

    /// The user attributes of a file, with its lists as the log has them.
    pub(in crate::engine) fn with_lists(&mut self, found: UserAttributes) -> UserAttributes {
        with_named_lists(found, &mut self.disk.owners.accounts)
    }

    /// The lists to set on this disk; `None` if its lists are to stay. It fails while a look-up has no answer.
    pub(super) fn lists_here(
        &mut self,
        wanted: &Xattrs,
    ) -> Result<Option<Lists<u32>>, AccountUnknown> {
        // In the first release, lists were each host's own. Those from that time are not in the log until the first scan
        // has read them, so a version without lists must not remove them before.
        let is_unread = self.disk.lists_read.reason() == Some(ScanReason::FirstRead);
        // A version that has lists is set even then, or this host would grant other rights than the log.
        if is_unread && !wanted.has_lists() {
            return Ok(None);
        }
        let lists = self.disk.owners.accounts.lists(wanted)?;
        // The lists are read back once they are set, which needs the name of each number.
        self.disk.owners.accounts.require_names(&lists)?;
        Ok(Some(lists))
    }

    /// The attributes as they are read back from this disk once they are set. Callers tell by them what the disk could
    /// not store, which must not be sent as an edit. If no lists are set, or a look-up has no answer, they are
    /// `wanted`.
    pub(in crate::engine) fn as_held(&mut self, wanted: &Xattrs) -> Xattrs {
        match self.lists_here(wanted) {
            Ok(Some(lists)) if wanted.has_lists() => {
                wanted.with_lists(&in_words(&lists, &mut self.disk.owners.accounts)).0
            }
            _ => wanted.clone(),
        }
    }

    /// Examines every file once, if its row may lack lists.
    pub(in crate::engine) fn lists_tick(&mut self) -> Result<(), Fatal> {
        let (reason, after, end) = match self.disk.lists_read {
            AccessListScan::Due(reason) => (reason, None, self.rows.end()),
            AccessListScan::Running { reason, after, end } => (reason, after, end),
            AccessListScan::Done => return Ok(()),
        };
        // The scan goes by the rows, which are complete only after the first walk.
        if !self.has_scanned() {
            return Ok(());
        }
        let mut page = self.tables()?.page(after, PAGE_ROWS)?;
        // Younger rows were read with their lists. Leaving them out lets the scan end while files are being made.
        page.retain(|(id, _)| *id < end);
        let Some((last, _)) = page.last() else {
            self.disk.lists_read = AccessListScan::Done;
            self.lifecycle.index_changed = true;
            return AccessListScan::store_done(&self.index);
        };
        self.disk.lists_read = AccessListScan::Running { reason, after: Some(*last), end };
        for (id, row) in page {
            // An entry in quarantine misses nothing by this: its attributes are read when it gets its name back
            // (`relocated`), or when it is read as a possible edit (`record_content`). Any other is an old version.
            // A row without `seen` has no file to read.
            if row.parent != LocalId::QUARANTINE && row.seen.is_some() {
                self.look_for_lists(id)?;
            }
        }
        Ok(())
    }

    /// Reads the attributes of a row's file again, and compares the row with the log if they differ from its own.
    fn look_for_lists(&mut self, id: LocalId) -> Result<(), Fatal> {
        let Some(mut row) = self.row(id)? else { return Ok(()) };
        let Some(seen) = row.seen.take() else { return Ok(()) };
        let read = self.read_attributes_or_retry(row.parent, &row.name, &seen.stat, Some(&seen))?;
        // After a failed read another look at the file is arranged already, so the scan can go on.
        let attached = read.map(|read| read.attached);
        let Some(attached) = attached.filter(|attached| !seen.has(attached)) else { return Ok(()) };
        row.seen = Some(seen.with(Some(attached)));
        self.set_row(id, Some(&row))?;
        self.settle(id)
    }

    /// Whether files are still to be examined for lists.
    pub(in crate::engine) fn reads_lists(&self) -> bool {
        self.disk.lists_read != AccessListScan::Done
    }
}

/// The attributes of a disk, with its lists among those that the log can hold.
pub(in crate::engine) fn with_named_lists(
    mut found: UserAttributes,
    accounts: &mut Accounts,
) -> UserAttributes {
    if found.lists != Lists::default() {
        let (kept, left_out) = fitted(&found.kept, &in_words(&found.lists, accounts));
        found.kept = kept;
        found.left_out.extend(left_out);
    }
    found
}

/// Lists with names, and with a placeholder for those that the name service has not told yet.
fn in_words(lists: &Lists<u32>, accounts: &mut Accounts) -> Lists<Principal> {
    lists.called(|kind, id| {
        Some(accounts.principal(kind, *id).unwrap_or_else(|_| Principal::unnamed()))
    })
}

/// Attributes with these lists, and the names of those that did not fit. If the lists do not, the owning group gets no
/// rights in the log: they might go to a member whom a list excludes.
fn fitted(
    attached: &ReplicatedAttributes,
    lists: &Lists<Principal>,
) -> (ReplicatedAttributes, Vec<Vec<u8>>) {
    let (xattrs, left_out) = attached.xattrs.with_lists(lists);
    let group = if xattrs.has_long_lists() { Some(0) } else { attached.group };
    (ReplicatedAttributes { xattrs, group }, left_out)
}
