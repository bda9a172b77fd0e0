//! What a small file costs in real daemons, in counts that do not depend on the machine.

use std::fs;
use std::path::{Path, PathBuf};

use pickbox_tests::cluster::{Cluster, Place};
use pickbox_tests::needs::{ROOT, lacks};

use crate::guarantees::files::noise;

/// More than a checkpoint syncs one by one.
const FILES: u64 = 1_010;
const FILE_BYTES: u64 = 4096;

/// The most calls for ten new files, from their proposal until one receiver has seen its own echo. A file takes one
/// rename, two writes (content, journal), at most two opens (itself, the directory of its echo), and is not read again.
const CALLS_MAX: [(&str, u64); 7] = [
    ("renameat2", 11),
    ("openat2", 25),
    ("pwrite64", 28),
    ("pread64", 9),
    ("fchownat", 1),
    ("statx", 69),
    ("fdatasync", 1),
];

/// The same for files that are replaced. Each also gets a name in staging, and its old version is checked for a
/// change of permissions, read and kept. Its size is that of an SQLite database, so its header is read first.
/// A last look after its move to the history finds a save that came through a mount meanwhile.
const REPLACING_CALLS_MAX: [(&str, u64); 7] = [
    ("renameat2", 31),
    ("openat2", 69),
    ("pwrite64", 38),
    ("pread64", 29),
    ("fchownat", 1),
    ("statx", 164),
    ("fdatasync", 1),
];

/// How often all threads made a call so far. Writes to the index do not count: a checkpoint makes them once a minute,
/// so it depends on the speed of the machine whether one falls into a burst.
fn calls(traces: &Path, call: &str) -> u64 {
    let start = format!("{call}(");
    let is_checkpoint = |line: &str| call == "pwrite64" && line.contains("/index.redb>");
    count_lines(traces, |line| line.starts_with(&start) && !is_checkpoint(line))
}

/// Whether a call only looks at the daemon's limits, or at the top of its state and at its log. Each request for the
/// status does so, and a test that waits makes more of those on a slow machine.
fn is_for_status(line: &str) -> bool {
    const LOOKS: [&str; 2] = ["statx(", "getdents64("];
    const PLACES: [&str; 4] = ["</proc/", ".pickbox>", ".pickbox\"", ".pickbox/wal"];
    LOOKS.iter().any(|call| line.starts_with(call)) && PLACES.iter().any(|it| line.contains(it))
}

fn count_lines(traces: &Path, counts: impl Fn(&str) -> bool) -> u64 {
    let files = fs::read_dir(traces).unwrap().flatten();
    let count =
        |text: String| text.lines().filter(|line| counts(line) && !is_for_status(line)).count();
    let all: usize = files.map(|file| count(fs::read_to_string(file.path()).unwrap())).sum();
    all.try_into().unwrap()
}

fn counter(cluster: &Cluster, key: &str) -> u64 {
    (0..cluster.count()).map(|node| cluster.status(node).unwrap().counters[key]).sum()
}

