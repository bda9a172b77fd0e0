//! `pickbox service list`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::doubt::UnknownService;
use pickbox_admin::service_words::{
    MAINTENANCE_WORD, addresses_words, cut_words, lag_words, state_word, turn_words, unknown_words,
};
use pickbox_admin::status::Role;
use pickbox_base::exit::CliError;
use pickbox_base::installed::installed_nodes;
use pickbox_base::text::output::{show_json, show_text, table};
use pickbox_base::text::subject::advised;
use pickbox_base::text::time_text;
use pickbox_client::services::fetch_listed;
use pickbox_client::{Session, SharedFlags};
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::requests::Freshness;
use pickbox_types::services::Maintenance;
use pickbox_types::writers::WriterStatus;
use serde::Serialize;

use super::differences::files_words;

/// List the services in all folders of this host. The list shows where each runs, how far behind its standbys are,
/// and how its recent runs ended.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "list")]
pub(super) struct ListServices {}

/// One service, also for programs.
#[derive(Serialize)]
struct Listed {
    name: String,
    folder: String,
    #[serde(flatten)]
    status: WriterStatus,
    #[serde(skip)]
    state_word: &'static str,
    /// Why this host cannot know its state, if so.
    unknown: Option<UnknownService>,
    problems: Vec<String>,
    /// Those of its writer.
    addresses: BTreeSet<IpAddr>,
    has_check: bool,
    /// Its maintenance, if the writer has confirmed one and its state is known.
    maintenance: Option<Maintenance>,
    /// How the settings of its hosts differ, with the names of files.
    differences: Vec<String>,
}

pub(super) fn run(shared: &SharedFlags) -> Result<(), CliError> {
    let (mut all, mut failure) = (Vec::new(), None);
    let mut is_mirror = false;
    for session in folders(shared)? {
        match services_of(&session, shared) {
            Ok(services) => {
                is_mirror |= session.status().is_ok_and(|it| it.role == Role::Mirror);
                all.extend(services);
            }
            Err(error) => failure = Some(error),
        }
    }
    if shared.json {
        show_json(&all)?;
    } else if !all.is_empty() {
        show_text(&for_people(&all))?;
    } else if is_mirror {
        show_text(
            "A mirror does not know the services. Run this command on a host of the cluster.\n",
        )?;
    } else if failure.is_none() {
        show_text(&advised(
            "There are no services. `pickbox service add NAME --data DIRECTORY` adds one.\n",
        ))?;
    }
    failure.map_or(Ok(()), Err)
}

/// The folder that the flags choose, or else all that this host has installed.
fn folders(shared: &SharedFlags) -> Result<Vec<Session>, CliError> {
    let installed = if shared.chooses_node() { Vec::new() } else { installed_nodes() };
    if installed.is_empty() {
        return Ok(vec![Session::choose(shared, &[])?]);
    }
    Ok(installed.into_iter().map(|node| Session::at(node.admin.into())).collect())
}

fn services_of(session: &Session, shared: &SharedFlags) -> Result<Vec<Listed>, CliError> {
    let report = session.status()?.clone().advised(&session.adviser(shared));
    let services = fetch_listed(session.target(), Freshness::Local).unwrap_or_default();
    let listed = |status: &WriterStatus| {
        let own = services.iter().find(|it| it.record.directory.to_string() == status.directory);
        let condition = own.map_or_default(|it| it.details.condition_on(&status.writer));
        let unknown = report.unknown(status);
        let maintenance = own.and_then(|it| it.maintenance);
        let maintenance = maintenance.filter(|it| it.until_ms.is_some() && unknown.is_none());
        let problems = report.reasons.iter().filter(|it| {
            it.directory.as_ref() == Some(&status.directory) || it.kind == ProblemKind::NoQuorum
        });
        let differences = own.iter().flat_map(|it| it.details.settings.differences());
        Listed {
            differences: differences.map(|it| files_words(&it)).collect(),
            name: status.label(),
            folder: session.folder_name(),
            status: status.clone(),
            state_word: if maintenance.is_some() {
                MAINTENANCE_WORD
            } else {
                state_word(&report, status)
            },
            unknown,
            problems: problems.map(ToString::to_string).collect(),
            addresses: condition.addresses,
            has_check: condition.has_check,
            maintenance,
        }
    };
    Ok(report.writers.iter().filter(|it| it.is_service).map(listed).collect())
}

fn for_people(all: &[Listed]) -> String {
    let head = |words: &[&str]| vec![words.iter().map(ToString::to_string).collect::<Vec<_>>()];
    let mut services = head(&["NAME", "STATE", "HOST", "STANDBY", "DIRECTORY"]);
    let mut turns = head(&["TURN OF", "HOST", "BEGAN", "END"]);
    for Listed { name, folder, status, state_word, .. } in all {
        let standbys = lag_words(status).unwrap_or_else(|| "-".to_owned());
        let state = (*state_word).to_owned();
        let directory = format!("{folder}/{}", status.directory);
        services.push(vec![name.clone(), state, status.writer.clone(), standbys, directory]);
        for turn in status
            .service
            .iter()
            .flat_map(|it| it.turns.iter().rev())
            .filter(|it| it.end.is_some() || it.crashes > 0)
        {
            turns.push(vec![
                name.clone(),
                turn.node.clone(),
                time_text::local(turn.began_ms),
                turn_words(turn),
            ]);
        }
    }
    let mut text = table(&services);
    text.extend(all.iter().filter_map(|it| Some(unknown_words(&it.name, it.unknown.as_ref()?))));
    text.extend(
        all.iter()
            .filter_map(|it| Some(format!("cuts of {}: {}\n", it.name, cut_words(&it.status)?))),
    );
    for Listed { name, addresses, unknown, .. } in all.iter().filter(|it| !it.addresses.is_empty())
    {
        let verb = if unknown.is_some() { " was last at " } else { " is at " };
        text.extend([name, verb, &addresses_words(addresses), "\n"]);
    }
    for Listed { name, maintenance, .. } in all {
        if let Some(until_ms) = maintenance.and_then(|it| it.until_ms) {
            text.extend([name, " is in maintenance until ", &time_text::local(until_ms), "\n"]);
        }
    }
    for Listed { name, differences, .. } in all {
        text.extend(differences.iter().map(|it| format!("settings of {name}: {it}\n")));
    }
    if turns.len() > 1 {
        text.extend(["\n", &table(&turns)]);
    }
    for problem in all.iter().flat_map(|it| &it.problems) {
        text.extend(["\n", problem, "\n"]);
    }
    text
}
