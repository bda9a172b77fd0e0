//! The index: a database on disk that holds the agreed picture. One thread owns it.
//!
//! One write transaction stays open over many entries. Reads go through it too, so they see the newest state at the
//! price of a lookup. [`IndexDb::commit`] makes the state visible to read transactions ([`IndexDb::snapshot`]) without
//! touching the disk, and [`IndexDb::checkpoint`] makes it durable. After a kill the index is as of the last checkpoint.
//! The log is applied again from there: the same entries give the same rows.
//!
//! The tables of the placed picture share this transaction.

mod apply;
pub(crate) mod cache;
pub(crate) mod change_rows;
mod check;
mod claims;
pub(crate) mod cursor;
pub(crate) mod cut_steps;
pub(crate) mod error;
mod forget_plan;
mod forgotten;
mod import;
pub(crate) mod last_place;
pub(crate) mod once_keys;
mod overflow;
mod pages;
mod past;
mod past_paths;
mod past_pins;
mod past_times;
mod past_tree;
#[doc(hidden)]
pub mod probe;
mod read;
#[cfg(any(test, feature = "simulated"))]
mod simulated;
pub(crate) mod state;
pub(crate) mod tables;
mod transaction;
mod validate;

use std::cell::RefCell;
use std::fmt;
use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use pickbox_raft_core::ids::{Index, LogPosition};
use pickbox_raft_core::members::Members;
use pickbox_types::alert_board::AlertBoard;
use pickbox_types::digest::Digest;
use pickbox_types::hook_roster::HookRoster;
use pickbox_types::level::Level;
use pickbox_types::locks::Locks;
use pickbox_types::mirrors::MirrorSet;
use pickbox_types::once::{KeyHash, TakenKey};
use pickbox_types::record::{FileId, Record};
use pickbox_types::rules::RuleSet;
use pickbox_types::services::Services;
use pickbox_types::sessions::Sessions;
use redb::backends::FileBackend;
use redb::{Database, DatabaseError, Durability, ReadableTable, WriteTransaction};

use crate::agreed::directory_cache::DirectoryCache;
use crate::placed::schema::PlacedCache;

pub use self::past_times::OwnClock;
pub use self::past_tree::StateAt;
pub use apply::{Applied, EntryResult};
pub use check::{Sums, recompute};
pub(crate) use claims::Claims;
pub use error::IndexError;
pub use forget_plan::FORGET_FILES_MAX;
pub use import::{ImportError, Importer, Received};
pub use pages::{Cursor, PAGE_BYTES_MAX, Page, Snapshot};
pub use read::Reader;
pub(crate) use read::RecordLookup;
pub use state::Counts;

use cache::Recent;
use overflow::Overflow;
use state::State;
use tables::{INCOMING, STATE, Tables};
use transaction::OpenTransaction;

/// Memory that the database may use to keep pages.
const CACHE_BYTES: usize = 8 * 1024 * 1024;
/// The open transaction is committed (not durably) after this many changed records, which bounds its size.
pub const CHANGES_PER_COMMIT: usize = 1_000;
/// The key of the only row in [`STATE`].
pub(crate) const STATE_ROW: &str = "state";
const NO_TRANSACTION: IndexError = IndexError::Corrupt("used after a commit failed");

/// The database with its open transaction.
pub struct IndexDb {
    // Declared first, so that it is dropped before its database.
    txn: Option<OpenTransaction>,
    database: Arc<Database>,
    state: State,
    directories: DirectoryCache,
    /// Records that were read or changed lately; `None` for a file that does not exist.
    record_cache: RefCell<Recent<FileId, Option<Box<Record>>>>,
    placed_cache: PlacedCache,
    /// Records changed since the last commit.
    changes: usize,
    overflow: Overflow,
}

impl fmt::Debug for IndexDb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Index").field("state", &self.state).finish_non_exhaustive()
    }
}

impl IndexDb {
    /// Opens the database in this file and verifies all its pages, or makes it.
    ///
    /// # Errors
    /// When the file cannot be opened, is damaged, or has a format that this program does not know.
    pub fn open(path: &Path) -> Result<Self, IndexError> {
        let overflow = Overflow::default();
        let database = open_verified(path, &overflow)?;
        Ok(Self { overflow, ..Self::start(database)? })
    }

