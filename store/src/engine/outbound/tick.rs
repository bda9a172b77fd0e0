//! The work of this folder that only time brings forward.

use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::state::Engine;

impl Engine {
    pub(in crate::engine) fn outbound_tick(&mut self) -> Result<(), Fatal> {
        self.staging_gc_tick()
    }

    /// The time when the next tick is needed.
    pub(in crate::engine) fn outbound_deadline(&self) -> Option<u64> {
        let may_draft = self.outbound.in_flight.is_none() && self.may(Activity::Propose);
        let waits = !self.contents.staging_gc.is_empty()
            || self.clock.now_ms < self.outbound.next_draft_ms
            || self.outbound.pace.waits(self.clock.now_ms)
            || may_draft && (self.pending.wants_draft() || self.has_files_to_untrack());
        let wake_ms = self.order.wake_ms(self.clock.now_ms);
        self.next_tick(waits).into_iter().chain(wake_ms).min()
    }
}
