//! The whole cluster at a glance, from any node.

use std::process::{Command, Output};

use pickbox_admin::node_report::{NodeReport, Reached};
use pickbox_admin::{ClusterVerdict, StatusReport};
use pickbox_tests::cluster::{Cluster, Signal, tool_program};
use pickbox_types::node_status::NodeStatus;

fn status(cluster: &Cluster, node: usize) -> (Option<i32>, String) {
    let address = format!("127.0.0.1:{}", cluster.daemon(node).admin_port);
    let output = Command::new(tool_program()).args(["status", "--addr", &address]).output();
    let Output { status, stdout, .. } = output.unwrap();
    (status.code(), String::from_utf8(stdout).unwrap())
}

fn reasons(report: &StatusReport) -> String {
    let reasons: Vec<String> = report.reasons.iter().map(ToString::to_string).collect();
    reasons.join("\n")
}

/// Each node tells how all of them are, and whatever is wrong with one of them is said by all, with what to
/// do; when it is over, so is the talk of it.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn trouble_on_one_node_is_seen_from_all() {
    let mut cluster = Cluster::start_with(3, &["--hold-deletes=5,10"]);
    for number in 0..20 {
        cluster.write(0, &format!("f{number}"), "content");
    }
    cluster.await_converged();
    for node in 0..3 {
        cluster.await_that("all say that they have everything", |cluster| {
            let report = cluster.status(node).unwrap();
            let is_equal = |other: &NodeReport| {
                let vitals = other.vitals.as_ref();
                let is_it = |vitals: &NodeStatus| {
                    vitals.root_digest == report.root_digest && vitals.pending == 0
                };
                vitals.is_some_and(is_it) && other.behind == Some(0)
            };
            report.nodes.len() == 3 && report.nodes.iter().all(is_equal)
        });
        cluster.await_that("all is well", |cluster| {
            let (code, text) = status(cluster, node);
            code == Some(0)
                && text.starts_with("OK  3/3 nodes  index ")
                && text.contains(" everywhere  ")
        });
    }

    for number in 0..20 {
        std::fs::remove_file(cluster.path(1, &format!("f{number}"))).unwrap();
    }
    cluster.await_that("all know of what node2 holds", |cluster| {
        (0..3).all(|node| {
            let report = cluster.status(node).unwrap();
            report.verdict == ClusterVerdict::Degraded
                && reasons(&report).contains("approve node2-1")
        })
    });
    let answer = cluster.ask(1, "REJECT all").unwrap();
    assert!(answer.starts_with("OK 20 "), "{answer}");
    cluster.await_that("that is over", |cluster| status(cluster, 0).0 == Some(0));

    cluster.daemon(2).signal(Signal::STOP);
    cluster.await_that("node3 is missed", |cluster| {
        let report = cluster.status(0).unwrap();
        report.nodes[2].reached != Reached::Yes && report.verdict == ClusterVerdict::Degraded
    });
    cluster.daemon(2).signal(Signal::CONT);
    cluster.await_that("it is back", |cluster| status(cluster, 0).0 == Some(0));
    cluster.kill(1);
    cluster.kill(2);
    cluster.await_that("no majority", |cluster| status(cluster, 0).0 == Some(2));
    let (_, text) = status(&cluster, 0);
    assert!(text.contains("1 of 3 hosts that vote can be reached and 2 are needed"), "{text}");
    assert!(text.contains("node2: cannot be reached from node1 at 127.0.0.1:"), "{text}");
}
