//! Says why a service does not start: which unit has failed, or what its check prints.

use std::time::Duration;

use pickbox_admin::service_words::turn_words;
use pickbox_base::exit::CliError;
use pickbox_supervisor::{local_check_failure, local_part_failure};
use pickbox_types::services::{ServiceDetails, ServiceRecord, Turn};

use super::control::after;
use super::lookup::FoundService;

/// How long to wait for the end of a turn in which a unit has crashed. Only then does the cluster learn which one.
const END_AFTER_CRASH: Duration = Duration::from_secs(5);

/// Why a service that has a turn does not answer yet, in words that follow its name.
pub(super) fn delay(service: &FoundService, record: &ServiceRecord) -> Option<String> {
    let turn = record.running()?;
    let reported = service.details().ok()?.condition_on(&turn.node).ailment?.text;
    let why = seen_here(service, turn, local_check_failure).unwrap_or(reported);
    Some(format!("runs on {}, but {why}", turn.node))
}

/// How a service has failed or crashed in a turn of this record, in words that follow its name.
pub(super) fn words(
    service: &FoundService,
    record: &ServiceRecord,
    turn: &Turn,
) -> Result<String, CliError> {
    let mut cause = None;
    let mut has_check = false;
    service.watch(after(END_AFTER_CRASH), |now| {
        let details = service.details()?;
        let has_ended = now.running().is_none_or(|it| it.token != turn.token);
        has_check = details.condition_on(&turn.node).has_check;
        let read = |unit: &str| local_check_failure(unit).or_else(|| local_part_failure(unit));
        let local = if has_ended { None } else { seen_here(service, turn, read) };
        cause = local.or_else(|| reported(&details, turn));
        Ok(cause.is_some() || has_ended)
    })?;
    let has_others = record.hosts.keys().any(|it| *it != turn.node);
    let outlook = if has_others { ". The other hosts try it next" } else { "" };
    let what = match cause {
        Some(cause) if turn.end.is_none() => cause,
        Some(cause) => format!("it {}: {cause}", turn_words(turn)),
        None if has_check && turn.end.is_none() => {
            "it crashed or does not pass its check. Read its messages there".to_owned()
        }
        None => format!("it {}. Read its messages there", turn_words(turn)),
    };
    Ok(format!("does not work on {}: {what}{outlook}", turn.node))
}

/// What the supervisor knows, if the turn is on this host. The output of a check never leaves its host.
fn seen_here(
    service: &FoundService,
    turn: &Turn,
    read: impl Fn(&str) -> Option<String>,
) -> Option<String> {
    let failure = read(&format!("{}.service", service.record.name.as_ref()?))?;
    let is_here = service.session.status().is_ok_and(|it| it.node_id == turn.node);
    is_here.then(|| failure.trim_end_matches('.').to_owned())
}

/// What the supervisor has told the cluster about a turn.
fn reported(details: &ServiceDetails, turn: &Turn) -> Option<String> {
    let current = || details.condition_on(&turn.node).ailment.map(|it| it.text);
    details.last_ailment(turn).map(str::to_owned).or_else(current)
}
