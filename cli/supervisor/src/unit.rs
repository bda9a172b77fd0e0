//! The systemd units of `pickbox own`, with the containers that belong to them.

mod cgroups;
mod containers;
mod course;
mod definition;
mod gate;
mod link;
mod roster;
mod runner;
mod service_units;
mod sockets;
mod state;
mod watch;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant, SystemTime};
use std::{fs, io};

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::installed::service_layout::{ServiceLayout, data_paths};
use pickbox_base::text::output::say;
use pickbox_support::clock;
use pickbox_support::terminal::{shell_path, shell_word};
use pickbox_types::name::RelPath;
use pickbox_types::services::HostTrouble;

use self::gate::Gate;
use self::link::RunnerLink;
use self::state::UnitState;
use crate::engines::Container;
use crate::machine::Progress;
use crate::pausing::Extent;
use crate::processes::KILLED_MAX;
use crate::stop_order::units_around;

pub use self::definition::units_naming;
pub use self::gate::{cover_boot, uncover};
pub(crate) use self::roster::Roster;
pub use self::roster::UnitKiller;
pub use self::runner::UnitRunner;
pub use self::service_units::{Role, ServiceUnit, ServiceUnits};
pub use self::state::stop_within;

/// The kinds of units that can be started. `systemctl` takes any other name for a service.
const KINDS: [&str; 9] =
    ["service", "socket", "target", "timer", "path", "mount", "automount", "swap", "slice"];
/// The first changes at each `daemon-reload`, and the second when the admin adds a unit.
const WATCHED: [&str; 2] = ["/run/systemd", "/etc/systemd/system"];
/// A standby reads the unit this often, even if [`WATCHED`] shows no change.
const READ_EVERY: Duration = Duration::from_secs(30);

/// How long `ExecStop=` may go on after a kill. Docker gives a container 10 s.
const STOP_COMMAND_MAX: Duration = Duration::from_secs(15);

/// The units of one service.
#[derive(Debug)]
pub(crate) struct Unit {
    /// The one after which the service is named.
    name: String,
    /// The shell command of `--kill`.
    kill: Option<String>,
    /// The path of `pickbox`. That of this process gets a suffix when the package is upgraded.
    program: PathBuf,
    layout: ServiceLayout,
    /// The paths of its data.
    data: Vec<PathBuf>,
    service_units: ServiceUnits,
    /// The sockets and paths that were found in use. They stay so, although a standby has stopped them.
    triggers: BTreeSet<String>,
    /// `None` if this process may not configure systemd.
    gate: Option<Gate>,
    link: Option<RunnerLink>,
    /// The unit or container whose failure has ended the latest run, as a sentence.
    failure: Option<String>,
    read_at: Instant,
    /// The times of [`WATCHED`] when the service units were found.
    stamps: Option<[Option<SystemTime>; 2]>,
}

impl Unit {
    /// Reads a unit, which need not exist yet. It changes nothing.
    pub(crate) fn read(name: &str, kill: Option<String>) -> Result<Self, CliError> {
        let mut unit = Self {
            name: full_name(name)?,
            kill,
            program: std::env::current_exe().unwrap_or_default().with_file_name("pickbox"),
            layout: ServiceLayout::default(),
            data: Vec::new(),
            service_units: ServiceUnits::default(),
            triggers: BTreeSet::new(),
            gate: None,
            link: None,
            failure: None,
            read_at: clock::now(),
            stamps: None,
        };
        unit.layout = unit.read_layout();
        unit.find_units()?;
        Ok(unit)
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// The name of the note that this supervisor follows, if `pickbox service add` can have written one.
    pub(crate) fn note_name(&self) -> Option<&str> {
        self.name.strip_suffix(".service").filter(|_| self.has_packaged_supervisor())
    }

    pub(crate) fn layout(&self) -> &ServiceLayout {
        &self.layout
    }

    pub(crate) fn data(&self) -> &[PathBuf] {
        &self.data
    }

    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.as_deref()
    }

    /// Where to say how the check fails, if this process may.
    pub(crate) fn check_report(&self) -> Option<PathBuf> {
        self.gate.is_some().then(|| gate::check_report_of(&self.name))
    }

    pub(crate) fn service_units(&self) -> &ServiceUnits {
        &self.service_units
    }

    pub(crate) fn stop_timeout(&self) -> Duration {
        self.service_units.stop_timeout()
    }

    /// Whether this process is the `pickbox-own@` of the unit.
    pub(crate) fn has_packaged_supervisor(&self) -> bool {
        units_around("self").contains(&gate::supervisor_of(&self.name))
    }

