//! Sees to it that this node keeps the bytes of the past, and says what it lacks.
//!
//! [`crate::contents::history`] stores them. The engine tells it which entries were applied (`applied.rs`), gets the
//! contents that snapshots pin and this disk lacks (`pinned.rs`) and those from before the node was there
//! (`backfill.rs`), finds out how far back the bytes are complete
//! (`completeness.rs`), and reports both (`report.rs`).

mod applied;
pub(super) mod backfill;
mod completeness;
mod pinned;
mod report;
mod wanted;

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::history_status::Horizon;
use pickbox_types::past::PinnedContent;
use pickbox_types::record::FileId;

use self::backfill::Backfill;
use self::wanted::WantedContents;
use crate::contents::history::SyncRequest;

/// The state of this part.
#[derive(Debug, Default)]
pub(super) struct Keeping {
    wanted: WantedContents,
    audit: PinAudit,
    /// Whether the snapshots have changed since the index was committed.
    has_new_pins: bool,
    completeness: Completeness,
    backfill: Backfill,
    /// For each snapshot with `--copy` whose contents are all here, by its index: the sync that makes them durable.
    copy_syncs: BTreeMap<u64, SyncRequest>,
    /// The pinned contents whose objects this run has found corrupt.
    corrupt: BTreeSet<ContentId>,
}

impl Keeping {
    /// Looks for all contents of snapshots again, because some may have come or gone unnoticed.
    pub(super) fn audit_again(&mut self) {
        self.audit.next = Some(AuditStep::Begin);
    }

    /// The same, and nothing is known until then.
    pub(super) fn start_over(&mut self) {
        *self = Self::default();
    }

    /// The damaged copies are gone on which the snapshot at this index would have relied.
    pub(super) fn copies_verified(&mut self, snapshot: Index) {
        self.audit.verifying.take_if(|awaited| *awaited == snapshot);
    }
}

/// The pass over all contents of snapshots.
#[derive(Debug)]
struct PinAudit {
    /// None between two passes.
    next: Option<AuditStep>,
    /// The newest snapshot made with `--copy` when this pass began.
    copied: Option<Index>,
    /// The same for the last complete pass; None before the first.
    done: Option<Index>,
    /// The new snapshot for which the copies that exist already are being read. The pass waits for that.
    verifying: Option<Index>,
}

impl Default for PinAudit {
    fn default() -> Self {
        Self { next: Some(AuditStep::Begin), copied: None, done: None, verifying: None }
    }
}

/// Where the pass goes on.
#[derive(Clone, Debug)]
enum AuditStep {
    Begin,
    /// With the pins after this one.
    Pins(Option<PinnedContent>),
    /// With the current files after this one.
    Files(Option<FileId>),
}

/// The search for the newest version whose bytes are not here.
#[derive(Debug, Default)]
struct Completeness {
    /// The newest that was found.
    gap: Horizon,
    /// The versions displaced up to this entry were looked for,
    checked: Index,
    /// when the history had counted so many removals.
    removals: u64,
    /// The search that is under way: the entry at which it began, and the last row that it saw, with its time.
    search: Option<(Index, HistoryKey, u64)>,
}
