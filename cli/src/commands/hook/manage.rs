//! `pickbox hook remove`, `run` and `log`: the commands about one hook of this host.

use std::path::PathBuf;
use std::time::Duration;

use pickbox_admin::Code;
use pickbox_client::ask::fetch_status;
use pickbox_client::{Session, SharedFlags, hook_reports, physical};
use pickbox_hooks::inbox::StopOrder;
use pickbox_hooks::journal::wall_ms;
use pickbox_hooks::recipients::owners;
use pickbox_hooks::registry::{HookFiles, HookRegistry, target_of};
use pickbox_hooks::serve::{GRACE, RunningHook};
use pickbox_hooks::state_directory::LoggedRun;
use pickbox_host::exit::{CliError, Exit};
use pickbox_host::installed::installed_nodes;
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
    let mut found = HookRegistry::open()?.all()?;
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
        files.read().ok().is_none_or(|it| physical(&it.folder) == *folder)
    };
    Ok(found.into_iter().find(|files| folder.as_ref().is_none_or(|folder| is_of(files, folder))))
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
        remove_files(&files)?;
    } else {
        // The daemon still lists a hook whose file was deleted while no runner was there to tell it.
        let session = Session::choose(shared, &[])?;
        let status = session.status()?;
        let own = status.nodes.iter().find(|node| node.node_id == status.node_id);
        let hooks = own.and_then(|node| node.vitals.as_ref()).map(|vitals| &vitals.hooks);
        hooks
            .filter(|hooks| hooks.iter().any(|hook| hook.name == name))
            .ok_or_else(|| not_found(name))?;
        hook_reports::clear(session.target(), name)?;
    }
    if shared.json {
        show_json(&RemovedHook { name })?;
    } else {
        show_text(&format!("The hook {name} was removed from this host.\n"))?;
    }
    Ok(Exit::Ok)
}

fn remove_files(files: &HookFiles) -> Result<(), CliError> {
    let target = files.read().and_then(|it| target_of(&it, &installed_nodes()));
    let targets = target.map_or_else(|_| owners(files), |target| vec![target]);
    files.delete()?;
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
    files.state.remove().map_err(cannot())?;
    let errors: Vec<_> =
        targets.iter().filter_map(|it| hook_reports::clear(it, &files.name).err()).collect();
    if errors.iter().any(|error| error.exit() == Exit::Unreachable) {
        say(
            "pickbox: warning: the daemon is not running, and will show the hook as stopped. Repeat this command \
             when it is back.",
        );
    }
    Ok(())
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

/// Asks the runner for a run, or is the runner for that one run if there is none.
pub(super) fn run_now(name: &str, shared: &SharedFlags) -> Result<Exit, CliError> {
    let files = find(name, shared)?.ok_or_else(|| not_found(name))?;
    let hook = files.hook(&files.read()?)?;
    if hook.job.path.is_some() {
        fetch_status(&hook.target)?;
    }
    let earlier = files.state.runs().iter().filter_map(|run| run.request).max().unwrap_or(0);
    let (number, signals) = (wall_ms().max(earlier + 1), stop_signals()?);
    let mut own = None;
    let answer = loop {
        // The request is removed after its run is logged, so it must be read first.
        let is_requested = files.state.requested() >= Some(number);
        if let Some(run) = files.state.runs().into_iter().find(|run| run.request >= Some(number)) {
            break Ok(run);
        }
        if !files.exists() {
            break Err(not_found(name));
        }
        if !is_requested {
            files.state.request(number).map_err(CliError::local("Cannot ask the runner"))?;
        }
        if own.is_none() {
            own = RunningHook::start(hook.clone(), Some(files.state.clone()))?;
        }
        own.iter_mut().for_each(RunningHook::pass_request);
        if signals.recv_timeout(LOOK).is_ok() {
            break Err(CliError::Cluster("Interrupted. The run may still take place.".to_owned()));
        }
    };
    if let Some(own) = own {
        own.stop(StopOrder { deadline: clock::now(), is_final: false });
        own.join();
    }
    let run = answer?;
    if shared.json { show_json(&run) } else { show_text(&describe(&run)) }?;
    Ok(if run.failed.is_none() { Exit::Ok } else { Exit::Failed })
}

pub(super) fn log(arguments: &LogHook, shared: &SharedFlags) -> Result<Exit, CliError> {
    let name = &arguments.name;
    let mut runs = find(name, shared)?.ok_or_else(|| not_found(name))?.state.runs();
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
