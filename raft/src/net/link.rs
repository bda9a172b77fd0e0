//! The outgoing connection to one peer, and its queue.
//!
//! A pair of members has two connections for each purpose, each dialed by its sender. So a link
//! only writes. It reads nothing but the answer to its greeting and the end of the connection.

use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use log::Level;
use mio::{Registry, Token};
use pickbox_raft_core::ids::{Epoch, Fingerprint, Index, NodeId};
use pickbox_support::clock;

use super::backoff::{Backoff, LogLimiter};
use super::frame::{Frame, FrameError, FrameKind, Parser, Phase};
use super::hello::{self, Greeting, HandshakeRefusal, Hello, LocalNode, Purpose, Welcome};
use super::outbox::Outbox;
use super::protocol::{ProgramVersion, Protocol};
use super::route::Route;
use super::stream::Stream;
use super::tls::{self, Pin};
use super::trust::Contact;
use crate::identity::check_name;
use crate::keys::KeyRing;
use crate::names;

/// Time limit for connecting and the handshake together.
pub(crate) const HANDSHAKE_MAX: Duration = Duration::from_secs(5);
/// Time limit until a peer's host acknowledges consensus data.
const PATIENCE_CONSENSUS_MS: u32 = 5_000;
/// The same for contents, which a peer with a slow disk may leave unread for longer.
const PATIENCE_BULK_MS: u32 = 60_000;
/// The pause before the next address of a peer is dialed.
const NEXT_ADDRESS_WAIT: Duration = Duration::from_millis(50);
/// A host that has not answered a dial after this time has missed it. The kernel repeats it ever more rarely.
const DIAL_MISSED: Duration = Duration::from_millis(500);
/// Bytes written to one link before the next one is served.
const FLUSH_BYTES: usize = 8 * 1024 * 1024;

/// Generates tokens for a poll; each is used once.
#[derive(Debug)]
pub(crate) struct Tokens(usize);

impl Tokens {
    /// Numbers from `first` on.
    pub(crate) const fn from(first: usize) -> Self {
        Self(first)
    }

    pub(crate) fn next(&mut self) -> Token {
        self.0 += 1;
        Token(self.0)
    }
}

/// What a link needs from its owner.
pub(crate) struct Context<'a> {
    pub(crate) registry: &'a Registry,
    pub(crate) tokens: &'a mut Tokens,
    pub(crate) me: &'a LocalNode,
    pub(crate) keys: &'a KeyRing,
    pub(crate) now: Instant,
}

/// A change that the owner has to handle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkChange {
    /// The link is up: frames can be sent.
    Up(NodeId),
    /// The link is down. Its waiting frames are lost.
    Down(NodeId),
    /// The peer refuses this node.
    Refused(NodeId, PermanentRejection),
}

/// Why a peer refuses this node, whatever the connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PermanentRejection {
    /// See [`HandshakeRefusal::Removed`]. Has the entry that removed it, or zero if that is not
    /// known.
    Removed(Index),
    /// See [`HandshakeRefusal::UnknownKey`].
    UnknownKey,
    /// See [`HandshakeRefusal::OtherEpoch`].
    OtherEpoch(Epoch),
    /// See [`HandshakeRefusal::OldState`].
    OldState,
    /// See [`HandshakeRefusal::Twin`].
    Twin,
    /// See [`HandshakeRefusal::Cloned`].
    Cloned,
}

impl HandshakeRefusal {
    fn permanent_rejection(&self, me: &LocalNode) -> Option<PermanentRejection> {
        match self {
            // No member of an earlier epoch belongs to a later one.
            Self::Removed { epoch, .. } if *epoch > me.epoch => {
                Some(PermanentRejection::OtherEpoch(*epoch))
            }
            Self::Removed { at, .. } => Some(PermanentRejection::Removed(*at)),
            Self::UnknownKey => Some(PermanentRejection::UnknownKey),
            Self::OtherEpoch { ours } => Some(PermanentRejection::OtherEpoch(*ours)),
            Self::OldState => Some(PermanentRejection::OldState),
            Self::Twin => Some(PermanentRejection::Twin),
            Self::Cloned => Some(PermanentRejection::Cloned),
            _ => None,
        }
    }
}

/// Why a link is not up.
#[derive(Debug)]
enum LinkError {
    Io(io::Error),
    Frame(FrameError),
    Tls(rustls::Error),
    Refused(HandshakeRefusal),
    Address,
    /// The peer's host name has no known address. Has the reason.
    Lookup(String),
    Closed,
    Slow,
    Moved,
    /// The connection from the peer has failed.
    Lost,
    Untrusted,
    /// The peer does not support [`Protocol::OLDEST`].
    Outdated,
}

