//! Stops replication while the folder is gone, and keeps the *mark* on it: the extended attribute by which a start
//! recognises the folder of this node.

use pickbox_fs::Whereabouts;

use crate::engine::disk::folder_identity::Standing;
use crate::engine::state::Engine;

impl Engine {
    /// The folder was removed, moved away, unmounted or mounted over while the daemon runs. Its missing files were not
    /// deleted by users, so nothing is placed or proposed until it is back.
    pub(in crate::engine) fn lose_root(&mut self) {
        log::error!("event=root_gone action=\"replication is stopped\"");
        self.disk.standing = Standing::Gone;
    }

    /// Whether the folder's path leads to the directory that this node works on. The watcher checks that only every few
    /// seconds, which is too late for an answer that vouches for its files.
    pub(in crate::engine) fn is_folder_at_its_path(&self) -> bool {
        self.disk.folder.whereabouts() == Whereabouts::Here
    }

    /// Sets the mark of the folder again if a tool took it away or put another one there: `rsync -X` does, when it
    /// restores a backup. Without it the next start refuses the folder.
    pub(in crate::engine) fn keep_mark(&self) {
        let root = self.disk.folder.root();
        // There is none if the start could not set it, as on a file system without extended attributes.
        if let Some(mark) = self.disk.mark.as_deref()
            // While the folder is gone, the daemon changes nothing in it.
            && self.disk.standing != Standing::Gone
            // If the read fails, the next checkpoint tries again.
            // A mark that is right is not set again, which saves a sync at each checkpoint.
            && root.mark().is_ok_and(|found| found.as_deref() != Some(mark))
        {
            match root.set_mark(mark).and_then(|()| root.sync()) {
                Ok(()) => log::info!("event=folder_marked_again"),
                Err(error) => log::warn!("event=folder_unmarked error=\"{error}\""),
            }
        }
    }

    /// The same folder is back. The watcher walks it to find the changes of the meantime.
    pub(in crate::engine) fn find_root(&mut self) {
        // Only defensive: the watcher reports a return only after a loss.
        if self.disk.standing == Standing::Gone {
            log::warn!("event=root_back action=\"the folder is rescanned\"");
            self.disk.standing = Standing::Known;
            // The mass-deletion check waits for the end of that walk, so that it judges all missing files together.
            self.deletions.held.walk_started();
        }
    }

    /// The line of STATUS when the folder is gone.
    pub(in crate::engine) fn root_trouble(&self) -> Option<String> {
        (self.disk.standing == Standing::Gone).then(|| {
            "the folder is missing: it was removed, moved or unmounted, or something was \
             mounted over it. Replication is stopped on this host, and no files are deleted \
             on other hosts. Move it back or mount it; if replication does not continue, \
             restart the daemon. If the folder is lost, create an empty directory and \
             restart the daemon with --accept-folder to fill it from the cluster"
                .to_owned()
        })
    }
}
