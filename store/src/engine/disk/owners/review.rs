//! Keeps the census up to date, and compares it with the accounts of this host.

use pickbox_fs::{AccountUnknown, FolderError, LocalAccount, Properties, UNFINISHED_FILE};
use pickbox_types::level::Level;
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
    /// Whether the rows are still to be counted.
    pub(in crate::engine) fn lacks_census(&self) -> bool {
        self.census.is_none() && self.accounts.may_change()
    }

    /// Takes the count of all rows, unless there is one.
    pub(in crate::engine) fn begin_census(&mut self, census: Census) {
        if !self.lacks_census() {
            return;
        }
        self.stand_ins.resume(&census);
        if self.stand_ins.has_renumberings() {
            self.backlog.search_after(Some(LocalId::ROOT));
        }
        census.all().for_each(|used| self.verdicts.open(used.clone()));
        self.census = Some(census);
    }

    pub(in crate::engine) fn row_changed(
        &mut self,
        id: LocalId,
        former: Option<&Placed>,
        row: Option<&Placed>,
    ) {
        let Some(census) = &mut self.census else { return };
        let [before, now] =
            [former, row].map(|row| row.map(|row| census.uses(row)).unwrap_or_default());
        for used in now.iter().filter(|used| !before.contains(used)) {
            if census.add(used.clone()) {
                self.verdicts.open(used.clone());
            } else if self.verdicts.get(used).is_some_and(|verdict| verdict.is_wrong) {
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
        self.census.as_ref().map(|census| census.uses(row)).unwrap_or_default()
    }
}

impl Engine {
    /// Reads which corrections the last run may have left unfinished.
    pub(in crate::engine) fn load_stand_ins(&mut self) -> Result<(), Fatal> {
        if self.disk.owners.accounts.may_change() {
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
                    if verdicts.close(used, verdict) && is_wrong {
                        backlog.search_after(Some(LocalId::ROOT));
                    }
                }
                // Root has these files because the account was missing, and nothing says that it has come.
                Err(_)
                    if verdicts.get(&used).is_none()
                        && matches!(used, AccountUse::Owner { held: 0, .. }) =>
                {
                    let local = LocalAccount { id: Some(0), is_missing: true };
                    verdicts.close(used.clone(), Verdict::right(local));
                    verdicts.open(used);
                }
                Err(_) => {}
            }
        }
        let Owners { verdicts, stand_ins, .. } = &mut self.disk.owners;
        // A folder of root's files needs no notes.
        if verdicts.is_complete() && verdicts.all().next().is_some() {
            stand_ins.complete_loans();
        }
    }

    fn judge_use(&mut self, used: &AccountUse) -> Result<Verdict, AccountUnknown> {
        let Owners { accounts, stand_ins, .. } = &mut self.disk.owners;
        match used {
            AccountUse::Listed { kind, who } => {
                // Before that level, a list that names nobody is read as none.
                let is_wrong = stand_ins.note_listed(*kind, who, accounts)?
                    && self.index.level() >= Level::RULES;
                let local = accounts.local_principal(*kind, who)?;
                let mut holder = None;
                for number in stand_ins.listed_as(*kind, who).flatten().filter(|_| local.is_missing)
                {
                    holder = holder.or(accounts.other_holder(*kind, who, number)?);
                }
                Ok(Verdict { local, is_wrong, holder })
            }
            AccountUse::Owner { kind, account, held } => self.judge_owner(*kind, account, *held),
        }
    }

    fn judge_owner(
        &mut self,
        kind: AccountKind,
        account: &Account,
        held: u32,
    ) -> Result<Verdict, AccountUnknown> {
        let Owners { accounts, stand_ins, .. } = &mut self.disk.owners;
        let local = accounts.local_owner(kind, account, held)?;
        let holder = accounts.other_holder(kind, &account.principal(), held)?;
        if holder.is_some() && !stand_ins.may_take_back(kind, account, held) {
            let local = LocalAccount { id: Some(held), is_missing: true };
            return Ok(Verdict { holder, ..Verdict::right(local) });
        }
        let change = Renumbering { from: held, to: local.id.unwrap_or(held) };
        let is_wrong = change.to != held && self.can_give_to(kind, change.to);
        let stand_ins = &mut self.disk.owners.stand_ins;
        if !local.is_missing {
            stand_ins.end_loan(kind, account, change.to);
        } else if is_wrong || stand_ins.lacks_loans() {
            self.disk.owners.lend(kind, account, change.to);
        }
        let stand_ins = &mut self.disk.owners.stand_ins;
        if !is_wrong {
            stand_ins.note_right_owner(kind, account, held);
            return Ok(Verdict::right(LocalAccount { id: Some(held), ..local }));
        }
        stand_ins.note_owner(kind, account, change);
        Ok(Verdict { local, is_wrong, holder: None })
    }

    /// Whether files can get this number at all. They cannot on vfat, with root squash, or outside a user namespace's map.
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
        *self.disk.owners.givable.entry((kind, id)).or_insert_with(|| try_it().unwrap_or(true))
    }
}
