//! The sockets of the consensus thread: outgoing links, and incoming connections whose
//! key is known.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use mio::{Events, Poll, Token};
use pickbox_raft_core::event::JoinAuthorization;
use pickbox_raft_core::ids::{Fingerprint, Incarnation, NodeId, TokenId};
use pickbox_raft_core::members::Members;
use pickbox_support::clock;

use super::acceptor::{AcceptorHandle, Arrival, Greeted, JoinCandidate, origin};
use super::backoff::KeyedLogLimiter;
use super::bulk_queues::{BulkControl, IncomingBulk};
use super::frame::{Frame, FrameKind, Parser, Phase};
use super::hello::{self, HandshakeRefusal, Hello, JoinReply, LocalNode, Purpose, Runs, Welcome};
use super::join_request::JoinRequest;
use super::link::{Context, LinkChange, PermanentRejection, Tokens, say};
use super::links::Links;
use super::protocol::{ProgramVersion, Protocol};
use super::stream::Stream;
use super::trust::{Logged, Trust, Vouched};
use super::twins::{KnownRuns, Standing, Twin, Twins};
use super::waker::Waker;
use crate::keys::KeyRing;
use crate::runs::Lineage;

/// The token of the waker.
pub(crate) const WAKER: Token = Token(0);
/// Largest outgoing queue for one peer, in bytes. Further messages are dropped: Raft tolerates loss
/// and repeats them.
pub(crate) const QUEUE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Bytes read from one connection before the next one is served.
const READ_BYTES: usize = 1024 * 1024;
/// Events handled in one poll.
const EVENTS_MAX: usize = 256;
/// Number of nodes that may wait for an answer at the same time.
const JOINERS_MAX: usize = 8;
/// Time limit for a joining node on one connection.
const JOIN_MAX: Duration = Duration::from_secs(30);

/// Something that has arrived.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum TransportEvent {
    /// A frame from a member.
    Frame { from: NodeId, kind: FrameKind, payload: Vec<u8> },
    /// Part of a frame from this member, and no complete one.
    Part(NodeId),
    /// A node that is authorized to join asks to do so. Answer by [`Transport::answer`].
    Join {
        connection: ConnectionId,
        request: Box<JoinRequest>,
        key: Fingerprint,
        warrant: JoinAuthorization,
    },
    /// A member asks for this node's status. Answer by [`Transport::answer`].
    Survey(ConnectionId),
    /// A server asks this witness to leave the cluster. Answer by [`Transport::answer`].
    Dismissal { connection: ConnectionId, by: NodeId },
    /// A node with an unknown key was turned away. It may be a new member.
    Unknown,
    /// This run of a member was refused, because another one is connected.
    Twin { member: NodeId, run: Incarnation },
    /// Messages can be sent to this member.
    Up(NodeId),
    /// The connection to this member broke. Messages may be lost.
    Down(NodeId),
    /// This member refuses this node.
    Refused(NodeId, PermanentRejection),
}

/// Identifies a connection that waits for an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ConnectionId(usize);

/// An incoming connection from a member.
#[derive(Debug)]
struct PeerReader {
    from: NodeId,
    key: Fingerprint,
    lineage: Lineage,
    stream: Stream,
    parser: Parser,
}

/// A connection that waits for an answer and sends nothing more.
#[derive(Debug)]
struct Joiner {
    stream: Stream,
    deadline: Instant,
}

/// Counts since start.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Traffic {
    pub(crate) messages_sent: u64,
    pub(crate) messages_dropped: u64,
    pub(crate) bytes_sent: u64,
    pub(crate) refused: u64,
}

