//! Chooses the numbers that an arriving file gets for accounts that this host lacks.
//!
//! The log names a user or group by name, and by its number on the host that made the change. If this host has no
//! account of that name, a file may get one of two kinds of number. They differ in what happens when another account
//! has that number:
//!
//! - A *lent* number. The account was missing when the file arrived and its number was free, so the file got that. If a
//!   new account takes the number later, it must not gain these files, so they go to root.
//! - A *kept* number. The account existed here and has lost its name, as by `usermod -l`. The account with the number
//!   may be the same person, who must not lose access. So the files keep the number, and so do their next versions and
//!   the new entries to which the kernel would pass it on.
//!
//! Afterwards both cases look alike on the disk. So each loan is noted durably (in `stand_ins`) before a file gets the
//! number, and any number without a note is kept.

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
    /// Notes that files get the number `id` only because `account` is missing on this host.
    pub(super) fn lend(&mut self, kind: AccountKind, account: &Account, id: u32) {
        // Root's number is the fallback itself, so there is nothing to take back.
        let is_root = id == 0;
        // An account without a name is known only by its number, so that is its own and no loan.
        let is_bare_number = account.name().is_empty();
        if !is_root && !is_bare_number {
            self.stand_ins.lend(kind, account, id);
        }
    }

    /// Notes a loan if `account` is missing here and no file of it has the number `id` yet. Returns whether both hold.
    /// The `census` counts the rows by account and number.
    pub(super) fn lend_if_new(&mut self, kind: AccountKind, account: &Account, id: u32) -> bool {
        let used = AccountUse::Owner { kind, account: account.clone(), held: id };
        // If files of the account have this number already, it is either noted as a loan, or was the account's own
        // before a rename. A note would turn the latter into a loan, and those files would go to root. There is no
        // census only until the start has counted the rows, and each use counts as the first until then.
        let is_first_use = || self.census.as_ref().is_none_or(|census| census.count(&used) == 0);
        // A look-up without an answer does not show that the account is missing, and the callers give no number out
        // then. A note for an account that exists could cost it its files after a rename. Root's number is never a
        // loan.
        let is_new = id != 0
            && is_first_use()
            && self.accounts.id_of(kind, &account.principal()) == Ok(None);
        if is_new {
            self.lend(kind, account, id);
        }
        is_new
    }

    /// The number that the entry `seen` has for its user or group, if a version with the owner `wanted` keeps that
    /// number. `None` leaves the choice to the usual translation by name.
    fn kept_owner(
        &mut self,
        kind: AccountKind,
        seen: &Seen,
        wanted: &Owner,
    ) -> Result<Option<u32>, AccountUnknown> {
        let who = wanted.get(kind).principal();
        let held = seen.stat.ids().get(kind);
        let Some(account) = seen.owner.as_ref().map(|owner| owner.get(kind)) else {
            return Ok(None);
        };
        if account.principal() != who {
            // The new version belongs to somebody else, for whom this number never stood.
            return Ok(None);
        }
        if self.accounts.other_holder(kind, &who, held)?.is_none() {
            // The number is root's, is that of `who`, or is free, so there is no sign of a rename. Keeping a free one
            // would withhold the file from `who` if that account has another number now. But another account with the
            // number may be the same person, even if the name `who` exists under another number.
            return Ok(None);
        }
        if self.stand_ins.may_take_back(kind, account, held) {
            // The number was only lent, or a correction from or to it is under way. So the account that has it now is a
            // stranger to this file.
            return Ok(None);
        }
        Ok(Some(held))
    }

    /// The numbers that ACL entries keep: for each missing account of the `wanted` lists, a number that it had on this
    /// host and that the lists on the disk (`present`) still have. Without it, the entry would be left out, and a
    /// renamed account would lose its rights.
    pub(super) fn kept_entries(
        &mut self,
        wanted: &Lists<Principal>,
        present: &Lists<u32>,
    ) -> Result<KeptNumbers, AccountUnknown> {
        let mut kept = KeptNumbers::new();
        for (kind, who) in wanted.named() {
            // An account that exists gets its present number.
            if self.accounts.id_of(kind, who)?.is_some() {
                continue;
            }
            // Each look-up of an account in ACLs notes the number that it has then. `flatten` skips the note that it
            // was missing.
            for number in self.stand_ins.listed_as(kind, who).flatten() {
                let holder = self.accounts.principal(kind, number)?;
                // Only an entry that is there stays. A new one could give rights to a stranger who has the number now.
                let is_on_disk = present.named().any(|entry| entry == (kind, &number));
                // If the lists name the number's present holder too, the entry on the disk is that account's own. One
                // number would otherwise stand for two accounts, which may have different rights.
                let is_holders_entry = wanted.named().any(|entry| entry == (kind, &holder));
                if is_on_disk && !is_holders_entry {
                    kept.insert((kind, who.clone()), number);
                }
            }
        }
        Ok(kept)
    }

    /// Whether the lists name a missing account that once had a number here. Only then is it worth reading the lists on
    /// the disk.
    fn has_former_entries(&mut self, wanted: &Lists<Principal>) -> bool {
        wanted.named().any(|(kind, who)| {
            self.stand_ins.listed_as(kind, who).flatten().next().is_some()
                && self.accounts.id_of(kind, who) == Ok(None)
        })
    }
}

