//! Tells the [clock](super::idle_clock) what counts as work, and the peers when this node has none.

use pickbox_raft_core::CoreEvent;
use pickbox_raft_core::ids::NodeId;
use pickbox_raft_core::message::{Body, Message};
use pickbox_support::clock;

use super::Consensus;
use super::membership_requests::ForwardedRequest;

/// Whether an event is more than the heartbeat of an idle cluster. The end of a sync is not: it follows from other work,
/// or is the witness's proof of its disk.
pub(super) fn is_work(event: &CoreEvent) -> bool {
    !matches!(
        event,
        CoreEvent::Tick
            | CoreEvent::Rested(_)
            | CoreEvent::Durable(_)
            | CoreEvent::Message(Message {
                body: Body::Heartbeat { .. } | Body::HeartbeatReply { .. },
                ..
            })
    )
}

impl Consensus {
    /// At the beginning of a turn, tells the core how far its clock has fallen behind. It times a witness in real time.
    pub(super) fn tell_rest(&mut self) {
        if self.clock.is_slow() && self.core.members().witness().is_some() {
            self.step(CoreEvent::Rested(self.clock.rested(clock::now())));
        }
    }

    /// Sets the speed of the clock at the end of a turn.
    pub(super) fn follow_idleness(&mut self) {
        let (now, me) = (clock::now(), self.core.id());
        let peers = || self.core.members().members.iter().map(|it| it.id).filter(|id| *id != me);
        if self.core.leader().is_none()
            || self.applied < self.core.last().index
            || !peers().all(|peer| self.transport.is_connected(peer))
        {
            self.clock.worked(now);
        }
        if let Some(is_idle) = self.clock.update(peers(), now) {
            let news = if is_idle { ForwardedRequest::Idle } else { ForwardedRequest::Busy };
            for peer in peers().collect::<Vec<_>>() {
                self.tell_idleness(peer, &news);
            }
        }
    }

    /// Sends `Idle` or `Busy`, which a peer of another version may not know. So a cluster does not rest during an
    /// upgrade.
    pub(super) fn tell_idleness(&mut self, peer: NodeId, news: &ForwardedRequest) {
        if self.transport.version(peer) == self.transport.version(self.core.id()) {
            self.send_forwarded(peer, news);
        }
    }
}
