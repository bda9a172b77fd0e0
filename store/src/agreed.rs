//! The agreed picture: the folder as the log describes it, the same on every node.
//!
//! Applying an entry reads nothing but the log: no clock, no disk, no setting of this node. So two nodes get the same
//! result from the same entries, to the last bit, and their digests prove it.
//!
//! The rules in short; the modules have the details:
//!
//! - Files have ids, which are minted here and never used twice. A directory entry is (parent, name) -> id, so the
//!   rename of a directory is one change, and an edit follows its file, except into a backup.
//! - A new content names the version that it was based on. If that is the current version, the edit is accepted. If
//!   not, the edits are concurrent: the first in the log keeps the name, and the later one becomes a *conflict copy*
//!   beside it. The file remembers this *losing line* of edits, so the next edit of that line goes to the same copy.
//! - Equal contents are merged without a conflict. An edit beats a deletion. Name, parent, mode and time are metadata:
//!   the last change in the log wins.
//! - If two different things are created at one name, the first keeps it. A directory that is renamed into a name
//!   takes it from one that was only created there.
//! - A transaction, in which a program names files by path, is applied as a whole or not at all. So is a cut.
//! - A directory with the rule `writer` is changed by no operation of another node.
//! - Nothing is lost: a version that is replaced or deleted goes to the history. A deleted directory that is made again
//!   for a new entry has the same access rights as before.

pub(crate) mod backups;
mod changes;
pub(crate) mod conflict;
pub(crate) mod conflict_name;
mod content;
mod create;
pub(crate) mod cut;
pub(crate) mod directory_cache;
mod directory_times;
mod fall_back;
mod fence;
mod git_index;
pub mod level;
mod moves;
mod namespace;
mod parent;
pub mod payload;
mod recreated;
mod remove;
pub(crate) mod repository;
mod resolve;
mod services;
pub(crate) mod swaps;
mod transact;
pub(crate) mod tree;

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::files::{FileRefusal, Step};
use pickbox_types::history_rows::HistoryRow;
use pickbox_types::name::RelPath;
use pickbox_types::op::{Incoming, Outcome, Refusal};
use pickbox_types::record::{FileId, Record};
use pickbox_types::time::Time;

use self::level::Level;

pub use conflict::{CONFLICT_TRIES_MAX, LOSING_LINES_MAX};
pub(crate) use content::is_normalized;
pub(crate) use namespace::{Namespace, write_history, write_row};

/// The origin of a change, and its place in the log.
#[derive(Clone, Debug)]
pub(crate) struct ChangeContext {
    /// The node that proposed it.
    pub(crate) origin: NodeId,
    /// The name of that node, as it appears in the names of conflict copies.
    pub(crate) origin_name: String,
    /// The log index of the entry.
    pub(crate) index: Index,
    /// The cluster's epoch.
    pub(crate) epoch: u32,
    /// The rules by which the change is applied.
    pub(crate) level: Level,
    /// The time of the entry: the origin's wall clock, corrected for small differences from [`Level::RULES`] on.
    pub(crate) wall_ms: u64,
}

/// One record that an operation changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Touched {
    /// The file.
    pub id: FileId,
    /// Its path after the change, or its last path if it was removed; `None` if the path is too long.
    pub path: Option<RelPath>,
    /// Its path before the change, if that was another one.
    pub from: Option<RelPath>,
    /// The entry since which the path holds just this.
    pub since: Index,
    /// The number of the operation in the change. A move that waited for its name comes after the operation that freed
    /// the name.
    pub op: usize,
    /// The record before; `None` if there was none.
    pub before: Option<Record>,
    /// The record after; `None` if it was removed.
    pub after: Option<Record>,
}

/// The effects of a change.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Effects {
    /// The outcome of each operation.
    pub outcomes: Vec<Outcome>,
    /// The changed records, in an order that a folder can follow: a directory before its entries, and the file that
    /// leaves a name before the file that takes it. A file may be listed more than once.
    pub touched: Vec<Touched>,
    /// Rows added to the history.
    pub displaced: Vec<HistoryRow>,
    /// Rows removed from the history.
    pub pruned: Vec<HistoryRow>,
    /// Directories whose modification time changed, each with the former one.
    pub timed: Vec<(FileId, Time)>,
    /// The number of rows of the exact past that were written or pruned.
    pub past_rows: usize,
    /// The number of steps that were collected for unfinished cuts.
    pub(crate) collected_steps: usize,
    /// The steps of the earlier parts of each completed cut, by operation. The index moves them into the change.
    pub(crate) earlier_steps: Vec<(usize, Vec<Step<Incoming>>)>,
}

/// Why an operation ended early.
#[derive(Debug)]
pub(crate) enum Stop {
    /// The operation is impossible. It has changed nothing.
    Refused(Refusal),
    /// The transaction is impossible.
    Not(FileRefusal),
    /// The database failed.
    Failed(crate::index::IndexError),
}

impl<E: Into<crate::index::IndexError>> From<E> for Stop {
    fn from(error: E) -> Self {
        Self::Failed(error.into())
    }
}

/// Ends the operation with this refusal, before anything was changed for it.
pub(crate) fn refuse<T>(refusal: Refusal) -> Result<T, Stop> {
    Err(Stop::Refused(refusal))
}

#[cfg(test)]
mod cut_tests;
#[cfg(test)]
mod fall_back_tests;
#[cfg(test)]
mod later_levels;
#[cfg(test)]
mod namespace_tests;
#[cfg(test)]
mod past_tests;
#[cfg(test)]
mod properties;
#[cfg(test)]
mod resolve_tests;
#[cfg(test)]
mod transactions;
#[cfg(test)]
pub(crate) mod world;
