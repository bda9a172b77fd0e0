//! Transactions with contents too large for an entry. These contents go to a majority of disks first, like any large
//! file, so that a committed entry never names bytes that one failed disk could take away.
//!
//! The client has written each content as a *draft*, a file in staging. The content worker takes the draft over and
//! *offers* it to the other nodes, under a *ticket*. It lies in staging under its hash, synced, here and on the other
//! nodes, before the entry that names it is proposed. So this node places it in the same way as the others.

use std::collections::{BTreeMap, BTreeSet};

use pickbox_raft_core::ids::NodeId;
use pickbox_types::files::{FileAnswer, FileRefusal, Transaction};
use pickbox_types::op::{Change, Incoming, Op, Outcome};
use pickbox_types::record::Body;
use pickbox_types::requests::{Answer, Request};

use crate::contents::message::OfferRefusal;
use crate::contents::{ContentCommand, OfferRequest, OfferedFile, Reading, Ticket};
use crate::engine::clients::pending_transactions::{
    FileContent, Part, PendingTransaction, StagedFile,
};
use crate::engine::outbound::api_write::{ApiWrite, Sent};
use crate::engine::ports::Outgoing;
use crate::engine::state::Engine;

/// Transactions that wait for their contents; one more is answered `Busy`.
const AHEAD_MAX: usize = 256;
/// A transaction that waits for its contents is refused after this time without a leader.
const LEADERLESS_MS: u64 = 10_000;

impl Engine {
    /// Offers the large contents to the other nodes. The transaction is proposed when a majority has them.
    pub(in crate::engine) fn offer_transaction(
        &mut self,
        request: Request,
        asked: Transaction<FileContent>,
    ) {
        if self.clients.drafts.ahead.len() >= AHEAD_MAX {
            self.drop_contents(&asked);
            return (request.reply)(Answer::Busy);
        }
        let mut parts = BTreeMap::new();
        let mut drafts = Vec::new();
        let asked = asked.map(|content| match content {
            FileContent::Here(new) => Ok(new),
            FileContent::Large(file, attributes) => {
                drafts.push(file.name.clone());
                let ticket = self.offer_draft(file);
                parts.insert(ticket, None);
                Err((ticket, attributes))
            }
        });
        let refused = BTreeSet::new();
        self.clients.drafts.ahead.push(PendingTransaction {
            request,
            asked,
            parts,
            refused,
            drafts,
        });
    }

    fn offer_draft(&mut self, file: StagedFile) -> Ticket {
        let ticket = self.contents.new_ticket();
        let peers = self.peers();
        let quorum = self.quorum();
        let StagedFile { name, stat: expect } = file;
        let request = OfferRequest {
            ticket,
            file: OfferedFile::Draft(name),
            expect,
            // No client can write to the draft any more, so it needs no private copy.
            reading: Reading::InPlace,
            basis: None,
            peers,
            quorum,
        };
        self.out.push_back(Outgoing::Content(ContentCommand::Offer(request)));
        ticket
    }

    /// Removes the files of a transaction that is refused.
    pub(in crate::engine) fn drop_contents(&self, asked: &Transaction<FileContent>) {
        asked.contents().for_each(|content| self.drop_content(content));
    }

    pub(super) fn drop_content(&self, content: &FileContent) {
        if let FileContent::Large(file, _) = content
            && let Err(error) = self.disk.staging.unlink(&file.name)
        {
            log::warn!("event=draft_left error=\"{error}\"");
        }
    }

    /// Notes that a majority holds an offered content. Returns whether the content belongs to a transaction.
    pub(in crate::engine) fn part_is_held(&mut self, ticket: Ticket, large: &Part) -> bool {
        // The transaction is queued already, and this updates the holders, as after `recheck_holders`. This node was a
        // holder before it was queued, so that is not checked again.
        if let Some(part) = self.outbound.api_writes.part_mut(ticket) {
            part.clone_from(large);
            return true;
        }
        let mut ahead = self.clients.drafts.ahead.iter_mut().map(|ahead| &mut ahead.parts);
        let Some(part) = ahead.find_map(|parts| parts.get_mut(&ticket)) else { return false };
        // This node places the file from its own copy, so it must be a holder. Other nodes may form a majority first.
        // Until it is a holder too, the part counts as not held. The worker reports again with each further holder.
        *part = Some(large.clone()).filter(|large| large.holders.contains(&self.me));
        true
    }

