//! The replication latency: the time from the detection of an edit until the folders of all other nodes have it.
//!
//! At most one edit a second is followed, and only while a client looks at the cluster's status. When the edit is in the
//! log, the other nodes are asked whether they have placed it, and answer when they have
//! (`clients/waits.rs`). So this costs nothing while the cluster is idle or unobserved.

use pickbox_raft_core::ids::NodeId;
use pickbox_types::name::RelPath;

use crate::engine::cluster::latency_tracker::FOLLOWS;
use crate::engine::cluster::peer_requests::{PeerRequest, PeerResponse};
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::placed::LocalId;

impl Engine {
    /// A client looks at the cluster's status, on this node or another one.
    pub(in crate::engine) fn looked_at(&mut self) {
        self.metrics.latency.looked_at(self.clock.now_ms);
    }

    /// Begins to follow the edit that a sighting has just put into the outbox, if any. `before` is the last row that
    /// was in the outbox before the sighting.
    pub(in crate::engine) fn follow_edit(&mut self, before: Option<LocalId>) {
        // An edit goes to the end of the outbox. If the last row is still `before`, the sighting has queued nothing,
        // and that older edit would be timed too short. This can still happen if the sighting took `before` out of the
        // outbox; it only spoils one sample.
        if let Some(row) = self.pending.queued().next_back().filter(|row| Some(*row) != before) {
            self.metrics.latency.follow(row, self.clock.now_ms);
        }
    }

    /// These rows are in the log. If the followed edit is among them, asks the other nodes whether they have placed it.
    pub(in crate::engine) fn follow_landed(&mut self, rows: &[LocalId]) -> Result<(), Fatal> {
        let index = self.index.position().index;
        let peers = self.peers();
        if self.metrics.latency.landed(rows, index, &peers) {
            for peer in peers {
                self.ask_peer(
                    peer,
                    FOLLOWS,
                    PeerRequest::Placed { index, below: RelPath::root() },
                )?;
            }
            // Without other nodes, the measurement ends here.
            self.follow_until(None);
        }
        Ok(())
    }

    /// Another node answered whether it has placed the edit.
    pub(in crate::engine) fn latency_response(&mut self, from: NodeId, response: &PeerResponse) {
        let asked = self.metrics.latency.landed_index();
        // A late answer about an earlier edit does not count, or the followed one would be timed too short. While
        // `asked` is `None`, any index passes. That is harmless: `placed_by` does nothing before the followed edit has
        // landed.
        if matches!(response, PeerResponse::Placed { index } if Some(*index) >= asked) {
            self.follow_until(Some(from));
        }
    }

    /// Waits no longer for a node, because it has placed the edit or cannot be reached. The measurement ends when no
    /// node is left; `None` only checks for that. The result is thus the latency to the nodes that can be reached. If a
    /// message is lost, a time limit ends the measurement (`end_late`).
    pub(in crate::engine) fn follow_until(&mut self, peer: Option<NodeId>) {
        self.metrics.latency.placed_by(peer, self.clock.now_ms);
    }
}
