//! `pickbox hook serve`: runs each hook of this host on a thread, and follows changes of the definitions.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use pickbox_host::exit::{CliError, Exit};
use pickbox_host::signals::stop_signals;
use pickbox_host::text::output::say;
use pickbox_host::threads::ThreadGroup;
use pickbox_raft::clock;
use pickbox_raft::terminal::shell_path;

use crate::definition::HookDefinition;
use crate::hook::Hook;
use crate::inbox::{HookInbox, StopOrder};
use crate::invalid::{InvalidHook, InvalidReports};
use crate::recipients::check_address;
use crate::registry::{HookFiles, HookRegistry};
use crate::state_directory::HookStateDirectory;
use crate::worker;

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

/// The hooks of the service, by the paths of their definitions.
#[derive(Default)]
struct HookService {
    running: BTreeMap<PathBuf, (HookDefinition, RunningHook)>,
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
    let order = StopOrder { deadline: clock::now() + GRACE, is_final: false };
    for (_, hook) in service.running.values() {
        hook.stop(order);
    }
    for (_, hook) in service.running.into_values() {
        hook.join();
    }
    Ok(Exit::Ok)
}

impl HookService {
    fn update(&mut self, registry: &HookRegistry) {
        let (mut problems, mut invalid) = (Vec::new(), Vec::new());
        self.running.retain(|_, (_, hook)| {
            let ending = hook.ending();
            problems.extend(ending.iter().filter(|text| !text.is_empty()).cloned());
            ending.is_none()
        });
        match registry.all() {
            Err(error) => {
                problems.push(error.to_string());
                invalid.push(InvalidHook { files: registry.unlisted(), why: error.to_string() });
            }
            Ok(all) => {
                for (path, (_, hook)) in &self.running {
                    if !all.iter().any(|files| files.definition == *path) {
                        hook.stop(StopOrder { deadline: clock::now() + GRACE, is_final: true });
                    }
                }
                for files in all {
                    match self.update_hook(&files) {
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
        let running: Vec<_> = self.running.values().map(|(_, it)| &it.hook).collect();
        self.invalid.update(invalid, &running);
        problems.iter().filter(|text| !self.problems.contains(text)).for_each(say);
        self.problems = problems;
    }

    /// Starts a hook that is new. One whose definition has changed is stopped, and started by a later call.
    fn update_hook(&mut self, files: &HookFiles) -> Result<Runner, CliError> {
        let definition = files.read();
        if let Some((known, hook)) = self.running.get_mut(&files.definition) {
            if definition.as_ref().ok() == Some(known) {
                hook.pass_request();
            } else {
                hook.stop(StopOrder { deadline: clock::now() + GRACE, is_final: !files.exists() });
            }
            return Ok(Runner::This);
        }
        let definition = definition?;
        let is_twin = |(path, (other, _)): &(&PathBuf, &(HookDefinition, _))| {
            path.file_name() == files.definition.file_name() && other.folder == definition.folder
        };
        if let Some((twin, _)) = self.running.iter().find(is_twin) {
            let [own, twin] = [&files.definition, twin].map(shell_path);
            return Err(CliError::Cluster(format!(
                "{own} is not run, since {twin} defines the same hook"
            )));
        }
        let hook = files.hook(&definition)?;
        check_address(files, &hook)?;
        self.invalid.give_way(&files.name);
        let Some(started) = RunningHook::start(hook, Some(files.state.clone()))? else {
            return Ok(Runner::Other);
        };
        self.running.insert(files.definition.clone(), (definition, started));
        Ok(Runner::This)
    }
}
