//! Records what a hook does: in its state directory, in the daemon's status, and on standard error.

use std::io;
use std::time::{Duration, Instant};

use pickbox_admin::advice::inert;
use pickbox_base::exit::CliError;
use pickbox_base::text::output::say;
use pickbox_client::ask::fetch_status;
use pickbox_client::hook_reports;
use pickbox_support::clock;
use pickbox_types::hook_status::{
    BROKEN_LINK, FAILURE_BYTES_MAX, HookFailure, HookState, HookStatus, HookStep, HookTrigger,
};

use crate::backlog::LogPlace;
use crate::hook::{Hook, HookHost, backoff};
use crate::removals;
use crate::reporter::HookReporter;
use crate::state_directory::{HookMemory, HookStateDirectory, LoggedRun};

/// Progress without a run is stored this often. It only shortens the search for changes after a restart.
const STORE_EVERY: Duration = Duration::from_mins(10);
/// The pause after a step that only waited, and can be repeated at no cost.
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// Why a run failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StepFailure {
    pub(super) step: HookStep,
    pub(super) text: String,
}

/// A run that is in progress.
#[derive(Debug)]
pub(super) struct RunRecord {
    began: Instant,
    logged: LoggedRun,
}

impl RunRecord {
    pub(super) fn begin(index: u64, cause: String, request: Option<u64>) -> Self {
        let logged =
            LoggedRun { wall_ms: wall_ms(), index, cause, request, ..LoggedRun::default() };
        Self { began: clock::now(), logged }
    }

    /// Adds lines for `pickbox hook log`.
    pub(super) fn print(&mut self, text: &str) {
        self.logged.output.extend(text.lines().flat_map(|line| [line, "\n"]));
    }
}

/// The record of one hook.
#[derive(Debug)]
pub(super) struct HookJournal<'a> {
    hook: &'a Hook,
    /// `None` if the user of `pickbox run` has no place for it.
    directory: Option<&'a HookStateDirectory>,
    memory: HookMemory,
    stored_at: Instant,
    /// The parts of the report that a restart forgets.
    status: HookStatus,
    reporter: HookReporter,
}

impl<'a> HookJournal<'a> {
    pub(super) fn open(
        hook: &'a Hook,
        directory: Option<&'a HookStateDirectory>,
    ) -> Result<Self, CliError> {
        let mut memory = directory.map_or_default(HookStateDirectory::load);
        let fingerprint = hook.job.fingerprint();
        if memory.fingerprint != fingerprint {
            (memory.fingerprint, memory.done_index, memory.failure) = (fingerprint, 0, None);
        }
        // The daemon must not be told an index from before a recovery.
        if fetch_status(&hook.target).is_ok_and(|status| status.recoveries != memory.recoveries) {
            (memory.done_index, memory.failure) = (0, None);
        }
        let status = first_status(hook);
        let reporter = HookReporter::start(hook.target.clone(), with_memory(&status, &memory))
            .map_err(CliError::local("Cannot start a thread"))?;
        let mut journal =
            Self { hook, directory, memory, stored_at: clock::now(), status, reporter };
        journal.remember(|memory| memory.daemon = Some(hook.target.address.to_string()));
        Ok(journal)
    }

    pub(super) fn memory(&self) -> &HookMemory {
        &self.memory
    }

    /// Whether the report says that the link of `--copy-to` is broken.
    pub(super) fn shows_broken_link(&self) -> bool {
        self.status.active_index == Some(BROKEN_LINK)
    }

    /// Changes what the hook remembers, and stores it.
    pub(super) fn remember(&mut self, change: impl FnOnce(&mut HookMemory)) {
        let before = self.memory.clone();
        change(&mut self.memory);
        if self.memory != before {
            self.store();
        }
    }

    /// Changes the report.
    pub(super) fn show(&mut self, change: impl FnOnce(&mut HookStatus)) {
        change(&mut self.status);
        self.reporter.update(with_memory(&self.status, &self.memory));
    }

    pub(super) fn show_state(&mut self, state: HookState) {
        self.show(|status| status.state = state);
    }

    /// Notes that nothing has changed between the latest run and this place.
    pub(super) fn pass(&mut self, place: &LogPlace) {
        match &mut self.memory.failure {
            Some(failure) => failure.index = place.index,
            None if self.memory.done_index == place.index => {}
            None => {
                self.memory.done_index = place.index;
                if clock::now() >= self.stored_at + STORE_EVERY {
                    self.store();
                }
            }
        }
    }

