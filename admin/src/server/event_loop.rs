//! The event loop: one thread serves all clients.

mod files;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, bounded};
use mio::{Events, Interest, Poll, Token, Waker};
use pickbox_support::clock;
use pickbox_types::files::{DraftId, FileAnswer};
use pickbox_types::services::ListedService;

use crate::http::{self, HTTP_FIRST, Sites};
use crate::protocol::answer;
use crate::protocol::command::Form;
use crate::protocol::node::{Answered, Node, Reply, Request, Ticket};
use crate::protocol::refusal::{Code, Refusal};
use crate::server::access::{AccessControl, Work};
use crate::server::admin_group::{AdminGroup, GroupSource, SystemGroups};
use crate::server::admission::{self, Admission, ConnectionQuota, ConnectionSlot};
use crate::server::authority::Need;
use crate::server::connection::{Connection, Phase, Turn, Visitor};
use crate::server::denial::GroupNames;
use crate::server::limits::{ACCEPTS_PER_TURN, CHUNK_BYTES, Limits};
use crate::server::listeners::{AdminError, LISTENER_FIRST, LISTENERS_MAX, Listeners};
use crate::server::nameless;
use crate::server::shares::{Share, Shares};
use crate::server::stream::Stream;
use crate::server::token::AdminToken;

const WAKER: Token = Token(0);
/// Tokens of connections start here, grow, and are never used again.
const CONNECTION_FIRST: usize = LISTENER_FIRST + LISTENERS_MAX;
const EVENTS_PER_POLL: usize = 256;
/// Pause after an accept failed for lack of descriptors: the listener reports no second event.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Where clients connect, and who has rights besides root and the user that runs the node.
#[derive(Debug)]
pub struct ServerOptions {
    /// TCP addresses, at least one unless there is a socket; port 0: any free one. Clients on this host are identified by their user,
    /// all others need the token.
    pub addresses: Vec<SocketAddr>,
    /// Path of the unix socket, if there is to be one.
    pub socket: Option<PathBuf>,
    /// The admin group, whose users have full rights. It need not exist.
    pub group: Option<String>,
    /// The reader group, whose users may read everything and change nothing. It need not exist.
    pub reader_group: Option<String>,
    /// Tells who is in these groups.
    pub group_source: Arc<dyn GroupSource>,
    /// The token for clients on other hosts. Without it only loopback addresses are allowed.
    pub token: Option<AdminToken>,
    /// The HTTP sites, each with its own port.
    pub sites: Vec<http::Site>,
    /// The limits.
    pub limits: Limits,
}

impl ServerOptions {
    /// One address, no group, no token: only root and the user that runs the node have full rights.
    #[must_use]
    pub fn at(address: SocketAddr) -> Self {
        let limits = Limits::default();
        let (socket, group, token, sites) = (None, None, None, Vec::new());
        let (addresses, group_source) = (vec![address], Arc::new(SystemGroups));
        Self { addresses, socket, group, reader_group: None, group_source, token, sites, limits }
    }
}

/// Stops a running [`Admin`], from any thread.
#[derive(Clone, Debug)]
pub struct Stopper {
    stopping: Arc<AtomicBool>,
    waker: Arc<Waker>,
}

impl Stopper {
    /// Makes [`Admin::run`] return soon. Clients that still wait get `ERROR stopping`.
    pub fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
        if let Err(error) = self.waker.wake() {
            log::warn!("admin=wake error={error}");
        }
    }
}

/// The admin server. It is bound first, so that a taken port is found early, and then run by its own thread.
#[derive(Debug)]
pub struct Admin {
    poll: Poll,
    listeners: Listeners,
    gate: AccessControl,
    sites: Sites,
    limits: Limits,
    waker: Arc<Waker>,
    stopping: Arc<AtomicBool>,
    answers: (Sender<Answered>, Receiver<Answered>),
    connections: BTreeMap<Token, Connection>,
    /// Connections that have work to do without a new event.
    active: BTreeSet<Token>,
    /// The size of each request that the node works on, even if its client is gone.
    in_flight: BTreeMap<Token, usize>,
    shares: Shares,
    /// Bytes held by all connections and requests in flight.
    held_bytes: usize,
    /// Drafts of clients that are gone. The node is asked to drop them as soon as it takes more requests.
    dropped: Vec<DraftId>,
    next_token: usize,
    accept_at: Option<Instant>,
    sweep_at: Instant,
    chunk: Vec<u8>,
}

