//! The process of a witness: the replicated log alone, without a folder, an engine or an admin port.
//!
//! A witness that has lost its place in the cluster is *out*. Only a new token lets it in again, as a new member with a
//! new key: an admin has to decide that, because the votes of the former one are forgotten.
//!
//! | it is out because | the process |
//! |---|---|
//! | its state is missing, old, corrupt or a clone's | notes that in its record, and ends |
//! | it was removed or dismissed | runs on: the servers refuse it, and `pickbox recover` may have to ask again |

mod record;
mod session;
mod standing;
pub(crate) mod tokens;

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crossbeam_channel::{Receiver, bounded};
use pickbox_base::exit::{AnyError, CliError, with_causes};
use pickbox_base::logging;
use pickbox_base::notify::Notifier;
use pickbox_base::settings::config::holds_state;
use pickbox_base::settings::options::parse_node_id;
use pickbox_base::settings::sandbox_mode::SandboxMode;
use pickbox_base::settings::witness_options::WitnessOptions;
use pickbox_base::threads::ThreadGroup;
use pickbox_raft::disk::RealDisk;
use pickbox_raft::identity::{Identity, IdentityError};
use pickbox_raft::join::Seed;
use pickbox_raft::keys::{KeyError, KeyRing};
use pickbox_raft::token::{Token, TokenKind};
use pickbox_raft::{Error, Parts, Start, lost};
use pickbox_raft_core::ids::LogPosition;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use self::record::Record;
use self::session::Ending;
use self::standing::{Board, Standing};
use crate::sandbox::{self, Policy};
use crate::{joining, opening};

pub(crate) use self::record::{RECORD_FILE, is_of_witness};
pub use self::standing::STATUS_FILE;

/// Runs a witness until it is told to stop.
///
/// # Errors
/// When it cannot start or go on. [`CliError::Usage`] if a restart would not help, as when it needs a token.
pub fn run(options: &WitnessOptions) -> Result<(), CliError> {
    logging::start(options.log_level, &options.state_dir);
    let notifier = Notifier::from_environment();
    let token = read_token(options)?;
    let disk = opening::open_witness_state(&options.state_dir)?;
    if record::is_of_server(&disk) {
        return Err(CliError::Usage(format!(
            "{} contains the state of a host with a folder, not of a witness. Nothing was changed. Pass a \
             --state-dir that only this witness uses.",
            options.state_dir.display()
        )));
    }
    let identity = Identity::load(&disk).ok().flatten();
    let name = name(options, identity.as_ref())?;
    // Before any other thread: those that are born later are confined as this one is.
    let _confined = confine(options)?;
    let (stop, stops) = bounded(1);
    let cancelled = Arc::new(AtomicBool::new(false));
    let signals =
        Signals::new([SIGTERM, SIGINT]).map_err(CliError::local("Cannot handle signals"))?;
    crate::start_signals(&mut ThreadGroup::new(), signals, stop, Arc::clone(&cancelled))
        .map_err(CliError::local("Cannot start a thread"))?;
    let cluster = identity.map(|it| it.cluster).or(token.as_ref().map(|it| it.cluster));
    let board = Board::new(disk.clone(), notifier, name.clone(), cluster);
    let mut witness = Witness { options, disk, name, board, stops, cancelled };
    witness.serve(token).map_err(|error| match error.downcast::<CliError>() {
        Ok(error) => *error,
        Err(error) => CliError::Cluster(with_causes(&*error)),
    })
}

/// The token of this start. A witness with state does without one that cannot be read: its file may be gone.
fn read_token(options: &WitnessOptions) -> Result<Option<Token>, CliError> {
    let is_new = !holds_state(&options.state_dir);
    let advice = "Run `pickbox token create --witness` on a host of the cluster, and pass its output with \
                  --token-file.";
    let Some(path) = &options.token_file else {
        let text = format!(
            "There is no state at {}, so the witness needs a token. {advice} If the cluster still lists this \
             witness, add --node with its name.",
            options.state_dir.display()
        );
        return if is_new { Err(CliError::Usage(text)) } else { Ok(None) };
    };
    let whom = match joining::read_any_token(path) {
        Ok(token) => match token.kind() {
            TokenKind::Witness => return Ok(Some(token)),
            TokenKind::Member => "a host with a folder",
            TokenKind::Mirror => "a mirror",
        },
        Err(error) if is_new => {
            let text = with_causes(&*error);
            return Err(CliError::Usage(format!("{}. {advice}", text.trim_end_matches('.'))));
        }
        Err(error) => {
            log::info!("event=no_join_token error=\"{error}\"");
            return Ok(None);
        }
    };
    Err(CliError::Usage(format!(
        "This token is for {whom}, not for a witness. Nothing was changed. {advice}"
    )))
}

/// The given name, or else the one that it has, or else that of the host.
fn name(options: &WitnessOptions, identity: Option<&Identity>) -> Result<String, CliError> {
    match (&options.node_id, identity) {
        (Some(given), _) => Ok(given.to_string()),
        (None, Some(identity)) => Ok(identity.name.clone()),
        (None, None) => Ok(parse_node_id(None)?.to_string()),
    }
}

/// Leaves the process its state directory and its port. Root keeps no privilege.
fn confine(options: &WitnessOptions) -> Result<sandbox::Confined, CliError> {
    let policy = Policy {
        // It has no folder.
        folder: options.state_dir.clone(),
        state_dir: options.state_dir.clone(),
        ports: vec![options.listen_address.port()],
        ..Policy::default()
    };
    let confined = sandbox::enter(&policy, SandboxMode::Auto);
    if !sandbox::give_up_all_capabilities() {
        log::warn!("event=capabilities_kept");
    }
    confined.map_err(|error| CliError::Cluster(error.to_string()))
}

