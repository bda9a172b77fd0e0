//! What the folder [shows](super::shown) but for holds, databases in use and mounts that hide files. These can last for
//! days, on all hosts at once, and `pickbox once` has to run its job somewhere.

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

/// A folder that lacks more files than this, beside those that are held, is simply not up to date.
const FILES_MAX: usize = 256;

impl Engine {
    /// `None` if nothing of that kind keeps the folder behind, or if the node cannot vouch for the rest.
    pub(super) fn hindered(&mut self) -> Result<Option<Hindered>, Fatal> {
        let position = self.index.position().index;
        let has_mounts = !self.mounts.hiding().is_empty();
        if self.placed_index() == position && !has_mounts
            || !self.folder_progress()?.can_vouch
            || !self.may(Activity::Place)
            || !self.is_folder_at_its_path()
        {
            return Ok(None);
        }
        let unplaced = self.pending_files(position).map(|(id, _)| id);
        let mut paths = BTreeSet::new();
        let mut others = Vec::new();
        let mut has_held = false;
        for id in unplaced.chain(self.inbound.outdated.all().map(|(_, id)| id)) {
            if self.waits_for_unmount(id)? {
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
        if paths.is_empty() && !has_held && !has_mounts {
            return Ok(None);
        }
        paths.extend(self.mounts.hiding().iter().cloned());
        let mut shown = position;
        for id in others {
            // It may wait for the name of a database, or be a directory above a database or a mount.
            let path = self.path_of_item(PendingItem::File(id))?;
            if !paths.iter().any(|hindered| hindered.overlaps(&path)) {
                shown = shown.min(self.lacks_since(id).map_or(position, Index::previous));
            }
        }
        let databases = paths.iter().map(ToString::to_string).collect();
        Ok(Some(Hindered { shown_index: shown.get(), databases }))
    }

    fn waits_for_programs(&self, id: FileId) -> Result<bool, Fatal> {
        Ok(matches!(
            self.inbound.stuck.get(id),
            Some(WaitReason::DatabaseInUse(DatabaseWait::Hindered(_), _))
        ) || self
            .row_of(id)?
            .is_some_and(|row| self.databases.awaits_close(row, self.clock.now_ms)))
    }
}
