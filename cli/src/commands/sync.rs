//! `pickbox sync`: a flush, and then a wait.

mod still_ignored;

use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::node::Scope;
use pickbox_client::SharedFlags;
use pickbox_host::exit::{CliError, Exit};
use pickbox_host::text::duration::seconds;
use pickbox_host::text::output::show;
use pickbox_raft::clock;
use pickbox_raft::terminal::shell_word;

use crate::shared::path_reports;
use crate::shared::waiting::{
    Receivers, TIMEOUT_SECONDS, flush_with_progress, in_folder, show_index,
};

/// Wait until every host has this host's changes. This is `pickbox flush` and `pickbox wait --all` in one.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "sync")]
pub(crate) struct SyncArguments {
    /// wait only for this file or directory, which need not exist (default: the whole folder)
    #[argh(positional)]
    path: Option<String>,

    /// also wait until the hooks have run for these changes, and fail with the error of a hook that failed
    #[argh(switch)]
    hooks: bool,

    /// also wait for all mirrors that receive these changes, and with --hooks for their hooks
    #[argh(switch)]
    mirrors: bool,

    /// give up after this long in all, such as 90s or 5m (default 30s)
    #[argh(option, default = "TIMEOUT_SECONDS", arg_name = "duration", from_str_fn(seconds))]
    timeout: u64,
}

pub(crate) fn sync(arguments: &SyncArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let SyncArguments { path, hooks, mirrors, timeout } = arguments;
    let (started, timeout) = (clock::now(), Duration::from_secs(*timeout));
    let receivers = Receivers { scope: Scope::All, hooks: *hooks, mirrors: *mirrors };
    let (index, below) = in_folder(shared, path.as_deref(), |session, below| {
        path.iter().try_for_each(|word| session.refuse_stray(word, below))?;
        let index = flush_with_progress(session.target(), below, timeout)?;
        let now = clock::now();
        // Without any time, the node could not even say who is late.
        let left = (started + timeout).saturating_duration_since(now).max(Duration::from_secs(1));
        let index = receivers.wait(session.target(), (Some(index), below), (now, left))?;
        still_ignored::check(session.target(), below, index, now + left)?;
        if !below.is_root()
            && let Some(file) = path_reports::ignored_by(session.target(), below)
        {
            return Err(CliError::Cluster(format!(
                "{} is not replicated, because a rule in {} ignores it. `pickbox why` shows the rule.",
                shell_word(below.as_bytes()),
                shell_word(file)
            )));
        }
        Ok(index)
    })?;
    if shared.json {
        return show_index(index, true);
    }
    show(receivers.sentence(index, &below).as_bytes()).map(|()| Exit::Ok)
}