/// A witness whose state directory is open.
struct Witness<'a> {
    options: &'a WitnessOptions,
    disk: RealDisk,
    name: String,
    board: Board,
    /// Has a message after a signal to end.
    stops: Receiver<()>,
    /// Set after such a signal.
    cancelled: Arc<AtomicBool>,
}

impl Witness<'_> {
    /// Votes with the state that it has. If it is out, or turns out to be, it joins anew with an unused token.
    fn serve(&mut self, token: Option<Token>) -> Result<(), AnyError> {
        let record = Record::load(&self.disk)?;
        // Without a state any token is worth a try: the last start may have ended before the cluster answered.
        let has_state = !matches!(Identity::load(&self.disk), Ok(None));
        let unused = token.filter(|it| !has_state || record.token != Some(it.public_key()));
        let why = match record.out.clone() {
            Some(why) => why,
            None if has_state => {
                let Ending::Out(why) = self.resume(unused.is_some())? else { return Ok(()) };
                self.mark_out(&why)?;
                why
            }
            None => "it has no state".to_owned(),
        };
        let Some(token) = unused else { return Err(self.stay_out(why)) };
        let Ending::Out(why) = self.join_anew(token)? else { return Ok(()) };
        self.mark_out(&why)?;
        Err(self.stay_out(why))
    }

    /// Runs the log of the state that it has.
    fn resume(&mut self, has_new_token: bool) -> Result<Ending, AnyError> {
        let keys = match KeyRing::load(&self.disk) {
            Ok(Some(keys)) => keys,
            Ok(None) | Err(KeyError::Malformed(_)) => {
                return Ok(Ending::Out("its key is missing or corrupt".to_owned()));
            }
            Err(error) => return Err(error.into()),
        };
        match self.open(keys, Start::Existing) {
            Ok(parts) => session::run(parts, self, has_new_token),
            Err(error @ (Error::Rot { .. } | Error::Identity(IdentityError::Corrupt(_)))) => {
                Ok(Ending::Out(format!("its state is corrupt ({error})")))
            }
            Err(Error::OtherName { found, .. }) => Err(CliError::Usage(format!(
                "The state at {} belongs to the witness {found}. Leave out --node-id, or pass another --state-dir.",
                self.options.state_dir.display()
            ))
            .into()),
            Err(error) => Err(error.into()),
        }
    }

    /// Sets the former state aside, joins with a new key, and runs the new log.
    fn join_anew(&mut self, token: Token) -> Result<Ending, AnyError> {
        lost::set_aside(&self.disk)?;
        // Only now that the former state is gone may the record stop saying that it is out.
        Record { token: Some(token.public_key()), out: None }.store(&self.disk)?;
        // A clone or a thief may have the former key.
        let keys = KeyRing::replace(&self.disk)?;
        self.board.set_cluster(token.cluster);
        self.board.show(&Standing::Joining(token.address.clone()));
        let seeds = vec![Seed { address: token.address.clone(), key: Some(token.key) }];
        let start = Start::Join { seeds, cluster: token.cluster, token: Some(token) };
        match self.open(keys, start) {
            Ok(parts) => session::run(parts, self, false),
            Err(_) if self.cancelled.load(Ordering::Acquire) => Ok(Ending::Asked),
            // The leader may still count the former run as connected, so a restart can help.
            Err(Error::Join(error)) if error.is_name_connected() => Err(Error::Join(error).into()),
            Err(Error::Join(error)) if error.is_token_refused() => {
                let why = "it has no state, and its token is used up, revoked or expired";
                Err(self.stay_out(why.to_owned()))
            }
            Err(Error::Join(error)) => {
                let text = self.board.show(&Standing::Refused(error.to_string()));
                Err(CliError::Usage(format!("The witness {text}.")).into())
            }
            Err(error) => Err(error.into()),
        }
    }

    fn open(&self, keys: KeyRing, start: Start) -> Result<Parts<RealDisk>, Error> {
        let options = self.options;
        pickbox_raft::open(pickbox_raft::Options {
            disk: self.disk.clone(),
            listener: opening::listen_at(options.listen_address, options.host_name.as_deref())?,
            keys,
            name: self.name.clone(),
            address: options.peer_address.to_string(),
            start,
            applied: LogPosition::default(),
            installed: None,
            runs: pickbox_raft::net::Runs::default(),
            trace: None,
            cancelled: &self.cancelled,
        })
    }

    /// Notes durably that this state must never vote again. The server that knows why may be down at the next start.
    fn mark_out(&self, why: &str) -> Result<(), AnyError> {
        let marked = Record::load(&self.disk)
            .and_then(|record| Record { out: Some(why.to_owned()), ..record }.store(&self.disk));
        // As a usage error, so that no service manager starts it again.
        marked.map_err(|error| {
            let text = format!(
                "The witness must not vote again, because {why}, and it cannot store that: {error}. Delete {} \
                 before you start it again.",
                self.options.state_dir.display()
            );
            CliError::Usage(text).into()
        })
    }

    /// Reports that it is out. Returns the error with which the process ends.
    fn stay_out(&mut self, why: String) -> AnyError {
        let text = self.board.show(&Standing::Out(why));
        CliError::Usage(format!("The witness {text}.")).into()
    }
}

/// The error for a program that was given the state directory of a witness in place of a server's.
pub(crate) fn not_for_servers(state_dir: &Path) -> String {
    format!("{} contains the state of a witness, which has no files", state_dir.display())
}
