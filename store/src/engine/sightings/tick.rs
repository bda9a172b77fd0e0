//! The timers of sightings. They retry what no event will bring back: looks that the watcher did not answer, attributes
//! that could not be read, and ignore files whose content is not here yet. They also check the *pins*, which keep files
//! ignored that have lost their rule.

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    /// Does the retries and checks that are due.
    pub(in crate::engine) fn sightings_tick(&mut self) -> Result<(), Fatal> {
        self.rules_tick()?;
        self.retry_attributes();
        self.retry_looks()
    }

    /// When the next [`Self::sightings_tick`] is due, in milliseconds of this run.
    pub(in crate::engine) fn sightings_deadline(&self) -> Option<u64> {
        // `retry_looks` needs no timer here: a row that awaits a look keeps the regular tick running
        // (`Pending::waits_for_time`).
        let timers = [self.sightings.left_out.retry_ms(), self.sightings.ignoring.check_ms()];
        // Rules that are being fetched, or that the watcher was too busy to take, have no timer of their own, and are
        // tried at each regular tick. That tick serves the two timers too. Without it, the engine may sleep until one
        // is due.
        self.next_tick(self.sightings.ignoring.waits_for_time())
            .or(timers.into_iter().flatten().min())
    }
}
