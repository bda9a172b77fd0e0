//! Users and groups of this host: translates the names in the log to numbers, and back.
//!
//! The answers come from a [`NameService`], which may ask a directory server, and so may fail or
//! hang. A look-up without an answer is [`AccountUnknown`], never "no such account". Answers are
//! cached, and stay valid between two calls of [`Accounts::set_time`]. A change of the local tables drops them.
//!
//! With [`AccountMapping::ByNumber`], numbers are taken as they are, and no owner waits for a look-up.

#[cfg(any(test, feature = "simulated"))]
pub(crate) mod fake;
mod rights;

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use rustix::io::Errno;

use crate::name_service::{AccountQuery, AccountReply, BlockingNameService, NameService, Patience};
use pickbox_types::access_list::Principal;
use pickbox_types::owner::{Account, AccountKind, AccountMapping, Ids, Owner};

/// Most cached look-ups; beyond that the answers are dropped.
const ANSWERS_MAX: usize = 65_536;
/// How long an answer is used, so that changes of accounts are noticed.
const ANSWER_MS: u64 = 60_000;
/// Time after which a failed look-up is repeated.
const RETRY_MS: u64 = 5_000;
/// Time after which a look-up without a reply is repeated.
const TIMEOUT_MS: u64 = 30_000;
/// Time between two removals of old answers.
const SWEEP_MS: u64 = 1_000;
/// Least time between two checks whether the local tables have changed.
const VERSION_MS: u64 = 10;
/// Most look-ups in progress; each takes a thread. Repeated ones get only half of them, so that
/// accounts that hang leave room for the others.
pub const LOOKUPS_MAX: usize = 32;

/// A look-up that has no answer: the account may or may not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountUnknown {
    /// The look-up.
    pub query: AccountQuery,
    /// Its last error; `None` if the name service has not replied yet.
    pub error: Option<Errno>,
}

impl AccountUnknown {
    /// The longest time until the look-up is repeated, in milliseconds.
    #[must_use]
    pub fn retry_ms(&self) -> u64 {
        if self.error.is_some() { RETRY_MS } else { TIMEOUT_MS }
    }
}

impl fmt::Display for AccountUnknown {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = self
            .error
            .map_or("has not been answered yet".to_owned(), |errno| format!("failed: {errno}"));
        let (query, secs) = (&self.query, self.retry_ms() / 1_000);
        let table = if query.kind() == AccountKind::User { "passwd" } else { "group" };
        write!(
            f,
            "the lookup of {query} {what}; it is retried every {secs} s. If this lasts, \
             check the name service with `getent {table}`"
        )
    }
}

/// The state of one look-up.
#[derive(Clone, Debug)]
enum Lookup {
    Answered { account: Option<(String, u32)>, until_ms: u64 },
    Open { error: Option<Errno>, retry_ms: u64 },
}

impl Lookup {
    fn is_root(&self) -> bool {
        matches!(self, Self::Answered { account: Some((name, 0)), .. } if name == "root")
    }
}

/// What a user or group of the log is on this host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalAccount {
    /// The number that stands for it; `None` if its ACL entries are left out.
    pub id: Option<u32>,
    /// Whether the host lacks the name, or has given a number without a name to an account.
    pub is_missing: bool,
}

/// Numbers that go on standing for accounts of the log, although this host has given them to other accounts.
pub type KeptNumbers = BTreeMap<(AccountKind, Principal), u32>;

/// The accounts of this host, with a cache.
#[derive(Debug)]
pub struct Accounts {
    lookups: HashMap<AccountQuery, Lookup>,
    service: Box<dyn NameService>,
    mapping: AccountMapping,
    /// Queries that the service has not replied to.
    in_progress: usize,
    now_ms: u64,
    next_sweep_ms: u64,
    /// The [`NameService::version`] for which the answers hold.
    version: Option<u64>,
    next_version_ms: u64,
    kept: KeptNumbers,
}

impl Accounts {
    /// The system's accounts. A look-up blocks the caller.
    #[must_use]
    pub fn of_host(mapping: AccountMapping) -> Self {
        Self::new(Box::<BlockingNameService>::default(), mapping)
    }

    /// How it finds the accounts that the log means.
    #[must_use]
    pub fn mapping(&self) -> AccountMapping {
        self.mapping
    }

    /// Accounts from this name service.
    #[must_use]
    pub fn with_service(service: Box<dyn NameService>) -> Self {
        Self::new(service, AccountMapping::ByName)
    }

