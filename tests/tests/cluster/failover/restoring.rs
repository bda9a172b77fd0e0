//! `restore` and `undo` take the directory of a service back whole, or not at all.

use std::fs;
use std::process::Child;

use pickbox_tests::cluster::Cluster;
use pickbox_tests::needs::lacks;
use pickbox_tests::sqlite_transactions::SqliteShell;

use super::services::{own, stop};
use crate::locks::{finish, start};

/// A cluster whose first node runs a service in `app`, without cuts.
fn with_service() -> (Cluster, Child) {
    let cluster = Cluster::start(3);
    let owner = own(&cluster, 0, "--ttl 60 --no-cuts", "exec sleep 600");
    cluster.await_content("app/turns", "0\n");
    (cluster, owner)
}

/// Writes the same text to several files, and returns that moment.
fn save(cluster: &Cluster, paths: &[&str], text: &str) -> String {
    for path in paths {
        cluster.write(0, path, text);
    }
    format!("@{}", finish(start(cluster, 0, r#""$P" flush $A"#), 0, "").trim())
}

/// Checks that a command and its dry run are refused for a reason, and returns the commands that it offers.
#[track_caller]
pub(super) fn refused(cluster: &Cluster, node: usize, words: &[&str], why: &str) -> Vec<String> {
    cluster.assert_prints(node, &[words, &["--dry-run"]].concat(), 1, &[why]);
    let (text, code) = cluster.pickbox(node, words);
    assert!(code == Some(1) && text.matches(why).count() == 1, "{text}");
    text.lines().filter_map(|it| it.strip_prefix("  pickbox ")).map(str::to_owned).collect()
}

#[track_caller]
pub(super) fn paste(cluster: &Cluster, command: &str) {
    finish(start(cluster, 0, &format!(r#""$P" {command}"#)), 0, "");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_running_service_is_left_out_and_the_printed_commands_restore_it() {
    let (cluster, owner) = with_service();
    let good = save(&cluster, &["app/data", "page"], "good");
    save(&cluster, &["app/data", "page"], "bad");
    let from_afar = refused(&cluster, 1, &["restore", "app/data"], "Run these commands on node1");
    let commands = refused(&cluster, 0, &["undo", "--since", &good], "has to be stopped");
    assert_eq!(cluster.read(0, "page").unwrap(), b"good");
    assert_eq!(cluster.read(0, "app/data").unwrap(), b"bad");
    save(&cluster, &["app/data"], "worse");
    assert_eq!(commands.len(), 3);
    for command in &commands {
        paste(&cluster, command);
    }
    cluster.await_content("app/turns", "0\n0\n");
    cluster.await_content("app/data", "good");
    save(&cluster, &["app/data"], "worst");
    for command in &from_afar {
        assert!(command.contains(" --folder node1@"), "{command}");
        paste(&cluster, command);
    }
    cluster.await_content("app/data", "good");
    stop(owner);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_moment_that_cannot_come_back_whole_changes_nothing_and_the_named_ones_work() {
    let (cluster, owner) = with_service();
    stop(owner);
    let first = save(&cluster, &["app/rows"], "1");
    save(&cluster, &["app/upload"], "secret");
    let second = save(&cluster, &["app/rows"], "2");
    save(&cluster, &["app/upload"], "harmless");
    save(&cluster, &["app/rows", "app/later"], "3");
    cluster.assert_prints(0, &["forget", "app/upload"], 0, &[]);
    refused(&cluster, 0, &["undo", "--since", &first, "--until", &second], "with the rest");
    refused(&cluster, 0, &["restore", "app/upload", "--at", &first, "--exact"], "may refer to it");
    let commands =
        refused(&cluster, 0, &["restore", "app", "--at", &second, "--exact"], "cannot be read");
    assert_eq!(cluster.read(0, "app/rows").unwrap(), b"3");
    assert!(cluster.path(0, "app/later").exists());
    assert_eq!(commands.len(), 2);
    for (command, rows) in commands.iter().zip([b"1", b"2"]) {
        paste(&cluster, command);
        assert_eq!(cluster.read(0, "app/rows").unwrap(), rows);
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_database_is_restored_once_it_is_closed_and_its_wal_is_not_replayed() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let (cluster, owner) = with_service();
    stop(owner);
    let open = || SqliteShell::open(&cluster.path(0, "app/data.db"));
    let mut shell = open();
    shell.run("pragma journal_mode=wal; create table t(i); insert into t values(1);");
    fs::create_dir(cluster.path(0, "app/index")).unwrap();
    let good = save(&cluster, &["app/index/segment"], "old");
    shell.run("insert into t values(2);");
    save(&cluster, &["app/.pickboxignore"], "index/\n");
    let restore = ["restore", "app", "--at", &good];
    refused(&cluster, 0, &restore, "open for writing");
    shell.kill();
    cluster.assert_prints(0, &restore, 0, &["added later stay"]);
    assert_eq!(open().run("select count(*) from t;"), "1");
}

/// The test leaves what a killed restore would: its order, and one of three files.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_half_restored_service_starts_only_when_it_is_whole() {
    let (cluster, owner) = with_service();
    let old = save(&cluster, &["app/a", "app/b", "app/c"], "old");
    cluster.assert_prints(0, &["service", "stop", "app"], 0, &[]);
    let whole = save(&cluster, &["app/a", "app/b", "app/c"], "new");
    let order =
        format!(r#"SERVICE CHANGE {{"directory":"app","action":{{"restore":{}}}}}"#, &whole[1..]);
    assert!(cluster.ask(0, &order).unwrap().starts_with("OK"));
    save(&cluster, &["app/a"], "old");
    cluster.assert_prints(1, &["service", "start", "app"], 1, &["has not finished"]);
    cluster.await_that("the way back", |it| {
        it.pickbox(1, &["status"]).0.contains(&format!("--at {whole} --exact"))
    });
    let commands =
        refused(&cluster, 0, &["restore", "app/b", "--at", &old], "would not make it whole");
    paste(&cluster, &commands[0]);
    cluster.assert_prints(1, &["service", "start", "app"], 0, &[]);
    cluster.await_content("app/c", "old");
    stop(owner);
}
