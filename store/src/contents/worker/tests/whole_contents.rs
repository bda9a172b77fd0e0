//! Offers, fetches, staging and the history.

use std::fs;
use std::os::unix::fs::MetadataExt;

use pickbox_raft::bulk::BulkEvent;
use pickbox_raft_core::ids::Index;
use pickbox_support::clock;
use pickbox_types::content_id::ContentId;
use pickbox_types::name::RelPath;

use super::rig::{Cluster, bytes, name, node};
use crate::contents::history::{HistoryObject, HistorySize, HistoryStore, Stored};
use crate::contents::machine::PullKey;
use crate::contents::remnants::SUCCESSOR_WAIT;
use crate::contents::staging::{Integrity, Partial, recover, staged_name};
use crate::contents::{
    ContentCommand, ContentEvent, FetchFailure, OfferedFile, PIECE_BYTES, Ticket,
};

#[test]
fn a_large_file_reaches_both_peers_byte_for_byte() {
    let mut cluster = Cluster::new(3);
    let data = bytes(1, 40 * PIECE_BYTES + 12_345);
    let stat = cluster.write(1, "big", &data);
    cluster.offer(1, 1, "big", stat, 3);
    cluster.settle();
    let content = ContentId::of(&data);
    assert_eq!(cluster.held(1), Some((content, vec![node(2), node(3)])));
    for id in [2, 3] {
        assert!(cluster.staged(id, content).as_deref() == Some(&data[..]), "on {id}");
        assert_eq!(cluster.staging_names(id).len(), 1, "nothing else is left");
    }
    assert!(cluster.staging_names(1).is_empty());
}

/// A draft of a program is stored on this node too, even if the other nodes are a majority, or if this node is the only
/// voter.
#[test]
fn a_draft_becomes_this_nodes_own_copy() {
    for nodes in [3, 1] {
        let mut cluster = Cluster::new(nodes);
        let data = bytes(1, 5 * PIECE_BYTES + 17);
        fs::write(cluster.path(1, "staging").join("t.draft.1"), &data).unwrap();
        let dir = cluster.open(1, "staging").dir(&RelPath::root()).unwrap();
        let draft = name("t.draft.1");
        let expect = dir.stat(&draft).unwrap();
        cluster.offer_file(1, 1, OfferedFile::Draft(draft), expect, nodes);
        cluster.settle();
        let content = ContentId::of(&data);
        assert_eq!(cluster.held(1), Some((content, (1..=nodes).map(node).collect())));
        for id in 1..=nodes {
            assert!(cluster.staged(id, content).as_deref() == Some(&data[..]), "on {id}");
            assert_eq!(cluster.staging_names(id).len(), 1, "nothing else is left");
        }
        // The log names it. It is claimed before the offer ends, so it stays.
        cluster.fetch(1, &data);
        let after = Index::new(1);
        cluster.command(1, ContentCommand::End { ticket: Ticket(1), after });
        cluster.settle();
        assert!(cluster.staged(1, content).is_some());
    }
}

/// Trap T6.
#[test]
fn a_file_written_to_on_its_way_is_reported_and_leaves_nothing() {
    let mut cluster = Cluster::new(3);
    let stat = cluster.write(1, "big", &bytes(1, 20 * PIECE_BYTES));
    cluster.offer(1, 1, "big", stat, 3);
    cluster.run_until(|cluster| cluster.nodes[&2].worker.counts.received > 10_000);
    cluster.write(1, "big", &bytes(2, 20 * PIECE_BYTES));
    cluster.settle();
    assert_eq!(cluster.nodes[&1].seen, [ContentEvent::Changed(Ticket(1))]);
    cluster.pass(SUCCESSOR_WAIT);
    for id in 1..=3 {
        assert!(cluster.staging_names(id).is_empty(), "on {id}");
    }
}

