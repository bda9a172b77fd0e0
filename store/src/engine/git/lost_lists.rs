//! Remembers the versions of git's `tables.list` that lost a conflict.
//!
//! In a repository with reftable, refs are stored in *tables*, and this one list names the tables that count. git
//! numbers its ref updates with a growing *update index*. If two hosts change refs at once, one list loses, and the
//! updates in its tables are lost with it. To report those and keep their tables, the engine has to know which tables
//! belong to a lost list.
//!
//! The lost versions are taken from the history, so all nodes know the same ones, also after a restart.

use std::collections::{BTreeMap, VecDeque};

use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_types::history_rows::{HistoryFilter, HistoryKey, HistoryRow};
use pickbox_types::record::{FileId, Record};
use pickbox_types::reftable;
use pickbox_types::time::Time;

use crate::index::{IndexDb, IndexError};

/// Rows of the history that are read in one go.
const ROWS_MAX: usize = 4_096;
/// Repositories that are remembered, and lost versions of each. Beyond that, the repository whose list was created
/// first is forgotten, or the earliest lost version.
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
    /// The host on which git wrote it.
    author: NodeId,
    /// The entry in which it lost.
    index: Index,
    /// When git wrote it, by the clock of its author.
    mtime: Time,
    /// The last update index that it has in common with the winner.
    common: u64,
}

impl LostLists {
    /// Reads the next rows of the history that record a lost conflict. Returns whether it has reached the end.
    ///
    /// Until it has, a lost list may be unknown, and the caller must not conclude that a table can go.
    pub(super) fn catch_up(&mut self, index: &IndexDb) -> Result<bool, IndexError> {
        let rows = index.history(&HistoryFilter::Lost, self.read, ROWS_MAX)?;
        for row in &rows {
            self.read = Some(row.key);
            if row
                .path
                .names()
                .next_back()
                .is_some_and(|name| name.as_bytes() == reftable::LIST.as_bytes())
            {
                self.insert(row);
            }
        }
        Ok(rows.len() < ROWS_MAX)
    }

    fn insert(&mut self, row: &HistoryRow) {
        // The limit bounds the memory. A known list needs no new place, and must not push out another repository, whose
        // lost refs would no longer be reported or kept.
        if self.lists.len() >= REMEMBERED_MAX && !self.lists.contains_key(&row.file) {
            self.lists.pop_first();
        }
        let lost = self.lists.entry(row.file).or_default();
        // The *mark* of a lost version is the newest update index of the list that it was based on. A version without a
        // mark is based on one that had lost already, and shares its figure. That is the last lost one of the same
        // author, since a list that lost was never placed on another host. With neither, all updates count as its own.
        let former = || lost.iter().rfind(|lost| lost.author == row.author).map(|lost| lost.common);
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
    ///
    /// `since` is the entry that made a table. Only then can git here have merged that table away for a list that lost.
    /// The winner may still name the table then, and its deletion would destroy refs. After an earlier loss, or that of
    /// another host, the deletion can be sent.
    pub(super) fn has_lost(&self, list: FileId, node: NodeId, since: Index) -> bool {
        self.lists
            .get(&list)
            .into_iter()
            .flatten()
            .any(|lost| lost.author == node && lost.index >= since)
    }

    /// If a table has updates that a lost version of a list brought, the last update index that this version has in
    /// common with the winner. The later updates in the table are the lost ones.
    pub(super) fn common_update(&self, list: FileId, table: &Record) -> Option<u64> {
        // git writes a table before the list that names it, and both times are from the clock of the same host. So a
        // list of another host, or an older one, did not bring this table. Taking it for one would report updates as
        // lost that never were, and undo each deletion of the table.
        let may_name_it =
            |lost: &&LostList| lost.author == table.author && lost.mtime >= table.attributes.mtime;
        // The first such list is the one that brought the table. A later one may have more in common with its winner,
        // and would hide the table's lost updates.
        let common = self.lists.get(&list)?.iter().find(may_name_it)?.common;
        // The author's older tables pass that test too. But one that ends at or before `common` has nothing that the
        // winner lacks.
        (reftable::last_update(&table.name)? > common).then_some(common)
    }
}
