//! Transfers file contents between members, as opaque messages on separate connections.
//!
//! The state machine sends by a [`BulkHandle`] and receives [`BulkEvent`]s. A broken connection
//! loses messages: between [`BulkEvent::Down`] and [`BulkEvent::Up`] some may be lost in either
//! direction, and requests have to be repeated.
//!
//! Memory is bounded by three limits: the outgoing queue ([`QUEUE_BYTES_MAX`] for each peer, and as
//! much again in the connection's buffer), the messages that have arrived and were not taken yet
//! ([`ARRIVED_BYTES_MAX`] in total), and one partial message on each connection. At the limit
//! [`BulkHandle::send`] returns `Busy`, and the sockets are not read, which slows the sender down.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, bounded};
use mio::{Events, Poll, Token};
use pickbox_raft_core::ids::{Fingerprint, NodeId};
use pickbox_support::clock;

use crate::keys::KeyRing;
use crate::net::bulk_queues::{BulkControl, IncomingBulk, PeerQueue, SharedBulkQueues};
pub use crate::net::frame::CONTENT_BYTES_MAX;
use crate::net::frame::{Frame, FrameKind, Parser};
use crate::net::hello::{LocalNode, Purpose};
use crate::net::link::{Context, LinkChange, Tokens};
use crate::net::links::Links;
use crate::net::stream::Stream;
use crate::net::trust::Trust;
use crate::net::waker::Waker;

/// Largest outgoing queue for one peer, in bytes. An empty queue takes any message.
pub const QUEUE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Bytes of messages in the channel of [`BulkEvent`]s at which reading stops.
pub const ARRIVED_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Capacity of that channel.
pub(crate) const ARRIVED_MAX: usize = 256;
/// Bytes moved from a queue to the socket's buffer at once.
const OUTBOX_BYTES_MAX: usize = 1024 * 1024;
/// Bytes read from one connection before the next one is served.
const READ_BYTES: usize = 1024 * 1024;
/// Writes to one connection before the next one is served.
const WRITES_PER_TURN: usize = 8;
/// How often to check for room in the channel, while it is full.
const STALL_POLL: Duration = Duration::from_millis(1);
/// The token of the waker.
const WAKER: Token = Token(0);
/// Events handled in one poll.
const EVENTS_MAX: usize = 64;

/// Why a message was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BulkError {
    /// The queue is full; continue after [`BulkEvent::Drained`].
    Busy,
    /// Not connected; continue after [`BulkEvent::Up`].
    Unreachable,
    /// Over [`CONTENT_BYTES_MAX`].
    TooLarge,
}

impl std::fmt::Display for BulkError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Busy => "the send queue is full",
            Self::Unreachable => "the peer is not connected",
            Self::TooLarge => "the message is too large",
        })
    }
}

impl std::error::Error for BulkError {}

/// A message from the content connections to the state machine.
#[derive(Debug, PartialEq, Eq)]
pub enum BulkEvent {
    /// Both directions are connected, and messages can be sent. Messages that the peer sent before
    /// the break may still arrive.
    Up(NodeId),
    /// The connection broke. Messages may be lost in both directions.
    Down(NodeId),
    /// A message from a member.
    Message {
        /// The sender.
        from: NodeId,
        /// The content.
        bytes: Vec<u8>,
        /// When it was read from the connection.
        arrived: Instant,
    },
    /// After [`BulkError::Busy`]: the queue has room again.
    Drained(NodeId),
}

/// Sends messages. Clones send to the same thread.
#[derive(Clone, Debug)]
pub struct BulkHandle {
    queues: SharedBulkQueues,
    waker: Waker,
}

impl BulkHandle {
    /// Checks whether a message can be sent now.
    ///
    /// # Errors
    /// `Unreachable` and `Busy`, as [`BulkHandle::send`].
    pub fn room(&self, to: NodeId) -> Result<(), BulkError> {
        let mut queues = self.queues.lock();
        let queue = queues.by_peer.get_mut(&to).ok_or(BulkError::Unreachable)?;
        if queue.bytes >= QUEUE_BYTES_MAX {
            queue.was_full = true;
            return Err(BulkError::Busy);
        }
        Ok(())
    }

