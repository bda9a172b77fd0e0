//! The offering side: brings a live file to a majority of nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;
use pickbox_types::stat::Stat;
use pickbox_types::transfers::Direction;

use super::lanes::Lanes;
use super::meter::Meter;
use super::offer::{Offer, OfferState, OwnCopy, PeerCopy, PeerProgress};
use super::services::zone_of_offer;
use super::{Action, Machine, PullFailure, PullKey, UNSENT_ENDS_MAX};
use crate::contents::message::{Message, OfferId, OfferRefusal, Source};
use crate::contents::{
    AdvancingOffers, ContentEvent, OFFERS_ACTIVE_MAX, OfferRequest, OfferedFile, Quorum, Reading,
    Ticket, TransferProgress, TransferSubject,
};

/// The pause after a peer refused an offer, or after this node's own copy failed.
const REFUSED_PAUSE: Duration = Duration::from_secs(5);
/// How long an offer may go without any request before it is repeated. A peer does not report that it has dropped a
/// pull, and one that is still pulling ignores the repetition.
const UNASKED_MAX: Duration = Duration::from_secs(10);
/// How long a peer that was overdue with one offer is not waited for with others.
const SLOW_FOR: Duration = Duration::from_secs(10);
/// A peer that takes so many bytes a microsecond is not slow, however far it is behind. In a long copy, all open offers
/// queue up at the slowest peer, even if it is nearly as fast as the others.
const FAST_BYTES_PER_US: u64 = 20;
/// How long after its last progress a peer still counts as taking this node's offers.
const PROGRESS_LASTS: Duration = Duration::from_secs(10);

/// All offers of this run.
#[derive(Debug, Default)]
pub(super) struct Offers {
    pub(super) active: BTreeMap<Ticket, Offer>,
    queue: BTreeMap<Ticket, OfferRequest>,
    /// See [`super::parked`].
    pub(super) parked: BTreeMap<Ticket, Offer>,
    pub(super) lanes: Lanes<Ticket, OFFERS_ACTIVE_MAX>,
}

impl Offers {
    /// An offer that is open or parked.
    fn get_mut(&mut self, ticket: Ticket) -> Option<&mut Offer> {
        self.active.get_mut(&ticket).or_else(|| self.parked.get_mut(&ticket))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.active.is_empty() && self.queue.is_empty()
    }

    /// Whether offers wait for an open one to close.
    pub(super) fn has_queue(&self) -> bool {
        !self.queue.is_empty()
    }
}

impl Machine {
    /// Starts an offer of the engine, or queues it. The queue needs no limit of its own: it has at most one offer for
    /// each pending file, and a refused one would only come again.
    pub(super) fn offer(&mut self, request: OfferRequest) {
        self.offers.lanes.push(
            request.ticket,
            request.expect.size,
            zone_of_offer(&request, &self.zones),
        );
        self.offers.queue.insert(request.ticket, request);
        self.open_queued_offers();
    }

    /// Moves the queued offers to the zones that they have now.
    pub(super) fn requeue_offers(&mut self) {
        for (ticket, request) in &self.offers.queue {
            self.offers.lanes.push(
                *ticket,
                request.expect.size,
                zone_of_offer(request, &self.zones),
            );
        }
        self.open_queued_offers();
    }

    pub(super) fn open_queued_offers(&mut self) {
        while let Some(ticket) = self.offers.lanes.start_next() {
            let new =
                self.offers.queue.remove(&ticket).map(|request| Offer::new(request, self.now));
            let Some(offer) = new.or_else(|| self.unpark(ticket)) else { return };
            let OfferRequest { ref file, expect, reading, .. } = offer.request;
            self.act(Action::OpenOffer { ticket, file: file.clone(), expect, reading });
            self.offers.active.insert(ticket, offer);
        }
    }

