//! Offers of large files to the other nodes.
//!
//! The log has only the hash of a file over 32 KiB. So a majority must hold the content before its change is proposed,
//! or the loss of this disk would leave the log naming bytes that no node has. An *offer* asks the content worker, a
//! thread of its own, to let the peers copy the file, and a *ticket* is its number.
//!
//! The peers keep an offered content until the offer ends. So an offer must not end while a proposal that names it is
//! undecided.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::NodeId;
use pickbox_raft_core::members::Members;
use pickbox_types::content_id::INLINE_BYTES_MAX;

use crate::contents::message::OfferRefusal;
use crate::contents::{ContentCommand, OfferRequest, OfferedFile, Quorum, Reading, Ticket};
use crate::engine::fatal::Fatal;
use crate::engine::outbound::transfers::{basis_of, words};
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;
use crate::placed::{LocalId, Placed};

impl Engine {
    /// The sets of nodes of which a majority each must hold a content. While the voters change, these are both the new
    /// and the outgoing ones, as for a commit. A witness holds nothing, and stands in for a server that is away.
    pub(in crate::engine) fn quorum(&self) -> Quorum {
        let members = self.index.members();
        if members.members.is_empty() {
            // The log has no entry about members yet.
            return Quorum::of(vec![vec![Members::FOUNDER]]);
        }
        let left_out = &self.cluster.quorum.left_out;
        let has_witness = members.witness().is_some() && members.servers().count() > 1;
        let mut quorum = Quorum { has_witness, ..Quorum::of(members.holder_sets(left_out).into()) };
        if has_witness {
            let without_me = [left_out.as_slice(), &[self.me]].concat();
            quorum.sets_without_own_disk = members.holder_sets(&without_me).into();
        }
        quorum
    }

    pub(in crate::engine) fn is_majority(&self, nodes: &BTreeSet<NodeId>) -> bool {
        self.quorum().satisfied(|node| nodes.contains(&node))
    }

    /// All other members, whether they vote or not, except a witness: it has no engine.
    pub(in crate::engine) fn peers(&self) -> Vec<NodeId> {
        let members = self.index.members().servers();
        members.map(|member| member.id).filter(|peer| *peer != self.me).collect()
    }

    /// Offers the file of a row to all other nodes, unless it is on offer already.
    pub(in crate::engine) fn offer(&mut self, id: LocalId, row: &Placed) -> Result<(), Fatal> {
        if self.needs_database_copy(row) {
            // The file of an SQLite database in use may be torn or lack commits. Only a consistent copy is offered.
            return self.copy_database_again(id);
        }
        let peers = self.peers();
        let quorum = self.quorum();
        self.offer_to(id, row, Reading::InPlace, peers, quorum).map(drop)
    }

    /// Offers the file of a row to these peers. Returns the ticket, or `None` if no offer begins: one is under way
    /// already, or the file is gone or has no path now.
    pub(in crate::engine) fn offer_to(
        &mut self,
        id: LocalId,
        row: &Placed,
        reading: Reading,
        peers: Vec<NodeId>,
        quorum: Quorum,
    ) -> Result<Option<Ticket>, Fatal> {
        let Some(seen) = &row.seen else { return Ok(None) };
        if let Some(offer) = self.pending.offer(id) {
            // An offer of the unchanged file goes on; that of a changed one would bring outdated bytes. The change time
            // counts too, since a program may have written and set the modification time back.
            // `holders` is set once the offer has had its majority. The caller then asks because that is of no use: the
            // members have changed, or the majority has another content. The worker may report nothing more, so a new
            // offer is necessary.
            if offer.stat.same_to_ctime(&seen.stat) && offer.holders.is_none() {
                return Ok(None);
            }
            self.drop_offer(offer.ticket);
        }
        let Some(path) = self.path_of_row(id)? else {
            // Its directory is in quarantine, where files cannot be offered. It may wait there for a name that is freed
            // only when this file is sent. An open request to the watcher makes the engine bring such a directory back
            // into the folder under a temporary name (`inbound/out_of_sight.rs`).
            return self.ask_examine(row.parent, &row.name).map(|()| None);
        };
        // A corrupt file must not spread, so a sound copy in staging is offered in its place. `sound_copy` is `None`
        // for a healthy file, and while there is no such copy. A draft waits for that copy before it asks for the
        // offer.
        let (file, expect) = match self.sound_copy(id, row) {
            Some((name, stat)) => (OfferedFile::Staged(name), stat),
            None => (OfferedFile::Live(path), seen.stat),
        };
        let ticket = self.contents.new_ticket();
        self.pending.begin_offer(id, ticket, seen.stat);
        // Later changes now wait for this file.
        self.goes_out(id)?;
        // The former version, from which the receivers may build this one.
        let basis = basis_of(&self.index, row)?;
        let request = OfferRequest { ticket, file, expect, reading, basis, peers, quorum };
        self.out.push_back(Outgoing::Content(ContentCommand::Offer(request)));
        Ok(Some(ticket))
    }

