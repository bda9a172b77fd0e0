//! A host that is copied with its state, and one that only looks like such a copy.

use std::fs;
use std::path::Path;
use std::process::Command;

use pickbox_tests::cluster::hosts::are_wanted;
use pickbox_tests::cluster::{Cluster, Signal};

fn copy(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-aT").arg(from).arg(to).status().unwrap().success());
}

/// Copies a node that is stopped or frozen to a new host, with its flags and so with its used token.
fn clone_of(cluster: &mut Cluster, original: usize, clone: usize) {
    let daemon = cluster.daemon(original);
    copy(&daemon.state, &cluster.daemon(clone).state);
    copy(&daemon.folder, cluster.folder(clone));
    let (name, entry) = (daemon.name.clone(), daemon.entry.clone());
    let daemon = cluster.daemon_mut(clone);
    (daemon.name, daemon.entry) = (name, entry);
    daemon.entry.push("--accept-folder".to_owned());
    cluster.write(clone, "of the clone", "x");
}

/// Three nodes with a file, and a fourth host that is not started.
fn three_and_a_host() -> (Cluster, usize) {
    let mut cluster = Cluster::start_on_hosts(3);
    cluster.write(0, "before", "before");
    cluster.await_converged();
    let host = cluster.prepare_node();
    (cluster, host)
}

fn await_barred(cluster: &Cluster, clone: usize) {
    cluster.await_that("the clone waits for a token", |cluster| {
        cluster.ask(clone, "STATUS").is_ok_and(|answer| answer.contains("node-id of its own"))
    });
}

/// Waits until an edit of this node is on all three members.
fn await_taking_part(cluster: &Cluster, node: usize, path: &str) {
    cluster.write(node, path, "x");
    cluster.await_that(path, |cluster| (0..3).all(|node| cluster.read(node, path).is_some()));
}

/// fault 67: a running leader is cloned. Then all hosts reboot, and the original returns last.
#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn a_clone_stays_out_and_is_reported_until_it_joins_with_a_token() {
    if !are_wanted() {
        return;
    }
    let (mut cluster, clone) = three_and_a_host();
    cluster.await_that("node3 leads", |it| it.ask(0, "TRANSFER node3").is_ok() && it.leader() == 2);
    let number = cluster.member(0, "node3").unwrap().number;
    cluster.daemon(2).freeze();
    clone_of(&mut cluster, 2, clone);
    cluster.daemon(2).signal(Signal::CONT);
    cluster.restart(clone);
    await_barred(&cluster, clone);
    cluster.await_problems(&[0, 1, 2], &["cloned,member=node3"]);

    for node in [clone, 0, 1, 2] {
        cluster.kill(node);
    }
    for node in [clone, 0, 1] {
        cluster.restart(node);
    }
    cluster.await_problems(&[0, 1], &["cloned,member=node3", "unreachable,member=node3"]);
    cluster.terminate(clone);
    cluster.daemon_mut(clone).entry.push("--rejoin".to_owned());
    cluster.restart(clone);
    cluster.daemon_mut(clone).await_exit();
    assert!(cluster.daemon(clone).log_tail().contains("no valid join token"));
    cluster.restart(2);
    await_taking_part(&cluster, 2, "later");
    assert_eq!(cluster.member(0, "node3").unwrap().number, number);
    assert_eq!((cluster.read(0, "of the clone"), cluster.read(clone, "later")), (None, None));

    let token = format!("--token-file={}", cluster.create_token(0).display());
    let daemon = cluster.daemon_mut(clone);
    (daemon.name, daemon.entry) = ("node4".to_owned(), vec!["--rejoin".to_owned(), token]);
    cluster.restart(clone);
    cluster.await_members();
    assert_eq!(cluster.await_converged().len(), 3);
    cluster.await_problems(&[0, clone], &[]);
}

/// A node with an old or a damaged state would otherwise rejoin by itself.
#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn an_old_or_damaged_image_beside_its_original_is_a_clone() {
    if !are_wanted() {
        return;
    }
    let (mut cluster, old) = three_and_a_host();
    let damaged = cluster.prepare_node();
    cluster.terminate(2);
    clone_of(&mut cluster, 2, old);
    clone_of(&mut cluster, 2, damaged);
    fs::write(cluster.daemon(damaged).state.join("index.redb"), [7; 8192]).unwrap();
    cluster.restart(2);
    await_taking_part(&cluster, 2, "later");
    for clone in [damaged, old] {
        cluster.restart(clone);
        await_barred(&cluster, clone);
        cluster.await_problems(&[0], &["cloned,member=node3"]);
    }
    assert_eq!(cluster.read(0, "of the clone"), None);
}

/// A frozen process stands in for a host without power, whose connections stay open for a while.
#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn a_node_beside_the_open_connections_of_its_dead_run_is_no_clone() {
    if !are_wanted() {
        return;
    }
    let (mut cluster, moved) = three_and_a_host();
    cluster.daemon(2).freeze();
    clone_of(&mut cluster, 2, moved);
    cluster.restart(moved);
    cluster.await_that("it is refused again and again", |cluster| {
        cluster.status(0).is_some_and(|report| report.counters["refused_connections"] >= 10)
    });
    cluster.kill(2);
    cluster.await_content("of the clone", "x");
    cluster.await_problems(&[0, moved], &[]);
}
