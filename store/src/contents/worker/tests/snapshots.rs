//! Offers of files that change while they are copied or sent.

use std::fs;

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;

use super::rig::{Cluster, MIB, bytes};
use crate::contents::{ContentCommand, ContentEvent, Reading, Ticket};

fn cluster(nodes: u64, reading: Reading) -> Cluster {
    let mut cluster = Cluster::new(nodes);
    cluster.reading = reading;
    cluster.settle();
    cluster
}

#[test]
fn a_snapshot_arrives_although_its_file_is_rewritten_and_leaves_nothing() {
    for nodes in [1, 2, 3] {
        let (mut cluster, data) = (cluster(nodes, Reading::Snapshot), bytes(1, 6 * MIB));
        let ticket = cluster.write_and_offer(1, "f", &data);
        cluster.run_until(|cluster| !cluster.nodes[&1].worker.offers.is_empty());
        cluster.write(1, "f", &bytes(2, 5 * MIB));
        cluster.settle();
        assert_eq!(cluster.held(1).unwrap().0, ContentId::of(&data));
        (2..=nodes).for_each(|id| cluster.assert_staged(id, &data));
        cluster.command(1, ContentCommand::End { ticket, after: Index::ZERO });
        cluster.settle();
        assert!(cluster.staging_names(1).is_empty());
    }
}

#[test]
fn a_file_that_changes_during_the_copy_gives_no_snapshot() {
    let mut cluster = cluster(3, Reading::Snapshot);
    let ticket = cluster.write_and_offer(1, "f", &bytes(1, 6 * MIB));
    cluster.turns(1);
    let is_cloned = cluster.nodes[&1].worker.snapshots.is_empty();
    cluster.write(1, "f", &bytes(2, 7 * MIB));
    cluster.settle();
    assert!(is_cloned || cluster.nodes[&1].seen == [ContentEvent::Changed(ticket)]);
    assert!(cluster.staging_names(1).is_empty());
}

#[test]
fn a_copy_as_it_is_has_the_size_and_hash_of_what_was_read() {
    let data = bytes(1, 9 * MIB);
    for later_len in [9 * MIB, 4 * MIB + 5] {
        let mut cluster = cluster(3, Reading::SnapshotAsItIs);
        cluster.write_and_offer(1, "f", &data[..MIB]);
        cluster.write(1, "f", &data[..6 * MIB]);
        cluster.turns(1);
        let is_cloned = cluster.nodes[&1].worker.snapshots.is_empty();
        cluster.write(1, "f", &data[..later_len]);
        cluster.settle();
        let copy = &data[..if is_cloned { 6 * MIB } else { later_len.min(6 * MIB) }];
        let Some(ContentEvent::Held { content, size, stat, .. }) = cluster.nodes[&1].seen.last()
        else {
            panic!("{:?}", cluster.nodes[&1].seen)
        };
        let len = u64::try_from(copy.len()).unwrap();
        assert_eq!((*content, *size, stat.size), (ContentId::of(copy), len, len));
        cluster.assert_staged(2, copy);
    }
}

#[test]
fn a_node_that_was_offline_gets_a_snapshot_from_the_history_of_its_origin() {
    let (mut cluster, data) = (cluster(3, Reading::Snapshot), bytes(1, MIB));
    cluster.kill(3);
    let stat = cluster.write(1, "f", &data);
    cluster.offer(1, 1, "f", stat, 3);
    cluster.turns(1);
    fs::remove_file(cluster.path(1, "folder").join("f")).unwrap();
    cluster.settle();
    cluster.command(1, ContentCommand::End { ticket: Ticket(1), after: Index::ZERO });
    cluster.settle();
    cluster.kill(2);
    cluster.start(3);
    cluster.settle();
    cluster.fetch(3, &data);
    cluster.settle();
    cluster.assert_staged(3, &data);
}
