//! Runs `systemctl`, and reads the properties of units.

use std::process::{Command, Stdio};

use pickbox_raft::terminal::shell_word;

use crate::exit::CliError;

/// The name of the drop-in files that keep a service from starting on a standby.
pub const STANDBY_DROP_IN: &str = "pickbox-own.conf";

/// `systemctl` without arguments or input.
#[must_use]
pub fn systemctl_command() -> Command {
    let mut command = Command::new("systemctl");
    // Newer versions would report their exit status as that of the calling unit.
    command.env_remove("NOTIFY_SOCKET").stdin(Stdio::null());
    command
}

/// Runs `systemctl` with these arguments, and returns its output.
///
/// # Errors
/// If it cannot be run, or fails.
pub fn systemctl(words: &[&str]) -> Result<String, CliError> {
    let output = systemctl_command().args(words).output();
    let output = output.map_err(CliError::local("Cannot run systemctl"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let words: Vec<_> = words.iter().map(shell_word).collect();
    let why = match String::from_utf8_lossy(&output.stderr).trim().trim_end_matches('.') {
        "" => output.status.to_string(),
        why => why.to_owned(),
    };
    Err(CliError::Cluster(format!("`systemctl {}` failed: {why}.", words.join(" "))))
}

/// The output of `systemctl show` for one unit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnitProperties(pub String);

impl UnitProperties {
    /// Reads the properties whose `names` are separated by commas. A unit that does not exist has them too.
    ///
    /// # Errors
    /// If systemd does not answer.
    pub fn read(unit: &str, names: &str) -> Result<Self, CliError> {
        systemctl(&["show", "--property", names, "--", unit]).map(Self)
    }

    /// The value of a property. It is empty if the unit does not have the property.
    #[must_use]
    pub fn get(&self, name: &str) -> &str {
        self.all(name).next().unwrap_or_default()
    }

    /// The units that a property names, such as `Wants`. `systemctl` quotes those with a backslash.
    #[must_use]
    pub fn list(&self, name: &str) -> Vec<String> {
        self.get(name)
            .split_whitespace()
            .map(|it| it.trim_matches('"').replace(r"\\", r"\"))
            .collect()
    }

    /// The values of a property that has one line for each, such as `ExecStart`.
    pub fn all<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a str> {
        self.0.lines().filter_map(move |line| line.strip_prefix(name)?.strip_prefix('='))
    }
}
