//! The former writer can export its directory as it left it, until the admin accepts the loss.

use std::fs;
use std::path::PathBuf;

use pickbox_tests::cluster::Cluster;
use rustix::process::Signal;

use super::pinned::work;
use super::services::{await_service, own, stop};
use crate::locks::{finish, start};

const SET_ASIDE: &str = "set-aside,member=node1";
/// Runs each file `job`, as the service of [`work`] does.
pub(crate) const SERVICE: &str =
    r#"while sleep 0.05; do [ -e job ] && (cd "$F/app"; sh) <job && rm job; done"#;
/// Files that are recent and old, large and small. The old ones are recorded only as versions of the cluster.
const SENT: &str = "mkdir dir gone; seq 100000 | tee table log >old-large
    for i in deleted renamed private owned dir/inner gone/inner old old-deleted; do echo $i >$i; done
    touch -d 2020-01-01 old*";
/// A change of each kind. Only root can give a file away.
const UNSENT: &str = "echo post >>log; rm -r deleted old-deleted gone; mv renamed new-name; mv dir new-dir
    chmod 600 private; chown 12:34 owned 2>/dev/null; mkdir -m 750 empty; ln -s log link; touch blank; echo new >upload";
/// What the next writer changes.
const LATER: &str = "echo later | tee -a table log old old-large >later; chmod 700 dir; rm private";

/// All names, types, modes, owners, times, targets and contents below a directory.
pub(crate) fn listing(cluster: &Cluster, directory: &str) -> String {
    let script = format!(
        r#"cd "{directory}" && find . -printf '%p %y %m %U:%G %T@ %l\n' | sort && find . -type f | sort | xargs sha256sum"#
    );
    finish(start(cluster, 0, &script), 0, "")
}

fn export(cluster: &Cluster, to: &str, code: i32, expected: &[&str]) {
    let to = cluster.root().join(to);
    let words = ["export", "app", "--lost", "--to", to.to_str().unwrap()];
    cluster.assert_prints(0, &words, code, expected);
}

fn has_problem(cluster: &Cluster, asked: usize) -> Option<bool> {
    Some(cluster.problems(asked)?.iter().any(|it| it == SET_ASIDE))
}

/// The first node misses a takeover by `leave`, and learns of it by `come_back`.
fn lose_writes(leave: impl FnOnce(&mut Cluster), come_back: impl FnOnce(&mut Cluster)) -> Cluster {
    let mut cluster = Cluster::start(3);
    let mut first = own(&cluster, 0, "--ttl 10 --max-pause 3s", SERVICE);
    work(&cluster, 0, SENT);
    let second = own(&cluster, 1, "--ttl 10 --max-pause 3s", SERVICE);
    await_service(&cluster, "node1", &["node2"]);
    export(&cluster, "early", 1, &["has no data of app from before a takeover"]);
    leave(&mut cluster);
    cluster
        .await_that("the takeover", |it| it.read(1, "app/turns").is_some_and(|it| it == b"0\n1\n"));
    // Its supervisor ends with the lock.
    first.wait().unwrap();
    finish(start(&cluster, 0, &format!(r#"cd "$F/app"; {UNSENT}"#)), 0, "");
    let left = listing(&cluster, "$F/app");
    come_back(&mut cluster);
    cluster.await_that("the problem", |it| has_problem(it, 1) == Some(true));
    cluster.await_converged();
    let commands = ["pickbox export app --lost --to DIR", "pickbox approve app --lost"];
    cluster.assert_prints(1, &["status"], 1, &commands);
    export(&cluster, "whole", 0, &[]);
    assert_eq!(listing(&cluster, "whole"), left);
    stop(second);
    cluster
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_host_that_was_dead_exports_its_directory_as_it_left_it_until_the_loss_is_accepted() {
    let come_back = |cluster: &mut Cluster| {
        work(cluster, 1, LATER);
        cluster.restart(0);
    };
    let cluster = lose_writes(|it| it.kill(0), come_back);
    cluster.assert_prints(1, &["approve", "app", "--lost"], 0, &["nothing was deleted"]);
    assert_eq!(has_problem(&cluster, 0), Some(true));
    cluster.assert_prints(0, &["approve", "app", "--lost"], 0, &["are deleted on node1"]);
    cluster.await_that("the end of the problem", |it| has_problem(it, 0) == Some(false));
    export(&cluster, "late", 1, &["cannot be had any more"]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_host_that_was_frozen_exports_it_too_and_fails_once_a_kept_file_is_overwritten() {
    let come_back = |cluster: &mut Cluster| {
        work(cluster, 1, LATER);
        cluster.daemon(0).signal(Signal::CONT);
    };
    let cluster = lose_writes(|it| it.daemon(0).freeze(), come_back);
    let mut records = fs::read_dir(cluster.daemon(0).state.join("discarded/turns")).unwrap();
    let kept = fs::read_dir(records.next().unwrap().unwrap().path()).unwrap();
    let is_log = |path: &PathBuf| fs::read(path).unwrap().ends_with(b"100000\npost\n");
    let log = kept.map(|it| it.unwrap().path()).find(is_log);
    fs::write(log.unwrap(), "spoilt").unwrap();
    export(&cluster, "partial", 1, &["content is gone: app/log", "cannot be had whole"]);
    assert!(!cluster.root().join("partial/log").exists());
}
