//! A hook in the saved setup of a host, and how another host puts it to work.

use std::path::{Path, PathBuf};
use std::time::Instant;

use pickbox_base::Host;
use pickbox_base::exit::CliError;
use pickbox_hooks::definition::HookDefinition;
use pickbox_hooks::hook::HookJob;
use pickbox_hooks::live_link::LiveLink;
use pickbox_hooks::management::{RunBy, find_program, flags_of, install, run_until};
use pickbox_hooks::readers::files_naming;
use pickbox_hooks::registry::{HookFiles, HookRegistry};
use pickbox_support::clock;
use pickbox_support::terminal::shell_path;
use pickbox_types::hook_status::is_hook_name;
use serde::{Deserialize, Serialize};

use super::outside::named_files;
use super::programs::{SavedProgram, is_running};

pub(super) const RUNNER: &str = "pickbox-hooks.service";

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SavedHook {
    pub(super) name: String,
    /// The files outside the folders that its command and its check name.
    #[serde(default)]
    pub(super) needs: Vec<PathBuf>,
    /// The settings and symlinks through which programs read its copy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) readers: Vec<PathBuf>,
    pub(super) definition: HookDefinition,
}

impl SavedHook {
    /// `brings` has the directories that Pickbox brings to a host.
    pub(super) fn of(
        name: &str,
        stored: &HookDefinition,
        brings: &[PathBuf],
    ) -> Result<Self, CliError> {
        let job = stored.job().map_err(CliError::Usage)?;
        let mut words: Vec<_> =
            job.command.iter().map(|it| it.to_string_lossy().into_owned()).collect();
        let checker = job.check.as_deref().and_then(|it| shlex::Shlex::new(it).next());
        let programs = [words.first().cloned(), checker].into_iter().flatten();
        words.extend(
            programs.filter_map(|it| Some(find_program(Path::new(&it)).ok()?.to_str()?.to_owned())),
        );
        words.extend(job.check.clone());
        let mut readers = job.copy_to.clone().map_or_default(|link| files_naming(&[link]));
        readers.retain(|file| !brings.iter().any(|it| file.starts_with(it)));
        // Without the address of the daemon, which the new host finds in its settings.
        let definition = HookDefinition::new(stored.top(), None, &job)?;
        Ok(Self { name: name.to_owned(), needs: named_files(&words, brings), readers, definition })
    }

    pub(super) fn validate(&self) -> Result<(), String> {
        if !is_hook_name(&self.name) {
            return Err(
                "its name must consist of letters, digits, dashes and underscores".to_owned()
            );
        }
        if self.definition.all_folders && self.definition.folder.is_some() {
            return Err("`all-folders` cannot be combined with `folder`".to_owned());
        }
        self.definition.job().map(drop)
    }

    fn job(&self) -> Result<HookJob, CliError> {
        self.definition.job().map_err(CliError::Usage)
    }

    pub(super) fn link(&self) -> Option<PathBuf> {
        self.job().ok()?.copy_to
    }

    pub(super) fn is_alert(&self) -> bool {
        self.job().is_ok_and(|it| it.path.is_none())
    }

    fn lacks_copy(&self) -> bool {
        self.link().is_some_and(|it| !it.exists())
    }

    /// Its name and its folder, for a sentence.
    pub(super) fn title(&self) -> String {
        let folder = self.definition.folder.as_ref().map_or("all folders".to_owned(), shell_path);
        format!("the hook {} of {folder}", self.name)
    }

    /// All that it does, as the flags of `pickbox hook add`.
    pub(super) fn flags(&self) -> String {
        flags_of(&self.definition)
    }

    /// Refuses a host on which it could not run, or on which its copy would not be read. Its `needs` must exist.
    pub(super) fn check(&self) -> Result<(), CliError> {
        self.job()?
            .command
            .iter()
            .take(1)
            .try_for_each(|it| find_program(Path::new(it)).map(drop))?;
        let Some(link) = self.link() else { return Ok(()) };
        LiveLink::check_place(&link)?;
        let naming = files_naming(std::slice::from_ref(&link));
        // A symlink may lead to a file that is still to arrive.
        if let Some(file) = self.readers.iter().find(|it| it.exists() && !naming.contains(it)) {
            return Err(CliError::Cluster(format!(
                "{} does not refer to {}, as it did on the saved host. Change it, or delete its line under `readers`.",
                shell_path(file),
                shell_path(&link)
            )));
        }
        Ok(())
    }

