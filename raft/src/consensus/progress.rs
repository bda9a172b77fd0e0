//! Gives [the search for stalls](super::stalls) what the core and the connections show.

use pickbox_raft_core::CoreEvent;
use pickbox_raft_core::ids::NodeId;
use pickbox_support::clock;

use super::Consensus;
use super::membership_requests::ForwardedRequest;
use super::stalls::{Lag, Sample};
use crate::api::{Stall, StallCause};

impl Consensus {
    /// At the end of a turn, a leader samples its members, and a follower reports progress with a state.
    pub(super) fn follow_progress(&mut self) {
        let (core, now) = (&self.core, clock::now());
        // Only a leader has peers.
        let behind = |id| core.peer(id).filter(|peer| peer.matched < core.last_for(id));
        self.lags.retain(|id, _| behind(*id).is_some());
        for id in core.members().members.iter().map(|member| member.id) {
            let Some(peer) = behind(id) else { continue };
            let sample =
                Sample { matched: peer.matched, is_connected: self.transport.is_connected(id) };
            self.lags.entry(id).or_insert_with(|| Lag::new(peer.matched, now)).observe(sample, now);
        }
        if let Some(leader) = core.leader()
            && self.reception.state_advanced(self.transport.bulk_bytes_received(), now)
        {
            self.report_receiving(leader);
        }
    }

    /// Handles a part of a frame from a member.
    pub(super) fn on_part(&mut self, from: NodeId) {
        self.step(CoreEvent::Arriving(from));
        if self.reception.part_arrived(from, clock::now()) {
            self.report_receiving(from);
        }
    }

    fn report_receiving(&mut self, to: NodeId) {
        self.send_forwarded(to, &ForwardedRequest::Receiving);
    }

    /// The stall of a member, if this node leads.
    pub(super) fn stall_of(&self, id: NodeId) -> Option<Stall> {
        let stall = self.lags.get(&id)?.stall(clock::now())?;
        // A member without a connection cannot report that it is receiving.
        let may_be_receiving =
            stall.cause == StallCause::NoAcknowledgement && self.transport.version(id).is_none();
        (!may_be_receiving).then_some(stall)
    }
}
