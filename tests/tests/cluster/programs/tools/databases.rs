//! sqlite: a database that is copied cold, and one that is in use.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use pickbox_tests::cluster::{Cluster, tool_program};
use pickbox_tests::needs::{ROOT, lacks};
use pickbox_tests::sqlite_transactions::{self, SqliteShell};
use pickbox_types::content_id::ContentId;
use pickbox_types::problem_kind::ProblemKind;

use super::super::editors::run;
use super::bring_to_all;

fn sql(directory: &Path, script: &str) -> String {
    run(directory, "sqlite3", &["-batch", "data.db", script])
}

/// trap T9: after its writer has closed it, a database is on every node what it is on its own.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_database_that_was_closed_is_whole_everywhere() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let cluster = Cluster::start_default();
    sql(cluster.folder(0), "create table t(n integer primary key, text);");
    let mut rows = 0;
    for round in 0..6 {
        let node = round % cluster.count();
        let more = "with recursive c(x) as (select 1 union all select x+1 from c where x < 500) \
                    insert into t(text) select hex(randomblob(60)) from c; delete from t where n % 7 = 0;";
        sql(cluster.folder(node), more);
        bring_to_all(&cluster, node);
        let count = sql(cluster.folder(node), "select count(*) from t;");
        for other in 0..cluster.count() {
            let folder = cluster.folder(other);
            assert_eq!(sql(folder, "pragma integrity_check;").trim(), "ok", "node{}", other + 1);
            assert_eq!(sql(folder, "select count(*) from t;"), count, "node{}", other + 1);
        }
        rows = count.trim().parse().unwrap();
    }
    assert!(rows > 2_000, "{rows}");
    assert_eq!(cluster.await_converged().len(), 1, "no journal stays, no conflict copy");
}

/// trap T7: a database is written to for a while, transaction by transaction. When its writer has
/// closed it, all nodes have what the writer has.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_database_in_use_is_whole_once_its_writer_has_closed_it() {
    if lacks(&["sqlite3"]) {
        return;
    }
    for mode in ["delete", "wal"] {
        let cluster = Cluster::start_default();
        let begin =
            format!("pragma journal_mode={mode}; create table t(n integer primary key, text);");
        let insert = "begin; insert into t(text) values(hex(randomblob(2000))); commit;\n";
        // One program with many transactions: it has the file open all the time.
        let script = [begin.as_str(), "\n", &insert.repeat(400)].concat();
        run(cluster.folder(1), "sqlite3", &["-batch", "data.db", &script]);
        bring_to_all(&cluster, 1);
        for node in 0..cluster.count() {
            let folder = cluster.folder(node);
            assert_eq!(sql(folder, "pragma integrity_check;").trim(), "ok", "node{}", node + 1);
            assert_eq!(sql(folder, "select count(*) from t;").trim(), "400", "node{}", node + 1);
        }
        let tree = cluster.await_converged();
        let copy = tree.keys().find(|path| path.windows(10).any(|part| part == b".conflict-"));
        assert_eq!(copy, None, "{mode}");
    }
}

/// trap T7: the short form of `make bank`.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn bank_transfers_survive_readers_and_kills() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let (_, all) = sqlite_transactions::steady::run(&mut Cluster::start_default(), Duration::ZERO);
    for counts in all {
        assert!(counts.failures.is_empty() && counts.versions > 0, "{counts:?}");
    }
}

/// The other part of `make bank`. These seeds draw a rollback journal and WAL mode, each with a mirror. The second
/// database is large.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn drawn_readers_moves_and_faults_harm_no_database() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let mut tally = sqlite_transactions::drawn::Tally::new();
    for seed in [1, 2] {
        sqlite_transactions::drawn::run(seed, 10, &mut tally);
    }
    assert!(tally["queries"] > 0 && tally["kept versions"] > 0, "{tally:?}");
    assert!(tally["reads in place that became a version"] > 0, "{tally:?}");
}

/// The rows of the table `t` in a sound database.
fn rows(cluster: &Cluster, node: usize, name: &str) -> String {
    let script = ".timeout 20000\npragma integrity_check; select group_concat(n) from t;";
    let answer = SqliteShell::open(&cluster.path(node, name)).run(script);
    answer.strip_prefix("ok ").unwrap_or_else(|| panic!("{name}: {answer}")).to_owned()
}

