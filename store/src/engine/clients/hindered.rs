//! Works out how much of the log the folder shows, apart from three *hindrances*: holds, databases that programs have
//! in use, and mounts that hide files.
//!
//! These can last for days, on all hosts at once. If `pickbox once` waited for a folder that lacks nothing, no host
//! would run its job. So the status says up to which entry the folder has everything else.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::Index;
use pickbox_types::record::FileId;
use pickbox_types::status::Hindered;

use crate::engine::clients::explain::PendingItem;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::inbound::wait_reason::WaitReason;
use crate::engine::state::Engine;
use crate::sqlite::placing::DatabaseWait;

/// A folder that lacks more files than this, beside those that are held, is simply not up to date. The limit bounds the
/// comparisons of paths, and the list in the status. Held files take part in neither.
const FILES_MAX: usize = 256;

impl Engine {
    /// The entry up to which the folder lacks only hindered files. `None` if there is no hindrance, or if the node
    /// cannot speak for the other files.
    pub(super) fn hindered(&mut self) -> Result<Option<Hindered>, Fatal> {
        let position = self.index.position().index;
        let has_mounts = !self.mounts.hiding().is_empty();
        // `placed_index` counts outdated files too, so no file is lacking here. But a mount hinders even then, since
        // programs cannot see the files beneath it.
        if self.placed_index() == position && !has_mounts {
            return Ok(None);
        }
        // `once` runs its job on the strength of this answer. Without `can_vouch`, the rows may not describe the disk,
        // so files may be lacking that no list has. If placing is stopped, as by a pause, the folder is behind for a
        // reason that excuses nothing. And if the folder is not at its path, the job would see other files or none.
        if !self.folder_progress()?.can_vouch
            || !self.may(Activity::Place)
            || !self.is_folder_at_its_path()
        {
            return Ok(None);
        }
        let unplaced = self.pending_files(position).map(|(id, _)| id);
        // The paths of the databases and mounts, and the lacking files that have no excuse of their own.
        let mut paths = BTreeSet::new();
        let mut others = Vec::new();
        let mut has_held = false;
        // An outdated file is one whose new version waits behind an undecided change of this disk, such as a held one.
        for id in unplaced.chain(self.inbound.outdated.all().map(|(_, id)| id)) {
            if self.waits_for_unmount(id)? {
                // It is beneath a mount that hides files, and all those are added to `paths` below.
                continue;
            }
            if self.row_of(id)?.is_some_and(|row| self.pending.is_held(row)) {
                has_held = true;
            } else if paths.len() + others.len() >= FILES_MAX {
                return Ok(None);
            } else if self.waits_for_programs(id)? {
                paths.insert(self.path_of_item(PendingItem::File(id))?);
            } else {
                others.push(id);
            }
        }
        // No database, hold or mount is in the way. The folder is only behind, and an ordinary wait will end.
        if paths.is_empty() && !has_held && !has_mounts {
            return Ok(None);
        }
        paths.extend(self.mounts.hiding().iter().cloned());
        let mut shown = position;
        for id in others {
            // A file that overlaps a hindered path is excused too: it may wait for the name of a database, or be a
            // directory above a database or a mount. Any other limits the answer to the entry before its change.
            let path = self.path_of_item(PendingItem::File(id))?;
            if !paths.iter().any(|hindered| hindered.overlaps(&path)) {
                // The file comes from the lists that `lacks_since` reads, so the default is only defensive.
                shown = shown.min(self.lacks_since(id).map_or(position, Index::previous));
            }
        }
        // Despite its name, this field has the mount points too.
        let databases = paths.iter().map(ToString::to_string).collect();
        Ok(Some(Hindered { shown_index: shown.get(), databases }))
    }

    /// Whether a file is a database that programs keep from being replaced. Either placing has met a hindrance in the
    /// database's state, or the change waits until a connection is closed (`awaits_close`), which an idle one may never
    /// be. Waits that end by themselves do not count: the job can wait for those, and would otherwise read a stale
    /// database.
    fn waits_for_programs(&self, id: FileId) -> Result<bool, Fatal> {
        if let Some(WaitReason::DatabaseInUse(DatabaseWait::Hindered(_), _)) =
            self.inbound.stuck.get(id)
        {
            return Ok(true);
        }
        let row = self.row_of(id)?;
        Ok(row.is_some_and(|row| self.databases.awaits_close(row, self.clock.now_ms)))
    }
}
