//! One turn as the writer: runs the service while the lock is safe, obeys the admin, and sends the last changes.

use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::Duration;

use pickbox_base::exit::CliError;
use pickbox_raft_core::ids::Index;
use pickbox_types::services::{MoveFailure, ServiceOrder, TurnEnd, TurnReport};

use super::care::{Assessment, Care, Remedy};
use super::checks::Origin;
use super::maintenance::MaintenanceTimer;
use super::reports::Reports;
use super::standby::Standby;
use super::{
    Action, Assignment, Context, Effect, Event, Outcome, Readings, Role, SendFailure, Time,
    Transition,
};

/// How long the last changes may take when the supervisor ends. The lock is renewed meanwhile.
const LAST_FLUSH: Duration = Duration::from_mins(2);
/// How long the changes may take before a move stops the service, and again afterwards.
const MOVE_FLUSH: Duration = Duration::from_mins(1);
/// How long a service that may hang has to stop, if its own limit is not shorter.
const HUNG_STOP: Duration = Duration::from_secs(20);
/// The time for the answer of a flush that has timed out.
const ANSWER: Duration = Duration::from_secs(3);
/// The pause between two looks at the last flush.
const LOOK_EVERY: Duration = Duration::from_millis(20);
/// A service that ends so soon after its start has not worked.
const EARLY: Duration = Duration::from_secs(10);
/// The code of a shell for a command that cannot be run.
const CANNOT_RUN: u8 = 127;
/// The code of a shell for a command that got SIGKILL.
const KILLED: u8 = 137;

/// This host, while it has the service.
#[derive(Debug, Default)]
pub(super) struct Turn {
    stage: Stage,
    reports: Reports,
    care: Care,
    maintenance: MaintenanceTimer,
    /// The latest one. It stays while the service stops.
    assessment: Assessment,
    /// The failures that the manager of the service does not count: those before its last start, and failed checks.
    former_crashes: u32,
    /// Whether they include that this start does not work.
    has_counted_start: bool,
    started_at: Option<Time>,
    /// Whether the service has outlasted its start without a failure.
    has_worked: bool,
    /// The move for which the changes are being sent ahead.
    preparing: Option<Index>,
    stop: Option<Stop>,
    /// The writer that the log has named in place of this host.
    successor: Option<String>,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    StartingGuard,
    TakingAddresses,
    Running,
    /// The processes that are left of the service are being ended.
    Ending(Result<ExitStatus, CliError>),
    /// The same, because the lock is running out, or the log names another writer.
    Abandoning,
    /// The addresses are being removed, after `Ending` with this result, or else after `Abandoning`.
    DroppingAddresses(Option<Result<ExitStatus, CliError>>),
    Flushing {
        end: Result<ExitStatus, CliError>,
        until: Time,
    },
    /// The supervisor then exits with this result, or stands by.
    Reporting(Option<Result<Outcome, CliError>>),
}

/// The service was asked to stop.
#[derive(Clone, Copy, Debug)]
struct Stop {
    reason: Reason,
    /// When it was asked, and how long it has until it is killed.
    since: Time,
    limit: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    Signal,
    Order,
    /// Its check has kept failing, so it starts again.
    Check,
    /// The move that the entry with this index has ordered.
    Move(Index),
}

impl Turn {
    pub(super) fn begin(context: &mut Context<'_>) -> Transition {
        let Assignment { node, path, .. } = context.assignment;
        context.announce(format!("{node} is the writer of {path} now, and starts the service."));
        let turn = Self { care: Care::new(context.readings), ..Self::default() };
        turn.enter(Stage::StartingGuard, Action::StartGuard)
    }

