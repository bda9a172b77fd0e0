//! Runs a trial in a transient unit that has the account, the variables and the capabilities of the supervisor.

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::systemd::UnitProperties;
use pickbox_base::text::output::say;
use pickbox_supervisor::Trial;

use crate::service::local::settings;
use crate::service::local::units::Units;

/// The settings of the supervisor's unit that `systemd-run` takes in the form in which `systemctl show` prints them. A
/// sandbox is left out: a part of one could refuse what works in the whole.
const COPIED: &str = "User,Group,SupplementaryGroups,WorkingDirectory,PassEnvironment,CapabilityBoundingSet,\
                      AmbientCapabilities";
/// The flags of `systemd-run` for a unit that passes its output on and leaves nothing behind.
const TRANSIENT: [&str; 6] = [
    "--quiet",
    "--wait",
    "--pipe",
    "--collect",
    "--description=Trial of pickbox service add",
    "--property=RuntimeMaxSec=60",
];

/// The failure of a trial for the supervisor of these units.
pub(super) fn failure(host: &Host<'_>, units: &Units, trial: &Trial) -> Option<String> {
    run_as_unit(host, units, trial).unwrap_or_else(|error| {
        // `systemd-run` needs D-Bus, which a supervisor that runs as root does not.
        say(format_args!(
            "Warning: the surroundings of {} cannot be set up for a trial, so those of this command are used. {error}",
            units.supervisor()
        ));
        trial.failure()
    })
}

fn run_as_unit(host: &Host<'_>, units: &Units, trial: &Trial) -> Result<Option<String>, CliError> {
    let properties = format!("{COPIED},Environment,EnvironmentFiles");
    let supervisor = host.unit(&units.supervisor(), &properties)?;
    let program = std::env::current_exe().map_err(CliError::local("Cannot find this program"))?;
    let mut words = Vec::from(TRANSIENT.map(str::to_owned));
    words.extend(surroundings(&supervisor, &settings::path_of(&units.name).to_string_lossy()));
    words.extend(["--".to_owned(), program.to_string_lossy().into_owned()]);
    words.extend(trial.arguments());
    let words: Vec<_> = words.iter().map(String::as_str).collect();
    let answer = host.run("systemd-run", &words)?;
    serde_json::from_str(&answer).map_err(|it| CliError::Answer(format!("`systemd-run`: {it}")))
}

/// The flags of `systemd-run` for the surroundings of a supervisor. Neither its unit nor its `settings` need exist yet.
fn surroundings(supervisor: &UnitProperties, settings: &str) -> Vec<String> {
    let copied = COPIED.split(',').filter(|name| !supervisor.get(name).is_empty());
    let mut flags: Vec<_> =
        copied.map(|name| format!("--property={name}={}", supervisor.get(name))).collect();
    let variables = shlex::split(supervisor.get("Environment")).unwrap_or_default();
    flags.extend(variables.iter().map(|it| format!("--setenv={it}")));
    let files =
        supervisor.all("EnvironmentFiles").filter_map(|it| it.rsplit_once(" (ignore_errors="));
    let mut files: Vec<_> = files.map(|(path, _)| path).collect();
    if files.is_empty() {
        files.push(settings);
    }
    flags.extend(files.iter().map(|it| format!("--property=EnvironmentFile=-{it}")));
    flags
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trial_gets_what_the_admin_has_given_the_supervisor() {
        let flags = |lines: &str| surroundings(&UnitProperties(lines.to_owned()), "/own/db");
        assert_eq!(flags("User=\nEnvironment="), ["--property=EnvironmentFile=-/own/db"]);
        let changed = "User=mon\nEnvironment=A=1 \"B=\\$ 2\"\nEnvironmentFiles=/own/db (ignore_errors=no)\n\
                       EnvironmentFiles=/etc/a b (ignore_errors=yes)";
        let expected = [
            "--property=User=mon",
            "--setenv=A=1",
            "--setenv=B=$ 2",
            "--property=EnvironmentFile=-/own/db",
            "--property=EnvironmentFile=-/etc/a b",
        ];
        assert_eq!(flags(changed), expected);
    }
}