impl Admin {
    /// Opens the listeners.
    ///
    /// # Errors
    /// When an address is taken, is not one of this host, or is open to other hosts without a token; when the
    /// unix socket or the event queue cannot be made.
    pub fn bind(options: ServerOptions) -> Result<Self, AdminError> {
        let ServerOptions {
            addresses,
            socket,
            group,
            reader_group,
            group_source,
            token,
            sites,
            limits,
        } = options;
        let open = addresses.iter().find(|address| !address.ip().to_canonical().is_loopback());
        if let (Some(&address), None) = (open, &token) {
            return Err(AdminError::Open { address });
        }
        let mut listeners = Listeners::open(&addresses, socket, group.as_deref())?;
        let poll = Poll::new().map_err(AdminError::Poll)?;
        listeners.register(poll.registry()).map_err(AdminError::Poll)?;
        let waker = Arc::new(Waker::new(poll.registry(), WAKER).map_err(AdminError::Poll)?);
        let mut sites = Sites::open(sites, Arc::clone(&waker))?;
        sites.register(poll.registry(), clock::now()).map_err(AdminError::Poll)?;
        let names = GroupNames { admin: group, reader: reader_group };
        Ok(Self {
            listeners,
            sites,
            gate: AccessControl::new(AdminGroup::new(names, group_source), token),
            limits,
            waker,
            stopping: Arc::default(),
            answers: bounded(limits.requests_max),
            connections: BTreeMap::new(),
            active: BTreeSet::new(),
            in_flight: BTreeMap::new(),
            shares: Shares::default(),
            held_bytes: 0,
            dropped: Vec::new(),
            next_token: CONNECTION_FIRST,
            accept_at: None,
            sweep_at: clock::now(),
            chunk: vec![0; CHUNK_BYTES],
            poll,
        })
    }

    /// The TCP addresses that it listens on.
    #[must_use]
    pub fn local_addresses(&self) -> &[SocketAddr] {
        self.listeners.addresses()
    }

    /// The addresses of the HTTP site with this name.
    #[must_use]
    pub fn site_addresses(&self, name: &str) -> Vec<SocketAddr> {
        self.sites.addresses(name)
    }

    /// Whether the HTTP site with this name has left its port to another program.
    #[must_use]
    pub fn has_left_port(&self, name: &str) -> bool {
        self.sites.is_left(name)
    }

    /// A handle that ends [`Admin::run`].
    #[must_use]
    pub fn stopper(&self) -> Stopper {
        Stopper { stopping: Arc::clone(&self.stopping), waker: Arc::clone(&self.waker) }
    }

