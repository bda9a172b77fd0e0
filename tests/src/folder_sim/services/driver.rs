//! Carries out the decisions of the real [`Supervisor`], as its `driver.rs` and `background.rs` do on a real host.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::rc::{Rc, Weak};
use std::time::Duration;

use pickbox_admin::Request;
use pickbox_base::exit::CliError;
use pickbox_client::barrier::Barrier;
use pickbox_supervisor::machine::{
    Action, Assignment, CheckResult, Defect, Effect, Event, Health, Next, Readings, SendFailure,
    Supervisor, Time,
};
use pickbox_types::name::Name;
use pickbox_types::pattern::Pattern;
use pickbox_types::requests::Scope;
use pickbox_types::rules::RuleChange;
use pickbox_types::services::{ListedService, MoveFailure, ServiceAction, ServiceOrder};
use pickbox_types::writers::standbys_path;

use super::client::unexpected;
use super::cuts::{Pauser, Processes};
use super::directory;
use super::held_lock::HeldLock;
use super::program::Job;
use super::system::System;

const READ_EVERY: Duration = Duration::from_millis(250);
const STATUS_EVERY: Duration = Duration::from_secs(3);
const WATCH: Duration = Duration::from_millis(250);
const REPORTS_MAX: usize = 16;
const CATCH_UP: Duration = Duration::from_secs(30);

/// What one thread passes to another.
type Queue<T> = RefCell<VecDeque<T>>;

/// The main thread of a supervisor.
pub(super) async fn supervise(system: Rc<System>, assignment: Assignment) {
    let has_care = assignment.setup.has_check;
    let mut driver = Driver { system: system.clone(), has_care, ..Driver::default() };
    system.spawn(send_reports(system.clone(), driver.reports.clone()));
    let (mut supervisor, mut action) = Supervisor::start(assignment.clone());
    loop {
        let event = driver.perform(action, &assignment).await.unwrap_or_else(Event::Failed);
        let step = supervisor.step(event, &driver.readings());
        for effect in step.effects {
            driver.apply(effect).await;
        }
        match step.next {
            Next::Perform(next) => action = next,
            Next::Exit(result) => {
                system.say(format!("exits with {result:?}"));
                return system.has_exited.set(true);
            }
        }
    }
}

#[derive(Default)]
struct Driver {
    system: Rc<System>,
    job: Rc<Job>,
    lock: Option<Rc<HeldLock>>,
    ticket: Option<Rc<HeldLock>>,
    pauser: Option<Rc<Pauser>>,
    reports: Rc<Queue<ServiceAction>>,
    listed: Option<ListedService>,
    /// Whether the service has an address and a check.
    has_care: bool,
    check: Option<CheckResult>,
    /// Those of the last status in this turn. The readings end when this is replaced.
    standbys: Rc<RefCell<Vec<String>>>,
    /// The readings of the record during a turn. They end when this is replaced.
    feed: Rc<Queue<Option<ListedService>>>,
    sent: Rc<RefCell<Option<Result<(), SendFailure>>>>,
}

impl Driver {
    fn readings(&mut self) -> Readings {
        if let Some(record) = self.feed.take().pop_back() {
            self.listed = record;
        }
        if let Some(answers) = self.job.answers() {
            let failure = (!answers || self.system.is_sick.get()).then(|| "fails".to_owned());
            self.check = Some(CheckResult { began: self.system.now(), failure });
        }
        let health = Health {
            check: self.check.clone(),
            worked_at: Time::ZERO,
            defect: self.system.defect.get().map(|kind| Defect { kind, text: format!("{kind:?}") }),
            standbys: self.standbys.borrow().clone(),
        };
        Readings {
            now: self.system.now(),
            lock: self.lock.as_deref().map(HeldLock::reading),
            ticket: self.ticket.as_deref().map(HeldLock::reading),
            is_told_to_stop: self.system.is_terminated.get(),
            is_terminated: self.system.is_terminated.get(),
            record: self.listed.as_ref().map(|it| it.record.clone()),
            details: self.listed.as_ref().map_or_default(|it| it.details.clone()),
            maintenance: self.listed.as_ref().and_then(|it| it.maintenance),
            health,
            progress: self.job.progress(),
            sent: self.sent.borrow().clone(),
        }
    }

    async fn apply(&mut self, effect: Effect) {
        match effect {
            Effect::Say(message) => self.system.say(message),
            Effect::Disconnect => {}
            Effect::ReleaseTicket => release(self.ticket.take()).await,
            Effect::ReleaseLock => {
                release(self.lock.take()).await;
                (self.feed, self.standbys) = Default::default();
                self.pauser.take().iter().for_each(|pauser| pauser.end());
            }
            Effect::AbandonLock => self.lock.take().iter().for_each(|lock| lock.abandon()),
            Effect::Report(action) => {
                let mut reports = self.reports.borrow_mut();
                reports.push_back(action);
                reports.truncate(REPORTS_MAX);
            }
            Effect::SendAhead(until) => self.send(Scope::All, until),
            Effect::SendRest(until) => self.send(Scope::Here, until),
            Effect::SetMaintenance(is_on) => self.job.set_maintenance(is_on),
            Effect::StopService => self.job.terminate(),
        }
    }

    fn send(&mut self, scope: Scope, until: Time) {
        self.sent = Rc::default();
        let (system, result) = (self.system.clone(), self.sent.clone());
        self.system.spawn(async move {
            let sent = system.pass(Barrier::Flush, until).await.map_err(SendFailure::from);
            if scope == Scope::All && !sent.as_ref().is_err_and(|it| it.kind != MoveFailure::Open) {
                let wait =
                    Request::Wait { index: None, scope, below: directory(), timeout: CATCH_UP };
                let _ = system.ask(wait).await;
            }
            result.replace(Some(sent));
        });
    }

