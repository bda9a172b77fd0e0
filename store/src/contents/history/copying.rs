//! Takes in a file that cannot be renamed into the history, because that is on another mount or the file has other names.

use pickbox_fs::{Dir, FolderError, Holes, Properties};
use pickbox_types::content_id::ContentId;
use pickbox_types::name::Name;
use pickbox_types::stat::{Kind, Stat};

use super::{HistorySize, HistoryStore, SCRATCH, Stored, names, packs};
use crate::contents::live_file::copy;

/// The largest file with other hard links that is copied. Nothing else is placed meanwhile.
const LINKED_BYTES_MAX: u64 = 64 << 20;

/// Whether a file is copied because a write through another hard link would destroy the version.
pub(super) fn needs_own_inode(stat: &Stat) -> bool {
    stat.kind == Kind::File && stat.nlink > 1 && stat.size <= LINKED_BYTES_MAX
}

impl HistoryStore {
    /// As `move_in`, by a copy. The original is removed once the copy is durable. The caller holds `moves`.
    pub(super) fn copy_in(
        &self,
        (from, name): (&Dir, &Name),
        content: ContentId,
    ) -> Result<(Stored, HistorySize), FolderError> {
        let (original, stat) = (from.open_read(name)?, from.stat(name)?);
        let (dir, scratch) = (packs::directory(&self.dir)?, Name::made(SCRATCH.to_owned()));
        let write = || {
            let file = dir.create_anew(&scratch)?;
            if !file.clone_from(&original) {
                copy(&original, &file, stat.size, Holes::Pages)
                    .map_err(|error| self.failure(&error))?;
            }
            let properties = Properties { mtime: stat.mtime, ..Properties::OURS };
            let stat = dir.set_properties_ours(&scratch, properties)?;
            file.sync_data().map_err(|error| self.failure(&error))?;
            self.move_in((&dir, &scratch), &stat, content)
        };
        let moved = write().inspect_err(|_| drop(dir.unlink(&scratch)))?;
        if let Some((group, _)) = names(content) {
            self.dir.open_dir(&group)?.sync()?;
        }
        self.let_go(from, name, content)?;
        if self.near.is_some() {
            // The original is below `/etc`, where old versions must not stay.
            self.request_trim();
        }
        Ok(moved)
    }
}
