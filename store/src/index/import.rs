//! Taking over the agreed state of another node, page by page.
//!
//! Pages are collected in tables of their own. The live tables and the placed picture stay as they are meanwhile. When
//! all pages are there and the sums are right, the collected tables replace the live ones in one durable transaction.

use std::fmt;
use std::sync::Arc;

use pickbox_raft_core::ids::LogPosition;
use pickbox_types::history_rows::HistoryRow;
use pickbox_types::level::Level;
use pickbox_types::once::TakenKey;
use pickbox_types::record::{FileId, Record};
use redb::{ReadableTable, ReadableTableMetadata};

use super::change_rows::{self, write_change};
use super::cut_steps::{self, CollectedStep};
use super::error::IndexError;
use super::forgotten::{ForgottenRow, write_forgotten};
use super::once_keys::{taken_key, write_key};
use super::pages::{PAGE_BYTES_MAX, PAGE_FORMAT, PAGE_HEAD_BYTES, PAGE_MAGIC, PageInfo, Row};
use super::state::State;
use super::tables::{self, INCOMING, LIVE, Tables};
use super::transaction::OpenTransaction;
use super::{CHANGES_PER_COMMIT, IndexDb, validate};
use crate::agreed::{write_history, write_row};

/// Why a page or a state was refused: fetch it again, perhaps from another node.
#[derive(Debug)]
pub enum ImportError {
    /// The index of this node failed: stop.
    Index(IndexError),
    /// The bytes are damaged, or not a page. Nothing of the page was taken.
    Garbled(&'static str),
    /// The content of the page is invalid.
    Damaged(&'static str),
    /// The state has a format that this program does not know.
    Format {
        /// The format.
        found: u16,
    },
    /// The state has a level that this program does not know: update the program.
    Level {
        /// The sender's level.
        found: Level,
    },
    /// The page is not the next one, or is of another state. Nothing of it was taken.
    OutOfOrder,
    /// The rows do not match the sums of the sender.
    Mismatch(&'static str),
    /// The state is older than that of this node.
    Older,
    /// The state cannot come from the log of this node: one of the two nodes is wrong.
    Contradiction,
}

impl fmt::Display for ImportError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Index(error) => error.fmt(f),
            Self::Garbled(what) => write!(f, "a page was damaged in transit: {what}"),
            Self::Damaged(what) => write!(f, "a page is damaged: {what}"),
            Self::Format { found } => {
                write!(f, "it has format {found}, which needs another version of Pickbox")
            }
            Self::Level { found } => write!(
                f,
                "the cluster uses format level {found}, which needs a newer version of Pickbox"
            ),
            Self::OutOfOrder => {
                f.write_str("a page arrived out of order or belongs to another state")
            }
            Self::Mismatch(what) => write!(f, "the state is inconsistent: {what}"),
            Self::Older => f.write_str("the state is older than this host's"),
            Self::Contradiction => f.write_str(
                "the state contradicts what this host has committed, so one of the two is wrong",
            ),
        }
    }
}

impl std::error::Error for ImportError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Index(error) => Some(error),
            _ => None,
        }
    }
}

impl<E: Into<IndexError>> From<E> for ImportError {
    fn from(error: E) -> Self {
        Self::Index(error.into())
    }
}

/// Whether more pages are to come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Received {
    /// More pages are to come.
    More,
    /// The state is complete: install it.
    All,
}

/// A state that is being received. Dropping it discards the pages.
#[derive(Debug, Default)]
pub struct Importer {
    /// The state row of the sender.
    pub(super) head: Option<State>,
    /// The sums of the rows received so far.
    pub(super) sum: State,
    next: u32,
    complete: bool,
}

impl Importer {
    /// The position of the state; known from the first page on.
    #[must_use]
    pub fn position(&self) -> Option<LogPosition> {
        self.head.as_ref().map(|head| head.position)
    }
}

impl IndexDb {
    /// Begins to receive a state, and discards one that was not finished.
    ///
    /// # Errors
    /// When the database fails.
    pub fn import_start(&mut self) -> Result<Importer, IndexError> {
        tables::drop_tables(self.tables()?, &INCOMING)?;
        Ok(Importer::default())
    }

