//! `pickbox hook`: manages the hooks of this host, and runs them.

mod add;
pub(crate) mod arguments;
mod copies;
mod forget;
mod list;
mod manage;

use std::ffi::OsString;

use pickbox_base::exit::{CliError, Exit};
use pickbox_client::SharedFlags;
use pickbox_hooks::serve;

use self::arguments::{HookAction, HookArguments};

/// Runs a subcommand of `pickbox hook`. `command` has the words after `--`.
pub(crate) fn hook(
    arguments: &HookArguments,
    shared: &SharedFlags,
    command: &[OsString],
) -> Result<Exit, CliError> {
    match &arguments.action {
        HookAction::Add(it) => add::add(it, shared, command),
        HookAction::List(_) => list::list(shared),
        HookAction::Copies(_) => copies::copies(shared),
        HookAction::Remove(it) => match &it.node {
            Some(node) => forget::forget(&it.name, node, shared),
            None => manage::remove(&it.name, shared),
        },
        HookAction::Run(it) => manage::run_now(&it.name, shared),
        HookAction::Log(it) => manage::log(it, shared),
        HookAction::Serve(_) => serve::serve(),
    }
}
