//! `pickbox finish-upgrade`: puts the newest rules in force, after which the former version cannot be put back.

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::Code;
use pickbox_admin::holds::ReportedPath;
use pickbox_client::ask::{Output, ask_ok, parse};
use pickbox_client::{Session, SharedFlags};
use pickbox_host::exit::{CliError, Exit};
use pickbox_host::text::output::{show_json, show_text};
use pickbox_store::why::RuleLine;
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

/// The ignored files that the cluster has. Daemons before 0.4.0 do not list them, and do not remove them either.
fn ignored_files(session: &Session) -> Result<Vec<ReportedPath>, CliError> {
    match all_paths(session, "IGNORED") {
        Err(CliError::Refused { code: Code::UnknownCommand, .. }) => Ok(Vec::new()),
        other => other,
    }
}

fn has_follow_all(session: &Session) -> bool {
    let rules =
        ask_ok(session.target(), "RULE LIST json").and_then(|it| parse::<Vec<RuleLine>>(&it));
    rules.is_ok_and(|rules| {
        rules.iter().any(|it| (&*it.pattern, &*it.key, &*it.value) == ("*", "follow", "all"))
    })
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
             cluster, from mirrors and from new exports. They stay on the disk of each member:\n{}",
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
            let rule = session.suggestion(shared, "rule set 'cache/' follow=none");
            let advice = if has_follow_all(&session) {
                format!("{FOLLOW_ALL}\n  {rule}\n")
            } else {
                String::new()
            };
            show_text(&format!(
                "Finished the upgrade of {folder}: the features that all nodes support are enabled since index {index}.\n{advice}"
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
