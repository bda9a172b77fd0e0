//! Offers that the engine has ended, while peers still lack their content.
//!
//! Once the change is placed, the content exists only in the folders, where programs may overwrite it. So if a peer is
//! away or far behind, this node puts a *spare* copy into its history.

use std::time::Duration;

use pickbox_raft_core::ids::Index;

use super::offer::{Offer, OfferState, OwnCopy, PeerCopy};
use super::{Action, Machine, PullKey};
use crate::contents::message::Message;
use crate::contents::{OfferedFile, Ticket};

/// How long the file of a settled offer stays open without requests from peers.
pub(super) const SETTLED_IDLE: Duration = Duration::from_secs(10);

impl Machine {
    /// The engine is done with the offer. A slow peer may not have applied the entry that names it yet. So an offer
    /// that was held ends with a log index.
    pub(super) fn end_offer(&mut self, ticket: Ticket, after: Index) {
        if let Some(offer) = self.offers.parked.remove(&ticket) {
            self.offers.active.insert(ticket, Offer { state: OfferState::Settled(after), ..offer });
            return self.end_settled(ticket);
        }
        let offer = self.offers.active.get_mut(&ticket);
        let Some(offer) = offer.filter(|offer| offer.was_held) else {
            return self.cancel_offer(ticket, None);
        };
        offer.state = OfferState::Settled(after);
        offer.last_request = self.now;
        // The engine places its draft from staging.
        if let (OwnCopy::Copy(content), OfferedFile::Draft(_)) = (offer.own, &offer.request.file) {
            offer.own = OwnCopy::Nothing;
            self.unref(content, PullKey::Own(ticket));
        }
        self.close_if_done(ticket);
    }

    /// Closes a settled offer once no peer pulls it, and the spare copy is made.
    pub(super) fn close_if_done(&mut self, ticket: Ticket) {
        let Some(offer) = self.offers.active.get(&ticket) else { return };
        let is_idle = self.now.saturating_sub(offer.last_request) > SETTLED_IDLE;
        let is_pulling = |(peer, copy)| copy == PeerCopy::Nothing && self.is_up(peer);
        let lags = |(peer, copy)| !is_pulling((peer, copy)) || !self.keeps_up(peer, offer);
        if offer.lacking().any(lags) {
            match offer.own {
                OwnCopy::Nothing | OwnCopy::Synced if offer.may_spare => {
                    return self.make_own(ticket, OwnCopy::Making, Action::CopySpare(ticket));
                }
                OwnCopy::Making if offer.may_spare => return,
                _ => {}
            }
        }
        // Slow peers must not keep other files from being offered. They fetch what the log names.
        let is_in_the_way = self.offers.has_queue() && offer.lacking().all(lags);
        if is_idle || is_in_the_way || !offer.lacking().any(is_pulling) {
            self.end_settled(ticket);
        }
    }

    /// Closes a settled offer, and tells all peers that may have a copy.
    pub(super) fn end_settled(&mut self, ticket: Ticket) {
        let id = self.offer_id(ticket);
        let Some(offer) = self.close_offer(ticket) else { return };
        let (OfferState::Settled(after), Some((content, _))) = (offer.state, offer.hashed) else {
            return;
        };
        for peer in offer.peers.into_keys() {
            self.send_end(peer, offer.since, Message::Over { id, content, after });
        }
    }
}
