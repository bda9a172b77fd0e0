//! A disk that is full, for one of three nodes. Mounting needs root.

use std::fs;
use std::time::Duration;

use pickbox_tests::cluster::{Cluster, SmallDisk};
use pickbox_tests::needs::{ROOT, lacks};

use crate::guarantees::files::noise;

/// MiB of a disk.
const SIZE: u64 = 192;

/// trap T21: the node stays up, says why nothing moves, is quiet about it, and goes on by itself.
#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_full_disk_stops_placing_and_nothing_else() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let disk = SmallDisk::mount(&cluster.root().join("small"), SIZE, &[]);
    cluster.write(0, "before", "before");
    cluster.await_converged();
    cluster.move_to(2, &disk);
    cluster.await_converged();
    let pid = cluster.daemon(2).pid();

    disk.fill();
    for number in 0..300 {
        cluster.write(0, &format!("f{number}"), format!("content {number}"));
    }
    cluster.write(1, "large", vec![7; 3 << 20]);
    cluster.await_that("the others have it and node3 says why not", |cluster| {
        let why = cluster.status(2).map_or_default(|report| report.waiting);
        cluster.read(0, "large").is_some_and(|bytes| bytes.len() == 3 << 20)
            && why.iter().any(|why| why.contains("the disk is full"))
    });
    assert!(cluster.forward_write(2, "x", b"x").starts_with("ERROR no-space"));
    let lines = cluster.daemon(2).log_text().lines().count();
    std::thread::sleep(Duration::from_secs(5));
    let later = cluster.daemon(2).log_text().lines().count();
    assert!(later - lines < 50, "{} lines in 5 s", later - lines);

    // The segments that there are take some more; then the log is full too.
    let counted =
        |cluster: &Cluster| cluster.status(2).map_or(0, |report| report.counters["log_full"]);
    for number in 0.. {
        if counted(&cluster) > 0 {
            break;
        }
        assert!(number < 4_000, "the log of node3 never was full");
        cluster.write(0, &format!("more{number}"), noise(number, 30 << 10));
    }

    let is_alerted = |cluster: &Cluster| {
        let metrics = cluster.daemon(0).monitor("/metrics", "").unwrap().body;
        metrics.contains("kind=\"disk-full\",member=\"node3\"} 1")
    };
    cluster.await_that("the alert lasts", is_alerted);
    disk.empty();
    cluster.await_converged();
    cluster.await_that("the alert ends", |cluster| !is_alerted(cluster));
    assert_eq!(cluster.daemon(2).pid(), pid);
    assert_eq!(cluster.read(2, "f299").unwrap(), b"content 299");
}

/// Each large file of the others ends with an event for the engine, and these are more than the content worker queues.
#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_host_with_a_full_disk_keeps_answering_while_the_others_send_large_files() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let disk = SmallDisk::mount(&cluster.root().join("small"), SIZE, &[]);
    cluster.move_to(2, &disk);
    cluster.await_converged();
    disk.fill();
    let problems = |cluster: &Cluster| cluster.pickbox(0, &["status"]).0;
    cluster.write(0, "first", "first");
    cluster.await_that("the full disk", |it| problems(it).contains("node3: the disk is full"));

    for number in 0..400 {
        cluster.write(0, &format!("f{number}"), noise(number, 33 << 10));
    }
    assert_eq!(cluster.pickbox(0, &["flush"]).1, Some(0));
    // node3 can learn of this only from a new answer of node2.
    let hears_others = |it: &Cluster| it.pickbox(2, &["status"]).0.contains("paused");
    assert_eq!(cluster.pickbox(1, &["pause", "for the test"]).1, Some(0));
    cluster.await_that("node3 hears of the pause", hears_others);
    cluster.await_that("node3 answers", |it| !problems(it).contains("does not answer"));

    assert_eq!(cluster.pickbox(1, &["resume"]).1, Some(0));
    disk.empty();
    cluster.await_converged();
}

/// trap T21: what a majority has no room for is waited for, by name; nobody's disk is filled up
/// with it, and the rest goes on.
#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn what_a_majority_cannot_hold_is_named() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let disks = ["one", "two"].map(|at| SmallDisk::mount(&cluster.root().join(at), SIZE, &[]));
    for (number, disk) in [1, 2].into_iter().zip(&disks) {
        cluster.move_to(number, disk);
    }
    cluster.await_converged();
    cluster.write(0, "large", vec![7; 300 << 20]);
    cluster.await_that("node1 names who lacks room", |cluster| {
        let why = cluster.status(0).map_or_default(|report| report.waiting);
        let named = |name: &str| why.iter().any(|why| why.contains(name));
        named("large: waiting until a majority")
            && named("node2 has no space")
            && named("node3 has")
    });
    cluster.write(1, "small", "small");
    cluster.await_that("the rest goes on", |cluster| {
        [0, 2].into_iter().all(|node| cluster.read(node, "small").is_some())
    });
    fs::remove_file(cluster.folder(0).join("large")).unwrap();
    cluster.await_converged();
    assert!(cluster.read(1, "large").is_none());
}
