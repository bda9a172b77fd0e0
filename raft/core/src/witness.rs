//! The witness: a third voter for two servers, which stores nothing of the state machine.
//!
//! It is an ordinary follower that never campaigns. Its log has the index and term of each entry, and the lists of
//! members; every other entry is blank. That is all that a vote needs, so Raft's argument for safety holds.
//!
//! The leader decides when it gets an entry:
//!
//! - While the servers are a majority by themselves, it gets only what they have committed, and rarely. So it is never
//!   ahead of a server, and a slow link to it delays nothing.
//! - Otherwise the leader is *alone*. The witness then gets each entry as soon as the leader's disk has it, and its
//!   answer commits the entry. From then on it refuses its vote to the server that lacks the entry.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use crate::fitness::LinkTimer;
use crate::ids::{Index, NodeId};
use crate::log::{Content, Entry, Proposal};
use crate::machine::Core;
use crate::members::{Member, Members};
use crate::message::ProposalRefusal;
use crate::progress::Peer;
use crate::role::{Leader, RoleState};
use crate::time::Time;

/// So many voting servers survive the loss of one, and need no witness.
pub(crate) const SERVERS_WITHOUT_WITNESS: usize = 3;
/// The election timeouts for which a leader waits for a server before it goes on without it.
const PATIENCE: u32 = 2;
/// The election timeouts between two batches for a witness that is not needed: a minute by default.
const BATCH_INTERVAL: u32 = 120;

/// Whether a cluster with a witness would survive the loss of any one voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Redundancy {
    /// It would.
    Full,
    /// There is no second server that votes.
    OneServer,
    /// The leader has yet to place entries from before its election. Their contents may be on the other server only.
    LeaderCatchesUp,
    /// This server is away, or lacks entries or contents that another one has. It may be the leader itself.
    ServerBehind(NodeId),
    /// The witness is away, does not vote yet, or has not stored the present members.
    WitnessBehind,
    /// A takeover with the witness would not be in time: see [`Core::witness_unfitness`].
    WitnessUnfit,
}

/// What a leader knows of its witness. It stays at its default in a cluster without one.
#[derive(Clone, Debug, Default)]
pub(crate) struct WitnessFeed {
    /// The witness may be sent the entries up to here.
    pub(crate) released: Index,
    /// When the next batch is released; `None` before the first one.
    pub(crate) next_batch: Option<Time>,
    /// The entries up to here may be on one server only, or name contents that are.
    pub(crate) unshared: Index,
    /// This leader's first entry, or its newest list of members. Unlike [`Core::members_index`], it does not move when
    /// the log is compacted.
    pub(crate) settled: Index,
    /// The servers without which this leader goes on. Contents need not reach them before they are proposed.
    pub(crate) left_out: Vec<NodeId>,
    pub(crate) link: LinkTimer,
}

/// Whether a leader can count on a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Standing {
    /// It answers, and confirms entries in time.
    Prompt,
    /// It has not answered since the election, or since its connection broke. The witness stands in at once, or a
    /// takeover would wait. Contents still wait for the server, or each election would leave some on one disk.
    Awaited,
    /// It has been silent for too long, or has left an entry unconfirmed for too long.
    Absent,
}

/// How quickly a server confirms entries.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pace {
    /// The end of the log at some moment, if the server has not confirmed that yet, and the moment.
    pub(crate) owed: Option<(Index, Time)>,
    /// Whether it has taken too long, and has not caught up since.
    pub(crate) is_late: bool,
}

impl Pace {
    /// Takes the server's progress in a log that ends at `last`.
    fn observe(&mut self, matched: Index, last: Index, now: Time, patience: Duration) {
        if let Some((owed, since)) = self.owed {
            let is_overdue = now.since(since) >= patience;
            if matched < owed {
                self.is_late |= is_overdue;
                return;
            }
            // A server that needed long for these entries will need long for those that came meanwhile.
            self.is_late = is_overdue && matched < last;
        }
        self.owed = (matched < last).then_some((last, now));
    }
}

impl Peer {
    fn standing(&self, now: Time, patience: Duration) -> Standing {
        if self.pace.is_late || now >= self.heard.after(patience) {
            Standing::Absent
        } else if self.answered {
            Standing::Prompt
        } else {
            Standing::Awaited
        }
    }
}

