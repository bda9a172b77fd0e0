//! The timer work of placing: it retries what no event announces, such as a freed name, a closed file or a lost
//! content.
//!
//! Quarantine is the directory beside the folder where replaced files wait until it is known whether they are edits.

use crate::engine::fatal::Fatal;
use crate::engine::inbound::repeated::RepeatedContents;
use crate::engine::state::Engine;

impl Engine {
    /// Tries again what waits.
    pub(in crate::engine) fn inbound_tick(&mut self) -> Result<(), Fatal> {
        self.databases.tick(self.clock.now_ms);
        // The watcher does not see below quarantine. Waiting files may need such a look, so this comes before their
        // retry.
        self.look_out_of_sight()?;
        self.retry_stuck()?;
        // The cache of contents that several files share is of use only while files wait. Kept longer, it could hold a
        // secret that `pickbox forget` is to destroy.
        if self.inbound.stuck.is_empty() && self.inbound.unplaced.is_empty() {
            self.inbound.repeated = RepeatedContents::default();
        }
        // A file would wait for ever for a content that no member has.
        self.search_contents()?;
        self.follow_stranded_services()?;
        // The sweep visits only rows, so files in quarantine that have lost theirs get new ones first.
        self.claim_files()?;
        // An edit that a rename took from its path is remembered until its program has closed the file, so that each of
        // its commits can get a conflict copy there. If that never ended, later edits at the new path would get such
        // copies too.
        self.check_unfinished_edits()?;
        self.sweep_quarantine()
    }

    /// When the next [`Self::inbound_tick`] is due, in milliseconds of this run. `None` lets an idle node sleep.
    pub(in crate::engine) fn inbound_deadline(&self) -> Option<u64> {
        let timers = self.inbound.carried.check_ms().into_iter().chain(self.databases.deadline());
        // These are polled at every tick. Otherwise only work with a time of its own wakes the engine. Without the
        // polling, an idle node would never retry a stuck file, nor a file outside the folder that has no row and may
        // be an edit. The results of writes on other threads have to be collected too. Rows in quarantine and open
        // looks are pending work, which asks for ticks itself (`Pending::waits_for_time`).
        let is_polling = !self.inbound.stuck.is_empty()
            || !self.stranded_services.is_empty()
            || self.inbound.rowless_count() > 0
            || !self.inbound.database_writes.is_empty()
            || !self.inbound.patch_writes.is_empty();
        self.next_tick(is_polling).or(timers.min())
    }
}
