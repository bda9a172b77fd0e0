//! Follows all units and containers of a service through one turn.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_support::clock;

use super::containers::Containers;
use super::course::{Course, DAEMON_AGE, Duty, PERIOD, RESTARTS_MAX};
use super::definition::Manner;
use super::roster::Roster;
use super::service_units::{Role, ServiceUnit, ServiceUnits};
use super::state::UnitState;
use crate::engines::Container;
use crate::machine::{Progress, Time};
use crate::pausing::{DataPlace, Extent};
use crate::processes::ProcessId;

/// How long the first container may take to appear if a unit is active before that, as with `docker run`.
const PULL_MAX: Duration = Duration::from_mins(10);

/// Why a service has ended.
#[derive(Debug)]
pub(super) struct End {
    pub(super) why: String,
    pub(super) code: u8,
}

/// A start or a reload, during which containers come and go.
#[derive(Clone, Copy, Debug)]
struct Start {
    /// It began no earlier than this.
    began: Time,
    /// When the units were steady again, or later when the first container appeared.
    done: Option<Time>,
}

/// What is known of a running service.
#[derive(Debug)]
pub(super) struct Watch<'a> {
    host: &'a Host<'a>,
    pub(super) service_units: ServiceUnits,
    named_containers: &'a [String],
    place: Option<DataPlace>,
    pub(super) roster: Roster,
    pub(super) progress: Progress,
    /// The latest reading of each watched unit.
    pub(super) states: Vec<UnitState>,
    courses: BTreeMap<String, Course>,
    /// A process of each unit that does not show the end of its last one.
    witnesses: BTreeMap<String, ProcessId>,
    containers: Containers,
    start: Option<Start>,
    /// Whether the admin may stop parts. Their end then only keeps the service from counting as started.
    is_in_maintenance: bool,
    origin: Instant,
    read_at: Time,
}

impl<'a> Watch<'a> {
    /// Begins with the states before the start.
    pub(super) fn new(
        host: &'a Host<'a>,
        service_units: ServiceUnits,
        named_containers: &'a [String],
        roster: Roster,
    ) -> Self {
        let units = service_units.units(ServiceUnit::is_watched);
        let states = UnitState::read_all(host, &units).unwrap_or_default();
        let courses =
            units.iter().zip(&states).map(|(it, state)| ((*it).to_owned(), Course::after(state)));
        Self {
            host,
            courses: courses.collect(),
            service_units,
            named_containers,
            place: roster.data_place(),
            roster,
            progress: Progress::default(),
            states,
            witnesses: BTreeMap::new(),
            containers: Containers::default(),
            start: Some(Start { began: Time::ZERO, done: None }),
            is_in_maintenance: false,
            origin: clock::now(),
            read_at: Time::ZERO,
        }
    }

    /// Takes up units that were installed or changed meanwhile.
    pub(super) fn set_units(&mut self, service_units: ServiceUnits) {
        self.roster.cgroups = service_units.cgroups(ServiceUnit::is_stopped);
        self.roster.guests = service_units.cgroups(|it| it.role == Role::Guest);
        self.service_units = service_units;
    }

    /// Begins or ends maintenance. A part that is still stopped at its end counts as having ended then.
    pub(super) fn set_maintenance(&mut self, is_on: bool) {
        self.is_in_maintenance = is_on;
        if !is_on {
            self.containers.expect_all(self.host);
        }
    }

    /// Whether a process has ended since the reading.
    pub(super) fn is_outdated(&self) -> bool {
        self.states.iter().any(UnitState::is_outdated)
            || self.containers.has_lost_one()
            || self.witnesses.values().any(|it| !it.is_alive())
    }

    /// Whether containers may still appear.
    pub(super) fn is_starting(&self) -> bool {
        self.start.is_some()
    }

