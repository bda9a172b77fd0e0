//! Inbound: from committed log entries to files in the folder.
//!
//! - `applied` applies entries to the agreed tree, `outcomes` links rows of this disk to what the log made of their
//!   changes, and `own_proposal` does so without the entry. Files that changed are queued in [`unplaced`].
//! - `place` takes them from there, in log order. `stage` makes the new file beside the folder; `expose`, `relocate`
//!   and `attributes` bring the folder to it.
//! - A file that cannot be placed yet waits in [`stuck`], with its [`wait_reason`]. One that a change of this disk
//!   keeps out of the queue is `outdated`.
//! - An old version that came out of the folder goes to history, by way of `quarantine` if a program may still write to
//!   it. `unclaimed` sees to it that none stays outside without a row. An edit that cannot be proposed from there is
//!   `returning` to its [`home`].

mod applied;
mod attributes;
mod backups;
mod carried_edits;
mod content_search;
mod database_writes;
pub(super) mod displaced;
mod displaced_hashes;
mod expose;
pub(super) mod home;
mod in_place;
mod incoming;
mod landed_rows;
mod lost_contents;
mod open_swaps;
mod opening;
pub(super) mod out_of_sight;
mod outcomes;
mod outdated;
mod own_proposal;
mod patch_writes;
mod patched;
mod place;
mod quarantine;
mod relocate;
mod returning;
mod spool;
pub(super) mod stage;
pub(super) mod staged;
pub(super) mod stuck;
pub(super) mod swaps;
mod tick;
mod unclaimed;
pub(super) mod unplaced;
pub(super) mod wait_reason;

use std::collections::{BTreeMap, BTreeSet};

use pickbox_types::name::Name;
use pickbox_types::reconcile::Base;
use pickbox_types::stat::Stat;

use self::carried_edits::CarriedEdits;
use self::content_search::ContentSearch;
use self::database_writes::DatabaseWrites;
use self::displaced_hashes::DisplacedHashes;
use self::home::DeletedDirectories;
use self::incoming::Incoming;
use self::landed_rows::LandedRows;
use self::open_swaps::Swaps;
use self::outdated::Outdated;
use self::patch_writes::PatchWrites;
use self::stuck::Stuck;
use self::unplaced::Unplaced;
use crate::engine::outbound::in_flight::Flight;
use crate::placed::{LocalId, Seen};

/// Files on their way from the log to the folder.
#[derive(Debug, Default)]
pub(super) struct Inbound {
    pub(super) unplaced: Unplaced,
    pub(super) outdated: Outdated,
    pub(super) stuck: Stuck,
    pub(super) incoming: Incoming,

    /// The last row in quarantine that was swept; the next sweep goes on behind it.
    swept: LocalId,
    hashes: DisplacedHashes,
    deleted_directories: DeletedDirectories,
    pub(super) carried: CarriedEdits,
    /// Names in quarantine that have lost their rows.
    pub(super) unclaimed: BTreeSet<Name>,
    /// Displaced files in staging that could not be moved to quarantine yet.
    pub(super) stranded: BTreeMap<Name, (Seen, Option<Base>)>,
    pub(super) half_set: attributes::HalfSet,
    /// The operations of this node's committed proposal, until its entry is applied.
    landed: Vec<Flight>,
    landed_rows: LandedRows,
    pub(super) placed_count: u64,
    tried_count: u64,
    /// New files that were tried since placing last checked for space.
    unchecked_files: u64,
    pub(super) swaps: Swaps,
    content_search: ContentSearch,
    pub(super) database_writes: DatabaseWrites,
    patch_writes: PatchWrites,
}

impl Inbound {
    /// Attempts to bring a file to what the log says, so far.
    pub(super) fn tried_count(&self) -> u64 {
        self.tried_count
    }

    /// Whether a version is being written into this file, so that its bytes are no edit and no version.
    pub(super) fn writes_to(&self, stat: &Stat) -> bool {
        self.database_writes.writes_to(stat) || self.patch_writes.writes_to(stat)
    }

    /// Files outside the folder that wait for a row.
    pub(super) fn rowless_count(&self) -> usize {
        self.unclaimed.len() + self.stranded.len()
    }
}
