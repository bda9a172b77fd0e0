//! A service that runs, and cannot do its job.

use std::fs;

use pickbox_tests::cluster::{Cluster, SmallDisk};
use pickbox_tests::needs::{ROOT, lacks};

use super::services::{await_service, own, stop};
use crate::guarantees::files::noise;
use crate::locks::await_file;

fn await_state(cluster: &Cluster, state: &str, problem: &str) {
    cluster.await_that(state, |cluster| {
        let (found, _) = cluster.pickbox(2, &["service", "list"]);
        found.contains(&format!(" {state} ")) && found.contains(problem)
    });
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_service_whose_check_fails_is_restarted_and_then_moved_with_its_last_words() {
    let cluster = Cluster::start(3);
    let service = r#"trap "echo last >>\"$F/app/turns\"; exit 0" TERM; sleep 600 & wait"#;
    let answer = |node: usize| cluster.root().join(format!("answers{node}"));
    let first = own(&cluster, 0, "--ttl 60 --check 'test -e answers0'", service);
    await_service(&cluster, "node1", &[]);
    let second = own(&cluster, 1, "--ttl 60 --check 'test -e answers1'", service);
    await_service(&cluster, "node1", &["node2"]);
    await_state(&cluster, "failing", "has not passed since the start");

    for turns in ["0\nlast\n0\n", "0\nlast\n0\nlast\n1\n"] {
        fs::write(answer(0), "").unwrap();
        await_state(&cluster, "running", "");
        fs::remove_file(answer(0)).unwrap();
        await_state(&cluster, "failing", "its check fails with exit code 1");
        cluster.await_content("app/turns", turns);
    }
    fs::write(answer(1), "").unwrap();
    await_state(&cluster, "running", "node1 could not run the service");
    stop(first);
    stop(second);
}

/// The database is left with its WAL, so the last cut needs a copy of it.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_service_leaves_a_disk_without_a_free_byte_with_all_that_it_wrote() {
    if lacks(&[ROOT, "mkfs.ext4", "sqlite3"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let disk = SmallDisk::mount(&cluster.root().join("disk"), 400, &[]);
    cluster.move_to(0, &disk);
    cluster.await_members();
    let sql =
        "pragma journal_mode=wal; create table t(b); insert into t values (randomblob(300000));";
    fs::write(cluster.root().join("sql"), format!(".dbconfig no_ckpt_on_close on\n{sql}\n"))
        .unwrap();
    let service = r#"until [ -e go ]; do sleep 0.1; done; sqlite3 "$F/app/db" <sql; touch wrote; exec sleep 600"#;
    let first = own(&cluster, 0, "--ttl 60", service);
    await_service(&cluster, "node1", &[]);
    let second = own(
        &cluster,
        1,
        "--ttl 60",
        r#"sqlite3 "$F/app/db" "select length(b) from t" >"$F/app/found"; exec sleep 600"#,
    );
    await_service(&cluster, "node1", &["node2"]);

    cluster.await_content("app/turns", "0\n");
    cluster.daemon(0).freeze();
    cluster.write(0, "app/upload", noise(1, 300_000));
    cluster.write(0, "beside", "");
    fs::write(cluster.root().join("go"), "").unwrap();
    await_file(&cluster, "wrote");
    disk.fill();
    cluster.daemon(0).signal(rustix::process::Signal::CONT);
    cluster.await_that("the row", |it| it.read(2, "app/found").is_some_and(|it| it == b"300000\n"));
    assert!(cluster.read(1, "app/upload") == Some(noise(1, 300_000)));

    assert_eq!(cluster.read(1, "beside"), None);

    disk.empty();
    cluster.await_content("beside", "");
    await_service(&cluster, "node2", &["node1"]);
    cluster.await_problems(&[0, 1, 2], &[]);
    stop(first);
    stop(second);
}
