//! How a service is started and ended.

use std::ffi::OsString;
use std::io;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pickbox_host::exit::CliError;
use pickbox_store::services::{HostTrouble, is_service_name};

use crate::foreground::grace_of;
use crate::machine::Progress;
use crate::reaper::Reaper;
use crate::unit;

/// A command or a systemd unit that runs on one host at a time.
#[derive(Debug)]
pub struct Service {
    pub(crate) command: Command,
    /// The shell command that ends the parts outside the command's process group.
    pub(crate) kill: Option<String>,
    /// The program that messages name.
    program: OsString,
    unit: Option<String>,
}

impl Service {
    /// A command under a lock that lasts for `ttl`. The shell command `kill` ends what it has started elsewhere.
    #[must_use]
    pub fn of_command(
        program: &OsString,
        arguments: &[OsString],
        kill: Option<String>,
        ttl: Duration,
    ) -> Self {
        // A container engine detaches helpers that other containers share, so only `--kill` knows what to end.
        let command = if kill.is_some() {
            let mut command = Command::new(program);
            command.args(arguments);
            command
        } else {
            Reaper { grace: grace_of(ttl), program, arguments }.command()
        };
        Self { command, kill, program: program.clone(), unit: None }
    }

    /// A systemd unit. The shell command `kill` runs after the unit was killed.
    #[must_use]
    pub fn of_unit(name: &str, kill: Option<String>) -> Self {
        let command = unit::command(name);
        let program = command.get_program().to_owned();
        let scripts: Vec<_> = [unit::kill_script(name)].into_iter().chain(kill).collect();
        Self { command, kill: Some(scripts.join("\n")), program, unit: Some(name.to_owned()) }
    }

    /// The name of its unit, without `.service`.
    #[must_use]
    pub fn name(&self) -> Option<String> {
        let unit = self.unit.as_deref()?;
        let name = unit.strip_suffix(".service").unwrap_or(unit);
        is_service_name(name).then(|| name.to_owned())
    }

    /// What this host lacks to run it.
    pub(crate) fn inspect(&mut self) -> Option<HostTrouble> {
        let program = Path::new(&self.program);
        (program.is_absolute() && !program.exists()).then_some(HostTrouble::NoProgram)
    }

    /// What it has done since its start.
    pub(crate) fn progress(&mut self) -> Progress {
        Progress { has_started: self.inspect().is_none(), crashes: 0 }
    }

    pub(crate) fn keep_stopped(&self) -> Result<(), CliError> {
        match &self.unit {
            Some(name) => unit::keep_stopped(name),
            None => Ok(()),
        }
    }

    pub(crate) fn cannot_run(&self, source: io::Error) -> CliError {
        CliError::Local { doing: format!("Cannot run {}", self.program.display()), source }
    }
}
