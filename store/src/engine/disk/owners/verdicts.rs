//! What the name service last said about each use of an account, and when it is asked again.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_fs::{Accounts, LocalAccount};
use pickbox_types::access_list::Principal;

use super::census::AccountUse;
use crate::engine::clock::TICK_MS;

/// Time between two checks of the local tables while an account is missing, or a number has no name.
const WATCHFUL_MS: u64 = 2_000;
/// The same while all accounts exist.
const CALM_MS: u64 = 10_000;
/// Time after which existing accounts are looked up again although the local tables are unchanged.
const FULL_REVIEW_MS: u64 = 600_000;
/// How long a client's wait is delayed by look-ups without an answer.
const PATIENCE_MS: u64 = 2_000;

/// The state of one use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Verdict {
    pub(super) local: LocalAccount,
    /// Whether its files have to be corrected.
    pub(super) is_wrong: bool,
    /// The other account that has their number now, and keeps them.
    pub(super) holder: Option<String>,
}

impl Verdict {
    /// The files have the numbers that they should have.
    pub(super) fn right(local: LocalAccount) -> Self {
        Self { local, is_wrong: false, holder: None }
    }
}

/// The verdicts on all uses of the census.
#[derive(Debug, Default)]
pub(super) struct Verdicts {
    known: BTreeMap<AccountUse, Verdict>,
    /// The uses that are to be looked up. An earlier verdict holds meanwhile.
    open: BTreeSet<AccountUse>,
    /// The uses that a new account could change.
    watched: BTreeSet<AccountUse>,
    /// The version of the local tables when all uses were last opened.
    version: Option<u64>,
    next_try_ms: u64,
    next_poll_ms: u64,
    next_full_ms: u64,
    next_refresh_ms: u64,
    patient_until_ms: u64,
}

impl Verdicts {
    pub(super) fn get(&self, used: &AccountUse) -> Option<&Verdict> {
        self.known.get(used)
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (&AccountUse, &Verdict)> {
        self.known.iter()
    }

    /// Has a use looked up in this pass.
    pub(super) fn open(&mut self, used: AccountUse) {
        self.open.insert(used);
        self.next_try_ms = 0;
    }

    /// Returns whether the verdict is new.
    pub(super) fn close(&mut self, used: AccountUse, verdict: Verdict) -> bool {
        self.open.remove(&used);
        if verdict.local.is_missing || matches!(used.account().1, Principal::Number(_)) {
            self.watched.insert(used.clone());
        } else {
            self.watched.remove(&used);
        }
        self.known.insert(used, verdict.clone()) != Some(verdict)
    }

    pub(super) fn forget(&mut self, used: &AccountUse) {
        self.known.remove(used);
        self.open.remove(used);
        self.watched.remove(used);
    }

    pub(super) fn is_complete(&self) -> bool {
        self.open.is_empty()
    }

    /// Whether answers are expected that may call for corrections.
    pub(super) fn delays_waits(&self, now_ms: u64) -> bool {
        !self.is_complete() && now_ms < self.patient_until_ms
    }

    fn is_empty(&self) -> bool {
        self.known.is_empty() && self.open.is_empty()
    }

    /// A client is about to rely on the verdicts.
    pub(super) fn refresh(&mut self, accounts: &mut Accounts, now_ms: u64) {
        if self.is_complete() && now_ms >= self.next_refresh_ms && !self.watched.is_empty() {
            accounts.forget_missing_names();
            self.open.clone_from(&self.watched);
            self.next_try_ms = 0;
            self.patient_until_ms = now_ms + PATIENCE_MS;
            self.next_refresh_ms = now_ms + WATCHFUL_MS;
        }
    }

    /// The uses to look up now.
    pub(super) fn due(&mut self, accounts: &mut Accounts, now_ms: u64) -> Vec<AccountUse> {
        if self.is_empty() {
            return Vec::new();
        }
        let version = accounts.version();
        if std::mem::replace(&mut self.version, version) != version {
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
            Some(now_ms + CALM_MS)
        } else {
            Some(self.next_poll_ms)
        }
    }
}