    /// How far this host has it.
    pub(super) fn presence(&self, registry: &HookRegistry) -> Result<HookPresence, CliError> {
        let Some((files, stored)) = self.namesake(registry)? else {
            return Ok(HookPresence::Missing);
        };
        let works =
            |files: &HookFiles| files.state.runs().last().is_some_and(|it| it.failed.is_none());
        Ok(if stored.top() != self.definition.top() || stored.job() != self.definition.job() {
            HookPresence::Different
        } else if self.lacks_copy() || !files.for_each_folder().iter().all(works) {
            HookPresence::Unproven
        } else {
            HookPresence::Working
        })
    }

    fn namesake(
        &self,
        registry: &HookRegistry,
    ) -> Result<Option<(HookFiles, HookDefinition)>, CliError> {
        let mut all = registry.definitions()?.into_iter();
        Ok(all.find(|(files, it)| files.name == self.name && it.shares_folder(&self.definition)))
    }

    pub(super) fn install(&self, registry: &HookRegistry) -> Result<(), CliError> {
        install(
            registry,
            &self.name,
            &HookDefinition::new(self.definition.top(), None, &self.job()?)?,
        )
    }

    /// Runs it for each of its folders. Returns why it failed, if it did.
    fn run(&self, registry: &HookRegistry, until: Instant) -> Result<Option<String>, CliError> {
        let pause = |time| {
            std::thread::sleep(time);
            if clock::now() < until {
                Ok(())
            } else {
                Err(CliError::Cluster(format!(
                    "The time is over, and {} has not run.",
                    self.title()
                )))
            }
        };
        let Some((stored, _)) = self.namesake(registry)? else {
            return Ok(Some("it was removed".to_owned()));
        };
        let by =
            if registry.is_system && is_running(RUNNER) { RunBy::Runner } else { RunBy::Anyone };
        for files in stored.for_each_folder() {
            if let Some(error) = run_until(&files, by, pause)?.error {
                return Ok(Some(error));
            }
        }
        Ok(None)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HookPresence {
    Missing,
    /// Another hook has its name.
    Different,
    /// It is defined, but has not run, or has failed last.
    Unproven,
    Working,
}

/// Runs hooks until each has succeeded. One may need the copy of another, as a web server needs its certificates, and a reload
/// needs a service that can start only after the first copy. So a hook has failed only when a whole round has brought nothing new.
pub(super) fn run_all(
    hooks: &[&SavedHook],
    programs: &[SavedProgram],
    registry: &HookRegistry,
    until: Instant,
) -> Result<(), CliError> {
    let is_still_stopped = |it: &&SavedProgram| {
        !it.has_files() || Host::real().systemctl(&["start", &it.unit]).is_err()
    };
    let mut stopped: Vec<_> = programs.iter().filter(is_still_stopped).collect();
    let (mut waiting, mut left) = (hooks.to_vec(), usize::MAX);
    loop {
        let mut failures = Vec::new();
        for hook in std::mem::take(&mut waiting) {
            if let Some(error) = hook.run(registry, until)? {
                failures.push(format!(
                    "{}: {}",
                    hook.title(),
                    pickbox_admin::advice::inert(&error)
                ));
                waiting.push(hook);
            }
        }
        if waiting.is_empty() {
            return Ok(());
        }
        stopped.retain(is_still_stopped);
        let lacking = hooks.iter().filter(|it| it.lacks_copy()).count();
        let before = std::mem::replace(&mut left, waiting.len() + lacking + stopped.len());
        if left >= before {
            return Err(CliError::Cluster(format!(
                "These hooks fail on this host:\n  {}",
                failures.join("\n  ")
            )));
        }
    }
}
