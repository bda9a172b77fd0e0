//! Takes the reports of the runners of hooks, and stores them for the next run. So a restart of the daemon does not
//! hide a hook that fails, or whose runner does not come back.

use std::collections::BTreeSet;

use pickbox_types::hook_status::HookStatus;
use pickbox_types::name::RelPath;
use pickbox_types::record::{Body, FileId};
use pickbox_types::requests::Answer;

use crate::engine::clients::hook_board::HookBoard;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::state_file::{self, Survives};

/// The file of the state directory with the hooks, except for transient ones, which end with their runner. It also has
/// the removals that have not reached the *roster* yet, the agreed list of each host's hooks.
const HOOKS_FILE: &str = "hook-reports";

impl Engine {
    /// Reads the hooks of the former run.
    pub(in crate::engine) fn load_hooks(&mut self) -> Result<(), Fatal> {
        let dir = self.disk.state.dir()?;
        let mut stored = state_file::load(&dir, HOOKS_FILE)?;
        if stored.is_none() {
            // A file from version 0.4.0 or earlier has only the hooks, without removals.
            stored = state_file::load(&dir, HOOKS_FILE)?.map(|hooks| (hooks, BTreeSet::new()));
        }
        match stored {
            Some((hooks, removed)) => {
                self.clients.hooks = HookBoard::of(hooks, removed, &self.clients.changes);
            }
            // The file is damaged; a missing one loads as empty. The daemon starts all the same: running hooks report
            // again.
            None => log::error!("event=hooks_damaged file={HOOKS_FILE}"),
        }
        Ok(())
    }

    /// Takes the report of a hook. The answer does not wait for the log, so hooks work without a majority.
    pub(super) fn set_hook(&mut self, status: HookStatus) -> Answer {
        if !self.clients.hooks.set(status, self.clock.now_ms, &self.clients.changes) {
            return Answer::TooManyHooks;
        }
        self.save_hooks();
        self.update_roster();
        Answer::HookNoted
    }

    /// Removes a hook on purpose, so that it does not count as missing.
    pub(super) fn clear_hook(&mut self, name: &str) -> Answer {
        // Until the node is live (has replayed its log), the roster is out of date and may lack the hook. A needless
        // removal does no harm, but after a lost one the hook would be reported as missing. `listed_name` is this
        // host's name as a member, by which the roster goes.
        let may_be_listed =
            !self.is_live() || self.index.hook_roster().has(self.listed_name(), name);
        self.clients.hooks.clear(name, may_be_listed);
        self.save_hooks();
        self.update_roster();
        Answer::HookNoted
    }

    pub(super) fn hook_statuses(&mut self) -> Vec<HookStatus> {
        self.clients.hooks.pass_time(self.clock.now_ms);
        // A path through a symlink counts as changed by every entry. If the index fails, that is the safe assumption.
        // Otherwise the hook could be shown as done with a change at the link's target that it has not seen.
        let has_link = |path: &RelPath| self.has_link_on_way(path).unwrap_or(true);
        self.clients.hooks.statuses(&self.clients.changes, self.index.position().index, has_link)
    }

    /// Whether a path is a symlink or leads through one, in the log.
    fn has_link_on_way(&self, path: &RelPath) -> Result<bool, Fatal> {
        let mut at = FileId::ROOT;
        for name in path.names() {
            let Some(id) = self.index.lookup(at, &name)? else { break };
            if self
                .index
                .record(id)?
                .is_some_and(|record| matches!(record.body, Body::Symlink { .. }))
            {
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