    /// The file is open, so all connected peers get the offer.
    pub(super) fn opened(&mut self, ticket: Ticket, size: u64) {
        let Some(offer) = self.offers.active.get_mut(&ticket) else { return };
        offer.size = Some(size);
        if let Reading::Patch(_) = offer.request.reading {
            // The writer has stored the version before it offers the patch.
            offer.own = OwnCopy::Synced;
        }
        let peers: Vec<NodeId> = offer.peers.keys().copied().collect();
        for peer in peers {
            self.send_offer(ticket, peer);
        }
        self.check_offer(ticket);
    }

    pub(super) fn send_offer(&mut self, ticket: Ticket, peer: NodeId) {
        let id = self.offer_id(ticket);
        let Some(offer) = self.offers.active.get_mut(&ticket) else { return };
        let (Some(size), Some(PeerCopy::Nothing | PeerCopy::Refused { .. })) =
            (offer.size, offer.peers.get(&peer))
        else {
            return;
        };
        offer.peers.insert(peer, PeerCopy::Nothing);
        let content = offer.hashed.map(|(content, _)| content);
        let (path, basis) = (offer.request.file.path().cloned(), offer.request.basis);
        let reading = offer.request.reading;
        self.send(peer, Message::Offer { id, size, content });
        if let Some(path) = path {
            self.send(peer, Message::About { id, path, basis });
        }
        if let Reading::Patch(version) = reading {
            self.send(peer, Message::Patch { id, version });
        }
    }

    /// Repeats all offers that a peer may have missed.
    pub(super) fn repeat_offers(&mut self, peer: NodeId) {
        let tickets: Vec<Ticket> = self.offers.active.keys().copied().collect();
        for ticket in tickets {
            self.send_offer(ticket, peer);
        }
    }

    /// The file was read to its end, and did not change meanwhile.
    pub(super) fn hashed(&mut self, ticket: Ticket, content: ContentId, stat: Stat) {
        let id = self.offer_id(ticket);
        let Some(offer) = self.offers.active.get_mut(&ticket) else { return };
        offer.hashed = Some((content, stat));
        let waiting = offer.peers.iter().filter(|(_, copy)| **copy == PeerCopy::Nothing);
        let waiting: Vec<NodeId> = waiting.map(|(peer, _)| *peer).collect();
        for peer in waiting {
            self.send(peer, Message::Sealed { id, content });
        }
        self.check_offer(ticket);
    }

    /// A peer holds the content.
    pub(super) fn has(&mut self, from: NodeId, id: OfferId, content: ContentId) {
        if id.incarnation != self.incarnation {
            return;
        }
        self.peer(from).last_progress = Some(self.now);
        let Some(offer) = self.offers.active.get_mut(&id.ticket) else { return };
        if let Some(peer) = self.peers.get_mut(&from) {
            let earned = Duration::from_micros(offer.size.unwrap_or(0) / FAST_BYTES_PER_US);
            peer.fast_until = (peer.fast_until.max(self.now) + earned).min(self.now + super::STALL);
        }
        let late =
            offer.reported_holders > 0 && offer.hashed.is_some_and(|(ours, _)| ours != content);
        let until = self.now + REFUSED_PAUSE;
        if let Some(copy) = offer.peers.get_mut(&from) {
            *copy = if late { PeerCopy::Refused { until } } else { PeerCopy::Whole(content) };
            offer.first_whole.get_or_insert(self.now);
        }
        if late {
            // The file changed after a majority held it: these bytes are not a version.
            self.send(from, Message::Drop(id));
        }
        self.check_offer(id.ticket);
    }

    /// A peer cannot take the offer.
    pub(super) fn refused(&mut self, from: NodeId, id: OfferId, reason: OfferRefusal) {
        if id.incarnation != self.incarnation {
            return;
        }
        let until = self.now + REFUSED_PAUSE;
        if let Some(offer) = self.offers.active.get_mut(&id.ticket)
            && let Some(copy) = offer.peers.get_mut(&from)
        {
            *copy = PeerCopy::Refused { until };
            self.notify(ContentEvent::Refused { ticket: id.ticket, peer: from, reason });
        }
        self.check_offer(id.ticket);
    }