impl From<io::Error> for LinkError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl std::fmt::Display for LinkError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Io(error) => f.write_str(&tls::in_words(error)),
            Self::Frame(error) => error.fmt(f),
            Self::Tls(error) => error.fmt(f),
            Self::Refused(refusal) => write!(f, "refused: {refusal}"),
            Self::Address => write!(f, "not an address of the form HOST:PORT"),
            Self::Lookup(why) => f.write_str(why),
            Self::Closed => write!(f, "closed by the peer"),
            Self::Slow => write!(f, "the handshake timed out"),
            Self::Moved => write!(f, "the address changed"),
            Self::Lost => write!(f, "the connection from the peer failed"),
            Self::Untrusted => write!(f, "the key no longer belongs to a member"),
            Self::Outdated => write!(
                f,
                "the peer runs a release before 0.6.0: install version {} there",
                ProgramVersion::own()
            ),
        }
    }
}

/// The state of a link.
#[derive(Debug)]
enum State {
    /// Not connected; the next attempt is due at this time.
    Waiting(Instant),
    /// A connection, possibly not yet complete.
    Open(Conn),
}

#[derive(Debug)]
struct Conn {
    token: Token,
    stream: Stream,
    parser: Parser,
    stage: DialStage,
    /// The version of the peer's program.
    version: Option<ProgramVersion>,
    /// When the greeting was sent.
    greeted: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DialStage {
    Connecting { deadline: Instant },
    ShakingHands { deadline: Instant },
    Greeting { deadline: Instant, protocol: Protocol },
    Up,
}

/// The dialed connection to one peer.
#[derive(Debug)]
pub(crate) struct PeerLink {
    to: NodeId,
    /// The address in the list of members.
    listed: String,
    /// The keys that the peer may prove. The first one is requested next.
    keys: Vec<Fingerprint>,
    /// This node's key that was last used with the peer.
    shown: Fingerprint,
    /// This node's keys that the peer did not know.
    unknown: Vec<Fingerprint>,
    /// The address to dial: the one that the peer last announced, else the one in the list of
    /// members.
    address: String,
    route: Route,
    purpose: Purpose,
    state: State,
    outbox: Outbox,
    writable: bool,
    backoff: Backoff,
    log_limiter: LogLimiter,
    /// The shortest round trip of a greeting at this address. The shortest, because a busy host
    /// seems far away.
    round_trip: Option<Duration>,
}

impl PeerLink {
    pub(crate) fn new(me: &LocalNode, contact: Contact, options: LinkOptions) -> Self {
        let Contact { id: to, address, keys } = contact;
        let seed = me.incarnation.get() ^ to.get().rotate_left(32);
        Self {
            to,
            listed: address.clone(),
            keys,
            shown: Fingerprint::default(),
            unknown: Vec::new(),
            address,
            route: Route::default(),
            purpose: options.purpose,
            state: State::Waiting(options.now),
            outbox: Outbox::new(options.queue_bytes_max),
            writable: false,
            backoff: Backoff::new(seed),
            log_limiter: LogLimiter::default(),
            round_trip: None,
        }
    }

    /// The round trip to the peer, once it has answered.
    pub(crate) fn round_trip(&self) -> Option<Duration> {
        self.round_trip
    }

    pub(crate) fn is_up(&self) -> bool {
        matches!(&self.state, State::Open(Conn { stage: DialStage::Up, .. }))
    }

    /// The version of the peer's program, if it is connected and has sent it.
    pub(crate) fn version(&self) -> Option<&ProgramVersion> {
        match &self.state {
            State::Open(conn) => conn.version.as_ref(),
            State::Waiting(_) => None,
        }
    }

    pub(crate) fn owns(&self, token: Token) -> bool {
        matches!(&self.state, State::Open(conn) if conn.token == token)
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    /// Also dials this address once, unless the link is up.
    pub(crate) fn suggest(&mut self, address: &str) {
        if !self.is_up() && address != self.address {
            self.route.suggest(address);
        }
    }

    /// When to call [`PeerLink::tick`] next.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        match &self.state {
            State::Waiting(until) => Some(*until),
            State::Open(conn) => match conn.stage {
                DialStage::Connecting { deadline }
                | DialStage::ShakingHands { deadline }
                | DialStage::Greeting { deadline, .. } => Some(deadline),
                DialStage::Up => None,
            },
        }
    }