    /// Takes the next page.
    ///
    /// # Errors
    /// When the page is refused. The importer is unusable then, unless nothing of the page was taken.
    pub fn import_page(
        &mut self,
        importer: &mut Importer,
        page: &[u8],
    ) -> Result<Received, ImportError> {
        let (info, mut rest) = open_page(page)?;
        importer.expects(&info)?;
        let mut tables = Tables::open(self.tables()?, &INCOMING)?;
        for _ in 0..info.rows {
            let (row, tail) = postcard::take_from_bytes::<Row<'_>>(rest)
                .map_err(|_| ImportError::Damaged("a row"))?;
            importer.take(&mut tables, &row)?;
            rest = tail;
        }
        drop(tables);
        if !rest.is_empty() {
            return Err(ImportError::Damaged("extra bytes after the last row"));
        }
        importer.turn(&info)?;
        self.changes = self.changes.saturating_add(usize::try_from(info.rows).unwrap_or(0));
        if self.changes >= CHANGES_PER_COMMIT {
            self.commit()?;
        }
        Ok(if info.last { Received::All } else { Received::More })
    }

    /// Replaces the live state by the received one, durably. Tables of other modules stay as they are.
    ///
    /// # Errors
    /// When the sums do not match or the state is older. The live state stays then.
    pub fn import_install(&mut self, importer: Importer) -> Result<(), ImportError> {
        let Importer { head: Some(head), sum, complete: true, .. } = importer else {
            return Err(ImportError::OutOfOrder);
        };
        self.follows(&head)?;
        adds_up(&Tables::open(self.tables()?, &INCOMING)?, &head, &sum)?;
        let txn = self.close_tables()?;
        tables::drop_tables(&txn, &LIVE)?;
        tables::rename_tables(&txn, &INCOMING, &LIVE)?;
        self.txn = Some(OpenTransaction::new(txn)?);
        self.state = head;
        self.directories.forget();
        self.record_cache.take();
        Ok(self.checkpoint()?)
    }
}

impl IndexDb {
    /// Refuses a state that cannot follow the one of this node. A later position in an earlier term is from another
    /// log, and so is the same position with other content.
    fn follows(&self, head: &State) -> Result<(), ImportError> {
        let (theirs, ours) = (head.position, self.position());
        if theirs.index < ours.index {
            return Err(ImportError::Older);
        }
        let same = theirs.index == ours.index;
        if theirs.term < ours.term || same && (theirs != ours || head.digest != self.digest()) {
            return Err(ImportError::Contradiction);
        }
        Ok(())
    }
}

impl Importer {
    fn expects(&self, info: &PageInfo) -> Result<(), ImportError> {
        let same = self.position().is_none_or(|position| position == info.position);
        if self.complete || info.number != self.next || !same {
            return Err(ImportError::OutOfOrder);
        }
        Ok(())
    }

    fn take(&mut self, tables: &mut Tables<'_>, row: &Row<'_>) -> Result<(), ImportError> {
        let (Row::State(bytes)
        | Row::Record(_, bytes)
        | Row::History(bytes)
        | Row::Change(bytes)
        | Row::Forgotten(bytes)
        | Row::Once(bytes)
        | Row::CutStep(bytes)) = *row;
        validate::check_length(bytes)?;
        match (*row, &self.head) {
            (Row::State(bytes), None) => {
                let head = parse_head(bytes)?;
                // These two decide how a change is counted and which keys it gets.
                (self.sum.past.horizon, self.sum.snapshots) =
                    (head.past.horizon, Arc::clone(&head.snapshots));
                self.head = Some(head);
            }
            (Row::Record(id, bytes), Some(head)) => {
                let record: Record = parse(bytes, "a record")?;
                validate::check_record(head, id, &record)?;
                self.take_record(tables, id, &record)?;
            }
            (Row::History(bytes), Some(head)) => {
                let row: HistoryRow = parse(bytes, "a history row")?;
                validate::check_history(head, &row)?;
                self.take_history(tables, &row)?;
            }
            (Row::Forgotten(bytes), Some(head)) => {
                let row: ForgottenRow = parse(bytes, "a forgotten content")?;
                if row.key.index > head.last_forget {
                    return Err(ImportError::Damaged("a forgotten content newer than the state"));
                }
                write_forgotten(tables, &row)?;
            }
            (Row::Once(bytes), Some(head)) => {
                let row: TakenKey = parse(bytes, "a key of a job")?;
                if head.level < Level::RULES || taken_key(tables, row.key)?.is_some() {
                    return Err(ImportError::Damaged("a key of a job that no entry can have made"));
                }
                write_key(tables, &row)?;
            }
            (Row::CutStep(bytes), Some(head)) => {
                let row: CollectedStep = parse(bytes, "a step of a cut")?;
                validate::check_cut_step(head, tables, &row)?;
                cut_steps::push(tables, &mut self.sum, &row)?;
            }
            (Row::Change(bytes), Some(head)) => {
                let row =
                    change_rows::decode(bytes).map_err(|_| ImportError::Damaged("a change"))?;
                validate::check_change(head, &row)?;
                if tables.changes.get(row.head.key.to_bytes().as_slice())?.is_some() {
                    return Err(ImportError::Damaged("duplicate change"));
                }
                // The level decides which keys a row gets.
                self.sum.level = head.level;
                write_change(tables, &mut self.sum, &row)?;
            }
            _ => {
                return Err(ImportError::Damaged(
                    "the state row is missing, repeated or not first",
                ));
            }
        }
        Ok(())
    }