    /// Makes systemd refuse the units, and stops them if they run.
    pub(crate) fn keep_stopped(&mut self) -> Result<(), CliError> {
        self.gate = Gate::take(&self.name, self.has_packaged_supervisor())?;
        self.refresh()?;
        self.close_roster();
        start_in_background(&self.service_units.units(|it| it.role == Role::Timer && it.is_used));
        Ok(())
    }

    pub(crate) fn inspect(&mut self) -> Option<HostTrouble> {
        let layout = self.read_layout();
        if layout != self.layout {
            (self.layout, self.stamps) = (layout, None);
        }
        let is_due = self.stamps != Some(stamps()) || clock::now() >= self.read_at + READ_EVERY;
        if (is_due || self.gate.is_none())
            && let Err(error) = self.refresh()
        {
            say(format_args!("pickbox: {error}"));
        }
        self.lack().map(|(_, trouble)| trouble)
    }

    /// A unit that this host cannot run, and why.
    pub(crate) fn lack(&self) -> Option<(&str, HostTrouble)> {
        self.service_units.lack()
    }

    fn read_layout(&self) -> ServiceLayout {
        self.note_name().map_or_default(|it| ServiceLayout::read(&Host::real(), it))
    }

    fn find_units(&mut self) -> Result<(), CliError> {
        let host = Host::real();
        self.data = self.note_name().map_or_default(|it| data_paths(&host, it));
        self.service_units =
            ServiceUnits::find(&host, &self.name, &self.layout.units(&self.name), &self.data)?;
        for trigger in self.service_units.all.iter_mut().filter(|it| it.role == Role::Trigger) {
            trigger.is_used |= self.triggers.contains(&trigger.unit);
        }
        let used = self.service_units.units(|it| it.role == Role::Trigger && it.is_used);
        self.triggers = used.into_iter().map(str::to_owned).collect();
        Ok(())
    }

    fn refresh(&mut self) -> Result<(), CliError> {
        let (host, stamps) = (Host::real(), Some(stamps()));
        // A supervisor without a gate comes here every few seconds.
        if stamps != self.stamps || clock::now() >= self.read_at + READ_EVERY {
            self.read_at = clock::now();
            self.find_units()?;
            if let Some(gate) = &mut self.gate {
                gate.install(&self.service_units)?;
            }
            self.stamps = stamps;
        }
        let units = self.service_units.stop_order();
        let states = UnitState::read_all(&host, &units)?;
        if let Some((unit, _)) = units.iter().zip(states).find(|(_, it)| !it.is_down()) {
            say(format_args!(
                "pickbox: stopping {unit}, which may only run while this host is the writer."
            ));
            let dependents: Vec<_> =
                self.service_units.dependents.iter().map(String::as_str).collect();
            let before = dependents.iter().zip(UnitState::read_all(&host, &dependents)?);
            let active: Vec<_> =
                before.filter(|(_, it)| it.is_active()).map(|(it, _)| *it).collect();
            stop_within(&host, &units, self.stop_timeout())?;
            start_in_background(&active);
        }
        let containers = self.layout.parts.containers.iter();
        containers.filter_map(|it| Container::named(&host, it)).try_for_each(|it| it.stop(&host))
    }

    /// Lets the units start, and returns the command that runs them. The guard must be there to undo that.
    pub(crate) fn prepare_start(
        &mut self,
        folder: Option<&Path>,
        directory: &RelPath,
    ) -> io::Result<Command> {
        self.failure = None;
        let _ = self.check_report().map(fs::remove_file);
        let directory = String::from_utf8_lossy(directory.as_bytes()).into_owned();
        let mounts = folder.map_or_default(|it| self.layout.mounts(&it.join(&directory)));
        if let Some(mount) = mounts.iter().find(|it| !it.is_in_place()) {
            let (place, point) = (mount.place.display(), mount.point.display());
            return Err(io::Error::other(format!("{place} is not mounted at {point}")));
        }
        let runner = UnitRunner {
            own: self.name.clone(),
            named: self.layout.units(&self.name),
            data: self.data.clone(),
            triggers: self.triggers.iter().cloned().collect(),
            containers: self.layout.parts.containers.iter().cloned().collect(),
            roster: Roster {
                place: folder
                    .filter(|it| it.to_str().is_some())
                    .map(|it| (it.to_owned(), directory)),
                cgroups: self.service_units.cgroups(ServiceUnit::is_stopped),
                guests: self.service_units.cgroups(|it| it.role == Role::Guest),
                ..Roster::default()
            },
            roster_path: self.roster_path(),
        };
        let mut command = runner.command()?;
        self.link = Some(RunnerLink::connect(&mut command)?);
        runner.roster_path.iter().try_for_each(|path| runner.roster.write(path))?;
        self.gate.iter().try_for_each(|gate| gate.open(&self.kill_script()))?;
        Ok(command)
    }

