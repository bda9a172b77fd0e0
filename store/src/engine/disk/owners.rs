//! Owners of files, as names in the log and as numbers on this disk.
//!
//! Hosts number their accounts differently. A row stores the owner in the *words* of the log (its name, and its number on
//! the host that made the change), together with the numbers that the file had on this disk at that time. While the
//! numbers stay the same, the words stay too: the meaning of a name on this host may change, the file system may have no
//! owners, or the daemon may lack the right to set them, and none of that is an edit. Other numbers are an edit, unless
//! they stand for the same account.
//!
//! When the accounts of the host change, the daemon *corrects* the numbers of their files, and sends nothing.
//!
//! - `census` counts the accounts that the rows use.
//! - `verdicts` has the result of the last look-up for each, and schedules the next.
//! - `review` makes the look-ups, and judges whether files have wrong numbers.
//! - `backlog` has the rows that are still to be corrected.
//! - `correcting` changes their owners and ACLs.
//! - `stand_ins` keeps a correction from being taken for an edit, also after a crash.
//! - `lending` chooses the numbers for missing accounts.
//! - `inheriting` keeps such a number from being sent when it turns up on another file.
//! - `reports` tells people and waiting clients.

mod backlog;
pub(in crate::engine) mod census;
mod correcting;
mod inheriting;
mod lending;
mod reports;
mod review;
mod stand_ins;
mod verdicts;

use std::collections::BTreeMap;

use pickbox_fs::Accounts;
use pickbox_types::owner::{AccountKind, Ids, MissingAccount, Owner, OwnerRule};
use pickbox_types::record::Body;
use pickbox_types::stat::Stat;

use self::backlog::Backlog;
use self::census::Census;
use self::stand_ins::StandIns;
use self::verdicts::Verdicts;
use crate::placed::Seen;

/// The rule about owners, and the accounts of this host.
#[derive(Debug)]
pub(in crate::engine) struct Owners {
    pub(in crate::engine) rule: OwnerRule,
    pub(in crate::engine) accounts: Accounts,
    /// The accounts that this host is not meant to have, by the setting `missing-account`. Their absence is no problem.
    pub(in crate::engine) declared: Vec<MissingAccount>,
    /// `None` until the rows are counted, and where the numbers of accounts cannot change.
    census: Option<Census>,
    verdicts: Verdicts,
    backlog: Backlog,
    pub(super) stand_ins: StandIns,
    /// Whether the file system lets the daemon give files to a number, for those that were tried. No correction to a
    /// refused number is begun, since it would never end. The answers are kept because each trial makes a file.
    givable: BTreeMap<(AccountKind, u32), bool>,
}

impl Owners {
    pub(in crate::engine) fn new(
        rule: OwnerRule,
        accounts: Accounts,
        declared: Vec<MissingAccount>,
    ) -> Self {
        Self {
            rule,
            accounts,
            declared,
            census: None,
            verdicts: Verdicts::default(),
            backlog: Backlog::default(),
            stand_ins: StandIns::default(),
            givable: BTreeMap::new(),
        }
    }

    /// What a row stores about a file that was examined. It keeps the words for the owner that it had `before`, if the
    /// numbers are the same. Names that the name service has not told yet get a placeholder.
    pub(super) fn seen(&mut self, stat: Stat, body: Option<Body>, before: Option<&Seen>) -> Seen {
        let owner = match (self.rule, before) {
            // This daemon cannot give files away. Sending its own user would take them from their owners on other
            // hosts. With `None`, owners are not compared, and the log keeps the one that it has.
            (OwnerRule::Own, _) => None,
            // Translating the numbers again would turn a change of this host's accounts into an edit. Only a
            // placeholder has to be looked up again.
            (OwnerRule::Keep, Some(before))
                if before.stat.ids() == stat.ids() && !before.lacks_owner_names() =>
            {
                before.owner.clone()
            }
            (OwnerRule::Keep, _) => {
                // Numbers without a name are described too, with an empty name.
                self.accounts.describe(stat.ids()).unwrap_or_else(|_| Owner::unnamed(stat.ids()))
            }
        };
        let owner = owner.map(|owner| self.with_former_words(owner, stat.ids(), before));
        // A `stat` shows no extended attributes. They stay until they are read again, or they would count as removed.
        let xattrs = before.map_or_default(|before| before.xattrs.clone());
        // What this disk could not store, such as a mode on FAT. Without the note, that lack would be sent as an edit.
        let unsupported = before.and_then(|before| before.unsupported.clone());
        Seen { stat, body, owner, xattrs, unsupported }
    }

    /// `described`, the owner that the numbers `ids` translate to now, with the user and the group from `before` for
    /// which the numbers still stand. So `chgrp` does not send root in place of a missing user.
    pub(super) fn with_former_words(
        &self,
        mut described: Owner,
        ids: Ids,
        before: Option<&Seen>,
    ) -> Owner {
        let Some(Seen { stat, owner: Some(former), .. }) = before else { return described };
        // The first test only saves the loop. With `--owners numeric`, or a name service whose accounts never change,
        // `may_change` is false. Other numbers are then always a user's `chown`. The loop below compares names, so it
        // would hide a `chown` to the number that the former name has on this host.
        if described == *former || !self.accounts.may_change() {
            return described;
        }
        let mut is_edit = false;
        for kind in AccountKind::ALL {
            let account = former.get(kind);
            if account.is_unnamed() {
                // The former name was only a placeholder. This is no real edit, but `former` must not be returned: a
                // row with a placeholder is never sent.
                is_edit = true;
            } else if account.principal() != described.get(kind).principal() {
                // A *principal* is the name, or the number if there is none. Another one need not be a user's `chown`.
                if self.stand_ins.is_same_owner(kind, account, stat.ids().get(kind), ids.get(kind))
                {
                    // The number is unchanged, or the daemon itself has corrected it.
                    described.set(kind, account.clone());
                } else {
                    is_edit = true;
                }
            }
        }
        // For the same accounts, `described` may still differ by having this host's numbers. That must not be sent.
        if is_edit { described } else { former.clone() }
    }
}
