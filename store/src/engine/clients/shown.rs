//! The one answer to "does this folder show entry N below this path?". `WAIT` gives it, and so `lock`, `once` and the hook
//! runner. `placed_index` and `/serving` follow from it.
//!
//! The answer is no while a file that the log changed up to that entry is [unplaced](crate::engine::inbound::unplaced) or
//! waits behind a change of this disk, while owners are being corrected, while a mount hides files at the path, and while
//! the folder is not at its path. A local change on top of the current version leaves it yes.

use pickbox_raft::api::Command;
use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;
use pickbox_types::record::FileId;

use crate::engine::clients::explain::PendingItem;
use crate::engine::cluster::peer_requests::PeerRequest;
use crate::engine::fatal::Fatal;
use crate::engine::gates::{Activity, Halt};
use crate::engine::mounts::covered;
use crate::engine::pending::explanation::Explanation;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;

/// Outdated files that are checked for whether a person has to help, the oldest first.
const CHECKED_MAX: usize = 256;

/// What a wait needs of this node's folder.
#[derive(Clone, Debug)]
pub(in crate::engine) struct WaitGoal {
    pub(super) index: Index,
    /// Only changes that concern this path count.
    pub(super) below: RelPath,
    /// Some of the files that it waited for at the last look; unused for the whole folder.
    files: Vec<FileId>,
}

impl WaitGoal {
    pub(in crate::engine) fn new(index: Index, below: RelPath) -> Self {
        Self { index, below, files: Vec::new() }
    }

    /// The same question for another node.
    pub(super) fn question(&self) -> PeerRequest {
        PeerRequest::Placed { index: self.index, below: self.below.clone() }
    }
}

/// Whether this node's folder shows everything up to an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Shown {
    Yes,
    NotYet,
    /// Not until a person helps.
    Blocked(Impediment),
}

/// What a person has to help with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::engine) enum Impediment {
    /// A problem of the whole node.
    Halt,
    /// The change of this file cannot be placed.
    File(FileId),
    /// A mount at this path hides replicated files.
    Mount(RelPath),
}

/// How much of the log the whole folder shows. It is worked out once for all waits of a pass.
#[derive(Clone, Copy, Debug)]
pub(in crate::engine) struct FolderProgress {
    /// All entries up to this one are placed.
    placed: Index,
    /// The first entry that needs a person's help, and its file.
    blocked: Option<(Index, FileId)>,
    /// Whether the rows can be trusted to describe the folder.
    pub(super) can_vouch: bool,
    /// Whether the node does nothing until a person helps.
    is_halted: bool,
}

impl FolderProgress {
    fn of(self, index: Index) -> Shown {
        match self.blocked {
            _ if self.can_vouch && self.placed >= index => Shown::Yes,
            _ if self.is_halted => Shown::Blocked(Impediment::Halt),
            Some((since, file)) if since <= index => Shown::Blocked(Impediment::File(file)),
            _ => Shown::NotYet,
        }
    }
}

impl Engine {
    /// The last entry up to which the folder shows all changes.
    pub(in crate::engine) fn placed_index(&self) -> Index {
        let position = self.index.position().index;
        let outdated = self.inbound.outdated.all().next().map(|(since, _)| since);
        let placed = match self.inbound.unplaced.since().into_iter().chain(outdated).min() {
            _ if !self.is_live() || self.is_recovering() || self.misses_rules() => {
                self.inbound.unplaced.floor
            }
            // Any file of the hold may be missing, however old it is.
            _ if self.deletions.decisions.has_rejection() => Index::new(0),
            // The changes of that entry are missing, those before are placed. A rejected deletion brings back a file
            // that was placed once: then this index goes down, and new waits include that file.
            Some(since) => Index::new(since.get().saturating_sub(1)),
            None => position,
        };
        placed.min(position)
    }

    /// Tells the log which entries this node has applied and placed, if that has changed.
    pub(in crate::engine) fn report_progress(&mut self) -> Result<(), Fatal> {
        self.review_outdated()?;
        let applied = self.index.position().index;
        let placed = self.placed_index();
        self.inbound.unplaced.floor = placed;
        if self.metrics.reported != (applied, placed) {
            self.metrics.reported = (applied, placed);
            self.out.push_back(Outgoing::Log(Command::Progress { applied, placed }));
        }
        self.advance_filling()
    }

