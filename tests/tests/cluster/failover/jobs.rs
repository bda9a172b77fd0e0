//! What runs beside a service: its jobs, and the scripts of its package on a standby.

use std::fs;

use pickbox_tests::cluster::Cluster;

use super::services::{await_service, own, stop};
use crate::locks::{finish, start};

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_job_runs_on_the_writer_and_ends_with_its_turn_and_a_standby_may_touch_the_data() {
    let cluster = Cluster::start(3);
    let writer = own(&cluster, 0, "", "exec sleep 600");
    cluster.await_content("app/turns", "0\n");
    let standby = own(&cluster, 1, "", "exec sleep 600");
    await_service(&cluster, "node1", &["node2"]);
    let once = |node, rest: &str| {
        start(&cluster, node, &format!(r#"cd "$F/app"; exec "$P" once $A {rest}"#))
    };

    finish(once(1, "first --for 2s -- touch wrong"), 1, "only node1 may change app");
    let waiting = once(1, "first --timeout 2m -- touch wrong");
    let job = once(0, "first -- sh -c 'echo begun >job; exec sleep 600'");
    finish(waiting, 0, "");
    cluster.await_content("app/job", "begun\n");
    assert!(!cluster.path(1, "app/wrong").exists());

    let flag = cluster.path(2, "app/flag");
    for (text, problems) in [("", &[][..]), ("text", &["set-aside,member=node3"])] {
        fs::write(&flag, text).unwrap();
        cluster.await_that("the change is taken back", |_| !flag.exists());
        cluster.await_problems(&[2], problems);
    }

    stop(standby);
    stop(writer);
    finish(job, 143, "");
}
