//! The thread `gate`: owns the listener, and accepted connections until their key is known.
//!
//! Anyone may connect. Only this thread reads data from unknown nodes, and only two things: the TLS
//! handshake, by rustls, and one message of fixed size (`JoinRequest`). A node may send more only
//! after it has proved a member's key. Mirrors leave this thread by another way than members ([`crate::guest`]).
//!
//! A pending connection costs one descriptor and small buffers, and lives no longer than
//! `HANDSHAKE_MAX`. Their number is small. When there are too many, the oldest is closed, since an
//! honest dialer needs only two round trips. Connections from members' addresses and from this
//! host's user are counted separately, so that strangers cannot crowd them out.

use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, bounded};
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};
use pickbox_raft_core::event::JoinAuthorization;
use pickbox_raft_core::ids::{ClusterId, Epoch, Fingerprint};
use pickbox_raft_core::members::JoinToken;
use pickbox_support::clock;
use rustls::{ServerConfig, ServerConnection};

use super::admission::{self, Applicant};
use super::backoff::{KeyedLogLimiter, LogLimiter};
use super::frame::{FrameError, FrameKind, Parser, Phase};
use super::hello::{self, Greeting, HandshakeRefusal, Hello};
use super::join_request::{JOIN_REQUEST_BYTES, JoinRequest};
use super::link::{HANDSHAKE_MAX, Tokens, say};
use super::protocol::{ProgramVersion, Protocol};
use super::stream::Stream;
use super::tls;
use super::trust::{SharedTrust, Trust};
use super::waker::Waker;
use crate::credentials;
use crate::guest::{Caller, Decision, Enrolment, GuestDoor, Reception};
use crate::keys::KeyRing;

/// The token of the waker.
const WAKER: Token = Token(0);
/// The token of the listener.
const LISTENER: Token = Token(1);
/// Number of pending connections from strangers.
const STRANGERS_MAX: usize = 32;
/// The same from one address.
const STRANGERS_PER_ADDRESS_MAX: usize = 4;
/// Number of pending connections from members' addresses and from this host's user: two purposes
/// for each of 64 members.
const FRIENDS_MAX: usize = 128;
/// Connections accepted before existing ones are served.
const ACCEPTS_PER_TURN: usize = 64;
/// Events handled in one poll.
const EVENTS_MAX: usize = 256;
/// The pause of the listener when there are no free descriptors.
const REST: Duration = Duration::from_millis(100);
/// Number of arrivals that may wait for the consensus thread.
const ARRIVALS_MAX: usize = 64;

/// A connection whose key is known.
#[derive(Debug)]
pub(crate) enum Arrival {
    /// It has a member's key. Its greeting is not checked yet.
    Member(Box<Greeted>),
    /// It belongs to a node that may join.
    Joiner(Box<JoinCandidate>),
}

/// A connection that has sent its greeting.
#[derive(Debug)]
pub(crate) struct Greeted {
    pub(crate) stream: Stream,
    pub(crate) parser: Parser,
    pub(crate) peer: SocketAddr,
    pub(crate) key: Fingerprint,
    pub(crate) protocol: Protocol,
    pub(crate) hello: Hello,
    pub(crate) version: Option<ProgramVersion>,
}

/// A connection of a node that is authorized to join.
#[derive(Debug)]
pub(crate) struct JoinCandidate {
    pub(crate) stream: Stream,
    pub(crate) peer: SocketAddr,
    pub(crate) request: JoinRequest,
    pub(crate) key: Fingerprint,
    pub(crate) warrant: JoinAuthorization,
}

/// The stage of a pending connection.
#[derive(Debug)]
enum Stage {
    ShakingHands,
    /// It has a member's key; its greeting is awaited.
    Member {
        key: Fingerprint,
        protocol: Protocol,
        parser: Parser,
    },
    /// It wants to join; its request is awaited.
    Joiner {
        key: Fingerprint,
        request: Vec<u8>,
    },
    /// It is a guest; its request is awaited.
    Guest {
        key: Fingerprint,
        request: Vec<u8>,
    },
    /// It is a guest that the list does not have; a confirmed list is awaited.
    Doubted(Caller),
}

