//! A systemd unit as the service of `pickbox own`.

use std::process::{Command, Stdio};

use pickbox_host::exit::CliError;
use pickbox_host::text::output::say;
use pickbox_raft::terminal::shell_word;

/// The command that keeps the unit running.
pub(crate) fn command(unit: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", include_str!("run-unit.sh"), "pickbox-own", unit]);
    command
}

/// The shell command that ends it at once. The stop comes first, or the unit would restart.
pub(crate) fn kill_script(unit: &str) -> String {
    let word = shell_word(unit);
    format!("systemctl stop --no-block -- {word}; systemctl kill --signal KILL -- {word}")
}

/// Stops the unit if somebody else has started it, as a boot does if it is enabled.
pub(crate) fn keep_stopped(unit: &str) -> Result<(), CliError> {
    let succeeds = |verb| {
        let mut command = Command::new("systemctl");
        let status = command.args([verb, "--quiet", "--", unit]).stdin(Stdio::null()).status();
        status.map(|it| it.success()).map_err(CliError::local("Cannot run systemctl"))
    };
    if !succeeds("is-active")? {
        return Ok(());
    }
    say(format_args!(
        "pickbox: stopping {unit}, which may only run while this host is the writer."
    ));
    succeeds("stop")?
        .then_some(())
        .ok_or_else(|| CliError::Cluster(format!("{unit} cannot be stopped.")))
}
