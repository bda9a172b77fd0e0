//! `pickbox hook remove`, `run` and `log`: the commands about one hook of this host.

use std::path::PathBuf;
use std::time::Duration;

use pickbox_admin::Code;
use pickbox_admin::client::Target;
use pickbox_admin::node_report::NodeReport;
use pickbox_client::ask::fetch_status;
use pickbox_client::{HostFolders, Session, SharedFlags, hook_reports, physical};
use pickbox_hooks::inbox::StopOrder;
use pickbox_hooks::journal::wall_ms;
use pickbox_hooks::readers::HookCopy;
use pickbox_hooks::recipients::owners;
use pickbox_hooks::registry::{HookFiles, HookRegistry, no_folder, set_up_daemons, target_of};
use pickbox_hooks::removals::{self, Announced};
use pickbox_hooks::serve::{GRACE, RunningHook};
use pickbox_hooks::state_directory::LoggedRun;
use pickbox_host::exit::{CliError, Exit};
use pickbox_host::installed::installed_nodes;
use pickbox_host::installed::undone::undone_folders;
use pickbox_host::signals::stop_signals;
use pickbox_host::text::output::{say, show_json, show_text};
use pickbox_host::text::time_text;
use pickbox_raft::clock;
use pickbox_raft::terminal::shell_path;
use serde::Serialize;

use super::arguments::LogHook;

/// How often the runner's files are looked at.
const LOOK: Duration = Duration::from_millis(100);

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

fn not_found(name: &str) -> CliError {
    let text =
        format!("this host has no hook {name}; `pickbox hook list` shows the hooks of all hosts");
    CliError::Refused { code: Code::NotFound, text }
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

/// Removes a stored hook with its progress, and makes its daemons forget it.
pub(super) fn remove_files(stored: &HookFiles) -> Result<(), CliError> {
    let mut all = stored.for_each_folder();
    let targets = daemons_of(stored);
    let copies = HookCopy::of([stored]);
    stored.delete()?;
    mention_frozen(&copies);
    // Its directory has those of the others in it.
    all.push(stored.clone());
    all.iter().try_for_each(remove_state)?;
    let (mut undone, folders) = (set_up_daemons(&installed_nodes()), undone_folders());
    undone.retain(|(top, _)| folders.contains(top));
    for target in &targets {
        if removals::announce(target, &stored.name)? == Announced::Later
            && undone.iter().all(|(_, it)| it != target)
        {
            say(
                "pickbox: warning: the daemon is not running. The runner of hooks tells it of the removal when it is back.",
            );
        }
    }
    Ok(())
}

/// Names the copies that a hook leaves behind.
pub(super) fn mention_frozen(copies: &[HookCopy]) {
    for copy in copies {
        say(copy.frozen_text().trim_end());
    }
}

/// The daemons that know of a stored hook. That of an undone folder would miss it when it is set up again.
fn daemons_of(files: &HookFiles) -> Vec<Target> {
    let installed = installed_nodes();
    let target = match files.read() {
        Ok(it) if it.all_folders => {
            return set_up_daemons(&installed).into_iter().map(|(_, target)| target).collect();
        }
        definition => definition.and_then(|it| target_of(&it, &installed)),
    };
    target.map_or_else(|_| owners(files), |target| vec![target])
}

fn remove_state(files: &HookFiles) -> Result<(), CliError> {
    let cannot = || CliError::local(format!("Cannot remove {}", shell_path(&files.state.0)));
    let until = clock::now() + GRACE * 3;
    // The runner holds the lock until the hook's command has ended.
    while files.state.try_lock().map_err(cannot())?.is_none() {
        if clock::now() >= until {
            return Err(CliError::Cluster(format!(
                "The definition of {} was removed, but its runner does not stop it. Restart the runner: systemctl \
                 restart pickbox-hooks",
                files.name
            )));
        }
        std::thread::sleep(LOOK);
    }
    files.state.remove().map_err(cannot())
}

/// Waits until a runner that has the former definition of a hook has ended it. Until then its reports would make
/// `pickbox wait --hooks` take the new one for done.
pub(super) fn await_replaced(files: &HookFiles, fingerprint: &str) {
    let until = clock::now() + GRACE * 2;
    let is_taken = || files.state.try_lock().is_ok_and(|lock| lock.is_none());
    while is_taken() && files.state.load().fingerprint != fingerprint && clock::now() < until {
        std::thread::sleep(LOOK);
    }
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

/// Which process may run a hook on request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunBy {
    /// The runner, or this one if no runner has the hook.
    Anyone,
    /// Only the runner, which has another environment than this one.
    Runner,
}

/// Asks for a run, and waits for it until `pause` fails. That waits for the time that it is given.
pub(crate) fn run_until(
    files: &HookFiles,
    by: RunBy,
    pause: impl Fn(Duration) -> Result<(), CliError>,
) -> Result<LoggedRun, CliError> {
    let hook = files.hook(&files.read()?)?;
    if hook.job.path.is_some() {
        fetch_status(&hook.target)?;
    }
    let earlier = files.state.runs().iter().filter_map(|run| run.request).max().unwrap_or(0);
    let number = wall_ms().max(earlier + 1);
    let mut own = None;
    let answer = loop {
        // The request is removed after its run is logged, so it must be read first.
        let is_requested = files.state.requested() >= Some(number);
        if let Some(run) = files.state.runs().into_iter().find(|run| run.request >= Some(number)) {
            break Ok(run);
        }
        if !files.exists() {
            break Err(not_found(&files.name));
        }
        if !is_requested {
            files.state.request(number).map_err(CliError::local("Cannot ask the runner"))?;
        }
        if own.is_none() && by == RunBy::Anyone {
            own = RunningHook::start(hook.clone(), Some(files.state.clone()))?;
        }
        own.iter_mut().for_each(RunningHook::pass_request);
        if let Err(error) = pause(LOOK) {
            break Err(error);
        }
    };
    if let Some(own) = own {
        own.stop(StopOrder { deadline: clock::now(), is_final: false });
        own.join();
    }
    answer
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