    pub(super) fn step(mut self, event: Event, context: &mut Context<'_>) -> Transition {
        if self.successor.is_none() {
            self.successor = successor(context).map(str::to_owned);
        }
        match (std::mem::take(&mut self.stage), event) {
            (Stage::StartingGuard | Stage::Ending(_), Event::Failed(error)) => {
                self.leave(Some(Err(error)), context)
            }
            (Stage::TakingAddresses | Stage::Running, Event::Failed(error)) => self.end(Err(error)),
            (Stage::TakingAddresses | Stage::Running, Event::Overdue) => {
                self.enter(Stage::Abandoning, Action::EndService)
            }
            (Stage::StartingGuard, _) if has_addresses(context) => self
                .enter(Stage::TakingAddresses, Action::TakeAddresses(safe_until(context.readings))),
            (Stage::StartingGuard | Stage::TakingAddresses, _) => {
                self.enter(Stage::Running, Action::StartService(safe_until(context.readings)))
            }
            (Stage::Running, _) if self.successor.is_some() => {
                self.enter(Stage::Abandoning, Action::EndService)
            }
            (Stage::Running, Event::Exited(status)) => self.end(Ok(status)),
            (Stage::Running, _) => self.watch(context),
            (Stage::Abandoning, _) => self.leave(None, context),
            (Stage::Ending(end), _) if self.reason(context.readings) == Some(Reason::Check) => {
                self.start_again(&end, context)
            }
            (Stage::Ending(end), _) => self.leave(Some(end), context),
            (Stage::DroppingAddresses(None), _) => self.abandon(context),
            (Stage::DroppingAddresses(Some(end)), _) => self.flush(end, context),
            (Stage::Flushing { end, until }, _) => match flush_result(until, context.readings) {
                Some(sent) => self.conclude(end, sent, context),
                None => self.enter(Stage::Flushing { end, until }, Action::Rest(LOOK_EVERY)),
            },
            (Stage::Reporting(result), _) => release(result, context),
        }
    }

    fn enter(self, stage: Stage, action: Action) -> Transition {
        Transition::To(Role::Writer(Box::new(Self { stage, ..self })), action)
    }

    fn end(self, end: Result<ExitStatus, CliError>) -> Transition {
        self.enter(Stage::Ending(end), Action::EndService)
    }

    /// No process of the service is left. Without an `end`, the lock is running out.
    fn leave(
        self,
        end: Option<Result<ExitStatus, CliError>>,
        context: &mut Context<'_>,
    ) -> Transition {
        match end {
            _ if has_addresses(context) => {
                self.enter(Stage::DroppingAddresses(end), Action::DropAddresses)
            }
            Some(end) => self.flush(end, context),
            None => self.abandon(context),
        }
    }

    /// Gives up a lock that was not renewed in time, or that is another host's. A release would only wait for the same
    /// daemon, or would end that host's turn.
    fn abandon(self, context: &mut Context<'_>) -> Transition {
        context.effects.push(Effect::AbandonLock);
        let Assignment { path, ttl, .. } = context.assignment;
        let why = if let Some(writer) = self.successor {
            format!("{writer} is the writer of {path} now")
        } else {
            let trouble = context.readings.lock.as_ref().and_then(|lock| lock.trouble.as_deref());
            format!(
                "its lock could not be renewed within {} s: {}. Another host may take over",
                ttl.as_secs(),
                trouble.unwrap_or("the daemon did not answer, or this process was suspended")
            )
        };
        Transition::Exit(Err(CliError::Cluster(format!(
            "The service was stopped, because {why}. Start this command again to stand by."
        ))))
    }

    fn start_again(
        self,
        end: &Result<ExitStatus, CliError>,
        context: &mut Context<'_>,
    ) -> Transition {
        let readings = context.readings;
        let is_for_check = self.reason(readings) == Some(Reason::Check);
        let Self { reports, mut care, maintenance, former_crashes, .. } = self;
        let is_clean = end.as_ref().is_ok_and(|it| it.success() || is_by_stop_signal(*it));
        care.restart(
            if is_clean { Origin::Clean } else { Origin::Unknown },
            is_for_check,
            readings.now,
        );
        let former_crashes = former_crashes.saturating_add(readings.progress.crashes);
        let again = Self { reports, care, maintenance, former_crashes, ..Self::default() };
        again.enter(Stage::StartingGuard, Action::StartGuard)
    }

    fn watch(mut self, context: &mut Context<'_>) -> Transition {
        let Readings { now, progress, .. } = *context.readings;
        if progress.has_started && progress.crashes == 0 {
            self.has_worked |= now >= *self.started_at.get_or_insert(now) + EARLY;
        }
        match self.stop {
            Some(Stop { since, limit, .. }) if now >= since.saturating_add(limit) => {
                return self.kill(limit, context);
            }
            Some(_) => self.assessment.remedy = None,
            None => {
                if self.maintenance.follow(context) {
                    self.care.excuse(now);
                }
                self.assessment = self.care.assess(context.assignment, context.readings);
                self.consider_stop(context);
            }
        }
        self.report(context);
        self.enter(Stage::Running, Action::WatchService(safe_until(context.readings)))
    }

    fn report(&mut self, context: &mut Context<'_>) {
        let crashes = self.former_crashes.saturating_add(context.readings.progress.crashes);
        // A service that is being stopped cannot be promised to stay.
        let maintenance = self.maintenance.news(context.readings).filter(|_| self.stop.is_none());
        self.reports.update(crashes, &self.assessment, maintenance, context);
    }

