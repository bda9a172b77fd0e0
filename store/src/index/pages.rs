//! The whole agreed state in pages, for a node that was away for longer than the log reaches back.
//!
//! A [`Snapshot`] is a read transaction: it does not change while entries are applied. Its pages are fetched one by
//! one, and each says where the next one begins. So a transfer can continue after a lost connection, as long as the
//! snapshot lives.

use std::ops::{Bound, ControlFlow};

use pickbox_raft_core::ids::LogPosition;
use pickbox_types::alert_board::BOARD_BYTES_MAX;
use pickbox_types::hook_roster::ROSTER_BYTES_MAX;
use pickbox_types::kept_cuts::KEPT_CUTS_BYTES_MAX;
use pickbox_types::mirrors::MIRRORS_BYTES_MAX;
use pickbox_types::record::FileId;
use pickbox_types::services::SERVICES_BYTES_MAX;
use redb::{ReadTransaction, ReadableDatabase, ReadableTable, TableDefinition};
use serde::{Deserialize, Serialize};

use super::error::IndexError;
use super::state::State;
use super::tables::{self, LIVE, STATE};
use super::{IndexDb, STATE_ROW};

/// Maximum size of a page.
pub const PAGE_BYTES_MAX: usize = 1024 * 1024;
/// The first bytes of a page.
pub(crate) const PAGE_MAGIC: [u8; 4] = *b"PBNP";
/// The format of pages.
pub(crate) const PAGE_FORMAT: u16 = 3;
/// Length of the magic bytes, the format and the checksum.
pub(crate) const PAGE_HEAD_BYTES: usize = 10;
/// Maximum size of a row. The largest is the state row with its locks, rules, snapshots, services, hooks and mirrors.
pub(crate) const ROW_BYTES_MAX: usize = 256 * 1024
    + MIRRORS_BYTES_MAX
    + SERVICES_BYTES_MAX
    + KEPT_CUTS_BYTES_MAX
    + ROSTER_BYTES_MAX
    + BOARD_BYTES_MAX;
/// Upper bound for the size of a [`PageInfo`].
const PAGE_INFO_BYTES_MAX: usize = 64;

// A page ends when the largest row might not fit, and should be a third full by then.
const _: () = assert!(PAGE_HEAD_BYTES + ROW_BYTES_MAX < PAGE_BYTES_MAX / 3 * 2);

/// The agreed state at one position. Entries applied later do not change it. The database file cannot reuse the pages
/// that a snapshot shows, so do not keep it for long.
pub struct Snapshot {
    position: LogPosition,
    txn: ReadTransaction,
}

/// Where a page begins; opaque to the node that asks for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The number of pages before it.
    pub(crate) number: u32,
    /// The last row of the page before it.
    after: PagePosition,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum PagePosition {
    /// No row yet: the state row is next.
    #[default]
    Start,
    /// The record of this id; `None`: the first record is next.
    Record(Option<FileId>),
    /// The history row with this key; `None`: the first history row is next.
    History(Option<[u8; 12]>),
    /// The same for the rows of the exact past. A state that former versions can read has none.
    Change(Option<[u8; 12]>),
    /// The same for the forgotten contents.
    Forgotten(Option<[u8; 12]>),
    /// The same for the keys of jobs.
    Once(Option<[u8; 12]>),
    /// The same for the steps of unfinished cuts.
    CutStep(Option<[u8; 12]>),
}

/// Some rows of the state, with a checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page {
    /// The encoded page.
    pub bytes: Vec<u8>,
    /// Where the next page begins; `None` after the last.
    pub next: Option<Cursor>,
}

