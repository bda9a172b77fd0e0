//! Deletions of this disk before they are proposed (trap T20).
//!
//! They are known only to the node where the files were deleted. The rule is in [`crate::breaker`]. The row of a
//! deleted file is in one of these states, which [`Pending`] owns:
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
use crate::engine::pending::Pending;
use crate::engine::ports::{HoldChoice, HoldLine};
use crate::name::RelPath;
use crate::placed::{HoldNote, LocalId};
use crate::time::Time;

/// The longest time that deletions wait for the watcher's report to be complete.
const GATHER_MS_MAX: u64 = 10_000;
/// Most lone deletions after the first of a series. A rejection restores them all.
pub(super) const ALLOWANCE_MAX: usize = 255;

/// The state of the mass-deletion check and of its holds.
#[derive(Debug, Default)]
pub(in crate::engine) struct HeldDeletions {
    pub(in crate::engine) rule: HoldRule,
    pub(in crate::engine) breaker: Breaker,

    /// Since when there are fresh rows.
    fresh_ms: u64,
    /// The lone deletions that the fresh ones followed.
    pub(super) escaped: Vec<RelPath>,
    /// The allowance of lone deletions that the watcher has, if that is known.
    pub(super) allowance: Option<usize>,
    /// Whether the watcher may report more deletions at once.
    gathering: bool,
    /// Whether the folder is being walked.
    walking: bool,
    /// The review of fresh deletions that look like too many.
    pub(in crate::engine) doubt: Option<DeletionReview>,
    /// The inodes of deleted files, with their birth times, and their change times if they had the content of their
    /// base.
    pub(in crate::engine) gone: HashMap<u64, (LocalId, Time, Option<Time>)>,
    /// Facts about holds by number. Those without rows are dropped with the next hold.
    pub(super) holds: BTreeMap<u32, HoldFacts>,
    /// The hold that takes more deletions, and until when.
    newest: Option<(HoldNote, u64)>,
    /// Whether the holds of the last run were counted by the breaker.
    pub(in crate::engine) has_recalled: bool,
    /// The highest number of all holds so far.
    pub(super) last: u32,
}

/// What is known of a hold besides its rows.
#[derive(Debug, Default)]
pub(super) struct HoldFacts {
    pub(super) since_ms: u64,
    /// Lone deletions that these followed.
    pub(super) escaped: Vec<RelPath>,
    /// Whether overwrites are among them.
    has_overwrites: bool,
}

impl HeldDeletions {
    pub(in crate::engine) fn by(rule: HoldRule) -> Self {
        Self { rule, ..Self::default() }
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
        if self.escaped.len() <= ALLOWANCE_MAX {
            self.escaped.push(path);
        }
    }

    /// The watcher has to be sent its allowance again.
    pub(in crate::engine) fn allowance_not_taken(&mut self) {
        self.allowance = None;
    }

    /// The lone deletions that came before these holds.
    pub(super) fn escaped_with(&self, numbers: &[u32]) -> BTreeSet<RelPath> {
        let holds = numbers.iter().filter_map(|number| self.holds.get(number));
        holds.flat_map(|held| &held.escaped).cloned().collect()
    }

    pub(in crate::engine) fn walk_started(&mut self) {
        self.walking = true;
    }

    pub(in crate::engine) fn walk_done(&mut self) {
        self.walking = false;
    }

    /// Whether the fresh deletions are complete, or have waited long enough.
    pub(in crate::engine) fn is_due(&self, now_ms: u64) -> bool {
        let waited = now_ms.saturating_sub(self.fresh_ms) >= GATHER_MS_MAX;
        !self.walking && (!self.gathering || waited)
    }

    /// The first of some fresh deletions is known.
    pub(super) fn begin_fresh(&mut self, now_ms: u64) {
        (self.fresh_ms, self.doubt, self.escaped) = (now_ms, None, Vec::new());
    }

    /// Notes a hold that a row names.
    pub(super) fn note_hold(&mut self, note: HoldNote) {
        self.holds.entry(note.number).or_default().since_ms = note.since_ms;
    }

    /// The same for a hold of overwrites. Returns whether it had none so far.
    pub(super) fn note_overwrites(&mut self, note: HoldNote) -> bool {
        let facts = self.holds.entry(note.number).or_default();
        facts.since_ms = note.since_ms;
        !std::mem::replace(&mut facts.has_overwrites, true)
    }