/// A cluster under strace in `root`, and the directory of its traces.
fn traced(root: &Path, nodes: usize) -> (Cluster, PathBuf) {
    let (root, traces) = (root.to_owned(), root.join("traces"));
    fs::create_dir(&traces).unwrap();
    let output = traces.join("trace").display().to_string();
    let launcher = ["strace", "-D", "-ff", "-qq", "-y", "-s", "0", "-o", &output];
    let launcher = launcher.map(str::to_owned).to_vec();
    let cluster = Cluster::start_in(Place { logs: root.clone(), root, launcher }, nodes);
    cluster.await_converged();
    (cluster, traces)
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_restart_takes_few_calls_for_a_directory() {
    const DIRECTORIES: u64 = 1_000;
    /// For ten directories. Each is opened for its watch and for its listing, and looked at from within and for its rules.
    const CALLS_MAX: [(&str, u64); 5] = [
        ("openat2", 13),
        ("openat", 15),
        ("statx", 23),
        ("getdents64", 21),
        ("inotify_add_watch", 11),
    ];
    if lacks(&[ROOT, "strace"]) {
        return;
    }
    let temp = tempfile::Builder::new().prefix("pickbox-test-").tempdir().unwrap();
    let (mut cluster, traces) = traced(temp.path(), 1);

    for number in 0..DIRECTORIES {
        fs::create_dir(cluster.path(0, &format!("d{number}"))).unwrap();
    }
    cluster.await_converged();
    // A start reads the attributes of all that changed in the 15 s before the last change.
    std::thread::sleep(std::time::Duration::from_secs(16));
    fs::create_dir(cluster.path(0, "last")).unwrap();
    cluster.await_converged();
    cluster.terminate(0);
    let is_from_above = |line: &str| line.starts_with("statx(") && line.contains("/node1>, \"d");
    let others = |call: &str| {
        let start = format!("{call}(");
        count_lines(&traces, |line| line.starts_with(&start) && !is_from_above(line))
    };
    let looks_before = count_lines(&traces, is_from_above);
    let before = CALLS_MAX.map(|(call, _)| others(call));
    cluster.daemon_mut(0).start();
    cluster.await_agreement();
    // A directory is looked at from above after its listing, and before it too if the walk is slow to reach it.
    let looks = count_lines(&traces, is_from_above) - looks_before;
    assert!((1..=2 * DIRECTORIES).contains(&looks), "{looks} looks at {DIRECTORIES} directories");
    for ((call, most), before) in CALLS_MAX.into_iter().zip(before) {
        let count = others(call) - before;
        assert!(count <= most * DIRECTORIES / 10, "{call}: {count} for {DIRECTORIES} directories");
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_file_of_a_burst_takes_few_calls_messages_and_bytes() {
    if lacks(&[ROOT, "strace"]) {
        return;
    }
    let temp = tempfile::Builder::new().prefix("pickbox-test-").tempdir().unwrap();
    let (cluster, traces) = traced(temp.path(), 2);
    assert_burst_costs(&cluster, &traces, 0, CALLS_MAX);
    // The watcher asks the open file. Only the engine goes by a path in /proc.
    let by_path = calls(&traces, "listxattr");
    assert!(by_path <= FILES / 2, "the attributes of {by_path} new files were read by path");
    assert_burst_costs(&cluster, &traces, FILES, REPLACING_CALLS_MAX);
}

/// Writes all files with the contents from `seed` on.
fn assert_burst_costs(cluster: &Cluster, traces: &Path, seed: u64, calls_max: [(&str, u64); 7]) {
    // During a pause, so that the size of the batches does not depend on who is faster.
    assert!(cluster.ask(0, "PAUSE").unwrap().starts_with("OK"));
    let keys = ["log_last", "wal_bytes", "bytes_sent"];
    let before = keys.map(|key| counter(cluster, key));
    let content = |number| noise(seed + number, usize::try_from(FILE_BYTES).unwrap());
    for number in 0..FILES {
        cluster.write(0, &format!("f{number}"), content(number));
    }
    cluster.await_that("all files are seen", |it| {
        let pending = it.status(0).map(|status| status.pending_parts);
        pending.is_some_and(|it| it.undecided >= FILES && it.dirty == 0 && it.unread_bytes == 0)
    });
    let calls_before = calls_max.map(|(call, _)| calls(traces, call));
    assert!(cluster.ask(0, "RESUME").unwrap().starts_with("OK"));
    cluster.await_that("the last file is placed", |it| {
        fs::read(it.path(1, &format!("f{}", FILES - 1))).ok() == Some(content(FILES - 1))
    });
    cluster.await_converged();

    for ((call, most), before) in calls_max.into_iter().zip(calls_before) {
        let count = calls(traces, call) - before;
        assert!(count <= most * FILES / 10, "{call}: {count} for {FILES} files");
    }
    let [entries, logged, sent] = [0, 1, 2].map(|at| counter(cluster, keys[at]) - before[at]);
    // Each entry is three messages and one sync a node.
    assert!(entries <= 2 * FILES / 100, "{entries} entries in two logs");
    assert!(logged <= 2 * FILES * FILE_BYTES * 11 / 10, "{logged} bytes in two logs");
    // From a follower, an entry travels to the leader and back.
    assert!(sent <= 2 * FILES * FILE_BYTES * 11 / 10, "{sent} bytes sent");
}

/// The node that was away gets all entries in one delivery, and more contents in it than its memory takes.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn small_texts_are_compressed_in_the_log_and_on_the_wire() {
    let mut cluster = Cluster::start(3);
    cluster.await_converged();
    cluster.terminate(2);
    assert!(cluster.ask(0, "PAUSE").unwrap().starts_with("OK"));
    let mut written = 0;
    for number in 0..FILES {
        let text = format!("this is file {number:4}\n").repeat(1_500);
        written += u64::try_from(text.len()).unwrap();
        cluster.write(0, &format!("f{number}"), text);
    }
    assert!(cluster.ask(0, "RESUME").unwrap().starts_with("OK"));
    cluster.await_converged();
    cluster.daemon_mut(2).start();
    cluster.await_converged();
    for key in ["wal_bytes", "bytes_sent"] {
        let bytes = cluster.counter_sum(key);
        assert!(bytes < written / 10, "{key}: {bytes} for {written}");
    }
}

/// The first edit finds the frozen leader by the usual timeouts. Asking for a status would wake the cluster.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_idle_cluster_sends_few_heartbeats_and_still_replaces_its_leader() {
    let cluster = Cluster::start(3);
    cluster.await_converged();
    let (leader, before) = (cluster.leader(), counter(&cluster, "messages_sent"));
    let rest = |seconds| std::thread::sleep(std::time::Duration::from_secs(seconds));
    rest(12);
    // Forty a second while it is awake.
    let sent = counter(&cluster, "messages_sent") - before;
    assert!(sent < 320, "{sent} messages");
    rest(4);
    cluster.daemon(leader).freeze();
    cluster.write((leader + 1) % 3, "f", "text");
    cluster.await_that("the edit arrives", |it| it.read((leader + 2) % 3, "f").is_some());
    cluster.daemon(leader).signal(rustix::process::Signal::CONT);
    cluster.await_converged();
}
