//! The past of a service with cuts: pins in place of holds, and the cuts that the history keeps whole.

use std::fs;
use std::path::Path;
use std::process::Child;

use pickbox_tests::cluster::Cluster;

use super::restoring::{paste, refused};
use super::services::{await_service, own, stop};
use crate::locks::{finish, start};

const PINNED: &str = "cut-pinned";

/// A service that runs each file `job` in its directory.
pub(crate) fn serve(cluster: &Cluster, node: usize) -> Child {
    let service = r#"while sleep 0.05; do [ -e job ] && (cd "$F/app"; sh) <job && rm job; done"#;
    own(cluster, node, "--ttl 60 --max-pause 10s", service)
}

/// Has the service run a script.
fn run_job(cluster: &Cluster, script: &str) {
    let [draft, job] = ["draft", "job"].map(|name| cluster.root().join(name));
    fs::write(&draft, script).unwrap();
    fs::rename(draft, &job).unwrap();
    cluster.await_that(script, |_| !job.exists());
}

/// Has the service run a script, and flushes its writer.
pub(crate) fn work(cluster: &Cluster, writer: usize, script: &str) {
    run_job(cluster, script);
    cluster.assert_prints(writer, &["flush", "--timeout", "120s"], 0, &[]);
}

fn pins(cluster: &Cluster, node: usize) -> Vec<String> {
    cluster.assert_prints(node, &["wait"], 0, &[]);
    let reasons = cluster.status(node).unwrap().reasons.into_iter();
    reasons.filter(|it| it.kind.word() == PINNED).filter_map(|it| it.hold).collect()
}

pub(crate) fn fill(directory: &str) -> String {
    format!("mkdir {directory}; for i in $(seq 10 49); do echo $i >{directory}/$i; done")
}

/// The first deletions are no mass yet, but exceed the history.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_cut_before_a_slow_mass_deletion_outlasts_a_move_and_comes_back_whole() {
    let mut cluster = Cluster::start_with(3, &["--hold-deletes=25,1", "--history-size=1M"]);
    let first = serve(&cluster, 1);
    work(
        &cluster,
        1,
        &format!(
            "{}; for i in many/1?; do yes $i | head -c 200K >$i; done; echo good >rows",
            fill("many")
        ),
    );
    let second = serve(&cluster, 0);
    await_service(&cluster, "node2", &["node1"]);
    for ten in 1..=4 {
        work(&cluster, 1, &format!("rm many/{ten}?; echo bad {ten} | tee rows >later"));
    }
    cluster.await_gone("app/many/49");
    cluster.assert_prints(2, &["service", "move", "app", "node1"], 0, &[]);
    cluster.terminate(2);
    cluster.restart(2);
    cluster.await_agreement();
    let [id] = &pins(&cluster, 2)[..] else { panic!("{}", cluster.describe()) };
    cluster.assert_prints(0, &["held"], 1, &[&format!("pickbox reject {id}")]);
    cluster.assert_prints(2, &["held", "--files", id], 0, &["app/many/10", "app/many/49"]);
    cluster.assert_prints(0, &["reject", "--all"], 1, &[id]);
    let (steps, code) = cluster.pickbox(0, &["reject", id]);
    assert_eq!(code, Some(1), "{steps}");
    steps.lines().filter_map(|it| it.strip_prefix("  pickbox ")).for_each(|it| paste(&cluster, it));
    cluster.await_content("app/rows", "good\n");
    cluster.await_gone("app/later");
    assert_eq!(fs::read_dir(cluster.path(0, "app/many")).unwrap().count(), 40);
    assert_eq!(pins(&cluster, 2), [""; 0]);
    stop(first);
    stop(second);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn routine_changes_pin_nothing_and_any_node_approves_the_others() {
    let cluster = Cluster::start_with(3, &["--hold-deletes=25,1"]);
    let owner = serve(&cluster, 0);
    cluster.assert_prints(0, &["rule", "set", "/app/cache", "hold=never"], 0, &[]);
    work(&cluster, 0, &["cache", "wal", "uploads"].map(fill).join(";"));
    work(
        &cluster,
        0,
        "rm -r cache; mv uploads files; for i in wal/*; do rm $i; echo >$i.new; done",
    );
    assert_eq!(pins(&cluster, 0), [""; 0]);
    work(&cluster, 0, "rm -r files");
    cluster.assert_prints(2, &["service", "list"], 0, &["cuts of app: on; median pause"]);
    cluster.assert_prints(2, &["approve", &pins(&cluster, 2)[0]], 0, &["no longer pinned"]);
    cluster.assert_prints(0, &["snapshot", "list"], 0, &["no snapshots"]);
    stop(owner);
}

/// Each write follows a cut closely, so the next regular cut comes only after the export has begun.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_export_on_the_writer_has_all_that_the_service_wrote_before() {
    let cluster = Cluster::start_with(3, &[]);
    let owner = serve(&cluster, 0);
    for round in 1..=3 {
        work(&cluster, 0, "echo earlier >rows");
        run_job(&cluster, &format!("echo {round} >rows"));
        let backup = cluster.root().join(format!("backup-{round}"));
        cluster.assert_prints(0, &["export", ".", "--to", backup.to_str().unwrap()], 0, &[]);
        assert_eq!(fs::read_to_string(backup.join("app/rows")).unwrap(), format!("{round}\n"));
    }
    stop(owner);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_export_that_gets_no_new_cut_warns_and_has_the_last_one() {
    let cluster = Cluster::start(3);
    let owner = serve(&cluster, 0);
    work(&cluster, 0, "echo sent >rows");
    cluster.assert_prints(0, &["pause", "--all", "for a test"], 0, &[]);
    run_job(&cluster, "echo unsent >rows");
    let backup = cluster.root().join("backup");
    let warning = "warning: the export lacks the latest writes in";
    cluster.assert_prints(0, &["export", ".", "--to", backup.to_str().unwrap()], 0, &[warning]);
    assert_eq!(fs::read_to_string(backup.join("app/rows")).unwrap(), "sent\n");
    cluster.assert_prints(0, &["resume", "--all"], 0, &[]);
    stop(owner);
}

