//! Waits until this host may run a service, and makes it the writer of the directory.
//!
//! A standby that could take over holds a *ticket*, a lock from which the status knows of it. When the service is free,
//! `precedence.rs` decides who goes first.

use std::time::Duration;

use pickbox_admin::Code;
use pickbox_admin::files::LockReport;
use pickbox_base::exit::CliError;
use pickbox_raft_core::ids::Index;
use pickbox_types::services::{
    HostTrouble, ServiceAction, ServiceOrder, ServiceRecord, TurnReport,
};
use pickbox_types::writers::{standby_node, standbys_path};

use super::precedence::{Sight, Tickets, Vacancy, Verdict, WRITER_PATIENCE};
use super::reports::condition_news;
use super::turn::Turn;
use super::{
    Action, Assignment, Context, Effect, Event, MemberReading, Outcome, Role, Time, Transition,
};

/// The pause between two looks at the locks.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The pause between two checks of the directory.
const CHECK_EVERY: Duration = Duration::from_secs(2);
/// A directory that takes longer to catch up is behind.
const CATCH_UP: Duration = Duration::from_secs(10);
/// How long a ticket outlasts its standby. Each renewal is an entry of the log.
const TICKET_TTL: Duration = Duration::from_mins(1);
/// A directory that cannot catch up for so long is reported.
const NOT_READY: Duration = Duration::from_secs(30);