    /// Whether overwrites wait for a decision.
    pub(in crate::engine) fn holds_overwrites(&self, pending: &Pending) -> bool {
        pending.holds().any(|number| self.holds.get(&number).is_some_and(|it| it.has_overwrites))
    }

    /// The rows of holds that are younger than the window, by the wall clock. The newest of these holds takes more
    /// deletions.
    pub(in crate::engine) fn recall(
        &mut self,
        pending: &Pending,
        now_ms: u64,
        wall_ms: u64,
    ) -> Vec<LocalId> {
        self.has_recalled = true;
        self.drop_decided(pending);
        let age_ms = |held: &HoldFacts| wall_ms.saturating_sub(held.since_ms);
        let young: Vec<_> =
            self.holds.iter().filter(|(_, held)| age_ms(held) < WINDOW_MS).collect();
        if let Some((number, held)) = young.last() {
            let note = HoldNote { number: **number, since_ms: held.since_ms };
            self.newest = Some((note, now_ms + WINDOW_MS - age_ms(held)));
        }
        young.iter().flat_map(|(number, _)| pending.held_in(**number)).collect()
    }

    /// The hold for new deletions: the newest one if it is recent, or a new one.
    pub(super) fn hold_for(&mut self, pending: &Pending, now_ms: u64, wall_ms: u64) -> HoldNote {
        self.drop_decided(pending);
        // Overwrites may be slow, and one decision must cover them all.
        let of_overwrites = self.holds.iter().rfind(|(_, held)| held.has_overwrites);
        let open = self
            .newest
            .filter(|(note, until)| *until >= now_ms && self.holds.contains_key(&note.number))
            .or(of_overwrites
                .map(|(number, it)| (HoldNote { number: *number, since_ms: it.since_ms }, 0)));
        // The number of a decided hold is not used again, so that a late answer cannot decide about another hold.
        let last = self.holds.last_key_value().map_or(0, |(number, _)| *number).max(self.last);
        let number = last.saturating_add(1);
        let (note, _) = open.unwrap_or((HoldNote { number, since_ms: wall_ms }, 0));
        self.newest = Some((note, now_ms + WINDOW_MS));
        self.last = last.max(note.number);
        note
    }

    fn drop_decided(&mut self, pending: &Pending) {
        self.holds.retain(|number, _| pending.held_in(*number).next().is_some());
    }
}

/// The numbers of the holds that a person approves or rejects; an error if there is no such hold on this node.
pub(super) fn chosen(
    pending: &Pending,
    choice: &HoldChoice,
    node_name: &str,
) -> Result<Vec<u32>, String> {
    match choice {
        HoldChoice::All if pending.held_count() == 0 => Err(format!(
            "nothing is held on {node_name}. To decide about the deletions of another node, pass the id of its \
             hold; `pickbox held` lists the ids"
        )),
        HoldChoice::All => Ok(pending.holds().collect()),
        HoldChoice::One(id) => {
            let (node, number) = id.rsplit_once('-').unwrap_or((node_name, id));
            if node != node_name {
                return Err(format!(
                    "there is no hold {id}, because no member is named {node}; `pickbox held` lists the ids"
                ));
            }
            let held = pending.holds().find(|held| number.parse() == Ok(*held));
            held.map(|held| vec![held]).ok_or_else(|| {
                format!("{node_name} has no hold {id}. It may be decided already; `pickbox held` lists the ids")
            })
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
    if let Some(overwrites) = &line.overwrites {
        let undo = overwrites.undo_command(node).map(|command| {
            format!(", then `{command}` for those that were replicated before the hold")
        });
        return format!(
            "overwrites are held: {files} files were overwritten or replaced on {node}, and the history \
             has no room for their old versions. The other nodes still have them (`pickbox held` lists \
             them). Run `pickbox approve {id}` to replicate the changes, or `pickbox reject {id}` to \
             restore the files{}",
            undo.unwrap_or_default()
        );
    }
    format!(
        "deletions are held: {files} files and {directories} directories were deleted on \
         {node} within ten minutes, and the other nodes still have them (`pickbox held` \
         lists them). Run `pickbox approve {id}` to delete them on all nodes, or `pickbox \
         reject {id}` to restore them"
    )
}
