//! `pickbox resume`: ends a pause.

use argh::{ArgsInfo, FromArgs};
use pickbox_base::exit::{CliError, Exit};
use pickbox_client::ask::ask_ok;
use pickbox_client::{Session, SharedFlags};

use crate::shared::pause_state::{PauseState, besides, tell};

/// Continue replicating after a pause. Changes made on any host during the pause are merged, as after a network
/// outage.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "resume")]
pub(crate) struct ResumeArguments {
    /// resume all hosts
    #[argh(switch)]
    all: bool,
}

pub(crate) fn resume(arguments: &ResumeArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let ResumeArguments { all } = arguments;
    let session = Session::open(shared, &[])?;
    let (target, folder) = (session.target(), session.folder_name());
    let answer = ask_ok(target.clone(), if *all { "RESUME all" } else { "RESUME" })?;
    let state =
        PauseState { paused: false, all: *all, ..PauseState::default() }.confirmed(target)?;
    let (node, silent) = (&state.node_id, state.unconfirmed.join(", "));
    let next = "`pickbox wait --all` returns when all hosts have caught up";
    let text = match (all, silent.is_empty()) {
        (false, _) => format!("{node} resumed replicating {folder}. {next}.\n{}", besides(&answer)),
        (true, true) => format!("All hosts resumed replicating {folder}. {next}.\n"),
        (true, false) => format!(
            "{silent} did not confirm, and may still be paused. {node} resumed replicating {folder}, and will pass on the order when it reaches them.\n"
        ),
    };
    tell(&state, shared.output(), &text)
}
