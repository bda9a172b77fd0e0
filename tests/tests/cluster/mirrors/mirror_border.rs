//! A mirror receives nothing from outside its directory and changes nothing. The test speaks for the mirror, and
//! records every byte that it receives.

use std::fs;
use std::io::{self, Read, Write};
use std::os::unix::fs::symlink;

use pickbox_admin::mirror::{
    Client, Depth, Error, FeedRefusal, FilePart, ListQuery, Response, frame,
};
use pickbox_raft::disk::RealDisk;
use pickbox_raft::guest::{GuestKey, GuestStream, dial};
use pickbox_raft::identity::Identity;
use pickbox_raft::join::survey;
use pickbox_raft::keys::KeyRing;
use pickbox_raft::token::Token;
use pickbox_raft_core::ids::{Epoch, Index, NodeId};
use pickbox_raft_core::members::{Member, MemberRole};
use pickbox_tests::cluster::Cluster;
use pickbox_types::content_id::ContentId;
use pickbox_types::mirrors::MirrorReport;
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;

/// It is in every name and content that the mirror must not see.
const MARKER: &str = "SECRET";

struct Recorded {
    stream: GuestStream,
    received: Vec<u8>,
}

impl Read for Recorded {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.stream.read(buffer)?;
        self.received.extend(&buffer[..count]);
        Ok(count)
    }
}

impl Write for Recorded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

fn create_token(cluster: &Cluster) -> Token {
    let (text, _) = cluster.pickbox(0, &["token", "create", "--mirror", "sites/shop"]);
    text.lines().find_map(Token::parse).expect(&text)
}

fn connect(cluster: &Cluster, token: &Token) -> GuestStream {
    let (key, mut stream) = (GuestKey::load_or_create(&cluster.root().join("key")).unwrap(), None);
    cluster.await_that("the mirror is admitted", |_| {
        stream = dial(&token.address, &key, &[token.key], Some((token, "edge"))).ok();
        stream.is_some()
    });
    stream.unwrap()
}

/// Asks for all that might be in a tree. Returns the paths below the directory.
fn read_all(client: &mut Client<Recorded>, index: Index) -> Result<Vec<String>, Error> {
    let entries = client.list_all(&RelPath::root(), index, Depth::All)?;
    for entry in &entries {
        if let Body::File { size, content } = entry.body {
            let mut parts = Vec::<FilePart>::new();
            for chunk in client.chunks(&entry.path, index)? {
                let offset = parts.last().map_or(0, |last| last.offset + u64::from(last.len));
                parts.push(FilePart { path: entry.path.clone(), offset, len: chunk.len });
            }
            let bytes = client.read(index, &parts)?.concat();
            assert_eq!((u64::try_from(bytes.len()), ContentId::of(&bytes)), (Ok(size), content));
        }
    }
    Ok(entries.iter().skip(1).map(|entry| entry.path.to_string()).collect())
}

/// Asks for paths that are outside, or behind a symlink.
fn ask_beyond(client: &mut Client<Recorded>, index: Index) {
    for path in ["", "up", "up/SECRET", "SECRET", "sites/SECRET", "in/SECRET-old"] {
        let path = RelPath::new(path).unwrap();
        let _ =
            client.list(&ListQuery { path: path.clone(), index, depth: Depth::One, after: None });
        let chunks = client.chunks(&path, index).map(drop);
        for refused in
            [chunks, client.read(index, &[FilePart { path, offset: 0, len: 6 }]).map(drop)]
        {
            assert!(matches!(
                refused,
                Err(Error::Refused(FeedRefusal::NotFound | FeedRefusal::TooEarly))
            ));
        }
    }
}

