//! Nodes with the real transport but without a Raft core, to test connections and messages.

use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender, unbounded};
use mio::Poll;
use pickbox_raft_core::ids::{ClusterId, Epoch, Fingerprint, Incarnation, Index, NodeId};
use pickbox_raft_core::members::{Member, MemberRole, Members};
use pickbox_support::clock;

use crate::bulk::{Bulk, BulkEvent, BulkHandle};
use crate::keys::KeyRing;
use crate::net::Vouched;
use crate::net::acceptor::HandshakeAcceptor;
use crate::net::frame::FrameKind;
use crate::net::hello::{LocalNode, Runs};
use crate::net::probe::everywhere;
use crate::net::transport::{Traffic, Transport, TransportEvent, WAKER};
use crate::net::trust::Logged;
use crate::net::waker::Waker;
use crate::runs::Lineage;

/// The longest time that a test waits for an expected event.
pub(crate) const PATIENCE: Duration = Duration::from_secs(10);

/// Waits until `done` returns true. Fails with `what` when the time is over.
pub(crate) fn wait_until(what: &str, mut done: impl FnMut() -> bool) {
    let deadline = clock::now() + PATIENCE;
    while !done() {
        assert!(clock::now() < deadline, "in vain: {what}");
        std::thread::park_timeout(Duration::from_millis(2));
    }
}

pub(crate) fn node(number: u64) -> NodeId {
    NodeId::new(number)
}

pub(crate) fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("loopback");
    let address = listener.local_addr().expect("bound");
    (listener, address)
}

pub(crate) fn identity(number: u64, address: SocketAddr) -> LocalNode {
    LocalNode {
        cluster: ClusterId([7; 16]),
        epoch: Epoch::ZERO,
        node: node(number),
        name: format!("node{number}"),
        address: address.to_string(),
        incarnation: Incarnation::new(1_000 + number),
        lineage: Lineage::of(Incarnation::new(1_000 + number)),
        key: key(number),
    }
}

/// Each node has a key of its own, the same in each run.
pub(crate) fn keys(number: u64) -> KeyRing {
    KeyRing::of_number(u8::try_from(number).expect("few"))
}

pub(crate) fn key(number: u64) -> Fingerprint {
    keys(number).current().fingerprint()
}

pub(crate) fn members(addresses: &[SocketAddr]) -> Members {
    let member = |(number, address): (u64, &SocketAddr)| Member {
        id: node(number),
        name: format!("node{number}"),
        address: address.to_string(),
        role: MemberRole::Voter,
        key: Some(key(number)),
    };
    let next_id = node(u64::try_from(addresses.len()).expect("few") + 1);
    let members = (1..).zip(addresses).map(member).collect();
    Members { members, next_id, ..Members::default() }
}

/// Commands to a test node's consensus thread.
pub(crate) enum Order {
    Send(NodeId, FrameKind, Vec<u8>),
    /// These members are committed.
    Members(Members),
    /// This member reports these members.
    Vouch(NodeId, Vouched),
    Traffic(Sender<Traffic>),
    /// Ask for the program version of this member.
    Version(NodeId, Sender<Option<String>>),
}

/// A node: one thread runs its transport, another one its content connections.
pub(crate) struct Node {
    pub(crate) incoming: Receiver<TransportEvent>,
    orders: Sender<Order>,
    waker: Waker,
    stop: Arc<AtomicBool>,
    pub(crate) bulk: BulkHandle,
    pub(crate) events: Receiver<BulkEvent>,
    pub(crate) address: String,
    threads: Vec<JoinHandle<()>>,
}

pub(crate) fn thread(name: &str, body: impl FnOnce() + Send + 'static) -> JoinHandle<()> {
    std::thread::Builder::new().name(name.to_owned()).spawn(body).expect("a thread")
}

impl Node {
    pub(crate) fn start(me: LocalNode, listener: TcpListener, members: &Members) -> Self {
        let keys = keys(me.node.get());
        Self::with_keys((me, keys), listener, members)
    }

    /// A node without content connections.
    pub(crate) fn without_bulk(me: LocalNode, listener: TcpListener, members: &Members) -> Self {
        let keys = keys(me.node.get());
        Self::begin((me, keys), listener, members, false)
    }

    pub(crate) fn with_keys(
        who: (LocalNode, KeyRing),
        listener: TcpListener,
        members: &Members,
    ) -> Self {
        Self::begin(who, listener, members, true)
    }

