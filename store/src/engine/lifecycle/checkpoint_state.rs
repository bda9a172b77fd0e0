//! The state of checkpoints: what must be synced, and when the next one is due.
//!
//! A checkpoint syncs the files that changed and commits the index, so that the log may drop its older entries. The
//! *syncer* is the thread that syncs the files, while the engine goes on placing others.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::{Index, LogPosition};

use crate::placed::LocalId;
use crate::syncer::FILES_MAX;

/// A checkpoint is due after so many bytes of entries.
pub(in crate::engine) const CHECKPOINT_LOG_BYTES: u64 = 64 * 1024 * 1024;
/// A checkpoint is due after this time if there was any change.
const CHECKPOINT_AGE_MS: u64 = 60_000;
/// Files that the engine syncs itself, one by one, at the end of a checkpoint. All edits wait meanwhile.
const FEW_FILES: usize = 16;
/// How often more than [`FEW_FILES`] go back to the syncer. Under steady load each round is shorter than the one
/// before, but without a limit the checkpoint might never end.
const ROUNDS_MAX: u8 = 3;

/// Rows whose files must be synced before a checkpoint lets the log drop the entries that contain them.
#[derive(Debug, Default)]
pub(in crate::engine) struct Unsynced {
    pub(super) rows: BTreeSet<LocalId>,
    /// Sync the whole folder: there are files without a row, or so many rows that one `syncfs` is cheaper.
    pub(super) whole: bool,
}

impl Unsynced {
    /// Adds the file of a row. Its name in the directory is synced with it.
    pub(in crate::engine) fn insert(&mut self, id: LocalId) {
        if !self.whole {
            self.rows.insert(id);
            self.whole = self.rows.len() > FILES_MAX;
        }
        if self.whole {
            self.rows = BTreeSet::new();
        }
    }

    /// Adds the whole folder.
    pub(in crate::engine) fn insert_all(&mut self) {
        self.whole = true;
        self.rows = BTreeSet::new();
    }

    /// Removes a row whose file was deleted. The deletion itself is synced through the row of its directory.
    pub(in crate::engine) fn remove(&mut self, id: LocalId) {
        self.rows.remove(&id);
    }

    /// Whether the engine may sync these files on its own thread.
    pub(super) fn is_few(&self) -> bool {
        !self.whole && self.rows.len() <= FEW_FILES
    }

    pub(super) fn extend(&mut self, other: Self) {
        if other.whole {
            self.insert_all();
        }
        for id in other.rows {
            self.insert(id);
        }
    }
}

/// The checkpoint in progress, and the last one.
#[derive(Debug, Default)]
pub(in crate::engine) struct CheckpointState {
    /// The rows that are being synced. They are synced again unless that succeeds.
    pub(super) syncing: Unsynced,
    /// The applied position when the sync began; `None` if no checkpoint is in progress.
    pub(super) running: Option<LogPosition>,
    /// How often many files were placed during a sync of this checkpoint.
    pub(super) rounds: u8,
    /// All entries up to here were placed when the sync began. Files of later entries are not part of it.
    pub(super) placed: Index,
    /// Whether the last checkpoint failed. Then the next one waits the full interval, so that a failing disk is not
    /// tried at every tick.
    pub(super) failed: bool,
    /// Whether all damage of a power outage was repaired when this checkpoint began. A later repair is not part of its
    /// sync, so another outage could undo it.
    pub(super) settles_outage: bool,
    /// Whether the *adoption* was complete when this checkpoint began: all files from before the join were matched with
    /// the log. It ends only with the checkpoint, so that a start after an earlier crash adopts them again, and does
    /// not send outdated ones as edits.
    pub(super) ends_adoption: bool,
    /// When the next one is wanted, if that is sooner than usual. `checkpoint_within` sets it for state that only a
    /// checkpoint makes durable, such as the placed files on which a new writer builds, the kept files of a lost turn,
    /// or a decision about overwrites. A purge also needs one so that the log drops its entries. The end of an adoption
    /// or of an outage does not set it.
    pub(super) wanted_ms: Option<u64>,
    /// When the last checkpoint ended.
    pub(super) last_ms: u64,
    /// The checkpoints of this run.
    pub(in crate::engine) count: u64,
    /// The disk has all files up to this position.
    pub(in crate::engine) floor: LogPosition,
}

impl CheckpointState {
    /// Whether the syncer gets one more round for the files that were placed during the last one. If not, the engine
    /// syncs them on its own thread.
    pub(super) fn takes_round(&mut self) -> bool {
        self.rounds = self.rounds.saturating_add(1);
        self.rounds <= ROUNDS_MAX
    }

    /// When a checkpoint is due after `bytes` of entries; `None` if nothing has changed. So whoever sets `wanted_ms`
    /// also makes `bytes` at least 1.
    pub(super) fn due_ms(&self, bytes: u64) -> Option<u64> {
        let early_ms = if bytes >= CHECKPOINT_LOG_BYTES { Some(0) } else { self.wanted_ms };
        let early_ms = if self.failed { u64::MAX } else { early_ms.unwrap_or(u64::MAX) };
        (bytes > 0).then(|| early_ms.min(self.last_ms + CHECKPOINT_AGE_MS))
    }
}