/// This host, while it does not run the service.
#[derive(Debug, Default)]
pub(super) struct Standby {
    state: State,
    check_at: Time,
    tickets: Tickets,
    /// The latest time without a turn.
    vacancy: Option<Vacancy>,
    /// What the host lacks for the service.
    lack: Option<HostTrouble>,
    /// Since when the directory has not been able to catch up.
    behind_since: Option<Time>,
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
    Inspecting,
    ReadingRecord(Goal),
    CatchingUp(CatchUp, Goal),
    TakingTicket,
    ListingLocks,
    /// No lock is in the way.
    ReadingOrders,
    Surveying,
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
                self.enter(State::Inspecting, Action::Inspect)
            }
            (State::Connecting, _) => self.enter(State::ListingLocks, Action::ListLocks),
            (State::Inspecting, Event::Inspected(lack)) => {
                Self { lack, ..self }.enter(State::ReadingRecord(Goal::Ticket), Action::ReadRecord)
            }
            (State::ReadingRecord(goal), _) => self.begin_catch_up(goal, context),
            (State::TakingTicket, _) => self.end_check(readings.now),
            (State::ListingLocks, Event::Locks(locks)) => self.consider(&locks, context),
            (State::ReadingOrders, _) => self.follow_orders(context),
            (State::Surveying, Event::Members(members)) => self.contend(&members, context),
            (State::Inspecting | State::ListingLocks | State::Surveying, _) => {
                self.rest(LOOK_EVERY)
            }
            (State::TakingLock, _) => match &readings.lock {
                Some(lock) => {
                    self.enter(State::ReadingRecord(Goal::Claim(lock.token)), Action::ReadRecord)
                }
                None => self.rest(LOOK_EVERY),
            },
            (State::Claiming, _) => {
                if let Some(lock) = &readings.lock
                    && self.vacancy.as_ref().is_some_and(Vacancy::has_given_up)
                {
                    context.effects.push(Effect::Report(ServiceAction::Report(
                        lock.token,
                        TurnReport::GaveUpWaiting,
                    )));
                }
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
        Transition::To(Role::Standby(Box::new(Self { state, ..self })), action)
    }

    pub(super) fn rest(self, pause: Duration) -> Transition {
        self.enter(State::Resting, Action::Rest(pause))
    }

    fn begin_catch_up(self, goal: Goal, context: &mut Context<'_>) -> Transition {
        // Between the decision and the lock, a whole turn may have passed, or the writer may have barred a takeover.
        if let (Goal::Claim(_), Some(record)) = (goal, &context.readings.record)
            && (!self.vacancy.as_ref().is_some_and(|vacancy| vacancy.lasts(record))
                || record.awaited_turn().is_some_and(|turn| turn.node != context.assignment.node))
        {
            context.effects.push(Effect::ReleaseLock);
            return self.rest(LOOK_EVERY);
        }
        self.enter(State::CatchingUp(CatchUp::CheckingHealth, goal), Action::CheckHealth)
    }

    fn catch_up(
        self,
        stage: CatchUp,
        goal: Goal,
        event: Event,
        context: &mut Context<'_>,
    ) -> Transition {
        let unsent = context.readings.record.as_ref().and_then(ServiceRecord::unsent);
        // The last writer has the newest data, whether it is sent or not.
        let is_ahead = unsent.is_some_and(|turn| turn.node == context.assignment.node);
        if let Event::Failed(error) = event
            && !stage.tolerates(&error, is_ahead)
        {
            return self.fail(error, context);
        }
        if let Some(defect) = context.readings.health.defect.as_ref().filter(|it| it.is_failure()) {
            return self.fail(CliError::Cluster(defect.text.clone()), context);
        }
        let (stage, action) = match (stage, goal) {
            (CatchUp::CheckingHealth, _) => {
                let until = context.readings.now + CATCH_UP;
                (CatchUp::Refreshing { until }, Action::Refresh(until))
            }
            (CatchUp::Refreshing { until }, _) => (
                CatchUp::Flushing { until },
                Action::Flush(if is_ahead { context.readings.now } else { until }),
            ),
            (CatchUp::Flushing { until }, _) => (CatchUp::Waiting, Action::Wait(until)),
            (CatchUp::Waiting, Goal::Ticket) => return self.hold_ticket(context),
            (CatchUp::Waiting, Goal::Claim(token)) => {
                return self.enter(State::Claiming, Action::Claim(token));
            }
        };
        self.enter(State::CatchingUp(stage, goal), action)
    }

    fn hold_ticket(mut self, context: &mut Context<'_>) -> Transition {
        self.behind_since = None;
        self.report_trouble(context);
        report_setup(context);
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

    /// Tells the cluster whether this host could run the service, if the record says otherwise.
    fn report_trouble(&self, context: &mut Context<'_>) {
        let Assignment { node, name, .. } = context.assignment;
        let Some(record) = &context.readings.record else { return };
        let trouble = match (record.trouble_on(node), self.behind_since) {
            // The daemon ends this, when it has sent the changes.
            _ if record.awaited_turn().is_some_and(|turn| turn.node == *node) => return,
            (Some(HostTrouble::LeftBehind), Some(_)) => return,
            (_, Some(since)) if context.readings.now < since + NOT_READY => return,
            _ if self.lack.is_some() => self.lack,
            // Only a start can show that this is over.
            (Some(HostTrouble::FailedToStart), _) => return,
            (_, behind) => behind.and(Some(HostTrouble::NotReady)),
        };
        if record.hosts.get(node) != Some(&trouble) && record.order != ServiceOrder::Removed {
            context
                .effects
                .push(Effect::Report(ServiceAction::Stand { name: name.clone(), trouble }));
        }
    }

    fn consider(mut self, locks: &[LockReport], context: &mut Context<'_>) -> Transition {
        let Assignment { node, path, .. } = context.assignment;
        if locks.iter().any(|lock| lock.path.overlaps(path)) {
            self.vacancy.iter_mut().for_each(Vacancy::interrupt);
            self.tell(format!("{node} stands by for {path}."), context);
            return self.rest(LOOK_EVERY);
        }
        self.tickets = tickets(locks, context);
        self.enter(State::ReadingOrders, Action::ReadRecord)
    }

    fn follow_orders(mut self, context: &mut Context<'_>) -> Transition {
        let Some(record) = &context.readings.record else { return self.contend(&[], context) };
        let state = match record.order {
            ServiceOrder::Run | ServiceOrder::Move { .. } => {
                // The survey can take a second, which counts towards the head starts.
                self.vacancy = Some(self.take_vacancy(record, context.readings.now));
                return self.enter(State::Surveying, Action::Survey);
            }
            ServiceOrder::Stop => "is stopped. `pickbox service start NAME` starts it",
            ServiceOrder::Adding(_) => "waits for `pickbox service add` on its first host",
            ServiceOrder::Restoring { .. } => "waits for a restore of its directory to finish",
            ServiceOrder::Removed => {
                "was removed. Run `pickbox service remove NAME` on this host too"
            }
        };
        self.vacancy = None;
        self.tell(format!("the service {} {state}.", record.label()), context);
        self.rest(CHECK_EVERY / 4)
    }

    fn take_vacancy(&mut self, record: &ServiceRecord, now: Time) -> Vacancy {
        self.vacancy
            .take()
            .filter(|it| it.lasts(record))
            .unwrap_or_else(|| Vacancy::new(record, now))
    }

    /// Asks for the lock, unless another host goes first.
    fn contend(mut self, members: &[MemberReading], context: &mut Context<'_>) -> Transition {
        let (assignment, now, unknown) =
            (context.assignment, context.readings.now, ServiceRecord::default());
        let record = context.readings.record.as_ref().unwrap_or(&unknown);
        let vacancy = self.take_vacancy(record, now);
        let differences = context.readings.details.settings.differences();
        self.tickets.differing = differences.map(|it| it.node.to_owned()).collect();
        let sight = Sight { assignment, now, record, members, tickets: &self.tickets };
        match self.vacancy.insert(vacancy).judge(&sight) {
            Verdict::Take => self.enter(State::TakingLock, Action::TakeLock(assignment.ttl)),
            Verdict::Defer => self.rest(LOOK_EVERY),
            Verdict::AwaitAdmin(node) => {
                let message = format!(
                    "waiting for {node}, because it was paused or its cuts have failed, so only it has the last \
                     changes in {}. `pickbox status` shows how to go on without them.",
                    assignment.path
                );
                self.tell(message, context);
                self.rest(CHECK_EVERY / 4)
            }
            Verdict::AwaitWriter(node) => {
                let (seconds, path) = (WRITER_PATIENCE.as_secs(), &assignment.path);
                self.tell(
                    format!("waiting up to {seconds} s for the last changes of {node} in {path}."),
                    context,
                );
                self.rest(CHECK_EVERY / 4)
            }
        }
    }

    fn fail(mut self, error: CliError, context: &mut Context<'_>) -> Transition {
        if is_final(&error) {
            return exit(Err(error), context);
        }
        context.effects.push(Effect::ReleaseLock);
        // A restart of the daemon is no reason to lose the place.
        if !error.is_transient() {
            context.effects.push(Effect::ReleaseTicket);
            self.behind_since.get_or_insert(context.readings.now);
            self.report_trouble(context);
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
    fn tolerates(self, error: &CliError, is_ahead: bool) -> bool {
        match self {
            Self::Refreshing { .. } => true,
            Self::Flushing { .. } => match error.code() {
                Some(Code::Partial | Code::TimedOut) => is_ahead,
                code => code == Some(Code::NotWriter),
            },
            Self::CheckingHealth | Self::Waiting => false,
        }
    }
}

/// Tells the cluster of this host's addresses, unless another supervisor runs the service here.
fn report_setup(context: &mut Context<'_>) {
    let Some(record) = &context.readings.record else { return };
    let runs_here = record.running().is_some_and(|turn| turn.node == context.assignment.node);
    if !runs_here && record.order != ServiceOrder::Removed {
        context.effects.extend(condition_news(None, context).map(Effect::Report));
    }
}

fn exit(result: Result<Outcome, CliError>, context: &mut Context<'_>) -> Transition {
    context.effects.extend([Effect::ReleaseLock, Effect::Disconnect, Effect::ReleaseTicket]);
    Transition::Exit(result)
}

/// The tickets of the other hosts.
fn tickets(locks: &[LockReport], context: &Context<'_>) -> Tickets {
    let (standbys, mut tickets) = (standbys_path(&context.assignment.path), Tickets::default());
    for lock in locks {
        let node = standby_node(&standbys, &lock.path);
        let Some(node) = node.filter(|node| *node != context.assignment.node) else { continue };
        if context.readings.ticket.as_ref().is_none_or(|own| lock.token < own.token) {
            tickets.older.insert(node.clone());
        }
        tickets.all.insert(node, lock.token);
    }
    tickets
}

/// Whether waiting cannot help: the rights or the version are lacking, or another rule is in the way.
fn is_final(error: &CliError) -> bool {
    use Code::{BadRequest, Conflict, Denied, TooLarge, UnknownCommand};
    matches!(error.code(), Some(BadRequest | Conflict | Denied | TooLarge | UnknownCommand))
}
