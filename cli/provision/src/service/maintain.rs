//! `pickbox service maintain`: begins or ends the maintenance of a service, and waits until its writer obeys.

use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use pickbox_base::exit::CliError;
use pickbox_base::text::output::{show_json, show_text};
use pickbox_base::text::subject::advised;
use pickbox_base::text::{duration, time_text};
use pickbox_client::SharedFlags;
use pickbox_client::services::fetch_listed;
use pickbox_support::terminal::shell_word;
use pickbox_types::requests::Freshness;
use pickbox_types::services::{
    ListedService, MAINTENANCE_MAX, Maintenance, MaintenanceStep, ServiceAction, ServiceOrder,
};

use super::control::{TIMEOUT, after};
use super::lookup::{FoundService, find};

/// How long the writer's supervisor may take to confirm an order. It may be stopping the service for a restart.
const CONFIRMATION: Duration = Duration::from_mins(1);

/// Work on a running service without Pickbox restarting or moving it. For the given time, its check may fail and you may
/// stop its units and containers. Cuts go on, and a standby still takes over if its host fails.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "maintain")]
pub(super) struct MaintainService {
    /// the name, a data directory or the directory of the service
    #[argh(positional)]
    name: String,

    /// how long from now, up to 24h; repeat the command to extend it
    #[argh(option, long = "for", arg_name = "duration", from_str_fn(parse_length))]
    length: Option<Duration>,

    /// end the maintenance now, and wait until the service is up
    #[argh(switch)]
    end: bool,
}

fn parse_length(text: &str) -> Result<Duration, String> {
    let length = duration::parse(text)?;
    if (Duration::from_secs(1)..=MAINTENANCE_MAX).contains(&length) {
        return Ok(length);
    }
    Err(format!("expected a time from 1s to {}, such as 30m", duration::text(MAINTENANCE_MAX)))
}

impl MaintainService {
    pub(super) fn run(&self, shared: &SharedFlags) -> Result<(), CliError> {
        if self.length.is_some() == self.end {
            return Err(CliError::Usage(
                "Pass either --for DURATION to begin the maintenance, or --end to end it."
                    .to_owned(),
            ));
        }
        let service = find(shared, &self.name)?;
        let text = match self.length {
            Some(length) => begin(&service, length)?,
            None => end(&service)?,
        };
        if shared.json { show_json(&listed(&service)?) } else { show_text(&advised(&text)) }
    }
}

/// Returns the message for the admin once the writer obeys.
fn begin(service: &FoundService, length: Duration) -> Result<String, CliError> {
    let length_ms = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
    order(service, MaintenanceStep::Begin(length_ms))?;
    let mut current = None;
    let record = service.watch(after(CONFIRMATION), |record| {
        // The fresh read of the record has brought the local state up to date.
        current = listed(service)?.maintenance;
        Ok(record.order != ServiceOrder::Run || current.is_none_or(|it| it.is_obeyed))
    })?;
    let writer = record.running().filter(|_| record.order == ServiceOrder::Run);
    let (Some(writer), Some(Maintenance { is_obeyed, until_ms, .. })) = (writer, current) else {
        return Err(service.failure(
            "is not in maintenance, because it was moved or stopped meanwhile, or the time is already over. Try again",
        ));
    };
    let node = &writer.node;
    match until_ms {
        Some(until_ms) if is_obeyed => {
            let name = record.label();
            Ok(format!(
                "{name} is in maintenance on {node} until {}. To end that sooner, run `pickbox service maintain {} \
                 --end`.\n",
                time_text::local(until_ms),
                shell_word(&name)
            ))
        }
        // The order stays, since ending it would end the maintenance that the admin relies on.
        Some(until_ms) => Err(service.failure(&format!(
            "may be in maintenance only until {}, because its supervisor on {node} has not confirmed the new time. \
             Read its messages there",
            time_text::local(until_ms)
        ))),
        None => {
            // It must not begin later, when nobody expects it.
            order(service, MaintenanceStep::End)?;
            Err(service.failure(&format!(
                "is not in maintenance, because its supervisor on {node} has not confirmed the order. If that has run \
                 since before an upgrade, move the service to a host whose `pickbox own` was restarted"
            )))
        }
    }
}

/// Returns the message for the admin once the service is up.
fn end(service: &FoundService) -> Result<String, CliError> {
    let ListedService { record: before, maintenance, .. } = listed(service)?;
    let name = before.label();
    if maintenance.is_none() {
        return Ok(format!("{name} is not in maintenance.\n"));
    }
    order(service, MaintenanceStep::End)?;
    let record = service.await_start(&before, after(TIMEOUT))?;
    let node = record.running().map_or("no host", |turn| &turn.node);
    Ok(format!("The maintenance has ended. {name} runs on {node}.\n"))
}

fn order(service: &FoundService, step: MaintenanceStep) -> Result<(), CliError> {
    service.order(ServiceAction::Maintain(step))
}

/// The service as this host's node has it.
fn listed(service: &FoundService) -> Result<ListedService, CliError> {
    let mut all = fetch_listed(service.session.target(), Freshness::Local)?.into_iter();
    let own = all.find(|it| it.record.directory == service.record.directory);
    own.ok_or_else(|| service.failure("is no service any more"))
}
