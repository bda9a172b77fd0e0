//! Opens the directory of a node.
//!
//! The known tree is behind the disk by the unread part of the kernel's queue. So a computed path
//! may lead nowhere, or to a newer directory of the same name, and a mark would be removed after
//! examining the wrong file. Therefore the inode is compared. If it differs, the directory is
//! looked for again after the queue was read.

use std::sync::Arc;

use pickbox_fs::{Dir, FolderError};
use pickbox_types::name::RelPath;
use pickbox_types::observation::Place;

use crate::tree::{DirId, Key};
use crate::watcher::Watcher;

/// Why the directory of a node was not opened.
#[derive(Debug)]
pub(crate) enum Unreached {
    /// It is not at its last known place; the event that explains this will follow.
    Elsewhere,
    /// It is known to be gone. This was its path.
    Forgotten(Place, RelPath),
    /// It cannot be opened because of permissions or a disk error.
    Failed(Place, FolderError),
    /// Its path is longer than Linux allows, so it cannot be opened.
    TooLong,
}

impl Watcher {
    /// Opens the directory of a node, after checking that it is the right one.
    pub(crate) fn reach(&self, id: DirId) -> Result<(Place, Arc<Dir>), Unreached> {
        let (place, path) = self.tree.path(id).ok_or(Unreached::TooLong)?;
        let node = self.tree.get(id).filter(|_| self.tree.is_linked(id));
        let (Some(node), Some(folder)) = (node, self.folder(place)) else {
            let may_turn_up = self.moves.is_waiting(id);
            return Err(if may_turn_up {
                Unreached::Elsewhere
            } else {
                Unreached::Forgotten(place, path)
            });
        };
        if let Some((ino, dir)) = &*self.reached.borrow()
            && (*ino, dir.path()) == (node.ino, &path)
        {
            return Ok((place, Arc::clone(dir)));
        }
        let dir = match folder.dir(&path) {
            Ok(dir) => Arc::new(dir),
            Err(FolderError::Absent(_) | FolderError::NotDirectory(_)) => {
                return Err(Unreached::Elsewhere);
            }
            Err(error) => return Err(Unreached::Failed(place, error)),
        };
        match dir.stat_self() {
            Ok(stat) if stat.ino == node.ino => {
                self.reached.replace(Some((node.ino, Arc::clone(&dir))));
                Ok((place, dir))
            }
            Ok(_) => Err(Unreached::Elsewhere),
            Err(error) => Err(Unreached::Failed(place, error)),
        }
    }

    /// The entries that a request for `path` may mean: the one at this path now, and those that
    /// were there before a directory above was moved.
    pub(crate) fn meant_by(&self, path: &RelPath) -> Vec<Key> {
        let Some((parent, name)) = path.split() else { return Vec::new() };
        let now = self.root().and_then(|root| self.tree.find(root, &parent));
        let dirs = now.into_iter().chain(self.old_paths.find(&self.tree, &parent));
        let mut keys: Vec<Key> = dirs.map(|dir| Key { dir, name: name.clone() }).collect();
        keys.sort();
        keys.dedup();
        keys
    }
}