    fn take_record(
        &mut self,
        tables: &mut Tables<'_>,
        id: FileId,
        record: &Record,
    ) -> Result<(), ImportError> {
        let taken = tables.records.get(id.to_number())?.is_some()
            || tables::child(&tables.names, record.parent, &record.name)?.is_some();
        if taken || id == FileId::ROOT {
            return Err(ImportError::Damaged("duplicate id or name"));
        }
        Ok(write_row(tables, &mut self.sum, id, None, Some(record))?)
    }

    fn take_history(
        &mut self,
        tables: &mut Tables<'_>,
        row: &HistoryRow,
    ) -> Result<(), ImportError> {
        if tables.history.get(row.key.to_bytes().as_slice())?.is_some() {
            return Err(ImportError::Damaged("duplicate history row"));
        }
        Ok(write_history(tables, &mut self.sum, row)?)
    }

    fn turn(&mut self, info: &PageInfo) -> Result<(), ImportError> {
        if self.position() != Some(info.position) {
            return Err(ImportError::Damaged("the state row has the wrong position"));
        }
        self.next = self.next.saturating_add(1);
        self.complete = info.last;
        Ok(())
    }
}

fn open_page(page: &[u8]) -> Result<(PageInfo, &[u8]), ImportError> {
    if page.len() > PAGE_BYTES_MAX {
        return Err(ImportError::Garbled("too long"));
    }
    let (head, body) =
        page.split_first_chunk::<PAGE_HEAD_BYTES>().ok_or(ImportError::Garbled("too short"))?;
    let [m0, m1, m2, m3, v0, v1, c0, c1, c2, c3] = *head;
    if [m0, m1, m2, m3] != PAGE_MAGIC {
        return Err(ImportError::Garbled("not a page"));
    }
    let found = u16::from_le_bytes([v0, v1]);
    if found != PAGE_FORMAT {
        return Err(ImportError::Format { found });
    }
    if crc32fast::hash(body) != u32::from_le_bytes([c0, c1, c2, c3]) {
        return Err(ImportError::Garbled("the checksum is wrong"));
    }
    postcard::take_from_bytes(body).map_err(|_| ImportError::Garbled("the page header"))
}

fn parse_head(bytes: &[u8]) -> Result<State, ImportError> {
    let state = State::from_row(bytes).map_err(|error| match error {
        IndexError::Format { found } => ImportError::Format { found },
        IndexError::Level { found } => ImportError::Level { found },
        _ => ImportError::Damaged("the state row"),
    })?;
    validate::check_head(&state)?;
    Ok(state)
}

fn parse<T: serde::de::DeserializeOwned>(
    bytes: &[u8],
    what: &'static str,
) -> Result<T, ImportError> {
    tables::decode(bytes, what).map_err(|_| ImportError::Damaged(what))
}

/// Compares the received rows with the sums of the sender, and checks that each file lies in a directory.
fn adds_up(tables: &Tables<'_>, head: &State, sum: &State) -> Result<(), ImportError> {
    if head.digest != sum.digest {
        return Err(ImportError::Mismatch("the root digest"));
    }
    if head.cut_digest != sum.cut_digest {
        return Err(ImportError::Mismatch("the steps of unfinished cuts"));
    }
    let rows = |state: &State| (state.history_rows, state.past.rows, state.past.recent_rows);
    if head.counts != sum.counts || rows(head) != rows(sum) {
        return Err(ImportError::Mismatch("the number of rows"));
    }
    assert!(tables.records.len()? == sum.counts.records(), "what was written is there");
    validate::check_tree(tables, sum.counts.records())
}