    /// The members changed, or the servers that the leader goes on without. So all offers need another majority and go to other nodes.
    pub(in crate::engine) fn regroup_offers(&mut self) {
        let quorum = self.quorum();
        let peers = self.peers();
        let tickets = self.pending.tickets();
        // Some offers have no peers, and only serve to hash a file on this node. They must stay that way. With peers,
        // all other nodes would copy a file that the log probably has already.
        let offered: Vec<_> = tickets.filter(|ticket| !self.is_hashed_locally(*ticket)).collect();
        for ticket in offered
            .into_iter()
            .chain(self.transaction_tickets())
            .chain(self.cuts.sending.regroup(&self.quorum()))
        {
            let peers = peers.clone();
            let quorum = quorum.clone();
            let regroup = ContentCommand::Regroup { ticket, peers, quorum };
            self.out.push_back(Outgoing::Content(regroup));
        }
    }

    /// Ends the offer of a row because its content is not needed any more.
    pub(in crate::engine) fn cancel_offer(&mut self, id: LocalId) {
        if let Some(offer) = self.pending.offer(id) {
            self.drop_offer(offer.ticket);
        }
    }

    /// After a row was compared with the log: ends its offer unless the row is still ahead of the log with that
    /// content. Once a majority holds a content, the worker may report nothing more, and a useless offer would seem to
    /// be on its way for ever.
    pub(in crate::engine) fn end_idle_offer(&mut self, id: LocalId, row: &Placed, is_ahead: bool) {
        // The count of interrupted offers, which decides that a file is sent from a copy, ends when the log has the
        // file as it is. If the log only has a snapshot, a private copy of a file that keeps changing, the count is
        // still needed.
        if !is_ahead && self.contents.snapshots.get(id).is_none() {
            self.contents.changing.forget(id);
        }
        // The change time is left out here, so a majority that holds the content outlasts a rename or `chmod`. That is
        // safe: a proposal uses a majority only if it holds the row's content. An offer without a majority is begun
        // anew at the next call of `offer_to`. `same_inode` is redundant, since the second test includes it.
        let is_the_same =
            self.pending.offer(id).zip(row.seen.as_ref()).is_some_and(|(offer, seen)| {
                seen.stat.same_inode(&offer.stat) && seen.stat.same_content_hint(&offer.stat)
            });
        // The offer of a snapshot is meant to survive changes of the file. Any other offer of a replaced or changed
        // file would bring bytes that the row no longer proposes.
        let is_needed = is_ahead && (is_the_same || self.contents.snapshots.is_on_offer(id));
        if !is_needed {
            self.cancel_offer(id);
        }
        let is_small = row.seen.as_ref().is_some_and(|seen| seen.stat.size <= INLINE_BYTES_MAX);
        // No large content is to come from this row, so later changes must stop waiting for one. A small file can still
        // be on offer, as the copy of a database, and is then awaited like a large one.
        if !is_ahead || (is_small && !self.pending.is_offered(id)) {
            self.order.content_is_sent(id);
        }
    }

    /// Gives up an offer. If its row is in flight, the peers keep the content until the outcome is known.
    pub(super) fn drop_offer(&mut self, ticket: Ticket) {
        self.end_reading(ticket);
        let Some(id) = self.pending.row_of(ticket) else { return };
        if self.pending.is_in_flight(id) {
            return self.end_proposed_offer(id);
        }
        self.settle_offer(id);
    }

