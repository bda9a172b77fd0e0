//! A name service for tests, which can fail and hang.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use rustix::io::Errno;

use crate::name_service::{AccountQuery, AccountReply, NameService, Patience};

/// How a [`FakeNameService`] treats queries about any account but root.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ServiceHealth {
    /// It answers.
    #[default]
    Up,
    /// It reports an error.
    Failing,
    /// It keeps the queries until its health changes.
    Hanging,
}

/// The accounts of another host, the same for users and groups. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct FakeNameService(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    accounts: Vec<(String, u32)>,
    health: ServiceHealth,
    open: VecDeque<AccountQuery>,
    asked: usize,
    version: Option<u64>,
}

impl FakeNameService {
    /// A service with these names and numbers.
    #[must_use]
    pub fn new(accounts: &[(&str, u32)]) -> Self {
        let service = Self::default();
        service.set_accounts(accounts);
        service
    }

    /// A service that says that its accounts never change.
    #[must_use]
    pub fn fixed(accounts: &[(&str, u32)]) -> Self {
        let service = Self::default();
        service.set_accounts_silently(accounts);
        service
    }

    /// Replaces the accounts, as `useradd` does.
    pub fn set_accounts(&self, accounts: &[(&str, u32)]) {
        self.set_accounts_silently(accounts);
        *self.state().version.get_or_insert(0) += 1;
    }

    /// Replaces the accounts, as a directory server does: only a look-up shows it.
    pub fn set_accounts_silently(&self, accounts: &[(&str, u32)]) {
        self.state().accounts =
            accounts.iter().map(|(name, id)| ((*name).to_owned(), *id)).collect();
    }

    /// Changes how it treats queries, also those that it has kept.
    pub fn set_health(&self, health: ServiceHealth) {
        self.state().health = health;
    }

    /// How many queries it has received.
    #[must_use]
    pub fn asked(&self) -> usize {
        self.state().asked
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl NameService for FakeNameService {
    fn version(&self) -> Option<u64> {
        self.state().version
    }

    fn ask(&mut self, query: &AccountQuery) {
        let mut state = self.state();
        state.asked += 1;
        state.open.push_back(query.clone());
    }

    fn reply(&mut self, _: Patience) -> Option<(AccountQuery, AccountReply)> {
        let mut state = self.state();
        let hangs = state.health == ServiceHealth::Hanging;
        let at = state.open.iter().position(|query| !hangs || is_about(query, "root", 0))?;
        let query = state.open.remove(at)?;
        if state.health == ServiceHealth::Failing && !is_about(&query, "root", 0) {
            return Some((query, Err(Errno::CONNREFUSED)));
        }
        let found = state.accounts.iter().find(|(name, id)| is_about(&query, name, *id)).cloned();
        Some((query, Ok(found)))
    }
}

fn is_about(query: &AccountQuery, name: &str, id: u32) -> bool {
    match query {
        AccountQuery::NameOf(_, asked) => *asked == id,
        AccountQuery::IdOf(_, asked) => asked == name,
    }
}
