//! Elections: pre-votes, votes, the leader's lease, and taking over on request.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use crate::backoff::Backoff;
use crate::event::{Fatal, RoleReason};
use crate::ids::{IoSeq, LogPosition, NodeId, Term};
use crate::log::HardState;
use crate::machine::{Core, PreVote};
use crate::message::{Ballot, Body, VoteAnswer};
use crate::quorum::VoteResult;
use crate::role::{Candidate, Follower, KnownLeader, RoleState};
use crate::time::Time;

/// The shortest election timeout in round trips: one for the pre-vote, one for the vote, the rest
/// for syncs.
const ROUND_TRIPS: u32 = 4;
/// The election timeouts for which a refusal by the witness is current. A candidate asks again sooner.
const REFUSAL_LASTS: u32 = 4;

impl Core {
    /// The election timeout: the configured one, but no shorter than an election takes.
    pub(crate) fn election_timeout(&self) -> Duration {
        self.config.election_timeout.max(self.round_trip.saturating_mul(ROUND_TRIPS))
    }

    /// A random time between T and 2T from now, so that ties are broken. With a slow disk it is one
    /// T later, so that other nodes lead.
    pub(crate) fn draw_deadline(&mut self) -> Time {
        self.draw_deadline_after(self.election_timeout())
    }

    /// The same for the outcome of an election, which gets longer after late answers.
    fn draw_election_deadline(&mut self) -> Time {
        self.draw_deadline_after(self.backoff.stretch(self.election_timeout(), self.now))
    }

    fn draw_deadline_after(&mut self, timeout: Duration) -> Time {
        let spread = self.draw(timeout);
        let grace = if self.is_disk_slow() { self.election_timeout() } else { Duration::ZERO };
        self.now.after(timeout).after(spread).after(grace)
    }

    fn draw(&mut self, below: Duration) -> Duration {
        let micros = u64::try_from(below.as_micros()).unwrap_or(u64::MAX);
        Duration::from_micros(self.random.below(micros))
    }

    /// At the end of each step: elections return to normal once a leader has committed an entry of this term.
    pub(crate) fn end_backoff(&mut self) {
        if self.leader().is_some() && self.log.term_at(self.commit) == Some(self.hard_state.term) {
            self.backoff = Backoff::default();
        }
    }

    /// Whether this node has no leader, and the witness has just refused to vote for it.
    #[must_use]
    pub fn is_refused_by_witness(&self) -> bool {
        let lasts = self.election_timeout() * REFUSAL_LASTS;
        self.leader().is_none() && self.witness_refused.is_some_and(|at| self.now.since(at) < lasts)
    }

    pub(crate) fn on_election_timeout(&mut self, deadline: Time) {
        if self.awaits_winner() {
            self.backoff.on_timeout(self.hard_state.term);
        }
        // A tick this late means that the process was suspended. Messages from the leader may be
        // waiting, so they are read before this node campaigns.
        let late = self.now.since(deadline) > self.config.heartbeat_interval;
        // Nobody can answer a vote that has not left, and another term would wait for the same disk.
        if (late && !self.is_only_voter()) || self.is_storing_vote() {
            let deadline = self.draw_deadline();
            self.set_deadline(deadline);
        } else if self.may_campaign() && !self.is_superseded {
            let ballot = match self.config.pre_vote {
                PreVote::On => Ballot::Pre,
                PreVote::Off => Ballot::Real,
            };
            self.campaign(ballot, RoleReason::ElectionTimeout);
        } else {
            self.become_follower(None, RoleReason::ElectionTimeout);
        }
    }

    /// Whether this node has voted in this term, and knows no winner.
    fn awaits_winner(&self) -> bool {
        self.hard_state.voted_for.is_some() && self.leader().is_none()
    }

    /// Whether its vote is not durable yet. The vote leaves only then, and so do a candidate's requests.
    pub(crate) fn is_storing_vote(&self) -> bool {
        self.awaits_winner() && self.journal.hard_state > self.journal.durable()
    }

    /// This node's vote has become durable. If that took all the time of the election, the time begins anew.
    pub(crate) fn on_vote_stored(&mut self) {
        if self.backoff.on_answer(self.hard_state.term, self.now) {
            let deadline = self.draw_election_deadline();
            self.set_deadline(deadline);
        }
    }

    fn set_deadline(&mut self, deadline: Time) {
        match &mut self.role {
            RoleState::Follower(follower) => follower.deadline = deadline,
            RoleState::Candidate(candidate) => candidate.deadline = deadline,
            RoleState::Leader(_) => {}
        }
    }

    /// Whether this node may campaign: it is a voter and no witness, its disk works, and its state machine reaches
    /// the log and needs no whole state.
    fn may_campaign(&self) -> bool {
        let whole = self.apply_queue.emitted() >= self.log.base().index
            && self.apply_queue.awaiting.is_none();
        whole && !self.config.id.is_witness() && !self.is_disk_stalled() && self.may_be_needed()
    }

