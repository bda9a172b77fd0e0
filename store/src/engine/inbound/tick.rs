//! What only time brings forward: files that could not be placed, contents that no member has, and quarantine.

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    /// Tries again what waits.
    pub(in crate::engine) fn inbound_tick(&mut self) -> Result<(), Fatal> {
        self.databases.tick(self.clock.now_ms);
        self.look_out_of_sight()?;
        self.retry_stuck()?;
        self.search_contents()?;
        self.claim_files()?;
        self.check_unfinished_edits()?;
        self.sweep_quarantine()
    }

    /// When the next [`Self::inbound_tick`] is due, in milliseconds of this run.
    pub(in crate::engine) fn inbound_deadline(&self) -> Option<u64> {
        let later = self.inbound.carried.check_ms().into_iter().chain(self.databases.deadline());
        self.next_tick(
            !self.inbound.stuck.is_empty()
                || self.inbound.rowless_count() > 0
                || !self.inbound.database_writes.is_empty()
                || !self.inbound.patch_writes.is_empty(),
        )
        .or(later.min())
    }
}
