//! Waits until this host may run a service, and makes it the writer of the directory.
//!
//! A standby that could take over holds a *ticket*, a lock from which the status knows of it. When the service is free,
//! the older tickets go first. So a service that fails here moves on, although this host comes back at once.

use std::collections::BTreeSet;
use std::time::Duration;

use pickbox_admin::Code;
use pickbox_admin::files::LockReport;
use pickbox_host::exit::CliError;
use pickbox_store::files::Index;
use pickbox_store::writers::{standby_node, standbys_path};

use super::turn::Turn;
use super::{Action, Assignment, Context, Effect, Event, Outcome, Role, Time, Transition};

/// The pause between two looks at the locks.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The pause between two checks of the directory.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// A directory that takes longer to catch up is behind.
const CATCH_UP: Duration = Duration::from_secs(10);
/// How long a ticket outlasts its standby. Each renewal is an entry of the log.
const TICKET_TTL: Duration = Duration::from_mins(1);
/// The head start of each older ticket. Its standby may be dead.
const HEAD_START: Duration = Duration::from_millis(400);

/// This host, while it does not run the service.
#[derive(Debug, Default)]
pub(super) struct Standby {
    state: State,
    check_at: Time,
    /// Since when no lock has been in the way.
    free_since: Option<Time>,
    /// The last message, which is not repeated.
    said: String,
}

/// What the standby is doing.
#[derive(Clone, Copy, Debug, Default)]
enum State {
    #[default]
    Starting,
    Resting,
    Connecting,
    KeepingStopped,
    CatchingUp(CatchUp, Goal),
    TakingTicket,
    ListingLocks,
    TakingLock,
    Claiming,
    /// The former writer may have sent changes until the rule was set.
    AwaitingLastChanges,
    /// The last look for a request to stop.
    Ready,
}

/// The steps that make the directory equal to the cluster's. Changes of this host are sent if it still is the writer, and
/// are set aside otherwise. They fail on a host that is paused, full or behind.
#[derive(Clone, Copy, Debug)]
enum CatchUp {
    CheckingHealth,
    /// A flush reports what this node knows, so the node has to know the latest writer first.
    Refreshing {
        until: Time,
    },
    Flushing {
        until: Time,
    },
    Waiting,
}

/// What follows when the directory has caught up.
#[derive(Clone, Copy, Debug)]
enum Goal {
    Ticket,
    /// This host holds the lock with this token.
    Claim(Index),
}

impl Standby {
    pub(super) fn step(self, event: Event, context: &mut Context<'_>) -> Transition {
        let readings = context.readings;
        match (self.state, event) {
            (State::CatchingUp(stage, goal), event) => self.catch_up(stage, goal, event, context),
            (State::Starting, Event::Failed(error)) => exit(Err(error), context),
            (_, Event::Failed(error)) => self.fail(error, context),
            (State::Starting, _) => self.rest(Duration::ZERO),
            (State::Resting | State::Ready, _) if readings.is_told_to_stop => {
                exit(Ok(Outcome::Stopped), context)
            }
            (State::Resting, _) => self.enter(State::Connecting, Action::Connect),
            (State::Connecting, _) if self.check_at <= readings.now => {
                self.enter(State::KeepingStopped, Action::KeepStopped)
            }
            (State::Connecting, _) => self.enter(State::ListingLocks, Action::ListLocks),
            (State::KeepingStopped, _) => self.begin_catch_up(Goal::Ticket),
            (State::TakingTicket, _) => self.end_check(readings.now),
            (State::ListingLocks, Event::Locks(locks)) => self.consider(&locks, context),
            (State::ListingLocks, _) => self.rest(LOOK_EVERY),
            (State::TakingLock, _) => match &readings.lock {
                Some(lock) => self.begin_catch_up(Goal::Claim(lock.token)),
                None => self.rest(LOOK_EVERY),
            },
            (State::Claiming, _) => {
                self.enter(State::AwaitingLastChanges, Action::Wait(readings.now + CATCH_UP))
            }
            (State::AwaitingLastChanges, _) => {
                self.enter(State::Ready, Action::Rest(Duration::ZERO))
            }
            (State::Ready, _) => {
                context.effects.extend([Effect::Disconnect, Effect::ReleaseTicket]);
                Turn::begin(context)
            }
        }
    }

    fn enter(self, state: State, action: Action) -> Transition {
        Transition::To(Role::Standby(Self { state, ..self }), action)
    }

    fn rest(self, pause: Duration) -> Transition {
        self.enter(State::Resting, Action::Rest(pause))
    }

    fn begin_catch_up(self, goal: Goal) -> Transition {
        self.enter(State::CatchingUp(CatchUp::CheckingHealth, goal), Action::CheckHealth)
    }

