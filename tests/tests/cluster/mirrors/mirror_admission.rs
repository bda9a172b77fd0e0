//! Who is let in as a mirror, what the nodes say about mirrors, and revocation. The test speaks for the mirrors.

use std::fs;
use std::io::Read as _;
use std::time::Duration;

use pickbox_admin::mirror::Client;
use pickbox_raft::guest::{DialError, GuestKey, GuestStream, dial};
use pickbox_raft::token::Token;
use pickbox_raft_core::ids::{Fingerprint, Index};
use pickbox_tests::cluster::Cluster;
use pickbox_types::mirrors::MirrorReport;

fn create_token(cluster: &Cluster, words: &[&str]) -> Token {
    let (text, code) = cluster.pickbox(0, &[&["token", "create", "--mirror"], words].concat());
    assert_eq!(code, Some(0), "{text}");
    text.lines().find_map(Token::parse).unwrap()
}

fn key(cluster: &Cluster, name: &str) -> GuestKey {
    GuestKey::load_or_create(&cluster.root().join(format!("key-{name}"))).unwrap()
}

/// Dials until a node decides.
fn connect(
    address: &str,
    key: &GuestKey,
    node_key: Fingerprint,
    enrol: Option<(&Token, &str)>,
) -> Result<GuestStream, String> {
    for _ in 0..50 {
        match dial(address, key, &[node_key], enrol) {
            Ok(stream) => return Ok(stream),
            Err(DialError::Refused(why)) => return Err(why),
            Err(DialError::Unreachable(_)) => std::thread::sleep(Duration::from_millis(100)),
        }
    }
    panic!("{address} never decided");
}

fn enrol(key: &GuestKey, token: &Token, name: &str) -> Result<GuestStream, String> {
    connect(&token.address, key, token.key, Some((token, name)))
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_mirror_is_served_by_any_node_and_listed_by_all_until_it_is_revoked() {
    let cluster = Cluster::start(3);
    fs::create_dir(cluster.path(0, "my site")).unwrap();
    cluster.write(0, "my site/a", "one");
    cluster.await_content("my site/a", "one");
    let (token, edge) =
        (create_token(&cluster, &["my site", "--uses", "3"]), key(&cluster, "edge"));
    cluster.assert_prints(0, &["token", "list"], 0, &["mirrors of my site", " s  3"]);
    let hello = Client::new(enrol(&edge, &token, "edge").unwrap()).hello().unwrap();
    assert_eq!((hello.directory.as_bytes(), hello.nodes.len()), (&b"my site"[..], 3));
    assert!(enrol(&key(&cluster, "other"), &token, "edge").unwrap_err().contains("exists already"));
    cluster.assert_prints(0, &["wait", "--mirrors", "--timeout", "1s"], 1, &["edge: is offline"]);

    let third = cluster.daemon(2).peer_address().to_string();
    let third = hello.nodes.iter().find(|node| node.address == third).unwrap();
    let mut stream = connect(&third.address, &edge, third.key, None).unwrap();
    let placed_index = Index::new(cluster.status(0).unwrap().commit_index);
    Client::new(&mut stream)
        .next(None, &MirrorReport { placed_index, ..MirrorReport::default() })
        .unwrap();
    cluster.write(1, "elsewhere", "two");
    cluster.await_content("elsewhere", "two");
    cluster.assert_prints(1, &["wait", "--all", "--mirrors", "--hooks"], 0, &[]);
    cluster.assert_prints(1, &["mirrors"], 0, &["edge", "node3", "my site"]);
    cluster.write(1, "my site/a", "three");
    cluster.await_content("my site/a", "three");
    cluster.assert_prints(
        0,
        &["wait", "--mirrors", "--timeout", "1s"],
        1,
        &["edge: has the changes up to"],
    );
    cluster.assert_prints(0, &["wait", "--mirrors", "elsewhere"], 0, &[]);
    cluster.assert_prints(0, &["status"], 0, &["MIRROR", "behind"]);
    let metrics = cluster.daemon(0).monitor("/metrics", "").unwrap().body;
    assert!(metrics.contains("pickbox_mirror_connected{mirror=\"edge\"} 1\n"), "{metrics}");

    cluster.assert_prints(1, &["mirrors", "revoke", "edge"], 0, &["Revoked"]);
    assert_eq!(stream.read(&mut [0]).unwrap(), 0, "the connection is closed");
    for node in &hello.nodes {
        // The command returns when a majority has the change. A node lets the mirror in until it has applied it.
        cluster.await_that("each node refuses the mirror", |_| {
            connect(&node.address, &edge, node.key, None).is_err_and(|it| it.contains("revoked"))
        });
    }
    assert!(enrol(&edge, &token, "edge").is_err(), "its token went with it");
    cluster.assert_prints(2, &["mirrors", "revoke", "edge"], 1, &["no mirror named edge"]);
    cluster.assert_prints(2, &["mirrors"], 0, &["no mirrors"]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_token_admits_exactly_its_number_of_mirrors_and_they_outlast_a_restart() {
    let mut cluster = Cluster::start_with(1, &["--mirror-timeout=0"]);
    let token = create_token(&cluster, &["/", "--uses", "100"]);
    let keys: Vec<_> = (0..110).map(|number| key(&cluster, &number.to_string())).collect();
    let admitted = |token: Option<&Token>, at: &Token| {
        let is_in = |number: usize| {
            let name = format!("m{number}");
            connect(&at.address, &keys[number], at.key, token.map(|it| (it, name.as_str()))).is_ok()
        };
        std::thread::scope(|threads| {
            let all: Vec<_> = (0..keys.len()).map(|it| threads.spawn(move || is_in(it))).collect();
            all.into_iter().map(|thread| usize::from(thread.join().unwrap())).sum::<usize>()
        })
    };
    assert_eq!(admitted(Some(&token), &token), 100);
    cluster.assert_prints(0, &["status"], 0, &["0 of 100 mirrors are current"]);
    cluster.terminate(0);
    cluster.restart(0);
    assert_eq!(admitted(None, &token), 100);

    let unused = create_token(&cluster, &["a"]);
    let id = pickbox_raft_core::ids::TokenId::of(&unused.public_key()).to_string();
    cluster.assert_prints(0, &["token", "revoke", &id], 0, &["Revoked"]);
    cluster.assert_prints(0, &["token", "revoke", &id], 1, &["no such join token"]);
    assert!(enrol(&key(&cluster, "late"), &unused, "late").is_err());
    let (text, code) = cluster.pickbox(0, &["token", "create", "--mirror", ""]);
    assert!(code != Some(0) && text.contains("is empty"), "{text}");
}
