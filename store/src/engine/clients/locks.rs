//! The expiry of locks. The leader measures the time of each lock by its own clock, from the moment at which it
//! applied the last renewal. A new leader begins to measure when it is elected.

use pickbox_types::op::Op;
use pickbox_types::services::ServiceRecord;

use crate::engine::state::Engine;

impl Engine {
    /// Updates the clocks of the locks from the applied entries.
    pub(in crate::engine) fn count_locks(&mut self) {
        let clocks = &mut self.clients.lock_clocks;
        if self.cluster.quorum.leads {
            let is_elected = clocks.is_cleared();
            clocks.update(self.index.locks());
            if is_elected {
                // A writer with a short lock must not pass for dead only because two others have reconnected first.
                let grace_ms = self.cluster.quorum.reconnecting_for_ms(self.clock.now_ms);
                for turn in self.index.services().all().iter().filter_map(ServiceRecord::running) {
                    clocks.prolong(turn.token, grace_ms);
                }
            }
        } else {
            clocks.clear();
        }
    }

    /// Starts the clocks of the locks that were counted before the current time was read.
    pub(in crate::engine) fn start_lock_clocks(&mut self) {
        self.clients.lock_clocks.start(self.clock.now_ms);
    }

    /// Whether a lock has expired and the log does not know it.
    pub(in crate::engine) fn has_late_locks(&self) -> bool {
        self.clients.lock_clocks.due_ms().is_some_and(|due_ms| due_ms <= self.clock.now_ms)
    }

    /// The operations that end the expired locks.
    pub(in crate::engine) fn end_late_locks(&mut self) -> Vec<Op> {
        self.clients.lock_clocks.expire(self.clock.now_ms)
    }
}
