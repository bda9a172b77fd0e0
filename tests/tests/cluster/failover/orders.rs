//! `pickbox service`, the standbys' wait for a living writer, and what the status says about a service.

use std::fs;
use std::process::Child;

use pickbox_tests::cluster::Cluster;
use rustix::process::{Pid, Signal, kill_process};

use super::services::{await_service, own, stop};
use crate::locks::{await_file, finish};

/// A service that runs the file `last` when it is stopped.
const SERVICE: &str = r#"trap "sh last; exit 0" TERM; touch runs; sleep 600 & wait"#;
/// The message of a standby that waits for the writer.
const WAITS: &str = "waiting up to";

/// The service on the first node, and its standby on the second.
fn pair(cluster: &Cluster, flags: &str, last: &str) -> [Child; 2] {
    fs::write(cluster.root().join("last"), last).unwrap();
    let first = own(cluster, 0, flags, SERVICE);
    await_file(cluster, "runs");
    let second = own(cluster, 1, &format!("{flags} 2>said"), SERVICE);
    await_service(cluster, "node1", &["node2"]);
    [first, second]
}

fn await_waiting(cluster: &Cluster) {
    cluster.await_that(WAITS, |it| {
        fs::read_to_string(it.root().join("said")).unwrap().contains(WAITS)
    });
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_service_is_moved_stopped_and_started_from_any_host() {
    let cluster = Cluster::start(3);
    let [first, second] = pair(&cluster, "", r#"echo last >>"$F/app/turns""#);
    cluster.assert_prints(2, &["service", "move", "wiki", "node2"], 1, &["no service wiki"]);
    cluster.assert_prints(2, &["service", "move", "app", "node9"], 1, &["no host"]);
    fs::remove_file(cluster.root().join("runs")).unwrap();
    cluster.assert_prints(2, &["service", "move", "app", "node2"], 0, &["runs on node2"]);
    // Until then, the stop would come before the shell has set its trap.
    await_file(&cluster, "runs");
    cluster.assert_prints(0, &["service", "stop", "app"], 0, &["is stopped"]);
    cluster.await_content("app/turns", "0\nlast\n1\nlast\n");
    cluster.assert_prints(2, &["service", "list"], 0, &["was moved", "was stopped"]);
    cluster.assert_prints(2, &["service", "move", "app", "node1"], 1, &["service start"]);
    cluster.await_problems(&[0, 1, 2], &[]);
    stop(first);
    cluster.assert_prints(2, &["service", "start", "app"], 0, &["runs on node2"]);
    cluster.await_content("app/turns", "0\nlast\n1\nlast\n1\n");
    stop(second);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_supervisor_of_a_renamed_host_ends_and_the_next_one_stands_by() {
    let mut cluster = Cluster::start(3);
    fs::write(cluster.root().join("last"), "").unwrap();
    let writer = own(&cluster, 0, "", SERVICE);
    await_file(&cluster, "runs");
    let former = own(&cluster, 1, "", SERVICE);
    await_service(&cluster, "node1", &["node2"]);
    cluster.assert_prints(0, &["member", "remove", "node2"], 0, &[]);
    cluster.terminate(1);
    let token = format!("--token-file={}", cluster.create_token(0).display());
    let daemon = cluster.daemon_mut(1);
    (daemon.name, daemon.entry) = ("shop".to_owned(), vec!["--rejoin".to_owned(), token]);
    cluster.restart(1);
    finish(former, 1, "renamed from node2 to shop");
    let next = own(&cluster, 1, "", SERVICE);
    await_service(&cluster, "node1", &["shop"]);
    cluster.assert_prints(2, &["service", "move", "app", "shop"], 0, &["runs on shop"]);
    stop(writer);
    stop(next);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn held_changes_keep_a_service_on_its_host_until_they_are_decided() {
    let cluster = Cluster::start_with(3, &["--hold-deletes=5,1"]);
    fs::create_dir_all(cluster.path(0, "app/many")).unwrap();
    (0..30).for_each(|number| cluster.write(0, &format!("app/many/{number}"), "text"));
    cluster.await_converged();
    let [first, second] = pair(&cluster, "--no-cuts", r#"mv "$F/app/many" away"#);
    // The first move finds them after the stop, and the second one before it.
    for _ in 0..2 {
        cluster.assert_prints(
            2,
            &["service", "move", "app", "node2"],
            1,
            &["runs on node1", "held"],
        );
        cluster.await_content("app/turns", "0\n0\n");
    }
    let terminate = |owner: Child| {
        kill_process(Pid::from_child(&owner), Signal::TERM).unwrap();
        finish(owner, 1, "held");
    };
    terminate(first);
    await_waiting(&cluster);
    let again = own(&cluster, 0, "--no-cuts", SERVICE);
    cluster.await_content("app/turns", "0\n0\n0\n");
    terminate(again);
    assert!(cluster.ask(0, "APPROVE all").unwrap().starts_with("OK"));
    cluster.await_content("app/turns", "0\n0\n0\n1\n");
    cluster.await_gone("app/many");
    stop(second);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn after_a_shutdown_of_all_hosts_the_standbys_wait_for_the_last_writer() {
    let mut cluster = Cluster::start(3);
    let [first, second] = pair(&cluster, "--ttl 5", "");
    (0..3).rev().for_each(|node| cluster.terminate(node));
    cluster.write(0, "app/late", "acknowledged");
    finish(first, 1, "could not be renewed");
    (1..3).for_each(|node| cluster.restart(node));
    await_waiting(&cluster);
    cluster.restart(0);
    cluster.await_content("app/turns", "0\n1\n");
    assert_eq!(cluster.read(1, "app/late").unwrap(), b"acknowledged");
    stop(second);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn failures_stay_problems_while_another_host_holds_the_lock() {
    let cluster = Cluster::start(3);
    let alone = "no-standby,directory=app";
    for (failures, problems) in [
        (1, [alone, "standby-unfit,member=node2,directory=app"]),
        (2, [alone, "service-failing,directory=app"]),
    ] {
        for _ in 0..failures {
            finish(own(&cluster, 1, "", "exit 3"), 3, "");
        }
        let owner = own(&cluster, 0, "", "sleep 600");
        cluster.await_problems(&[2], &problems);
        cluster.assert_prints(
            2,
            &["status"],
            1,
            &["on node2 it failed to start, with exit code 3"],
        );
        stop(owner);
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_existing_service_starts_on_two_voters_with_a_problem() {
    let mut cluster = Cluster::start(3);
    finish(own(&cluster, 0, "", "true"), 0, "");
    cluster.assert_prints(0, &["member", "remove", "node3"], 0, &[]);
    cluster.kill(2);
    let [first, second] = pair(&cluster, "", "");
    cluster.await_problems(&[0, 1], &["service-two-voters,directory=app"]);
    stop(second);
    stop(first);
}
