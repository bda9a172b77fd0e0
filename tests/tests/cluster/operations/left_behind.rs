//! Hosts that return after `pickbox recover` has gone on without them, and a clone that was recovered for a trial.

use std::path::Path;
use std::process::{Child, Command};

use pickbox_tests::cluster::{Cluster, tool_program};

use crate::failover::lost_writes::{SERVICE, listing};
use crate::failover::pinned::work;
use crate::failover::services::{await_service, own, stop};
use crate::locks::{finish, start};

const LEFT_BEHIND: &str = "excluded,member=node1";

/// Runs `pickbox recover --force-new-cluster`, and checks its exit code and a part of what it prints.
#[track_caller]
fn recover(state: &Path, code: i32, expected: &str) {
    let mut command = Command::new(tool_program());
    command.args(["recover", "--force-new-cluster", "--witness-lost", "--state-dir"]).arg(state);
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.code() == Some(code) && text.contains(expected), "{text}");
}

fn serve(cluster: &Cluster, node: usize) -> Child {
    own(cluster, node, "--ttl 5 --max-pause 1s", SERVICE)
}

fn await_leader(cluster: &Cluster, node: usize) {
    cluster.await_that("a leader", |it| {
        it.status(node).is_some_and(|it| it.leader_id.is_some() && it.is_live)
    });
}

/// Waits until the first node knows that it was left behind, and checks that it vouches for nothing.
fn assert_stopped(cluster: &Cluster) {
    cluster.await_problems(&[0], &[LEFT_BEHIND]);
    assert_eq!(cluster.status(0).unwrap().leader_id, None);
    assert_eq!(cluster.daemon(0).monitor("/ready", "").unwrap().status, 503);
    for request in ["FLUSH", "LOCK other 10s", "MKDIR other"] {
        let answer = cluster.ask(0, request).unwrap();
        assert!(answer.starts_with("ERROR blocked: the cluster was re-created"), "{answer}");
    }
}

/// Takes a lock, and returns its token.
fn lock(cluster: &Cluster, node: usize, path: &str) -> u64 {
    let answer = cluster.ask(node, &format!("LOCK {path} 1h")).unwrap();
    answer.trim().strip_prefix("OK token ").expect(&answer).parse().unwrap()
}

