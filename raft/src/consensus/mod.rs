//! The consensus thread: owns the Raft core and the sockets of the peers, and touches no disk.
//!
//! Each turn waits for sockets, the waker or the core's deadline. It passes all messages, results of
//! the log writer and commands to the core, and then acts on the whole output. Log operations go to
//! the log writer first, so that its sync runs in parallel with the messages to the peers.
//!
//! The thread never waits for another one. What does not fit into a full channel stays in a queue
//! here, which the core keeps bounded.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crossbeam_channel::Receiver;
use pickbox_raft_core::event::{
    ChangeAnswer, Fatal, Handover, ReadAnswer, RoleChange as CoreRoleChange, RoleName,
};
use pickbox_raft_core::ids::{Incarnation, Index, NodeId};
use pickbox_raft_core::log::{Content, Entry, Payload};
use pickbox_raft_core::members::{Member, MemberRole, Members};
use pickbox_raft_core::message::{Body, Message};
use pickbox_raft_core::time::Time;
use pickbox_raft_core::{Core, CoreEvent, Output};
use pickbox_support::clock;

use crate::api::{Command, Counters, Delivery, MemberStatus, Release, RoleChange, Status};
use crate::log_writer::{Failure, Job, LogEvent};
use crate::net::backoff::LogLimiter;
use crate::net::frame::{CONTROL_BYTES_MAX, FrameKind};
use crate::net::hello::{self, JoinReply};
use crate::net::link::PermanentRejection;
use crate::net::transport::{Transport, TransportEvent};
use crate::net::trust::Logged;
use crate::trace::{Before, Tracer};

mod apply_channel;
mod audit;
pub(crate) mod epochs;
mod handle;
mod idle_clock;
mod idling;
pub(crate) mod membership_requests;
mod metrics;
mod moves;
mod outstanding;
pub(crate) mod port;
mod progress;
mod rejections;
mod request_handling;
mod stalls;
mod witnessing;

use apply_channel::ApplyChannel;
use audit::Audit;
use epochs::EpochWatch;
pub use handle::{Closed, Handle};
use idle_clock::IdleClock;
use membership_requests::{
    ForwardedRequest, MembershipRequests, Outcome, RequestedAction, Requester,
};
use metrics::Metrics;
use moves::Moves;
use outstanding::{Attempt, Outstanding};
use port::LogPort;
use rejections::{RejectionContext, Rejections};
use stalls::{Lag, Reception};
use witnessing::Witnessing;

/// Commands handled in one turn, before the sockets are served again.
const COMMANDS_PER_TURN: usize = 256;
/// How often to check for room in the state machine's channel, while that is full.
const STALL_POLL: Duration = Duration::from_millis(1);
/// The time to hand over leadership before the thread stops anyway.
const HANDOVER_MAX: Duration = Duration::from_secs(1);
/// The time to wait for room for the last message.
const LAST_WORD_MAX: Duration = Duration::from_secs(1);

/// Why the log stopped.
#[derive(Debug)]
pub enum Stop {
    /// A request.
    Asked,
    /// The disk or the log writer failed. The text says how.
    Disk(String),
    /// An impossible state. The text describes it.
    Fatal(String),
    /// This node's state contradicts what the cluster knows: its disk lost or changed data, or the
    /// state is a copy or an old image. The node has to join again.
    Lost {
        /// What was found, as text.
        why: String,
        /// The members known from this state, to ask for admission.
        members: Box<Members>,
    },
    /// This node is a clone of a member that is running. It must not take part again without a token.
    Cloned {
        /// The members known from this state.
        members: Box<Members>,
    },
    /// Polling the sockets failed.
    Poll(io::Error),
}

impl std::fmt::Display for Stop {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Asked => write!(f, "the replicated log was asked to stop"),
            Self::Disk(text) => f.write_str(text),
            Self::Fatal(text) => write!(f, "the replicated log cannot continue: {text}"),
            Self::Lost { why, .. } => write!(f, "this host's state cannot be trusted: {why}"),
            Self::Cloned { .. } => f.write_str("this host is a clone of a running member"),
            Self::Poll(error) => write!(f, "cannot poll: {error}"),
        }
    }
}

