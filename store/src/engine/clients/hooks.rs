//! Takes the reports of hooks, and stores them for the next run.

use std::collections::BTreeSet;

use pickbox_types::hook_status::HookStatus;
use pickbox_types::name::RelPath;
use pickbox_types::record::{Body, FileId};
use pickbox_types::requests::Answer;

use crate::engine::clients::hook_board::HookBoard;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::state_file::{self, Survives};

/// The file of the state directory with the hooks that are not transient, and the removals that the log may lack.
const HOOKS_FILE: &str = "hook-reports";

impl Engine {
    /// Reads the hooks of the former run.
    pub(in crate::engine) fn load_hooks(&mut self) -> Result<(), Fatal> {
        let dir = self.disk.state.dir()?;
        let mut stored = state_file::load(&dir, HOOKS_FILE)?;
        if stored.is_none() {
            // Up to 0.4.0, the file ends after the hooks.
            stored = state_file::load(&dir, HOOKS_FILE)?.map(|hooks| (hooks, BTreeSet::new()));
        }
        match stored {
            Some((hooks, removed)) => {
                self.clients.hooks = HookBoard::of(hooks, removed, &self.clients.changes);
            }
            None => log::error!("event=hooks_damaged file={HOOKS_FILE}"),
        }
        Ok(())
    }

    pub(super) fn set_hook(&mut self, status: HookStatus) -> Answer {
        if !self.clients.hooks.set(status, self.clock.now_ms, &self.clients.changes) {
            return Answer::TooManyHooks;
        }
        self.save_hooks();
        self.update_roster();
        Answer::HookNoted
    }

    pub(super) fn clear_hook(&mut self, name: &str) -> Answer {
        let may_be_listed =
            !self.is_live() || self.index.hook_roster().has(self.listed_name(), name);
        self.clients.hooks.clear(name, may_be_listed);
        self.save_hooks();
        self.update_roster();
        Answer::HookNoted
    }

    pub(super) fn hook_statuses(&mut self) -> Vec<HookStatus> {
        self.clients.hooks.pass_time(self.clock.now_ms);
        let has_link = |path: &RelPath| self.has_link_on_way(path).unwrap_or(true);
        self.clients.hooks.statuses(&self.clients.changes, self.index.position().index, has_link)
    }

    fn has_link_on_way(&self, path: &RelPath) -> Result<bool, Fatal> {
        let mut at = FileId::ROOT;
        for name in path.names() {
            let Some(id) = self.index.lookup(at, &name)? else { break };
            if self.index.record(id)?.is_some_and(|it| matches!(it.body, Body::Symlink { .. })) {
                return Ok(true);
            }
            at = id;
        }
        Ok(false)
    }

    /// Writes the hooks if that is needed. After a failure, the next report tries again.
    pub(super) fn save_hooks(&mut self) {
        let Some(hooks) = self.clients.hooks.unsaved() else { return };
        let stored = (hooks, self.clients.hooks.removed());
        let save = |dir| state_file::save(&dir, HOOKS_FILE, &stored, Survives::Outage);
        match self.disk.state.dir().map_err(Into::into).and_then(save) {
            Ok(()) => self.clients.hooks.mark_saved(),
            Err(error) => {
                if self.may_log() {
                    log::error!("event=hooks_not_saved error=\"{error}\"");
                }
            }
        }
    }
}
