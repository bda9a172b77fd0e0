//! The contents that snapshots need and that files have lost since.

use std::ops::Bound;

use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::past::PinnedContent;
use pickbox_types::record::Body;
use pickbox_types::snapshots::SnapshotSet;
use redb::{ReadTransaction, ReadableTable, TableError};

use super::change_rows::{self, BY_PIN, KeyTable, RowTable, pin_prefix, row_key};
use super::error::IndexError;
use super::forgotten::forgotten_at;
use super::state::State;
use super::tables::{LIVE, STATE};
use super::{IndexDb, Reader, STATE_ROW};

/// Which pins to list.
#[derive(Clone, Copy, Debug)]
pub(super) enum PinRange {
    Of(ContentId),
    After(Option<PinnedContent>),
}

/// Up to `limit` pins, ordered by content. The keys of a deleted snapshot stay until their rows are removed, so each is
/// checked against the snapshots.
pub(super) fn pins(
    (rows, keys): (&impl RowTable, &impl KeyTable),
    snapshots: &SnapshotSet,
    range: PinRange,
    limit: usize,
) -> Result<Vec<PinnedContent>, IndexError> {
    let mut pins = Vec::new();
    if snapshots.all().is_empty() {
        return Ok(pins);
    }
    let (prefix, start) = match range {
        PinRange::Of(content) => (pin_prefix(content), pin_prefix(content)),
        PinRange::After(None) => (BY_PIN.to_vec(), BY_PIN.to_vec()),
        PinRange::After(Some(PinnedContent { content, until, ordinal, .. })) => {
            let key = HistoryKey { index: until, ordinal }.to_bytes();
            (BY_PIN.to_vec(), [pin_prefix(content).as_slice(), &key].concat())
        }
    };
    for key in keys.range((Bound::Excluded(start.as_slice()), Bound::Unbounded))? {
        let (key, _) = key?;
        if pins.len() >= limit || !key.value().starts_with(&prefix) {
            break;
        }
        let row = change_rows::referenced(rows, row_key(key.value())?)?;
        let HistoryKey { index: until, ordinal } = row.head.key;
        if let Some(before) = &row.before
            && snapshots.has_one_in(before.changed..until)
            && let Body::File { size, content } = before.body
            && forgotten_at(keys, content)?.is_none_or(|at| at < until)
        {
            pins.push(PinnedContent { content, size, began: before.changed, until, ordinal });
        }
    }
    Ok(pins)
}

impl IndexDb {
    /// Whether a snapshot has this content in a state that has ended.
    ///
    /// # Errors
    /// When the database fails.
    pub fn is_pinned(&self, content: ContentId) -> Result<bool, IndexError> {
        Ok(!self.pins_in(PinRange::Of(content), 1)?.is_empty())
    }

    /// Up to `limit` pins after `after`, ordered by content.
    ///
    /// # Errors
    /// When the database fails.
    pub fn pins(
        &self,
        after: Option<PinnedContent>,
        limit: usize,
    ) -> Result<Vec<PinnedContent>, IndexError> {
        self.pins_in(PinRange::After(after), limit)
    }

    fn pins_in(&self, range: PinRange, limit: usize) -> Result<Vec<PinnedContent>, IndexError> {
        let agreed = self.agreed()?;
        pins((&agreed.changes, &agreed.change_keys), self.snapshots(), range, limit)
    }
}

impl Reader {
    /// As [`IndexDb::is_pinned`].
    ///
    /// # Errors
    /// When the database fails.
    pub fn is_pinned(&self, content: ContentId) -> Result<bool, IndexError> {
        Ok(!committed_pins(&self.begin()?, PinRange::Of(content), 1)?.is_empty())
    }

    /// As [`IndexDb::pins`].
    ///
    /// # Errors
    /// When the database fails.
    pub fn pins(
        &self,
        after: Option<PinnedContent>,
        limit: usize,
    ) -> Result<Vec<PinnedContent>, IndexError> {
        committed_pins(&self.begin()?, PinRange::After(after), limit)
    }
}

fn committed_pins(
    txn: &ReadTransaction,
    range: PinRange,
    limit: usize,
) -> Result<Vec<PinnedContent>, IndexError> {
    let keys = match txn.open_table(LIVE.change_keys) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
        other => other?,
    };
    let state = txn.open_table(STATE)?;
    let Some(row) = state.get(STATE_ROW)? else { return Ok(Vec::new()) };
    let snapshots = State::from_row(row.value())?.snapshots;
    pins((&txn.open_table(LIVE.changes)?, &keys), &snapshots, range, limit)
}