#[derive(Debug)]
struct PendingConnection {
    token: Token,
    stream: Stream,
    stage: Stage,
    peer: SocketAddr,
    deadline: Instant,
    /// It belongs to a process on this host that runs as this user or root.
    is_own: bool,
    is_friend: bool,
}

/// Why a connection is turned away.
#[derive(Debug)]
enum CloseReason {
    /// Sent to the peer.
    Refused(HandshakeRefusal),
    /// Sent to a guest.
    NoGuest(&'static str),
    /// The peer gets no answer.
    Words(String),
}

impl From<io::Error> for CloseReason {
    fn from(error: io::Error) -> Self {
        Self::Words(tls::in_words(&error))
    }
}

/// The state shared with the consensus thread.
#[derive(Debug, Default)]
struct AcceptorShared {
    trust: SharedTrust,
    stop: AtomicBool,
    refused: AtomicU64,
    /// Whether a node with an unknown key was turned away.
    met_unknown: AtomicBool,
}

/// The consensus thread's interface to the thread `gate`. Dropping it ends that thread.
#[derive(Debug)]
pub(crate) struct AcceptorHandle {
    arrivals: Receiver<Arrival>,
    shared: Arc<AcceptorShared>,
    waker: Waker,
}

impl AcceptorHandle {
    /// The next connection whose key is known.
    pub(crate) fn next(&self) -> Option<Arrival> {
        self.arrivals.try_recv().ok()
    }

    /// Whether there is something to handle.
    pub(crate) fn has_arrivals(&self) -> bool {
        !self.arrivals.is_empty() || self.shared.met_unknown.load(Ordering::SeqCst)
    }

    /// Whether a node with an unknown key was turned away since the last call. It may be a member
    /// that this node has yet to learn of.
    pub(crate) fn has_met_unknown(&self) -> bool {
        self.shared.met_unknown.swap(false, Ordering::SeqCst)
    }

    /// Sets the trusted members.
    pub(crate) fn set_trust(&self, trust: Arc<Trust>) {
        self.shared.trust.set(trust);
    }

    /// Connections turned away, since start.
    pub(crate) fn refused(&self) -> u64 {
        self.shared.refused.load(Ordering::Relaxed)
    }
}

impl Drop for AcceptorHandle {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::SeqCst);
        self.waker.wake();
    }
}

/// The listener and the pending connections, for the thread `gate`.
#[derive(Debug)]
pub struct HandshakeAcceptor {
    poll: Poll,
    events: Events,
    waker: Waker,
    tokens: Tokens,
    listener: TcpListener,
    /// Whether it listens on loopback only. On other addresses, a forwarded port may make any
    /// client look like a user of this host.
    is_for_this_host: bool,
    config: Arc<ServerConfig>,
    cluster: ClusterId,
    epoch: Epoch,
    shared: Arc<AcceptorShared>,
    arrivals: Sender<Arrival>,
    /// Wakes the consensus thread.
    consensus: Waker,
    guests: Reception,
    /// Oldest first.
    pending: VecDeque<PendingConnection>,
    /// Whether more connections may wait to be accepted.
    more: bool,
    rest_until: Option<Instant>,
    log_limiter: LogLimiter,
    accept_limiter: LogLimiter,
    audit_limiter: KeyedLogLimiter<(IpAddr, usize)>,
}

