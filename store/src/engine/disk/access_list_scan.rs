//! The state of the one-time scan of this disk for access lists (POSIX ACLs).
//!
//! When the cluster's level rises, the log may begin to store lists, or more about them. No file changes by that, so no
//! event makes the engine read them. `access_lists.rs` therefore goes through all rows once.

use pickbox_types::level::Level;

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::engine_tables::{meta_of, set_meta_of};
use crate::index::IndexDb;
use crate::placed::LocalId;

/// The row of the engine's table that exists once the scan is complete.
const DONE_ROW: &str = "lists";
/// The value of that row. Version 0.2.0 stored an empty one.
const DONE: &[u8] = &[1];
/// The value of that row after a scan at [`Level::RULES`] or later.
const DONE_WITH_MASKS: &[u8] = &[2];

/// Why the disk is scanned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum ScanReason {
    /// The rows have no lists yet.
    FirstRead,
    /// Version 0.2.0 read the lists, and recorded those that are too long for the log as absent.
    LongLists,
    /// The lists were read before [`Level::RULES`], when the log had only those rights of the owning group that a
    /// list's mask allows.
    Masks,
}

/// How far the scan is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum AccessListScan {
    /// The scan has not begun.
    Due(ScanReason),
    /// `after` is the last row that was examined. Rows from `end` on are younger than the scan: their files were
    /// examined with their lists from the beginning.
    Running {
        reason: ScanReason,
        after: Option<LocalId>,
        end: LocalId,
    },
    Done,
}

impl AccessListScan {
    /// Finds out from the index which scan is due. One that a former run did not complete begins anew.
    pub(in crate::engine) fn load(index: &IndexDb) -> Result<Self, Fatal> {
        Ok(match meta_of(index, DONE_ROW)?.as_deref() {
            None => Self::Due(ScanReason::FirstRead),
            Some([]) => Self::Due(ScanReason::LongLists),
            // Below that level the log cannot hold the masks, so `DONE` is complete. Scanning at each start would find
            // nothing.
            Some(DONE) if index.level() >= Level::RULES => Self::Due(ScanReason::Masks),
            Some(_) => Self::Done,
        })
    }

    pub(super) fn store_done(index: &IndexDb) -> Result<(), Fatal> {
        let value = if index.level() >= Level::RULES { DONE_WITH_MASKS } else { DONE };
        set_meta_of(index, DONE_ROW, value)
    }

    /// The scan after the level has risen to [`Level::RULES`]. One that is under way begins anew, since its rows so far
    /// lack the masks. It keeps its reason. Only under `FirstRead` does placing a version without lists leave those on
    /// the disk alone; under `Masks` it would remove lists that the log has not got yet.
    pub(super) fn for_masks(self) -> Self {
        Self::Due(self.reason().unwrap_or(ScanReason::Masks))
    }

    /// Why the scan is needed; `None` once it is complete.
    pub(super) fn reason(self) -> Option<ScanReason> {
        match self {
            Self::Due(reason) | Self::Running { reason, .. } => Some(reason),
            Self::Done => None,
        }
    }
}
