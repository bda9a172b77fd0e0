//! Work of the lifecycle that is due after some time.

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::Lifecycle;
use crate::engine::state::Engine;

impl Engine {
    pub(in crate::engine) fn lifecycle_tick(&mut self) -> Result<(), Fatal> {
        self.senders_tick();
        self.release_log();
        self.receiver_tick()?;
        self.checkpoint_tick()
    }

    pub(in crate::engine) fn lifecycle_deadline(&self) -> Option<u64> {
        let Lifecycle { catchup, index_changed, .. } = &self.lifecycle;
        self.next_tick(catchup.is_active() || *index_changed).or(self.checkpoint_deadline())
    }
}
