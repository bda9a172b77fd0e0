//! `pickbox hook add`.

use std::ffi::OsString;
use std::path::Path;

use pickbox_admin::client::{Address, Target};
use pickbox_admin::status::Role;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::installed::installed_nodes;
use pickbox_base::text::output::{say, show_json, show_text};
use pickbox_client::ask::fetch_status;
use pickbox_client::{Access, Session, SharedFlags, mounted_path, physical};
use pickbox_hooks::definition::HookDefinition;
use pickbox_hooks::hook::HookJob;
use pickbox_hooks::live_link::absolute_link;
use pickbox_hooks::management::{checked_hooks, find_place, find_program, store};
use pickbox_hooks::registry::{HookRegistry, covered_folders, no_folder};
use pickbox_setup::start_hook_runner;
use pickbox_support::terminal::shell_path;
use pickbox_types::name::RelPath;
use serde::Serialize;

use super::arguments::AddHook;
use super::manage::folder_of;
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

fn for_one_folder(
    on: Option<&str>,
    shared: &SharedFlags,
    mut job: HookJob,
) -> Result<WantedHook, CliError> {
    // A bare word is a path that may appear later, even if a service has that name.
    let on = on.map(|word| mounted_path(shared, word, Access::Name)).transpose()?;
    let on = on.as_deref();
    let session = Session::open(shared, on.as_slice())?;
    let folder = folder_of(&session)?;
    if job.is_one_at_a_time && session.status().is_ok_and(|it| it.role == Role::Mirror) {
        return Err(CliError::Usage(
            "--one-at-a-time needs a lock in the cluster, and a mirror cannot take one. Leave the flag out; --check \
             still keeps a bad change from going live."
                .to_owned(),
        ));
    }
    job.path = on.map(|word| followed_path(shared, &session, word, Access::Name)).transpose()?;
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
        is_once_per_cluster: arguments.once_per_cluster,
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
