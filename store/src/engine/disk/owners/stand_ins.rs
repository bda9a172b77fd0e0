//! Which numbers on this disk stand for which accounts of the log, where the rows cannot tell.
//!
//! When an account of this host gets another number, the daemon *corrects* the owners and ACL entries of its files.
//! That must not be taken for a user's edit and sent. But a row lags behind its file during a correction, may be ahead
//! of it after a power outage, and has no numbers for its ACL. So a correction is noted durably before it begins, and
//! the note is dropped only when files and rows are synced.
//!
//! The same file has the *loans*: numbers that files got only because their account was missing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pickbox_fs::{AccountUnknown, Accounts, Dir, FolderError};
use pickbox_types::access_list::{AccessList, Principal};
use pickbox_types::owner::{Account, AccountKind};
use serde::{Deserialize, Serialize};

use super::census::{AccountUse, Census};
use crate::background::Background;
use crate::state_file::{self, Survives};

/// The file in the state directory that holds [`Notes`].
const FILE: &str = "stand-ins";

/// A correction of the number of an owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Renumbering {
    pub(super) from: u32,
    pub(super) to: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Notes {
    /// The corrections of owners that are under way.
    owners: BTreeMap<(AccountKind, Account), BTreeSet<Renumbering>>,
    /// The numbers that the ACL entries for an account may have; `None` for entries that were left out because the
    /// account was missing. With more than one, some entries may be out of date.
    listed: BTreeMap<(AccountKind, Principal), BTreeSet<Option<u32>>>,
    /// Accounts of ACLs from before 0.5.0, which did not note the entries that it left out.
    unrecorded: BTreeSet<(AccountKind, Principal)>,
}

impl Notes {
    /// Keeps only the notes about the accounts in `used`, which ACLs name now. Those without a note are unrecorded.
    fn keep_listed(&mut self, mut used: BTreeSet<(AccountKind, Principal)>) {
        self.listed.retain(|account, _| used.contains(account));
        used.retain(|account| {
            // An unrecorded account stays so although it has a note. The note is written before its correction, so the
            // entries may still be absent, and that would be sent as a user's removal.
            self.unrecorded.contains(account) || !self.listed.contains_key(account)
        });
        self.unrecorded = used;
    }
}

/// The numbers that were given to files because their accounts were missing. Only these are taken back from an account
/// that gets them later.
type Loans = BTreeSet<(AccountKind, Account, u32)>;

/// The notes, in memory and on the disk.
#[derive(Debug, Default)]
pub(in crate::engine) struct StandIns {
    /// What holds for the files as programs see them now.
    current: Notes,
    /// What the next run needs: `current`, and the corrections that are not synced yet.
    durable: Notes,
    loans: Loans,
    /// Whether the rows are from a version that did not note its loans, and have not all been judged since.
    lacks_loans: bool,
    is_unsaved: bool,
    /// Whether a power outage may have undone corrections that the rows show.
    may_be_undone: bool,
    /// Says whether the finished corrections have reached the disk.
    sync: Option<Background<bool>>,
}

impl StandIns {
    /// Reads the notes of the last run. `had_outage` says whether it ended in a power outage.
    pub(super) fn load(state: &Dir, had_outage: bool) -> Result<Self, FolderError> {
        // The loans follow the notes, where 0.5.0 does not look for anything.
        let whole: Option<(Notes, Loans)> = state_file::read(state, FILE).known()?.flatten();
        // The file is missing, damaged or from 0.5.0. The first review then notes each free number of a missing account
        // as a loan.
        let lacks_loans = whole.is_none();
        let (notes, loans) = match whole {
            Some(whole) => whole,
            None => (state_file::load(state, FILE)?.unwrap_or_default(), Loans::new()),
        };
        let has_corrections =
            !notes.owners.is_empty() || notes.listed.values().any(|numbers| numbers.len() > 1);
        // This makes a former number or a missing list pass for no edit, which could hide a user's real one. So it
        // holds only if it can have happened: a kill loses no writes, and without corrections there was nothing to
        // undo.
        let may_be_undone = had_outage && has_corrections;
        Ok(Self {
            current: notes.clone(),
            durable: notes,
            loans,
            lacks_loans,
            may_be_undone,
            ..Self::default()
        })
    }

