//! The accounts that a tree uses, and what they are on this host. A copy follows them as a member's folder does.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_fs::{AccountUnknown, Accounts, Dir, KeptNumbers, LocalAccount};
use pickbox_types::access_list::Principal;
use pickbox_types::name::RelPath;
use pickbox_types::owner::{Account, AccountKind, Ids};
use serde::{Deserialize, Serialize};

use crate::own_numbers::OwnNumbers;
use crate::tree::{WantedEntry, WantedTree};

/// An account of the log, as an owner or in an ACL.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum UsedAccount {
    Owner(AccountKind, Account),
    Listed(AccountKind, Principal),
}

impl UsedAccount {
    fn look_up(&self, accounts: &mut Accounts) -> Result<LocalAccount, AccountUnknown> {
        match self {
            // No number is passed as held. The result has to be the number that an entry is given, which may be a kept
            // one: otherwise its mark would vouch for an owner that it does not have.
            Self::Owner(kind, account) => accounts.local_owner(*kind, account, 0),
            Self::Listed(kind, who) => accounts.local_principal(*kind, who),
        }
    }

    fn account(&self) -> (AccountKind, Principal) {
        match self {
            Self::Owner(kind, account) => (*kind, account.principal()),
            Self::Listed(kind, who) => (*kind, who.clone()),
        }
    }

    fn lacked(&self) -> String {
        match self {
            Self::Owner(kind, account) => account.principal().lacked(*kind),
            Self::Listed(kind, who) => who.lacked(*kind),
        }
    }
}

/// The numbers that the accounts had when a copy was written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountNumbers(Vec<(UsedAccount, Option<u32>)>);

impl AccountNumbers {
    /// Whether a new copy would get other numbers.
    pub fn are_outdated(&self, accounts: &mut Accounts) -> bool {
        self.0.iter().any(|(used, id)| used.look_up(accounts).is_ok_and(|now| now.id != *id))
    }
}

/// The accounts of a wanted tree.
#[derive(Debug)]
pub(crate) struct TreeAccounts {
    has_owners: bool,
    /// Each with a path that has used it.
    paths: BTreeMap<UsedAccount, RelPath>,
    local: BTreeMap<UsedAccount, LocalAccount>,
    /// The version of the host's account tables at the latest review.
    version: Option<u64>,
    /// The accounts that the name service has answered for since the tables got that version.
    confirmed: BTreeSet<UsedAccount>,
    /// The others, each with its failed look-up. Their entries may have a number that is another account's by now.
    doubtful: BTreeMap<UsedAccount, AccountUnknown>,
    own: OwnNumbers,
    /// Those of the accounts that are missing now.
    kept: KeptNumbers,
}

impl TreeAccounts {
    /// Without `has_owners`, only ACLs count.
    pub(crate) fn new(has_owners: bool) -> Self {
        Self {
            has_owners,
            paths: BTreeMap::new(),
            local: BTreeMap::new(),
            version: None,
            confirmed: BTreeSet::new(),
            doubtful: BTreeMap::new(),
            own: OwnNumbers::default(),
            kept: KeptNumbers::new(),
        }
    }

    fn used_by(&self, entry: &WantedEntry) -> Vec<UsedAccount> {
        let lists = entry.attributes.xattrs.lists();
        let named = lists.named().filter(|(_, who)| !who.is_placeholder());
        let mut all: Vec<_> =
            named.map(|(kind, who)| UsedAccount::Listed(kind, who.clone())).collect();
        if self.has_owners
            && let Some(owner) = &entry.attributes.owner
        {
            let kinds = AccountKind::ALL.into_iter().filter(|kind| owner.get(*kind).id() != 0);
            all.extend(kinds.map(|kind| UsedAccount::Owner(kind, owner.get(kind).clone())));
        }
        all
    }

