//! Queries of the index, answered from the open transaction.

use std::collections::HashMap;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::{BY_TIME, HistoryFilter, HistoryKey, HistoryRow};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::{FileId, Record};
use redb::{
    AccessGuard, Database, ReadTransaction, ReadableDatabase, ReadableTable, ReadableTableMetadata,
    StorageError, TableError,
};

use super::IndexDb;
use super::cursor::TableCursor;
use super::error::IndexError;
use super::tables::{self, LIVE};
use crate::agreed::tree;

/// Finds the record of a file.
pub(crate) type RecordLookup<'t> = dyn FnMut(FileId) -> Result<Option<Record>, IndexError> + 't;

impl IndexDb {
    /// The record of a file. The folder itself ([`FileId::ROOT`]) has none.
    ///
    /// # Errors
    /// When the database fails.
    pub fn record(&self, id: FileId) -> Result<Option<Record>, IndexError> {
        if let Some(record) = self.record_cache.borrow().get(&id) {
            return Ok(record.as_deref().cloned());
        }
        let record = self.uncached_record(id)?;
        self.record_cache.borrow_mut().insert(id, record.clone().map(Box::new));
        Ok(record)
    }

    /// The record of the file at a path.
    pub(crate) fn record_at(&self, path: &RelPath) -> Result<Option<Record>, IndexError> {
        self.resolve(path)?.map_or(Ok(None), |file| self.record(file))
    }

    /// The same for a record that is read only once.
    pub(crate) fn uncached_record(&self, id: FileId) -> Result<Option<Record>, IndexError> {
        tables::record(&self.agreed()?.records, id)
    }

    /// The number of records.
    pub(crate) fn record_count(&self) -> Result<u64, IndexError> {
        Ok(self.agreed()?.records.len()?)
    }

    /// Up to `limit` files in the order of their ids, after `after`.
    pub(crate) fn file_ids(
        &self,
        after: Option<FileId>,
        limit: usize,
    ) -> Result<Vec<FileId>, IndexError> {
        let start = after.map_or(Bound::Unbounded, |id| Bound::Excluded(id.to_number()));
        let rows = self.agreed()?.records.range((start, Bound::Unbounded))?;
        rows.take(limit).map(|row| Ok(FileId::from_number(row?.0.value()))).collect()
    }

    /// The file with this name in this directory.
    ///
    /// # Errors
    /// When the database fails.
    pub fn lookup(&self, parent: FileId, name: &Name) -> Result<Option<FileId>, IndexError> {
        tables::child(&self.agreed()?.names, parent, name)
    }

    /// Up to `limit` entries of a directory, by name, after `after`.
    ///
    /// # Errors
    /// When the database fails.
    pub fn children(
        &self,
        parent: FileId,
        after: Option<&Name>,
        limit: usize,
    ) -> Result<Vec<(Name, FileId)>, IndexError> {
        tree::children(&self.agreed()?.names, parent, after, limit)
    }

    /// The file at this path. Symlinks are not followed.
    ///
    /// # Errors
    /// When the database fails.
    pub fn resolve(&self, path: &RelPath) -> Result<Option<FileId>, IndexError> {
        tables::resolve(&self.agreed()?.names, path)
    }

    /// What is at this path, and the entry since which the path holds just that.
    ///
    /// # Errors
    /// When the database fails.
    pub(crate) fn find(&self, path: &RelPath) -> Result<Option<tree::PathEntry>, IndexError> {
        let agreed = self.agreed()?;
        tree::find(&agreed.records, &agreed.names, path)
    }

    /// Whether this directory is a git repository, judged by its entries.
    ///
    /// # Errors
    /// When the database fails.
    pub(crate) fn is_repository(&self, directory: FileId) -> Result<bool, IndexError> {
        let agreed = self.agreed()?;
        let (records, names) = (&agreed.records, &agreed.names);
        tree::is_repository(records, names, directory)
    }

    /// The path of a file. `None` if the file does not exist (any more), or if its path is too long, which can happen
    /// when directories are moved into one another.
    ///
    /// # Errors
    /// When the database fails.
    pub fn path_of(&self, id: FileId) -> Result<Option<RelPath>, IndexError> {
        let records = &self.agreed()?.records;
        if id != FileId::ROOT && tables::record(records, id)?.is_none() {
            return Ok(None);
        }
        Ok(tree::Ancestry::of(records, id)?.path())
    }

    /// Up to `limit` records in the order of their ids, after `after`.
    ///
    /// # Errors
    /// When the database fails.
    pub fn records(
        &self,
        after: Option<FileId>,
        limit: usize,
    ) -> Result<Vec<(FileId, Record)>, IndexError> {
        let records = &self.agreed()?.records;
        let start = after.map_or(Bound::Unbounded, |id| Bound::Excluded(id.to_number()));
        let rows = records.range((start, Bound::Unbounded))?;
        rows.take(limit)
            .map(|row| {
                let (id, row) = row?;
                let record = tables::decode(row.value(), "a record")?;
                Ok((FileId::from_number(id.value()), record))
            })
            .collect()
    }

