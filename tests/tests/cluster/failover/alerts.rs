//! What the admin learns of a takeover, and how many mails an incident causes.

use std::fs;
use std::process::Child;

use pickbox_tests::cluster::{Browser, Cluster, HookRunner, free_pair};
use pickbox_tests::needs::lacks;
use pickbox_types::hook_status::HookState;

use super::pinned::{fill, serve, work};
use super::services::{await_service, own, stop};
use crate::locks::{await_file, finish, start};

const ONCE: [&str; 3] = ["--once-per-cluster", "--quiet-time", "5s"];

/// Starts a hook on a node. It adds each alert to the file `name`, unless the file `broken-NODE` exists.
pub(super) fn alert(cluster: &Cluster, node: usize, name: &str, flags: &[&str]) -> HookRunner {
    let (mut runner, top) = (HookRunner::new(cluster, node), cluster.root().display());
    let script =
        format!(r#"cd {top}; [ ! -e broken-$PICKBOX_NODE ] && printf '%s\f' "$(cat)" >>{name}"#);
    runner.add(&[&[name, "--on-status"], flags, &["--", "sh", "-c", &script]].concat());
    runner.start();
    runner
}

fn alerts_everywhere(cluster: &Cluster) -> [HookRunner; 3] {
    let runners = [0, 1, 2].map(|node| alert(cluster, node, "once", &ONCE));
    cluster.await_that("each hook knows the others", |it| {
        let search = r#"grep -rl '"has_other_hosts":true' hooks-* | wc -l"#;
        finish(start(it, 0, search), 0, "").trim() == "3"
    });
    runners
}

pub(super) fn mails(cluster: &Cluster, name: &str) -> Vec<String> {
    let text = fs::read_to_string(cluster.root().join(name)).unwrap_or_default();
    text.split_terminator('\x0c').map(str::to_owned).collect()
}

/// Waits for a mail whose subject has these words, and returns all mails.
pub(super) fn await_mail(cluster: &Cluster, name: &str, words: &str) -> Vec<String> {
    let has_words = |mail: &String| mail.lines().take(1).any(|it| it.contains(words));
    cluster.await_that(words, |it| mails(it, name).iter().any(has_words));
    mails(cluster, name)
}

/// The service on node3, with standbys on the others.
pub(super) fn service(cluster: &Cluster, flags: &str) -> [Child; 3] {
    let flags = format!("--ttl 4 {flags}");
    let writer = own(cluster, 2, &flags, "exec sleep 600");
    cluster.await_content("app/turns", "2\n");
    let [first, second] = [0, 1].map(|node| own(cluster, node, &flags, "exec sleep 600"));
    await_service(cluster, "node3", &["node1", "node2"]);
    [first, second, writer]
}

pub(super) fn crash(cluster: &mut Cluster, owner: &mut Child) {
    cluster.kill(2);
    owner.kill().unwrap();
    owner.wait().unwrap();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_crash_is_one_alert_that_names_the_takeover_and_one_all_clear() {
    let mut cluster = Cluster::start(3);
    let mut owners = service(&cluster, "");
    let mut runners = alerts_everywhere(&cluster);
    runners[2].kill();
    crash(&mut cluster, &mut owners[2]);
    let first =
        await_mail(&cluster, "once", "DEGRADED (was OK); app moved from node3 to node").remove(0);
    assert!(first.starts_with("Service app is up on node"), "{first}");
    for words in
        ["Cause: node3 stopped answering", "has the data of the cut of 20", "discarded/writer"]
    {
        assert!(first.contains(words), "{first}");
    }
    cluster.restart(2);
    cluster.await_members();
    runners[2].start();
    owners[2] = own(&cluster, 2, "", "exec sleep 600");
    let all = await_mail(&cluster, "once", ": OK (was DEGRADED)");
    assert_eq!(all.len(), 2, "{all:#?}");
    owners.into_iter().rev().for_each(stop);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_hook_without_the_flag_learns_why_a_writer_gave_its_service_up() {
    let cluster = Cluster::start(3);
    let sick = cluster.root().join("sick");
    let owners = service(&cluster, "");
    // With this quiet time, only the takeover is news.
    let runner = alert(&cluster, 0, "each", &["--quiet-time", "1h"]);
    assert_eq!(runner.hook(&["run", "each"]).1, Some(0));
    cluster.assert_prints(0, &["service", "move", "app", "node1"], 0, &[]);
    let [first, second, third] = owners;
    stop(third);
    let check = format!("--check 'test ! -e {}'", sick.display());
    let third = own(&cluster, 2, &check, "touch runs; exec sleep 600");
    await_service(&cluster, "node1", &["node2", "node3"]);
    cluster.assert_prints(0, &["service", "move", "app", "node3"], 0, &[]);
    await_file(&cluster, "runs");
    fs::write(sick, "").unwrap();
    cluster.await_that("the failing check", |it| !it.problems(0).unwrap_or_default().is_empty());
    cluster.assert_prints(0, &["service", "move", "app", "node2"], 0, &[]);
    let all = await_mail(&cluster, "each", "app moved from node3 to node2");
    assert_eq!(all.len(), 2, "{all:#?}");
    assert!(
        all[1].contains("reported: \"its check") && all[1].contains("No writes are missing"),
        "{}",
        all[1]
    );
    [first, third, second].into_iter().for_each(stop);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_stop_on_purpose_waits_and_another_host_sends_what_one_cannot() {
    let mut cluster = Cluster::start(3);
    let _runners = alerts_everywhere(&cluster);
    cluster.terminate(2);
    // The stop began first, so it would have caused the first mail if it counted as much as the pause.
    cluster.await_problems(&[0, 1], &["unreachable,member=node3"]);
    fs::write(cluster.root().join("broken-node1"), "").unwrap();
    assert!(cluster.ask(0, "HOOK ALERTS").unwrap().contains(r#""stopped":["node3"]"#));
    cluster.assert_prints(1, &["pause"], 0, &[]);
    let all = await_mail(&cluster, "once", "on node2: DEGRADED (was OK)");
    assert!(all[0].contains("node2: paused"), "{all:#?}");
    cluster.restart(2);
    cluster.await_that("the return", |it| {
        it.ask(0, "HOOK ALERTS").unwrap().contains(r#""stopped":[]"#)
    });
    assert_eq!(mails(&cluster, "once").len(), 1);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_host_without_a_majority_speaks_for_itself() {
    let mut cluster = Cluster::start(3);
    let mut runners = alerts_everywhere(&cluster);
    for node in [1, 2] {
        runners[node].kill();
        cluster.kill(node);
    }
    await_mail(&cluster, "once", "on node1: NO-QUORUM (was OK)");
    for node in [1, 2] {
        cluster.restart(node);
        runners[node].start();
    }
    assert_eq!(await_mail(&cluster, "once", ": OK (was NO-QUORUM)").len(), 2);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_mass_deletion_in_a_service_is_an_alert_in_both_forms() {
    let cluster = Cluster::start_with(3, &["--hold-deletes=25,1"]);
    let writer = serve(&cluster, 1);
    work(&cluster, 1, &fill("many"));
    let standby = serve(&cluster, 0);
    await_service(&cluster, "node2", &["node1"]);
    let _runners = [alert(&cluster, 0, "once", &ONCE), alert(&cluster, 2, "each", &[])];
    work(&cluster, 1, &format!("mv many {}", cluster.root().join("gone").display()));
    for name in ["once", "each"] {
        let all = await_mail(&cluster, name, "DEGRADED (was OK), new hold");
        assert!(all.concat().contains("the cut before it is pinned"), "{all:#?}");
    }
    stop(standby);
    stop(writer);
}

/// Kills node2, and node3 with the service, so that node1 has no majority.
fn lose_majority(cluster: &mut Cluster, [_, second, third]: &mut [Child; 3]) {
    cluster.kill(1);
    crash(cluster, third);
    second.kill().unwrap();
    second.wait().unwrap();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_host_without_a_majority_does_not_say_that_the_service_runs() {
    let mut cluster = Cluster::start(3);
    let mut owners = service(&cluster, "");
    let mut runner = alert(&cluster, 0, "once", &ONCE);
    lose_majority(&mut cluster, &mut owners);
    let mail = await_mail(&cluster, "once", "NO-QUORUM").pop().unwrap();
    assert!(mail.starts_with("Service app may be down; Pickbox "), "{mail}");
    let (before, _) = mail.split_once("`pickbox recover --folder ").unwrap();
    assert!(before.contains("Only if you have made sure that the missing hosts"), "{mail}");

    // The mail is there before its hook has ended, and the status uses the word "running" for hooks too.
    runner.stop();
    cluster.await_that("the end of the hook", |it| {
        it.status(0).is_some_and(|it| it.nodes[0].hooks()[0].state == HookState::Stopped)
    });
    for command in [&["status"][..], &["service", "list"]] {
        let (text, _) = cluster.pickbox(0, command);
        assert!(text.contains("app may be down: its state is unknown"), "{text}");
        assert!(!text.contains("runs on") && !text.contains("  running"), "{text}");
        let (json, _) = cluster.pickbox(0, &[command, &["--json"]].concat());
        assert!(json.contains("no-majority") && !json.contains(r#""running""#), "{json}");
    }
    let metrics = cluster.daemon(0).monitor("/metrics", "").unwrap().body;
    for line in [r#"running{member="node3""#, r#"standby{member="node1""#] {
        assert!(metrics.contains(&format!(r#"pickbox_service_{line},directory="app"}} 0"#)));
    }
    owners[0].kill().unwrap();
    owners[0].wait().unwrap();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_dashboard_offers_no_move_of_a_service_whose_state_is_unknown() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (port, _) = free_pair();
    let mut cluster = Cluster::start_with(3, &[&format!("--dashboard-port={port}")]);
    let mut owners = service(&cluster, "--check true");
    let browser = Browser::start(&[]);
    let shows = |state: &str, offers_move: bool| {
        browser.await_that(&format!(
            "document.querySelector('#writers .badge')?.textContent === '{state}' \
             && document.body.innerText.includes('Move to') === {offers_move}"
        ));
    };
    browser.open(&format!("http://localhost:{port}/"));
    shows("running", true);

    // The page itself loses its daemon, and finds it again.
    let _ =
        browser.run("window.realFetch = fetch; window.fetch = () => Promise.reject(new Error())");
    shows("unknown", false);
    assert!(!browser.text().contains("is up"));
    let _ = browser.run("window.fetch = realFetch");
    shows("running", true);

    lose_majority(&mut cluster, &mut owners);
    browser.await_text("Service app may be down");
    shows("unknown", false);
    browser.picture("service-unknown-overview");
    browser.await_that("(document.querySelector('a[href^=\"#/service\"]').click(), true)");
    browser.await_text("Its state is unknown, because node1 reaches no majority");
    browser.picture("service-unknown");
    let page = browser.text();
    for words in ["running", "Runs on", "passes", "Move to"] {
        assert!(!page.contains(words), "{page}");
    }
    owners[0].kill().unwrap();
    owners[0].wait().unwrap();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_dashboard_tells_the_story_of_a_service() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (port, _) = free_pair();
    let mut cluster = Cluster::start_with(3, &[&format!("--dashboard-port={port}")]);
    let [first, second, mut third] = service(&cluster, "--check true");
    cluster.assert_prints(0, &["snapshot", "create", "before"], 0, &[]);
    crash(&mut cluster, &mut third);
    let browser = Browser::start(&[]);
    browser.open(&format!("http://localhost:{port}/#/folders"));
    browser.await_that("/Service app is up on node[12]/.test(document.body.innerText)");
    browser.picture("folders-with-service");
    let id = cluster.status(0).unwrap().cluster_id;
    browser.open(&format!("http://localhost:{port}/#/timeline?folder={}", &id[..8]));
    browser.await_text("Service app changed ");
    browser.await_that("!document.querySelector('.timeline').innerText.includes('app/turns')");
    browser.picture("timeline-with-service");
    browser.await_that("(document.querySelector('a[href^=\"#/service\"]').click(), true)");
    for words in [
        "node3 stopped answering",
        "went on from the cut of",
        "passes",
        "Snapshot before",
        "Kept cut",
    ] {
        browser.await_text(words);
    }
    browser.picture("service");
    stop(first);
    stop(second);
}
