//! `pickbox mirror`: keeps a directory equal to a directory of a cluster.
//!
//! `uplink` brings the steps of the cluster, and `watching` the local events. `follow` hands both to the pass of
//! [`pickbox_checkout`], and `local` tells hooks what is in place.

mod failure;
mod follow;
mod hook_list;
mod local;
mod paths;
mod patience;
mod shared;
mod site;
mod state;
mod uplink;
mod watching;

use std::path::PathBuf;
use std::sync::PoisonError;

use argh::{ArgsInfo, FromArgs};
use crossbeam_channel::{bounded, select};
use log::LevelFilter;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::logging;
use pickbox_base::settings::options::parse_node_id;
use pickbox_base::signals::stop_signals;
use pickbox_base::threads::start_detached;
use pickbox_checkout::OtherFiles;
use pickbox_raft::token::TokenKind;
use pickbox_types::owner::AccountMapping;

use self::follow::{Lifetime, MirrorLoop};
use self::local::MirrorSocket;
use self::shared::MirrorBoard;
use self::site::MirrorSite;
use self::state::MirrorStateDirectory;
use self::uplink::Uplink;

pub use self::follow::FOLLOWING;
pub use self::state::{enrolled_name, is_of_mirror, mirror_adviser};

/// Keep a directory on this host the same as a directory of a cluster. A mirror only receives: local changes are
/// moved aside and undone. It runs in the foreground; `pickbox setup` makes it a service.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "mirror")]
pub struct MirrorArguments {
    /// the directory on this host; it is created if it is missing
    #[argh(positional)]
    dir: PathBuf,

    /// a file with a token from `pickbox token create --mirror`, or - for standard input. It is needed for the first
    /// start and after a revocation
    #[argh(option, arg_name = "file")]
    token_file: Option<PathBuf>,

    /// the name under which the cluster lists a new mirror (default: the host name)
    #[argh(option, arg_name = "name")]
    node_id: Option<String>,

    /// the directory for the mirror's key and for local changes (default: .NAME.pickbox beside the directory)
    #[argh(option, arg_name = "dir")]
    state_dir: Option<PathBuf>,

    /// the directory for unfinished files and local changes, on the same mount as the mirror's directory (default:
    /// the state directory, or .pickbox-mirror in the mirror's directory if that is on another mount)
    #[argh(option, arg_name = "dir")]
    work_dir: Option<PathBuf>,

    /// give files the owner and group that they have in the cluster (requires root, and is the default for root)
    #[argh(switch)]
    keep_owners: bool,

    /// at the first start, move aside the files that differ from the cluster's, instead of refusing the directory
    #[argh(switch)]
    discard_local: bool,

    /// bring the directory up to date once, and exit; the exit code is 0 only if a majority of the hosts has
    /// confirmed that it is current
    #[argh(switch)]
    once: bool,

    /// error, warn, info or debug (default info)
    #[argh(option, arg_name = "level", default = "LevelFilter::Info")]
    log_level: LevelFilter,
}

/// Runs a mirror in the foreground.
///
/// # Errors
/// If the flags, the token or the directories cannot be used, or the mirror cannot go on.
pub fn run(arguments: &MirrorArguments) -> Result<Exit, CliError> {
    if arguments.keep_owners && !rustix::process::geteuid().is_root() {
        let text = "--keep-owners needs root, because only root can change the owner of a file. Run the mirror as \
                    root, or leave the flag out: the files then belong to the mirror's user.";
        return Err(CliError::Usage(text.to_owned()));
    }
    let (path, state_path) = paths::find(&arguments.dir, arguments.state_dir.as_deref())?;
    let mut known = state::load(&state_path)?;
    let token =
        arguments.token_file.as_deref().map_or(Ok(None), |file| state::token(file, &known))?;
    if token.as_ref().map_or(known.hello.is_none(), |token| token.kind() != TokenKind::Mirror) {
        let why = match token.as_ref().map(pickbox_raft::token::Token::kind) {
            Some(TokenKind::Witness) => "This token is for a witness, not",
            Some(_) => "This token is for a member, not",
            None => "The first start needs a token",
        };
        return Err(CliError::Usage(format!(
            "{why} for a mirror. Run `pickbox token create --mirror DIR -o FILE` on a host of the cluster, and pass that file \
             with --token-file."
        )));
    }
    if known.hello.is_none() {
        paths::check_outside(&path)?;
        paths::check_outside(&state_path)?;
    }
    if let Some(token) =
        token.as_ref().filter(|_| !arguments.discard_local && !state::is_used(&state_path))
    {
        paths::check_unoccupied(&path, token)?;
    }
    let work_path = arguments.work_dir.as_deref().map(|it| paths::work(it, &path)).transpose()?;
    let name = match (&arguments.node_id, &known.hello) {
        (None, Some(hello)) => hello.name.clone(),
        (given, _) => parse_node_id(given.as_deref())?.to_string(),
    };
    logging::start(arguments.log_level, &path);
    let stop = stop_signals()?;
    let state = MirrorStateDirectory::lock(&state_path)?;
    let other_files =
        if arguments.discard_local { OtherFiles::MoveAside } else { OtherFiles::Refuse };
    let mapping = AccountMapping::of(known.owners_by_number);
    let open = || MirrorSite::open((path.clone(), state_path.clone()), mapping, other_files);
    paths::check_links(&arguments.dir, &path, &known, || {
        path.exists() && open().is_ok_and(|site| site.directory.is_taken_over())
    })?;
    let place = Some(path.to_string_lossy().into_owned());
    if std::mem::replace(&mut known.place, place) != known.place && known.hello.is_some() {
        state.store(&known).map_err(CliError::local("Cannot write to the state directory"))?;
    }
    let (uplink, site) = (Uplink::new(state, known, token, name)?, open()?.with_work(work_path));
    let (board, placing) =
        (MirrorBoard::open(&state_path, site.directory.replaced()), site.directory.placing());
    let _socket = MirrorSocket::open(&board, &path, &state_path)?;
    let lifetime = if arguments.once { Lifetime::OneTree } else { Lifetime::UntilStopped };
    let mirror = MirrorLoop::new(site, uplink, board, lifetime);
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