/// Fault 1 and the like: a peer dies during the transfer, and the copy of the offering node completes the majority.
#[test]
fn a_peer_that_dies_in_the_middle_is_replaced() {
    let mut cluster = Cluster::new(3);
    let data = bytes(1, 20 * PIECE_BYTES);
    let stat = cluster.write(1, "big", &data);
    cluster.offer(1, 1, "big", stat, 3);
    cluster.turns(6);
    cluster.kill(3);
    cluster.settle();
    let content = ContentId::of(&data);
    assert_eq!(cluster.held(1), Some((content, vec![node(1), node(2)])));
    assert!(cluster.staged(1, content).as_deref() == Some(&data[..]));
    assert!(cluster.staging_names(3).iter().all(|name| name.starts_with("t.")));
    cluster.start(3);
    cluster.settle();
    assert_eq!(cluster.held(1), Some((content, vec![node(1), node(2), node(3)])));
    cluster.command(1, ContentCommand::End { ticket: Ticket(1), after: Index::new(1) });
    cluster.settle();
    assert!(cluster.staging_names(1).is_empty(), "its own copy goes with the offer");
}

#[test]
fn a_lone_voter_holds_its_live_file() {
    let mut cluster = Cluster::new(1);
    let data = bytes(1, 3 * PIECE_BYTES);
    let stat = cluster.write(1, "big", &data);
    cluster.offer(1, 1, "big", stat, 1);
    cluster.settle();
    assert_eq!(cluster.held(1), Some((ContentId::of(&data), vec![node(1)])));
    assert!(cluster.staging_names(1).is_empty());
}

/// Source: trap T30: there is no separate store of contents; the files of the folder are read.
#[test]
fn a_fetch_finds_staging_history_and_live_files_of_peers() {
    let mut cluster = Cluster::new(3);
    let (staged, kept, live) = (bytes(1, 50_000), bytes(2, 3 * PIECE_BYTES), bytes(3, 90_000));
    let small = bytes(4, 700);
    fs::write(cluster.path(2, "staging").join(format!("c.{}", ContentId::of(&staged))), &staged)
        .unwrap();
    cluster.write(3, "live", &live);
    cluster.write(3, "small", &small);
    let stat = cluster.write(2, "kept", &kept);
    let history = cluster.open(2, "history").dir(&RelPath::root()).unwrap();
    let history = HistoryStore::open(history).unwrap();
    let folder = cluster.open(2, "folder").dir(&RelPath::root()).unwrap();
    history.keep(&folder, &name("kept"), ContentId::of(&kept)).unwrap();
    assert_eq!(stat.size, 3 * 1024 * 1024);
    for data in [&staged, &kept, &live, &small] {
        cluster.fetch(1, data);
    }
    cluster.settle();
    for data in [&staged, &kept, &live, &small] {
        let content = ContentId::of(data);
        assert!(cluster.nodes[&1].seen.contains(&ContentEvent::Fetched(content)));
        assert_eq!(cluster.staged(1, content).as_deref(), Some(&data[..]));
        cluster.command(1, ContentCommand::Release(content));
    }
    cluster.settle();
    assert!(cluster.staging_names(1).is_empty());
}

/// Source: trap T24: with reflinks or without, a content that is on this node already is not sent over the network.
#[test]
fn a_fetch_copies_what_is_on_this_node() {
    let mut cluster = Cluster::new(1);
    let data = bytes(1, 2 * PIECE_BYTES + 1);
    cluster.write(1, "same", &data);
    cluster.fetch(1, &data);
    cluster.settle();
    let content = ContentId::of(&data);
    assert_eq!(cluster.nodes[&1].seen, [ContentEvent::Fetched(content)]);
    assert!(cluster.staged(1, content).as_deref() == Some(&data[..]));
}

/// Fault 61: damaged bytes of a peer never become a file here, and the peer removes them.
#[test]
fn rotten_history_is_not_believed_and_is_removed() {
    let mut cluster = Cluster::new(2);
    let data = bytes(1, 2 * PIECE_BYTES);
    let content = ContentId::of(&data);
    let group = cluster.path(2, "history").join(&content.to_string()[..2]);
    fs::create_dir_all(&group).unwrap();
    let mut rotten = data.clone();
    rotten[PIECE_BYTES] ^= 1;
    fs::write(group.join(content.to_string()), rotten).unwrap();
    cluster.settle();
    cluster.fetch(1, &data);
    cluster.run_until(|cluster| !cluster.nodes[&1].seen.is_empty());
    let reason = FetchFailure::NobodyHasIt;
    assert_eq!(cluster.nodes[&1].seen, [ContentEvent::FetchFailed { content, reason }]);
    assert!(cluster.staging_names(1).is_empty());
    assert_eq!(cluster.nodes[&2].seen, [ContentEvent::Corrupt(content)]);
    assert_eq!(fs::read_dir(group).unwrap().count(), 0);
}

