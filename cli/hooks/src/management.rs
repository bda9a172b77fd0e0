//! Adds, removes and runs the stored hooks, for `pickbox hook` and `pickbox host apply`.

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pickbox_admin::Code;
use pickbox_admin::client::Target;
use pickbox_base::exit::CliError;
use pickbox_base::installed::installed_nodes;
use pickbox_base::installed::undone::undone_folders;
use pickbox_base::text::output::say;
use pickbox_client::ask::fetch_status;
use pickbox_client::hook_reports;
use pickbox_support::clock;
use pickbox_support::terminal::{shell_path, shell_word};
use pickbox_types::hook_status::HOOKS_MAX;

use crate::definition::{HookDefinition, path_word};
use crate::hook::Hook;
use crate::inbox::StopOrder;
use crate::journal::{first_status, wall_ms};
use crate::live_link::LiveLink;
use crate::readers::HookCopy;
use crate::recipients::owners;
use crate::registry::{HookFiles, HookRegistry, covered_folders, set_up_daemons, target_of};
use crate::removals::{self, Announced};
use crate::serve::{GRACE, RunningHook};
use crate::state_directory::LoggedRun;

/// How often the runner's files are looked at.
const LOOK: Duration = Duration::from_millis(100);

/// Adds a hook as `--replace` does.
///
/// # Errors
/// If it is not safe to run, gets in the way of another hook, or cannot be written.
pub fn install(
    registry: &HookRegistry,
    name: &str,
    definition: &HookDefinition,
) -> Result<(), CliError> {
    let (files, formers) = find_place(registry, name, definition)?;
    store(&files, definition, &formers)
}

/// Writes a definition in the place of the former ones, and tells the daemons.
///
/// # Errors
/// If it is not safe to run, or cannot be written.
pub fn store(
    files: &HookFiles,
    definition: &HookDefinition,
    formers: &[HookFiles],
) -> Result<(), CliError> {
    let (hooks, was_valid) = (checked_hooks(files, definition)?, files.read().is_ok());
    formers.iter().try_for_each(remove_files)?;
    let keeps_link = hooks.iter().any(|(_, hook)| hook.job.copy_to == files.link());
    let left = if keeps_link { Vec::new() } else { HookCopy::of([files]) };
    files.write(definition)?;
    mention_frozen(&left);
    for (files, hook) in &hooks {
        if was_valid {
            await_replaced(files, &hook.job.fingerprint());
        }
        announce(files, hook);
    }
    Ok(())
}

/// The hook for each of its folders, if it is safe to run.
///
/// # Errors
/// If it is not.
pub fn checked_hooks(
    files: &HookFiles,
    definition: &HookDefinition,
) -> Result<Vec<(HookFiles, Hook)>, CliError> {
    let hooks = files.hooks(definition)?;
    hooks
        .iter()
        .filter_map(|(_, hook)| hook.job.copy_to.as_deref())
        .try_for_each(LiveLink::check_place)?;
    Ok(hooks)
}

/// From now on `pickbox wait --hooks` waits for the hook. A runner that has taken it up reports by itself.
pub fn announce(files: &HookFiles, hook: &Hook) {
    if files.state.load().fingerprint != hook.job.fingerprint()
        && let Err(error) = hook_reports::send(&hook.target, &first_status(hook))
    {
        say(format_args!("pickbox: warning: `pickbox status` will not show this hook: {error}"));
    }
}

/// The absolute path of a program, since the runner has another working directory and another `PATH`.
///
/// # Errors
/// If there is no such program.
pub fn find_program(program: &Path) -> Result<PathBuf, CliError> {
    let candidates: Vec<PathBuf> = if program.as_os_str().as_encoded_bytes().contains(&b'/') {
        vec![program.to_owned()]
    } else {
        let path = std::env::var_os("PATH").unwrap_or_default();
        std::env::split_paths(&path).map(|directory| directory.join(program)).collect()
    };
    let is_program = |path: &&PathBuf| {
        path.metadata()
            .is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
    };
    let found = candidates.iter().find(is_program).and_then(|path| std::path::absolute(path).ok());
    found.ok_or_else(|| {
        CliError::Usage(format!(
            "The program {} was not found, or is not executable. The command is run without a shell: pass its \
             words separately after --, or use sh -c '...'.",
            shell_word(program.as_os_str().as_encoded_bytes())
        ))
    })
}

