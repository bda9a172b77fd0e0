//! How a service is started and ended.

use std::ffi::{OsStr, OsString};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, io};

use pickbox_base::exit::CliError;
use pickbox_types::name::RelPath;
use pickbox_types::services::{HostTrouble, is_service_name};
use rustix::process::Pid;

use crate::command_group::CommandGroup;
use crate::foreground::Leftovers;
use crate::machine::Progress;
use crate::pausing::{CommandCgroup, DataPlace, Extent};
use crate::processes::ProcessStat;
use crate::reaper::{self, Reaper};
use crate::unit::Unit;

/// How long a command may take to stop. It is also the default of systemd.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(90);
/// The time between SIGTERM and SIGKILL for the jobs of a command. Its lock may be about to run out.
pub(super) const JOB_GRACE: Duration = Duration::from_millis(500);
/// Where a program is looked for without `PATH` (exec(3)).
const DEFAULT_PATH: &str = "/bin:/usr/bin";

/// A command or a systemd unit that runs on one host at a time.
#[derive(Debug)]
pub struct Service {
    kind: Kind,
    stop_timeout: Duration,
    /// Whether maintenance was set since its latest start.
    is_in_maintenance: bool,
}

#[derive(Debug)]
enum Kind {
    Command { program: OsString, arguments: Vec<OsString>, kill: Option<String> },
    Unit(Box<Unit>),
}

/// How the admin wants a service to be ended.
#[derive(Debug)]
pub struct StopOptions {
    /// The shell command that ends what the service has started elsewhere.
    pub kill: Option<String>,
    /// How long the service may take to stop, if not its default.
    pub timeout: Option<Duration>,
}

impl Service {
    /// A command.
    #[must_use]
    pub fn of_command(program: &OsStr, arguments: &[OsString], stop: StopOptions) -> Self {
        let kind = Kind::Command {
            program: program.to_owned(),
            arguments: arguments.to_vec(),
            kill: stop.kill,
        };
        Self { kind, stop_timeout: stop.timeout.unwrap_or(STOP_TIMEOUT), is_in_maintenance: false }
    }

    /// A systemd unit, which need not exist yet.
    ///
    /// # Errors
    /// If the name is not valid, or systemd does not answer.
    pub fn of_unit(name: &str, stop: StopOptions) -> Result<Self, CliError> {
        let unit = Box::new(Unit::read(name, stop.kill)?);
        Ok(Self {
            stop_timeout: stop.timeout.unwrap_or(unit.stop_timeout()),
            kind: Kind::Unit(unit),
            is_in_maintenance: false,
        })
    }

    /// The name of its unit, without `.service`.
    #[must_use]
    pub fn name(&self) -> Option<String> {
        let Kind::Unit(unit) = &self.kind else { return None };
        let name = unit.name().strip_suffix(".service").unwrap_or(unit.name());
        is_service_name(name).then(|| name.to_owned())
    }

    /// How long it may take to stop while the lock is safe.
    #[must_use]
    pub fn stop_timeout(&self) -> Duration {
        self.stop_timeout
    }

    /// Whether this process is its `pickbox-own@`.
    #[must_use]
    pub fn has_packaged_supervisor(&self) -> bool {
        matches!(&self.kind, Kind::Unit(unit) if unit.has_packaged_supervisor())
    }

    /// Its units, unless it is a command.
    pub(crate) fn unit(&self) -> Option<&Unit> {
        if let Kind::Unit(unit) = &self.kind { Some(unit) } else { None }
    }

    /// What this host lacks to run it.
    pub(crate) fn inspect(&mut self) -> Option<HostTrouble> {
        match &mut self.kind {
            Kind::Command { program, .. } => {
                let search_path = env::var_os("PATH").unwrap_or_else(|| DEFAULT_PATH.into());
                (!is_installed(program, &search_path)).then_some(HostTrouble::NoProgram)
            }
            Kind::Unit(unit) => unit.inspect(),
        }
    }

    /// What it has done since its latest start.
    pub(crate) fn progress(&mut self) -> Progress {
        match &mut self.kind {
            Kind::Command { .. } => Progress {
                has_started: true,
                crashes: 0,
                is_in_maintenance: self.is_in_maintenance,
            },
            Kind::Unit(unit) => unit.progress(),
        }
    }

