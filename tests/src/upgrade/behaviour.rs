//! The features of a release work under this version, before `finish-upgrade` and after it.

use std::fs;

use crate::cluster::Cluster;

const SET_RULE: [&str; 4] = ["rule", "set", "/hidden", "conflicts=hidden"];
const EXEMPT: [&str; 4] = ["rule", "set", "/spool", "hold=never"];
const CREATE_SNAPSHOT: [&str; 3] = ["snapshot", "create", "upgraded"];

/// All nodes run this version, but the cluster has the level of a release.
pub(super) fn is_as_released(cluster: &Cluster) {
    fs::create_dir(cluster.path(0, "logs")).expect("a directory");
    cluster.write(0, "logs/old.log", "replicated");
    cluster.await_content("logs/old.log", "replicated");
    cluster.write(0, "logs/.pickboxignore", "*.log\n");
    cluster.await_content("logs/.pickboxignore", "*.log\n");
    cluster.assert_prints(0, &EXEMPT, 0, &[]);
    cluster.assert_prints(0, &["rule", "set", "/ordered", "order=strict"], 0, &[]);
    cluster.assert_prints(0, &["snapshot", "create", "released"], 0, &[]);
    assert_eq!(copy_of_a_script(cluster, "released"), ["a.php.conflict-node2-N.php"]);
}

/// The cluster has the level of this version.
pub(super) fn is_new(cluster: &Cluster) {
    cluster.assert_prints(0, &SET_RULE, 0, &[]);
    cluster.assert_prints(0, &EXEMPT, 0, &[]);
    cluster.assert_prints(0, &["flush"], 0, &[]);
    cluster.assert_prints(
        0,
        &["finish-upgrade", "--dry-run"],
        0,
        &[" 0 ignored files would leave"],
    );
    let has_log = |node| cluster.read(node, "logs/old.log").is_some();
    assert!((0..cluster.count()).all(has_log) || !cluster.path(0, "logs").exists());
    assert_eq!(copy_of_a_script(cluster, "new"), ["a.php.conflict-node2-N.php"]);
    assert_eq!(copy_of_a_script(cluster, "hidden"), [".a.php.conflict-node2-N.php"]);
    takes_back_files_of_the_release(cluster);
}

/// Files that the release stored are part of the exact past, which begins with the upgrade at the latest.
fn takes_back_files_of_the_release(cluster: &Cluster) {
    let (path, moved) = ("before0/0", "before0/moved");
    let content = cluster.read(0, path).expect("a file of the release");
    cluster.assert_prints(0, &CREATE_SNAPSHOT, 0, &[]);
    fs::rename(cluster.path(0, path), cluster.path(0, moved)).expect("a rename");
    cluster.await_content(moved, &content);
    cluster.write(0, moved, "spoilt");
    cluster.await_content(moved, "spoilt");
    cluster.assert_prints(1, &["ls", "--at", "@1"], 1, &["the exact past, which begins at index"]);
    cluster.assert_prints(1, &["restore", "before0", "--at", "@upgraded", "--exact"], 0, &[]);
    cluster.await_content(path, &content);
    cluster.await_gone(moved);
}

fn copy_of_a_script(cluster: &Cluster, directory: &str) -> Vec<String> {
    let path = format!("{directory}/a.php");
    fs::create_dir(cluster.path(0, directory)).expect("a directory");
    cluster.write(0, &path, "first");
    cluster.await_content(&path, "first");
    cluster.make_conflicts(&[&path], |node, path| cluster.write(node, path, node.to_string()));
    cluster.conflict_copies(directory)
}