/// Opens a new database on the first node. It has the row 1 on all nodes.
fn created(cluster: &Cluster, name: &str, mode: &str) -> SqliteShell {
    let mut shell = SqliteShell::open(&cluster.path(0, name));
    let script = format!("pragma journal_mode={mode}; create table t(n, pad); {}", insert(1, 0));
    assert_eq!(shell.run(&script), mode);
    bring_to_all(cluster, 0);
    shell
}

fn insert(number: u32, bytes: u32) -> String {
    format!("insert into t values({number}, randomblob({bytes}));")
}

/// Waits until a conflict of this file is listed, and its copy is on all nodes. Returns the name of the copy.
fn listed_copy(cluster: &Cluster, name: &str) -> String {
    let mut copy = String::new();
    cluster.await_that("the conflict is listed", |cluster| {
        let listed = cluster.ask(0, "CONFLICTS").unwrap();
        let names = read_names(cluster, 0).into_iter();
        let mut copies = names.filter(|it| it.starts_with(&format!("{name}.conflict-")));
        copy = copies.find(|it| listed.contains(it)).unwrap_or_default();
        !copy.is_empty()
    });
    cluster.await_agreement();
    copy
}

fn read_names(cluster: &Cluster, node: usize) -> Vec<String> {
    let entries = std::fs::read_dir(cluster.folder(node)).unwrap();
    entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

/// trap T7: a connection stays open, and its commits are only in the write-ahead log.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn commits_arrive_from_the_log_of_an_open_database_and_its_files_stay_as_they_are() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    cluster.write(0, ".pickboxignore", "*-wal\n");
    let mut writer = created(&cluster, "app", "wal");
    let file = std::fs::read(cluster.path(0, "app")).unwrap();
    assert_eq!(rows(&cluster, 1, "app"), "1", "a copy that fits into a log entry");
    assert_eq!(writer.run("update t set pad = 7;"), "");
    cluster.await_that("a rule for logs hides no commit", |cluster| {
        SqliteShell::open(&cluster.path(1, "app")).run("select pad from t;") == "7"
    });
    std::fs::remove_file(cluster.path(0, ".pickboxignore")).unwrap();
    bring_to_all(&cluster, 0);
    cluster.kill(0);
    let unfinished = format!("pragma cache_size=2; begin; {}", insert(3, 100_000));
    assert_eq!(writer.run(&[insert(2, 100_000), unfinished].concat()), "");
    cluster.restart(0);
    cluster.await_that("the commit arrives", |cluster| rows(cluster, 2, "app") == "1,2");
    writer.kill();
    bring_to_all(&cluster, 0);
    for node in [1, 2] {
        assert_eq!(read_names(&cluster, node), ["app"]);
        assert_eq!(rows(&cluster, node, "app"), "1,2");
    }
    let mut fsck = Command::new(tool_program());
    let fsck = fsck.args(["fsck", "--addr", &cluster.daemon(0).admin_address().to_string()]);
    let output = fsck.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(std::fs::read(cluster.path(0, "app")).unwrap(), file);

    std::fs::remove_file(cluster.path(1, "app")).unwrap();
    cluster.await_that("its side files go with it", |cluster| read_names(cluster, 0).is_empty());
}

/// Nothing but the first node has the version, whose bytes are in no file of its folder.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_host_that_joins_gets_the_commits_in_a_log_from_before_the_first_start() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let mut cluster = Cluster::start(0);
    cluster.prepare_node();
    std::fs::create_dir_all(cluster.folder(0)).unwrap();
    for (name, bytes) in [("small", 0), ("large", 100_000)] {
        let mut writer = SqliteShell::open(&cluster.path(0, name));
        assert_eq!(
            writer.run(&format!(
                "pragma journal_mode=wal; create table t(n, pad); {}",
                insert(1, bytes)
            )),
            "wal"
        );
        writer.kill();
    }
    for _ in 0..2 {
        cluster.restart(0);
        cluster.await_members();
        bring_to_all(&cluster, 0);
        cluster.kill(0);
    }
    cluster.restart(0);
    cluster.add_node();
    cluster.await_members();
    bring_to_all(&cluster, 0);
    assert_eq!(read_names(&cluster, 1).len(), 2);
    assert_eq!(["small", "large"].map(|name| rows(&cluster, 1, name)), ["1", "1"]);
}

