//! git on several nodes at once, and in its less common layouts.

use std::fs;
use std::process::Command;

use pickbox_tests::cluster::{Cluster, tool_program};
use pickbox_tests::needs::lacks;

use super::super::editors::run;
use super::bring_to_all;
use super::git::{commit, git};

/// trap T9: a node is down during a commit there, while `git status` refreshes the index on another.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn git_status_on_another_node_undoes_no_commit() {
    if lacks(&["git"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let work = cluster.path(1, "work");
    git(cluster.folder(1), &["init", "-q", "work"]);
    commit(&work, "a", 1);
    bring_to_all(&cluster, 1);
    cluster.terminate(1);
    commit(&work, "a", 2);
    git(&cluster.path(0, "work"), &["status"]);
    cluster.await_that("the refreshed index is sent", |cluster| {
        cluster.ask(0, "FLUSH").is_ok_and(|answer| answer.starts_with("OK"))
    });
    cluster.restart(1);
    cluster.await_flushed();
    cluster.await_converged();
    for node in 0..3 {
        let staged = git(&cluster.path(node, "work"), &["diff", "--cached", "--name-only"]);
        assert_eq!(staged, "", "node{}", node + 1);
    }
}

/// trap T20: the files that a checkout removes are not held, wherever git keeps the index.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_checkout_is_not_held_in_a_worktree_a_submodule_or_with_a_split_index() {
    if lacks(&["git"]) {
        return;
    }
    let cluster = Cluster::start_with(1, &["--hold-deletes", "10,1"]);
    let (origin, folder) = (cluster.root().join("origin"), cluster.folder(0));
    git(cluster.root(), &["init", "-q", "-b", "small", "origin"]);
    commit(&origin, "kept", 1);
    git(&origin, &["checkout", "-q", "-b", "large"]);
    let url = origin.to_str().unwrap();
    for layout in ["worktree", "submodule", "split"] {
        // Other contents each time: a file with a copy in the folder is never held.
        for number in 0..30 {
            fs::write(origin.join(number.to_string()), format!("{layout} {number}")).unwrap();
        }
        commit(&origin, "kept", 2);
        let work = folder.join(layout);
        match layout {
            "worktree" => {
                git(folder, &["clone", "-q", "--no-local", "--bare", url, "bare.git"]);
                git(&folder.join("bare.git"), &["worktree", "add", "-q", "../worktree", "large"]);
            }
            "submodule" => {
                git(folder, &["init", "-q"]);
                git(folder, &["-c", "protocol.file.allow=always", "submodule", "add", url, layout]);
            }
            _ => {
                git(folder, &["clone", "-q", "--no-local", url, layout]);
                git(&work, &["update-index", "--split-index"]);
            }
        }
        bring_to_all(&cluster, 0);
        git(&work, &["checkout", "-q", "small"]);
        cluster.await_that(layout, |cluster| {
            cluster.ask(0, "FLUSH").is_ok_and(|answer| answer.starts_with("OK"))
        });
    }
}

/// trap T9: two nodes that are apart push to different branches, and the second packs its refs. With reftable one branch
/// is lost, and the command that `status` shows brings it back. A git before 2.45 has only the format `files`, which
/// loses none; the engine's tests lay out the files of reftable themselves.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn pushes_on_two_nodes_keep_all_branches_or_say_how_to_recover_them() {
    if lacks(&["git"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let mut init = Command::new("git");
    init.args(["init", "-q", "--bare", "--ref-format=reftable"]).arg(cluster.path(0, "r.git"));
    let is_reftable = init.output().unwrap().status.success();
    git(cluster.folder(0), &["init", "-q", "--bare", "r.git"]);
    let work = cluster.root().join("work");
    git(cluster.root(), &["init", "-q", "work"]);
    let push = |cluster: &Cluster, node: usize, branch: &str| {
        commit(&work, branch, 1);
        let to = cluster.path(node, "r.git");
        git(&work, &["push", "-q", to.to_str().unwrap(), &format!("HEAD:refs/heads/{branch}")]);
    };
    push(&cluster, 0, "main");
    // Several blocks of refs, and an annotated tag.
    git(&work, &["tag", "-a", "-m", "tag", "tag"]);
    let many: Vec<_> = (0..150).map(|number| format!("tag:refs/tags/{number}-many")).collect();
    let to = cluster.path(0, "r.git");
    let many = many.iter().map(String::as_str);
    git(&work, &["push", "-q", to.to_str().unwrap()].into_iter().chain(many).collect::<Vec<_>>());
    git(&to, &["pack-refs", "--all"]);
    bring_to_all(&cluster, 0);

    cluster.terminate(1);
    push(&cluster, 0, "one");
    push(&cluster, 1, "two");
    git(&cluster.path(1, "r.git"), &["pack-refs", "--all"]);
    cluster.await_flushed();
    cluster.restart(1);
    cluster.await_flushed();
    cluster.await_converged();
    let status = cluster.status(2).unwrap();
    assert_eq!(status.alarms.len(), usize::from(is_reftable), "{status:?}");
    if is_reftable {
        let line = status.waiting.iter().find(|line| line.starts_with("r.git: 1 update")).unwrap();
        let (tool, address) = (tool_program(), cluster.daemon(2).admin_address());
        let tool = format!("pickbox() {{ '{}' \"$@\" --addr {address}; }}", tool.display());
        let command = line.split('`').nth(1).unwrap();
        run(cluster.folder(2), "sh", &["-c", &format!("{tool}; {command}")]);
        bring_to_all(&cluster, 2);
    }
    for node in 0..3 {
        let repository = cluster.path(node, "r.git");
        assert_eq!(git(&repository, &["branch", "--format=%(refname:short)"]), "main\none\ntwo\n");
        assert_eq!(git(&repository, &["tag"]).lines().count(), 150);
        git(&repository, &["fsck", "--full"]);
        assert_eq!(cluster.status(node).unwrap().alarms, [""; 0]);
    }
}
