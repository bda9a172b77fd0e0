//! Finds out whether files have the right numbers for their accounts, as accounts come and go on this host.
//!
//! The `census` counts the rows by *use*: an account of the log as their owner with a certain number, or in their ACLs.
//! Only the uses are looked up, not every file. The result is a *verdict*. A wrong use gets a note in `stand_ins`, so
//! that its correction is not taken for an edit, and starts a search for its rows in the `backlog`.
//!
//! A number is *lent* if files got it only because their account was missing. Only such a number is taken from an
//! account that gets it later.

use pickbox_fs::{AccountUnknown, FolderError, LocalAccount, Properties, UNFINISHED_FILE};
use pickbox_types::name::Name;
use pickbox_types::owner::{Account, AccountKind};

use super::Owners;
use super::census::{AccountUse, Census};
use super::stand_ins::{Renumbering, StandIns};
use super::verdicts::Verdict;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Owners {
    /// Whether the rows are still to be counted. They never are with `--owners numeric`, or if the host's accounts
    /// cannot change (`may_change`): no number can become wrong then, so nothing is corrected or noted.
    pub(in crate::engine) fn lacks_census(&self) -> bool {
        self.census.is_none() && self.accounts.may_change()
    }

    /// Takes the count of all rows, unless there is one.
    pub(in crate::engine) fn begin_census(&mut self, census: Census) {
        if !self.lacks_census() {
            return;
        }
        // This drops the notes about accounts that no ACL names any more, and marks those that lack a note.
        self.stand_ins.resume(&census);
        // The last run left corrections unfinished. Their files may be wrong even if all rows look right.
        if self.stand_ins.has_renumberings() {
            self.backlog.search_after(Some(LocalId::ROOT));
        }
        census.all().for_each(|used| self.verdicts.request_lookup(used.clone()));
        self.census = Some(census);
    }

    /// Keeps the census up to date when a row changes from `former` to `row`.
    pub(in crate::engine) fn row_changed(
        &mut self,
        id: LocalId,
        former: Option<&Placed>,
        row: Option<&Placed>,
    ) {
        let Some(census) = &mut self.census else { return };
        let [before, now] = [former, row].map(|row| row.map_or_default(|row| census.uses(row)));
        for used in now.iter().filter(|used| !before.contains(used)) {
            if census.add(used.clone()) {
                self.verdicts.request_lookup(used.clone());
            } else if self.verdicts.get(used).is_some_and(|verdict| verdict.is_wrong) {
                // The search for this use may have passed the row already.
                self.backlog.insert(id);
            }
        }
        for used in before.iter().filter(|used| !now.contains(used)) {
            if census.remove(used) {
                self.verdicts.forget(used);
            }
        }
    }

    pub(super) fn uses(&self, row: &Placed) -> Vec<AccountUse> {
        self.census.as_ref().map_or_default(|census| census.uses(row))
    }
}

impl Engine {
    /// Reads which corrections the last run may have left unfinished.
    pub(in crate::engine) fn load_stand_ins(&mut self) -> Result<(), Fatal> {
        if self.disk.owners.accounts.may_change() {
            // A power outage may have undone a correction that the rows show. The file's former number must not be sent
            // as a user's `chown` then.
            self.disk.owners.stand_ins =
                StandIns::load(&self.disk.state.dir()?, self.lifecycle.outage.is_some())?;
        }
        Ok(())
    }

    /// Looks up the accounts for a client that is about to use the files.
    pub(in crate::engine) fn refresh_accounts(&mut self) {
        let Owners { verdicts, accounts, .. } = &mut self.disk.owners;
        verdicts.refresh(accounts, self.clock.now_ms);
        self.review_accounts();
    }

    /// Looks up the accounts that are due, and starts a search for their files if those have wrong numbers.
    pub(in crate::engine) fn review_accounts(&mut self) {
        let Owners { verdicts, accounts, .. } = &mut self.disk.owners;
        for used in verdicts.due(accounts, self.clock.now_ms) {
            let judged = self.judge_use(&used);
            let Owners { verdicts, backlog, .. } = &mut self.disk.owners;
            match judged {
                Ok(verdict) => {
                    let is_wrong = verdict.is_wrong;
                    // Only a new verdict restarts the search. Otherwise each poll would, and a long one would never
                    // end.
                    // A right one has no files to search for.
                    if verdicts.record(used, verdict) && is_wrong {
                        backlog.search_after(Some(LocalId::ROOT));
                    }
                }
                // The first look-up has no answer. Root's own files are no use, so root has these because their account
                // was missing, and nothing says that it has come. `is_missing` reports that meanwhile, `right` starts
                // no correction, and the look-up is repeated.
                Err(_)
                    if verdicts.get(&used).is_none()
                        && matches!(used, AccountUse::Owner { held: 0, .. }) =>
                {
                    // An earlier verdict is better than this guess. Any number but 0 may be the account's own, so there
                    // the guess would be a false alarm.
                    let local = LocalAccount { id: Some(0), is_missing: true };
                    verdicts.record(used.clone(), Verdict::right(local));
                    verdicts.request_lookup(used);
                }
                // Without an answer, the last verdict holds and the look-up is repeated.
                Err(_) => {}
            }
        }
        let Owners { verdicts, stand_ins, .. } = &mut self.disk.owners;
        // The notes of loans are lacking if their file is missing, damaged or from an older release. All loans have
        // notes again once every use is judged (`is_complete`). With a look-up still open, a loan could stay without
        // one, and a later account with its number would gain the files.
        // The test for any verdict saves writing that file where there are no uses, as when root owns all. The notes
        // then count as lacking until the first uses are judged.
        if verdicts.is_complete() && verdicts.all().next().is_some() {
            stand_ins.complete_loans();
        }
    }