    /// Compacts a file of this length if it is much larger than its rows. Call it before the index is opened.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub fn shrink(path: &Path, len: u64) -> Result<(), IndexError> {
        if !is_wasteful(len, &State::default()) {
            return Ok(());
        }
        let mut database = open_verified(path, &Overflow::default())?;
        if is_wasteful(len, &committed_state(&database)?) {
            log::info!("event=index_shrinks bytes={len}");
            shrink(&mut database)?;
        }
        Ok(())
    }

    /// Makes an index in memory, for tests and simulation.
    ///
    /// # Errors
    /// When the database fails.
    pub fn in_memory() -> Result<Self, IndexError> {
        let backend = redb::backends::InMemoryBackend::new();
        Self::start(Database::builder().create_with_backend(backend)?)
    }

    fn start(database: Database) -> Result<Self, IndexError> {
        let txn = database.begin_write()?;
        // The rest of an import that was not finished.
        tables::drop_tables(&txn, &INCOMING)?;
        let state = read_state(&txn)?;
        Ok(Self {
            txn: Some(OpenTransaction::new(txn)?),
            database: Arc::new(database),
            state,
            directories: DirectoryCache::default(),
            record_cache: RefCell::default(),
            placed_cache: PlacedCache::default(),
            changes: 0,
            overflow: Overflow::default(),
        })
    }

    /// A reader of committed rows, for other threads.
    #[must_use]
    pub fn reader(&self) -> Reader {
        Reader::new(Arc::clone(&self.database))
    }

    /// The last entry applied.
    #[must_use]
    pub fn position(&self) -> LogPosition {
        self.state.position
    }

    /// The members as of [`IndexDb::position`].
    #[must_use]
    pub fn members(&self) -> &Members {
        &self.state.members
    }

    /// The level by whose rules the next entry is applied.
    #[must_use]
    pub fn level(&self) -> Level {
        self.state.level
    }

    /// The entry that last raised the level, if one did.
    #[must_use]
    pub fn raised(&self) -> Option<Index> {
        Some(self.state.raised).filter(|at| *at != Index::ZERO)
    }

    /// The sessions: which run of each node is open.
    #[must_use]
    pub fn sessions(&self) -> &Sessions {
        &self.state.sessions
    }

    /// Corrupts the digest, as an error in memory might.
    #[cfg(test)]
    pub(crate) fn rot(&mut self) {
        self.state.digest.add(b"rot", b"rot");
    }

    /// The digest of all records. Two nodes at the same position have the same digest.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.state.digest
    }

    /// The digest that nodes compare: of all records, and of the mirrors and unfinished cuts if there are any.
    #[must_use]
    pub fn compared_digest(&self) -> Digest {
        let mut digest = self.state.digest;
        if let Some(hash) = self.state.mirrors_hash {
            digest.add(b"mirrors", &hash.0);
        }
        if self.state.cut_digest != Digest::default() {
            digest.add(b"cuts", self.state.cut_digest.to_string().as_bytes());
        }
        digest
    }

    /// The mirrors and their tokens.
    #[must_use]
    pub fn mirrors(&self) -> &std::sync::Arc<MirrorSet> {
        &self.state.mirrors
    }

    /// The hooks that each host is meant to have.
    #[must_use]
    pub fn hook_roster(&self) -> &HookRoster {
        &self.state.hooks
    }

    /// The board of alerts. There is none below level 11, or while no host has a hook that could use it.
    #[must_use]
    pub fn alert_board(&self) -> Option<&AlertBoard> {
        let is_used = self.state.level >= Level::DEFAULTS && self.state.hooks.has_alerts();
        is_used.then_some(&self.state.alerts)
    }

    /// The records of the services.
    #[must_use]
    pub fn services(&self) -> &Services {
        &self.state.services
    }

    /// How many records there are.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.state.counts
    }

    /// The locks that programs hold.
    #[must_use]
    pub fn locks(&self) -> &Locks {
        &self.state.locks
    }

    /// The last claim that got the key of a job, if it is still stored.
    ///
    /// # Errors
    /// When the database fails.
    pub fn taken_key(&self, key: KeyHash) -> Result<Option<TakenKey>, IndexError> {
        once_keys::taken_key(self.agreed()?, key)
    }

    /// The rules by pattern.
    #[must_use]
    pub fn rules(&self) -> &Arc<RuleSet> {
        &self.state.rules
    }

    /// How many rows the history has.
    #[must_use]
    pub fn history_rows(&self) -> u64 {
        self.state.history_rows
    }

    /// The open transaction, for tables of other modules. The agreed and placed tables are open already.
    ///
    /// # Errors
    /// After a commit failed: the node stops.
    pub fn tables(&self) -> Result<&WriteTransaction, IndexError> {
        Ok(self.transaction()?.inner())
    }

    pub(crate) fn transaction(&self) -> Result<&OpenTransaction, IndexError> {
        self.txn.as_ref().ok_or(NO_TRANSACTION)
    }

    fn agreed(&self) -> Result<&Tables<'_>, IndexError> {
        Ok(self.transaction()?.agreed())
    }

    /// Takes the transaction out, with all its tables closed.
    fn close_tables(&mut self) -> Result<WriteTransaction, IndexError> {
        self.txn.take().ok_or(NO_TRANSACTION)?.close()
    }

    /// The rows of placed that are in memory. Changed ones are written with each commit.
    pub(crate) fn placed_cache(&self) -> &PlacedCache {
        &self.placed_cache
    }

    /// Makes everything visible to snapshots, but not durable.
    ///
    /// # Errors
    /// When the database fails: the index is unusable then.
    pub fn commit(&mut self) -> Result<(), IndexError> {
        let mut txn = self.closing()?;
        txn.set_durability(Durability::None)?;
        self.reopen(txn)
    }

    /// Says whether the disk is too full, so that changed pages have to stay in memory.
    pub(crate) fn spare_disk(&self, is_full: bool) {
        self.overflow.set(is_full);
    }

    /// Whether these pages have reached their bound.
    pub(crate) fn needs_disk(&self) -> bool {
        self.overflow.is_full()
    }

    /// Makes everything durable.
    ///
    /// # Errors
    /// When the database fails: the index is unusable then.
    pub fn checkpoint(&mut self) -> Result<(), IndexError> {
        self.overflow.set(false);
        let mut txn = self.closing()?;
        txn.set_durability(Durability::Immediate)?;
        // With it, opening after a crash does not walk the whole file.
        txn.set_quick_repair(true);
        self.reopen(txn)
    }

    /// Leaves the file as a kill would: as of the last checkpoint. Closing the database would make later commits durable
    /// too, and their entries would not be applied again. The file stays locked until the process ends.
    pub(crate) fn abandon(self) {
        std::mem::forget(self.reader());
    }

    /// Writes the state row and the cached rows, and gives the open transaction for its commit.
    fn closing(&mut self) -> Result<WriteTransaction, IndexError> {
        self.placed_cache.write_back(self.transaction()?.placed())?;
        let row = self.state.to_row()?;
        self.tables()?.open_table(STATE)?.insert(STATE_ROW, row.as_slice())?;
        self.close_tables()
    }

    fn reopen(&mut self, txn: WriteTransaction) -> Result<(), IndexError> {
        txn.commit()?;
        self.changes = 0;
        self.txn = Some(OpenTransaction::new(self.database.begin_write()?)?);
        Ok(())
    }
}

