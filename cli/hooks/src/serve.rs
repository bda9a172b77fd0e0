//! `pickbox hook serve`: runs each hook of this host on a thread, and follows changes of the definitions.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pickbox_base::exit::{CliError, Exit};
use pickbox_base::installed::host_files::HostFiles;
use pickbox_base::installed::nodes::has_unreadable;
use pickbox_base::installed::undone::undone_folders;
use pickbox_base::signals::stop_signals;
use pickbox_base::text::output::say;
use pickbox_base::threads::ThreadGroup;
use pickbox_support::clock;
use pickbox_support::terminal::shell_path;

use crate::definition::HookDefinition;
use crate::hook::Hook;
use crate::inbox::{HookInbox, StopOrder};
use crate::invalid::{InvalidHook, InvalidReports};
use crate::recipients::check_address;
use crate::registry::{HookFiles, HookRegistry};
use crate::state_directory::HookStateDirectory;
use crate::{removals, worker};

/// How often the definitions and the requests are read.
const LOOK: Duration = Duration::from_secs(1);
/// How long a running command may go on when its hook is stopped.
pub const GRACE: Duration = Duration::from_secs(10);
/// How long a worker may take to end after that.
const END: Duration = Duration::from_secs(10);

/// A hook whose worker runs on a thread.
#[derive(Debug)]
pub struct RunningHook {
    hook: Hook,
    inbox: Arc<HookInbox>,
    threads: ThreadGroup,
    directory: Option<HookStateDirectory>,
    /// The number of the latest request that the worker was given.
    request: Option<u64>,
}

impl RunningHook {
    /// Starts the worker. `None` if another process runs the hook.
    ///
    /// # Errors
    /// If the state directory cannot be used, or a thread cannot be started.
    pub fn start(
        hook: Hook,
        directory: Option<HookStateDirectory>,
    ) -> Result<Option<Self>, CliError> {
        let lock = directory.as_ref().map(|directory| {
            directory
                .try_lock()
                .map_err(CliError::local(format!("Cannot use {}", shell_path(&directory.0))))
        });
        let lock = match lock.transpose()? {
            Some(None) => return Ok(None),
            lock => lock,
        };
        let (inbox, mut threads) = (Arc::new(HookInbox::new(&hook.job)), ThreadGroup::new());
        let (own_hook, own_inbox, own_directory) =
            (hook.clone(), Arc::clone(&inbox), directory.clone());
        let work = move || {
            let result = worker::work(&own_hook, own_directory.as_ref(), &own_inbox);
            drop(lock);
            result.err().map(|error| error.to_string())
        };
        threads.start("hook", work).map_err(CliError::local("Cannot start a thread"))?;
        Ok(Some(Self { hook, inbox, threads, directory, request: None }))
    }

    /// Gives the worker the request of `pickbox hook run`, if there is a new one.
    pub fn pass_request(&mut self) {
        let request = self.directory.as_ref().and_then(HookStateDirectory::requested);
        if let Some(number) = request.filter(|_| request != self.request) {
            self.inbox.with_backlog(|backlog| backlog.request(number, clock::now()));
        }
        self.request = request;
    }

    /// Tells the worker to stop.
    pub fn stop(&self, order: StopOrder) {
        self.inbox.stop(order);
    }

    /// Why the worker has ended, if it has. The text is empty if it was ordered to.
    #[must_use]
    pub fn ending(&self) -> Option<String> {
        self.threads.endings().try_recv().ok().map(|ended| ended.failure.unwrap_or_default())
    }

    /// Waits a limited time for the worker to end.
    pub fn join(self) {
        self.threads.join(GRACE + END);
    }
}

/// The process that runs a hook, and reports it.
enum Runner {
    This,
    Other,
}

/// A hook that the service has started.
struct ServedHook {
    files: HookFiles,
    definition: HookDefinition,
    worker: RunningHook,
}

impl ServedHook {
    /// Stops a hook that the registry no longer lists. Its daemon forgets it only if its file is gone, or is now about
    /// another folder.
    fn stop_unlisted(&self, registry: &HookRegistry) {
        let is_final = match self.files.read() {
            // A mistake in the settings of a folder must not silence its alert.
            Ok(now) if now == self.definition && has_unreadable(&HostFiles::real()) => return,
            Ok(now) => !now.shares_folder(&self.definition),
            Err(_) => !self.files.exists() && !registry.is_lost(),
        };
        self.worker.stop(StopOrder { deadline: clock::now() + GRACE, is_final });
    }
}

/// The hooks of the service, by their state directories.
#[derive(Default)]
struct HookService {
    running: BTreeMap<PathBuf, ServedHook>,
    invalid: InvalidReports,
    /// The problems that were logged, and that still exist.
    problems: Vec<String>,
}

