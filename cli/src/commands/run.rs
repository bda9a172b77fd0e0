//! `pickbox run`: one hook in the foreground, as any user.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::client::Target;
use pickbox_admin::node::Freshness;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::installed::installed_nodes;
use pickbox_base::signals::stop_signals;
use pickbox_base::text::duration::parse;
use pickbox_base::text::output::{is_watched, say};
use pickbox_client::{Access, Session, SharedFlags, mounted_path};
use pickbox_hooks::guards::{check_link, replicated_folders};
use pickbox_hooks::hook::{Hook, HookHost, HookJob, short_hash};
use pickbox_hooks::inbox::StopOrder;
use pickbox_hooks::live_link::{LiveLink, absolute_link};
use pickbox_hooks::serve::RunningHook;
use pickbox_hooks::state_directory::{HookStateDirectory, create_private};
use pickbox_support::clock;
use pickbox_types::name::RelPath;

use crate::shared::followed_path::followed_path;

/// How often it looks for a daemon that is not running yet, and for the end of the worker.
const LOOK: Duration = Duration::from_millis(500);

/// Run a command after each burst of changes below a path. It runs in the foreground until you stop it; `pickbox
/// hook add` does the same as a service. The command runs once at the first start, and gets the changed paths on
/// standard input, one on each line. It is retried if it fails. It also runs for changes that were made while
/// `pickbox run` was stopped.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "run")]
pub(crate) struct RunArguments {
    /// the directory or file to follow; . is the whole folder
    #[argh(positional)]
    path: String,

    /// a shell command that must succeed first; {} stands for the new copy, or else for the path
    #[argh(option, arg_name = "command")]
    check: Option<String>,

    /// make this a symlink to a copy of the path, and switch it to each new copy that passes the check
    #[argh(option, arg_name = "link")]
    copy_to: Option<PathBuf>,

    /// run when nothing has changed for this long (default 1s)
    #[argh(option, arg_name = "duration", from_str_fn(parse))]
    quiet_time: Option<Duration>,

    /// run after this long even if the changes go on (default 30s)
    #[argh(option, arg_name = "duration", from_str_fn(parse))]
    max_delay: Option<Duration>,

    /// stop the check or the command if it takes longer than this (default 5m)
    #[argh(option, arg_name = "duration", from_str_fn(parse))]
    timeout: Option<Duration>,

    /// end each path with a zero byte and do not escape it, as for `xargs -0`
    #[argh(switch)]
    null: bool,
}

/// Runs `command` after each burst of changes, until a signal ends it.
pub(crate) fn run(
    arguments: &RunArguments,
    shared: &SharedFlags,
    command: &[OsString],
) -> Result<Exit, CliError> {
    let mut job = HookJob {
        path: Some(RelPath::root()),
        command: command.to_vec(),
        check: arguments.check.clone(),
        copy_to: absolute_link(arguments.copy_to.as_deref())?,
        is_one_at_a_time: false,
        is_once_per_cluster: false,
        is_null_separated: arguments.null,
        quiet_time: arguments.quiet_time,
        max_delay: arguments.max_delay,
        timeout: arguments.timeout,
    };
    job.validate()?;
    let (signals, mut has_waited) = (stop_signals()?, false);
    let (target, folder, path) = loop {
        match connect(&arguments.path, shared) {
            Err(error) if error.exit() == Exit::Unreachable && has_waited => {}
            Err(error) if error.exit() == Exit::Unreachable => {
                say(format_args!("pickbox: waiting: {error}"));
            }
            other => break other?,
        }
        has_waited = true;
        if signals.recv_timeout(LOOK).is_ok() {
            return Ok(Exit::Unreachable);
        }
    };
    job.path = Some(path);
    if let Some(link) = &job.copy_to {
        check_link(&replicated_folders(folder.as_deref(), &installed_nodes()), link)?;
        LiveLink::check_place(link)?;
    }
    let place = folder.clone().unwrap_or_else(|| target.address.to_string().into());
    let (here, fingerprint) = (std::env::current_dir().unwrap_or_default(), job.fingerprint());
    let [place, here] = [&place, &here].map(|path| path.as_os_str().as_encoded_bytes());
    let name = format!("run-{}", short_hash([place, here, fingerprint.as_bytes()]));
    let directory = state_directory(&name);
    let hook = Hook { name, target, folder, job, host: HookHost::Foreground };
    let running = RunningHook::start(hook, directory)?.ok_or_else(|| {
        CliError::Cluster(
            "The same `pickbox run` is running already, and runs must not overlap.".to_owned(),
        )
    })?;
    while signals.recv_timeout(LOOK).is_err() {
        if let Some(text) = running.ending() {
            return Err(CliError::Cluster(text));
        }
    }
    running.stop(StopOrder { deadline: clock::now(), is_final: true });
    running.join();
    Ok(Exit::Ok)
}

/// Finds the daemon, the folder on this host and the path in it.
fn connect(
    word: &str,
    shared: &SharedFlags,
) -> Result<(Target, Option<PathBuf>, RelPath), CliError> {
    let access = Access::Read(Freshness::Local);
    // A bare word is a path that may appear later, even if a service has that name.
    let word = &mounted_path(shared, word, access)?;
    let session = Session::open(shared, &[word])?;
    let path = followed_path(shared, &session, word, access)?;
    if is_watched() {
        say(format_args!("Following {}. Press Ctrl-C to stop.", session.name(&path)));
    }
    Ok((session.target().clone(), session.folder().filter(|_| session.is_local()), path))
}

/// The place for the state, by the XDG Base Directory Specification. Without one, the command runs at each start.
fn state_directory(name: &str) -> Option<HookStateDirectory> {
    let chosen =
        std::env::var_os("XDG_STATE_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
    let top = chosen.or_else(|| Some(std::env::home_dir()?.join(".local/state")))?;
    let directory = top.join("pickbox").join(name);
    create_private(&directory).ok().map(|_| HookStateDirectory(directory))
}
