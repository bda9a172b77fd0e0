//! Sends `FLUSH` and `WAIT` for a path. A daemon of 0.2.0 is asked about the whole folder instead.

use std::time::Duration;

use pickbox_admin::client::Target;
use pickbox_admin::limits::LINE_OF_STRANGER_BYTES_MAX;
use pickbox_store::name::RelPath;

use crate::client::ask::{PATIENCE, ask_within, ok_of, parse, path_argument};
use crate::exit::CliError;

/// Waits until this node's folder has the changes of a path up to an index (default: the latest). Returns that index.
pub(crate) fn wait_below(
    target: &Target,
    index: Option<u64>,
    below: &RelPath,
    seconds: u64,
) -> Result<u64, CliError> {
    barrier(target, &wait_words(index), below, seconds)
}

/// Like [`wait_below`], for the folders of all nodes.
pub(crate) fn wait_everywhere(
    target: &Target,
    index: Option<u64>,
    below: &RelPath,
    seconds: u64,
) -> Result<u64, CliError> {
    barrier(target, &format!("{} all", wait_words(index)), below, seconds)
}

/// Waits until the changes of a path in this node's folder are committed. Returns an index that includes them.
pub(crate) fn flush_below(target: &Target, below: &RelPath, seconds: u64) -> Result<u64, CliError> {
    barrier(target, "FLUSH", below, seconds)
}

fn wait_words(index: Option<u64>) -> String {
    index.map_or_else(|| "WAIT".to_owned(), |index| format!("WAIT {index}"))
}

fn barrier(target: &Target, words: &str, below: &RelPath, seconds: u64) -> Result<u64, CliError> {
    // The node times out first: it says what it waited for.
    let patience = PATIENCE.saturating_add(Duration::from_secs(seconds));
    let ask = |line: &str| -> Result<u64, CliError> {
        parse(&ok_of(&ask_within(target.clone(), line, patience)?)?)
    };
    let whole = format!("{words} timeout {seconds}");
    if below.is_root() {
        return ask(&whole);
    }
    let line = format!("{whole} path {}", path_argument(below));
    // A user who may only flush and wait is limited to short lines.
    let is_long = line.len() > LINE_OF_STRANGER_BYTES_MAX;
    match ask(&line) {
        Err(CliError::Refused { code, .. }) if code == "bad-request" => ask(&whole),
        Err(CliError::Refused { code, .. }) if code == "denied" && is_long => ask(&whole),
        answer => answer,
    }
}
