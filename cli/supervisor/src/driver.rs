//! Carries out the decisions of the [`Supervisor`] with a real node, clock and processes.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, never};
use pickbox_admin::client::Target;
use pickbox_admin::files::client::Client;
use pickbox_admin::node_report::{NodeReport, Reached};
use pickbox_admin::status::MemberRole;
use pickbox_admin::{Code, rules};
use pickbox_base::exit::CliError;
use pickbox_base::notify::Notifier;
use pickbox_base::text::output::say;
use pickbox_client::NodeClient;
use pickbox_client::ask::{ask_ok, fetch_status};
use pickbox_client::barrier::Barrier;
use pickbox_client::services::{change_service, fetch_listed};
use pickbox_support::clock;
use pickbox_types::cuts::CutMode;
use pickbox_types::name::Name;
use pickbox_types::pattern::Pattern;
use pickbox_types::requests::{Freshness, Scope};
use pickbox_types::rules::RuleChange;
use pickbox_types::services::{
    Ailment, HostCondition, ListedService, Maintenance, Notice, ServiceAction, ServiceDetails,
    ServiceOrder, ServiceRecord, TurnEnd, TurnReport,
};
use pickbox_types::writers::standbys_path;

use crate::addresses::{AddressKeeper, ServiceAddress};
use crate::background::{Directory, RecordFeed};
use crate::checker::{CheckedService, Checker};
use crate::fitness::Fitness;
use crate::foreground::{ForegroundJob, LockedEnd};
use crate::held_lock::{HeldLock, LockName, TOKENS};
use crate::inspector::Inspector;
use crate::lookout::Lookout;
use crate::machine::{
    Action, Assignment, Defect, DefectKind, Effect, Event, Health, LockReading, MemberReading,
    Next, Outcome, Readings, SendFailure, Supervisor, Time,
};
use crate::pausing::{CommandCgroup, CutOptions, DataPlace, Pauser};
use crate::readers::ReaderDeclaration;
use crate::service::Service;
use crate::settings::SettingsWatch;
use crate::signals::SignalInbox;
use crate::unit::Unit;

/// The time from the stop timeout to the exit: for killing the service, the last flush, and the release of the lock.
const AFTER_STOP: Duration = Duration::from_mins(3);
/// A member that has answered so recently still counts as connected, because its daemon may just be restarting.
const RESTART: Duration = Duration::from_secs(5);

/// What a supervisor does for its service, beyond starting and stopping it.
#[derive(Debug)]
pub struct Duties {
    /// How its directory is replicated.
    pub cuts: CutOptions,
    /// The addresses that move with it.
    pub addresses: Vec<ServiceAddress>,
    /// The shell command that succeeds while it answers.
    pub check: Option<String>,
}

/// Waits for this host's turn, and runs the service. `pattern` is its directory in the rule `writer`.
///
/// # Errors
/// If this host can never take over, the service cannot be run, the lock runs out, or the last changes are not sent.
pub fn supervise(
    target: &Target,
    assignment: &Assignment,
    pattern: &Pattern,
    service: Service,
    Duties { cuts, addresses, check }: &Duties,
) -> Result<Outcome, CliError> {
    let directory = Directory { target: target.clone(), path: assignment.path.clone() };
    let place = cuts.folder.as_deref().and_then(|it| DataPlace::find(it, &assignment.path));
    let mut driver = Driver {
        target,
        assignment,
        pattern,
        service,
        origin: clock::now(),
        job: None,
        cgroup: None,
        cuts,
        pauser: None,
        check: check.as_deref(),
        checker: None,
        keeper: (!addresses.is_empty()).then(|| AddressKeeper::start(addresses)).transpose()?,
        lookout: Lookout::start(directory.clone(), place.map(|it| it.path().to_owned()))?,
        fitness: Fitness::default(),
        inspector: None,
        readers: ReaderDeclaration::new(cuts.has_no_readers),
        lock: None,
        ticket: None,
        client: None,
        reporter: directory.clone().start_reporter()?,
        directory,
        record: None,
        details: ServiceDetails::default(),
        maintenance: None,
        feed: None,
        sending: never(),
        sent: None,
        signals: SignalInbox::open().map_err(CliError::local("Cannot receive signals"))?,
    };
    let noted = driver.service.unit().and_then(Unit::note_name);
    let watch = |name| SettingsWatch::start(driver.directory.clone(), name, &assignment.node);
    let _settings = noted.map(watch).transpose()?;
    let (mut supervisor, mut action) = Supervisor::start(assignment.clone());
    let manager = Notifier::from_environment();
    loop {
        let event = driver.perform(action).unwrap_or_else(Event::Failed);
        // This is repeated, because the stop may begin later for systemd. The machine bounds the time.
        if driver.signals.is_terminated() && assignment.stop_timeout < Duration::MAX {
            manager.extend_timeout(assignment.stop_timeout.saturating_add(AFTER_STOP));
        }
        let step = supervisor.step(event, &driver.readings());
        for effect in step.effects {
            driver.apply(effect);
        }
        match step.next {
            Next::Perform(next) => action = next,
            Next::Exit(result) => return result,
        }
    }
}

