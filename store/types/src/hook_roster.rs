//! The hooks that each host is meant to have: their names and paths, but never a command.
//!
//! The roster is agreed state, so it outlives the disk of a host. Each daemon enters the hooks that are reported to it.
//! Silence never takes one out.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::hook_status::{HOOKS_MAX, HookState, HookStatus, HookTrigger, is_hook_name};
use crate::name::RelPath;
use crate::turnover::HostFate;

/// The most bytes of the roster. A hook for which there is no room runs without being remembered.
pub const ROSTER_BYTES_MAX: usize = 96 * 1024;
/// Upper bound for the encoding of a hook without its name, its path and the name of its host.
const FIXED_BYTES: usize = 8;

/// The path that a hook follows; `None` if it follows the status.
type Followed = Option<RelPath>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ListedHook {
    path: Followed,
    /// Whether its host was replaced, and it has not run there since.
    is_inherited: bool,
}

/// A change of the roster. It is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RosterChange {
    /// The news of the host that proposes it.
    Report {
        /// The hooks that were removed on purpose.
        removed: BTreeSet<String>,
        /// Those that are new or back, or follow another path.
        present: BTreeMap<String, Followed>,
    },
    /// The admin gives up a hook of any host.
    Forget(HostHook),
}

/// One hook of one host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct HostHook {
    /// The name of the node.
    pub node: String,
    /// The name of the hook.
    pub name: String,
}

/// The hooks of all hosts, by the name of the node and then their own.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HookRoster(BTreeMap<String, BTreeMap<String, ListedHook>>);

fn bytes_of(node: &str, name: &str, path: Option<&RelPath>) -> usize {
    FIXED_BYTES + node.len() + name.len() + path.map_or(0, |it| it.as_bytes().len())
}

impl HookRoster {
    fn get(&self, node: &str, name: &str) -> Option<&ListedHook> {
        self.0.get(node)?.get(name)
    }

    /// Whether a host is meant to have a hook.
    #[must_use]
    pub fn has(&self, node: &str, name: &str) -> bool {
        self.get(node, name).is_some()
    }

    /// Whether any host is meant to have a hook that follows the status.
    #[must_use]
    pub fn has_alerts(&self) -> bool {
        self.0.values().flat_map(BTreeMap::values).any(|it| it.path.is_none())
    }

    /// The hooks of a host, as they are shown if nothing reports them.
    pub fn unreported(&self, node: &str) -> impl Iterator<Item = HookStatus> {
        self.0.get(node).into_iter().flatten().map(|(name, ListedHook { path, .. })| HookStatus {
            name: name.clone(),
            trigger: if path.is_some() { HookTrigger::Changes } else { HookTrigger::Status },
            path: path.clone(),
            state: HookState::Stopped,
            ..HookStatus::default()
        })
    }

    /// Whether a replaced host has this hook again, but it has not done its job there yet.
    #[must_use]
    pub fn awaits_run(&self, node: &str, report: &HookStatus) -> bool {
        !report.has_run() && self.get(node, &report.name).is_some_and(|it| it.is_inherited)
    }

