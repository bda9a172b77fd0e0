//! Confirms and reports the result of `pickbox pause` and `pickbox resume`.

use std::time::Duration;

use pickbox_admin::StatusReport;
use pickbox_admin::client::Target;
use pickbox_admin::node_report::{NodeReport, Reached};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{show_json, show_text};
use pickbox_base::text::subject::advised;
use pickbox_client::StatusPoll;
use pickbox_client::ask::Output;
use pickbox_support::clock;
use pickbox_types::node_status::NodeStatus;
use pickbox_types::writers::WriterStatus;
use serde::Serialize;

/// How long the nodes may take to show that they follow an order.
const CONFIRM_WITHIN: Duration = Duration::from_secs(5);

/// What is so now, for programs.
#[derive(Default, Serialize)]
pub(crate) struct PauseState {
    pub(crate) paused: bool,
    pub(crate) all: bool,
    /// The node that was asked.
    pub(crate) node_id: String,
    /// Nodes that are not known to follow the order.
    pub(crate) unconfirmed: Vec<String>,
    /// The running services whose writers have barred a takeover, each with its writer.
    #[serde(skip)]
    pub(crate) services: Vec<(String, String)>,
}

impl PauseState {
    /// Adds what the nodes report. After an order for all, it waits a moment for those that are connected.
    pub(crate) fn confirmed(self, target: &Target) -> Result<Self, CliError> {
        let end = clock::now() + CONFIRM_WITHIN;
        let follows = |node: &NodeReport| {
            let status = node.vitals.as_ref().filter(|_| node.reached == Reached::Yes);
            status.is_some_and(|status| status.is_paused() == self.paused)
        };
        let mut poll = StatusPoll::new(target, None);
        loop {
            let mut report = poll.next_report()?;
            // The admin may switch a writer off next, so the standbys have to know of its pause by then.
            let is_unannounced = self.paused && has_unbarred_service(&report);
            report.nodes.retain(|node| self.all && !follows(node));
            let has_spread = report.nodes.iter().all(|node| node.reached == Reached::No);
            if has_spread && !is_unannounced || clock::now() >= end {
                let unconfirmed = report.nodes.into_iter().map(|node| node.node_id).collect();
                let barred = report.writers.into_iter().filter(|it| it.is_running && is_barred(it));
                let services = barred.map(|it| (it.label(), it.writer)).collect();
                return Ok(Self { node_id: report.node_id, unconfirmed, services, ..self });
            }
        }
    }
}

fn is_barred(status: &WriterStatus) -> bool {
    status.service.as_ref().is_some_and(|it| it.awaited_turn().is_some())
}

/// Whether a paused host runs a service, and is about to bar a takeover of it.
fn has_unbarred_service(report: &StatusReport) -> bool {
    let is_paused = |name: &String| {
        let host = report.nodes.iter().find(|it| it.node_id == *name && it.reached == Reached::Yes);
        host.and_then(|it| it.vitals.as_ref()).is_some_and(NodeStatus::is_paused)
    };
    let mut running = report.writers.iter().filter(|it| it.is_running && it.service.is_some());
    report.leader_id.is_some() && running.any(|it| is_paused(&it.writer) && !is_barred(it))
}

/// The note about the former state that an answer may have after a semicolon, as a line.
pub(crate) fn besides(answer: &str) -> String {
    let Some((_, before)) = answer.trim_end().split_once("; ") else { return String::new() };
    format!("Note: {before}.\n")
}

/// Who sits at the keyboard, also behind sudo.
pub(crate) fn who() -> String {
    let named = ["SUDO_USER", "USER", "LOGNAME"].iter().find_map(|name| std::env::var(name).ok());
    let named = named.filter(|name| !name.is_empty() && !name.contains(char::is_control));
    named.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()))
}

pub(crate) fn tell(state: &PauseState, output: Output, text: &str) -> Result<Exit, CliError> {
    match output {
        Output::Json => show_json(state)?,
        Output::People => show_text(&advised(text))?,
    }
    Ok(if state.unconfirmed.is_empty() { Exit::Ok } else { Exit::Failed })
}