impl Leader {
    /// The last entry that is on the disk of a server that can be elected later. `own` is what this leader's disk has.
    /// A witness with more would refuse its vote to every server.
    fn stored_for_election(&self, members: &Members, me: NodeId, own: Index) -> Index {
        // A power cut takes away what this disk lacks, and this server may be the only one that is left.
        if members.voting_servers().any(|id| id == me) {
            return own;
        }
        // A leader that is removed or demoted steps down for good, so one of those that stay must have the entry.
        let staying = members.voting_servers().filter_map(|id| self.peer(id));
        staying.map(|peer| peer.matched).max().unwrap_or_default().min(own)
    }
}

impl Members {
    /// The witness, whether it votes yet or not.
    #[must_use]
    pub fn witness(&self) -> Option<NodeId> {
        self.everyone().find(|id| id.is_witness())
    }

    /// The members that are no witness, whether they vote or not.
    pub fn servers(&self) -> impl Iterator<Item = &Member> + '_ {
        self.members.iter().filter(|member| !member.id.is_witness())
    }

    /// The voters of the incoming (or only) configuration that are no witness.
    pub fn voting_servers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.voters().filter(|id| !id.is_witness())
    }

    /// For the incoming and the outgoing configuration, the servers of which a majority must hold a content before a
    /// proposal names it. The second set is empty unless the voters are changing. The servers that the leader has
    /// `left_out` do not count where a witness stands in for them.
    #[must_use]
    pub fn holder_sets(&self, left_out: &[NodeId]) -> [Vec<NodeId>; 2] {
        [self.voters().collect(), self.outgoing_voters.clone()].map(|mut voters: Vec<NodeId>| {
            if voters.iter().any(|id| id.is_witness()) {
                voters.retain(|id| !id.is_witness() && !left_out.contains(id));
            }
            voters
        })
    }

    /// Whether these nodes are a majority of each of the [`Self::holder_sets`].
    fn are_enough_holders(&self, holders: &[NodeId], left_out: &[NodeId]) -> bool {
        let is_majority =
            |set: &[NodeId]| 2 * set.iter().filter(|id| holders.contains(id)).count() > set.len();
        let [incoming, outgoing] = self.holder_sets(left_out);
        is_majority(&incoming) && (!self.is_joint() || is_majority(&outgoing))
    }
}

