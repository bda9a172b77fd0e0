//! A host that comes back harms no other, and fetches only what it has missed.

use std::fs;

use pickbox_tests::cluster::hosts::are_wanted;
use pickbox_tests::cluster::{Cluster, PowerDisk};
use pickbox_tests::needs::lacks;
use pickbox_tests::sqlite_transactions::SqliteShell;

use crate::guarantees::files::noise;

/// A stop makes a checkpoint, and leaves a node without knowledge of the others.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_log_is_kept_for_a_member_until_it_is_back() {
    let mut cluster = Cluster::start(3);
    cluster.await_flushed();
    cluster.terminate(2);
    let transfers = cluster.state_transfers(2);
    cluster.write(0, "page", "new");
    cluster.await_content("page", "new");
    let missed = cluster.counter(0, "log_last");
    for node in 0..2 {
        cluster.terminate(node);
        cluster.restart(node);
        cluster.await_agreement();
    }
    cluster.restart(2);
    cluster.await_content("page", "new");
    assert_eq!(cluster.state_transfers(2), transfers);
    cluster.await_that("the log is dropped", |cluster| cluster.counter(0, "log_first") > missed);
}

#[test]
#[ignore = "needs root: make test-cluster HOSTS=netns"]
fn a_database_keeps_the_rows_of_an_outage_beyond_the_log() {
    if !are_wanted() || lacks(&["sqlite3"]) {
        return;
    }
    let cluster = Cluster::start_on_hosts(3);
    let sql = |node, text: &str| {
        SqliteShell::open_with(&cluster.path(node, "shop.db"), "mode=rwc").run(text)
    };
    sql(2, "create table orders(n);");
    cluster.await_flushed();
    cluster.network().cut_off(&[cluster.host(2)]);
    sql(2, "insert into orders values (1);");
    cluster.erase_log(&[0, 1]);
    sql(2, "insert into orders values (2);");
    cluster.network().heal();
    cluster.await_flushed();
    assert_eq!([0, 2].map(|node| sql(node, "select n from orders;")), ["1 2"; 2]);
    assert_eq!(cluster.conflict_copies(""), [""; 0]);
}

/// The state is on the system disk, as after `pickbox setup`.
#[test]
#[ignore = "needs root: make test-cluster HOSTS=netns"]
fn a_restored_data_disk_takes_no_other_host_back() {
    if !are_wanted() || lacks(&["mkfs.ext4"]) {
        return;
    }
    let (mut disk, mut cluster) = (PowerDisk::boot(), Cluster::start(2));
    let node = cluster.prepare_node();
    cluster.daemon_mut(node).folder = disk.place().root.join("folder");
    cluster.daemon_mut(node).start();
    cluster.await_members();
    fs::create_dir(cluster.path(0, "site")).unwrap();
    for (path, text) in [("site/.pickboxignore", ".env"), ("config", "old"), ("install", "x")] {
        cluster.write(0, path, text);
    }
    cluster.write(0, "site/logo", noise(1, 50_000));
    cluster.await_flushed();
    cluster.write(node, "site/.env", "secret");
    disk.take_snapshot();
    cluster.write(0, "config", "new");
    cluster.write(0, "upload", noise(2, 50_000));
    fs::remove_file(cluster.path(0, "install")).unwrap();
    fs::rename(cluster.path(0, "site"), cluster.path(0, "www")).unwrap();
    cluster.await_flushed();
    let before = cluster.trees().remove(&0);
    cluster.terminate(node);
    disk.restore_snapshot();
    cluster.restart(node);
    cluster.await_content("config", "new");
    cluster.await_flushed();
    assert_eq!(cluster.trees().remove(&0), before);
    assert_eq!(cluster.read(node, "upload"), Some(noise(2, 50_000)));
    assert!(["site/.env", "www/.env"].iter().any(|path| cluster.read(node, path).is_some()));
    assert_eq!(cluster.fsck(), [""; 0]);
}
