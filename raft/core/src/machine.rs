//! The consensus core: its state, the dispatch of events, and what all roles share.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use crate::apply_queue::ApplyQueue;
use crate::backoff::Backoff;
use crate::event::{CoreEvent, Fatal, LogOp, Output, RoleChange, RoleName, RoleReason};
use crate::fitness::DiskProof;
use crate::ids::{Index, IoSeq, LogPosition, NodeId, Term};
use crate::journal::Journal;
use crate::limits::ByteLimits;
use crate::log::{Content, Entry, HardState, Proposal};
use crate::log_view::LogView;
use crate::members::Members;
use crate::message::{Ballot, Body, Message, VoteAnswer};
use crate::progress::Peer;
use crate::random::Random;
use crate::reads::PendingRead;
use crate::restored::Restored;
use crate::role::{Follower, RoleState};
use crate::time::Time;

/// The settings of one node.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// This node.
    pub id: NodeId,
    /// The election timeout T. A voter that hears no leader campaigns after T to 2T, drawn anew
    /// each time.
    pub election_timeout: Duration,
    /// The interval between a leader's heartbeats. Well below T.
    pub heartbeat_interval: Duration,
    /// How long a leader's disk may hang. The leader hands over after half of this, and steps down
    /// after all of it, unless it is the only voter. A disk that is slow anyway gets longer.
    pub disk_stall_timeout: Duration,
    /// Whether to hold a pre-vote before an election.
    pub pre_vote: PreVote,
    /// Bounds on bytes.
    pub limits: ByteLimits,
    /// Seeds the random election timeouts. Different on each node and at each start.
    pub seed: u64,
}

impl Config {
    /// The default times: T = 500 ms, a heartbeat every 100 ms.
    #[must_use]
    pub const fn new(id: NodeId, seed: u64) -> Self {
        Self {
            id,
            election_timeout: Duration::from_millis(500),
            heartbeat_interval: Duration::from_millis(100),
            disk_stall_timeout: Duration::from_millis(1_500),
            pre_vote: PreVote::On,
            limits: ByteLimits::USUAL,
            seed,
        }
    }
}

/// Whether a node asks if it would be elected before it begins an election (thesis, 9.6). `Off` is
/// for tests, which compare with Raft without pre-votes and mix both.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum PreVote {
    /// It asks first, so a node that was cut off does not disturb the others when it returns.
    On,
    /// It begins a new term at once.
    Off,
}

/// The consensus state of one node.
#[derive(Debug, Clone)]
pub struct Core {
    pub(crate) config: Config,
    pub(crate) now: Time,
    /// See [`CoreEvent::Rested`].
    pub(crate) rested: Duration,
    pub(crate) random: Random,
    /// The measured time that a majority takes to answer.
    pub(crate) round_trip: Duration,
    pub(crate) backoff: Backoff,
    /// When the witness refused this node its vote, if that was its last answer.
    pub(crate) witness_refused: Option<Time>,
    /// Used only on a witness.
    pub(crate) proof: DiskProof,
    pub(crate) hard_state: HardState,
    pub(crate) log: LogView,
    pub(crate) journal: Journal,
    pub(crate) commit: Index,
    pub(crate) apply_queue: ApplyQueue,
    pub(crate) role: RoleState,
    pub(crate) pending_reads: Vec<PendingRead>,
    /// Whether the members in force changed in this step.
    pub(crate) members_changed: bool,
    /// The last state reported in [`Output::roles`].
    pub(crate) announced: (RoleName, Term, Option<NodeId>),
    /// See [`CoreEvent::Superseded`].
    pub(crate) is_superseded: bool,
    /// Set when the node must stop.
    pub(crate) fatal: Option<Fatal>,
    /// The caller's output during one step.
    pub(crate) out: Output,
}

/// What the leader knows of one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// Highest index known to be durable in its log.
    pub matched: Index,
    /// The highest index it reported as applied.
    pub applied: Index,
    /// The highest index it reported as placed.
    pub placed: Index,
    /// When this leader last heard from it.
    pub heard: Time,
}