    /// Compares the notes with the accounts that the rows use at the start. A note about an account that no ACL names
    /// has numbers that no entry has, and would later call for a needless correction. `durable` need not follow, since
    /// each start does this again.
    pub(super) fn resume(&mut self, census: &Census) {
        let listed = census.all().filter(|used| matches!(used, AccountUse::Listed { .. }));
        self.current.keep_listed(listed.map(AccountUse::account).collect());
    }

    /// Notes that files get this number because their account is missing.
    pub(super) fn lend(&mut self, kind: AccountKind, account: &Account, id: u32) {
        self.is_unsaved |= self.loans.insert((kind, account.clone(), id));
    }

    /// Notes that the account exists now and has this number itself.
    pub(super) fn end_loan(&mut self, kind: AccountKind, account: &Account, id: u32) {
        self.is_unsaved |= self.loans.remove(&(kind, account.clone(), id));
    }

    /// Whether the files of `account` may be given another number, now that a different account of this host has their
    /// number `id`. They may if it was lent, or their correction had begun while it was free. Otherwise that account
    /// may be the same one after a rename, and would lose its files.
    pub(super) fn may_take_back(&self, kind: AccountKind, account: &Account, id: u32) -> bool {
        let mut begun = self.current.owners.get(&(kind, account.clone())).into_iter().flatten();
        // A note with two equal numbers only records a way back, and begins no correction. Files that a correction has
        // not reached have `from`, and the others `to`.
        self.loans.contains(&(kind, account.clone(), id))
            || begun
                .any(|change| change.from != change.to && [change.from, change.to].contains(&id))
    }

    /// Whether any number of a missing account may have been lent without a note.
    pub(super) fn lacks_loans(&self) -> bool {
        self.lacks_loans
    }

    /// Notes that all numbers in the rows were judged, so that each loan has its note from now on.
    pub(super) fn complete_loans(&mut self) {
        self.is_unsaved |= std::mem::take(&mut self.lacks_loans);
    }

    /// Whether a file of this account still belongs to it after its number has changed from `before` to `now`.
    /// Otherwise a user has given it away.
    pub(super) fn is_same_owner(
        &self,
        kind: AccountKind,
        account: &Account,
        before: u32,
        now: u32,
    ) -> bool {
        let all = || self.current.owners.get(&(kind, account.clone())).into_iter().flatten();
        let is_unchanged = before == now;
        // The daemon gave it that number. The row may be from before this correction, or from an earlier one.
        // If no correction has `before`, the daemon would not have touched this file. If none leads to `now`, a user
        // chose that number. Either is a `chown` that has to be sent.
        let is_corrected = all().any(|change| [change.from, change.to].contains(&before))
            && all().any(|change| change.to == now);
        // An outage may have taken the file back to a number from before a correction. The row's number is not tested,
        // so a user's `chown` to that former number passes too until the corrections end.
        let is_undone = self.may_be_undone && all().any(|change| change.from == now);
        // Without the last two, the daemon's own work would be sent, and could give the file to another account on all
        // hosts.
        is_unchanged || is_corrected || is_undone
    }

    /// Whether a correction of this owner is under way, so that its files may have other numbers than their rows.
    pub(super) fn is_renumbered(&self, used: &AccountUse) -> bool {
        matches!(used, AccountUse::Owner { kind, account, .. } if self.current.owners.contains_key(&(*kind, account.clone())))
    }

    pub(super) fn has_renumberings(&self) -> bool {
        !self.current.owners.is_empty()
    }

