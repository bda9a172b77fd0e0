//! The HTTP listeners and their clients, in the loop of the `admin` thread.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Instant;

use crossbeam_channel::{Receiver, Sender, bounded};
use mio::event::Event;
use mio::net::TcpListener;
use mio::{Interest, Registry, Token, Waker};

use super::connection::{Connection, Turn, Visitor};
use super::limits::{ACCEPTS_PER_TURN, BIND_AGAIN, QUESTIONS_MAX};
use super::route::{Answer, Status};
use super::shared_port::SharedPort;
use super::{Site, Taken, Visitors};
use crate::protocol::node::{Answered, Node, Request, Ticket};
use crate::server::admin_group::AdminGroup;
use crate::server::authority::{Caller, Need};
use crate::server::listeners::{self, AdminError};

/// Tokens of HTTP start here. Those of others grow from below and never get here.
pub(crate) const HTTP_FIRST: usize = 1 << (usize::BITS - 2);
/// Most listeners of all sites.
const LISTENERS_MAX: usize = 32;

/// One address of one site.
#[derive(Debug)]
struct Listener {
    site: usize,
    address: SocketAddr,
    /// None while another program has the port.
    socket: Option<TcpListener>,
    port: SharedPort,
    /// When to look at it: a client waits there, or the port is tried again.
    look_at: Option<Instant>,
}

impl Listener {
    /// Tries to get a port that is shared.
    fn take(&mut self, site: &Site) -> io::Result<()> {
        let taken = self.port.take(self.address);
        if matches!(self.port, SharedPort::Foreign) {
            log::warn!(
                "http=left site={0} address={1} why=\"another program has the port\" action=\"set {0}-port to a free one\"",
                site.name,
                self.address
            );
        }
        let (socket, address) = taken?;
        (self.socket, self.address) = (Some(socket), address);
        Ok(())
    }
}

/// Whether the site with this number must first get one of these earlier listeners.
fn is_too_early(site: &Site, number: usize, earlier: &[Listener]) -> bool {
    site.taken == Taken::WaitInOrder
        && earlier.iter().any(|it| it.site == number && it.socket.is_none())
}

/// All sites with their clients.
#[derive(Debug)]
pub(crate) struct Sites {
    all: Vec<Site>,
    listeners: Vec<Listener>,
    connections: BTreeMap<Token, Connection>,
    /// Connections that have work to do without a new event.
    active: BTreeSet<Token>,
    answers: (Sender<Answered>, Receiver<Answered>),
    /// Requests that the node works on, also those of clients that are gone.
    in_flight: usize,
    waker: Arc<Waker>,
    next_token: usize,
}

impl Sites {
    /// Listens on all addresses. `waker` wakes the loop when an answer is there.
    pub(crate) fn open(sites: Vec<Site>, waker: Arc<Waker>) -> Result<Self, AdminError> {
        let mut listeners = Vec::new();
        for (number, site) in sites.iter().enumerate() {
            for &address in &site.addresses {
                let (port, look_at) = (SharedPort::NEW, None);
                let mut listener = Listener { site: number, address, socket: None, port, look_at };
                if site.taken == Taken::Refuse {
                    let failed = |source| AdminError::Site { name: site.name, address, source };
                    let (socket, address) = listeners::listen(address).map_err(failed)?;
                    (listener.socket, listener.address) = (Some(socket), address);
                } else if !is_too_early(site, number, &listeners)
                    && let Err(error) = listener.take(site)
                    && listener.port.is_awaited()
                {
                    log::info!("http=waits site={} address={address} error=\"{error}\"", site.name);
                }
                listeners.push(listener);
            }
        }
        if listeners.len() > LISTENERS_MAX {
            return Err(AdminError::Count);
        }
        Ok(Self {
            all: sites,
            listeners,
            connections: BTreeMap::new(),
            active: BTreeSet::new(),
            answers: bounded(QUESTIONS_MAX),
            in_flight: 0,
            waker,
            next_token: HTTP_FIRST + LISTENERS_MAX,
        })
    }

