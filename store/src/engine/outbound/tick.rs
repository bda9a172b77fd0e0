//! The work of this folder that only time brings forward.

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    pub(in crate::engine) fn outbound_tick(&mut self) -> Result<(), Fatal> {
        self.staging_gc_tick()
    }

    /// The time when the next tick is needed.
    pub(in crate::engine) fn outbound_deadline(&self) -> Option<u64> {
        let waits = !self.contents.staging_gc.is_empty()
            || self.clock.now_ms < self.outbound.next_draft_ms
            || self.outbound.traffic.pace.has_waiting()
            || self.contents.transfers.file_order.waits_for_time(self.clock.now_ms);
        self.next_tick(waits)
    }
}