    /// Notes a correction of an owner. It may begin once [`Self::is_saved`] holds.
    pub(super) fn note_owner(&mut self, kind: AccountKind, account: &Account, change: Renumbering) {
        let add = |notes: &mut Notes| {
            notes.owners.entry((kind, account.clone())).or_default().insert(change)
        };
        add(&mut self.current);
        self.is_unsaved |= add(&mut self.durable);
    }

    /// The number that some rows have for an account is right. If it was wrong a moment ago, their files may have
    /// another one by now, and the way back is a correction too.
    pub(super) fn note_right_owner(&mut self, kind: AccountKind, account: &Account, id: u32) {
        let mut begun = self.current.owners.get(&(kind, account.clone())).into_iter().flatten();
        // Without that note, the return to `id` would be sent as a user's `chown`.
        if begun.any(|change| change.from == id) {
            self.note_owner(kind, account, Renumbering { from: id, to: id });
        }
    }

    /// Notes the number that new ACL entries for an account get, and returns whether earlier ones must be corrected. Those
    /// of a missing account keep their number.
    pub(super) fn note_listed(
        &mut self,
        kind: AccountKind,
        who: &Principal,
        accounts: &mut Accounts,
    ) -> Result<bool, AccountUnknown> {
        let key = (kind, who.clone());
        let id = accounts.id_of(kind, who)?;
        // The account is missing, so its entries count as left out, which the `None` below records. That calls for the
        // same correction when the account comes, so removing the mark only saves a second note.
        if id.is_none() {
            self.current.unrecorded.remove(&key);
        }
        let is_unrecorded = self.current.unrecorded.contains(&key);
        // Once the account has a number in the notes, the next run could not tell any more that it was unrecorded.
        if is_unrecorded {
            self.is_unsaved |= self.durable.unrecorded.insert(key.clone());
        }
        self.is_unsaved |= self.durable.listed.entry(key.clone()).or_default().insert(id);
        let numbers = self.current.listed.entry(key).or_default();
        numbers.insert(id);
        // Entries may be absent or have a former number.
        // A missing account has no number that they could be corrected to.
        Ok(id.is_some() && (is_unrecorded || numbers.len() > 1))
    }

    /// The numbers that the ACL entries for an account may have.
    pub(super) fn listed_as(
        &self,
        kind: AccountKind,
        who: &Principal,
    ) -> impl Iterator<Item = Option<u32>> {
        self.current.listed.get(&(kind, who.clone())).into_iter().flatten().copied()
    }

    /// A list as it was `read` from the disk, with the accounts of `source` in place of the numbers that stand for
    /// them. `source` is the list that it came from: the row's, the log's, or the default list of its directory.
    /// Otherwise an entry would be sent under the name of whoever has its number now.
    ///
    /// That includes the number that an account seems to have now. Names and numbers are looked up and cached apart, so
    /// the account of that number may be gone, or be another one.
    pub(in crate::engine) fn with_names_of(
        &self,
        read: &AccessList<Principal>,
        source: &AccessList<Principal>,
        accounts: &mut Accounts,
    ) -> AccessList<Principal> {
        let mut aliases = BTreeMap::new();
        for kind in AccountKind::ALL {
            for (who, _) in source.entries(kind) {
                for number in self.listed_as(kind, who).flatten() {
                    // Without an answer, the entry was read as a placeholder, which keeps the list from being sent.
                    let Ok(alias) = accounts.principal(kind, number) else { continue };
                    // `alias` is what the number reads as now. If `source` has an entry for that account with the same
                    // rights, the entry on the disk is that account's own. Renaming it would take that account's rights
                    // away. With other rights it is the entry of `who`, and would give the rights of `who` to `alias`.
                    let is_own = |entry: &(Principal, u16)| {
                        entry.0 == alias && read.entries(kind).contains(entry)
                    };
                    // A placeholder is no account, and may stand for several numbers. Replacing it would let the list
                    // be sent before their names are known. A number that reads as `who` needs no alias. Mapping `who`
                    // to itself could replace the mapping to another account that had the number before.
                    let is_other = alias != *who && !alias.is_placeholder();
                    if is_other && !source.entries(kind).iter().any(is_own) {
                        aliases.insert((kind, alias), who);
                    }
                }
            }
        }
        read.called(|kind, who| {
            Some(aliases.get(&(kind, who.clone())).copied().unwrap_or(who).clone())
        })
    }

