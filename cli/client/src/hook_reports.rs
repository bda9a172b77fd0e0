//! Tells the daemon the state of a hook, so that every host can show it.

use std::time::Duration;

use pickbox_admin::client::Target;
use pickbox_base::exit::CliError;
use pickbox_types::alert_board::{AlertBoard, SentAlert};
use pickbox_types::hook_status::HookStatus;

use crate::ask::{ask_within, ok_of, parse};

/// A daemon that hangs must not delay a hook for long.
const PATIENCE: Duration = Duration::from_secs(5);

/// Replaces the daemon's report of the hook with this name.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn send(target: &Target, status: &HookStatus) -> Result<(), CliError> {
    let json =
        serde_json::to_string(status).map_err(|error| CliError::Answer(error.to_string()))?;
    tell(target, &format!("HOOK SET {json}"))
}

/// Makes the daemon forget a hook. An unknown name is not an error.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn clear(target: &Target, name: &str) -> Result<(), CliError> {
    tell(target, &format!("HOOK CLEAR {name}"))
}

/// The latest alerts of the cluster, as the daemon knows them.
///
/// # Errors
/// If the node cannot be reached, or the cluster records none.
pub fn fetch_alerts(target: &Target) -> Result<AlertBoard, CliError> {
    parse(&ok_of(&ask_within(target.clone(), "HOOK ALERTS", PATIENCE)?)?)
}

/// Tells the other hosts of an alert that was delivered.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn record_alert(target: &Target, alert: &SentAlert) -> Result<(), CliError> {
    let json = serde_json::to_string(alert).map_err(|error| CliError::Answer(error.to_string()))?;
    tell(target, &format!("HOOK SENT {json}"))
}

fn tell(target: &Target, line: &str) -> Result<(), CliError> {
    ok_of(&ask_within(target.clone(), line, PATIENCE)?).map(drop)
}
