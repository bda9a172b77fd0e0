//! Sees to it that this node keeps the bytes of the past, and says what it lacks. [`crate::contents::history`] stores
//! them.
//!
//! A snapshot *pins* the contents that it needs: the history never removes those. A snapshot with `--copy` also needs
//! copies of the current files, since a program could overwrite them on all hosts at once.
//!
//! - `applied.rs` keeps the contents that entries bring, and notes those that they displace.
//! - `pinned.rs` fetches the pinned contents that this disk lacks.
//! - `backfill.rs` fetches the versions from before the node joined, or from while it was away.
//! - `wanted.rs` is the queue of such fetches, with their retries.
//! - `completeness.rs` finds out how far back the bytes are complete.
//! - `report.rs` makes the status and the alarms.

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
    /// The pinned contents that the history lacks.
    wanted: WantedContents,
    audit: PinAudit,
    /// Whether the snapshots have changed since the index was committed. The history counts the pinned contents from
    /// the committed index, so it is told only afterwards.
    has_new_pins: bool,
    completeness: Completeness,
    backfill: Backfill,
    /// For each snapshot with `--copy` whose contents are all here, by its index: the sync that makes them durable.
    /// Until it ends, the snapshot is not reported as whole.
    copy_syncs: BTreeMap<u64, SyncRequest>,
    /// The pinned contents whose objects this run has found corrupt. Their loss always raises an alarm. Without this
    /// set it could pass for that of a file which a clean-up job deleted on all hosts. No host could keep such a file,
    /// so its loss raises none for a scheduled snapshot.
    corrupt: BTreeSet<ContentId>,
}

impl Keeping {
    /// Looks for all contents of snapshots again, because some may have come or gone unnoticed.
    pub(super) fn audit_again(&mut self) {
        self.audit.next = Some(AuditStep::Begin);
    }

    /// Drops all findings, because another node's state has replaced the index. All contents are looked for again.
    /// Which of them were found corrupt is forgotten, as at a restart.
    pub(super) fn start_over(&mut self) {
        *self = Self::default();
    }

    /// Notes that the existing copies for the snapshot at this index were read, and the damaged ones removed. An answer
    /// for an earlier snapshot does not end the wait for a later one.
    pub(super) fn copies_verified(&mut self, snapshot: Index) {
        self.audit.verifying.take_if(|awaited| *awaited == snapshot);
    }
}

/// The pass over all contents of snapshots, which finds those that the history lacks.
#[derive(Debug)]
struct PinAudit {
    /// None between two passes.
    next: Option<AuditStep>,
    /// The newest snapshot made with `--copy` when this pass began.
    copied: Option<Index>,
    /// The newest snapshot with `--copy` that the last complete pass covered, or zero. `None` until a pass is complete:
    /// no snapshot is known to be whole then.
    done: Option<Index>,
    /// The new snapshot for which the copies that exist already are being read. The pass waits for that, or it would
    /// count a damaged copy as present. Only a snapshot with `--copy` has this check, since it promises sound copies.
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
    /// With the current files after this one. Only a snapshot with `--copy` needs these in the history.
    Files(Option<FileId>),
}

/// The search for the newest version whose bytes are not here.
#[derive(Debug, Default)]
struct Completeness {
    /// The newest such version that was found.
    gap: Horizon,
    /// The versions displaced up to this entry were looked for.
    checked: Index,
    /// The history's count of removals at that time. When it changes, they have to be looked for again.
    removals: u64,
    /// The search that is under way: the entry at which it began, and the last row that it saw, with its time.
    search: Option<(Index, HistoryKey, u64)>,
}
