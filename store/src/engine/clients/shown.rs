//! The one answer to "does this folder show entry N of the log below this path?". `WAIT` gives it, and so do `lock`,
//! `once` and the hook runner. `placed_index` and `/serving` follow from it. A wrong yes lets a program work on stale
//! files, so every doubt means no.
//!
//! The answer is no:
//!
//! - while a file that the log changed up to that entry is *unplaced* (not written to the folder yet), or *outdated*
//!   (not written because an undecided change of this disk is in its way);
//! - while the node cannot *vouch* for the folder, because its rows may not describe the disk;
//! - while owners are being corrected, a mount hides files at the path, or the folder is not at its path.
//!
//! A local change on top of the current version leaves the answer yes.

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
    /// Some of the files that it waited for at the last look, so that the search is repeated only when they are placed.
    /// Unused for the whole folder.
    files: Vec<FileId>,
}

impl WaitGoal {
    pub(in crate::engine) fn new(index: Index, below: RelPath) -> Self {
        Self { index, below, files: Vec::new() }
    }

    /// The request that asks another node whether its folder meets this goal.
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
    /// Whether the whole folder shows an entry.
    fn of(self, index: Index) -> Shown {
        match self.blocked {
            // This comes first, because a halt such as a full disk does not take away what is already placed. Without
            // `can_vouch`, `placed` comes from rows that may not describe the disk, so the files may be stale or
            // missing.
            _ if self.can_vouch && self.placed >= index => Shown::Yes,
            _ if self.is_halted => Shown::Blocked(Impediment::Halt),
            // A file that is blocked only since a later entry does not concern this wait.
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
            // The folder is not compared with the log yet: at the start, after an outage, or while the content of an
            // ignore file is missing. The lists of files may then be incomplete, so the last answer of this run stands.
            // After a start that is zero.
            _ if !self.is_live() || self.is_recovering() || self.misses_rules() => {
                self.inbound.unplaced.floor
            }
            // A person has rejected a hold, and its files are yet to come back. Any of them may be missing, however old
            // it is.
            _ if self.deletions.decisions.has_rejection() => Index::new(0),
            // The changes of that entry are missing, those before are placed. A rejected deletion brings back a file
            // that was placed once: then this index goes down, and new waits include that file.
            Some(since) => Index::new(since.get().saturating_sub(1)),
            None => position,
        };
        // Only defensive: an entry that is not applied must never count as placed.
        placed.min(position)
    }

    /// Tells the log which entries this node has applied and placed, if that has changed. The log delivers only a
    /// bounded amount beyond `applied`. It passes `placed` on to the leader, for the status and the metrics.
    pub(in crate::engine) fn report_progress(&mut self) -> Result<(), Fatal> {
        self.review_outdated()?;
        let applied = self.index.position().index;
        let placed = self.placed_index();
        self.inbound.unplaced.floor = placed;
        let placed = self.vouched_for(placed);
        if self.metrics.reported != (applied, placed) {
            self.metrics.reported = (applied, placed);
            self.out.push_back(Outgoing::Log(Command::Progress { applied, placed }));
        }
        // A folder that is new to this node is *filling* until it has had all files once, and is not to be served
        // meanwhile. That may have ended with this progress.
        self.advance_filling()
    }

