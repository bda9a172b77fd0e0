//! The timer work of the way from the disk to the log, and when the engine has to wake up for it.

use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::state::Engine;

impl Engine {
    /// Removes useless contents from staging.
    pub(in crate::engine) fn outbound_tick(&mut self) -> Result<(), Fatal> {
        self.staging_gc_tick()
    }

    /// The time when the engine has to make its next pass even if no event arrives; `None` if it may sleep.
    pub(in crate::engine) fn outbound_deadline(&self) -> Option<u64> {
        // The end of a flight or of a halt causes a pass by itself, so until then the outbox needs no timer.
        let may_draft = self.outbound.in_flight.is_none() && self.may(Activity::Propose);
        // No event says that a content in staging has become useless, that a pause between two drafts or batches is
        // over, or that a row has waited long enough. So all of these are polled. So are files that have become
        // ignored: they leave the log in batches (`has_files_to_untrack`), and no row in the outbox stands for them.
        // `next_draft_ms` ends a pause while many rows wait for large files, and `pace.waits` is the wait for other
        // hosts to place a batch. `wants_draft` is true for any queued row, except those that wait for a transfer or a
        // person.
        let waits = !self.contents.staging_gc.is_empty()
            || self.clock.now_ms < self.outbound.next_draft_ms
            || self.outbound.pace.waits(self.clock.now_ms)
            || (may_draft && (self.pending.wants_draft() || self.has_files_to_untrack()));
        // A rename waits briefly for the second rename of a swap. That wait has its own time, so that it is not rounded
        // up to a tick.
        let wake_ms = self.order.wake_ms(self.clock.now_ms);
        self.next_tick(waits).into_iter().chain(wake_ms).min()
    }
}