/// One row in a page, still encoded.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum Row<'a> {
    State(#[serde(borrow)] &'a [u8]),
    Record(FileId, #[serde(borrow)] &'a [u8]),
    History(#[serde(borrow)] &'a [u8]),
    Change(#[serde(borrow)] &'a [u8]),
    Forgotten(#[serde(borrow)] &'a [u8]),
    Once(#[serde(borrow)] &'a [u8]),
    CutStep(#[serde(borrow)] &'a [u8]),
}

/// The head of a page.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct PageInfo {
    /// The position of the state.
    pub(crate) position: LogPosition,
    /// The number of the page, from 0.
    pub(crate) number: u32,
    /// Whether this is the last page.
    pub(crate) last: bool,
    /// The number of rows that follow.
    pub(crate) rows: u32,
}

impl IndexDb {
    /// A snapshot of the current state. Commits.
    ///
    /// # Errors
    /// When the database fails.
    pub fn snapshot(&mut self) -> Result<Snapshot, IndexError> {
        self.commit()?;
        Ok(Snapshot { position: self.position(), txn: self.database.begin_read()? })
    }
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Snapshot").field("position", &self.position).finish_non_exhaustive()
    }
}

impl Snapshot {
    /// The last entry that the snapshot contains.
    #[must_use]
    pub fn position(&self) -> LogPosition {
        self.position
    }

    /// The page that begins at `cursor` (`Cursor::default()` for the first), with about `bytes_max` bytes and never
    /// more than [`PAGE_BYTES_MAX`].
    ///
    /// # Errors
    /// When the database fails.
    pub fn page(&self, cursor: &Cursor, bytes_max: usize) -> Result<Page, IndexError> {
        let mut builder = PageBuilder::new(bytes_max);
        let mut after = Some(cursor.after);
        while let Some(from) = after
            && builder.has_room()
        {
            after = self.fill(from, &mut builder)?;
        }
        let info = PageInfo {
            position: self.position,
            number: cursor.number,
            last: after.is_none(),
            rows: builder.rows,
        };
        let next = after.map(|after| Cursor { number: cursor.number.saturating_add(1), after });
        Ok(Page { bytes: builder.finish(&info)?, next })
    }

    /// Adds rows of one kind; returns where to continue.
    fn fill(
        &self,
        after: PagePosition,
        builder: &mut PageBuilder,
    ) -> Result<Option<PagePosition>, IndexError> {
        match after {
            PagePosition::Start => self.fill_state(builder),
            PagePosition::Record(id) => self.fill_records(id, builder),
            PagePosition::History(key) => {
                match self.fill_rows(LIVE.history, key, |row| Row::History(row), builder)? {
                    ControlFlow::Break(last) => Ok(Some(PagePosition::History(last))),
                    // Not by way of a cursor, which a former version could not decode.
                    ControlFlow::Continue(()) => self.fill(PagePosition::Change(None), builder),
                }
            }
            PagePosition::Change(key) => {
                match self.fill_rows(LIVE.changes, key, |row| Row::Change(row), builder)? {
                    ControlFlow::Break(last) => Ok(Some(PagePosition::Change(last))),
                    ControlFlow::Continue(()) => self.fill(PagePosition::Forgotten(None), builder),
                }
            }
            PagePosition::Forgotten(key) => {
                match self.fill_rows(LIVE.forgotten, key, |row| Row::Forgotten(row), builder)? {
                    ControlFlow::Break(last) => Ok(Some(PagePosition::Forgotten(last))),
                    ControlFlow::Continue(()) => self.fill(PagePosition::Once(None), builder),
                }
            }
            PagePosition::Once(key) => {
                match self.fill_rows(LIVE.once, key, |row| Row::Once(row), builder)? {
                    ControlFlow::Break(last) => Ok(Some(PagePosition::Once(last))),
                    ControlFlow::Continue(()) => self.fill(PagePosition::CutStep(None), builder),
                }
            }
            PagePosition::CutStep(key) => {
                let filled =
                    self.fill_rows(LIVE.cut_steps, key, |row| Row::CutStep(row), builder)?;
                Ok(filled.break_value().map(PagePosition::CutStep))
            }
        }
    }

    fn fill_state(&self, builder: &mut PageBuilder) -> Result<Option<PagePosition>, IndexError> {
        let table = self.txn.open_table(STATE)?;
        let row = table.get(STATE_ROW)?.ok_or(IndexError::Corrupt("no state row"))?;
        // Decoded here, so that a damaged row is found before it is sent.
        State::from_row(row.value())?;
        builder.push(&Row::State(row.value()))?;
        Ok(Some(PagePosition::Record(None)))
    }

    fn fill_records(
        &self,
        mut last: Option<FileId>,
        builder: &mut PageBuilder,
    ) -> Result<Option<PagePosition>, IndexError> {
        let table = self.txn.open_table(LIVE.records)?;
        let start = last.map_or(Bound::Unbounded, |id| Bound::Excluded(id.to_number()));
        for row in table.range((start, Bound::Unbounded))? {
            if !builder.has_room() {
                return Ok(Some(PagePosition::Record(last)));
            }
            let (id, row) = row?;
            let id = FileId::from_number(id.value());
            builder.push(&Row::Record(id, row.value()))?;
            last = Some(id);
        }
        Ok(Some(PagePosition::History(None)))
    }

    /// Adds the rows of a table after `last`. Breaks with the last key if the page is full before the table ends.
    fn fill_rows(
        &self,
        table: TableDefinition<'static, &'static [u8], &'static [u8]>,
        mut last: Option<[u8; 12]>,
        wrap: fn(&[u8]) -> Row<'_>,
        builder: &mut PageBuilder,
    ) -> Result<ControlFlow<Option<[u8; 12]>>, IndexError> {
        let table = self.txn.open_table(table)?;
        let start = last.as_ref().map_or(Bound::Unbounded, |key| Bound::Excluded(key.as_slice()));
        for row in table.range((start, Bound::Unbounded))? {
            if !builder.has_room() {
                return Ok(ControlFlow::Break(last));
            }
            let (key, row) = row?;
            builder.push(&wrap(row.value()))?;
            let key = key.value().try_into();
            last = Some(key.map_err(|_| IndexError::Corrupt("a history key"))?);
        }
        Ok(ControlFlow::Continue(()))
    }
}

/// Collects the rows of one page.
struct PageBuilder {
    body: Vec<u8>,
    rows: u32,
    bytes_max: usize,
}

impl PageBuilder {
    fn new(bytes_max: usize) -> Self {
        let room = PAGE_BYTES_MAX - PAGE_HEAD_BYTES - PAGE_INFO_BYTES_MAX - ROW_BYTES_MAX;
        Self { body: Vec::new(), rows: 0, bytes_max: bytes_max.clamp(1, room) }
    }

    fn has_room(&self) -> bool {
        self.body.len() < self.bytes_max
    }

    fn push(&mut self, row: &Row<'_>) -> Result<(), IndexError> {
        let before = self.body.len();
        postcard::to_extend(row, &mut self.body)
            .map_err(|_| IndexError::Corrupt("a row cannot be encoded"))?;
        self.rows += 1;
        assert!(self.body.len() - before <= ROW_BYTES_MAX, "rows are bounded");
        Ok(())
    }

    fn finish(self, info: &PageInfo) -> Result<Vec<u8>, IndexError> {
        let mut body = tables::encode(info)?;
        body.extend_from_slice(&self.body);
        let crc = crc32fast::hash(&body);
        let mut bytes = Vec::with_capacity(PAGE_HEAD_BYTES + body.len());
        bytes.extend_from_slice(&PAGE_MAGIC);
        bytes.extend_from_slice(&PAGE_FORMAT.to_le_bytes());
        bytes.extend_from_slice(&crc.to_le_bytes());
        bytes.extend_from_slice(&body);
        assert!(bytes.len() <= PAGE_BYTES_MAX, "pages are bounded");
        Ok(bytes)
    }
}