/// Creates messages from this node in its current term.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Envelope {
    from: NodeId,
    term: Term,
}

impl Envelope {
    pub(crate) const fn to(self, to: NodeId, body: Body) -> Message {
        Message { from: self.from, to, term: self.term, body }
    }
}

impl Core {
    /// Starts a node with what its disk holds. `applied` is the durable position of the state
    /// machine; [`Output::committed`] continues after it. If the log lacks that entry (a state
    /// was installed just before a crash), send [`CoreEvent::StateInstalled`] first.
    #[must_use]
    pub fn new(config: Config, restored: Restored, applied: Index, now: Time) -> Self {
        let Restored { hard_state, mut log } = restored;
        log.keep_recent(config.limits.recent_bytes);
        let last = log.last().index;
        let mut core = Self {
            config,
            now,
            rested: Duration::ZERO,
            random: Random::new(config.seed),
            round_trip: Duration::ZERO,
            backoff: Backoff::default(),
            witness_refused: None,
            proof: DiskProof::new(now),
            hard_state,
            journal: Journal::restored(last),
            commit: log.base().index.max(applied.min(last)),
            apply_queue: ApplyQueue::new(applied, config.limits.apply_bytes),
            role: RoleState::Follower(Follower { leader: None, deadline: now, signalled: now }),
            log,
            pending_reads: Vec::new(),
            members_changed: false,
            announced: (RoleName::Follower, hard_state.term, None),
            is_superseded: false,
            fatal: None,
            out: Output::default(),
        };
        if !core.is_only_voter() {
            let deadline = core.draw_deadline();
            core.role = RoleState::Follower(Follower { leader: None, deadline, signalled: now });
        }
        core.announced = (core.role(), core.term(), None);
        core
    }

    /// Handles one event and adds the results to `output`. `now` never goes back.
    pub fn step(&mut self, now: Time, event: CoreEvent, output: &mut Output) {
        if self.fatal.is_some() {
            return;
        }
        self.now = self.now.max(now);
        core::mem::swap(&mut self.out, output);
        self.dispatch(event);
        self.end_backoff();
        self.prove_disk();
        self.feed_witness();
        self.emit_committed();
        if core::mem::take(&mut self.members_changed) {
            self.announce(RoleReason::MembersChanged);
            self.out.members_changed = Some(self.log.members().clone());
        }
        if self.is_superseded {
            // Votes and acknowledgements from before may have waited for the disk.
            self.out.messages.clear();
        }
        if self.fatal.is_some() {
            // A node that stops must send nothing that this step produced.
            self.out = Output { fatal: self.fatal, ..Output::default() };
        }
        core::mem::swap(&mut self.out, output);
    }

    /// When [`CoreEvent::Tick`] is due.
    #[must_use]
    pub fn deadline(&self) -> Time {
        let role = match &self.role {
            RoleState::Follower(follower) => follower.deadline,
            RoleState::Candidate(candidate) => candidate.deadline,
            RoleState::Leader(leader) => leader.heartbeat_due,
        };
        self.pending_reads.iter().map(|read| read.deadline).fold(role, Time::min)
    }

    /// This node.
    #[must_use]
    pub fn id(&self) -> NodeId {
        self.config.id
    }

    /// The current term.
    #[must_use]
    pub fn term(&self) -> Term {
        self.hard_state.term
    }

    /// The current role.
    #[must_use]
    pub fn role(&self) -> RoleName {
        match &self.role {
            RoleState::Leader(_) => RoleName::Leader,
            RoleState::Candidate(candidate) if candidate.ballot == Ballot::Pre => {
                RoleName::PreCandidate
            }
            RoleState::Candidate(_) => RoleName::Candidate,
            RoleState::Follower(_) if self.log.members().is_voter(self.config.id) => {
                RoleName::Follower
            }
            RoleState::Follower(_) => RoleName::Learner,
        }
    }

