//! The agreed tables, and the encoding of their rows.

use pickbox_types::history_rows::{HistoryFilter, HistoryKey, HistoryRow};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::{Body, FileId, Record};
use redb::{ReadableTable, Table, TableDefinition, WriteTransaction};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::IndexError;
use crate::encoding;

/// A directory and a name in it.
pub(crate) type PlaceKey = (u128, &'static [u8]);
/// A content and a file that has it.
pub(crate) type ContentKey = (&'static [u8; 32], u128);

/// How many versions [`last_directory`] looks at. All nodes must use the same number, since it affects how entries are
/// applied.
const LAST_LOOKED_MAX: usize = 64;

/// A table with one row: [`super::state::State`].
pub(crate) const STATE: TableDefinition<'static, &'static str, &'static [u8]> =
    TableDefinition::new("agreed.state");

/// The names of one set of agreed tables.
pub(crate) struct TableNames {
    pub(crate) records: TableDefinition<'static, u128, &'static [u8]>,
    pub(crate) names: TableDefinition<'static, PlaceKey, u128>,
    pub(crate) contents: TableDefinition<'static, ContentKey, ()>,
    pub(crate) copies: TableDefinition<'static, u128, ()>,
    pub(crate) history: TableDefinition<'static, &'static [u8], &'static [u8]>,
    pub(crate) history_keys: TableDefinition<'static, &'static [u8], ()>,
    pub(crate) changes: TableDefinition<'static, &'static [u8], &'static [u8]>,
    pub(crate) change_keys: TableDefinition<'static, &'static [u8], ()>,
    pub(crate) forgotten: TableDefinition<'static, &'static [u8], &'static [u8]>,
    pub(crate) once: TableDefinition<'static, &'static [u8], &'static [u8]>,
    pub(crate) cut_steps: TableDefinition<'static, &'static [u8], &'static [u8]>,
}

/// The live tables.
pub(crate) const LIVE: TableNames = TableNames {
    records: TableDefinition::new("agreed.records"),
    names: TableDefinition::new("agreed.names"),
    contents: TableDefinition::new("agreed.contents"),
    copies: TableDefinition::new("agreed.copies"),
    history: TableDefinition::new("agreed.history"),
    history_keys: TableDefinition::new("agreed.history_keys"),
    changes: TableDefinition::new("agreed.changes"),
    change_keys: TableDefinition::new("agreed.change_keys"),
    forgotten: TableDefinition::new("agreed.forgotten"),
    once: TableDefinition::new("agreed.once"),
    cut_steps: TableDefinition::new("agreed.cut_steps"),
};

/// The tables that collect a state from another node before it goes live.
pub(crate) const INCOMING: TableNames = TableNames {
    records: TableDefinition::new("incoming.records"),
    names: TableDefinition::new("incoming.names"),
    contents: TableDefinition::new("incoming.contents"),
    copies: TableDefinition::new("incoming.copies"),
    history: TableDefinition::new("incoming.history"),
    history_keys: TableDefinition::new("incoming.history_keys"),
    changes: TableDefinition::new("incoming.changes"),
    change_keys: TableDefinition::new("incoming.change_keys"),
    forgotten: TableDefinition::new("incoming.forgotten"),
    once: TableDefinition::new("incoming.once"),
    cut_steps: TableDefinition::new("incoming.cut_steps"),
};

/// One set of tables, open for writing.
#[derive(Debug)]
pub(crate) struct Tables<'t> {
    pub(crate) records: Table<'t, u128, &'static [u8]>,
    pub(crate) names: Table<'t, PlaceKey, u128>,
    pub(crate) contents: Table<'t, ContentKey, ()>,
    /// Unresolved conflict copies.
    pub(crate) copies: Table<'t, u128, ()>,
    pub(crate) history: Table<'t, &'static [u8], &'static [u8]>,
    pub(crate) history_keys: Table<'t, &'static [u8], ()>,
    /// The rows of the exact past; see [`super::change_rows`].
    pub(crate) changes: Table<'t, &'static [u8], &'static [u8]>,
    pub(crate) change_keys: Table<'t, &'static [u8], ()>,
    /// The forgotten contents; see [`super::forgotten`].
    pub(crate) forgotten: Table<'t, &'static [u8], &'static [u8]>,
    /// The keys of jobs; see [`super::once_keys`].
    pub(crate) once: Table<'t, &'static [u8], &'static [u8]>,
    /// The steps of unfinished cuts; see [`super::cut_steps`].
    pub(crate) cut_steps: Table<'t, &'static [u8], &'static [u8]>,
}

impl<'t> Tables<'t> {
    pub(crate) fn open(txn: &'t WriteTransaction, set: &TableNames) -> Result<Self, IndexError> {
        Ok(Self {
            records: txn.open_table(set.records)?,
            names: txn.open_table(set.names)?,
            contents: txn.open_table(set.contents)?,
            copies: txn.open_table(set.copies)?,
            history: txn.open_table(set.history)?,
            history_keys: txn.open_table(set.history_keys)?,
            changes: txn.open_table(set.changes)?,
            change_keys: txn.open_table(set.change_keys)?,
            forgotten: txn.open_table(set.forgotten)?,
            once: txn.open_table(set.once)?,
            cut_steps: txn.open_table(set.cut_steps)?,
        })
    }
}

/// The newest directory among these versions. Only the last few versions are looked at.
pub(crate) fn last_directory(
    tables: &Tables<'_>,
    of: &HistoryFilter<'_>,
) -> Result<Option<HistoryRow>, IndexError> {
    let start = of.prefix();
    let end = [start.as_slice(), &[u8::MAX; 12]].concat();
    let keys = tables.history_keys.range(start.as_slice()..=end.as_slice())?;
    for key in keys.rev().take(LAST_LOOKED_MAX) {
        let (key, _) = key?;
        let key = key.value().get(start.len()..).and_then(HistoryKey::from_bytes);
        let key = key.ok_or(IndexError::Corrupt("a history key"))?;
        let row = history_row(&tables.history, key)?;
        let row = row.ok_or(IndexError::Corrupt("a history key refers to a missing row"))?;
        if row.body == Body::Directory {
            return Ok(Some(row));
        }
    }
    Ok(None)
}

/// Deletes all tables of a set.
pub(crate) fn drop_tables(txn: &WriteTransaction, set: &TableNames) -> Result<(), IndexError> {
    txn.delete_table(set.records)?;
    txn.delete_table(set.names)?;
    txn.delete_table(set.contents)?;
    txn.delete_table(set.copies)?;
    txn.delete_table(set.history)?;
    txn.delete_table(set.history_keys)?;
    txn.delete_table(set.changes)?;
    txn.delete_table(set.change_keys)?;
    txn.delete_table(set.forgotten)?;
    txn.delete_table(set.once)?;
    txn.delete_table(set.cut_steps)?;
    Ok(())
}

/// Renames the tables of `from` to those of `to`. The cost does not depend on their size.
pub(crate) fn rename_tables(
    txn: &WriteTransaction,
    from: &TableNames,
    to: &TableNames,
) -> Result<(), IndexError> {
    txn.rename_table(from.records, to.records)?;
    txn.rename_table(from.names, to.names)?;
    txn.rename_table(from.contents, to.contents)?;
    txn.rename_table(from.copies, to.copies)?;
    txn.rename_table(from.history, to.history)?;
    txn.rename_table(from.history_keys, to.history_keys)?;
    txn.rename_table(from.changes, to.changes)?;
    txn.rename_table(from.change_keys, to.change_keys)?;
    txn.rename_table(from.forgotten, to.forgotten)?;
    txn.rename_table(from.once, to.once)?;
    txn.rename_table(from.cut_steps, to.cut_steps)?;
    Ok(())
}

/// Room for most encoded rows.
const ROW_BYTES: usize = 256;

/// Encodes a row.
pub(crate) fn encode<T: Serialize>(row: &T) -> Result<Vec<u8>, IndexError> {
    let mut bytes = Vec::with_capacity(ROW_BYTES);
    encoding::append(row, &mut bytes)
        .map_err(|_| IndexError::Corrupt("a row cannot be encoded"))?;
    Ok(bytes)
}

/// Decodes a row, which must use all of the bytes.
pub(crate) fn decode<T: DeserializeOwned>(
    bytes: &[u8],
    what: &'static str,
) -> Result<T, IndexError> {
    match postcard::take_from_bytes(bytes) {
        Ok((row, [])) => Ok(row),
        _ => Err(IndexError::Corrupt(what)),
    }
}

pub(crate) fn record(
    records: &impl ReadableTable<u128, &'static [u8]>,
    id: FileId,
) -> Result<Option<Record>, IndexError> {
    let row = records.get(id.to_number())?;
    row.map(|row| decode(row.value(), "a record")).transpose()
}

pub(crate) fn child(
    names: &impl ReadableTable<PlaceKey, u128>,
    parent: FileId,
    name: &Name,
) -> Result<Option<FileId>, IndexError> {
    let row = names.get((parent.to_number(), name.as_bytes()))?;
    Ok(row.map(|row| FileId::from_number(row.value())))
}

pub(crate) fn history_row(
    history: &impl ReadableTable<&'static [u8], &'static [u8]>,
    key: HistoryKey,
) -> Result<Option<HistoryRow>, IndexError> {
    let row = history.get(key.to_bytes().as_slice())?;
    row.map(|row| decode(row.value(), "a history row")).transpose()
}

/// The entry at a path.
pub(super) fn resolve(
    names: &impl ReadableTable<PlaceKey, u128>,
    path: &RelPath,
) -> Result<Option<FileId>, IndexError> {
    let mut id = FileId::ROOT;
    for name in path.names() {
        let Some(next) = child(names, id, &name)? else { return Ok(None) };
        id = next;
    }
    Ok(Some(id))
}
