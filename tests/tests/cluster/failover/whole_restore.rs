//! `pickbox service restore` stops, restores and starts a service, on any host. `names.rs` has the test of `--except`.

use std::fs;
use std::process::Child;

use pickbox_tests::cluster::Cluster;

use super::pinned::{serve, work};
use super::restoring::paste;
use super::services::{await_service, stop};
use crate::locks::{finish, start};

const RESTORE: [&str; 6] = ["service", "restore", "app", "--at", "@good", "--yes"];

/// The first node runs a service that has changed `head` and added `table` since the snapshot `good`.
fn spoilt_service() -> (Cluster, Child) {
    let cluster = Cluster::start(3);
    let owner = serve(&cluster, 0);
    work(&cluster, 0, "echo old >head");
    cluster.assert_prints(0, &["snapshot", "create", "good"], 0, &[]);
    work(&cluster, 0, "echo new >head; touch table");
    (cluster, owner)
}

/// Its `head` on the first node, and whether the table is there.
fn state(cluster: &Cluster) -> String {
    let head = fs::read_to_string(cluster.path(0, "app/head")).unwrap();
    format!("{} {}", head.trim(), cluster.path(0, "app/table").exists())
}

fn turn_count(cluster: &Cluster) -> usize {
    cluster.status(0).unwrap().writers[0].service.as_ref().unwrap().turns.len()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_service_is_restored_on_any_host_and_that_is_taken_back() {
    let (cluster, owner) = spoilt_service();
    let standby = serve(&cluster, 1);
    await_service(&cluster, "node1", &["node2"]);
    let unasked = ["service", "restore", "app", "--at", "@good"];
    cluster.assert_prints(2, &[&unasked[..], &["--dry-run"]].concat(), 0, &["Would restore"]);
    cluster.assert_prints(2, &unasked, 1, &["table (added later)", "pass --yes"]);
    assert_eq!((state(&cluster).as_str(), turn_count(&cluster)), ("new true", 1));

    let (text, exit) = cluster.pickbox(2, &RESTORE);
    assert!(exit == Some(0) && text.contains("runs on node1"), "{text}");
    assert_eq!(state(&cluster), "old false");
    work(&cluster, 0, "echo newer >head");
    let back = text.lines().find_map(|it| it.strip_prefix("To take this back: pickbox ")).unwrap();
    paste(&cluster, &format!("{back} --yes"));
    assert_eq!(state(&cluster), "new true");
    await_service(&cluster, "node1", &["node2"]);
    stop(standby);
    stop(owner);
}

/// The test leaves what a killed command would: the stop, the bar of the restore, and one restored file.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_restore_that_was_interrupted_is_finished_and_a_hopeless_one_stops_nothing() {
    let (cluster, owner) = spoilt_service();
    cluster.assert_prints(0, &["service", "stop", "app"], 0, &[]);
    let flushed = finish(start(&cluster, 0, r#""$P" flush $A"#), 0, "");
    let whole = flushed.trim();
    let order = format!(r#"SERVICE CHANGE {{"directory":"app","action":{{"restore":{whole}}}}}"#);
    assert!(cluster.ask(0, &order).unwrap().starts_with("OK"));
    fs::remove_file(cluster.path(0, "app/table")).unwrap();
    cluster.assert_prints(0, &["flush"], 0, &[]);
    cluster.assert_prints(1, &RESTORE, 0, &[&format!("--at @{whole}"), "runs on node1"]);
    assert_eq!(state(&cluster), "old false");

    work(&cluster, 0, "echo harmless >head");
    cluster.assert_prints(0, &["snapshot", "delete", "good"], 0, &[]);
    cluster.assert_prints(0, &["forget", "app/head"], 0, &[]);
    let turns = turn_count(&cluster);
    let hopeless = ["service", "restore", "app", "--at", &format!("@{whole}"), "--yes"];
    cluster.assert_prints(0, &hopeless, 1, &["cannot be read"]);
    assert_eq!((state(&cluster).as_str(), turn_count(&cluster)), ("harmless false", turns));
    stop(owner);
}