    /// Queues a message of at most [`CONTENT_BYTES_MAX`]. Messages to one peer arrive in order, and
    /// are lost if the connection breaks ([`BulkEvent::Down`]).
    ///
    /// # Errors
    /// `Busy`: try again after [`BulkEvent::Drained`]. `Unreachable`: after [`BulkEvent::Up`].
    pub fn send(&self, to: NodeId, bytes: Vec<u8>) -> Result<(), BulkError> {
        self.queue(to, bytes).inspect(|()| self.flush())
    }

    /// Has the queued messages sent.
    pub fn flush(&self) {
        self.waker.wake();
    }

    /// As [`Self::send`], but the message may wait for [`Self::flush`]. Then several share one write.
    ///
    /// # Errors
    /// As [`Self::send`].
    pub fn queue(&self, to: NodeId, bytes: Vec<u8>) -> Result<(), BulkError> {
        self.room(to)?;
        // The checksum is computed outside the lock. Another sender may fill the queue meanwhile,
        // so the limit may be exceeded by one message for each sending thread.
        let frame = Frame::new(FrameKind::Content, bytes).ok_or(BulkError::TooLarge)?;
        let mut queues = self.queues.lock();
        let queue = queues.by_peer.get_mut(&to).ok_or(BulkError::Unreachable)?;
        queue.bytes += frame.len();
        queue.frames.push_back(frame);
        Ok(())
    }
}

/// An incoming content connection.
#[derive(Debug)]
struct BulkReader {
    from: NodeId,
    key: Fingerprint,
    stream: Stream,
    parser: Parser,
    /// The peer has stopped sending; earlier data may still be unread.
    is_ending: bool,
}

/// The events that are due for one peer.
#[derive(Clone, Copy, Debug, Default)]
struct Notice {
    is_reported: bool,
    /// A connection ended since the last event.
    broke: bool,
    drained: bool,
}

/// The content connections, for the thread `bulk`.
#[derive(Debug)]
pub struct Bulk {
    poll: Poll,
    events: Events,
    waker: Waker,
    tokens: Tokens,
    me: LocalNode,
    keys: KeyRing,
    trust: Arc<Trust>,
    queues: SharedBulkQueues,
    links: Links,
    readers: BTreeMap<Token, BulkReader>,
    /// Readers that may have more to read; served in turn.
    unread: BTreeSet<Token>,
    /// The reader whose message was delivered last.
    served: Token,
    notices: BTreeMap<NodeId, Notice>,
    out: Sender<BulkEvent>,
    /// Sizes of the events in `out`, oldest first, to know exactly how many bytes wait there.
    waiting: VecDeque<usize>,
    waiting_bytes: usize,
}

/// The body of the bulk thread and the interfaces to it.
pub(crate) struct BulkParts {
    pub(crate) bulk: Bulk,
    pub(crate) handle: BulkHandle,
    pub(crate) events: Receiver<BulkEvent>,
    pub(crate) control: BulkControl,
}

/// What ends the bulk thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// Its owner is gone.
    Asked,
}

impl Bulk {
    /// Prepares the content connections of `me`.
    pub(crate) fn open(me: LocalNode, keys: KeyRing) -> io::Result<BulkParts> {
        let poll = Poll::new()?;
        let waker = Waker::new(poll.registry(), WAKER)?;
        let queues = SharedBulkQueues::default();
        let (out, events) = bounded(ARRIVED_MAX);
        let bulk = Self {
            poll,
            events: Events::with_capacity(EVENTS_MAX),
            waker: waker.clone(),
            tokens: Tokens::from(WAKER.0),
            me,
            keys,
            trust: Arc::default(),
            queues: queues.clone(),
            links: Links::new(Purpose::Bulk, OUTBOX_BYTES_MAX),
            readers: BTreeMap::new(),
            unread: BTreeSet::new(),
            served: WAKER,
            notices: BTreeMap::new(),
            out,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
        };
        let handle = BulkHandle { queues: queues.clone(), waker: waker.clone() };
        Ok(BulkParts { bulk, handle, events, control: BulkControl::new(queues, waker) })
    }

    /// Runs until the consensus thread ends or the receiver of events is gone.
    ///
    /// # Errors
    /// When polling the sockets fails, which cannot be repaired.
    pub fn run(mut self) -> io::Result<()> {
        while self.turn()? != Some(End::Asked) {}
        self.queues.lock().by_peer.clear();
        Ok(())
    }