    /// Looks up the account of a use, and notes the correction that it needs.
    fn judge_use(&mut self, used: &AccountUse) -> Result<Verdict, AccountUnknown> {
        let Owners { accounts, stand_ins, .. } = &mut self.disk.owners;
        match used {
            AccountUse::Listed { kind, who } => {
                // `note_listed` says whether entries on the disk may be absent or have a former number.
                let is_wrong = stand_ins.note_listed(*kind, who, accounts)?;
                let local = accounts.local_principal(*kind, who)?;
                let mut holder = None;
                // The entries of a missing account keep their number, which another account may have by now. That
                // changes no file: it only makes the alarm name that account, so that a person decides.
                if local.is_missing {
                    for number in stand_ins.listed_as(*kind, who).flatten() {
                        holder = holder.or(accounts.other_holder(*kind, who, number)?);
                    }
                }
                Ok(Verdict { local, is_wrong, holder })
            }
            AccountUse::Owner { kind, account, held } => self.judge_owner(*kind, account, *held),
        }
    }

    /// Judges the files of `account` that have the number `held` on this disk.
    fn judge_owner(
        &mut self,
        kind: AccountKind,
        account: &Account,
        held: u32,
    ) -> Result<Verdict, AccountUnknown> {
        let Owners { accounts, stand_ins, .. } = &mut self.disk.owners;
        let local = accounts.local_owner(kind, account, held)?;
        let holder = accounts.other_holder(kind, &account.principal(), held)?;
        // Another account has the number, and it was not lent. That may be the same account after a rename, which must
        // not lose its files. So they stay, and a person decides.
        if holder.is_some() && !stand_ins.may_take_back(kind, account, held) {
            let local = LocalAccount { id: Some(held), is_missing: true };
            return Ok(Verdict { holder, ..Verdict::right(local) });
        }
        // `local_owner` always gives a number, at worst root's, so `unwrap_or` is only defensive.
        let change = Renumbering { from: held, to: local.id.unwrap_or(held) };
        // A number that the file system refuses is not asked for, or the correction would never end.
        let is_wrong = change.to != held && self.can_give_to(kind, change.to);
        let stand_ins = &mut self.disk.owners.stand_ins;
        if !local.is_missing {
            // The number is the account's own now, so its files stay with it if it is renamed later.
            stand_ins.end_loan(kind, account, change.to);
        } else if is_wrong || stand_ins.lacks_loans() {
            // The files are about to get the number although their account is missing. Or they may have got it that way
            // earlier, and the note is lost or was never made (`lacks_loans`). Without a note, an account that gets the
            // number later would keep the files. In any other case the number may have been the account's own, and a
            // note would let a rename cost it its files.
            self.disk.owners.lend(kind, account, change.to);
        }
        let stand_ins = &mut self.disk.owners.stand_ins;
        if !is_wrong {
            // If a correction away from `held` had begun, some files have to get `held` back. This notes that way back,
            // or it would be sent as a user's `chown`.
            stand_ins.note_right_owner(kind, account, held);
            return Ok(Verdict::right(LocalAccount { id: Some(held), ..local }));
        }
        stand_ins.note_owner(kind, account, change);
        Ok(Verdict { local, is_wrong, holder: None })
    }

    /// Whether files can get this number at all. They cannot on vfat, with root squash, or outside a user namespace's
    /// map. It is tried once, on a file in staging, which is on the folder's file system.
    fn can_give_to(&mut self, kind: AccountKind, id: u32) -> bool {
        let staging = &self.disk.staging;
        let name = Name::made(UNFINISHED_FILE.to_owned());
        let try_it = || {
            staging.create_anew(&name)?;
            let mut ids = staging.stat(&name)?.ids();
            ids.set(kind, id);
            let given = staging
                .set_properties_ours(&name, Properties { owner: Some(ids), ..Properties::OURS });
            staging.unlink(&name)?;
            Ok::<_, FolderError>(given?.ids() == ids)
        };
        // A trial that fails for another reason proves nothing. The correction is then attempted, and reports its
        // error.
        *self.disk.owners.givable.entry((kind, id)).or_insert_with(|| try_it().unwrap_or(true))
    }
}
