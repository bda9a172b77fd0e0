//! The status of the whole cluster. The other nodes are asked only when a client looks, so an idle cluster stays idle.
//! Their answers are reused for a moment, so many clients cost no more than one.
//!
//! Some other requests need fresh answers of all nodes too, and wait in the same queue.

use pickbox_types::requests::{Answer, Query, Request};

use crate::engine::cluster::peer_requests::PeerRequest;
use crate::engine::cluster::peer_status_cache::STATUS_REQUESTS_MAX;
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;

impl Engine {
    /// Accepts a request that needs the status of all nodes.
    pub(in crate::engine) fn request_cluster_status(
        &mut self,
        request: Request,
    ) -> Result<(), Fatal> {
        // The latency of edits is measured only for a while after such a request, so the status would have none without
        // this.
        self.looked_at();
        let peers = self.peers();
        self.cluster.peer_statuses.keep_members(&peers);
        // With a witness, `OK` promises that a machine may fail now, and the leader may just have gone on alone.
        if self.index.members().witness().is_some() {
            self.cluster.peer_statuses.outdate();
        }
        for peer in peers {
            if self.cluster.peer_statuses.ask(peer, self.clock.now_ms) {
                // The request needs no number, since any status serves all clients that wait.
                self.ask_peer(peer, 0, PeerRequest::NodeStatus)?;
            }
        }
        self.cluster.peer_statuses.push(request);
        // The queue is bounded, so all its clients get what is known by now. A node that has not answered counts as
        // silent, as after a timeout, so the level is not raised without it.
        if self.cluster.peer_statuses.len() > STATUS_REQUESTS_MAX {
            return self.answer_status_requests();
        }
        Ok(())
    }

    /// Answers the waiting clients when the other nodes have answered or are late.
    pub(in crate::engine) fn peer_status_pass(&mut self) -> Result<(), Fatal> {
        if self.cluster.peer_statuses.is_complete(self.clock.now_ms) {
            return self.answer_status_requests();
        }
        Ok(())
    }

    fn answer_status_requests(&mut self) -> Result<(), Fatal> {
        let mut status = self.store_status()?;
        let peers = self.peers();
        let now_ms = self.clock.now_ms;
        let others: Vec<_> =
            peers.into_iter().map(|id| self.cluster.peer_statuses.neighbour(id, now_ms)).collect();
        status.alarms.extend(self.clock_alarms(&others));
        for request in self.cluster.peer_statuses.take_waiting() {
            match request.query {
                // Every member has to know the new level.
                Query::RaiseLevel => self.raise_level(request, &others),
                // These go to the node that has the hold, if its status says that it understands them.
                Query::Approve(_) | Query::Reject(_) | Query::HeldFiles { .. } => {
                    self.send_decision(request)?;
                }
                Query::FlushHost { ref node, timeout_ms } => {
                    let node = node.clone();
                    self.send_flush(request, node, timeout_ms)?;
                }
                Query::SetPause(_, why) => (request.reply)(self.reconsider_pause(why)?),
                // The leader asks this itself, before it removes versions by their age.
                Query::CompareClocks => self.clocks_received(&others),
                _ => (request.reply)(Answer::Cluster(Box::new(status.clone()), others.clone())),
            }
        }
        Ok(())
    }
}