    /// Registers the listeners for events.
    pub(crate) fn register(&mut self, registry: &Registry, now: Instant) -> io::Result<()> {
        for (number, listener) in self.listeners.iter_mut().enumerate() {
            match &mut listener.socket {
                Some(socket) => {
                    registry.register(socket, Token(HTTP_FIRST + number), Interest::READABLE)?;
                }
                None => listener.look_at = Some(now + BIND_AGAIN),
            }
        }
        Ok(())
    }

    /// The addresses of the site with this name.
    pub(crate) fn addresses(&self, name: &str) -> Vec<SocketAddr> {
        let named = |listener: &&Listener| {
            listener.socket.is_some()
                && self.all.get(listener.site).is_some_and(|site| site.name == name)
        };
        self.listeners.iter().filter(named).map(|listener| listener.address).collect()
    }

    /// Whether another program than a node has the first address of the site with this name.
    pub(crate) fn is_left(&self, name: &str) -> bool {
        let is_named = |it: &&Listener| self.all.get(it.site).is_some_and(|site| site.name == name);
        self.listeners
            .iter()
            .find(is_named)
            .is_some_and(|it| matches!(it.port, SharedPort::Foreign))
    }

    /// When there is something to do without an event.
    pub(crate) fn due(&self, now: Instant) -> Option<Instant> {
        if !self.active.is_empty() {
            return Some(now);
        }
        let listeners = self.listeners.iter().filter_map(|listener| listener.look_at);
        let connections = self.connections.values().map(|connection| self.due_of(connection));
        listeners.chain(connections).min()
    }

    fn due_of(&self, connection: &Connection) -> Instant {
        let limits = self.all.get(connection.visitor.site).map(|site| site.limits);
        connection.due(&limits.unwrap_or_default())
    }

    /// Notes an event of a listener or a client.
    pub(crate) fn note(&mut self, event: &Event, now: Instant) {
        let token = event.token();
        if let Some(connection) = self.connections.get_mut(&token) {
            connection.readable |= event.is_readable() || event.is_read_closed();
            self.active.insert(token);
        } else if let Some(listener) = self.listeners.get_mut(token.0 - HTTP_FIRST) {
            listener.look_at = Some(now);
        }
    }

    /// Gives one turn to each connection that has work.
    pub(crate) fn turn(
        &mut self,
        registry: &Registry,
        admin_group: &mut AdminGroup,
        node: &dyn Node,
        now: Instant,
    ) {
        self.take_answers(now);
        for number in 0..self.listeners.len() {
            self.look(number, registry, admin_group, now);
        }
        self.expire(now);
        for token in std::mem::take(&mut self.active) {
            self.serve(token, registry, node, now);
        }
    }

    fn take_answers(&mut self, now: Instant) {
        for Answered { connection: token, result } in self.answers.1.try_iter() {
            self.in_flight = self.in_flight.saturating_sub(1);
            if let Some(connection) = self.connections.get_mut(&token) {
                connection.take_answer(result, now);
                self.active.insert(token);
            }
        }
    }

