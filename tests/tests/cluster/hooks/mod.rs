//! `pickbox run` and `pickbox hook`, with real daemons and runners.

mod all_folders;
mod copies;
mod hook_reports;
mod leaving;
pub(crate) mod remembered;
mod through_links;

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};

use pickbox_tests::cluster::{Cluster, HookRunner, differences, env_number, read_whole_tree};
use pickbox_types::hook_status::{HookStatus, HookStep};
use serde_json::Value;

/// Appends standard input and an empty line to the file that is its first argument.
const RECORD: &str = r#"{ cat; echo; } >"$0.new" && cat "$0.new" >>"$0""#;

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// The standard input of each run that [`RECORD`] has seen.
fn runs(file: &Path) -> Vec<String> {
    let all = fs::read_to_string(file).unwrap_or_default();
    all.split_terminator("\n\n").map(str::to_owned).collect()
}

/// The paths that the runs after the first one got.
fn paths_after_first(file: &Path) -> BTreeSet<String> {
    runs(file).iter().skip(1).flat_map(|run| run.lines()).map(str::to_owned).collect()
}

fn lines(file: &Path) -> Vec<String> {
    fs::read_to_string(file).unwrap_or_default().lines().map(str::to_owned).collect()
}

/// A cluster whose folder has the directory `site` with one file.
fn with_site(count: usize) -> Cluster {
    let cluster = Cluster::start(count);
    fs::create_dir(cluster.path(0, "site")).unwrap();
    cluster.write(0, "site/conf", "good 0");
    cluster.await_content("site/conf", "good 0");
    cluster
}

/// Adds a hook on `site` that runs a script, with `file` as its `$0`.
fn add(runner: &HookRunner, flags: &[&str], script: &str, file: &Path) {
    let start = ["site", "--on", "site", "--quiet-time", "50ms"];
    runner.add(&[&start, flags, &["--", "sh", "-c", script, text(file)]].concat());
}

/// Commits the changes of the first node, and waits for all hooks. Returns the output and whether they succeeded.
fn wait_for_hooks(cluster: &Cluster) -> (String, bool) {
    cluster.assert_prints(0, &["flush", "site", "--timeout=2m"], 0, &[]);
    let (text, code) = cluster.pickbox(0, &["wait", "site", "--all", "--hooks", "--timeout=2m"]);
    (text, code == Some(0))
}

#[track_caller]
fn await_hooks(cluster: &Cluster) {
    let (text, is_done) = wait_for_hooks(cluster);
    assert!(is_done, "{text}");
}

/// Gives `site/conf` this content in one step.
fn deploy(cluster: &Cluster, content: &str) {
    assert!(cluster.forward_write(0, "site/conf", content.as_bytes()).starts_with("OK"));
}

/// The hooks of all nodes, as the first one knows them.
fn reported(cluster: &Cluster) -> Vec<HookStatus> {
    let nodes = cluster.status(0).unwrap().nodes.into_iter();
    nodes.filter_map(|node| node.vitals).flat_map(|vitals| vitals.hooks).collect()
}

