//! `pickbox flush`: waits until this host's changes are committed.

use std::cell::Cell;
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::duration::seconds;
use pickbox_base::text::output::{say, show_json};
use pickbox_client::ask::fetch_status;
use pickbox_client::{Session, SharedFlags};
use serde::Serialize;

use crate::shared::waiting::{
    TIMEOUT_SECONDS, awaited_word, flush_with_progress, in_folder, show_index, warn_if_absent,
};
use crate::shared::witness::{has_witness_within, witness_name};

/// Wait until the cluster has this host's changes. The command returns when every change made in this host's folder
/// so far is stored on a majority of the hosts. It prints the index (the sequence number) of the last change, which
/// `pickbox wait` accepts. Beside a witness, it warns if only one host has the changes.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "flush")]
pub(crate) struct FlushArguments {
    /// wait only for this file or directory, which need not exist, or for this service (default: the whole folder)
    #[argh(positional)]
    path: Option<String>,

    /// give up after this long, such as 90s or 5m (default 30s)
    #[argh(option, default = "TIMEOUT_SECONDS", arg_name = "duration", from_str_fn(seconds))]
    timeout: u64,
}

pub(crate) fn flush(arguments: &FlushArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let FlushArguments { path, timeout } = arguments;
    let path = awaited_word(shared, path.as_deref())?;
    let session = Session::choose(shared, path.as_deref().as_slice())?;
    let one_copy = Cell::new(None);
    let (index, _) = in_folder(&session, shared, path.as_deref(), |session, below| {
        // Asked beforehand, since a daemon that ends just after the flush could not say it any more. A hung daemon must
        // not delay the timeout, so a slow answer is awaited only afterwards.
        let known = has_witness_within(session.target(), FIRST_LOOK);
        let has_witness = || known.unwrap_or_else(|| witness_name(session.target()).is_some());
        flush_with_progress(session.target(), below, Duration::from_secs(*timeout))
            .inspect(|_| warn_if_absent(session, below))
            .inspect(|_| one_copy.set(has_witness().then(|| warn_of_one_copy(session))))
    })?;
    match one_copy.get() {
        Some(one_copy) if shared.json => show_json(&Flushed { index, one_copy }).map(|()| Exit::Ok),
        _ => show_index(index, shared.json),
    }
}

/// How long the daemon may take to say whether there is a witness, before the flush begins.
const FIRST_LOOK: Duration = Duration::from_millis(200);

/// The output of `--json` in a cluster with a witness.
#[derive(Serialize)]
struct Flushed {
    index: u64,
    one_copy: bool,
}

/// Warns if the changes that were just flushed may be on one disk only, and returns whether they may.
fn warn_of_one_copy(session: &Session) -> bool {
    // The session's status may be from before the flush.
    let why = match fetch_status(session.target()) {
        Ok(report) if !report.may_have_one_copy() => return false,
        Ok(report) => report.reasons.into_iter().find(|it| it.id().is_one_copy()).map(|it| it.text),
        Err(_) => None,
    };
    let why = why.as_deref().unwrap_or("the state of the other server is unknown");
    say(format_args!("pickbox: warning: the changes may be on one disk only: {why}."));
    true
}