    /// Dials when it is time, and gives up attempts that take too long.
    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) -> Option<LinkChange> {
        if self.deadline().is_none_or(|deadline| deadline > cx.now) {
            return None;
        }
        let error = match &self.state {
            State::Open(_) => Some(LinkError::Slow),
            State::Waiting(_) => self.dial(cx).err(),
        };
        error.and_then(|error| self.fail(cx, &error))
    }

    /// Takes the peer's address and keys from the list of members. Closes the connection if the
    /// peer's key is no longer among them.
    pub(crate) fn list(&mut self, cx: &mut Context<'_>, contact: Contact) -> Option<LinkChange> {
        self.keys = contact.keys;
        let shown = match &self.state {
            State::Open(conn) => conn.stream.peer_key(),
            State::Waiting(_) => None,
        };
        if shown.is_some_and(|shown| !self.keys.contains(&shown)) {
            return self.fail(cx, &LinkError::Untrusted);
        }
        if self.listed == contact.address {
            return None;
        }
        self.listed.clone_from(&contact.address);
        self.readdress(cx, &contact.address)
    }

    /// The peer has connected to this node, so it is dialed at once. Its number identifies it; its
    /// address may change from run to run (checklist 138).
    pub(crate) fn heard(&mut self, cx: &mut Context<'_>, address: &str) -> Option<LinkChange> {
        let change = self.readdress(cx, address);
        self.hurry(cx.now);
        change
    }

    /// The peer can be reached, so the link waits neither for its next attempt nor for one that was missed.
    pub(crate) fn hurry(&mut self, now: Instant) {
        let is_idle = match self.state {
            State::Waiting(_) => true,
            State::Open(Conn { stage: DialStage::Connecting { deadline }, .. }) => {
                now + HANDSHAKE_MAX >= deadline + DIAL_MISSED
            }
            State::Open(_) => false,
        };
        if is_idle {
            self.backoff.reset();
            self.state = State::Waiting(now);
        }
    }

    /// The connection in the other direction has failed, so the peer has probably given up this one. TCP would find that
    /// out only with its next retransmission, which after an outage can take as long again.
    pub(crate) fn give_up(&mut self, cx: &mut Context<'_>) -> Option<LinkChange> {
        if self.is_up() { self.fail(cx, &LinkError::Lost) } else { None }
    }

    fn readdress(&mut self, cx: &mut Context<'_>, address: &str) -> Option<LinkChange> {
        if self.address == address {
            return None;
        }
        address.clone_into(&mut self.address);
        self.route = Route::default();
        self.round_trip = None;
        self.backoff.reset();
        self.fail(cx, &LinkError::Moved)
    }

    /// Queues a frame. Returns it if the link is down or its queue is full.
    pub(crate) fn push(&mut self, frame: Frame) -> Result<(), Frame> {
        if self.is_up() { self.outbox.push(frame) } else { Err(frame) }
    }

    /// Whether frames wait and the kernel accepts data.
    pub(crate) fn wants_flush(&self) -> bool {
        self.is_up() && self.writable && self.has_waiting()
    }

    /// Whether frames, or the rest of one, wait.
    fn has_waiting(&self) -> bool {
        !self.outbox.is_empty()
            || matches!(&self.state, State::Open(conn) if conn.stream.has_unsent())
    }

    /// Whether nothing waits and the kernel accepts data.
    pub(crate) fn wants_frames(&self) -> bool {
        self.is_up() && self.writable && !self.has_waiting()
    }

    /// Writes the waiting frames, up to a limit. Returns the number of bytes.
    pub(crate) fn flush(&mut self, cx: &mut Context<'_>) -> (usize, Option<LinkChange>) {
        match self.write() {
            Ok(bytes) => (bytes, None),
            Err(error) => (0, self.fail(cx, &error)),
        }
    }

    /// Its connection is readable or writable.
    pub(crate) fn ready(&mut self, cx: &mut Context<'_>) -> Option<LinkChange> {
        self.writable = true;
        let was_up = self.is_up();
        if let Err(error) = self.advance(cx) {
            return self.fail(cx, &error);
        }
        (self.is_up() && !was_up).then_some(LinkChange::Up(self.to))
    }

    fn dial(&mut self, cx: &mut Context<'_>) -> Result<(), LinkError> {
        let address = match self.route.next(&self.address, self.keys.len(), names::look_up) {
            Ok(address) => address,
            Err(Some(why)) => return Err(LinkError::Lookup(why)),
            Err(None) => {
                self.state = State::Waiting(cx.now + self.backoff.next_wait());
                return Ok(());
            }
        };
        let pin = Pin::OneOf(self.keys.clone());
        let mine = cx.keys.other_than(&self.unknown).unwrap_or_else(|| cx.keys.current());
        self.shown = mine.fingerprint();
        let dialer = tls::dialer(&mine, pin, tls::of_members()).map_err(LinkError::Tls)?;
        let mut stream = Stream::connect(address, dialer)?;
        let token = cx.tokens.next();
        stream.register(cx.registry, token)?;
        let parser = Parser::new(Phase::AwaitWelcome);
        let stage = DialStage::Connecting { deadline: cx.now + HANDSHAKE_MAX };
        self.outbox.clear();
        self.writable = false;
        self.state =
            State::Open(Conn { token, stream, parser, stage, version: None, greeted: None });
        Ok(())
    }

    fn advance(&mut self, cx: &mut Context<'_>) -> Result<(), LinkError> {
        let State::Open(conn) = &mut self.state else { return Ok(()) };
        if let DialStage::Connecting { deadline } = conn.stage {
            if conn.stream.connected()?.is_none() {
                return Ok(());
            }
            if conn.stream.is_own_echo() {
                return Err(LinkError::Refused(HandshakeRefusal::Loop));
            }
            conn.stream.set_patience(patience_ms(self.purpose))?;
            conn.stage = DialStage::ShakingHands { deadline };
        }
        if let DialStage::ShakingHands { deadline } = conn.stage {
            if !conn.stream.shake_hands()? {
                return Ok(());
            }
            // The list of members may have changed meanwhile.
            if conn.stream.peer_key().is_none_or(|key| !self.keys.contains(&key)) {
                return Err(LinkError::Untrusted);
            }
            let agreed = conn.stream.agreed().filter(|agreed| *agreed >= Protocol::OLDEST);
            let protocol = agreed.ok_or(LinkError::Outdated)?;
            conn.stage = DialStage::Greeting { deadline, protocol };
            let hello = Hello::of(cx.me, self.to, self.purpose, protocol);
            let frame = hello::encode_greeting(FrameKind::Hello, &hello, protocol);
            let frame = frame.ok_or(LinkError::Address)?;
            self.outbox.push(frame).map_err(|_| LinkError::Slow)?;
            conn.greeted = Some(clock::now());
        }
        self.write()?;
        self.read()
    }

    fn write(&mut self) -> Result<usize, LinkError> {
        let State::Open(conn) = &mut self.state else { return Ok(0) };
        let mut total = 0;
        while self.writable
            && (!self.outbox.is_empty() || conn.stream.has_unsent())
            && total < FLUSH_BYTES
        {
            let written = self.outbox.write(&mut conn.stream)?;
            self.writable = !written.blocked;
            total += written.bytes;
        }
        Ok(total)
    }

    /// Reads the answer to the greeting. After that only the end of the connection can follow.
    fn read(&mut self) -> Result<(), LinkError> {
        let State::Open(conn) = &mut self.state else { return Ok(()) };
        loop {
            match conn.parser.fill(|buffer| conn.stream.read_into(buffer)) {
                Ok(0) => return Err(LinkError::Closed),
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error.into()),
            }
            while let Some((kind, payload)) = conn.parser.next_frame().map_err(LinkError::Frame)? {
                let DialStage::Greeting { protocol, .. } = conn.stage else {
                    return Err(LinkError::Frame(FrameError::Unexpected(kind)));
                };
                let answer = answer(kind, &payload, protocol).map_err(LinkError::Refused)?;
                let Greeting { said: welcome, version, .. } = answer;
                if check_name(&welcome.name).is_err() {
                    return Err(LinkError::Refused(HandshakeRefusal::Malformed));
                }
                if welcome.node != self.to {
                    let (ours, name) = (welcome.node, welcome.name);
                    return Err(LinkError::Refused(HandshakeRefusal::WrongNode { ours, name }));
                }
                conn.stage = DialStage::Up;
                if let Some(greeted) = conn.greeted {
                    let took = clock::now().saturating_duration_since(greeted);
                    self.round_trip = Some(self.round_trip.map_or(took, |known| known.min(took)));
                }
                conn.version = version;
                self.route.arrive();
                self.backoff.reset();
                let level = if self.log_limiter.reset() { Level::Info } else { Level::Debug };
                log::log!(
                    level,
                    "link up: purpose={:?} peer={} name={} address={} protocol={protocol}",
                    self.purpose,
                    self.to,
                    welcome.name,
                    self.address
                );
            }
        }
    }

    /// Notes that the peer does not know the key that was used. Returns whether there is one left
    /// to try. If not, the next attempts use all keys again.
    fn turns_to_other_key(&mut self, keys: &KeyRing) -> bool {
        self.unknown.push(self.shown);
        let has_other = keys.other_than(&self.unknown).is_some();
        if !has_other {
            self.unknown.clear();
        }
        has_other
    }

    /// Closes the connection, logs the reason once, and plans the next attempt.
    fn fail(&mut self, cx: &mut Context<'_>, error: &LinkError) -> Option<LinkChange> {
        let was_up = self.is_up();
        if !was_up && self.keys.len() > 1 {
            // A peer with two keys proves the requested one, so each is requested in turn.
            self.keys.rotate_left(1);
        }
        self.outbox.clear();
        self.writable = false;
        // The name may have a new address, which the next attempt should know.
        drop(names::look_up(&self.address));
        let wait = if self.route.has_more() { NEXT_ADDRESS_WAIT } else { self.backoff.next_wait() };
        self.state = State::Waiting(cx.now + wait);
        if let Some(held_back) = self.log_limiter.allow(cx.now) {
            log::info!(
                "no link to a peer: purpose={:?} peer={} address={} reason={error:?} text=\"{error}\" \
                 held_back={held_back}",
                self.purpose,
                self.to,
                self.address,
            );
        }
        match error {
            LinkError::Refused(HandshakeRefusal::UnknownKey)
                if self.turns_to_other_key(cx.keys) =>
            {
                None
            }
            LinkError::Refused(refusal) if !was_up => {
                refusal.permanent_rejection(cx.me).map(|why| LinkChange::Refused(self.to, why))
            }
            _ => was_up.then_some(LinkChange::Down(self.to)),
        }
    }
}

