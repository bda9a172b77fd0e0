//! `pickbox run`: one hook in the foreground, as any user.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use pickbox_admin::client::Target;
use pickbox_admin::node::Freshness;
use pickbox_raft::clock;
use pickbox_store::name::RelPath;

use super::add::absolute_link;
use super::arguments::RunArguments;
use super::guards::{check_link, replicated_folders};
use super::hook::{Hook, HookHost, HookJob, short_hash};
use super::inbox::StopOrder;
use super::live_link::LiveLink;
use super::serve::RunningHook;
use super::state_directory::{HookStateDirectory, create_private};
use crate::client::{Access, Session, SharedFlags};
use crate::exit::{CliError, Exit};
use crate::installed::installed_nodes;
use crate::signals::stop_signals;
use crate::text::output::{is_watched, say};

/// How often it looks for a daemon that is not running yet, and for the end of the worker.
const LOOK: Duration = Duration::from_millis(500);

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
    let session = Session::open(shared, &[word])?;
    let path = session.path(word, Access::Read(Freshness::Local))?;
    // This also reports missing rights now, and not as an endless wait.
    if session.client()?.kind_at(&path, Freshness::Local)?.1.is_none() {
        say(format_args!("pickbox: warning: {} does not exist yet", session.name(&path)));
    }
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
    create_private(&directory).ok().map(|()| HookStateDirectory(directory))
}