    /// The records of these files, by id. Files without a record are left out.
    ///
    /// # Errors
    /// When the database fails.
    pub fn records_of(
        &self,
        ids: impl IntoIterator<Item = FileId>,
    ) -> Result<HashMap<FileId, Record>, IndexError> {
        let records = &self.agreed()?.records;
        let mut found = HashMap::new();
        for id in ids {
            if let Some(record) = tables::record(records, id)? {
                found.insert(id, record);
            }
        }
        Ok(found)
    }

    /// Up to `limit` current files with this content.
    ///
    /// # Errors
    /// When the database fails.
    pub fn holders_of_content(
        &self,
        content: ContentId,
        limit: usize,
    ) -> Result<Vec<FileId>, IndexError> {
        let contents = &self.agreed()?.contents;
        let rows = contents.range((&content.0, 0)..=(&content.0, u128::MAX))?;
        rows.take(limit).map(|row| Ok(FileId::from_number(row?.0.value().1))).collect()
    }

    /// Up to `limit` unresolved conflict copies in the order of their ids, after `after`.
    ///
    /// # Errors
    /// When the database fails.
    pub fn copies(&self, after: Option<FileId>, limit: usize) -> Result<Vec<FileId>, IndexError> {
        let start = after.map_or(Bound::Unbounded, |id| Bound::Excluded(id.to_number()));
        let copies = &self.agreed()?.copies;
        let rows = copies.range((start, Bound::Unbounded))?;
        rows.take(limit).map(|row| Ok(FileId::from_number(row?.0.value()))).collect()
    }

    /// When the oldest row of the history was displaced, or the one that comes `skipped` rows later. In milliseconds
    /// since 1970, by the wall clock of the node that displaced it.
    ///
    /// # Errors
    /// When the database fails.
    pub fn displaced_ms(&self, skipped: usize) -> Result<Option<u64>, IndexError> {
        let keys = &self.agreed()?.history_keys;
        let Some(row) = keys.range(BY_TIME..)?.nth(skipped) else { return Ok(None) };
        let (key, ()) = {
            let (key, unit) = row?;
            (key, unit.value())
        };
        let Some(tail) = key.value().strip_prefix(BY_TIME) else { return Ok(None) };
        let (time, _) = tail.split_first_chunk().ok_or(IndexError::Corrupt("a history key"))?;
        Ok(Some(u64::from_be_bytes(*time)))
    }

    /// Up to `limit` rows of the history, oldest first, after `after`.
    ///
    /// # Errors
    /// When the database fails.
    pub fn history(
        &self,
        of: &HistoryFilter<'_>,
        after: Option<HistoryKey>,
        limit: usize,
    ) -> Result<Vec<HistoryRow>, IndexError> {
        let start = after.map_or(Bound::Included(HistoryKey::default()), Bound::Excluded);
        self.history_behind(of, start, Order::OldestFirst, limit)
    }

    /// The newest rows of the history, up to `limit`, newest first.
    ///
    /// # Errors
    /// When the database fails.
    pub fn newest_history(
        &self,
        of: &HistoryFilter<'_>,
        limit: usize,
    ) -> Result<Vec<HistoryRow>, IndexError> {
        let start = Bound::Included(HistoryKey::default());
        self.history_behind(of, start, Order::NewestFirst, limit)
    }

    /// Up to `limit` rows of the whole history before this one, newest first.
    ///
    /// # Errors
    /// When the database fails.
    pub fn history_before(
        &self,
        before: Option<HistoryKey>,
        limit: usize,
    ) -> Result<Vec<HistoryRow>, IndexError> {
        let rows = &self.agreed()?.history;
        let end = before.map(HistoryKey::to_bytes);
        let end = end.as_ref().map_or(Bound::Unbounded, |key| Bound::Excluded(key.as_slice()));
        let newest = rows.range((Bound::Unbounded, end))?.rev().take(limit);
        newest.map(|row| tables::decode(row?.1.value(), "a history row")).collect()
    }

    /// Whether the history has any file that was once below this path.
    ///
    /// # Errors
    /// When the database fails.
    pub fn has_history_below(&self, path: &RelPath) -> Result<bool, IndexError> {
        let keys = &self.agreed()?.history_keys;
        let below = [b"p", path.as_bytes(), b"/"].concat();
        let first = keys.range(below.as_slice()..)?.next().transpose()?;
        Ok(first.is_some_and(|(key, _)| key.value().starts_with(&below)))
    }