    async fn perform(
        &mut self,
        action: Action,
        assignment: &Assignment,
    ) -> Result<Event, CliError> {
        let (system, Assignment { node, path, ttl, .. }) = (self.system.clone(), assignment);
        match action {
            Action::Rest(pause) => system.sleep(pause).await,
            Action::Connect => system.connect()?,
            Action::KeepStopped => {}
            Action::Inspect => return Ok(Event::Inspected(None)),
            Action::ReadRecord => self.read_record(node).await?,
            Action::Survey => return system.survey(node).await.map(Event::Members),
            Action::Report(token, report) => {
                system.report(ServiceAction::Report(token, report)).await?;
            }
            Action::CheckHealth => {
                if system.status().await?.0.is_paused() {
                    return Err(CliError::Cluster("it is paused".to_owned()));
                }
            }
            Action::Refresh(until) => {
                system.pass_within(Barrier::Wait(None), until, Duration::ZERO).await?;
            }
            Action::Flush(until) => system.pass(Barrier::Flush, until).await?,
            Action::Wait(until) => system.pass(Barrier::Wait(None), until).await?,
            Action::TakeTicket(ttl) => {
                let number = format!("{:016x}", system.now().as_micros());
                let ticket = standbys_path(path).join_all([node.clone(), number].map(Name::made));
                self.ticket = HeldLock::try_take(system, ticket, ttl).await?;
            }
            Action::ListLocks => return system.locks().await.map(Event::Locks),
            Action::TakeLock(ttl) => {
                self.lock = HeldLock::try_take(system, path.clone(), ttl).await?;
            }
            Action::Claim(token) => {
                let pattern = Pattern::of_path(path).ok_or_else(|| unexpected(path))?;
                system.ask(Request::ChangeRules(RuleChange::Claim(pattern, token))).await?;
                system.spawn(follow_record(system.clone(), Rc::downgrade(&self.feed)));
                if self.has_care {
                    system.spawn(follow_standbys(system.clone(), Rc::downgrade(&self.standbys)));
                }
            }
            Action::StartGuard => self.start_guard(*ttl).await,
            Action::TakeAddresses(deadline) => system.address_until.set(deadline),
            Action::DropAddresses => system.address_until.set(Time::ZERO),
            Action::StartService(deadline) => {
                if !self.job.start(system.now(), deadline) {
                    return Ok(Event::Overdue);
                }
                self.pauser.iter().for_each(|pauser| pauser.note(Processes::Running));
                system.started.set(Some(self.job.clone()));
            }
            Action::WatchService(deadline) => return Ok(self.watch(deadline).await),
            Action::EndService => {
                self.job.end_soon(system.now());
                system.wait(Duration::MAX, || !self.job.is_running()).await;
                self.pauser.iter().for_each(|pauser| pauser.note(Processes::Ended));
            }
        }
        Ok(Event::Done)
    }

    async fn read_record(&mut self, node: &str) -> Result<(), CliError> {
        self.listed = self.system.listed().await?;
        let is_undeclared = self.listed.as_ref().is_some_and(|it| {
            it.record.order != ServiceOrder::Removed && !it.record.without_readers.contains(node)
        });
        if self.system.has_no_readers && is_undeclared {
            self.apply(Effect::Report(ServiceAction::NoReaders(true))).await;
        }
        Ok(())
    }

    async fn start_guard(&mut self, ttl: Duration) {
        self.job = Rc::new(Job::under_lock(ttl, self.system.freezer.clone()));
        if self.system.has_cuts
            && self.pauser.is_none()
            && let Some(lock) = &self.lock
        {
            self.pauser
                .insert(Pauser::start(&self.system, lock.reading().token))
                .await_cuts()
                .await;
        }
    }

    async fn watch(&self, deadline: Time) -> Event {
        if self.has_care {
            self.system.address_until.set(deadline);
        }
        if !self.job.move_deadline(self.system.now(), deadline) {
            return Event::Overdue;
        }
        if let Some(status) = self.job.status() {
            return Event::Exited(status);
        }
        self.system.wait(WATCH, || !self.job.is_running()).await;
        if self.system.is_terminated.get() {
            self.job.terminate();
        }
        Event::Done
    }
}

async fn release(lock: Option<Rc<HeldLock>>) {
    if let Some(lock) = lock {
        lock.release().await;
    }
}

async fn send_reports(system: Rc<System>, reports: Rc<Queue<ServiceAction>>) {
    loop {
        system.wait(Duration::MAX, || !reports.borrow().is_empty()).await;
        let Some(report) = reports.borrow_mut().pop_front() else { return };
        let _ = system.report(report).await;
    }
}

async fn follow_record(system: Rc<System>, feed: Weak<Queue<Option<ListedService>>>) {
    while feed.strong_count() > 0 {
        if let Ok(record) = system.listed().await
            && let Some(feed) = feed.upgrade()
        {
            feed.borrow_mut().push_back(record);
        }
        system.sleep(READ_EVERY).await;
    }
}

async fn follow_standbys(system: Rc<System>, standbys: Weak<RefCell<Vec<String>>>) {
    while standbys.strong_count() > 0 {
        if let (Ok(found), Some(standbys)) = (system.standbys().await, standbys.upgrade()) {
            standbys.replace(found);
        }
        system.sleep(STATUS_EVERY).await;
    }
}
