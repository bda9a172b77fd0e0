//! Offers of SQLite databases.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::time::{Duration, SystemTime};

use pickbox_types::content_id::ContentId;
use pickbox_types::sqlite::wal::example_wal;

use super::costs::{database, read_by_each};
use super::rig::{Cluster, MIB, name};
use crate::contents::{ContentEvent, CopyEffort, Reading, Ticket};

const BYTES: usize = 8 * MIB;

/// Node 1 offers a database that all nodes have, with a log that changes its second page. Returns that version.
fn offer_with_log(nodes: u64) -> (Cluster, Vec<u8>) {
    let (mut cluster, mut data) = (Cluster::new(nodes), database(BYTES));
    cluster.share(1, "db", &data);
    let (path, pages) = (cluster.path(1, "folder").join("db"), (BYTES / 512).try_into().unwrap());
    let file = File::options().write(true).open(&path).unwrap();
    file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    cluster.write(1, "db-wal", &example_wal(1, &[(2, 7, pages)]));
    cluster.known().contents.insert(path, ContentId::of(&data));
    cluster.reading = Reading::Database { effort: CopyEffort::LogOnly, moment: None };
    let stat = cluster.open(1, "folder").root().stat(&name("db")).unwrap();
    cluster.offer(1, 1, "db", stat, nodes);
    data[512..1_024].fill(7);
    (cluster, data)
}

#[test]
fn a_database_that_is_read_in_place_is_read_once() {
    let (mut cluster, data) = offer_with_log(3);
    let [origin, ..] = read_by_each(&mut cluster);
    assert_eq!(cluster.held(1).unwrap().0, ContentId::of(&data));
    cluster.assert_staged(2, &data);
    assert!(origin < BYTES + MIB, "{origin} bytes read");
}

#[test]
fn the_copy_of_one_of_two_voters_has_the_pages_of_the_log() {
    let (mut cluster, data) = offer_with_log(2);
    cluster.settle();
    cluster.assert_staged(1, &data);
    cluster.assert_staged(2, &data);
}

#[test]
fn a_checkpoint_ends_the_offer_and_a_change_of_the_log_does_not() {
    for is_checkpoint in [false, true] {
        let (mut cluster, data) = offer_with_log(3);
        cluster.run_until(|it| it.nodes[&1].worker.offers.contains_key(&Ticket(1)));
        fs::remove_file(cluster.path(1, "folder").join("db-wal")).unwrap();
        if is_checkpoint {
            let file = File::options().write(true).open(cluster.path(1, "folder").join("db"));
            file.unwrap().write_all_at(&[8; 512], 7 << 20).unwrap();
        }
        cluster.settle();
        let has_failed = cluster.nodes[&1].seen.contains(&ContentEvent::Changed(Ticket(1)));
        let is_held = cluster.held(1).unwrap().0 == ContentId::of(&data);
        assert_eq!((has_failed, is_held), (is_checkpoint, !is_checkpoint));
    }
}

/// The workers' clocks stand still until they are moved. The time of the file is set to follow them.
#[test]
fn the_copy_of_a_database_that_was_just_closed_waits_for_the_tick_and_does_not_fail() {
    let (mut cluster, data) = (Cluster::new(3), database(MIB));
    cluster.reading = Reading::Database { effort: CopyEffort::Unnoticed, moment: None };
    cluster.settle();
    // On a busy machine the tick can be over before the worker looks. The copy then succeeds at once.
    let ticket = cluster.write_and_offer(1, "db", &data);
    cluster.settle();
    let file = File::options().write(true).open(cluster.path(1, "folder").join("db")).unwrap();
    file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
    cluster.pass(Duration::from_millis(21));
    assert!(!cluster.nodes[&1].seen.contains(&ContentEvent::Changed(ticket)));
    assert_eq!(cluster.held(1).unwrap().0, ContentId::of(&data));
}
