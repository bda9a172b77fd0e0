//! Connections between successive versions of the program.

use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use crossbeam_channel::unbounded;
use pickbox_raft_core::ids::{ClusterId, Epoch, Incarnation};
use rustls::{ServerConfig, ServerConnection};
use serde::Serialize;

use super::handshake::{dial, hear, write};
use super::rig::{
    Node, Order, PATIENCE, identity, key, keys, listen, members, mesh, node, wait_until,
};
use crate::net::frame::{Frame, FrameKind, Phase};
use crate::net::hello::{self, HandshakeRefusal, Hello, Purpose, Welcome};
use crate::net::protocol::{ProgramVersion, Protocol};
use crate::net::secured::Secured;
use crate::net::tls;
use crate::net::transport::TransportEvent;
use crate::runs::Lineage;

/// The protocols of the first released version.
const FIRST: &[Protocol] = &[Protocol::V3];
/// The protocols of this version.
const THIS: &[Protocol] = &Protocol::SUPPORTED;

/// The outcome of a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Outcome {
    /// Messages arrive, with this protocol.
    Talks(Protocol),
    Refused(HandshakeRefusal),
    /// It is closed.
    Ends,
}

fn names(spoken: &[Protocol]) -> Vec<Vec<u8>> {
    spoken.iter().map(|protocol| protocol.name()).collect()
}

fn say(line: &mut Secured<TcpStream>, frame: Option<Frame>) {
    let frame = frame.expect("small");
    write(line, &[&frame.header[..], &frame.payload].concat());
}

/// Node 1 has this version, and the test acts as node 2.
fn one_and_a_listener(start: fn(TcpListener, &[SocketAddr; 2]) -> Node) -> (Node, TcpListener) {
    let (first, second) = (listen(), listen());
    (start(first.0, &[first.1, second.1]), second.0)
}

fn for_consensus(listener: TcpListener, addresses: &[SocketAddr; 2]) -> Node {
    Node::without_bulk(identity(1, addresses[0]), listener, &members(addresses))
}

/// Node 2 dials a node and gets its answer.
fn dial_as_two(
    one: &Node,
    (spoken, purpose): (&[Protocol], Purpose),
    own: &TcpListener,
) -> Result<Secured<TcpStream>, HandshakeRefusal> {
    let mut line = dial(&one.address, &keys(2), names(spoken));
    let agreed = line.agreed().expect("there is one that both speak");
    let hello = Hello::of(&identity(2, own.local_addr().unwrap()), node(1), purpose, agreed);
    say(&mut line, hello::encode_greeting(FrameKind::Hello, &hello, agreed));
    match hear(&mut line, Phase::AwaitWelcome).expect("an answer") {
        (FrameKind::Welcome, payload) => {
            let welcome = hello::decode_greeting::<Welcome>(&payload, agreed).expect("known");
            assert_eq!(welcome.version.is_some(), agreed >= Protocol::V4);
            Ok(line)
        }
        (_, payload) => Err(hello::decode(&payload).expect("known")),
    }
}

fn dialed_by(spoken: &[Protocol]) -> Outcome {
    let (one, listener) = one_and_a_listener(for_consensus);
    let mut line = match dial_as_two(&one, (spoken, Purpose::Consensus), &listener) {
        Ok(line) => line,
        Err(refusal) => return Outcome::Refused(refusal),
    };
    let message = Frame::new(FrameKind::Control, b"on".to_vec()).unwrap();
    // The other end may be closed.
    let bytes = [&message.header[..], &message.payload].concat();
    let _ = line.write_vectored(&[std::io::IoSlice::new(&bytes)]);
    let (mut arrives, mut ends) = (false, false);
    wait_until("it arrives, or the end does", || {
        arrives = one.incoming.try_iter().any(|it| matches!(it, TransportEvent::Frame { .. }));
        ends = is_closed(&mut line);
        arrives || ends
    });
    if arrives { Outcome::Talks(line.agreed().unwrap()) } else { Outcome::Ends }
}

