//! Two servers and a witness: what it is sent, and all that it is refused.

use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use pickbox_raft_core::Redundancy;
use pickbox_raft_core::ids::{Index, NodeId, ReadId, Serial};
use pickbox_raft_core::log::{Payload, Proposal};
use pickbox_raft_core::members::{JoinToken, Member, MemberRole, Members};
use pickbox_raft_core::message::{Body, Message};
use pickbox_support::clock;

use super::rig::{NodeDirs, TestNode, voters};
use crate::Start;
use crate::api::{Change, Command, Release};
use crate::consensus::membership_requests::{ForwardedRequest, RequestedAction};
use crate::join::{JoinOptions, Seed, dismiss, join, survey};
use crate::keys::KeyRing;
use crate::net::frame::FrameKind;
use crate::net::hello::{self, HandshakeRefusal, Hello, Purpose};
use crate::net::probe::everywhere;
use crate::net::protocol::Protocol;
use crate::net::tests::rig::{Node, Order, PATIENCE, wait_until};
use crate::net::transport::TransportEvent;
use crate::net::{LocalNode, Runs, Vouched};
use crate::token::Token;

const MARK: &[u8] = b"a marked name and a marked content";

/// A listed token for a witness.
fn token(at: &TestNode) -> Token {
    let token = Token::generate(at.address.to_string(), at.me.key, at.me.cluster).unwrap();
    let token = token.for_witness();
    let listed = JoinToken {
        public_key: token.public_key(),
        name: None,
        issued_at: 0,
        expires_at: clock::wall().as_secs() + 3600,
        issued_by: at.me.node.as_witness(),
    };
    at.change(Change::IssueToken(listed)).unwrap();
    token
}

fn seeds(at: &TestNode) -> Vec<Seed> {
    vec![Seed { address: at.address.to_string(), key: Some(at.me.key) }]
}

/// The leader, the other server and the witness, when any of them may fail.
fn trio(place: &NodeDirs) -> [TestNode; 3] {
    let first = place.first();
    first.settle_open();
    let second = place.join("node2", &first);
    second.settle_open();
    wait_until("both vote", || voters(&first) == 2);
    let start =
        Start::Join { seeds: seeds(&first), token: Some(token(&first)), cluster: first.me.cluster };
    let witness = TestNode::start(&place.of("witness"), "witness", start, 0);
    wait_until("any may fail", || first.status().redundancy == Some(Redundancy::Full));
    wait_until("its run is noted", || {
        first.seen.lock().unwrap().opened.contains(&witness.me.incarnation)
    });
    [first, second, witness]
}

fn members(node: &TestNode) -> Members {
    let members = node.status().members.into_iter().map(|it| it.member).collect();
    Members { members, next_id: NodeId::new(4), ..Members::default() }
}

fn member(node: &TestNode) -> Member {
    members(node).get(node.me.node).unwrap().clone()
}

fn has_mark(bytes: &[u8]) -> bool {
    bytes.windows(MARK.len()).any(|part| part == MARK)
}

/// A bare transport in the place of the witness. It has its key, so it sees all messages decrypted.
struct StandIn {
    node: Node,
    me: LocalNode,
    leader: NodeId,
    /// The payloads of all frames that it has got.
    frames: Vec<(FrameKind, Vec<u8>)>,
}

impl StandIn {
    fn replace(witness: TestNode, leader: &TestNode) -> Self {
        let who = (witness.me.clone(), witness.keys.clone());
        let address = witness.address;
        witness.stop();
        let me = who.0.clone();
        let node = Node::with_keys(who, TcpListener::bind(address).unwrap(), &members(leader));
        node.expect_links([leader.me.node.get()]);
        Self { node, me, leader: leader.me.node, frames: Vec::new() }
    }

    fn send(&self, message: &Message) {
        let payload = postcard::to_vec(message).unwrap();
        self.node.order(Order::Send(self.leader, FrameKind::Control, payload));
    }