    fn roster_path(&self) -> Option<PathBuf> {
        self.gate.is_some().then(|| gate::roster_of(&self.name))
    }

    /// Where its processes are while it runs.
    pub(crate) fn extent(&self) -> Extent {
        Extent {
            cgroups: self.service_units.cgroups(ServiceUnit::is_gated),
            roster: self.roster_path(),
            has_containers: self.kill.is_some(),
            thaw_script: self.gate.is_some().then(|| gate::thaw_script(&self.name)),
            ..Extent::default()
        }
    }

    pub(crate) fn progress(&mut self) -> Progress {
        self.link.as_mut().map_or_default(RunnerLink::progress)
    }

    pub(crate) fn set_maintenance(&mut self, is_on: bool) {
        self.link.iter_mut().for_each(|it| it.set_maintenance(is_on));
    }

    /// The shell command that ends it at once. The first kill does not wait for systemd, and the second one gets what
    /// systemd has restarted before the stop.
    pub(crate) fn kill_script(&self) -> String {
        let units: Vec<_> = self.service_units.stop_order().into_iter().map(shell_word).collect();
        let killer = self.roster_path().map_or("false".to_owned(), |path| {
            format!("{} {} {}", shell_path(&self.program), roster::KILLER, shell_path(path))
        });
        format!(
            "{}\nsh {} 2>/dev/null\n{killer}\nsystemctl stop --no-block -- {units}\n\
             {killer} || systemctl kill --signal KILL -- {units}\n{}\n",
            gate::close_script(&self.name),
            shell_path(gate::thaw_script(&self.name)),
            self.kill.as_deref().unwrap_or_default(),
            units = units.join(" ")
        )
    }

    /// Waits for the effect of the kill script.
    pub(crate) fn confirm_end(&mut self) -> Result<(), CliError> {
        self.failure = self.roster_path().and_then(|it| Roster::read(&it)?.failure);
        let (host, units) = (Host::real(), self.service_units.stop_order());
        if stop_within(&host, &units, STOP_COMMAND_MAX).is_err() {
            let _ = host.systemctl(&[&["kill", "--signal", "KILL", "--"], &*units].concat());
            stop_within(&host, &units, KILLED_MAX)?;
        }
        self.gate.iter().for_each(Gate::forget_kill_script);
        self.close_roster();
        Ok(())
    }

    /// Ends what a turn has left, and starts the units again that systemd has stopped with the service.
    fn close_roster(&self) {
        let Some(path) = self.roster_path() else { return };
        let Some(roster) = Roster::read(&path) else { return };
        roster.kill();
        start_in_background(&roster.companions.iter().map(String::as_str).collect::<Vec<_>>());
        let _ = fs::remove_file(path);
    }
}

/// How the check of the service with this unit fails on this host, with its output. Only root can read that.
#[must_use]
pub fn local_check_failure(unit: &str) -> Option<String> {
    fs::read_to_string(gate::check_report_of(unit)).ok()
}

/// The part of the service with this unit that has failed last in its current run on this host, as a sentence.
#[must_use]
pub fn local_part_failure(unit: &str) -> Option<String> {
    Roster::read(&gate::roster_of(unit))?.failure
}

fn start_in_background(units: &[&str]) {
    if !units.is_empty() {
        // It fails during a shutdown.
        let _ = Host::real().systemctl(&[&["start", "--no-block", "--"], units].concat());
    }
}

/// It changes when units may have changed.
pub(crate) fn stamps() -> [Option<SystemTime>; 2] {
    WATCHED.map(|path| fs::metadata(path).and_then(|it| it.modified()).ok())
}

/// The name with its kind, if it has only the characters that systemd.unit(5) allows.
///
/// # Errors
/// If it has others.
pub fn full_name(name: &str) -> Result<String, CliError> {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || ":-_.\\@".contains(it);
    if name.is_empty() || !name.chars().all(is_allowed) {
        return Err(CliError::Usage(format!(
            "'{}' is not the name of a unit. Pass a name such as wiki.service.",
            name.escape_debug()
        )));
    }
    let has_kind = name.rsplit_once('.').is_some_and(|(_, kind)| KINDS.contains(&kind));
    Ok(if has_kind { name.to_owned() } else { format!("{name}.service") })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_read_as_systemctl_reads_it() {
        assert_eq!(full_name("php8.2-fpm").unwrap(), "php8.2-fpm.service");
        assert_eq!(full_name("app@a.target").unwrap(), "app@a.target");
        for name in ["", "../wiki", "wiki*", "a b", "a%i", "a\nb"] {
            assert!(full_name(name).is_err(), "{name}");
        }
    }
}