/// A client reads an object that is too large to be hashed again for each piece.
#[test]
fn an_object_is_verified_when_asked_for() {
    let mut cluster = Cluster::new(1);
    let (good, bad) = (bytes(1, 2 * PIECE_BYTES), bytes(2, 2 * PIECE_BYTES));
    let history = cluster.open(1, "history").dir(&RelPath::root()).unwrap();
    let history = HistoryStore::open(history).unwrap();
    let folder = cluster.open(1, "folder").dir(&RelPath::root()).unwrap();
    for content in [&good, &bad].map(|data| ContentId::of(data)) {
        cluster.write(1, "f", &good);
        history.keep(&folder, &name("f"), content).unwrap();
        cluster.command(1, ContentCommand::Verify(content));
    }
    cluster.settle();
    assert_eq!(cluster.nodes[&1].seen, [ContentEvent::Corrupt(ContentId::of(&bad))]);
    assert!(history.open_object(ContentId::of(&good)).is_some());
    assert!(history.open_object(ContentId::of(&bad)).is_none());
}

/// A start removes what was never acknowledged, keeps files that hash to their names, and leaves all others alone,
/// since they may be edits of a user.
#[test]
fn recovery_keeps_what_is_whole_and_what_is_not_ours() {
    let cluster = Cluster::new(1);
    let staging = cluster.open(1, "staging").dir(&RelPath::root()).unwrap();
    let mut partial = Partial::create(&staging, PullKey::Own(Ticket(1)), 100).unwrap();
    partial.write(b"half").unwrap();
    let (good, edit) = (ContentId::of(b"good"), ContentId::of(b"was here"));
    let place = cluster.path(1, "staging");
    fs::write(place.join(format!("c.{good}")), b"good").unwrap();
    fs::write(place.join(format!("c.{edit}")), b"a user's").unwrap();
    fs::write(place.join("0.5.1.abcdef"), b"the engine's").unwrap();
    let mut found = recover(&staging).unwrap();
    found.sort_by_key(|found| found.size);
    let integrities: Vec<_> = found.iter().map(|found| (found.content, found.integrity)).collect();
    assert_eq!(integrities, [(good, Integrity::Intact), (edit, Integrity::Foreign)]);
    let mut names = cluster.staging_names(1);
    names.sort();
    assert_eq!(names.len(), 3, "{names:?}");
    assert_eq!(names[0], "0.5.1.abcdef");
    let aside = format!("f.{}", ContentId::of(b"a user's"));
    assert!(names.contains(&aside), "never placed as what it is not: {names:?}");
}

#[test]
fn the_same_content_twice_leaves_one_synced_copy() {
    let cluster = Cluster::new(1);
    let staging = cluster.open(1, "staging").dir(&RelPath::root()).unwrap();
    for ticket in [1, 2] {
        let mut partial = Partial::create(&staging, PullKey::Own(Ticket(ticket)), 4).unwrap();
        partial.write(b"same").unwrap();
        assert_eq!(partial.publish(&staging), Ok(ContentId::of(b"same")));
    }
    let expected = staged_name(ContentId::of(b"same")).unwrap();
    assert_eq!(cluster.staging_names(1), [expected.to_string()]);
}

/// An empty index, by which all objects may be judged.
fn settled(history: &HistoryStore) -> crate::index::Reader {
    history.settle(|_| Ok::<_, ()>(false)).unwrap();
    crate::index::IndexDb::in_memory().unwrap().reader()
}

