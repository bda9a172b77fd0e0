//! What runs beside a service: its jobs, and the scripts of its package on a standby.

use std::fs;
use std::process::Child;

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

    finish(once(1, "first --for 2s -- touch wrong"), 1, "pass --any-host");
    assert_eq!(finish(once(1, "reading --any-host -- cat turns"), 0, ""), "0\n");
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

/// Starts a job in the directory `app` of a node. Its script has the variables of [`start`].
fn job(cluster: &Cluster, node: usize, key: &str, script: &str) -> Child {
    start(cluster, node, &format!(r#"cd "$F/app"; exec "$P" once $A {key} -- sh -c '{script}'"#))
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_job_may_stop_its_service_but_not_move_it_and_still_ends_with_a_lost_lock() {
    let mut cluster = Cluster::start(3);
    let writer = own(&cluster, 0, "--ttl 15", "exec sleep 600");
    // The service makes the directory in which the jobs start.
    cluster.await_content("app/turns", "0\n");
    let standby = own(&cluster, 1, "--ttl 15", "exec sleep 600");
    await_service(&cluster, "node1", &["node2"]);

    finish(job(&cluster, 0, "move", r#""$P" service move $A app node2"#), 1, "would be killed");
    await_service(&cluster, "node1", &["node2"]);
    stop(standby);

    let backup = r#"sleep 600 & "$P" service stop $A app && kill -0 $! && cp turns "$F/backup" &&
        "$P" service start $A app && touch "$F/finished"; wait"#;
    let backup = job(&cluster, 0, "backup", backup);
    cluster.await_content("finished", "");
    assert_eq!(cluster.read(1, "backup").unwrap(), b"0\n");

    cluster.kill(1);
    cluster.kill(2);
    finish(backup, 143, "");
    finish(writer, 1, "its lock could not be renewed");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_writer_of_a_plain_directory_only_goes_first() {
    let cluster = Cluster::start(3);
    fs::create_dir(cluster.path(0, "app")).unwrap();
    cluster.write(0, "app/page", "hello");
    cluster.assert_prints(0, &["rule", "set", "/app", "writer=node1"], 0, &[]);
    cluster.assert_prints(0, &["sync"], 0, &[]);

    let waiting = job(&cluster, 1, "first --timeout 2m", "cat page");
    assert_eq!(finish(job(&cluster, 0, "first", "cat page"), 0, ""), "hello");
    assert_eq!(finish(waiting, 0, ""), "");

    let others = [1, 2].map(|node| job(&cluster, node, "second", "cat page"));
    assert_eq!(others.map(|it| finish(it, 0, "")).concat(), "hello");
}
