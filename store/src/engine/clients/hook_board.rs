//! The latest report of each hook on this host, for `status` and for other nodes.
//!
//! The runners of hooks report regularly, so a hook whose reports end counts as stopped. A *transient* hook, such as
//! that of a `pickbox run` in the foreground, is forgotten instead. The others are stored for the next run, and listed
//! in the *roster*, the agreed list from which a replaced host learns which hooks it lacks. Times are milliseconds of
//! this run.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::Index;
use pickbox_types::hook_status::{
    FAILURE_BYTES_MAX, HOOKS_MAX, HookState, HookStatus, REPORT_EVERY_MS, SILENT_MS,
};
use pickbox_types::name::RelPath;
use pickbox_types::why::cut_to;

use crate::engine::clients::mirror_board::advanced;
use crate::engine::clients::recent_changes::RecentChanges;

/// Most removals that wait for a majority. A further hook counts as missing, and has to be removed again.
const REMOVED_MAX: usize = 4 * HOOKS_MAX;

#[derive(Debug)]
struct KnownHook {
    status: HookStatus,
    /// When it counts as stopped; `None` once it does.
    until_ms: Option<u64>,
    /// No later entry has changed anything at or below its path.
    changed: Index,
}

impl KnownHook {
    fn new(status: HookStatus, now_ms: u64, changed: Index) -> Self {
        Self { status, until_ms: Some(now_ms + SILENT_MS), changed }
    }

    /// The last entry at which the hook's path is still as it was at `index`. A runner hears only of the changes of its
    /// path, so without this it would seem to fall behind whenever another path changes.
    fn advanced(&self, index: u64, changes: &RecentChanges, applied: Index) -> u64 {
        // A hook without a path runs on changes of the cluster's status, so no entry says anything about it.
        let Some(path) = &self.status.path else { return index };
        // Nothing has changed there since. This holds even if the recent changes no longer reach back to `index`.
        if index >= self.changed.get() {
            return index.max(applied.get());
        }
        // If the next change is forgotten, nothing more can be claimed.
        changes.next_change(path, Index::new(index)).map_or(index, |next| next.get() - 1)
    }
}

/// The newest entry that may have changed the path of a hook. If no remembered change did, it may be the last forgotten
/// one.
fn last_change(status: &HookStatus, changes: &RecentChanges) -> Index {
    let known = status.path.as_ref().and_then(|path| changes.last_change(path, Index::ZERO));
    known.unwrap_or(changes.floor)
}

/// The hooks of this host.
#[derive(Debug, Default)]
pub(super) struct HookBoard {
    hooks: BTreeMap<String, KnownHook>,
    /// The hooks that were removed on purpose, until the log has that.
    removed: BTreeSet<String>,
    /// When the time was last looked at.
    now_ms: u64,
    is_unsaved: bool,
}

impl HookBoard {
    /// The hooks that a former run stored. They are pending until their runners report, or are late.
    pub(super) fn of(
        stored: Vec<HookStatus>,
        removed: BTreeSet<String>,
        changes: &RecentChanges,
    ) -> Self {
        let known = |status: HookStatus| {
            let name = status.name.clone();
            let last = last_change(&status, changes);
            (name, KnownHook::new(HookStatus { state: HookState::Pending, ..status }, 0, last))
        };
        Self { hooks: stored.into_iter().map(known).collect(), removed, ..Self::default() }
    }

    /// Takes a report. Returns false if there is no room for another hook.
    pub(super) fn set(
        &mut self,
        mut status: HookStatus,
        now_ms: u64,
        changes: &RecentChanges,
    ) -> bool {
        self.pass_time(now_ms);
        let former = self.hooks.get(&status.name);
        // The limit bounds memory and the status. A known hook takes no more room, and would count as stopped if its
        // reports were refused.
        if former.is_none() && self.hooks.len() >= HOOKS_MAX {
            return false;
        }
        if let Some(failure) = &mut status.failure {
            // It is shown in one line.
            failure.text = failure.text.split_ascii_whitespace().collect::<Vec<_>>().join(" ");
            cut_to(&mut failure.text, FAILURE_BYTES_MAX);
        }
        // Only a new trigger, path or failure is stored, or each regular report would cause a synced write.
        self.is_unsaved |= status.needs_saving(former.map(|hook| &hook.status));
        if !status.is_transient {
            // The hook is back, so a removal that is still waiting must not take it off the roster. A transient hook of
            // that name is not the removed one: when it ended, the roster would report that one as missing.
            self.is_unsaved |= self.removed.remove(&status.name);
        }
        // For an unchanged path the entry is known already, and more exactly than a search of the recent changes tells.
        let same_path = former.filter(|hook| hook.status.path == status.path);
        let last = same_path.map_or_else(|| last_change(&status, changes), |hook| hook.changed);
        self.hooks.insert(status.name.clone(), KnownHook::new(status, now_ms, last));
        true
    }

