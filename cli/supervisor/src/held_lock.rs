//! A lock of the cluster that is renewed in the background, and the time until which it is certain to be held.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};
use pickbox_admin::Code;
use pickbox_admin::client::Target;
use pickbox_admin::files::client::{Client, FileError};
use pickbox_base::exit::CliError;
use pickbox_client::{NodeClient, failed};
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::ignored::OWN;
use pickbox_types::name::RelPath;
use twox_hash::XxHash3_64;

use crate::signals::start_without_signals;

/// A lock is renewed this often within its time, so that it survives an outage of nearly that time.
const RENEWALS: u32 = 10;
/// See [`certain`].
const UNCERTAIN_PART: u32 = 20;
/// The pause after a request that failed.
const RETRY: Duration = Duration::from_millis(50);
/// The longest wait for a release. A lock that cannot be released expires.
const RELEASE_MAX: Duration = Duration::from_secs(10);
/// The wait for the release of a lock that may have expired already.
const RELEASE_MIN: Duration = Duration::from_millis(500);

/// What a lock is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockName {
    /// A path with everything below it.
    Path(RelPath),
    /// A name. It blocks no file and no lock on a path.
    Named(String),
}

impl LockName {
    /// The locked path. A name becomes a path in the directory that is never replicated, which every version of the
    /// daemon can lock.
    pub(super) fn path(&self) -> Result<RelPath, CliError> {
        match self {
            Self::Path(path) => Ok(path.clone()),
            Self::Named(name) => {
                let hash = XxHash3_64::oneshot(name.as_bytes());
                let path = RelPath::new(format!("{OWN}/locks/{hash:016x}"));
                path.map_err(|error| CliError::Usage(error.to_string()))
            }
        }
    }
}

/// What the renewals have achieved.
#[derive(Debug)]
struct LockTerm {
    safe_until: Instant,
    /// Why the last renewal failed.
    trouble: Option<String>,
    /// The renewals ask for at least this time.
    least_ttl: Duration,
}

impl LockTerm {
    /// A renewal must not shorten the time on which the holder counts already.
    fn next_ttl(&self, usual: Duration, now: Instant) -> Duration {
        let left = self.safe_until.saturating_duration_since(now);
        usual.max(self.least_ttl).max(left * UNCERTAIN_PART / (UNCERTAIN_PART - 1))
    }
}

/// A lock that this process holds. Dropping it releases the lock.
#[derive(Debug)]
pub struct HeldLock {
    token: Index,
    term: Arc<Mutex<LockTerm>>,
    /// A message releases the lock. Without a sender, the renewals only stop.
    release: Option<Sender<()>>,
    /// Disconnects when the renewals have ended.
    ended: Receiver<()>,
}

impl HeldLock {
    /// Takes a lock; `None` if another client holds it.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses.
    pub fn try_take(
        target: &Target,
        name: &LockName,
        ttl: Duration,
    ) -> Result<Option<Self>, CliError> {
        Self::take_with(&mut NodeClient::connect(target)?, name, ttl, None)
    }

    /// Takes over a lock that an earlier process held; `None` if it has ended.
    ///
    /// # Errors
    /// If the node cannot be reached, or refuses.
    pub fn resume(
        target: &Target,
        name: &LockName,
        ttl: Duration,
        token: Index,
    ) -> Result<Option<Self>, CliError> {
        Self::take_with(&mut NodeClient::connect(target)?, name, ttl, Some(token))
    }

    /// Takes a lock, or with a token takes it over, through a client that waits for a daemon that restarts.
    pub(super) fn take_with(
        node: &mut NodeClient,
        name: &LockName,
        ttl: Duration,
        token: Option<Index>,
    ) -> Result<Option<Self>, CliError> {
        let path = name.path()?;
        let mut sent = clock::now();
        let mut answer = node.client.lock(&path, ttl, token);
        if let Some(token) = answer.as_ref().ok().copied()
            && clock::now() > sent + ttl / 2
        {
            // The request was delayed, so little of the lock's time is certain.
            sent = clock::now();
            answer = node.client.lock(&path, ttl, Some(token));
        }
        match answer {
            Ok(token) => Self::hold(&node.target, (path, token), ttl, sent).map(Some),
            Err(error) if error.has(Code::Locked) || error.has(Code::NoLock) => Ok(None),
            Err(error) => Err(failed(&node.target, error)),
        }
    }