impl std::error::Error for Stop {}

/// The consensus thread's body.
#[derive(Debug)]
pub struct Consensus {
    core: Core,
    transport: Transport,
    commands: Receiver<Command>,
    awaits_progress: Arc<AtomicBool>,
    /// The last entry that went to the state machine.
    delivered: Index,
    /// The state machine needs no entry up to this one.
    released: Index,
    log: LogPort,
    apply_channel: ApplyChannel,
    /// The origin of the times in a trace.
    origin: Instant,
    clock: IdleClock,
    output: Output,
    incoming: Vec<TransportEvent>,
    outstanding: Outstanding,
    requests: MembershipRequests,
    rejections: Rejections,
    epochs: EpochWatch,
    moves: Moves,
    /// The members that lack entries, while this node leads.
    lags: BTreeMap<NodeId, Lag>,
    reception: Reception,
    tracer: Option<Tracer>,
    applied: Index,
    placed: Index,
    incarnation: Incarnation,
    malformed: LogLimiter,
    audit: Audit,
    /// When peers may be asked for the list of members again, and which answers are still awaited.
    ask_again: Instant,
    asked: BTreeSet<NodeId>,
    /// Set after a request to stop: the time limit for handing over leadership.
    stop_by: Option<Instant>,
    metrics: Metrics,
    witnessing: Witnessing,
}

/// The parts of a [`Consensus`].
pub(crate) struct ConsensusParts {
    pub(crate) core: Core,
    pub(crate) origin: Instant,
    pub(crate) transport: Transport,
    pub(crate) commands: Receiver<Command>,
    pub(crate) awaits_progress: Arc<AtomicBool>,
    pub(crate) epochs: EpochWatch,
    pub(crate) log: LogPort,
    pub(crate) applied: Index,
    pub(crate) tracer: Option<Tracer>,
}

impl Consensus {
    pub(crate) fn new(parts: ConsensusParts) -> (Self, Receiver<Delivery>) {
        let (apply_channel, deliveries) = ApplyChannel::new();
        let incarnation = parts.transport.me().incarnation;
        let audit = Audit::new(parts.core.committed_members());
        let mut consensus = Self {
            core: parts.core,
            transport: parts.transport,
            commands: parts.commands,
            awaits_progress: parts.awaits_progress,
            delivered: parts.applied,
            released: Index::ZERO,
            log: parts.log,
            apply_channel,
            origin: parts.origin,
            clock: IdleClock::new(parts.origin),
            output: Output::default(),
            incoming: Vec::new(),
            outstanding: Outstanding::default(),
            requests: MembershipRequests::default(),
            rejections: Rejections::default(),
            epochs: parts.epochs,
            moves: Moves::default(),
            lags: BTreeMap::new(),
            reception: Reception::default(),
            tracer: parts.tracer,
            applied: parts.applied,
            placed: parts.applied,
            incarnation,
            malformed: LogLimiter::default(),
            audit,
            ask_again: parts.origin,
            asked: BTreeSet::new(),
            stop_by: None,
            metrics: Metrics::default(),
            witnessing: Witnessing::default(),
        };
        if consensus.epochs.is_superseded() {
            consensus.follow_supersession();
        }
        (consensus, deliveries)
    }

    /// Runs until [`Command::Shutdown`], a failed disk or an impossible state, and returns the
    /// reason. The state machine gets it as [`Delivery::Stopped`].
    #[must_use]
    pub fn run(mut self) -> Stop {
        let stop = loop {
            if let Err(stop) = self.turn() {
                break stop;
            }
        };
        match &stop {
            Stop::Asked => log::info!("log stopped: node={}", self.transport.me().node),
            other => log::error!("log stopped: node={} reason=\"{other}\"", self.core.id()),
        }
        self.apply_channel.flush();
        self.apply_channel.send_stopped(stop.to_string(), LAST_WORD_MAX);
        stop
    }