    /// Accounts from this name service, mapped in this way.
    #[must_use]
    pub fn new(service: Box<dyn NameService>, mapping: AccountMapping) -> Self {
        let (lookups, version) = (HashMap::new(), service.version());
        Self {
            lookups,
            service,
            mapping,
            in_progress: 0,
            now_ms: 0,
            next_sweep_ms: 0,
            version,
            next_version_ms: 0,
            kept: KeptNumbers::new(),
        }
    }

    /// Accounts of another host, for tests.
    #[cfg(any(test, feature = "simulated"))]
    #[must_use]
    pub fn fake(accounts: &[(&str, u32)]) -> Self {
        Self::with_service(Box::new(fake::FakeNameService::new(accounts)))
    }

    /// Drops expired answers, and takes in the replies that came late.
    pub fn set_time(&mut self, now_ms: u64) {
        self.now_ms = now_ms;
        if now_ms >= self.next_sweep_ms {
            self.next_sweep_ms = now_ms + SWEEP_MS;
            let (has_room, is_busy) = (self.lookups.len() < ANSWERS_MAX, self.awaits_replies());
            self.lookups.retain(|_, lookup| match lookup {
                // Root stays, so that its files pass even if all look-ups in progress hang.
                _ if lookup.is_root() => true,
                Lookup::Answered { until_ms, .. } => has_room && now_ms < *until_ms,
                // One that may still hang must not count as new when it is repeated.
                Lookup::Open { retry_ms, .. } => {
                    has_room && is_busy || now_ms < *retry_ms + ANSWER_MS
                }
            });
        }
        while self.take_reply(Patience::None) {}
    }

    /// Whether the number that an account of the log has here can change.
    #[must_use]
    pub fn may_change(&self) -> bool {
        self.mapping == AccountMapping::ByName && self.version.is_some()
    }

    /// The present [`NameService::version`]. Answers from an earlier one are dropped.
    pub fn version(&mut self) -> Option<u64> {
        if self.may_change() && self.now_ms >= self.next_version_ms {
            self.next_version_ms = self.now_ms + VERSION_MS;
            let version = self.service.version();
            if std::mem::replace(&mut self.version, version) != version {
                self.lookups.retain(|_, it| it.is_root() || matches!(it, Lookup::Open { .. }));
            }
        }
        self.version
    }

    /// Drops the answers that no account has a name. A directory server does not announce new accounts.
    pub fn forget_missing_names(&mut self) {
        self.lookups.retain(|query, lookup| {
            !matches!(
                (query, lookup),
                (AccountQuery::IdOf(..), Lookup::Answered { account: None, .. })
            )
        });
    }

    /// Translates these accounts to these numbers until the next call, whatever the name service says.
    pub fn keep(&mut self, kept: KeptNumbers) {
        self.kept = kept;
    }

    /// The name of the account that has the number `id` here, unless that is root or `who`.
    ///
    /// # Errors
    /// When a look-up has no answer.
    pub fn other_holder(
        &mut self,
        kind: AccountKind,
        who: &Principal,
        id: u32,
    ) -> Result<Option<String>, AccountUnknown> {
        if id == 0
            || self.mapping == AccountMapping::ByNumber
            || self.found_id(kind, who)? == Some(id)
        {
            return Ok(None);
        }
        // Names and numbers are cached apart, so the number may still lead to `who`.
        Ok(match self.principal(kind, id)? {
            Principal::Name(name) if Principal::Name(name.clone()) != *who => Some(name),
            _ => None,
        })
    }

    /// Whether replies of the name service are outstanding.
    #[must_use]
    pub fn awaits_replies(&self) -> bool {
        self.in_progress > 0
    }

    /// The owner as the log has it: names and numbers, with an empty name if there is none.
    ///
    /// # Errors
    /// When a look-up has no answer.
    pub fn describe(&mut self, ids: Ids) -> Result<Option<Owner>, AccountUnknown> {
        let mut account = |kind, id| match (self.account(kind, id), self.mapping) {
            // The name is only for nodes that map by name. They give a number without one to no account.
            (Err(_), AccountMapping::ByNumber) => Ok(Account::new(String::new(), id)),
            (found, _) => found,
        };
        let user = account(AccountKind::User, ids.uid);
        let group = account(AccountKind::Group, ids.gid);
        Ok(user?.zip(group?).map(|(user, group)| Owner { user, group }))
    }

