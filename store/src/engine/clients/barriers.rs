//! The requests that wait for the log or for other nodes, gathered so that one check tells whether any needs a timer.

use crate::engine::clients::flush_waits::Flushes;
use crate::engine::clients::path_reports::PathReports;
use crate::engine::clients::placement_waits::PlacementWaits;
use crate::engine::clients::remote_flushes::PeerFlush;
use crate::engine::clients::sent_decisions::SentDecisions;

/// All these requests, by kind.
#[derive(Debug, Default)]
pub(in crate::engine) struct Barriers {
    /// `flush`: waits until the log has this folder's changes.
    pub(in crate::engine) flushes: Flushes,
    /// `wait`: waits until folders show an entry of the log.
    pub(in crate::engine) waits: PlacementWaits,
    /// `why`: waits for what the other nodes know about a path.
    pub(in crate::engine) path_reports: PathReports,
    /// Approvals and rejections of another node's hold: they wait for that node's answer.
    pub(in crate::engine) decisions: SentDecisions,
    /// The flushes that other nodes have asked for. Each is among `flushes` until its answer, which bounds them.
    pub(super) peer_flushes: Vec<PeerFlush>,
}

impl Barriers {
    /// Whether any request waits. Each has a timeout, so the engine then has to tick even without events.
    pub(super) fn is_active(&self) -> bool {
        let waiting =
            [self.flushes.len(), self.waits.len(), self.path_reports.len(), self.decisions.len()];
        waiting.into_iter().any(|count| count > 0)
    }
}
