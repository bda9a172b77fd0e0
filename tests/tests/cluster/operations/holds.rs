//! `pickbox held`, `approve` and `reject` on another node than the one that holds the deletions.

use std::fs;

use pickbox_admin::node_report::Reached;
use pickbox_support::clock;
use pickbox_tests::cluster::Cluster;
use serde_json::Value;

/// Deletes the directory on the second node, and waits until the first one knows of the hold.
fn delete_reports(cluster: &Cluster, hold: &str) {
    fs::remove_dir_all(cluster.path(1, "reports")).unwrap();
    cluster.await_that("all deletions are held", |cluster| {
        let report = cluster.status(0).unwrap();
        let mut holds = report.nodes.iter().flat_map(|node| &node.vitals).flat_map(|it| &it.holds);
        holds.any(|it| it.id == hold && it.directories == 1)
    });
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn held_deletions_are_listed_and_decided_from_another_node() {
    let mut cluster = Cluster::start(3);
    fs::create_dir(cluster.path(1, "reports")).unwrap();
    for number in 0..120 {
        cluster.write(1, &format!("reports/{number}"), format!("report {number}"));
    }
    let before = cluster.await_converged();
    let folder = cluster.folder(0).display().to_string();
    cluster.assert_prints(0, &["held", "--all"], 0, &["No deletions are held on any node"]);

    delete_reports(&cluster, "node2-1");
    cluster.assert_prints(0, &["held"], 0, &["node2-1", "reports/"]);
    // Scripts of 0.2.0 see and decide only the holds of the node that they ask.
    assert_eq!(cluster.pickbox(0, &["held", "--json"]), ("[]\n".to_owned(), Some(0)));
    cluster.assert_prints(0, &["approve", "--all"], 1, &["nothing is held on node1"]);
    let (text, code) = cluster.pickbox(0, &["held", "--all", "--json"]);
    let holds: Value = serde_json::from_str(&text).unwrap();
    assert_eq!((&holds[0]["hold_id"], &holds[0]["node_id"]), (&"node2-1".into(), &"node2".into()));
    assert_eq!(code, Some(1));
    let named = ["deletions rejected", &folder, "on node2", "reports/"];
    cluster.assert_prints(0, &["reject", "node2-1"], 0, &named);
    assert_eq!(cluster.await_converged(), before);

    delete_reports(&cluster, "node2-2");
    cluster.terminate(1);
    cluster.await_that("node2 is known to be offline", |cluster| {
        cluster.pickbox(0, &["held"]).0.contains("node2 is offline")
    });
    cluster.assert_prints(0, &["approve", "node2-2"], 1, &["node2 is offline", "(unreachable)"]);
    let stopped = clock::now();
    cluster.restart(1);
    // A status is reused for a moment, so the first node can still show that of the former run.
    cluster.await_that("node2 reports its hold again", |cluster| {
        let run_ms = clock::now().duration_since(stopped).as_millis();
        let report = cluster.status(0).unwrap();
        let node = report.nodes.iter().find(|node| node.node_id == "node2").unwrap();
        node.reached == Reached::Yes
            && node.heard_ms_ago.is_some_and(|age_ms| u128::from(age_ms) < run_ms)
            && node.vitals.as_ref().is_some_and(|status| !status.holds.is_empty())
    });
    let named = ["deletions approved", &folder, "on node2", "reports/"];
    cluster.assert_prints(0, &["approve", "node2-2"], 0, &named);
    cluster.await_gone("reports");
}