    /// A peer requests bytes or their list. If the offer is over, it hears `Gone` instead of `answer`.
    pub(super) fn asked(&mut self, from: NodeId, source: Source, answer: Action) {
        if let Source::Offer(id) = source {
            let (me, until) = (self.node, self.now + REFUSED_PAUSE);
            match self.pulled_offer(from, id) {
                None => return self.send(from, Message::Gone(source)),
                // It would travel in vain. The peer gets the offer again with those that refused it.
                Some(offer) if offer.is_refused(me) => {
                    if let Some(copy @ PeerCopy::Nothing) = offer.peers.get_mut(&from) {
                        *copy = PeerCopy::Refused { until };
                    }
                    return self.send(from, Message::Gone(source));
                }
                Some(_) => {}
            }
        }
        self.act(answer);
    }

    /// The open offer for which a peer shows interest.
    fn pulled_offer(&mut self, by: NodeId, id: OfferId) -> Option<&mut Offer> {
        let offer = self.offers.active.get_mut(&id.ticket)?;
        (id.incarnation == self.incarnation && offer.peers.contains_key(&by)).then(|| {
            offer.last_request = self.now;
            offer
        })
    }

    /// A peer says how far it is.
    pub(super) fn progressed(&mut self, from: NodeId, id: OfferId, present: u64, reused: u64) {
        let Some(offer) = self.pulled_offer(from, id) else { return };
        let meter = offer.progress.get(&from).map_or(Meter::starting(offer.since), |it| it.meter);
        offer.progress.insert(from, PeerProgress { present, reused, meter });
        self.peer(from).last_progress = Some(self.now);
    }

    /// The offers that only need time: this node is copying the file, or each peer that their majority needs has the
    /// content or is receiving offers of this node. Progress of other peers does not count.
    #[must_use]
    pub fn advancing_offers(&self) -> AdvancingOffers {
        let is_taking = |node: NodeId| {
            let last = self.peers.get(&node).filter(|peer| peer.up).and_then(|it| it.last_progress);
            node == self.node || last.is_some_and(|at| self.now < at + PROGRESS_LASTS)
        };
        let open = self.offers.active.iter().map(|(ticket, offer)| {
            let has_it = |node| matches!(offer.peers.get(&node), Some(PeerCopy::Whole(_)));
            let has_majority =
                offer.request.quorum.satisfied(|node| has_it(node) || is_taking(node));
            (*ticket, offer.size.is_none() || has_majority)
        });
        // One stands for the queue. If it is only hashed here, the open offers still show that a majority is missing.
        let newest =
            self.offers.queue.last_key_value().filter(|(_, it)| it.quorum.satisfied(is_taking));
        AdvancingOffers { open: open.collect(), queued_up_to: newest.map(|(ticket, _)| *ticket) }
    }

    /// How far the connected peers are with the offers of this node.
    pub(super) fn outgoing_transfers(&self) -> impl Iterator<Item = TransferProgress> {
        self.offers.active.values().flat_map(move |offer| {
            offer.lacking().filter(|(peer, _)| self.is_up(*peer)).filter_map(move |(peer, _)| {
                let PeerProgress { present, reused, meter } = *offer.progress.get(&peer)?;
                let subject = offer.request.file.path().cloned().map(TransferSubject::Path);
                let (direction, size, rate) = (Direction::Out, offer.size?, meter.rate?);
                Some(TransferProgress {
                    subject,
                    direction,
                    peers: vec![peer],
                    size,
                    present,
                    reused,
                    rate,
                })
            })
        })
    }