    /// Says whether its units and containers may be stopped, until its next start. A command has no such parts.
    pub(crate) fn set_maintenance(&mut self, is_on: bool) {
        let has_changed = std::mem::replace(&mut self.is_in_maintenance, is_on) != is_on;
        if has_changed && let Kind::Unit(unit) = &mut self.kind {
            unit.set_maintenance(is_on);
        }
    }

    pub(crate) fn keep_stopped(&mut self) -> Result<(), CliError> {
        match &mut self.kind {
            Kind::Command { .. } => Ok(()),
            Kind::Unit(unit) => unit.keep_stopped(),
        }
    }

    pub(crate) fn leftovers(&self) -> Leftovers {
        let kill = match &self.kind {
            Kind::Command { kill, .. } => kill.clone(),
            Kind::Unit(unit) => Some(unit.kill_script()),
        };
        Leftovers::End { kill, patience: self.stop_timeout }
    }

    /// A cgroup for one start, if it needs one and can have one.
    pub(crate) fn make_cgroup(&self) -> Option<CommandCgroup> {
        match self.kind {
            Kind::Command { .. } => CommandCgroup::make(),
            Kind::Unit(_) => None,
        }
    }

    /// Where its processes are after a start in this group and this cgroup.
    pub(crate) fn extent(&self, group: &CommandGroup, cgroup: Option<&CommandCgroup>) -> Extent {
        let has_containers = match &self.kind {
            Kind::Command { kill, .. } => kill.is_some(),
            Kind::Unit(unit) => return unit.extent(),
        };
        let child = group.command_id().map(Pid::as_raw_pid);
        let (command, reaper) = if has_containers { (child, None) } else { (None, child) };
        Extent {
            cgroups: cgroup.iter().map(|it| it.path.clone()).collect(),
            guard: Some(group.id().as_raw_pid()),
            reaper,
            command,
            has_containers,
            ..Extent::default()
        }
    }

    /// The command for one start. Call it when the guard runs.
    pub(crate) fn prepare_start(
        &mut self,
        cgroup: Option<&CommandCgroup>,
        (folder, directory): (Option<&Path>, &RelPath),
    ) -> io::Result<Command> {
        self.is_in_maintenance = false;
        let (name, command) = match &mut self.kind {
            Kind::Command { program, arguments, kill: None } => {
                let reaper = Reaper { grace: self.stop_timeout, program, arguments };
                (OsStr::new(reaper::NAME), reaper.command())
            }
            // A container engine detaches helpers that other containers share, so only `--kill` knows what to end.
            Kind::Command { program, arguments, kill: Some(_) } => {
                let mut command = Command::new(&*program);
                command.args(arguments);
                (program.as_os_str(), command)
            }
            Kind::Unit(unit) => return unit.prepare_start(folder, directory),
        };
        Ok(match cgroup {
            Some(cgroup) => cgroup.around(name, &command),
            None => command,
        })
    }

    /// Call it when the leftovers were ended. It ends the jobs in the directory at `place` too.
    pub(crate) fn confirm_end(&mut self, place: Option<&DataPlace>) -> Result<(), CliError> {
        match &mut self.kind {
            Kind::Command { .. } => {
                let spared = ProcessStat::refuses_signals;
                Extent::default().end_processes(place, |waited| waited < JOB_GRACE, spared);
                Ok(())
            }
            Kind::Unit(unit) => unit.confirm_end(),
        }
    }

    pub(crate) fn cannot_run(&self, source: io::Error) -> CliError {
        let name = match &self.kind {
            Kind::Command { program, .. } => program.as_os_str(),
            Kind::Unit(unit) => OsStr::new(unit.name()),
        };
        CliError::Local { doing: format!("Cannot run {}", name.display()), source }
    }
}

/// Whether a program is an executable file. A unit may find one where this user is not allowed to look.
pub(crate) fn is_installed(program: &OsStr, search_path: &OsStr) -> bool {
    let check = |path: &Path| {
        path.metadata().map(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
    };
    if program.as_encoded_bytes().contains(&b'/') {
        return check(Path::new(program))
            .unwrap_or_else(|it| it.kind() == io::ErrorKind::PermissionDenied);
    }
    env::split_paths(search_path).any(|directory| check(&directory.join(program)).unwrap_or(false))
}
