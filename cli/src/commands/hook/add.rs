//! `pickbox hook add`.

use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use pickbox_admin::client::{Address, Target};
use pickbox_admin::status::Role;
use pickbox_client::ask::fetch_status;
use pickbox_client::{Access, Session, SharedFlags, hook_reports, physical};
use pickbox_hooks::definition::HookDefinition;
use pickbox_hooks::hook::{Hook, HookJob};
use pickbox_hooks::journal::first_status;
use pickbox_hooks::live_link::{LiveLink, absolute_link};
use pickbox_hooks::readers::HookCopy;
use pickbox_hooks::registry::{HookFiles, HookRegistry, covered_folders, no_folder};
use pickbox_host::exit::{CliError, Exit};
use pickbox_host::installed::installed_nodes;
use pickbox_host::text::output::{say, show_json, show_text};
use pickbox_raft::terminal::{shell_path, shell_word};
use pickbox_setup::start_hook_runner;
use pickbox_store::hook_status::HOOKS_MAX;
use pickbox_store::name::RelPath;
use serde::Serialize;

use super::arguments::AddHook;
use super::manage::{await_replaced, folder_of, mention_frozen, remove_files};
use crate::shared::followed_path::followed_path;

/// The output of `--json`.
#[derive(Serialize)]
struct AddedHook<'a> {
    name: &'a str,
    file: &'a Path,
    /// False if the hook was there already.
    changed: bool,
    /// Whether systemd runs the runner.
    started: bool,
}

/// The hook that the command line asks for.
struct WantedHook {
    definition: HookDefinition,
    /// What 0.4.0 stored for the same command line, with the symlinks in the path resolved.
    outdated: Option<HookDefinition>,
    /// When it runs, in words.
    occasion: String,
}

pub(super) fn add(
    arguments: &AddHook,
    shared: &SharedFlags,
    command: &[OsString],
) -> Result<Exit, CliError> {
    let (name, job) = (&arguments.name, job_of(arguments, command)?);
    let registry = HookRegistry::open()?;
    let wanted = if arguments.all_folders {
        for_all_folders(shared, &job)?
    } else {
        for_one_folder(arguments.on.as_deref(), shared, job)?
    };
    let (files, formers) = find_place(&registry, name, &wanted.definition)?;
    checked_hooks(&files, &wanted.definition)?;
    let stored = files.read().ok();
    let changed = stored.as_ref() != Some(&wanted.definition) || !formers.is_empty();
    let is_outdated = stored.is_some() && stored == wanted.outdated;
    if changed
        && !arguments.replace
        && !is_outdated
        && let Some(other) = formers.iter().chain([&files]).find(|it| it.exists())
    {
        return Err(CliError::Cluster(format!(
            "This host already has a different hook {name} ({}). Pass --replace to replace it, or choose another name.",
            shell_path(&other.definition)
        )));
    }
    if changed {
        store(&files, &wanted.definition, &formers)?;
    }
    let started = registry.is_system && start_hook_runner()?;
    if shared.json {
        show_json(&AddedHook { name, file: &files.definition, changed, started })?;
        return Ok(Exit::Ok);
    }
    let what = if changed { "was added" } else { "exists already" };
    show_text(&format!("The hook {name} {what} on this host. It runs {}.\n", wanted.occasion))?;
    if arguments.on_status
        && !arguments.all_folders
        && !shared.chooses_node()
        && covered_folders().len() > 1
    {
        say(
            "It does not cover the other folders of this host. For that, add it with --all-folders --replace.",
        );
    }
    if !started {
        say("Hooks run only while `pickbox hook serve` is running. Start it unless it is.");
    }
    Ok(Exit::Ok)
}

/// Adds a hook as `--replace` does.
pub(crate) fn install(
    registry: &HookRegistry,
    name: &str,
    definition: &HookDefinition,
) -> Result<(), CliError> {
    let (files, formers) = find_place(registry, name, definition)?;
    store(&files, definition, &formers)
}

