//! Waits for a lock on a path, in the order of arrival.
//!
//! The cluster only grants or refuses a lock, so a script that takes it again at once would starve a client that polls.
//! So each waiter holds a *ticket*: a lock below the path of the queue. An attempt to lock the whole queue is refused
//! with the path of the oldest ticket, and only its holder asks for the real lock. This works with every version of the
//! daemon, and the ticket of a waiter that dies expires.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use pickbox_raft::clock;
use pickbox_store::name::{Name, RelPath};

use super::held_lock::{HeldLock, LockName};
use crate::client::NodeClient;
use crate::exit::CliError;

/// How long a waiter that was killed or stopped delays the others.
const TICKET_TTL: Duration = Duration::from_secs(3);
/// The shortest pause between two attempts. Each attempt is an entry of the log.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The longest one.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Takes a lock as soon as it is this client's turn; `None` if another client still holds it at `until`.
pub(crate) fn take_in_turn(
    node: &mut NodeClient,
    path: &RelPath,
    ttl: Duration,
    until: Option<Instant>,
) -> Result<Option<HeldLock>, CliError> {
    let name = LockName::Path(path.clone());
    let left =
        || until.map_or(Duration::MAX, |until| until.saturating_duration_since(clock::now()));
    let mut queue = LockQueue::of(path)?;
    let lock = attempt(node, &name, ttl)?;
    if left().is_zero() || lock.is_some() && queue.is_next(node)? {
        return Ok(lock);
    }
    drop(lock);
    let (mut since, mut is_next) = (clock::now(), false);
    while !left().is_zero() {
        queue.join(node)?;
        if !is_next && queue.is_next(node)? {
            (since, is_next) = (clock::now(), true);
        }
        if is_next && let Some(lock) = attempt(node, &name, ttl)? {
            return Ok(Some(lock));
        }
        let pause = (clock::now().duration_since(since) / 8).clamp(PAUSE_MIN, PAUSE_MAX);
        std::thread::sleep(pause.min(left()));
    }
    attempt(node, &name, ttl)
}

/// The waiters for one path, and this client's place among them. Dropping it gives the place up.
#[derive(Debug)]
struct LockQueue {
    path: RelPath,
    ticket_path: RelPath,
    ticket: Option<HeldLock>,
}

impl LockQueue {
    fn of(locked: &RelPath) -> Result<Self, CliError> {
        let path = LockName::Named(format!("queue {locked}")).path()?;
        let number = RandomState::new().hash_one(std::process::id());
        let ticket_path = path.join(&Name::made(format!("{number:016x}")));
        Ok(Self { path, ticket_path, ticket: None })
    }

    /// Takes a ticket, unless this client has a valid one.
    fn join(&mut self, node: &mut NodeClient) -> Result<(), CliError> {
        if self.ticket.as_ref().is_none_or(HeldLock::is_lost) {
            self.ticket = attempt(node, &LockName::Path(self.ticket_path.clone()), TICKET_TTL)?;
        }
        Ok(())
    }

    /// Whether nobody has waited longer than this client.
    fn is_next(&self, node: &mut NodeClient) -> Result<bool, CliError> {
        match node.ask(|client| client.lock(&self.path, TICKET_TTL, None)) {
            Ok(token) => {
                // If this fails, it expires.
                let _ = node.client.unlock(&self.path, token);
                Ok(true)
            }
            Err(CliError::Refused { code, text }) if code == "locked" => {
                Ok(text.contains(&self.ticket_path.to_string()))
            }
            Err(error) if is_answer_lost(&error) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

/// One attempt. If its answer is lost, the lock may be held by nobody until it expires, and the wait goes on.
fn attempt(
    node: &mut NodeClient,
    name: &LockName,
    ttl: Duration,
) -> Result<Option<HeldLock>, CliError> {
    match HeldLock::take_with(node, name, ttl, None) {
        Err(error) if is_answer_lost(&error) => HeldLock::take_with(node, name, ttl, None),
        other => other,
    }
}

fn is_answer_lost(error: &CliError) -> bool {
    matches!(error, CliError::Refused { code, .. } if code == "unknown" || code == "stopping")
}
