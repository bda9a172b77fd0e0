//! `pickbox approve`: lets held changes pass.

use argh::{ArgsInfo, FromArgs};
use pickbox_client::SharedFlags;
use pickbox_host::exit::{CliError, Exit};

use crate::shared::holds::pins::ServicePin;
use crate::shared::holds::{choose, decide};

/// Approve held deletions or overwrites, so that all hosts get them. You can run this on any host. For a service, it
/// releases the pinned cut, the consistent copy of its data that was kept.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "approve")]
pub(crate) struct ApproveArguments {
    /// the id that `pickbox held` shows, such as web3-1, or a service with one pinned cut
    #[argh(positional)]
    id: Option<String>,

    /// approve all changes that this host holds in one folder; for those of other hosts, pass their id
    #[argh(switch)]
    all: bool,
}

pub(crate) fn approve(
    arguments: &ApproveArguments,
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    let (session, choice) = choose(shared, "approve", arguments.id.as_deref(), arguments.all)?;
    let choice = choice.as_str();
    decide(&session, "APPROVE", choice, &ServicePin::chosen(&session, choice)?, shared)
}
