//! Answers the writes of clients while no leader is known, so that they do not wait for ever. A short loss, as in an
//! election, goes unnoticed.
//!
//! A proposal cannot be taken back after it was sent: the log repeats it until it is settled. So its client can only be
//! told "unknown", and the write may be committed later. That is the worse answer, so it is given late. A write that
//! was never sent is refused for certain, and sooner.

use pickbox_raft_core::ids::NodeId;
use pickbox_types::requests::Answer;

use crate::engine::cluster::leader_state::{REFUSED_AFTER_MS, UNKNOWN_AFTER_MS};
use crate::engine::outbound::in_flight::{Flight, InFlight};
use crate::engine::state::Engine;

impl InFlight {
    /// Answers the clients of this proposal that the outcome of their writes is unknown. Each write leaves a
    /// placeholder, because the outcomes of the proposal are matched by position.
    pub(in crate::engine) fn forget_clients(&mut self) {
        for flight in &mut self.flights {
            if let Flight::Api(_) = flight
                && let Flight::Api(write) = std::mem::replace(flight, Flight::Forgotten)
            {
                // Unlike `end_write`, this leaves the offers of its large contents alone. They were noted when it was
                // proposed, and end with the outcome.
                write.answer(Answer::Unknown);
            }
        }
    }
}

impl Engine {
    /// The log has another leader, or none.
    pub(in crate::engine) fn leader_is(&mut self, leader: Option<NodeId>) {
        self.cluster.quorum.set(leader, self.clock.now_ms);
    }

    pub(in crate::engine) fn knows_leader(&self) -> bool {
        self.cluster.quorum.is_known()
    }

    /// Whether no leader was known for so long.
    pub(in crate::engine) fn has_no_leader_for(&self, ms: u64) -> bool {
        // The time since the last loss keeps growing after a new leader is found. Without the first test, a healthy
        // cluster would refuse writes.
        !self.knows_leader() && self.cluster.quorum.lost_for_ms(self.clock.now_ms) >= ms
    }

    fn refuse_unsent_writes(&mut self) {
        for write in self.outbound.api_writes.take_unsent() {
            self.end_write(write, Answer::NoQuorum);
        }
    }

    /// Whether a client waits for a leader.
    pub(in crate::engine) fn awaits_quorum(&self) -> bool {
        // Its write is queued, is a transaction whose large contents have yet to reach a majority, or is in the
        // proposal. An idle node gets ticks only while this holds, so a case left out would never be answered.
        let waits = !self.outbound.api_writes.is_empty() || self.clients.drafts.await_majority();
        !self.knows_leader() && (waits || self.has_writes_in_flight())
    }

    fn has_writes_in_flight(&self) -> bool {
        let mut flights = self.outbound.in_flight.iter().flat_map(|in_flight| &in_flight.flights);
        flights.any(|flight| matches!(flight, Flight::Api(_)))
    }

    /// Answers clients whose writes have waited too long for a leader: the write is refused if it was not proposed,
    /// else its outcome is unknown.
    pub(in crate::engine) fn quorum_tick(&mut self) {
        if self.has_no_leader_for(REFUSED_AFTER_MS) {
            self.refuse_unsent_writes();
        }
        // Transactions whose large contents are still being sent have a time limit of their own.
        self.large_transactions_tick();
        let lost_for_ms = self.cluster.quorum.lost_for_ms(self.clock.now_ms);
        // `lost_for_ms` keeps growing under a new leader. `awaits_quorum` is false then, or the writes of a healthy
        // cluster would be answered as unknown.
        if !self.awaits_quorum() || lost_for_ms < UNKNOWN_AFTER_MS {
            return;
        }
        // The unsent writes were refused above, after a shorter time. Those still queued have come back from a refused
        // proposal. An earlier leader may have got that too and still commit it, so `NoQuorum` could be false.
        for write in self.outbound.api_writes.take_all() {
            self.end_write(write, Answer::Unknown);
        }
        if let Some(in_flight) = &mut self.outbound.in_flight {
            in_flight.forget_clients();
        }
    }
}
