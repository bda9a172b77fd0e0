//! Work on the disk that is due after some time.

use crate::engine::disk::FolderMode;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    pub(in crate::engine) fn disk_tick(&mut self) -> Result<(), Fatal> {
        self.disk.owners.forget_old_answers(self.clock.now_ms);
        self.folder_mode_tick()?;
        self.lists_tick()
    }

    pub(in crate::engine) fn disk_deadline(&self) -> Option<u64> {
        self.next_tick(self.reads_lists() || self.disk.mode != FolderMode::Settled)
    }
}
