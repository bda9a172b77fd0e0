//! What 0.4.0 promised holds with cuts too, or the admin is told.

use std::fs;

use pickbox_tests::cluster::Cluster;
use pickbox_tests::needs::lacks;

use super::pinned::{serve, work};
use super::services::{await_service, own, stop};
use crate::locks::{finish, start};

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn no_row_of_a_program_outside_the_service_lacks_its_file() {
    if lacks(&["python3"]) {
        return;
    }
    for mode in ["wal", "delete"] {
        // If cuts keep failing, the files are sent one by one, and the program's deletions would be held.
        let cluster = Cluster::start_with(3, &["--hold-deletes=off"]);
        fs::write(cluster.root().join("outsider.py"), include_str!("outsider.py")).unwrap();
        let owner = serve(&cluster, 0);
        work(&cluster, 0, "true");
        let program = start(&cluster, 0, &format!(r#"exec python3 outsider.py "$F/app" {mode}"#));
        let mut states = 0;
        cluster.await_that("a database", |it| it.path(1, "app/app.db").exists());
        while states < 12 {
            // It fails if the program has spoiled too many cuts in a row. The last state counts all the same.
            let _ = cluster.pickbox(0, &["flush"]);
            let check = r#"rm -rf copy; "$P" export $A app --to copy >&2 && python3 outsider.py copy check"#;
            states += u32::from(finish(start(&cluster, 1, check), 0, "").trim() != "0");
        }
        let (said, _) = cluster.pickbox(0, &["status"]);
        assert!(!said.contains(".pickboxignore"), "{said}");
        fs::write(cluster.folder(0).with_file_name("stop"), "").unwrap();
        finish(program, 0, "");
        stop(owner);
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_rule_that_cuts_override_is_a_problem() {
    let cluster = Cluster::start(3);
    let has_problem = |cluster: &Cluster| cluster.pickbox(1, &["status"]).0.contains("open=skip");
    let owner = serve(&cluster, 0);
    work(&cluster, 0, "true");
    let standby = own(&cluster, 1, "", "exec sleep 600");
    for (pattern, is_certain) in [("/app/uploads", true), ("/other", false), ("*.iso", false)] {
        cluster.assert_prints(0, &["rule", "set", pattern, "open=skip"], 0, &[]);
        assert_eq!(
            cluster.pickbox(0, &["status"]).0.contains("open=skip"),
            is_certain,
            "{pattern}"
        );
        cluster.assert_prints(0, &["rule", "set", "/app", "open=default"], 0, &[]);
    }
    cluster.assert_prints(0, &["rule", "unset", "/app", "open"], 0, &[]);
    cluster.assert_prints(0, &["rule", "unset", "/app/uploads"], 0, &[]);
    work(
        &cluster,
        0,
        "(echo half; exec sleep 600) >a.iso & until [ -s a.iso ]; do sleep 0.05; done",
    );
    cluster.await_that("the problem", has_problem);
    await_service(&cluster, "node1", &["node2"]);
    stop(standby);
    stop(owner);
}
