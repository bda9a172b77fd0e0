//! What the leader proposes by itself: scheduled snapshots, and the removal of old changes.

use pickbox_types::op::Op;
use pickbox_types::requests::{Answer, Freshness, Query, Request};
use pickbox_types::snapshots::SnapshotChange;

use crate::engine::fatal::Fatal;
use crate::engine::outbound::api_write::ApiWrite;
use crate::engine::state::Engine;

/// The exact past may have so many times the rows of the list of displaced versions, since new files take rows too.
const ROWS_PER_VERSION: u64 = 2;

impl Engine {
    /// Takes the snapshots that are due at this time.
    pub(in crate::engine) fn take_due_snapshots(&mut self, wall_ms: u64) {
        if self
            .index
            .past()
            .is_some_and(|past| self.index.snapshots().is_due(past.time_of_entry(wall_ms)))
        {
            self.propose_upkeep(Op::Snapshot(SnapshotChange::TAKE_DUE));
        }
    }

    /// Removes some changes from before `before_wall_ms`, or the oldest if there are too many for a list of
    /// `versions_max` versions. Returns whether there were any.
    pub(in crate::engine) fn prune_changes(
        &mut self,
        before_wall_ms: u64,
        versions_max: u64,
    ) -> Result<bool, Fatal> {
        let Some(past) = self.index.past() else { return Ok(false) };
        let rows_max = versions_max.saturating_mul(ROWS_PER_VERSION);
        let is_needed = past.revisit.is_some()
            || past.recent_rows > rows_max
            || self.index.oldest_change_ms()?.is_some_and(|oldest| oldest < before_wall_ms);
        if is_needed {
            self.propose_upkeep(Op::PruneChanges { before_wall_ms, rows_max });
        }
        Ok(is_needed)
    }

    /// Nobody waits for the answer: if the operation is refused, the next check finds the same need.
    pub(in crate::engine) fn propose_upkeep(&mut self, op: Op) {
        let reply = Box::new(|_: Answer| ());
        let request = Request { query: Query::Status, freshness: Freshness::Local, reply };
        self.take_write(ApiWrite::new(request, op));
    }
}
