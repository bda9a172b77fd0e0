//! A lock that a thread renews, as in `held_lock.rs` of the supervisor.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use pickbox_base::exit::CliError;
use pickbox_raft_core::ids::Index;
use pickbox_supervisor::machine::{LockReading, Time};
use pickbox_types::files::{FileAnswer, FileQuery, FileRefusal};
use pickbox_types::name::RelPath;

use super::client::unexpected;
use super::system::System;

const RENEWALS: u32 = 10;
const RETRY: Duration = Duration::from_millis(50);
const RELEASE_MIN: Duration = Duration::from_millis(500);
const RELEASE_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Renewing,
    Releasing,
    Ended,
}

pub(super) struct HeldLock {
    system: Rc<System>,
    path: RelPath,
    ttl: Duration,
    token: Index,
    safe_until: Cell<Time>,
    state: Cell<State>,
}

fn request(path: &RelPath, ttl: Duration, renew: Option<Index>) -> FileQuery {
    let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
    FileQuery::Lock { path: path.clone(), ttl_ms, renew }
}

/// The part of a lock's time that its holder counts on.
fn certain(ttl: Duration) -> Duration {
    ttl.saturating_sub(ttl / 20)
}

impl HeldLock {
    /// Takes a lock; `None` if another client holds it.
    pub(super) async fn try_take(
        system: Rc<System>,
        path: RelPath,
        ttl: Duration,
    ) -> Result<Option<Rc<Self>>, CliError> {
        system.connect()?;
        let mut sent = system.now();
        let mut answer = system.ask_patiently(request(&path, ttl, None)).await?;
        if let FileAnswer::Locked { token } = answer
            && system.now() > sent + ttl / 2
        {
            sent = system.now();
            answer = system.ask_patiently(request(&path, ttl, Some(token))).await?;
        }
        let token = match answer {
            FileAnswer::Locked { token } => token,
            FileAnswer::Not(FileRefusal::Locked { .. } | FileRefusal::NoLock) => return Ok(None),
            other => return Err(unexpected(&other)),
        };
        let (safe_until, state) = (Cell::new(sent + certain(ttl)), Cell::new(State::Renewing));
        let lock = Rc::new(Self { system, path, ttl, token, safe_until, state });
        lock.system.spawn(lock.clone().renew(sent));
        Ok(Some(lock))
    }

    pub(super) fn reading(&self) -> LockReading {
        LockReading { token: self.token, safe_until: self.safe_until.get(), trouble: None }
    }

    pub(super) fn abandon(&self) {
        self.state.set(State::Ended);
    }

    pub(super) async fn release(&self) {
        if self.state.get() == State::Renewing {
            self.state.set(State::Releasing);
        }
        let left = self.safe_until.get().saturating_sub(self.system.now());
        self.system
            .wait(left.clamp(RELEASE_MIN, RELEASE_MAX), || self.state.get() == State::Ended)
            .await;
    }

    async fn renew(self: Rc<Self>, taken: Time) {
        let Self { system, safe_until, state, .. } = &*self;
        let mut due = taken + self.ttl / RENEWALS;
        loop {
            system.wait(due.saturating_sub(system.now()), || state.get() != State::Renewing).await;
            match state.get() {
                State::Renewing => {}
                State::Releasing => return self.unlock().await,
                State::Ended => return,
            }
            let sent = system.now();
            match system.ask_files(request(&self.path, self.ttl, Some(self.token))).await {
                Ok(FileAnswer::Locked { .. }) => {
                    safe_until.set(sent + certain(self.ttl));
                    due = sent + self.ttl / RENEWALS;
                }
                Ok(FileAnswer::Not(FileRefusal::NoLock)) => {
                    safe_until.set(safe_until.get().min(sent));
                    state.set(State::Ended);
                }
                _ => due = system.now() + RETRY,
            }
        }
    }

    async fn unlock(&self) {
        let until = self.safe_until.get().min(self.system.now() + RELEASE_MAX);
        let unlock = FileQuery::Unlock { path: self.path.clone(), token: self.token };
        while self.system.ask_files(unlock.clone()).await.is_err() && self.system.now() < until {
            self.system.sleep(RETRY).await;
        }
        self.state.set(State::Ended);
    }
}