    /// The live file itself is synced. This suffices if this node is the only voter.
    pub(super) fn live_synced(&mut self, ticket: Ticket) {
        // A copy that is being made has to be finished all the same.
        if let Some(offer) = self.offers.active.get_mut(&ticket)
            && offer.own == OwnCopy::Syncing
        {
            offer.own = OwnCopy::Synced;
        }
        self.check_offer(ticket);
    }

    /// This node's own copy is in staging.
    pub(super) fn own_stored(&mut self, ticket: Ticket, content: ContentId) {
        match self.offers.active.get_mut(&ticket) {
            Some(offer) => offer.own = OwnCopy::Copy(content),
            None => self.unref(content, PullKey::Own(ticket)),
        }
        self.check_offer(ticket);
    }

    /// This node's own copy could not be made.
    pub(super) fn own_failed(&mut self, ticket: Ticket, reason: PullFailure) {
        let until = self.now + REFUSED_PAUSE;
        let Some(offer) = self.offers.active.get_mut(&ticket) else { return };
        offer.own = OwnCopy::Failed { until };
        if offer.may_spare && offer.state != OfferState::Wanted {
            return self.close_if_done(ticket);
        }
        log::warn!("cannot copy an offered file: ticket={} reason={reason:?}", ticket.0);
        if let OfferedFile::Draft(_) = offer.request.file {
            // The draft was taken over, and is gone.
            let reason = "it cannot be stored".to_owned();
            self.cancel_offer(ticket, Some(ContentEvent::Failed { ticket, reason }));
        } else {
            let needs_no_copy = offer.request.quorum.has_witness && offer.has_majority(self.node);
            self.notify(ContentEvent::Refused { ticket, peer: self.node, reason: reason.into() });
            if needs_no_copy {
                self.check_offer(ticket);
            }
        }
    }

    /// The members changed: the offer has other peers and needs another majority.
    pub(super) fn regroup(&mut self, ticket: Ticket, peers: &[NodeId], quorum: Quorum) {
        if let Some(queued) = self.offers.queue.get_mut(&ticket) {
            (queued.peers, queued.quorum) = (peers.to_vec(), quorum);
            return;
        }
        let Some(offer) = self.offers.get_mut(ticket) else { return };
        let copy = |peer: &NodeId| offer.peers.get(peer).copied().unwrap_or(PeerCopy::Nothing);
        let copies = peers.iter().map(|peer| (*peer, copy(peer))).collect();
        offer.peers = copies;
        offer.request.quorum = quorum;
        offer.reported_holders = 0;
        for peer in peers {
            self.send_offer(ticket, *peer);
        }
        self.check_offer(ticket);
    }

    /// Closes an offer without telling the peers.
    pub(super) fn close_offer(&mut self, ticket: Ticket) -> Option<Offer> {
        let offer = self.offers.active.remove(&ticket)?;
        match offer.own {
            OwnCopy::Making => self.abandon(PullKey::Own(ticket)),
            OwnCopy::Copy(content) => {
                self.unref_with(content, PullKey::Own(ticket), offer.disposal(content));
            }
            _ => {}
        }
        self.act(Action::CloseOffer(ticket));
        self.offers.lanes.remove(ticket);
        self.open_queued_offers();
        Some(offer)
    }

    /// The offer will never be proposed: all peers forget it, and the engine gets `event`.
    pub(super) fn cancel_offer(&mut self, ticket: Ticket, event: Option<ContentEvent>) {
        self.offers.queue.remove(&ticket);
        self.offers.lanes.remove(ticket);
        let id = self.offer_id(ticket);
        let Some(offer) = self.close_offer(ticket) else { return };
        for peer in offer.peers.into_keys() {
            self.send_end(peer, offer.since, Message::Drop(id));
        }
        if let Some(event) = event {
            self.notify(event);
        }
    }