    fn turn(&mut self) -> io::Result<Option<End>> {
        self.waker.may_sleep();
        let timeout = self.timeout();
        match self.poll.poll(&mut self.events, timeout) {
            Err(error) if error.kind() != ErrorKind::Interrupted => return Err(error),
            _ => self.waker.awake(),
        }
        let is_end = |event: &mio::event::Event| event.is_read_closed() || event.is_error();
        let ready: Vec<(Token, bool)> =
            self.events.iter().map(|event| (event.token(), is_end(event))).collect();
        self.give_up_lost_links();
        self.events.clear();
        if self.take_requests() == Some(End::Asked) {
            return Ok(Some(End::Asked));
        }
        for (token, is_end) in ready {
            if let Some(reader) = self.readers.get_mut(&token) {
                reader.is_ending |= is_end;
            }
            self.ready(token);
        }
        let (links, mut cx) = self.links_and_context();
        let changes = links.tick(&mut cx);
        self.note(&changes);
        self.write();
        Ok(self.send_events().or_else(|| self.read()))
    }

    /// An incoming connection notices an outage within seconds. The outgoing one has to be patient with a slow reader.
    fn give_up_lost_links(&mut self) {
        let failed = self.events.iter().filter(|event| event.is_error());
        let peers = failed.filter_map(|event| Some(self.readers.get(&event.token())?.from));
        for peer in peers.collect::<Vec<_>>() {
            let (links, mut cx) = self.links_and_context();
            let change = links.get_mut(peer).and_then(|link| link.give_up(&mut cx));
            self.note(change.as_slice());
        }
    }

    fn timeout(&self) -> Option<Duration> {
        let wants_room =
            self.has_due_event() || self.unread.iter().any(|token| self.is_readable(*token));
        if !self.queues_are_idle() || (wants_room && self.has_room()) {
            return Some(Duration::ZERO);
        }
        let stall = wants_room.then_some(STALL_POLL);
        let now = clock::now();
        let due = self.links.deadline().map(|due| due.saturating_duration_since(now));
        // mio rounds up to whole milliseconds, so it never wakes before a deadline.
        stall.into_iter().chain(due).min()
    }

    /// Whether the shared queues have nothing that can be done now.
    fn queues_are_idle(&self) -> bool {
        let queues = self.queues.lock();
        if queues.is_idle() {
            return true;
        }
        let waits = |(id, queue): (&NodeId, &PeerQueue)| {
            queue.frames.is_empty() || !self.links.wants_frames(*id)
        };
        queues.arrivals.is_empty()
            && queues.heard.is_empty()
            && queues.trust.is_none()
            && !queues.stop
            && queues.by_peer.iter().all(waits)
            && !self.links.wants_flush()
    }

    fn take_requests(&mut self) -> Option<End> {
        let mut queues = self.queues.lock();
        let (trust, arrivals) = (queues.trust.take(), std::mem::take(&mut queues.arrivals));
        let stop = queues.stop;
        let heard = std::mem::take(&mut queues.heard);
        drop(queues);
        if stop {
            return Some(End::Asked);
        }
        if let Some(trust) = trust {
            self.set_trust(trust);
        }
        for peer in heard {
            if let Some(link) = self.links.get_mut(peer) {
                link.hurry(clock::now());
            }
        }
        for arrival in arrivals {
            self.adopt(arrival);
        }
        None
    }

    fn set_trust(&mut self, trust: Arc<Trust>) {
        let (links, mut cx) = self.links_and_context();
        let changes = links.set_trust(&mut cx, &trust);
        self.note(&changes);
        let is_member = |reader: &BulkReader| trust.is_key_of(reader.key, reader.from);
        self.keep(is_member, "no longer a member");
        self.trust = trust;
        let links = &self.links;
        self.notices.retain(|id, notice| notice.is_reported || links.address(*id).is_some());
    }

    fn adopt(&mut self, arrival: IncomingBulk) {
        let IncomingBulk { hello, key, mut stream, parser } = arrival;
        // The member may have been removed since the consensus thread accepted the connection.
        if !self.trust.is_key_of(key, hello.from) {
            return;
        }
        let (links, mut cx) = self.links_and_context();
        let change = links.greeted(&mut cx, &hello);
        self.note(change.as_slice());
        let former = self.readers.iter().find(|(_, reader)| reader.from == hello.from);
        if let Some(token) = former.map(|(token, _)| *token) {
            self.hang_up(token, "replaced by a new connection");
        }
        let token = self.tokens.next();
        if stream.register(self.poll.registry(), token).is_ok() {
            self.readers.insert(
                token,
                BulkReader { from: hello.from, key, stream, parser, is_ending: false },
            );
            self.unread.insert(token);
            self.refresh(hello.from);
        }
    }