/// The files for a hook, and those of the hooks for single folders that a hook for all would replace. Refuses a hook that
/// would get in the way of another.
///
/// # Errors
/// With the reason for the refusal.
pub fn find_place(
    registry: &HookRegistry,
    name: &str,
    definition: &HookDefinition,
) -> Result<(HookFiles, Vec<HookFiles>), CliError> {
    let is_here = |other: &HookDefinition| other.shares_folder(definition);
    let link_of = |definition: &HookDefinition| definition.job().ok()?.copy_to;
    let (same, others): (Vec<_>, Vec<_>) = registry
        .definitions()?
        .into_iter()
        .partition(|(files, it)| files.name == name && is_here(it));
    if let Some(link) = link_of(definition)
        && let Some((files, _)) = others.iter().find(|(_, it)| link_of(it).as_ref() == Some(&link))
    {
        let text = format!(
            "The hook {} copies to {} already. Choose another path.",
            files.name,
            shell_path(link)
        );
        return Err(CliError::Cluster(text));
    }
    let is_full = |top: &PathBuf| {
        others.iter().filter(|(_, it)| it.top().is_none_or(|it| it == *top)).count() >= HOOKS_MAX
    };
    if definition.top().map_or_else(covered_folders, |top| vec![top]).iter().any(is_full) {
        let text =
            format!("A folder can have at most {HOOKS_MAX} hooks on a host. Remove one first.");
        return Err(CliError::Cluster(text));
    }
    let (alike, unlike): (Vec<_>, Vec<_>) =
        same.into_iter().partition(|(_, it)| it.all_folders == definition.all_folders);
    if !definition.all_folders && !unlike.is_empty() {
        return Err(CliError::Cluster(format!(
            "The hook {name} covers all folders of this host. Choose another name, or remove that hook first."
        )));
    }
    let new = || registry.files_for(definition.folder.as_deref(), name);
    let files = alike.into_iter().next().map_or_else(new, |(files, _)| files);
    Ok((files, unlike.into_iter().map(|(files, _)| files).collect()))
}

/// Removes a stored hook with its progress, and makes its daemons forget it.
///
/// # Errors
/// If its files cannot be removed, or its runner does not stop it.
pub fn remove_files(stored: &HookFiles) -> Result<(), CliError> {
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
fn mention_frozen(copies: &[HookCopy]) {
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
fn await_replaced(files: &HookFiles, fingerprint: &str) {
    let until = clock::now() + GRACE * 2;
    let is_taken = || files.state.try_lock().is_ok_and(|lock| lock.is_none());
    while is_taken() && files.state.load().fingerprint != fingerprint && clock::now() < until {
        std::thread::sleep(LOOK);
    }
}

/// The error for a hook that this host does not have.
#[must_use]
pub fn not_found(name: &str) -> CliError {
    let text =
        format!("this host has no hook {name}; `pickbox hook list` shows the hooks of all hosts");
    CliError::Refused { code: Code::NotFound, text }
}

/// Which process may run a hook on request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunBy {
    /// The runner, or this one if no runner has the hook.
    Anyone,
    /// Only the runner, which has another environment than this one.
    Runner,
}

/// Asks for a run, and waits for it until `pause` fails. That waits for the time that it is given.
///
/// # Errors
/// If the hook is gone, its daemon does not answer, or `pause` fails.
pub fn run_until(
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

/// What a valid hook does, as the flags of `pickbox hook add`.
#[must_use]
pub fn flags_of(definition: &HookDefinition) -> String {
    let Ok(job) = definition.job() else { return String::new() };
    let mut words = vec![
        job.path
            .map_or("--on-status".to_owned(), |it| format!("--on {}", shell_word(path_word(&it)))),
    ];
    words.extend(definition.all_folders.then(|| "--all-folders".to_owned()));
    words.extend(job.copy_to.map(|link| format!("--copy-to {}", shell_path(link))));
    words.extend(job.check.map(|check| format!("--check {}", shell_word(check))));
    words.extend(job.is_one_at_a_time.then(|| "--one-at-a-time".to_owned()));
    words.extend(job.is_once_per_cluster.then(|| "--once-per-cluster".to_owned()));
    words.push("--".to_owned());
    words.extend(job.command.iter().map(|word| shell_word(word.as_encoded_bytes())));
    words.join(" ")
}
