//! While its lock is safe, a command gets its time to stop, with all its processes.

use std::fs;
use std::process::Child;

use pickbox_tests::cluster::Cluster;
use rustix::process::{Pid, Signal, kill_process};

use super::services::{own, stop};
use crate::locks::{await_file, finish, start};

/// Notes each SIGTERM in `events`, and needs `$1` seconds after the first.
const PROGRAM: &str = r#"
    trap 'echo term >>events' TERM
    : >runs
    until [ -e events ]; do sleep 0.1; done
    sleep "$1"
    echo saved >>events"#;

/// Starts a script that runs the program without `exec`.
fn launch(cluster: &Cluster, flags: &str, script: &str) -> Child {
    fs::write(cluster.root().join("program"), PROGRAM).unwrap();
    let owner = own(cluster, 0, flags, &format!("{script}; true"));
    await_file(cluster, "runs");
    owner
}

fn take_events(cluster: &Cluster) -> String {
    finish(start(cluster, 0, "xargs <events; rm events runs"), 0, "").trim().to_owned()
}

fn terminate(owner: &Child) {
    kill_process(Pid::from_child(owner), Signal::TERM).unwrap();
}

/// A lock that is running out would leave it one second.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_child_of_a_script_gets_one_sigterm_and_its_time() {
    let cluster = Cluster::start(3);
    let kill = "--kill \"echo kill >>$PWD/events\"";
    for (flags, script, events) in [
        ("", "sh program 1.5", "term saved"),
        (kill, "sh program 1.5", "term saved kill"),
        (kill, "setsid sh program 0.2", "term saved kill"),
    ] {
        let owner = launch(&cluster, flags, script);
        terminate(&owner);
        await_file(&cluster, "events");
        stop(owner);
        assert_eq!(take_events(&cluster), events, "{flags} {script}");
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_stop_is_cut_short_by_its_timeout_and_by_a_lock_that_runs_out() {
    let mut cluster = Cluster::start(3);
    for flags in ["--stop-timeout 1", "--stop-timeout 1 --kill true"] {
        let owner = launch(&cluster, flags, "sh program 600");
        terminate(&owner);
        finish(owner, 1, "--stop-timeout");
        take_events(&cluster);
    }
    let owner = launch(&cluster, "--ttl 5", "sh program 600");
    terminate(&owner);
    await_file(&cluster, "events");
    cluster.terminate(0);
    finish(owner, 1, "could not be renewed");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_absolute_path_must_lead_into_the_folder_or_exist_from_its_top() {
    let cluster = Cluster::start(3);
    fs::create_dir_all(cluster.path(0, "apps/wiki")).unwrap();
    for (path, code) in [
        ("/misspelt/folder/app", 64),
        ("/apps/wkii", 64),
        ("/wiki", 64),
        ("/apps/wiki", 0),
        ("$F/new", 0),
    ] {
        let script = format!(r#""$P" own $A "{path}" -- echo started"#);
        assert_eq!(finish(start(&cluster, 0, &script), code, "").is_empty(), code != 0, "{path}");
    }
}