/// Follows the steps to the newest entry, and reads its tree.
fn follow(
    cluster: &Cluster,
    client: &mut Client<Recorded>,
    have: &mut Option<Index>,
) -> Vec<String> {
    cluster.await_flushed();
    let newest = Some(Index::new(cluster.status(0).unwrap().commit_index));
    cluster.await_that("the mirror hears of the newest entry", |_| {
        *have = Some(client.next(*have, &MirrorReport::default()).unwrap().index);
        *have >= newest
    });
    read_all(client, have.unwrap()).unwrap()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn nothing_from_outside_reaches_a_mirror_even_after_moves_across_the_border() {
    let cluster = Cluster::start(2);
    let at = |path: &str| cluster.path(1, path);
    for directory in ["sites/shop/out", "sites/shopSECRET"] {
        fs::create_dir_all(at(directory)).unwrap();
    }
    for file in ["sites/SECRET", "sites/shopSECRET/SECRET-old", "sites/shop/SECRET-before"] {
        cluster.write(1, file, MARKER);
    }
    cluster.write(1, "sites/shopSECRET/page", "public page");
    cluster.write(1, "sites/shop/out/large", "public ".repeat(100_000));
    symlink("..", at("sites/shop/up")).unwrap();
    cluster.await_flushed();
    fs::remove_file(at("sites/shop/SECRET-before")).unwrap();
    fs::remove_file(at("sites/shopSECRET/SECRET-old")).unwrap();
    cluster.await_flushed();

    let stream = connect(&cluster, &create_token(&cluster));
    let (client, have) = (&mut Client::new(Recorded { stream, received: Vec::new() }), &mut None);
    client.hello().unwrap();
    assert_eq!(follow(&cluster, client, have), ["out", "out/large", "up"]);
    fs::rename(at("sites/shopSECRET"), at("sites/shop/in")).unwrap();
    fs::rename(at("sites/shop/out"), at("SECRET-out")).unwrap();
    assert_eq!(follow(&cluster, client, have), ["in", "in/page", "up"]);
    cluster.write(1, "SECRET-out/large", MARKER.repeat(100_000));
    fs::rename(at("sites"), at("SECRET-sites")).unwrap();
    assert_eq!(follow(&cluster, client, have), [""; 0]);
    cluster.write(1, "SECRET-sites/shop/in/page", MARKER);
    fs::create_dir(at("sites")).unwrap();
    symlink("../SECRET-sites", at("sites/shop")).unwrap();
    assert_eq!(follow(&cluster, client, have), [""; 0]);
    fs::remove_file(at("sites/shop")).unwrap();
    cluster.write(1, "sites/shop", MARKER);
    assert_eq!(follow(&cluster, client, have), [""; 0]);

    for index in (0..=have.unwrap().get()).map(Index::new) {
        let tree = read_all(client, index);
        assert!(matches!(
            tree,
            Ok(_) | Err(Error::Refused(FeedRefusal::TooEarly | FeedRefusal::Unavailable))
        ));
        ask_beyond(client, index);
        client.next(Some(index), &MirrorReport::default()).unwrap();
    }
    let received = String::from_utf8_lossy(&client.stream().received).into_owned();
    assert!(received.contains("public page") && !received.contains(MARKER));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_key_of_a_mirror_changes_nothing() {
    let cluster = Cluster::start(2);
    fs::create_dir_all(cluster.path(0, "sites/shop")).unwrap();
    cluster.write(0, "sites/shop/a", "one");
    cluster.await_flushed();
    let (before, token) = (cluster.await_converged(), create_token(&cluster));
    let lines = ["PUT a 1\nx", "RM a\n", "FORWARD a eA==\n", "MEMBER REMOVE node2\n", "STATUS\n"];
    let framed =
        |bytes: &[u8]| [&u32::try_from(bytes.len()).unwrap().to_be_bytes(), bytes].concat();
    let lines = lines.iter().flat_map(|line| [line.as_bytes().to_vec(), framed(line.as_bytes())]);
    for bytes in lines.chain((5..10).map(|kind| framed(&[kind, 1, b'a']))) {
        let mut stream = connect(&cluster, &token);
        stream.write_all(&bytes).and_then(|()| stream.flush()).unwrap();
        assert_eq!(
            frame::read_response(&mut stream).unwrap(),
            Response::Refused(FeedRefusal::Invalid)
        );
        assert!(frame::read_response(&mut stream).is_err(), "the connection is closed");
    }

    // Every member protocol begins with this greeting. The mirror claims to be node2.
    let epoch = Client::new(connect(&cluster, &token)).hello().unwrap().epoch;
    let (node, name, epoch) = (NodeId::new(2), "node2".to_owned(), Epoch::new(epoch.into()));
    let me = Identity { cluster: token.cluster, epoch, node, name };
    let (id, name, role) = (NodeId::new(1), "node1".to_owned(), MemberRole::Voter);
    let member = Member { id, name, address: token.address.clone(), role, key: Some(token.key) };
    let keys = KeyRing::load_or_create(&RealDisk::open(&cluster.root().join("key")).unwrap());
    let refusal = survey(&member, &me, &keys.unwrap()).unwrap_err().to_string();
    assert!(refusal.contains("key"), "{refusal}");
    assert_eq!(cluster.await_converged(), before);
    cluster.await_members();
}
