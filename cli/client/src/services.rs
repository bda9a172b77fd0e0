//! Reads and changes the records of a folder's services.

use pickbox_admin::client::Target;
use pickbox_admin::service_briefs::ServiceBrief;
use pickbox_admin::{Code, StatusReport, services};
use pickbox_base::exit::CliError;
use pickbox_types::name::RelPath;
use pickbox_types::pattern::Pattern;
use pickbox_types::requests::Freshness;
use pickbox_types::rules::{Rule, RuleSet};
use pickbox_types::services::{ListedService, ServiceAction, ServiceChange, ServiceRecord};
use pickbox_types::why::RuleLine;

use crate::ask::{ask_ok, parse};

/// The records. There are none below level 10, or on a daemon up to 0.4.0.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn fetch_services(
    target: &Target,
    freshness: Freshness,
) -> Result<Vec<ServiceRecord>, CliError> {
    Ok(fetch_listed(target, freshness)?.into_iter().map(|it| it.record).collect())
}

/// The same with their details.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn fetch_listed(target: &Target, freshness: Freshness) -> Result<Vec<ListedService>, CliError> {
    match ask_ok(target, services::list_line(freshness)) {
        Err(error) if error.code() == Some(Code::UnknownCommand) => Ok(Vec::new()),
        answer => parse(&answer?),
    }
}

/// The briefs of the services in a node's report. They lack addresses and maintenance if the node does not list those.
#[must_use]
pub fn fetch_briefs(target: &Target, report: &StatusReport) -> Vec<ServiceBrief> {
    let has_records = report.writers.iter().any(|it| it.service.is_some());
    let listed = has_records.then(|| fetch_listed(target, Freshness::Local).ok()).flatten();
    ServiceBrief::all(report, &listed.unwrap_or_default())
}

/// The record of the service that has this directory.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn fetch_service(
    target: &Target,
    directory: &RelPath,
    freshness: Freshness,
) -> Result<Option<ServiceRecord>, CliError> {
    Ok(fetch_services(target, freshness)?.into_iter().find(|it| it.directory == *directory))
}

/// The rules of the folder that this version knows. There are none below level 8.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn fetch_rules(target: &Target) -> Result<RuleSet, CliError> {
    let lines: Vec<RuleLine> = match ask_ok(target, "LOCAL RULE LIST json") {
        Err(error) if matches!(error.code(), Some(Code::UnknownCommand | Code::BadRequest)) => {
            Vec::new()
        }
        answer => parse(&answer?)?,
    };
    let rule = |RuleLine { pattern, key, value }| {
        Some(Rule {
            pattern: Pattern::parse(&pattern).ok()?,
            assignment: format!("{key}={value}").parse().ok()?,
        })
    };
    Ok(lines.into_iter().filter_map(rule).collect::<Vec<_>>().into())
}

/// Changes a service. It does not wait for the supervisors.
///
/// # Errors
/// If the node cannot be reached, or refuses.
pub fn change_service(
    target: &Target,
    directory: &RelPath,
    action: ServiceAction,
) -> Result<(), CliError> {
    ask_ok(target, &services::line(&ServiceChange { directory: directory.clone(), action }))
        .map(drop)
}
