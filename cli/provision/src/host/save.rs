//! `pickbox host save`.

use std::path::{Path, PathBuf};

use argh::{ArgsInfo, FromArgs};
use pickbox_admin::StatusReport;
use pickbox_base::exit::CliError;
use pickbox_base::files::{self, PRIVATE_FILE};
use pickbox_base::settings::config::SETTINGS_DIR;
use pickbox_base::text::output::{say, show, show_json, show_text};
use pickbox_client::ask::fetch_status;
use pickbox_client::{physical, running_daemons};
use pickbox_hooks::readers::files_naming;
use pickbox_hooks::registry::{HookFiles, HookRegistry};
use pickbox_setup::for_hosts::SavedWitness;
use pickbox_support::terminal::shell_path;
use pickbox_types::problem_kind::ProblemKind;

use super::archive;
use super::directories::{LocalDirectory, Ownership, ignored_by_name, sample_of};
use super::file::{HostSetup, SavedFolder};
use super::hooks::SavedHook;
use super::outside::{can_be_packed, named_files, settings_in};
use super::programs::SavedProgram;
use super::rules::SavedRules;
use crate::installed_folder::InstalledFolder;
use crate::service::{SavedService, open_directory};

/// Write the setup of this host as a readable file. It has the folders with their settings, rules and snapshot
/// schedules, the hooks, the services and the witnesses, but no key or token. It also lists the files outside the
/// folders that the hooks and services need.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "save")]
pub(super) struct SaveSetup {
    /// write to this file, which only root can read, instead of to standard output
    #[argh(option, short = 'o', arg_name = "file")]
    output: Option<PathBuf>,
    /// also pack the needed files from outside the folders into this tar archive, except those of packages. It has
    /// the --settings of the services, and only root can read it
    #[argh(option, arg_name = "file")]
    archive: Option<PathBuf>,
    /// print the setup as JSON, for programs that inspect it
    #[argh(switch)]
    json: bool,
}

impl SaveSetup {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let output = self
            .output
            .as_deref()
            .filter(|it| *it != Path::new("-"))
            .map(destination)
            .transpose()?;
        let packed = self.archive.as_deref().map(destination).transpose()?;
        if output.is_some() && output == packed {
            return Err(CliError::Usage(
                "--output and --archive need two different files.".to_owned(),
            ));
        }
        let setup = survey()?;
        let text = setup.to_text()?;
        let (files, others): (Vec<_>, Vec<_>) =
            setup.outside_files().into_iter().partition(|it| can_be_packed(it));
        if let Some(to) = &packed {
            let settings = setup.services.iter().flat_map(|it| &it.parts.settings);
            archive::write(&files, &settings.map(Path::new).collect(), to)?;
        }
        if let Some(to) = &output {
            files::replace(to, text.as_bytes(), PRIVATE_FILE)
                .map_err(CliError::local(format!("Cannot write {}", shell_path(to))))?;
        }
        let to = match output {
            _ if self.json => return show_json(&setup),
            None => return show(text.as_bytes()),
            Some(to) => shell_path(to),
        };
        let title = packed.map_or(
            "A new host needs these files, which --archive FILE packs".to_owned(),
            |it| {
                format!(
                    "These files are in {}, for `pickbox host apply --archive` on another host",
                    shell_path(it)
                )
            },
        );
        let others = listed(
            "A new host needs its own version of these, for example from a package",
            &others,
        );
        show_text(&format!(
            "Saved the setup of this host in {to}.\n{}{others}",
            listed(&title, &files)
        ))
    }
}

fn listed(title: &str, paths: &[&Path]) -> String {
    let lines: Vec<_> = paths.iter().map(shell_path).collect();
    if lines.is_empty() { String::new() } else { format!("{title}:\n  {}\n", lines.join("\n  ")) }
}

/// The absolute path of a file that may be replaced.
fn destination(given: &Path) -> Result<PathBuf, CliError> {
    let path = std::path::absolute(given)
        .map_err(|_| CliError::Usage("The name of a file is empty.".to_owned()))?;
    files::resolve(path.parent().unwrap_or(&path))
        .map_err(CliError::local(format!("Cannot write {}", shell_path(&path))))?;
    let why = if path.symlink_metadata().is_ok_and(|it| !it.is_file()) {
        "it is not a regular file"
    } else if physical(&path).starts_with(SETTINGS_DIR) {
        "Pickbox would read it as the settings of a folder or a hook"
    } else {
        return Ok(path);
    };
    Err(CliError::Usage(format!("Cannot write {}: {why}. Choose another path.", shell_path(&path))))
}

fn warn(text: &str) {
    say(format_args!("pickbox: warning: {text}"));
}

