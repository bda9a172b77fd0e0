//! The state of the one-time scan of this disk for access lists (POSIX ACLs).
//!
//! Rows from early releases lack lists, or parts of them. No file changes by an upgrade, so no event makes the engine
//! read them. `access_lists.rs` therefore goes through all rows once.

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::engine_tables::{meta_of, set_meta_of};
use crate::index::IndexDb;
use crate::placed::LocalId;

/// The row of the engine's table that exists once the scan is complete.
const DONE_ROW: &str = "lists";
/// The value of that row after a scan that left out the masks. Version 0.2.0 stored an empty one.
const DONE: &[u8] = &[1];
/// The value of that row after a whole scan.
const DONE_WITH_MASKS: &[u8] = &[2];

/// Why the disk is scanned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::engine) enum ScanReason {
    /// The rows have no lists yet.
    FirstRead,
    /// Version 0.2.0 read the lists, and recorded those that are too long for the log as absent.
    LongLists,
    /// The lists were read before level 8, when the log had only those rights of the owning group that a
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
            Some(DONE) => Self::Due(ScanReason::Masks),
            Some(_) => Self::Done,
        })
    }

    pub(super) fn store_done(index: &IndexDb) -> Result<(), Fatal> {
        set_meta_of(index, DONE_ROW, DONE_WITH_MASKS)
    }

    /// Why the scan is needed; `None` once it is complete.
    pub(super) fn reason(self) -> Option<ScanReason> {
        match self {
            Self::Due(reason) | Self::Running { reason, .. } => Some(reason),
            Self::Done => None,
        }
    }
}