    pub(in crate::engine) fn folder_progress(&mut self) -> Result<FolderProgress, Fatal> {
        self.review_outdated()?;
        self.review_mounts()?;
        let mut blocked: Vec<_> = self.inbound.stuck.blocked().iter().copied().collect();
        for (_, id) in self.inbound.outdated.all().take(CHECKED_MAX) {
            blocked.extend(self.needs_person(id)?.then_some(id));
        }
        // A former file that is not read yet may be one that the log has deleted.
        let has_unknown_files = self.adopts_former() && !self.has_adopted();
        Ok(FolderProgress {
            placed: self.placed_index(),
            blocked: blocked.into_iter().filter_map(|id| Some((self.lacks_since(id)?, id))).min(),
            can_vouch: self.may(Activity::Vouch) && !self.misses_rules() && !has_unknown_files,
            is_halted: !self.may(Activity::Barrier),
        })
    }

    /// Whether this folder shows what a wait needs.
    pub(in crate::engine) fn shows(
        &self,
        goal: &mut WaitGoal,
        progress: FolderProgress,
    ) -> Result<Shown, Fatal> {
        // A wait for no entry at all promises nothing. Clients use it to try their permissions.
        if progress.can_vouch
            && goal.index > Index::ZERO
            && let Some(point) = self.mounts_hiding(&goal.below)?.into_iter().next()
        {
            return Ok(Shown::Blocked(Impediment::Mount(point)));
        }
        let shown = match progress.of(goal.index) {
            whole @ (Shown::Yes | Shown::Blocked(Impediment::Halt)) => whole,
            whole if goal.below.is_root() => whole,
            _ if !progress.can_vouch => Shown::NotYet,
            whole => self.shows_path(goal, whole)?,
        };
        if shown == Shown::Yes && self.awaited_correction(&goal.below)?.is_some() {
            return Ok(Shown::NotYet);
        }
        // The watcher will report a missing folder within seconds, and then the wait is blocked.
        Ok(if shown == Shown::Yes && !self.is_folder_at_its_path() { Shown::NotYet } else { shown })
    }

    /// The answer for one path, while that for the whole folder is no.
    fn shows_path(&self, goal: &mut WaitGoal, whole: Shown) -> Result<Shown, Fatal> {
        if !self.may(Activity::Place) || self.index.position().index < goal.index {
            return Ok(Shown::NotYet);
        }
        goal.files.retain(|id| self.is_awaited(*id, goal.index));
        if goal.files.is_empty() {
            if self.has_symlink(&goal.below)? {
                let has_mounts = !self.mounts.hiding().is_empty();
                return if has_mounts { self.shows_beside_mounts(goal.index) } else { Ok(whole) };
            }
            goal.files = self.awaited_files(&goal.below, goal.index)?;
        }
        for id in &goal.files {
            if self.needs_person(*id)? {
                return Ok(Shown::Blocked(Impediment::File(*id)));
            }
        }
        Ok(if goal.files.is_empty() { Shown::Yes } else { Shown::NotYet })
    }

    /// The answer for the whole folder, except for what mounts hide. It serves for a path with a symlink, which could
    /// otherwise mean any file, once it is known not to lead to those mounts.
    fn shows_beside_mounts(&self, index: Index) -> Result<Shown, Fatal> {
        let unplaced = self.inbound.unplaced.all().take_while(|(since, _)| *since <= index);
        let outdated = self.inbound.outdated.all().take_while(|(since, _)| *since <= index);
        for (_, id) in unplaced.chain(outdated) {
            if self.waits_for_unmount(id)? {
                continue;
            }
            let is_blocked = self.needs_person(id)?;
            return Ok(if is_blocked {
                Shown::Blocked(Impediment::File(id))
            } else {
                Shown::NotYet
            });
        }
        Ok(Shown::Yes)
    }

    /// The entry since which the folder lacks the log's version of a file.
    pub(in crate::engine) fn lacks_since(&self, id: FileId) -> Option<Index> {
        self.inbound
            .unplaced
            .since_of(id)
            .into_iter()
            .chain(self.inbound.outdated.since_of(id))
            .min()
    }