    fn turn(&mut self) -> Result<(), Stop> {
        self.awaits_progress.store(self.core.commit() > self.delivered, Ordering::SeqCst);
        self.transport.waker().may_sleep();
        let timeout = self.timeout();
        self.transport.turn(timeout, &mut self.incoming).map_err(Stop::Poll)?;
        self.tell_rest();
        // Reports did not wake this thread, and the answer to a heartbeat must have them.
        self.handle_commands();
        self.epochs.see(self.transport.heard());
        for item in std::mem::take(&mut self.incoming) {
            self.on_transport_event(item)?;
        }
        if let Some(later) = self.epochs.take_news() {
            self.log.order(Job::StoreEpochs(later));
            self.follow_supersession();
        }
        self.handle_log_events()?;
        if self.now() >= self.core.deadline() {
            self.step(CoreEvent::Tick);
        }
        self.carry_out_output()?;
        self.propose();
        self.follow_moves();
        self.poll_requests();
        self.follow_witness();
        self.carry_out_output()?;
        self.measure_latency();
        self.follow_progress();
        self.follow_idleness();
        // Peers first: they are further away than the state machine.
        self.transport.flush(&mut self.incoming);
        self.apply_channel.flush();
        self.stop_if_due()
    }

    /// Stops the core if the cluster was re-created without this node, or lets it go on.
    fn follow_supersession(&mut self) {
        self.step(CoreEvent::Superseded(self.epochs.is_superseded()));
        if let Some(text) = self.epochs.alarm(self.transport.me(), self.core.members()) {
            log::error!("event=outcast text=\"{text}\"");
        }
    }

    /// While this node leads, measures how long changes take to reach all members.
    fn measure_latency(&mut self) {
        if self.core.role() != RoleName::Leader {
            return self.metrics.stop_tracking();
        }
        let (core, own) = (&self.core, self.placed);
        let there = |id| core.peer(id).map_or(Index::ZERO, |peer| peer.placed);
        let placed = || {
            let others = core.members().members.iter().map(|member| member.id);
            let servers = others.filter(|id| *id != core.id() && !id.is_witness());
            servers.map(there).fold(own, Index::min)
        };
        self.metrics.track(core.last().index, placed, clock::now());
    }

    fn timeout(&self) -> Option<Duration> {
        let busy = !self.commands.is_empty()
            || !self.incoming.is_empty()
            || self.log.has_news()
            || self.transport.wants_turn();
        if busy {
            return Some(Duration::ZERO);
        }
        let now = clock::now();
        let until = |at: Instant| at.saturating_duration_since(now);
        let core = self.clock.until(self.core.deadline(), now);
        let stall = self.apply_channel.is_stalled().then_some(STALL_POLL);
        let others = [self.transport.deadline(), self.requests.deadline(), self.stop_by]
            .into_iter()
            .flatten()
            .chain(self.outstanding.deadline().filter(|_| self.core.leader().is_some()))
            .map(until);
        others.chain(stall).chain([core]).min()
    }

    /// The core's time.
    fn now(&self) -> Time {
        self.clock.at(clock::now())
    }

    /// Passes an event to the core. Its output is handled in the next turn at the latest.
    pub(crate) fn step(&mut self, event: CoreEvent) {
        let now = clock::now();
        if idling::is_work(&event) {
            self.clock.worked(now);
        }
        let before = self.tracer.as_ref().map(|_| Before::new(&self.core, &event, &self.output));
        self.core.step(self.clock.at(now), event, &mut self.output);
        if let (Some(tracer), Some(before)) = (&mut self.tracer, before) {
            let elapsed = Time::default().after(now.saturating_duration_since(self.origin));
            tracer.note(elapsed.as_micros(), &before, &self.core, &self.output);
        }
    }

