//! Pauses the engine while the disk is full, because the index cannot be used any more after a failed write. The limits
//! are in [`crate::engine::disk::space`].
//!
//! A node that is short of space is *stalled*, and only answers requests. The exception is the writer of a service,
//! which would lose its lock with changes unsent. It goes on *on its reserve*: with space that its journal took
//! beforehand, and with the index's changes in memory.

use pickbox_types::node_status::DiskSpace;
use pickbox_types::requests::Answer;

use crate::engine::disk::space::Room;
use crate::engine::state::Engine;

/// The most bytes of small contents from other hosts that a node on its reserve keeps in memory.
const RESERVE_INCOMING_BYTES: usize = 64 << 20;

impl Engine {
    /// Whether the disk is too full to write to it. Asks the file system, which takes about a microsecond.
    pub fn is_short_of_space(&mut self) -> bool {
        let free = self.room();
        // The disk also counts as full while it refuses the journal's notes, the pins of ignored files that they rely
        // on, or the small contents that no longer fit into memory. Each call retries those writes. `write_notes`
        // succeeds only when no note is left, so `is_journal_written` is only defensive. Free space does not show a
        // quota. Going on then would pile up notes and contents in memory without bound.
        let short = self.disk.space.is_too_little(free)
            || self.write_notes().is_err()
            || !self.is_journal_written()
            || !self.fits_incoming();
        if short != self.disk.space.is_short() {
            let Room { bytes, files } = free;
            if short {
                self.metrics.counters.space_shortages += 1;
                // Deleting old versions may make room.
                self.disk.history.request_trim();
                log::error!(
                    "event=disk_full free_bytes={bytes} free_inodes={files} action=\"waiting for space\""
                );
            } else {
                log::warn!(
                    "event=disk_has_space free_bytes={bytes} free_inodes={files} \
                     action=\"replication continues\""
                );
            }
        }
        self.disk.space.update(free, short);
        // While the disk is full, changed pages of the index stay in memory.
        self.index.spare_disk(short);
        // This holds while the last turn of a service here has changes to send or a lock to release.
        let is_writer = self.has_turn_to_finish();
        // The reserve has to be taken while there is space.
        if is_writer && !short {
            self.rows.keep_reserve();
        }
        // Only the writer has reserved space, and only it would lose changes by stalling. Without `has_reserve` it
        // stalls too.
        self.disk.space.is_on_reserve = short && is_writer && self.has_reserve();
        short
    }

    /// Checks the free space, and returns whether the node is short of it and not on its reserve. It then takes no
    /// events but requests.
    pub fn has_to_stall(&mut self) -> bool {
        self.is_short_of_space();
        self.is_stalled()
    }

    /// Whether the node was short of space and not on its reserve at the last check.
    #[must_use]
    pub fn is_stalled(&self) -> bool {
        self.waits_for_space() && !self.disk.space.is_on_reserve
    }

    /// Whether the writer of a service can go on without new blocks. It needs a completed start, room in the journal,
    /// and that neither the index's pages nor arriving contents have reached their bounds in memory.
    fn has_reserve(&mut self) -> bool {
        // During the replay it could send nothing anyway. No proposal leaves before its note is in the journal. At
        // their bound, the index's pages would go to the full disk, and a failed write ends the node. Contents that
        // arrive are not placed now, so they would fill the memory. The log keeps them meanwhile, since a full disk
        // gets no checkpoint.
        self.is_live()
            && self.write_notes().is_ok()
            && !self.index.needs_disk()
            && self.inbound.incoming.total < RESERVE_INCOMING_BYTES
    }

    /// The free space of the folder's file system, or of the index's if that has less.
    fn room(&self) -> Room {
        // If the file system does not tell, a failed write will.
        let space = pickbox_fs::Space::of(&self.disk.staging).ok();
        let mut room = Room {
            bytes: space.map_or(u64::MAX, |space| space.bytes_left()),
            files: space.map_or(u64::MAX, |space| space.files_left()),
        };
        if !self.disk.state.shares_file_system()
            && let Ok(of_index) = self.disk.state.dir().and_then(|dir| pickbox_fs::Space::of(&dir))
        {
            room.bytes = room.bytes.min(of_index.bytes_left());
            room.files = room.files.min(of_index.files_left());
        }
        #[cfg(test)]
        let room = Room {
            bytes: self.disk.space.told.unwrap_or(room.bytes),
            files: self.disk.space.fake_free_files.unwrap_or(room.files),
        };
        room
    }

    /// Whether the disk is too full to write to it, as of the last check.
    #[must_use]
    pub fn waits_for_space(&self) -> bool {
        self.disk.space.is_short()
    }

    pub(in crate::engine) fn free_bytes(&self) -> u64 {
        self.room().bytes
    }

    /// The free and total bytes that STATUS reports.
    pub(in crate::engine) fn disk(&self) -> Option<DiskSpace> {
        let pickbox_fs::Space { total, free, .. } =
            pickbox_fs::Space::of(&self.disk.staging).ok()?;
        (total > 0).then_some(DiskSpace { free_bytes: free, total_bytes: total })
    }

    /// Whether all changes of rows are written to the journal.
    #[must_use]
    pub fn is_journal_written(&self) -> bool {
        self.rows.are_notes_written()
    }

    /// The line of STATUS about a full disk.
    pub(in crate::engine) fn space_trouble(&self) -> Option<String> {
        self.disk.space.trouble()
    }

    /// Refuses the queued writes of clients, since they would wait for as long as the disk is full. For one that was
    /// proposed before, the outcome is unknown. Only a stalled node does so, not one on its reserve.
    pub(in crate::engine) fn refuse_writes_without_space(&mut self) {
        for write in self.outbound.api_writes.take_all() {
            self.end_write(write, Answer::NoSpace);
        }
    }

    /// Whether one more line about errors of files may be logged.
    pub(in crate::engine) fn may_log(&mut self) -> bool {
        self.disk.space.log_limiter.may_log(self.clock.now_ms)
    }
}