    /// Takes in the entries at these paths.
    pub(crate) fn add<'a>(&mut self, tree: &WantedTree, paths: impl Iterator<Item = &'a RelPath>) {
        for (path, entry) in paths.filter_map(|path| tree.get_key_value(path)) {
            for used in self.used_by(entry) {
                self.paths.entry(used).or_insert_with(|| path.clone());
            }
        }
    }

    /// Reads which numbers the accounts have had. Without a record, those of the `written` entries count.
    pub(crate) fn recall(
        &mut self,
        state: &Dir,
        written: impl Fn(&RelPath) -> Option<Ids>,
        accounts: &mut Accounts,
    ) {
        if self.paths.is_empty() || self.own.load(state) {
            return;
        }
        for (used, path) in &self.paths {
            if let UsedAccount::Owner(kind, account) = used
                && let Some(id) = written(path).map(|ids| ids.get(*kind))
                && accounts
                    .other_holder(*kind, &account.principal(), id)
                    .is_ok_and(|it| it.is_some())
            {
                self.own.note(used.account(), id);
            }
        }
    }

    pub(crate) fn save(&mut self, state: &Dir) {
        if !self.paths.is_empty() {
            self.own.save(state);
        }
    }

    /// Lets the files of a missing account keep its own number, whoever has that now.
    fn keep_own_numbers(&mut self, accounts: &mut Accounts) {
        accounts.keep(KeptNumbers::new());
        // An account without a name only ever borrows its number.
        let is_named = |(_, who): &(_, Principal)| matches!(who, Principal::Name(_));
        for account in self.paths.keys().map(UsedAccount::account).filter(is_named) {
            let (kind, who) = &account;
            match (accounts.id_of(*kind, who), self.own.get(&account)) {
                (Ok(Some(id)), _) => {
                    self.kept.remove(&account);
                    self.own.note(account, id);
                }
                (Ok(None), Some(id)) => _ = self.kept.insert(account, id),
                _ => {}
            }
        }
        accounts.keep(self.kept.clone());
    }

    /// Looks all up again, and returns whether one has another number now, or has just become doubtful.
    pub(crate) fn review(&mut self, tree: &WantedTree, accounts: &mut Accounts) -> bool {
        self.keep_own_numbers(accounts);
        let version = accounts.version();
        if std::mem::replace(&mut self.version, version) != version {
            self.confirmed.clear();
        }
        let mut has_changed = false;
        for used in self.paths.keys() {
            match used.look_up(accounts) {
                Ok(now) => {
                    let was_doubtful = self.doubtful.remove(used).is_some();
                    let before = self.local.insert(used.clone(), now);
                    // Entries may have been passed over while this process had no answer at all.
                    has_changed |= before.map_or(was_doubtful, |it| it.id != now.id);
                    self.confirmed.insert(used.clone());
                }
                // Nothing suggests another number, so an outage alone does not stop a mirror.
                Err(_) if self.confirmed.contains(used) => {}
                // The old number stays in `local`, since the marks must say what the entries have. But staged entries
                // must not be put in place with it, so this counts as a change.
                Err(unknown) => {
                    let is_new = self.doubtful.insert(used.clone(), unknown).is_none();
                    has_changed |= is_new && self.local.contains_key(used);
                }
            }
        }
        // Only a missing or doubtful account is worth a search of the tree: it is reported until its last file is gone.
        let is_used = |used: &UsedAccount| {
            self.paths
                .get(used)
                .and_then(|path| tree.get(path))
                .is_some_and(|it| self.used_by(it).contains(used))
        };
        let missing = self.local.iter().filter(|(_, local)| local.is_missing).map(|(used, _)| used);
        if !missing.chain(self.doubtful.keys()).all(is_used) {
            self.paths.clear();
            self.add(tree, tree.keys());
            self.local.retain(|used, _| self.paths.contains_key(used));
            self.confirmed.retain(|used| self.paths.contains_key(used));
            self.doubtful.retain(|used, _| self.paths.contains_key(used));
        }
        has_changed
    }

    /// A failed look-up that leaves open whether the entries in place have the right numbers.
    pub(crate) fn doubt(&self) -> Option<&AccountUnknown> {
        self.doubtful.values().next()
    }

    /// The numbers of an entry's accounts.
    pub(crate) fn numbers_of(&self, entry: &WantedEntry) -> Vec<Option<u32>> {
        self.used_by(entry).iter().map(|used| self.local.get(used)?.id).collect()
    }

    pub(crate) fn numbers(&self) -> AccountNumbers {
        // Without the record, a look-up would find every new copy outdated for the numbers that are kept.
        let found = self.local.iter().filter(|(used, _)| !self.kept.contains_key(&used.account()));
        AccountNumbers(found.map(|(used, local)| (used.clone(), local.id)).collect())
    }

    /// What this host lacks, in words that follow "no".
    pub(crate) fn missing(&self) -> BTreeSet<String> {
        self.local
            .iter()
            .filter(|(_, local)| local.is_missing)
            .map(|(used, _)| used.lacked())
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use pickbox_fs::FakeNameService;
    use pickbox_types::owner::{AccountMapping, Owner};
    use pickbox_types::record::{Attributes, Body};

    use super::*;

    /// The user of a copy's entry before and after the accounts of the host change. The log has it as `name` with 101.
    fn users(name: &str, accounts_in_turn: [&[(&str, u32)]; 2]) -> [Option<u32>; 2] {
        let account = |name: &str, id| Account::new(name.to_owned(), id).unwrap();
        let owner = Some(Owner { user: account(name, 101), group: account("root", 0) });
        let attributes = Attributes { owner, ..Attributes::default() };
        let entry = WantedEntry { body: Body::Directory, attributes };
        let tree = WantedTree::from([(RelPath::root(), entry.clone())]);
        let mut used = TreeAccounts::new(true);
        used.add(&tree, tree.keys());
        accounts_in_turn.map(|present| {
            let names = Box::new(FakeNameService::new(present));
            used.review(&tree, &mut Accounts::new(names, AccountMapping::ByName));
            used.numbers_of(&entry)[0]
        })
    }

    #[test]
    fn a_renamed_account_keeps_its_files() {
        assert_eq!(users("app", [&[("app", 101)], &[("renamed", 101)]]), [Some(101); 2]);
    }

    /// With the log's number in its mark, such an entry would not be corrected if the account came back with that number.
    #[test]
    fn a_deleted_account_counts_with_the_number_that_its_files_keep() {
        assert_eq!(users("app", [&[("app", 100)], &[]]), [Some(100); 2]);
    }

    #[test]
    fn a_new_account_does_not_get_the_files_that_borrowed_its_number() {
        for name in ["app", ""] {
            assert_eq!(users(name, [&[], &[("stranger", 101)]]), [Some(101), Some(0)], "'{name}'");
        }
    }
}
