//! `pickbox cluster clean` and `pickbox script cleanup`: delete the files of a local cluster.

use std::path::PathBuf;

use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::{say, show_json};
use pickbox_base::text::question;

use super::layout::Layout;
use super::{Form, process};

/// Whether the user agreed on the command line.
#[derive(Clone, Copy)]
pub(crate) enum Consent {
    Given,
    Ask,
}

impl From<bool> for Consent {
    fn from(given: bool) -> Self {
        if given { Self::Given } else { Self::Ask }
    }
}

/// Deletes what `pickbox cluster` created. Refuses while a node runs.
pub(super) fn clean(layout: &Layout, consent: Consent, form: Form) -> Result<Exit, CliError> {
    let doomed = layout.made();
    if doomed.is_empty() {
        return Err(CliError::Cluster(nothing_there(layout)));
    }
    for node in layout.nodes().iter().filter(|node| doomed.contains(&node.state)) {
        if process::running(node)?.is_some() || process::is_in_use(node) {
            return Err(CliError::Cluster(format!(
                "{} is still running, so nothing was deleted. Pass --stop to stop the nodes first.",
                node.name
            )));
        }
    }
    if !confirm(&doomed, consent)? {
        return Ok(Exit::Failed);
    }
    delete(layout, &doomed, form)
}

/// Stops and deletes all nodes, also those of `pickbox node start`. Succeeds if there are none.
pub(crate) fn stop_and_clean(
    layout: &Layout,
    consent: Consent,
    form: Form,
) -> Result<Exit, CliError> {
    let by_hand = layout.started_by_hand();
    let mut doomed = layout.made();
    doomed.extend(by_hand.iter().flat_map(|node| [node.folder.clone(), node.state.clone()]));
    doomed.retain(|path| path.exists());
    doomed.sort();
    doomed.dedup();
    if doomed.is_empty() {
        say(nothing_there(layout));
        if matches!(form, Form::Json) {
            show_json(&doomed)?;
        }
        return Ok(Exit::Ok);
    }
    if !confirm(&doomed, consent)? {
        return Ok(Exit::Failed);
    }
    let nodes = layout.existing();
    let mut stopping = Vec::new();
    for node in &nodes {
        if process::terminate(node)? {
            stopping.push((node, None));
        } else if let Some(pid) = process::terminate_foreign(node)? {
            stopping.push((node, Some(pid)));
        }
    }
    for (node, foreign) in stopping {
        process::await_end_of(node, foreign)?;
        say(format_args!("{} stopped", node.name));
    }
    if let Some(node) = nodes.iter().find(|node| process::is_in_use(node)) {
        return Err(CliError::Cluster(format!(
            "{} is used by a daemon that this command cannot stop, so nothing was deleted. Stop that \
             daemon and try again.",
            node.state.display()
        )));
    }
    delete(layout, &doomed, form)
}

fn nothing_there(layout: &Layout) -> String {
    format!(
        "There is nothing to clean: `pickbox cluster` has created nothing in {}. If the cluster is \
         elsewhere, pass --data-dir DIR.",
        layout.root().display()
    )
}

fn delete(layout: &Layout, doomed: &[PathBuf], form: Form) -> Result<Exit, CliError> {
    layout.remove(doomed)?;
    say(format_args!("Deleted the cluster in {}.", layout.root().display()));
    if matches!(form, Form::Json) {
        show_json(&doomed.iter().map(|path| path.display().to_string()).collect::<Vec<_>>())?;
    }
    Ok(Exit::Ok)
}

/// Lists what would be deleted, and asks for confirmation unless the command line has it.
fn confirm(doomed: &[PathBuf], consent: Consent) -> Result<bool, CliError> {
    if matches!(consent, Consent::Given) {
        return Ok(true);
    }
    say("These directories will be deleted, with all files in them:");
    for path in doomed {
        say(format_args!("  {}", path.display()));
    }
    let agreed = question::agrees("Delete?")?;
    if !agreed {
        say("Nothing was deleted. Pass --yes to delete without this question.");
    }
    Ok(agreed)
}
