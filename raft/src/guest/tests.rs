//! Admission of guests, with a real acceptor on loopback.

use std::io::{Read as _, Write as _};
use std::thread::{Builder, JoinHandle, scope};

use mio::Poll;
use pickbox_raft_core::ids::{ClusterId, Epoch};
use pickbox_support::clock;

use super::answer::Admission;
use super::*;
use crate::join::{JoinError, JoinOptions, Seed, join};
use crate::net::Waker;
use crate::net::acceptor::{AcceptorHandle, HandshakeAcceptor};
use crate::net::tests::rig::{PATIENCE, key, keys, listen};
use crate::net::transport::WAKER;
use crate::token::{Token, TokenKind};

const CLUSTER: ClusterId = ClusterId([7; 16]);

fn spawn<T: Send + 'static>(body: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    Builder::new().spawn(body).unwrap()
}

struct Gate {
    address: String,
    door: GuestDoor,
    consensus: AcceptorHandle,
    _thread: (JoinHandle<()>, Poll),
}

impl Gate {
    fn open() -> Self {
        let ((listener, address), poll) = (listen(), Poll::new().unwrap());
        let waker = Waker::new(poll.registry(), WAKER).unwrap();
        let (gate, consensus) =
            HandshakeAcceptor::open(listener, &keys(1), (CLUSTER, Epoch::ZERO), waker).unwrap();
        let door = gate.guests();
        let thread = spawn(move || gate.run().unwrap());
        Self { address: address.to_string(), door, consensus, _thread: (thread, poll) }
    }

    fn token(&self) -> Token {
        Token::generate(self.address.clone(), key(1), CLUSTER).unwrap().for_mirrors()
    }

    fn dial(
        &self,
        number: u64,
        token: Option<&Token>,
    ) -> JoinHandle<Result<GuestStream, DialError>> {
        let (address, token) = (self.address.clone(), token.cloned());
        let guest = GuestKey(keys(number).current());
        spawn(move || dial(&address, &guest, &[key(1)], token.as_ref().map(|it| (it, "edge"))))
    }

    /// Waits until an unknown guest has asked, and then confirms this list.
    fn confirm(&self, list: GuestList) {
        self.door.doubts.recv_timeout(PATIENCE).unwrap();
        self.door.set_list(GuestList { confirmed: Some(clock::now()), ..list });
    }

    fn arrival(&self) -> Guest {
        self.door.arrivals.recv_timeout(PATIENCE).unwrap()
    }
}

fn listing(number: u64) -> GuestList {
    GuestList { keys: [key(number)].into(), ..GuestList::default() }
}

#[test]
fn a_listed_guest_exchanges_bytes_until_it_is_closed() {
    let gate = Gate::open();
    gate.door.set_list(listing(9));
    let dialing = gate.dial(9, None);
    let guest = gate.arrival();
    assert_eq!((guest.key, &guest.enrolment), (key(9), &None));
    let closer = guest.closer();
    let (mut node, mut edge) = (guest.welcome().unwrap(), dialing.join().unwrap().unwrap());
    let sent: Vec<u8> = (0..=250).cycle().take(3_000_000).collect();
    let mut received = vec![0; sent.len()];
    scope(|threads| {
        threads.spawn(|| node.write_all(&sent).unwrap());
        edge.read_exact(&mut received).unwrap();
    });
    assert!(sent == received);
    closer.close();
    assert_eq!(edge.read(&mut received).unwrap(), 0);
    assert!(node.write_all(b"more").is_err());
    assert!(!gate.consensus.has_arrivals());
}

#[test]
fn a_node_that_is_behind_lets_a_guest_wait_instead_of_refusing_it() {
    let gate = Gate::open();
    gate.door.set_list(GuestList { confirmed: Some(clock::now()), ..GuestList::default() });
    let dialing = gate.dial(9, None);
    gate.confirm(listing(9));
    let _stream = gate.arrival().welcome().unwrap();
    assert!(dialing.join().unwrap().is_ok());
}

#[test]
fn a_confirmed_list_refuses_unknown_keys_and_tokens_for_good() {
    for has_token in [false, true] {
        let gate = Gate::open();
        let dialing = gate.dial(8, has_token.then_some(&gate.token()));
        gate.confirm(GuestList { tokens: [gate.token().public_key()].into(), ..listing(9) });
        assert!(matches!(dialing.join().unwrap(), Err(DialError::Refused(_))));
        assert!(gate.door.arrivals.is_empty());
    }
}

#[test]
fn a_token_counts_only_with_its_secret_and_for_its_cluster() {
    let gate = Gate::open();
    let token = gate.token();
    let list = GuestList { tokens: [token.public_key()].into(), ..GuestList::default() };
    gate.door.set_list(list.clone());
    let dialing = gate.dial(9, Some(&token));
    let guest = gate.arrival();
    let wanted = Enrolment { token: token.public_key(), name: "edge".to_owned() };
    assert_eq!(guest.enrolment, Some(wanted));
    guest.put_off("later".to_owned());
    assert_eq!(dialing.join().unwrap().err(), Some(DialError::Unreachable("later".to_owned())));
    // The public key is the listed one, but the proof does not fit.
    let mut other = token;
    other.cluster = ClusterId([8; 16]);
    let dialing = gate.dial(9, Some(&other));
    gate.confirm(list);
    assert!(matches!(dialing.join().unwrap(), Err(DialError::Refused(_))));
}

#[test]
fn the_key_and_token_of_a_mirror_admit_no_member() {
    let gate = Gate::open();
    let token = gate.token();
    gate.door.set_list(GuestList { tokens: [token.public_key()].into(), ..listing(9) });
    let as_member = Token::parse(&token.line().replace("mirror", "join")).unwrap();
    assert_eq!((token.kind(), as_member.kind()), (TokenKind::Mirror, TokenKind::Member));
    assert_ne!(token.public_key(), as_member.public_key());
    let options = JoinOptions {
        seeds: vec![Seed { address: gate.address.clone(), key: Some(key(1)) }],
        cluster: CLUSTER,
        keys: keys(9),
        token: Some(token),
        name: "edge".to_owned(),
        // It is never dialed. With a loopback address, the same user needs no token.
        address: "192.0.2.1:8001".to_owned(),
    };
    assert!(matches!(join(&options, &false.into()), Err(JoinError::Refused { .. })));
    assert!(!gate.consensus.has_arrivals() && gate.door.arrivals.is_empty());
}

#[test]
fn an_answer_is_bounded_and_harmless() {
    let read = |bytes: &[u8]| Admission::read(&mut &*bytes).ok();
    let long = Admission::Refused("ä".repeat(2_000)).encode();
    assert_eq!(read(&long), Some(Admission::Refused("ä".repeat(512))));
    assert_eq!(
        read(&Admission::Later("a\x1bb".into()).encode()),
        Some(Admission::Later("a b".into()))
    );
    assert_eq!([read(&[3, 0, 0]), read(&[1, 255, 255]), read(&[1, 1, 0])], [None, None, None]);
}