    /// Queues the transactions whose contents are on a majority for the next proposal.
    pub(in crate::engine) fn queue_large_transactions(&mut self) {
        // They could not be proposed now. So they stay here, where they outlast a longer time without a leader than
        // queued writes do.
        if !self.knows_leader() {
            return;
        }
        // `is_whole`: each content is on some majority. `joins` checks later that it is the same one.
        let whole: Vec<PendingTransaction> =
            self.clients.drafts.ahead.extract_if(.., |ahead| ahead.is_whole()).collect();
        for PendingTransaction { request, asked, parts, .. } in whole {
            let large: BTreeMap<Ticket, Part> =
                parts.into_iter().filter_map(|(ticket, part)| Some((ticket, part?))).collect();
            let asked = asked.map(|content| match content {
                Ok(new) => new,
                Err((ticket, attributes)) => {
                    let part = large.get(&ticket);
                    assert!(part.is_some(), "every part of it is held");
                    let body = part.map_or(Body::Directory, |part| Body::File {
                        size: part.size,
                        content: part.content,
                    });
                    Incoming { body, attributes, inline: None }
                }
            });
            let write = ApiWrite::new(request, Op::Transact(asked));
            self.take_write(ApiWrite { large, ..write });
        }
    }

    /// Whether a write may join a proposal, whose large contents must all be on one and the same majority. `holders`
    /// are the nodes that hold all of them so far, with `None` for all nodes; they are narrowed if the write joins. A
    /// proposal has only one list of holders, and the leader refuses it as a whole if those are no majority. A write
    /// without large contents always joins. One that does not join stays queued, and lets later writes pass. If its own
    /// contents are on different majorities, it waits for further holders.
    pub(in crate::engine) fn joins(
        &self,
        write: &ApiWrite,
        holders: &mut Option<BTreeSet<NodeId>>,
    ) -> bool {
        let mut common = holders.clone();
        for part in write.large.values() {
            common = Some(match common {
                None => part.holders.clone(),
                Some(others) => others.intersection(&part.holders).copied().collect(),
            });
        }
        let is_enough = common.as_ref().is_none_or(|common| self.is_majority(common));
        if is_enough {
            *holders = common;
        }
        is_enough
    }

    /// Answers a write that will not be proposed, or not again, and ends the offers of its contents when that is safe.
    pub(in crate::engine) fn end_write(&mut self, mut write: ApiWrite, answer: Answer) {
        let tickets = std::mem::take(&mut write.large).into_keys();
        if write.sent == Sent::Never {
            for ticket in tickets {
                self.end_ticket(ticket);
            }
        } else {
            // It was proposed before and may yet commit, so its contents have to stay available until that is known.
            // Otherwise the log could name bytes that no node has any more.
            self.contents.undecided_offers.extend(tickets);
        }
        write.refuse(answer);
    }

    /// Asks again which nodes hold the contents of a write whose proposal the log did not take. The members may have
    /// changed, so the former holders may be no majority.
    pub(in crate::engine) fn recheck_holders(&mut self, write: &mut ApiWrite) {
        for (ticket, part) in &mut write.large {
            // Without holders, the write joins no proposal until the answer is here.
            part.holders.clear();
            // The offers in that list are ended when the next proposal is decided, but this write still needs its own.
            self.contents.undecided_offers.retain(|undecided| undecided != ticket);
            let ticket = *ticket;
            let peers = self.peers();
            let quorum = self.quorum();
            let regroup = ContentCommand::Regroup { ticket, peers, quorum };
            self.out.push_back(Outgoing::Content(regroup));
        }
    }

