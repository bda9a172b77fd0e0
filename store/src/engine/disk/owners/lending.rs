//! Which numbers an entry gets for the accounts that this host lacks.
//!
//! A free number is *lent*, and is taken back when an account gets it. Any other number of an account is *kept* when it
//! gets another name, as by `usermod -l`: by its files, by their next versions, and by the entries to which the kernel
//! would pass it on.

use pickbox_fs::{AccountUnknown, KeptNumbers};
use pickbox_types::access_list::{Lists, Principal};
use pickbox_types::owner::{Account, AccountKind, Ids, Owner};
use pickbox_types::record::{FileId, Record};

use super::Owners;
use super::census::AccountUse;
use crate::engine::disk::foreign_group::SET_GROUP_ID;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed, Seen};

impl Owners {
    /// Notes that files get this number in place of a missing account. A bare number stands for itself.
    pub(super) fn lend(&mut self, kind: AccountKind, account: &Account, id: u32) {
        if id != 0 && !account.name().is_empty() {
            self.stand_ins.lend(kind, account, id);
        }
    }

    /// The same if the account is missing, unless other files of it have that number from before. Returns whether it is.
    pub(super) fn lend_if_new(&mut self, kind: AccountKind, account: &Account, id: u32) -> bool {
        let used = AccountUse::Owner { kind, account: account.clone(), held: id };
        let is_new = id != 0
            && self.census.as_ref().is_none_or(|census| census.count(&used) == 0)
            && self.accounts.id_of(kind, &account.principal()) == Ok(None);
        if is_new {
            self.lend(kind, account, id);
        }
        is_new
    }

    /// The number of an entry's user or group, if that is `wanted` and another account has the number now.
    fn kept_owner(
        &mut self,
        kind: AccountKind,
        seen: &Seen,
        wanted: &Owner,
    ) -> Result<Option<u32>, AccountUnknown> {
        let who = wanted.get(kind).principal();
        let held = seen.stat.ids().get(kind);
        let Some(account) = seen.owner.as_ref().map(|it| it.get(kind)) else { return Ok(None) };
        let is_kept = account.principal() == who
            && self.accounts.other_holder(kind, &who, held)?.is_some()
            && !self.stand_ins.may_take_back(kind, account, held);
        Ok(is_kept.then_some(held))
    }

    /// The numbers in `present` that stand for missing accounts of the `wanted` lists.
    pub(super) fn kept_entries(
        &mut self,
        wanted: &Lists<Principal>,
        present: &Lists<u32>,
    ) -> Result<KeptNumbers, AccountUnknown> {
        let mut kept = KeptNumbers::new();
        for (kind, who) in wanted.named() {
            if self.accounts.id_of(kind, who)?.is_some() {
                continue;
            }
            for number in self.stand_ins.listed_as(kind, who).flatten() {
                // The account that has the number now may have an entry of its own.
                let now = self.accounts.principal(kind, number)?;
                if present.named().any(|it| it == (kind, &number))
                    && wanted.named().all(|it| it != (kind, &now))
                {
                    kept.insert((kind, who.clone()), number);
                }
            }
        }
        Ok(kept)
    }

    fn has_former_entries(&mut self, wanted: &Lists<Principal>) -> bool {
        wanted.named().any(|(kind, who)| {
            self.stand_ins.listed_as(kind, who).flatten().next().is_some()
                && self.accounts.id_of(kind, who) == Ok(None)
        })
    }
}

impl Engine {
    /// The numbers that a file of the log keeps from its former version, or else gets from its directory.
    pub(in crate::engine) fn kept_numbers(
        &mut self,
        id: FileId,
        record: &Record,
    ) -> Result<KeptNumbers, AccountUnknown> {
        if self.disk.owners.census.as_ref().is_none_or(|it| it.all().next().is_none()) {
            return Ok(KeptNumbers::new());
        }
        let former = self.row_on_disk(id);
        let is_new = former.is_none();
        let Some(Placed { parent, name, seen: Some(seen), .. }) =
            former.or_else(|| self.row_on_disk(record.parent))
        else {
            return Ok(KeptNumbers::new());
        };
        let wanted = record.attributes.xattrs.lists();
        let mut kept = KeptNumbers::new();
        if self.disk.owners.has_former_entries(&wanted)
            && let Ok((found, _)) =
                self.dir(parent).and_then(|it| it.user_attributes(&name, &seen.stat))
        {
            let access = found.lists.access.filter(|_| !is_new);
            kept = self
                .disk
                .owners
                .kept_entries(&wanted, &Lists { access, default: found.lists.default })?;
        }
        let Some(owner) = &record.attributes.owner else { return Ok(kept) };
        for kind in AccountKind::ALL {
            let is_passed_on = kind == AccountKind::Group && seen.stat.mode & SET_GROUP_ID != 0;
            if (!is_new || is_passed_on)
                && let Some(id) = self.disk.owners.kept_owner(kind, &seen, owner)?
            {
                kept.insert((kind, owner.get(kind).principal()), id);
            }
        }
        Ok(kept)
    }

    fn row_on_disk(&self, id: FileId) -> Option<Placed> {
        // An index that cannot be read ends the daemon when the row of the entry is written.
        let row = self.row_of(id).ok()?.filter(|it| *it != LocalId::ROOT)?;
        self.row(row).ok()?.filter(|it| it.seen.is_some())
    }

    /// The numbers of an owner on this host. One is lent only once that is noted durably, and root stands in until then.
    pub(in crate::engine) fn lend_ids(&mut self, owner: &Owner) -> Result<Ids, AccountUnknown> {
        let mut ids = self.disk.owners.accounts.resolve(owner)?;
        if !self.disk.owners.accounts.may_change() {
            return Ok(ids);
        }
        for kind in AccountKind::ALL {
            if self.disk.owners.lend_if_new(kind, owner.get(kind), ids.get(kind)) {
                self.save_stand_ins();
                if !self.disk.owners.stand_ins.is_saved() {
                    ids.set(kind, 0);
                }
            }
        }
        Ok(ids)
    }
}
