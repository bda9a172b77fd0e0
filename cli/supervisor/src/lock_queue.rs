//! Waits for a lock on a path, in the order of arrival.
//!
//! The cluster only grants or refuses a lock, so a script that takes it again at once would starve a client that polls.
//! So each waiter holds a *ticket*: a lock below the path of the queue. Waiters read the list of locks, which writes
//! nothing to the log, and only the one with the oldest ticket asks for the real lock. The queue
//! decides only the order: the real lock alone keeps two holders apart.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use pickbox_admin::Code;
use pickbox_admin::files::LockReport;
use pickbox_admin::files::client::Client;
use pickbox_base::exit::CliError;
use pickbox_client::NodeClient;
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::name::{Name, RelPath};

use crate::held_lock::{HeldLock, LockName};
use crate::queue_place::{QueuePlace, SHORT_TTL};

/// How long a ticket lasts, unless it is challenged.
const TICKET_TTL: Duration = Duration::from_mins(1);
/// How long a waiter outlasts the absence of its daemon or of a majority.
const OUTAGE_MAX: Duration = Duration::from_mins(1);
/// The shortest pause between two looks.
const PAUSE_MIN: Duration = Duration::from_millis(5);
/// The longest one.
const PAUSE_MAX: Duration = Duration::from_millis(200);

/// Takes a lock as soon as it is this client's turn; `None` if another client still holds it at `until`.
///
/// # Errors
/// If the node refuses, or stays away for too long.
pub fn take_in_turn(
    node: &mut NodeClient,
    path: &RelPath,
    ttl: Duration,
    until: Option<Instant>,
) -> Result<Option<HeldLock>, CliError> {
    let left =
        || until.map_or(Duration::MAX, |until| until.saturating_duration_since(clock::now()));
    let mut waiter = Waiter::new(node, path, ttl)?;
    if waiter.queue.is_within(path) {
        // Its own ticket would be in the way.
        return waiter.take();
    }
    let mut answered_at = clock::now();
    while !left().is_zero() {
        match waiter.step() {
            Ok(None) => answered_at = clock::now(),
            Err(error) if waiter.outlasts(&error) && clock::now() < answered_at + OUTAGE_MAX => {
                std::thread::sleep(PAUSE_MAX.min(left()));
            }
            end => return end,
        }
        let pause = (clock::now().duration_since(waiter.since) / 8).clamp(PAUSE_MIN, PAUSE_MAX);
        std::thread::sleep(pause.min(left()));
    }
    waiter.take()
}

/// This client in the queue for one path. Dropping it gives its place up.
struct Waiter<'a> {
    node: &'a mut NodeClient,
    wanted: &'a RelPath,
    ttl: Duration,
    queue: RelPath,
    ticket: RelPath,
    renew_at: Instant,
    place: QueuePlace,
    /// Since when the place has been the same.
    since: Instant,
}

impl<'a> Waiter<'a> {
    fn new(node: &'a mut NodeClient, wanted: &'a RelPath, ttl: Duration) -> Result<Self, CliError> {
        let queue = LockName::Named(format!("queue {wanted}")).path()?;
        let number = RandomState::new().hash_one(std::process::id());
        let ticket = queue.join(&Name::made(format!("{number:016x}")));
        let (place, now) = (QueuePlace::default(), clock::now());
        Ok(Self { node, wanted, ttl, queue, ticket, renew_at: now, place, since: now })
    }

    /// Takes the lock if it is this client's turn, and otherwise keeps its place.
    fn step(&mut self) -> Result<Option<HeldLock>, CliError> {
        let asked_at = clock::now();
        let locks = self.node.ask(Client::locks)?;
        if self.advance(&locks)?
            && let Some(lock) = self.take()?
        {
            return Ok(Some(lock));
        }
        if self.place.own.is_none() || self.place.is_challenged || self.renew_at <= clock::now() {
            self.place.own = set_ticket(self.node, &self.ticket, TICKET_TTL, self.place.own)?;
            self.renew_at = asked_at + TICKET_TTL / 2;
        }
        Ok(None)
    }

    /// Whether the wait goes on after an error. A lock whose answer was lost is held by nobody until it expires.
    fn outlasts(&self, error: &CliError) -> bool {
        self.place.own.is_some() && error.is_transient()
            || matches!(error.code(), Some(Code::Unknown | Code::Stopping))
    }

    fn take(&mut self) -> Result<Option<HeldLock>, CliError> {
        HeldLock::take_with(self.node, &LockName::Path(self.wanted.clone()), self.ttl, None)
    }

    /// Notes the place, and challenges the tickets of a stalled queue. Returns whether it is this client's turn.
    fn advance(&mut self, locks: &[LockReport]) -> Result<bool, CliError> {
        let place = QueuePlace::of(locks, self.wanted, &self.queue, &self.ticket);
        if place != self.place {
            (self.place, self.since) = (place, clock::now());
        }
        for suspect in self.place.suspects(clock::now().duration_since(self.since)) {
            set_ticket(self.node, &suspect.path, SHORT_TTL, Some(suspect.token))?;
        }
        Ok(self.place.is_turn())
    }
}

/// Takes a ticket, or with its token sets its time; `None` if it has ended.
fn set_ticket(
    node: &mut NodeClient,
    ticket: &RelPath,
    ttl: Duration,
    token: Option<Index>,
) -> Result<Option<Index>, CliError> {
    match node.ask(|client| client.lock(ticket, ttl, token)) {
        Err(CliError::Refused { code: Code::Locked | Code::NoLock, .. }) => Ok(None),
        other => other.map(Some),
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        if let Some(token) = self.place.own {
            // If this fails, the ticket expires.
            let _ = self.node.client.unlock(&self.ticket, token);
        }
    }
}
