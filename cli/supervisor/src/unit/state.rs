//! The state of a unit. Only this shows whether it has stopped: `systemctl stop` also returns when another job replaces
//! its own, or when it loses its connection.

use std::time::Duration;

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::systemd::UnitProperties;
use pickbox_support::clock;
use rustix::io::Errno;
use rustix::process::{Pid, test_kill_process};

const PROPERTIES: &str = "ActiveState,SubState,Job,MainPID,NRestarts,Result,ExecMainCode,ExecMainStatus,InvocationID,RequiredBy,BoundBy,ConsistsOf";
/// The shortest pause between two readings.
pub(super) const PAUSE_MIN: Duration = Duration::from_millis(40);
/// The longest one while a unit starts or stops.
pub(super) const PAUSE_MAX: Duration = Duration::from_millis(400);
/// How long a stop may wait for the units that are ordered after it. The supervisor itself can be one of them.
const QUEUED_MAX: Duration = Duration::from_secs(30);

/// One reading.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct UnitState(pub(super) UnitProperties);

impl UnitState {
    pub(super) fn read_all(host: &Host<'_>, units: &[&str]) -> Result<Vec<Self>, CliError> {
        Ok(host.units(units, PROPERTIES)?.into_iter().map(Self).collect())
    }

    /// It changes with each start.
    pub(super) fn invocation(&self) -> &str {
        self.0.get("InvocationID")
    }

    /// The loaded units that stop with it. This grows when one is started that systemd had forgotten.
    pub(super) fn followers(&self) -> [&str; 3] {
        ["RequiredBy", "BoundBy", "ConsistsOf"].map(|it| self.0.get(it))
    }

    /// Whether nothing is starting, reloading or stopping it.
    pub(super) fn is_steady(&self) -> bool {
        !self.has_job() && (self.0.get("ActiveState") == "active" || self.is_down())
    }

    /// Whether its main process has exited with 0.
    pub(super) fn has_finished(&self) -> bool {
        (self.0.get("ExecMainCode"), self.0.get("ExecMainStatus")) == ("1", "0")
    }

    pub(super) fn is_active(&self) -> bool {
        matches!(self.0.get("ActiveState"), "active" | "reloading" | "refreshing")
    }

    pub(super) fn is_down(&self) -> bool {
        matches!(self.0.get("ActiveState"), "inactive" | "failed")
    }

    /// Whether systemd is about to start, restart or stop it.
    pub(super) fn has_job(&self) -> bool {
        !matches!(self.0.get("Job"), "" | "0")
    }

    /// The automatic restarts since somebody has started it, including one that waits for `RestartSec=`.
    pub(super) fn restarts(&self) -> u32 {
        let done: u32 = self.0.get("NRestarts").parse().unwrap_or(0);
        // systemd counts a restart when it queues the job, and leaves this state only when the job runs.
        let is_waiting = self.0.get("SubState") == "auto-restart" && !self.has_job();
        done.saturating_add(is_waiting.into())
    }

    /// Whether its main process has ended since the reading.
    pub(super) fn is_outdated(&self) -> bool {
        let main = self.0.get("MainPID").parse().ok().and_then(Pid::from_raw);
        main.is_some_and(|pid| test_kill_process(pid) == Err(Errno::SRCH))
    }

    pub(super) fn has_timed_out(&self) -> bool {
        self.0.get("Result") == "timeout"
    }

    /// If its latest run has failed, the exit code as a shell reports it.
    pub(super) fn failure(&self) -> Option<u8> {
        let status: u8 = self.0.get("ExecMainStatus").parse().unwrap_or(0);
        match (self.0.get("Result"), self.0.get("ExecMainCode")) {
            ("" | "success", _) => None,
            // These are `CLD_KILLED` and `CLD_DUMPED`. After other results, the signal came from systemd.
            ("signal" | "core-dump" | "oom-kill", "2" | "3") => Some(status.saturating_add(128)),
            (_, "1") => Some(status.max(1)),
            _ => Some(1),
        }
    }

    /// Asks systemd to stop the unit. A second request would cancel the `systemctl restart` of somebody else.
    fn push_down(&self, host: &Host<'_>, unit: &str, waited: Duration) -> Result<(), CliError> {
        if self.is_down() || (self.0.get("ActiveState") == "deactivating" && self.has_job()) {
            return Ok(());
        }
        // A shutdown closes sockets only after all services, so after the supervisor.
        let skips_queue =
            waited >= QUEUED_MAX || matches!(unit.rsplit_once('.'), Some((_, "socket")));
        let mode = if skips_queue { "ignore-dependencies" } else { "replace" };
        host.systemctl(&["stop", "--job-mode", mode, "--no-block", "--no-ask-password", "--", unit])
            .map(drop)
    }
}

/// Stops units in this order, and waits until all are down. It outlasts a systemd that does not answer, as during
/// `daemon-reexec`.
///
/// # Errors
/// If one is not down in time.
pub fn stop_within(host: &Host<'_>, units: &[&str], patience: Duration) -> Result<(), CliError> {
    let (start, mut pause) = (clock::now(), PAUSE_MIN);
    loop {
        let (mut obstacle, waited) = (None, clock::now().duration_since(start));
        let states = UnitState::read_all(host, units).map_err(|error| obstacle = Some(error));
        for (unit, state) in units.iter().zip(states.unwrap_or_default()) {
            if !state.is_down() {
                let text = format!(
                    "{unit} does not stop. `systemctl status {unit}` shows what is left of it."
                );
                obstacle =
                    state.push_down(host, unit, waited).err().or(Some(CliError::Cluster(text)));
            }
        }
        match obstacle {
            None => return Ok(()),
            Some(error) if waited >= patience => return Err(error),
            Some(_) => std::thread::sleep(pause),
        }
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// Stops a unit for which `systemctl show` gives this answer, with no time to wait.
    fn is_stopped(answer: &Result<String, String>) -> bool {
        let root = tempfile::tempdir().unwrap();
        let programs = |_: &str, _: &[&str]| answer.clone();
        let host = Host::in_directory(root.path(), &programs);
        stop_within(&host, &["db.service"], Duration::ZERO).is_ok()
    }

    #[test]
    fn a_unit_has_stopped_only_when_it_is_inactive_or_failed() {
        for state in ["inactive", "failed"] {
            assert!(is_stopped(&Ok(format!("ActiveState={state}"))), "{state}");
        }
        for state in ["active", "activating", "reloading", "deactivating", "unknown"] {
            assert!(!is_stopped(&Ok(format!("ActiveState={state}\nJob=7"))), "{state}");
        }
    }

    #[test]
    fn a_unit_has_not_stopped_while_systemd_does_not_answer() {
        assert!(!is_stopped(&Err("Connection reset by peer".to_owned())));
    }

    #[test]
    fn a_stop_is_requested_when_systemd_answers_again() {
        let root = tempfile::tempdir().unwrap();
        let is_back = Cell::new(false);
        let state = Cell::new("active");
        let programs = |_: &str, words: &[&str]| {
            if !is_back.replace(true) {
                return Err("Connection reset by peer".to_owned());
            }
            if words[0] == "stop" {
                state.set("inactive");
            }
            Ok(format!("ActiveState={}", state.get()))
        };
        let host = Host::in_directory(root.path(), &programs);
        stop_within(&host, &["db.service"], Duration::from_secs(10)).unwrap();
        assert_eq!(state.get(), "inactive");
    }
}