    /// Whether the folder gets the log's version of a file only with a person's help.
    fn needs_person(&self, id: FileId) -> Result<bool, Fatal> {
        Ok(self.inbound.stuck.blocked().contains(&id)
            || self.explain_outdated(id)?.is_some_and(|why| why.awaits_decision()))
    }

    /// Why the change of this disk waits that keeps the log's version of a file out.
    fn explain_outdated(&self, id: FileId) -> Result<Option<Explanation>, Fatal> {
        if self.inbound.outdated.since_of(id).is_none() {
            return Ok(None);
        }
        Ok(self.row_of(id)?.and_then(|row| self.explain_row(row)).map(Explanation::of_outdated))
    }

    /// Why the folder lacks the log's version of a file, with its path and this node.
    fn lacking_words(&self, id: FileId) -> Result<Option<String>, Fatal> {
        let is_refused = self.inbound.stuck.blocked().contains(&id);
        let why =
            self.explain_outdated(id)?.filter(|_| !is_refused).or_else(|| self.explain_file(id));
        why.map(|why| self.file_words(id, &why)).transpose()
    }

    /// Why a file is not in the folder of this node, for a client of any node.
    pub(in crate::engine) fn file_words(
        &self,
        id: FileId,
        why: &Explanation,
    ) -> Result<String, Fatal> {
        Ok(format!(
            "{} on {}: {}",
            self.path_of_item(PendingItem::File(id))?,
            self.name,
            self.with_object(PendingItem::File(id), why.clone())?.words()
        ))
    }

    /// The obstacle to a file, or to everything, and its path and node.
    pub(super) fn blocked_words(&self, impediment: &Impediment) -> Result<String, Fatal> {
        let words = match impediment {
            Impediment::Halt => None,
            Impediment::File(id) => self.lacking_words(*id)?,
            Impediment::Mount(point) => Some(covered::refusal(point, &self.name)),
        };
        if let Some(words) = words {
            return Ok(words);
        }
        let trouble = self.gates().check(Activity::Barrier).err().map(|halt| self.halt_line(halt));
        Ok(format!("replication is stopped on {}: {}", self.name, trouble.unwrap_or_default()))
    }

    /// The reason why this folder does not show an entry yet.
    pub(super) fn not_yet_words(&self, goal: &WaitGoal) -> Result<String, Fatal> {
        let index = goal.index;
        let applied = self.index.position().index;
        if applied < index {
            return Ok(format!("{} has only applied changes up to index {applied}", self.name));
        }
        if !self.is_folder_at_its_path() {
            return Ok(format!("on {}, {}", self.name, Halt::FolderGone.cause()));
        }
        let own = || goal.files.iter().copied();
        let outdated = self.inbound.outdated.all().take_while(|(since, _)| *since <= index);
        let files = (own().filter(|id| self.inbound.stuck.get(*id).is_some()).chain(own()))
            .chain(self.pending_files(index).map(|(id, _)| id))
            .chain(outdated.map(|(_, id)| id));
        for id in files.take(CHECKED_MAX) {
            if let Some(words) = self.lacking_words(id)? {
                return Ok(words);
            }
        }
        let correction = self.awaited_correction(&goal.below)?;
        Ok(correction
            .unwrap_or_else(|| format!("{} has just started and is catching up", self.name)))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn yes_needs_every_entry_and_rows_that_can_be_trusted(
            (placed, index) in (0..9_u64, 0..9_u64),
            blocked in prop::option::of(1..9_u64),
            (can_vouch, is_halted) in any::<(bool, bool)>(),
        ) {
            let blocked = blocked.map(|later| (Index::new(placed + later), FileId::ROOT));
            let (placed, index) = (Index::new(placed), Index::new(index));
            let shown = FolderProgress { placed, blocked, can_vouch, is_halted }.of(index);
            prop_assert_eq!(shown == Shown::Yes, can_vouch && placed >= index);
            let needs_person = is_halted || blocked.is_some_and(|(since, _)| since <= index);
            prop_assert!(shown != Shown::NotYet || !needs_person);
            prop_assert!(!matches!(shown, Shown::Blocked(_)) || needs_person);
        }
    }
}
