//! Deletions of this disk before they are proposed (trap T20).
//!
//! They are known only to the node where the files were deleted. The rule is in [`crate::breaker`]. The row of a
//! deleted file is in one of these states:
//!
//! - *fresh*: not weighed yet ([`crate::engine::deletions::weigh`]). The watcher says when it has reported all
//!   deletions that it knows ([`Sighting::DeletionsComplete`](crate::observation::Sighting::DeletionsComplete)), so a
//!   single deletion waits only for that. None is weighed during a walk of the folder, which may find the same inode
//!   elsewhere.
//! - *passed*: in the outbox like any change.
//! - *held*: not proposed before a person approves. The state is stored in the row, so that it survives a restart. It
//!   ends if the file exists again, or is edited or deleted elsewhere.
//! - *approved*: proposed, whatever else is deleted. This state is stored in the row too.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use crate::breaker::{Breaker, HoldRule, WINDOW_MS};
use crate::engine::ports::{HoldChoice, HoldLine};
use crate::name::RelPath;
use crate::placed::{HoldNote, LocalId};
use crate::time::Time;

/// The longest time that deletions wait for the watcher's report to be complete.
const GATHER_MS_MAX: u64 = 10_000;

/// The rows of deleted files whose deletion is not committed, by their state.
#[derive(Debug, Default)]
pub(in crate::engine) struct HeldDeletions {
    pub(in crate::engine) rule: HoldRule,
    pub(in crate::engine) breaker: Breaker,
    pub(in crate::engine) fresh: BTreeSet<LocalId>,
    /// Since when there are fresh rows.
    fresh_ms: u64,
    /// The lone deletion that the fresh ones followed.
    pub(super) escaped: Option<RelPath>,
    /// Whether the watcher may report more deletions at once.
    gathering: bool,
    /// Whether the folder is being walked.
    walking: bool,
    /// The review of fresh deletions that look like too many.
    pub(in crate::engine) doubt: Option<DeletionReview>,
    /// The inodes of deleted files, with their birth times.
    pub(in crate::engine) gone: HashMap<u64, (LocalId, Time)>,
    pub(super) passed: BTreeSet<LocalId>,
    /// How often a row became fresh, passed or held.
    entered: u64,
    pub(super) holds: BTreeMap<u32, HeldRows>,
    /// The hold that takes more deletions, and until when.
    newest: Option<(HoldNote, u64)>,
    /// Whether the holds of the last run were counted by the breaker.
    pub(in crate::engine) has_recalled: bool,
    /// The highest number of all holds so far.
    pub(super) last: u32,
}

/// The rows of one hold.
#[derive(Debug, Default)]
pub(super) struct HeldRows {
    pub(super) since_ms: u64,
    pub(super) rows: BTreeSet<LocalId>,
    /// Lone deletions that these followed.
    pub(super) escaped: Vec<RelPath>,
}

impl HeldDeletions {
    pub(in crate::engine) fn by(rule: HoldRule) -> Self {
        Self { rule, ..Self::default() }
    }

    /// Forgets a row, because its file exists again or its deletion is decided.
    pub(in crate::engine) fn forget(&mut self, id: LocalId) {
        self.fresh.remove(&id);
        self.passed.remove(&id);
        if self.holds.is_empty() {
            return;
        }
        self.holds.retain(|_, held| {
            held.rows.remove(&id);
            !held.rows.is_empty()
        });
    }

    /// Whether the deletion of a row is held.
    pub(in crate::engine) fn is_held(&self, id: LocalId) -> bool {
        self.holds.values().any(|held| held.rows.contains(&id))
    }

    /// Whether the deletion of a row is not weighed yet, or held.
    pub(in crate::engine) fn waits(&self, id: LocalId) -> bool {
        self.is_fresh(id) || self.is_held(id)
    }

    /// The watcher reported a deletion, and may report more.
    pub(in crate::engine) fn gather(&mut self) {
        self.gathering = true;
    }

    /// The watcher has reported all deletions that it knows.
    pub(in crate::engine) fn end_gathering(&mut self) {
        self.gathering = false;
    }

    /// The fresh deletions followed a lone one.
    pub(in crate::engine) fn fresh_began_with(&mut self, path: RelPath) {
        self.escaped = Some(path);
    }

    /// The lone deletions that came before the holds of these rows.
    pub(super) fn escaped_with(&self, rows: &BTreeSet<LocalId>) -> BTreeSet<RelPath> {
        let holds = self.holds.values().filter(|held| !held.rows.is_disjoint(rows));
        holds.flat_map(|held| &held.escaped).cloned().collect()
    }

    pub(in crate::engine) fn walk_started(&mut self) {
        self.walking = true;
    }

    pub(in crate::engine) fn walk_done(&mut self) {
        self.walking = false;
    }

    /// The number of deletions that are not weighed.
    pub(in crate::engine) fn fresh_count(&self) -> usize {
        self.fresh.len()
    }

    /// How often a row became fresh, passed or held. If this grows, values derived from the rows are out of date.
    pub(in crate::engine) fn entered(&self) -> u64 {
        self.entered
    }

    /// Rows whose deletion may be proposed.
    pub(in crate::engine) fn passed(&self) -> &BTreeSet<LocalId> {
        &self.passed
    }

