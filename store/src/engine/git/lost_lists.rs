//! The versions of `tables.list` that lost a conflict. They are taken from the history, so all nodes know the same
//! ones, also after a restart.

use std::collections::{BTreeMap, VecDeque};

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::history_rows::{HistoryFilter, HistoryKey, HistoryRow};
use pickbox_types::record::{FileId, Record};
use pickbox_types::reftable;
use pickbox_types::time::Time;

use crate::index::{IndexDb, IndexError};

/// Rows of the history that are read in one go.
const ROWS_MAX: usize = 4_096;
/// Repositories that are remembered, and lost versions of each. The oldest are forgotten.
const REMEMBERED_MAX: usize = 256;

/// The lost versions of each list, the oldest first.
#[derive(Debug, Default)]
pub(in crate::engine) struct LostLists {
    lists: BTreeMap<FileId, VecDeque<LostList>>,
    /// The last row of the history that was read.
    read: Option<HistoryKey>,
}

#[derive(Clone, Copy, Debug)]
struct LostList {
    author: NodeId,
    /// The entry in which it lost.
    index: Index,
    /// When git wrote it, by the clock of its author.
    mtime: Time,
    /// The last update index that it has in common with the winner.
    common: u64,
}

impl LostLists {
    /// Reads new rows of the history. Returns whether that were all.
    pub(super) fn catch_up(&mut self, index: &IndexDb) -> Result<bool, IndexError> {
        let rows = index.history(&HistoryFilter::Lost, self.read, ROWS_MAX)?;
        for row in &rows {
            self.read = Some(row.key);
            if row
                .path
                .names()
                .next_back()
                .is_some_and(|it| it.as_bytes() == reftable::LIST.as_bytes())
            {
                self.insert(row);
            }
        }
        Ok(rows.len() < ROWS_MAX)
    }

    fn insert(&mut self, row: &HistoryRow) {
        if self.lists.len() >= REMEMBERED_MAX && !self.lists.contains_key(&row.file) {
            self.lists.pop_first();
        }
        let lost = self.lists.entry(row.file).or_default();
        // A version without a mark is based on one that had lost already.
        let former = || lost.iter().rfind(|it| it.author == row.author).map(|it| it.common);
        let common = row.version.mark().or_else(former).unwrap_or(0);
        if lost.len() >= REMEMBERED_MAX {
            lost.pop_front();
        }
        let author = row.author;
        let index = row.key.index;
        let mtime = row.attributes.mtime;
        lost.push_back(LostList { author, index, mtime, common });
    }

    /// The lists of which a version lost.
    pub(super) fn lists(&self) -> Vec<FileId> {
        self.lists.keys().copied().collect()
    }

    /// Whether a version of a list by this node lost in this entry or a later one.
    pub(super) fn has_lost(&self, list: FileId, node: NodeId, since: Index) -> bool {
        self.lists.get(&list).into_iter().flatten().any(|it| it.author == node && it.index >= since)
    }

    /// If a table has updates that a lost version of a list brought, the last update index that this version has in
    /// common with the winner. git writes a table before the list that names it.
    pub(super) fn common_update(&self, list: FileId, table: &Record) -> Option<u64> {
        let is_it =
            |it: &&LostList| it.author == table.author && it.mtime >= table.attributes.mtime;
        let common = self.lists.get(&list)?.iter().find(is_it)?.common;
        (reftable::last_update(&table.name)? > common).then_some(common)
    }
}
