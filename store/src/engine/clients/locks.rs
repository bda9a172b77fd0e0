//! The expiry of locks. The leader measures the time of each lock by its own clock, from the moment at which it applied
//! the last renewal. But only an entry of the log ends a lock, so clocks never give one to two holders.
//!
//! A new leader does not know how much time has passed, so it gives each lock its full time from its election.

use pickbox_types::op::Op;
use pickbox_types::services::ServiceRecord;

use crate::engine::state::Engine;

impl Engine {
    /// Updates the clocks of the locks from the applied entries.
    pub(in crate::engine) fn count_locks(&mut self) {
        let clocks = &mut self.clients.lock_clocks;
        if self.cluster.quorum.leads {
            // A node that does not lead has no clocks, so this finds the first count after an election. Later renewals
            // show that the holder is there, and need no extra time. It is also true while there are no locks, which
            // can only make a new lock last longer.
            let is_elected = clocks.is_cleared();
            clocks.update(self.index.locks());
            if is_elected {
                // After an outage, two nodes may reconnect and elect a leader before the writer of a service is back.
                // Its short lock must outlast that, or a living writer would pass for dead and lose its service. The
                // grace is what remains of the time for reconnecting, and zero after an ordinary election. Other locks
                // just get their full time.
                let grace_ms = self.cluster.quorum.reconnecting_for_ms(self.clock.now_ms);
                for turn in self.index.services().all().iter().filter_map(ServiceRecord::running) {
                    clocks.prolong(turn.token, grace_ms);
                }
            }
        } else {
            // Only the leader ends locks. If this node leads again, its clocks start anew.
            clocks.clear();
        }
    }

    /// Starts the clocks of the grants and renewals that `count_locks` has found. Call it just after the engine has
    /// read the time. `count_locks` cannot start them: its time may be from before the holder sent the renewal, so the
    /// lock could end while its holder still relies on it.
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