    /// Removes a hook, and remembers the removal until the roster has it: otherwise the hook would be reported as
    /// missing. `may_be_listed` says whether the roster may have the hook even without a report, as on a replaced host.
    /// Assuming that always would only cost a needless write and entry.
    pub(super) fn clear(&mut self, name: &str, may_be_listed: bool) {
        // A transient hook is neither stored nor in the roster, so its removal needs no write and no entry.
        let is_lasting =
            self.hooks.remove(name).map_or(may_be_listed, |hook| !hook.status.is_transient);
        self.is_unsaved |= is_lasting;
        // The removals are kept in memory and stored. Without the limit they could grow while there is no majority.
        if is_lasting && self.removed.len() < REMOVED_MAX {
            self.removed.insert(name.to_owned());
        }
    }

    /// The removals that the log may lack.
    pub(super) fn removed(&self) -> &BTreeSet<String> {
        &self.removed
    }

    /// Forgets the removals that have reached the roster.
    pub(super) fn confirm_removals(&mut self, names: &BTreeSet<String>) {
        for name in names {
            self.is_unsaved |= self.removed.remove(name);
        }
    }

    /// The latest reports.
    pub(super) fn reports(&self) -> impl Iterator<Item = &HookStatus> {
        self.hooks.values().map(|hook| &hook.status)
    }

    /// Notes which hooks an entry concerns. `changes` must still have its changes.
    pub(super) fn note_entry(&mut self, index: Index, changes: &RecentChanges) {
        for KnownHook { status, changed, .. } in self.hooks.values_mut() {
            let found = status.path.as_ref().and_then(|path| changes.last_change(path, index));
            *changed = found.unwrap_or(*changed);
        }
    }

    /// Works out anew when each path last changed, because entries were skipped and may have changed any path.
    pub(super) fn start_over(&mut self, changes: &RecentChanges) {
        for hook in self.hooks.values_mut() {
            hook.changed = last_change(&hook.status, changes);
        }
    }

    /// Stops the hooks whose reports have ended, and forgets the transient ones among them.
    pub(super) fn pass_time(&mut self, now_ms: u64) {
        // A daemon that misses its own timer by far was frozen, and could not take reports. So the silence is not the
        // runners' fault, and each running hook gets its full time again.
        let was_frozen = now_ms > self.now_ms + 2 * REPORT_EVERY_MS;
        self.now_ms = now_ms;
        self.hooks.retain(|_, hook| {
            let until_ms = hook.until_ms.map(|ms| if was_frozen { now_ms + SILENT_MS } else { ms });
            hook.until_ms = until_ms.filter(|until_ms| now_ms < *until_ms);
            // A silent hook that is meant to last stays, so that `status` shows it as stopped. A transient one has
            // ended with its command, and would be a false alarm for ever.
            hook.until_ms.is_some() || !hook.status.is_transient
        });
    }

    /// When [`Self::pass_time`] has to be called.
    pub(super) fn due_ms(&self) -> Option<u64> {
        let expects_reports = self.hooks.values().any(|hook| hook.until_ms.is_some());
        expects_reports.then_some(self.now_ms + REPORT_EVERY_MS)
    }

    /// The hooks as clients and other nodes see them. `has_link` tells whether a path leads through a symlink: then a
    /// change anywhere in the folder may concern the hook.
    pub(super) fn statuses(
        &self,
        changes: &RecentChanges,
        applied: Index,
        has_link: impl Fn(&RelPath) -> bool,
    ) -> Vec<HookStatus> {
        let shown = |hook: &KnownHook| {
            let is_indirect = hook.status.path.as_ref().is_some_and(&has_link);
            let advance = |index| {
                if is_indirect {
                    advanced(&RelPath::root(), index, changes, applied)
                } else {
                    hook.advanced(index, changes, applied)
                }
            };
            let mut status = hook.status.clone();
            if hook.until_ms.is_none() {
                status.state = HookState::Stopped;
            }
            // Zero means that the command has never succeeded, which a higher index would claim.
            if status.done_index > 0 {
                status.done_index = advance(status.done_index);
            }
            if let Some(failure) = &mut status.failure {
                // The failure holds until the path changes again. With its old index, those who ask about a later entry
                // would take the hook for not yet run instead of failed.
                failure.index = advance(failure.index);
            }
            status
        };
        self.hooks.values().map(shown).collect()
    }

    /// The hooks to store, if the stored ones are out of date.
    pub(super) fn unsaved(&self) -> Option<Vec<&HookStatus>> {
        self.is_unsaved.then(|| self.reports().filter(|status| !status.is_transient).collect())
    }

