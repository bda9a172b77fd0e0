//! The other hosts get the directory of a service only as it really was.

use std::fs;
use std::io::Write;
use std::process::Child;

use pickbox_tests::cluster::Cluster;
use pickbox_tests::needs::lacks;
use pickbox_types::cuts::{CutStatus, CutTrouble};

use super::pinned::{serve, work};
use super::services::{await_service, own, stop};
use crate::locks::{await_file, finish, start};

const PATIENT: &str = "--ttl 60 --max-pause 20s";

fn cuts(cluster: &Cluster) -> CutStatus {
    cluster.status(0).and_then(|mut it| it.writers.pop()?.cuts).unwrap_or_default()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn each_cut_has_all_stores_at_one_moment_also_after_a_crash_of_the_daemon() {
    if lacks(&["python3"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    fs::write(cluster.root().join("counters.py"), include_str!("counters.py")).unwrap();
    let owner = own(&cluster, 0, PATIENT, r#"exec python3 counters.py run "$F/app""#);
    cluster.await_that("the first round", |it| it.path(0, "app/closed").exists());
    for round in 0..8 {
        if round % 3 == 2 {
            cluster.kill(0);
            cluster.restart(0);
            cluster.await_members();
        }
        let written: u32 =
            fs::read_to_string(cluster.path(0, "app/closed")).unwrap().parse().unwrap();
        cluster.assert_prints(0, &["flush"], 0, &[]);
        let check = format!(
            r#""$P" export $A app --to cut{round} >&2 && python3 counters.py check cut{round}"#
        );
        let found: u32 = finish(start(&cluster, 1, &check), 0, "").trim().parse().unwrap();
        assert!(found >= written, "{found} after a flush of {written}");
    }
    assert_eq!(cuts(&cluster).trouble, None);
    stop(owner);
    assert_eq!(cluster.conflict_copies("app"), [""; 0]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_write_through_a_mapping_alone_brings_a_cut() {
    if lacks(&["python3"]) {
        return;
    }
    let cluster = Cluster::start(3);
    let service = "import mmap, pathlib, sys, time
pages, wanted = mmap.mmap(3, 0), pathlib.Path('wanted')
while not time.sleep(0.01):
    if len(text := wanted.read_bytes()) == 1 and text != pages[:]: pages[:] = text";
    fs::write(cluster.root().join("mapper.py"), service).unwrap();
    fs::write(cluster.root().join("wanted"), "").unwrap();
    fs::create_dir(cluster.path(0, "app")).unwrap();
    cluster.write(0, "app/mapped", "0");
    let owner = own(&cluster, 0, PATIENT, r#"exec python3 mapper.py 3<>"$F/app/mapped""#);
    for text in ["1", "2", "3"] {
        fs::write(cluster.root().join("wanted"), text).unwrap();
        cluster.await_content("app/mapped", text);
    }
    cluster.assert_prints(0, &["flush"], 0, &[]);
    let pauses = cuts(&cluster).pauses;
    cluster.assert_prints(0, &["flush"], 0, &[]);
    assert_eq!(cuts(&cluster).pauses, pauses, "an idle mapping needs no pause");
    // The file is never closed, and `why` does not say that it has to be.
    for node in [0, 1] {
        cluster.await_that("the explanation", |it| {
            it.pickbox(node, &["why", "app/mapped"]).0.contains("replicated with each cut")
        });
    }
    stop(owner);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_cut_beyond_one_entry_and_all_offers_takes_effect_at_one_index() {
    let cluster = Cluster::start(3);
    let owner = serve(&cluster, 0);
    let fill = "head -c 6M /dev/urandom | split -b 40K - large; head -c 3M /dev/urandom | split -b 8K - small";
    work(&cluster, 0, &format!("mkdir $F/../new; (cd $F/../new; {fill}); mv $F/../new many"));
    cluster.await_converged();
    let versions = ["largeaa", "largefx", "smallaa", "smallot"].map(|name| {
        let (report, _) = cluster.pickbox(1, &["why", "--json", &format!("app/many/{name}")]);
        serde_json::from_str::<serde_json::Value>(&report).unwrap()["agreed"]["changed"]
            .as_u64()
            .unwrap()
    });
    assert_eq!(versions, [versions[0]; 4]);
    let read = cluster.daemon(0).bytes_read();
    work(&cluster, 0, "chmod -R o= many");
    work(&cluster, 0, "mv many old; echo >many");
    assert!(cluster.daemon(0).bytes_read() - read < 6 << 20, "the files were read again");
    cluster.await_converged();
    stop(owner);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn ignored_files_stay_and_a_write_with_the_token_is_placed() {
    let cluster = Cluster::start(3);
    let owner = serve(&cluster, 0);
    work(
        &cluster,
        0,
        "echo /a/secret >.pickboxignore; mkdir a b; echo secret >b/.pickboxignore; touch a/secret b/secret a/f b/f",
    );
    work(&cluster, 0, "mv a c; mv b d");
    work(&cluster, 0, r#"echo more | tee c/secret d/secret; echo put | "$P" put $A app/c/f"#);
    cluster.await_content("app/c/f", "put\n");
    stop(owner);
    cluster.assert_prints(0, &["flush"], 0, &[]);
    let (log, _) = cluster.pickbox(1, &["log", "app"]);
    assert!(log.contains("d/f") && !log.contains("secret"), "{log}");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_process_outside_the_service_is_reported() {
    let cluster = Cluster::start(3);
    let owner = serve(&cluster, 0);
    work(&cluster, 0, "true");
    let mut file = fs::File::create(cluster.path(0, "app/foreign")).unwrap();
    cluster.await_that("the report", |it| {
        (0..10_000).for_each(|_| file.write_all(b"line\n").unwrap());
        cuts(it).trouble == Some(CutTrouble::Outsider)
    });
    cluster.assert_prints(0, &["status"], 1, &["app/foreign"]);
    drop(file);
    stop(owner);
}

/// A service with one SQLite database and an upload, whose cuts fail until the file `sql` is removed.
fn fall_back(cluster: &Cluster) -> Child {
    // A transaction without a journal on the disk that has begun to write.
    let sql = "PRAGMA journal_mode=MEMORY; PRAGMA cache_size=1; CREATE TABLE t(x); BEGIN; INSERT INTO t VALUES (randomblob(900000));\n.once begun\nSELECT 1;\n";
    fs::write(cluster.root().join("sql"), sql).unwrap();
    let owner = own(
        cluster,
        0,
        PATIENT,
        r#"(cat sql; while [ -e sql ]; do sleep 0.1; done) | sqlite3 "$F/app/busy.db"; exec sleep 600"#,
    );
    await_file(cluster, "begun");
    cluster.write(0, "app/upload", "bytes");
    cluster.await_content("app/upload", "bytes");
    cluster.assert_prints(0, &["status", "--json"], 1, &["cuts-failed", "app/busy.db"]);
    owner
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_fallback_ends_before_an_overwritten_file_is_sent() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let cluster = Cluster::start(3);
    let owner = fall_back(&cluster);
    cluster.write(0, "app/upload", "other");
    cluster.assert_prints(0, &["flush"], 1, &["cuts of a service keep failing"]);
    cluster.assert_prints(0, &["status"], 1, &["is not being replicated: its last cut is"]);
    cluster.assert_prints(1, &["get", "app/upload"], 0, &["bytes"]);
    fs::remove_file(cluster.root().join("sql")).unwrap();
    cluster.await_content("app/upload", "other");
    stop(owner);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_service_whose_pauses_are_too_short_stays_at_its_last_cut_and_still_moves() {
    let cluster = Cluster::start(3);
    fs::create_dir(cluster.path(0, "app")).unwrap();
    cluster.write(0, "app/table", "first");
    cluster.await_converged();
    // The table changes all the time, and no host copies it within a millisecond.
    let service = r#"cd "$F/app"; head -c 30M /dev/zero | tr \\0 x >>table; while sleep 0.01; do printf other 1<>table; done"#;
    let first = own(&cluster, 0, "--ttl 60 --max-pause 1ms", service);
    await_service(&cluster, "node1", &[]);
    let second = own(&cluster, 1, PATIENT, "exec sleep 600");
    await_service(&cluster, "node1", &["node2"]);
    cluster.await_that("the problem", |it| {
        it.pickbox(0, &["status", "--json"]).0.contains("cuts-failed")
    });
    cluster.assert_prints(0, &["flush"], 1, &["cuts of a service keep failing"]);
    assert!(cluster.read(1, "app/table").unwrap().starts_with(b"first"));
    cluster.assert_prints(0, &["service", "move", "app", "node2"], 0, &[]);
    let table = cluster.read(1, "app/table").unwrap();
    assert!(table.starts_with(b"otherx") && table.len() > 30 << 20);
    stop(first);
    stop(second);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn cuts_that_keep_failing_give_way_to_single_files_with_a_problem() {
    if lacks(&["sqlite3"]) {
        return;
    }
    let cluster = Cluster::start(3);
    let owner = fall_back(&cluster);
    fs::remove_file(cluster.root().join("sql")).unwrap();
    cluster.await_that("the rollback", |it| it.pickbox(0, &["flush"]).1 == Some(0));
    stop(owner);
    cluster.await_converged();
    assert_eq!(cluster.conflict_copies("app"), [""; 0]);
}
