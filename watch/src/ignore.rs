//! Ignored paths: directories get no watch, files are not read.
//!
//! This only saves work. The store leaves out ignored paths itself, and its rules are newer.

use std::sync::Arc;

use pickbox_fs::Dir;
use pickbox_types::ignored::{Ignored, is_own};
use pickbox_types::name::RelPath;
use pickbox_types::observation::{Hint, Place};
use pickbox_types::sqlite::SideFile;

use crate::dirty::Mark;
use crate::tree::{DirId, Key};
use crate::watcher::Watcher;

impl Watcher {
    /// Sets new rules. Directories that they ignore lose their watches. Those that are no longer
    /// ignored are entered by the walk that the store requests.
    pub(crate) fn ignore(&mut self, ignored: Arc<Ignored>) {
        self.ignored = ignored;
        if self.ignored.is_empty() {
            return;
        }
        let nodes: Vec<DirId> = self.tree.linked().map(|(id, _)| id).collect();
        for id in nodes {
            // An ignored directory above may have removed it too.
            if self.tree.is_linked(id) && self.is_ignored_directory(id) {
                self.forget(id);
            }
        }
    }

    fn is_ignored_directory(&self, id: DirId) -> bool {
        match self.tree.path(id) {
            Some((Place::Folder, path)) => self.ignored.by(&path, true).is_some(),
            _ => false,
        }
    }

    /// Whether writes to a file of this name are not reported.
    pub(crate) fn is_ignored_file(&self, key: &Key) -> bool {
        !self.ignored.is_empty()
            && self.tree.path(key.dir).is_some_and(|(_, parent)| {
                self.ignored.by(&parent.join(&key.name), false).is_some()
            })
    }

    /// Whether a directory must not be entered. If it is known from before a rename, it is removed.
    pub(crate) fn stays_out(&mut self, key: &Key) -> bool {
        let Some((Place::Folder, parent)) = self.tree.path(key.dir) else { return false };
        let path = parent.join(&key.name);
        if !is_own(&path) && self.ignored.by(&path, true).is_none() {
            return false;
        }
        if let Some(id) = self.tree.child(key.dir, &key.name) {
            self.forget(id);
        }
        true
    }

    /// Whether a mark is for an existing ignored path, file or directory. Deletions are reported:
    /// the last one may allow the store to delete the directory.
    pub(crate) fn is_left_alone(&self, mark: &Mark, place: Place, dir: &Dir) -> bool {
        if place != Place::Folder || mark.hint.has(Hint::ASKED) {
            return false;
        }
        if dir.path().is_root() && is_own(&RelPath::root().join(&mark.key.name)) {
            return true;
        }
        if self.ignored.is_empty() {
            return false;
        }
        if let Some((SideFile::Wal, _)) = SideFile::parse_name(&mark.key.name) {
            // A write to it changes a database, which may not be ignored.
            return false;
        }
        let path: RelPath = dir.path().join(&mark.key.name);
        let ignored = |is_dir| self.ignored.by(&path, is_dir).is_some();
        ignored(false) && ignored(true) && dir.look(&mark.key.name).surely_exists()
    }
}
