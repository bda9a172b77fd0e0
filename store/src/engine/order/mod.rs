//! The order between large files on their way and the changes that were made after them.
//!
//! Small files reach the log within a moment. A large file first goes to a majority of nodes, and a later small one
//! would overtake it: on the way to the log, and on the way into a disk that does not have the large content yet. So in
//! both directions a change has files that it needs, and a bound for waiting for them:
//!
//! | change | needs | bound |
//! |---|---|---|
//! | any | the large files before it | [`ORDER_MS`]; none under `order=strict` |
//! | a link, the rename or mode of a directory, anything in a git repository | the large files that it leads to | [`WAIT_MS`] |
//! | any (`renames`) | the renames before it | as for large files |
//! | a link (`links`) | the rename that puts its target in place | that of the rename |
//! | a link (`links`) | the walks and looks that were asked for in its target | [`WAIT_MS`] |
//! | a deletion (`links`) | the change of a link that still leads there | [`WAIT_MS`] |
//! | a rename or deletion (`vacated_names`) | the large files that take over its name | their transfer |
//!
//! After its bound it overtakes them, since a content that is not available must not hold back everything for ever. Each
//! direction has one `lane` of large files, which `outgoing` and `incoming` ask. A change that a file needs never waits
//! for that file because of order ([`chains`]).
//!
//! For a change in the directory of a service, only the files and renames of that directory come "before it". Such a
//! directory is a *zone*, and so is the folder as a whole.
//!
//! | file | job |
//! |---|---|
//! | `lane` | the large files that travel in one direction, and for how long changes have waited for them |
//! | `outgoing` | which changes of this disk wait before they are proposed |
//! | `incoming` | which changes of the log wait before they are placed |
//! | `strict_queue` | the order in which changes under `order=strict` are placed |
//! | `vacated_names` | keeps a name filled until the file that takes it over has arrived |
//! | `renames` | keeps later changes behind a rename that waits |
//! | `links` | keeps symbolic links from leading nowhere |
//! | `chains` | what each wait waits for, so that no two changes wait for each other |
//! | `services` | the zone of each pending change |
//! | `repository_cache` | remembers the git repository around a directory |

pub(super) mod chains;
mod incoming;
mod lane;
mod links;
mod outgoing;
pub(super) mod renames;
mod repository_cache;
pub(super) mod services;
mod strict_queue;
mod vacated_names;

use std::collections::BTreeMap;

use pickbox_raft_core::ids::Index;
use pickbox_types::name::Name;
use pickbox_types::record::FileId;
use pickbox_types::zones::Zone;

use self::lane::Lane;
use self::outgoing::LastWrite;
use self::repository_cache::RepositoryCache;
use self::services::ServiceWork;
use self::strict_queue::StrictQueue;
use crate::placed::LocalId;

/// How long later changes wait for a large file.
pub(in crate::engine) const ORDER_MS: u64 = 1_000;
/// How long changes that lead to a large file wait for it.
pub(in crate::engine) const WAIT_MS: u64 = 30_000;

fn is_git(name: &Name) -> bool {
    name.as_bytes() == b".git"
}

/// Large files on their way, out to the log and into this disk.
#[derive(Debug, Default)]
pub(in crate::engine) struct Order {
    /// The large files that this host has to send. Their turns are milliseconds of this run.
    going_out: Lane<LocalId, LastWrite>,
    /// The files whose contents this host lacks. Their turns are the entries since which it lacks them.
    coming_in: Lane<FileId, Zone>,
    pub(in crate::engine) services: ServiceWork,
    /// For each zone, the last change under `order=strict`, other than a deletion, that was queued behind large files,
    /// and when. It may be a package index whose former version names deleted files, so deletions wait for it.
    last_edit: BTreeMap<Zone, (LocalId, u64)>,
    strict: StrictQueue,
    repositories: RepositoryCache,
    /// Since when files of the log wait for earlier changes before they are placed.
    held_up: BTreeMap<FileId, u64>,
    /// Since when rows of the outbox wait for earlier renames.
    behind_renames: BTreeMap<LocalId, u64>,
    /// Rows that were renamed: the entry that gave each its former name, and since when that is vacant.
    vacated: BTreeMap<LocalId, (Index, u64)>,
    /// When the outdated items of `vacated` are dropped next.
    sweep_ms: u64,
    /// When the next waiting rename may go. In `mv a a.old; mv b a`, the first rename waits a moment for the second, or
    /// the other hosts would have nothing at `a` in between.
    wake_ms: u64,
}

impl Order {
    /// The transfer of a row's large file to the other nodes has ended. Changes with a bound stop waiting for it. It
    /// keeps its *turn*, its place among the large files, since it may be offered again, and strict changes must still
    /// wait for it.
    pub(in crate::engine) fn offer_over(&mut self, id: LocalId) {
        self.going_out.stop(id);
    }

    /// For how long the former name of a renamed row has been vacant, counted from the first call. `named` is the entry
    /// that gave the row that name. The time of the row's entry into the outbox would not do: each change of the row
    /// renews that, so its wait might never end.
    fn vacated_for_ms(&mut self, id: LocalId, named: Index, now_ms: u64) -> u64 {
        // Nothing else removes these items. They are kept for twice `WAIT_MS`, the longest wait that counts from this
        // time. A rename that waits for a still longer transfer then counts anew.
        if now_ms >= self.sweep_ms {
            self.vacated.retain(|_, (_, since_ms)| now_ms < *since_ms + 2 * WAIT_MS);
            self.sweep_ms = now_ms + WAIT_MS;
        }
        let vacated = self.vacated.entry(id).or_insert((named, now_ms));
        // The earlier rename is in the log, so this is a new one with a wait of its own.
        if vacated.0 != named {
            *vacated = (named, now_ms);
        }
        now_ms.saturating_sub(vacated.1)
    }

    /// Asks for a pass of the engine at this time, unless an earlier one is still to come. The later time is not lost,
    /// since a rename that still waits asks again in that pass.
    fn wake_at(&mut self, at_ms: u64, now_ms: u64) {
        // A time that has passed must not win as the earlier one, or the new wait would get no pass of its own.
        self.wake_ms = if self.wake_ms > now_ms { self.wake_ms.min(at_ms) } else { at_ms };
    }

    /// When a rename may be proposed that waits now. `None` once that time has passed: nothing resets it, so it would
    /// keep waking an idle engine.
    pub(in crate::engine) fn wake_ms(&self, now_ms: u64) -> Option<u64> {
        Some(self.wake_ms).filter(|at_ms| *at_ms > now_ms)
    }

    /// The log has the content of a row, or will not get it.
    pub(in crate::engine) fn content_is_sent(&mut self, id: LocalId) {
        self.going_out.arrived(id);
    }

    /// A row is proposed, or gone.
    pub(in crate::engine) fn leaves_outbox(&mut self, id: LocalId) {
        self.behind_renames.remove(&id);
    }

    /// A file does not wait for earlier changes any more.
    fn in_order_over(&mut self, id: FileId) {
        self.held_up.remove(&id);
    }

    /// Whether a file may still wait for earlier changes: for [`ORDER_MS`] in all, however often it changes. Otherwise
    /// a busy file behind a stream of large ones would never be placed.
    fn may_wait_in_order(&mut self, id: FileId, now_ms: u64) -> bool {
        let since_ms = *self.held_up.entry(id).or_insert(now_ms);
        now_ms < since_ms + ORDER_MS
    }
}