    fn request(&self, request: &ForwardedRequest) {
        let payload = postcard::to_vec(request).unwrap();
        self.node.order(Order::Send(self.leader, FrameKind::ForwardedRequest, payload));
    }

    /// Confirms all that the leader sends, until `is_done`.
    fn follow_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let end = clock::now() + PATIENCE;
        while !is_done(self) {
            let event = self.node.incoming.recv_deadline(end).expect("it comes in time");
            let TransportEvent::Frame { kind, payload, .. } = event else { continue };
            let message = hello::decode(&payload).filter(|_| kind != FrameKind::ForwardedRequest);
            self.frames.push((kind, payload));
            let Some(Message { from, to, term, body }) = message else { continue };
            let body = match body {
                Body::Append { previous, entries, .. } => {
                    Body::Appended { matched: entries.last().map_or(previous.index, |it| it.index) }
                }
                Body::Heartbeat { round, commit, .. } => {
                    Body::HeartbeatReply { round, applied: commit, placed: commit, sync_us: 0 }
                }
                _ => continue,
            };
            self.send(&Message { from: to, to: from, term, body });
        }
    }

    fn requests(&self) -> impl Iterator<Item = ForwardedRequest> {
        let requests = self.frames.iter().filter(|(kind, _)| *kind == FrameKind::ForwardedRequest);
        requests.filter_map(|(_, payload)| hello::decode(payload))
    }

    fn bodies(&self) -> impl Iterator<Item = Body> {
        let messages = self.frames.iter().filter(|(kind, _)| *kind != FrameKind::ForwardedRequest);
        messages.filter_map(|(_, payload)| hello::decode::<Message>(payload)).map(|it| it.body)
    }

    /// Returns when the leader has handled all that was sent before.
    fn await_leader(&mut self) {
        let lists =
            |it: &Self| it.requests().filter(|it| matches!(it, ForwardedRequest::Peers(_))).count();
        let before = lists(self);
        self.request(&ForwardedRequest::AskPeers);
        self.follow_until(|it| lists(it) > before);
    }
}

#[test]
fn no_message_to_a_witness_has_a_byte_of_a_proposal() {
    let place = NodeDirs::new();
    let [first, second, witness] = trio(&place);
    let mut stand_in = StandIn::replace(witness, &first);
    second.propose(MARK);
    second.stop();
    let alone = first.begin(MARK);
    stand_in.follow_until(|_| first.has_settled(alone.serial));
    assert_eq!(first.data(), [MARK, MARK]);
    let last = first.status().last;
    let has_last = |body| matches!(body, Body::Append { entries, .. } if entries.iter().any(|it| it.index == last));
    assert!(stand_in.bodies().any(has_last), "the witness has committed the entry");
    assert!(!stand_in.frames.iter().any(|(_, payload)| has_mark(payload)));
    assert_eq!(stand_in.node.events.try_iter().count(), 0, "no connection for contents");
}

