//! The runner: the process that stands for the units of a service. It starts them, stops them on SIGTERM, and exits
//! when nothing is left of them.
//!
//! So the supervisor treats them like any command, and never waits for systemd while it keeps the deadline of a lock.

use std::ffi::OsString;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Child, Command, ExitCode};
use std::time::Duration;

use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_base::{Host, program};
use pickbox_support::clock;
use rustix::process::{Pid, Signal, getppid, kill_process};
use serde::{Deserialize, Serialize};

use super::roster::Roster;
use super::service_units::{Role, ServiceUnit, ServiceUnits};
use super::state::{PAUSE_MAX, PAUSE_MIN, UnitState, stop_within};
use super::watch::Watch;
use super::{gate, link, stamps};
use crate::engines::Container;
use crate::processes::ProcessStat;
use crate::signals::SignalInbox;
use crate::stop_order::is_being_stopped;

/// The first argument of the process. Its fields follow as JSON.
const ARGUMENT: &str = "--run-unit";
/// Its name in lists of processes.
const NAME: &str = "pickbox-unit";
/// The longest pause between two readings of an active service. The end of a main process is noticed sooner.
const ACTIVE_PAUSE_MAX: Duration = Duration::from_secs(2);
/// The time between SIGTERM and SIGKILL for the jobs and containers that outlast the units.
const LEFTOVER_GRACE: Duration = Duration::from_secs(30);
/// The exit code for a unit that systemd had to kill.
const KILLED: u8 = 137;

/// A service below a runner.
#[derive(Debug, Serialize, Deserialize)]
pub struct UnitRunner {
    /// The unit with the name of the service.
    pub(super) own: String,
    pub(super) named: Vec<String>,
    /// The paths of the data.
    pub(super) data: Vec<PathBuf>,
    /// The sockets and paths to start. A standby has stopped them, so the runner could not tell.
    pub(super) triggers: Vec<String>,
    pub(super) containers: Vec<String>,
    pub(super) roster: Roster,
    /// Where to keep the roster, if this process may.
    pub(super) roster_path: Option<PathBuf>,
}

impl UnitRunner {
    /// What starts the runner.
    pub(super) fn command(&self) -> io::Result<Command> {
        let mut command = Command::new("/proc/self/exe");
        command.arg0(NAME).args([ARGUMENT, &serde_json::to_string(self)?]);
        Ok(command)
    }

    /// The runner that this process was started as, if it was.
    #[must_use]
    pub fn asked_for(words: &[OsString]) -> Option<Self> {
        let [first, fields] = words else { return None };
        serde_json::from_slice(fields.as_encoded_bytes()).ok().filter(|_| first == ARGUMENT)
    }

    /// Runs the service, and returns its exit code.
    ///
    /// # Errors
    /// If `systemctl` cannot be run, or a process cannot be ended.
    pub fn serve(&self) -> Result<ExitCode, CliError> {
        let (host, supervisor) = (Host::real(), getppid());
        // Each `systemctl` inherits the mask, so the signals for the group do not end it.
        let signals = SignalInbox::open().and_then(|it| SignalInbox::block().map(|()| it));
        let mut signals = signals.map_err(CliError::local("Cannot receive signals"))?;
        let service_units = ServiceUnits::find(&host, &self.own, &self.named, &self.data)?;
        let mut units: Vec<_> = self.triggers.iter().map(String::as_str).collect();
        units.extend(service_units.units(|it| it.is_used && it.role != Role::Trigger));
        let mut start = None;
        if !units.is_empty() {
            // A failure from an earlier turn would count towards the limit of starts.
            let _ =
                host.systemctl(&[&["reset-failed", "--"], &*service_units.stop_order()].concat());
        }
        let mut watch =
            Watch::new(&host, service_units.clone(), &self.containers, self.roster.clone());
        if !units.is_empty() {
            let mut command = program("systemctl");
            command.args(["start", "--"]).args(&units).stdout(io::stderr());
            start = Some(command.spawn().map_err(CliError::local("Cannot run systemctl"))?);
        }
        let own_end = self.follow(&host, &mut watch, start.as_mut(), &mut signals);
        gate::close(&self.own);
        let _ = start.map(|mut it| it.kill().and_then(|()| it.wait()));
        if own_end.is_some() {
            anticipate_stop(supervisor);
        }
        self.stop(&host, &watch)?;
        Ok(own_end.unwrap_or_else(|| code_of_stop(&host, &watch.service_units)).into())
    }