impl HandshakeAcceptor {
    /// Creates the acceptor of a node with these keys in this cluster. It wakes `consensus` for each
    /// connection that it passes on.
    ///
    /// # Errors
    /// When the kernel refuses a poll, or the listener cannot be watched.
    pub(crate) fn open(
        listener: std::net::TcpListener,
        keys: &KeyRing,
        (cluster, epoch): (ClusterId, Epoch),
        consensus: Waker,
    ) -> io::Result<(Self, AcceptorHandle)> {
        let poll = Poll::new()?;
        let waker = Waker::new(poll.registry(), WAKER)?;
        listener.set_nonblocking(true)?;
        let is_for_this_host = is_loopback(listener.local_addr()?.ip());
        let mut listener = TcpListener::from_std(listener);
        poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
        let shared = Arc::new(AcceptorShared::default());
        let (arrivals, arrived) = bounded(ARRIVALS_MAX);
        let handle =
            AcceptorHandle { arrivals: arrived, shared: Arc::clone(&shared), waker: waker.clone() };
        let acceptor = Self {
            poll,
            events: Events::with_capacity(EVENTS_MAX),
            guests: Reception::new(waker.clone()),
            waker,
            tokens: Tokens::from(LISTENER.0),
            listener,
            is_for_this_host,
            config: tls::acceptor(keys).map_err(io::Error::other)?,
            cluster,
            epoch,
            shared,
            arrivals,
            consensus,
            pending: VecDeque::new(),
            more: true,
            rest_until: None,
            log_limiter: LogLimiter::default(),
            accept_limiter: LogLimiter::default(),
            audit_limiter: KeyedLogLimiter::default(),
        };
        Ok((acceptor, handle))
    }

    /// Where the connections of guests arrive.
    #[must_use]
    pub fn guests(&self) -> GuestDoor {
        self.guests.door.clone()
    }

    /// Runs until the consensus thread ends.
    ///
    /// # Errors
    /// When polling the sockets fails, which cannot be repaired.
    pub fn run(mut self) -> io::Result<()> {
        loop {
            self.waker.may_sleep();
            if self.shared.stop.load(Ordering::SeqCst) {
                return Ok(());
            }
            if self.guests.refresh() {
                self.judge_doubted(clock::now());
            }
            let timeout = self.timeout(clock::now());
            match self.poll.poll(&mut self.events, timeout) {
                Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
                _ => self.waker.awake(),
            }
            let ready: Vec<Token> = self.events.iter().map(mio::event::Event::token).collect();
            self.events.clear();
            self.turn(&ready, clock::now());
        }
    }

    /// Serves the `ready` connections, closes those that took too long, and accepts new ones.
    pub(crate) fn turn(&mut self, ready: &[Token], now: Instant) {
        for token in ready {
            match *token {
                WAKER => {}
                LISTENER => self.more = true,
                token => self.ready(token, now),
            }
        }
        while self.pending.front().is_some_and(|pending| pending.deadline <= now) {
            self.turn_away(0, &CloseReason::Words("the handshake timed out".to_owned()), now);
        }
        self.rest_until.take_if(|until| *until <= now);
        if self.wants_turn() {
            self.accept(now);
        }
    }

    /// Judges the guests that wait, by a new list.
    fn judge_doubted(&mut self, now: Instant) {
        let doubted = self.pending.iter().filter(|it| matches!(it.stage, Stage::Doubted(_)));
        for token in doubted.map(|pending| pending.token).collect::<Vec<_>>() {
            self.ready(token, now);
        }
    }

    /// How long to sleep.
    fn timeout(&self, now: Instant) -> Option<Duration> {
        if self.wants_turn() {
            return Some(Duration::ZERO);
        }
        self.deadline().map(|due| due.saturating_duration_since(now))
    }

    /// Whether there is more to accept at once.
    fn wants_turn(&self) -> bool {
        self.more && self.rest_until.is_none()
    }