    /// Keeps the large contents of this node's committed transactions in staging until they are placed. A fetch does
    /// that: it finds the content here and claims it, whereas the worker removes an unclaimed one when its offer ends.
    /// The sweep of staging releases it once no file needs it, also if it is never placed.
    pub(in crate::engine) fn claim_large(&mut self, change: &Change, outcomes: &[Outcome]) {
        for (op, outcome) in change.ops.iter().zip(outcomes) {
            // Other operations bring contents from the folder, where they are already. A refused transaction has
            // nothing to place.
            if !matches!((op, outcome), (Op::Transact(_), Outcome::Transacted)) {
                continue;
            }
            // An inline content came in the entry itself, and is not in staging.
            for (_, new) in op.brings().filter(|(_, new)| new.inline.is_none()) {
                if let Body::File { size, content } = new.body {
                    // The list of nodes to ask first is empty, since the content is here.
                    self.fetch_from(content, size, Vec::new());
                }
            }
        }
    }

    /// Notes that a node cannot take a content. The transaction is refused if the other nodes are no majority: it has
    /// no timeout while there is a leader, so it would wait for as long as their disks are full or failing. Nothing
    /// was proposed yet, so the client can safely send the transaction again.
    pub(in crate::engine) fn part_is_refused(
        &mut self,
        ticket: Ticket,
        peer: NodeId,
        why: OfferRefusal,
    ) {
        let quorum = self.quorum();
        let of = |ahead: &&mut PendingTransaction| ahead.parts.contains_key(&ticket);
        // The ticket may be that of a file of the folder, or of a write that is queued already. A refusal does not end
        // a queued write.
        let Some(ahead) = self.clients.drafts.ahead.iter_mut().find(of) else { return };
        // Refusals add up over all contents of the transaction, because one and the same majority must hold them all
        // (see `joins`). None is taken back, and `why` only gives the words. For a node that is merely busy, that is
        // stricter than necessary: it might have taken the content later.
        ahead.refused.insert(peer);
        if !quorum.satisfied(|node| !ahead.refused.contains(&node)) {
            let words = format!(
                "{} {}",
                self.member_name(peer),
                crate::engine::outbound::transfers::words(why)
            );
            self.end_large_transaction(ticket, &Answer::Unavailable(words));
        }
    }

    /// Refuses the transaction of a content that the worker could not read as it was offered. Whatever the cause, the
    /// draft is gone then, so the answer is `NoDraft`.
    pub(in crate::engine) fn part_failed(&mut self, ticket: Ticket) {
        self.end_large_transaction(ticket, &Answer::File(FileAnswer::Not(FileRefusal::NoDraft)));
    }

    fn end_large_transaction(&mut self, ticket: Ticket, answer: &Answer) {
        let of = |ahead: &mut PendingTransaction| ahead.parts.contains_key(&ticket);
        let ended: Vec<PendingTransaction> = self.clients.drafts.ahead.extract_if(.., of).collect();
        self.answer_large_transaction(ended, answer);
    }

    fn answer_large_transaction(&mut self, ended: Vec<PendingTransaction>, answer: &Answer) {
        for PendingTransaction { request, parts, drafts, .. } in ended {
            for part in parts.into_keys() {
                self.end_ticket(part);
            }
            for name in drafts {
                // Most files were taken over; this removes those that were not.
                let _ = self.disk.staging.unlink(&name);
            }
            (request.reply)(answer.clone());
        }
    }

    /// Refuses the transactions that wait while there is no leader. They have no other timeout, so their clients would
    /// wait until a majority is back.
    pub(in crate::engine) fn large_transactions_tick(&mut self) {
        // The test for an empty list only saves work.
        if !self.clients.drafts.ahead.is_empty() && self.has_no_leader_for(LEADERLESS_MS) {
            self.give_up_large_transactions(&Answer::NoQuorum);
        }
    }

    /// Refuses all transactions that wait for their contents.
    pub(in crate::engine) fn give_up_large_transactions(&mut self, answer: &Answer) {
        let ended = std::mem::take(&mut self.clients.drafts.ahead);
        self.answer_large_transaction(ended, answer);
    }

    /// The offers of transactions.
    pub(in crate::engine) fn transaction_tickets(&self) -> Vec<Ticket> {
        let ahead = self.clients.drafts.ahead.iter().flat_map(|ahead| ahead.parts.keys());
        let queued = self.outbound.api_writes.tickets();
        ahead.chain(queued).copied().collect()
    }
}