    fn count_failed_start(&mut self) {
        if !std::mem::replace(&mut self.has_counted_start, true) {
            self.former_crashes = self.former_crashes.saturating_add(1);
        }
    }

    fn kill(mut self, limit: Duration, context: &mut Context<'_>) -> Transition {
        if context.assignment.setup.has_check {
            // From this, the next writer knows that the service has to recover.
            self.count_failed_start();
            self.report(context);
        }
        let advice =
            if self.assessment.may_hang { "" } else { " If it needs longer, pass --stop-timeout." };
        let text = format!(
            "The service was killed, because it had not stopped after {} s.{advice}",
            limit.as_secs()
        );
        self.end(Err(CliError::Cluster(text)))
    }

    fn consider_stop(&mut self, context: &mut Context<'_>) {
        let Assessment { may_hang, has_failed_here, .. } = self.assessment;
        let reason = self.reason_to_stop(context);
        if has_failed_here || reason == Some(Reason::Check) {
            self.count_failed_start();
        }
        let Some(reason) = reason else { return };
        let usual = context.assignment.stop_timeout;
        let limit = if may_hang { usual.min(HUNG_STOP) } else { usual };
        self.stop = Some(Stop { reason, since: context.readings.now, limit });
        // A signal was passed on already.
        if reason != Reason::Signal {
            context.announce(match (&self.assessment.remedy, &self.assessment.ailment) {
                (Some(_), Some(ailment)) => {
                    format!("stopping the service, because {}.", ailment.text)
                }
                _ => "stopping the service, as `pickbox service` has asked.".to_owned(),
            });
            context.effects.push(Effect::StopService);
        }
    }

    fn reason_to_stop(&mut self, context: &mut Context<'_>) -> Option<Reason> {
        let readings = context.readings;
        if readings.is_terminated {
            // Nothing is sent ahead: if all hosts are shutting down, the service needs what time the lock has left.
            return Some(Reason::Signal);
        }
        // An older record may still have the order that has brought the service here.
        let token = readings.lock.as_ref().map(|it| it.token);
        let record = readings.record.as_ref().filter(|it| it.running().map(|it| it.token) == token);
        match record.map(|it| &it.order) {
            Some(ServiceOrder::Stop) => Some(Reason::Order),
            Some(&ServiceOrder::Move { index, .. }) if !self.reports.has_refused(index) => {
                // Sending ahead only shortens the time without a service, and that has begun already.
                let is_down = self.assessment.ailment.as_ref().is_some_and(|it| it.is_failure);
                (is_down || self.prepare_move(index, context)).then_some(Reason::Move(index))
            }
            _ => (self.assessment.remedy == Some(Remedy::Restart)).then_some(Reason::Check),
        }
    }

    /// Sends what it can while the service runs. Returns whether the service may stop now.
    fn prepare_move(&mut self, order: Index, context: &mut Context<'_>) -> bool {
        if self.preparing.replace(order) != Some(order) {
            context.effects.push(Effect::SendAhead(context.readings.now + MOVE_FLUSH));
            return false;
        }
        match &context.readings.sent {
            // The service closes its files when it stops.
            Some(Ok(()) | Err(SendFailure { kind: MoveFailure::Open, .. })) => return true,
            Some(Err(failure)) => self.refuse_move(order, failure, context),
            None => {}
        }
        false
    }

    fn refuse_move(&mut self, order: Index, failure: &SendFailure, context: &mut Context<'_>) {
        context.announce(format!(
            "the service stays here, because its changes were not sent: {}",
            failure.text
        ));
        self.reports.refuse_move(order, failure.kind);
        self.care.note_failed_move(context.readings.now);
    }

    fn flush(self, end: Result<ExitStatus, CliError>, context: &mut Context<'_>) -> Transition {
        let is_move = matches!(self.reason(context.readings), Some(Reason::Move(_)));
        let until = context.readings.now + if is_move { MOVE_FLUSH } else { LAST_FLUSH };
        context.effects.push(Effect::SendRest(until));
        self.enter(Stage::Flushing { end, until }, Action::Rest(LOOK_EVERY))
    }

    /// Why the service has ended; `None` if it did so by itself.
    fn reason(&self, readings: &Readings) -> Option<Reason> {
        if readings.is_terminated { Some(Reason::Signal) } else { self.stop.map(|it| it.reason) }
    }

