//! The command line of `pickbox hook`.

use std::path::PathBuf;
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_base::text::duration::parse;
use pickbox_types::hook_status::is_hook_name;

/// Run commands when files change or a problem appears. Root defines these hooks on each host; they are never
/// replicated.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "hook")]
pub(crate) struct HookArguments {
    #[argh(subcommand)]
    pub(super) action: HookAction,
}

#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand)]
pub(super) enum HookAction {
    Add(AddHook),
    List(ListHooks),
    Copies(ListCopies),
    Remove(RemoveHook),
    Run(RunHook),
    Log(LogHook),
    Serve(ServeHooks),
}

/// Define a hook on this host, and start it. With --on, the command runs once now and then after each burst of changes,
/// with the changed paths on standard input. It is retried if it fails, and `pickbox status` shows the failure on every
/// host.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "add")]
#[expect(clippy::struct_excessive_bools, reason = "each is a switch of the command line")]
pub(super) struct AddHook {
    /// a name of letters, digits, dashes and underscores; use the same name on all hosts
    #[argh(positional, from_str_fn(name))]
    pub(super) name: String,

    /// the directory or file to follow; . is the whole folder
    #[argh(option, arg_name = "path")]
    pub(super) on: Option<String>,

    /// run when the verdict of `pickbox status` changes, a problem, conflict or hold appears, or a service is taken
    /// over; standard input describes it
    #[argh(switch)]
    pub(super) on_status: bool,

    /// with --on-status: run for each folder and mirror of this host, also for those that are set up later
    #[argh(switch)]
    pub(super) all_folders: bool,

    /// with --on-status: let one host send each alert for all that have this hook, and stay silent about trouble that
    /// ends within the quiet time, and about planned work that ends within ten times as long
    #[argh(switch)]
    pub(super) once_per_cluster: bool,

    /// a shell command that must succeed first; {} stands for the new copy, or else for the path
    #[argh(option, arg_name = "command")]
    pub(super) check: Option<String>,

    /// make this a symlink to a copy of the path, and switch it to each new copy that passes the check
    #[argh(option, arg_name = "link")]
    pub(super) copy_to: Option<PathBuf>,

    /// let the hosts take turns, and stop at the first one where the command fails
    #[argh(switch)]
    pub(super) one_at_a_time: bool,

    /// run when nothing has changed for this long (default 1s, 5s with --on-status, or 1m with --once-per-cluster)
    #[argh(option, arg_name = "duration", from_str_fn(parse))]
    pub(super) quiet_time: Option<Duration>,

    /// run after this long even if the changes go on (default 30s)
    #[argh(option, arg_name = "duration", from_str_fn(parse))]
    pub(super) max_delay: Option<Duration>,

    /// stop the check or the command if it takes longer than this (default 5m)
    #[argh(option, arg_name = "duration", from_str_fn(parse))]
    pub(super) timeout: Option<Duration>,

    /// end each path with a zero byte and do not escape it, as for `xargs -0`
    #[argh(switch)]
    pub(super) null: bool,

    /// replace a different hook that has this name
    #[argh(switch)]
    pub(super) replace: bool,
}

/// List the hooks of all hosts, with their state and their failures.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "list")]
pub(super) struct ListHooks {}

/// List the --copy-to links of this host, with the processes, mounts, symlinks and settings that use them.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "copies")]
pub(super) struct ListCopies {}

/// Stop a hook on this host and remove it. Its --copy-to link and the copy stay, since a service may use them.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "remove")]
pub(super) struct RemoveHook {
    /// the name of the hook
    #[argh(positional, from_str_fn(name))]
    pub(super) name: String,

    /// do not remove anything, but stop expecting the hook on the host with this name, where it is missing; works
    /// from any host
    #[argh(option, arg_name = "name")]
    pub(super) node: Option<String>,
}

/// Run a hook on this host now, once, and print the result.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "run")]
pub(super) struct RunHook {
    /// the name of the hook
    #[argh(positional, from_str_fn(name))]
    pub(super) name: String,
}

/// Print the latest runs of a hook on this host, with their output.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "log")]
pub(super) struct LogHook {
    /// the name of the hook
    #[argh(positional, from_str_fn(name))]
    pub(super) name: String,

    /// print this many runs (default 20)
    #[argh(option, short = 'n', default = "20", arg_name = "count")]
    pub(super) limit: usize,
}

/// Run all hooks of this host in the foreground. The service pickbox-hooks does this; start it yourself on a host
/// without systemd. If the variable `PICKBOX_HOOKS` names a directory, all hook commands use that instead of
/// /etc/pickbox/hooks, and leave systemd alone.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "serve")]
pub(super) struct ServeHooks {}

fn name(text: &str) -> Result<String, String> {
    if is_hook_name(text) {
        return Ok(text.to_owned());
    }
    Err("expected at most 64 letters, digits, dashes and underscores, such as nginx".to_owned())
}