    pub(super) fn mark_saved(&mut self) {
        self.is_unsaved = false;
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::NodeId;
    use pickbox_types::hook_status::{HookFailure, HookStep};
    use proptest::prelude::*;

    use super::*;
    use crate::agreed::world::rel;
    use crate::engine::clients::recent_changes::PathChange;

    fn hook(name: &str) -> HookStatus {
        let (name, path) = (name.to_owned(), Some(rel("site")));
        HookStatus { name, path, state: HookState::Idle, ..HookStatus::default() }
    }

    fn failed(index: u64, text: &str) -> HookStatus {
        let failure = HookFailure { step: HookStep::Check, index, count: 1, text: text.to_owned() };
        HookStatus { failure: Some(failure), ..hook("a") }
    }

    fn states(board: &mut HookBoard, now_ms: u64) -> Vec<HookState> {
        board.pass_time(now_ms);
        let statuses = board.statuses(&RecentChanges::default(), Index::ZERO, |_| false);
        statuses.iter().map(|status| status.state).collect()
    }

    #[test]
    fn a_hook_stops_when_its_reports_end_but_not_while_the_daemon_is_frozen() {
        use HookState::{Idle, Pending, Stopped};
        let changes = RecentChanges::default();
        let mut board = HookBoard::of(vec![hook("a")], BTreeSet::new(), &changes);
        board.set(HookStatus { is_transient: true, ..hook("b") }, 0, &changes);
        for now_ms in [0, 10, 11, 12].map(|count| count * REPORT_EVERY_MS) {
            assert_eq!(states(&mut board, now_ms), [Pending, Idle], "{now_ms}");
        }
        assert_eq!(states(&mut board, 13 * REPORT_EVERY_MS), [Stopped]);
        assert_eq!(
            (states(&mut board, 99 * REPORT_EVERY_MS), board.due_ms()),
            (vec![Stopped], None)
        );
        board.set(hook("a"), 200 * REPORT_EVERY_MS, &changes);
        assert_eq!(states(&mut board, 201 * REPORT_EVERY_MS), [Idle]);
    }

    #[test]
    fn only_other_hooks_and_other_failures_are_written() {
        let (mut board, changes) = (HookBoard::default(), RecentChanges::default());
        for (status, stored) in [
            (HookStatus { is_transient: true, ..hook("b") }, None),
            (hook("a"), Some(1)),
            (HookStatus { done_index: 5, runs: 1, ..hook("a") }, None),
            (failed(6, "bad\nline"), Some(1)),
            (failed(7, "bad\nline"), None),
            (hook("a"), Some(1)),
        ] {
            assert!(board.set(status.clone(), 0, &changes));
            assert_eq!(board.unsaved().map(|hooks| hooks.len()), stored, "{status:?}");
            board.mark_saved();
        }
        board.clear("b", false);
        assert_eq!(board.unsaved(), None);
        board.clear("a", false);
        assert_eq!(board.unsaved(), Some(Vec::new()));
    }

    #[test]
    fn the_number_of_hooks_is_limited() {
        let (mut board, changes) = (HookBoard::default(), RecentChanges::default());
        let taken = (0..=HOOKS_MAX).filter(|name| board.set(hook(&name.to_string()), 0, &changes));
        assert_eq!(taken.count(), HOOKS_MAX);
        assert!(board.set(hook("0"), 0, &changes));
    }

    proptest! {
        #[test]
        fn an_index_advances_up_to_the_next_change_of_the_path(
            concerns in prop::collection::vec(prop::bool::weighted(0.2), 1..20),
            done in 1..20_u64,
            floor in 0..20_u64,
        ) {
            let (mut board, mut changes) = (HookBoard::default(), RecentChanges::default());
            board.set(hook("a"), 0, &changes);
            let (mut applied, mut next) = (0, None);
            for is_mine in concerns {
                applied += 1;
                let (index, path) = (Index::new(applied), rel(if is_mine { "site/f" } else { "site2" }));
                changes.push(PathChange { index, path, from: None, there: None, by: NodeId::new(1) });
                board.note_entry(index, &changes);
                next = next.or((is_mine && applied > done).then_some(applied));
            }
            changes.begin_at(Index::new(floor.min(applied)));
            board.set(HookStatus { done_index: done, ..failed(done, "") }, 0, &changes);
            board.set(hook("never"), 0, &changes);
            let wanted = match next {
                None => applied.max(done),
                Some(_) if done < floor => done,
                Some(next) => next - 1,
            };
            let shown = board.statuses(&changes, Index::new(applied), |_| false);
            let failure = shown[0].failure.as_ref().unwrap();
            prop_assert_eq!((shown[0].done_index, failure.index, shown[1].done_index), (wanted, wanted, 0));
        }
    }
}
