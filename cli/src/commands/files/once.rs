//! `pickbox once`: runs a command on only one of the hosts that ask with the same key.

use std::ffi::OsString;
use std::hash::{BuildHasher, RandomState};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_raft::clock;
use pickbox_raft::terminal::shell_word;
use pickbox_store::files::Index;
use pickbox_store::once::{KEY_BYTES, KEY_TTL_MS};

use super::handover::{Handover, HandoverStep};
use crate::client::{NodeClient, Session, SharedFlags, failed};
use crate::exit::{CliError, Exit};
use crate::text::duration::seconds;
use crate::text::output::{is_watched, say};

/// How long the command waits for the folder to be up to date.
const WAIT: Duration = Duration::from_secs(10);
/// How long a claim is repeated whose answer was lost.
const DOUBT: Duration = Duration::from_mins(1);
/// The pause between those attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// Run a command on only one host. Put the same line into the crontab of every host: the first host that asks for the
/// key runs the command, and the others exit with 0. A command that fails or is killed is not run again.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "once")]
pub(crate) struct OnceArguments {
    /// any text that names this run of the job, such as backup-2027-01-31
    #[argh(positional)]
    key: String,

    /// how long the key stays taken, at most 366d (default 1d)
    #[argh(option, long = "for", default = "86_400", arg_name = "duration", from_str_fn(seconds))]
    ttl: u64,
}

/// Replaces this process by `command` if it gets the key.
pub(crate) fn run_once(
    arguments: &OnceArguments,
    shared: &SharedFlags,
    command: &[OsString],
) -> Result<Exit, CliError> {
    let OnceArguments { key, ttl } = arguments;
    let shown = shell_word(key);
    let Some((program, words)) = command.split_first() else {
        let text = format!("The command to run is missing: pickbox once {shown} -- COMMAND...");
        return Err(CliError::Usage(text));
    };
    if !KEY_BYTES.contains(&key.len()) {
        let text = format!("The key must have 1 to {} bytes.", KEY_BYTES.end());
        return Err(CliError::Usage(text));
    }
    if !KEY_TTL_MS.contains(&ttl.saturating_mul(1_000)) {
        return Err(CliError::Usage("--for must be between 1s and 366d.".to_owned()));
    }
    let session = Session::open(shared, &[])?;
    let index = match claim(session.client()?, key, Duration::from_secs(*ttl)) {
        Err(CliError::Refused { code, text }) if code == "taken" => {
            if is_watched() {
                say(format_args!("pickbox: {shown} is not run here: {text}."));
            }
            return Ok(Exit::Ok);
        }
        other => other?,
    };
    let (target, step) = (session.target().clone(), HandoverStep::Wait(index.get()));
    let waited = Handover { target, step, locked: None, until: clock::now() + WAIT }.run();
    if let Some(trouble) = waited.unwrap_or_else(|error| Some(error.to_string())) {
        say(format_args!("pickbox: warning: the folder is not up to date: {trouble}"));
    }
    let source = Command::new(program).args(words).exec();
    let doing = format!("The key is taken, but {} cannot be run", program.to_string_lossy());
    Err(CliError::Local { doing, source })
}

/// Asks for the key. If an answer is lost, it asks again with the same ticket until it knows who has the key.
fn claim(mut node: NodeClient, key: &str, ttl: Duration) -> Result<Index, CliError> {
    let ticket = RandomState::new().hash_one(std::process::id());
    let mut doubt_until = None;
    loop {
        let error = match node.client.once(key.as_bytes(), ttl, ticket) {
            Ok(index) => return Ok(index),
            Err(error) => error,
        };
        if error.is("taken") || doubt_until.is_none() && !error.is_unknown() {
            return Err(failed(&node.target, error));
        }
        if *doubt_until.get_or_insert_with(|| clock::now() + DOUBT) <= clock::now() {
            let text = format!(
                "The command was not run here, and it is unknown whether this host got the key: {error}. If it \
                 did, no host runs the command; run it by hand"
            );
            return Err(CliError::Refused { code: "no-quorum".to_owned(), text });
        }
        std::thread::sleep(PAUSE);
    }
}
