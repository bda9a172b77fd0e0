//! A cluster of cores whose disks and links take time.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use pickbox_raft_core::event::{LogOp, RoleName};
use pickbox_raft_core::ids::{Fingerprint, Incarnation, Index, IoSeq, LogPosition, NodeId, Serial};
use pickbox_raft_core::log::{Payload, Proposal};
use pickbox_raft_core::members::{Member, MemberRole, Members};
use pickbox_raft_core::message::Message;
use pickbox_raft_core::time::Time;
use pickbox_raft_core::{Config, Core, CoreEvent, Output, Restored};

/// The time between two looks at the clocks.
const TURN_MS: u64 = 10;
/// How many times slower the clocks of an idle cluster run.
const SLOWDOWN: u64 = 20;

pub(crate) struct Node {
    pub(crate) core: Core,
    /// It neither gets nor sends anything.
    pub(crate) is_cut_off: bool,
    /// The time of each sync that begins from now on.
    pub(crate) sync_ms: u64,
    /// The time that its link adds to each message, in either direction.
    pub(crate) link_ms: u64,
    /// The syncs that have begun.
    pub(crate) syncs: u64,
    /// The end of the sync that is under way, and what it makes durable.
    syncing: Option<(u64, IoSeq)>,
    /// What waits for the next sync.
    waiting: Option<IoSeq>,
    /// What it has sent to each node, with the time of arrival.
    sent: Vec<VecDeque<(u64, Message)>>,
}

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<Node>,
    pub(crate) now_ms: u64,
    /// The clocks of the cores run slowly, as the daemon's do without work.
    pub(crate) is_idle: bool,
    /// Changes each message on its way.
    pub(crate) alter: fn(&mut Message),
    rested: Duration,
}

fn place(id: NodeId) -> usize {
    usize::try_from(id.unmarked().get()).unwrap() - 1
}

impl Cluster {
    /// So many servers, of which one leads.
    pub(crate) fn of_servers(count: u64, seed: u64) -> Self {
        Self::new(&(1..=count).map(NodeId::new).collect::<Vec<_>>(), seed).settled()
    }

    /// Two servers, of which one leads, and the witness as the third node.
    pub(crate) fn with_witness(seed: u64) -> Self {
        Self::new(&[NodeId::new(1), NodeId::new(2), NodeId::new(3).as_witness()], seed).settled()
    }

    /// One server that has just started.
    pub(crate) fn of_one_server() -> Self {
        Self::new(&[NodeId::new(1)], 1)
    }

    fn settled(mut self) -> Self {
        self.commit(5_000);
        self.pass(2_000);
        self
    }

    fn new(ids: &[NodeId], seed: u64) -> Self {
        let member = |id: &NodeId| Member {
            id: *id,
            name: format!("node{}", id.unmarked()),
            address: format!("host:{}", id.unmarked()),
            role: MemberRole::Voter,
            key: Some(Fingerprint([u8::try_from(place(*id)).unwrap(); 32])),
        };
        let start = |id: &NodeId| {
            let members = ids.iter().map(member).collect();
            let members = Members { members, next_id: NodeId::new(9), ..Members::default() };
            let mut restored = Restored::default();
            restored.replay(&LogOp::Reset { at: LogPosition::default(), members }).unwrap();
            let config = Config::new(*id, seed * 10 + id.unmarked().get());
            Node {
                core: Core::new(config, restored, Index::ZERO, Time::default()),
                is_cut_off: false,
                sync_ms: 0,
                link_ms: 0,
                syncs: 0,
                syncing: None,
                waiting: None,
                sent: vec![VecDeque::new(); ids.len()],
            }
        };
        let nodes = ids.iter().map(start).collect();
        Self { nodes, now_ms: 0, is_idle: false, alter: |_| (), rested: Duration::ZERO }
    }

    /// The place of the leader with the highest term, among the nodes that are not cut off.
    pub(crate) fn leader(&self) -> Option<usize> {
        let leads = |at: &usize| {
            !self.nodes[*at].is_cut_off && self.nodes[*at].core.role() == RoleName::Leader
        };
        (0..self.nodes.len()).filter(leads).max_by_key(|at| self.nodes[*at].core.term())
    }