    /// When something is due even if no data arrives.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        let oldest = self.pending.front().map(|pending| pending.deadline);
        oldest.into_iter().chain(self.rest_until).min()
    }

    fn accept(&mut self, now: Instant) {
        for _ in 0..ACCEPTS_PER_TURN {
            match self.listener.accept() {
                Ok((socket, peer)) => self.admit(socket, peer, now),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    self.more = false;
                    return;
                }
                Err(error) if is_of_one_connection(&error) => {}
                Err(error) => {
                    if let Some(held_back) = self.accept_limiter.allow(now) {
                        log::warn!("cannot accept: error=\"{error}\" held_back={held_back}");
                    }
                    self.rest_until = Some(now + REST);
                    return;
                }
            }
        }
    }

    fn admit(&mut self, socket: TcpStream, peer: SocketAddr, now: Instant) {
        // This comes before the first byte is read: later the socket may belong to another process.
        let is_own = self.is_for_this_host && is_own(&socket, peer.ip());
        let is_friend = is_own || (!is_loopback(peer.ip()) && self.is_of_member(peer.ip()));
        if !self.has_room(peer.ip(), is_friend, now) {
            self.shared.refused.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let token = self.tokens.next();
        let connection = ServerConnection::new(Arc::clone(&self.config));
        let stream = connection.ok().and_then(|tls| Stream::accepted(socket, tls).ok());
        let Some(mut stream) = stream else { return };
        if stream.register(self.poll.registry(), token).is_ok() {
            let (stage, deadline) = (Stage::ShakingHands, now + HANDSHAKE_MAX);
            self.pending.push_back(PendingConnection {
                token,
                stream,
                stage,
                peer,
                deadline,
                is_own,
                is_friend,
            });
        }
    }

    fn is_of_member(&self, ip: IpAddr) -> bool {
        self.shared.trust.get().is_address(ip)
    }

    /// Whether there is room for another pending connection. May close the oldest of its kind.
    fn has_room(&mut self, ip: IpAddr, is_friend: bool, now: Instant) -> bool {
        let alike = |pending: &&PendingConnection| pending.is_friend == is_friend;
        // On loopback all users share one address.
        let near = |pending: &&PendingConnection| {
            origin(pending.peer.ip()) == origin(ip) && !is_loopback(ip)
        };
        let count = self.pending.iter().filter(alike).count();
        let near = self.pending.iter().filter(alike).filter(near).count();
        if !is_friend && near >= STRANGERS_PER_ADDRESS_MAX {
            return false;
        }
        let most = if is_friend { FRIENDS_MAX } else { STRANGERS_MAX };
        let oldest = self.pending.iter().position(|pending| pending.is_friend == is_friend);
        if let Some(oldest) = oldest.filter(|_| count >= most) {
            let why = "too many connections have not completed the handshake".to_owned();
            self.turn_away(oldest, &CloseReason::Words(why), now);
        }
        true
    }

    /// A pending connection is readable or writable.
    fn ready(&mut self, token: Token, now: Instant) {
        let at = self.pending.iter().position(|pending| pending.token == token);
        let Some(mut pending) = at.and_then(|at| self.pending.remove(at)) else { return };
        let trust = self.shared.trust.get();
        let arrival = match pending.advance(&trust, &self.guests, (self.cluster, self.epoch)) {
            Ok(None) => {
                // It keeps its place, because the oldest must stay in front.
                self.pending.insert(at.unwrap_or_default(), pending);
                return;
            }
            Ok(Some(authenticated)) => {
                if pending.stream.deregister(self.poll.registry()).is_err() {
                    return;
                }
                let Some(arrival) = pending.pass(authenticated, &self.guests) else { return };
                arrival
            }
            Err(reason) => {
                self.pending.push_front(pending);
                self.turn_away(0, &reason, now);
                if matches!(reason, CloseReason::Refused(HandshakeRefusal::UnknownKey)) {
                    let is_known = self.shared.met_unknown.swap(true, Ordering::SeqCst);
                    if !is_known {
                        self.consensus.wake();
                    }
                }
                return;
            }
        };
        // If the channel is full, the dialer tries again.
        if self.arrivals.try_send(arrival).is_ok() {
            self.consensus.wake();
        }
    }

    fn turn_away(&mut self, position: usize, reason: &CloseReason, now: Instant) {
        let Some(mut pending) = self.pending.remove(position) else { return };
        self.shared.refused.fetch_add(1, Ordering::Relaxed);
        let peer = pending.peer;
        match reason {
            CloseReason::Refused(refusal) => {
                say(&mut pending.stream, hello::encode(FrameKind::Refused, refusal));
                let key = pending.stream.peer_key().unwrap_or_default();
                let source = (origin(peer.ip()), refusal.kind());
                if let Some(held_back) = self.audit_limiter.allow(source, now) {
                    log::warn!(
                        target: "audit",
                        "event=peer_refused peer={peer} key={key} reason=\"{refusal}\" held_back={held_back}"
                    );
                }
            }
            CloseReason::NoGuest(reason) => {
                Reception::refuse(&mut pending.stream, reason);
                let key = pending.stream.peer_key().unwrap_or_default();
                let source = (origin(peer.ip()), HandshakeRefusal::NotAdmitted.kind());
                if let Some(held_back) = self.audit_limiter.allow(source, now) {
                    log::warn!(
                        target: "audit",
                        "event=mirror_refused peer={peer} key={key} reason=\"{reason}\" held_back={held_back}"
                    );
                }
            }
            CloseReason::Words(reason) => {
                if matches!(pending.stage, Stage::Doubted(_)) {
                    Reception::put_off(&mut pending.stream);
                }
                if let Some(held_back) = self.log_limiter.allow(now) {
                    log::info!(
                        "connection rejected: peer={peer} reason=\"{reason}\" \
                         held_back={held_back}"
                    );
                }
            }
        }
    }
}