/// The sockets of the consensus thread.
#[derive(Debug)]
pub(crate) struct Transport {
    poll: Poll,
    events: Events,
    waker: Waker,
    tokens: Tokens,
    me: LocalNode,
    keys: KeyRing,
    trust: Arc<Trust>,
    runs: Runs,
    twins: Twins,
    acceptor: AcceptorHandle,
    links: Links,
    readers: BTreeMap<Token, PeerReader>,
    joiners: BTreeMap<Token, Joiner>,
    /// Connections that may have unread data.
    unread: BTreeSet<Token>,
    bulk: BulkControl,
    traffic: Traffic,
    refusal_limiter: KeyedLogLimiter<(IpAddr, usize)>,
}

impl Transport {
    /// Creates the transport of the node `me`. The poll and its waker belong to the consensus
    /// thread.
    pub(crate) fn new(
        (poll, waker): (Poll, Waker),
        (me, keys): (LocalNode, KeyRing),
        (trust, runs): (Trust, Runs),
        (acceptor, bulk): (AcceptorHandle, BulkControl),
    ) -> Self {
        let mut transport = Self {
            poll,
            events: Events::with_capacity(EVENTS_MAX),
            waker,
            tokens: Tokens::from(WAKER.0),
            me,
            keys,
            trust: Arc::default(),
            runs,
            twins: Twins::default(),
            acceptor,
            links: Links::new(Purpose::Consensus, QUEUE_BYTES_MAX),
            readers: BTreeMap::new(),
            joiners: BTreeMap::new(),
            unread: BTreeSet::new(),
            bulk,
            traffic: Traffic::default(),
            refusal_limiter: KeyedLogLimiter::default(),
        };
        transport.set_trust(trust, &mut Vec::new());
        transport
    }

    /// Wakes this thread.
    pub(crate) fn waker(&self) -> &Waker {
        &self.waker
    }

    /// The identity of this node.
    pub(crate) fn me(&self) -> &LocalNode {
        &self.me
    }

    /// Counts since start.
    pub(crate) fn traffic(&self) -> Traffic {
        let refused = self.traffic.refused + self.acceptor.refused();
        let bytes_sent = self.traffic.bytes_sent + self.bulk.bytes_sent();
        Traffic { bytes_sent, refused, ..self.traffic }
    }

    /// The bytes that have arrived on content connections since the start.
    pub(crate) fn bulk_bytes_received(&self) -> u64 {
        self.bulk.bytes_received()
    }

    /// Whether messages can be sent to this member now.
    pub(crate) fn is_connected(&self, to: NodeId) -> bool {
        self.links.is_up(to)
    }

    /// The address of this member, if it is connected.
    pub(crate) fn reached_at(&self, id: NodeId) -> Option<&str> {
        self.links.address(id).filter(|_| self.links.is_up(id))
    }

    /// The outgoing links.
    pub(crate) fn links_mut(&mut self) -> &mut Links {
        &mut self.links
    }

    /// The program version of this node, or of a connected member that has sent it.
    pub(crate) fn version(&self, of: NodeId) -> Option<String> {
        if of == self.me.node {
            return Some(ProgramVersion::own().to_string());
        }
        self.links.version(of).map(ToString::to_string)
    }

    /// Takes the members from the log, and closes the connections of removed ones. Returns the
    /// committed members if they have changed.
    pub(crate) fn follow(
        &mut self,
        logged: Logged<'_>,
        incoming: &mut Vec<TransportEvent>,
    ) -> Option<Vouched> {
        if !self.trust.is_behind(logged) {
            return None;
        }
        let mut trust = Trust::clone(&self.trust);
        let is_news = trust.follow(logged);
        let newest = trust.newest().clone();
        if let Some(key) = newest.members.get(self.me.node).and_then(|me| me.key) {
            self.keys.is_listed(key);
            self.me.key = self.keys.current().fingerprint();
        }
        self.set_trust(trust, incoming);
        is_news.then_some(newest)
    }

    /// Takes a member's report of the other members.
    pub(crate) fn vouch(
        &mut self,
        by: NodeId,
        vouched: Vouched,
        incoming: &mut Vec<TransportEvent>,
    ) {
        let Some(reader) = self.readers.values().find(|reader| reader.from == by) else { return };
        let mut trust = Trust::clone(&self.trust);
        if trust.vouch(by, reader.key, vouched) {
            self.set_trust(trust, incoming);
        }
    }

