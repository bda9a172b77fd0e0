//! `pickbox pause` and the host that runs a service.

use std::fs;
use std::process::Child;

use pickbox_tests::cluster::Cluster;

use super::services::{await_service, await_status, own, stop};
use crate::locks::{await_file, finish};

/// A service on the first node, with the second as its standby.
fn pair(cluster: &Cluster, flags: &str) -> [Child; 2] {
    let writer = own(cluster, 0, flags, "touch runs; sleep 600");
    await_file(cluster, "runs");
    let standby = own(cluster, 1, &format!("{flags} 2>said"), "sleep 600");
    await_service(cluster, "node1", &["node2"]);
    cluster.await_content("app/turns", "0\n");
    [writer, standby]
}

/// The writer takes an order during a pause of all hosts, and dies. The others resume, and wait for it.
fn lose_paused_writer(cluster: &mut Cluster, writer: Child) {
    cluster.assert_prints(2, &["pause", "--all"], 0, &["app keeps running on node1"]);
    cluster.write(0, "app/order", "paid");
    cluster.kill(0);
    finish(writer, 1, "");
    for node in [1, 2] {
        cluster.assert_prints(node, &["resume"], 0, &[]);
    }
    cluster.await_that("the standby waits", |it| {
        fs::read_to_string(it.root().join("said")).unwrap().contains("waiting for node1")
    });
    let words = ["only node1 has its last changes", "was paused", "`pickbox service start app"];
    cluster.assert_prints(2, &["status"], 1, &words);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_writer_refuses_a_pause_until_its_service_has_moved_or_stopped() {
    let cluster = Cluster::start(3);
    let owners = pair(&cluster, "");
    cluster.assert_prints(0, &["pause"], 1, &["not paused", "`pickbox service move app node2"]);
    assert!(cluster.ask(0, "PAUSE").unwrap().starts_with("ERROR blocked: node1 was not paused"));
    cluster.assert_prints(0, &["service", "move", "app", "node2"], 0, &[]);
    cluster.assert_prints(0, &["pause"], 0, &["node1 is paused"]);
    await_service(&cluster, "node2", &[]);
    cluster.await_that("the refusal advises no move to the paused host", |it| {
        let (text, code) = it.pickbox(1, &["pause"]);
        assert_eq!(code, Some(1), "{text}");
        text.contains("`pickbox service stop app")
    });
    cluster.assert_prints(1, &["service", "stop", "app"], 0, &[]);
    cluster.assert_prints(1, &["pause"], 0, &["node2 is paused"]);
    // The paused host has sent everything, so it keeps nobody waiting.
    cluster.assert_prints(0, &["resume"], 0, &[]);
    await_status(&cluster, 1, "stopped  node1");
    cluster.assert_prints(0, &["service", "start", "app"], 0, &["runs on node1"]);
    let problems = cluster.problems(0).unwrap();
    assert!(!problems.iter().any(|id| id.starts_with("service-data-left")), "{problems:?}");
    owners.into_iter().for_each(stop);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_standbys_wait_for_a_paused_writer_until_it_returns_and_resumes() {
    let mut cluster = Cluster::start(3);
    let [writer, standby] = pair(&cluster, "--ttl 6");
    lose_paused_writer(&mut cluster, writer);
    cluster.restart(0);
    await_status(&cluster, 1, "because it is paused");
    cluster.assert_prints(0, &["resume"], 0, &[]);
    await_service(&cluster, "node2", &[]);
    cluster.await_content("app/order", "paid");
    stop(standby);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_admin_can_go_on_without_a_paused_writer_that_has_no_cuts() {
    let mut cluster = Cluster::start(3);
    let [writer, standby] = pair(&cluster, "--ttl 6 --no-cuts");
    lose_paused_writer(&mut cluster, writer);
    let words = ["only node1 has the last changes", "runs on node2"];
    cluster.assert_prints(2, &["service", "start", "app"], 0, &words);
    cluster.restart(0);
    cluster.await_members();
    cluster.assert_prints(0, &["resume"], 0, &[]);
    await_status(&cluster, 1, "set aside");
    cluster.assert_prints(1, &["member", "remove", "node1"], 1, &["stays a member", "--lost"]);
    cluster.assert_prints(0, &["approve", "app", "--lost"], 0, &[]);
    cluster.assert_prints(1, &["member", "remove", "node1"], 0, &[]);
    stop(standby);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn after_a_pause_of_all_hosts_a_standby_takes_over_again() {
    let mut cluster = Cluster::start(3);
    let [writer, standby] = pair(&cluster, "--ttl 6");
    cluster.assert_prints(0, &["pause", "--all"], 0, &[]);
    cluster.write(0, "app/order", "paid");
    cluster.assert_prints(0, &["resume", "--all"], 0, &[]);
    await_status(&cluster, 0, "OK");
    cluster.kill(0);
    finish(writer, 1, "");
    cluster.await_content("app/turns", "0\n1\n");
    assert_eq!(cluster.read(1, "app/order").unwrap(), b"paid");
    stop(standby);
}
