//! The links of one purpose to all peers.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use mio::Token;
use pickbox_raft_core::ids::NodeId;

use super::frame::Frame;
use super::hello::{Hello, Purpose};
use super::link::{Context, LinkChange, LinkOptions, PeerLink};
use super::protocol::ProgramVersion;
use super::trust::{Contact, Trust};

/// One link to each peer.
#[derive(Debug)]
pub(crate) struct Links {
    purpose: Purpose,
    queue_bytes_max: usize,
    by_id: BTreeMap<NodeId, PeerLink>,
}

impl Links {
    pub(crate) fn new(purpose: Purpose, queue_bytes_max: usize) -> Self {
        Self { purpose, queue_bytes_max, by_id: BTreeMap::new() }
    }

    /// Updates the links after a change of the members: dials new ones, redials those with a new
    /// address, and drops removed ones.
    pub(crate) fn set_trust(&mut self, cx: &mut Context<'_>, trust: &Trust) -> Vec<LinkChange> {
        let mut changes = Vec::new();
        let mut contacts = trust.contacts(cx.me.node);
        if self.purpose == Purpose::Bulk {
            // No content travels to or from a witness.
            contacts.retain(|contact| !contact.id.is_witness() && !cx.me.node.is_witness());
        }
        self.by_id.retain(|id, link| {
            let stays = contacts.iter().any(|contact| contact.id == *id);
            if !stays && link.is_up() {
                changes.push(LinkChange::Down(*id));
            }
            stays
        });
        for contact in contacts {
            changes.extend(self.meet(cx, contact));
        }
        changes
    }

    /// A peer has connected to us, so it can be dialed at the address in its greeting.
    pub(crate) fn greeted(&mut self, cx: &mut Context<'_>, hello: &Hello) -> Option<LinkChange> {
        self.by_id.get_mut(&hello.from)?.heard(cx, &hello.address)
    }

    /// Also dials this peer at this address once.
    pub(crate) fn suggest(&mut self, id: NodeId, address: &str) {
        if let Some(link) = self.by_id.get_mut(&id) {
            link.suggest(address);
        }
    }

    /// Also dials all missing peers at this address once, unless a connected one has it.
    pub(crate) fn suggest_to_all(&mut self, address: &str) {
        if !self.by_id.values().any(|link| link.is_up() && link.address() == address) {
            self.by_id.values_mut().for_each(|link| link.suggest(address));
        }
    }

    fn meet(&mut self, cx: &mut Context<'_>, contact: Contact) -> Option<LinkChange> {
        if let Some(link) = self.by_id.get_mut(&contact.id) {
            return link.list(cx, contact);
        }
        let options = LinkOptions {
            purpose: self.purpose,
            queue_bytes_max: self.queue_bytes_max,
            now: cx.now,
        };
        self.by_id.insert(contact.id, PeerLink::new(cx.me, contact, options));
        None
    }

    pub(crate) fn get_mut(&mut self, id: NodeId) -> Option<&mut PeerLink> {
        self.by_id.get_mut(&id)
    }

    pub(crate) fn is_up(&self, id: NodeId) -> bool {
        self.by_id.get(&id).is_some_and(PeerLink::is_up)
    }

    /// The version of this peer's program, if it is connected and has sent it.
    pub(crate) fn version(&self, id: NodeId) -> Option<&ProgramVersion> {
        self.by_id.get(&id)?.version()
    }

    /// Whether the peer's connection can send a frame at once.
    pub(crate) fn wants_frames(&self, id: NodeId) -> bool {
        self.by_id.get(&id).is_some_and(PeerLink::wants_frames)
    }

    /// The time until a majority has answered; zero before that many have.
    pub(crate) fn round_trip(&self) -> Duration {
        let mut times: Vec<_> = self.by_id.values().filter_map(PeerLink::round_trip).collect();
        times.sort_unstable();
        // This node counts towards the majority.
        let needed = self.by_id.len().div_ceil(2);
        let last = needed.checked_sub(1).and_then(|last| times.get(last));
        last.copied().unwrap_or_default()
    }

    /// The address at which the peer is dialed.
    pub(crate) fn address(&self, id: NodeId) -> Option<&str> {
        self.by_id.get(&id).map(PeerLink::address)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.by_id.keys().copied()
    }

    /// When to call [`Links::tick`] next.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        self.by_id.values().filter_map(PeerLink::deadline).min()
    }

    pub(crate) fn tick(&mut self, cx: &mut Context<'_>) -> Vec<LinkChange> {
        self.by_id.values_mut().filter_map(|link| link.tick(cx)).collect()
    }

    /// One of them is readable or writable.
    pub(crate) fn ready(&mut self, cx: &mut Context<'_>, token: Token) -> Option<LinkChange> {
        self.by_id.values_mut().find(|link| link.owns(token))?.ready(cx)
    }

    /// Queues a frame, or returns it.
    pub(crate) fn push(&mut self, to: NodeId, frame: Frame) -> Result<(), Frame> {
        match self.by_id.get_mut(&to) {
            Some(link) => link.push(frame),
            None => Err(frame),
        }
    }

    /// Writes the waiting frames. Returns the number of bytes, and the links that changed.
    pub(crate) fn flush(&mut self, cx: &mut Context<'_>) -> (usize, Vec<LinkChange>) {
        let mut total = 0;
        let mut changes = Vec::new();
        for link in self.by_id.values_mut().filter(|link| link.wants_flush()) {
            let (bytes, change) = link.flush(cx);
            total += bytes;
            changes.extend(change);
        }
        (total, changes)
    }

    /// Whether frames still wait because a flush stopped for fairness.
    pub(crate) fn wants_flush(&self) -> bool {
        self.by_id.values().any(PeerLink::wants_flush)
    }
}