    fn on_transport_event(&mut self, incoming: TransportEvent) -> Result<(), Stop> {
        if let TransportEvent::Frame { from, .. } = incoming {
            self.reception.frame_arrived(from);
        }
        match incoming {
            // An earlier item may have closed this connection.
            TransportEvent::Frame { from, .. } if !self.transport.hears(from) => {}
            TransportEvent::Frame { from, kind: FrameKind::ForwardedRequest, payload } => {
                self.handle_forwarded_request(from, &payload);
            }
            TransportEvent::Frame { from, payload, .. } => self.on_message(from, &payload),
            TransportEvent::Join { connection, request, key, warrant } => {
                self.request_join(connection, *request, (key, warrant));
            }
            TransportEvent::Survey(connection) => {
                let log_status = JoinReply::Standing(self.log_status());
                self.transport.answer(connection, &log_status);
            }
            TransportEvent::Dismissal { connection, by } => self.dismiss(connection, by),
            TransportEvent::Unknown => self.ask_for_peers(),
            TransportEvent::Part(from) => {
                if self.transport.hears(from) {
                    self.on_part(from);
                }
            }
            TransportEvent::Up(id) => {
                self.step(CoreEvent::RoundTrip(self.transport.round_trip()));
                self.clock.peer_is_busy(id, clock::now());
                self.tell_idleness(id, &ForwardedRequest::Busy);
                self.rejections.clear(id);
                self.ask_peers(id);
            }
            TransportEvent::Twin { member, run } => {
                self.send_forwarded(member, &ForwardedRequest::AskAlive(run));
            }
            // A witness knows no runs of the servers, so it has no grounds to make one give up its state.
            TransportEvent::Refused(
                by,
                PermanentRejection::Cloned | PermanentRejection::OldState,
            ) if by.is_witness() => {}
            TransportEvent::Refused(_, PermanentRejection::Cloned) if !self.is_chosen_run() => {
                return Err(Stop::Cloned { members: Box::new(self.core.members().clone()) });
            }
            TransportEvent::Refused(by, PermanentRejection::OtherEpoch(epoch)) => {
                self.epochs.hear(by, epoch);
            }
            TransportEvent::Refused(by, why) => {
                let (me, follows) = (self.transport.me(), self.core.leader().is_some());
                self.rejections.record(
                    by,
                    why,
                    RejectionContext { me, follows, now: clock::now() },
                );
                if self.rejections.agree_on_old_state(self.core.members(), self.core.id()) {
                    return Err(self.lost(
                        "other hosts have seen a more recent run of this host, so its state \
                 is a copy or an old image"
                            .to_owned(),
                    ));
                }
            }
            TransportEvent::Down(peer) => {
                self.outstanding.lost(peer);
                self.fail_forwarded_requests(peer);
                self.step(CoreEvent::Unreachable(peer));
            }
        }
        Ok(())
    }

    /// Whether other voters have agreed to open this run. A member that calls it a clone is then behind.
    fn is_chosen_run(&self) -> bool {
        let me = self.core.id();
        self.transport.opened_run(me) == Some(self.incarnation)
            && self.core.members().voters().any(|voter| voter != me)
    }

    fn lost(&self, why: String) -> Stop {
        Stop::Lost { why, members: Box::new(self.core.members().clone()) }
    }

    /// Handles a Raft message, if it is valid.
    fn on_message(&mut self, from: NodeId, payload: &[u8]) {
        match hello::decode::<Message>(payload) {
            Some(message) if message.from == from && message.to == self.core.id() => {
                self.step(CoreEvent::Message(message));
            }
            _ => {
                if let Some(held_back) = self.malformed.allow(clock::now()) {
                    log::warn!("malformed message: peer={from} held_back={held_back}");
                }
            }
        }
    }