    /// The numbers of an owner on this host; see [`Self::owner_id`].
    ///
    /// # Errors
    /// When a look-up has no answer.
    pub fn resolve(&mut self, owner: &Owner) -> Result<Ids, AccountUnknown> {
        let uid = self.owner_id(AccountKind::User, &owner.user);
        let gid = self.owner_id(AccountKind::Group, &owner.group);
        Ok(Ids { uid: uid?, gid: gid? })
    }

    /// The number of an owning user or group on this host: by name if there is such an account, else
    /// by number if no account has it. Otherwise it is root, so that no other account gets the file.
    ///
    /// # Errors
    /// When a look-up has no answer.
    pub fn owner_id(&mut self, kind: AccountKind, owner: &Account) -> Result<u32, AccountUnknown> {
        if self.mapping == AccountMapping::ByNumber {
            return Ok(owner.id());
        }
        if let Some(id) = self.kept_id(kind, || owner.principal()) {
            return Ok(id);
        }
        if !owner.name().is_empty()
            && let Some(id) = self.named(kind, owner.name())?
        {
            return Ok(id);
        }
        Ok(self.unnamed(kind, owner.id())?.unwrap_or_else(|| {
            log::debug!("event=owner_unknown account=\"{owner}\"");
            0
        }))
    }

    /// What an owning user or group is here, for files that have the number `held`. If the account is missing, they keep
    /// that number while it is free: a name service may deny its accounts while it starts.
    ///
    /// # Errors
    /// When a look-up has no answer.
    pub fn local_owner(
        &mut self,
        kind: AccountKind,
        owner: &Account,
        held: u32,
    ) -> Result<LocalAccount, AccountUnknown> {
        let mut id = self.owner_id(kind, owner)?;
        let is_missing = self.mapping == AccountMapping::ByName
            && owner.id() != 0
            && self.found_id(kind, &owner.principal())?.is_none();
        if is_missing && held != 0 && self.unnamed(kind, held)?.is_some() {
            id = held;
        }
        Ok(LocalAccount { id: Some(id), is_missing })
    }

    /// What a user or group of an access list is here.
    ///
    /// # Errors
    /// When the look-up has no answer.
    pub fn local_principal(
        &mut self,
        kind: AccountKind,
        who: &Principal,
    ) -> Result<LocalAccount, AccountUnknown> {
        let is_missing = self.found_id(kind, who)?.is_none();
        Ok(LocalAccount { id: self.id_of(kind, who)?, is_missing })
    }

    /// A user or group of an access list, as the log has it.
    ///
    /// # Errors
    /// When the look-up has no answer.
    pub fn principal(&mut self, kind: AccountKind, id: u32) -> Result<Principal, AccountUnknown> {
        if self.mapping == AccountMapping::ByNumber {
            return Ok(Principal::Number(id));
        }
        Ok(match self.account(kind, id)? {
            Some(account) if !account.name().is_empty() => {
                Principal::Name(account.name().to_owned())
            }
            _ => Principal::Number(id),
        })
    }

    /// The number of a user or group on this host: by name, or the same number if no account has
    /// it.
    ///
    /// # Errors
    /// When the look-up has no answer.
    pub fn id_of(
        &mut self,
        kind: AccountKind,
        who: &Principal,
    ) -> Result<Option<u32>, AccountUnknown> {
        self.kept_id(kind, || who.clone())
            .map_or_else(|| self.found_id(kind, who), |id| Ok(Some(id)))
    }

    fn kept_id(&self, kind: AccountKind, who: impl FnOnce() -> Principal) -> Option<u32> {
        if self.kept.is_empty() { None } else { self.kept.get(&(kind, who())).copied() }
    }

    fn found_id(
        &mut self,
        kind: AccountKind,
        who: &Principal,
    ) -> Result<Option<u32>, AccountUnknown> {
        match who {
            _ if who.is_placeholder() => Ok(None),
            Principal::Name(name) => self.named(kind, name),
            Principal::Number(id) if self.mapping == AccountMapping::ByNumber => Ok(Some(*id)),
            Principal::Number(id) => self.unnamed(kind, *id),
        }
    }

