//! Hooks: commands that run after a path has changed, or when the cluster needs attention.
//!
//! The runner is a client of the daemon, in a process of its own. `pickbox hook serve` ([`serve`]) runs the hooks that
//! root has defined on this host ([`registry`]), and `pickbox run` ([`foreground`]) runs a single one.
//!
//! For each hook, a [`follower`] adds the changes of its path to a [`backlog`], which decides when a run is due. The
//! [`worker`] then makes an [`attempt`]: it waits for the folder, copies the tree ([`live_link`]), checks it, takes its
//! [`turn`] and runs the command ([`launcher`]). The [`journal`] stores the result and reports it to the daemon.
//! A hook that cannot be started is reported as [`invalid`].

mod add;
mod arguments;
mod attempt;
mod backlog;
mod changed_paths;
mod definition;
mod follower;
mod foreground;
mod guards;
pub(crate) mod hook;
mod inbox;
mod invalid;
mod journal;
mod launcher;
mod link_health;
mod list;
mod live_link;
mod manage;
mod notices;
mod notifier;
mod recipients;
mod registry;
mod reporter;
mod route;
mod serve;
mod settled;
mod state_directory;
mod tree_copy;
mod turn;
mod worker;

use std::ffi::OsString;

use self::arguments::HookAction;
use crate::client::SharedFlags;
use crate::exit::{CliError, Exit};

pub(crate) use self::arguments::{HookArguments, RunArguments};
pub(crate) use self::foreground::run;
pub(crate) use self::route::Route;

/// Runs a subcommand of `pickbox hook`. `command` has the words after `--`.
pub(crate) fn hook(
    arguments: &HookArguments,
    shared: &SharedFlags,
    command: &[OsString],
) -> Result<Exit, CliError> {
    match &arguments.action {
        HookAction::Add(it) => add::add(it, shared, command),
        HookAction::List(_) => list::list(shared),
        HookAction::Remove(it) => manage::remove(&it.name, shared),
        HookAction::Run(it) => manage::run_now(&it.name, shared),
        HookAction::Log(it) => manage::log(it, shared),
        HookAction::Serve(_) => serve::serve(),
    }
}
