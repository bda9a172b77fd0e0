//! Pauses: nothing is proposed or placed, and nothing is lost.

use std::fs;
use std::process::Command;

use pickbox_tests::cluster::{Cluster, tool_program};

fn paused(cluster: &Cluster, node: usize) -> Option<String> {
    cluster.status(node)?.alarms.into_iter().find(|alarm| alarm.starts_with("paused"))
}

fn said(cluster: &Cluster, node: usize, line: &str) {
    let answer = cluster.ask(node, line).unwrap();
    assert!(answer.starts_with("OK"), "{line}: {answer}");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_paused_node_takes_and_gives_nothing() {
    let mut cluster = Cluster::start(3);
    cluster.write(0, "old", "old");
    cluster.write(0, "gone", "gone");
    cluster.await_converged();
    said(&cluster, 1, "PAUSE bob: a restore");
    let second = cluster.ask(1, "PAUSE alice: a new kernel").unwrap();
    assert!(second.contains("replaces a pause requested on node2: bob: a restore"), "{second}");
    cluster.write(0, "there", "from node1");
    cluster.write(1, "here", "from node2");
    fs::remove_file(cluster.folder(1).join("gone")).unwrap();
    cluster.await_that("the others go on", |cluster| cluster.read(2, "there").is_some());
    // It outlives the daemon.
    cluster.kill(1);
    cluster.restart(1);
    cluster.await_that("it says why", |cluster| {
        paused(cluster, 1).is_some_and(|text| {
            text.contains("on node2: alice: a new kernel. Replication") && !text.contains('\n')
        })
    });
    cluster.write(0, "old", "new");
    cluster.await_that("the others go on", |cluster| cluster.read(2, "old").unwrap() == b"new");
    assert_eq!(cluster.read(1, "old").unwrap(), b"old");
    assert!(cluster.read(1, "there").is_none());
    assert!(cluster.read(2, "here").is_none() && cluster.read(2, "gone").is_some());
    assert!(cluster.ask(1, "FORWARD x").unwrap().starts_with("ERROR"));
    assert!(paused(&cluster, 0).is_none());
    assert_eq!(cluster.ask(1, "RESUME").unwrap(), "OK resumed");
    assert_eq!(cluster.ask(1, "RESUME").unwrap(), "OK resumed; it was not paused");
    cluster.await_converged();
    assert_eq!(cluster.read(2, "here").unwrap(), b"from node2");
    assert!(cluster.read(0, "gone").is_none());
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_pause_of_all_reaches_those_who_were_away() {
    let mut cluster = Cluster::start(3);
    cluster.write(0, "f", "one");
    cluster.await_converged();
    cluster.terminate(2);
    said(&cluster, 0, "PAUSE all");
    cluster.await_that("node2 rests", |cluster| paused(cluster, 1).is_some());
    cluster.restart(2);
    cluster.await_that("node3 rests", |cluster| paused(cluster, 2).is_some());
    cluster.write(0, "f", "two");
    cluster.terminate(1);
    said(&cluster, 2, "RESUME all");
    cluster.restart(1);
    cluster.await_converged();
    assert_eq!(cluster.read(1, "f").unwrap(), b"two");
    assert!((0..3).all(|node| paused(&cluster, node).is_none()));
}

/// An admin who stops an accident must know where it goes on.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_command_names_nodes_that_did_not_confirm() {
    let mut cluster = Cluster::start(3);
    let address = cluster.daemon(0).admin_address().to_string();
    let for_all = |order: &str| {
        let output = Command::new(tool_program())
            .args([order, "--all", "--addr", &address])
            .output()
            .unwrap();
        (output.status.code(), String::from_utf8(output.stdout).unwrap())
    };
    cluster.await_that("all nodes answer", |cluster| {
        cluster.status(0).is_some_and(|it| it.reasons.is_empty())
    });
    assert_eq!(for_all("pause").0, Some(0));
    assert!((0..3).all(|node| paused(&cluster, node).is_some()));
    assert_eq!(for_all("resume").0, Some(0));
    assert!((0..3).all(|node| paused(&cluster, node).is_none()));
    cluster.kill(2);
    let (code, said) = for_all("pause");
    assert!(code == Some(1) && said.contains(": node3 did not confirm"), "{said}");
}