    /// Records a run that succeeded after all changes up to this place.
    pub(super) fn succeed(&mut self, record: RunRecord, place: LogPlace) {
        (self.memory.cluster_id, self.memory.recoveries) = (place.cluster_id, place.recoveries);
        self.memory.done_index = place.index;
        self.memory.runs += 1;
        let had_failed = self.memory.failure.take().is_some();
        if had_failed || self.hook.host == HookHost::Service {
            say(format_args!("hook {}: succeeded ({})", self.hook.name, record.logged.cause));
        }
        self.log(record);
    }

    /// Records a run that failed. Returns the pause before the next try.
    pub(super) fn fail(&mut self, mut record: RunRecord, failure: StepFailure) -> Duration {
        let StepFailure { step, mut text } = failure;
        text.truncate(text.floor_char_boundary(FAILURE_BYTES_MAX));
        let (former, index) = (self.memory.failure.take(), record.logged.index);
        let is_waiting = matches!(step, HookStep::Wait | HookStep::Turn);
        let same = former.filter(|former| former.step == step);
        if let Some(former) = &same
            && is_waiting
            && record.logged.request.is_none()
        {
            self.memory.failure = Some(HookFailure { step, index, count: former.count, text });
            return LOOK_AGAIN;
        }
        let count = same.map_or(0, |former| former.count) + 1;
        let pause = if is_waiting { LOOK_AGAIN } else { backoff(count) };
        say(format_args!(
            "hook {}: {}. Next try in {} s.",
            self.hook.name,
            inert(&text),
            pause.as_secs()
        ));
        (record.logged.failed, record.logged.error) = (Some(step), Some(text.clone()));
        self.memory.failure = Some(HookFailure { step, index, count, text });
        (self.memory.runs, self.memory.failures) = (self.memory.runs + 1, self.memory.failures + 1);
        self.log(record);
        pause
    }

    /// Reports that the hook is held up by another host, while its run goes on waiting.
    pub(super) fn hold_up(&mut self, index: u64, text: String) {
        self.show(|it| {
            it.failure = Some(HookFailure { step: HookStep::Turn, index, count: 1, text });
        });
    }

    fn log(&mut self, record: RunRecord) {
        let RunRecord { began, mut logged } = record;
        logged.took_ms = millis(clock::now().saturating_duration_since(began));
        self.memory.last_run_ms = Some(wall_ms());
        self.store();
        if let Some(directory) = self.directory {
            self.warn(directory.append(&logged));
            self.warn(logged.request.map_or(Ok(()), |number| directory.answer(number)));
        }
    }

    fn store(&mut self) {
        self.stored_at = clock::now();
        self.warn(self.directory.map_or(Ok(()), |directory| directory.store(&self.memory)));
    }

    /// A full disk must not stop a hook. It only makes it run once more after a restart.
    fn warn(&self, written: io::Result<()>) {
        if let (Err(error), Some(directory)) = (written, self.directory) {
            let (name, path) = (&self.hook.name, directory.0.display());
            say(format_args!("hook {name}: cannot write to {path}: {error}"));
        }
    }

    /// Ends the reports. The daemon shows the hook as stopped unless a runner takes it up again soon.
    pub(super) fn close(mut self) {
        self.store();
        self.reporter.finish();
    }

    /// Ends the reports, and makes the daemon forget the hook.
    pub(super) fn close_for_good(self) {
        let hook = self.hook;
        self.close();
        if hook.host == HookHost::Foreground {
            // If this fails, the daemon soon forgets it anyway.
            let _ = hook_reports::clear(&hook.target, &hook.name);
        } else if let Err(error) = removals::announce(&hook.target, &hook.name) {
            say(format_args!("hook {}: {error}", hook.name));
        }
    }
}

/// The report about a hook that has not run yet.
#[must_use]
pub fn first_status(hook: &Hook) -> HookStatus {
    let path = hook.job.path.clone();
    HookStatus {
        name: hook.name.clone(),
        trigger: if path.is_some() { HookTrigger::Changes } else { HookTrigger::Status },
        path,
        state: HookState::Pending,
        is_transient: hook.host == HookHost::Foreground,
        ..HookStatus::default()
    }
}

fn with_memory(status: &HookStatus, memory: &HookMemory) -> HookStatus {
    HookStatus {
        done_index: memory.done_index,
        runs: memory.runs,
        failures: memory.failures,
        last_run_ms: memory.last_run_ms,
        failure: status.failure.clone().or_else(|| memory.failure.clone()),
        ..status.clone()
    }
}

/// The time in milliseconds since 1970.
#[must_use]
pub fn wall_ms() -> u64 {
    millis(clock::wall())
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