    /// The name and number of an account, if it exists. Starts the look-up, or repeats it when that
    /// is due.
    ///
    /// # Errors
    /// When the look-up has no answer.
    pub fn look_up(
        &mut self,
        query: &AccountQuery,
    ) -> Result<Option<(String, u32)>, AccountUnknown> {
        if !self.lookups.get(query).is_some_and(Lookup::is_root) {
            self.version();
        }
        match self.lookups.get(query) {
            None if self.in_progress < LOOKUPS_MAX => self.ask(query, None, Patience::Brief),
            Some(Lookup::Open { error, retry_ms })
                if *retry_ms <= self.now_ms && self.in_progress < LOOKUPS_MAX / 2 =>
            {
                self.ask(query, *error, Patience::None);
            }
            _ => {}
        }
        let error = match self.lookups.get(query) {
            Some(Lookup::Answered { account, .. }) => return Ok(account.clone()),
            Some(Lookup::Open { error, .. }) => *error,
            None => None,
        };
        Err(AccountUnknown { query: query.clone(), error })
    }

    fn ask(&mut self, query: &AccountQuery, error: Option<Errno>, patience: Patience) {
        let retry_ms = self.now_ms + TIMEOUT_MS;
        self.lookups.insert(query.clone(), Lookup::Open { error, retry_ms });
        self.in_progress += 1;
        self.service.ask(query);
        while self.take_reply(patience) {
            if !matches!(self.lookups.get(query), Some(Lookup::Open { error: None, .. })) {
                break;
            }
        }
    }

    fn take_reply(&mut self, patience: Patience) -> bool {
        let reply = if self.awaits_replies() { self.service.reply(patience) } else { None };
        let Some((query, reply)) = reply else { return false };
        self.in_progress -= 1;
        self.note_reply(query, reply);
        true
    }

    fn note_reply(&mut self, query: AccountQuery, reply: AccountReply) {
        let lookup = match (self.lookups.get(&query), reply) {
            // The look-up was repeated, and the other reply came first.
            (Some(Lookup::Answered { .. }), _) => return,
            (_, Ok(account)) => Lookup::Answered { account, until_ms: self.now_ms + ANSWER_MS },
            (before, Err(errno)) => {
                if !matches!(before, Some(Lookup::Open { error: Some(_), .. })) {
                    log::warn!("event=account_unknown account=\"{query}\" error=\"{errno}\"");
                }
                Lookup::Open { error: Some(errno), retry_ms: self.now_ms + RETRY_MS }
            }
        };
        self.lookups.insert(query, lookup);
    }

    fn account(&mut self, kind: AccountKind, id: u32) -> Result<Option<Account>, AccountUnknown> {
        let found = self.look_up(&AccountQuery::NameOf(kind, id))?;
        let named = found.and_then(|(name, _)| Account::new(name, id));
        Ok(named.or_else(|| Account::new(String::new(), id)))
    }

    /// This number, if no account here has it.
    fn unnamed(&mut self, kind: AccountKind, id: u32) -> Result<Option<u32>, AccountUnknown> {
        Ok(self.account(kind, id)?.filter(|account| account.name().is_empty()).map(|_| id))
    }

    fn named(&mut self, kind: AccountKind, name: &str) -> Result<Option<u32>, AccountUnknown> {
        Ok(self.look_up(&AccountQuery::IdOf(kind, name.to_owned()))?.map(|(_, id)| id))
    }
}

#[cfg(test)]
mod tests {
    use super::fake::{FakeNameService, ServiceHealth};
    use super::*;

    fn owner(name: &str, id: u32) -> Owner {
        let account = Account::new(name.to_owned(), id).unwrap();
        Owner { user: account.clone(), group: account }
    }

    fn ids(id: u32) -> Ids {
        Ids { uid: id, gid: id }
    }

    fn accounts(health: ServiceHealth) -> (Accounts, FakeNameService) {
        let service = FakeNameService::new(&[("root", 0), ("alice", 2000), ("bob", 1000)]);
        service.set_health(health);
        (Accounts::with_service(Box::new(service.clone())), service)
    }

    /// Source: the security design: owners by name, then by number.
    #[test]
    fn a_name_counts_before_a_number() {
        let (mut here, _) = accounts(ServiceHealth::Up);
        assert_eq!(here.resolve(&owner("alice", 1000)), Ok(ids(2000)), "not bob's");
        assert_eq!(here.resolve(&owner("carol", 1001)), Ok(ids(1001)), "nobody has that name");
        assert_eq!(here.resolve(&owner("", 7)), Ok(ids(7)));
        for taken in [owner("dave", 1000), owner("", 2000)] {
            assert_eq!(here.resolve(&taken), Ok(ids(0)), "the number is bob's or alice's here");
        }
        assert_eq!(here.describe(ids(1000)), Ok(Some(owner("bob", 1000))));
        assert_eq!(here.describe(ids(1)), Ok(Some(owner("", 1))));
        assert_eq!(here.describe(ids(u32::MAX)), Ok(None));
    }