    /// Accepts clients at a listener, or tries again to listen.
    fn look(
        &mut self,
        number: usize,
        registry: &Registry,
        admin_group: &mut AdminGroup,
        now: Instant,
    ) {
        let Some((earlier, [listener, ..])) = self.listeners.split_at_mut_checked(number) else {
            return;
        };
        if listener.look_at.is_none_or(|at| at > now) {
            return;
        }
        listener.look_at = None;
        if listener.socket.is_none() {
            let Some(site) = self.all.get(listener.site) else { return };
            let is_open = !is_too_early(site, listener.site, earlier) && listener.port.is_awaited();
            if is_open && listener.take(site).is_ok() {
                log::info!("http=serves address={}", listener.address);
            }
            let token = Token(HTTP_FIRST + number);
            let register = |socket: &mut _| registry.register(socket, token, Interest::READABLE);
            if listener.socket.take_if(|socket| register(socket).is_err()).is_some() {
                listener.port = SharedPort::NEW;
            }
            listener.look_at = listener.port.is_awaited().then(|| now + BIND_AGAIN);
            return;
        }
        for _ in 0..ACCEPTS_PER_TURN {
            match self.accept(number, registry, admin_group, now) {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    log::warn!("http=accept error={error}");
                    self.look_again(number, now + BIND_AGAIN);
                    return;
                }
            }
        }
        self.look_again(number, now);
    }

    fn look_again(&mut self, number: usize, at: Instant) {
        if let Some(listener) = self.listeners.get_mut(number) {
            listener.look_at = Some(at);
        }
    }

    fn accept(
        &mut self,
        number: usize,
        registry: &Registry,
        admin_group: &mut AdminGroup,
        now: Instant,
    ) -> io::Result<()> {
        let Some(Listener { site: place, socket: Some(socket), .. }) = self.listeners.get(number)
        else {
            return Err(io::ErrorKind::WouldBlock.into());
        };
        let (mut stream, from) = socket.accept()?;
        let place = *place;
        let Some(site) = self.all.get(place) else { return Ok(()) };
        // The client is identified before anything of it is read.
        let caller = match site.visitors {
            Visitors::Anybody => Caller::Unidentified,
            Visitors::Known => listeners::tcp_caller(&stream, from, admin_group, now),
        };
        let reached = stream.local_addr().map_or(Ipv4Addr::LOCALHOST.into(), |own| own.ip());
        let visitor = Visitor {
            site: place,
            reached: IpAddr::to_canonical(&reached),
            is_trusted: caller.may(Need::Read),
            user: caller.uid(),
        };
        if !self.make_room(place) {
            return Ok(());
        }
        let token = Token(self.next_token);
        self.next_token += 1;
        let interest = Interest::READABLE | Interest::WRITABLE;
        if let Err(error) =
            stream.set_nodelay(true).and_then(|()| registry.register(&mut stream, token, interest))
        {
            log::debug!("http=register error={error}");
            return Ok(());
        }
        self.connections.insert(token, Connection::new(stream, visitor, now));
        self.active.insert(token);
        Ok(())
    }

    /// Whether a site has room for one more connection. If it is full, the one that has waited for its client
    /// longest is closed.
    fn make_room(&mut self, place: usize) -> bool {
        let Some(site) = self.all.get(place) else { return false };
        let here = || self.connections.iter().filter(|(_, one)| one.visitor.site == place);
        if here().count() < site.limits.connections_max {
            return true;
        }
        let patient = here().filter_map(|(&token, one)| Some((one.patience()?, token)));
        let first = patient.min().map(|(_, token)| token);
        first.is_some_and(|token| {
            self.close(token);
            true
        })
    }

    fn expire(&mut self, now: Instant) {
        let due = |(&token, one): (&Token, &Connection)| (self.due_of(one) <= now).then_some(token);
        let late: Vec<Token> = self.connections.iter().filter_map(due).collect();
        for token in late {
            let Some(connection) = self.connections.get_mut(&token) else { continue };
            match connection.expire(now) {
                Turn::Close => self.close(token),
                _ => drop(self.active.insert(token)),
            }
        }
    }

    fn serve(&mut self, token: Token, registry: &Registry, node: &dyn Node, now: Instant) {
        let Some(connection) = self.connections.get_mut(&token) else { return };
        let Some(site) = self.all.get(connection.visitor.site) else { return };
        let turn = connection.turn(site, now).unwrap_or_else(|error| {
            log::debug!("http=connection error={error}");
            Turn::Close
        });
        match turn {
            Turn::Wait => {}
            Turn::Again => drop(self.active.insert(token)),
            Turn::Close => self.close(token),
            Turn::HandOver(get, method) => {
                let connection = self.connections.remove(&token);
                let exchange = connection.and_then(|it| it.hand_over(registry, get, method).ok());
                if let Some((worker, exchange)) = site.worker.clone().zip(exchange) {
                    worker.take(exchange);
                }
            }
            Turn::Ask(_) if self.in_flight >= QUESTIONS_MAX => {
                let text = "the daemon is handling too many requests; try again";
                connection.refuse(Answer::text(Status::Unavailable, text), now);
                self.active.insert(token);
            }
            Turn::Ask(request) => self.submit(token, request, node),
        }
    }

    fn submit(&mut self, token: Token, request: Request, node: &dyn Node) {
        self.in_flight += 1;
        let ticket = Ticket::new(token, self.answers.0.clone(), Arc::clone(&self.waker));
        node.submit(request, ticket);
        // The head of a stream is sent in the meantime.
        self.active.insert(token);
    }

    fn close(&mut self, token: Token) {
        self.connections.remove(&token);
        self.active.remove(&token);
    }
}
