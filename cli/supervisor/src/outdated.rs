//! Finds the supervisors of this host that an upgrade has left running with the former program.
//!
//! A package does not restart them, since that would move their services.

use std::fs;
use std::os::unix::fs::MetadataExt;

use pickbox_fs::processes::{self, Process};
use pickbox_support::terminal::shell_word;

use crate::stop_order::is_supervisor;

/// A notice for each such supervisor that this user may look at.
#[must_use]
pub fn outdated_supervisors() -> Vec<String> {
    // The file of a program that was replaced has no name left.
    let is_replaced =
        |it: &Process| fs::metadata(it.path().join("exe")).is_ok_and(|file| file.nlink() == 0);
    let supervisors = processes::all().filter(|it| is_supervisor(it.text("cmdline").as_bytes()));
    supervisors.filter(is_replaced).map(notice).collect()
}

fn notice(supervisor: Process) -> String {
    let step = match supervisor.unit().filter(|unit| unit.starts_with("pickbox-own@")) {
        Some(unit) => format!("Run `systemctl restart {}`", shell_word(&unit)),
        None => format!("Restart process {}", supervisor.pid),
    };
    format!(
        "a `pickbox own` on this host still runs the program from before the last upgrade. {step}, after those of \
         the standbys. On the host that runs the service, the restart moves it"
    )
}
