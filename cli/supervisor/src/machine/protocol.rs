//! What the machine and its driver tell each other.

use std::process::ExitStatus;
use std::time::Duration;

use pickbox_admin::files::LockReport;
use pickbox_host::exit::CliError;
use pickbox_store::files::Index;

/// The time since a moment that the driver chooses, on a monotonic clock.
pub type Time = Duration;

/// The values that change in the background. The driver reads them just before each step.
#[derive(Clone, Debug, Default)]
pub struct Readings {
    /// The current time.
    pub now: Time,
    /// The lock of the service, from when it is taken until it is released or abandoned.
    pub lock: Option<LockReading>,
    /// The ticket, likewise.
    pub ticket: Option<LockReading>,
    /// Whether somebody has tried to end the supervisor. It stays true.
    pub is_told_to_stop: bool,
}

/// A lock that the driver renews.
#[derive(Clone, Debug)]
pub struct LockReading {
    /// The index of the entry that granted it.
    pub token: Index,
    /// It cannot have expired before this time.
    pub safe_until: Time,
    /// Why the last renewal failed, if it did.
    pub trouble: Option<String>,
}

/// The result of a step.
#[derive(Debug)]
pub struct Step {
    /// The driver carries these out first, in order.
    pub effects: Vec<Effect>,
    /// What follows them.
    pub next: Next,
}

/// Whether the supervisor goes on.
#[derive(Debug)]
pub enum Next {
    /// The driver performs the action, and passes its result to the next step.
    Perform(Action),
    /// The supervisor has ended.
    Exit(Result<Outcome, CliError>),
}

/// Work that has no result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Print a message.
    Say(String),
    /// Close the connection of [`Action::Connect`].
    Disconnect,
    /// Release the ticket, if there is one.
    ReleaseTicket,
    /// Release the lock, if there is one.
    ReleaseLock,
    /// Stop renewing the lock, and let it expire.
    AbandonLock,
}

/// Work that ends with an [`Event`]: `Done` or `Failed`, unless it names another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Wait for so long, or for a request to stop.
    Rest(Duration),
    /// Connect to the node, unless there is a connection.
    Connect,
    /// Stop the service if somebody else has started it.
    KeepStopped,
    /// Fail if the node could not send the changes of the service, although none may be waiting yet.
    CheckHealth,
    /// Give the node a moment to apply the latest entries. A node that is away has until this time to return.
    Refresh(Time),
    /// Commit the changes in the directory by this time.
    Flush(Time),
    /// Bring the directory up to date by this time.
    Wait(Time),
    /// Try to take a ticket that lasts for so long after each renewal. The [`Readings`] show whether it was granted.
    TakeTicket(Duration),
    /// List the locks of the cluster, as [`Event::Locks`].
    ListLocks,
    /// Try to take the lock, in the same way as a ticket.
    TakeLock(Duration),
    /// Make this host the writer of the directory, with the token of the lock.
    Claim(Index),
    /// Start the guard, which ends the service by its deadline even if the supervisor is suspended or dead.
    StartGuard,
    /// Start the service with this deadline. If that is too near, the event is [`Event::Overdue`].
    StartService(Time),
    /// Move the deadline to this time, pass signals on, and watch the service for a moment. If it has ended, the event is
    /// [`Event::Exited`] or [`Event::Overdue`].
    WatchService(Time),
    /// End all processes that are left of the service, and then the guard.
    EndService,
}

/// The result of an [`Action`].
#[derive(Debug)]
pub enum Event {
    /// It succeeded.
    Done,
    /// It failed.
    Failed(CliError),
    /// The cluster has these locks.
    Locks(Vec<LockReport>),
    /// The command of the service ended before its deadline.
    Exited(ExitStatus),
    /// The service was ended or not started, because of its deadline.
    Overdue,
}

/// How a supervisor ended, if it did not fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It was told to stop. A service that ran was ended by that signal.
    Stopped,
    /// The service ended with a status of its own.
    Exited(ExitStatus),
}