/// A program dies while a part of its transaction is in the database, and the rest in the journal.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn half_a_transaction_is_never_sent() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let cluster = Cluster::start(2);
    let mut writer = created(&cluster, "app", "delete");
    let before = cluster.read(0, "app").unwrap();
    let changes = format!("update t set n = 2; {}", insert(3, 300_000));
    assert_eq!(writer.run(&format!("pragma cache_size=2; begin; {changes}")), "");
    let flushed = cluster.ask(0, "FLUSH timeout 30").unwrap();
    assert!(flushed.starts_with("ERROR partial"), "{flushed}");
    assert_eq!(rows(&cluster, 1, "app"), "1");
    writer.kill();
    bring_to_all(&cluster, 0);
    assert_eq!(read_names(&cluster, 0), ["app"], "the daemon has rolled it back");
    assert_eq!(cluster.read(0, "app"), Some(before));
    assert_eq!(SqliteShell::open(&cluster.path(0, "app")).run(&insert(4, 0)), "");
    bring_to_all(&cluster, 0);
    assert_eq!(rows(&cluster, 1, "app"), "1,4");
}

/// The loser goes on writing through its connection, and keeps its file until it closes that.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn two_writing_hosts_give_a_listed_conflict_between_sound_databases() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    for mode in ["delete", "wal"] {
        let mut winner = created(&cluster, mode, mode);
        cluster.terminate(1);
        let mut loser = SqliteShell::open(&cluster.path(1, mode));
        assert_eq!(winner.run(&insert(2, 50_000)) + &loser.run(&insert(3, 50_000)), "");
        bring_to_all(&cluster, 0);
        cluster.restart(1);
        cluster.await_that("the copy is made", |cluster| {
            read_names(cluster, 0).iter().any(|name| name.starts_with(&format!("{mode}.conflict-")))
        });
        let process = format!("process {}", loser.pid());
        cluster.assert_prints(
            1,
            &["status"],
            1,
            &["lost a conflict", &process, &format!("pickbox resolve ./{mode} --take theirs")],
        );
        assert_eq!(loser.run(&insert(4, 0)), "");
        // Its log has to move with it.
        loser.kill();
        bring_to_all(&cluster, 1);
        let copy = listed_copy(&cluster, mode);
        for node in 0..cluster.count() {
            assert_eq!([mode, &copy].map(|name| rows(&cluster, node, name)), ["1,2", "1,3,4"]);
        }
    }
}

/// The connection of a reader outlives several versions, and then writes. One has not even read by then.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_open_connection_sees_each_version_and_can_write_to_the_last() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let cluster = Cluster::start(2);
    for (name, mode, reads) in [("a", "delete", true), ("b", "wal", true), ("c", "wal", false)] {
        let mut writer = created(&cluster, name, mode);
        let mut reader = SqliteShell::open_with(&cluster.path(1, name), "mode=rw");
        for (change, expected) in [
            (insert(2, 500_000), "1,2"),
            ("delete from t where n = 2; vacuum;".to_owned(), "1"),
            (format!("create index i on t(n); {}", insert(3, 50_000)), "1,3"),
        ] {
            let former = cluster.read(1, name).unwrap();
            assert_eq!(writer.run(&change), "");
            bring_to_all(&cluster, 0);
            if reads {
                assert_eq!(reader.run("select group_concat(n) from t;"), expected, "{name}");
            }
            let hash = ContentId::of(&former).to_string();
            let kept = cluster.daemon(1).state.join("history").join(&hash[..2]).join(&hash);
            assert!(former.len() < 50_000 || std::fs::read(kept).ok() == Some(former), "{name}");
        }
        assert_eq!(reader.run(&insert(4, 0)), "");
        bring_to_all(&cluster, 1);
        assert_eq!(
            writer.run("pragma integrity_check; select group_concat(n) from t;"),
            "ok 1,3,4"
        );
    }
    assert!(!read_names(&cluster, 0).iter().any(|name| name.contains("conflict")));
}

/// An older version has a counter that the connection may remember, and another file would get its journal.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_version_that_a_connection_would_not_notice_waits_with_an_alarm_and_stops_lock() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let cluster = Cluster::start(2);
    let mut writer = created(&cluster, "app", "delete");
    let backup = cluster.read(0, "app").unwrap();
    assert_eq!(writer.run(&insert(2, 0)), "");
    drop(writer);
    bring_to_all(&cluster, 0);
    let mut reader = SqliteShell::open_with(&cluster.path(1, "app"), "mode=rw");
    cluster.write(0, "app", backup);
    cluster.assert_prints(0, &["flush"], 0, &[]);
    cluster.await_that("the alarm is raised", |cluster| {
        cluster
            .status(0)
            .is_some_and(|it| it.reasons.iter().any(|it| it.kind == ProblemKind::DatabaseInUse))
    });
    cluster.assert_prints(1, &["status"], 1, &[&format!("process {} (sqlite3)", reader.pid())]);
    let mark = cluster.root().join("ran");
    let mut lock = Command::new(tool_program());
    lock.args([
        "lock",
        "--addr",
        &cluster.daemon(1).admin_address().to_string(),
        "--ttl",
        "6s",
        "app",
        "--",
        "touch",
    ]);
    let output = lock.arg(&mark).output().unwrap();
    assert_eq!((output.status.code(), mark.exists()), (Some(1), false), "{output:?}");
    assert_eq!(reader.run("select group_concat(n) from t;"), "1,2");
    drop(reader);
    bring_to_all(&cluster, 0);
    assert_eq!(rows(&cluster, 1, "app"), "1");
}