    fn ready(&mut self, token: Token) {
        if self.readers.contains_key(&token) {
            self.unread.insert(token);
            return;
        }
        let (links, mut cx) = self.links_and_context();
        if let Some(change) = links.ready(&mut cx, token) {
            self.note(&[change]);
        }
    }

    fn note(&mut self, changes: &[LinkChange]) {
        for change in changes {
            match *change {
                LinkChange::Up(id) => self.refresh(id),
                LinkChange::Down(id) => self.broke(id),
                // The connections of the consensus thread report refusals.
                LinkChange::Refused(..) => {}
            }
        }
    }

    /// Closes all connections that `stays` does not accept.
    fn keep(&mut self, stays: impl Fn(&BulkReader) -> bool, reason: &str) {
        let gone = self.readers.iter().filter(|(_, reader)| !stays(reader));
        let gone: Vec<Token> = gone.map(|(token, _)| *token).collect();
        for token in gone {
            self.hang_up(token, reason);
        }
    }

    fn hang_up(&mut self, token: Token, reason: &str) {
        self.unread.remove(&token);
        if let Some(reader) = self.readers.remove(&token) {
            log::debug!("content connection ended: peer={} reason=\"{reason}\"", reader.from);
            self.broke(reader.from);
        }
    }

    /// A connection with this peer ended. Its queue is lost.
    fn broke(&mut self, id: NodeId) {
        self.notices.entry(id).or_default().broke = true;
        self.queues.lock().by_peer.remove(&id);
        self.refresh(id);
    }

    /// A connection with this peer began or ended, so an event may be due.
    fn refresh(&mut self, id: NodeId) {
        self.notices.entry(id).or_default();
    }

    fn is_up(&self, id: NodeId) -> bool {
        self.links.is_up(id) && self.readers.values().any(|reader| reader.from == id)
    }

    /// Whether a peer that was down is connected again. Its old incoming connection may still
    /// exist, because nothing is read from a peer that is down. That one does not count.
    fn is_up_again(&self, id: NodeId) -> bool {
        let is_open = |reader: &BulkReader| reader.from == id && !reader.is_ending;
        self.links.is_up(id) && self.readers.values().any(is_open)
    }

    /// Whether an event is due for any peer.
    fn has_due_event(&self) -> bool {
        self.notices.iter().any(|(id, notice)| self.due_event(*id, *notice).is_some())
    }

    fn due_event(&self, id: NodeId, notice: Notice) -> Option<BulkEvent> {
        match notice.is_reported {
            true if notice.broke || !self.is_up(id) => Some(BulkEvent::Down(id)),
            false if self.is_up_again(id) => Some(BulkEvent::Up(id)),
            true if notice.drained => Some(BulkEvent::Drained(id)),
            _ => None,
        }
    }

    /// Sends the events that are due, as far as there is room.
    fn send_events(&mut self) -> Option<End> {
        let ids: Vec<NodeId> = self.notices.keys().copied().collect();
        for id in ids {
            while let Some(notice) = self.notices.get(&id).copied()
                && let Some(event) = self.due_event(id, notice)
                && self.has_room()
            {
                let next = match event {
                    BulkEvent::Down(_) => Notice::default(),
                    BulkEvent::Up(_) => Notice { is_reported: true, ..Notice::default() },
                    _ => Notice { drained: false, ..notice },
                };
                self.notices.insert(id, next);
                if next.is_reported && !notice.is_reported {
                    self.queues.lock().by_peer.insert(id, PeerQueue::default());
                }
                if self.deliver(event, 0).is_some() {
                    return Some(End::Asked);
                }
            }
        }
        None
    }

    /// Whether the channel has room for an event.
    fn has_room(&self) -> bool {
        // Only this thread sends, so the room cannot disappear.
        self.out.len() < ARRIVED_MAX && self.arrived_bytes() < ARRIVED_BYTES_MAX
    }

    /// Bytes of events that were not taken yet.
    fn arrived_bytes(&self) -> usize {
        let taken = self.waiting.len().saturating_sub(self.out.len());
        self.waiting_bytes.saturating_sub(self.waiting.iter().take(taken).sum())
    }

