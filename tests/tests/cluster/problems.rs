//! The list of problems, with real daemons, mirrors and runners. Source of the claims: docs/reference/problems.md.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use pickbox_tests::cluster::{Cluster, HookRunner, MirrorProcess, Signal};

const WAIT: [&str; 4] = ["wait", "--hooks", "--mirrors", "--timeout=2m"];

fn with_site(flags: &[&str]) -> Cluster {
    let cluster = Cluster::start_with(1, flags);
    fs::create_dir(cluster.path(0, "site")).unwrap();
    cluster.write(0, "site/conf", "one");
    cluster.await_flushed();
    cluster
}

/// Waits until there are exactly so many problems, whose identities begin like this.
fn await_problems(cluster: &Cluster, wanted: &[&str]) {
    cluster.await_that(&format!("the problems are {wanted:?}"), |cluster| {
        let Some(report) = cluster.status(0) else { return false };
        let ids = report.reasons.iter().map(|problem| problem.id().to_string());
        ids.len() == wanted.len() && ids.zip(wanted).all(|(id, start)| id.starts_with(start))
    });
}

/// Writes the file of a hook in one step, as configuration management does.
fn define(runner: &HookRunner, name: &str, content: impl AsRef<[u8]>) {
    let (directory, draft) = (runner.directory(), runner.directory().join("draft"));
    fs::create_dir_all(directory).unwrap();
    fs::write(&draft, content).unwrap();
    for path in [directory, &draft] {
        fs::set_permissions(path, fs::Permissions::from_mode(0o700)).unwrap();
    }
    fs::rename(draft, directory.join(format!("{name}.toml"))).unwrap();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_hook_file_that_cannot_be_used_is_a_problem_until_it_is_corrected_or_deleted() {
    let cluster = with_site(&[]);
    let mut runner = HookRunner::new(&cluster, 0);
    let (folder, addr) = (cluster.folder(0).display(), runner.address());
    let good = format!(
        "folder = '{folder}'\naddr = '{addr}'\non = '.'\ncommand = ['true']\nquiet-time = 0\n"
    );
    define(&runner, "app", format!("{good}check = 'unclosed"));
    runner.start();
    await_problems(&cluster, &["hook-invalid,member=node1,hook=app"]);
    cluster.assert_prints(0, &WAIT, 1, &["hook app cannot run", "line 6"]);

    define(&runner, "app", &good);
    await_problems(&cluster, &[]);
    cluster.assert_prints(0, &WAIT, 0, &[]);

    define(&runner, "app", b"\xff");
    define(&runner, "example.org", &good);
    await_problems(
        &cluster,
        &["hook-invalid,member=node1,hook=app", "hook-invalid,member=node1,hook=example_org-"],
    );
    cluster.assert_prints(0, &WAIT, 1, &["UTF-8", "rename it"]);
    assert_eq!(runner.hook(&["remove", "app"]).1, Some(0));
    fs::remove_file(runner.directory().join("example.org.toml")).unwrap();
    await_problems(&cluster, &[]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_broken_link_is_repaired_or_is_a_problem() {
    let cluster = with_site(&[]);
    let (mut runner, link) = (HookRunner::new(&cluster, 0), cluster.root().join("live"));
    runner.add(&[
        "app",
        "--on=site",
        "--quiet-time=50ms",
        "--copy-to",
        link.to_str().unwrap(),
        "--",
        "true",
    ]);
    runner.start();
    let parts = [link.clone(), link.join("conf"), cluster.root().join(".live.trees")];
    for (runs, part) in (1..).zip(parts) {
        cluster.await_that("the run has ended", |it| {
            it.status(0).is_some_and(|it| it.nodes[0].hooks().iter().any(|hook| hook.runs == runs))
        });
        fs::rename(part, cluster.root().join(format!("removed-{runs}"))).unwrap();
        cluster.await_that("the link is repaired", |_| link.join("conf").exists());
    }
    await_problems(&cluster, &[]);
    fs::rename(cluster.root().join("removed-2"), &link).unwrap();
    await_problems(&cluster, &["hook-failed", "hook-link-broken,member=node1,hook=app"]);
    cluster.assert_prints(0, &WAIT, 1, &["something else is there"]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn each_problem_of_a_mirror_is_announced_once_and_leaves_the_member_in_service() {
    let cluster = with_site(&["--mirror-timeout=1s"]);
    let mut mirror = MirrorProcess::new(&cluster, "edge", "site");
    mirror.start(&[]);
    mirror.await_equal_to(&cluster, &cluster.path(0, "site"));
    await_problems(&cluster, &[]);
    let (mut pager, record) = (HookRunner::new(&cluster, 0), cluster.root().join("record"));
    let command = ["sh", "-c", r#"echo "$PICKBOX_NEW_PROBLEMS" >>"$0""#, record.to_str().unwrap()];
    pager.add(&[["page", "--on-status", "--quiet-time=100ms", "--"], command].concat());
    pager.start();
    let count = |id: &str| fs::read_to_string(&record).unwrap_or_default().matches(id).count();

    let mut runner = HookRunner::of_mirror(&mirror);
    runner.start();
    for name in ["first", "second"] {
        define(&runner, name, format!("addr = '{}'", runner.address()));
        cluster.await_that(name, |_| count(&format!("hook-invalid,mirror=edge,hook={name}")) > 0);
    }
    cluster.assert_prints(0, &WAIT, 1, &["missing field"]);
    mirror.end(Signal::KILL);
    cluster.await_that("the absence", |_| count("mirror-offline,mirror=edge") > 0);
    assert_eq!(count("hook-invalid"), 2);
    let get = |path| cluster.daemon(0).monitor(path, "").unwrap();
    assert!(get("/metrics").body.contains("kind=\"mirror-offline\",mirror=\"edge\"} 1\n"));
    assert_eq!([get("/ready").status, get("/serving").status], [200; 2]);
    cluster.assert_prints(0, &["mirrors", "revoke", "edge"], 0, &[]);
    await_problems(&cluster, &[]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_command_does_not_run_if_the_folder_is_lost_during_its_check() {
    let cluster = with_site(&[]);
    let mut runner = HookRunner::new(&cluster, 0);
    let [checking, ran] = ["checking", "ran"].map(|name| cluster.root().join(name));
    let check = format!("touch '{0}'; while [ -e '{0}' ]; do sleep 0.1; done", checking.display());
    let flags = ["app", "--on=site", "--quiet-time=50ms", "--check", &check];
    runner.add(&[&flags[..], &["--", "touch", ran.to_str().unwrap()]].concat());
    runner.start();
    cluster.await_that("the check runs", |_| checking.exists());
    fs::rename(cluster.folder(0), cluster.root().join("moved")).unwrap();
    await_problems(&cluster, &["folder-missing", "blocked"]);
    fs::remove_file(checking).unwrap();
    await_problems(&cluster, &["folder-missing", "blocked", "hook-failed"]);
    let done_index = cluster.status(0).unwrap().nodes[0].hooks()[0].done_index;
    assert_eq!((ran.exists(), done_index), (false, 0));
}