    /// What a host with these reports has to enter, as far as there is room.
    #[must_use]
    pub fn news<'a>(
        &self,
        node: &str,
        reports: impl Iterator<Item = &'a HookStatus>,
    ) -> BTreeMap<String, Followed> {
        let is_news = |report: &&HookStatus| match self.get(node, &report.name) {
            _ if report.is_transient => false,
            None => true,
            Some(listed) if listed.is_inherited => report.has_run(),
            Some(listed) => listed.path != report.path && !report.is_invalid(),
        };
        let news =
            reports.filter(is_news).filter(|it| self.admits(node, &it.name, it.path.as_ref()));
        news.map(|it| (it.name.clone(), it.path.clone())).collect()
    }

    /// Whether a hook can be entered with this path.
    #[must_use]
    pub fn admits(&self, node: &str, name: &str, path: Option<&RelPath>) -> bool {
        let freed = self.get(node, name).map(|it| bytes_of(node, name, it.path.as_ref()));
        is_hook_name(name)
            && (freed.is_some() || self.0.get(node).is_none_or(|all| all.len() < HOOKS_MAX))
            && self.bytes() + bytes_of(node, name, path) <= ROSTER_BYTES_MAX + freed.unwrap_or(0)
    }

    /// Applies a change that the node `origin` has proposed.
    pub fn apply(&mut self, change: &RosterChange, origin: &str) {
        match change {
            RosterChange::Forget(HostHook { node, name }) => self.remove(node, name),
            RosterChange::Report { removed, present } => {
                for name in removed {
                    self.remove(origin, name);
                }
                for (name, path) in present.iter().take(HOOKS_MAX) {
                    if self.admits(origin, name, path.as_ref()) {
                        let hook = ListedHook { path: path.clone(), is_inherited: false };
                        self.0.entry(origin.to_owned()).or_default().insert(name.clone(), hook);
                    }
                }
            }
        }
    }

    fn remove(&mut self, node: &str, name: &str) {
        let Some(hooks) = self.0.get_mut(node) else { return };
        hooks.remove(name);
        if hooks.is_empty() {
            self.0.remove(node);
        }
    }

    /// Takes up a change of the members.
    pub fn follow_members(&mut self, fate: impl Fn(&str) -> HostFate) {
        self.0.retain(|node, _| fate(node) != HostFate::Removed);
        for (node, hooks) in &mut self.0 {
            if fate(node) == HostFate::Replaced {
                for hook in hooks.values_mut() {
                    hook.is_inherited = true;
                }
            }
        }
    }

    /// Whether a log can have produced it.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        let is_sound = |hooks: &BTreeMap<String, _>| {
            (1..=HOOKS_MAX).contains(&hooks.len()) && hooks.keys().all(|name| is_hook_name(name))
        };
        self.bytes() <= ROSTER_BYTES_MAX && self.0.values().all(is_sound)
    }

    fn bytes(&self) -> usize {
        let all = self.0.iter().flat_map(|(node, hooks)| {
            hooks.iter().map(move |(name, hook)| bytes_of(node, name, hook.path.as_ref()))
        });
        all.sum()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn hook(name: &str, path: &str) -> HookStatus {
        let (name, path) = (name.to_owned(), RelPath::new(path).ok());
        HookStatus { name, path, state: HookState::Pending, ..HookStatus::default() }
    }

    /// Enters the news of a host, and returns their number.
    fn report(roster: &mut HookRoster, node: &str, reports: &[HookStatus]) -> usize {
        let present = roster.news(node, reports.iter());
        let count = present.len();
        roster.apply(&RosterChange::Report { removed: BTreeSet::new(), present }, node);
        count
    }

    #[test]
    fn a_replaced_host_owes_each_hook_until_it_has_run() {
        let mut roster = HookRoster::default();
        let alert = HookStatus { trigger: HookTrigger::Status, path: None, ..hook("page", "") };
        let mut all =
            [hook("tls", "cert"), alert, HookStatus { is_transient: true, ..hook("run", "") }];
        assert_eq!(report(&mut roster, "a", &all), 2);
        assert_eq!(report(&mut roster, "a", &[HookStatus::invalid("tls".into(), "typo")]), 0);
        roster.follow_members(|_| HostFate::Lost);
        roster.follow_members(|_| HostFate::Replaced);
        assert_eq!(report(&mut roster, "a", &all), 0);
        assert_eq!(all.each_ref().map(|it| roster.awaits_run("a", it)), [true, true, false]);
        (all[0].done_index, all[1].state) = (7, HookState::Idle);
        assert_eq!(report(&mut roster, "a", &all), 2);
        assert!(!roster.awaits_run("a", &hook("tls", "cert")));
        roster.follow_members(|_| HostFate::Removed);
        assert_eq!(roster, HookRoster::default());
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn the_roster_stays_within_its_limits_and_nothing_is_reported_twice(
            rounds in prop::collection::vec(("[a-c]", 0..40_usize, 0..=HOOKS_MAX, 0..20_usize), 1..6),
        ) {
            let mut roster = HookRoster::default();
            for (node, first, count, depth) in rounds {
                let path = vec!["n".repeat(200); depth].join("/");
                let all: Vec<_> = (first..first + count).map(|it| hook(&it.to_string(), &path)).collect();
                // Shorter paths make room for a second round.
                let counts = [(); 3].map(|()| report(&mut roster, &node, &all));
                prop_assert_eq!(counts[2], 0);
                prop_assert!(roster.is_sound());
                prop_assert!(postcard::to_vec(&roster).unwrap().len() <= ROSTER_BYTES_MAX);
            }
        }
    }
}