    fn deliver(&mut self, event: BulkEvent, bytes: usize) -> Option<End> {
        while self.waiting.len() > self.out.len() {
            self.waiting_bytes -= self.waiting.pop_front().unwrap_or_default();
        }
        self.waiting.push_back(bytes);
        self.waiting_bytes += bytes;
        // There was room, so the only possible error is that the receiver is gone.
        self.out.try_send(event).is_err().then_some(End::Asked)
    }

    /// Moves queued messages to the sockets.
    fn write(&mut self) {
        let ids: Vec<NodeId> = self.links.ids().collect();
        for id in ids {
            for _ in 0..WRITES_PER_TURN {
                if !self.load(id) {
                    break;
                }
                let (links, mut cx) = self.links_and_context();
                let Some(link) = links.get_mut(id) else { break };
                let (bytes, change) = link.flush(&mut cx);
                self.queues.count_sent(bytes);
                self.note(change.as_slice());
            }
        }
    }

    /// Fills a link's buffer from its queue. Returns whether it has something to write.
    fn load(&mut self, id: NodeId) -> bool {
        let Some(link) = self.links.get_mut(id) else { return false };
        if !link.wants_frames() {
            return link.wants_flush();
        }
        let mut queues = self.queues.lock();
        let Some(queue) = queues.by_peer.get_mut(&id) else { return false };
        while let Some(frame) = queue.frames.pop_front() {
            let bytes = frame.len();
            if let Err(frame) = link.push(frame) {
                queue.frames.push_front(frame);
                break;
            }
            queue.bytes -= bytes;
        }
        if queue.was_full && queue.bytes <= QUEUE_BYTES_MAX / 2 {
            queue.was_full = false;
            self.notices.entry(id).or_default().drained = true;
        }
        link.wants_flush()
    }

    /// Whether messages from this connection may be delivered: only after [`BulkEvent::Up`].
    fn is_readable(&self, token: Token) -> bool {
        let from = self.readers.get(&token).map(|reader| reader.from);
        from.and_then(|from| self.notices.get(&from)).is_some_and(|notice| notice.is_reported)
    }

    /// Reads a share of every connection that has something, while there is room.
    fn read(&mut self) -> Option<End> {
        for token in self.unread_in_turn() {
            match self.read_one(token) {
                Ok(BulkReadOutcome::Drained) => {}
                Ok(BulkReadOutcome::More) => {
                    self.unread.insert(token);
                }
                Ok(BulkReadOutcome::Unheard) => return Some(End::Asked),
                Err(reason) => self.hang_up(token, &reason),
            }
        }
        None
    }

    /// All connections with data, beginning after the one served last. So if there is room for only
    /// one message, it is not always from the same connection.
    fn unread_in_turn(&mut self) -> Vec<Token> {
        let unread = std::mem::take(&mut self.unread);
        let later = unread.range((Bound::Excluded(self.served), Bound::Unbounded));
        later.chain(unread.range(..=self.served)).copied().collect()
    }

    fn read_one(&mut self, token: Token) -> Result<BulkReadOutcome, String> {
        let mut total = 0;
        while total < READ_BYTES {
            if !self.has_room() || !self.is_readable(token) {
                return Ok(BulkReadOutcome::More);
            }
            let Some(reader) = self.readers.get_mut(&token) else {
                return Ok(BulkReadOutcome::Drained);
            };
            let from = reader.from;
            if let Some((_, bytes)) = reader.parser.next_frame().map_err(|e| e.to_string())? {
                let size = bytes.len();
                self.served = token;
                if self
                    .deliver(BulkEvent::Message { from, bytes, arrived: clock::now() }, size)
                    .is_some()
                {
                    return Ok(BulkReadOutcome::Unheard);
                }
                continue;
            }
            match reader.parser.fill(|buffer| reader.stream.read_into(buffer)) {
                Ok(0) => return Err("closed by the peer".to_owned()),
                Ok(bytes) => {
                    total += bytes;
                    self.queues.count_received(bytes);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    return Ok(BulkReadOutcome::Drained);
                }
                Err(error) => return Err(error.to_string()),
            }
        }
        Ok(BulkReadOutcome::More)
    }

    fn links_and_context(&mut self) -> (&mut Links, Context<'_>) {
        let (registry, tokens, keys) = (self.poll.registry(), &mut self.tokens, &self.keys);
        let (me, now) = (&self.me, clock::now());
        (&mut self.links, Context { registry, tokens, me, keys, now })
    }
}

/// Why reading from a connection stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BulkReadOutcome {
    Drained,
    More,
    /// The receiver of events is gone.
    Unheard,
}
