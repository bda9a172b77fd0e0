//! Keeps the files that a pass has replaced open for a moment, for those who still read the former tree.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use pickbox_fs::{Dir, File};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;

/// The files of the pass that is running. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct ReplacedFiles(Arc<Mutex<HashMap<ContentId, Arc<File>>>>);

impl ReplacedFiles {
    /// Most files that are open.
    pub const COUNT_MAX: usize = 128;

    fn files(&self) -> MutexGuard<'_, HashMap<ContentId, Arc<File>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn keep(&self, content: ContentId, dir: &Dir, name: &Name) {
        let mut files = self.files();
        if files.len() < Self::COUNT_MAX {
            files.extend(dir.open_read(name).ok().map(|file| (content, Arc::new(file))));
        }
    }

    /// The file that had this content.
    #[must_use]
    pub fn get(&self, content: ContentId) -> Option<Arc<File>> {
        self.files().get(&content).cloned()
    }

    /// Closes all, which frees their space.
    pub fn clear(&self) {
        self.files().clear();
    }
}
