//! Tells the daemons of the hooks that no runner has started, so that they become problems.
//!
//! A daemon may not read the definitions, and learns of a hook only from `pickbox hook add` or from the runner. A file
//! that came with a backup or from configuration management has neither. So whoever may read the files compares them
//! with the daemon's reports: a timer that the daemons' units pull in, and the commands that would otherwise vouch for
//! the hooks.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::time::Duration;

use pickbox_admin::StatusReport;
use pickbox_admin::client::Target;
use pickbox_admin::node_report::NodeReport;
use pickbox_base::installed::undone::undone_folders;
use pickbox_client::ask::with_client;
use pickbox_client::hook_reports;
use pickbox_support::clock;
use pickbox_types::hook_status::{HookState, HookStatus, SILENT_MS, is_hook_name};

use crate::journal::first_status;
use crate::recipients::owners;
use crate::registry::{HookFiles, HookRegistry};

/// The only argument of the process that the timer starts.
const ARGUMENT: &str = "--announce-hooks";
/// A daemon that hangs must not delay a command about another folder for long.
const PATIENCE: Duration = Duration::from_secs(3);

/// Whether this process was started to announce the hooks.
#[must_use]
pub fn is_asked_for(words: &[OsString]) -> bool {
    matches!(words, [word] if word == ARGUMENT)
}

/// Reports each hook of this host that has no runner, and that its daemon does not know. It does nothing for a user who
/// may not read the hooks, and asks no daemon while all of them run.
pub fn announce() {
    let all = HookRegistry::open().and_then(|it| it.all()).unwrap_or_default();
    let mut reports: Vec<(Target, Option<StatusReport>)> = Vec::new();
    for files in all.iter().filter(|it| !it.state.is_locked()) {
        for (target, status) in first_reports(files) {
            if reports.iter().all(|(asked, _)| *asked != target) {
                let report = with_client(&target, |client| client.status(PATIENCE));
                reports.push((target.clone(), report.ok()));
            }
            let report = reports.iter().find(|(asked, _)| *asked == target);
            if let Some((_, Some(report))) = report
                && !knows(report, &status.name)
            {
                let state = first_state(changed_at(files), report.process.started, clock::wall());
                // RACE: this may replace the first report of a runner, which repeats it within seconds. After a failure,
                // the next call tries again.
                let _ = hook_reports::send(&target, &HookStatus { state, ..status });
            }
        }
    }
}

/// What a runner would report first about a hook, and to which daemons.
fn first_reports(files: &HookFiles) -> Vec<(Target, HookStatus)> {
    match files.read().and_then(|definition| files.hook(&definition)) {
        // The runner lets these rest too.
        Ok(hook) if hook.folder.as_ref().is_some_and(|it| undone_folders().contains(it)) => {
            Vec::new()
        }
        Ok(hook) => vec![(hook.target.clone(), first_status(&hook))],
        // No runner would ever replace or clear a report under this name.
        Err(_) if !is_hook_name(&files.name) => Vec::new(),
        Err(error) => {
            let status = HookStatus::invalid(files.name.clone(), &error.to_string());
            owners(files).into_iter().map(|target| (target, status.clone())).collect()
        }
    }
}

fn knows(report: &StatusReport, name: &str) -> bool {
    let own = report.nodes.iter().filter(|it| it.node_id == report.node_id);
    own.flat_map(NodeReport::hooks).any(|hook| hook.name == name)
}

/// When the file was put in place, in seconds since 1970. A restore keeps the modification time, but not this one.
fn changed_at(files: &HookFiles) -> Option<u64> {
    u64::try_from(files.definition.metadata().ok()?.ctime()).ok()
}

/// A hook is stopped at once if a runner has had as long to start it as it has for a report. Otherwise the daemon gives
/// it that time. The file's change and the daemon's start are in seconds since 1970.
fn first_state(changed_at: Option<u64>, daemon_started: u64, now: Duration) -> HookState {
    let startable_since = changed_at.map(|it| Duration::from_secs(it.max(daemon_started)));
    let waited = startable_since.map_or(Duration::ZERO, |since| now.saturating_sub(since));
    if waited > Duration::from_millis(SILENT_MS) { HookState::Stopped } else { HookState::Pending }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_runner_has_its_time_after_the_file_has_come_and_after_the_daemon_has_started() {
        let now = Duration::from_secs(100);
        for (changed_at, daemon_started, state) in [
            (Some(80), 80, HookState::Stopped),
            (Some(90), 10, HookState::Pending),
            (Some(10), 90, HookState::Pending),
            (Some(900), 10, HookState::Pending),
            (None, 10, HookState::Pending),
        ] {
            assert_eq!(first_state(changed_at, daemon_started, now), state, "{changed_at:?}");
        }
    }
}
