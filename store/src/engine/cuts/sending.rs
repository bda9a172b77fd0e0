//! Brings finished (*sealed*) cuts into the log.
//!
//! First the files of a cut are offered, until a majority holds each: the log must not name a content that the loss of
//! one host would take with it. Then its steps are proposed, one *part* to an entry. The log only collects the parts,
//! and the cut takes effect with the last. A cut advances only by the entries that are applied, so a proposal that the
//! leader turns down or loses needs no handling: the same part is drafted again. But if a part is applied and its
//! outcome is a refusal, the cut fails.
//!
//! `outgoing` has the state of one cut on its way.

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
    /// Cuts are numbered, so that a part of an abandoned one is not taken for a part of its successor.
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

    /// The next entry of a cut whose files a majority holds. The services alternate, so that a large cut delays no
    /// other.
    pub(in crate::engine) fn next_entry(&mut self, quorum: &Quorum) -> Option<CutEntry> {
        let mut cut = self.take(OutgoingCut::is_ready)?;
        let entry = cut.next_entry(quorum);
        self.cuts.push_back(cut);
        Some(entry)
    }

    /// Waits again for the files whose holders are no majority of these members. Returns the offers of all cuts, since
    /// the content worker has to learn the new members for each.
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
    /// Gives up all cuts, because a proposal of this node was decided without a known outcome, so that it is unknown
    /// which parts the log has. Returns the offers that have to end.
    pub(in crate::engine) fn give_up_sending(&mut self) -> Vec<Ticket> {
        let mut offers = Vec::new();
        for cut in std::mem::take(&mut self.sending.cuts) {
            // These are all its offers, the newest first, so that ending one does not start another that is queued.
            offers.extend(cut.tickets_to_end());
            self.not_sent(&cut.directory, SendFailure::Log);
        }
        offers
    }

    /// Leaves word for the attempt in a directory that its cut will not take effect.
    fn not_sent(&mut self, directory: &RelPath, why: SendFailure) {
        if let Some(directory) = self.directory_of(directory) {
            directory.send_failure = Some(why);
        }
    }
}

impl Step<'_> {
    /// Stops sending the cut of a directory. If its last part was proposed, it may take effect all the same, so the
    /// peers have to keep its files until that is decided. The engine ends those offers when its proposal in flight has
    /// an outcome.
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
            // This node stores a copy only if the majority needs it, so its own lack of room counts, unless a witness
            // stands in for its disk. That of others counts if the rest are no majority, or if they would be one but make no progress (`OfferStalls`),
            // as when one of them is down. Otherwise the cut would hang, and the status would not say why. A full node
            // that the majority can do without raises no alarm.
            let quorum = self.view.quorum();
            (full.contains(&self.view.me()) && !quorum.has_witness)
                || !quorum.satisfied(|node| !full.contains(&node))
                || self.view.meets(Condition::OfferStalls(*ticket))
        })
    }

    /// Takes up an event of the content worker, if it is about a file of a cut.
    pub(super) fn follow_offer(&mut self, event: &ContentEvent) {
        // The worker asks a peer again after any refusal. Only a lack of room is noted, so that the status can name it.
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
                // If the file was read in the folder, `stat` shows whether it has changed since the pause, which spoils
                // the cut.
                cut.held(
                    ticket,
                    &Part { content, size, holders: holders.iter().copied().collect() },
                    stat,
                );
            }
            // The holders are no majority, or not any more.
            ContentEvent::Held { .. } | ContentEvent::NoLongerHeld(_) => cut.await_again(ticket),
            ContentEvent::Refused { peer, .. } => cut.note_full(ticket, peer),
            // The file has changed or cannot be read, so its bytes from the pause are gone.
            _ => cut.spoil(ticket),
        }
        // The cut has dropped the offer, since another one has the same content.
        if !cut.has_offer(ticket) {
            self.effect(CutEffect::EndOffer(ticket));
        }
        self.end_spoiled_cuts();
    }

    /// Ends the cuts with a file that has changed or cannot be read. One that the proposal in flight may still complete
    /// is left alone: the next attempt could not know which tree it starts from.
    pub(super) fn end_spoiled_cuts(&mut self) {
        // With no proposal in flight (`is_idle`), even a proposed cut can end: its last part was lost, and since a
        // spoiled cut is not proposed again, it would stay for ever. One whose last part was never proposed cannot take
        // effect, so it need not wait for the proposals of other changes.
        let is_idle = !self.view.meets(Condition::Proposing);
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
        // A part can also be of an abandoned cut, which `has_part` tells by its token and number. Taken for one of this
        // cut, it would make that skip steps, or count as landed although the log lacks it. `Live` (the start has
        // replayed the log) is only defensive: the numbers begin anew in each run, but no cut is sent before the replay
        // has ended, so a part of a former run never finds one here.
        let is_of_this_cut = self.view.meets(Condition::Live) && cut.has_part(part);
        match (is_of_this_cut, outcome) {
            // The log has collected the part, and more follow.
            (true, Outcome::Nothing) => {
                cut.advance(part);
                self.cuts.sending.cuts.push_back(cut);
            }
            // The last part: the cut has taken effect.
            (true, Outcome::Transacted) => {
                self.end_offers_of(&cut);
                self.cut_landed(&cut.directory)?;
            }
            // The log has refused this cut. Or an abandoned one has taken effect, and the steps of this one start from
            // the wrong tree.
            (true, _) | (false, Outcome::Transacted) => {
                log::info!("event=cut_not_applied path=\"{}\" outcome={outcome:?}", cut.directory);
                self.end_offers_of(&cut);
                self.cuts.not_sent(&cut.directory, SendFailure::Log);
            }
            // The other cut's part has left the tree as it was.
            (false, _) => self.cuts.sending.cuts.push_back(cut),
        }
        Ok(())
    }
}