    fn hold(
        target: &Target,
        (path, token): (RelPath, Index),
        ttl: Duration,
        sent: Instant,
    ) -> Result<Self, CliError> {
        let term =
            LockTerm { safe_until: sent + certain(ttl), trouble: None, least_ttl: Duration::ZERO };
        let term = Arc::new(Mutex::new(term));
        let mut client = Client::new(vec![target.clone()]);
        // Each attempt is timed by itself.
        client.patience = Duration::ZERO;
        let renewer = LockRenewer { client, path, token, ttl, term: Arc::clone(&term) };
        let ((release, releases), (end, ended)) = (bounded(1), bounded::<()>(0));
        start_without_signals("lock", move || {
            renewer.run(sent, &releases);
            drop(end);
        })?;
        Ok(Self { token, term, release: Some(release), ended })
    }

    /// The lock cannot have expired before this time. It is in the past once the lock is lost.
    #[must_use]
    pub fn safe_until(&self) -> Instant {
        term_of(&self.term).safe_until
    }

    /// Lets the next renewals ask for at least this time.
    pub(crate) fn set_least_ttl(&self, ttl: Duration) {
        term_of(&self.term).least_ttl = ttl;
    }

    /// Why the last renewal failed, if it did.
    #[must_use]
    pub fn trouble(&self) -> Option<String> {
        term_of(&self.term).trouble.clone()
    }

    /// The token, which a change below a locked path needs.
    #[must_use]
    pub fn token(&self) -> Index {
        self.token
    }

    /// Stops the renewals without a release: the lock lasts until it expires or is resumed.
    pub fn keep(mut self) {
        self.release = None;
    }
}

impl Drop for HeldLock {
    fn drop(&mut self) {
        if self.release.take().is_some_and(|release| release.send(()).is_ok()) {
            let left = self.safe_until().saturating_duration_since(clock::now());
            let _ = self.ended.recv_timeout(left.clamp(RELEASE_MIN, RELEASE_MAX));
        }
    }
}

/// The thread that renews a lock. It may hang in a request for long, so nobody depends on it to notice a loss.
struct LockRenewer {
    client: Client,
    path: RelPath,
    token: Index,
    ttl: Duration,
    term: Arc<Mutex<LockTerm>>,
}

impl LockRenewer {
    fn run(mut self, taken: Instant, releases: &Receiver<()>) {
        let mut due = taken + self.ttl / RENEWALS;
        loop {
            match releases.recv_deadline(due) {
                Ok(()) => return self.release(),
                Err(RecvTimeoutError::Disconnected) => return,
                Err(RecvTimeoutError::Timeout) => {}
            }
            // The leader starts the lock's time at some moment after this one.
            let sent = clock::now();
            let ttl = term_of(&self.term).next_ttl(self.ttl, sent);
            let answer = self.client.lock(&self.path, ttl, Some(self.token));
            let mut term = term_of(&self.term);
            term.trouble = answer.as_ref().err().map(FileError::to_string);
            match answer {
                Ok(_) => {
                    term.safe_until = term.safe_until.max(sent + certain(ttl));
                    due = sent + self.ttl / RENEWALS;
                }
                Err(error) if error.has(Code::NoLock) => {
                    term.safe_until = term.safe_until.min(sent);
                    return;
                }
                Err(_) => due = clock::now() + RETRY,
            }
        }
    }

    fn release(mut self) {
        let until = term_of(&self.term).safe_until.min(clock::now() + RELEASE_MAX);
        while self.client.unlock(&self.path, self.token).is_err() && clock::now() < until {
            std::thread::sleep(RETRY);
        }
    }
}

fn term_of(term: &Mutex<LockTerm>) -> MutexGuard<'_, LockTerm> {
    term.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The part of a lock's time that its holder may count on. The rest allows for clocks that run at different speeds, and
/// for the time that killing a command takes.
fn certain(ttl: Duration) -> Duration {
    ttl.saturating_sub(ttl / UNCERTAIN_PART)
}

/// The tokens of the locks that the caller holds, separated by spaces.
pub const TOKENS: &str = "PICKBOX_LOCK";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_longer_time_runs_out_and_is_never_cut_short() {
        let (now, [usual, long]) = (clock::now(), [10, 60].map(Duration::from_secs));
        let mut term = LockTerm { safe_until: now, trouble: None, least_ttl: long };
        assert_eq!(term.next_ttl(usual, now), long);
        (term.safe_until, term.least_ttl) = (now + certain(long), Duration::ZERO);
        let after = |seconds| term.next_ttl(usual, now + Duration::from_secs(seconds)).as_secs();
        assert_eq!([0, 19, 50].map(after), [60, 40, 10]);
    }
}