/// The settings of a link.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LinkOptions {
    pub(crate) purpose: Purpose,
    /// The limit of the outgoing queue.
    pub(crate) queue_bytes_max: usize,
    /// The time of creation.
    pub(crate) now: Instant,
}

const fn patience_ms(purpose: Purpose) -> u32 {
    match purpose {
        Purpose::Consensus | Purpose::Survey | Purpose::CloneNotice | Purpose::Dismissal => {
            PATIENCE_CONSENSUS_MS
        }
        Purpose::Bulk => PATIENCE_BULK_MS,
    }
}

/// Decodes the answer to a greeting.
fn answer(
    kind: FrameKind,
    payload: &[u8],
    protocol: Protocol,
) -> Result<Greeting<Welcome>, HandshakeRefusal> {
    match kind {
        FrameKind::Welcome => {
            hello::decode_greeting(payload, protocol).ok_or(HandshakeRefusal::Malformed)
        }
        _ => Err(hello::decode(payload).unwrap_or(HandshakeRefusal::Malformed)),
    }
}

/// Sends one small frame on a connection whose send buffer is empty, so it is sent completely.
pub(crate) fn say(stream: &mut Stream, frame: Option<Frame>) -> bool {
    let Some(frame) = frame else { return false };
    let mut outbox = Outbox::new(frame.len());
    outbox.push(frame).is_ok() && outbox.write(stream).is_ok() && outbox.is_empty()
}

