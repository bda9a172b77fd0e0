//! `pickbox hook add`.

use std::ffi::OsString;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use pickbox_admin::client::{Address, Target};
use pickbox_admin::node::Freshness;
use pickbox_admin::status::Role;
use pickbox_client::ask::fetch_status;
use pickbox_client::{Access, Session, SharedFlags, hook_reports, physical};
use pickbox_hooks::definition::HookDefinition;
use pickbox_hooks::hook::HookJob;
use pickbox_hooks::journal::first_status;
use pickbox_hooks::live_link::{LiveLink, absolute_link};
use pickbox_hooks::registry::{HookFiles, HookRegistry};
use pickbox_host::exit::{CliError, Exit};
use pickbox_host::installed::installed_nodes;
use pickbox_host::text::output::{say, show_json, show_text};
use pickbox_raft::terminal::{shell_path, shell_word};
use pickbox_setup::start_hook_runner;
use pickbox_store::hook_status::HOOKS_MAX;
use pickbox_store::name::RelPath;
use serde::Serialize;

use super::arguments::AddHook;
use super::manage::{await_replaced, folder_of};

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

pub(super) fn add(
    arguments: &AddHook,
    shared: &SharedFlags,
    command: &[OsString],
) -> Result<Exit, CliError> {
    let (name, mut job) = (&arguments.name, job_of(arguments, command)?);
    let registry = HookRegistry::open()?;
    let session = Session::open(shared, arguments.on.as_deref().as_slice())?;
    let folder = folder_of(&session)?;
    if job.is_one_at_a_time && session.status().is_ok_and(|it| it.role == Role::Mirror) {
        return Err(CliError::Usage(
            "--one-at-a-time needs a lock in the cluster, and a mirror cannot take one. Leave the flag out; --check \
             still keeps a bad change from going live."
                .to_owned(),
        ));
    }
    if let Some(word) = &arguments.on {
        let path = session.path(word, Access::Name)?;
        // With a slash at its end, the path means what its links lead to.
        let target = session
            .path(&format!("{word}/"), Access::Read(Freshness::Local))
            .unwrap_or_else(|_| path.clone());
        if session.client()?.kind_at(&target, Freshness::Local)?.1.is_none() {
            say(format_args!("pickbox: warning: {} does not exist yet", session.name(&path)));
        }
        job.path = Some(path);
    }
    let definition = HookDefinition::new(folder.clone(), address(&session, &folder)?, &job)?;
    let (files, former) = find_place(&registry, name, &definition)?;
    let hook = files.hook(&definition)?;
    job.copy_to.as_deref().map_or(Ok(()), LiveLink::check_place)?;
    let changed = former.as_ref() != Some(&definition);
    if changed && files.exists() && !arguments.replace {
        return Err(CliError::Cluster(format!(
            "This host already has a different hook {name} ({}). Pass --replace to replace it, or choose another name.",
            shell_path(&files.definition)
        )));
    }
    if changed {
        files.write(&definition)?;
        if former.is_some() {
            await_replaced(&files, &job.fingerprint());
        }
        // From now on `pickbox wait --hooks` waits for it. A runner that has taken it up reports by itself.
        if files.state.load().fingerprint != job.fingerprint()
            && let Err(error) = hook_reports::send(&hook.target, &first_status(&hook))
        {
            say(format_args!(
                "pickbox: warning: `pickbox status` will not show this hook: {error}"
            ));
        }
    }
    let started = registry.is_system && start_hook_runner()?;
    if shared.json {
        show_json(&AddedHook { name, file: &files.definition, changed, started })?;
        return Ok(Exit::Ok);
    }
    let what = if changed { "was added" } else { "exists already" };
    let subject = session.name(job.path.as_ref().unwrap_or(&RelPath::root()));
    let when = if job.path.is_some() { "after each change of" } else { "when there is news about" };
    show_text(&format!("The hook {name} {what} on this host. It runs {when} {subject}.\n"))?;
    if !started {
        say("Hooks run only while `pickbox hook serve` is running. Start it unless it is.");
    }
    Ok(Exit::Ok)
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
fn find_program(program: &Path) -> Result<PathBuf, CliError> {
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

/// The files for a hook, and its former definition. Refuses a hook that would get in the way of another.
fn find_place(
    registry: &HookRegistry,
    name: &str,
    definition: &HookDefinition,
) -> Result<(HookFiles, Option<HookDefinition>), CliError> {
    let is_here = |other: &HookDefinition| physical(&other.folder) == definition.folder;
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
    if others.iter().filter(|(_, other)| is_here(other)).count() >= HOOKS_MAX {
        let text =
            format!("A folder can have at most {HOOKS_MAX} hooks on a host. Remove one first.");
        return Err(CliError::Cluster(text));
    }
    let former = same.into_iter().next().map(|(files, former)| (files, Some(former)));
    Ok(former.unwrap_or_else(|| (registry.files_for(&definition.folder, name), None)))
}
