//! Work of the lifecycle that is due after some time.

use crate::engine::fatal::Fatal;
use crate::engine::lifecycle::Lifecycle;
use crate::engine::state::Engine;

impl Engine {
    /// Goes on with transfers of the state, lets the log drop entries, and begins a checkpoint if one is due.
    pub(in crate::engine) fn lifecycle_tick(&mut self) -> Result<(), Fatal> {
        self.senders_tick();
        // How much is kept for members that are away depends on the free space, which changes without an event.
        self.release_log();
        self.receiver_tick()?;
        self.checkpoint_tick()
    }

    /// When the next tick is needed. A transfer needs ticks to repeat requests and pace its pages, and a changed index
    /// needs one to be committed (by the tick in `run.rs`), since other threads read only what is committed. No
    /// checkpoint is due sooner than the next tick.
    pub(in crate::engine) fn lifecycle_deadline(&self) -> Option<u64> {
        let Lifecycle { catchup, index_changed, .. } = &self.lifecycle;
        self.next_tick(catchup.is_active() || *index_changed).or(self.checkpoint_deadline())
    }
}