/// A voter that runs, and a stopped learner that was recovered while the voter was down.
fn with_both_sides(before: impl FnOnce(&Cluster)) -> Cluster {
    let mut cluster = Cluster::start(2);
    cluster.assert_prints(0, &["member", "demote", "node2"], 0, &[]);
    before(&cluster);
    cluster.await_converged();
    cluster.kill(0);
    cluster.terminate(1);
    recover(&cluster.daemon(1).state, 0, "epoch 1");
    cluster.restart(0);
    await_leader(&cluster, 0);
    cluster
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_only_voter_stops_its_service_for_good_and_gives_its_commits_back() {
    let mut shared_lock = 0;
    let mut cluster = with_both_sides(|cluster| {
        let first = serve(cluster, 0);
        work(cluster, 0, "echo 1 | tee rows deleted >old; touch -d 2020-01-01 old");
        stop(first);
        shared_lock = lock(cluster, 0, "shared");
    });
    let first = serve(&cluster, 0);
    work(&cluster, 0, "echo 2 >>rows; rm deleted; seq 100000 >upload; touch -d 2020-01-01 upload");
    let old_lock = lock(&cluster, 0, "late");

    cluster.restart(1);
    assert_stopped(&cluster);
    finish(first, 1, "the cluster was re-created without this host");
    let left = listing(&cluster, "$F/app");
    cluster.terminate(1);
    cluster.kill(0);
    cluster.restart(0);
    assert_stopped(&cluster);

    cluster.restart(1);
    await_leader(&cluster, 1);
    assert!(lock(&cluster, 1, "late") > old_lock);
    let renewal = cluster.ask(1, &format!("LOCK shared 1h renew {shared_lock}")).unwrap();
    assert!(renewal.starts_with("ERROR no-lock"), "{renewal}");
    finish(start(&cluster, 1, r#""$P" lock $A "$F/other" -- true"#), 0, "");
    let second = serve(&cluster, 1);
    work(&cluster, 1, "echo 3 >>rows");

    cluster.terminate(0);
    let token = cluster.daemon(0).state.join("rejoin.token");
    cluster.assert_prints(1, &["token", "create", "-o", token.to_str().unwrap()], 0, &[]);
    cluster.restart(0);
    await_leader(&cluster, 0);
    let first = serve(&cluster, 0);
    await_service(&cluster, "node2", &["node1"]);
    cluster.await_content("app/rows", "1\n3\n");
    cluster.await_that("the status names the loss", |it| {
        it.problems(1).is_some_and(|all| all.contains(&"set-aside,member=node1".to_owned()))
    });
    let lost = cluster.root().join("lost");
    cluster.assert_prints(0, &["export", "app", "--lost", "--to", lost.to_str().unwrap()], 0, &[]);
    assert_eq!(listing(&cluster, "lost"), left);
    stop(first);
    stop(second);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_admin_can_choose_the_side_that_was_left_behind() {
    let mut cluster = with_both_sides(|_| ());
    cluster.write(0, "only here", "x");
    cluster.assert_prints(0, &["flush"], 0, &[]);
    cluster.restart(1);
    assert_stopped(&cluster);
    cluster.terminate(0);
    recover(&cluster.daemon(0).state, 1, "To go on with the data of this host instead");
    cluster.terminate(1);
    recover(&cluster.daemon(0).state, 0, "epoch 2");
    cluster.restart(0);
    await_leader(&cluster, 0);
    let token = cluster.daemon(1).state.join("rejoin.token");
    cluster.assert_prints(0, &["token", "create", "-o", token.to_str().unwrap()], 0, &[]);
    cluster.restart(1);
    cluster.await_content("only here", "x");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_server_and_a_witness_that_return_together_stay_stopped() {
    let mut cluster = Cluster::start_with_witness();
    cluster.await_ok();
    cluster.kill(0);
    cluster.kill_witness();
    cluster.terminate(1);
    recover(&cluster.daemon(1).state, 0, "epoch 1");
    cluster.restart(1);
    cluster.restart_witness();
    cluster.await_witness("is out");
    cluster.terminate(1);
    cluster.terminate_witness();

    // The server cannot learn of the recovery now, but gets no vote.
    cluster.restart_witness();
    cluster.restart(0);
    cluster.await_witness("is out");
    cluster.await_that("the server answers", |it| it.status(0).is_some());
    assert!(cluster.forward_write(0, "unwanted", b"x").starts_with("ERROR"));
    cluster.restart(1);
    assert_stopped(&cluster);

    cluster.terminate(0);
    cluster.terminate(1);
    recover(&cluster.daemon(0).state, 0, "epoch 2");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_recovered_clone_does_not_stop_the_cluster_of_its_original() {
    let mut cluster = Cluster::start(3);
    let clone = cluster.prepare_node();
    (0..3).for_each(|node| cluster.terminate(node));
    let (original, copy) = (cluster.daemon(2), cluster.daemon(clone));
    for paths in [[&original.state, &copy.state], [&original.folder, &copy.folder]] {
        assert!(Command::new("cp").arg("-aT").args(paths).status().unwrap().success());
    }
    let (name, port) = (original.name.clone(), original.port);
    let copy = cluster.daemon_mut(clone);
    (copy.name, copy.entry) = (name, vec!["--accept-folder".to_owned()]);
    recover(&cluster.daemon(clone).state, 0, "epoch 1");
    (0..=clone).for_each(|node| cluster.restart(node));
    await_leader(&cluster, clone);
    cluster.await_problems(&[0, 1, 2], &[]);

    // The clone takes the address of its original, which has just been connected.
    cluster.terminate(clone);
    cluster.daemon_mut(clone).port = port;
    cluster.terminate(2);
    cluster.restart(clone);
    cluster.await_that("both have heard the clone", |it| {
        [0, 1].iter().all(|node| it.daemon(*node).log_text().contains("later_epoch_doubted"))
    });
    await_leader(&cluster, 0);
    cluster.write(0, "beside the clone", "x");
    cluster.assert_prints(0, &["flush"], 0, &[]);

    // A new run cannot tell the clone from a recovery, until the original is back.
    cluster.terminate(0);
    cluster.restart(0);
    assert_stopped(&cluster);
    cluster.terminate(clone);
    cluster.restart(2);
    cluster.await_problems(&[0, 1, 2], &[]);
    cluster.await_that("the stop is over", |it| !it.daemon(0).state.join("superseded").exists());
}