struct Driver<'a> {
    target: &'a Target,
    assignment: &'a Assignment,
    pattern: &'a Pattern,
    service: Service,
    /// The moment from which the machine counts time.
    origin: Instant,
    job: Option<ForegroundJob>,
    cgroup: Option<CommandCgroup>,
    cuts: &'a CutOptions,
    pauser: Option<Pauser>,
    check: Option<&'a str>,
    checker: Option<Checker>,
    keeper: Option<AddressKeeper>,
    lookout: Lookout,
    fitness: Fitness,
    inspector: Option<Inspector>,
    readers: ReaderDeclaration,
    lock: Option<HeldLock>,
    ticket: Option<HeldLock>,
    client: Option<NodeClient>,
    directory: Directory,
    reporter: Sender<ServiceAction>,
    record: Option<ServiceRecord>,
    details: ServiceDetails,
    maintenance: Option<Maintenance>,
    feed: Option<RecordFeed>,
    sending: Receiver<Result<(), SendFailure>>,
    sent: Option<Result<(), SendFailure>>,
    signals: SignalInbox,
}

impl Driver<'_> {
    fn readings(&mut self) -> Readings {
        if let Some(records) = self.feed.as_ref().and_then(|feed| feed.readings.try_iter().last()) {
            if let Some(lock) = &self.lock {
                let turns = records.iter().filter_map(|it| it.record.cut_turn());
                let wanted = turns.map(|it| it.least_ttl_ms);
                lock.set_least_ttl(Duration::from_millis(wanted.max().unwrap_or(0)));
            }
            self.note_record(
                records.into_iter().find(|it| it.record.directory == self.directory.path),
            );
        }
        self.sent = self.sending.try_recv().ok().or(self.sent.take());
        let read = |lock: &HeldLock| LockReading {
            token: lock.token(),
            safe_until: lock.safe_until().duration_since(self.origin),
            trouble: lock.trouble(),
        };
        Readings {
            now: clock::now().duration_since(self.origin),
            lock: self.lock.as_ref().map(read),
            ticket: self.ticket.as_ref().map(read),
            is_told_to_stop: self.signals.has_seen_fatal(),
            is_terminated: self.signals.is_terminated(),
            record: self.record.clone(),
            details: self.details.clone(),
            maintenance: self.maintenance,
            health: self.health(),
            progress: self.service.progress(),
            sent: self.sent.clone(),
        }
    }

    fn health(&self) -> Health {
        let (check, worked_at) = self.checker.as_ref().map_or_default(Checker::findings);
        let link = self.keeper.as_ref().and_then(AddressKeeper::trouble);
        let defects =
            [self.lookout.defect(), link.map(|text| Defect { kind: DefectKind::Link, text })];
        let defect = defects.into_iter().flatten().min_by_key(|it| !it.is_failure());
        Health { check, worked_at, defect, standbys: self.lookout.standbys() }
    }

    fn read_record(&mut self) -> Result<(), CliError> {
        let mut all = fetch_listed(self.target, Freshness::Local)?.into_iter();
        self.note_record(all.find(|it| it.record.directory == self.assignment.path));
        Ok(())
    }

    fn note_record(&mut self, listed: Option<ListedService>) {
        self.maintenance = listed.as_ref().and_then(|it| it.maintenance);
        let (record, details) = listed.map(|it| (it.record, it.details)).unzip();
        self.details = details.unwrap_or_default();
        let now = clock::now().duration_since(self.origin);
        if let Some(report) =
            record.as_ref().and_then(|it| self.readers.correction(it, &self.assignment.node, now))
        {
            self.apply(Effect::Report(report));
        }
        self.record = record;
    }

    fn apply(&mut self, effect: Effect) {
        match effect {
            Effect::Say(message) => say(format_args!("pickbox: {message}")),
            Effect::Disconnect => self.client = None,
            Effect::ReleaseTicket => self.ticket = None,
            Effect::ReleaseLock => {
                (self.pauser, self.lock, self.feed) = (None, None, None);
                self.lookout.set_writer(false);
            }
            Effect::Report(action) => _ = self.reporter.try_send(action),
            Effect::SetMaintenance(is_on) => {
                self.pauser.iter().for_each(|it| it.set_maintenance(is_on));
                self.service.set_maintenance(is_on);
            }
            Effect::SendAhead(until) => self.send(Scope::All, until),
            Effect::SendRest(until) => self.send(Scope::Here, until),
            Effect::StopService => {
                self.checker = None;
                self.signals.forget_reloads();
                self.job.iter_mut().for_each(ForegroundJob::terminate);
            }
            Effect::AbandonLock => {
                if let Some(lock) = self.lock.take() {
                    lock.keep();
                }
            }
        }
    }

    fn send(&mut self, scope: Scope, until: Time) {
        self.sending = self.directory.clone().send(scope, self.origin + until);
        self.sent = None;
    }

    fn perform(&mut self, action: Action) -> Result<Event, CliError> {
        let Self { target, origin, assignment: Assignment { node, path, .. }, .. } = *self;
        match action {
            Action::Rest(pause) => self.signals.rest(pause),
            Action::Connect => _ = self.client()?,
            Action::KeepStopped => self.service.keep_stopped()?,
            Action::Inspect => return Ok(Event::Inspected(self.service.inspect())),
            Action::ReadRecord => self.read_record()?,
            Action::Survey => {
                return Ok(Event::Members(
                    fetch_status(target)?.nodes.iter().map(member).collect(),
                ));
            }
            Action::Report(token, report) => {
                self.report_failed_unit(report);
                change_service(target, path, ServiceAction::Report(token, report))?;
            }
            Action::CheckHealth => self.check_health()?,
            Action::Refresh(until) => {
                Barrier::Wait(None).pass_within(target, path, origin + until, Duration::ZERO)?;
            }
            Action::Flush(until) => Barrier::Flush.pass(target, path, origin + until)?,
            Action::Wait(until) => Barrier::Wait(None).pass(target, path, origin + until)?,
            Action::TakeTicket(ttl) => {
                let number = format!("{:016x}", RandomState::new().hash_one(std::process::id()));
                let ticket = standbys_path(path).join_all([node.clone(), number].map(Name::made));
                self.ticket = HeldLock::try_take(target, &LockName::Path(ticket), ttl)?;
            }
            Action::ListLocks => return self.client()?.ask(Client::locks).map(Event::Locks),
            Action::TakeLock(ttl) => {
                self.lock = HeldLock::try_take(target, &LockName::Path(path.clone()), ttl)?;
            }
            Action::Claim(token) => {
                ask_ok(target, &rules::line(&RuleChange::Claim(self.pattern.clone(), token)))?;
                self.feed = Some(self.directory.clone().follow_record()?);
            }
            Action::StartGuard => self.start_guard()?,
            Action::TakeAddresses(deadline) => {
                let taken =
                    self.keeper.as_mut().map(|it| it.take(origin + deadline)).transpose()?;
                return Ok(if taken == Some(false) { Event::Overdue } else { Event::Done });
            }
            Action::DropAddresses => self.keeper.iter_mut().for_each(AddressKeeper::drop_all),
            Action::StartService(deadline) => {
                let end = self.start_service(origin + deadline);
                let event = self.event_of(end)?;
                return self.start_checker().map(|()| event);
            }
            Action::WatchService(deadline) => {
                self.keeper.iter_mut().for_each(|it| it.hold(origin + deadline));
                let end = self.watch_service(origin + deadline);
                return self.event_of(end);
            }
            Action::EndService => self.end_service()?,
        }
        Ok(Event::Done)
    }

    /// Names the unit that has made a turn fail. The log keeps the ailment that a turn has when it ends.
    fn report_failed_unit(&self, report: TurnReport) {
        if let TurnReport::Ended { how: TurnEnd::Failed(_) | TurnEnd::FailedToStart(_), .. } =
            report
            && let Some(failure) = self.service.unit().and_then(Unit::failure)
        {
            let ailment = Some(Ailment::new(failure, true));
            let condition = HostCondition { ailment, ..self.assignment.setup.clone() };
            let action = ServiceAction::Condition(Box::new(condition));
            // The end has to be reported in any case, and the log of this host has the name too.
            let _ = change_service(self.target, &self.assignment.path, action);
        }
    }

    fn start_guard(&mut self) -> Result<(), CliError> {
        self.lookout.set_writer(true);
        self.start_pauser()?;
        let inspect = |unit| Inspector::start(&self.directory, unit, self.place());
        self.inspector = self.service.unit().map(inspect).transpose()?;
        self.signals.unblock().map_err(|error| self.service.cannot_run(error))?;
        let job = ForegroundJob::new(self.assignment.ttl, self.service.leftovers());
        self.job = Some(job.map_err(|error| self.service.cannot_run(error))?);
        Ok(())
    }

    fn start_checker(&mut self) -> Result<(), CliError> {
        let (Some(script), Some(job)) = (self.check, &self.job) else { return Ok(()) };
        self.checker = Some(Checker::start(CheckedService {
            script: script.to_owned(),
            report: self.service.unit().and_then(Unit::check_report),
            extent: self.service.extent(job.group(), self.cgroup.as_ref()),
            place: self.place(),
            pauses: self.pauser.as_ref().map_or_default(Pauser::clock),
            origin: self.origin,
        })?);
        Ok(())
    }

    fn end_service(&mut self) -> Result<(), CliError> {
        (self.inspector, self.checker) = (None, None);
        if let Some(job) = self.job.take() {
            job.finish(&self.signals).map_err(|error| self.service.cannot_run(error))?;
            let place = self.place();
            self.service.confirm_end(place.as_ref())?;
            self.pauser.iter().for_each(Pauser::note_end);
            self.cgroup = None;
        }
        Ok(())
    }

    fn check_health(&mut self) -> Result<(), CliError> {
        let status = fetch_status(self.target)?;
        if status.node_id != self.assignment.node {
            // Tickets and reports carry the name, and those of a former name count for nothing. `Conflict` ends this
            // process, and the next one reads the new name.
            let text = format!(
                "this host was renamed from {} to {}. Start `pickbox own` again; the unit pickbox-own@ does that by itself",
                self.assignment.node, status.node_id
            );
            return Err(CliError::Refused { code: Code::Conflict, text });
        }
        match status.reasons.into_iter().find(|it| it.bars_takeover_by(&self.assignment.node)) {
            Some(problem) => Err(CliError::Cluster(problem.text)),
            None => self.check_fitness(),
        }
    }

    fn place(&self) -> Option<DataPlace> {
        DataPlace::find(self.cuts.folder.as_deref()?, &self.assignment.path)
    }

    /// Fails if this host lacks a part of the service, and tells the cluster.
    fn check_fitness(&mut self) -> Result<(), CliError> {
        let (Some(record), Some(place)) = (&self.record, self.place()) else { return Ok(()) };
        let lack =
            self.fitness.lack((record, &self.details.parts), self.service.unit(), place.path());
        // The machine decides about a defect.
        let defect = self.health().defect.filter(Defect::is_failure).map(|it| it.text);
        let notice = lack.as_ref().or(defect.as_ref()).map(|it| Notice::new(it, true));
        let node = &self.assignment.node;
        // The log would drop the notice of any other host.
        let stands_by = record.hosts.contains_key(node)
            && record.order != ServiceOrder::Removed
            && record.running().is_none_or(|it| it.node != *node);
        if stands_by && self.details.notices.get(node) != notice.as_ref() {
            let _ = self.reporter.try_send(ServiceAction::Notice(notice));
        }
        if self.service.unit().is_some() && self.fitness.awaits_upgrade(record) {
            let text = "this host is installing packages".to_owned();
            return Err(CliError::Refused { code: Code::Busy, text });
        }
        lack.map_or(Ok(()), |text| Err(CliError::Cluster(text)))
    }

    /// A service that starts again after a failed move has one already.
    fn start_pauser(&mut self) -> Result<(), CliError> {
        if let (None, Some(lock)) = (&self.pauser, &self.lock) {
            self.pauser = Pauser::start(&self.directory, lock.token(), self.cuts)?;
            // The turn may have the cuts of a former supervisor on this host.
            if self.pauser.is_none()
                && self.record.as_ref().is_some_and(|it| it.cut_turn().is_some())
            {
                self.apply(Effect::Report(ServiceAction::Report(
                    lock.token(),
                    TurnReport::Cuts(CutMode::Off),
                )));
            }
        }
        Ok(())
    }

    fn start_service(&mut self, deadline: Instant) -> io::Result<Option<LockedEnd>> {
        let job = self.job.as_mut().ok_or_else(no_guard)?;
        if self.pauser.is_some() {
            self.cgroup = self.service.make_cgroup();
        }
        let place = (self.cuts.folder.as_deref(), &self.assignment.path);
        let mut command = self.service.prepare_start(self.cgroup.as_ref(), place)?;
        command.envs(self.lock.as_ref().map(|lock| (TOKENS, lock.token().to_string())));
        let Some(pauser) = &self.pauser else { return job.start(&mut command, deadline) };
        pauser.set_deadline(job.termination_before(deadline));
        pauser.admit(|| {
            let end = job.start(&mut command, deadline)?;
            Ok((end, self.service.extent(job.group(), self.cgroup.as_ref())))
        })
    }

    fn watch_service(&mut self, deadline: Instant) -> io::Result<Option<LockedEnd>> {
        let job = self.job.as_mut().ok_or_else(no_guard)?;
        if let Some(pauser) = &self.pauser {
            pauser.set_deadline(job.termination_before(deadline));
            pauser.set_started(self.service.progress().has_started);
        }
        job.watch(deadline, &mut self.signals)
    }

    fn client(&mut self) -> Result<&mut NodeClient, CliError> {
        match &mut self.client {
            Some(client) => Ok(client),
            none => Ok(none.insert(NodeClient::connect(self.target)?)),
        }
    }

    fn event_of(&self, end: io::Result<Option<LockedEnd>>) -> Result<Event, CliError> {
        Ok(match end.map_err(|error| self.service.cannot_run(error))? {
            None => Event::Done,
            Some(LockedEnd::Exited(status)) => Event::Exited(status),
            Some(LockedEnd::Killed | LockedEnd::NotStarted) => Event::Overdue,
        })
    }
}

fn member(node: &NodeReport) -> MemberReading {
    let age = node.heard_ms_ago.map(Duration::from_millis);
    let silent_for = match node.reached {
        Reached::Yes => Some(Duration::ZERO),
        Reached::Silent => age,
        Reached::No => age.filter(|age| *age < RESTART),
    };
    MemberReading {
        node: node.node_id.clone(),
        is_voter: node.member == MemberRole::Voter,
        silent_for,
    }
}

fn no_guard() -> io::Error {
    io::Error::other("its guard was not started")
}
