//! Extended attributes that a move would drop are named.

use rustix::fs::{XattrFlags, lremovexattr, lsetxattr};

use pickbox_admin::problems::Problem;
use pickbox_tests::cluster::Cluster;
use pickbox_tests::needs::{ROOT, lacks};

use super::pinned::{serve, work};
use super::services::{await_service, own, stop};

const NTACL: &str = "security.NTACL";

fn set(cluster: &Cluster, node: usize, path: &str, name: &str) {
    lsetxattr(cluster.path(node, path), name, b"deny-guests", XattrFlags::empty()).unwrap();
}

fn problems(cluster: &Cluster, node: usize) -> Vec<Problem> {
    let reasons = cluster.status(node).into_iter().flat_map(|it| it.reasons);
    reasons.filter(|it| it.kind.word() == "long-acl").collect()
}

/// Waits until a host that is not the first writer reports one problem, with these words.
fn await_problem(cluster: &Cluster, words: &[&str]) {
    let has_words = |it: &Problem| words.iter().all(|word| it.to_string().contains(word));
    cluster
        .await_that(&words.join(", "), |it| matches!(&problems(it, 2)[..], [it] if has_words(it)));
}

fn await_no_problem(cluster: &Cluster) {
    cluster.await_that("the end of the problem", |it| {
        it.status(2).is_some() && problems(it, 2).is_empty()
    });
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_problem_follows_the_attributes_of_files_and_directories_with_cuts_and_without() {
    if lacks(&[ROOT]) {
        return;
    }
    for flags in ["--ttl 60", "--ttl 60 --no-cuts"] {
        let cluster = Cluster::start(3);
        let files = r#"cd "$F/app"; mkdir -p share/deep; echo local >.pickboxignore; touch local labelled
            ln -s share link; echo figures >share/deep/payroll; exec sleep 600"#;
        let owner = own(&cluster, 0, flags, files);
        cluster.await_content("app/share/deep/payroll", "figures\n");
        set(&cluster, 0, "app/local", "security.ignored");
        set(&cluster, 0, "app/labelled", "security.SMACK64EXEC");
        for path in ["app", "app/share", "app/link", "app/share/deep/payroll"] {
            set(&cluster, 0, path, NTACL);
            await_problem(&cluster, &["drops them: security.NTACL. ", &format!("on {path})")]);
            lremovexattr(cluster.path(0, path), NTACL).unwrap();
            await_no_problem(&cluster);
        }
        // Only the renaming of its directory brings it into the service.
        std::fs::create_dir(cluster.path(0, "outside")).unwrap();
        std::fs::write(cluster.path(0, "outside/report"), "text").unwrap();
        set(&cluster, 0, "outside/report", NTACL);
        cluster.assert_prints(0, &["flush"], 0, &[]);
        for [from, to] in [["outside", "app/inside"], ["app/inside", "app/renamed"]] {
            std::fs::rename(cluster.path(0, from), cluster.path(0, to)).unwrap();
            await_problem(&cluster, &[&format!("on {to}/report)")]);
        }
        cluster.assert_prints(1, &["rule", "set", "/app/renamed", "attributes=drop"], 0, &[]);
        await_no_problem(&cluster);
        cluster.assert_prints(1, &["rule", "unset", "/app/renamed"], 0, &[]);
        await_problem(&cluster, &[NTACL]);
        std::fs::remove_dir_all(cluster.path(0, "app/renamed")).unwrap();
        await_no_problem(&cluster);
        stop(owner);
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_problem_outlasts_a_move_and_restarts_until_the_admin_ends_it() {
    if lacks(&[ROOT]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let first = serve(&cluster, 0);
    work(&cluster, 0, "echo figures >payroll");
    let second = serve(&cluster, 1);
    await_service(&cluster, "node1", &["node2"]);
    set(&cluster, 0, "app/payroll", NTACL);
    cluster.assert_prints(2, &["service", "move", "app", "node2"], 0, &[]);
    work(&cluster, 1, "echo more >>payroll");
    cluster.await_content("app/payroll", "figures\nmore\n");
    for node in [0, 2] {
        cluster.terminate(node);
        cluster.restart(node);
    }
    await_problem(&cluster, &["has run without", "on node1", NTACL, "service start app"]);
    cluster.assert_prints(2, &["service", "start", "app"], 0, &[]);
    await_no_problem(&cluster);

    set(&cluster, 1, "app/payroll", NTACL);
    await_problem(&cluster, &["node2: ", "rule set /app attributes=drop"]);
    cluster.assert_prints(2, &["rule", "set", "/app", "attributes=drop"], 0, &[]);
    await_service(&cluster, "node2", &["node1"]);
    cluster.assert_prints(2, &["service", "move", "app", "node1"], 0, &[]);
    cluster.await_agreement();
    assert_eq!([0, 1, 2].map(|node| problems(&cluster, node).len()), [0; 3]);
    stop(first);
    stop(second);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn attributes_are_reported_also_for_files_that_were_there_before_the_service() {
    if lacks(&[ROOT]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    std::fs::create_dir(cluster.path(0, "app")).unwrap();
    std::fs::write(cluster.path(0, "app/payroll"), "figures").unwrap();
    set(&cluster, 0, "app/payroll", NTACL);
    let owner = serve(&cluster, 0);
    await_problem(&cluster, &[NTACL]);
    cluster.terminate(0);
    cluster.restart(0);
    await_problem(&cluster, &[NTACL]);
    stop(owner);
}