    /// The newest committed members that this node knows.
    pub(crate) fn trusted(&self) -> &Members {
        &self.trust.newest().members
    }

    /// Trusts only these members from now on, and closes the connections of all others.
    pub(crate) fn trust_only(&mut self, vouched: Vouched, incoming: &mut Vec<TransportEvent>) {
        let mut trust = Trust::clone(&self.trust);
        trust.store(vouched);
        self.set_trust(trust, incoming);
    }

    fn set_trust(&mut self, trust: Trust, incoming: &mut Vec<TransportEvent>) {
        let trust = Arc::new(trust);
        self.trust = Arc::clone(&trust);
        let (links, mut cx) = self.links_and_context();
        let changes = links.set_trust(&mut cx, &trust);
        self.readers.retain(|_, reader| trust.is_key_of(reader.key, reader.from));
        self.acceptor.set_trust(Arc::clone(&trust));
        self.bulk.set_trust(trust);
        Self::tell(&changes, incoming);
    }

    /// Whether messages from this member still count. It may have been removed since it sent them.
    pub(crate) fn hears(&self, from: NodeId) -> bool {
        self.trust.get(from).is_some()
    }

    /// The time until a majority has answered.
    pub(crate) fn round_trip(&self) -> Duration {
        self.links.round_trip()
    }

    /// All members that messages can be sent to now.
    pub(crate) fn connected(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.links.ids().filter(|id| self.links.is_up(*id))
    }

    /// The log has opened a new run of this member. Closes the connections of its earlier runs.
    pub(crate) fn set_run(&mut self, node: NodeId, run: Incarnation) {
        self.runs.insert(node, run);
        self.readers.retain(|_, reader| reader.from != node || reader.lineage.descends_from(run));
    }

    /// The newest run of this member that the log has opened.
    pub(crate) fn opened_run(&self, member: NodeId) -> Option<Incarnation> {
        self.runs.get(&member).copied()
    }

    /// The run of this member whose messages arrive here.
    pub(crate) fn connected_run(&self, member: NodeId) -> Option<Incarnation> {
        let reader = self.readers.values().find(|reader| reader.from == member);
        reader.map(|reader| reader.lineage.run())
    }

    /// The members whose messages arrive here.
    pub(crate) fn heard(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.readers.values().map(|reader| reader.from)
    }

    /// See [`Twins::confirm`].
    pub(crate) fn confirm_clone(&mut self, member: NodeId, suspect: Incarnation) {
        self.twins.confirm(member, suspect);
    }

    /// A clone of the member with this key runs at this address.
    fn note_clone(&mut self, key: Fingerprint, address: &str) {
        let Some(member) = self.trust.member_with(key) else { return };
        let twin = Twin { member: member.id, run: Incarnation::ZERO, address: address.to_owned() };
        self.twins.note_clone(twin, clock::now());
    }

    /// The address of a running clone of this member.
    pub(crate) fn clone_of(&self, member: NodeId) -> Option<&str> {
        self.twins.clone_of(member, clock::now())
    }

    /// Queues a message. It is lost if the peer is not connected or its queue is full.
    pub(crate) fn send(&mut self, to: NodeId, kind: FrameKind, payload: Vec<u8>) {
        let taken = match Frame::new(kind, payload) {
            Some(frame) => self.links.push(to, frame).is_ok(),
            None => false,
        };
        if taken {
            self.traffic.messages_sent += 1;
        } else {
            self.traffic.messages_dropped += 1;
        }
    }

    /// Writes the waiting messages.
    pub(crate) fn flush(&mut self, incoming: &mut Vec<TransportEvent>) {
        let (links, mut cx) = self.links_and_context();
        let (bytes, changes) = links.flush(&mut cx);
        self.traffic.bytes_sent += u64::try_from(bytes).unwrap_or_default();
        Self::tell(&changes, incoming);
    }