    /// Whether this node is a voter, or was one before the last change and does not know that
    /// change to be committed. In the latter case it may be the only node that has the change, and
    /// then no other can be elected. Its own vote does not count (thesis, 4.2.2).
    fn may_be_needed(&self) -> bool {
        let at = self.log.members_index();
        let was_voter = || self.log.members_at(at.previous()).is_voter(self.config.id);
        self.log.members().is_voter(self.config.id) || (at > self.commit && was_voter())
    }

    fn campaign(&mut self, ballot: Ballot, reason: RoleReason) {
        self.leave_role();
        let own_vote = if ballot == Ballot::Pre {
            IoSeq::ZERO
        } else {
            let term = self.hard_state.term.next();
            self.write_hard_state(HardState { term, voted_for: Some(self.config.id) })
        };
        // A pre-vote costs nothing, so it is repeated sooner than a vote.
        let half = self.election_timeout() / 2;
        let deadline = match ballot {
            Ballot::Pre => {
                let spread = self.draw(half);
                self.now.after(half).after(spread)
            }
            Ballot::Real | Ballot::Handover => self.draw_election_deadline(),
        };
        let overdue = match &mut self.role {
            RoleState::Candidate(former) if ballot == Ballot::Pre => match former.ballot {
                Ballot::Pre => former.overdue.take(),
                Ballot::Real | Ballot::Handover => Some(Box::new(former.clone())),
            },
            _ => None,
        };
        self.role = RoleState::Candidate(Candidate {
            ballot,
            votes: Vec::new(),
            own_vote,
            began: self.now,
            deadline,
            overdue,
        });
        self.announce(reason);
        let last = self.log.last();
        let voters: Vec<NodeId> = self.log.members().everyone().collect();
        for voter in voters {
            if voter != self.config.id && self.log.members().is_voter(voter) {
                self.send(voter, Body::Vote { ballot, last });
            }
        }
        self.count_votes();
    }

    /// A request for a vote in this term, or for a pre-vote in the next.
    pub(crate) fn on_vote(&mut self, from: NodeId, ballot: Ballot, last: LogPosition) {
        let ours = self.log.last();
        let up_to_date = (last.term, last.index) >= (ours.term, ours.index);
        let free = match ballot {
            Ballot::Pre => !self.is_bound_by_lease(ballot),
            Ballot::Real | Ballot::Handover => match self.hard_state.voted_for {
                Some(chosen) => chosen == from,
                None => self.leader().is_none(),
            },
        };
        let granted = up_to_date && free;
        if granted && ballot != Ballot::Pre {
            self.grant(from);
        }
        let verdict = if granted { VoteAnswer::Granted } else { VoteAnswer::Refused };
        self.send(from, Body::VoteReply { ballot, verdict });
    }

    fn grant(&mut self, to: NodeId) {
        if self.hard_state.voted_for.is_none() {
            let term = self.hard_state.term;
            self.write_hard_state(HardState { term, voted_for: Some(to) });
        }
        let deadline = self.draw_election_deadline();
        if let RoleState::Follower(follower) = &mut self.role {
            follower.deadline = deadline;
        }
    }

    /// Returns from a pre-vote to the election whose time had run out, if this is a new answer to it. Otherwise a voter
    /// that always takes longer than the timeout would never elect anybody.
    fn resume_election(&mut self, from: NodeId, ballot: Ballot) {
        let RoleState::Candidate(candidate) = &mut self.role else { return };
        let is_awaited = |election: &mut Box<Candidate>| {
            election.ballot == ballot && election.votes.iter().all(|(voter, _)| *voter != from)
        };
        let Some(election) = candidate.overdue.take_if(is_awaited) else { return };
        let deadline = self.draw_election_deadline();
        self.role = RoleState::Candidate(Candidate { deadline, ..*election });
        self.announce(RoleReason::LateVote);
    }

    pub(crate) fn on_vote_reply(&mut self, from: NodeId, ballot: Ballot, verdict: VoteAnswer) {
        if from.is_witness() && matches!(self.role, RoleState::Candidate(_)) {
            self.witness_refused = (verdict == VoteAnswer::Refused).then_some(self.now);
        }
        self.resume_election(from, ballot);
        let RoleState::Candidate(candidate) = &mut self.role else { return };
        if candidate.ballot != ballot || candidate.votes.iter().any(|(voter, _)| *voter == from) {
            return;
        }
        if self.log.members().is_voter(from) {
            candidate.votes.push((from, verdict));
            self.count_votes();
        }
    }