/// The connection would use the journal of the database in the new directory.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_directory_with_an_open_database_is_not_swapped_for_one_with_another() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let cluster = Cluster::start(2);
    for directory in ["site", "new"] {
        std::fs::create_dir(cluster.path(0, directory)).unwrap();
        drop(created(&cluster, &format!("{directory}/app"), "delete"));
    }
    let reader = SqliteShell::open_with(&cluster.path(1, "site/app"), "mode=rw");
    // Both renames are in one change then.
    cluster.assert_prints(0, &["pause"], 0, &[]);
    for (from, to) in [("site", "old"), ("new", "site")] {
        std::fs::rename(cluster.path(0, from), cluster.path(0, to)).unwrap();
    }
    cluster.assert_prints(0, &["resume"], 0, &[]);
    cluster.await_that("the swap waits", |cluster| {
        cluster
            .status(1)
            .is_some_and(|it| it.reasons.iter().any(|it| it.kind == ProblemKind::DatabaseInUse))
    });
    assert!(cluster.path(1, "site/app").exists() && !cluster.path(1, "old").exists());
    drop(reader);
    bring_to_all(&cluster, 0);
    assert!(cluster.path(1, "old/app").exists() && !cluster.path(1, "new").exists());
}

/// The daemon is killed at each of its syncs while it writes a version under a connection.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_daemon_that_dies_while_it_writes_a_version_leaves_a_whole_one() {
    if lacks(&[ROOT, "sqlite3", "strace"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    for mode in ["delete", "wal"] {
        let mut writer = created(&cluster, mode, mode);
        let mut reader = SqliteShell::open_with(&cluster.path(1, mode), "mode=rw");
        let count = "pragma integrity_check; select count(*) from t;";
        let calls = ["pwrite64", "ftruncate", "fdatasync"];
        for (before, call) in (1..).step_by(2).zip(calls) {
            assert_eq!(reader.run(count), format!("ok {before}"));
            let mut strace = Command::new("strace");
            strace.args([
                "-f",
                "-o",
                "/dev/null",
                "-e",
                &format!("inject={call}:signal=KILL"),
                "-P",
            ]);
            strace
                .arg(cluster.path(1, mode))
                .args(["-p", &cluster.daemon(1).pid().unwrap().to_string()]);
            let mut strace = strace.stderr(Stdio::piped()).spawn().unwrap();
            let mut attached = BufReader::new(strace.stderr.take().unwrap());
            attached.read_line(&mut String::new()).unwrap();
            assert_eq!(writer.run(&insert(2, 50_000)), "");
            strace.wait().unwrap();
            cluster.daemon_mut(1).await_exit();
            let found = reader.run(count);
            assert!(
                [before, before + 1].map(|it| format!("ok {it}")).contains(&found),
                "{mode} {call}: {found}"
            );
            assert_eq!(writer.run(&insert(3, 0)), "");
            cluster.assert_prints(0, &["flush"], 0, &[]);
            cluster.restart(1);
            cluster.await_members();
            bring_to_all(&cluster, 1);
            bring_to_all(&cluster, 0);
        }
        assert_eq!(reader.run(count), "ok 7");
    }
    assert!(!read_names(&cluster, 0).iter().any(|name| name.contains("conflict")));
}

/// SQLite opens a database for writing even to read it.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn queries_make_the_daemon_read_no_database() {
    const BYTES: u32 = 4_000_000;
    if lacks(&["sqlite3"]) {
        return;
    }
    let cluster = Cluster::start(2);
    assert_eq!(created(&cluster, "app", "delete").run(&insert(2, BYTES)), "");
    bring_to_all(&cluster, 0);
    let before = cluster.daemon(1).bytes_read();
    // A file that a writer has closed is read after a second.
    for _ in 0..10 {
        assert_eq!(rows(&cluster, 1, "app"), "1,2");
        std::thread::sleep(Duration::from_millis(250));
    }
    assert!(cluster.daemon(1).bytes_read() - before < u64::from(BYTES));
}