#[test]
fn history_takes_the_inode_and_drops_the_oldest_first() {
    let cluster = Cluster::new(1);
    let dir = cluster.open(1, "history").dir(&RelPath::root()).unwrap();
    let history = HistoryStore::open(dir).unwrap().unlimited();
    let folder = cluster.open(1, "folder").dir(&RelPath::root()).unwrap();
    let contents: Vec<ContentId> = (0..4_u64)
        .map(|n| {
            let data = bytes(n, 1000);
            cluster.write(1, "f", &data);
            let before = fs::metadata(cluster.path(1, "folder").join("f")).unwrap();
            let content = ContentId::of(&data);
            assert_eq!(history.keep(&folder, &name("f"), content).unwrap(), Stored::New);
            let after = history.open_object(content).unwrap().stat().unwrap();
            assert_eq!(
                (before.ino(), before.mtime_nsec()),
                (after.ino, i64::from(after.mtime.nanos))
            );
            content
        })
        .collect();
    let held = |objects| HistorySize { objects, bytes: objects * 4096 };
    assert_eq!(history.held(), held(4));
    cluster.write(1, "f", &bytes(3, 1000));
    assert_eq!(history.keep(&folder, &name("f"), contents[3]).unwrap(), Stored::Known);
    assert!(!cluster.path(1, "folder").join("f").exists());
    let index = settled(&history);
    assert_eq!(
        history
            .evict(&index, HistorySize { bytes: 3 * 4096 - 1, ..HistorySize::ALL })
            .unwrap()
            .count,
        2
    );
    assert_eq!(history.held(), held(2));
    assert!(matches!(history.open_verified(contents[1]).unwrap(), HistoryObject::Absent));
    assert!(matches!(history.open_verified(contents[2]).unwrap(), HistoryObject::Intact(_)));
    let dir = cluster.open(1, "history").dir(&RelPath::root()).unwrap();
    assert_eq!(HistoryStore::open(dir).unwrap().held(), held(2), "counted anew at a start");
    assert_eq!(
        history.trim(&index, pickbox_types::time::Time::default()).unwrap().count,
        0,
        "it is within its share"
    );
    assert_eq!(
        history.evict(&index, HistorySize { objects: 1, ..HistorySize::ALL }).unwrap().count,
        1
    );
    assert!(matches!(history.open_verified(contents[2]).unwrap(), HistoryObject::Absent));
    assert!(matches!(history.open_verified(contents[3]).unwrap(), HistoryObject::Intact(_)));
}

/// A version that is displaced again is kept as long as one that is displaced for the first time.
#[test]
fn history_drops_by_age_and_counts_from_the_last_displacement() {
    let cluster = Cluster::new(1);
    let dir = cluster.open(1, "history").dir(&RelPath::root()).unwrap();
    let history = HistoryStore::open(dir).unwrap();
    let folder = cluster.open(1, "folder").dir(&RelPath::root()).unwrap();
    let keep = |data: &[u8]| {
        cluster.write(1, "f", data);
        history.keep(&folder, &name("f"), ContentId::of(data)).unwrap();
        let object = history.open_object(ContentId::of(data)).unwrap();
        object.stat().unwrap().ctime
    };
    let first = keep(b"again");
    let mut other = keep(b"other");
    while other == first {
        other = keep(b"other");
    }
    let mut again = keep(b"again");
    while again == other {
        again = keep(b"again");
    }
    let evicted = history.evict_older(&settled(&history), again).unwrap().unwrap();
    assert_eq!((evicted.count, history.held().objects), (1, 1));
    assert!(matches!(
        history.open_verified(ContentId::of(b"other")).unwrap(),
        HistoryObject::Absent
    ));
    assert!(matches!(
        history.open_verified(ContentId::of(b"again")).unwrap(),
        HistoryObject::Intact(_)
    ));
}

/// Fault 60: invalid messages of a peer do no harm.
#[test]
fn nonsense_from_a_peer_is_dropped() {
    let mut cluster = Cluster::new(2);
    cluster.settle();
    let inbox = cluster.net().inboxes[&node(1)].clone();
    for bytes in [vec![], vec![0], vec![1, 255], vec![1; 2 * PIECE_BYTES]] {
        inbox.send(BulkEvent::Message { from: node(2), bytes, arrived: clock::now() }).unwrap();
    }
    cluster.settle();
    let data = bytes(1, 40_000);
    let stat = cluster.write(1, "big", &data);
    cluster.offer(1, 1, "big", stat, 2);
    cluster.settle();
    assert!(cluster.held(1).is_some());
}