    fn history_behind(
        &self,
        of: &HistoryFilter<'_>,
        start: Bound<HistoryKey>,
        order: Order,
        limit: usize,
    ) -> Result<Vec<HistoryRow>, IndexError> {
        let agreed = self.agreed()?;
        let (keys, rows) = (&agreed.history_keys, &agreed.history);
        let prefix = of.prefix();
        let key = |key: [u8; 12]| [prefix.as_slice(), &key].concat();
        let start = start.map(|start| key(start.to_bytes()));
        let end = key([u8::MAX; 12]);
        let bounds = (start.as_ref().map(Vec::as_slice), Bound::Included(end.as_slice()));
        let read = |row: Result<(AccessGuard<'_, &[u8]>, AccessGuard<'_, ()>), StorageError>| {
            let (key, _) = row?;
            let tail = key.value().strip_prefix(prefix.as_slice());
            let key = tail.and_then(HistoryKey::from_bytes);
            let key = key.ok_or(IndexError::Corrupt("a history key"))?;
            tables::history_row(rows, key)?
                .ok_or(IndexError::Corrupt("a history key refers to a missing row"))
        };
        let range = keys.range(bounds)?;
        match order {
            Order::OldestFirst => range.take(limit).map(read).collect(),
            Order::NewestFirst => range.rev().take(limit).map(read).collect(),
        }
    }
}

/// The order of a list.
#[derive(Clone, Copy, Debug)]
enum Order {
    OldestFirst,
    NewestFirst,
}

/// Reads what was last committed, from any thread.
#[derive(Clone)]
pub struct Reader {
    database: Arc<Database>,
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reader")
    }
}

impl Reader {
    pub(super) fn new(database: Arc<Database>) -> Self {
        Self { database }
    }

    /// The state as of the last commit.
    ///
    /// # Errors
    /// When the database fails.
    pub fn begin(&self) -> Result<ReadTransaction, IndexError> {
        Ok(self.database.begin_read()?)
    }

    /// Gives `read` a way to look up many records, in about the order of their ids.
    pub(crate) fn with_records<T>(
        &self,
        read: impl FnOnce(&mut RecordLookup<'_>) -> Result<T, IndexError>,
    ) -> Result<T, IndexError> {
        let records = self.begin()?.open_table(LIVE.records)?;
        let mut cursor = TableCursor::new(&records);
        read(&mut |id| {
            cursor
                .get(&id.to_number())?
                .map(|row| tables::decode(row.value(), "a record"))
                .transpose()
        })
    }

    /// Up to `limit` rows of the history in the order of their keys, after `after`.
    pub(crate) fn history(
        &self,
        after: Option<HistoryKey>,
        limit: usize,
    ) -> Result<Vec<HistoryRow>, IndexError> {
        let history = match self.begin()?.open_table(LIVE.history) {
            Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
            other => other?,
        };
        let after = after.map(HistoryKey::to_bytes);
        let start = after.as_ref().map_or(Bound::Unbounded, |key| Bound::Excluded(key.as_slice()));
        let rows = history.range((start, Bound::Unbounded))?.take(limit);
        rows.map(|row| tables::decode(row?.1.value(), "a history row")).collect()
    }

    /// Up to `limit` files that had this content once, the latest first.
    pub(crate) fn former_holders_of_content(
        &self,
        content: ContentId,
        limit: usize,
    ) -> Result<Vec<FileId>, IndexError> {
        let txn = self.begin()?;
        let keys = match txn.open_table(LIVE.history_keys) {
            Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
            other => other?,
        };
        let first = HistoryFilter::Content(content).prefix();
        let last = [first.as_slice(), &[u8::MAX; 12]].concat();
        let mut files = Vec::new();
        for row in keys.range(first.as_slice()..=last.as_slice())?.rev().take(limit) {
            let key =
                row?.0.value().strip_prefix(first.as_slice()).and_then(HistoryKey::from_bytes);
            let key = key.ok_or(IndexError::Corrupt("a history key"))?;
            files.extend(
                tables::history_row(&txn.open_table(LIVE.history)?, key)?.map(|row| row.file),
            );
        }
        Ok(files)
    }

    /// As [`IndexDb::holders_of_content`].
    ///
    /// # Errors
    /// When the database fails.
    pub fn holders_of_content(
        &self,
        content: ContentId,
        limit: usize,
    ) -> Result<Vec<FileId>, IndexError> {
        let contents = match self.begin()?.open_table(LIVE.contents) {
            Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
            other => other?,
        };
        let rows = contents.range((&content.0, 0)..=(&content.0, u128::MAX))?;
        rows.take(limit).map(|row| Ok(FileId::from_number(row?.0.value().1))).collect()
    }
}