/// `sqlite3` makes an empty file if the database has not arrived yet.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_reader_that_comes_first_does_not_take_the_name() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    cluster.terminate(0);
    sql(cluster.folder(0), &format!("create table t(n, pad); {}", insert(1, 50_000)));
    assert_eq!(sql(cluster.folder(1), "select count(*) from sqlite_master;").trim(), "0");
    cluster.await_content("data.db", "");
    cluster.restart(0);
    cluster.await_that("it arrives", |cluster| cluster.read(1, "data.db") != Some(Vec::new()));
    assert_eq!(cluster.await_converged().len(), 1);
    assert_eq!(rows(&cluster, 1, "data.db"), "1");
}

/// The rule names only the database, but its commits are in the write-ahead log.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_ignored_database_keeps_its_log_when_its_directory_is_swapped_or_deleted() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let cluster = Cluster::start(2);
    cluster.write(0, ".pickboxignore", "data.db\n");
    cluster.assert_prints(0, &["rule", "set", "data.db", "follow=all"], 0, &[]);
    let deploy = |release: &str| {
        std::fs::create_dir(cluster.path(0, "new")).unwrap();
        cluster.write(0, "new/index", release);
        bring_to_all(&cluster, 0);
    };
    let rename = |from, to| std::fs::rename(cluster.path(0, from), cluster.path(0, to)).unwrap();
    deploy("1");
    rename("new", "site");
    cluster.await_content("site/index", "1");
    let site = cluster.path(1, "site");
    let keep_log = ["-batch", "-cmd", ".dbconfig no_ckpt_on_close on", "data.db"];
    let commit = "pragma journal_mode=wal; create table t(n); insert into t values (7);";
    run(&site, "sqlite3", &[&keep_log[..], &[commit]].concat());

    deploy("2");
    rename("site", "old");
    rename("new", "site");
    cluster.await_content("site/index", "2");
    cluster.await_that("the database is back", |_| site.join("data.db-wal").exists());
    std::fs::remove_dir_all(cluster.path(0, "old")).unwrap();
    cluster.await_gone("old");

    std::fs::remove_dir_all(cluster.path(0, "site")).unwrap();
    bring_to_all(&cluster, 0);
    assert!(!site.join("index").exists());
    assert_eq!(sql(&site, "select n from t;").trim(), "7");
}

/// A connection makes an empty file, and would delete the journal of another file that took its name.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_connection_to_an_empty_file_gets_the_database_that_is_created_elsewhere() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let early = |cluster: &Cluster, name: &str| {
        let mut shell = SqliteShell::open(&cluster.path(1, name));
        assert_eq!(shell.run(".timeout 20000\nselect count(*) from sqlite_master;"), "0");
        shell
    };
    for (name, mode) in [("a", "delete"), ("b", "wal"), ("sent-a", "delete"), ("sent-b", "wal")] {
        if name.starts_with("sent") {
            cluster.write(0, name, "");
            bring_to_all(&cluster, 0);
        }
        let mut reader = early(&cluster, name);
        created(&cluster, name, mode).kill();
        assert_eq!(reader.run("pragma integrity_check; select n from t;"), "ok 1", "{name}");
    }
    assert_eq!(cluster.ask(0, "CONFLICTS").unwrap().matches(".conflict-").count(), 0);

    cluster.kill(1);
    let mut reader = early(&cluster, "both");
    let mut writer = SqliteShell::open(&cluster.path(0, "both"));
    assert_eq!(writer.run(&format!("create table t(n, pad); {}", insert(1, 0))), "");
    writer.kill();
    cluster.await_that("it is in the log", |cluster| cluster.path(2, "both").exists());
    cluster.restart(1);
    cluster.await_that("the connection is named or served", |cluster| {
        cluster
            .status(1)
            .is_some_and(|it| it.reasons.iter().any(|it| it.kind == ProblemKind::DatabaseInUse))
            || cluster.path(1, "both").metadata().is_ok_and(|it| it.len() > 0)
    });
    let is_placed = cluster.path(1, "both").metadata().unwrap().len() > 0;
    assert_eq!(reader.run("select count(*) from sqlite_master;"), u8::from(is_placed).to_string());
    reader.kill();
    bring_to_all(&cluster, 1);
    assert_eq!(rows(&cluster, 1, "both"), "1");
}
