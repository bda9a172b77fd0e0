//! Opens the directories of rows and keeps them open, so that work on a file need not resolve its path again.

use std::sync::Arc;

use pickbox_fs::{Dir, FolderError};
use pickbox_types::name::{DEPTH_MAX, RelPath};
use pickbox_types::record::FileId;

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::LocalId;

/// Directories that are kept open; when there are more, all are closed.
const DIRS_MAX: usize = 256;

impl Engine {
    /// The open directory of a row. If a user moves it, the handle still leads to it.
    pub(in crate::engine) fn dir(&mut self, id: LocalId) -> Result<Arc<Dir>, FolderError> {
        // The inode needs no new test: the handle is dropped when its row is deleted or gets another inode.
        if let Some(dir) = self.disk.dirs.get(&id) {
            return Ok(dir.clone());
        }
        let opened = self.open_dir(id)?;
        if self.disk.dirs.len() >= DIRS_MAX {
            self.disk.dirs.clear();
        }
        let dir = Arc::new(opened);
        self.disk.dirs.insert(id, dir.clone());
        Ok(dir)
    }

    /// Closes the directory of a file, both the one on this disk and the one in the log, if it was opened by a path
    /// that it no longer has. Error messages would name that path.
    pub(in crate::engine) fn close_moved_parents(&mut self, file: FileId) -> Result<(), Fatal> {
        let here = self.row_of(file)?.map_or(Ok(None), |id| self.row(id))?.map(|row| row.parent);
        let agreed =
            self.index.record(file)?.map_or(Ok(None), |record| self.row_of(record.parent))?;
        for id in here.into_iter().chain(agreed) {
            if let Some(dir) = self.disk.dirs.get(&id)
                && self.path_of_row(id)?.is_some_and(|path| path != *dir.path())
            {
                self.disk.dirs.remove(&id);
            }
        }
        Ok(())
    }

    fn open_dir(&self, id: LocalId) -> Result<Dir, FolderError> {
        if id == LocalId::QUARANTINE {
            return self.disk.quarantine.reopen();
        }
        let absent = || FolderError::Absent(RelPath::root());
        // `FolderError` cannot carry a failure of the index, so that reads as absent too.
        let path = self.path_of_row(id).map_err(|_| absent())?;
        let dir = match &path {
            Some(path) => self.disk.folder.dir(path)?,
            // The row is outside the folder: in quarantine, or below a directory there.
            None => self.open_away(id)?,
        };
        // A user may have put another directory at this path, which the watcher has not reported yet. Files must not be
        // placed into that one.
        // The top of the folder has no row to compare with.
        if id != LocalId::ROOT {
            let row = self.row(id).map_err(|_| absent())?.ok_or_else(absent)?;
            let expected = row.seen.ok_or_else(absent)?.stat;
            if !dir.stat_self()?.same_inode(&expected) {
                return Err(FolderError::Absent(path.unwrap_or_default()));
            }
        }
        Ok(dir)
    }

    /// Opens a directory that waits in quarantine until its name is free, or one below it. Files are placed there
    /// meanwhile: the entry that has its name may have to move into it first, and the two would wait for each other.
    fn open_away(&self, id: LocalId) -> Result<Dir, FolderError> {
        let absent = || FolderError::Absent(RelPath::root());
        let mut names = Vec::new();
        let mut at = id;
        while at != LocalId::QUARANTINE {
            let row = self.row(at).map_err(|_| absent())?.ok_or_else(absent)?;
            names.push(row.name);
            at = row.parent;
            // The directory is not in quarantine after all, or its rows form a cycle.
            if at == LocalId::ROOT || names.len() > DEPTH_MAX {
                return Err(absent());
            }
        }
        let mut dir = self.disk.quarantine.reopen()?;
        for name in names.iter().rev() {
            dir = dir.open_dir(name)?;
        }
        Ok(dir)
    }
}