    /// Ends the offer of a row at once. All entries that may name its content must have been applied.
    pub(in crate::engine) fn settle_offer(&mut self, id: LocalId) {
        if let Some(ticket) = self.take_offer(id) {
            self.end_ticket(ticket);
        }
    }

    /// Removes all that the engine knows of the offer of a row. The worker is not told.
    fn take_offer(&mut self, id: LocalId) -> Option<Ticket> {
        let ticket = self.pending.end_offer(id)?;
        self.contents.transfers.offer_over(id);
        self.order.offer_over(id);
        self.contents.snapshots.offer_over(id);
        Some(ticket)
    }

    /// Ends the offer of a row that a proposal without a known outcome names. The peers keep the content until the
    /// outcome is known.
    pub(super) fn end_proposed_offer(&mut self, id: LocalId) {
        let ticket = self.take_offer(id);
        self.contents.undecided_offers.extend(ticket);
    }

    /// Ends the offers that waited for a proposal of this node, which is decided.
    pub(in crate::engine) fn settle_undecided_offers(&mut self) {
        for ticket in std::mem::take(&mut self.contents.undecided_offers) {
            self.end_ticket(ticket);
        }
    }

    /// Tells the worker that an offer is over. The peers keep its content until they have applied and placed the
    /// entries up to the current one, since any of those may name it.
    pub(in crate::engine) fn end_ticket(&mut self, ticket: Ticket) {
        let after = self.index.position().index;
        self.out.push_back(Outgoing::Content(ContentCommand::End { ticket, after }));
    }

    /// The content worker could not read an offered file as it was seen.
    pub(super) fn offer_failed(&mut self, ticket: Ticket) -> Result<(), Fatal> {
        // If the ticket is that of a client's write, the write is refused. Cuts have taken the event for their own
        // tickets already.
        self.part_failed(ticket);
        // If the file was only being hashed on this node, that is over too.
        self.end_reading(ticket);
        let Some(id) = self.pending.row_of(ticket) else { return Ok(()) };
        self.drop_offer(ticket);
        if self.row(id)?.is_some_and(|row| row.seen.is_none()) {
            // The file is known to be gone. A look at its name could only report another file, and would not get this
            // deletion sent.
            return self.settle(id);
        }
        // The file has probably changed, so nothing is proposed until the watcher has seen it again.
        self.pending.unqueue(id);
        self.look_again(id)
    }

    /// A peer cannot take an offered content.
    pub(in crate::engine) fn offer_refused(
        &mut self,
        ticket: Ticket,
        peer: NodeId,
        reason: OfferRefusal,
    ) -> Result<(), Fatal> {
        let Some(id) = self.pending.row_of(ticket) else { return Ok(()) };
        let is_new = self.contents.transfers.refuse(id, peer, reason);
        // The peer is asked every few seconds, so only a new reason is logged. A busy peer is normal in a burst.
        if is_new && reason != OfferRefusal::Busy && self.may_log() {
            let name = self.member_name(peer);
            let why = words(reason);
            let path = self.path_of_row(id)?.unwrap_or_default();
            log::warn!("event=content_refused path=\"{path}\" peer={name} reason=\"{why}\"");
        }
        Ok(())
    }

    /// Why the content of a row is still on offer, as a text that follows a path and a colon.
    pub(in crate::engine) fn why_on_offer(&self, id: LocalId) -> String {
        let mut lines = Vec::new();
        for (peer, reason) in self.contents.transfers.refusals(id) {
            lines.push(format!("{} {}", self.member_name(peer), words(reason)));
        }
        if lines.is_empty() {
            return "being transferred to the other hosts".to_owned();
        }
        format!("waiting until a majority of the hosts can store it: {}", lines.join(", "))
    }

    pub(in crate::engine) fn member_name(&self, id: NodeId) -> String {
        let members = &self.index.members().members;
        let found = members.iter().find(|member| member.id == id);
        found.map_or_else(|| id.to_string(), |member| member.name.clone())
    }
}
