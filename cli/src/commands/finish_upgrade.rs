//! `pickbox finish-upgrade`: puts the newest rules in force, after which the former version cannot be put back.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::holds::ReportedPath;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{harmless, show_json, show_text};
use pickbox_client::ask::{Output, ask_ok};
use pickbox_client::services::fetch_rules;
use pickbox_client::{Session, SharedFlags};
use pickbox_support::terminal::shell_word;
use pickbox_types::pattern::Pattern;
use pickbox_types::rules::{Assignment, Following, Rule};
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

/// What a stored rule `defaults` means, after the words for a service.
const FORMER_DEFAULTS: &str =
    "has the rule `defaults`, which has no effect any more. To remove it, run:";

/// What the rules that an upgrade sets mean, each with the command that ends it.
fn advice(session: &Session, shared: &SharedFlags) -> String {
    let rules = fetch_rules(session.target()).unwrap_or_default();
    let of_service = |pattern: &Pattern| {
        let command = format!("rule unset {} defaults", shell_word(pattern.as_str()));
        (format!("The service in {} {FORMER_DEFAULTS}", harmless(pattern.as_str())), command)
    };
    let note = |Rule { pattern, assignment }: &Rule| {
        let (text, command) = match assignment {
            Assignment::Follow(Following::All) if pattern.as_str() == "*" => {
                (FOLLOW_ALL.to_owned(), "rule set 'cache/' follow=none".to_owned())
            }
            Assignment::Defaults(_) => of_service(pattern),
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
    let (ignored, folder) = (all_paths(&session, "IGNORED")?, session.folder_name());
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
