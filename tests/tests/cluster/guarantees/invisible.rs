//! Programs that use the folder do not notice the daemon: not by access times, and not by errors.

use std::fs::{self, File, FileTimes};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, UNIX_EPOCH};

use pickbox_tests::cluster::{Cluster, Place};
use pickbox_tests::needs::{ROOT, lacks};
use rustix::fs::{Mode, OFlags};

use crate::guarantees::files::noise;

/// 2001-01-01. Even `relatime` replaces a time that old at the first read.
const LONG_AGO_SECS: u32 = 978_307_200;

/// Source: mail programs, tmpfiles.d(5) and caches go by access times. The test itself reads only on the other node.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_reads_of_the_daemon_change_no_access_time() {
    let mut cluster = Cluster::start(2);
    let aside = cluster.root().join("aside");
    fs::create_dir(&aside).unwrap();
    fs::write(aside.join("mbox"), "one\n").unwrap();
    fs::write(aside.join("large"), noise(1, 100_000)).unwrap();
    let long_ago = UNIX_EPOCH + Duration::from_secs(LONG_AGO_SECS.into());
    let names = ["mbox", "large", ""];
    for name in names {
        let times = FileTimes::new().set_accessed(long_ago);
        File::open(aside.join(name)).unwrap().set_times(times).unwrap();
    }
    let directory = cluster.path(0, "d");
    fs::rename(&aside, &directory).unwrap();
    File::options().append(true).open(directory.join("mbox")).unwrap().write_all(b"two\n").unwrap();
    cluster.await_that("both have arrived", |cluster| {
        cluster.read(1, "d/mbox").is_some_and(|text| text == b"one\ntwo\n")
            && cluster.read(1, "d/large").is_some()
    });
    File::open(cluster.path(1, "d/large")).unwrap().set_modified(long_ago).unwrap();
    cluster.await_that("the new time has arrived", |_| {
        directory.join("large").metadata().unwrap().modified().unwrap() == long_ago
    });
    // A start lists all directories, and reads the files that changed before it.
    cluster.terminate(0);
    cluster.restart(0);
    cluster.await_agreement();
    let times = names.map(|name| directory.join(name).metadata().unwrap().atime());
    assert_eq!(times, [i64::from(LONG_AGO_SECS); 3], "{names:?}");
}

/// A cluster of one whose daemon runs under strace with these arguments. Its calls are in the file `trace`.
fn traced(arguments: &[&str]) -> Cluster {
    let mut place = Place::new();
    let trace = place.root.join("trace").display().to_string();
    let strace = ["strace", "-D", "-f", "--seccomp-bpf", "-qq", "-o", &trace];
    place.launcher = strace.iter().chain(arguments).map(ToString::to_string).collect();
    Cluster::start_in(place, 1)
}

/// Checks that the node sees a writer, and sends the file when it is closed. Returns the daemon's calls.
fn calls_for_an_open_file(cluster: &Cluster) -> String {
    let mut writer = File::create(cluster.path(0, "open")).unwrap();
    writer.write_all(b"half").unwrap();
    let flushed = cluster.ask(0, "FLUSH timeout 60").unwrap();
    assert!(flushed.starts_with("ERROR partial"), "{flushed}");
    drop(writer);
    cluster.await_that("it is sent", |cluster| cluster.ask(0, "FLUSH").unwrap().starts_with("OK"));
    fs::read_to_string(cluster.root().join("trace")).unwrap()
}

/// trap T6. vsftpd opens uploads with `O_NONBLOCK`, which fails while somebody holds a lease.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_daemon_takes_no_lease_and_no_open_fails() {
    if lacks(&[ROOT, "strace"]) {
        return;
    }
    let cluster = traced(&["-e", "trace=fcntl"]);
    let (path, flags) =
        (cluster.path(0, "upload"), OFlags::WRONLY | OFlags::CREATE | OFlags::APPEND);
    for _ in 0..3_000 {
        let file = rustix::fs::open(&path, flags | OFlags::NONBLOCK | OFlags::CLOEXEC, Mode::RWXU);
        File::from(file.unwrap()).write_all(b"line\n").unwrap();
    }
    let calls = calls_for_an_open_file(&cluster);
    assert!(calls.contains("fcntl(") && !calls.contains("F_SETLEASE"), "{calls}");
}

/// trap T6. The default seccomp filter of Docker forbids `fanotify_init`.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn without_fanotify_leases_find_writers_and_the_log_says_so() {
    if lacks(&[ROOT, "strace"]) {
        return;
    }
    let cluster =
        traced(&["-e", "trace=fcntl,fanotify_init", "-e", "inject=fanotify_init:error=EPERM"]);
    assert!(calls_for_an_open_file(&cluster).contains("F_SETLEASE"));
    assert_eq!(cluster.daemon(0).log_text().matches("event=writers_by_lease").count(), 1);
}
