//! What keeps this host from getting a saved setup, and the steps that bring it there. Nothing is changed here.

use std::collections::BTreeSet;
use std::path::PathBuf;

use pickbox_base::exit::CliError;
use pickbox_hooks::registry::HookRegistry;
use pickbox_support::terminal::shell_path;

use super::directories::Ownership;
use super::entry::{Entry, FolderEntry, RestoreStage};
use super::file::HostSetup;
use super::hooks::{HookPresence, RUNNER};
use super::outside::is_packaged;
use super::programs::{SavedProgram, is_running};
use super::steps::Step;
use crate::service::{SavedData, open_directory};

/// All that the host lacks, so that the admin can supply it in one go.
pub(super) fn obstacles(setup: &HostSetup, folders: &[FolderEntry<'_>]) -> Vec<String> {
    let mut found = Vec::new();
    for folder in &setup.folders {
        let rights = folder.top.iter().chain(folder.local_directories.iter().map(|it| &it.rights));
        let errors = rights.filter_map(|it| it.check(&folder.settings.created_accounts()).err());
        found.extend(errors.map(|error| format!("{}: {error}", shell_path(&folder.path))));
    }
    for folder in folders.iter().filter(|it| it.lacks_backup()) {
        let names: Vec<_> = folder.saved.sample.iter().map(shell_path).collect();
        found.push(format!(
            "{}: It lacks most of what the saved host had there ({}). Unpack its backup first, or delete `sample` in the file.",
            shell_path(&folder.top), names.join(", ")
        ));
    }
    for program in &setup.programs {
        found.extend(
            program
                .obstacles(&setup.places())
                .iter()
                .map(|it| format!("program {}: {it}", program.unit)),
        );
    }
    for hook in &setup.hooks {
        let lacks = lacks(hook.needs.iter().chain(&hook.readers), || hook.check());
        found.extend(lacks.iter().map(|it| format!("hook {}: {it}", hook.name)));
    }
    for service in &setup.services {
        let is_needed =
            |file: &&PathBuf| !service.comparison.except.iter().any(|it| file.starts_with(it));
        let mut lacks =
            lacks(service.needs.iter().filter(is_needed), || service.check(&setup.tops()));
        let is_restored =
            folders.iter().any(|it| it.saved.path == service.folder && it.entry == Entry::Create);
        if is_restored && open_directory(&service.place()).is_err() {
            lacks.push(format!(
                "Its data is not in {}. Unpack the backup of the folder first.",
                shell_path(service.place())
            ));
        }
        found.extend(lacks.iter().map(|it| format!("service {}: {it}", service.name)));
    }
    found.dedup();
    found
}

/// The missing files, or else the error of a check that needs them.
fn lacks<'a>(
    files: impl IntoIterator<Item = &'a PathBuf>,
    check: impl FnOnce() -> Result<(), CliError>,
) -> Vec<String> {
    let missing: BTreeSet<_> =
        files.into_iter().filter(|it| it.symlink_metadata().is_err()).collect();
    if missing.is_empty() {
        return check().err().iter().map(ToString::to_string).collect();
    }
    let remedy = |file| {
        if is_packaged(file) { "Install its package" } else { "Copy it from the saved host" }
    };
    missing
        .into_iter()
        .map(|file| format!("{} is missing. {}.", shell_path(file), remedy(file)))
        .collect()
}

/// The steps that are left. All folders come first, since a hook or a service may read any of them.
pub(super) fn steps<'a>(
    setup: &'a HostSetup,
    folders: &'a [FolderEntry<'a>],
    registry: &HookRegistry,
    bootstrap: bool,
) -> Result<Vec<Step<'a>>, CliError> {
    // A web server that still runs with its default settings would serve the arriving scripts as text.
    let is_new = |place: &PathBuf| {
        folders.iter().any(|it| it.saved.path == *place && it.installed().is_err())
    };
    let is_unready =
        |it: &SavedProgram| !it.has_files() || it.reads.iter().any(is_new) || !it.runs_as_defined();
    let (unready, running): (Vec<_>, Vec<_>) = setup.programs.iter().partition(|it| is_unready(it));
    let mut steps: Vec<_> = unready.iter().map(|it| Step::StopUnit(&it.unit)).collect();
    // The tokens expire, so no folder waits for the files of another.
    steps.extend(folders.iter().filter(|it| it.entry != Entry::Keep).map(Step::Enter));
    steps.extend(folders.iter().flat_map(folder_steps));
    let (mut hooks, mut alerts) = (Vec::new(), Vec::new());
    for hook in &setup.hooks {
        // After a restore, the last run of a hook is one for the lost cluster.
        let is_kept = folders.iter().all(|it| {
            it.entry == Entry::Keep
                || hook.definition.folder.as_ref().is_some_and(|top| *top != it.saved.path)
        });
        match hook.presence(registry)? {
            HookPresence::Working if is_kept => continue,
            HookPresence::Missing => steps.push(Step::AddHook(hook)),
            HookPresence::Different => steps.push(Step::ReplaceHook(hook)),
            HookPresence::Working | HookPresence::Unproven => {}
        }
        if hook.is_alert() {
            alerts.push(hook);
        } else {
            hooks.push(hook);
        }
    }
    let has_runner = setup.hooks.is_empty() || !registry.is_system || is_running(RUNNER);
    steps.extend((!has_runner).then_some(Step::StartRunner));
    steps.extend((!hooks.is_empty()).then_some(Step::RunHooks(hooks, &setup.programs)));
    steps.extend(unready.iter().map(|it| Step::StartUnit(&it.unit)));
    steps.extend(
        running.iter().filter(|it| it.has_new_settings()).map(|it| Step::ReloadUnit(&it.unit)),
    );
    for folder in folders {
        let data = match folder.restore_stage() {
            Some(_) => SavedData::Restored,
            None if bootstrap => SavedData::Claimed,
            None => SavedData::Stale,
        };
        let is_settled = folder.entry == Entry::Keep && data != SavedData::Restored;
        let services = setup
            .services
            .iter()
            .filter(|it| it.folder == folder.saved.path && !(is_settled && it.is_added()));
        steps.extend(services.map(|it| Step::AddService(it, data)));
    }
    // Last, because the host can serve while the receiver of its alerts is down.
    steps.extend((!alerts.is_empty()).then_some(Step::TestAlerts(alerts)));
    Ok(steps)
}

fn folder_steps<'a>(folder: &'a FolderEntry<'a>) -> Vec<Step<'a>> {
    let FolderEntry { saved, top, .. } = folder;
    let mut steps = vec![Step::Await(folder)];
    if folder.restore_stage() == Some(RestoreStage::Rules) {
        steps.push(Step::RestoreRules(folder));
    }
    // After the wait, since a new node gives its folder the mode of the others.
    let present = Ownership::of(top, saved.settings.are_owners_numeric()).ok();
    if folder.entry != Entry::Keep || present != saved.top {
        steps.extend(saved.top.iter().map(|it| Step::GiveTop(top, it)));
    }
    let missing =
        saved.local_directories.iter().filter(|it| top.join(&it.path).symlink_metadata().is_err());
    steps.extend(missing.map(|it| Step::MakeDirectory(top, it)));
    steps
}