    /// Answers a waiting connection and closes it.
    pub(crate) fn answer(&mut self, connection: ConnectionId, reply: &JoinReply) {
        let Some(mut joiner) = self.joiners.remove(&Token(connection.0)) else { return };
        say(&mut joiner.stream, hello::encode(FrameKind::Joined, reply));
    }

    /// When something is due even if no data arrives.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let joiners = self.joiners.values().map(|joiner| joiner.deadline).min();
        self.links.deadline().into_iter().chain(joiners).min()
    }

    /// Whether there is work for which no event will come.
    pub(crate) fn wants_turn(&self) -> bool {
        !self.unread.is_empty() || self.acceptor.has_arrivals() || self.links.wants_flush()
    }

    /// Waits until something arrives, the waker is used or the time is over. Adds what has arrived to
    /// `incoming`.
    pub(crate) fn turn(
        &mut self,
        timeout: Option<Duration>,
        incoming: &mut Vec<TransportEvent>,
    ) -> io::Result<()> {
        match self.poll.poll(&mut self.events, timeout) {
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            _ => self.waker.awake(),
        }
        let ready: Vec<Token> = self.events.iter().map(mio::event::Event::token).collect();
        self.events.clear();
        for token in ready {
            match token {
                WAKER => {}
                token => self.ready(token, incoming),
            }
        }
        for token in std::mem::take(&mut self.unread) {
            self.read(token, incoming);
        }
        while let Some(arrival) = self.acceptor.next() {
            match arrival {
                Arrival::Member(greeted) => self.accept_or_refuse(*greeted, incoming),
                Arrival::Joiner(candidate) => self.take_joiner(*candidate, incoming),
            }
        }
        if self.acceptor.has_met_unknown() {
            incoming.push(TransportEvent::Unknown);
        }
        self.tick(incoming);
        Ok(())
    }

    fn tick(&mut self, incoming: &mut Vec<TransportEvent>) {
        let (links, mut cx) = self.links_and_context();
        let now = cx.now;
        let changes = links.tick(&mut cx);
        Self::tell(&changes, incoming);
        self.joiners.retain(|_, joiner| joiner.deadline > now);
    }

    fn ready(&mut self, token: Token, incoming: &mut Vec<TransportEvent>) {
        if self.readers.contains_key(&token) {
            self.unread.insert(token);
            return;
        }
        let (links, mut cx) = self.links_and_context();
        Self::tell(links.ready(&mut cx, token).as_slice(), incoming);
    }

    /// Accepts or refuses a connection by its greeting.
    fn accept_or_refuse(&mut self, mut greeted: Greeted, incoming: &mut Vec<TransportEvent>) {
        // The member may have been removed since its key was checked.
        if let Err(refusal) = self.check(&greeted, incoming) {
            self.log_refusal(&greeted, &refusal);
            say(&mut greeted.stream, hello::encode(FrameKind::Refused, &refusal));
            return;
        }
        let (node, incarnation) = (self.me.node, self.me.incarnation);
        let welcome = Welcome { node, name: self.me.name.clone(), incarnation };
        let welcome = hello::encode_greeting(FrameKind::Welcome, &welcome, greeted.protocol);
        if !say(&mut greeted.stream, welcome) {
            return;
        }
        self.admit(greeted, incoming);
    }

    /// Checks whether this node accepts a dialer.
    fn check(
        &mut self,
        greeted: &Greeted,
        incoming: &mut Vec<TransportEvent>,
    ) -> Result<(), HandshakeRefusal> {
        let hello = &greeted.hello;
        // A survey is answered in any protocol. Otherwise `pickbox recover` of an older version
        // would take this node for lost, and found a second cluster beside it.
        if greeted.protocol < Protocol::OLDEST && !hello.purpose.is_of_recovery() {
            return Err(HandshakeRefusal::Version { ours: Protocol::OLDEST.number() });
        }
        let checked = hello.check(&self.me, (&self.trust, &self.runs), greeted.key);
        match checked {
            Err(HandshakeRefusal::Cloned) => self.note_clone(greeted.key, &hello.address),
            // A node that hears of its old state rejoins by itself, which a clone must not do.
            Ok(()) | Err(HandshakeRefusal::OldState) if !hello.purpose.is_of_recovery() => {
                self.check_twin(greeted, incoming)?;
            }
            _ => {}
        }
        checked
    }

    /// Refuses a second run of a node that is connected: two runs at a time are two nodes with one
    /// state. If the other run has ended, its kernel has closed the connection, or ours detects
    /// that it is dead.
    fn check_twin(
        &mut self,
        greeted: &Greeted,
        incoming: &mut Vec<TransportEvent>,
    ) -> Result<(), HandshakeRefusal> {
        let (member, run) = (greeted.hello.from, greeted.hello.lineage.run());
        let is_other = |reader: &PeerReader| reader.from == member && reader.lineage.run() != run;
        if let Some((&token, _)) = self.readers.iter().find(|(_, reader)| is_other(reader)) {
            // Its end may have arrived already.
            self.read(token, incoming);
        }
        let runs =
            KnownRuns { opened: self.opened_run(member), connected: self.connected_run(member) };
        let dialer = Twin { member, run, address: greeted.hello.address.clone() };
        match self.twins.judge(dialer, runs, clock::now()) {
            Standing::Free => Ok(()),
            Standing::Suspect => {
                incoming.push(TransportEvent::Twin { member, run });
                Err(HandshakeRefusal::Twin)
            }
            Standing::Cloned => Err(HandshakeRefusal::Cloned),
        }
    }

    fn admit(&mut self, greeted: Greeted, incoming: &mut Vec<TransportEvent>) {
        let Greeted { mut stream, mut parser, key, hello, .. } = greeted;
        match hello.purpose {
            Purpose::Consensus => {
                let token = self.tokens.next();
                if stream.register(self.poll.registry(), token).is_err() {
                    return;
                }
                parser.enter(Phase::Consensus);
                self.greet_back(&hello, incoming);
                // The newest connection of a member replaces its former one.
                self.readers.retain(|_, reader| reader.from != hello.from);
                let (from, lineage) = (hello.from, hello.lineage);
                self.readers.insert(token, PeerReader { from, key, lineage, stream, parser });
                self.unread.insert(token);
            }
            Purpose::Bulk => {
                parser.enter(Phase::Bulk);
                self.bulk.adopt(IncomingBulk { hello, key, stream, parser });
            }
            Purpose::CloneNotice => {}
            Purpose::Dismissal => {
                if let Some(connection) = self.await_answer(stream) {
                    incoming.push(TransportEvent::Dismissal { connection, by: hello.from });
                }
            }
            Purpose::Survey => {
                if let Some(connection) = self.await_answer(stream) {
                    incoming.push(TransportEvent::Survey(connection));
                }
            }
        }
    }

    /// Handles a node that is authorized to join.
    fn take_joiner(&mut self, candidate: JoinCandidate, incoming: &mut Vec<TransportEvent>) {
        let JoinCandidate { stream, peer, request, key, warrant } = candidate;
        log::info!(
            target: "audit",
            "event=join_asked peer={peer} name={} address={} key={key} warrant={}",
            request.name,
            request.address,
            in_a_word(warrant)
        );
        if let Some(connection) = self.await_answer(stream) {
            let request = Box::new(request);
            incoming.push(TransportEvent::Join { connection, request, key, warrant });
        }
    }

    /// Keeps a connection until it is answered, unless there are too many.
    fn await_answer(&mut self, stream: Stream) -> Option<ConnectionId> {
        if self.joiners.len() >= JOINERS_MAX {
            return None;
        }
        let (token, deadline) = (self.tokens.next(), clock::now() + JOIN_MAX);
        self.joiners.insert(token, Joiner { stream, deadline });
        Some(ConnectionId(token.0))
    }

    /// A member that has connected to us can be dialed.
    fn greet_back(&mut self, hello: &Hello, incoming: &mut Vec<TransportEvent>) {
        self.bulk.heard(hello.from);
        let (links, mut cx) = self.links_and_context();
        let change = links.greeted(&mut cx, hello);
        Self::tell(change.as_slice(), incoming);
    }

    fn read(&mut self, token: Token, incoming: &mut Vec<TransportEvent>) {
        let Some(reader) = self.readers.get_mut(&token) else { return };
        match reader.read(incoming) {
            Ok(ReadOutcome::Drained) => {}
            Ok(ReadOutcome::More) => {
                self.unread.insert(token);
            }
            Err(reason) => {
                log::debug!("connection ended: peer={} reason=\"{reason}\"", reader.from);
                self.readers.remove(&token);
            }
        }
    }

    fn log_refusal(&mut self, greeted: &Greeted, refusal: &HandshakeRefusal) {
        self.traffic.refused += 1;
        let source = (origin(greeted.peer.ip()), refusal.kind());
        if let Some(held_back) = self.refusal_limiter.allow(source, clock::now()) {
            let Hello { cluster, from, name, to, .. } = &greeted.hello;
            let protocol = greeted.protocol;
            let version = greeted.version.as_ref().map_or_default(ToString::to_string);
            log::warn!(
                target: "audit",
                "event=peer_refused peer={} key={} from={from} name={name:?} to={to} cluster={cluster} \
                 protocol={protocol} version={version} reason=\"{refusal}\" held_back={held_back}",
                greeted.peer,
                greeted.key
            );
        }
    }

    fn tell(changes: &[LinkChange], incoming: &mut Vec<TransportEvent>) {
        incoming.extend(changes.iter().map(|change| match *change {
            LinkChange::Up(id) => TransportEvent::Up(id),
            LinkChange::Down(id) => TransportEvent::Down(id),
            LinkChange::Refused(id, why) => TransportEvent::Refused(id, why),
        }));
    }

    fn links_and_context(&mut self) -> (&mut Links, Context<'_>) {
        let (registry, tokens, keys) = (self.poll.registry(), &mut self.tokens, &self.keys);
        let (me, now) = (&self.me, clock::now());
        (&mut self.links, Context { registry, tokens, me, keys, now })
    }
}

