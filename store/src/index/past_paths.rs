//! What has been at a path, at any time that the change rows cover.

use pickbox_types::name::{Name, RelPath};
use pickbox_types::past::ChangeRow;
use pickbox_types::record::{Body, FileId};
use redb::ReadableTable;

use super::IndexDb;
use super::change_rows::{self, end_of, place_prefix, row_key};
use super::error::IndexError;

/// Ended states that are read for one name in one directory, the newest first.
const STATES_MAX: usize = 1_000;
/// Directories that are followed for one component of a path, the newest first.
const DIRECTORIES_MAX: usize = 64;

impl IndexDb {
    /// The files that have or had the last name of a path, in any directory that has or had the names before it. Each
    /// comes with every body that it had under that name.
    ///
    /// # Errors
    /// When the database fails.
    pub fn ever_at(&self, path: &RelPath) -> Result<Vec<(FileId, Body)>, IndexError> {
        let mut found = vec![(FileId::ROOT, Body::Directory)];
        for name in path.names() {
            found.retain(|(_, body)| *body == Body::Directory);
            found.truncate(DIRECTORIES_MAX);
            for (directory, _) in std::mem::take(&mut found) {
                self.ever_in(directory, &name, &mut found)?;
            }
            found.dedup();
        }
        Ok(found)
    }

    fn ever_in(
        &self,
        directory: FileId,
        name: &Name,
        found: &mut Vec<(FileId, Body)>,
    ) -> Result<(), IndexError> {
        if let Some(id) = self.lookup(directory, name)? {
            found.extend(self.record(id)?.map(|record| (id, record.body)));
        }
        let ended = self.ended_in(directory, name)?.into_iter();
        found.extend(ended.filter_map(|row| Some((row.file, row.before?.body))));
        Ok(())
    }

    /// The changes that ended the former states among those of [`Self::ever_at`], the newest of each directory first.
    ///
    /// # Errors
    /// When the database fails.
    pub fn ended_at(&self, path: &RelPath) -> Result<Vec<ChangeRow>, IndexError> {
        let Some((parent, name)) = path.split() else { return Ok(Vec::new()) };
        let (above, mut rows) = (self.ever_at(&parent)?.into_iter(), Vec::new());
        for (directory, _) in
            above.filter(|(_, body)| *body == Body::Directory).take(DIRECTORIES_MAX)
        {
            rows.extend(self.ended_in(directory, &name)?);
        }
        Ok(rows)
    }

    fn ended_in(&self, directory: FileId, name: &Name) -> Result<Vec<ChangeRow>, IndexError> {
        let (agreed, start) = (self.agreed()?, place_prefix(directory, name));
        let end = end_of(&start);
        let keys = agreed.change_keys.range(start.as_slice()..end.as_slice())?;
        let newest = keys.rev().take(STATES_MAX);
        newest
            .map(|key| change_rows::referenced(&agreed.changes, row_key(key?.0.value())?))
            .collect()
    }
}