fn conf(link: &Path) -> String {
    fs::read_to_string(link.join("conf")).unwrap()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn changes_are_run_as_data_and_none_is_forgotten_across_kills() {
    let mut cluster = with_site(1);
    let (mut runner, record) = (HookRunner::new(&cluster, 0), cluster.root().join("record"));
    add(&runner, &[], RECORD, &record);
    runner.start();
    await_hooks(&cluster);
    cluster.write(0, "elsewhere", "");
    await_hooks(&cluster);
    assert_eq!(runs(&record), ["site"]);

    runner.kill();
    cluster.write(0, "site/$(touch x) a\nb", "");
    fs::rename(cluster.path(0, "site/conf"), cluster.path(0, "site/moved")).unwrap();
    cluster.await_flushed();
    cluster.kill(0);
    runner.start();
    cluster.restart(0);
    cluster.await_that("three paths are run", |_| paths_after_first(&record).len() == 3);
    let expected = ["site/$(touch x) a\\nb", "site/conf", "site/moved"].map(str::to_owned);
    assert_eq!(paths_after_first(&record), expected.into());

    await_hooks(&cluster);
    let before = runs(&record).len();
    runner.stop();
    runner.start();
    let (printed, code) = runner.hook(&["run", "site"]);
    assert!(code == Some(0) && printed.contains("by request"), "{printed}");
    assert_eq!(runs(&record)[before..], ["site"], "a restart without a change is no run");
    runner.stop();
    assert_eq!(runner.hook(&["run", "site"]).1, Some(0), "it needs no runner");
    let log: Value = serde_json::from_str(&runner.hook(&["log", "site", "--json"]).0).unwrap();
    assert_eq!(log.as_array().unwrap().len(), before + 2);

    let (listed, _) = runner.hook(&["list"]);
    assert!(
        listed.contains("node1") && listed.contains("site on this host: --on site"),
        "{listed}"
    );
    assert_eq!(runner.hook(&["add", "site", "--on", ".", "--", "true"]).1, Some(1));
    assert_eq!(runner.hook(&["remove", "site"]).1, Some(0));
    assert!(reported(&cluster).is_empty());
    assert_eq!(runner.hook(&["remove", "site"]).1, Some(1));
}

/// `make test-cluster T=a_large_copy FILES=10000` has the full size.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_large_copy_causes_at_most_three_runs() {
    let (cluster, count) = (with_site(2), env_number("FILES", 2_000));
    let (runner, record) = (HookRunner::new(&cluster, 1), cluster.root().join("record"));
    let mut command = runner.command();
    command.args([
        "run",
        "site",
        "--addr",
        runner.address(),
        "--",
        "sh",
        "-c",
        RECORD,
        text(&record),
    ]);
    let mut run = KilledAtEnd(command.env("XDG_STATE_HOME", cluster.root()).spawn().unwrap());
    cluster.await_that("the first run", |_| runs(&record).len() == 1);
    for number in 0..count {
        cluster.write(0, &format!("site/{number}"), number.to_string());
    }
    await_hooks(&cluster);
    let (runs, paths) = (runs(&record).len() - 1, paths_after_first(&record).len());
    println!("{count} files, {runs} runs");
    assert!(runs <= 3 && paths == count, "{runs} runs for {paths} paths");
    assert!(!command.output().unwrap().status.success(), "a second one would overlap");
    assert_eq!(run.0.try_wait().unwrap(), None);
}

struct KilledAtEnd(Child);

