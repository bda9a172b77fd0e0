//! What the status and the commands say with a witness.

use pickbox_tests::cluster::{Cluster, WITNESS};

use crate::failover::services::{await_service, own, stop};
use crate::locks::finish;

fn assert_metric(cluster: &Cluster, node: usize, line: &str) {
    let text = cluster.daemon(node).monitor("/metrics", "").unwrap().body;
    assert!(text.lines().any(|it| it == line), "{line} is not in:\n{text}");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_witness_is_shown_as_one_and_is_never_waited_for() {
    let mut cluster = Cluster::start_with_witness();
    cluster.await_ok();
    finish(own(&cluster, 0, "--ttl 2", "true"), 64, "Pass at least 3s");
    let writer = own(&cluster, 0, "", "exec sleep 600");
    cluster.await_content("app/turns", "0\n");
    let standby = own(&cluster, 1, "", "exec sleep 600");
    await_service(&cluster, "node1", &["node2"]);
    cluster.await_ok();
    for node in [0, 1] {
        cluster.assert_prints(
            node,
            &["status"],
            0,
            &["OK  3/3 nodes", "\nwitness  witness ", " works."],
        );
        cluster.assert_prints(node, &["member", "list"], 0, &["witness  3       witness"]);
        assert_metric(&cluster, node, r#"pickbox_witness_working{member="witness"} 1"#);
    }
    cluster.assert_prints(0, &["member", "transfer", WITNESS], 1, &["never leads"]);
    cluster.assert_prints(0, &["member", "demote", WITNESS], 1, &["remove it instead"]);

    cluster.kill_witness();
    cluster.await_problems(&[0, 1], &["unreachable,member=witness"]);
    cluster.assert_prints(1, &["status"], 1, &["Nothing stops, but neither server may fail now"]);
    assert_metric(&cluster, 1, r#"pickbox_witness_working{member="witness"} 0"#);
    cluster.write(1, "file", "both");
    cluster.assert_prints(1, &["flush", "--json"], 0, &[r#""one_copy":false"#]);
    cluster.assert_prints(1, &["sync"], 0, &[]);
    stop(standby);
    stop(writer);
    cluster.assert_prints(
        0,
        &["member", "remove", WITNESS],
        0,
        &["member 3:", "Both servers are now needed"],
    );
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_server_that_goes_on_alone_says_so_and_is_named_when_it_is_missed() {
    let mut cluster = Cluster::start_with_witness();
    cluster.await_ok();
    cluster.kill(1);
    cluster.await_problems(&[0], &["no-standby", "unreachable,member=node2"]);
    cluster.write(0, "file", "one disk");
    let only = "only node1 has a current copy";
    cluster.assert_prints(0, &["flush", "--json"], 0, &[r#""one_copy":true"#, only]);
    cluster.assert_prints(0, &["sync"], 1, &["node2"]);
    cluster.assert_prints(0, &["member", "demote", "node1"], 1, &["has the only current copy"]);
    assert_metric(&cluster, 0, "pickbox_one_copy 1");

    cluster.kill(0);
    cluster.restart(1);
    cluster.await_that("node2 names the server that it waits for", |it| {
        let (text, exit) = it.pickbox(1, &["status"]);
        exit == Some(2) && text.contains("Start node1, or wait for it")
    });
    cluster.restart(0);
    cluster.await_ok();
    assert_eq!(cluster.read(1, "file").unwrap(), b"one disk");
    assert_metric(&cluster, 1, "pickbox_one_copy 0");
}
