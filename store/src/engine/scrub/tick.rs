//! Timer work about *rot*, corruption by the disk: repeats repairs, and begins the checks that tell rot from an edit.

use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

/// The time between two looks at the rotten files that wait.
const RETRY_MS: u64 = 1_000;

impl Engine {
    /// Retries the repairs of files and old versions, asks the watcher whether suspect files had a writer, and has the
    /// worker read the large files that may have been written unseen. A *suspect* had other bytes than its row says,
    /// under the same size and times. A write can leave those alone if it comes within one tick of the clock, or
    /// through a mapping.
    pub(in crate::engine) fn scrub_tick(&mut self) -> Result<(), Fatal> {
        if self.clock.now_ms >= self.scrubs.retry_ms && self.scrubs.has_repairs() {
            self.scrubs.retry_ms = self.clock.now_ms + RETRY_MS;
            self.retry_repairs()?;
            self.retry_versions();
            // The next run has to know the rotten files, or it could send their bytes as an edit. This stores the list
            // while repairs wait; a stop stores it too.
            self.save_rotten()?;
        }
        self.ask_about_suspects();
        self.check_doubts()
    }
}
