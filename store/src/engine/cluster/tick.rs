//! The timer work of the parts in `cluster`. An idle node gets no ticks, so each part that waits for a time has to
//! appear in the deadline.

use crate::engine::clock::TICK_MS;
use crate::engine::cluster::ClusterState;
use crate::engine::cluster::stall_detector::SAMPLE_MS;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    /// Repeats messages to other nodes, and does the periodic checks.
    pub(in crate::engine) fn cluster_tick(&mut self) -> Result<(), Fatal> {
        self.pause_tick()?;
        self.quorum_tick();
        self.compare_tick()?;
        self.retention_tick(self.wall_now_ms())?;
        self.stalls_tick();
        // Gives up timing an edit that takes too long. This has no deadline: it only affects a statistic, and can wait
        // for the next tick.
        self.metrics.latency.end_late(self.clock.now_ms);
        Ok(())
    }

    /// The time when the next tick is needed.
    pub(in crate::engine) fn cluster_deadline(&self) -> Option<u64> {
        let ClusterState { retention, quorum, pause, peer_statuses, .. } = &self.cluster;
        let now_ms = self.clock.now_ms;
        // Each of these repeats a message or has a time limit, and would stand still on an idle node without ticks.
        // A digest waits for its interval. Without a tick after that, the last position would not be reported.
        let waits = self.has_digest_to_send()
            // Clients without a leader are refused after a time.
            || self.awaits_quorum()
            // The raise of a new cluster's level is repeated if it was refused.
            || self.is_cluster_new()
            // An order to pause or resume is repeated to the members that have not answered.
            || pause.waits_for_time()
            // Clients stop waiting for the status of a silent node after a time.
            || peer_statuses.len() > 0;
        // Only the leader removes old versions. While it replays its log, `retention_tick` does not advance `next_ms`,
        // and a time in the past would make the loop spin.
        let prune = quorum.leads.then(|| retention.next_ms.max(now_ms + TICK_MS));
        // Placing that is stuck raises no event. Without a sample, the status could not tell for how long it has been
        // stuck.
        let sample = self.is_behind_log().then_some(now_ms + SAMPLE_MS);
        [self.next_tick(waits), prune, sample].into_iter().flatten().min()
    }
}
