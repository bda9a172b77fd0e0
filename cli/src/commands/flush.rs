//! `pickbox flush`: waits until this host's changes are committed.

use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::duration::seconds;
use pickbox_client::{Session, SharedFlags};

use crate::shared::waiting::{
    TIMEOUT_SECONDS, awaited_word, flush_with_progress, in_folder, show_index, warn_if_absent,
};

/// Wait until the cluster has this host's changes. The command returns when every change made in this host's folder
/// so far is stored on a majority of the hosts. It prints the index (the sequence number) of the last change, which
/// `pickbox wait` accepts.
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
    let (index, _) = in_folder(&session, shared, path.as_deref(), |session, below| {
        flush_with_progress(session.target(), below, Duration::from_secs(*timeout))
            .inspect(|_| warn_if_absent(session, below))
    })?;
    show_index(index, shared.json)
}
