//! Which contents of this node have a chunk, and where. It holds no bytes: those are in the folder and the history.
//!
//! It is a cache in a database of its own. Readers verify what it points to, so after any error it is simply deleted.
//! It fills again as files are transferred and scrubbed.

mod file;
mod tables;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::path::PathBuf;

use redb::{Database, Durability, Error};

pub(crate) use self::tables::{ChunkTables, IndexedList, PlaceKey};
use super::chunks::{Chunk, PAGE_CHUNKS_MAX, page_at};
use crate::content_id::ContentId;

/// The name of its file in the state directory.
pub const CHUNK_INDEX: &str = "chunks.redb";

/// The index. Its file is created when the first list is added.
#[derive(Debug)]
pub struct ChunkIndex {
    path: PathBuf,
    database: Option<Database>,
    additions: VecDeque<Addition>,
    removals: BTreeSet<u64>,
    is_synced: bool,
}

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
    /// The index in this file.
    #[must_use]
    pub fn new(path: PathBuf) -> Self {
        Self {
            path,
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
        if self.database.is_none() && !self.path.exists() {
            return T::default();
        }
        // This is the only thread, so a transaction that is dropped serves as well as one for reading.
        let answer =
            self.with_database(|database| ask(&ChunkTables::open(&database.begin_write()?)?));
        answer.unwrap_or_default()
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

    /// Writes or removes one page, so that a long list does not hold up the transfers. False if there is none.
    pub(crate) fn work(&mut self) -> bool {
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
        if !std::mem::replace(&mut self.is_synced, true) {
            self.with_database(|database| Ok(database.begin_write()?.commit()?));
        }
    }

    /// Deletes all of it.
    pub(crate) fn discard(&mut self, why: &str) {
        log::warn!("event=chunk_index_dropped error=\"{why}\" action=\"it is built anew\"");
        (self.database, self.is_synced) = (None, true);
        self.additions.clear();
        self.removals.clear();
        // If this fails, the next use fails too, and tries again.
        let _ = fs::remove_file(&self.path);
    }

    fn write<T>(
        &mut self,
        change: impl FnOnce(&mut ChunkTables<'_>) -> Result<T, Error>,
    ) -> Option<T> {
        self.is_synced = false;
        self.with_database(|database| {
            let mut txn = database.begin_write()?;
            txn.set_durability(Durability::None)?;
            let result = change(&mut ChunkTables::open(&txn)?)?;
            txn.commit()?;
            Ok(result)
        })
    }

    fn with_database<T>(&mut self, work: impl FnOnce(&Database) -> Result<T, Error>) -> Option<T> {
        let database = self.database.take().map_or_else(|| file::open(&self.path), Ok);
        let result = database.and_then(|database| work(self.database.insert(database)));
        result.inspect_err(|error| self.discard(&error.to_string())).ok()
    }
}

impl Drop for ChunkIndex {
    fn drop(&mut self) {
        self.sync();
        if let Some(database) = self.database.take() {
            file::close(database, &self.path);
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