    fn begin(
        (me, keys): (LocalNode, KeyRing),
        listener: TcpListener,
        members: &Members,
        with_bulk: bool,
    ) -> Self {
        let address = me.address.clone();
        let parts = Bulk::open(me.clone(), keys.clone()).expect("a poll");
        let poll = Poll::new().expect("a poll");
        let waker = Waker::new(poll.registry(), WAKER).expect("a waker");
        let of = (me.cluster, me.epoch);
        let (gate, acceptor) =
            HandshakeAcceptor::open(listener, &keys, of, waker.clone()).expect("a gate");
        let known = (everywhere(members), Runs::new());
        let mut transport =
            Transport::new((poll, waker.clone()), (me, keys), known, (acceptor, parts.control));
        let stop = Arc::new(AtomicBool::new(false));
        let (orders, inbox) = unbounded();
        let (outbox, incoming) = unbounded();
        let stopped = Arc::clone(&stop);
        let consensus = thread("consensus", move || {
            while !stopped.load(Ordering::SeqCst) {
                turn(&mut transport, (&inbox, &stopped), &outbox);
            }
        });
        let gate = thread("gate", move || gate.run().expect("the gate runs"));
        let mut threads = vec![consensus, gate];
        if with_bulk {
            threads.push(thread("bulk", move || parts.bulk.run().expect("bulk runs")));
        }
        let (bulk, events) = (parts.handle, parts.events);
        Self { incoming, orders, waker, stop, bulk, events, address, threads }
    }

    pub(crate) fn order(&self, order: Order) {
        self.orders.send(order).expect("the node runs");
        self.waker.wake();
    }

    pub(crate) fn traffic(&self) -> Traffic {
        let (reply, answer) = unbounded();
        self.order(Order::Traffic(reply));
        answer.recv_timeout(PATIENCE).expect("an answer")
    }

    /// Waits for a certain event, and drops all events before it.
    pub(crate) fn expect(&self, wanted: impl Fn(&TransportEvent) -> bool) -> TransportEvent {
        let deadline = clock::now() + PATIENCE;
        loop {
            let incoming = self.incoming.recv_deadline(deadline).expect("it comes in time");
            if wanted(&incoming) {
                return incoming;
            }
        }
    }

    /// Waits until this node can send to these nodes. Each direction is a link of its own, and one
    /// that is not up yet drops what is sent.
    pub(crate) fn expect_links(&self, numbers: impl IntoIterator<Item = u64>) {
        let mut awaited: Vec<_> =
            numbers.into_iter().map(|number| TransportEvent::Up(node(number))).collect();
        while !awaited.is_empty() {
            let come = self.expect(|incoming| awaited.contains(incoming));
            awaited.retain(|event| *event != come);
        }
    }

    pub(crate) fn expect_event(&self, wanted: &BulkEvent) {
        let deadline = clock::now() + PATIENCE;
        while !is_same(&self.events.recv_deadline(deadline).expect("it comes in time"), wanted) {}
    }
}

/// Whether two events are equal but for the time.
pub(crate) fn is_same(one: &BulkEvent, other: &BulkEvent) -> bool {
    match (one, other) {
        (
            BulkEvent::Message { from, bytes, .. },
            BulkEvent::Message { from: by, bytes: same, .. },
        ) => (from, bytes) == (by, same),
        _ => one == other,
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        self.waker.wake();
        for thread in self.threads.drain(..) {
            assert!(thread.join().is_ok() || std::thread::panicking());
        }
    }
}

fn turn(
    transport: &mut Transport,
    (inbox, stop): (&Receiver<Order>, &AtomicBool),
    outbox: &Sender<TransportEvent>,
) {
    let mut incoming = Vec::new();
    for order in inbox.try_iter() {
        match order {
            Order::Send(to, kind, payload) => transport.send(to, kind, payload),
            Order::Members(members) => {
                let at = Index::new(1);
                let logged = Logged { in_force: (&members, at), committed: (&members, at) };
                transport.follow(logged, &mut incoming);
            }
            Order::Vouch(by, vouched) => transport.vouch(by, vouched, &mut incoming),
            Order::Traffic(reply) => drop(reply.send(transport.traffic())),
            Order::Version(of, reply) => drop(reply.send(transport.version(of))),
        }
    }
    transport.flush(&mut incoming);
    transport.waker().clone().may_sleep();
    let now: Instant = clock::now();
    let due = transport.deadline().map(|due| due.saturating_duration_since(now));
    // All reasons to wake are checked after `may_sleep`, because an earlier wake-up has no effect.
    let asked = !inbox.is_empty() || stop.load(Ordering::SeqCst);
    let idle = !asked && !transport.wants_turn() && incoming.is_empty();
    let timeout = if idle { due } else { Some(Duration::ZERO) };
    transport.turn(timeout, &mut incoming).expect("the transport runs");
    for item in incoming {
        // The test may have ended.
        let _ = outbox.send(item);
    }
}

/// A full mesh of this many nodes, each of which can send to all others.
pub(crate) fn mesh(count: u64) -> Vec<Node> {
    let listeners: Vec<_> = (0..count).map(|_| listen()).collect();
    let addresses: Vec<_> = listeners.iter().map(|(_, address)| *address).collect();
    let members = members(&addresses);
    let start = |(number, (listener, address)): (u64, (TcpListener, SocketAddr))| {
        Node::start(identity(number, address), listener, &members)
    };
    let nodes: Vec<Node> = (1..).zip(listeners).map(start).collect();
    for (own, node) in (1..).zip(&nodes) {
        node.expect_links((1..=count).filter(|other| *other != own));
    }
    nodes
}
