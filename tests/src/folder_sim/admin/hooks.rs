//! Hooks that are reported and removed, and what the cluster must remember of them.

use std::collections::BTreeSet;

use pickbox_types::alert_board::{BoardChange, SentAlert};
use pickbox_types::hook_roster::HostHook;
use pickbox_types::hook_status::{HookState, HookStatus, HookTrigger};
use pickbox_types::requests::Query;

use super::draws::Drawer;
use crate::folder_sim::features::Feature;
use crate::folder_sim::world::World;

/// The hook that follows the status.
const ALERT: &str = "mail";
const NAMES: [&str; 3] = [ALERT, "nginx", "tls"];
/// The hook of a `pickbox run`.
const TRANSIENT: &str = "run";

/// The hooks that the administrator has dealt with.
#[derive(Debug, Default)]
pub(super) struct HookLedger {
    /// Those that it has seen in the roster.
    listed: BTreeSet<HostHook>,
    /// Those that it has ever tried to remove.
    given_up: BTreeSet<HostHook>,
}

impl HookLedger {
    /// What still holds when the log has lost entries.
    pub(super) fn without_log(&self) -> Self {
        Self { listed: BTreeSet::new(), given_up: self.given_up.clone() }
    }
}

impl Drawer<'_> {
    pub(super) fn set_hook(&mut self) -> Query {
        let hook = self.hook_of(self.at);
        let is_transient = self.world.random.per_mille(100);
        let name = if is_transient { TRANSIENT.to_owned() } else { hook.name.clone() };
        if self.world.log.state().hook_roster().has(&hook.node, &hook.name) {
            self.world.admin.hooks.listed.insert(hook);
        }
        let (path, is_alert) = (self.path(), name == ALERT);
        Query::SetHook(Box::new(HookStatus {
            name,
            trigger: if is_alert { HookTrigger::Status } else { HookTrigger::Changes },
            path: (!is_alert).then_some(path),
            state: HookState::Pending,
            done_index: self.world.random.between(0, 1),
            is_transient,
            ..HookStatus::default()
        }))
    }

    pub(super) fn clear_hook(&mut self) -> Query {
        Query::ClearHook(self.give_up_hook(self.at).name)
    }

    pub(super) fn forget_hook(&mut self) -> Query {
        let at = self.world.random.below(self.world.hosts.len());
        Query::ForgetHook(self.give_up_hook(at))
    }

    pub(super) fn change_alerts(&mut self) -> Query {
        let facts: BTreeSet<_> = (0..self.world.random.between(0, 3)).collect();
        Query::ChangeAlerts(if facts.is_empty() {
            BoardChange::Stopping
        } else {
            BoardChange::Sent(SentAlert { hook: ALERT.to_owned(), facts, ..SentAlert::default() })
        })
    }

    fn give_up_hook(&mut self, at: usize) -> HostHook {
        let hook = self.hook_of(at);
        self.world.admin.hooks.given_up.insert(hook.clone());
        hook
    }

    fn hook_of(&mut self, at: usize) -> HostHook {
        let name = NAMES[self.world.random.below(NAMES.len())].to_owned();
        HostHook { node: self.world.hosts[at].name(), name }
    }
}

impl World {
    /// At rest each host shows exactly the hooks that the roster has for it, and no fault has taken one out of that.
    pub(in crate::folder_sim) fn check_hooks(&mut self) -> Result<(), String> {
        if !self.features.has(Feature::Hooks) {
            return Ok(());
        }
        let roster = self.log.state().hook_roster();
        for host in &mut self.hosts {
            let (node, shown) = (host.name(), host.status(self.now_us)?.hooks);
            let lasting = shown.iter().filter(|it| !it.is_transient).map(|it| it.name.clone());
            if !lasting.eq(roster.unreported(&node).map(|it| it.name)) {
                return Err(format!("{node} shows {shown:?}, and the log has {roster:?}"));
            }
        }
        for hook in self.admin.hooks.listed.difference(&self.admin.hooks.given_up) {
            self.report.tally.note("judged: a remembered hook");
            if !roster.has(&hook.node, &hook.name) {
                return Err(format!("the log has lost {hook:?}, which nobody has removed"));
            }
        }
        Ok(())
    }
}
