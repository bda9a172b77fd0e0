//! Remembers which git repository a directory of the log lies in, until the next entry is applied.
//!
//! While large files are on their way, the later changes of their repository wait, so that no ref arrives before its
//! objects. Every file that waits asks for its repository several times, and each answer needs a lookup in every
//! directory above.

use std::cell::RefCell;

use foldhash::HashMap;
use pickbox_raft_core::ids::LogPosition;
use pickbox_types::record::FileId;

/// The most directories that are remembered. A full cache is simply emptied, since that only costs new searches.
const DIRECTORIES_MAX: usize = 1_024;

/// The answers at one position of the log, `None` for a directory in no repository. The `RefCell` lets steps that only
/// read the engine fill it.
#[derive(Debug, Default)]
pub(super) struct RepositoryCache(RefCell<(LogPosition, HashMap<FileId, Option<FileId>>)>);

impl RepositoryCache {
    /// The repository around the entries of a directory. `search` finds it in the tree at `position`.
    pub(super) fn around<E>(
        &self,
        directory: FileId,
        position: LogPosition,
        search: impl FnOnce() -> Result<Option<FileId>, E>,
    ) -> Result<Option<FileId>, E> {
        let (known_at, known) = &mut *self.0.borrow_mut();
        // Any entry may have moved a directory, or made one a repository.
        if std::mem::replace(known_at, position) != position || known.len() >= DIRECTORIES_MAX {
            known.clear();
        }
        if let Some(repository) = known.get(&directory) {
            return Ok(*repository);
        }
        let repository = search()?;
        known.insert(directory, repository);
        Ok(repository)
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::Index;

    use super::*;

    #[test]
    fn a_directory_is_searched_once_for_each_entry() {
        let (cache, mut searches) = (RepositoryCache::default(), 0);
        let file = |ordinal| FileId { ordinal, ..FileId::ROOT };
        let answers = [(1, 7), (1, 7), (1, 8), (1, 7), (2, 7)].map(|(entry, directory)| {
            let position = LogPosition { index: Index::new(entry), ..LogPosition::default() };
            cache.around::<()>(file(directory), position, || {
                searches += 1;
                Ok(Some(file(searches)))
            })
        });
        assert_eq!(answers, [1, 1, 2, 1, 3].map(|search| Ok(Some(file(search)))));
    }
}
