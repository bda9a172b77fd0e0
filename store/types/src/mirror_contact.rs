//! What a node knows of a mirror in addition to its [`MirrorStatus`], whose
//! encoding between nodes cannot grow.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::hook_status::{HookStatus, is_hook_name};
use crate::mirror_status::MirrorStatus;
use crate::mirrors::MIRRORS_MAX;
use crate::why::cut_to;

/// Most failing hooks of all mirrors in one status. Further mirrors still report that some hook fails.
const HOOKS_MAX: usize = 128;
/// Longest error of each, and longest name of a mirror.
const TEXT_BYTES_MAX: usize = 512;

/// Most runs of one mirror that a node remembers.
pub const RUNS_MAX: usize = 2;
/// A run that was silent for so long has ended.
const RUN_ENDED_MS: u64 = 60_000;
/// Two runs that have reported side by side for so long are on two hosts. Reports take far less on their way.
const SIDE_BY_SIDE_MS: u64 = 2_000;

/// The time in which one process of a mirror has reported to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorRun {
    /// The number that the process has drawn.
    pub id: u64,
    /// Milliseconds since its first report.
    pub first_ms_ago: u64,
    /// Milliseconds since it was certainly still running.
    pub last_ms_ago: u64,
}

/// One node's latest contact with a mirror. Its time survives a restart of the node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorContact {
    /// The name of the mirror.
    pub name: String,
    /// Whether the mirror has ever reported to this node.
    pub has_reported: bool,
    /// Milliseconds since it last did, or else since this node learned of it.
    pub ms_ago: u64,
    /// The hooks that needed attention in that report, without their paths.
    pub failing_hooks: Vec<HookStatus>,
    /// Its latest runs.
    pub runs: Vec<MirrorRun>,
    /// Whether it has said since that it runs only from time to time. A status has this in a field of its own.
    #[serde(skip)]
    pub has_signed_off: bool,
}

impl MirrorContact {
    /// Adds the time that has passed since the node told of it.
    pub fn age_by(&mut self, ms: u64) {
        let of_runs =
            self.runs.iter_mut().flat_map(|run| [&mut run.first_ms_ago, &mut run.last_ms_ago]);
        for age in of_runs.chain([&mut self.ms_ago]) {
            *age = age.saturating_add(ms);
        }
    }
}

/// Finds the mirrors whose key two hosts use. Nothing can be said of their files.
pub fn mark_shared_keys(mirrors: &mut [MirrorStatus], contacts: &[MirrorContact]) {
    let mut by_name = BTreeMap::<&str, BTreeMap<u64, MirrorRun>>::new();
    for (name, run) in contacts.iter().flat_map(|it| it.runs.iter().map(|run| (&it.name, run))) {
        let known = by_name.entry(name).or_default().entry(run.id).or_insert(*run);
        known.first_ms_ago = known.first_ms_ago.max(run.first_ms_ago);
        known.last_ms_ago = known.last_ms_ago.min(run.last_ms_ago);
    }
    let are_side_by_side = |one: &MirrorRun, other: &MirrorRun| {
        let (began, ended) =
            (one.first_ms_ago.min(other.first_ms_ago), one.last_ms_ago.max(other.last_ms_ago));
        one.id < other.id && ended < RUN_ENDED_MS && began >= ended + SIDE_BY_SIDE_MS
    };
    for mirror in mirrors {
        let runs = by_name.remove(mirror.name.as_str()).unwrap_or_default();
        if runs.values().any(|one| runs.values().any(|other| are_side_by_side(one, other))) {
            (mirror.placed_index, mirror.behind) = (0, None);
            mirror.problem = Some(
                "two hosts use the key of this mirror, as after a disk was cloned. On one of them, stop the mirror, \
                 delete mirror.json and key in its state directory, and start it with a new token and another name"
                    .to_owned(),
            );
        }
    }
}

/// Limits the size of the contacts in a status.
pub fn bound(contacts: &mut Vec<MirrorContact>) {
    contacts.truncate(MIRRORS_MAX);
    let mut room = HOOKS_MAX;
    for MirrorContact { name, failing_hooks, runs, .. } in contacts {
        runs.truncate(RUNS_MAX);
        cut_to(name, TEXT_BYTES_MAX);
        failing_hooks.retain(|hook| is_hook_name(&hook.name));
        failing_hooks.truncate(room);
        room -= failing_hooks.len();
        for hook in failing_hooks {
            hook.path = None;
            if let Some(failure) = &mut hook.failure {
                cut_to(&mut failure.text, TEXT_BYTES_MAX);
                failure.text = failure.text.replace(char::is_control, " ");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each run is its number and the ages of its first and last report in seconds, as one node knows them.
    fn is_shared(runs: &[(u64, u64, u64)]) -> bool {
        let contact = |&(id, first, last): &(u64, u64, u64)| MirrorContact {
            runs: vec![MirrorRun { id, first_ms_ago: first * 1_000, last_ms_ago: last * 1_000 }],
            ..MirrorContact::default()
        };
        let mut mirrors = [MirrorStatus { placed_index: 9, ..MirrorStatus::default() }];
        mark_shared_keys(&mut mirrors, &runs.iter().map(contact).collect::<Vec<_>>());
        assert_eq!(mirrors[0].problem.is_some(), mirrors[0].placed_index == 0);
        mirrors[0].problem.is_some()
    }

    #[test]
    fn only_runs_that_overlap_are_two_hosts() {
        assert!(!is_shared(&[(1, 50, 20), (2, 20, 0)]), "a restart");
        assert!(!is_shared(&[(1, 50, 10), (1, 30, 0)]), "a change of the node");
        assert!(is_shared(&[(1, 50, 40), (2, 20, 0), (1, 10, 9)]));
        assert!(!is_shared(&[(1, 500, 70), (2, 200, 0)]), "the clone has stopped");
    }
}