/// The proof that lets a connection pass.
#[derive(Debug)]
enum Authenticated {
    Member(Fingerprint, Greeting<Hello>),
    Joiner(Fingerprint, JoinRequest, JoinAuthorization),
    Guest(Fingerprint, Option<Enrolment>),
}

impl PendingConnection {
    /// Continues with the data that has arrived; `None` if more is needed.
    fn advance(
        &mut self,
        trust: &Trust,
        guests: &Reception,
        (cluster, epoch): (ClusterId, Epoch),
    ) -> Result<Option<Authenticated>, CloseReason> {
        if matches!(self.stage, Stage::ShakingHands) {
            if !self.stream.shake_hands()? {
                return Ok(None);
            }
            self.stage = self.met(trust, epoch)?;
        }
        if let Stage::Guest { key, request } = &mut self.stage
            && let Some(request) = read_request(&mut self.stream, request)?
        {
            let exporter = self.stream.exporter().unwrap_or_default();
            let caller = Caller::new(request, &exporter, (*key, cluster), clock::now());
            // A witness must never see a name of the folder.
            let is_valid = |token: &JoinToken| {
                !token.is_for_witness() && clock::wall().as_secs() < token.expires_at
            };
            if let Some(preview) = caller.proved.as_ref().filter(|it| it.is_preview())
                && trust.token(&preview.token).is_some_and(is_valid)
            {
                return Ok(Some(Authenticated::Guest(caller.key, caller.proved)));
            }
            self.stage = Stage::Doubted(caller);
        }
        match &mut self.stage {
            Stage::ShakingHands | Stage::Guest { .. } => Ok(None),
            Stage::Doubted(caller) => match guests.decide(caller) {
                Decision::Pass(enrolment) => Ok(Some(Authenticated::Guest(caller.key, enrolment))),
                Decision::Wait => Ok(None),
                Decision::Refuse(reason) => Err(CloseReason::NoGuest(reason)),
            },
            Stage::Member { key, protocol, parser } => {
                let (key, hello) = (*key, read_hello(&mut self.stream, parser, *protocol)?);
                Ok(hello.map(|hello| Authenticated::Member(key, hello)))
            }
            Stage::Joiner { key, request } => {
                let Some(join_request) = read_request(&mut self.stream, request)? else {
                    return Ok(None);
                };
                let applicant = Applicant {
                    request: &join_request,
                    key: *key,
                    is_own: self.is_own,
                    exporter: self.stream.exporter().unwrap_or_default(),
                };
                let warrant = admission::authorize(trust, cluster, &applicant, clock::wall());
                let warrant = warrant.map_err(CloseReason::Refused)?;
                Ok(Some(Authenticated::Joiner(*key, join_request, warrant)))
            }
        }
    }

