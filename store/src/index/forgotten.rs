//! The contents that `pickbox forget` has removed.
//!
//! A content is forgotten as of an entry: the versions with it that had ended by then are gone. If a file gets the same
//! bytes again later, they are kept like any others. The rows are never pruned, so that a node can be away for any time.

use std::ops::Bound;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::{HistoryFilter, HistoryKey};
use pickbox_types::name::RelPath;
use redb::ReadableTable;
use serde::{Deserialize, Serialize};

use super::change_rows::{KeyTable, end_of, row_key};
use super::error::IndexError;
use super::tables::{self, Tables};
use super::{IndexDb, NO_TRANSACTION};

/// Begins the keys by forgotten content, in the table of the keys of changes.
const BY_FORGOTTEN: &[u8] = b"x";

/// One forgotten content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForgottenRow {
    /// The entry, and a counter within it.
    pub key: HistoryKey,
    /// Its hash.
    pub content: ContentId,
    /// Its length.
    pub size: u64,
}

fn prefix(content: ContentId) -> Vec<u8> {
    [BY_FORGOTTEN, &content.0].concat()
}

/// The last entry that forgot a content.
pub(super) fn forgotten_at(
    keys: &impl KeyTable,
    content: ContentId,
) -> Result<Option<Index>, IndexError> {
    let (start, end) = (prefix(content), end_of(&prefix(content)));
    let last = keys.range(start.as_slice()..end.as_slice())?.next_back();
    last.map(|row| Ok(row_key(row?.0.value())?.index)).transpose()
}

pub(super) fn write_forgotten(
    tables: &mut Tables<'_>,
    row: &ForgottenRow,
) -> Result<(), IndexError> {
    let key = row.key.to_bytes();
    tables.forgotten.insert(key.as_slice(), tables::encode(row)?.as_slice())?;
    tables.change_keys.insert([prefix(row.content).as_slice(), &key].concat().as_slice(), ())?;
    Ok(())
}

impl IndexDb {
    /// Forgets the old versions of these paths, as the last step of entry `index`.
    pub(super) fn forget<'a>(
        &mut self,
        paths: impl Iterator<Item = &'a RelPath>,
        index: Index,
    ) -> Result<(), IndexError> {
        let mut ordinal = 0_u32;
        for path in paths {
            self.state.last_forget = index;
            for (content, size) in self.forget_plan(path)?.map_or_default(|plan| plan.contents) {
                if self.is_forgotten(content)? {
                    continue;
                }
                let row = ForgottenRow { key: HistoryKey { index, ordinal }, content, size };
                let txn = self.txn.as_mut().ok_or(NO_TRANSACTION)?;
                txn.change_agreed(|tables| write_forgotten(tables, &row))?;
                (ordinal, self.changes) = (ordinal.saturating_add(1), self.changes + 1);
            }
        }
        Ok(())
    }

    /// The last entry that ordered something to be forgotten; zero if there is none.
    #[must_use]
    pub fn last_forget(&self) -> Index {
        self.state.last_forget
    }

    /// Whether a content was forgotten, and no file has had it since.
    ///
    /// # Errors
    /// When the database fails.
    pub fn is_forgotten(&self, content: ContentId) -> Result<bool, IndexError> {
        if self.state.last_forget == Index::ZERO {
            return Ok(false);
        }
        let Some(at) = forgotten_at(&self.agreed()?.change_keys, content)? else {
            return Ok(false);
        };
        let newest = self.newest_history(&HistoryFilter::Content(content), 1)?;
        Ok(newest.iter().all(|row| row.key.index <= at)
            && self.holders_of_content(content, 1)?.is_empty()
            && !self.is_pinned(content)?)
    }

    /// Up to `limit` rows after `after`, in the order of the log.
    ///
    /// # Errors
    /// When the database fails.
    pub fn forgotten(
        &self,
        after: HistoryKey,
        limit: usize,
    ) -> Result<Vec<ForgottenRow>, IndexError> {
        let start = after.to_bytes();
        let range = (Bound::Excluded(start.as_slice()), Bound::Unbounded);
        let rows = self.agreed()?.forgotten.range(range)?;
        rows.take(limit).map(|row| tables::decode(row?.1.value(), "a forgotten content")).collect()
    }
}
