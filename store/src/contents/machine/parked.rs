//! Files of a cut that a majority holds, while the others are still on their way.
//!
//! A cut can have more files than may be open. So such an offer is *parked*: its file is closed and its slot is free,
//! but the peers do not hear that it is over, and keep their copies. It is opened again if it loses its majority.

use pickbox_raft_core::ids::NodeId;
use pickbox_types::name::RelPath;

use super::offer::{Offer, OwnCopy, PeerCopy};
use super::services::zone_of_offer;
use super::settled::SETTLED_IDLE;
use super::{Action, Machine, PullKey};
use crate::contents::{ContentEvent, Ticket};

impl Machine {
    /// The path of an open offer, if it is a file of a cut.
    pub(crate) fn path_in_cut(&self, ticket: Ticket) -> Option<&RelPath> {
        self.offers.active.get(&ticket).filter(|offer| offer.awaits_cut())?.request.file.path()
    }

    /// Parks a held offer of a cut, unless a peer is pulling it. A slow peer must not hold up other files.
    pub(super) fn park_if_done(&mut self, ticket: Ticket) {
        let Some(offer) = self.offers.active.get(&ticket).filter(|it| it.awaits_cut()) else {
            return;
        };
        let is_served = |(peer, copy)| {
            copy == PeerCopy::Nothing
                && self.is_up(peer)
                && (!self.offers.has_queue() || self.keeps_up(peer, offer))
        };
        if self.now > offer.last_request + SETTLED_IDLE || !offer.lacking().any(is_served) {
            self.park(ticket);
        }
    }

    pub(super) fn park(&mut self, ticket: Ticket) {
        let Some(mut offer) = self.offers.active.remove(&ticket) else { return };
        if matches!(offer.own, OwnCopy::Making | OwnCopy::Syncing) {
            offer.own = OwnCopy::Nothing;
            self.abandon(PullKey::Own(ticket));
        }
        offer.progress.clear();
        self.offers.parked.insert(ticket, offer);
        self.act(Action::CloseOffer(ticket));
        self.offers.lanes.remove(ticket);
        self.open_queued_offers();
    }

    /// Takes a parked offer that has got a slot. Its peers get their time anew.
    pub(super) fn unpark(&mut self, ticket: Ticket) -> Option<Offer> {
        let offer = self.offers.parked.remove(&ticket)?;
        Some(Offer { first_whole: None, last_request: self.now, ..offer })
    }

    /// Confirms that a majority holds a parked offer, or queues it for a slot.
    pub(super) fn check_parked(&mut self, ticket: Ticket) {
        let Some(offer) = self.offers.parked.get(&ticket) else { return };
        if let Some((content, stat)) = offer.hashed
            && offer.has_majority(self.node)
        {
            let holders = offer.holders(self.node, content);
            return self.report_held(ticket, content, stat, holders);
        }
        let zone = zone_of_offer(&offer.request, &self.zones);
        self.offers.lanes.push(ticket, offer.request.expect.size, zone);
        self.open_queued_offers();
    }

    /// A new run of a peer knows no offers, and leaves their contents to its history, which may drop them.
    pub(super) fn holder_restarted(&mut self, peer: NodeId) {
        let mut lost = Vec::new();
        for (ticket, offer) in self.offers.active.iter_mut().chain(&mut self.offers.parked) {
            if offer.awaits_cut()
                && let Some(copy @ PeerCopy::Whole(_)) = offer.peers.get_mut(&peer)
            {
                *copy = PeerCopy::Nothing;
                if std::mem::take(&mut offer.reported_holders) > 0 && !offer.has_majority(self.node)
                {
                    self.actions.push(Action::Notify(ContentEvent::NoLongerHeld(*ticket)));
                }
                lost.push(*ticket);
            }
        }
        for ticket in lost {
            self.send_offer(ticket, peer);
            self.check_offer(ticket);
        }
    }
}