    fn handle_log_events(&mut self) -> Result<(), Stop> {
        while let Some(done) = self.log.next_event() {
            match done {
                LogEvent::Durable { io, counters, took } => {
                    self.metrics.synced(counters, took);
                    self.step(CoreEvent::Durable(io));
                }
                LogEvent::Read { purpose, entries } => {
                    self.step(CoreEvent::LogRead { purpose, entries });
                }
                LogEvent::Dismissed { is_stored } => self.on_dismissal_stored(is_stored),
                LogEvent::EpochsNotStored => self.epochs.note_unstored(),
                LogEvent::Full(text) => {
                    self.metrics.log_full += 1;
                    self.metrics.is_log_full = true;
                    log::warn!("no space for the replicated log: error=\"{text}\"");
                    // A quota can refuse a write while the file system reports free space.
                    self.release(Release::all(self.released));
                }
                LogEvent::Failed { cause: Failure::Rotten, text } => return Err(self.lost(text)),
                LogEvent::Failed { cause: Failure::Disk, text } => return Err(Stop::Disk(text)),
            }
        }
        Ok(())
    }

    fn handle_commands(&mut self) {
        for _ in 0..COMMANDS_PER_TURN {
            let Ok(command) = self.commands.try_recv() else { return };
            self.handle_command(command);
        }
    }

    fn handle_command(&mut self, command: Command) {
        // A request for the status counts too: a client that watches the cluster sees a failure soon.
        if !matches!(command, Command::Pulse(_)) {
            self.clock.worked(clock::now());
        }
        match command {
            Command::Propose(proposal) => self.outstanding.put(proposal, clock::now()),
            Command::Settled(serial) => self.outstanding.settle(serial),
            Command::Read(id) => self.step(CoreEvent::ReadIndex(id)),
            Command::Progress { applied, placed } => {
                (self.applied, self.placed) = (applied, placed);
                self.step(CoreEvent::Applied { applied, placed });
            }
            Command::Checkpoint(release) => self.release(release),
            Command::StateInstalled { at, members, runs } => {
                for (node, run) in runs {
                    self.transport.set_run(node, run);
                }
                self.reception.end_state();
                self.audit = Audit::new(&members);
                self.step(CoreEvent::StateInstalled { at, members });
            }
            Command::ChangeMembers { change, reply } => {
                self.submit_request(
                    Requester::StateMachine(reply),
                    RequestedAction::Change(change),
                );
            }
            Command::Transfer { to, reply } => {
                self.submit_request(
                    Requester::StateMachineTransfer(reply),
                    RequestedAction::Transfer(to),
                );
            }
            Command::DiskFull(is_full) => self.step(CoreEvent::DiskFull(is_full)),
            Command::Status(reply) => drop(reply.try_send(self.status())),
            Command::Erase { through, reply } => self.log.order(Job::Erase { through, reply }),
            Command::Pulse(reply) => self.log.order(Job::Pulse(reply)),
            Command::Shutdown => {
                self.stop_by = Some(clock::now() + HANDOVER_MAX);
                if self.core.role() == RoleName::Leader {
                    self.step(CoreEvent::Transfer(None));
                }
            }
        }
    }

    /// Drops the entries that this node does not need, except for those that are kept for others.
    fn release(&mut self, release: Release) {
        self.released = release.through;
        let room = if self.metrics.is_log_full { 0 } else { release.kept_bytes_max };
        let through = self.core.reach_back(release.through, room).max(release.lacked_after);
        self.step(CoreEvent::Compact { through: through.min(release.through) });
    }

    /// Sends the outstanding proposal to the leader, when it is due.
    fn propose(&mut self) {
        let Some(leader) = self.core.leader() else { return };
        let attempt = Attempt { leader, term: self.core.term() };
        let now = clock::now();
        let Some(proposal) = self.outstanding.due(now, attempt) else { return };
        if self.core.role() == RoleName::Leader {
            self.outstanding.appended(attempt);
            self.step(CoreEvent::Propose(proposal));
        } else if self.transport.is_connected(leader)
            && let Some(message) = self.core.forward(proposal)
        {
            self.outstanding.sent(attempt, now);
            self.send(&message);
        } else {
            self.outstanding.postpone(now);
        }
    }

