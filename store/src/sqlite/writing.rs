//! The write of a version into an open database. It owns all that it needs, so any thread can do it.

use std::io;

use pickbox_fs::{Dir, File, Properties};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;
use pickbox_types::stat::Stat;

use super::comparison::Difference;
use super::exclusive::{Exclusive, NotWritten};
use super::journal::roll_back;
use super::placing::DatabaseWait;

/// A database whose connections wait, so that it can be given a new version.
#[derive(Debug)]
pub struct LockedDatabase {
    pub(super) exclusive: Exclusive,
    pub(super) dir: Dir,
    pub(super) next: File,
    pub(super) difference: Difference,
    /// An empty file in `staging`, for the former pages.
    pub(super) journal: File,
    pub(super) journal_name: Name,
    pub(super) staging: Dir,
}

impl LockedDatabase {
    /// Writes the version, which takes as long as the disk needs for the pages that differ.
    ///
    /// # Errors
    /// When the disk refuses. The next connection then finds one of the two versions.
    pub fn write(self) -> Result<WrittenDatabase, DatabaseWait> {
        let Self { mut exclusive, dir, next, difference, journal, journal_name, staging } = self;
        let written: Result<(), NotWritten> = exclusive.for_any_time(|exclusive| {
            exclusive.checkpoint(&dir)?;
            exclusive.write(&dir, (&next, &difference.changed), (&staging, &journal_name, &journal))
        });
        // It is gone already if it served as the journal.
        let _ = staging.unlink(&journal_name);
        written?;
        exclusive.finish()?;
        Ok(WrittenDatabase { exclusive, journal, former: difference.former })
    }
}

/// A database that was given a new version in place. Its connections wait until this is dropped.
#[derive(Debug)]
pub struct WrittenDatabase {
    exclusive: Exclusive,
    journal: File,
    /// The content that it had.
    pub former: ContentId,
}

impl WrittenDatabase {
    /// Its metadata.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn stat(&self) -> io::Result<Stat> {
        Ok(self.exclusive.file().stat()?)
    }

    /// Releases the database, and turns the staged file into the version that it had. That writes only the pages that
    /// differ.
    ///
    /// # Errors
    /// When the disk refuses. The staged file is of no use then.
    pub fn keep_former(self, staging: &Dir, staged: &Name) -> io::Result<()> {
        drop(self.exclusive);
        let writable = Properties { mode: 0o600, ..Properties::OURS };
        let opened =
            staging.set_properties_ours(staged, writable).and_then(|_| staging.open_ours(staged));
        roll_back(&self.journal, &opened.map_err(|error| error.errno())?)
    }
}
