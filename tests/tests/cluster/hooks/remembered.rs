//! The cluster remembers the hooks and services of each host. Source of the claims: docs/reference/hooks.md and docs/reference/failover.md.

use std::fs;
use std::path::{Path, PathBuf};

use pickbox_tests::cluster::{Cluster, HookRunner};
use pickbox_types::hook_status::HookStatus;

use super::{add, await_hooks, reported, with_site};
use crate::failover::services::{await_service, own, stop};

const SYNC: [&str; 3] = ["sync", "--hooks", "--timeout=2m"];
const PAGE: &str = "hook-missing,member=node3,hook=page";
const SITE: &str = "hook-missing,member=node3,hook=site";

/// Starts the third node with an empty disk, and waits until all nodes list these problems. None says OK before that.
pub(crate) fn replace_third(cluster: &mut Cluster, problems: &[&str]) {
    cluster.kill(2);
    fs::remove_dir_all(&cluster.daemon(2).state).unwrap();
    fs::remove_dir_all(cluster.folder(2)).unwrap();
    cluster.await_that("it is missed", |it| {
        (0..2).all(|node| it.member(node, "node3").is_some_and(|member| !member.connected))
    });
    cluster.restart(2);
    cluster.await_that(&format!("the problems are {problems:?}"), |cluster| {
        let found = [2, 1, 0].map(|node| cluster.problems(node));
        assert!(!found.iter().flatten().any(Vec::is_empty), "{found:?}");
        found.iter().all(|it| it.as_ref().is_some_and(|ids| ids == problems))
    });
}

/// Adds an alert, and returns its file.
pub(crate) fn add_alert(runner: &HookRunner, name: &str) -> PathBuf {
    let (text, _) = runner.hook(&["add", name, "--json", "--on-status", "--", "true"]);
    serde_json::from_str::<serde_json::Value>(&text).unwrap()["file"].as_str().unwrap().into()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_hooks_of_a_replaced_host_are_missing_until_they_have_run_or_are_given_up() {
    let mut cluster = with_site(3);
    let mut runner = HookRunner::new(&cluster, 2);
    add(&runner, &[], "true", Path::new("sh"));
    add_alert(&runner, "page");
    runner.start();
    await_hooks(&cluster);
    let give_up = ["hook", "remove", "page", "--node", "node3"];
    cluster.assert_prints(0, &give_up, 1, &["still has"]);
    runner.kill();
    fs::remove_dir_all(runner.directory()).unwrap();
    (0..2).for_each(|node| cluster.terminate(node));
    (0..2).for_each(|node| cluster.restart(node));
    cluster.await_members();

    replace_third(&mut cluster, &[PAGE, SITE]);
    cluster.assert_prints(
        0,
        &SYNC,
        1,
        &["hook page is missing", "hook site is missing", "host apply"],
    );
    cluster.assert_prints(0, &["sync", "--hooks", "site"], 1, &["hook site is missing"]);
    cluster.assert_prints(0, &["sync", "--hooks", "other"], 0, &[]);
    cluster.assert_prints(0, &["wait", "--hooks"], 0, &[]);
    cluster.assert_prints(1, &["hook", "list"], 0, &["missing"]);
    for route in ["/ready", "/serving"] {
        cluster.await_that(route, |it| it.daemon(2).monitor(route, "").unwrap().status == 200);
    }

    cluster.assert_prints(0, &give_up, 0, &["no longer expected"]);
    cluster.assert_prints(0, &give_up, 1, &["no such hook"]);
    add(&runner, &[], "true", Path::new("sh"));
    cluster.assert_prints(2, &["status"], 1, &["hook site has not run"]);
    runner.start();
    cluster.assert_prints(0, &SYNC, 0, &[]);
    cluster.await_problems(&[0, 1, 2], &[]);

    runner.kill();
    cluster.assert_prints(0, &["member", "remove", "node3"], 0, &[]);
    cluster.assert_prints(0, &["hook", "remove", "site", "--node", "node3"], 1, &["no such hook"]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn deleting_a_file_removes_a_hook_even_without_a_daemon_but_losing_the_directory_does_not() {
    let mut cluster = with_site(3);
    let mut runner = HookRunner::new(&cluster, 2);
    let [first, second, _] = ["first", "second", "page"].map(|name| add_alert(&runner, name));
    runner.start();
    let await_running = |cluster: &Cluster, count| {
        cluster.await_that("the alerts run", |it| {
            let all = reported(it);
            all.len() == count && all.iter().all(HookStatus::has_run)
        });
    };
    await_running(&cluster, 3);
    fs::remove_file(first).unwrap();
    await_running(&cluster, 2);

    cluster.terminate(2);
    fs::remove_file(second).unwrap();
    runner.stop();
    cluster.restart(2);
    runner.start();
    await_running(&cluster, 1);

    fs::rename(runner.directory(), cluster.root().join("lost")).unwrap();
    runner.stop();
    assert!(cluster.forward_write(2, "after the removals", b"").starts_with("OK"));
    replace_third(&mut cluster, &[PAGE]);
    assert_eq!(runner.hook(&["remove", "page"]).1, Some(0));
    cluster.await_problems(&[0, 1, 2], &[]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn one_standby_of_several_is_missed_although_its_lock_is_still_held() {
    let mut cluster = Cluster::start(3);
    let missing = ["service-missing,member=node3,directory=app"];
    let writer = own(&cluster, 0, "--ttl 60", "sleep 600");
    await_service(&cluster, "node1", &[]);
    let [second, mut third] = [1, 2].map(|node| own(&cluster, node, "", "sleep 600"));
    await_service(&cluster, "node1", &["node2", "node3"]);
    let give_up = |node| ["service", "remove", "app", "--node", node];
    cluster.assert_prints(1, &give_up("node1"), 1, &["runs app"]);
    cluster.assert_prints(1, &give_up("node9"), 1, &["no host"]);
    third.kill().unwrap();
    third.wait().unwrap();

    replace_third(&mut cluster, &missing);
    cluster.assert_prints(1, &["service", "list"], 0, &["is missing", "--node node3"]);
    cluster.assert_prints(2, &["wait", "--hooks", "other"], 0, &[]);
    cluster.assert_prints(2, &["wait", "--hooks", "--timeout=3"], 1, &["lacks a service"]);
    let third = own(&cluster, 2, "", "sleep 600");
    cluster.await_problems(&[0, 1, 2], &[]);

    stop(second);
    cluster.await_problems(&[0, 1, 2], &["service-missing,member=node2,directory=app"]);
    cluster.assert_prints(2, &give_up("node2"), 0, &["no longer expected"]);
    cluster.await_problems(&[0, 1, 2], &[]);
    stop(third);
    stop(writer);
}
