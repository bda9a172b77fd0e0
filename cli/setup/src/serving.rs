//! Waits until a started node serves.

use std::time::Duration;

use pickbox_admin::StatusReport;
use pickbox_base::exit::CliError;
use pickbox_base::installed::instance::Instance;
use pickbox_base::installed::nodes::admin;
use pickbox_base::settings::options::DaemonOptions;
use pickbox_base::text::output::say;
use pickbox_client::ask;
use pickbox_support::clock;

use crate::host::Host;
use crate::host_state;

/// How long this command waits. A joining node itself waits without a limit.
const PATIENCE: Duration = Duration::from_mins(1);
const LOOK_AGAIN: Duration = Duration::from_millis(100);
/// Lines of the daemon, and of systemd, that are shown if a daemon ended.
const LOG_LINES: &str = "3";

/// The result of the start.
#[derive(Debug)]
pub(super) enum StartOutcome {
    Serves(Box<StatusReport>),
    /// The node does not serve yet, for this reason, and continues to try.
    Waits(String),
    /// The cluster goes on without the node, as these alarms say.
    Excluded(String),
}

/// Waits until the node serves.
///
/// # Errors
/// If the daemon ended, with the last lines of its log.
pub(super) fn wait(
    host: &Host<'_>,
    instance: &Instance,
    node: &DaemonOptions,
) -> Result<StartOutcome, CliError> {
    let admin = admin(node)?;
    let end = clock::now() + PATIENCE;
    let mut said = String::new();
    loop {
        let why = match ask::fetch_status(admin) {
            // A node that is about to be restarted may still answer under its old name.
            Ok(report) if report.node_id != node.node_id.as_str() => {
                format!("{instance} is starting")
            }
            Ok(report) if report.is_excluded() => {
                return Ok(StartOutcome::Excluded(report.alarms.join("; ")));
            }
            Ok(report) if report.leader_id.is_some() => {
                return Ok(StartOutcome::Serves(Box::new(report)));
            }
            Ok(report) => format!("{} is looking for the leader of its cluster", report.node_id),
            Err(CliError::Refused { text, .. }) => text,
            Err(_) if host_state::unit(host, instance)?.has_failed => {
                return Err(ended(host, instance));
            }
            Err(_) => format!("{instance} is starting"),
        };
        if clock::now() > end {
            return Ok(StartOutcome::Waits(why));
        }
        if why != said {
            say(format_args!("waiting: {why}"));
            said = why;
        }
        std::thread::sleep(LOOK_AGAIN);
    }
}

fn ended(host: &Host<'_>, instance: &Instance) -> CliError {
    let unit = instance.unit();
    // The lines of the daemon, and those of systemd about it. Counted together, the latter can crowd out the cause.
    let logs = ["_SYSTEMD_UNIT", "UNIT"].map(|field| {
        let only = format!("{field}={unit}");
        let words = ["--lines", LOG_LINES, "--output", "cat", "--no-pager", &only];
        host.run("journalctl", &words).unwrap_or_default()
    });
    let lines: Vec<&str> = logs.iter().flat_map(|log| log.lines()).collect();
    CliError::Cluster(format!(
        "{unit} exited. The last lines of its log:\n  {}\n",
        lines.join("\n  ")
    ))
}
