//! The file with which a copy [marks its moment](pickbox_types::moment_scope) in the watcher's queue.

use std::sync::Arc;

use pickbox_fs::{Dir, File, FolderError};
use pickbox_types::name::Name;

/// A file in a watched directory. It is removed when it is dropped.
#[derive(Debug)]
pub(crate) struct Marker {
    dir: Arc<Dir>,
    name: Name,
    file: File,
}

impl Marker {
    pub(crate) fn create(dir: Arc<Dir>, name: Name) -> Result<Self, FolderError> {
        Ok(Self { file: dir.create_anew(&name)?, dir, name })
    }

    /// Raises the event.
    pub(super) fn mark(&self) -> std::io::Result<()> {
        self.file.write_all_at(b"\n", 0)
    }
}

impl Drop for Marker {
    fn drop(&mut self) {
        // If that fails, the next start removes it.
        drop(self.dir.unlink(&self.name));
    }
}