impl Core {
    /// Whether any one voter could be lost now; `None` unless this node leads a cluster with a witness.
    #[must_use]
    pub fn redundancy(&self) -> Option<Redundancy> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let members = self.log.members();
        let witness = members.witness()?;
        if members.voting_servers().count() < 2 {
            return Some(Redundancy::OneServer);
        }
        // An earlier leader may have been alone with any entry before this one's first, and a server that has just
        // become a voter may still lack any content.
        let settled = leader.witness.settled;
        if self.apply_queue.placed() < leader.start.previous() {
            return Some(Redundancy::LeaderCatchesUp);
        }
        // What the witness was *sent* counts, not what it has confirmed: it may have stored that by now.
        let needed = settled.max(leader.witness.unshared);
        if let Some(server) = members.voting_servers().find(|id| !self.has_all(leader, *id, needed))
        {
            return Some(Redundancy::ServerBehind(server));
        }
        // During a change the former voters count too. And a witness that lacks the list may refuse a server's key.
        let is_ready = members.is_voter(witness)
            && !self.is_changing_members()
            && self.is_reachable(witness)
            && leader.peer(witness).is_some_and(|peer| peer.matched >= settled);
        Some(match self.witness_unfitness() {
            _ if !is_ready => Redundancy::WitnessBehind,
            Some(_) => Redundancy::WitnessUnfit,
            None => Redundancy::Full,
        })
    }

    /// The servers without which this leader goes on, since its witness stands in. Empty on any other node.
    #[must_use]
    pub fn left_out(&self) -> &[NodeId] {
        match &self.role {
            RoleState::Leader(leader) => &leader.witness.left_out,
            RoleState::Follower(_) | RoleState::Candidate(_) => &[],
        }
    }

    /// The last entry that this leader wants a peer to have now: the end of the log, except for a witness.
    #[must_use]
    pub fn last_for(&self, peer: NodeId) -> Index {
        match &self.role {
            RoleState::Leader(leader) if peer.is_witness() => leader.witness.released,
            _ => self.log.last().index,
        }
    }

    /// Checks that enough nodes hold the contents of a proposal that this leader is about to append.
    pub(crate) fn check_holders(&mut self, proposal: &Proposal) -> Result<(), ProposalRefusal> {
        let (RoleState::Leader(leader), Some(holders)) = (&mut self.role, &proposal.holders) else {
            return Ok(());
        };
        let members = self.log.members();
        let left_out = &leader.witness.left_out;
        if members.are_enough_holders(holders, left_out) {
            return Ok(());
        }
        // A witness also stands in for an origin whose disk is full, so that it can hand its last changes over. This
        // changes nothing in a cluster without a witness.
        if !members.are_enough_holders(holders, &[left_out.as_slice(), &[proposal.origin]].concat())
        {
            return Err(ProposalRefusal::NeedHolders);
        }
        leader.witness.unshared = self.log.last().index.next();
        Ok(())
    }

    /// Whether a server could go on in place of the others: it has the entries up to `needed`, and reports their
    /// contents as placed.
    fn has_all(&self, leader: &Leader, server: NodeId, needed: Index) -> bool {
        let Some(peer) = leader.peer(server) else {
            return self.journal.durable_index().min(self.apply_queue.placed()) >= needed;
        };
        peer.standing(self.now, self.patience()) == Standing::Prompt
            && peer.matched.min(peer.placed) >= needed
    }

    fn patience(&self) -> Duration {
        self.election_timeout() * PATIENCE
    }

    /// At the end of each step of a leader: decides whether it is alone, and sends the witness what it may have now.
    pub(crate) fn feed_witness(&mut self) {
        let patience = self.patience();
        let next_batch = self.now.after(self.election_timeout() * BATCH_INTERVAL);
        let is_stalled = self.is_disk_stalled();
        let RoleState::Leader(leader) = &mut self.role else { return };
        let members = self.log.members();
        if members.witness().is_none() {
            leader.witness.left_out.clear();
            return;
        }
        let last = self.log.last().index;
        let mut prompt = alloc::vec![self.config.id];
        let mut absent = Vec::new();
        for peer in leader.peers.iter_mut().filter(|peer| !peer.id.is_witness()) {
            peer.pace.observe(peer.matched, last, self.now, patience);
            match peer.standing(self.now, patience) {
                Standing::Prompt => prompt.push(peer.id),
                Standing::Awaited => {}
                Standing::Absent => absent.push(peer.id),
            }
        }
        let is_alone = !members.has_majority(|id| prompt.contains(&id));
        let stored =
            leader.stored_for_election(members, self.config.id, self.journal.durable_index());
        let listed = Some(self.log.members_index()).filter(|at| *at > self.log.base().index);
        let feed = &mut leader.witness;
        feed.settled = feed.settled.max(leader.start).max(listed.unwrap_or_default());
        let before = feed.released;
        if is_alone {
            absent.retain(|id| members.is_voter(*id));
            feed.left_out = absent;
            feed.unshared = last;
            // The other server may only be waiting for entries that this disk fails to read. This leader is about to
            // step down then, and a witness that was ahead of that server would refuse it its vote.
            feed.released = before.max(if is_stalled { stored.min(self.commit) } else { stored });
        } else {
            feed.left_out.clear();
            // A new leader and new members do not wait for the batch: see `Redundancy::WitnessBehind`. Nor does a
            // witness that has to catch up before it votes.
            let is_urgent = before < feed.settled
                || members.everyone().any(|id| id.is_witness() && !members.is_voter(id));
            if is_urgent || feed.next_batch.is_none_or(|due| self.now >= due) {
                // A committed entry is on both servers, unless it is within `unshared`.
                feed.released = before.max(self.commit);
                feed.next_batch = Some(next_batch);
            }
        }
        if feed.released > before {
            let witnesses: Vec<NodeId> = members.everyone().filter(|id| id.is_witness()).collect();
            for witness in witnesses {
                self.replicate(witness);
            }
        }
    }

    /// The entries from `from` to `through` as a witness gets them. They are made from the terms and the lists of
    /// members alone, so no proposal can reach it.
    pub(crate) fn blank_entries(&self, from: Index, through: Index) -> Vec<Arc<Entry>> {
        let blank = |index| {
            let term = self.log.term_at(index)?;
            let content =
                self.log.members_set_by(index).cloned().map_or(Content::Noop, Content::Members);
            Some(Arc::new(Entry { index, term, content }))
        };
        (from.get()..=through.get()).map(Index::new).map_while(blank).collect()
    }
}
