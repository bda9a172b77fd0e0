//! Waits for a lock on a path, in turn.
//!
//! The cluster only grants or refuses a lock, so a script that takes it again at once would starve a client that polls.
//! So the next in line holds a second lock, the *gate*, and nobody keeps the lock without having passed the gate.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use pickbox_raft::clock;
use pickbox_store::name::RelPath;

use super::held_lock::{HeldLock, LockName};
use crate::client::NodeClient;
use crate::exit::CliError;

/// How long a waiter that was killed or stopped delays the others.
const GATE_TTL: Duration = Duration::from_secs(2);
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
    let (name, gate_name) = (LockName::Path(path.clone()), LockName::Named(format!("gate {path}")));
    let start = clock::now();
    let left =
        || until.map_or(Duration::MAX, |until| until.saturating_duration_since(clock::now()));
    let lock = attempt(node, &name, ttl)?;
    if left().is_zero() {
        return Ok(lock);
    }
    let mut gate = attempt(node, &gate_name, GATE_TTL)?;
    if lock.is_some() && gate.is_some() {
        return Ok(lock);
    }
    drop(lock);
    while gate.is_none() && !left().is_zero() {
        // A random pause gives each waiter the same chance.
        let share = u32::try_from(RandomState::new().hash_one(0_u8) % 100).unwrap_or(0);
        std::thread::sleep((pause(start) + PAUSE_MAX * share / 100).min(left()));
        gate = attempt(node, &gate_name, GATE_TTL)?;
    }
    let next_since = clock::now();
    loop {
        let is_last = left().is_zero();
        let lock = attempt(node, &name, ttl)?;
        if lock.is_some() || is_last {
            return Ok(lock);
        }
        std::thread::sleep(pause(next_since).min(left()));
    }
}

/// A pause that adds an eighth to the time waited, within the bounds.
fn pause(since: Instant) -> Duration {
    (clock::now().duration_since(since) / 8).clamp(PAUSE_MIN, PAUSE_MAX)
}

/// One attempt. If its answer is lost, the lock may be held by nobody until it expires, and the wait goes on.
fn attempt(
    node: &mut NodeClient,
    name: &LockName,
    ttl: Duration,
) -> Result<Option<HeldLock>, CliError> {
    match HeldLock::take_with(node, name, ttl, None) {
        Err(CliError::Refused { code, .. }) if code == "unknown" || code == "stopping" => {
            HeldLock::take_with(node, name, ttl, None)
        }
        other => other,
    }
}
