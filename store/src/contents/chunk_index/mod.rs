//! Which contents of this node have a chunk, and where. It holds no bytes: those are in the folder and the history.
//!
//! It is a cache in a database of its own. Readers verify what it points to, so after any error it is simply deleted.
//! It fills again as files are transferred and scrubbed.

mod file;
mod tables;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::fmt;

use redb::{Database, Error, WriteTransaction};

#[cfg(test)]
pub(crate) use self::file::CHUNK_INDEX;
pub(crate) use self::tables::{ChunkTables, IndexedList, PlaceKey};
use pickbox_fs::Dir;
use pickbox_types::content_id::ContentId;

use super::chunks::{Chunk, PAGE_CHUNKS_MAX, page_at};

/// The index. Its file is created when the first list is added.
pub struct ChunkIndex {
    dir: Dir,
    /// Stays open from one [`Self::sync`] to the next: opening tables costs more than a lookup.
    txn: Option<OpenChunkTables>,
    database: Option<Database>,
    additions: VecDeque<Addition>,
    removals: BTreeSet<u64>,
    is_synced: bool,
}

self_cell::self_cell!(
    struct OpenChunkTables {
        owner: WriteTransaction,
        #[covariant]
        dependent: ChunkTables,
    }
);

/// A list that is not wholly in the database yet.
#[derive(Debug)]
struct Addition {
    content: ContentId,
    chunks: Vec<Chunk>,
    /// Its number, once it is begun.
    number: Option<u64>,
    pages_written: usize,
}

impl ChunkIndex {
    /// The index in this directory.
    #[must_use]
    pub fn new(dir: Dir) -> Self {
        Self {
            dir,
            txn: None,
            database: None,
            additions: VecDeque::new(),
            removals: BTreeSet::new(),
            is_synced: true,
        }
    }

    /// Asks the tables. Without them, the answer is the default.
    pub(crate) fn read<T: Default>(
        &mut self,
        ask: impl FnOnce(&ChunkTables<'_>) -> Result<T, Error>,
    ) -> T {
        if self.database.is_none() && !file::is_in(&self.dir) {
            return T::default();
        }
        self.with_tables(|tables| ask(tables)).unwrap_or_default()
    }

    pub(crate) fn has(&mut self, content: ContentId) -> bool {
        self.addition(content).is_some()
            || self
                .read(|tables| tables.number(content))
                .is_some_and(|number| !self.removals.contains(&number))
    }

    /// Some chunks of a content, from `offset` on; `None` if it has no list.
    pub(crate) fn page(&mut self, content: ContentId, offset: u64) -> Option<Vec<Chunk>> {
        match self.addition(content) {
            Some(addition) => Some(page_at(&addition.chunks, offset).to_vec()),
            None => self.read(|tables| tables.page(content, offset)),
        }
    }

    fn addition(&self, content: ContentId) -> Option<&Addition> {
        self.additions.iter().find(|addition| addition.content == content)
    }

    /// Adds the list of a content that has none. [`Self::work`] writes it.
    pub(crate) fn add(&mut self, content: ContentId, chunks: Vec<Chunk>) {
        if !chunks.is_empty() && !self.has(content) {
            self.additions.push_back(Addition { content, chunks, number: None, pages_written: 0 });
        }
    }

    /// Removes a list, unless it is being written. [`Self::work`] does it.
    pub(crate) fn remove(&mut self, number: u64) {
        if self.additions.iter().all(|addition| addition.number != Some(number)) {
            self.removals.insert(number);
        }
    }

    /// The sizes of the contents whose chunks cannot be found yet.
    pub(crate) fn unwritten_sizes(&self) -> impl Iterator<Item = u64> {
        self.additions.iter().filter_map(|addition| addition.chunks.last().map(Chunk::end))
    }

    /// Writes or removes about a page, so that a long list does not hold up the transfers. False if there is none.
    pub(crate) fn work(&mut self) -> bool {
        let mut chunks = 0;
        let short = self.additions.iter().take_while(|addition| {
            chunks += addition.chunks.len();
            chunks <= PAGE_CHUNKS_MAX
        });
        (0..short.count().max(1)).filter(|_| self.work_on_page()).count() > 0
    }

    fn work_on_page(&mut self) -> bool {
        if let Some(mut addition) = self.additions.pop_front() {
            if self.write(|tables| addition.write_page(tables)) == Some(false) {
                self.additions.push_back(addition);
            }
        } else if let Some(number) = self.removals.pop_first() {
            if self.write(|tables| tables.remove_page(number)) == Some(false) {
                self.removals.insert(number);
            }
        } else {
            return false;
        }
        true
    }

    /// Makes all changes durable.
    pub(crate) fn sync(&mut self) {
        if !std::mem::replace(&mut self.is_synced, true)
            && let Some(Err(error)) = self.txn.take().map(|txn| txn.into_owner().commit())
        {
            self.discard(&error.to_string());
        }
    }

    /// Deletes all of it.
    pub(crate) fn discard(&mut self, why: &str) {
        log::warn!(
            "event=chunk_index_dropped error=\"{why}\" action=\"the chunk index will be rebuilt\""
        );
        (self.txn, self.database, self.is_synced) = (None, None, true);
        self.additions.clear();
        self.removals.clear();
        file::remove(&self.dir);
    }

    fn write<T>(
        &mut self,
        change: impl FnOnce(&mut ChunkTables<'_>) -> Result<T, Error>,
    ) -> Option<T> {
        self.is_synced = false;
        self.with_tables(change)
    }

    fn with_tables<T>(
        &mut self,
        work: impl FnOnce(&mut ChunkTables<'_>) -> Result<T, Error>,
    ) -> Option<T> {
        let txn = self.txn.take().map_or_else(|| self.begin(), Ok);
        let result =
            txn.and_then(|txn| self.txn.insert(txn).with_dependent_mut(|_, tables| work(tables)));
        result.inspect_err(|error| self.discard(&error.to_string())).ok()
    }

    fn begin(&mut self) -> Result<OpenChunkTables, Error> {
        let database = self.database.take().map_or_else(|| file::open(&self.dir), Ok)?;
        OpenChunkTables::try_new(self.database.insert(database).begin_write()?, |txn| {
            ChunkTables::open(txn)
        })
    }
}

impl fmt::Debug for ChunkIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChunkIndex").finish_non_exhaustive()
    }
}

impl Drop for ChunkIndex {
    fn drop(&mut self) {
        self.sync();
        self.txn = None;
        if let Some(database) = self.database.take() {
            file::close(database, &self.dir);
        }
    }
}

impl Addition {
    /// Returns whether the list is whole.
    fn write_page(&mut self, tables: &mut ChunkTables<'_>) -> Result<bool, Error> {
        let number = match self.number {
            Some(number) => number,
            None => *self.number.insert(tables.begin_list(self.content)?),
        };
        let mut pages = self.chunks.chunks(PAGE_CHUNKS_MAX).skip(self.pages_written);
        tables.add_page(number, pages.next().unwrap_or_default())?;
        self.pages_written += 1;
        let is_whole = pages.next().is_none();
        if is_whole {
            tables.end_list(number, self.content)?;
        }
        Ok(is_whole)
    }
}
