//! The exact past: every change of every file, and the tree that follows from them at any index.
//!
//! An entry of the log leaves one [`ChangeRow`] for each file that it changed. The state that a row ends was in the
//! tree from [`FileState::changed`] until the row's entry. So the tree at an index consists of the present records and
//! the ended states whose span includes that index. A renamed directory takes one row, since states name their parent
//! by its id.
//!
//! The rows are agreed state. The bytes of files are not: each node keeps what it can.

use std::fmt;

use pickbox_raft_core::ids::{Index, NodeId};
use serde::{Deserialize, Serialize};

use crate::content_id::ContentId;
use crate::history_rows::HistoryKey;
use crate::name::{Name, RelPath};
use crate::record::{Attributes, Body, FileId, Record};
use crate::restoring::JobMark;
use crate::snapshots::{SnapshotChange, SnapshotName, SnapshotRefusal, SnapshotSet};
use crate::time::Time;

/// Most bytes in the answer to one [`PastQuery::Content`].
pub const CONTENT_PIECE_BYTES: usize = 256 * 1024;
/// A clock that is at most so far behind the time of the last change is taken to show that time.
const SKEW_MS: u64 = 5_000;
/// The same for a cut, which can take long to reach a majority.
const CUT_DELAY_MS: u64 = 3_600_000;

/// A file, directory or symlink as the past remembers it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileState {
    /// The directory that holds it.
    pub parent: FileId,
    /// Its name there.
    pub name: Name,
    /// Its kind and content.
    pub body: Body,
    /// Its attributes. The time of a directory is zero, because it changes without a row.
    pub attributes: Attributes,
    /// The node that made the content.
    pub author: NodeId,
    /// The entry that made the content.
    pub made: Index,
    /// The entry that gave it this name in this directory.
    pub named: Index,
    /// The entry with which this state began.
    pub changed: Index,
}

impl From<Record> for FileState {
    fn from(record: Record) -> Self {
        let made = record.made();
        let Record { parent, name, body, mut attributes, author, named, changed, .. } = record;
        if body == Body::Directory {
            attributes.mtime = Time::default();
        }
        Self { parent, name, body, attributes, author, made, named, changed }
    }
}

impl FileState {
    /// Whether a folder would show no difference between the two.
    #[must_use]
    pub fn looks_like(&self, other: &Self) -> bool {
        (self.parent, &self.name, &self.body, &self.attributes)
            == (other.parent, &other.name, &other.body, &other.attributes)
    }
}

/// Who changed which path, and when. It comes first in a [`ChangeRow`], so that a search need not decode the rest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeHead {
    /// The entry, and the number of the row within it.
    pub key: HistoryKey,
    /// The name of the node that proposed the entry. The name outlasts the node's membership.
    pub node: String,
    /// The time of the entry in milliseconds since 1970; see [`PastExtent::time_of_entry`].
    pub wall_ms: u64,
    /// The path after the entry, or before it if the file was deleted. Of a path that is too long, only the lower part.
    pub path: RelPath,
    /// The path before the entry, if that was another one.
    pub from: Option<RelPath>,
}

impl ChangeHead {
    /// Whether the change is at or below `path`, or moved a directory above it.
    #[must_use]
    pub fn concerns(&self, path: &RelPath) -> bool {
        let is_related = |other: &RelPath| other.is_within(path) || path.is_within(other);
        match &self.from {
            Some(from) => is_related(from) || is_related(&self.path),
            None => self.path.is_within(path),
        }
    }
}

/// What one entry did to one file, all its operations taken together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRow {
    /// Who, where and when.
    pub head: ChangeHead,
    /// The file.
    pub file: FileId,
    /// Its state before the entry; `None` if the entry created it.
    pub before: Option<FileState>,
    /// Its state after the entry; `None` if the entry deleted it.
    pub after: Option<FileState>,
    /// The restore or undo that made the change.
    pub job: Option<JobMark>,
    /// What level 9 adds. It follows the other fields only if it says anything, so that former levels keep their bytes.
    #[serde(skip)]
    pub more: ChangeDetails,
}

/// The part of a [`ChangeRow`] that level 9 adds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeDetails {
    /// Why this is no ordinary change.
    pub note: Option<ChangeNote>,
    /// The file of which the ended state was a conflict copy.
    pub copy_of: Option<FileId>,
}

