//! Remembers whether the files of each account have the right numbers, and schedules the look-ups that find it out.
//!
//! A *use* is one way in which files use an account of the log: as their owner with a certain number, or in their ACLs.
//! Its *verdict* is the result of the last look-up in the name service (`/etc/passwd` and `/etc/group`, the *local
//! tables*, or a directory server such as LDAP). The engine asks [`Verdicts::due`] what to look up, and passes the
//! results to [`Verdicts::record`].
//!
//! Nothing announces a change of accounts, so they are polled. A use is looked up again:
//!
//! | when | which uses | because |
//! |---|---|---|
//! | the local tables have changed | all | any account may have been added, removed or renumbered |
//! | every ten minutes | all | a directory server changes accounts without a trace in the local tables |
//! | every two seconds | the *watched* ones: missing accounts, and numbers without a name | a new account changes their verdict, and a service may be waiting for its files |
//! | a client begins to wait for the folder | the watched ones, with missing names asked afresh | it may start a service whose account was made a moment ago |

use std::collections::{BTreeMap, BTreeSet};

use pickbox_fs::{Accounts, LocalAccount};
use pickbox_types::access_list::Principal;

use super::census::AccountUse;
use crate::engine::clock::TICK_MS;

/// Time between two look-ups of the watched uses, and least time between two refreshes for clients.
const WATCHFUL_MS: u64 = 2_000;
/// Longest time between two checks of the local tables while no use is watched or open.
const CALM_MS: u64 = 10_000;
/// Time after which existing accounts are looked up again although the local tables are unchanged.
const FULL_REVIEW_MS: u64 = 600_000;
/// How long a client's wait is delayed by look-ups without an answer. It is bounded, or a name service that is down
/// would block every wait.
const PATIENCE_MS: u64 = 2_000;

/// What the last look-up means for the files of one use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    /// The number that the files should have on this host, and whether their account is missing.
    pub(super) local: LocalAccount,
    /// Whether the files have another number, and have to be corrected.
    pub(super) is_wrong: bool,
    /// The name of another account that has the files' number now. It may be their account after a rename, so the files
    /// stay as they are until a person decides.
    pub(super) holder: Option<String>,
}

impl Verdict {
    /// The files have the numbers that they should have.
    pub(super) fn right(local: LocalAccount) -> Self {
        Self { local, is_wrong: false, holder: None }
    }
}

/// The verdicts on all uses that the rows have.
#[derive(Debug, Default)]
pub(super) struct Verdicts {
    known: BTreeMap<AccountUse, Verdict>,
    /// The uses that await a look-up or its answer. An earlier verdict holds meanwhile, so a name service that is down
    /// changes no owner and ends no problem.
    open: BTreeSet<AccountUse>,
    /// The uses whose verdict a new account could change.
    watched: BTreeSet<AccountUse>,
    /// The version of the local tables when all uses were last opened.
    version: Option<u64>,
    /// The earliest time at which the open look-ups are tried again, so that a busy engine does not repeat them in each
    /// pass. Zero means at once. It wakes no idle engine: that one tries them again at `next_poll_ms`.
    next_try_ms: u64,
    /// When the watched uses are opened again.
    next_poll_ms: u64,
    /// When all uses are opened again.
    next_full_ms: u64,
    /// The earliest time at which a client can cause another refresh.
    next_refresh_ms: u64,
    /// Until when open look-ups delay the waits of clients.
    patient_until_ms: u64,
}

