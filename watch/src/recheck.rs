//! Examines paths again for which no event may come: files with several names, and what could not be read.

use std::sync::Arc;
use std::time::Instant;

use pickbox_fs::{Dir, FolderError};
use pickbox_types::name::RelPath;
use pickbox_types::observation::{Hint, Place};

use crate::dirty::NameEvent;
use crate::lane::EnterReason;
use crate::reach::Unreached;
use crate::tree::DirId;
use crate::unreadable::Tried;
use crate::watcher::Watcher;
use pickbox_fs::Folder;
use rustix::io::Errno;

impl Watcher {
    /// Continues a round of checks of files with several names if one is due. Returns whether there was
    /// work. A file that changed since it was last reported is marked. A file that is missing is dropped,
    /// since an event or a walk will report its name.
    pub(crate) fn step_linked(&mut self, now: Instant) -> bool {
        let Some(slice) = self.linked.next_slice(now) else { return false };
        let mut open: Option<(DirId, Arc<Dir>)> = None;
        for (key, known) in slice {
            if open.as_ref().is_none_or(|(id, _)| *id != key.dir) {
                open = match self.reach(key.dir) {
                    Ok((Place::Folder, dir)) => Some((key.dir, dir)),
                    // The next round tries again.
                    Err(Unreached::Failed(_, FolderError::Other { .. })) => continue,
                    _ => None,
                };
            }
            match open.as_ref().map(|(_, dir)| dir.stat(&key.name)) {
                Some(Ok(stat)) if stat.same_to_ctime(&known) => {}
                Some(Ok(stat)) => {
                    self.linked.update(&mut self.tree, &key, Some(&stat));
                    self.note(&key, NameEvent::Found(Hint::LINKED), now);
                }
                // The next round tries again.
                Some(Err(FolderError::Other { .. })) => {}
                _ => self.linked.forget(&mut self.tree, &key),
            }
        }
        true
    }

    /// Tries to read again what could not be read, when it is time. What fails again is recorded again.
    pub(crate) fn retry_unreadable(&mut self, now: Instant) {
        for (at, tried) in self.unreadable.take_due(now) {
            let Some(key) = at else {
                self.walks.request(RelPath::root());
                continue;
            };
            self.note(&key, NameEvent::Found(Hint::SCANNED.with(Hint::FRESH)), now);
            if tried == Tried::Listing {
                self.push_fresh(key.clone(), EnterReason::Appeared);
            }
            self.tree.release(key.dir);
        }
    }

    /// Tries again at once to list what the next cut of a directory needs. Without a watch there, the cut would lack
    /// changes. Another failure has the store look for itself.
    pub(crate) fn retry_unlisted_for_cut(&mut self, directory: &RelPath) {
        if !self.cuts.has(directory) {
            return;
        }
        let needed = self.unreadable.unlisted().filter(|key| self.concerns(key, directory));
        for key in needed.cloned().collect::<Vec<_>>() {
            self.push_fresh(key.clone(), EnterReason::Appeared);
            self.unreadable.remove(&mut self.tree, key);
        }
    }

    /// Walks the places where another file system was mounted and is not any more. No event reports
    /// that, and the files that the mount hid belong to the folder again.
    pub(crate) fn check_mounts(&mut self) {
        let Some(folder) = self.roots.first().map(|root| &root.folder) else { return };
        for path in self.notices.take_unmounted(|path| !is_mount(folder, path)) {
            // If its directory was renamed, the mount may have gone with it.
            let above =
                path.split().map(|(above, _)| above).filter(|above| folder.dir(above).is_ok());
            self.walks.request(above.unwrap_or_default());
        }
    }
}

/// Whether another file system, a bind mount or a subvolume certainly begins at a path.
fn is_mount(folder: &Folder, path: &RelPath) -> bool {
    let stat = folder.look(path).present();
    stat.is_some_and(|stat| stat.dev != folder.identity().dev)
        || stat.is_some() && folder.dir(path).is_err_and(|error| error.errno() == Errno::XDEV)
}
