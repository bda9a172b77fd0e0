//! Checks and repairs that are due after some time.

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// The time between two looks at the rotten files that wait.
const RETRY_MS: u64 = 1_000;

impl Engine {
    pub(in crate::engine) fn scrub_tick(&mut self) -> Result<(), Fatal> {
        if self.clock.now_ms >= self.scrubs.retry_ms && self.scrubs.has_repairs() {
            self.scrubs.retry_ms = self.clock.now_ms + RETRY_MS;
            self.retry_repairs()?;
            self.retry_versions();
            self.save_rotten()?;
        }
        self.ask_about_suspects();
        self.check_doubts()
    }
}