impl Verdicts {
    pub(super) fn get(&self, used: &AccountUse) -> Option<&Verdict> {
        self.known.get(used)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (&AccountUse, &Verdict)> {
        self.known.iter()
    }

    /// Asks for a look-up of a use at the next call of [`Self::due`].
    pub(super) fn request_lookup(&mut self, used: AccountUse) {
        self.open.insert(used);
        self.next_try_ms = 0;
    }

    /// Stores the result of a look-up. Returns whether it differs from the last one.
    pub(super) fn record(&mut self, used: AccountUse, verdict: Verdict) -> bool {
        self.open.remove(&used);
        // A new account may be the missing one, or may take a number that has had no name so far. It then has the files
        // of that number, which has to be reported or corrected.
        let is_bare_number = matches!(used.account().1, Principal::Number(_));
        if verdict.local.is_missing || is_bare_number {
            self.watched.insert(used.clone());
        } else {
            self.watched.remove(&used);
        }
        self.known.insert(used, verdict.clone()) != Some(verdict)
    }

    /// Drops a use that no row has any more.
    pub(super) fn forget(&mut self, used: &AccountUse) {
        self.known.remove(used);
        self.open.remove(used);
        self.watched.remove(used);
    }

    /// Whether every look-up has its answer.
    pub(super) fn is_complete(&self) -> bool {
        self.open.is_empty()
    }

    /// Whether clients that wait for the folder have to go on waiting, because an answer may still call for
    /// corrections. Only a refresh and a change of the local tables delay them; routine polls do not.
    pub(super) fn delays_waits(&self, now_ms: u64) -> bool {
        !self.is_complete() && now_ms < self.patient_until_ms
    }

    fn is_empty(&self) -> bool {
        self.known.is_empty() && self.open.is_empty()
    }

    /// Reopens the watched uses for a client that is about to use the files. Otherwise a cached "no such account" could
    /// let a service start before its new account has got its files.
    pub(super) fn refresh(&mut self, accounts: &mut Accounts, now_ms: u64) {
        if !self.is_complete() {
            // The look-ups under way must not be dropped, nor the delay for them prolonged by each new client. If they
            // are only a routine poll that the name service has not answered, this client gets neither a refresh nor a
            // delay.
            return;
        }
        if now_ms < self.next_refresh_ms {
            // A refresh bypasses the cache, so many clients would otherwise flood the name service.
            return;
        }
        if self.watched.is_empty() {
            // All accounts exist, so a new one would change nothing.
            return;
        }
        accounts.forget_missing_names();
        self.open.clone_from(&self.watched);
        self.next_try_ms = 0;
        self.patient_until_ms = now_ms + PATIENCE_MS;
        self.next_refresh_ms = now_ms + WATCHFUL_MS;
    }

    /// The uses to look up now. They stay open until [`Self::record`] gets their verdict.
    pub(super) fn due(&mut self, accounts: &mut Accounts, now_ms: u64) -> Vec<AccountUse> {
        if self.is_empty() {
            // A folder of root's files has no uses, and does not even poll the local tables.
            return Vec::new();
        }
        // It is `None` only where accounts never change, and there are no uses there. So it never changes to `None`.
        let version = accounts.version();
        if self.version != version {
            // The local tables have changed: all uses are looked up at once, and clients wait for the answers.
            self.version = version;
            self.next_try_ms = 0;
            self.next_full_ms = 0;
            self.patient_until_ms = now_ms + PATIENCE_MS;
        }
        if now_ms >= self.next_full_ms {
            self.next_full_ms = now_ms + FULL_REVIEW_MS;
            self.open.extend(self.known.keys().cloned());
        }
        if now_ms >= self.next_poll_ms {
            // These come from the cache, so a directory server is asked only when its answers expire.
            self.next_poll_ms = now_ms + WATCHFUL_MS;
            self.open.extend(self.watched.iter().cloned());
        }
        // Look-ups that got no answer are not repeated in every pass of a busy engine.
        if self.is_complete() || now_ms < self.next_try_ms {
            return Vec::new();
        }
        self.next_try_ms = now_ms + TICK_MS;
        self.open.iter().cloned().collect()
    }

    /// When [`Self::due`] has to be called without an event.
    pub(super) fn deadline(&self, now_ms: u64) -> Option<u64> {
        if self.is_empty() {
            None
        } else if self.is_complete() && self.watched.is_empty() {
            // `due` checks the local tables at every call, so only an idle engine needs this.
            Some(now_ms + CALM_MS)
        } else {
            Some(self.next_poll_ms)
        }
    }
}