/// Why a change is no edit of a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ChangeNote {
    /// The file was in a folder before that folder was replicated.
    Existing,
    /// The file has left the tree because it is ignored. It is still on the disks.
    Untracked,
    /// A time of a directory has ended. `before` has it, and is from the entry that set it; there is no `after`.
    DirectoryTime,
}

impl ChangeRow {
    /// Whether it only records the time of a directory.
    #[must_use]
    pub fn is_time(&self) -> bool {
        self.more.note == Some(ChangeNote::DirectoryTime)
    }

    /// Whether a snapshot or a kept cut has the state that this row ends.
    #[must_use]
    pub fn is_in(&self, snapshots: &SnapshotSet) -> bool {
        let until = self.head.key.index;
        self.before.as_ref().is_some_and(|before| snapshots.has_tree_in(before.changed..until))
    }

    /// Whether a folder shows the change. Others only concern the bookkeeping of conflicts.
    #[must_use]
    pub fn is_visible(&self) -> bool {
        self.before.as_ref().zip(self.after.as_ref()).is_none_or(|(old, new)| !old.looks_like(new))
    }
}

/// How far the exact past reaches.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PastExtent {
    /// Rows up to this key are removed, except those that a snapshot needs.
    pub horizon: HistoryKey,
    /// The time of the horizon's entry.
    pub exact_since_ms: u64,
    /// The time of the newest row.
    pub newest_ms: u64,
    /// The number of all rows.
    pub rows: u64,
    /// The number of rows after the horizon.
    pub recent_rows: u64,
    /// A snapshot was deleted, so the rows from after this key up to the horizon must be looked at again.
    pub revisit: Option<HistoryKey>,
}

impl PastExtent {
    /// A past that begins with this entry.
    #[must_use]
    pub fn beginning_at(index: Index, wall_ms: u64) -> Self {
        let horizon = HistoryKey { index, ordinal: u32::MAX };
        Self { horizon, exact_since_ms: wall_ms, newest_ms: wall_ms, ..Self::default() }
    }

    /// Whether changes have been dropped since the past began. No row has the ordinal that it begins with.
    #[must_use]
    pub fn was_pruned(&self) -> bool {
        self.horizon.ordinal != u32::MAX
    }

    /// The tree is exact at this index and at all later ones.
    #[must_use]
    pub fn exact_since(&self) -> Index {
        self.horizon.index
    }

    /// The time of an entry whose origin's clock showed `wall_ms`. The usual differences between clocks never make
    /// time run backwards. A larger difference is kept, or one clock that is far ahead would fix the time of all later
    /// changes.
    #[must_use]
    pub fn time_of_entry(&self, wall_ms: u64) -> u64 {
        if self.newest_ms.saturating_sub(wall_ms) <= SKEW_MS {
            self.newest_ms.max(wall_ms)
        } else {
            wall_ms
        }
    }

    /// The same for a cut, whose pause may have been minutes before the changes that have overtaken it.
    #[must_use]
    pub fn time_of_cut(&self, paused_ms: u64) -> u64 {
        if self.newest_ms.saturating_sub(paused_ms) <= CUT_DELAY_MS {
            self.newest_ms.max(paused_ms)
        } else {
            paused_ms
        }
    }
}

/// A content that a file had from one entry until another, with a snapshot in between.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PinnedContent {
    /// The content.
    pub content: ContentId,
    /// Its size in bytes.
    pub size: u64,
    /// It belongs to the snapshots at this index and later,
    pub began: Index,
    /// and before this index.
    pub until: Index,
    /// The number of its row within entry `until`.
    pub ordinal: u32,
}

/// A way to name a moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum At {
    /// The newest entry.
    Now,
    /// Just after this entry.
    Index(Index),
    /// This time, in milliseconds since 1970.
    Time(u64),
    /// The moment of this snapshot.
    Snapshot(SnapshotName),
}

/// A moment at which the tree is known exactly.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    /// The last entry that it includes.
    pub index: Index,
    /// The time of the last change up to that entry; zero in a cluster that has no exact past yet.
    pub wall_ms: u64,
    /// The oldest index from which on all moments are exact.
    pub exact_since: Index,
    /// The time of that index.
    pub exact_since_ms: u64,
}