    /// Works out how much of the log the whole folder shows, from an up-to-date view of outdated files and mounts.
    pub(in crate::engine) fn folder_progress(&mut self) -> Result<FolderProgress, Fatal> {
        self.review_outdated()?;
        self.review_mounts()?;
        let mut blocked: Vec<_> = self.inbound.stuck.blocked().iter().copied().collect();
        for (_, id) in self.inbound.outdated.all().take(CHECKED_MAX) {
            if self.needs_person(id)? {
                blocked.push(id);
            }
        }
        // A host that rejoins, or whose disk was restored, has files without rows. Until such a file is read, nothing
        // shows that the log has deleted it. So a wait would succeed beside deleted files. Only a `former` folder,
        // which was this node's own, has such leftovers. In any other, a file that the log lacks is an edit.
        // `has_adopted` says that all of them are compared. `Vouch` is allowed as soon as the scan has ended, while
        // large files may still be hashed.
        let has_unknown_files =
            (self.adopts_former() && !self.has_adopted()) || self.has_leftovers_of_services()?;
        Ok(FolderProgress {
            placed: self.placed_index(),
            blocked: blocked.into_iter().filter_map(|id| Some((self.lacks_since(id)?, id))).min(),
            // While the content of an ignore file is missing, the paths that it may ignore are left alone. Their files
            // may be stale without being listed as unplaced.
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
        // Programs at the path would see the mount instead of the replicated files, until a person unmounts it. A wait
        // for no entry at all is exempt, since it promises nothing: clients use it to try their permissions. A node
        // that cannot vouch says no below anyway, with its own reason: it names its halt, or lets the client wait while
        // it starts, instead of failing for the mount.
        if progress.can_vouch
            && goal.index > Index::ZERO
            && let Some(point) = self.mounts_hiding(&goal.below)?.into_iter().next()
        {
            return Ok(Shown::Blocked(Impediment::Mount(point)));
        }
        let shown = match progress.of(goal.index) {
            // These two answers hold for every path.
            whole @ (Shown::Yes | Shown::Blocked(Impediment::Halt)) => whole,
            whole if goal.below.is_root() => whole,
            // The search for the files of one path relies on the rows.
            _ if !progress.can_vouch => Shown::NotYet,
            whole => self.shows_path(goal, whole)?,
        };
        // The files are there, but may have wrong owners, so a program might be unable to use them.
        if shown == Shown::Yes && self.awaited_correction(&goal.below)?.is_some() {
            return Ok(Shown::NotYet);
        }
        // The watcher notices a missing folder only within seconds, which is too late for a promise. Once it has, the
        // wait is blocked.
        if shown == Shown::Yes && !self.is_folder_at_its_path() {
            return Ok(Shown::NotYet);
        }
        Ok(shown)
    }

    /// The answer for one path, while `whole`, the answer for the whole folder, is no.
    fn shows_path(&self, goal: &mut WaitGoal, whole: Shown) -> Result<Shown, Fatal> {
        // An entry that is not applied yet may change any path, and none of its files is listed as awaited. So the
        // search would find nothing and say yes.
        // The test of `Place` is only cautious. The halts that get here are a pause and the wait for the folder's own
        // permissions, and under both the lists of awaited files stay valid. It makes a wait for one path last until
        // the halt ends, or the whole folder shows the entry.
        if !self.may(Activity::Place) || self.index.position().index < goal.index {
            return Ok(Shown::NotYet);
        }
        // The files of a rejected hold are queued a slice at a time. The search would miss those of later slices.
        if self.deletions.decisions.has_rejection() {
            return Ok(Shown::NotYet);
        }
        goal.files.retain(|id| self.is_awaited(*id, goal.index));
        if goal.files.is_empty() {
            // The path, or a directory above it, is a symlink in the log or on this disk. Links below it do not count.
            if self.has_symlink(&goal.below)? {
                // A symlink can mean any file, so the whole folder counts. But `shows` has found that the path leads to
                // no mount, and the files under mounts must not block it.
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

    /// Whether the whole folder shows an entry, except for the files that mounts hide. The first other file that it
    /// lacks decides between waiting and failing.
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

    /// Whether the folder gets the log's version of a file only with a person's help. Either placing it is blocked, or
    /// the change of this disk that is in its way awaits a decision or a repair, as in a hold. A wait then fails at
    /// once instead of running into its timeout.
    fn needs_person(&self, id: FileId) -> Result<bool, Fatal> {
        Ok(self.inbound.stuck.blocked().contains(&id)
            || self.explain_outdated(id)?.is_some_and(|why| why.awaits_decision()))
    }

    /// For an outdated file: why the change of this disk that is in its way is not decided yet.
    fn explain_outdated(&self, id: FileId) -> Result<Option<Explanation>, Fatal> {
        if self.inbound.outdated.since_of(id).is_none() {
            return Ok(None);
        }
        Ok(self.row_of(id)?.and_then(|row| self.explain_row(row)).map(Explanation::of_outdated))
    }

    /// Why the folder lacks the log's version of a file, with its path and this node.
    fn lacking_words(&self, id: FileId) -> Result<Option<String>, Fatal> {
        let is_refused = self.inbound.stuck.blocked().contains(&id);
        let why = match self.explain_outdated(id)? {
            Some(why) if !is_refused => Some(why),
            // If placing is blocked too, that is what a person has to hear of.
            _ => self.explain_file(id),
        };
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

    /// The message for a wait that needs a person, with the path and the node.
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
        // The most telling file comes first: one of the wait's own that has a reason to be stuck, then its others, then
        // any.
        let files = (own().filter(|id| self.inbound.stuck.get(*id).is_some()).chain(own()))
            .chain(self.pending_files(index).map(|(id, _)| id))
            .chain(outdated.map(|(_, id)| id));
        for id in files.take(CHECKED_MAX) {
            if let Some(words) = self.lacking_words(id)? {
                return Ok(words);
            }
        }
        // No file is to blame. Unless owners are being corrected, the usual cause is that the node cannot vouch yet,
        // and the last message assumes so.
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
