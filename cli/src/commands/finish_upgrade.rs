//! `pickbox finish-upgrade`: puts the newest rules in force, after which the former version cannot be put back.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::holds::ReportedPath;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{harmless, show_json, show_text};
use pickbox_client::ask::{Output, ask_ok};
use pickbox_client::services::fetch_rules;
use pickbox_client::{Session, SharedFlags};
use pickbox_support::terminal::shell_word;
use pickbox_types::pattern::Pattern;
use pickbox_types::rules::{Assignment, Following, Rule, ServiceDefaults};
use serde::Serialize;

use crate::shared::holds::{all_paths, path_lines};

/// Enable the features of a new version after all hosts run it. Afterwards you cannot go back to the previous
/// version.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "finish-upgrade")]
pub(crate) struct FinishUpgradeArguments {
    /// change nothing, only list the ignored files that would leave the cluster
    #[argh(switch)]
    dry_run: bool,
}

/// The result, for programs.
#[derive(Serialize)]
struct Finished {
    /// The entry since which the newest rules are in force. A dry run has none.
    index: Option<u64>,
    /// The ignored files that leave the cluster.
    ignored: Vec<ReportedPath>,
}

/// What `follow=all` means, for a cluster that has got this rule from its upgrade.
const FOLLOW_ALL: &str = "The rule `* follow=all` is set, so all ignored entries still follow into a directory that \
    replaces theirs. To keep a cache out of new releases, run this with its path:";

/// What `defaults=0.4` means, after the words for a service.
const FORMER_DEFAULTS: &str = "keeps the behaviour of version 0.4.0, so its files are sent one by one. To give it \
    cuts and the other new defaults, run this, and then restart `pickbox own` on its hosts:";

/// The same for `defaults=0.5`.
const WHOLE_FILES: &str = "keeps the behaviour of version 0.5.0, so each cut copies its changed files whole. To send \
    only the changed blocks, run:";

/// The same for `defaults=0.6`.
const ONLY_NOTICES: &str = "keeps the behaviour of version 0.6.0, so extended attributes that a move would drop only \
    get a notice, and hosts without the service copy its changed files whole. To have those attributes reported as a \
    problem, and to write the files in place if no program reads them on such hosts, run:";

/// The ignored files that the cluster has. Daemons before 0.4.0 do not list them, and do not remove them either.
fn ignored_files(session: &Session) -> Result<Vec<ReportedPath>, CliError> {
    match all_paths(session, "IGNORED") {
        Err(CliError::Refused { code: Code::UnknownCommand, .. }) => Ok(Vec::new()),
        other => other,
    }
}

/// What the rules that an upgrade sets mean, each with the command that ends it.
fn advice(session: &Session, shared: &SharedFlags) -> String {
    let rules = fetch_rules(session.target()).unwrap_or_default();
    let of_service = |pattern: &Pattern, text| {
        let command = format!("rule unset {} defaults", shell_word(pattern.as_str()));
        (format!("The service in {} {text}", harmless(pattern.as_str())), command)
    };
    let note = |Rule { pattern, assignment }: &Rule| {
        let (text, command) = match assignment {
            Assignment::Follow(Following::All) if pattern.as_str() == "*" => {
                (FOLLOW_ALL.to_owned(), "rule set 'cache/' follow=none".to_owned())
            }
            Assignment::Defaults(ServiceDefaults::Of040) => of_service(pattern, FORMER_DEFAULTS),
            Assignment::Defaults(ServiceDefaults::Of050) => of_service(pattern, WHOLE_FILES),
            Assignment::Defaults(ServiceDefaults::Of060) => of_service(pattern, ONLY_NOTICES),
            _ => return None,
        };
        Some(format!("{text}\n  {}\n", session.suggestion(shared, &command)))
    };
    rules.all().iter().filter_map(note).collect()
}

pub(crate) fn finish(
    arguments: &FinishUpgradeArguments,
    shared: &SharedFlags,
) -> Result<Exit, CliError> {
    let session = Session::open(shared, &[])?;
    let (ignored, folder) = (ignored_files(&session)?, session.folder_name());
    if !shared.json && !ignored.is_empty() {
        show_text(&format!(
            "These files are ignored, but the cluster still has them. Finishing the upgrade removes them from the \
             cluster, from mirrors and from new exports. They stay on the disk of each host:\n{}",
            path_lines(&ignored)
        ))?;
    }
    let index = (!arguments.dry_run).then(|| raise(&session)).transpose()?;
    match (shared.output(), index) {
        (Output::Json, _) => show_json(&Finished { index, ignored })?,
        (Output::People, None) => {
            show_text(&format!(
                "Nothing was changed. {} ignored files would leave {folder}.\n",
                ignored.len()
            ))?;
        }
        (Output::People, Some(0)) => {
            show_text(&format!(
                "There is nothing to finish for {folder}: all features are already enabled.\n"
            ))?;
        }
        (Output::People, Some(index)) => {
            let advice = advice(&session, shared);
            show_text(&format!(
                "Finished the upgrade of {folder}: the features that all hosts support are enabled since index {index}.\n{advice}"
            ))?;
        }
    }
    Ok(Exit::Ok)
}

fn raise(session: &Session) -> Result<u64, CliError> {
    let answer = ask_ok(session.target(), "FINISH_UPGRADE")?;
    let index = answer.strip_prefix("index ").and_then(|index| index.parse().ok());
    index.ok_or(CliError::Answer(answer))
}
