//! The latest report of each hook on a mirror. They are stored, so that a restart does not hide a runner that is gone.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use pickbox_types::hook_status::{HOOKS_MAX, HookState, HookStatus, SILENT_MS};

use crate::state::{load_hooks, store_hooks};

const SILENT: Duration = Duration::from_millis(SILENT_MS);

#[derive(Debug, Default)]
pub(super) struct HookList {
    /// Each report, and when it came.
    hooks: BTreeMap<String, (HookStatus, Instant)>,
    state_dir: Option<PathBuf>,
    is_unsaved: bool,
}

impl HookList {
    /// The hooks of the former run. They are pending until their runners report, or are late.
    pub(super) fn open(state_dir: &Path, now: Instant) -> Self {
        let known = |hook: HookStatus| {
            // The mirror may follow another cluster now, with other indices.
            let status = HookStatus { state: HookState::Pending, done_index: 0, ..hook };
            (status.name.clone(), (status, now))
        };
        let hooks = load_hooks(state_dir).into_iter().map(known).collect();
        Self { hooks, state_dir: Some(state_dir.to_owned()), is_unsaved: false }
    }

    /// Takes a report. Returns false if there is no room for another hook.
    pub(super) fn set(&mut self, status: HookStatus, now: Instant) -> bool {
        self.hooks.retain(|_, (hook, heard)| !hook.is_transient || now < *heard + SILENT);
        let former = self.hooks.get(&status.name);
        if former.is_none() && self.hooks.len() >= HOOKS_MAX {
            return false;
        }
        self.is_unsaved |= status.needs_saving(former.map(|(hook, _)| hook));
        self.hooks.insert(status.name.clone(), (status, now));
        self.save();
        true
    }

    pub(super) fn clear(&mut self, name: &str) {
        self.is_unsaved |= self.hooks.remove(name).is_some_and(|(hook, _)| !hook.is_transient);
        self.save();
    }

    pub(super) fn statuses(&self, now: Instant) -> Vec<HookStatus> {
        let shown = |(hook, heard): &(HookStatus, Instant)| match *heard + SILENT {
            until if now < until => Some(hook.clone()),
            _ if hook.is_transient => None,
            _ => Some(HookStatus { state: HookState::Stopped, ..hook.clone() }),
        };
        self.hooks.values().filter_map(shown).collect()
    }

    /// Writes the hooks if that is needed. After a failure, the next report tries again.
    fn save(&mut self) {
        let Some(state_dir) = self.state_dir.as_ref().filter(|_| self.is_unsaved) else { return };
        let lasting = self.hooks.values().map(|(hook, _)| hook).filter(|hook| !hook.is_transient);
        match store_hooks(state_dir, &lasting.collect::<Vec<_>>()) {
            Ok(()) => self.is_unsaved = false,
            Err(error) => log::warn!("event=hooks_not_saved error=\"{error}\""),
        }
    }
}

#[cfg(test)]
mod tests {
    use pickbox_support::clock;

    use super::*;

    #[test]
    fn a_hook_whose_runner_does_not_return_after_a_restart_is_stopped() {
        let (state, now) = (tempfile::tempdir().unwrap(), clock::now());
        let mut list = HookList::open(state.path(), now);
        for name in ["transient", "reload", "removed"] {
            let (name, is_transient) = (name.to_owned(), name == "transient");
            list.set(HookStatus { name, is_transient, ..HookStatus::default() }, now);
        }
        list.clear("removed");
        let list = HookList::open(state.path(), now);
        for (time, state) in [(now, HookState::Pending), (now + SILENT, HookState::Stopped)] {
            let shown = list.statuses(time).into_iter().map(|hook| (hook.name, hook.state));
            assert_eq!(shown.collect::<Vec<_>>(), [("reload".to_owned(), state)]);
        }
    }
}
