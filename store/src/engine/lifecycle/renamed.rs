//! Recognises files that the cluster has renamed since, in a *former* folder: one that was this node's own, and is
//! *adopted*: compared with the log file by file, because its rows are lost. As edits, they would bring their old names
//! back on all nodes.
//!
//! The *exact past*, the index's record of each change, has the former names of all files. For renames before it began
//! there is only a guess. A rename keeps content and modification time. So a file with both is its *twin* in the log
//! under an old name, if the twin has moved and this folder shows no sign of that move. In doubt the file is an edit.
//! If the guess is wrong, a user's rename is undone; the content stays in the folder.

use pickbox_fs::Found;
use pickbox_types::name::{DEPTH_MAX, RelPath};
use pickbox_types::reconcile::View;
use pickbox_types::record::{Body, FileId};
use pickbox_types::stat::Stat;

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// Files with the same content that are looked at.
const TWINS_MAX: usize = 64;

impl Engine {
    /// Whether the exact past has this body at this path, in a file whose later changes this folder has missed. `found`
    /// is what the folder has there.
    pub(super) fn was_in_exact_past(
        &self,
        path: &RelPath,
        body: &Body,
        found: &Stat,
    ) -> Result<bool, Fatal> {
        // The cluster's level is too low to record former names. `ever_at` would give only the file that has the path
        // now, which shows no missed change.
        if self.index.past().is_none() {
            return Ok(false);
        }
        // Only the bytes are compared. So a user's copy from before the adoption is removed too if the log once had
        // those very bytes at this path.
        for (id, _) in self.index.ever_at(path)?.into_iter().filter(|(_, had)| had == body) {
            if !self.shows_move_of(id, path, found)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the folder has a file of the log where it went after it left `former`. Then a user made what is at
    /// `former` now.
    fn shows_move_of(&self, id: FileId, former: &RelPath, found: &Stat) -> Result<bool, Fatal> {
        // A file that the log has deleted, or still has at `former`, has made no move that the folder could show.
        let Some(now) = self.index.path_of(id)?.filter(|now| now != former) else {
            return Ok(false);
        };
        let Some(there) = self.existing_at_path_of(id)? else { return Ok(false) };
        // An adoption fetches the new name, and removes the old one in a step of its own. So a disk snapshot from
        // between these steps has both, although no user has made anything. That is the case if an earlier adoption
        // began after the old name was made, and before the new one was.
        let adoption = self.lifecycle.adoption.as_ref();
        if adoption.is_some_and(|adoption| adoption.earlier_began_between(found, &there)) {
            return Ok(false);
        }
        // If other files had the new path too, the folder may have one of those, and may have missed the move. Taking
        // the old name for a user's file would then bring it back on all nodes.
        Ok(self.index.ever_at(&now)?.iter().all(|(other, _)| *other == id))
    }

    /// Whether the log has this file at another path, by a rename that this folder has missed.
    pub(super) fn was_renamed(&self, view: &View) -> Result<bool, Fatal> {
        let Body::File { content, .. } = view.body else { return Ok(false) };
        let mtime = view.attributes.mtime;
        for id in self.index.holders_of_content(content, TWINS_MAX)? {
            let Some(twin) =
                self.index.record(id)?.filter(|record| record.attributes.mtime == mtime)
            else {
                continue;
            };
            // If the folder has the twin, or an edit of it, at the twin's path, this file is a user's copy and stays.
            // An older file there is just the one that had that name before, as in a rotation of logs.
            if self.existing_at_path_of(id)?.is_some_and(|there| there.mtime >= mtime) {
                continue;
            }
            // A file's id has the entry that created it, so a later `named` means a rename.
            if twin.named > id.index {
                return Ok(true);
            }
            // The move of a directory leaves the names in it alone. So it cannot explain a file with another name than
            // its twin: a user has copied or renamed that one, and it must not be removed.
            if twin.name == view.place.name && self.has_missed_move_above(twin.parent)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether this directory of the log, or one above it, has moved to a path that the folder did not have.
    fn has_missed_move_above(&self, mut id: FileId) -> Result<bool, Fatal> {
        for _ in 0..DEPTH_MAX {
            let Some(directory) = self.index.record(id)? else { break };
            // If the folder has the directory at its new path, it has seen that move.
            if directory.named > id.index && self.existing_at_path_of(id)?.is_none() {
                return Ok(true);
            }
            id = directory.parent;
        }
        Ok(false)
    }

    /// What the folder had at the path of a file of the log before the adoption.
    fn existing_at_path_of(&self, id: FileId) -> Result<Option<Stat>, Fatal> {
        let Some(path) = self.index.path_of(id)? else { return Ok(None) };
        // Only what is certainly there may turn a known content into an edit, which would be sent.
        let Found::Present(stat) = self.disk.folder.look(&path) else { return Ok(None) };
        let adoption = self.lifecycle.adoption.as_ref();
        // A file that the adoption itself has fetched does not show that the folder had seen the move. If it counted,
        // the old name would pass for a user's copy, and be sent.
        Ok(adoption.is_some_and(|adoption| adoption.was_there(&stat)).then_some(stat))
    }
}
