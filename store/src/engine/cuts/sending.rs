//! Brings sealed cuts into the log.
//!
//! First the files of a cut are offered, until a majority holds each. Then its steps are proposed, one part to an
//! entry. A cut advances only by the entries that are applied, so a refused or superseded proposal needs no handling:
//! the same part is drafted again.

mod outgoing;

use std::collections::VecDeque;

use self::outgoing::{CutEntry, OutgoingCut};
use super::sealed::{SealedCut, SendFailure};
use crate::contents::message::OfferRefusal;
use crate::contents::{ContentCommand, ContentEvent, OfferRequest, OfferedFile, Reading, Ticket};
use crate::engine::clients::pending_transactions::Part;
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::name::RelPath;
use crate::op::{Change, Op, Outcome};

/// The cuts on their way, at most one for each service.
#[derive(Debug, Default)]
pub(in crate::engine) struct Sending {
    /// In the order in which they get their next entry.
    cuts: VecDeque<OutgoingCut>,
    last_number: u64,
}

impl Sending {
    fn take(&mut self, is_meant: impl Fn(&OutgoingCut) -> bool) -> Option<OutgoingCut> {
        self.cuts.remove(self.cuts.iter().position(is_meant)?)
    }

    fn with_offer(&mut self, ticket: Ticket) -> Option<&mut OutgoingCut> {
        self.cuts.iter_mut().find(|cut| cut.has_offer(ticket))
    }
}

impl Engine {
    /// Begins to send a cut. [`Self::cut_landed`] or [`Self::cut_not_sent`] follows.
    pub(in crate::engine) fn send_cut(&mut self, cut: SealedCut) {
        self.abandon_cut(&cut.directory);
        self.cuts.sending.last_number += 1;
        let (peers, quorum) = (self.peers(), self.quorum());
        let cut = OutgoingCut::new(cut, self.cuts.sending.last_number, |path, file| {
            let ticket = self.contents.new_ticket();
            self.out.push_back(Outgoing::Content(ContentCommand::Offer(OfferRequest {
                ticket,
                file: OfferedFile::Cut { path, copy: file.copy.clone() },
                expect: file.stat,
                reading: Reading::InPlace,
                basis: file.basis,
                peers: peers.clone(),
                quorum: quorum.clone(),
            })));
            ticket
        });
        self.cuts.sending.cuts.push_back(cut);
    }

    /// Stops sending the cut of a directory. If its last part was proposed, it may take effect all the same.
    pub(in crate::engine) fn abandon_cut(&mut self, directory: &RelPath) {
        let Some(cut) = self.cuts.sending.take(|cut| cut.directory == *directory) else { return };
        if cut.is_proposed() {
            self.contents.undecided_offers.extend(cut.tickets());
        } else {
            self.end_offers_of(&cut);
        }
    }

    fn end_offers_of(&mut self, cut: &OutgoingCut) {
        // The newest first, or each end would open an offer that is still queued.
        for ticket in cut.tickets().rev() {
            self.end_ticket(ticket);
        }
    }

    /// Whether the cut of a directory waits because nodes that its majority needs have no room.
    pub(in crate::engine) fn cut_lacks_room(&self, directory: &RelPath) -> bool {
        let cuts = self.cuts.sending.cuts.iter().filter(|cut| cut.directory == *directory);
        cuts.flat_map(OutgoingCut::full_nodes).any(|(ticket, full)| {
            // This node stores a copy only if the majority needs it.
            full.contains(&self.me)
                || !self.quorum().satisfied(|node| !full.contains(&node))
                || self.contents.transfers.is_offer_stalled(*ticket)
        })
    }