    /// Serves until stopped.
    ///
    /// # Errors
    /// When the event queue fails.
    pub fn run(mut self, node: &dyn Node) -> Result<(), AdminError> {
        let mut events = Events::with_capacity(EVENTS_PER_POLL);
        while !self.stopping.load(Ordering::Acquire) {
            match self.poll.poll(&mut events, self.patience(clock::now())) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                other => other.map_err(AdminError::Poll)?,
            }
            let now = clock::now();
            self.note_events(&events, now);
            self.take_answers(node, now);
            self.accept(now);
            self.serve(node, now);
            self.sweep(now);
            self.sites.turn(self.poll.registry(), &mut self.gate.admin_group, node, now);
            self.drop_drafts(node);
        }
        self.refuse_waiting();
        Ok(())
    }

    /// How long to sleep.
    fn patience(&self, now: Instant) -> Option<Duration> {
        if !self.active.is_empty() {
            return Some(Duration::ZERO);
        }
        let sweep_at = (!self.connections.is_empty()).then_some(self.sweep_at);
        let wake_at =
            [self.accept_at, sweep_at, self.sites.due(now)].into_iter().flatten().min()?;
        Some(wake_at.saturating_duration_since(now))
    }

    fn note_events(&mut self, events: &Events, now: Instant) {
        for event in events {
            match event.token() {
                WAKER => {}
                token if token.0 >= HTTP_FIRST => self.sites.note(event, now),
                token if token.0 < CONNECTION_FIRST => self.accept_at = Some(now),
                token => {
                    if let Some(connection) = self.connections.get_mut(&token) {
                        connection.readable |= event.is_readable() || event.is_read_closed();
                        self.active.insert(token);
                    }
                }
            }
        }
    }

    fn accept(&mut self, now: Instant) {
        if self.accept_at.is_none_or(|at| at > now) {
            return;
        }
        self.accept_at = None;
        for listener in 0..self.listeners.count() {
            self.accept_at = self.accept_at.max(self.accept_at_listener(listener, now));
        }
    }

    /// Accepts clients at one listener. Returns when to look there again, if not at the next event.
    fn accept_at_listener(&mut self, listener: usize, now: Instant) -> Option<Instant> {
        for _ in 0..ACCEPTS_PER_TURN {
            match self.listeners.accept(listener, &mut self.gate.admin_group, now) {
                Ok((stream, visitor)) => self.admit(stream, visitor, now),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return None,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    log::warn!("admin=accept error={error}");
                    if let Some(token) = admission::longest_idle(&self.slots()) {
                        self.close(token);
                    }
                    return Some(now + ACCEPT_PAUSE);
                }
            }
        }
        Some(now)
    }

    fn admit(&mut self, mut stream: Stream, visitor: Visitor, now: Instant) {
        let quota = ConnectionQuota::of(visitor.caller, visitor.origin);
        match admission::find(&self.slots(), quota, &self.limits, now) {
            Admission::Free => {}
            Admission::InPlaceOf(token) => self.close(token),
            Admission::None => {
                let text = "too many connections; try again";
                let line = answer::refusal(&Refusal::new(Code::Busy, text));
                // Best effort: the buffer of a new socket has room for one line.
                let _ = io::Write::write(&mut stream, &line);
                return;
            }
        }
        let token = Token(self.next_token);
        let interest = Interest::READABLE | Interest::WRITABLE;
        let registered = self.poll.registry().register(&mut stream, token, interest);
        if let Err(error) = registered.and_then(|()| stream.set_nodelay()) {
            log::warn!("admin=register error={error}");
            return;
        }
        if self.connections.is_empty() {
            self.sweep_at = now + self.sweep_interval();
        }
        self.next_token += 1;
        self.connections.insert(token, Connection::new(stream, visitor, now));
        self.active.insert(token);
    }

    fn slots(&self) -> Vec<ConnectionSlot> {
        let slot = |(&token, connection): (&Token, &Connection)| ConnectionSlot {
            token,
            quota: ConnectionQuota::of(connection.visitor.caller, connection.visitor.origin),
            last_active: connection.last_active,
            is_idle: connection.is_idle(),
        };
        self.connections.iter().map(slot).collect()
    }

    fn take_answers(&mut self, node: &dyn Node, now: Instant) {
        // Answers that arrive later wake the loop again.
        let answers: Vec<Answered> = self.answers.1.try_iter().collect();
        for Answered { connection: token, result } in answers {
            let bytes = self.in_flight.remove(&token).unwrap_or(0);
            self.held_bytes = self.held_bytes.saturating_sub(bytes);
            let share = self.shares.release(token);
            let connection = self.connections.get_mut(&token);
            let waiting = connection.filter(|client| matches!(client.phase, Phase::Node(_)));
            let Some(connection) = waiting else {
                if let Ok(Reply::File(FileAnswer::Draft(draft))) = result {
                    self.dropped.push(draft);
                }
                continue;
            };
            let caller = connection.visitor.caller;
            let judged = share.filter(|share| caller.judged_by_node(share.need).is_some());
            let result = match (result, judged) {
                (Err(refusal), Some(share)) if refusal.code == Code::Denied => {
                    Err(self.gate.deny(connection, share.word, share.need, now))
                }
                (Err(refusal), Some(_)) => Err(nameless::without_names(refusal)),
                (Ok(Reply::Services(all)), _) if !caller.is_trusted() => Ok(Reply::Services(
                    all.into_iter().map(ListedService::without_settings).collect(),
                )),
                (Ok(Reply::Status(report)), _) if !caller.may(Need::Read) => {
                    Ok(Reply::Status(Box::new(report.without_names())))
                }
                (other, _) => other,
            };
            if connection.phase == Phase::Node(None) {
                let next = connection.files.take_answer(result);
                self.follow(node, token, next, now);
            } else if let Phase::Node(Some(form)) = connection.phase {
                connection.answer(&answer::render(result, form), now);
                connection.charge(&mut self.held_bytes);
                self.active.insert(token);
            }
        }
    }

    /// One turn for each connection that has work.
    fn serve(&mut self, node: &dyn Node, now: Instant) {
        for token in std::mem::take(&mut self.active) {
            let Some(connection) = self.connections.get_mut(&token) else { continue };
            let room = self.limits.held_bytes_max.saturating_sub(self.held_bytes);
            let turn = connection.turn(&mut self.chunk, room, now);
            let work = match turn {
                Turn::Line(line) => {
                    self.active.insert(token);
                    self.gate.respond(connection, &line, now)
                }
                Turn::Bytes(bytes) => {
                    let next = connection.files.take_bytes(bytes);
                    self.follow(node, token, next, now);
                    continue;
                }
                Turn::WatchOn => {
                    if let Some(next) = connection.files.next_changes() {
                        self.follow(node, token, next, now);
                    }
                    continue;
                }
                Turn::TooLong => {
                    self.active.insert(token);
                    self.gate.too_long(connection, now);
                    None
                }
                Turn::Again => {
                    self.active.insert(token);
                    None
                }
                Turn::Wait => None,
                Turn::Close => {
                    self.close(token);
                    continue;
                }
            };
            connection.charge(&mut self.held_bytes);
            match work {
                Some(Work::Ask(request, form)) => {
                    self.submit(node, token, request, Some(form), now);
                }
                Some(Work::File(command)) => self.begin(node, token, command, now),
                None => {}
            }
        }
    }

    fn submit(
        &mut self,
        node: &dyn Node,
        token: Token,
        request: Request,
        form: Option<Form>,
        now: Instant,
    ) {
        let Some(connection) = self.connections.get_mut(&token) else { return };
        let caller = connection.visitor.caller;
        let most = self.limits.requests_max / if caller.is_trusted() { 1 } else { 2 };
        if self.in_flight.len() >= most
            || Share::of(caller, &request).is_some_and(|share| !self.shares.take(token, share))
        {
            let text = "the daemon is handling too many requests; try again";
            connection.refuse(Code::Busy, text, now);
            connection.charge(&mut self.held_bytes);
            return;
        }
        connection.phase = Phase::Node(form);
        connection.last_active = now;
        // The node's own timeout ends first: its message says what took so long.
        connection.patience = request.timeout().map(|timeout| timeout + self.limits.request);
        let bytes = request.held_bytes();
        self.in_flight.insert(token, bytes);
        self.held_bytes += bytes;
        let ticket = Ticket::new(token, self.answers.0.clone(), Arc::clone(&self.waker));
        match caller.judged_by_node(request.needs()) {
            Some(uid) => node.submit_for_writer(uid.as_raw(), request, ticket),
            None => node.submit(request, ticket),
        }
    }

    fn sweep_interval(&self) -> Duration {
        let Limits { idle, line, greeting, request, linger, .. } = self.limits;
        let shortest = [idle, line, greeting, request, linger].into_iter().min();
        (shortest.unwrap_or_default() / 4).max(Duration::from_millis(10))
    }

    /// Ends every connection that has taken too long.
    fn sweep(&mut self, now: Instant) {
        if now < self.sweep_at {
            return;
        }
        self.sweep_at = now + self.sweep_interval();
        let overdue = |connection: &Connection| connection.is_overdue(&self.limits, now);
        let late: Vec<Token> = self
            .connections
            .iter()
            .filter_map(|(&token, connection)| overdue(connection).then_some(token))
            .collect();
        for token in late {
            self.expire(token, now);
        }
    }

    fn expire(&mut self, token: Token, now: Instant) {
        let Some(connection) = self.connections.get_mut(&token) else { return };
        match connection.phase {
            Phase::Node(_) => {
                let text = "the request timed out, but the change may still be committed: check \
                     before you retry";
                connection.refuse(Code::Unknown, text, now);
            }
            Phase::Client if connection.is_flushed() => {
                connection.refuse(
                    Code::Idle,
                    "the connection was idle or too slow for too long",
                    now,
                );
            }
            _ => return self.close(token),
        }
        connection.charge(&mut self.held_bytes);
        self.active.insert(token);
    }

    fn close(&mut self, token: Token) {
        if let Some(connection) = self.connections.remove(&token) {
            self.dropped.extend(connection.close(&mut self.held_bytes).end());
        }
        self.active.remove(&token);
    }

    /// Tells waiting clients that the node stops.
    fn refuse_waiting(&mut self) {
        let now = clock::now();
        for connection in self.connections.values_mut() {
            if matches!(connection.phase, Phase::Node(_)) {
                connection.refuse(
                    Code::Stopping,
                    "the daemon is stopping, and the request may or may not have been carried \
                     out: check before you retry",
                    now,
                );
                connection.turn(&mut self.chunk, 0, now);
            }
        }
    }
}