/// Writes a definition in the place of the former ones, and tells the daemons.
fn store(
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

fn for_one_folder(
    on: Option<&str>,
    shared: &SharedFlags,
    mut job: HookJob,
) -> Result<WantedHook, CliError> {
    let session = Session::open(shared, on.as_slice())?;
    let folder = folder_of(&session)?;
    if job.is_one_at_a_time && session.status().is_ok_and(|it| it.role == Role::Mirror) {
        return Err(CliError::Usage(
            "--one-at-a-time needs a lock in the cluster, and a mirror cannot take one. Leave the flag out; --check \
             still keeps a bad change from going live."
                .to_owned(),
        ));
    }
    job.path = on.map(|word| followed_path(&session, word, Access::Name)).transpose()?;
    let occasion = match &job.path {
        Some(path) => format!("after each change of {}", session.name(path)),
        None => format!("when there is news about {}", session.folder_name()),
    };
    let addr = address(&session, &folder)?;
    let define = |job: &HookJob| HookDefinition::new(Some(folder.clone()), addr.clone(), job);
    let definition = define(&job)?;
    let resolved = on.and_then(|word| session.path(word, Access::Name).ok());
    let outdated = resolved.and_then(|path| define(&HookJob { path: Some(path), ..job }).ok());
    Ok(WantedHook { definition, outdated, occasion })
}

fn for_all_folders(shared: &SharedFlags, job: &HookJob) -> Result<WantedHook, CliError> {
    if job.path.is_some() || shared.chooses_node() {
        return Err(CliError::Usage(
            "--all-folders needs --on-status, and cannot be combined with --on, --folder or --addr.".to_owned(),
        ));
    }
    let folders: Vec<_> = covered_folders().iter().map(shell_path).collect();
    if folders.is_empty() {
        return Err(no_folder());
    }
    let occasion =
        format!("when there is news about {} or a folder that is set up later", folders.join(", "));
    Ok(WantedHook { definition: HookDefinition::new(None, None, job)?, outdated: None, occasion })
}

/// The hook for each of its folders, if it is safe to run.
fn checked_hooks(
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
fn announce(files: &HookFiles, hook: &Hook) {
    if files.state.load().fingerprint != hook.job.fingerprint()
        && let Err(error) = hook_reports::send(&hook.target, &first_status(hook))
    {
        say(format_args!("pickbox: warning: `pickbox status` will not show this hook: {error}"));
    }
}

/// The job that the command line describes, with the whole folder in the place of its path.
fn job_of(arguments: &AddHook, command: &[OsString]) -> Result<HookJob, CliError> {
    if arguments.on.is_some() == arguments.on_status {
        return Err(CliError::Usage("Pass either --on PATH or --on-status.".to_owned()));
    }
    let mut job = HookJob {
        path: arguments.on.as_ref().map(|_| RelPath::root()),
        command: command.to_vec(),
        check: arguments.check.clone(),
        copy_to: absolute_link(arguments.copy_to.as_deref())?,
        is_one_at_a_time: arguments.one_at_a_time,
        is_null_separated: arguments.null,
        quiet_time: arguments.quiet_time,
        max_delay: arguments.max_delay,
        timeout: arguments.timeout,
    };
    job.validate()?;
    if let Some(program) = job.command.first_mut() {
        *program = find_program(Path::new(program))?.into();
    }
    Ok(job)
}

/// The absolute path of a program, since the runner has another working directory and another `PATH`.
pub(crate) fn find_program(program: &Path) -> Result<PathBuf, CliError> {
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

/// The address to store for a daemon that was started by hand: its socket, if it has one in the usual place.
fn address(session: &Session, folder: &Path) -> Result<Option<String>, CliError> {
    if installed_nodes().iter().any(|node| physical(&node.folder) == folder) {
        return Ok(None);
    }
    let status = session.status()?;
    let socket =
        status.state_dir.as_ref().map(|state| Address::Unix(Path::new(state).join("admin.sock")));
    let answers = |address: &Address| {
        let found = fetch_status(Target { address: address.clone(), token: None });
        found.is_ok_and(|found| found.node_id == status.node_id)
    };
    let address = socket.filter(answers).unwrap_or_else(|| session.target().address.clone());
    if matches!(address, Address::Tcp(_)) {
        say(format_args!(
            "pickbox: warning: the hook will trust whatever listens at {address}, which any user of this host can do \
             while the daemon is stopped. To prevent that, add it with --addr unix:SOCKET."
        ));
    }
    Ok(Some(address.to_string()))
}

/// The files for a hook, and those of the hooks for single folders that a hook for all would replace. Refuses a hook that
/// would get in the way of another.
fn find_place(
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