    /// Takes up an event of the content worker, if it is about a file of a cut.
    pub(in crate::engine) fn cut_offer_event(&mut self, event: &ContentEvent) {
        let (ContentEvent::Held { ticket, .. }
        | ContentEvent::NoLongerHeld(ticket)
        | ContentEvent::Refused { ticket, reason: OfferRefusal::NoSpace, .. }
        | ContentEvent::Changed(ticket)
        | ContentEvent::Failed { ticket, .. }) = *event
        else {
            return;
        };
        let quorum = self.quorum();
        let Some(cut) = self.cuts.sending.with_offer(ticket) else { return };
        match *event {
            ContentEvent::Held { content, size, ref stat, ref holders, .. }
                if quorum.satisfied(|node| holders.contains(&node)) =>
            {
                cut.held(
                    ticket,
                    &Part { content, size, holders: holders.iter().copied().collect() },
                    stat,
                );
            }
            ContentEvent::Held { .. } | ContentEvent::NoLongerHeld(_) => cut.await_again(ticket),
            ContentEvent::Refused { peer, .. } => cut.note_full(ticket, peer),
            _ => cut.spoil(ticket),
        }
        if !cut.has_offer(ticket) {
            self.end_ticket(ticket);
        }
        self.end_spoiled_cuts();
    }

    /// Reports the cuts that have failed, except one that the proposal in flight may still complete.
    fn end_spoiled_cuts(&mut self) {
        let is_idle = self.outbound.in_flight.is_none();
        let decided = self.cuts.sending.cuts.iter().filter(|cut| is_idle || !cut.is_proposed());
        let spoiled =
            decided.filter_map(|cut| Some((cut.directory.clone(), cut.failure()?.clone())));
        for (directory, failure) in spoiled.collect::<Vec<_>>() {
            self.abandon_cut(&directory);
            self.cut_not_sent(&directory, failure);
        }
    }

    /// The members may have changed. Returns the offers of all cuts.
    pub(in crate::engine) fn regroup_cuts(&mut self) -> Vec<Ticket> {
        let quorum = self.quorum();
        for cut in &mut self.cuts.sending.cuts {
            cut.regroup(&quorum);
        }
        self.cuts.sending.cuts.iter().flat_map(OutgoingCut::tickets).collect()
    }

    /// Whether a part of a cut can be proposed now.
    pub(in crate::engine) fn has_cut_to_propose(&self) -> bool {
        self.cuts.sending.cuts.iter().any(OutgoingCut::is_ready)
            && self.outbound.in_flight.is_none()
            && self.is_live()
            && self.may(Activity::Propose)
    }

    /// The next entry of a cut, if one can be proposed now. The services take turns.
    pub(in crate::engine) fn draft_cut(&mut self) -> Option<CutEntry> {
        self.end_spoiled_cuts();
        if !self.has_cut_to_propose() {
            return None;
        }
        let mut cut = self.cuts.sending.take(OutgoingCut::is_ready)?;
        let entry = cut.next_entry(&self.quorum());
        self.cuts.sending.cuts.push_back(cut);
        Some(entry)
    }

    /// Follows a change of this node. No other proposal of it can be committed any more.
    pub(in crate::engine) fn cut_parts_applied(
        &mut self,
        change: &Change,
        outcomes: &[Outcome],
    ) -> Result<(), Fatal> {
        for (op, outcome) in change.ops.iter().zip(outcomes) {
            let Op::Cut(part) = op else { continue };
            let Some(mut cut) = self.cuts.sending.take(|cut| cut.directory == part.directory)
            else {
                continue;
            };
            match (self.is_live() && cut.has_part(part), outcome) {
                (true, Outcome::Nothing) => {
                    cut.advance(part);
                    self.cuts.sending.cuts.push_back(cut);
                }
                (true, Outcome::Transacted) => {
                    self.end_offers_of(&cut);
                    self.cut_landed(&cut.directory)?;
                }
                // If an abandoned cut has taken effect, the steps of this one start from the wrong tree.
                (true, _) | (false, Outcome::Transacted) => {
                    log::info!(
                        "event=cut_not_applied path=\"{}\" outcome={outcome:?}",
                        cut.directory
                    );
                    self.end_offers_of(&cut);
                    self.cut_not_sent(&cut.directory, SendFailure::Log);
                }
                (false, _) => self.cuts.sending.cuts.push_back(cut),
            }
        }
        Ok(())
    }

    /// Gives up all cuts, because a proposal of this node was decided without a known outcome.
    pub(in crate::engine) fn give_up_sent_cuts(&mut self) {
        for cut in std::mem::take(&mut self.cuts.sending.cuts) {
            self.end_offers_of(&cut);
            self.cut_not_sent(&cut.directory, SendFailure::Log);
        }
    }
}