    /// Tells a peer that an offer has ended, now or when it is connected again. A peer that was away `since` the offer
    /// began has nothing of it.
    pub(super) fn send_end(&mut self, peer: NodeId, since: Duration, end: Message) {
        if self.is_up(peer) {
            return self.send(peer, end);
        }
        let peer = self.peer(peer);
        if peer.last_message < since {
            return;
        }
        if peer.unsent_ends.len() == UNSENT_ENDS_MAX {
            peer.unsent_ends.pop_front();
        }
        peer.unsent_ends.push_back(end);
    }

    /// The file changed. If a majority held the content before, only the serving ends: the content is safe, and peers
    /// that lack it fetch it elsewhere.
    pub(super) fn offer_changed(&mut self, ticket: Ticket) {
        self.offer_ended(ticket, ContentEvent::Changed(ticket));
    }

    pub(super) fn offer_unreadable(&mut self, ticket: Ticket, reason: String) {
        self.offer_ended(ticket, ContentEvent::Failed { ticket, reason });
    }

    fn offer_ended(&mut self, ticket: Ticket, event: ContentEvent) {
        let Some(offer) = self.offers.active.get_mut(&ticket) else { return };
        if !offer.was_held {
            return self.cancel_offer(ticket, Some(event));
        }
        if matches!(offer.state, OfferState::Settled(_)) {
            return self.end_settled(ticket);
        }
        // The engine ends the offer, since only it knows what the log may name.
        offer.may_spare = false;
        let is_waited_for = offer.reported_holders == 0;
        if offer.awaits_cut() {
            self.park(ticket);
        } else {
            self.act(Action::CloseOffer(ticket));
        }
        if is_waited_for {
            self.notify(event);
        }
    }

    pub(super) fn check_all_offers(&mut self) {
        let tickets: Vec<Ticket> = self.offers.active.keys().copied().collect();
        for ticket in tickets {
            self.check_offer(ticket);
        }
    }

    /// Checks whether a majority holds the offer, or whether this node must make its own copy.
    pub(super) fn check_offer(&mut self, ticket: Ticket) {
        let Some(offer) = self.offers.active.get(&ticket) else { return self.check_parked(ticket) };
        if matches!(offer.state, OfferState::Settled(_)) {
            return self.close_if_done(ticket);
        }
        if let Some((content, stat)) = offer.hashed {
            if offer.disagrees(content) {
                return self.offer_changed(ticket);
            }
            if offer.has_majority(self.node) {
                let holders = offer.holders(self.node, content);
                self.report_held(ticket, content, stat, holders);
                return self.park_if_done(ticket);
            }
        }
        self.check_own_copy(ticket);
    }

    pub(super) fn report_held(
        &mut self,
        ticket: Ticket,
        content: ContentId,
        stat: Stat,
        holders: Vec<NodeId>,
    ) {
        let Some(offer) = self.offers.get_mut(ticket) else { return };
        if holders.len() > offer.reported_holders {
            offer.reported_holders = holders.len();
            offer.was_held = true;
            let size = offer.size.unwrap_or(stat.size);
            self.notify(ContentEvent::Held { ticket, content, size, stat, holders });
        }
    }

    /// Whether a peer that lacks an offered content is worth waiting for.
    pub(super) fn keeps_up(&self, peer: NodeId, offer: &Offer) -> bool {
        let is_slow = self.peers.get(&peer).is_some_and(|peer| self.now < peer.slow_until);
        let is_fast = self.peers.get(&peer).is_some_and(|peer| self.now < peer.fast_until);
        self.is_awake(peer, offer.since)
            && (is_fast || !offer.is_far_behind(peer))
            && !(is_slow && offer.first_whole.is_some())
    }

