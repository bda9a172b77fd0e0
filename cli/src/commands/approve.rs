//! `pickbox approve`: lets held changes pass, or accepts the loss of a takeover.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::node::Freshness;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{show_json, show_text};
use pickbox_client::services::change_service;
use pickbox_client::{LocatedService, SharedFlags, find_service};
use pickbox_types::services::{HostTrouble, LostAction, ServiceAction};

use crate::shared::holds::pins::ServicePin;
use crate::shared::holds::{choose, decide};
use crate::shared::lost_writes::{ask_about_lost, await_standby};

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

    /// on the former writer of a service: accept the loss of the writes that a takeover left there, and delete all that
    /// this host has set aside of that service
    #[argh(switch)]
    lost: bool,
}

pub(crate) fn approve(
    arguments: &ApproveArguments,
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    if arguments.lost {
        let usage = "--lost needs the name of a service, and does not go with --all.";
        let name = arguments.id.as_deref().filter(|_| !arguments.all);
        return accept_loss(name.ok_or_else(|| CliError::Usage(usage.to_owned()))?, shared);
    }
    let (session, choice) = choose(shared, "approve", arguments.id.as_deref(), arguments.all)?;
    let choice = choice.as_str();
    decide(&session, "APPROVE", choice, &ServicePin::chosen(&session, choice)?, shared)
}

/// Deletes the writes of a service that only this host has, which ends its problems about them.
fn accept_loss(name: &str, shared: &SharedFlags) -> Result<Exit, CliError> {
    let LocatedService { session, record, .. } = find_service(shared, name, Freshness::Fresh)?;
    let host = &session.status()?.node_id;
    let is_standby = record.turns.last().is_some_and(|it| it.node != *host);
    if is_standby {
        // A change that is set aside later would bring the problem back.
        await_standby(&session, &record.directory)?;
    }
    let report = ask_about_lost(&session, &record.directory, LostAction::Discard)?;
    // On the last writer, this trouble keeps the standbys from starting on a stale cut.
    if is_standby && record.trouble_on(host) == Some(HostTrouble::LeftBehind) {
        let action = ServiceAction::Stand { name: None, trouble: None };
        change_service(session.target(), &record.directory, action)?;
    }
    let label = record.label();
    if shared.json {
        show_json(&report)?;
    } else if report.turns.is_empty() && report.set_aside == 0 {
        show_text(&format!("{host} has no lost writes of {label}, so nothing was deleted.\n"))?;
    } else {
        show_text(&format!("The lost writes of {label} are deleted on {host}.\n"))?;
    }
    Ok(Exit::Ok)
}
