//! The record of an adoption in the index, and its progress in this run.
//!
//! A folder is *adopted* when it has files but this node has no rows for them: at a join, or after its state was lost
//! or its disk restored. Each file is then compared with the log, to tell copies of known versions from edits. The
//! record lets a restart continue with that; otherwise the remaining files would be sent as edits.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;
use pickbox_types::past::PastExtent;
use pickbox_types::record::FileId;
use pickbox_types::stat::{Kind, Stat};
use pickbox_types::time::Time;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::engine_tables::{drop_meta_of, meta_of, set_meta_of};
use crate::engine::lifecycle::first_files;
use crate::engine::lifecycle::folder_age::{FolderAge, may_precede_history};
use crate::engine::lifecycle::undecided::UndecidedFiles;
use crate::index::IndexDb;
use crate::placed::{LocalId, Seen};

/// The row of the engine's table that exists until all existing files are adopted.
const ADOPTING_ROW: &str = "adopting";
/// The row with the [`ReturnNote`], which exists only during the adoption of a folder that this node had before.
const RETURN_ROW: &str = "returning";
/// The row with the [`FormerStarts`]. It stays after an adoption. It is a row of its own so that older releases can
/// still read [`ADOPTING_ROW`].
const FORMER_STARTS_ROW: &str = "former_starts";
/// How many versions of a path are compared, the newest first: as many as LOG lists.
pub(in crate::engine) const VERSIONS_MAX: usize = 1_000;

/// What happens to existing files of a joining node that the cluster does not have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExistingFilesPolicy {
    /// They stay, and nothing is replicated, until an operator decides.
    #[default]
    Ask,
    /// They are added to the cluster: `--merge`, and the first node of a cluster.
    Merge,
    /// They are moved out of the folder: `--discard-local`.
    Discard,
}

/// The former owner of the folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::engine) enum Claim {
    /// A user, or unknown: each difference from the log is an edit.
    ExistingFiles,
    /// This member: before it was admitted anew, or before the folder was restored or copied. Old versions in such a
    /// *former* folder were placed by the log, and are no edits.
    Former,
}

/// The part of an adoption that is stored, so that it continues after a restart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct AdoptionNote {
    claim: Claim,
    /// When it began. Files that were made or written since are edits, whatever they contain. This wall clock takes part
    /// in a decision, but it is only compared with file times of the same kernel.
    since: Time,
    rule: ExistingFilesPolicy,
}

/// What is stored of a member that returns with its folder, as opposed to a host that joins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ReturnNote {
    /// The flag that every start since the return has had; `Ask` for none. It may be left from the join, so it is no
    /// answer: `--merge` would bring deleted files back unasked, and `--discard-local` would move unsent edits aside.
    leftover: ExistingFilesPolicy,
}

impl ReturnNote {
    fn store(self, index: &IndexDb) -> Result<(), Fatal> {
        set_meta_of(index, RETURN_ROW, &postcard::to_vec(&self).map_err(|_| Fatal::Encode)?)
    }
}

/// When the last two adoptions of a former folder began. An adoption fetches the new name of a renamed file before it
/// removes the old one. If a snapshot from that time is restored, the next adoption finds both names. Without the
/// earlier start it would take the old name for a user's copy, and send it to all nodes.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct FormerStarts {
    earlier: Option<Time>,
    latest: Time,
}

impl FormerStarts {
    fn note(index: &IndexDb, latest: Time) -> Result<(), Fatal> {
        let earlier = load::<Self>(index, FORMER_STARTS_ROW)?.map(|starts| starts.latest);
        let bytes = postcard::to_vec(&Self { earlier, latest }).map_err(|_| Fatal::Encode)?;
        set_meta_of(index, FORMER_STARTS_ROW, &bytes)
    }
}

/// An adoption in progress.
#[derive(Debug)]
pub(in crate::engine) struct Adoption {
    note: AdoptionNote,
    returned: Option<ReturnNote>,
    /// How much of the log a former folder showed when it returned, if that is known.
    age: Option<FolderAge>,
    /// Whether every existing file is compared and dealt with. An old file that turns up afterwards was moved in by a
    /// user. This is not stored, because the next run finds none left either.
    is_settled: bool,
    undecided: UndecidedFiles,
    /// How many existing entries could not be read when that was last counted.
    unreadable: usize,
    /// When the adoption of a former folder before this one began.
    earlier_start: Option<Time>,
    /// Once all else is adopted: the paths that could not be read or that a mount hides. It goes on for them, or their
    /// outdated files would be sent as edits when they turn up.
    unread: Option<Vec<RelPath>>,
    /// The large files that were read, and are no versions of the log. Without this note, they would be hashed again
    /// and again instead of being offered.
    unknown: BTreeSet<LocalId>,
}