    /// Carries out the core's output.
    fn carry_out_output(&mut self) -> Result<(), Stop> {
        let output = std::mem::take(&mut self.output);
        match output.fatal {
            Some(fatal @ Fatal::LogLost { .. }) => return Err(self.lost(in_words(fatal))),
            Some(fatal) => return Err(Stop::Fatal(in_words(fatal))),
            None => {}
        }
        self.learn_runs(&output.committed)?;
        let logged = Logged {
            in_force: (self.core.members(), self.core.members_index()),
            committed: (self.core.committed_members(), self.core.commit()),
        };
        if let Some(peers) = self.transport.follow(logged, &mut self.incoming) {
            self.log.order(Job::Remember(peers));
        }
        if let Some(members) = &output.members_changed {
            self.rejections.keep(members);
        }
        self.audit.follow(&output.committed);
        if !output.log_ops.is_empty() {
            self.log.order(Job::Write { io: output.io, ops: output.log_ops });
        }
        for read in output.log_reads {
            self.log.order(Job::Read(read));
        }
        self.log.pump().map_err(|_| {
            Stop::Disk("the thread that writes the replicated log has stopped".to_owned())
        })?;
        for message in &output.messages {
            self.send(message);
        }
        if let Some(Handover { to, reason }) = output.handover {
            log::info!("event=handover node={} to={to} reason={reason:?}", self.core.id());
        }
        for change in &output.roles {
            self.on_role_change(change);
        }
        if !output.roles.is_empty() || output.members_changed.is_some() {
            self.update_own_address();
        }
        self.delivered = output.committed.last().map_or(self.delivered, |entry| entry.index);
        if !output.committed.is_empty() {
            // Another leader may have had the entries that the former one lacked.
            self.reception.end_state();
        }
        let has_state_machine = !self.core.id().is_witness();
        if has_state_machine {
            self.apply_channel.push_entries(output.committed);
        }
        for ReadAnswer { id, index } in output.reads {
            self.apply_channel.push(Delivery::Read { id, index });
        }
        for refused in &output.refused {
            let reason = self.outstanding.refused(self.incarnation, refused, clock::now());
            if let Some(reason) = reason {
                self.apply_channel.push(Delivery::Refused { serial: refused.serial, reason });
            }
        }
        for ChangeAnswer { request, result } in output.changes {
            self.on_outcome(request, Outcome::Changed(result));
        }
        if let Some(need) = output.need_state.filter(|_| has_state_machine) {
            self.reception.await_state(self.transport.bulk_bytes_received(), clock::now());
            self.apply_channel
                .push(Delivery::NeedState { from: need.from, at_least: need.at_least });
        }
        if let Some(failure) = output.transfer_failed {
            log::info!("event=handover_failed node={} reason={failure:?}", self.core.id());
            self.answer_transfers(Err(failure));
            self.stop_by = self.stop_by.map(|_| clock::now());
        }
        Ok(())
    }

    fn on_role_change(&mut self, change: &CoreRoleChange) {
        log::info!(
            "role changed: node={} role={:?} term={} leader={} reason={:?}",
            self.core.id(),
            change.role,
            change.term,
            change.leader.unwrap_or_default(),
            change.reason
        );
        self.metrics.role(change);
        self.apply_channel.push(Delivery::Role(apply_channel::role_change(change)));
        if let Some(leader) = change.leader.filter(|leader| *leader != self.core.id()) {
            self.answer_transfers(Ok(leader));
        }
    }

    /// Notes the new runs that the log opens. Earlier runs of the same members are no longer valid.
    fn learn_runs(&mut self, committed: &[Arc<Entry>]) -> Result<(), Stop> {
        for entry in committed {
            let Content::Proposal(proposal) = &entry.content else { continue };
            if !matches!(proposal.payload, Payload::Open { .. }) {
                continue;
            }
            let (node, run) = (proposal.origin, proposal.incarnation);
            if node == self.core.id() && !self.transport.me().lineage.descends_from(run) {
                return Err(self.lost(
                    "another process is running with a copy of this host's state, or with a \
                     newer version of it"
                        .to_owned(),
                ));
            }
            self.transport.set_run(node, run);
        }
        Ok(())
    }

