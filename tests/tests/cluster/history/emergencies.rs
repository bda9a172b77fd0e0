//! Restores and undos where they meet renames, links, holds, repositories and a cluster's first files.

use std::fs;

use pickbox_tests::cluster::{Cluster, OpenFile, Place};
use pickbox_tests::needs::lacks;

use crate::support::scripts::{change, run};

/// The files below a directory of the last node, each with its text.
#[track_caller]
fn files(cluster: &Cluster, top: &str) -> String {
    cluster.await_converged();
    let folder = cluster.path(cluster.count() - 1, top);
    let script = format!("cd '{}'; grep -r '' . | cut -c3- | LC_ALL=C sort", folder.display());
    run(cluster, 0, &script).trim_end().replace('\n', " ")
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_previous_version_is_the_one_that_the_path_had() {
    let cluster = Cluster::start(2);
    change(&cluster, 0, "mkdir www; echo 1 >www/page; echo 1 >conf");
    change(&cluster, 0, "echo 2 >www/page; echo 2 >conf");
    change(&cluster, 0, "mkdir next; echo 3 >next/page");
    change(&cluster, 0, "mv www last; mv next www; mv conf conf.prev; echo 3 >conf");
    run(&cluster, 1, "pickbox restore www/page; pickbox restore conf");
    assert_eq!(files(&cluster, "."), "conf.prev:2 conf:2 last/page:2 www/page:2");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_deletion_comes_back_in_a_directory_that_was_renamed_since() {
    let cluster = Cluster::start(2);
    change(&cluster, 0, "mkdir -p a/b/c; echo 1 >a/b/c/lost; echo 2 >a/b/stays");
    change(&cluster, 0, "rm -r a/b/c");
    change(&cluster, 1, "mv a z");
    run(&cluster, 0, "pickbox restore z/b");
    assert_eq!(files(&cluster, "."), "z/b/c/lost:1 z/b/stays:2");
    cluster.assert_prints(0, &["restore", "", "--at", "@1", "--exact"], 64, &["empty"]);
}

/// A script that restores the second line of the log must get a version of that file.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_log_of_a_file_has_only_its_versions() {
    let cluster = Cluster::start(2);
    change(&cluster, 0, "mkdir draft; echo 1 >draft/conf; echo 1 >draft/orders");
    change(&cluster, 0, "mv draft shop");
    change(&cluster, 0, "echo 2 >shop/orders; echo 2 >shop/conf");
    run(&cluster, 1, r#"pickbox restore "$(pickbox log shop/conf | awk 'NR == 3 { print $1 }')""#);
    assert_eq!(files(&cluster, "."), "shop/conf:1 shop/orders:2");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn links_on_the_way_are_followed_as_they_were() {
    let cluster = Cluster::start(2);
    let at =
        change(&cluster, 0, "mkdir -p r/1 r/2; echo 1 >r/1/page; echo 2 >r/2/page; ln -s r/1 live");
    change(&cluster, 1, "echo defaced >live/page; echo planted >live/shell");
    let live = format!("{}/", cluster.path(0, "live").display());
    cluster.assert_prints(0, &["diff", &live, "--at", &at], 0, &["+defaced", "+planted"]);
    cluster.assert_prints(0, &["log", &live], 0, &["shell"]);
    assert!(run(&cluster, 0, &format!("pickbox export {live} | tar -t")).contains("shell"));
    run(&cluster, 0, &format!("pickbox restore {live} --at {at} --exact"));
    assert_eq!(files(&cluster, "r"), "1/page:1 2/page:2");
    change(&cluster, 1, "ln -sfn r/2 live");
    assert_eq!(run(&cluster, 0, &format!("pickbox get live/page --at {at}")), "1\n");
    change(&cluster, 1, "ln -s /etc out");
    cluster.assert_prints(0, &["log", "out/hosts"], 1, &["leads out of the folder"]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_hold_an_open_file_and_an_offline_host_are_named() {
    let mut cluster = Cluster::start_with(3, &["--hold-deletes=5,10"]);
    let at = change(
        &cluster,
        0,
        "mkdir many; for n in {1..20}; do echo $n >many/$n; done; echo 1 >busy",
    );
    fs::remove_dir_all(cluster.path(0, "many")).unwrap();
    cluster.await_that("the deletions are held", |it| it.pickbox(1, &["held"]).0.contains("node1"));
    for node in [0, 1] {
        let words = ["restore", "many", "--at", &at, "--exact"];
        cluster.assert_prints(node, &words, 1, &["node1 holds changes", "pickbox reject"]);
    }
    run(&cluster, 0, "pickbox reject --all");
    cluster.await_converged();

    let open = OpenFile::create(&cluster.path(0, "busy"));
    let (text, code) = cluster.pickbox(0, &["restore", "busy", "--at", &at]);
    assert!(code == Some(1) || cluster.read(0, "busy").unwrap() == b"1\n", "{text}");
    drop(open);

    change(&cluster, 2, "echo 2 >many/1");
    cluster.kill(2);
    cluster.await_that("node3 is missed", |it| it.pickbox(0, &["status"]).1 != Some(0));
    cluster.assert_prints(
        0,
        &["undo", "--node", "node3", "--since", &at],
        1,
        &["node3 is offline"],
    );
    cluster.await_content("many/1", "1\n");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_undo_in_the_first_hour_keeps_the_files_that_the_cluster_began_with() {
    let mut cluster = Cluster::start_in(Place::new(), 0);
    let first = cluster.prepare_node();
    fs::create_dir_all(cluster.path(first, "old")).unwrap();
    for number in 0..300 {
        cluster.write(first, &format!("old/{number}"), format!("{number:40000}"));
    }
    cluster.restart(first);
    cluster.await_members();
    cluster.add_node();
    cluster.await_flushed();
    let began_with = cluster.await_converged();
    change(&cluster, 0, "echo typo >old/7; rm old/8; echo new >new");
    cluster.assert_prints(1, &["undo", "--node", "node1", "--since", "1h"], 0, &[]);
    assert_eq!(cluster.await_converged(), began_with);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_undo_takes_back_all_of_a_repository_or_nothing_of_it() {
    if lacks(&["git"]) {
        return;
    }
    let cluster = Cluster::start(2);
    let commit = |node, name: &str| {
        let git = "git -C repo -c user.name=t -c user.email=t@example.org";
        change(
            &cluster,
            node,
            &format!("echo 1 >repo/{name}; {git} add .; {git} commit -qm {name}"),
        )
    };
    change(&cluster, 0, "git init -q repo; echo 1 >conf");
    let at = commit(0, "one");
    commit(1, "two");
    change(&cluster, 1, "echo 2 >conf");
    commit(0, "three");
    let (text, _) = cluster.pickbox(0, &["undo", "--node", "node2", "--since", &at]);
    assert!(text.contains("repository") && text.contains("pickbox restore"), "{text}");
    cluster.await_content("conf", "1\n");
    let commits = || {
        cluster.await_converged();
        let git = format!("git -C {}", cluster.path(1, "repo").display());
        run(&cluster, 0, &format!("{git} fsck >&2; {git} log --format=%s"))
    };
    assert_eq!(commits(), "three\ntwo\none\n");
    cluster.assert_prints(0, &["undo", "repo", "--since", &at], 0, &[]);
    assert_eq!(commits(), "one\n");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn an_undo_leaves_out_what_is_excluded() {
    let cluster = Cluster::start(2);
    let at = change(&cluster, 0, "mkdir uploads; echo 1 >page; echo 1 >other");
    change(&cluster, 0, "echo 2 >page; echo 2 >other; echo a >uploads/a; echo b >uploads/b");
    run(&cluster, 1, &format!("pickbox undo --since {at} --exclude uploads --exclude other"));
    assert_eq!(files(&cluster, "."), "other:2 page:1 uploads/a:a uploads/b:b");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_forgotten_file_keeps_no_planted_one_from_being_removed() {
    let cluster = Cluster::start(2);
    let at = change(&cluster, 0, "mkdir keys www; echo secret >keys/key; echo 1 >www/page");
    change(&cluster, 1, "echo planted >www/shell; rm keys/key");
    run(&cluster, 0, "pickbox forget keys/key");
    let (text, _) = cluster.pickbox(0, &["restore", ".", "--at", &at, "--exact"]);
    assert!(text.contains("keys/key"), "{text}");
    assert_eq!(files(&cluster, "."), "www/page:1");
}

/// Deployment tools delete the releases that `ls -t` lists last.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn releases_keep_their_order_in_a_restore_and_an_export() {
    let cluster = Cluster::start(2);
    let mut at = String::new();
    for name in ["b", "c", "a"] {
        // File times are as coarse as the kernel's tick.
        at = change(&cluster, 0, &format!("sleep 0.05; mkdir -p r/{name}; echo 1 >r/{name}/page"));
    }
    let folder = cluster.path(1, "r").display().to_string();
    for restore in [format!("r --at {at} --exact"), "r".to_owned()] {
        change(&cluster, 0, "rm -r r");
        run(&cluster, 1, &format!("pickbox restore {restore}; pickbox wait --all"));
        assert_eq!(run(&cluster, 1, &format!("ls -t {folder}")), "a\nc\nb\n", "{restore}");
    }
    assert_eq!(run(&cluster, 1, "pickbox export r | tar -x; ls -t r"), "a\nc\nb\n");
    assert_eq!(run(&cluster, 1, "pickbox export r --to copy >&2; ls -t copy"), "a\nc\nb\n");
}