/// A file, directory or symlink at some moment, as clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastEntry {
    /// Its identity over all renames.
    pub id: FileId,
    /// The directory that holds it.
    pub parent: FileId,
    /// Its kind and content.
    pub body: Body,
    /// Mode, time, owner, extended attributes and access lists. A directory has a time only in a [`TreePage`], and only
    /// from level 9 on; else it is zero.
    pub attributes: Attributes,
    /// The entry since which its path had just this content. In a [`PastChange`], renames of the directories above it
    /// do not count.
    pub version: Index,
    /// The name of the node that made the content.
    pub author: String,
}

/// How much of a tree to list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Depth {
    /// Only the path itself.
    Zero,
    /// The entries of the directory.
    One,
    /// Everything below the directory.
    All,
}

/// A request for one page of a tree.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TreeQuery {
    /// The top of the tree.
    pub path: RelPath,
    /// The moment.
    pub index: Index,
    /// What to list.
    pub depth: Depth,
    /// The `next` of the page before.
    pub after: Option<RelPath>,
}

/// A part of a tree. A directory comes before its entries, and those are ordered by the bytes of their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TreePage {
    /// The entries, with their paths from the top of the folder. There may be none though more follow.
    pub entries: Vec<(RelPath, PastEntry)>,
    /// The `after` of the next page; `None` on the last one.
    pub next: Option<RelPath>,
}

/// The order of a list of changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ChangeOrder {
    /// The order of the log.
    #[default]
    OldestFirst,
    /// Its reverse.
    NewestFirst,
}

/// A request for one page of changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangeQuery {
    /// Only the changes that [concern](ChangeHead::concerns) this path.
    pub path: RelPath,
    /// Only the changes of the node with this name.
    pub node: Option<String>,
    /// Only the changes of later entries than this one. Changes before the exact past are never listed.
    pub since: Option<Index>,
    /// Only the changes of entries up to this one.
    pub until: Option<Index>,
    /// The order.
    pub order: ChangeOrder,
    /// The `next` of the page before.
    pub after: Option<HistoryKey>,
}

/// A change of one file, as clients see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastChange {
    /// The entry, and the number of the change within it.
    pub key: HistoryKey,
    /// The name of the node that made it.
    pub node: String,
    /// Its time in milliseconds since 1970.
    pub wall_ms: u64,
    /// The path after the entry, or before it if the file was deleted.
    pub path: RelPath,
    /// The path before the entry, if that was another one.
    pub from: Option<RelPath>,
    /// The file before the entry; `None` if the entry created it.
    pub before: Option<PastEntry>,
    /// The file after the entry; `None` if the entry deleted it.
    pub after: Option<PastEntry>,
    /// The restore or undo that made the change.
    pub job: Option<JobMark>,
}

/// Whether a node has the bytes of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Availability {
    /// It is the current version of this path.
    Current,
    /// They are on this node.
    Kept,
    /// They are not on this node, but perhaps on others.
    Gone,
}

/// A part of a list of changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ChangePage {
    /// The newest entry that the node has applied.
    pub index: Index,
    /// All changes after this entry are known.
    pub exact_since: Index,
    /// The changes. There may be none though more follow.
    pub changes: Vec<PastChange>,
    /// For each change, whether its result is the present state of the file, and else whether this node has its bytes.
    pub states: Vec<Availability>,
    /// The `after` of the next page; `None` on the last one.
    pub next: Option<HistoryKey>,
}

/// Which rows a list of changes has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeScope {
    /// The changes that a folder shows.
    Files,
    /// Those, and the times of directories.
    WithTimes,
    /// Only changes of restores and undos: one for each of their transactions, or more.
    Jobs,
}

/// A page of changes with their notes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NotedPage {
    /// The changes.
    pub page: ChangePage,
    /// One for each change.
    pub notes: Vec<Option<ChangeNote>>,
}

/// What `pickbox forget` has taken from a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgottenFiles {
    /// The index of the snapshot.
    pub index: Index,
    /// The number of its files whose contents are forgotten.
    pub files: u64,
}