    /// Returns the exit code when the service has ended or keeps failing, and `None` after a signal.
    fn follow(
        &self,
        host: &Host<'_>,
        watch: &mut Watch<'_>,
        mut start: Option<&mut Child>,
        signals: &mut SignalInbox,
    ) -> Option<u8> {
        let (mut pause, mut known, mut written) = (PAUSE_MIN, Some(stamps()), self.roster.clone());
        let mut has_run = false;
        loop {
            rest(pause, watch, signals);
            if signals.has_seen_fatal() {
                return None;
            }
            let now = Some(stamps());
            if now != known
                && let Ok(service_units) =
                    ServiceUnits::find(host, &self.own, &self.named, &self.data)
            {
                watch.set_units(service_units);
                known = now;
            }
            // Until the client has ended, the start may not have reached systemd.
            let started = match &mut start {
                Some(client) => client.try_wait().ok().flatten().map(|it| it.success()),
                None => Some(true),
            };
            let last = watch.states.clone();
            let Ok(end) = watch.look(started) else { continue };
            watch.note_failure(end.as_ref());
            if last.iter().zip(&watch.states).any(|(old, new)| old.followers() != new.followers()) {
                known = None;
            }
            if let Some(path) = &self.roster_path
                && watch.roster != written
                && watch.roster.write(path).is_ok()
            {
                written = watch.roster.clone();
            }
            link::send_progress(watch.progress);
            if let Some(end) = end {
                say(format_args!("pickbox: {}.", end.why.trim_end_matches('.')));
                return Some(end.code);
            }
            if watch.progress.has_started && !std::mem::replace(&mut has_run, true) {
                revive_dependents(host, &watch.service_units);
            }
            let longest = if watch.is_starting() { PAUSE_MAX } else { ACTIVE_PAUSE_MAX };
            pause = if watch.states == last { (pause * 2).min(longest) } else { PAUSE_MIN };
        }
    }

    /// Ends all of the service. The supervisor keeps the time.
    fn stop(&self, host: &Host<'_>, watch: &Watch<'_>) -> Result<(), CliError> {
        let mut units: Vec<_> = self.triggers.iter().map(String::as_str).collect();
        units.extend(watch.service_units.stop_order());
        stop_within(host, &units, Duration::MAX)?;
        for container in self.containers.iter().filter_map(|it| Container::named(host, it)) {
            // If this fails, its processes are ended below.
            let _ = container.stop(host);
        }
        let (extent, place) = (watch.roster.extent(), watch.roster.data_place());
        // A supervisor without root may not signal what a unit leaves behind.
        let spared = ProcessStat::refuses_signals;
        if extent.end_processes(place.as_ref(), |waited| waited < LEFTOVER_GRACE, spared) {
            return Ok(());
        }
        Err(CliError::Cluster("A process of the service cannot be killed.".to_owned()))
    }
}

/// Starts the enabled units that require the service, and could not run without it.
fn revive_dependents(host: &Host<'_>, service_units: &ServiceUnits) {
    let names = Vec::from_iter(&service_units.dependents);
    for unit in
        host.units(&names, "UnitFileState,ActiveState,BindsTo,Requisite").unwrap_or_default()
    {
        let is_bound = !unit.get("BindsTo").is_empty() || !unit.get("Requisite").is_empty();
        let was_refused = match unit.get("ActiveState") {
            "failed" => true,
            state => state == "inactive" && is_bound,
        };
        if was_refused && unit.get("UnitFileState") == "enabled" {
            let _ = host.systemctl(&["reset-failed", "--", unit.get("Id")]);
            let _ = host.systemctl(&["start", "--no-block", "--", unit.get("Id")]);
        }
    }
}

fn code_of_stop(host: &Host<'_>, service_units: &ServiceUnits) -> u8 {
    let units = service_units.units(ServiceUnit::is_watched);
    let states = UnitState::read_all(host, &units).unwrap_or_default();
    let Some((unit, _)) = units.iter().zip(states).find(|(_, it)| it.has_timed_out()) else {
        return 0;
    };
    say(format_args!(
        "pickbox: systemd has killed {unit}, because it timed out. If it needs longer to stop, raise its \
         TimeoutStopSec=, and restart `pickbox own`."
    ));
    KILLED
}

/// Waits for `pause`, a signal, the end of a process, or an order of the supervisor.
fn rest(pause: Duration, watch: &mut Watch<'_>, signals: &mut SignalInbox) {
    let until = clock::now() + pause;
    loop {
        signals.receive(PAUSE_MIN);
        if let Some(is_on) = link::receive_maintenance() {
            watch.set_maintenance(is_on);
            return;
        }
        if signals.has_seen_fatal() || watch.is_outdated() || clock::now() >= until {
            return;
        }
    }
}

/// A shutdown may stop the unit before its supervisor. The early SIGTERM keeps that from counting as a failure.
fn anticipate_stop(supervisor: Option<Pid>) {
    if is_being_stopped() && getppid() == supervisor {
        let _ = supervisor.map(|pid| kill_process(pid, Signal::TERM));
    }
}
