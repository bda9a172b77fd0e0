//! `pickbox pause`: nothing goes from the folder to the others or back meanwhile.

use argh::{ArgsInfo, FromArgs};
use pickbox_base::exit::{CliError, Exit};
use pickbox_client::ask::ask_ok;
use pickbox_client::{Session, SharedFlags};

use crate::shared::pause_state::{PauseState, besides, tell, who};

/// Stop replicating, for maintenance or during an incident. A paused host sends no changes and writes none to its
/// folder. The folder stays usable, and `pickbox status` shows who paused it and why. A host that runs a service
/// refuses, unless you pass --all.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "pause")]
pub(crate) struct PauseArguments {
    /// the reason, which `pickbox status` shows on every host
    #[argh(positional)]
    why: Vec<String>,

    /// pause all hosts, even those that run a service; offline hosts pause when they return
    #[argh(switch)]
    all: bool,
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
        (true, true) => format!("All hosts are paused: {effect} until `pickbox resume --all`."),
        (true, false) => format!(
            "Not all hosts are paused: {silent} did not confirm, and may still be replicating {folder}. {node} is \
             paused, and will pass on the order when it reaches them. To stop them now, run `pickbox pause --all` on \
             their hosts, or stop pickboxd there."
        ),
    };
    let services = state.services.iter().map(|(name, writer)| {
        format!("{name} keeps running on {writer}. Its writes stay there, so no standby takes it over by itself.\n")
    });
    let services: String = services.collect();
    tell(&state, shared.output(), &format!("{text}\n{services}{}", besides(&answer)))
}
