//! Holds the files of a [`Series`] back, unless somebody waits for them.

use crate::engine::fatal::Fatal;
use crate::engine::inbound::series::Series;
use crate::engine::state::Engine;
use crate::op::{Change, Op};

/// So many files are placed at once: more would save nothing.
const HELD_FILES_MAX: usize = 64;

impl Engine {
    /// Counts a change that was applied, or ends the series with it.
    pub(super) fn follow_series(&mut self, change: &Change, is_own: bool) {
        if change.ops.iter().all(|op| matches!(op, Op::Transact(_) | Op::Lock(_))) {
            self.inbound.series.extend(self.clock.now_us, is_own);
        } else {
            self.inbound.series = Series::default();
        }
    }

    /// Places the files that are held, because the node stops.
    pub(in crate::engine) fn end_series(&mut self) -> Result<(), Fatal> {
        let was_held = std::mem::take(&mut self.inbound.series).has_held();
        if was_held && !self.is_short_of_space() { self.place_all() } else { Ok(()) }
    }

    /// The microseconds for which the unplaced files are still held; `None` if they are not.
    pub(in crate::engine) fn series_holds_us(&self) -> Option<u64> {
        let has_next = self.outbound.in_flight.is_some() || !self.outbound.api_writes.is_empty();
        let left = self.inbound.series.due_us(has_next)?.checked_sub(self.clock.now_us)?;
        let may_wait = (1..HELD_FILES_MAX).contains(&self.inbound.unplaced.len());
        (left > 0 && may_wait && !self.is_folder_awaited()).then_some(left)
    }
}
