//! The services that depend on a member, for the commands that take a member or its vote away.

use pickbox_admin::client::Target;
use pickbox_admin::doubt::{Doubt, UnknownService};
use pickbox_admin::node_report::Reached;
use pickbox_admin::status::MemberRole;
use pickbox_admin::{Code, StatusReport};
use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_client::Session;
use pickbox_client::ask::fetch_status;
use pickbox_client::departure::{FetchError, fetch_changes};
use pickbox_client::services::fetch_listed;
use pickbox_support::terminal::shell_word;
use pickbox_types::requests::Freshness;
use pickbox_types::writers::WriterStatus;

use super::control::TIMEOUT;
use super::lookup::FoundService;

/// The fewest voters with which a service outlasts a host.
const VOTERS_ENOUGH: usize = 3;

/// What happens to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Departure {
    /// It is no longer a member.
    Removed,
    /// Another node gets its vote.
    Replaced,
    /// It loses only its vote.
    Demoted,
}

/// Moves the services off a member, fetches its last changes, and warns of what the services lose with it.
///
/// # Errors
/// If writes would be lost.
pub fn before_departure(target: &Target, node: &str, how: Departure) -> Result<(), CliError> {
    let status = fetch_status(target)?;
    // A witness is not among the nodes. It runs nothing, but the services need its vote.
    if let Some(member) = status.nodes.iter().find(|it| it.node_id == node)
        && how != Departure::Demoted
        && member.reached != Reached::No
    {
        let own = services(&status).filter(|it| it.writer == node);
        let own: Vec<_> = own.map(|it| recorded(&status, it)).collect::<Result<_, _>>()?;
        // Nothing moves unless everything can.
        let moves: Vec<_> = own
            .iter()
            .map(|it| destination(target, it, member.reached).map(|to| it.service.clone().zip(to)))
            .collect::<Result<_, _>>()?;
        for (record, to) in moves.into_iter().flatten() {
            let verb = if member.reached == Reached::Yes { "runs" } else { "may run" };
            say(format_args!(
                "The service {} {verb} on {node}, so it moves to {to} first.",
                record.label()
            ));
            let service = FoundService { session: Session::at(target.clone()), record };
            service
                .move_to(to, TIMEOUT)
                .map_err(|error| CliError::Cluster(format!("{node} stays a member: {error}")))?;
        }
    }
    if status.members.iter().all(|it| it.node_id != node) {
        return Ok(());
    }
    // After the moves, since a service that runs keeps its files open.
    if how != Departure::Demoted {
        fetch_changes(target, node).map_err(|error| unfetched(error, node))?;
    }
    let status =
        if services(&status).any(|it| it.writer == node) { fetch_status(target)? } else { status };
    let voters: Vec<_> = status.members.iter().filter(|it| it.role == MemberRole::Voter).collect();
    let lacks_voters = how != Departure::Replaced
        && voters.len() <= VOTERS_ENOUGH
        && voters.iter().any(|it| it.node_id == node);
    for service in services(&status) {
        let name = service.label();
        if how != Departure::Demoted
            && let Some(loss) = loss(service, node)
        {
            say(format_args!("Warning: the service {name} {loss}."));
        }
        if lacks_voters {
            say(format_args!(
                "Warning: without the vote of {node}, the service {name} stops when one more voting host fails. A takeover needs three voting hosts."
            ));
        }
    }
    Ok(())
}

fn unfetched(error: FetchError, node: &str) -> CliError {
    match error {
        FetchError::Failed(error) => error,
        FetchError::Unsent(why) => CliError::Cluster(format!(
            "{node} stays a member, because it may have changes that the cluster lacks: {why}. Try again when \
             `pickbox flush` on {node} succeeds. To leave the changes behind, run `pickbox member remove {node} --force`."
        )),
    }
}

pub(super) fn services(status: &StatusReport) -> impl Iterator<Item = &WriterStatus> {
    status.writers.iter().filter(|it| it.is_service)
}

/// A service whose writer is to leave. If its state is unknown, it counts as running.
fn recorded(status: &StatusReport, service: &WriterStatus) -> Result<WriterStatus, CliError> {
    match status.unknown(service) {
        // No move can be ordered from here.
        Some(UnknownService { cause: Doubt::Excluded | Doubt::NoMajority, text, .. }) => {
            Err(CliError::Refused {
                code: Code::NoQuorum,
                text: format!(
                    "{} stays a member: it may run the service {}, and {text}",
                    service.writer,
                    shell_word(service.label())
                ),
            })
        }
        _ => Ok(status.as_recorded(service)),
    }
}

/// The standby that is best fit to take a service from its writer.
pub(super) fn successor<'a>(target: &Target, service: &'a WriterStatus) -> Option<&'a String> {
    let record = service.service.as_ref().filter(|it| it.order.bar().is_none())?;
    let others = service
        .standbys
        .iter()
        .filter(|it| **it != service.writer && record.hosts.contains_key(*it));
    let listed = fetch_listed(target, Freshness::Local).unwrap_or_default();
    let own = listed.iter().find(|it| it.record.directory == record.directory);
    let differs = |node| own.is_some_and(|it| it.details.settings.difference_on(node).is_some());
    others.min_by_key(|it| {
        (record.trouble_on(it).is_some(), differs(it), service.lag_ms.get(*it).copied())
    })
}

/// Where a service has to go before its writer does.
fn destination<'a>(
    target: &Target,
    service: &'a WriterStatus,
    reached: Reached,
) -> Result<Option<&'a String>, CliError> {
    let (node, name) = (&service.writer, shell_word(service.label()));
    let is_unsent =
        service.service.as_ref().is_some_and(|it| it.unsent().is_some() || it.turns.is_empty());
    let why = match successor(target, service) {
        _ if !service.is_running && (!is_unsent || reached != Reached::Yes) => return Ok(None),
        _ if !service.is_running => {
            format!("it has not sent all data of the service {name}. `pickbox status` shows why")
        }
        Some(to) => return Ok(Some(to)),
        None if service.service.is_none() => {
            format!("it runs the service {name}. Stop `pickbox own` there first")
        }
        None => format!(
            "it runs the service {name}, and no host stands by. Add a standby, or run `pickbox service stop {name}`. \
             To keep it there as a plain service, run `pickbox service remove {name}` on {node}"
        ),
    };
    Err(CliError::Cluster(format!("{node} stays a member, because {why}.")))
}

fn loss(service: &WriterStatus, node: &str) -> Option<String> {
    let record = service.service.as_ref();
    if service.writer == node {
        return Some(if record.is_some_and(|it| it.unsent().is_none()) {
            format!("ran last on {node}, and needs another host")
        } else {
            format!("ran last on {node}. Changes that {node} has not sent stay on its disk only")
        });
    }
    let has_it = service.standbys.iter().any(|it| it == node)
        || record.is_some_and(|it| it.hosts.contains_key(node));
    let which = if service.standbys.iter().any(|it| it != node) {
        "the standby"
    } else {
        "its last standby,"
    };
    has_it.then(|| format!("loses {which} {node}"))
}
