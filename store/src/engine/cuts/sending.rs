//! Brings sealed cuts into the log.
//!
//! First the files of a cut are offered, until a majority holds each. Then its steps are proposed, one part to an
//! entry. A cut advances only by the entries that are applied, so a refused or superseded proposal needs no handling:
//! the same part is drafted again.

mod outgoing;

use std::collections::VecDeque;

pub(in crate::engine) use self::outgoing::CutEntry;
use pickbox_types::cut_part::CutPart;
use pickbox_types::name::RelPath;
use pickbox_types::op::Outcome;

use self::outgoing::OutgoingCut;
use super::Cuts;
use super::ports::CutEffect;
use super::sealed::{CutFile, SealedCut, SendFailure};
use super::step::Step;
use super::view::Condition;
use crate::contents::message::OfferRefusal;
use crate::contents::{ContentEvent, Quorum, Ticket};
use crate::engine::clients::pending_transactions::Part;
use crate::engine::fatal::Fatal;

/// The cuts on their way, at most one for each service.
#[derive(Debug, Default)]
pub(in crate::engine) struct Sending {
    /// In the order in which they get their next entry.
    cuts: VecDeque<OutgoingCut>,
    last_number: u64,
}

impl Sending {
    /// Begins to send a cut, and calls `offer` for each file whose bytes are not in its step.
    pub(in crate::engine) fn begin(
        &mut self,
        cut: SealedCut,
        offer: impl FnMut(RelPath, &CutFile) -> Ticket,
    ) {
        self.last_number += 1;
        self.cuts.push_back(OutgoingCut::new(cut, self.last_number, offer));
    }

    /// Whether a majority holds all files of a cut.
    pub(in crate::engine) fn has_part_ready(&self) -> bool {
        self.cuts.iter().any(OutgoingCut::is_ready)
    }

    /// The next entry of such a cut. The services alternate.
    pub(in crate::engine) fn next_entry(&mut self, quorum: &Quorum) -> Option<CutEntry> {
        let mut cut = self.take(OutgoingCut::is_ready)?;
        let entry = cut.next_entry(quorum);
        self.cuts.push_back(cut);
        Some(entry)
    }

    /// The members may have changed. Returns the offers of all cuts.
    pub(in crate::engine) fn regroup(&mut self, quorum: &Quorum) -> Vec<Ticket> {
        self.cuts.iter_mut().for_each(|cut| cut.regroup(quorum));
        self.cuts.iter().flat_map(OutgoingCut::tickets).collect()
    }

    fn take(&mut self, is_meant: impl Fn(&OutgoingCut) -> bool) -> Option<OutgoingCut> {
        self.cuts.remove(self.cuts.iter().position(is_meant)?)
    }

    fn with_offer(&mut self, ticket: Ticket) -> Option<&mut OutgoingCut> {
        self.cuts.iter_mut().find(|cut| cut.has_offer(ticket))
    }
}

impl Cuts {
    /// Gives up all cuts, because a proposal of this node was decided without a known outcome. Returns the offers that
    /// have to end.
    pub(in crate::engine) fn give_up_sending(&mut self) -> Vec<Ticket> {
        let mut offers = Vec::new();
        for cut in std::mem::take(&mut self.sending.cuts) {
            offers.extend(cut.tickets_to_end());
            self.not_sent(&cut.directory, SendFailure::Log);
        }
        offers
    }

    /// The sealed cut of a directory will not take effect.
    fn not_sent(&mut self, directory: &RelPath, why: SendFailure) {
        if let Some(directory) = self.directory_of(directory) {
            directory.send_failure = Some(why);
        }
    }
}

impl Step<'_> {
    /// Stops sending the cut of a directory. If its last part was proposed, it may take effect all the same.
    pub(super) fn abandon_cut(&mut self, directory: &RelPath) {
        let Some(cut) = self.cuts.sending.take(|cut| cut.directory == *directory) else { return };
        if cut.is_proposed() {
            self.effect(CutEffect::KeepOffers(cut.tickets().collect()));
        } else {
            self.end_offers_of(&cut);
        }
    }

    fn end_offers_of(&mut self, cut: &OutgoingCut) {
        cut.tickets_to_end().for_each(|ticket| self.effect(CutEffect::EndOffer(ticket)));
    }

    /// Whether the cut of a directory waits because nodes that its majority needs have no room.
    pub(super) fn cut_lacks_room(&self, directory: &RelPath) -> bool {
        let cuts = self.cuts.sending.cuts.iter().filter(|cut| cut.directory == *directory);
        cuts.flat_map(OutgoingCut::full_nodes).any(|(ticket, full)| {
            // This node stores a copy only if the majority needs it.
            full.contains(&self.view.me())
                || !self.view.quorum().satisfied(|node| !full.contains(&node))
                || self.view.holds(Condition::OfferStalls(*ticket))
        })
    }

    /// Takes up an event of the content worker, if it is about a file of a cut.
    pub(super) fn follow_offer(&mut self, event: &ContentEvent) {
        let (ContentEvent::Held { ticket, .. }
        | ContentEvent::NoLongerHeld(ticket)
        | ContentEvent::Refused { ticket, reason: OfferRefusal::NoSpace, .. }
        | ContentEvent::Changed(ticket)
        | ContentEvent::Failed { ticket, .. }) = *event
        else {
            return;
        };
        let quorum = self.view.quorum();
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
            self.effect(CutEffect::EndOffer(ticket));
        }
        self.end_spoiled_cuts();
    }

    /// Reports the cuts that have failed, except one that the proposal in flight may still complete.
    pub(super) fn end_spoiled_cuts(&mut self) {
        let is_idle = !self.view.holds(Condition::Proposing);
        let decided = self.cuts.sending.cuts.iter().filter(|cut| is_idle || !cut.is_proposed());
        let spoiled =
            decided.filter_map(|cut| Some((cut.directory.clone(), cut.failure()?.clone())));
        for (directory, failure) in spoiled.collect::<Vec<_>>() {
            self.abandon_cut(&directory);
            self.cuts.not_sent(&directory, failure);
        }
    }

    /// Follows a part that this node has proposed. No other proposal of it can be committed any more.
    pub(super) fn follow_part(&mut self, part: &CutPart, outcome: &Outcome) -> Result<(), Fatal> {
        let Some(mut cut) = self.cuts.sending.take(|cut| cut.directory == part.directory) else {
            return Ok(());
        };
        match (self.view.holds(Condition::Live) && cut.has_part(part), outcome) {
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
                log::info!("event=cut_not_applied path=\"{}\" outcome={outcome:?}", cut.directory);
                self.end_offers_of(&cut);
                self.cuts.not_sent(&cut.directory, SendFailure::Log);
            }
            (false, _) => self.cuts.sending.cuts.push_back(cut),
        }
        Ok(())
    }
}