    /// A list as it was `read` from the disk, with the names of `agreed`, and with those of its entries that await
    /// their correction. Such an entry may be absent only because its account was missing, so its absence is no user's
    /// removal.
    pub(in crate::engine) fn as_meant(
        &self,
        read: &AccessList<Principal>,
        agreed: &AccessList<Principal>,
        accounts: &mut Accounts,
    ) -> AccessList<Principal> {
        let mut meant = self.with_names_of(read, agreed, accounts);
        meant.add(agreed, |kind, who| {
            let mut numbers = self.listed_as(kind, who).peekable();
            // An entry awaits its correction if the notes have it as left out, or with another number than the present
            // one. Otherwise a user has removed it, and it must not come back. `peek` only saves the look-up. The
            // entries of accounts that are still missing, or whose look-up has no answer, are added by `with_unknown`.
            numbers.peek().is_some()
                && accounts.id_of(kind, who).is_ok_and(|id| numbers.any(|number| number != id))
        });
        meant
    }

    /// Whether a file that has no access list may have lost `list` in a power outage, and not by a user's edit. That
    /// needs an unsynced correction, and that all accounts of the list were left out before it: only then had the file
    /// no list at all.
    pub(in crate::engine) fn may_have_lost(&self, list: &AccessList<Principal>) -> bool {
        let was_left_out = |kind, who: &Principal| {
            self.current
                .listed
                .get(&(kind, who.clone()))
                .is_some_and(|numbers| numbers.contains(&None))
        };
        self.may_be_undone
            // `all` also holds for a list that names nobody, which no correction has set. A user has removed that one.
            && list.names_any()
            && AccountKind::ALL
                .into_iter()
                .all(|kind| list.entries(kind).iter().all(|(who, _)| was_left_out(kind, who)))
    }

    /// Whether it is unknown if the entries for an account were left out.
    pub(in crate::engine) fn is_unrecorded(&self, kind: AccountKind, who: &Principal) -> bool {
        self.current.unrecorded.contains(&(kind, who.clone()))
    }

    /// Notes that all ACL entries for an account have this number now.
    pub(super) fn end_listed(&mut self, account: (AccountKind, Principal), id: Option<u32>) {
        self.current.unrecorded.remove(&account);
        self.current.listed.insert(account, BTreeSet::from([id]));
    }

    /// Notes that all corrections are made. Their notes leave the disk when `sync` has succeeded.
    pub(super) fn end(&mut self, sync: Background<bool>) {
        self.current.owners.clear();
        self.may_be_undone = false;
        self.sync = Some(sync);
    }

    pub(super) fn has_to_save(&self) -> bool {
        self.is_unsaved || self.sync.is_some()
    }

    /// Whether all notes are durable, so that corrections may begin.
    pub(super) fn is_saved(&self) -> bool {
        !self.is_unsaved
    }