    /// Makes this node's own copy if the reachable peers are a majority only together with this node.
    fn check_own_copy(&mut self, ticket: Ticket) {
        let Some(offer) = self.offers.active.get(&ticket) else { return };
        match offer.own {
            OwnCopy::Nothing => {}
            OwnCopy::Failed { until } if until <= self.now => {}
            _ => return,
        }
        if let (OfferedFile::Draft(name), Some(_)) = (&offer.request.file, offer.size) {
            let action = Action::TakeDraft(ticket, name.clone());
            return self.make_own(ticket, OwnCopy::Making, action);
        }
        let quorum = &offer.request.quorum;
        let reachable = |node: NodeId| match offer.peers.get(&node) {
            Some(PeerCopy::Whole(_)) => true,
            Some(PeerCopy::Nothing) => self.keeps_up(node, offer),
            Some(PeerCopy::Refused { .. }) | None => false,
        };
        if offer.size.is_none()
            || quorum.is_reached(reachable)
            || !quorum.is_reached(|node| node == self.node || reachable(node))
        {
            return;
        }
        // A server that is away will fetch this version, when the live file may have changed. So it needs a copy.
        let alone = quorum.satisfied(|node| node == self.node) && !quorum.has_witness;
        // The file that a copy stands for has other bytes by now.
        let is_copy = matches!(offer.request.file, OfferedFile::Cut { copy: Some(_), .. });
        let (own, action) = if alone && !is_copy {
            if offer.hashed.is_none() {
                return;
            }
            (OwnCopy::Syncing, Action::SyncLive(ticket))
        } else {
            (OwnCopy::Making, Action::CopyOwn(ticket))
        };
        // After the offer, the copy stays only if the history has room. If the other server is away or is lost, a
        // power outage before the next checkpoint would then take the last bytes of a committed version.
        if quorum.has_witness && matches!(offer.request.file, OfferedFile::Live(_)) {
            self.act(Action::SyncLive(ticket));
        }
        self.make_own(ticket, own, action);
    }

    pub(super) fn make_own(&mut self, ticket: Ticket, own: OwnCopy, action: Action) {
        if let Some(offer) = self.offers.active.get_mut(&ticket) {
            offer.own = own;
        }
        self.act(action);
    }

    pub(super) fn tick_offers(&mut self) {
        let now = self.now;
        let mut again = Vec::new();
        for (ticket, offer) in &mut self.offers.active {
            for progress in offer.progress.values_mut() {
                progress.meter.read(progress.present, now);
            }
            let overdue = offer
                .lacking()
                .filter(|(_, copy)| *copy == PeerCopy::Nothing && offer.is_overdue(now));
            for (peer, _) in overdue {
                if let Some(peer) =
                    self.peers.get_mut(&peer).filter(|peer| peer.up && now >= peer.fast_until)
                {
                    peer.slow_until = now + SLOW_FOR;
                }
            }
            let is_awaited = !offer.was_held || offer.awaits_cut() && offer.reported_holders == 0;
            if is_awaited && now >= offer.last_request.max(offer.repeated_at) + UNASKED_MAX {
                offer.repeated_at = now;
                let silent = offer.lacking().filter(|(_, copy)| *copy == PeerCopy::Nothing);
                again.extend(silent.map(|(peer, _)| (*ticket, peer)));
            }
            let due =
                |copy: &PeerCopy| matches!(copy, PeerCopy::Refused { until } if *until <= now);
            // All at once, or each would be sent away for the refusals of the others.
            if offer.peers.values().any(due) {
                let refused =
                    offer.peers.iter().filter(|(_, copy)| matches!(copy, PeerCopy::Refused { .. }));
                again.extend(refused.map(|(peer, _)| (*ticket, *peer)));
                if let (OwnCopy::Failed { .. }, OfferState::Wanted) = (offer.own, offer.state) {
                    offer.own = OwnCopy::Nothing;
                }
            }
        }
        for (ticket, peer) in again {
            self.send_offer(ticket, peer);
        }
        self.check_all_offers();
    }

    pub(super) fn offer_id(&self, ticket: Ticket) -> OfferId {
        OfferId { incarnation: self.incarnation, ticket }
    }
}
