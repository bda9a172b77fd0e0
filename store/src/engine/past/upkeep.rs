//! What the leader proposes by itself for the *exact past*, the record of every change: scheduled snapshots, and the
//! removal of old changes.
//!
//! Both are agreed state, so they go through the log: every node then gives the same answer about the past.

use pickbox_types::op::Op;
use pickbox_types::requests::{Answer, Freshness, Query, Request};
use pickbox_types::snapshots::SnapshotChange;

use crate::engine::fatal::Fatal;
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::state::Engine;

/// Rows that the exact past may have for each version that the history may list. It needs more, since a new file takes
/// a row too, but displaces no version.
const ROWS_PER_VERSION: u64 = 2;

impl Engine {
    /// Takes the snapshots that are due at this time.
    pub(in crate::engine) fn take_due_snapshots(&mut self, wall_ms: u64) {
        // There is no exact past, and so no snapshot, until all members are upgraded.
        let Some(past) = self.index.past() else { return };
        // This asks with the time that the entry would get, which is corrected for a clock that is slightly behind.
        // With another time, the entry might find nothing due, and be proposed in vain at every check.
        if self.index.snapshots().is_due(past.time_of_entry(wall_ms)) {
            self.propose_upkeep(Op::Snapshot(SnapshotChange::TAKE_DUE));
        }
    }

    /// Proposes to remove some changes from before `before_wall_ms`, or the oldest if there are too many for a history
    /// of `versions_max` versions. Returns whether there is such work. Without any, nothing is proposed, so that an
    /// idle cluster writes no entries.
    pub(in crate::engine) fn prune_changes(
        &mut self,
        before_wall_ms: u64,
        versions_max: u64,
    ) -> Result<bool, Fatal> {
        let Some(past) = self.index.past() else { return Ok(false) };
        let rows_max = versions_max.saturating_mul(ROWS_PER_VERSION);
        // Each of the three frees rows of the index that would otherwise stay for ever. `revisit`: a snapshot was
        // deleted, so old rows that were kept only for it can go now. `recent_rows`: a busy folder has too many
        // changes, however young; rows that are kept only for snapshots do not count, since pruning cannot remove them.
        // The last test lets the changes of a quiet folder expire by age.
        let is_needed = past.revisit.is_some()
            || past.recent_rows > rows_max
            || self.index.oldest_change_ms()?.is_some_and(|oldest| oldest < before_wall_ms);
        if is_needed {
            self.propose_upkeep(Op::PruneChanges { before_wall_ms, rows_max });
        }
        Ok(is_needed)
    }

    /// Proposes an operation like a client's write, with a placeholder as its query. Nobody waits for the answer: if
    /// the operation is refused, the next check finds the same need. Nothing prevents a duplicate while the first is
    /// not applied. It only costs an entry, since the log works out what is due or old when it applies each.
    pub(in crate::engine) fn propose_upkeep(&mut self, op: Op) {
        let reply = Box::new(|_: Answer| ());
        let request = Request { query: Query::Status, freshness: Freshness::Local, reply };
        self.take_write(ApiWrite::new(request, op));
    }
}
