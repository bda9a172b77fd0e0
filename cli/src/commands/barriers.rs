//! Commands that wait: `flush` and `wait`.

use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::client::Target;
use serde::Serialize;

use crate::client::ask::{PATIENCE, ask_within, ok_of, parse};
use crate::client::{Session, SharedFlags};
use crate::commands::transfers::with_progress;
use crate::exit::{CliError, Exit};
use crate::text::duration::seconds;
use crate::text::output::{harmless, say, show};

/// The default timeout in seconds.
const TIMEOUT_SECONDS: u64 = 30;

/// Wait until the cluster has this host's changes. Returns when every change made in this host's folder so far is
/// stored on a majority of the nodes. Prints the index (the sequence number) of the last change, which `pickbox
/// wait` accepts.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "flush")]
pub(crate) struct FlushArguments {
    /// give up after this long, such as 90s or 5m (default 30s)
    #[argh(option, default = "TIMEOUT_SECONDS", arg_name = "duration", from_str_fn(seconds))]
    timeout: u64,
}

/// Wait until changes have arrived in this folder, or in all. Returns when every change up to an index is written
/// to this host's folder, or with --all to the folders of all nodes. Prints that index.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "wait")]
pub(crate) struct WaitArguments {
    /// the index to wait for, as `pickbox flush` prints it (default: the latest change in the cluster)
    #[argh(positional)]
    index: Option<u64>,

    /// wait for the folders of all nodes, including those that do not vote
    #[argh(switch)]
    all: bool,

    /// give up after this long, such as 90s or 5m (default 30s)
    #[argh(option, default = "TIMEOUT_SECONDS", arg_name = "duration", from_str_fn(seconds))]
    timeout: u64,
}

/// The output of `--json`.
#[derive(Serialize)]
struct UpTo {
    index: u64,
}

pub(crate) fn flush(arguments: &FlushArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let FlushArguments { timeout } = arguments;
    let line = format!("FLUSH timeout {timeout}");
    let answer = await_answer(Session::open(shared, &[])?.target(), &line, *timeout)?;
    show_index(&answer, shared.json)
}

/// Lets the cluster take this host's latest changes before a command works on the committed state. Changes that cannot be
/// committed soon do not stop the command: it warns, and `without` says what that means.
pub(crate) fn flush_first(session: &Session, without: &str) -> Result<(), CliError> {
    let line = format!("FLUSH timeout {TIMEOUT_SECONDS}");
    match ok_of(&await_answer(session.target(), &line, TIMEOUT_SECONDS)?) {
        Err(CliError::Refused { code, text }) if code == "partial" || code == "timed-out" => {
            say(format_args!("pickbox: warning: {without}: {}", harmless(&text)));
            Ok(())
        }
        other => other.map(drop),
    }
}

pub(crate) fn wait(arguments: &WaitArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let WaitArguments { index, all, timeout } = arguments;
    let index = index.map_or(String::new(), |index| format!(" {index}"));
    let all = if *all { " all" } else { "" };
    let line = format!("WAIT{index}{all} timeout {timeout}");
    let answer = await_answer(Session::open(shared, &[])?.target(), &line, *timeout)?;
    show_index(&answer, shared.json)
}

fn await_answer(target: &Target, line: &str, timeout: u64) -> Result<String, CliError> {
    // The node times out first: it says what it waited for.
    let patience = PATIENCE.saturating_add(Duration::from_secs(timeout));
    with_progress(target, || ask_within(target.clone(), line, patience))
}

fn show_index(answer: &str, json: bool) -> Result<Exit, CliError> {
    let index: u64 = parse(&ok_of(answer)?)?;
    let text = if json {
        serde_json::to_string(&UpTo { index })
            .map_err(|error| CliError::Answer(error.to_string()))?
    } else {
        index.to_string()
    };
    show(format!("{text}\n").as_bytes())?;
    Ok(Exit::Ok)
}