    /// Source: a container writes as a number that each host calls differently.
    #[test]
    fn by_number_no_name_counts_and_no_owner_waits() {
        for (health, name) in [(ServiceHealth::Up, "bob"), (ServiceHealth::Failing, "")] {
            let mut here = Accounts { mapping: AccountMapping::ByNumber, ..accounts(health).0 };
            assert_eq!(here.resolve(&owner("alice", 1000)), Ok(ids(1000)));
            assert_eq!(here.resolve(&owner("", 2000)), Ok(ids(2000)));
            assert_eq!(here.describe(ids(1000)), Ok(Some(owner(name, 1000))));
            assert_eq!(here.principal(AccountKind::User, 1000), Ok(Principal::Number(1000)));
            assert_eq!(here.id_of(AccountKind::Group, &Principal::Number(1000)), Ok(Some(1000)));
        }
    }

    #[test]
    fn answers_are_kept_until_they_expire() {
        let (mut here, _) = accounts(ServiceHealth::Up);
        assert_eq!(here.resolve(&owner("carol", 5)), Ok(ids(5)));
        here.service = Box::new(FakeNameService::new(&[("carol", 6)]));
        here.set_time(ANSWER_MS - SWEEP_MS);
        assert_eq!(here.resolve(&owner("carol", 5)), Ok(ids(5)));
        here.set_time(ANSWER_MS);
        assert_eq!(here.resolve(&owner("carol", 5)), Ok(ids(6)));
        assert_eq!(here.describe(ids(6)), Ok(Some(owner("carol", 6))));
    }

    /// Source: `getpwnam_r(3)` tells an error from "not found".
    #[test]
    fn a_failed_look_up_is_unknown_and_is_repeated_later() {
        let (mut here, service) = accounts(ServiceHealth::Failing);
        let unknown = here.resolve(&owner("alice", 1000)).unwrap_err();
        assert!(unknown.to_string().starts_with("the lookup of user 'alice' failed"), "{unknown}");
        assert!(here.describe(ids(1000)).is_err());
        service.set_health(ServiceHealth::Up);
        assert_eq!(here.resolve(&owner("alice", 1000)), Err(unknown));
        assert_eq!(service.asked(), 4, "the error is remembered");
        here.set_time(RETRY_MS);
        assert_eq!(here.resolve(&owner("alice", 1000)), Ok(ids(2000)));
    }

    #[test]
    fn look_ups_that_hang_are_bounded_and_leave_room_for_others() {
        let (mut here, service) = accounts(ServiceHealth::Hanging);
        for round in 0..100 {
            here.set_time(round * TIMEOUT_MS);
            assert_eq!(here.principal(AccountKind::User, 2000).unwrap_err().error, None);
        }
        assert!(service.asked() <= LOOKUPS_MAX / 2, "{}", service.asked());
        assert_eq!(here.resolve(&owner("root", 0)), Ok(ids(0)));
        for id in 1..100 {
            assert!(here.describe(ids(id)).is_err());
        }
        assert_eq!(here.in_progress, LOOKUPS_MAX);
        here.set_time(200 * TIMEOUT_MS);
        assert_eq!(here.resolve(&owner("root", 0)), Ok(ids(0)));
        service.set_health(ServiceHealth::Up);
        here.set_time(200 * TIMEOUT_MS + 1);
        assert_eq!(here.principal(AccountKind::User, 2000), Ok(Principal::Name("alice".into())));
        assert!(!here.awaits_replies());
    }

    /// The system's own tables: the name of number 0 leads back to number 0.
    #[test]
    fn the_accounts_of_the_system_are_found() {
        let mut here = Accounts::of_host(AccountMapping::ByName);
        let root = here.describe(ids(0)).unwrap().unwrap();
        assert_eq!((root.user.name(), root.user.id()), ("root", 0));
        assert_eq!(here.resolve(&owner("root", 12345)).unwrap().uid, 0);
        assert_eq!(here.resolve(&owner("no-such-account", 12345)).unwrap().uid, 12345);
    }
}
