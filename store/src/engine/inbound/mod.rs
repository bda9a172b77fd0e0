//! Inbound: from committed log entries to files in the folder.
//!
//! A new version is made in *staging*, a directory beside the folder, and then renamed into the folder: it is *placed*.
//! The file that comes out in exchange is *displaced*. It goes to the history, by way of the directory *quarantine* if
//! a program may still write to it or a user has edited it.
//!
//! Applying entries:
//! - `applied`: updates the agreed tree, and queues the files that changed.
//! - `outcomes`: links the rows of this disk to what the log made of their changes.
//! - `landed_rows`: the rows whose changes were just committed.
//! - `own_proposal`: finds the outcome of a proposal whose entry this node never applies.
//! - `backups`: notices edits that a rename would hide in a backup file.
//! - `carried_edits`: what is remembered about those edits.
//!
//! Waiting:
//! - [`unplaced`]: the queue of files to place, in log order.
//! - [`stuck`]: files that were tried and have to wait.
//! - [`wait_reason`]: what such a file waits for.
//! - `outdated`: files that an undecided change of this disk keeps out of the queue.
//! - `tick`: the timer work, which retries all that waits.
//!
//! Getting the bytes:
//! - `incoming`: small contents from the log, until they are placed.
//! - `spool`: scratch files for those that do not fit into memory.
//! - `repeated`: small contents that several waiting files have in common.
//! - [`stage`]: makes the new file in staging.
//! - [`staged`]: a file in staging, and the names there.
//! - `lost_contents`: ends the wait for a content that no member has any more.
//! - `content_search`: the state of the search for such contents.
//!
//! Changing the folder:
//! - `place`: chooses the steps for each file, and removes deleted ones.
//! - `expose`: moves a new version into the folder.
//! - `relocate`: renames files, and frees the names that others need.
//! - `attributes`: sets mode, owner, time and extended attributes.
//! - `opening`: removes deleted files before their directory is moved or made readable.
//! - [`swaps`]: merges a local directory into one that the log renames to its name.
//! - `open_swaps`: what is remembered between the two renames of such a swap.
//! - `in_place`: writes a version into an open SQLite database.
//! - `database_writes`: the list of those writes.
//! - `patched`: places a version that came as changed blocks.
//! - `patch_writes`: the background jobs for that.
//!
//! Files that have left the folder:
//! - `quarantine`: decides whether such a file is an old version or an edit.
//! - [`displaced`]: names in quarantine, and the tests for writers and unchanged bytes.
//! - `displaced_hashes`: hashes large files there, in steps.
//! - `unclaimed`: gives a row to a file that has lost its own.
//! - [`out_of_sight`]: stands in for the watcher below directories in quarantine.
//! - [`home`]: where a file in quarantine belongs.
//! - `returning`: moves it back there.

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
mod repeated;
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
use self::incoming::Incoming;
use self::landed_rows::LandedRows;
use self::open_swaps::Swaps;
use self::outdated::Outdated;
use self::patch_writes::PatchWrites;
use self::repeated::RepeatedContents;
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
    pub(super) repeated: RepeatedContents,

    /// The last row in quarantine that was swept; the next sweep goes on behind it. A sweep is bounded, so rows that
    /// have to stay would otherwise keep it from ever reaching the later ones.
    swept: LocalId,
    /// Large files in quarantine that are hashed in part.
    hashes: DisplacedHashes,
    pub(super) carried: CarriedEdits,
    /// Names in quarantine that have lost their rows. Each may be a user's newest edit, and gets a new row.
    pub(super) unclaimed: BTreeSet<Name>,
    /// Displaced files in staging that could not be moved to quarantine yet.
    pub(super) stranded: BTreeMap<Name, (Seen, Option<Base>)>,
    /// Rows whose attributes an error has left partly set. That part must not be sent as a user's edit.
    pub(super) half_set: attributes::HalfSet,
    /// The operations of this node's proposal while its entry is being applied. Each is matched with its outcome, or
    /// its row would get no new base, and its next edit would conflict with this one.
    landed: Vec<Flight>,
    landed_rows: LandedRows,
    /// Versions that this run has placed.
    pub(super) placed_count: u64,
    /// Attempts to place a file in this run. The loop takes no further entries in a turn once this has grown by a
    /// limit, or a burst from the log would keep clients and local edits waiting.
    tried_count: u64,
    /// New files that were tried since placing last checked for space. To save work, only every few of them are
    /// checked.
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

    /// Whether another thread is writing a version into this file. Its bytes are a mixture then, and must neither be
    /// sent as an edit nor be read as a version. The file is known by its inode, since the write changes its times.
    pub(super) fn writes_to(&self, stat: &Stat) -> bool {
        self.database_writes.writes_to(stat) || self.patch_writes.writes_to(stat)
    }

    /// The number of files outside the folder that wait for a row. They may be edits, so they count as pending work.
    pub(super) fn rowless_count(&self) -> usize {
        self.unclaimed.len() + self.stranded.len()
    }
}
