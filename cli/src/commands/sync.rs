//! `pickbox sync`: a flush, and then a wait.

mod all_folders;
mod job;
mod still_ignored;

use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::node::Scope;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::duration::seconds;
use pickbox_client::{HostFolders, SharedFlags};
use pickbox_support::clock;

use self::job::SyncJob;
use crate::shared::waiting::{Receivers, TIMEOUT_SECONDS, awaited_word, in_folder, warn_if_absent};

/// Wait until every host has this host's changes. This is `pickbox flush` and `pickbox wait --all` in one. If you do
/// not choose a folder, it covers all folders of this host in which you may write, and prints the index of the
/// default one.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "sync")]
pub(crate) struct SyncArguments {
    /// wait only for this file or directory, which need not exist, or for this service (default: the whole folder)
    #[argh(positional)]
    path: Option<String>,

    /// also wait until the hooks have run for these changes, and fail if one fails, or if a host lacks a hook or service
    #[argh(switch)]
    hooks: bool,

    /// also wait for all mirrors that receive these changes, and with --hooks for their hooks
    #[argh(switch)]
    mirrors: bool,

    /// give up after this long in all, such as 90s or 5m (default 30s)
    #[argh(option, default = "TIMEOUT_SECONDS", arg_name = "duration", from_str_fn(seconds))]
    timeout: u64,
}

pub(crate) fn sync(arguments: &SyncArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let SyncArguments { path, hooks, mirrors, timeout } = arguments;
    let path = awaited_word(shared, path.as_deref())?;
    let path = path.as_deref();
    let receivers = Receivers { scope: Scope::All, hooks: *hooks, mirrors: *mirrors };
    let job = SyncJob { receivers, started: clock::now(), timeout: Duration::from_secs(*timeout) };
    let folders = HostFolders::of(shared, path.as_slice())?;
    let (Some(session), []) = (folders.single(), folders.stopped.as_slice()) else {
        return all_folders::sync(folders, job, path, shared);
    };
    let (index, below) = in_folder(session, shared, path, |session, below| {
        path.iter().try_for_each(|word| session.refuse_stray(word, below))?;
        job.run(session, below).inspect(|_| warn_if_absent(session, below))
    })?;
    job.show(index, &below, shared.output())
}