/// The setup of this host.
fn survey() -> Result<HostSetup, CliError> {
    let (mut folders, mut services) = (Vec::new(), SavedService::all()?);
    let witnesses = SavedWitness::in_use()?;
    let installed = if witnesses.is_empty() {
        InstalledFolder::in_use()
    } else {
        InstalledFolder::in_use_or_none()
    };
    for folder in installed? {
        let unread = |_: &CliError| {
            say(format_args!(
                "pickbox: nothing was saved, because {} cannot be read.",
                shell_path(folder.top())
            ));
        };
        let status = fetch_status(folder.target()).inspect_err(unread)?;
        folders.push(saved_folder(&folder, &status).inspect_err(unread)?);
        warn_of_gaps(&folder, &status, &services);
    }
    let (mut setup, stored) = (HostSetup::new(folders), HookRegistry::open()?.stored()?);
    let tops = setup.tops();
    for address in running_daemons() {
        let target = pickbox_admin::client::Target { address, token: None };
        if let Some(top) = fetch_status(target).ok().and_then(|it| it.data_dir)
            && !tops.contains(&physical(Path::new(&top)))
        {
            warn(&format!(
                "{} is left out, because its daemon has no settings in {SETTINGS_DIR}.",
                shell_path(top)
            ));
        }
    }
    services.retain(|it| tops.contains(&it.folder));
    let mut brings = tops.clone();
    brings.extend(stored.iter().filter_map(HookFiles::link));
    brings.extend(services.iter().flat_map(SavedService::mount_points));
    for files in stored {
        let definition = files.read()?;
        if definition.top().is_none_or(|it| tops.contains(&it)) {
            let mut hook = SavedHook::of(&files.name, &definition, &brings)?;
            // A setup that was saved earlier names the copy too.
            hook.readers.retain(|it| HostSetup::read(it).is_err());
            setup.hooks.push(hook);
        } else {
            warn(&format!(
                "the hook {} is left out, because its folder is not set up.",
                files.name
            ));
        }
    }
    for service in &mut services {
        service.needs = named_files(&service.unit_words()?, &brings);
        for path in &service.parts.settings {
            service.needs.extend(settings_in(Path::new(path))?);
        }
        if service.mount_points().is_empty() {
            service
                .needs
                .extend(files_naming(&[service.place()]).into_iter().filter(|it| it.is_symlink()));
            warn(&format!(
                "if {} reaches {} through a symlink or a mount of yours, a new host needs that too.",
                service.name,
                shell_path(service.place())
            ));
        }
    }
    setup.services = services;
    setup.witnesses = witnesses;
    add_programs(&mut setup);
    Ok(setup)
}

fn add_programs(setup: &mut HostSetup) {
    let mut programs = SavedProgram::all(&setup.tops(), &setup.links());
    // Only its supervisor may start a service that has standbys.
    let supervised: Vec<_> =
        setup.services.iter().flat_map(|it| it.units().unwrap_or_default()).collect();
    programs.retain(|program| !supervised.contains(&program.unit));
    for hook in &mut setup.hooks {
        hook.readers.retain(|file| !programs.iter().any(|it| it.settings.contains_key(file)));
    }
    setup.programs = programs;
}

fn saved_folder(folder: &InstalledFolder, status: &StatusReport) -> Result<SavedFolder, CliError> {
    let mut saved = SavedFolder {
        path: folder.top(),
        name: folder.name(),
        cluster: status.cluster_id.clone(),
        mirror: folder.is_mirror(),
        sample: Vec::new(),
        local_files: Vec::new(),
        top: None,
        settings: folder.settings()?,
        cluster_wide: SavedRules::default(),
        local_directories: Vec::new(),
    };
    let is_numeric = saved.settings.are_owners_numeric();
    if !saved.mirror {
        saved.sample = sample_of(&saved.path);
        saved.top = Some(Ownership::of(&saved.path, is_numeric)?);
        saved.cluster_wide = SavedRules::fetch(&folder.target(), status)?;
    }
    for path in ignored_by_name(&saved.path) {
        let place = saved.path.join(&path);
        if open_directory(&place).is_ok() {
            saved
                .local_directories
                .push(LocalDirectory { path, rights: Ownership::of(&place, is_numeric)? });
        } else if place.exists() {
            saved.local_files.push(path);
        }
    }
    Ok(saved)
}

/// Warns of what this host does, or should do, and the file will lack.
fn warn_of_gaps(folder: &InstalledFolder, status: &StatusReport, services: &[SavedService]) {
    let (top, me) = (shell_path(folder.top()), &status.node_id);
    for problem in
        status.reasons.iter().filter(|it| it.node_id == *me && it.kind == ProblemKind::HookMissing)
    {
        let name = problem.hook.as_deref().unwrap_or_default();
        warn(&format!(
            "the hook {name} of {top} is missing on this host, so the file may lack it too."
        ));
    }
    for record in status.writers.iter().filter_map(|it| it.service.as_ref()) {
        if record.hosts.contains_key(me)
            && services.iter().all(|it| record.name.as_ref() != Some(&it.name))
        {
            warn(&format!(
                "the service of {} in {top} is left out, because no pickbox-own@ unit runs it here.",
                record.directory
            ));
        }
    }
    let flags = folder
        .name()
        .map_or("/etc/default/pickboxd".to_owned(), |name| format!("/etc/default/pickboxd-{name}"));
    if std::fs::read_to_string(&flags)
        .is_ok_and(|text| text.lines().any(|line| line.starts_with("PICKBOX_")))
    {
        warn(&format!(
            "the settings in {flags} are left out. To save them, move them to {SETTINGS_DIR}."
        ));
    }
}
