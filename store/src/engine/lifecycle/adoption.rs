//! The record of an adoption in the index, and its progress in this run.
//!
//! A folder is *adopted* when it has files but this node has no rows for them: at a join, or after its state was lost
//! or its disk restored. Each file is then compared with the log, to tell copies of known versions from edits. The
//! record lets a restart continue with that; otherwise the remaining files would be sent as edits.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::Index;
use pickbox_types::name::RelPath;
use pickbox_types::record::FileId;
use pickbox_types::stat::Stat;
use pickbox_types::time::Time;
use serde::{Deserialize, Serialize};

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::engine_tables::{meta_of, set_meta_of};
use crate::engine::lifecycle::first_files;
use crate::index::IndexDb;
use crate::placed::LocalId;

/// The row of the engine's table that exists until all existing files are adopted.
pub(super) const ADOPTING_ROW: &str = "adopting";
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
    /// When it began. Files that changed since are edits, whatever they contain. This wall clock takes part in a
    /// decision, but it is only compared with change times of the same kernel.
    since: Time,
    rule: ExistingFilesPolicy,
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
    fn load(index: &IndexDb) -> Result<Option<Self>, Fatal> {
        Ok(meta_of(index, FORMER_STARTS_ROW)?.and_then(|bytes| postcard::from_bytes(&bytes).ok()))
    }

    fn note(index: &IndexDb, latest: Time) -> Result<(), Fatal> {
        let earlier = Self::load(index)?.map(|starts| starts.latest);
        let bytes = postcard::to_vec(&Self { earlier, latest }).map_err(|_| Fatal::Encode)?;
        set_meta_of(index, FORMER_STARTS_ROW, &bytes)
    }
}

/// An adoption in progress.
#[derive(Debug)]
pub(in crate::engine) struct Adoption {
    note: AdoptionNote,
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
    write_note(index, AdoptionNote { claim, since, rule })
}

/// Stores the operator's decision about an adoption that waits for one. Each start passes its own flag.
pub(in crate::engine) fn decide(index: &IndexDb, rule: ExistingFilesPolicy) -> Result<(), Fatal> {
    match under_way(index)? {
        // A rule other than `Ask` stays. Otherwise a restart without the flag would ask again, and a leftover
        // `--discard-local` would move the unsent edits out of a former folder, whose rule is `Merge`. The second test
        // only saves a write.
        Some(Adoption { note, .. })
            if note.rule == ExistingFilesPolicy::Ask && note.rule != rule =>
        {
            write_note(index, AdoptionNote { rule, ..note })
        }
        _ => Ok(()),
    }
}

fn write_note(index: &IndexDb, note: AdoptionNote) -> Result<(), Fatal> {
    let bytes = postcard::to_vec(&note).map_err(|_| Fatal::Encode)?;
    set_meta_of(index, ADOPTING_ROW, &bytes)
}

/// The adoption that this run begins or continues.
pub(super) fn under_way(index: &IndexDb) -> Result<Option<Adoption>, Fatal> {
    let bytes = meta_of(index, ADOPTING_ROW)?;
    // Only `write_note` writes this row, so it is expected to decode. One that does not counts as no adoption.
    let note = bytes.and_then(|bytes| postcard::from_bytes(&bytes).ok());
    let earlier_start = FormerStarts::load(index)?.and_then(|starts| starts.earlier);
    Ok(note.map(|note| Adoption { note, earlier_start, unread: None, unknown: BTreeSet::new() }))
}

impl Adoption {
    pub(super) fn rule(&self) -> ExistingFilesPolicy {
        self.note.rule
    }

    /// Changes the rule for this run: to `Merge`, once no file is left to ask about or to discard. It is not stored,
    /// because the next run finds none either.
    pub(super) fn decide(&mut self, rule: ExistingFilesPolicy) {
        self.note.rule = rule;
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

    /// Whether a file has not changed in any way since the adoption began. Its change time decides, which no program
    /// can set. An equal time counts as a change, since an edit that passed for old could be removed or discarded.
    pub(super) fn is_old(&self, stat: &Stat) -> bool {
        stat.ctime < self.note.since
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