/// Stores that the existing files are to be adopted; durable with the next checkpoint.
pub(in crate::engine) fn note(
    index: &IndexDb,
    claim: Claim,
    rule: ExistingFilesPolicy,
    since: Time,
) -> Result<(), Fatal> {
    match claim {
        // The log marks these files as having been there before, so that an undo does not delete them as new ones.
        Claim::ExistingFiles => first_files::note(index, since)?,
        Claim::Former => FormerStarts::note(index, since)?,
    }
    // This may take the place of an adoption that has not ended.
    drop_notes(index)?;
    write_note(index, AdoptionNote { claim, since, rule })
}

/// As [`note`], for the former folder of a member. `flag` is the one that the daemon was started with.
pub(in crate::engine) fn note_return(
    index: &IndexDb,
    flag: ExistingFilesPolicy,
    since: Time,
) -> Result<(), Fatal> {
    note(index, Claim::Former, ExistingFilesPolicy::Ask, since)?;
    ReturnNote { leftover: flag }.store(index)
}

/// As [`note_return`], for a folder that has its rows, but may have files of the log without one. It is no former
/// folder, since the rows tell which of the other files are outdated.
pub(super) fn note_return_with_rows(
    index: &IndexDb,
    flag: ExistingFilesPolicy,
    since: Time,
) -> Result<(), Fatal> {
    drop_notes(index)?;
    let rule = ExistingFilesPolicy::Ask;
    write_note(index, AdoptionNote { claim: Claim::ExistingFiles, since, rule })?;
    ReturnNote { leftover: flag }.store(index)
}

/// Removes what is stored of an adoption; durable with the next checkpoint.
pub(super) fn drop_notes(index: &IndexDb) -> Result<(), Fatal> {
    drop_meta_of(index, ADOPTING_ROW)?;
    drop_meta_of(index, RETURN_ROW)?;
    UndecidedFiles::drop_stored(index)
}

/// Stores the operator's decision about an adoption that waits for one. Each start passes its own flag.
pub(in crate::engine) fn decide(index: &IndexDb, flag: ExistingFilesPolicy) -> Result<(), Fatal> {
    // A rule other than `Ask` stays. Otherwise a restart without the flag would ask again.
    let note = load::<AdoptionNote>(index, ADOPTING_ROW)?;
    let Some(note) = note.filter(|note| note.rule == ExistingFilesPolicy::Ask) else {
        return Ok(());
    };
    match load::<ReturnNote>(index, RETURN_ROW)? {
        Some(returned) if returned.leftover == flag => Ok(()),
        // The operator has removed the leftover flag, so the next one is an answer.
        Some(_) if flag == ExistingFilesPolicy::Ask => ReturnNote { leftover: flag }.store(index),
        _ => write_note(index, AdoptionNote { rule: flag, ..note }),
    }
}

/// Reads a row of this file. Nothing else writes them, so they are expected to decode. One that does not counts as
/// missing.
fn load<T: DeserializeOwned>(index: &IndexDb, row: &str) -> Result<Option<T>, Fatal> {
    Ok(meta_of(index, row)?.and_then(|bytes| postcard::from_bytes(&bytes).ok()))
}

fn write_note(index: &IndexDb, note: AdoptionNote) -> Result<(), Fatal> {
    let bytes = postcard::to_vec(&note).map_err(|_| Fatal::Encode)?;
    set_meta_of(index, ADOPTING_ROW, &bytes)
}

/// The adoption that this run begins or continues, on a folder of this age.
pub(super) fn under_way(
    index: &IndexDb,
    age: Option<FolderAge>,
) -> Result<Option<Adoption>, Fatal> {
    let Some(note) = load(index, ADOPTING_ROW)? else { return Ok(None) };
    let starts = load::<FormerStarts>(index, FORMER_STARTS_ROW)?;
    Ok(Some(Adoption {
        note,
        returned: load(index, RETURN_ROW)?,
        age,
        is_settled: false,
        undecided: UndecidedFiles::load(index)?,
        unreadable: 0,
        earlier_start: starts.and_then(|starts| starts.earlier),
        unread: None,
        unknown: BTreeSet::new(),
    }))
}

impl Adoption {
    /// What happens to an existing file that the cluster does not know, given how far its exact past reaches.
    pub(super) fn policy(&self, past: Option<&PastExtent>) -> ExistingFilesPolicy {
        match self.note.rule {
            _ if self.is_settled => ExistingFilesPolicy::Merge,
            // The history knows all that the log has placed in this folder. The rest are edits that were never sent,
            // and no operator has to judge them.
            ExistingFilesPolicy::Ask
                if self.is_former() && !may_precede_history(self.age, past) =>
            {
                ExistingFilesPolicy::Merge
            }
            rule => rule,
        }
    }

