//! `pickbox pause` and `pickbox resume`: nothing goes from the folder to the others or back meanwhile.

use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::client::Target;
use pickbox_admin::node_report::{NodeReport, Reached};
use pickbox_raft::clock;
use serde::Serialize;

use crate::client::ask::{Output, ask_ok};
use crate::client::{Session, SharedFlags, StatusPoll};
use crate::exit::{CliError, Exit};
use crate::text::output::{show_json, show_text};

/// How long the nodes may take to show that they follow an order.
const CONFIRM_WITHIN: Duration = Duration::from_secs(5);

/// Stop replicating, for maintenance or during an incident. A paused node sends no changes and writes none to its
/// folder. The folder stays usable, and `pickbox status` shows who paused it and why.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "pause")]
pub(crate) struct PauseArguments {
    /// the reason, which `pickbox status` shows on every host
    #[argh(positional)]
    why: Vec<String>,

    /// pause all nodes; offline nodes pause when they return
    #[argh(switch)]
    all: bool,
}

/// Continue replicating after a pause. Changes made on any host during the pause are merged, as after a network
/// outage.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "resume")]
pub(crate) struct ResumeArguments {
    /// resume all nodes
    #[argh(switch)]
    all: bool,
}

/// What is so now, for programs.
#[derive(Default, Serialize)]
struct PauseState {
    paused: bool,
    all: bool,
    /// The node that was asked.
    node_id: String,
    /// Nodes that are not known to follow the order.
    unconfirmed: Vec<String>,
}

pub(crate) fn pause(arguments: &PauseArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let PauseArguments { why, all } = arguments;
    let why = why.join(" ");
    if why.contains(char::is_control) {
        return Err(CliError::Usage("The reason must be one line of text.".into()));
    }
    let who = who();
    let why = if why.is_empty() { who } else { format!("{who}: {why}") };
    let line = format!("PAUSE {}{why}", if *all { "all " } else { "" });
    let session = Session::open(shared, &[])?;
    let (target, folder) = (session.target(), session.folder_name());
    let answer = ask_ok(target.clone(), &line)?;
    let state =
        PauseState { paused: true, all: *all, ..PauseState::default() }.confirmed(target)?;
    let (node, silent) = (&state.node_id, state.unconfirmed.join(", "));
    let effect = format!("no changes are sent from or written to {folder}");
    let text = match (all, silent.is_empty()) {
        (false, _) => format!("{node} is paused: {effect} until `pickbox resume`."),
        (true, true) => format!("All nodes are paused: {effect} until `pickbox resume --all`."),
        (true, false) => format!(
            "Not all nodes are paused: {silent} did not confirm, and may still be replicating {folder}. {node} is \
             paused, and will pass on the order when it reaches them. To stop them now, run `pickbox pause` or stop \
             pickboxd on their hosts."
        ),
    };
    tell(&state, shared.output(), &format!("{text}\n{}", besides(&answer)))
}

pub(crate) fn resume(arguments: &ResumeArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let ResumeArguments { all } = arguments;
    let session = Session::open(shared, &[])?;
    let (target, folder) = (session.target(), session.folder_name());
    let answer = ask_ok(target.clone(), if *all { "RESUME all" } else { "RESUME" })?;
    let state =
        PauseState { paused: false, all: *all, ..PauseState::default() }.confirmed(target)?;
    let (node, silent) = (&state.node_id, state.unconfirmed.join(", "));
    let next = "`pickbox wait --all` returns when all nodes have caught up";
    let text = match (all, silent.is_empty()) {
        (false, _) => format!("{node} resumed replicating {folder}. {next}.\n{}", besides(&answer)),
        (true, true) => format!("All nodes resumed replicating {folder}. {next}.\n"),
        (true, false) => format!(
            "{silent} did not confirm, and may still be paused. {node} resumed replicating {folder}, and will pass on the order when it reaches them.\n"
        ),
    };
    tell(&state, shared.output(), &text)
}

impl PauseState {
    /// Adds what the nodes report. After an order for all, it waits a moment for those that are connected.
    fn confirmed(self, target: &Target) -> Result<Self, CliError> {
        let end = clock::now() + CONFIRM_WITHIN;
        let follows = |node: &NodeReport| {
            let status = node.vitals.as_ref().filter(|_| node.reached == Reached::Yes);
            status.is_some_and(|status| status.is_paused() == self.paused)
        };
        let mut poll = StatusPoll::new(target, None);
        loop {
            let mut report = poll.next_report()?;
            report.nodes.retain(|node| self.all && !follows(node));
            if report.nodes.iter().all(|node| node.reached == Reached::No) || clock::now() >= end {
                let unconfirmed = report.nodes.into_iter().map(|node| node.node_id).collect();
                return Ok(Self { node_id: report.node_id, unconfirmed, ..self });
            }
        }
    }
}

/// The note about the former state that an answer may have after a semicolon, as a line.
fn besides(answer: &str) -> String {
    let Some((_, before)) = answer.trim_end().split_once("; ") else { return String::new() };
    format!("Note: {before}.\n")
}

/// Who sits at the keyboard, also behind sudo.
fn who() -> String {
    let named = ["SUDO_USER", "USER", "LOGNAME"].iter().find_map(|name| std::env::var(name).ok());
    let named = named.filter(|name| !name.is_empty() && !name.contains(char::is_control));
    named.unwrap_or_else(|| format!("uid {}", rustix::process::getuid().as_raw()))
}

fn tell(state: &PauseState, output: Output, text: &str) -> Result<Exit, CliError> {
    match output {
        Output::Json => show_json(state)?,
        Output::People => show_text(text)?,
    }
    Ok(if state.unconfirmed.is_empty() { Exit::Ok } else { Exit::Failed })
}
