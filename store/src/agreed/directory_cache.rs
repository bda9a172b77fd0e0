//! Directories that recent changes named. Successive changes mostly go into a few.
//!
//! Nodes remember different ones, so an answer from here must be the one that the tables give.

use std::sync::Arc;

use foldhash::HashMap;
use pickbox_types::name::RelPath;
use pickbox_types::record::FileId;

use super::tree::Ancestry;
use crate::index::IndexError;

/// Names in all paths and ancestries, from which on everything is forgotten.
const NAMES_MAX: usize = 4_096;

#[cfg(test)]
thread_local! {
    /// How often this thread has read an ancestry from the tables.
    pub(crate) static WALKS: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// Directories by id and by path.
#[derive(Debug, Default)]
pub(crate) struct DirectoryCache {
    ancestries: HashMap<FileId, Arc<Ancestry>>,
    by_path: HashMap<RelPath, FileId>,
    names: usize,
}

impl DirectoryCache {
    /// This directory with all directories above it. `walk` finds them in the tables.
    pub(crate) fn above(
        &mut self,
        directory: FileId,
        walk: impl FnOnce() -> Result<Ancestry, IndexError>,
    ) -> Result<Arc<Ancestry>, IndexError> {
        if let Some(ancestry) = self.ancestries.get(&directory) {
            return Ok(Arc::clone(ancestry));
        }
        #[cfg(test)]
        WALKS.set(WALKS.get() + 1);
        Ok(self.remember(directory, walk()?))
    }

    /// Remembers a directory with all directories above it.
    pub(crate) fn remember(&mut self, directory: FileId, ancestry: Ancestry) -> Arc<Ancestry> {
        let ancestry = Arc::new(ancestry);
        self.make_room(ancestry.depth());
        self.ancestries.insert(directory, Arc::clone(&ancestry));
        ancestry
    }

    /// Whether this directory is remembered: then it exists.
    pub(crate) fn knows(&self, directory: FileId) -> bool {
        self.ancestries.contains_key(&directory)
    }

    /// The directory at a path, if it is remembered.
    pub(crate) fn at(&self, path: &RelPath) -> Option<FileId> {
        self.by_path.get(path).copied()
    }

    /// Remembers the directory at a path.
    pub(crate) fn insert(&mut self, path: &RelPath, directory: FileId) {
        self.make_room(path.names().count());
        self.by_path.insert(path.clone(), directory);
    }

    /// Call this when a directory is moved, removed or replaced by something else.
    pub(crate) fn forget(&mut self) {
        *self = Self::default();
    }

    fn make_room(&mut self, names: usize) {
        if self.names + names > NAMES_MAX {
            self.forget();
        }
        self.names += names;
    }
}