    pub(crate) fn leading(&self) -> &Core {
        &self.nodes[self.leader().expect("a leader")].core
    }

    /// Cuts the leader off, and returns its place.
    pub(crate) fn lose_leader(&mut self) -> usize {
        let leader = self.leader().expect("a leader");
        self.nodes[leader].is_cut_off = true;
        leader
    }

    /// Has a leader commit a new entry within this time.
    #[track_caller]
    pub(crate) fn commit(&mut self, within_ms: u64) {
        let mut proposed: Option<LogPosition> = None;
        self.until(within_ms, |cluster| {
            let Some(leader) = cluster.leader() else { return false };
            let core = &cluster.nodes[leader].core;
            if let Some(at) = proposed.filter(|at| at.term == core.term()) {
                return core.commit() >= at.index;
            }
            let before = core.last();
            let proposal = Proposal {
                origin: core.id(),
                incarnation: Incarnation::new(1),
                serial: Serial::new(before.index.get()),
                holders: None,
                payload: Payload::Data(vec![7]),
            };
            cluster.step(leader, CoreEvent::Propose(Arc::new(proposal)));
            proposed = Some(cluster.nodes[leader].core.last()).filter(|last| *last != before);
            false
        });
    }

    /// Lets the time pass until something holds, which it must within this time.
    #[track_caller]
    pub(crate) fn until(&mut self, within_ms: u64, mut holds: impl FnMut(&mut Self) -> bool) {
        let end = self.now_ms + within_ms;
        while !holds(self) {
            let states = || self.nodes.iter().map(|it| (it.core.role(), it.core.term().get()));
            assert!(self.now_ms < end, "not in time: {:?}", states().collect::<Vec<_>>());
            self.pass(TURN_MS);
        }
    }

    pub(crate) fn pass(&mut self, time_ms: u64) {
        for _ in 0..time_ms / TURN_MS {
            self.now_ms += TURN_MS;
            if self.is_idle {
                self.rested += Duration::from_micros(TURN_MS * 1_000 / SLOWDOWN * (SLOWDOWN - 1));
            }
            for at in 0..self.nodes.len() {
                self.step(at, CoreEvent::Rested(self.rested));
                self.end_sync(at);
                self.deliver(at);
                self.step(at, CoreEvent::Tick);
            }
        }
    }

    pub(crate) fn step(&mut self, at: usize, event: CoreEvent) {
        let now = Duration::from_millis(self.now_ms).saturating_sub(self.rested);
        let mut out = Output::default();
        self.nodes[at].core.step(Time::default().after(now), event, &mut out);
        assert_eq!((out.fatal, self.nodes[at].core.check_invariants()), (None, Ok(())));
        for mut message in out.messages {
            (self.alter)(&mut message);
            let to = place(message.to);
            let arrival = self.now_ms + self.nodes[at].link_ms + self.nodes[to].link_ms;
            self.nodes[at].sent[to].push_back((arrival, message));
        }
        if !out.log_ops.is_empty() {
            self.nodes[at].waiting = Some(out.io);
            self.begin_sync(at);
        }
        if let Some(entry) = out.committed.last() {
            self.step(at, CoreEvent::Applied { applied: entry.index, placed: entry.index });
        }
    }

    fn begin_sync(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if node.syncing.is_none()
            && let Some(io) = node.waiting.take()
        {
            node.syncs += 1;
            node.syncing = Some((self.now_ms + node.sync_ms, io));
        }
    }

    fn end_sync(&mut self, at: usize) {
        let now_ms = self.now_ms;
        if let Some((_, io)) = self.nodes[at].syncing.take_if(|(end, _)| *end <= now_ms) {
            self.begin_sync(at);
            self.step(at, CoreEvent::Durable(io));
        }
    }

    fn deliver(&mut self, to: usize) {
        let now_ms = self.now_ms;
        for from in 0..self.nodes.len() {
            while let Some((_, message)) =
                self.nodes[from].sent[to].pop_front_if(|(arrival, _)| *arrival <= now_ms)
            {
                if !self.nodes[from].is_cut_off && !self.nodes[to].is_cut_off {
                    self.step(to, CoreEvent::Message(message));
                }
            }
        }
    }
}
