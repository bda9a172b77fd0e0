//! Counts the rows by the accounts that they use. A change of the host's accounts is compared with these few counts,
//! not with every file.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::access_list::Principal;
use pickbox_types::owner::{Account, AccountKind, OwnerRule};

use crate::engine::databases::reading::author_of_base;
use crate::placed::{Placed, Seen};

/// One way in which files use an account of the log. The same account has several uses if its files have different
/// numbers on this disk.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum AccountUse {
    /// The account owns the files, and they have the number `held` for it on this disk.
    Owner { kind: AccountKind, account: Account, held: u32 },
    /// The ACLs of the files name the account.
    Listed { kind: AccountKind, who: Principal },
}

impl AccountUse {
    /// The account, by its name or else by its number.
    pub(super) fn account(&self) -> (AccountKind, Principal) {
        match self {
            Self::Owner { kind, account, .. } => (*kind, account.principal()),
            Self::Listed { kind, who } => (*kind, who.clone()),
        }
    }
}

/// How many rows have each use.
#[derive(Clone, Debug)]
pub(in crate::engine) struct Census {
    rule: OwnerRule,
    me: NodeId,
    counts: BTreeMap<AccountUse, u64>,
}

impl Census {
    pub(in crate::engine) fn new(rule: OwnerRule, me: NodeId) -> Self {
        Self { rule, me, counts: BTreeMap::new() }
    }

    /// The uses of a row, each once. Root as the owner is no use. ACLs count even where owners are not replicated,
    /// since they are set there too.
    pub(super) fn uses(&self, row: &Placed) -> Vec<AccountUse> {
        let Some(seen) = &row.seen else { return Vec::new() };
        let mut uses: Vec<_> = AccountKind::ALL
            .into_iter()
            .filter_map(|kind| self.owner_use(kind, row, seen))
            .collect();
        // A list whose accounts are all missing is not on the disk. The row then has it among the attributes that the
        // disk could not store (`!is_whole`), and it must be counted so that it is set when an account comes.
        if seen.xattrs.has_lists() || !seen.is_whole() {
            let lists = seen.attributes().xattrs.lists();
            // A placeholder stands for an unknown name or a list that is too long, not for an account.
            let named = lists.named().filter(|(_, who)| !who.is_placeholder());
            uses.extend(named.map(|(kind, who)| AccountUse::Listed { kind, who: who.clone() }));
            uses.sort();
            uses.dedup();
        }
        // A displaced file is a former version outside the folder, so its owner needs no correction.
        if row.is_displaced() { Vec::new() } else { uses }
    }

    /// The use of a row's user or group, unless no change of this host's accounts could make it wrong.
    fn owner_use(&self, kind: AccountKind, row: &Placed, seen: &Seen) -> Option<AccountUse> {
        let account = seen.owner.as_ref()?.get(kind);
        let held = seen.stat.ids().get(kind);
        if self.rule == OwnerRule::Own {
            // This daemon sets no owners, so it could correct none.
            return None;
        }
        if account.is_unnamed() {
            // The row has a placeholder until the name service answers, and is counted when it gets the name.
            return None;
        }
        // A bare number that a program of this host chose means here whatever the host makes of it.
        // That is so if the file was never sent, or this host wrote its version. A bare number from another host is an
        // account that may be missing here, and has to be counted to be reported.
        let is_local = || {
            account.name().is_empty() && author_of_base(row).is_none_or(|author| author == self.me)
        };
        // Root has the number 0 on every host. A file that has 0 only in place of a missing account is counted.
        // If `held` is not the log's number, it was translated or stands in, and a change of accounts can make it
        // wrong.
        if held == account.id() && (held == 0 || is_local()) {
            return None;
        }
        Some(AccountUse::Owner { kind, account: account.clone(), held })
    }

    pub(in crate::engine) fn count_row(&mut self, row: &Placed) {
        for used in self.uses(row) {
            self.add(used);
        }
    }

    /// Adds the counts of other rows.
    pub(in crate::engine) fn merge(&mut self, other: Self) {
        for (used, count) in other.counts {
            *self.counts.entry(used).or_default() += count;
        }
    }

    /// Counts one more row with a use. Returns whether it is the first.
    pub(super) fn add(&mut self, used: AccountUse) -> bool {
        let count = self.counts.entry(used).or_default();
        *count += 1;
        *count == 1
    }

    /// Counts one row less with a use. Returns whether it was the last.
    pub(super) fn remove(&mut self, used: &AccountUse) -> bool {
        debug_assert!(self.count(used) > 0, "{used:?} was not counted");
        if let Some(count @ 2..) = self.counts.get_mut(used) {
            *count -= 1;
            return false;
        }
        self.counts.remove(used).is_some()
    }

    pub(super) fn count(&self, used: &AccountUse) -> u64 {
        self.counts.get(used).copied().unwrap_or(0)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &AccountUse> {
        self.counts.keys()
    }
}