/// Runs all hooks of this host until a signal ends it.
///
/// # Errors
/// If the registry cannot be used, or signals cannot be handled.
pub fn serve() -> Result<Exit, CliError> {
    let (registry, signals) = (HookRegistry::open()?, stop_signals()?);
    say(format_args!("Running the hooks in {}", shell_path(registry.directory())));
    let mut service = HookService::default();
    loop {
        service.update(&registry);
        if signals.recv_timeout(LOOK).is_ok() {
            break;
        }
    }
    // Configuration management may delete a file and restart the runner within one look.
    if let Ok(listed) = registry.all() {
        service.stop_unlisted(&registry, &listed);
    }
    let order = StopOrder { deadline: clock::now() + GRACE, is_final: false };
    for hook in service.running.values() {
        hook.worker.stop(order);
    }
    for hook in service.running.into_values() {
        hook.worker.join();
    }
    Ok(Exit::Ok)
}

impl HookService {
    fn update(&mut self, registry: &HookRegistry) {
        let (mut problems, mut invalid) = (Vec::new(), Vec::new());
        self.running.retain(|_, hook| {
            let ending = hook.worker.ending();
            problems.extend(ending.iter().filter(|text| !text.is_empty()).cloned());
            ending.is_none()
        });
        match registry.all() {
            Err(error) => {
                problems.push(error.to_string());
                invalid.push(InvalidHook { files: registry.unlisted(), why: error.to_string() });
            }
            Ok(all) => {
                self.stop_unlisted(registry, &all);
                let undone = undone_folders();
                for files in all {
                    match self.update_hook(registry, &files, &undone) {
                        Ok(Runner::This) => {}
                        Ok(Runner::Other) => problems
                            .push(format!("hook {}: another process is running it", files.name)),
                        Err(error) => {
                            problems.push(format!("hook {}: {error}", files.name));
                            invalid.push(InvalidHook { files, why: error.to_string() });
                        }
                    }
                }
            }
        }
        let running: Vec<_> = self.running.values().map(|it| &it.worker.hook).collect();
        if registry.is_lost() {
            self.invalid.abandon();
        }
        self.invalid.update(invalid, &running);
        removals::deliver(registry);
        problems.iter().filter(|text| !self.problems.contains(text)).for_each(say);
        self.problems = problems;
    }

    fn stop_unlisted(&self, registry: &HookRegistry, listed: &[HookFiles]) {
        for hook in self.running.values().filter(|it| !listed.contains(&it.files)) {
            hook.stop_unlisted(registry);
        }
    }

    /// Starts a hook that is new. One whose definition has changed is stopped, and started by a later call. The hooks
    /// of the `undone` folders rest until these are set up again.
    fn update_hook(
        &mut self,
        registry: &HookRegistry,
        files: &HookFiles,
        undone: &[PathBuf],
    ) -> Result<Runner, CliError> {
        let definition = files.read();
        let top = definition.as_ref().ok().and_then(HookDefinition::top);
        let is_resting = top.is_some_and(|top| undone.contains(&top));
        if let Some(ServedHook { definition: known, worker: hook, .. }) =
            self.running.get_mut(&files.state.0)
        {
            if definition.as_ref().ok() == Some(known) && !is_resting {
                hook.pass_request();
            } else {
                hook.stop(StopOrder {
                    deadline: clock::now() + GRACE,
                    is_final: !files.exists() && !registry.is_lost(),
                });
            }
            return Ok(Runner::This);
        }
        let definition = definition?;
        let is_twin = |it: &&ServedHook| {
            it.files.name == files.name && it.definition.shares_folder(&definition)
        };
        let twin = self.running.values().find(is_twin).map(|it| &it.files.definition);
        // A twin with the same file is its former definition, which is being stopped.
        if is_resting || twin == Some(&files.definition) {
            return Ok(Runner::This);
        }
        if let Some(twin) = twin {
            let [own, twin] = [&files.definition, twin].map(shell_path);
            return Err(CliError::Cluster(format!(
                "{own} is not run, since {twin} defines the same hook"
            )));
        }
        let hook = files.hook(&definition)?;
        check_address(files, &hook)?;
        self.invalid.give_way(&files.name);
        removals::withdraw(registry, &hook);
        let Some(started) = RunningHook::start(hook, Some(files.state.clone()))? else {
            return Ok(Runner::Other);
        };
        self.running.insert(
            files.state.0.clone(),
            ServedHook { files: files.clone(), definition, worker: started },
        );
        Ok(Runner::This)
    }
}