/// A plugin of 1,500 files in 30 directories. Two thirds of them and a large one differ between the versions.
fn unpack(directory: &str, version: u32) -> String {
    format!(
        "for d in $(seq 30); do mkdir -p {directory}/$d; for f in $(seq 50); do
             echo $d $f $((f % 3 ? {version} : 0)) >{directory}/$d/$f.php
         done; done; yes {version} | head -c 90K >{directory}/large.js"
    )
}

/// The old version is moved away or deleted, and the new one is moved or copied. Each step is a cut of its own.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_update_of_a_large_plugin_pins_nothing_and_its_deletion_does() {
    let cluster = Cluster::start(3);
    let owner = serve(&cluster, 0);
    work(&cluster, 0, &format!("mkdir upgrade backup; {}", unpack("plugins/shop", 1)));
    let updates: [&[&str]; 4] = [
        &["mv plugins/shop backup; mv upgrade/shop plugins", "rm -r backup/shop"],
        &["mv plugins/shop backup", "mv upgrade/shop plugins", "rm -r backup/shop"],
        &["rm -r plugins/shop", "cp -r upgrade/shop plugins", "rm -r upgrade/shop"],
        &[
            "rm -r plugins/shop; cp -r upgrade/shop plugins",
            "rm -r upgrade/shop/?? upgrade/shop/[2-9]",
            "rm -r upgrade/shop",
        ],
    ];
    for (version, steps) in (2..).zip(updates) {
        work(&cluster, 0, &unpack("upgrade/shop", version));
        for step in steps {
            work(&cluster, 0, step);
            assert_eq!(pins(&cluster, 0), [""; 0], "version {version}: {step}");
        }
    }
    let before = cluster.status(0).unwrap().applied_index;
    // The first cut of the deletion has no more files than the last one of the update.
    work(&cluster, 0, "rm -r plugins/shop/1");
    work(&cluster, 0, "rm -r plugins/shop");
    cluster.await_that("the pin", |it| !pins(it, 0).is_empty());
    let pinned = cluster.status(0).unwrap().writers.remove(0).pinned_cuts;
    assert!(matches!(&pinned[..], [it] if it.index.get() >= before), "{pinned:?}");
    stop(owner);
}

/// The new files might have been the next version, so the pin comes late, and without a cut.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_database_that_is_wiped_and_reinitialised_beside_new_files_is_pinned_also_after_a_move() {
    let cluster = Cluster::start_with(3, &["--hold-deletes=25,1"]);
    let first = serve(&cluster, 0);
    work(&cluster, 0, &fill("db"));
    let second = serve(&cluster, 1);
    await_service(&cluster, "node1", &["node2"]);
    work(&cluster, 0, &fill("sessions"));
    work(&cluster, 0, "rm -r db");
    work(&cluster, 0, "mkdir db; for i in $(seq 10 49); do echo empty >db/$i; done");
    cluster.assert_prints(2, &["service", "move", "app", "node2"], 0, &[]);
    cluster.await_that("the pin", |it| !pins(it, 2).is_empty());
    let [id] = &pins(&cluster, 2)[..] else { panic!("{}", cluster.describe()) };
    let (content, _) = cluster.pickbox(2, &["get", "app/db/49", "--at", &format!("@{id}")]);
    assert_eq!(content.trim(), "49");
    stop(first);
    stop(second);
}

/// The round that wrote the files of a directory. A cut can fall between their renames.
fn round_in(directory: &Path) -> u32 {
    let round = |name| fs::read_to_string(directory.join(name)).unwrap()[..2].parse().unwrap();
    let [first, second]: [u32; 2] = ["a", "b"].map(round);
    assert!((second..=second + 1).contains(&first), "{first} beside {second}");
    second
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_full_history_keeps_whole_cuts_and_a_time_means_one_of_them() {
    let cluster = Cluster::start_with(3, &["--history-size=1M"]);
    let owner = serve(&cluster, 0);
    let export = |at: &[&str], name: &str, says: &[&str]| {
        let to = cluster.root().join(name);
        let words = [&["export", "app", "--to", to.to_str().unwrap()], at].concat();
        cluster.assert_prints(0, &words, 0, says);
        round_in(&to)
    };
    let mut time = String::new();
    for round in 10..26 {
        let write =
            |name, size| format!("yes {round} | head -c {size} >$F/../new; mv $F/../new {name}");
        work(&cluster, 0, &format!("{}; {}; touch {round}", write("a", "200K"), write("b", "90K")));
        match round {
            13 => assert_eq!(export(&[], "now", &[]), 13),
            15 => time = finish(start(&cluster, 0, "date -u +%FT%T.%3NZ"), 0, ""),
            _ => {}
        }
    }
    let at = ["--at", time.trim()];
    cluster.await_that("the thinning", |it| {
        it.pickbox(0, &["get", "app/a", at[0], at[1]]).1 == Some(1)
    });
    assert_eq!(export(&at, "then", &["using the cut of"]), 13);
    stop(owner);
    refused(&cluster, 0, &["restore", ".", at[0], at[1]], "several cuts");
    for _ in 0..2 {
        cluster.assert_prints(0, &["restore", "app", at[0], at[1]], 0, &["using the cut of"]);
        assert_eq!(round_in(&cluster.path(0, "app")), 13);
        assert!(!cluster.path(0, "app/14").exists());
    }
}