/// Whether a connection may have more to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadOutcome {
    Drained,
    More,
}

impl PeerReader {
    fn read(&mut self, incoming: &mut Vec<TransportEvent>) -> Result<ReadOutcome, String> {
        let (mut total, frames) = (0, incoming.len());
        while total < READ_BYTES {
            match self.parser.fill(|buffer| self.stream.read_into(buffer)) {
                Ok(0) => return Err("closed by the peer".to_owned()),
                Ok(bytes) => total += bytes,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    if total > 0 && incoming.len() == frames {
                        incoming.push(TransportEvent::Part(self.from));
                    }
                    return Ok(ReadOutcome::Drained);
                }
                Err(error) => return Err(error.to_string()),
            }
            while let Some((kind, payload)) = self.parser.next_frame().map_err(|e| e.to_string())? {
                incoming.push(TransportEvent::Frame { from: self.from, kind, payload });
            }
        }
        Ok(ReadOutcome::More)
    }
}

fn in_a_word(warrant: JoinAuthorization) -> String {
    match warrant {
        JoinAuthorization::SameUser => "same-user".to_owned(),
        JoinAuthorization::Listed => "listed-key".to_owned(),
        JoinAuthorization::Token(public_key) => format!("token:{}", TokenId::of(&public_key)),
    }
}
