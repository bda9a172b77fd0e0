//! What the machine and its driver tell each other.

use std::process::ExitStatus;
use std::time::Duration;

use pickbox_admin::Code;
use pickbox_admin::files::LockReport;
use pickbox_admin::files::client::PartialFlush;
use pickbox_base::exit::CliError;
use pickbox_raft_core::ids::Index;
use pickbox_types::services::{
    HostTrouble, Maintenance, MoveFailure, ServiceAction, ServiceDetails, ServiceRecord, TurnReport,
};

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
    /// Whether that was SIGTERM or SIGINT. A service may take the other signals as requests to reload.
    pub is_terminated: bool,
    /// The cluster's record of the service, as it was last read. During a turn, the driver keeps it up to date.
    pub record: Option<ServiceRecord>,
    /// Its details, likewise.
    pub details: ServiceDetails,
    /// Its maintenance, likewise.
    pub maintenance: Option<Maintenance>,
    /// Whether the service and this host can do their job.
    pub health: Health,
    /// What the service has done since [`Action::StartService`].
    pub progress: Progress,
    /// The result of the latest [`Effect::SendAhead`] or [`Effect::SendRest`], once it has one.
    pub sent: Option<Result<(), SendFailure>>,
}

/// What a running service has done.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    /// Whether its start is complete.
    pub has_started: bool,
    /// How often it has failed, if its manager restarts it.
    pub crashes: u32,
    /// Whether [`Effect::SetMaintenance`] is in force, so that a part that stops does not end the service.
    pub is_in_maintenance: bool,
}

/// What the driver observes of the service and of its host.
#[derive(Clone, Debug, Default)]
pub struct Health {
    /// The latest check, without those that a pause has spoiled.
    pub check: Option<CheckResult>,
    /// When the processes of the service were last seen to compute, or to use the disk.
    pub worked_at: Time,
    /// The worst that is wrong with this host.
    pub defect: Option<Defect>,
    /// The standbys that the status lists, the most current first. They are read only during a turn.
    pub standbys: Vec<String>,
}

/// One run of the check.
#[derive(Clone, Debug)]
pub struct CheckResult {
    /// When it began.
    pub began: Time,
    /// How it failed, if it did.
    pub failure: Option<String>,
}

/// What is wrong with a host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Defect {
    /// Its kind.
    pub kind: DefectKind,
    /// What it is, as a clause.
    pub text: String,
}

/// The kinds of defects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefectKind {
    /// The disk is full, or fails.
    Disk,
    /// An address of the service cannot be reached on this host.
    Link,
    /// The disk works, but slowly.
    SlowDisk,
}

impl Defect {
    /// Whether the service cannot do its job on this host.
    #[must_use]
    pub fn is_failure(&self) -> bool {
        self.kind != DefectKind::SlowDisk
    }
}

/// Why a flush has left changes out.
#[derive(Clone, Debug)]
pub struct SendFailure {
    /// The kind of these changes.
    pub kind: MoveFailure,
    /// The node's explanation.
    pub text: String,
}

impl From<CliError> for SendFailure {
    fn from(error: CliError) -> Self {
        let kind = match &error {
            CliError::Refused { code: Code::Partial, text } => match PartialFlush::parse(text) {
                Some(partial) if partial.others == 0 => MoveFailure::Open,
                _ => MoveFailure::Held,
            },
            _ => MoveFailure::Unsent,
        };
        Self { kind, text: error.to_string() }
    }
}

/// A member of the cluster, as this host sees it.
#[derive(Clone, Debug)]
pub struct MemberReading {
    /// Its name.
    pub node: String,
    /// Whether it votes.
    pub is_voter: bool,
    /// Zero if it has just answered, and otherwise the age of its last answer. `None` if it is not connected, or has never
    /// answered.
    pub silent_for: Option<Duration>,
}

/// A lock that the driver renews.
#[derive(Clone, Debug)]
pub struct LockReading {
    /// Its token, which is higher than that of each earlier lock.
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
    /// Tell the cluster about the service, in the background and in order. It may fail.
    Report(ServiceAction),
    /// Ask the service to stop, as SIGTERM to the supervisor does.
    StopService,
    /// Begin or end the time in which parts of the service may be stopped. [`Progress`] shows when that is in force.
    SetMaintenance(bool),
    /// Flush the directory of a running service by this time, in the background, and give the other hosts time to catch up.
    SendAhead(Time),
    /// Flush the directory by this time, in the background.
    SendRest(Time),
}

/// Work that ends with an [`Event`]: `Done` or `Failed`, unless it names another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Wait for so long, or for a request to stop.
    Rest(Duration),
    /// Connect to the node, unless there is a connection.
    Connect,
    /// Stop the service if somebody else has started it, and keep others from starting it.
    KeepStopped,
    /// Find out whether this host has what the service needs, as [`Event::Inspected`].
    Inspect,
    /// Read the record of the service from the node's own state into the [`Readings`].
    ReadRecord,
    /// Ask the members whether they are there, as [`Event::Members`].
    Survey,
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
    /// Put the addresses of the service on their links, and announce them. The kernel removes them by this time.
    TakeAddresses(Time),
    /// Remove them, or wait until the kernel has.
    DropAddresses,
    /// Start the service with this deadline. If that is too near, the event is [`Event::Overdue`].
    StartService(Time),
    /// Move the deadline of the service and its addresses to this time, pass signals on, and watch the service for a moment. If it has ended, the event is
    /// [`Event::Exited`] or [`Event::Overdue`].
    WatchService(Time),
    /// End all processes that are left of the service, and then the guard.
    EndService,
    /// Tell the cluster about the turn with this token.
    Report(Index, TurnReport),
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
    /// The cluster has these members.
    Members(Vec<MemberReading>),
    /// This is wrong with the service on this host, if anything.
    Inspected(Option<HostTrouble>),
    /// All processes of the service ended before its deadline.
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
