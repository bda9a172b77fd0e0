//! The expiry of locks. The leader measures the time of each lock by its own clock, from the moment at which it
//! applied the last renewal. A new leader begins to measure when it is elected.

use crate::engine::state::Engine;
use crate::op::Op;

impl Engine {
    /// Updates the clocks of the locks from the applied entries.
    pub(in crate::engine) fn count_locks(&mut self) {
        let clocks = &mut self.clients.lock_clocks;
        if self.cluster.quorum.leads {
            clocks.update(self.index.locks());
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