    /// Rows whose deletion is not weighed.
    pub(in crate::engine) fn fresh(&self) -> impl Iterator<Item = LocalId> + '_ {
        self.fresh.iter().copied()
    }

    /// Whether the deletion of a row is not weighed yet.
    pub(in crate::engine) fn is_fresh(&self, id: LocalId) -> bool {
        self.fresh.contains(&id)
    }

    /// Rows whose deletion is held, by their hold.
    pub(in crate::engine) fn held(&self) -> impl Iterator<Item = LocalId> + '_ {
        self.holds.values().flat_map(|held| &held.rows).copied()
    }

    /// The number of held deletions.
    pub(in crate::engine) fn held_count(&self) -> usize {
        self.holds.values().map(|held| held.rows.len()).sum()
    }

    pub(in crate::engine) fn is_due(&self, now_ms: u64) -> bool {
        let waited = now_ms.saturating_sub(self.fresh_ms) >= GATHER_MS_MAX;
        !self.fresh.is_empty() && !self.walking && (!self.gathering || waited)
    }

    pub(super) fn add_fresh(&mut self, id: LocalId, now_ms: u64) {
        if self.fresh.is_empty() {
            self.fresh_ms = now_ms;
            (self.doubt, self.escaped) = (None, None);
        }
        self.fresh.insert(id);
        self.entered += 1;
    }

    /// The deletion of a row may be proposed.
    pub(in crate::engine) fn pass(&mut self, id: LocalId) {
        self.passed.insert(id);
        self.entered += 1;
    }

    pub(super) fn add_held(&mut self, id: LocalId, note: HoldNote) {
        let held = self.holds.entry(note.number).or_default();
        held.since_ms = note.since_ms;
        held.rows.insert(id);
        self.entered += 1;
    }

    /// The rows of holds that are younger than the window, by the wall clock. The newest of these holds takes more
    /// deletions.
    pub(in crate::engine) fn recall(&mut self, now_ms: u64, wall_ms: u64) -> Vec<LocalId> {
        self.has_recalled = true;
        let age_ms = |held: &HeldRows| wall_ms.saturating_sub(held.since_ms);
        let young: Vec<_> =
            self.holds.iter().filter(|(_, held)| age_ms(held) < WINDOW_MS).collect();
        if let Some((number, held)) = young.last() {
            let note = HoldNote { number: **number, since_ms: held.since_ms };
            self.newest = Some((note, now_ms + WINDOW_MS - age_ms(held)));
        }
        young.iter().flat_map(|(_, held)| held.rows.iter().copied()).collect()
    }

    /// The hold for new deletions: the newest one if it is recent, or a new one.
    pub(super) fn hold_for(&mut self, now_ms: u64, wall_ms: u64) -> HoldNote {
        let open = self
            .newest
            .filter(|(note, until)| *until >= now_ms && self.holds.contains_key(&note.number));
        // The number of a decided hold is not used again, so that a late answer cannot decide about another hold.
        let last = self.holds.last_key_value().map_or(0, |(number, _)| *number).max(self.last);
        let number = last.saturating_add(1);
        let (note, _) = open.unwrap_or((HoldNote { number, since_ms: wall_ms }, 0));
        self.newest = Some((note, now_ms + WINDOW_MS));
        self.last = last.max(note.number);
        note
    }

    /// The number of the hold that has a row.
    pub(super) fn hold_of(&self, id: LocalId) -> Option<u32> {
        self.holds.iter().find(|(_, held)| held.rows.contains(&id)).map(|(number, _)| *number)
    }

    /// The rows that a person approves or rejects; an error if there is no such hold on this node.
    pub(super) fn chosen(
        &self,
        choice: &HoldChoice,
        node_name: &str,
    ) -> Result<BTreeSet<LocalId>, String> {
        let holds = &self.holds;
        match choice {
            HoldChoice::All if holds.is_empty() => Err(format!(
                "nothing is held on {node_name}: deletions are held by the node on which they were made, ask that one"
            )),
            HoldChoice::All => Ok(holds.values().flat_map(|held| &held.rows).copied().collect()),
            HoldChoice::One(id) => {
                let (node, number) = id.rsplit_once('-').unwrap_or((node_name, id));
                if node != node_name {
                    return Err(format!(
                        "{id} is held on {node}, this is {node_name}: ask that one"
                    ));
                }
                let held = number.parse().ok().and_then(|number: u32| holds.get(&number));
                held.map(|held| held.rows.clone()).ok_or_else(|| {
                    format!(
                        "no deletions are held as {id} on {node_name}: HELD lists those that are"
                    )
                })
            }
        }
    }
}

/// A delay before fresh deletions are held, in which files may turn up that make up for them.
#[derive(Debug)]
pub(in crate::engine) struct DeletionReview {
    pub(super) since_ms: u64,
    /// When a proposal, a transfer or git was last in progress.
    pub(super) busy_ms: u64,
    /// The git work trees of the deleted files.
    pub(super) work_trees: BTreeSet<RelPath>,
}

/// The line of STATUS about a hold, with the commands that decide it. It has no file names, because more people may
/// read STATUS than the folder.
pub(in crate::engine) fn alarm(line: &HoldLine) -> String {
    let HoldLine { id, node, files, directories, .. } = line;
    format!(
        "deletions are held: {files} files and {directories} directories went on {node} within ten minutes \
         (pickbox held tells which). If that was meant: pickbox approve {id}; if not, they come back by: \
         pickbox reject {id}"
    )
}
