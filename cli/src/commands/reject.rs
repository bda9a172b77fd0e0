//! `pickbox reject`: takes held changes back.

use argh::{ArgsInfo, FromArgs};
use pickbox_client::SharedFlags;
use pickbox_host::exit::{CliError, Exit};

use crate::shared::holds::{decide, which};

/// Reject held deletions or overwrites: the cluster's versions are restored on the node that holds them. You can run this on any
/// node.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "reject")]
pub(crate) struct RejectArguments {
    /// the id that `pickbox held` shows, such as web3-1
    #[argh(positional)]
    id: Option<String>,

    /// reject all changes that this node holds; those of other nodes need their id
    #[argh(switch)]
    all: bool,
}

pub(crate) fn reject(arguments: &RejectArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    decide("REJECT", which("reject", arguments.id.as_deref(), arguments.all)?, shared)
}