    /// Reads the units. `started` is whether `systemctl start` has succeeded, once it has ended.
    pub(super) fn look(&mut self, started: Option<bool>) -> Result<Option<End>, CliError> {
        if self.is_in_maintenance {
            self.containers.follow_maintenance(self.host);
        }
        // Processes are looked at first. If a stop has ended one, the reading then shows that stop.
        let has_lost_container = !self.is_in_maintenance && self.containers.has_lost_one();
        let empty = self.empty_units();
        let watched: Vec<_> =
            self.service_units.all.iter().filter(|it| it.is_watched()).cloned().collect();
        let mut companions = self.service_units.units(|it| it.role == Role::Timer);
        companions.extend(self.service_units.dependents.iter().map(String::as_str));
        let units: Vec<_> = watched.iter().map(|it| &*it.unit).chain(companions.clone()).collect();
        let mut states = UnitState::read_all(self.host, &units)?;
        let others = states.split_off(watched.len().min(states.len()));
        let active = companions.iter().zip(others).filter(|(_, state)| state.is_active());
        let active = active.map(|(unit, _)| (*unit).to_owned()).collect();

        let now = clock::now().duration_since(self.origin);
        let is_unchanged = |at: usize| {
            self.states.get(at).map(UnitState::invocation)
                == states.get(at).map(UnitState::invocation)
        };
        let is_steady = started.is_some() && states.iter().all(UnitState::is_steady);
        let is_quiet = is_steady && (0..states.len()).all(is_unchanged);
        let is_alone = watched.len() + self.named_containers.len() == 1;
        let mut end = None;
        for (service_unit, state) in watched.iter().zip(&states) {
            let (unit, manner) = (&service_unit.unit, service_unit.definition.manner());
            let course = self.courses.entry(unit.clone()).or_insert_with(|| Course::after(state));
            if self.is_in_maintenance {
                course.excuse_restarts(state);
            }
            course.note(state, now);
            let is_named = service_unit.role == Role::Named;
            let duty = Duty { manner, is_named, is_needed: service_unit.is_needed, is_alone };
            let may_lose_daemon = is_quiet && state.is_active() && self.containers.is_empty();
            let (why, code) = if course.keeps_failing() {
                let seconds = PERIOD.as_secs();
                let why = format!(
                    "needed {RESTARTS_MAX} restarts within {seconds} s, so another host gets it"
                );
                (why, course.failure.unwrap_or(1))
            } else if let Some(code) = started.and_then(|it| course.end(duty, state, it)) {
                (end_words(self.host, service_unit, state), code)
            } else if let Some(has_process) =
                empty.get(unit).map(|it| !it).filter(|_| may_lose_daemon)
                && course.has_lost_daemon(manner, has_process, now)
            {
                (format!("has no process left. `journalctl -u {unit}` may show why"), 1)
            } else {
                continue;
            };
            end.get_or_insert(End { why: format!("{unit} {why}"), code });
        }
        if end.is_none() || self.is_in_maintenance {
            let of_containers =
                self.follow_containers((is_steady, is_quiet), has_lost_container, now);
            end = end.or(of_containers.err());
        }
        let is_whole = end.is_none() && !self.containers.has_stopped_one();
        let runs = watched.is_empty() || states.iter().any(UnitState::is_active);
        if is_quiet && is_whole {
            self.roster.companions = active;
        }
        let crashes = self.courses.values().map(|it| it.progress.crashes);
        self.progress = Progress {
            has_started: runs && is_whole && (is_steady || self.is_reloading(&states)),
            crashes: crashes.fold(self.containers.restarts, u32::saturating_add),
            is_in_maintenance: self.is_in_maintenance,
        };
        self.roster.containers = self.containers.first_processes();
        (self.states, self.read_at) = (states, now);
        Ok(end.filter(|_| !self.is_in_maintenance))
    }

    /// Puts the cause of the `end` into the roster, or else the unit that has crashed recently.
    pub(super) fn note_failure(&mut self, end: Option<&End>) {
        let restarts =
            self.courses.iter().filter_map(|(unit, it)| Some((it.last_restart()?, unit)));
        let crash = restarts
            .max()
            .map(|(_, unit)| format!("{unit} has crashed. `journalctl -u {unit}` shows why"));
        self.roster.failure = end.map(|it| it.why.clone()).or(crash);
    }

    fn is_reloading(&self, states: &[UnitState]) -> bool {
        self.progress.has_started && states.iter().all(|it| it.is_active() || it.is_steady())
    }

