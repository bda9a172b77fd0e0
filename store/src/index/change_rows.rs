//! How the rows of the exact past are stored: one table in the order of the log, and one of keys to find them by.
//!
//! Each key ends with the twelve bytes of its row's [`HistoryKey`].

use std::ops::Bound;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::level::Level;
use pickbox_types::name::Name;
use pickbox_types::past::{ChangeDetails, ChangeRow};
use pickbox_types::record::{Body, FileId};
use redb::ReadableTable;

use super::error::IndexError;
use super::state::State;
use super::tables::{self, Tables};

/// Begins the keys by the content of the ended state. Only rows that a snapshot needed when they were written have one.
pub(super) const BY_PIN: &[u8] = b"c";
/// Begins the keys of the ended times of a directory.
const BY_DIRECTORY_TIME: &[u8] = b"d";
/// Begins the keys of the changes of restores and undos, from level 9 on.
pub(super) const BY_JOB: &[u8] = b"j";
/// Begins the keys by the file of which the ended state was a conflict copy.
const BY_WINNER: &[u8] = b"w";
/// Begins the keys by the place of the ended state.
const BY_PLACE: &[u8] = b"p";
/// Begins the keys by time. Only the first row of an entry has one.
pub(super) const BY_TIME: &[u8] = b"t";

/// The table of rows, in any transaction.
pub(crate) trait RowTable: ReadableTable<&'static [u8], &'static [u8]> {}
impl<T: ReadableTable<&'static [u8], &'static [u8]>> RowTable for T {}

/// The table of keys, in any transaction.
pub(crate) trait KeyTable: ReadableTable<&'static [u8], ()> {}
impl<T: ReadableTable<&'static [u8], ()>> KeyTable for T {}

/// The prefix of the keys of all places in a directory.
pub(super) fn directory_prefix(directory: FileId) -> Vec<u8> {
    [BY_PLACE, &directory.to_bytes()].concat()
}

/// The prefix of the keys of one place. A name has no zero byte, so places sort by their names.
pub(super) fn place_prefix(directory: FileId, name: &Name) -> Vec<u8> {
    [BY_PLACE, &directory.to_bytes(), name.as_bytes(), b"\0"].concat()
}

pub(super) fn pin_prefix(content: ContentId) -> Vec<u8> {
    [BY_PIN, &content.0].concat()
}

pub(super) fn directory_time_prefix(directory: FileId) -> Vec<u8> {
    [BY_DIRECTORY_TIME, &directory.to_bytes()].concat()
}

pub(super) fn winner_prefix(winner: FileId) -> Vec<u8> {
    [BY_WINNER, &winner.to_bytes()].concat()
}

/// The last entry that ended a time of a directory, as far as the rows reach.
pub(crate) fn last_time_change(
    keys: &impl KeyTable,
    directory: FileId,
) -> Result<Option<Index>, IndexError> {
    let start = directory_time_prefix(directory);
    let last = keys.range(start.as_slice()..end_of(&start).as_slice())?.next_back();
    last.map(|key| Ok(row_key(key?.0.value())?.index)).transpose()
}

pub(super) fn time_prefix(wall_ms: u64) -> Vec<u8> {
    [BY_TIME, &wall_ms.to_be_bytes()].concat()
}

/// A key that sorts after all keys with this prefix.
pub(super) fn end_of(prefix: &[u8]) -> Vec<u8> {
    [prefix, &[u8::MAX; 13]].concat()
}

/// The row that a key refers to.
pub(super) fn row_key(key: &[u8]) -> Result<HistoryKey, IndexError> {
    let tail = key.last_chunk::<12>().and_then(|tail| HistoryKey::from_bytes(tail));
    tail.ok_or(IndexError::Corrupt("a key of a change"))
}

fn encode(row: &ChangeRow) -> Result<Vec<u8>, IndexError> {
    if row.more == ChangeDetails::default() {
        tables::encode(row)
    } else {
        tables::encode(&(row, row.more))
    }
}

/// Decodes a row of any level.
pub(super) fn decode(bytes: &[u8]) -> Result<ChangeRow, IndexError> {
    match postcard::take_from_bytes(bytes) {
        Ok((row, [])) => Ok(row),
        Ok((row, more)) => Ok(ChangeRow { more: tables::decode(more, "a change")?, ..row }),
        Err(_) => Err(IndexError::Corrupt("a change")),
    }
}

fn keys_of(row: &ChangeRow, level: Level, is_pinned: bool) -> impl Iterator<Item = Vec<u8>> {
    let place = if row.is_time() {
        Some(directory_time_prefix(row.file))
    } else {
        row.before.as_ref().map(|before| place_prefix(before.parent, &before.name))
    };
    let job =
        row.job.filter(|_| level >= Level::UNTRACK && !row.is_time()).map(|_| BY_JOB.to_vec());
    let time = (row.head.key.ordinal == 0).then(|| time_prefix(row.head.wall_ms));
    let pin = row.before.as_ref().filter(|_| is_pinned).and_then(|before| match before.body {
        Body::File { content, .. } => Some(pin_prefix(content)),
        Body::Directory | Body::Symlink { .. } => None,
    });
    [place, time, pin, job, row.more.copy_of.map(winner_prefix)].into_iter().flatten().map(
        |mut key| {
            key.extend_from_slice(&row.head.key.to_bytes());
            key
        },
    )
}

/// Writes a row with its keys. No later snapshot can have a state that has ended, so its pin is decided here.
pub(crate) fn write_change(
    tables: &mut Tables<'_>,
    state: &mut State,
    row: &ChangeRow,
) -> Result<(), IndexError> {
    let bytes = encode(row)?;
    let is_new =
        tables.changes.insert(row.head.key.to_bytes().as_slice(), bytes.as_slice())?.is_none();
    assert!(is_new, "a row of the past is written once");
    for key in keys_of(row, state.level, row.is_in(&state.snapshots)) {
        tables.change_keys.insert(key.as_slice(), ())?;
    }
    state.past.rows += 1;
    state.past.recent_rows += u64::from(row.head.key > state.past.horizon);
    Ok(())
}

/// Removes a row that is not after the horizon.
pub(crate) fn erase_change(
    tables: &mut Tables<'_>,
    state: &mut State,
    row: &ChangeRow,
) -> Result<(), IndexError> {
    tables.changes.remove(row.head.key.to_bytes().as_slice())?;
    for key in keys_of(row, state.level, true) {
        tables.change_keys.remove(key.as_slice())?;
    }
    state.past.rows -= 1;
    Ok(())
}

/// The row that another table refers to.
pub(super) fn referenced(rows: &impl RowTable, key: HistoryKey) -> Result<ChangeRow, IndexError> {
    let row = rows.get(key.to_bytes().as_slice())?;
    let row = row.ok_or(IndexError::Corrupt("a key refers to a missing change"))?;
    decode(row.value())
}

/// Up to `limit` rows in the order of the log, after `key`.
pub(crate) fn after(
    rows: &impl RowTable,
    key: HistoryKey,
    limit: usize,
) -> Result<Vec<ChangeRow>, IndexError> {
    let start = key.to_bytes();
    let range = rows.range((Bound::Excluded(start.as_slice()), Bound::Unbounded))?;
    range.take(limit).map(|row| decode(row?.1.value())).collect()
}
