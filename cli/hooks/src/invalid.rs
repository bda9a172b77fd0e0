//! Reports the hooks that cannot be started, so that `status` shows them and `wait --hooks` fails.

use std::time::{Duration, Instant};

use pickbox_admin::client::Target;
use pickbox_base::text::output::say;
use pickbox_support::clock;
use pickbox_types::hook_status::{HookStatus, REPORT_EVERY_MS, is_hook_name};

use crate::hook::{Hook, short_hash};
use crate::recipients::{candidates, is_same_daemon, owners};
use crate::registry::HookFiles;
use crate::removals;
use crate::reporter::HookReporter;

/// How often the daemons are looked for while no definition changes.
const SEARCH_EVERY: Duration = Duration::from_millis(REPORT_EVERY_MS);
/// So many characters of a file's name go into a substitute name.
const STEM_MAX: usize = 32;

/// A definition that the runner cannot use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct InvalidHook {
    pub(super) files: HookFiles,
    pub(super) why: String,
}

/// The place of a report: a daemon has one for each name.
#[derive(Debug, PartialEq, Eq)]
struct Slot {
    target: Target,
    name: String,
}

impl Slot {
    fn is_at(&self, target: &Target, name: &str) -> bool {
        self.name == name && is_same_daemon(&self.target, target)
    }

    fn is_used_by(&self, running: &[&Hook]) -> bool {
        running.iter().any(|hook| self.is_at(&hook.target, &hook.name))
    }
}

/// The reports about all invalid hooks of this runner.
#[derive(Debug, Default)]
pub(super) struct InvalidReports {
    sent: Vec<(Slot, HookReporter)>,
    /// Reports that have ended, and that a daemon may still show.
    ended: Vec<Slot>,
    /// The hooks of the latest search for daemons, and its time.
    searched: Option<(Vec<InvalidHook>, Instant)>,
}

impl InvalidReports {
    /// Ends the reports of this name before a worker begins its own, which they would overwrite.
    pub(super) fn give_way(&mut self, name: &str) {
        self.end(|slot| slot.name == name);
        self.searched = None;
    }

    /// Ends all reports without telling the daemons, which go on expecting these hooks.
    pub(super) fn abandon(&mut self) {
        self.end(|_| true);
        self.ended.clear();
    }

    /// Makes the daemons show exactly these hooks as invalid.
    pub(super) fn update(&mut self, invalid: Vec<InvalidHook>, running: &[&Hook]) {
        let now = clock::now();
        if self
            .searched
            .as_ref()
            .is_some_and(|(known, at)| *known == invalid && now < *at + SEARCH_EVERY)
        {
            return;
        }
        let wanted: Vec<_> = invalid.iter().flat_map(|hook| reports(hook, running)).collect();
        self.searched = Some((invalid, now));
        self.end(|slot| wanted.iter().all(|(other, _)| other != slot));
        self.ended.retain(|slot| {
            let is_replaced = slot.is_used_by(running)
                || wanted.iter().any(|(it, _)| slot.is_at(&it.target, &it.name));
            !is_replaced && removals::announce(&slot.target, &slot.name).is_err()
        });
        for (slot, status) in wanted {
            self.send(slot, status);
        }
    }

    fn send(&mut self, slot: Slot, status: HookStatus) {
        if let Some((_, reporter)) = self.sent.iter().find(|(known, _)| *known == slot) {
            return reporter.update(status);
        }
        match HookReporter::start(slot.target.clone(), status) {
            Ok(reporter) => self.sent.push((slot, reporter)),
            Err(error) => say(format_args!("hook {}: cannot start a thread: {error}", slot.name)),
        }
    }

    fn end(&mut self, is_over: impl Fn(&Slot) -> bool) {
        for (slot, reporter) in self.sent.extract_if(.., |(slot, _)| is_over(slot)) {
            reporter.finish();
            self.ended.push(slot);
        }
    }
}

/// The report about one hook for each daemon that may miss it.
fn reports(InvalidHook { files, why }: &InvalidHook, running: &[&Hook]) -> Vec<(Slot, HookStatus)> {
    let (owners, memory) = (owners(files), files.state.load());
    let is_guess = owners.is_empty();
    let report = |target| {
        let mut slot = Slot { target, name: files.name.clone() };
        if !is_hook_name(&slot.name) || slot.is_used_by(running) {
            slot.name = substitute_name(files);
        }
        let status = HookStatus {
            runs: memory.runs,
            failures: memory.failures,
            last_run_ms: memory.last_run_ms,
            // If the file is corrected while no runner is there, no worker will replace such a report.
            is_transient: is_guess || slot.name != files.name,
            ..HookStatus::invalid(slot.name.clone(), why)
        };
        (slot, status)
    };
    let targets = if is_guess { candidates(running) } else { owners };
    targets.into_iter().map(report).collect()
}

/// A valid name that no other hook has.
fn substitute_name(files: &HookFiles) -> String {
    let plain = |char: char| if char.is_ascii_alphanumeric() { char } else { '_' };
    let stem: String = files.name.chars().map(plain).take(STEM_MAX).collect();
    format!("{stem}-{}", short_hash([files.definition.as_os_str().as_encoded_bytes()]))
}