    /// Counts the votes. This node's own vote counts once it is durable.
    pub(crate) fn count_votes(&mut self) {
        let RoleState::Candidate(candidate) = &self.role else { return };
        let own = (candidate.own_vote <= self.journal.durable()).then_some(VoteAnswer::Granted);
        let tally = self.log.members().tally(|voter| {
            if voter == self.config.id {
                return own;
            }
            let vote = candidate.votes.iter().find(|(from, _)| *from == voter);
            vote.map(|(_, verdict)| *verdict)
        });
        match (tally, candidate.ballot) {
            (VoteResult::Open, _) => {}
            (VoteResult::Won, Ballot::Pre) => self.campaign(Ballot::Real, RoleReason::PreElected),
            (VoteResult::Won, Ballot::Real | Ballot::Handover) => {
                self.become_leader(self.now.since(candidate.began));
            }
            (VoteResult::Lost, _) => self.become_follower(None, RoleReason::Lost),
        }
    }

    /// The leader asks this node to take over.
    pub(crate) fn on_timeout_now(&mut self, from: NodeId) {
        if self.leader() == Some(from) && self.may_campaign() {
            self.campaign(Ballot::Handover, RoleReason::Handover);
        }
    }

    /// Whether the lease of a recently heard leader forbids this kind of vote.
    pub(crate) fn is_bound_by_lease(&self, ballot: Ballot) -> bool {
        if ballot == Ballot::Handover {
            return false;
        }
        match &self.role {
            // A leader steps down by itself when it loses contact with the majority.
            RoleState::Leader(_) => true,
            RoleState::Candidate(_) => false,
            RoleState::Follower(follower) => {
                let heard = follower.leader.and_then(|leader| leader.at);
                heard.is_some_and(|at| self.now < at.after(self.election_timeout()))
            }
        }
    }

    /// Adopts a higher term, whose leader is not known yet.
    pub(crate) fn adopt_term(&mut self, term: Term) {
        assert!(term > self.hard_state.term, "only a higher term is adopted");
        self.write_hard_state(HardState { term, voted_for: None });
        self.become_follower(None, RoleReason::HigherTerm);
    }

    pub(crate) fn become_follower(&mut self, leader: Option<NodeId>, reason: RoleReason) {
        self.leave_role();
        let deadline = self.draw_deadline();
        let leader = leader.map(|from| KnownLeader { from, at: Some(self.now) });
        self.role = RoleState::Follower(Follower { leader, deadline, signalled: self.now });
        self.announce(reason);
    }

    /// Called for a message that only a leader sends. Returns whether the sender is the leader of
    /// this term.
    pub(crate) fn hear_leader(&mut self, from: NodeId) -> bool {
        let known = self.leader();
        if let Some(first) = known.filter(|leader| *leader != from) {
            let term = self.hard_state.term;
            self.halt(Fatal::TwoLeaders { term, first, second: from });
            return false;
        }
        let deadline = self.draw_deadline();
        match &mut self.role {
            RoleState::Follower(follower) => {
                follower.leader = Some(KnownLeader { from, at: Some(self.now) });
                follower.deadline = deadline;
                self.announce(RoleReason::LeaderHeard);
            }
            RoleState::Candidate(_) | RoleState::Leader(_) => {
                self.become_follower(Some(from), RoleReason::LeaderHeard);
            }
        }
        if known.is_none() {
            self.on_new_leader(from);
        }
        true
    }

    /// Part of a message has arrived. If the leader sends it, it is alive, and gets a sign of life
    /// from this node, which cannot answer yet.
    pub(crate) fn on_arriving(&mut self, from: NodeId) {
        self.hear_peer(from);
        let deadline = self.draw_deadline();
        let RoleState::Follower(follower) = &mut self.role else { return };
        // After the connection broke, leftover bytes in the kernel do not show that the process is
        // alive.
        if !follower.leader.is_some_and(|heard| heard.from == from && heard.at.is_some()) {
            return;
        }
        follower.leader = Some(KnownLeader { from, at: Some(self.now) });
        follower.deadline = deadline;
        if self.now >= follower.signalled.after(self.config.heartbeat_interval) {
            follower.signalled = self.now;
            // To the leader this means only that the node is alive and votes for no other one.
            self.send(from, Body::VoteReply { ballot: Ballot::Pre, verdict: VoteAnswer::Refused });
        }
    }

    pub(crate) fn hear_peer(&mut self, id: NodeId) {
        if let RoleState::Leader(leader) = &mut self.role
            && let Some(peer) = leader.peer_mut(id)
        {
            peer.heard = self.now;
        }
    }

    /// The connection to a peer broke. If it was the leader, its process may have ended: campaign
    /// soon. The voters decide by their own leases whether it is gone.
    pub(crate) fn on_unreachable(&mut self, peer: NodeId) {
        let soon = self.draw(self.election_timeout() / 2);
        let soon = self.now.after(self.config.heartbeat_interval).after(soon);
        match &mut self.role {
            RoleState::Follower(follower) => {
                if let Some(leader) = follower.leader.as_mut().filter(|leader| leader.from == peer)
                {
                    leader.at = None;
                    follower.deadline = follower.deadline.min(soon);
                }
            }
            RoleState::Leader(leader) => {
                if let Some(peer) = leader.peer_mut(peer) {
                    peer.on_unreachable();
                }
            }
            RoleState::Candidate(_) => {}
        }
    }
}