    fn conclude(
        mut self,
        end: Result<ExitStatus, CliError>,
        sent: Result<(), SendFailure>,
        context: &mut Context<'_>,
    ) -> Transition {
        let readings = context.readings;
        let lock = readings.lock.as_ref().filter(|lock| readings.now < lock.safe_until);
        let how = match (self.reason(readings), &sent) {
            (Some(Reason::Move(order)), Err(failure)) if lock.is_some() => {
                self.refuse_move(order, failure, context);
                return self.start_again(&end, context);
            }
            (Some(Reason::Move(_)), _) => TurnEnd::Moved,
            (Some(Reason::Order), _) => TurnEnd::Stopped,
            (Some(Reason::Signal), _) => TurnEnd::Terminated,
            (Some(Reason::Check) | None, _) => self.own_end(end.as_ref().ok().copied(), readings),
        };
        let report = TurnReport::Ended { how, is_sent: sent.is_ok() };
        let result = result_of(end, sent, context);
        let exit = if matches!(how, TurnEnd::Moved | TurnEnd::Stopped) {
            context.effects.extend(result.err().map(|error| Effect::Say(error.to_string())));
            None
        } else {
            Some(result)
        };
        match lock {
            Some(lock) => self.enter(Stage::Reporting(exit), Action::Report(lock.token, report)),
            None => release(exit, context),
        }
    }

    /// The end of a service that nobody here has asked to stop.
    fn own_end(&self, status: Option<ExitStatus>, readings: &Readings) -> TurnEnd {
        let code = status.and_then(|it| it.code().or(it.signal().map(|signal| 128 + signal)));
        let code = code.and_then(|code| u8::try_from(code).ok()).unwrap_or(CANNOT_RUN);
        let was_signalled = status.is_some_and(is_by_stop_signal);
        match code {
            _ if was_signalled && readings.is_told_to_stop => TurnEnd::Terminated,
            0 if self.has_worked || readings.is_told_to_stop => TurnEnd::Exited,
            // These say nothing about the host.
            0 | KILLED => TurnEnd::Failed(code),
            _ if self.has_worked || was_signalled => TurnEnd::Failed(code),
            _ => TurnEnd::FailedToStart(code),
        }
    }
}

fn has_addresses(context: &Context<'_>) -> bool {
    !context.assignment.setup.addresses.is_empty()
}

fn safe_until(readings: &Readings) -> Time {
    readings.lock.as_ref().map_or(Time::ZERO, |lock| lock.safe_until)
}

/// The result of the last flush. Without the lock there is no majority to send to, and a shutdown must go on.
fn flush_result(until: Time, readings: &Readings) -> Option<Result<(), SendFailure>> {
    if readings.sent.is_some() || readings.now < safe_until(readings).min(until + ANSWER) {
        return readings.sent.clone();
    }
    let text = "The daemon does not answer, or reaches no majority.".to_owned();
    Some(Err(SendFailure { kind: MoveFailure::Unsent, text }))
}

fn result_of(
    end: Result<ExitStatus, CliError>,
    sent: Result<(), SendFailure>,
    context: &mut Context<'_>,
) -> Result<Outcome, CliError> {
    if sent.is_err() {
        context.announce(format!(
            "the service has ended, but not all of its changes in {} were sent. The daemon keeps trying. If another \
             host takes over first, they are set aside on this one.",
            context.assignment.path
        ));
    }
    let status = end?;
    sent.map_err(|failure| CliError::Cluster(failure.text))?;
    let was_stopped = context.readings.is_told_to_stop && is_by_stop_signal(status);
    Ok(if was_stopped { Outcome::Stopped } else { Outcome::Exited(status) })
}

fn release(exit: Option<Result<Outcome, CliError>>, context: &mut Context<'_>) -> Transition {
    context.effects.push(Effect::ReleaseLock);
    exit.map_or_else(|| Standby::default().rest(Duration::ZERO), Transition::Exit)
}

/// The host that the log names as the writer in place of this one. The lock alone does not show that below level 13:
/// after a forced recovery, a host that is taken back can have the very token of the new writer.
fn successor<'a>(context: &Context<'a>) -> Option<&'a str> {
    let own = context.readings.lock.as_ref()?.token;
    let last = context.readings.record.as_ref()?.turns.last()?;
    // An earlier turn is only old news, as from a daemon that has just restarted.
    (last.token >= own && last.node != context.assignment.node).then_some(last.node.as_str())
}

/// Whether SIGHUP, SIGINT or SIGTERM ended a command. Containers, shells and Java report the signal as an exit code.
fn is_by_stop_signal(status: ExitStatus) -> bool {
    matches!(status.signal().or(status.code().map(|code| code - 128)), Some(1 | 2 | 15))
}
