//! The requests that the command-line client carries out: actions, their previews, and comparisons of trees.

use std::net::SocketAddr;

use pickbox_admin::StatusReport;
use pickbox_base::exit::CliError;
use pickbox_client::ask::fetch_status;
use pickbox_raft::credentials::Uid;
use pickbox_types::name::RelPath;
use serde::{Deserialize, Serialize};
use serde_json::{Deserializer, Value, json};

use super::action::{ActionOrder, PreviewSource, ToolLine};
use super::shortlist::Shortlist;
use super::tool::{ToolRun, beginning};

/// The output of `restore` and `undo` with `--dry-run --json`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct PlannedPaths {
    back: Shortlist,
    removed: Shortlist,
    left: Shortlist,
}

impl PlannedPaths {
    fn fingerprint(&self) -> String {
        format!("{:x}-{:x}", self.back.fingerprint(), self.removed.fingerprint())
    }
}

/// Returns the preview of an action, or carries it out if its preview is still the one that was confirmed.
pub(super) fn act(
    daemon: SocketAddr,
    order: &ActionOrder,
    user: Option<Uid>,
) -> Result<Value, CliError> {
    let status = fetch_status(daemon)?;
    if status.cluster_id != order.cluster {
        let text =
            "This address now leads to another folder, so nothing was changed. Reload the page.";
        return Err(CliError::Cluster(text.to_owned()));
    }
    let command = order.line.for_shell(status.data_dir.as_deref().unwrap_or("."));
    let tool = ToolRun { daemon, line: &order.line, user };
    let (plan, effect) = preview(&order.preview, &tool, &status)?;
    let Some(confirmed) = &order.confirmed else {
        return Ok(json!({ "command": command, "plan": plan, "effect": effect }));
    };
    if *confirmed != plan {
        let text =
            "The folder has changed since the preview, so nothing was done. Check the new preview.";
        return Err(CliError::Cluster(text.to_owned()));
    }
    let uid = user.map_or(u32::MAX, Uid::as_raw);
    log::warn!(target: "audit", "event=dashboard_action uid={uid} command={command:?}");
    // RACE: the command plans again, so it also covers an edit of this very moment. The history keeps that edit.
    let result = tool.run(&[], beginning)?;
    let output = format!("{}\n{}", result.output, result.messages);
    Ok(json!({ "is_success": result.is_success, "output": output.trim() }))
}

/// The fingerprint of what an action would change, and the same for the page.
fn preview(
    source: &PreviewSource,
    tool: &ToolRun<'_>,
    status: &StatusReport,
) -> Result<(String, Value), CliError> {
    match source {
        PreviewSource::Arguments => Ok(("0".to_owned(), json!({}))),
        PreviewSource::DryRun => {
            let is_restore = tool.line.words.first().is_some_and(|word| word == "restore");
            let flags: Vec<_> = ["--dry-run", "--json"]
                .into_iter()
                .chain(is_restore.then_some("--brief"))
                .collect();
            let mut result = tool.run(&flags, serde_json::from_reader::<_, PlannedPaths>)?;
            // A dry run fails if it leaves out a service. Its note says so, and the rest can still be done.
            let nothing = PlannedPaths::default().fingerprint();
            result.is_success |= result.output.as_ref().is_ok_and(|it| it.fingerprint() != nothing);
            let (paths, note) = result.parsed()?;
            Ok((paths.fingerprint(), json!({ "paths": paths, "note": note })))
        }
        PreviewSource::Hold(id) => {
            let mut pins = status.writers.iter().flat_map(|it| &it.pinned_cuts);
            if pins.any(|it| it.id.to_string() == *id) {
                return Ok((id.clone(), json!({})));
            }
            let mut holds =
                status.nodes.iter().flat_map(|node| &node.vitals).flat_map(|it| &it.holds);
            let ended = || CliError::Cluster(format!("The changes {id} are no longer held."));
            let hold = holds.find(|hold| hold.id == *id).ok_or_else(ended)?;
            Ok((format!("{}-{}", hold.files, hold.directories), json!({ "hold": hold })))
        }
    }
}

/// The lines of `pickbox diff --json`.
pub(super) fn compare(
    daemon: SocketAddr,
    path: &RelPath,
    range: [u64; 2],
) -> Result<Value, CliError> {
    let line = ToolLine {
        words: vec!["diff".to_owned()],
        path: Some(path.clone()),
        ..ToolLine::default()
    };
    let [since, until] = range.map(|index| format!("@{index}"));
    let flags = ["--json", "--at", &since, "--to-at", &until];
    let read = |output| -> serde_json::Result<Shortlist> {
        Deserializer::from_reader(output).into_iter::<Value>().collect()
    };
    let (lines, _) = ToolRun { daemon, line: &line, user: None }.run(&flags, read)?.parsed()?;
    Ok(json!(lines))
}
