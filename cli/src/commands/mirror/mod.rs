//! `pickbox mirror`: keeps a directory equal to a directory of a cluster.
//!
//! The wanted [`tree`] is in memory. A step of the cluster ([`uplink`]) and a local event ([`watching`]) only mark paths
//! as suspect. One pass ([`copy`]) examines those ([`survey`]), decides ([`plan`]), prepares all new entries
//! ([`stage`]) and then renames them into place ([`place`]). At the start every path is suspect, which also repairs a
//! crash.

mod attributes;
mod copy;
mod databases;
mod failure;
mod fetch;
mod follow;
mod hook_list;
mod ledger;
mod local;
mod place;
mod plan;
mod shared;
mod similar;
mod stage;
mod state;
mod survey;
#[cfg(test)]
mod tests;
mod tree;
mod uplink;
mod watching;
mod work_area;

use std::path::{Path, PathBuf};
use std::sync::PoisonError;

use argh::{ArgsInfo, FromArgs};
use crossbeam_channel::{bounded, select};
use log::LevelFilter;
use pickbox_raft::terminal::shell_path;
use pickbox_raft::token::TokenKind;

use self::copy::{MirroredDirectory, OtherFiles};
use self::follow::{Lifetime, MirrorLoop};
use self::local::MirrorSocket;
use self::shared::MirrorBoard;
use self::state::MirrorStateDirectory;
use self::uplink::Uplink;
use crate::client::folder_around;
use crate::commands::hooks::stop_signals;
use crate::daemon::logging;
use crate::daemon::threads::start_detached;
use crate::exit::{CliError, Exit};
use crate::settings::options::{default_state_dir, parse_node_id};

pub(crate) use self::follow::FOLLOWING;

/// Keep a directory on this host equal to a directory of a cluster. A mirror only receives: local changes are moved
/// aside and undone. It runs in the foreground; `pickbox setup` makes it a service.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "mirror")]
pub(crate) struct MirrorArguments {
    /// the directory on this host; it is created if it is missing
    #[argh(positional)]
    dir: PathBuf,

    /// a file with a token from `pickbox token create --mirror`, or - for standard input. It is needed for the first
    /// start and after a revocation
    #[argh(option, arg_name = "file")]
    token_file: Option<PathBuf>,

    /// the name under which the cluster lists a new mirror (default: the host's name)
    #[argh(option, arg_name = "name")]
    node_id: Option<String>,

    /// the directory for the mirror's key and for local changes (default: .NAME.pickbox beside the directory)
    #[argh(option, arg_name = "dir")]
    state_dir: Option<PathBuf>,

    /// give files the owner and group that they have in the cluster (requires root, and is the default for root)
    #[argh(switch)]
    keep_owners: bool,

    /// at the first start, move files that differ from the cluster's aside instead of refusing the directory
    #[argh(switch)]
    discard_local: bool,

    /// bring the directory up to date once, and exit
    #[argh(switch)]
    once: bool,

    /// error, warn, info or debug (default info)
    #[argh(option, arg_name = "level", default = "LevelFilter::Info")]
    log_level: LevelFilter,
}

pub(crate) fn run(arguments: &MirrorArguments) -> Result<Exit, CliError> {
    if arguments.keep_owners && !rustix::process::geteuid().is_root() {
        let text = "--keep-owners needs root, because only root can change the owner of a file. Run the mirror as \
                    root, or leave the flag out: the files then belong to the mirror's user.";
        return Err(CliError::Usage(text.to_owned()));
    }
    let (path, state_path) = paths(arguments)?;
    let known = state::load(&state_path)?;
    let token =
        arguments.token_file.as_deref().map_or(Ok(None), |file| state::token(file, &known))?;
    if token.as_ref().map_or(known.hello.is_none(), |token| token.kind() != TokenKind::Mirror) {
        let why = if token.is_some() {
            "This token is for a member, not"
        } else {
            "The first start needs a token"
        };
        return Err(CliError::Usage(format!(
            "{why} for a mirror. Run `pickbox token create --mirror DIR -o FILE` on a member, and pass that file \
             with --token-file."
        )));
    }
    if known.hello.is_none() {
        check_outside(&path)?;
        check_outside(&state_path)?;
    }
    let name = match (&arguments.node_id, &known.hello) {
        (None, Some(hello)) => hello.name.clone(),
        (given, _) => parse_node_id(given.as_deref())?.to_string(),
    };
    logging::start(arguments.log_level);
    let stop = stop_signals()?;
    let uplink = Uplink::new(MirrorStateDirectory::lock(&state_path)?, known, token, name)?;
    let other_files =
        if arguments.discard_local { OtherFiles::MoveAside } else { OtherFiles::Refuse };
    let directory = MirroredDirectory::open(path.clone(), state_path.clone(), other_files)?;
    let (board, placing) = (MirrorBoard::open(&state_path), directory.placing());
    let _socket = MirrorSocket::open(&board, &path, &state_path)?;
    let lifetime = if arguments.once { Lifetime::OneTree } else { Lifetime::UntilStopped };
    let mirror = MirrorLoop::new(directory, uplink, board, lifetime);
    let ((_alive, running), (end, ended)) = (bounded(0), bounded(1));
    start_detached("mirror", move || drop(end.send(mirror.run(&running))))
        .map_err(CliError::local("Cannot start a thread"))?;
    select! {
        recv(ended) -> result => result.unwrap_or(Ok(Exit::Failed)),
        recv(stop) -> _ => {
            // A transfer may be cut off, but not the renames. The lock is never released, so no others begin.
            std::mem::forget(placing.lock().unwrap_or_else(PoisonError::into_inner));
            log::info!("event=stopped");
            Ok(if arguments.once { Exit::Failed } else { Exit::Ok })
        }
    }
}

/// The mirror's directory and its state directory.
fn paths(arguments: &MirrorArguments) -> Result<(PathBuf, PathBuf), CliError> {
    let resolved = |path: &Path| {
        state::resolved(path).map_err(CliError::local(format!("Cannot use {}", shell_path(path))))
    };
    let path = resolved(&arguments.dir)?;
    let state_path = match &arguments.state_dir {
        Some(given) => resolved(given)?,
        None if path.parent().is_none() => path.clone(),
        None => resolved(&default_state_dir(&path)?)?,
    };
    if path.starts_with(&state_path) || state_path.starts_with(&path) {
        return Err(CliError::Usage(format!(
            "The directory {} and the state directory {} must not be inside each other. Choose another directory, \
             or pass --state-dir.",
            shell_path(&path),
            shell_path(&state_path)
        )));
    }
    Ok((path, state_path))
}

/// A member would send the mirror's files and key to its cluster, and another mirror would move them aside.
fn check_outside(path: &Path) -> Result<(), CliError> {
    let Some(folder) = folder_around(path) else { return Ok(()) };
    Err(CliError::Usage(format!(
        "{} is inside {}, which Pickbox already replicates. Choose a directory outside it.",
        shell_path(path),
        shell_path(&folder)
    )))
}
