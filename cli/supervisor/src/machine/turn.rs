//! One turn as the writer: runs the service while the lock is safe, and sends its last changes.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use pickbox_host::exit::CliError;

use super::{Action, Assignment, Context, Effect, Event, Outcome, Role, Time, Transition};

/// How long the last changes may take. The lock is renewed meanwhile.
const LAST_FLUSH: Duration = Duration::from_mins(2);

/// What the writer is doing.
#[derive(Debug)]
pub(super) enum Turn {
    StartingGuard,
    Running,
    /// The processes that are left of the service are being ended.
    Ending(Cause),
    Flushing(ExitStatus),
}

/// Why a turn ends.
#[derive(Debug)]
pub(super) enum Cause {
    Exited(ExitStatus),
    LockRanOut,
    /// The command could not be started or watched.
    Failed(CliError),
}

impl Turn {
    pub(super) fn begin(context: &mut Context<'_>) -> Transition {
        let Assignment { node, path, .. } = context.assignment;
        let message = format!("{node} is the writer of {path} now, and starts the service.");
        context.effects.push(Effect::Say(message));
        Self::StartingGuard.with(Action::StartGuard)
    }

    pub(super) fn step(self, event: Event, context: &mut Context<'_>) -> Transition {
        let readings = context.readings;
        let deadline = readings.lock.as_ref().map_or(Time::ZERO, |lock| lock.safe_until);
        let end = |cause| Self::Ending(cause).with(Action::EndService);
        match (self, event) {
            (Self::StartingGuard | Self::Ending(_), Event::Failed(error))
            | (Self::Ending(Cause::Failed(error)), _) => release(Err(error), context),
            (Self::StartingGuard, _) => Self::Running.with(Action::StartService(deadline)),
            (Self::Running, Event::Exited(status)) => end(Cause::Exited(status)),
            (Self::Running, Event::Overdue) => end(Cause::LockRanOut),
            (Self::Running, Event::Failed(error)) => end(Cause::Failed(error)),
            (Self::Running, _) => Self::Running.with(Action::WatchService(deadline)),
            (Self::Ending(Cause::LockRanOut), _) => abandon(context),
            (Self::Ending(Cause::Exited(status)), _) => {
                Self::Flushing(status).with(Action::Flush(readings.now + LAST_FLUSH))
            }
            (Self::Flushing(_), Event::Failed(error)) => {
                context.effects.push(Effect::Say(format!(
                    "the service has ended, but not all of its changes in {} were sent. If another host takes \
                     over, they are set aside on this one.",
                    context.assignment.path
                )));
                release(Err(error), context)
            }
            (Self::Flushing(status), _)
                if readings.is_told_to_stop && is_by_stop_signal(status) =>
            {
                release(Ok(Outcome::Stopped), context)
            }
            (Self::Flushing(status), _) => release(Ok(Outcome::Exited(status)), context),
        }
    }

    fn with(self, action: Action) -> Transition {
        Transition::To(Role::Writer(self), action)
    }
}

fn release(result: Result<Outcome, CliError>, context: &mut Context<'_>) -> Transition {
    context.effects.push(Effect::ReleaseLock);
    Transition::Exit(result)
}

/// Gives up a lock that was not renewed in time. A release would only wait for the same daemon.
fn abandon(context: &mut Context<'_>) -> Transition {
    context.effects.push(Effect::AbandonLock);
    let why = context.readings.lock.as_ref().and_then(|lock| lock.trouble.as_deref());
    Transition::Exit(Err(CliError::Cluster(format!(
        "The service was stopped, because its lock could not be renewed within {} s: {}. Another host may take over. \
         Start this command again to stand by.",
        context.assignment.ttl.as_secs(),
        why.unwrap_or("the daemon did not answer, or this process was suspended")
    ))))
}

/// Whether SIGHUP, SIGINT or SIGTERM ended a command. Containers, shells and Java report the signal as an exit code.
fn is_by_stop_signal(status: ExitStatus) -> bool {
    matches!(status.signal().or(status.code().map(|code| code - 128)), Some(1 | 2 | 15))
}