    /// The leader, if known.
    #[must_use]
    pub fn leader(&self) -> Option<NodeId> {
        match &self.role {
            RoleState::Leader(_) => Some(self.config.id),
            RoleState::Follower(follower) => follower.leader.map(|heard| heard.from),
            RoleState::Candidate(_) => None,
        }
    }

    /// Highest index known to be committed.
    #[must_use]
    pub fn commit(&self) -> Index {
        self.commit
    }

    /// The position before the first entry of the log.
    #[must_use]
    pub fn base(&self) -> LogPosition {
        self.log.base()
    }

    /// The position of the last entry of the log.
    #[must_use]
    pub fn last(&self) -> LogPosition {
        self.log.last()
    }

    /// The lowest index after which the log's entries up to `through` take at most `bytes`. A
    /// compaction through it keeps as many of them as fit.
    #[must_use]
    pub fn reach_back(&self, through: Index, bytes: u64) -> Index {
        self.log.reach_back(through, bytes)
    }

    /// The term of the entry at `index`; `None` outside of what the log still has.
    #[must_use]
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.log.term_at(index)
    }

    /// The members in force.
    #[must_use]
    pub fn members(&self) -> &Members {
        self.log.members()
    }

    /// The newest committed members. Unlike those in force, they cannot be truncated.
    #[must_use]
    pub fn committed_members(&self) -> &Members {
        self.log.members_at(self.commit)
    }

    /// The index of the entry that set the members in force, or [`Core::base`] if the log has none.
    #[must_use]
    pub fn members_index(&self) -> Index {
        self.log.members_index()
    }

    /// Whether a change of the members is under way: not committed, or still joint.
    #[must_use]
    pub fn is_changing_members(&self) -> bool {
        self.commit < self.log.members_index() || self.log.members().is_joint()
    }

    /// The members that were in force at `index`, which must not be below [`Core::base`].
    #[must_use]
    pub fn members_at(&self, index: Index) -> &Members {
        self.log.members_at(index)
    }

    /// Term and vote.
    #[must_use]
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// The progress of a peer; `None` unless this node leads and the peer is a member.
    #[must_use]
    pub fn peer(&self, id: NodeId) -> Option<PeerStatus> {
        let RoleState::Leader(leader) = &self.role else { return None };
        let Peer { matched, applied, placed, heard, .. } = *leader.peer(id)?;
        Some(PeerStatus { matched, applied, placed, heard })
    }

    /// The message that forwards a proposal to the leader; `None` when no leader is known or this
    /// node leads.
    #[must_use]
    pub fn forward(&self, proposal: Arc<Proposal>) -> Option<Message> {
        let to = self.leader().filter(|leader| *leader != self.config.id)?;
        Some(self.envelope().to(to, Body::Propose(proposal)))
    }

    /// Checks the invariants that hold between any two steps.
    ///
    /// # Errors
    /// The text names the invariant that is broken.
    pub fn check_invariants(&self) -> Result<(), String> {
        self.check().map_err(String::from)
    }

    fn dispatch(&mut self, event: CoreEvent) {
        match event {
            CoreEvent::Tick => self.on_tick(),
            CoreEvent::Message(_) if self.is_superseded => {}
            CoreEvent::Message(message) => self.on_message(message),
            CoreEvent::Propose(proposal) => self.on_own_proposal(proposal),
            CoreEvent::ReadIndex(id) => self.on_own_read(id),
            CoreEvent::Durable(io) => {
                let was_storing_vote = self.is_storing_vote();
                self.journal.on_durable(&mut self.out, io, self.now);
                if was_storing_vote && !self.is_storing_vote() {
                    self.on_vote_stored();
                }
                self.on_durable();
            }
            CoreEvent::Applied { applied, placed } => self.apply_queue.on_applied(applied, placed),
            CoreEvent::LogRead { purpose, entries } => self.on_log_read(purpose, entries),
            CoreEvent::ChangeMembers { request, change } => self.on_change(request, &change),
            CoreEvent::Transfer(target) => self.on_transfer(target),
            CoreEvent::Compact { through } => self.on_compact(through),
            CoreEvent::StateInstalled { at, members } => self.on_state_installed(at, members),
            CoreEvent::Unreachable(peer) => self.on_unreachable(peer),
            CoreEvent::Arriving(peer) => self.on_arriving(peer),
            CoreEvent::RoundTrip(time) => self.round_trip = time,
            CoreEvent::Superseded(is_superseded) => {
                self.is_superseded = is_superseded;
                if is_superseded {
                    self.become_follower(None, RoleReason::Superseded);
                }
            }
            CoreEvent::Rested(time) => self.rested = time,
            CoreEvent::DiskFull(is_full) => self.proof.is_full = is_full,
        }
    }

    fn on_tick(&mut self) {
        self.expire_reads();
        match &self.role {
            RoleState::Follower(Follower { deadline, .. }) if self.now >= *deadline => {
                self.on_election_timeout(*deadline);
            }
            RoleState::Candidate(candidate) if self.now >= candidate.deadline => {
                self.on_election_timeout(candidate.deadline);
            }
            RoleState::Leader(leader) if self.now >= leader.heartbeat_due => {
                self.on_heartbeat_due();
            }
            _ => {}
        }
    }

    fn on_durable(&mut self) {
        match &self.role {
            RoleState::Candidate(_) => self.count_votes(),
            RoleState::Leader(_) => self.advance_commit(),
            RoleState::Follower(_) => {}
        }
    }

    fn on_message(&mut self, message: Message) {
        let Message { from, to, term, body } = message;
        if to != self.config.id || from == self.config.id {
            return;
        }
        if term > Term::MAX || !body.is_plausible() {
            // No counter gets this high. The sender is broken, and its message could break this
            // node too.
            return;
        }
        // A witness only answers. It must not propose or read, and least of all act as a leader.
        if from.is_witness() && !body.is_answer() {
            return;
        }
        self.backoff.on_message(term, &body, self.now);
        // Not bound to a term: a proposal may be late, and a read is confirmed separately.
        match body {
            Body::Propose(proposal) => return self.on_forwarded_proposal(from, proposal),
            Body::ProposeRefused { incarnation, serial, reason } => {
                return self.on_refused(incarnation, serial, reason);
            }
            Body::ReadIndex { id } => return self.on_peer_read(from, id),
            Body::ReadIndexReply { id, index } => return self.on_read_answer(from, id, index),
            _ => {}
        }
        if term < self.hard_state.term {
            return self.on_stale_message(from, &body);
        }
        if term > self.hard_state.term {
            // A node that was cut off must not unseat a leader that others hear (thesis, 4.2.3).
            if matches!(&body, Body::Vote { ballot, .. } if self.is_bound_by_lease(*ballot)) {
                return;
            }
            self.adopt_term(term);
        }
        self.on_current_message(from, body);
    }

    fn on_current_message(&mut self, from: NodeId, body: Body) {
        match body {
            Body::Vote { ballot, last } => self.on_vote(from, ballot, last),
            Body::VoteReply { ballot, verdict } => {
                self.hear_peer(from);
                self.on_vote_reply(from, ballot, verdict);
            }
            Body::Append { previous, commit, entries } => {
                if self.hear_leader(from) {
                    self.on_append(from, previous, commit, &entries);
                }
            }
            Body::Commit { commit } => {
                if self.hear_leader(from) {
                    self.learn_commit(commit);
                }
            }
            Body::Heartbeat { commit, matched, round } => {
                if self.hear_leader(from) {
                    self.on_heartbeat(from, matched, commit, round);
                }
            }
            Body::InstallState { at_least } => {
                if self.hear_leader(from) {
                    self.on_install_state(from, at_least);
                }
            }
            Body::TimeoutNow => self.on_timeout_now(from),
            Body::Appended { .. }
            | Body::AppendRejected { .. }
            | Body::CommittedTo { .. }
            | Body::HeartbeatReply { .. } => self.on_peer_answer(from, &body),
            Body::Propose(_)
            | Body::ProposeRefused { .. }
            | Body::ReadIndex { .. }
            | Body::ReadIndexReply { .. } => {}
        }
    }

    /// An earlier term's message. Its leader or candidate learns the newer term from the answer.
    fn on_stale_message(&mut self, from: NodeId, body: &Body) {
        let answer = match body {
            Body::Vote { ballot, .. } => {
                Body::VoteReply { ballot: *ballot, verdict: VoteAnswer::Refused }
            }
            Body::Append { .. }
            | Body::Heartbeat { .. }
            | Body::Commit { .. }
            | Body::InstallState { .. } => self.heartbeat_reply(0),
            _ => return,
        };
        self.send(from, answer);
    }

    /// The time on a clock that never rests.
    pub(crate) fn real_now(&self) -> Time {
        self.now.after(self.rested)
    }

    pub(crate) fn envelope(&self) -> Envelope {
        Envelope { from: self.config.id, term: self.hard_state.term }
    }

    /// Sends a message as soon as this node's term and vote are durable.
    pub(crate) fn send(&mut self, to: NodeId, body: Body) {
        let message = self.envelope().to(to, body);
        self.journal.send(&mut self.out, message);
    }

    pub(crate) fn write_hard_state(&mut self, state: HardState) -> IoSeq {
        assert!(state.term >= self.hard_state.term, "a term never falls");
        if state.term > self.hard_state.term {
            self.journal.forget_former_terms(state.term);
        }
        self.hard_state = state;
        self.journal.write(&mut self.out, self.now, LogOp::HardState(state))
    }

    pub(crate) fn append(&mut self, entries: Vec<Arc<Entry>>) {
        self.log.append(&entries);
        self.members_changed |=
            entries.iter().any(|entry| matches!(entry.content, Content::Members(_)));
        self.journal.write(&mut self.out, self.now, LogOp::Append(entries));
    }

    pub(crate) fn truncate(&mut self, from: Index) {
        assert!(from > self.commit, "a committed entry is never truncated");
        self.members_changed |= self.log.members_index() >= from;
        self.log.truncate(from);
        self.journal.write(&mut self.out, self.now, LogOp::Truncate { from });
    }

    /// Stops this node for good.
    pub(crate) fn halt(&mut self, fatal: Fatal) {
        self.fatal = Some(fatal);
    }

    /// Reports a change of role, term or leader, if there is one.
    pub(crate) fn announce(&mut self, reason: RoleReason) {
        let state = (self.role(), self.term(), self.leader());
        if state != self.announced {
            self.announced = state;
            let (role, term, leader) = state;
            self.out.roles.push(RoleChange { role, term, leader, reason });
        }
    }

    pub(crate) fn is_only_voter(&self) -> bool {
        let members = self.log.members();
        members.outgoing_voters.is_empty() && members.voters().eq([self.config.id])
    }

    /// Drops log entries that the state machine no longer needs.
    fn on_compact(&mut self, through: Index) {
        let through = through.min(self.apply_queue.applied()).min(self.commit);
        let durable = through <= self.journal.durable_index();
        if through > self.log.base().index && durable {
            self.compact(through);
        }
    }

    /// Drops the entries up to `through`, which are applied and durable. Writes a record even if there are none.
    pub(crate) fn compact(&mut self, through: Index) {
        let Some(term) = self.log.term_at(through) else { return };
        self.log.compact(through);
        let members = self.log.members_at(through).clone();
        let through = LogPosition { index: through, term };
        self.journal.write(&mut self.out, self.now, LogOp::Compact { through, members });
    }

    fn check(&self) -> Result<(), &'static str> {
        let (base, last) = (self.log.base().index, self.log.last().index);
        if self.commit < base || self.commit > last {
            return Err("the commit index is outside the log");
        }
        if self.log.last().term > self.hard_state.term {
            return Err("an entry is of a later term than the node");
        }
        self.journal.check(last)?;
        self.apply_queue.check()?;
        match &self.role {
            RoleState::Leader(leader) => leader.check(&self.log, self.hard_state.term),
            RoleState::Candidate(_) | RoleState::Follower(_) => Ok(()),
        }
    }
}
