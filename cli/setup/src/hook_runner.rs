//! Installs and starts the service that runs the hooks of this host.

use std::path::{Path, PathBuf};

use pickbox_base::exit::CliError;

use crate::host::Host;
use crate::host_state;
use crate::steps::{self, SetupStep};
use crate::unit::{self, Unit};

/// The name of the service.
const UNIT: &str = "pickbox-hooks.service";
/// The unit file, for hosts where it is not installed.
const SHIPPED: &str = include_str!("../../../packaging/pickbox-hooks.service");
/// The path of the program in the shipped unit.
const PROGRAM_SHIPPED: &str = "/usr/bin/pickbox";

/// Enables and starts the runner; one that runs is left alone. `program` is asked only if the unit
/// file must be written. Returns false if systemd is not running.
pub(super) fn start(
    host: &Host<'_>,
    program: impl FnOnce() -> Result<PathBuf, CliError>,
) -> Result<bool, CliError> {
    if host_state::check(host).is_err() {
        return Ok(false);
    }
    let found = Unit::read(host, UNIT)?;
    let mut steps = Vec::new();
    if !found.is_there {
        // A masked unit is a link in the first of these, and must stay.
        let file = Path::new("/etc/systemd/system").join(UNIT);
        let is_installed = |place: &&str| host.has(&Path::new(place).join(UNIT));
        if !host.has(&file) && !unit::PLACES.iter().any(is_installed) {
            let text = SHIPPED.replace(PROGRAM_SHIPPED, &unit::quoted(&program()?));
            steps.push(SetupStep::Write { path: file, text });
        }
        steps.push(SetupStep::systemctl("daemon-reload", ""));
    }
    if !found.is_enabled {
        steps.push(SetupStep::systemctl("enable", UNIT));
    }
    if !found.is_active || found.has_failed {
        // This waits until the program is executed, so a failure to start is reported.
        steps.push(SetupStep::Systemctl(vec!["restart".to_owned(), UNIT.to_owned()]));
    }
    steps::carry_out(host, &steps).map(|_| true)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::fs;

    use super::*;

    /// The commands that change something, on a host with these directories and this state of the unit.
    fn started(directories: &[&str], state: &str) -> (bool, Vec<String>, String) {
        let root = tempfile::tempdir().unwrap();
        for directory in directories {
            fs::create_dir_all(root.path().join(directory)).unwrap();
        }
        let calls = RefCell::new(Vec::new());
        let programs = |_: &str, words: &[&str]| {
            if words[0] != "show" {
                calls.borrow_mut().push(words[0].to_owned());
            }
            Ok(state.replace(' ', "\n"))
        };
        let host = Host::in_directory(root.path(), &programs);
        let is_started = start(&host, || Ok("/opt/my bin/pickbox".into())).unwrap();
        (is_started, calls.take(), host.text("/etc/systemd/system/pickbox-hooks.service"))
    }

    #[test]
    fn the_runner_is_installed_enabled_and_started_as_far_as_needed() {
        const SYSTEMD: &str = "run/systemd/system";
        assert_eq!(started(&[], ""), (false, Vec::new(), String::new()));
        let (is_started, calls, text) = started(&[SYSTEMD], "LoadState=not-found");
        assert!(is_started);
        assert_eq!(calls, ["daemon-reload", "enable", "restart"]);
        assert!(text.contains("\nExecStart=\"/opt/my bin/pickbox\" hook serve\n"), "{text}");
        let installed = [SYSTEMD, "usr/lib/systemd/system/pickbox-hooks.service"];
        assert_eq!(started(&installed, "LoadState=not-found").2, "");
        assert_eq!(started(&installed, "LoadState=loaded").1, ["enable", "restart"]);
        let runs = "LoadState=loaded UnitFileState=enabled ActiveState=active";
        assert_eq!(started(&installed, runs), (true, Vec::new(), String::new()));
    }
}
