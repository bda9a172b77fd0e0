//! `pickbox fsck`: a scrub that also checks the folder and the state of a node.

use argh::{ArgsInfo, FromArgs};
use pickbox_base::exit::{CliError, Exit};
use pickbox_client::{Session, SharedFlags};

use crate::shared::disk_check::check;

/// Check this host's folder and state, and repair them. The command does what `pickbox scrub` does. It also compares
/// the folder with what the cluster has agreed on (names, contents, modes, times, owners, ACLs and attributes),
/// repairs differences, and checks the indexes and the state directory. Your own edits are replicated, not undone.
/// The daemon keeps running. The exit code is 1 if a problem remains.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "fsck")]
pub(crate) struct FsckArguments {}

pub(crate) fn fsck(shared: &SharedFlags) -> Result<Exit, CliError> {
    check("FSCK", Session::open(shared, &[])?.target(), shared.output())
}