/// Opens a database and verifies the checksums of its pages. Otherwise redb trusts them, and may panic or return wrong
/// rows.
fn open_verified(path: &Path, overflow: &Overflow) -> Result<Database, IndexError> {
    let file = File::options().read(true).write(true).create(true).truncate(false).open(path);
    let backend = overflow.around(FileBackend::new(file.map_err(DatabaseError::from)?));
    let mut builder = Database::builder();
    builder.set_cache_size(CACHE_BYTES).set_check_integrity_on_open(true);
    Ok(builder.create_with_backend(backend)?)
}

/// Bytes of a record on average, with its placed row.
const RECORD_BYTES: u64 = 1024;
/// Bytes of a row of the history or of the exact past on average.
const HISTORY_ROW_BYTES: u64 = 512;
/// A file is compacted if it is larger than this plus twice its rows.
const SLACK_BYTES: u64 = 32 * 1024 * 1024;

/// Whether a file is much larger than its rows. The database reuses freed pages, but returns only the end of its file
/// to the disk.
fn is_wasteful(len: u64, state: &State) -> bool {
    let records = state.counts.records().saturating_mul(RECORD_BYTES);
    let history =
        state.history_rows.saturating_add(state.past.rows).saturating_mul(HISTORY_ROW_BYTES);
    len > SLACK_BYTES.saturating_add(records.saturating_add(history).saturating_mul(2))
}

/// Moves the rows to the beginning of the file and returns the rest to the disk. No reader may be open.
fn shrink(database: &mut Database) -> Result<(), IndexError> {
    match database.compact(redb::CompactionMode::Balanced) {
        Ok(_) => Ok(()),
        Err(redb::CompactionError::Storage(error)) => Err(error.into()),
        Err(error) => {
            log::warn!("event=index_not_shrunk error=\"{error}\"");
            Ok(())
        }
    }
}

fn committed_state(database: &Database) -> Result<State, IndexError> {
    let txn = database.begin_write()?;
    let state = read_state(&txn);
    txn.abort()?;
    state
}

fn read_state(txn: &WriteTransaction) -> Result<State, IndexError> {
    let table = txn.open_table(STATE)?;
    let Some(row) = table.get(STATE_ROW)? else {
        return Ok(State::default());
    };
    State::from_row(row.value())
}

#[cfg(test)]
mod crashes;
#[cfg(test)]
mod damage;
#[cfg(test)]
mod index_tests;
#[cfg(test)]
mod invalid_states;
#[cfg(test)]
mod speed;
