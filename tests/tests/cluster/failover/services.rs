//! `pickbox own`: a service runs on one host at a time, with its directory.

use std::cell::RefCell;
use std::fs;
use std::process::Child;

use pickbox_tests::cluster::{Browser, Cluster, SmallDisk, free_pair, hosts};
use pickbox_tests::needs::{ROOT, lacks};
use pickbox_tests::service_failover::{self, FAULTS, Setting};
use pickbox_tests::sqlite_transactions::SqliteShell;
use rustix::process::{Pid, Signal, kill_process};

use crate::dashboard::{confirm, press};
use crate::locks::{await_file, finish, start};

/// A service that adds the name of its node to `app/turns`, and then runs `rest`.
pub(crate) fn own(cluster: &Cluster, node: usize, flags: &str, rest: &str) -> Child {
    let service = format!(r#"mkdir -p "$F/app"; echo {node} >>"$F/app/turns"; {rest}"#);
    start(cluster, node, &format!(r#"exec "$P" own $A "$F/app" {flags} -- sh -c '{service}'"#))
}

pub(crate) fn stop(owner: Child) {
    kill_process(Pid::from_child(&owner), Signal::TERM).unwrap();
    finish(owner, 0, "");
}

pub(crate) fn await_service(cluster: &Cluster, writer: &str, standbys: &[&str]) {
    cluster.await_that("the service and its standbys", |cluster| {
        let writers = cluster.status(0).map_or_default(|it| it.writers);
        writers.iter().any(|it| it.is_running && it.writer == writer && it.standbys == standbys)
    });
}

pub(super) fn await_status(cluster: &Cluster, code: i32, text: &str) {
    cluster.await_that(text, |cluster| {
        let (found, exit) = cluster.pickbox(0, &["status"]);
        exit == Some(code) && found.contains(text)
    });
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_service_stays_through_restarts_and_moves_with_its_last_words() {
    let mut cluster = Cluster::start(3);
    let service =
        r#"trap "echo last >>\"$F/app/turns\"; exit 0" TERM; touch runs; sleep 600 & wait"#;
    let first = own(&cluster, 0, "--ttl 60", service);
    // A service counts as running once its host has the lock. Its start waits for cuts, and so for the daemon.
    await_file(&cluster, "runs");
    await_status(&cluster, 1, "no other host could take it over");
    let second = own(&cluster, 1, "--ttl 60", service);
    await_service(&cluster, "node1", &["node2"]);
    await_status(&cluster, 0, "running");
    cluster.await_that("the third host counts the service as running", |cluster| {
        let metrics = cluster.daemon(2).monitor("/metrics", "").unwrap().body;
        metrics.contains(r#"pickbox_service_running{member="node1",directory="app"} 1"#)
    });
    cluster.assert_prints(1, &["rule", "set", "/app", "writer=node2"], 1, &["lock"]);
    for node in 0..3 {
        cluster.terminate(node);
        cluster.restart(node);
        cluster.await_members();
    }
    await_service(&cluster, "node1", &["node2"]);
    stop(first);
    cluster.await_content("app/turns", "0\nlast\n1\n");
    stop(second);
    await_status(&cluster, 1, "no host runs the service");
    assert_eq!(cluster.daemon(0).monitor("/ready", "").unwrap().status, 200);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_failing_service_moves_past_a_paused_host() {
    let cluster = Cluster::start(3);
    let failing = own(&cluster, 0, "", "until [ -e fail ]; do sleep 0.1; done; exit 7");
    await_service(&cluster, "node1", &[]);
    let paused = own(&cluster, 1, "", "sleep 600");
    await_service(&cluster, "node1", &["node2"]);
    let healthy = own(&cluster, 2, "", "sleep 600");
    await_service(&cluster, "node1", &["node2", "node3"]);
    cluster.assert_prints(1, &["pause", "for repairs"], 0, &[]);
    await_service(&cluster, "node1", &["node3"]);
    fs::write(cluster.root().join("fail"), "").unwrap();
    finish(failing, 7, "");
    await_service(&cluster, "node3", &[]);
    cluster.assert_prints(1, &["resume"], 0, &[]);
    cluster.await_content("app/turns", "0\n2\n");
    stop(paused);
    stop(healthy);
}

/// Runs the service on the first node with the second one as its standby, which `weaken` makes unfit. It does not take
/// over when the service ends, until `mend` has made it fit again.
fn pass_over(cluster: &Cluster, weaken: impl FnOnce(), why: &str, mend: impl FnOnce()) {
    let first = own(cluster, 0, "", "sleep 600");
    await_service(cluster, "node1", &[]);
    let second = own(cluster, 1, "2>said", r#"cp -r "$F/app" found; touch started; sleep 600"#);
    await_service(cluster, "node1", &["node2"]);
    // A service counts as running before it has written anything, and a full host could not get the file later.
    cluster.await_content("app/turns", "0\n");
    weaken();
    await_service(cluster, "node1", &[]);
    stop(first);
    cluster.await_that(why, |cluster| {
        let said = fs::read_to_string(cluster.root().join("said")).unwrap();
        said.lines().any(|line| line.contains("cannot take over app now") && line.contains(why))
    });
    await_status(cluster, 1, "no host runs the service");
    assert_eq!(cluster.read(1, "app/turns").unwrap(), b"0\n");
    mend();
    await_file(cluster, "started");
    await_service(cluster, "node2", &[]);
    stop(second);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_full_host_takes_over_only_when_it_has_space() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let disk = SmallDisk::mount(&cluster.root().join("small"), 192, &[]);
    cluster.move_to(1, &disk);
    cluster.await_converged();
    pass_over(&cluster, || disk.fill(), "disk", || disk.empty());
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_host_that_is_behind_takes_over_only_when_it_has_caught_up() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let cluster = Cluster::start(3);
    fs::create_dir(cluster.path(0, "app")).unwrap();
    cluster.await_converged();
    let open = |node| SqliteShell::open(&cluster.path(node, "app/data.db"));
    open(0).run("create table t as select 'old' as v;");
    cluster.assert_prints(0, &["sync"], 0, &[]);
    // A transaction keeps the next version out of the folder.
    let reader = RefCell::new(open(1));
    let weaken = || {
        reader.borrow_mut().run("begin; select v from t;");
        open(0).run(".timeout 20000\nupdate t set v = 'new';");
    };
    pass_over(&cluster, weaken, "data.db", || drop(reader.borrow_mut().run("commit;")));
    let found = SqliteShell::open(&cluster.root().join("found/data.db")).run("select v from t;");
    assert_eq!(found, "new");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_dashboard_shows_where_a_service_runs_and_moves_it() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (port, _) = free_pair();
    let cluster = Cluster::start_with(3, &[&format!("--dashboard-port={port}")]);
    let browser = Browser::start(&[]);
    browser.open(&format!("http://localhost:{port}/"));
    let await_row = |cells: &str| {
        let row = "[...document.querySelectorAll('#writers td:nth-child(-n+4)')].map((it) => it.textContent)";
        browser.await_that(&format!("{row}.join() === '{cells}'"));
    };
    let first = own(&cluster, 1, "", "sleep 600");
    await_row("app,no standby,node2,–");
    let second = own(&cluster, 2, "", "sleep 600");
    await_row("app,running,node2,node3");
    browser.await_text(" ms, lag ");
    press(&browser, "Move to node3");
    browser.await_text("pickbox service move /");
    confirm(&browser, "Move the service");
    await_row("app,running,node3,node2");
    browser.await_text("node2 → node3");
    browser.picture("services");
    stop(first);
    await_row("app,no standby,node3,–");
    stop(second);
    await_row("app,down,node3,–");
}

/// A container is no descendant of its command either.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn what_a_killed_owner_has_started_elsewhere_ends_before_the_takeover() {
    let cluster = Cluster::start(3);
    let mut detached =
        start(&cluster, 0, "exec flock --no-fork busy sh -c 'touch held; exec sleep 600'");
    await_file(&cluster, "held");
    let kill = format!("--ttl 5 --kill 'kill -9 {}'", detached.id());
    let mut killed = own(&cluster, 0, &kill, "touch runs; sleep 600");
    await_file(&cluster, "runs");
    let next = own(&cluster, 1, "", "flock -n busy true");
    killed.kill().unwrap();
    killed.wait().unwrap();
    finish(next, 0, "");
    detached.wait().unwrap();
}

/// Starts a daemon that holds the file `busy`, has no environment and ignores SIGTERM.
const DETACH: &str =
    r#"(trap "" TERM; env -i setsid flock busy sh -c ">held; exec sleep 60" >&- 2>&- &)"#;

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_detached_process_ends_before_the_takeover_whatever_happens_to_its_owner() {
    let cluster = Cluster::start(3);
    for signal in [Signal::TERM, Signal::KILL, Signal::STOP] {
        let mut owner =
            own(&cluster, 0, "--ttl 5 --stop-timeout 1", &format!("{DETACH}; sleep 600"));
        await_file(&cluster, "held");
        kill_process(Pid::from_child(&owner), signal).unwrap();
        let next = own(&cluster, 1, "", "rm held; flock -n busy true").wait().unwrap();
        owner.kill().unwrap();
        owner.wait().unwrap();
        assert!(next.success(), "{signal:?}");
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_command_that_goes_into_the_background_is_stopped_and_told_why() {
    let cluster = Cluster::start(3);
    let service = format!("{DETACH}; until [ -e held ]; do sleep 0.1; done; exit 3");
    finish(own(&cluster, 0, "--stop-timeout 1", &service), 3, "must stay in the foreground");
    finish(own(&cluster, 1, "", "flock -n busy true"), 0, "");
    finish(own(&cluster, 1, "--kill misspelt", "exit 3"), 3, "--kill was not found");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_stop_reaches_a_command_that_has_a_process_group_of_its_own() {
    let cluster = Cluster::start(3);
    let owner = own(&cluster, 0, "", r#"exec setsid sh -c ">runs; exec sleep 600""#);
    await_file(&cluster, "runs");
    stop(owner);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn two_voters_are_refused() {
    let cluster = Cluster::start(2);
    finish(own(&cluster, 0, "", "true"), 1, "two voting hosts");
    assert_eq!(cluster.read(0, "app/turns"), None);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_directory_that_is_not_replicated_is_refused() {
    let cluster = Cluster::start(3);
    let prepare = r#"mkdir outside "$F/real"; ln -s "$PWD/outside" "$F/out"; cd "$F"
        ln -s real link; touch file; echo local/ >.pickboxignore; "$P" flush $A"#;
    finish(start(&cluster, 0, prepare), 0, "");
    for (paths, code, why) in [
        (&["out", "link", "link/data", "file"][..], 1, "a file or a symlink"),
        (&["local", "local/data"], 1, "it is ignored"),
        (&["/misspelt/folder/app"], 64, "is not in"),
    ] {
        for path in paths {
            let script = format!(r#"cd "$F"; "$P" own {path} -- echo started"#);
            assert_eq!(finish(start(&cluster, 0, &script), code, why), "", "{path}");
        }
    }
    assert_eq!(cluster.status(0).unwrap().writers, []);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_mount_is_refused_unless_it_is_an_ignored_part() {
    if lacks(&[ROOT, "mkfs.ext4"]) {
        return;
    }
    for (path, is_part) in [("app", false), ("app/cache", true)] {
        let cluster = Cluster::start(3);
        fs::create_dir_all(cluster.path(0, path)).unwrap();
        cluster.await_converged();
        let _mount = SmallDisk::mounted(&cluster.path(0, path), "mount", &["-t", "tmpfs", "none"]);
        finish(own(&cluster, 0, "", "true"), 1, "a mount or subvolume");
        assert_eq!(cluster.read(0, "app/turns"), None, "{path}");
        if is_part {
            cluster.write(0, "app/.pickboxignore", "cache/\n");
            finish(own(&cluster, 0, "", "true"), 0, "");
            cluster.await_content("app/turns", "0\n");
        }
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn no_host_takes_over_while_the_directory_is_ignored() {
    let cluster = Cluster::start(3);
    let first = own(&cluster, 0, "", "sleep 600");
    cluster.await_content("app/turns", "0\n");
    let second = own(&cluster, 1, "", "sleep 600");
    await_service(&cluster, "node1", &["node2"]);
    cluster.write(2, ".pickboxignore", "app/\n");
    await_status(&cluster, 1, "app is not replicated on node1");
    await_service(&cluster, "node1", &[]);
    cluster.write(0, "app/late", "only here");
    cluster.assert_prints(0, &["flush"], 1, &["it is ignored"]);
    cluster.assert_prints(2, &["flush"], 0, &[]);
    kill_process(Pid::from_child(&first), Signal::TERM).unwrap();
    finish(first, 1, "it is ignored");
    await_status(&cluster, 1, "no host runs the service");
    stop(second);
    cluster.write(2, ".pickboxignore", "# app/\n");
    cluster.await_content("app/late", "only here");
    cluster.await_content("app/turns", "0\n");
}

/// `docker run` and `podman run` end like that.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_stop_succeeds_if_the_service_reports_the_signal_as_its_exit_code() {
    let cluster = Cluster::start(3);
    let owner = own(&cluster, 0, "", r#"trap "exit 143" TERM; (>runs; exec sleep 600) & wait"#);
    await_file(&cluster, "runs");
    stop(owner);
    finish(own(&cluster, 0, "", "exit 143"), 143, "");
}

fn drill(journal_mode: &'static str) {
    if hosts::are_wanted() && !lacks(&["sqlite3"]) {
        let setting = Setting {
            program: env!("CARGO_BIN_EXE_service-failover").into(),
            ttl_s: 5,
            journal_mode,
            has_witness: false,
        };
        assert_eq!(service_failover::run(setting, 1, FAULTS.len()).len(), FAULTS.len());
    }
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn a_gallery_in_wal_mode_survives_each_fault() {
    drill("wal");
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster HOSTS=netns"]
fn a_gallery_with_a_rollback_journal_survives_each_fault() {
    drill("delete");
}