impl Engine {
    /// The numbers that a file of the log keeps from its former version on this disk. A new file takes from its
    /// directory only what the kernel would pass on: the entries of the default ACL, and the group of a set-group-ID
    /// directory.
    pub(in crate::engine) fn kept_numbers(
        &mut self,
        id: FileId,
        record: &Record,
    ) -> Result<KeptNumbers, AccountUnknown> {
        // No row uses an account that could have been renamed, as in a folder of root's files. This saves the reads
        // below. Without a census, owners go by number (`--owners numeric`), or the start has not counted the rows yet.
        if self.disk.owners.census.as_ref().is_none_or(|census| census.all().next().is_none()) {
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
                self.dir(parent).and_then(|dir| dir.user_attributes(&name, &seen.stat))
        {
            // After a failed read no entry is kept, so a renamed account loses its entry on this disk. For a new file
            // these are the lists of its directory, whose own access list is not inherited.
            let access = if is_new { None } else { found.lists.access };
            kept = self
                .disk
                .owners
                .kept_entries(&wanted, &Lists { access, default: found.lists.default })?;
        }
        let Some(owner) = &record.attributes.owner else { return Ok(kept) };
        for kind in AccountKind::ALL {
            let is_passed_on = kind == AccountKind::Group && seen.stat.mode & SET_GROUP_ID != 0;
            // A new file inherits no user, and a group only from a set-group-ID directory.
            // Any other new file would be given to the number's present holder, who may be a stranger.
            if (!is_new || is_passed_on)
                && let Some(id) = self.disk.owners.kept_owner(kind, &seen, owner)?
            {
                kept.insert((kind, owner.get(kind).principal()), id);
            }
        }
        Ok(kept)
    }

    /// The row of a file of the log, if the file is on this disk. The top of the folder has no replicated owner.
    fn row_on_disk(&self, id: FileId) -> Option<Placed> {
        // An index that cannot be read ends the daemon when the row of the entry is written.
        let row = self.row_of(id).ok()?.filter(|row| *row != LocalId::ROOT)?;
        self.row(row).ok()?.filter(|row| row.seen.is_some())
    }

    /// The numbers to give a file with this owner. A number that has to be lent is noted first.
    pub(in crate::engine) fn lend_ids(&mut self, owner: &Owner) -> Result<Ids, AccountUnknown> {
        let mut ids = self.disk.owners.accounts.resolve(owner)?;
        // Where the numbers of accounts cannot change, as with `--owners numeric`, none is ever taken back.
        if !self.disk.owners.accounts.may_change() {
            return Ok(ids);
        }
        for kind in AccountKind::ALL {
            // Only a new loan has to wait for its note. Any other number is the account's own, or its files have it
            // already, so root must not take its place while the notes are unsaved.
            if self.disk.owners.lend_if_new(kind, owner.get(kind), ids.get(kind)) {
                self.save_stand_ins();
                // After a crash, a loan without a note would count as a kept number, and a later account with that
                // number would gain the file. So root stands in until the note is on the disk, and a correction gives
                // the file its number then. The same goes for further files: no row has the number yet, so
                // `lend_if_new` holds for them too.
                if !self.disk.owners.stand_ins.is_saved() {
                    ids.set(kind, 0);
                }
            }
        }
        Ok(ids)
    }
}