/// A request about the past.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PastQuery {
    /// Finds the index of a moment.
    Moment(At),
    /// Lists a tree.
    Tree(TreeQuery),
    /// Lists changes.
    Changes(ChangeQuery),
    /// Reads at most [`CONTENT_PIECE_BYTES`] of a content, from whichever node has it.
    Content {
        /// The hash.
        content: ContentId,
        /// The size of the whole content.
        size: u64,
        /// Where the piece begins.
        offset: u64,
    },
    /// Lists the snapshots.
    Snapshots,
    /// Creates, deletes or schedules snapshots.
    ChangeSnapshots(SnapshotChange),
    /// Lists changes with their notes.
    NotedChanges(ChangeQuery, ChangeScope),
    /// Asks whether `pickbox forget` has removed a content.
    IsForgotten(ContentId),
    /// Lists the snapshots that have lost contents in that way.
    ForgottenInSnapshots,
    /// A tree or changes, for a client that can do without the SHA-256 of a version that is named by its
    /// [tree](crate::block_tree). To compute that, the host has to read the version.
    WithTrees(Box<PastQuery>),
}

impl PastQuery {
    /// Whether it changes something.
    #[must_use]
    pub fn is_change(&self) -> bool {
        matches!(self, Self::ChangeSnapshots(_))
    }
}

/// An answer about the past.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PastAnswer {
    /// To [`PastQuery::Moment`].
    Moment(Moment),
    /// To [`PastQuery::Tree`].
    Tree(TreePage),
    /// To [`PastQuery::Changes`].
    Changes(ChangePage),
    /// To [`PastQuery::Snapshots`].
    Snapshots(SnapshotSet),
    /// To [`PastQuery::NotedChanges`].
    NotedChanges(NotedPage),
    /// To [`PastQuery::IsForgotten`].
    IsForgotten(bool),
    /// To [`PastQuery::ForgottenInSnapshots`].
    ForgottenInSnapshots(Vec<ForgottenFiles>),
}

/// Why a request about the past was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PastRefusal {
    /// The cluster records no exact past until its upgrade is finished.
    NeedsUpgrade,
    /// The moment is before the exact past, which begins at this index and time.
    TooEarly(Index, u64),
    /// The index is after this one, which is the newest.
    TooLate(Index),
    /// The request names a snapshot that does not exist, or cannot change the snapshots.
    Snapshot(SnapshotRefusal),
    /// By the clock of one host, the time means the first index; by that of another, the second.
    ClocksDiffer(Index, Index),
}

impl fmt::Display for PastRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NeedsUpgrade => f.write_str(
                "this cluster does not record the exact past yet: upgrade all hosts, then run \
                 `pickbox finish-upgrade`",
            ),
            Self::TooEarly(index, wall_ms) => {
                let time = i64::try_from(*wall_ms).map(jiff::Timestamp::from_millisecond);
                write!(f, "that moment is before the exact past, which begins at index {index}")?;
                if let Ok(Ok(time)) = time {
                    write!(f, " ({time:.3})")?;
                }
                f.write_str(": choose a later moment, or one that `pickbox snapshot list` shows")
            }
            Self::TooLate(newest) => {
                write!(f, "that index does not exist yet: the newest is {newest}")
            }
            Self::Snapshot(why) => why.fmt(f),
            Self::ClocksDiffer(earlier, later) => write!(
                f,
                "the clocks of the hosts differed at that time, so it can mean index {earlier} or index \
                 {later}: see `pickbox log`, and pass @INDEX in place of the time"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clock_that_is_far_off_turns_time_back() {
        let past = PastExtent::beginning_at(Index::new(3), 100_000);
        let times = [100_001, 99_999, 95_000, 94_999].map(|wall_ms| past.time_of_entry(wall_ms));
        assert_eq!(times, [100_001, 100_000, 100_000, 94_999]);
    }

    #[test]
    fn a_rename_concerns_the_paths_below_both_names() {
        let path = |text: &str| RelPath::new(text).unwrap();
        let head = |to, from: Option<&str>| ChangeHead {
            key: HistoryKey::default(),
            node: String::new(),
            wall_ms: 0,
            path: path(to),
            from: from.map(path),
        };
        let asked = ["a", "a/b", "a/b/c", "a/bc", "x/y", "z"].map(path);
        let concerned = |head: ChangeHead| asked.each_ref().map(|path| head.concerns(path));
        assert_eq!(concerned(head("a/b", None)), [true, true, false, false, false, false]);
        assert_eq!(concerned(head("a/b", Some("x"))), [true, true, true, false, true, false]);
    }
}
