//! The steps of `pickbox host apply`: what the plan says of each, and how it is performed.

use std::path::Path;
use std::time::Duration;

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_base::steps::{Procedure, Transcript};
use pickbox_base::text::output::say;
use pickbox_client::barrier::Barrier;
use pickbox_client::progress::with_progress;
use pickbox_hooks::registry::HookRegistry;
use pickbox_raft_core::ids::Index;
use pickbox_setup::for_hosts::{FolderSettings, WitnessSetup};
use pickbox_setup::start_hook_runner;
use pickbox_support::clock;
use pickbox_support::terminal::{shell_path, shell_word};
use pickbox_types::name::RelPath;

use super::directories::{LocalDirectory, Ownership};
use super::entry::{Entry, FolderEntry, RestoreStage};
use super::hooks::{RUNNER, SavedHook, run_all};
use super::programs::{SavedProgram, is_running};
use crate::service::{SavedData, SavedService, has_entries, open_directory};

#[derive(Debug)]
pub(super) enum Step<'a> {
    Witness(&'a WitnessSetup),
    StopUnit(&'a str),
    Enter(&'a FolderEntry<'a>),
    Await(&'a FolderEntry<'a>),
    RestoreRules(&'a FolderEntry<'a>),
    GiveTop(&'a Path, &'a Ownership),
    MakeDirectory(&'a Path, &'a LocalDirectory),
    AddHook(&'a SavedHook),
    ReplaceHook(&'a SavedHook),
    StartRunner,
    RunHooks(Vec<&'a SavedHook>, &'a [SavedProgram]),
    StartUnit(&'a str),
    ReloadUnit(&'a str),
    AddService(&'a SavedService, SavedData),
    TestAlerts(Vec<&'a SavedHook>),
}

fn names(hooks: &[&SavedHook]) -> String {
    hooks.iter().map(|it| it.name.as_str()).collect::<Vec<_>>().join(", ")
}

impl Step<'_> {
    pub(super) fn changes_host(&self) -> bool {
        match self {
            Self::Await(_) => false,
            Self::Witness(witness) => witness.changes_host(),
            _ => true,
        }
    }

    pub(super) fn title(&self) -> String {
        match self {
            Self::StopUnit(unit) => {
                format!("keep {unit} stopped until the files that it reads are here")
            }
            Self::Witness(witness) => witness.title(),
            Self::Enter(folder) => entry_title(folder),
            Self::Await(folder) => format!("wait until {} is up to date", shell_path(&folder.top)),
            Self::RestoreRules(folder) => format!(
                "restore the rules and the snapshot schedule of {}",
                shell_path(&folder.top)
            ),
            Self::GiveTop(top, rights) => format!("give {} {rights}", shell_path(top)),
            Self::MakeDirectory(top, it) => format!(
                "create the ignored directory {} ({})",
                shell_path(top.join(&it.path)),
                it.rights
            ),
            Self::AddHook(hook) => format!("add {}", hook.title()),
            Self::ReplaceHook(hook) => format!("REPLACE {}, which is different here", hook.title()),
            Self::StartRunner => format!("enable and start {RUNNER}"),
            Self::RunHooks(hooks, _) => format!("run these hooks: {}", names(hooks)),
            Self::StartUnit(unit) => format!("enable and start {unit}"),
            Self::ReloadUnit(unit) => {
                format!("reload or restart {unit}, whose settings have changed since its start")
            }
            Self::AddService(it, SavedData::Stale) => {
                format!("stop the service {} here, and stand by for it", it.name)
            }
            Self::AddService(it, _) => {
                format!("add the service {}, with the data in {}", it.name, shell_path(it.place()))
            }
            Self::TestAlerts(hooks) => {
                format!("send a test message with these hooks: {}", names(hooks))
            }
        }
    }

    /// Its title, and below that each command, setting and rule that comes from the file.
    pub(super) fn description(&self) -> String {
        let details = match self {
            Self::Enter(folder) => {
                let mut lines = folder.setup.settings.beyond(&FolderSettings::default());
                lines.extend(folder.existing_files.lines().map(str::to_owned));
                lines
            }
            Self::RestoreRules(folder) => folder.saved.cluster_wide.lines(),
            Self::AddHook(hook) | Self::ReplaceHook(hook) => vec![hook.flags()],
            Self::AddService(service, _) => {
                let mount = service.mount_points().into_iter().map(|it| {
                    format!(
                        "mounted at {}; files that are there now are kept aside",
                        shell_path(it)
                    )
                });
                mount.chain([format!("options: {}", shell_word(&service.options))]).collect()
            }
            _ => Vec::new(),
        };
        [vec![self.title()], details].concat().join("\n      ")
    }

    fn perform(
        &self,
        registry: &HookRegistry,
        timeout: Duration,
        transcript: &mut Transcript,
    ) -> Result<(), CliError> {
        let until = clock::now() + timeout;
        let pass = |barrier: Barrier, folder: &FolderEntry<'_>| {
            let target = folder.target()?;
            with_progress(&target, || barrier.pass(&target, &RelPath::root(), until))
        };
        match self {
            Self::StopUnit(unit) => Host::real()
                .systemctl(&["stop", unit])
                .and_then(|_| Host::real().systemctl(&["daemon-reload"]))
                .map(drop),
            Self::Witness(witness) => witness.carry_out(),
            Self::Enter(folder) => folder.enter(),
            // A mirror cannot ask for the latest index. It has none at all until its first tree is whole.
            Self::Await(folder) if folder.saved.mirror => {
                pass(Barrier::Wait(Some(Index::new(1))), folder)
            }
            Self::Await(folder) => pass(Barrier::Wait(None), folder),
            Self::RestoreRules(folder) => {
                // Under a rule that names another writer, the files of the backup would be set aside.
                pass(Barrier::Flush, folder)?;
                folder.saved.cluster_wide.restore(&folder.target()?, &folder.status()?)?;
                folder.reach(Some(RestoreStage::Services))
            }
            Self::GiveTop(top, rights) => rights.give(&open_directory(top)?),
            Self::MakeDirectory(top, directory) => directory.create(top),
            Self::AddHook(hook) | Self::ReplaceHook(hook) => hook.install(registry),
            Self::StartRunner => start_hook_runner().map(drop),
            Self::RunHooks(hooks, programs) => run_all(hooks, programs, registry, until),
            Self::TestAlerts(hooks) => run_all(hooks, &[], registry, until),
            Self::ReloadUnit(unit) => {
                Host::real().systemctl(&["reload-or-restart", unit]).map(drop)
            }
            Self::StartUnit(unit) => Host::real().systemctl(&["enable", "--now", unit]).map(drop),
            Self::AddService(service, data) => service.add(*data, timeout, transcript),
        }
    }
}

/// One run of the command. Nothing is taken back, since each step is safe to repeat.
pub(super) struct Application<'a> {
    pub(super) steps: &'a [Step<'a>],
    pub(super) registry: &'a HookRegistry,
    pub(super) timeout: Duration,
}

impl<'a> Procedure for Application<'a> {
    type Step = Step<'a>;

    fn perform(&mut self, step: &Step<'a>, transcript: &mut Transcript) -> Result<(), CliError> {
        step.perform(self.registry, self.timeout, transcript)
    }

    fn recover(&mut self, failed: &Step<'a>, error: CliError, _: &mut Transcript) -> CliError {
        for step in self.steps {
            if let Step::StartUnit(unit) = step
                && !is_running(unit)
            {
                say(format_args!("Warning: {unit} stays stopped until the setup is finished."));
            }
        }
        CliError::Cluster(format!(
            "This step failed: {}\n{error}\nThe earlier steps are done. Fix the cause, and repeat this command.",
            failed.title()
        ))
    }
}

fn entry_title(folder: &FolderEntry<'_>) -> String {
    let top = shell_path(&folder.top);
    let kind = if folder.saved.mirror { "mirror" } else { "member" };
    match (folder.entry, folder.setup.token) {
        (Entry::Create, _) if has_entries(&folder.top) => {
            format!("create a new cluster with the files in {top}")
        }
        (Entry::Create, _) => format!("create a new cluster for {top}, which is EMPTY"),
        (Entry::Join, Some(token)) => {
            format!("set up {top} as a {kind} of the cluster at {}", token.address)
        }
        _ => format!("start the daemon of {top}"),
    }
}