fn is_closed(line: &mut Secured<TcpStream>) -> bool {
    line.socket.set_read_timeout(Some(Duration::from_millis(1))).unwrap();
    match line.read_into(&mut Vec::with_capacity(64)) {
        Ok(bytes) => bytes == 0,
        Err(error) => error.kind() != std::io::ErrorKind::WouldBlock,
    }
}

/// Node 2 accepts a connection and completes the TLS handshake.
fn accept_as_two(listener: &TcpListener, spoken: &[Protocol]) -> Secured<TcpStream> {
    let (socket, _) = listener.accept().expect("it dials");
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut config = ServerConfig::clone(&tls::acceptor(&keys(2)).unwrap());
    config.alpn_protocols = [names(spoken), tls::of_joiners()].concat();
    let mut line = Secured::new(socket, ServerConnection::new(Arc::new(config)).unwrap());
    assert!(line.shake_hands().expect("there is a protocol that both speak"));
    line
}

/// Node 2 reads the greeting, if there is one, and accepts it.
fn welcome_as_two(line: &mut Secured<TcpStream>) -> Option<Hello> {
    let (_, payload) = hear(line, Phase::AwaitHello)?;
    let agreed = line.agreed().unwrap();
    let hello = Hello::read(&payload, agreed).expect("known");
    assert_eq!(hello.version.is_some(), agreed >= Protocol::V4);
    say(line, hello::encode_greeting(FrameKind::Welcome, &welcome(), agreed));
    Some(hello.said)
}

fn welcome() -> Welcome {
    Welcome { node: node(2), name: "node2".to_owned(), incarnation: Incarnation::new(5) }
}

fn dials(spoken: &[Protocol]) -> Outcome {
    let (one, listener) = one_and_a_listener(for_consensus);
    let mut line = accept_as_two(&listener, spoken);
    if welcome_as_two(&mut line).is_none() {
        return Outcome::Ends;
    }
    one.expect(|incoming| *incoming == TransportEvent::Up(node(2)));
    let agreed = line.agreed().unwrap();
    let told = Some(ProgramVersion::own().to_string());
    assert_eq!(version_of_two(&one), told, "what the application is told");
    one.order(Order::Send(node(2), FrameKind::Control, b"on".to_vec()));
    assert!(hear(&mut line, Phase::Consensus).is_some());
    Outcome::Talks(agreed)
}

fn version_of_two(by: &Node) -> Option<String> {
    let (reply, answer) = unbounded();
    by.order(Order::Version(node(2), reply));
    answer.recv_timeout(PATIENCE).expect("an answer")
}

#[test]
fn a_member_with_an_old_protocol_is_refused() {
    assert_eq!(dialed_by(THIS), Outcome::Talks(Protocol::NEWEST));
    assert_eq!(dials(THIS), Outcome::Talks(Protocol::NEWEST));
    for old in [FIRST, &[Protocol::V5, Protocol::V4]] {
        assert_eq!(dialed_by(old), Outcome::Refused(HandshakeRefusal::Version { ours: 6 }));
        assert_eq!(dials(old), Outcome::Ends);
    }
}

/// `pickbox recover` takes a node that does not answer for lost.
#[test]
fn a_survey_is_answered_in_any_protocol() {
    let (one, listener) = one_and_a_listener(for_consensus);
    assert!(dial_as_two(&one, (FIRST, Purpose::Survey), &listener).is_ok());
    one.expect(|incoming| matches!(incoming, TransportEvent::Survey(_)));
}

/// Sends a greeting to a node of this version, and returns the refusal.
fn refusal(at: &str, spoken: &[Protocol], greeting: &impl Serialize) -> HandshakeRefusal {
    let mut line = dial(at, &keys(2), names(spoken));
    say(&mut line, hello::encode(FrameKind::Hello, greeting));
    match hear(&mut line, Phase::AwaitWelcome) {
        Some((FrameKind::Refused, payload)) => hello::decode(&payload).expect("known"),
        other => panic!("{other:?}"),
    }
}

