//! A database that may leave its name, because no program has it open for writing.

use pickbox_fs::lease::Lease;
use pickbox_fs::{Dir, File, FolderError};
use pickbox_types::name::Name;
use pickbox_types::sqlite::{RESERVED_LOCK, SideFile};

use super::files::{OpenDatabase, filled_wal, leased, look_beside};

/// A database that no program can open for writing until this is dropped, if this process may take leases. Such a
/// program waits, and gets no error. Readers are not affected.
#[derive(Debug)]
pub struct HeldDatabase {
    pub(crate) database: OpenDatabase,
    leased: Option<File>,
    /// Whether its write-ahead log is a part of its content.
    pub(crate) has_filled_wal: bool,
}

impl HeldDatabase {
    /// `None` if a program has opened it for writing meanwhile, or its log cannot be looked at.
    pub(super) fn new(dir: &Dir, database: OpenDatabase) -> Option<Self> {
        let leased = leased(dir, &database.name);
        let is_alone = leased.is_some() || database.file.lease() != Lease::Busy;
        let has_filled_wal = filled_wal(dir, &database.name).known().ok()?.is_some();
        // This lock keeps writers out where there is no lease.
        (is_alone && !database.has_journal(dir) && database.file.try_read_lock(RESERVED_LOCK))
            .then_some(Self { database, leased, has_filled_wal })
    }

    /// Its side files that exist, each with its kind.
    ///
    /// # Errors
    /// When that is unknown. One that stayed behind would damage the next database with that name.
    pub fn side_files(&self, dir: &Dir) -> Result<Vec<(SideFile, Name)>, FolderError> {
        let mut found = Vec::new();
        for kind in SideFile::NAMED {
            if let Some(name) = kind.name_beside(&self.database.name)
                && look_beside(dir, &self.database.name, kind).known()?.is_some()
                && dir.database_beside(&name).known()?.is_some()
            {
                found.push((kind, name));
            }
        }
        Ok(found)
    }

    /// Exchanges it with the file `staged`, once its side files are gone. Returns false if that was taken back, because a
    /// program had begun to open it.
    ///
    /// # Errors
    /// As [`Dir::exchange`].
    pub fn exchange(
        &self,
        dir: &Dir,
        (staging, staged): (&Dir, &Name),
    ) -> Result<bool, FolderError> {
        let next = leased(staging, staged);
        staging.exchange(staged, dir, &self.database.name)?;
        let is_opened = |file: &File| file.lease() == Lease::Busy;
        // RACE: if programs open both files within these microseconds, the old one keeps a connection without its name.
        let goes_back = self.leased.as_ref().is_some_and(is_opened)
            && next.as_ref().is_some_and(|it| !is_opened(it));
        Ok(!goes_back || staging.exchange(staged, dir, &self.database.name).is_err())
    }

    /// It was renamed: its side files follow.
    pub(crate) fn moved(&self, from: &Dir, (dir, name): (&Dir, &Name)) {
        for kind in SideFile::NAMED {
            let Some((old, new)) =
                kind.name_beside(&self.database.name).zip(kind.name_beside(name))
            else {
                continue;
            };
            // An empty file that a reader left there has no header by which it is known as an orphan.
            if from.look(&old).may_exist() && dir.look(&new).is_surely(|stat| stat.size == 0) {
                let _ = dir.unlink(&new);
            }
            match from.rename_no_replace(&old, dir, &new) {
                Ok(()) | Err(FolderError::Absent(_)) => {}
                Err(error) => log::warn!("event=journal_not_moved error=\"{error}\""),
            }
        }
    }

    /// The file, if a program still has it open. While its lock lasts, a read-only connection takes the journal of any
    /// later file for that of a running transaction, and goes on reading.
    pub(crate) fn into_fence(self) -> Option<File> {
        drop(self.leased);
        Some(self.database.file).filter(File::is_open_elsewhere)
    }
}