    /// Stores the notes if they have changed. After an error they stay unsaved.
    pub(super) fn save(&mut self, state: &Dir) {
        if let Some(is_synced) = self.sync.as_ref().and_then(|sync| sync.result(Duration::ZERO)) {
            self.sync = None;
            // No outage can undo the finished corrections now. After a failed sync, their notes stay. Former numbers of
            // files leave `current` only in `end_listed` and `end`. `end_corrections` calls both in one step, and `end`
            // replaces `sync`. So this result covers every correction that `current` has dropped.
            if is_synced {
                self.durable = self.current.clone();
                self.is_unsaved = true;
            }
        }
        if self.is_unsaved {
            // Incomplete loans are not stored: the next run would take them for all, and never note the rest.
            let saved = if self.lacks_loans {
                state_file::save(state, FILE, &self.durable, Survives::Outage)
            } else {
                state_file::save(state, FILE, &(&self.durable, &self.loans), Survives::Outage)
            };
            match saved {
                Ok(()) => self.is_unsaved = false,
                Err(error) => log::warn!("event=stand_ins_not_saved error=\"{error}\""),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::subsequence;

    use super::*;

    const NAMES: [&str; 4] = ["a", "b", "c", "d"];

    /// Some of the names, with different numbers from a small range.
    fn host() -> impl Strategy<Value = Vec<(&'static str, u32)>> {
        (subsequence(NAMES.to_vec(), 0..=4), Just(vec![1, 2, 3, 4, 5]).prop_shuffle())
            .prop_map(|(names, numbers)| names.into_iter().zip(numbers).collect())
    }

    /// The first run after an upgrade adds entries for an account, and is killed before they are synced.
    #[test]
    fn the_next_run_knows_the_number_of_entries_that_were_added() {
        let alice = Principal::Name("alice".into());
        let start = |notes: &Notes| {
            let mut current = notes.clone();
            current.keep_listed(BTreeSet::from([(AccountKind::User, alice.clone())]));
            StandIns { current, durable: notes.clone(), ..StandIns::default() }
        };
        let must_correct = |run: &mut StandIns, account| {
            run.note_listed(AccountKind::User, &alice, &mut Accounts::fake(&[account])).unwrap()
        };
        let mut first = start(&Notes::default());
        assert!(must_correct(&mut first, ("alice", 2000)));
        assert!(!first.is_saved(), "the correction waits for its note");
        assert!(must_correct(&mut start(&first.durable), ("alice", 2000)), "it may be unfinished");
        assert!(must_correct(&mut start(&first.durable), ("alice", 3000)), "they follow alice");
    }

    #[test]
    fn the_former_version_reads_the_notes_and_its_own_have_no_loans() {
        let mut notes = Notes::default();
        notes.unrecorded.insert((AccountKind::User, Principal::Number(7)));
        let loans = Loans::from([(AccountKind::User, Account::new("alice".into(), 7).unwrap(), 7)]);
        let [former, whole] = [state_file::encode(&notes), state_file::encode(&(&notes, loans))];
        assert_eq!(state_file::decode::<(Notes, Loans)>(&former.unwrap()), None);
        assert_eq!(state_file::decode(&whole.unwrap()), Some(notes));
    }

    proptest! {
        #[test]
        fn a_list_reads_the_same_before_and_after_its_correction(
            hosts in [host(), host()],
            names in subsequence(NAMES.to_vec(), 1..=4),
            rights in [4..8_u16, 4..8_u16, 4..8_u16, 4..8_u16],
        ) {
            let users = names.iter().map(|it| Principal::Name((*it).into())).zip(rights).collect();
            let agreed = AccessList { mask: Some(7), users, ..AccessList::default() };
            let (mut notes, mut now) = (StandIns::default(), Accounts::fake(&hosts[1]));
            for host in &hosts {
                let mut then = Accounts::fake(host);
                for (who, _) in &agreed.users {
                    notes.note_listed(AccountKind::User, who, &mut then).unwrap();
                }
                let on_disk = agreed.called(|kind, who| then.id_of(kind, who).unwrap());
                let read = on_disk.called(|kind, id| now.principal(kind, *id).ok());
                let mut meant = notes.as_meant(&read, &agreed, &mut now);
                meant.add(&agreed, |kind, who| now.id_of(kind, who) == Ok(None));
                prop_assert_eq!(&meant, &agreed);
            }
        }
    }
}
