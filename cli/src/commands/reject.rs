//! `pickbox reject`: takes held changes back.

use argh::{ArgsInfo, FromArgs};
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::say;
use pickbox_client::SharedFlags;

use super::restore::restore_pinned;
use crate::shared::holds::pins::ServicePin;
use crate::shared::holds::{choose, decide, own_holds};

/// Reject held deletions or overwrites, and bring the files back. The cluster's versions are restored on the host
/// that holds the changes. You can run this on any host. For the pinned cut of a service, its whole directory
/// returns to that cut. That discards everything that the service has written since, and the command first lists it.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "reject")]
pub(crate) struct RejectArguments {
    /// the id that `pickbox held` shows, such as web3-1, or a service with one pinned cut
    #[argh(positional)]
    id: Option<String>,

    /// reject all changes that this host holds in one folder; for those of other hosts, pass their id
    #[argh(switch)]
    all: bool,
}

pub(crate) fn reject(arguments: &RejectArguments, shared: &SharedFlags) -> Result<Exit, CliError> {
    let (session, choice) = choose(shared, "reject", arguments.id.as_deref(), arguments.all)?;
    let choice = choice.as_str();
    let pins = ServicePin::chosen(&session, choice)?;
    let Some(pin) = pins.first() else { return decide(&session, "REJECT", choice, &[], shared) };
    if !pin.has_id(choice) {
        if !own_holds(&session)?.is_empty() {
            decide(&session, "REJECT", choice, &[], shared)?;
        }
        return Err(CliError::Cluster(format!(
            "--all leaves out the pinned cut of a service, because a return to it also discards all later writes. \
             Run `pickbox reject {}` for that.",
            pin.cut.id
        )));
    }
    let exit = restore_pinned(&session, pin, shared)?;
    if exit == Exit::Ok {
        say(pin.release(&session)?);
    }
    Ok(exit)
}