    /// After the handshake, the peer's key decides which messages it may send.
    fn met(&self, trust: &Trust, epoch: Epoch) -> Result<Stage, CloseReason> {
        let key = self.stream.peer_key().ok_or_else(|| CloseReason::Words("no key".to_owned()))?;
        if self.stream.protocol() == Some(tls::JOIN) {
            return Ok(Stage::Joiner { key, request: Vec::with_capacity(JOIN_REQUEST_BYTES) });
        }
        if self.stream.protocol() == Some(tls::MIRROR) {
            return Ok(Stage::Guest { key, request: Vec::with_capacity(JOIN_REQUEST_BYTES) });
        }
        let Some(protocol) = self.stream.agreed() else {
            return Err(CloseReason::Words(
                "the client does not use the Pickbox peer protocol".to_owned(),
            ));
        };
        if trust.member_with(key).is_some() {
            return Ok(Stage::Member { key, protocol, parser: Parser::new(Phase::AwaitHello) });
        }
        let departed =
            trust.departed(key).map(|gone| HandshakeRefusal::Removed { at: gone.at, epoch });
        Err(CloseReason::Refused(departed.unwrap_or(HandshakeRefusal::UnknownKey)))
    }

    /// Returns what the consensus thread gets. It never gets a guest.
    fn pass(self, authenticated: Authenticated, guests: &Reception) -> Option<Arrival> {
        let Self { stream, peer, stage, .. } = self;
        let parser = match stage {
            Stage::Member { parser, .. } => parser,
            _ => Parser::new(Phase::AwaitHello),
        };
        match authenticated {
            Authenticated::Member(key, Greeting { protocol, said: hello, version }) => {
                let greeted = Greeted { stream, parser, peer, key, protocol, hello, version };
                Some(Arrival::Member(Box::new(greeted)))
            }
            Authenticated::Joiner(key, request, warrant) => {
                let candidate = JoinCandidate { stream, peer, request, key, warrant };
                Some(Arrival::Joiner(Box::new(candidate)))
            }
            Authenticated::Guest(key, enrolment) => {
                guests.pass(stream, (key, peer), enrolment);
                None
            }
        }
    }
}

fn read_hello(
    stream: &mut Stream,
    parser: &mut Parser,
    protocol: Protocol,
) -> Result<Option<Greeting<Hello>>, CloseReason> {
    loop {
        match parser.fill(|buffer| stream.read_into(buffer)) {
            Ok(0) => return Err(CloseReason::Words("closed before the handshake".to_owned())),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
            Err(error) => return Err(error.into()),
        }
        let frame = parser.next_frame().map_err(|error| CloseReason::Words(error.to_string()))?;
        if let Some((_, payload)) = frame {
            // The dialer must wait for the answer before it sends more.
            if !parser.is_clean() {
                return Err(CloseReason::Words(
                    FrameError::Unexpected(FrameKind::Hello).to_string(),
                ));
            }
            return Hello::read(&payload, protocol).map(Some).map_err(CloseReason::Refused);
        }
    }
}

/// Reads the one message that an unknown node may send, and no more than its size.
fn read_request(
    stream: &mut Stream,
    read: &mut Vec<u8>,
) -> Result<Option<JoinRequest>, CloseReason> {
    while read.len() < JOIN_REQUEST_BYTES {
        match stream.read_into(read) {
            Ok(0) => return Err(CloseReason::Words("closed before a request".to_owned())),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(None),
            Err(error) => return Err(error.into()),
        }
    }
    let request = read.as_slice().try_into().ok().and_then(JoinRequest::decode);
    request.map(Some).ok_or(CloseReason::Refused(HandshakeRefusal::Malformed))
}

/// Whether the other end runs on this host as this user or root, who can read this node's key and
/// state anyway.
fn is_own(socket: &TcpStream, ip: IpAddr) -> bool {
    is_loopback(ip)
        && matches!(credentials::peer_of(socket), Ok(Some(uid)) if credentials::is_self_or_root(uid))
}

/// The part of an address that identifies one host or site: for IPv6 without the interface
/// identifier (RFC 4291, 2.5.4).
pub(crate) fn origin(ip: IpAddr) -> IpAddr {
    match ip.to_canonical() {
        IpAddr::V6(v6) => {
            let network = v6.to_bits() >> 64 << 64;
            Ipv6Addr::from_bits(network).into()
        }
        v4 @ IpAddr::V4(_) => v4,
    }
}

fn is_loopback(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}

/// Whether an error of accept(2) concerns only the one connection, not the listener.
fn is_of_one_connection(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ConnectionAborted | ErrorKind::ConnectionReset | ErrorKind::Interrupted
    )
}
