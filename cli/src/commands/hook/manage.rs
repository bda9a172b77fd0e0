//! `pickbox hook remove`, `run` and `log`: the commands about one hook of this host.

use std::path::PathBuf;

use pickbox_admin::node_report::NodeReport;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::signals::stop_signals;
use pickbox_base::text::output::{say, show_json, show_text};
use pickbox_base::text::time_text;
use pickbox_client::{HostFolders, Session, SharedFlags, hook_reports, physical};
use pickbox_hooks::management::{RunBy, not_found, remove_files, run_until};
use pickbox_hooks::registry::{HookFiles, HookRegistry, no_folder};
use pickbox_hooks::state_directory::LoggedRun;
use serde::Serialize;

use super::arguments::LogHook;

/// The folder on this host that a command works on.
pub(super) fn folder_of(session: &Session) -> Result<PathBuf, CliError> {
    if let Some(folder) = session.folder().filter(|_| session.is_local()) {
        return Ok(physical(&folder));
    }
    session.status()?;
    Err(CliError::Usage(
        "The daemon is on another host, or does not name its folder to this user. Hooks are managed on each host, \
         by root."
            .to_owned(),
    ))
}

/// The hook with this name. The folder need not be chosen if only one has such a hook.
fn find(name: &str, shared: &SharedFlags) -> Result<Option<HookFiles>, CliError> {
    let is_chosen = shared.chooses_node();
    let chosen = || folder_of(&Session::choose(shared, &[])?);
    let folder = is_chosen.then(chosen).transpose()?;
    let mut found = HookRegistry::open()?.stored()?;
    found.retain(|files| files.name == name);
    let folder = if found.len() > 1 && !is_chosen {
        let session = Session::choose(shared, &[])?;
        if session.is_default(shared) {
            let text = format!("Several folders have a hook {name}. Pass --folder NAME.");
            return Err(CliError::Usage(text));
        }
        Some(folder_of(&session)?)
    } else {
        folder
    };
    let is_of = |files: &HookFiles, folder: &PathBuf| {
        files.read().ok().and_then(|it| it.top()).is_none_or(|top| top == *folder)
    };
    Ok(found.into_iter().find(|files| folder.as_ref().is_none_or(|folder| is_of(files, folder))))
}

/// The same as it runs. A hook for all folders is there once for each, unless a flag chooses one.
fn find_running(name: &str, shared: &SharedFlags) -> Result<Vec<HookFiles>, CliError> {
    let mut all = find(name, shared)?.ok_or_else(|| not_found(name))?.for_each_folder();
    if all.is_empty() {
        return Err(no_folder());
    }
    if shared.chooses_node() {
        let folder = folder_of(&Session::choose(shared, &[])?)?;
        all.retain(|files| files.covered.as_ref().is_none_or(|covered| *covered == folder));
    }
    if all.is_empty() { Err(not_found(name)) } else { Ok(all) }
}

/// The output of `remove --json`.
#[derive(Serialize)]
struct RemovedHook<'a> {
    name: &'a str,
}

pub(super) fn remove(name: &str, shared: &SharedFlags) -> Result<Exit, CliError> {
    if let Some(files) = find(name, shared)? {
        if shared.chooses_node() && find_running(name, shared)? != files.for_each_folder() {
            return Err(CliError::Usage(format!(
                "The hook {name} covers all folders of this host, and cannot be removed from one. To remove it from \
                 all, leave out --folder and --addr."
            )));
        }
        remove_files(&files)?;
    } else {
        // The cluster still expects a hook whose file was lost, or deleted while no runner was there to see it.
        let is_listed = |session: &Session| {
            let status = session.status()?;
            let own = status.nodes.iter().filter(|node| node.node_id == status.node_id);
            Ok(own.flat_map(NodeReport::hooks).any(|hook| hook.name == name))
        };
        let session =
            HostFolders::of(shared, &[])?.only_with(&format!("a hook {name}"), is_listed)?;
        if !is_listed(&session)? {
            return Err(not_found(name));
        }
        hook_reports::clear(session.target(), name)?;
    }
    if shared.json {
        show_json(&RemovedHook { name })?;
    } else {
        show_text(&format!("The hook {name} was removed from this host.\n"))?;
    }
    Ok(Exit::Ok)
}

pub(super) fn run_now(name: &str, shared: &SharedFlags) -> Result<Exit, CliError> {
    let runs = find_running(name, shared)?.iter().map(run_once).collect::<Result<Vec<_>, _>>()?;
    let failed = runs.iter().find(|run| run.failed.is_some());
    if shared.json {
        show_json(&failed.or(runs.first()))?;
    } else {
        show_text(&runs.iter().map(describe).collect::<String>())?;
    }
    Ok(if failed.is_none() { Exit::Ok } else { Exit::Failed })
}

/// Asks the runner for a run, or is the runner for that one run if there is none.
fn run_once(files: &HookFiles) -> Result<LoggedRun, CliError> {
    let signals = stop_signals()?;
    run_until(files, RunBy::Anyone, |pause| match signals.recv_timeout(pause) {
        Ok(()) => Err(CliError::Cluster("Interrupted. The run may still take place.".to_owned())),
        Err(_) => Ok(()),
    })
}

pub(super) fn log(arguments: &LogHook, shared: &SharedFlags) -> Result<Exit, CliError> {
    let name = &arguments.name;
    let all = find_running(name, shared)?;
    let mut runs: Vec<_> = all.iter().flat_map(|files| files.state.runs()).collect();
    if all.len() > 1 {
        runs.sort_by_key(|run| run.wall_ms);
    }
    runs.drain(..runs.len().saturating_sub(arguments.limit));
    if shared.json {
        show_json(&runs)?;
    } else if runs.is_empty() {
        say(format_args!("The hook {name} has not run on this host yet."));
    } else {
        show_text(&runs.iter().map(describe).collect::<String>())?;
    }
    Ok(Exit::Ok)
}

/// A line about a run, and its output below that.
fn describe(run: &LoggedRun) -> String {
    let LoggedRun { wall_ms, took_ms, index, cause, error, output, .. } = run;
    let index = if *index > 0 { format!("  index {index}") } else { String::new() };
    let result = error.as_ref().map_or_else(|| "ok".to_owned(), |error| format!("FAILED: {error}"));
    let mut text =
        format!("{}{index}  {cause}  {took_ms} ms  {result}\n", time_text::local(*wall_ms));
    text.extend(output.lines().flat_map(|line| ["    ", line, "\n"]));
    text
}
