//! Work on the disk that is due after some time.

use crate::engine::disk::FolderMode;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    /// Repeats look-ups of accounts, asks for the mode of a new node's folder, and goes on with the scan for ACLs.
    pub(in crate::engine) fn disk_tick(&mut self) -> Result<(), Fatal> {
        self.unnamed_rows_tick()?;
        self.folder_mode_tick()?;
        self.lists_tick()
    }

    /// When the engine has to wake for the disk, in milliseconds of this run.
    pub(in crate::engine) fn disk_deadline(&self) -> Option<u64> {
        // Replies of the name service wake nobody, so they are polled. The `unnamed` rows are not sent until a tick has
        // repeated their failed look-up.
        let awaits_accounts =
            self.disk.owners.accounts.awaits_replies() || !self.disk.unnamed.is_empty();
        // After the cluster's level has risen, all files are examined for ACLs once, a page of rows in each tick so
        // that edits need not wait. A new node asks for the mode of the folder in each tick.
        let needs_tick =
            awaits_accounts || self.reads_lists() || self.disk.mode != FolderMode::Settled;
        // With a tick to come, a directory's time is at most that much late, so no minimum is needed.
        self.next_tick(needs_tick).or(self.directory_times_deadline())
    }
}