#[test]
fn a_server_takes_no_proposal_read_order_or_list_from_a_witness() {
    let place = NodeDirs::new();
    let [first, second, witness] = trio(&place);
    let mut stand_in = StandIn::replace(witness, &first);
    stand_in.follow_until(|it| it.bodies().next().is_some());
    let before = first.status();
    let proposal = Proposal {
        origin: stand_in.me.node,
        incarnation: stand_in.me.incarnation,
        serial: Serial::new(2),
        holders: None,
        payload: Payload::Data(MARK.to_vec()),
    };
    let message = |term, body| Message { from: stand_in.me.node, to: first.me.node, term, body };
    let term = before.role.term;
    stand_in.send(&message(term, Body::Propose(Arc::new(proposal))));
    stand_in.send(&message(term, Body::ReadIndex { id: ReadId::new(1) }));
    stand_in.send(&message(term.next(), Body::Commit { commit: Index::ZERO }));
    for order in [
        RequestedAction::Change(Change::Remove(second.me.node)),
        RequestedAction::Change(Change::Readdress {
            id: second.me.node,
            address: "127.0.0.1:1".into(),
        }),
        RequestedAction::Transfer(Some(second.me.node)),
    ] {
        stand_in.request(&ForwardedRequest::Order { request: 1, order });
    }
    let keys = KeyRing::ephemeral().unwrap();
    let stranger = LocalNode { node: NodeId::new(9), name: "node9".into(), ..second.me.clone() };
    let mut list = Members { next_id: NodeId::new(10), ..members(&first) };
    let listed = Member {
        id: stranger.node,
        name: stranger.name.clone(),
        address: "127.0.0.1:1".into(),
        role: MemberRole::Voter,
        key: Some(keys.current().fingerprint()),
    };
    list.members.insert(2, listed);
    assert!(list.is_sound());
    stand_in.request(&ForwardedRequest::Peers(Vouched { at: Index::new(999), members: list }));
    stand_in.await_leader();
    first.propose(b"of a server");
    stand_in.await_leader();
    let after = first.status();
    assert_eq!((after.last, after.role), (before.last.next(), before.role));
    assert!(!stand_in.bodies().any(|it| matches!(it, Body::ReadIndexReply { .. })));
    let is_heeded =
        |it| matches!(it, ForwardedRequest::Outcome { .. } | ForwardedRequest::AskPeers);
    assert!(!stand_in.requests().any(is_heeded));
    assert!(survey(&member(&first), &stranger.identity(), &keys).is_err());
}

#[test]
fn the_key_of_a_witness_opens_only_the_connection_for_votes() {
    let place = NodeDirs::new();
    let [first, second, witness] = trio(&place);
    let trust = everywhere(&members(&first));
    let check = |who: &LocalNode, key, purpose| {
        let hello = Hello::of(who, first.me.node, purpose, Protocol::NEWEST);
        hello.check(&first.me, (&trust, &Runs::new()), key)
    };
    assert_eq!(check(&witness.me, witness.me.key, Purpose::Consensus), Ok(()));
    assert_eq!(check(&second.me, second.me.key, Purpose::Bulk), Ok(()));
    for purpose in [Purpose::Bulk, Purpose::Survey, Purpose::Dismissal, Purpose::CloneNotice] {
        for claimed in [&witness.me, &second.me] {
            assert_eq!(check(claimed, witness.me.key, purpose), Err(HandshakeRefusal::Malformed));
        }
    }
    let server = member(&first);
    assert!(survey(&server, &second.me.identity(), &second.keys).is_ok());
    assert!(survey(&server, &witness.me.identity(), &witness.keys).is_err());
    assert!(dismiss(&server, &witness.me.identity(), &witness.keys).is_err());
    assert!(dismiss(&server, &second.me.identity(), &second.keys).is_err(), "it is no witness");
    let refusal = dismiss(&member(&witness), &second.me.identity(), &second.keys).unwrap_err();
    assert!(refusal.to_string().contains("follows a leader"), "{refusal}");
}

#[test]
fn the_key_of_a_witness_does_not_join_without_a_token() {
    let place = NodeDirs::new();
    let [first, _second, witness] = trio(&place);
    let options = JoinOptions {
        seeds: seeds(&first),
        cluster: first.me.cluster,
        keys: witness.keys.clone(),
        token: None,
        name: witness.me.name.clone(),
        address: witness.address.to_string(),
    };
    witness.stop();
    assert!(join(&options, &AtomicBool::new(false)).unwrap_err().is_token_refused());
}

#[test]
fn a_witness_goes_on_after_the_log_was_compacted_past_it() {
    let place = NodeDirs::new();
    let [first, second, witness] = trio(&place);
    let address = witness.address;
    witness.stop();
    for _ in 0..5 {
        first.propose(MARK);
    }
    let through = first.status().commit;
    wait_until("the log is compacted", || {
        first.handle.send(Command::Checkpoint(Release::all(through))).unwrap();
        first.status().first > through
    });
    let witness = place.again("witness", address);
    second.stop();
    first.propose(b"alone");
    assert!(witness.status().first > through && witness.data().is_empty());
    witness.stop();
    let _witness = place.again("witness", address);
    first.propose(b"after its restart");
}