    pub(super) fn is_settled(&self) -> bool {
        self.is_settled
    }

    pub(super) fn settle(&mut self) {
        self.is_settled = true;
    }

    /// Whether the folder was in this cluster before.
    pub(super) fn is_return(&self) -> bool {
        self.is_former() || self.returned.is_some()
    }

    /// The flag of this start that does not count as the operator's decision; `Ask` if there is none.
    pub(super) fn leftover_flag(&self) -> ExistingFilesPolicy {
        self.returned.map_or_default(|returned| returned.leftover)
    }

    pub(super) fn unreadable(&self) -> usize {
        self.unreadable
    }

    pub(super) fn note_unreadable(&mut self, count: usize) {
        self.unreadable = count;
    }

    /// Whether the operator's decision is about this entry: it has no content that a user has made since the adoption
    /// began.
    pub(super) fn is_up_for_decision(&self, id: LocalId, seen: &Seen) -> bool {
        // A directory has no content, and its entries are judged one by one.
        if seen.stat.kind == Kind::Directory {
            return self.was_there(&seen.stat);
        }
        self.undecided.may_be_from_before(id, seen, self.note.since)
    }

    pub(super) fn note_undecided(&mut self, id: LocalId, seen: &Seen) {
        self.undecided.note(id, seen);
    }

    /// Adds what this run has learnt to the checkpoint that is being written.
    pub(super) fn save(&mut self, index: &IndexDb) -> Result<(), Fatal> {
        self.undecided.save(index)
    }

    /// Whether the folder was this node's own before.
    pub(super) fn is_former(&self) -> bool {
        self.note.claim == Claim::Former
    }

    /// Ends the adoption for all but these paths, and returns whether any are left. A path for which it has ended does
    /// not come back: an old file there was moved in by a user.
    pub(super) fn narrow_to(&mut self, mut unread: Vec<RelPath>) -> bool {
        unread.retain(|path| self.covers(path));
        !self.unread.insert(unread).is_empty()
    }

    pub(super) fn note_unknown(&mut self, id: LocalId) {
        self.unknown.insert(id);
    }

    pub(super) fn is_unknown(&self, id: LocalId) -> bool {
        self.unknown.contains(&id)
    }

    pub(super) fn is_narrowed(&self) -> bool {
        self.unread.is_some()
    }

    /// Whether it still applies to a path.
    pub(super) fn covers(&self, path: &RelPath) -> bool {
        self.unread.as_ref().is_none_or(|unread| unread.iter().any(|top| path.is_within(top)))
    }

    /// Whether a file is from before the adoption, and shows no write since. An equal time counts as later, since an
    /// edit that passed for old could be removed.
    pub(super) fn is_old(&self, stat: &Stat) -> bool {
        let since = self.note.since;
        // `chmod`, `chown` and `ln` set only the change time, and must not make an edit of an outdated file. But so
        // does a rename. Once all existing files are dealt with, such a file was moved in by a user, and has to stay.
        let has_only_other_attributes =
            !self.is_settled && was_there(stat, since) && stat.mtime < since;
        stat.ctime < since || has_only_other_attributes
    }

    /// Whether a file was there before the adoption, which may have set its mode and time since.
    pub(super) fn was_there(&self, stat: &Stat) -> bool {
        was_there(stat, self.note.since)
    }

    /// Whether the earlier adoption began after `older` was made, and before `newer` was. These are a renamed file
    /// under its old and its new name. If so, that adoption fetched the new name, and the old one is a leftover and no
    /// user's copy. Comparing the two with each other would not do: in a copy of the folder, their ages only show the
    /// order of copying.
    pub(super) fn earlier_began_between(&self, older: &Stat, newer: &Stat) -> bool {
        // An old name that was made after that start is not what that adoption left behind. A new name from before it
        // was not fetched by it. In both cases the old name may be a user's copy, which must not be removed.
        self.earlier_start.is_some_and(|start| was_there(older, start) && !was_there(newer, start))
    }
}

/// Whether a file was made before a time. On a file system without birth times, its change time has to do.
pub(in crate::engine) fn was_there(stat: &Stat, since: Time) -> bool {
    let born = if stat.btime == Time::default() { stat.ctime } else { stat.btime };
    born < since
}

/// A made-up id for an entry that the log has deleted under an unknown id. A row with it as its base is removed like
/// any deleted file. The log never assigns it, because the epoch counts forced recoveries, and no two rows share it.
pub(in crate::engine) fn deleted_id(id: LocalId) -> FileId {
    FileId { epoch: u32::MAX, index: Index::new(id.get()), ordinal: u32::MAX }
}
