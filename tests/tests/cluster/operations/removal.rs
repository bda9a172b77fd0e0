//! `pickbox member remove` leaves no changes behind, unless it is forced.

use std::fs;
use std::io::Write;

use pickbox_tests::cluster::Cluster;

use crate::failover::services::{await_service, own, stop};
use crate::locks::{await_file, finish};

const REMOVE: [&str; 3] = ["member", "remove", "node3"];

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_paused_host_is_removed_only_with_its_uploads() {
    let cluster = Cluster::start(3);
    let video = "frame".repeat(1_000_000);
    cluster.assert_prints(2, &["pause"], 0, &[]);
    cluster.write(2, "video", &video);
    cluster.assert_prints(0, &REMOVE, 1, &["node3 stays a member", "paused", "--force"]);
    cluster.assert_prints(2, &["resume"], 0, &[]);
    cluster.assert_prints(0, &REMOVE, 0, &["no longer a member"]);
    cluster.assert_prints(0, &["wait"], 0, &[]);
    assert!(cluster.read(0, "video").unwrap() == video.as_bytes());
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn held_deletions_open_files_and_a_missing_folder_keep_a_host() {
    let cluster = Cluster::start_with(3, &["--hold-deletes=5,1"]);
    let refused = |why| {
        let replace =
            ["member", "replace", "node3", "--node-id", "new", "--node-addr", "127.0.0.1:1"];
        for (asked, words) in [(0, &REMOVE[..]), (2, &REMOVE), (0, &replace)] {
            cluster.assert_prints(asked, words, 1, &["node3 stays a member", why]);
        }
    };
    fs::create_dir(cluster.path(2, "many")).unwrap();
    (0..30).for_each(|number| cluster.write(2, &format!("many/{number}"), number.to_string()));
    cluster.assert_prints(2, &["sync"], 0, &[]);
    fs::remove_dir_all(cluster.path(2, "many")).unwrap();
    refused("held: many");
    cluster.assert_prints(2, &["approve", "--all"], 0, &[]);

    let mut upload = fs::File::create(cluster.path(2, "upload")).unwrap();
    upload.write_all(b"half").unwrap();
    refused("open: upload");
    drop(upload);

    let aside = cluster.folder(2).with_extension("aside");
    fs::rename(cluster.folder(2), &aside).unwrap();
    cluster.await_that("the folder is missed", |it| {
        it.problems(0).is_some_and(|all| all.iter().any(|id| id == "folder-missing,member=node3"))
    });
    refused("folder");
    cluster.assert_prints(0, &["member", "remove", "node3", "--force"], 0, &["on its disk only"]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_forced_removal_hands_no_service_over() {
    let cluster = Cluster::start(3);
    let writer = own(&cluster, 2, "--ttl 6", "touch runs; sleep 600");
    await_file(&cluster, "runs");
    let standby = own(&cluster, 1, "--ttl 6", "sleep 600");
    await_service(&cluster, "node3", &["node2"]);
    cluster.assert_prints(0, &["pause", "--all"], 0, &[]);
    cluster.write(2, "app/shell.php", "planted");
    cluster.assert_prints(0, &["member", "remove", "node3", "--force"], 0, &[]);
    cluster.assert_prints(0, &["resume", "--all"], 0, &[]);
    finish(writer, 1, "");
    await_service(&cluster, "node2", &[]);
    assert_eq!(cluster.read(1, "app/shell.php"), None);
    stop(standby);
}