    fn send(&mut self, message: &Message) {
        if self.rejections.has_twin() {
            // Of two runs of one node, only one may vote and acknowledge entries.
            return;
        }
        // A buffer that grows would copy the entries several times.
        let mut payload = Vec::with_capacity(postcard::serialized_size(message).unwrap_or(0));
        // Serializing our own types into memory cannot fail.
        let Ok(()) = postcard::to_extend(message, &mut payload) else { return };
        let control = payload.len() <= CONTROL_BYTES_MAX;
        let kind = if control { FrameKind::Control } else { FrameKind::Entries };
        self.transport.send(message.to, kind, payload);
        if message.to.is_witness() && matches!(message.body, Body::InstallState { .. }) {
            self.send_position(message.to);
        }
    }

    fn stop_if_due(&self) -> Result<(), Stop> {
        match self.stop_by {
            Some(by) if self.core.role() != RoleName::Leader || by <= clock::now() => {
                Err(Stop::Asked)
            }
            _ => Ok(()),
        }
    }

    fn status(&self) -> Status {
        let me = self.transport.me();
        let leader = self.core.leader();
        let role = RoleChange {
            role: apply_channel::role(self.core.role()),
            term: self.core.term(),
            leader,
        };
        let committed = leader.map(|_| self.core.committed_members());
        let members = self.core.members().members.iter().map(|member| {
            let own = member.id == me.node;
            let peer = self.core.peer(member.id);
            MemberStatus {
                member: member_for_status(member, committed),
                connected: own || self.is_in_touch(member.id),
                version: self.transport.version(member.id),
                clone_at: self.transport.clone_of(member.id).map(str::to_owned),
                matched: peer.map_or_default(|peer| peer.matched),
                applied: if own { self.applied } else { peer.map_or_default(|p| p.applied) },
                placed: if own { self.placed } else { peer.map_or_default(|p| p.placed) },
                stall: self.stall_of(member.id),
            }
        });
        Status {
            cluster: me.cluster,
            node: me.node,
            incarnation: me.incarnation,
            role,
            commit: self.core.commit(),
            last: self.core.last().index,
            first: self.core.base().index.next(),
            members: members.collect(),
            changing: self.core.is_changing_members(),
            redundancy: self.core.redundancy(),
            witness_unfitness: self.core.witness_unfitness(),
            is_refused_by_witness: self.core.is_refused_by_witness(),
            tokens: self.core.members().tokens.clone(),
            alarms: self.alarms(),
            is_log_full: self.metrics.is_log_full,
            is_removed: self.is_removed(),
            is_excluded: self.is_excluded(),
            counters: self.counters(),
        }
    }

    /// See [`MemberStatus::connected`].
    fn is_in_touch(&self, member: NodeId) -> bool {
        let needs_both_ways = member.is_witness() || self.core.id().is_witness();
        self.transport.is_connected(member)
            && (!needs_both_ways || self.transport.connected_run(member).is_some())
    }

    /// According to the members committed here, or to a member that knows more.
    fn is_removed(&self) -> bool {
        let committed = self.core.committed_members().has_removed(self.core.id());
        committed || self.rejections.report_removal()
    }

    fn is_excluded(&self) -> bool {
        let (me, follows) = (self.transport.me(), self.core.leader().is_some());
        let context = RejectionContext { me, follows, now: clock::now() };
        self.is_removed()
            || self.epochs.is_superseded()
            || self.rejections.report_exclusion(context)
    }

    fn alarms(&self) -> Vec<String> {
        // The other refusals come from hosts of the same past, and add nothing.
        if let Some(text) = self.epochs.alarm(self.transport.me(), self.core.members()) {
            return vec![text];
        }
        let me = self.core.id();
        let removed = self.core.committed_members().has_removed(me);
        let at = self.core.committed_members().departed.iter().find(|departed| departed.id == me);
        let at = at.map_or_default(|departed| departed.at);
        let removed = removed.then(|| rejections::removed(self.transport.me(), at));
        let (me, follows) = (self.transport.me(), self.core.leader().is_some());
        let refused = self.rejections.alarms(RejectionContext { me, follows, now: clock::now() });
        removed.into_iter().chain(refused).collect()
    }