    /// For each unit that would stay active without a process, whether it has none.
    fn empty_units(&mut self) -> BTreeMap<String, bool> {
        self.witnesses.retain(|_, it| it.is_alive());
        let mut empty = BTreeMap::new();
        for ServiceUnit { unit, definition, .. } in &self.service_units.all {
            let is_awaited = |it: &Course| it.awaits_daemon(definition.manner(), self.read_at);
            if !self.courses.get(unit).is_some_and(is_awaited) {
                continue;
            }
            if !self.witnesses.contains_key(unit) {
                let extent = Extent {
                    cgroups: self.service_units.cgroups(|it| it.unit == *unit),
                    ..Extent::default()
                };
                let oldest = extent.own_processes(None).into_iter().min_by_key(|it| it.started);
                self.witnesses.extend(oldest.map(|it| (unit.clone(), it.id())));
            }
            empty.insert(unit.clone(), !self.witnesses.contains_key(unit));
        }
        empty
    }

    fn follow_containers(
        &mut self,
        (is_steady, is_quiet): (bool, bool),
        has_lost_one: bool,
        now: Time,
    ) -> Result<(), End> {
        if !is_quiet {
            self.containers.forget_ended();
            let began = self.start.map_or(self.read_at, |it| it.began);
            self.start = Some(Start { began, done: None });
        } else if has_lost_one && let Some((name, code)) = self.containers.death(self.host) {
            return Err(End { why: format!("the container {name} has ended"), code });
        }
        let Some(Start { began, done }) = self.start else { return Ok(()) };
        // The admin starts a container that was stopped for maintenance.
        if is_steady && done.is_none() && !self.containers.has_stopped_one() {
            self.start_named_containers()?;
        }
        let had_none = self.containers.is_empty();
        let age = clock::now().duration_since(self.origin).saturating_sub(began)
            + Duration::from_millis(20);
        let units = Extent { cgroups: self.roster.cgroups.clone(), ..Extent::default() };
        self.containers.discover(self.host, (&units, self.place.as_ref()), age, is_steady);
        if !is_steady {
            return Ok(());
        }
        let done = done.filter(|_| had_none == self.containers.is_empty()).unwrap_or(now);
        let is_client = |it: &ServiceUnit| {
            it.is_watched() && it.runs_engine() && it.definition.manner() != Manner::Lingering
        };
        let patience =
            match (self.service_units.all.iter().any(is_client), self.containers.is_empty()) {
                (false, _) => Duration::ZERO,
                (true, false) => DAEMON_AGE,
                (true, true) => PULL_MAX,
            };
        self.start = (now < done + patience).then_some(Start { began, done: Some(done) });
        Ok(())
    }

    /// A unit may start such a container, or may have done so. Then the engine knows it a moment later.
    fn start_named_containers(&mut self) -> Result<(), End> {
        for name in self.named_containers {
            let mut obstacle = "no engine of this host has it".to_owned();
            let until = clock::now() + DAEMON_AGE;
            while !Container::named(self.host, name).is_some_and(|container| {
                if let Err(error) = container.start(self.host) {
                    obstacle = error.to_string();
                }
                self.containers.add_named(container)
            }) {
                if clock::now() >= until {
                    return Err(End {
                        why: format!("the container {name} does not run: {obstacle}"),
                        code: 1,
                    });
                }
                std::thread::sleep(DAEMON_AGE / 40);
            }
        }
        Ok(())
    }
}

/// Why a unit is down, in words that follow its name.
fn end_words(host: &Host<'_>, service_unit: &ServiceUnit, state: &UnitState) -> String {
    let unit = &service_unit.unit;
    if state.failure().is_some() {
        return format!("has failed. `journalctl -u {unit}` shows why");
    }
    let required =
        [service_unit.definition.list("Requires"), service_unit.definition.list("BindsTo")]
            .concat();
    let required = host.units(&required, "ActiveState").unwrap_or_default();
    match required.iter().find(|it| it.get("ActiveState") == "failed").map(|it| it.get("Id")) {
        Some(other) => {
            format!("requires {other}, which has failed. `journalctl -u {other}` shows why")
        }
        None => format!("has ended. `systemctl status {unit}` shows why"),
    }
}
