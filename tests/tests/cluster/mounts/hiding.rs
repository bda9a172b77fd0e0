//! Mounts in the folder.

use std::fs;

use pickbox_tests::cluster::{Cluster, HookRunner};
use pickbox_tests::needs::{ROOT, lacks};

use super::{bind, site, volume_on};
use crate::support::scripts::run;

const HIDES: &str = "a mount hides";

/// Whether a node's status has the problem of a mount on the second node.
fn reports_mount(cluster: &Cluster, node: usize) -> bool {
    let reasons = cluster.status(node).unwrap().reasons;
    reasons.iter().any(|it| it.node_id == "node2" && it.text.contains("hides replicated files"))
}

/// The first node shows the last report that it has of the second, which may be older than a command's answer.
fn await_report_elsewhere(cluster: &Cluster) {
    cluster.await_that("the other host reports the mount", |it| reports_mount(it, 0));
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn no_command_vouches_for_what_a_mount_hides() {
    if lacks(&[ROOT]) {
        return;
    }
    let cluster = site(3);
    let volume = cluster.root().join("volume");
    fs::create_dir(&volume).unwrap();
    let uploads = cluster.path(1, "uploads");
    // A bind mount has the folder's device, so only the mount table shows it.
    for is_bind in [false, true] {
        let mount = if is_bind { bind(&volume, &uploads) } else { volume_on(&uploads) };
        cluster.write(1, "uploads/stranded", "only here");
        for path in ["uploads", "uploads/stranded", "media/stranded", "."] {
            let path = cluster.path(1, path);
            let path = path.to_str().unwrap();
            cluster.assert_prints(1, &["flush", path], 1, &[HIDES, "uploads"]);
            cluster.assert_prints(1, &["wait", path], 1, &[HIDES, "uploads on node2"]);
        }
        cluster.assert_prints(0, &["sync", "uploads"], 1, &[HIDES, ".pickboxignore"]);
        cluster.assert_prints(1, &["status"], 1, &["uploads: a mount hides"]);
        cluster.assert_prints(1, &["fsck"], 1, &["uploads on node2: a mount hides"]);
        assert!(!cluster.pickbox(1, &["fsck"]).0.contains("check its permissions"));
        await_report_elsewhere(&cluster);

        drop(mount);
        cluster.assert_prints(1, &["sync"], 0, &[]);
        cluster.await_problems(&[0, 1, 2], &[]);
        assert_eq!(cluster.read(1, "uploads/1.jpg").unwrap(), b"first");
    }
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn once_locks_and_hooks_on_other_paths_go_on() {
    if lacks(&[ROOT]) {
        return;
    }
    let cluster = site(3);
    let served = cluster.root().join("served");
    let mut runner = HookRunner::new(&cluster, 1);
    let page = cluster.path(1, "current/page");
    runner.add(&[
        "copy",
        "--on",
        "current",
        "--",
        "cp",
        page.to_str().unwrap(),
        served.to_str().unwrap(),
    ]);
    runner.start();
    let _mount = volume_on(&cluster.path(1, "uploads"));

    // In the second round, more changes wait behind the mount than `once` would look at one by one.
    for (round, uploads) in [("a", 0), ("b", 300)] {
        for number in 0..uploads {
            cluster.write(0, &format!("uploads/{round}{number}"), "new");
        }
        cluster.assert_prints(0, &["flush"], 0, &[]);
        cluster.write(0, "site/page", round);
        for path in ["site", "current"] {
            cluster.assert_prints(0, &["sync", path], 0, &[]);
            run(&cluster, 1, &format!(r#""$TOOL" lock {path} --addr "$ADDRESS" -- true"#));
        }
        cluster.await_that("the hook runs", |_| {
            fs::read(&served).is_ok_and(|it| it == round.as_bytes())
        });
        let once = format!(r#""$TOOL" once {round} --timeout 3s --addr "$ADDRESS""#);
        assert_eq!(run(&cluster, 1, &format!("{once} -- printenv PICKBOX_UNSETTLED")), "uploads\n");
        run(&cluster, 1, &format!("if {once} --strict -- true; then exit 1; fi"));
    }
    run(&cluster, 1, r#"if "$TOOL" lock uploads --addr "$ADDRESS" -- true; then exit 1; fi"#);
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_mount_on_an_empty_or_ignored_directory_is_no_problem_until_it_hides_a_file() {
    if lacks(&[ROOT]) {
        return;
    }
    let cluster = site(2);
    for directory in ["empty", "own", "cache"] {
        fs::create_dir(cluster.path(1, directory)).unwrap();
    }
    cluster.write(1, ".pickboxignore", "cache/\n");
    cluster.write(1, "own/.pickboxignore", "*\n");
    cluster.write(1, "cache/file", "ignored");
    cluster.await_flushed();
    let _mounts = ["empty", "own", "cache"].map(|path| volume_on(&cluster.path(1, path)));
    cluster.assert_prints(1, &["sync"], 0, &[]);
    cluster.await_problems(&[0, 1], &[]);

    cluster.write(0, "empty/file", "new");
    cluster.assert_prints(0, &["sync"], 1, &["empty on node2", HIDES]);
    assert!(reports_mount(&cluster, 1));
    await_report_elsewhere(&cluster);
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn the_problem_outlasts_a_restart_and_a_rename_and_ends_with_an_ignore_rule() {
    if lacks(&[ROOT]) {
        return;
    }
    let mut cluster = site(2);
    fs::rename(cluster.path(0, "uploads"), cluster.path(0, "site/uploads")).unwrap();
    cluster.await_flushed();
    let mount = volume_on(&cluster.path(1, "site/uploads"));
    cluster.terminate(1);
    cluster.restart(1);
    cluster.await_that("it is reported", |it| it.status(1).is_some() && reports_mount(it, 0));

    for (from, to) in [("site", "moved"), ("moved", "site")] {
        fs::rename(cluster.path(0, from), cluster.path(0, to)).unwrap();
        cluster.await_content(&format!("{to}/page"), "first");
        cluster.assert_prints(0, &["sync", &format!("{to}/uploads")], 1, &[HIDES]);
    }
    cluster.write(0, "site/uploads/2.jpg", "waits");
    cluster.assert_prints(0, &["sync"], 1, &[HIDES]);

    cluster.write(1, ".pickboxignore", "/site/uploads/\n");
    cluster.await_problems(&[0, 1], &[]);
    cluster.assert_prints(1, &["sync"], 0, &[]);
    assert_eq!(cluster.read(0, "site/uploads/2.jpg").unwrap(), b"waits");
    drop(mount);
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn a_file_that_is_mounted_over_a_replicated_one_hides_it() {
    if lacks(&[ROOT]) {
        return;
    }
    let cluster = site(2);
    let own = cluster.root().join("own-page");
    fs::write(&own, "own").unwrap();
    let mount = bind(&own, &cluster.path(1, "site/page"));
    cluster.write(0, "site/page", "second");
    cluster.assert_prints(0, &["sync", "site"], 1, &["site/page on node2", HIDES]);
    cluster.assert_prints(0, &["sync", "uploads"], 0, &[]);
    drop(mount);
    cluster.await_content("site/page", "second");
    cluster.await_problems(&[0, 1], &[]);
}

#[test]
#[ignore = "needs built daemons and root: make test-cluster"]
fn the_outdated_files_beneath_a_mount_do_not_come_back_after_a_lost_state() {
    if lacks(&[ROOT]) {
        return;
    }
    let mut cluster = site(3);
    cluster.write(0, "uploads/2.jpg", "deleted later");
    cluster.assert_prints(0, &["sync"], 0, &[]);
    let mount = volume_on(&cluster.path(1, "uploads"));
    cluster.terminate(1);
    fs::remove_file(cluster.path(0, "uploads/2.jpg")).unwrap();
    cluster.write(0, "uploads/1.jpg", "second");
    cluster.assert_prints(0, &["flush"], 0, &[]);
    fs::remove_dir_all(&cluster.daemon(1).state).unwrap();
    cluster.restart(1);
    cluster.await_members();
    cluster.await_that("the mount is reported", |it| reports_mount(it, 1));
    cluster.assert_prints(1, &["sync", "site"], 0, &[]);
    // The stop makes the checkpoint that would end the adoption.
    cluster.terminate(1);
    cluster.restart(1);
    cluster.await_members();

    drop(mount);
    cluster.assert_prints(1, &["sync"], 0, &[]);
    cluster.await_converged();
    assert_eq!(cluster.read(0, "uploads/2.jpg"), None);
    assert_eq!(cluster.read(0, "uploads/1.jpg").unwrap(), b"second");
    assert_eq!(cluster.conflict_copies("uploads"), Vec::<String>::new());
}