#[cfg(test)]
mod tests {
    use pickbox_support::clock;

    use super::super::tests::rig::{identity, key, keys, node};
    use super::*;
    use crate::disk::sim::SimDisk;

    /// fault 69, rotation: a peer may know any of a node's keys, so the node tries each in turn.
    #[test]
    fn a_peer_is_shown_each_of_the_keys_in_turn() {
        let (me, keys) = (identity(1, "127.0.0.1:1".parse().unwrap()), keys(1));
        let contact = Contact { id: node(2), address: "127.0.0.1:2".into(), keys: vec![key(2)] };
        let (purpose, now) = (Purpose::Consensus, clock::now());
        let mut link =
            PeerLink::new(&me, contact, LinkOptions { purpose, queue_bytes_max: 1, now });
        // Chooses a key as `dial` does; then the peer refuses it.
        let mut refused = |keys: &KeyRing| {
            let shown = keys.other_than(&link.unknown).unwrap_or_else(|| keys.current());
            link.shown = shown.fingerprint();
            (link.shown, link.turns_to_other_key(keys))
        };
        assert_eq!(refused(&keys), (key(1), false), "there is no other");
        let disk = SimDisk::new();
        let next = keys.prepare_next(&disk).unwrap().fingerprint();
        assert_eq!(refused(&keys), (key(1), true));
        assert_eq!(refused(&keys), (next, false), "it knows neither");
        assert!(keys.is_listed(next));
        assert_eq!(refused(&keys), (next, true));
        assert_eq!(refused(&keys), (key(1), false), "nor the former one");
        assert_eq!(refused(&keys), (next, true), "from the beginning");
    }
}
