//! A writer's program deletes its files before they can be sent. Its database keeps arriving, and never with a row
//! whose file is missing or is another one.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pickbox_tests::cluster::{Cluster, env_number};
use pickbox_tests::needs::lacks;
use pickbox_tests::sqlite_transactions::SqliteShell;

use crate::failover::services::{own, stop};
use crate::guarantees::files::noise;

/// How a program treats its files.
#[derive(Clone, Copy, Debug)]
struct Habit {
    journal_mode: &'static str,
    bytes: usize,
    /// The files that it keeps between two requests.
    kept: usize,
    pause: Duration,
    /// After how many files it uses a name again. Such a program runs as a service.
    names: Option<u64>,
}

/// Adds a file and its row, and deletes the oldest row and its file, until it is told to stop.
fn serve(top: &Path, mut database: SqliteShell, habit: Habit, stops: &AtomicBool) {
    let mut names = VecDeque::new();
    let mut commit = |statement: String| assert_eq!(database.run(&statement), "");
    let endings = ["", ".tmp", "", "/upload"].iter().cycle();
    for (number, ending) in (1..).zip(endings).take_while(|_| !stops.load(Ordering::Relaxed)) {
        let name = format!("{}{ending}", habit.names.map_or(number, |names| number % names));
        fs::create_dir_all(top.join(&name).parent().unwrap()).unwrap();
        fs::write(top.join(&name), noise(number, habit.bytes)).unwrap();
        commit(format!("insert into files values('{name}', {number});"));
        names.push_back(name);
        for name in names.drain(..names.len().saturating_sub(habit.kept)) {
            commit(format!("delete from files where name = '{name}';"));
            fs::remove_file(top.join(&name)).unwrap();
            if let Some((directory, _)) = name.split_once('/') {
                fs::remove_dir(top.join(directory)).unwrap();
            }
        }
        std::thread::sleep(habit.pause);
    }
}

/// The entries in which the log got a version of the database.
fn versions(cluster: &Cluster) -> Vec<u64> {
    let (log, _) = cluster.pickbox(1, &["log", "app/db"]);
    log.split_whitespace()
        .filter_map(|word| word.strip_prefix("app/db@"))
        .map(|index| index.parse().unwrap())
        .collect()
}

/// Stops the program also if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn check(habit: Habit) {
    let cluster = Cluster::start_with(3, &["--bulk-rate=2M"]);
    fs::create_dir(cluster.path(0, "app")).unwrap();
    cluster.assert_prints(0, &["rule", "set", "/app", "writer=node1", "hold=never"], 0, &[]);
    let service = habit.names.map(|_| {
        // This is the promise without cuts. A cut could not pause the program, which is a thread of this test.
        let service = own(&cluster, 0, "--ttl 60 --no-cuts", "exec sleep 600");
        cluster.await_content("app/turns", "0\n");
        fs::remove_file(cluster.path(0, "app/turns")).unwrap();
        service
    });
    let mut database = SqliteShell::open(&cluster.path(0, "app/db"));
    database.run(&format!(
        ".timeout 20000\npragma synchronous=off; pragma journal_mode={}; create table files(name, seed);",
        habit.journal_mode
    ));
    cluster.assert_prints(0, &["flush"], 0, &[]);
    let (before, stops, top) =
        (versions(&cluster).len(), AtomicBool::new(false), cluster.path(0, "app"));
    std::thread::scope(|scope| {
        let _stop = Stop(&stops);
        scope.spawn(|| serve(&top, database, habit, &stops));
        for count in 0..env_number("VERSIONS", 4) {
            cluster.await_that("the next version", |it| versions(it).len() > before + count);
        }
    });
    cluster.assert_prints(0, &["sync"], 0, &[]);
    assert_eq!(fs::read_dir(cluster.path(1, "app")).unwrap().count(), 1 + habit.kept);
    service.into_iter().for_each(stop);
    // The last entry before each version has all that could overtake it.
    let entries = versions(&cluster).into_iter().rev().skip(before).flat_map(|it| [it - 1, it]);
    for index in entries.collect::<BTreeSet<_>>() {
        let at = &format!("@{index}");
        let to = cluster.root().join(at);
        cluster.assert_prints(
            1,
            &["export", "app", "--at", at, "--to", to.to_str().unwrap()],
            0,
            &[],
        );
        for row in SqliteShell::open(&to.join("db")).run("select * from files;").split_whitespace()
        {
            let (name, seed) = row.split_once('|').expect(row);
            let expected = noise(seed.parse().unwrap(), habit.bytes);
            assert!(
                fs::read(to.join(name)).ok() == Some(expected),
                "{name} is missing or differs at {at}"
            );
        }
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn uploads_that_go_faster_than_the_link_are_there_for_their_rows() {
    if lacks(&["sqlite3"]) {
        return;
    }
    for journal_mode in ["wal", "delete"] {
        check(Habit {
            journal_mode,
            bytes: 500_000,
            kept: 2,
            pause: Duration::from_millis(100),
            names: None,
        });
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn files_that_go_at_once_do_not_keep_the_database_from_being_sent() {
    if lacks(&["sqlite3"]) {
        return;
    }
    for journal_mode in ["wal", "delete"] {
        check(Habit {
            journal_mode,
            bytes: 100,
            kept: 0,
            pause: Duration::from_millis(10),
            names: None,
        });
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn each_row_has_its_own_file_although_the_names_are_used_again() {
    if lacks(&["sqlite3"]) {
        return;
    }
    for (journal_mode, bytes, pause_ms) in [("wal", 100, 20), ("delete", 500_000, 100)] {
        let pause = Duration::from_millis(pause_ms);
        check(Habit { journal_mode, bytes, kept: 2, pause, names: Some(4) });
    }
}