impl Drop for KilledAtEnd {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_command_is_ended_by_its_timeout_and_with_its_runner() {
    let cluster = with_site(1);
    let (mut runner, pids) = (HookRunner::new(&cluster, 0), cluster.root().join("pids"));
    // Each run leaves a child that hangs, and notes whether one of an earlier run is still alive.
    let script = r#"touch "$0"; while read -r pid; do
            ! grep -qs '^State:.[^ZX]' "/proc/$pid/status" || touch "$0.overlap"; done <"$0"
        [ ! -e "$0.cured" ] || exit 0
        sleep 600 & echo $! >>"$0"; echo waiting for the database >&2; wait"#;
    add(&runner, &[], script, &pids);
    runner.start();
    for count in 1..=2 {
        cluster.await_that("a run hangs", |_| lines(&pids).len() == count);
        runner.kill();
        if count == 2 {
            add(&runner, &["--timeout", "1s", "--replace"], script, &pids);
        }
        runner.start();
    }
    let (printed, is_done) = wait_for_hooks(&cluster);
    assert!(!is_done && printed.contains("took longer than 1s"), "{printed}");
    cluster.assert_prints(0, &["status"], 1, &["hook site "]);
    fs::write(pids.with_extension("cured"), "").unwrap();
    cluster.await_that("a retry succeeds", |it| reported(it)[0].done_index > 0);
    assert!(!pids.with_extension("overlap").exists());
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn only_a_checked_tree_becomes_active_even_on_a_host_that_missed_it() {
    let cluster = with_site(2);
    let (mut runner, seen) = (HookRunner::new(&cluster, 1), cluster.root().join("seen"));
    let link = cluster.root().join("etc/live");
    let check = "grep -q good {}/conf || { echo syntax error in {}/conf; false; }";
    let script = r#"cat "$PICKBOX_TREE/conf" >>"$0"; echo >>"$0""#;
    // A file that is stuck elsewhere delays nothing.
    assert!(Command::new("mkfifo").arg(cluster.path(1, "stuck")).status().unwrap().success());
    cluster.write(0, "stuck", "");
    cluster.await_that("it is stuck", |it| it.status(1).unwrap().pending_parts.blocked == 1);
    add(&runner, &["--copy-to", text(&link), "--check", check], script, &seen);
    runner.start();
    cluster.write(0, "site/key", "secret");
    fs::set_permissions(cluster.path(0, "site/key"), fs::Permissions::from_mode(0o600)).unwrap();
    await_hooks(&cluster);
    let active: PathBuf = link.canonicalize().unwrap();
    let found = differences(&read_whole_tree(&active), &read_whole_tree(&cluster.path(0, "site")));
    assert!(found.is_empty(), "{found:?}");

    deploy(&cluster, "bad 1");
    let (printed, is_done) = wait_for_hooks(&cluster);
    assert!(!is_done && printed.contains("node2") && printed.contains("syntax error"), "{printed}");
    assert_eq!(conf(&link), "good 0");

    runner.kill();
    for content in ["good 2", "bad 3", "bad 4"] {
        deploy(&cluster, content);
        cluster.await_content("site/conf", content);
        // Each of them is a burst of its own.
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    runner.start();
    cluster.await_that("the good tree is run", |_| lines(&seen).contains(&"good 2".to_owned()));
    assert!(!wait_for_hooks(&cluster).1);

    fs::remove_dir_all(cluster.path(0, "site")).unwrap();
    cluster.await_that("the copy fails", |it| {
        reported(it)[0].failure.as_ref().is_some_and(|failure| failure.step == HookStep::Copy)
    });
    assert_eq!(conf(&link), "good 2");
    assert!(lines(&seen).iter().all(|line| line.starts_with("good")));
    assert!(fs::read_dir(link.with_file_name(".live.trees")).unwrap().count() <= 3);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_failing_command_stops_at_the_first_host() {
    let cluster = with_site(3);
    let (tried, links) = (
        cluster.root().join("tried"),
        [0, 1, 2].map(|it| cluster.root().join(format!("live{it}"))),
    );
    // A directory that exists shows that another host is running the command.
    let script = r#"mkdir "$0.busy" || echo overlap >>"$0"; sleep 0.05; rmdir "$0.busy"
        grep -q good "$PICKBOX_TREE/conf" || { echo "$PICKBOX_TREE" >>"$0"; echo cannot bind; false; }"#;
    let _runners = [0, 1, 2].map(|node| {
        let mut runner = HookRunner::new(&cluster, node);
        add(&runner, &["--copy-to", text(&links[node]), "--one-at-a-time"], script, &tried);
        runner.start();
        runner
    });
    await_hooks(&cluster);
    deploy(&cluster, "bad 1");
    let (printed, is_done) = wait_for_hooks(&cluster);
    assert!(!is_done && printed.contains("cannot bind"), "{printed}");
    cluster.await_that("a retry, and two hosts that know why they wait", |it| {
        let steps = reported(it).into_iter().filter_map(|hook| Some(hook.failure?.step));
        lines(&tried).len() >= 2 && steps.filter(|step| *step == HookStep::Turn).count() == 2
    });
    cluster.await_that("the first host has gone back", |_| {
        links.iter().all(|it| conf(it) == "good 0")
    });
    deploy(&cluster, "good 2");
    await_hooks(&cluster);
    assert_eq!(links.each_ref().map(|link| conf(link)), ["good 2"; 3]);
    let mut hosts = lines(&tried);
    hosts.dedup();
    assert_eq!(hosts.len(), 1, "{hosts:?}");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_runner_that_was_killed_during_a_retry_goes_back_to_the_good_tree() {
    let mut cluster = with_site(1);
    let (mut runner, tried) = (HookRunner::new(&cluster, 0), cluster.root().join("tried"));
    let link = cluster.root().join("live");
    let script = r#"grep -q good "$PICKBOX_TREE/conf" && exit
        [ ! -e "$0" ] || { touch "$0.again"; sleep 600; }; touch "$0"; false"#;
    add(&runner, &["--copy-to", text(&link)], script, &tried);
    runner.start();
    await_hooks(&cluster);
    deploy(&cluster, "bad 1");
    cluster.await_that("the retry hangs", |_| tried.with_extension("again").exists());
    runner.kill();
    cluster.kill(0);
    assert_eq!(conf(&link), "bad 1");
    runner.start();
    cluster.await_that("the link is back without the daemon", |_| conf(&link) == "good 0");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn progress_in_another_cluster_does_not_count() {
    let cluster = with_site(1);
    let (mut runner, broken) = (HookRunner::new(&cluster, 0), cluster.root().join("broken"));
    add(&runner, &[], r#"[ ! -e "$0" ]"#, &broken);
    runner.start();
    await_hooks(&cluster);
    runner.stop();
    let group = fs::read_dir(runner.directory().join("state")).unwrap().next().unwrap().unwrap();
    let file = group.path().join("site/state.json");
    let mut state: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    (state["cluster_id"], state["done_index"]) = ("former".into(), 50_000.into());
    fs::write(file, state.to_string()).unwrap();
    fs::write(&broken, "").unwrap();
    runner.start();
    cluster.await_that("it runs again", |it| reported(it)[0].failure.is_some());
    assert_eq!(reported(&cluster)[0].done_index, 0);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_hook_that_triggers_itself_is_noticed() {
    let cluster = with_site(1);
    let mut runner = HookRunner::new(&cluster, 0);
    add(&runner, &[], r#"echo again >>"$PICKBOX_TREE/stamp""#, Path::new("sh"));
    runner.start();
    cluster.await_that("the loop is noticed", |it| reported(it)[0].is_looping);
    cluster.assert_prints(0, &["status"], 1, &["hook site "]);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_status_hook_hears_of_conflicts_and_of_a_lost_node() {
    let mut cluster = with_site(3);
    let (mut runner, record) = (HookRunner::new(&cluster, 0), cluster.root().join("record"));
    let script = r#"cat >>"$0.text"; echo "$PICKBOX_VERDICT: $PICKBOX_EVENTS" >>"$0""#;
    runner.add(&[
        "page",
        "--on-status",
        "--quiet-time=100ms",
        "--",
        "sh",
        "-c",
        script,
        text(&record),
    ]);
    runner.start();
    let await_last = |cluster: &Cluster, verdict: &str| {
        cluster.await_that(verdict, |_| {
            lines(&record).last().is_some_and(|it| it.starts_with(verdict))
        });
    };
    cluster
        .make_conflicts(&["site/conf"], |node, path| cluster.write(node, path, node.to_string()));
    cluster.await_that("the conflict", |_| lines(&record).iter().any(|it| it.contains("conflict")));
    await_last(&cluster, "ok");
    cluster.kill(2);
    await_last(&cluster, "degraded: verdict");
    cluster.await_that("the reason", |_| {
        lines(&record.with_extension("text")).iter().any(|line| line.contains("node3: "))
    });
    cluster.kill(0);
    await_last(&cluster, "unreachable: verdict");
    assert_eq!(lines(&record).iter().filter(|line| line.contains("conflict")).count(), 1);
}
