//! Keeps a daemon running until the supervisors that systemd is stopping have sent their last changes.
//!
//! The daemon's unit runs this as `ExecStop=`. `After=` cannot do the job. A supervisor's unit does not know its daemon,
//! and may be the admin's own. And if both are restarted with the daemon first, `After=` makes the daemon's start wait
//! for a supervisor that needs it to stop.

use std::ffi::OsString;
use std::fmt::Display;
use std::fs;
use std::process::ExitCode;
use std::time::Duration;

use pickbox_base::Host;
use pickbox_base::notify::Notifier;
use pickbox_support::clock;

use crate::processes::ProcessStat;

/// The only argument of the process.
const ARGUMENT: &str = "--await-supervisors";
/// The pause before each look. `systemctl restart A B` queues its jobs one by one, so the first look waits too.
const PAUSE: Duration = Duration::from_millis(300);
/// How long a stop may wait for other units, which might be waiting for the daemon. Once it has begun, the timeout of
/// its own unit applies.
const QUEUED_MAX: Duration = Duration::from_mins(5);
/// The time that is asked of systemd for the next look.
const EXTENSION: Duration = Duration::from_secs(30);

/// How far systemd is with stopping a unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stop {
    Queued,
    Begun,
}

/// Whether this process was started to wait.
#[must_use]
pub fn is_asked_for(words: &[OsString]) -> bool {
    matches!(words, [word] if word == ARGUMENT)
}

/// Waits while the daemon runs, and systemd is stopping any supervisor of this host.
pub fn serve() -> ExitCode {
    let daemon = std::env::var("MAINPID").ok().and_then(|it| ProcessStat::of(it.parse().ok()?));
    let (notifier, start) = (Notifier::from_environment(), clock::now());
    let mut supervisors = ProcessStat::all();
    supervisors.retain(|it| {
        fs::read(format!("/proc/{}/cmdline", it.pid)).is_ok_and(|it| is_supervisor(&it))
    });
    while !supervisors.is_empty() && daemon.is_some_and(|it| it.is_alive()) {
        std::thread::sleep(PAUSE);
        supervisors.retain(ProcessStat::is_alive);
        let units: Vec<_> = supervisors.iter().flat_map(|it| units_around(it.pid)).collect();
        // If systemd goes on not answering, its timeout ends this process.
        let Some(jobs) = list_jobs() else { continue };
        match stop_of(&units, &jobs) {
            Some(Stop::Begun) => {}
            Some(Stop::Queued) if clock::now() < start + QUEUED_MAX => {}
            _ => break,
        }
        notifier.extend_timeout(EXTENSION);
    }
    ExitCode::SUCCESS
}

/// Whether systemd is going to stop this process.
pub(crate) fn is_being_stopped() -> bool {
    list_jobs().is_some_and(|jobs| stop_of(&units_around("self"), &jobs).is_some())
}

/// The services and scopes that contain a process. They are nested below a user's manager.
pub(crate) fn units_around(process: impl Display) -> Vec<String> {
    let groups = fs::read_to_string(format!("/proc/{process}/cgroup")).unwrap_or_default();
    let is_unit = |name: &&str| matches!(name.rsplit_once('.'), Some((_, "service" | "scope")));
    groups.split(['/', '\n']).filter(is_unit).map(str::to_owned).collect()
}

fn list_jobs() -> Option<String> {
    Host::real().systemctl(&["list-jobs", "--no-legend", "--full"]).ok()
}

/// The most advanced stop of these units. A restart becomes a start when its unit has stopped.
fn stop_of(units: &[String], jobs: &str) -> Option<Stop> {
    let stop = |line: &str| match *line.split_whitespace().collect::<Vec<_>>() {
        [_, unit, "stop" | "restart", state] if units.iter().any(|it| it == unit) => {
            Some(if state == "running" { Stop::Begun } else { Stop::Queued })
        }
        _ => None,
    };
    jobs.lines().filter_map(stop).max()
}

/// The command line also shows supervisors of other users and of earlier versions. A mistake only delays the daemon.
pub(crate) fn is_supervisor(command_line: &[u8]) -> bool {
    let mut words = command_line.split(|byte| *byte == 0).take_while(|word| *word != b"--");
    words.next().is_some_and(|program| program.ends_with(b"pickbox"))
        && words.any(|word| word == b"own")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_stop_of_a_supervisor_holds_the_daemon() {
        let jobs =
            "1 a.service stop    waiting\n2 b.service restart running\n3 c.service start running\n";
        let stop = |names: &str| {
            stop_of(&names.chars().map(|it| format!("{it}.service")).collect::<Vec<_>>(), jobs)
        };
        assert_eq!(["a", "ab", "cd"].map(stop), [Some(Stop::Queued), Some(Stop::Begun), None]);
        assert!(is_supervisor(b"/usr/bin/pickbox\0--folder\0apps\0own\0wiki\0"));
        assert!(!is_supervisor(b"pickbox\0lock\0a\0--\0own\0") && !is_supervisor(b"grep\0own\0"));
    }
}