    fn catch_up(
        self,
        stage: CatchUp,
        goal: Goal,
        event: Event,
        context: &mut Context<'_>,
    ) -> Transition {
        if let Event::Failed(error) = event
            && !stage.tolerates(&error)
        {
            return self.fail(error, context);
        }
        let (stage, action) = match (stage, goal) {
            (CatchUp::CheckingHealth, _) => {
                let until = context.readings.now + CATCH_UP;
                (CatchUp::Refreshing { until }, Action::Refresh(until))
            }
            (CatchUp::Refreshing { until }, _) => {
                (CatchUp::Flushing { until }, Action::Flush(until))
            }
            (CatchUp::Flushing { until }, _) => (CatchUp::Waiting, Action::Wait(until)),
            (CatchUp::Waiting, Goal::Ticket) => return self.hold_ticket(context),
            (CatchUp::Waiting, Goal::Claim(token)) => {
                return self.enter(State::Claiming, Action::Claim(token));
            }
        };
        self.enter(State::CatchingUp(stage, goal), action)
    }

    fn hold_ticket(self, context: &mut Context<'_>) -> Transition {
        let now = context.readings.now;
        if context.readings.ticket.as_ref().is_some_and(|ticket| now < ticket.safe_until) {
            return self.end_check(now);
        }
        context.effects.push(Effect::ReleaseTicket);
        self.enter(State::TakingTicket, Action::TakeTicket(TICKET_TTL))
    }

    fn end_check(mut self, now: Time) -> Transition {
        self.check_at = now + CHECK_EVERY;
        self.enter(State::ListingLocks, Action::ListLocks)
    }

    /// Asks for the lock if the service is free, and the older tickets have had their head start.
    fn consider(mut self, locks: &[LockReport], context: &mut Context<'_>) -> Transition {
        let Assignment { node, path, ttl } = context.assignment;
        if locks.iter().any(|lock| lock.path.overlaps(path)) {
            self.free_since = None;
            self.tell(format!("{node} stands by for {path}."), context);
            return self.rest(LOOK_EVERY);
        }
        let now = context.readings.now;
        let ahead = u32::try_from(nodes_ahead(locks, context)).unwrap_or(u32::MAX);
        if now < *self.free_since.get_or_insert(now) + HEAD_START.saturating_mul(ahead) {
            return self.rest(LOOK_EVERY);
        }
        self.enter(State::TakingLock, Action::TakeLock(*ttl))
    }

    fn fail(mut self, error: CliError, context: &mut Context<'_>) -> Transition {
        if is_final(&error) {
            return exit(Err(error), context);
        }
        context.effects.push(Effect::ReleaseLock);
        // A restart of the daemon is no reason to lose the place.
        if !error.is_transient() {
            context.effects.push(Effect::ReleaseTicket);
        }
        context.effects.push(Effect::Disconnect);
        self.check_at = context.readings.now;
        self.tell(format!("cannot take over {} now: {error}", context.assignment.path), context);
        self.rest(if error.is_transient() { LOOK_EVERY } else { CHECK_EVERY / 4 })
    }

    fn tell(&mut self, message: String, context: &mut Context<'_>) {
        if message != self.said {
            context.effects.push(Effect::Say(message.clone()));
            self.said = message;
        }
    }
}

impl CatchUp {
    fn tolerates(self, error: &CliError) -> bool {
        match self {
            Self::Refreshing { .. } => true,
            Self::Flushing { .. } => error.code() == Some(Code::NotWriter),
            Self::CheckingHealth | Self::Waiting => false,
        }
    }
}

fn exit(result: Result<Outcome, CliError>, context: &mut Context<'_>) -> Transition {
    context.effects.extend([Effect::ReleaseLock, Effect::Disconnect, Effect::ReleaseTicket]);
    Transition::Exit(result)
}

/// The number of other hosts with an older ticket.
fn nodes_ahead(locks: &[LockReport], context: &Context<'_>) -> usize {
    let standbys = standbys_path(&context.assignment.path);
    let own = context.readings.ticket.as_ref();
    let older = locks.iter().filter(|lock| own.is_none_or(|own| lock.token < own.token));
    let nodes = older.filter_map(|lock| standby_node(&standbys, &lock.path));
    nodes.filter(|node| *node != context.assignment.node).collect::<BTreeSet<_>>().len()
}

/// Whether waiting cannot help: the rights or the version are lacking, or another rule is in the way.
fn is_final(error: &CliError) -> bool {
    use Code::{BadRequest, Conflict, Denied, TooLarge, UnknownCommand};
    matches!(error.code(), Some(BadRequest | Conflict | Denied | TooLarge | UnknownCommand))
}