    fn counters(&self) -> Counters {
        let traffic = self.transport.traffic();
        Counters {
            wal_syncs: self.metrics.wal.syncs,
            wal_bytes: self.metrics.wal.bytes,
            messages_sent: traffic.messages_sent,
            bytes_sent: traffic.bytes_sent,
            refused_connections: traffic.refused,
            elections: self.metrics.elections,
            leader_changes: self.metrics.leader_changes,
            log_full: self.metrics.log_full,
            syncs: self.metrics.syncs,
            everywhere: self.metrics.everywhere,
        }
    }
}

/// A member as operators may count on it. During a change a new voter is shown as on its way: until
/// the change is over, the loss of a former voter can still cost the cluster its majority. Without
/// a leader (`committed` is `None`) the newest list is the best guess.
fn member_for_status(member: &Member, committed: Option<&Members>) -> Member {
    let mut shown = member.clone();
    if member.role == MemberRole::Voter
        && committed.is_some_and(|committed| !committed.is_settled_voter(member.id))
    {
        shown.role = MemberRole::Staging { replaces: None };
    }
    shown
}

/// Says what happened and what to do.
fn in_words(fatal: Fatal) -> String {
    match fatal {
        Fatal::TwoLeaders { term, first, second } => format!(
            "hosts {first} and {second} are both leader in term {term}, so a host has lost \
             the record of its vote: stop the daemon whose state was restored or copied, \
             remove its state directory, and let it join again"
        ),
        Fatal::LogLost { acknowledged, last } => format!(
            "this host acknowledged entry {acknowledged}, but its replicated log now ends at \
             {last}: its disk lost synced writes, or its state directory is an old copy"
        ),
        Fatal::CommittedConflict { at, ours, theirs } => format!(
            "entry {at} is committed on this host with term {ours}, but has term {theirs} on \
             the leader; compare the state directories before you restart"
        ),
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::{Fingerprint, Term};

    use super::*;

    /// Thesis, 4.3: in a joint change from {1, 3} to {1, 2, 3} the loss of node 3 breaks the
    /// majority of the outgoing voters. So the status must not show yet that the cluster survives
    /// the loss of any one node.
    #[test]
    fn a_new_voter_is_shown_as_one_when_the_change_is_over() {
        let voter = |id: u64| Member {
            id: NodeId::new(id),
            name: format!("node{id}"),
            address: format!("host:{id}"),
            role: MemberRole::Voter,
            key: Some(Fingerprint::default()),
        };
        let two = Members { members: vec![voter(1), voter(3)], ..Members::default() };
        let three = Members { members: vec![voter(1), voter(2), voter(3)], ..Members::default() };
        let outgoing_voters = vec![NodeId::new(1), NodeId::new(3)];
        let joint = Members { outgoing_voters, ..three.clone() };
        let shown = |committed: Option<&Members>| {
            let roles =
                three.members.iter().map(|member| member_for_status(member, committed).role);
            roles.filter(|role| *role == MemberRole::Voter).count()
        };
        assert_eq!([shown(Some(&two)), shown(Some(&joint)), shown(Some(&three))], [2, 2, 3]);
        assert_eq!(shown(None), 3, "without a leader nobody knows better");
    }

    /// checklist 55: the messages about a lost log and about two leaders say what happened and what
    /// to do.
    #[test]
    fn a_state_that_cannot_be_is_told_with_its_repair() {
        let (first, second) = (NodeId::new(1), NodeId::new(2));
        let lost = Fatal::LogLost { acknowledged: Index::new(9), last: Index::new(4) };
        let lost = in_words(lost);
        assert!(lost.contains("entry 9") && lost.contains("ends at 4"), "{lost}");
        let two = in_words(Fatal::TwoLeaders { term: Term::new(7), first, second });
        assert!(two.contains("hosts 1 and 2") && two.contains("remove its state"), "{two}");
    }
}
