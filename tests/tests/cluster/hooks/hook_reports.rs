//! What daemons make of the reports of hooks, and waits for one path. The tests take the part of the runner.

use std::fs;
use std::process::Command;

use pickbox_tests::cluster::{Cluster, HookRunner, OpenFile, daemon_program};
use serde_json::{Value, json};

/// Reports the hook `nginx` on `conf`.
fn report(cluster: &Cluster, node: usize, done_index: u64, failure: &Value) {
    let status = json!({
        "name": "nginx", "path": "conf", "state": "pending", "done_index": done_index, "failure": failure,
    });
    assert_eq!(cluster.ask(node, &format!("HOOK SET {status}")).unwrap(), "OK noted");
}

fn change(cluster: &Cluster, path: &str, text: &str) -> u64 {
    fs::create_dir_all(cluster.path(0, path).parent().unwrap()).unwrap();
    cluster.write(0, path, text);
    let (index, code) = cluster.pickbox(0, &["flush", path]);
    assert_eq!(code, Some(0), "{index}");
    index.trim().parse().unwrap()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn every_host_shows_a_failed_hook_and_a_wait_fails_with_its_error() {
    let cluster = Cluster::start(2);
    let wait = ["wait", "--all", "--hooks"];
    let first = change(&cluster, "conf/site", "good");
    cluster.assert_prints(0, &["wait", "--all"], 0, &[]);
    report(&cluster, 1, first, &Value::Null);
    change(&cluster, "other", "text");
    cluster.assert_prints(0, &wait, 0, &[]);

    let second = change(&cluster, "conf/site", "bad");
    let failure = json!({ "step": "check", "index": second, "count": 1, "text": "unknown\ndirective\u{1b}[2J" });
    report(&cluster, 1, first, &failure);
    let error = ["node2: hook nginx failed its check", "unknown directive\\u{1b}[2J"];
    cluster.assert_prints(0, &wait, 1, &error);
    cluster.assert_prints(0, &["status"], 1, &[error[0], error[1], "nginx  node2  failed"]);
    cluster.assert_prints(0, &["wait", "--hooks"], 0, &[]);
    cluster.assert_prints(0, &["wait", "--all", "--hooks", "other"], 0, &[]);
    cluster.await_that("the other node's metrics show it", |cluster| {
        let metrics = cluster.daemon(0).monitor("/metrics", "").unwrap().body;
        metrics.contains("\npickbox_hook_failing{member=\"node2\",hook=\"nginx\"} 1\n")
    });
    assert_eq!(cluster.daemon(1).monitor("/ready", "").unwrap().status, 200);

    let third = change(&cluster, "conf/site", "repaired");
    cluster.assert_prints(1, &["wait"], 0, &[]);
    report(&cluster, 1, first, &failure);
    let index = third.to_string();
    let behind = ["Timed out", "node2: hook nginx is pending"];
    cluster.assert_prints(1, &["wait", &index, "--hooks", "--timeout", "1"], 1, &behind);
    report(&cluster, 1, third, &Value::Null);
    cluster.assert_prints(0, &wait, 0, &[]);
    assert_eq!(cluster.ask(1, "HOOK CLEAR nginx").unwrap(), "OK noted");
    assert!(!cluster.pickbox(1, &["status"]).0.contains("nginx"));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_stuck_file_elsewhere_fails_neither_a_flush_nor_a_wait_for_a_path() {
    let cluster = Cluster::start(2);
    assert!(Command::new("mkfifo").arg(cluster.path(1, "stuck")).status().unwrap().success());
    cluster.write(0, "stuck", "text");
    let _open = OpenFile::create(&cluster.path(0, "open"));
    cluster.assert_prints(0, &["flush"], 1, &["open: open"]);
    cluster.assert_prints(0, &["wait", "--all"], 1, &["stuck on node2"]);
    let index = change(&cluster, "123/a b", "page").to_string();
    cluster.assert_prints(0, &["wait", &index, "./123", "--all"], 0, &[&index]);
    assert_eq!(cluster.read(1, "123/a b").unwrap(), b"page");
    cluster.assert_prints(1, &["wait", "no/such/path"], 0, &[]);
    cluster.assert_prints(0, &["wait", "stuck", "--all"], 1, &["stuck on node2"]);
    for words in [["wait", ""], ["flush", ""]] {
        cluster.assert_prints(0, &words, 64, &[]);
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn sync_waits_for_a_hook_that_was_written_by_hand_and_never_started() {
    let cluster = Cluster::start(1);
    let mut runner = HookRunner::new(&cluster, 0);
    let (folder, address) = (cluster.folder(0).display(), runner.address().to_owned());
    std::fs::create_dir(runner.directory()).unwrap();
    let text =
        format!("folder = '{folder}'\naddr = '{address}'\non = '.'\ncommand = ['/bin/true']\n");
    std::fs::write(runner.directory().join("site.toml"), text).unwrap();
    let sync = |mut command: std::process::Command, seconds| {
        command
            .args(["sync", "--hooks", "--addr", &address, "--timeout", seconds])
            .output()
            .unwrap()
    };
    let failure = String::from_utf8(sync(runner.command(), "1").stderr).unwrap();
    assert!(failure.contains("hook site is pending, and has not succeeded yet"), "{failure}");
    runner.start();
    assert!(sync(runner.command(), "60").status.success());
}

/// The runner's directory gets files as a backup would bring them: no command has announced them.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_hook_that_no_runner_starts_becomes_a_problem_on_every_host() {
    let cluster = Cluster::start(2);
    let mut runner = HookRunner::new(&cluster, 1);
    let start =
        format!("folder = '{}'\naddr = '{}'\n", cluster.folder(1).display(), runner.address());
    fs::create_dir(runner.directory()).unwrap();
    let restore = |file: &str, rest: &str| {
        let text = format!("{start}command = ['/bin/true']\n{rest}\n");
        fs::write(runner.directory().join(file), text).unwrap();
    };
    restore("site.toml", "on = '.'");
    restore("page.toml", "on-status = true");
    restore("broken.toml", "mistake = 1");
    restore("off.toml.disabled", "on = '.'");
    restore(".off.toml", "on = '.'");

    // What the timer runs.
    let mut check = Command::new(daemon_program());
    check.arg("--announce-hooks").env("PICKBOX_HOOKS", runner.directory());
    assert!(check.status().unwrap().success());
    restore("late.toml", "on = '.'");
    runner.command().args(["status", "--addr", runner.address()]).output().unwrap();

    let stopped = ["broken", "late", "page", "site"]
        .map(|name| format!("hook-stopped,member=node2,hook={name}"));
    cluster.await_problems(&[0, 1], &stopped.each_ref().map(String::as_str));
    let failures = ["node2: hook site is stopped", "node2: hook page is stopped"];
    cluster.assert_prints(0, &["sync", "--hooks"], 1, &failures);

    assert_eq!(runner.hook(&["remove", "broken"]).1, Some(0));
    runner.start();
    cluster.await_problems(&[0, 1], &[]);
    cluster.assert_prints(0, &["sync", "--hooks"], 0, &[]);
}