/// A greeting must match the protocol of its connection, and its program version must be valid.
#[test]
fn a_greeting_of_another_protocol_or_with_garbage_is_refused() {
    let nodes = mesh(2);
    let at = &nodes[0].address;
    let me = identity(2, nodes[1].address.parse().unwrap());
    let hello = |protocol| Hello::of(&me, node(1), Purpose::Consensus, protocol);
    let (old, new) = (hello(Protocol::V3), hello(Protocol::NEWEST));
    assert_eq!(refusal(at, THIS, &old), HandshakeRefusal::Version { ours: 6 });
    assert_eq!(refusal(at, FIRST, &(&new, "0.1.0")), HandshakeRefusal::Version { ours: 3 });

    assert_eq!(refusal(at, THIS, &new), HandshakeRefusal::Malformed, "no version");
    assert_eq!(refusal(at, FIRST, &(&old, "0.1.0")), HandshakeRefusal::Malformed, "one too many");
    assert_eq!(
        refusal(at, THIS, &(&new, "0.1.0", 7_u8)),
        HandshakeRefusal::Malformed,
        "more than that"
    );
    assert_eq!(
        refusal(at, THIS, &(&new, [2_u8, 0xff, 0xfe])),
        HandshakeRefusal::Malformed,
        "no text"
    );
    for version in ["", "0.1 0", "0.1\n", "0.1\"", "é", &"1".repeat(33), &"1".repeat(3_000)] {
        assert_eq!(refusal(at, THIS, &(&new, version)), HandshakeRefusal::Malformed, "{version:?}");
    }
}

/// A dialer rejects an acceptor whose answer is invalid.
#[test]
fn a_welcome_with_garbage_is_none() {
    let (one, listener) = one_and_a_listener(for_consensus);
    for version in ["", "0.1 0", &"1".repeat(33)] {
        let mut line = accept_as_two(&listener, THIS);
        assert!(hear(&mut line, Phase::AwaitHello).is_some());
        say(&mut line, hello::encode(FrameKind::Welcome, &(welcome(), version)));
        assert_eq!(hear(&mut line, Phase::AwaitHello), None, "it hangs up: {version:?}");
    }
    assert!(!one.incoming.try_iter().any(|incoming| incoming == TransportEvent::Up(node(2))));
}

/// The greetings of docs/internals/format.md, byte by byte: those of protocol 3 are released.
#[test]
fn greetings_are_as_documented() {
    let me = crate::net::LocalNode {
        cluster: ClusterId([7; 16]),
        epoch: Epoch::new(1),
        node: node(2),
        name: "node2".to_owned(),
        address: "h:2".to_owned(),
        incarnation: Incarnation::new(9),
        lineage: Lineage::of(Incarnation::new(9)),
        key: key(2),
    };
    let payload = |protocol| {
        let hello = Hello::of(&me, node(1), Purpose::Bulk, protocol);
        let hello = hello::encode_greeting(FrameKind::Hello, &hello, protocol).unwrap();
        let welcome = hello::encode_greeting(FrameKind::Welcome, &welcome(), protocol).unwrap();
        (hello.payload, welcome.payload)
    };
    let rest = [&[7; 16][..], b"\x01\x02\x05node2\x03h:2\x01\x01\x09\x01"].concat();
    let version = env!("CARGO_PKG_VERSION");
    let version = [&[u8::try_from(version.len()).unwrap()], version.as_bytes()].concat();
    let welcome = b"\x02\x05node2\x05".to_vec();
    assert_eq!(payload(Protocol::V3), ([&[3], &rest[..]].concat(), welcome.clone()));
    let hello = [&[4], &rest[..], &version].concat();
    assert_eq!(payload(Protocol::V4), (hello, [welcome, version].concat()));
}
