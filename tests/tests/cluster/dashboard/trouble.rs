//! What the page tells an admin: problems, hooks, held files, and how to add a host.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

use pickbox_tests::cluster::{Browser, Cluster, HookRunner, env_number, tool_program};
use pickbox_tests::needs::lacks;
use serde_json::{Value, json};

use super::{
    ENTER, HOLD, NASTY, assert_unharmed, await_texts, cluster, confirm, open, press, put, texts,
};
use crate::failover::pinned::{fill, serve, work};
use crate::failover::services::stop;
use crate::hooks::remembered::{add_alert, replace_third};

/// Runs the command of the page that begins so, outside the folder.
fn paste(cluster: &Cluster, browser: &Browser, start: &str) {
    browser.await_text(start);
    let command = texts(browser, "code").into_iter().find(|it| it.starts_with(start)).unwrap();
    let line = command.replacen("pickbox", "\"$0\"", 1);
    let mut shell = Command::new("sh");
    let output = shell.args(["-c", &line]).arg(tool_program()).current_dir(cluster.root()).output();
    assert!(output.as_ref().unwrap().status.success(), "{command}: {output:?}");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_problem_is_one_line_and_a_repaired_hook_is_ok() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (cluster, port) = cluster(HOLD);
    let browser = open(port);
    let report = |runs: u32, failure: Value| {
        let hook = json!({ "name": "reload", "path": "", "state": "idle", "runs": runs, "failures": 6,
            "last_run_ms": 1, "failure": failure });
        assert_eq!(cluster.ask(1, &format!("HOOK SET {hook}")).unwrap(), "OK noted");
    };
    let failure = |text: &str| json!({ "step": "command", "index": 1, "count": 6, "text": text });
    report(6, failure("a typo"));
    await_texts(&browser, "#hooks .badge", &["failed"]);
    browser.await_text("pickbox hook log reload");
    let text = browser.text();
    assert!(!text.contains('`') && !text.contains("a typo"), "{text}");
    assert_eq!(browser.run("return document.querySelector('#reasons li').offsetHeight < 30"), true);

    // The details stay open and focused while they change, and while another problem comes.
    let _ = browser.run("document.querySelector('#reasons summary').focus()");
    browser.type_keys(ENTER);
    browser.await_text("a typo");
    cluster.assert_prints(0, &["pause"], 0, &[]);
    report(7, failure("no file `x`"));
    browser.await_text("no file `x`");
    browser.await_text("Replication is paused");
    assert_unharmed(&browser);
    paste(&cluster, &browser, "pickbox resume");
    assert_eq!(browser.run("return document.activeElement.tagName"), "SUMMARY");

    report(8, Value::Null);
    await_texts(&browser, "#hooks .badge, #hooks td.sub", &["OK", "8 runs, 6 earlier failures"]);
    await_texts(&browser, "#reasons li", &[]);
    assert_unharmed(&browser);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_hook_of_a_replaced_host_is_shown_as_missing() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (mut cluster, port) = cluster(HOLD);
    let mut runner = HookRunner::new(&cluster, 2);
    add_alert(&runner, "page");
    runner.start();
    let browser = open(port);
    browser.await_text("the status");
    cluster.assert_prints(2, &["sync", "--hooks"], 0, &[]);
    runner.kill();
    replace_third(&mut cluster, &["hook-missing,member=node3,hook=page"]);
    await_texts(&browser, "#hooks .badge", &["missing"]);
    browser.await_text("Hook page is missing");
    browser.picture("missing-hook");
    assert_unharmed(&browser);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn all_files_that_another_host_holds_are_listed_in_pages() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (cluster, port) = cluster(HOLD);
    let count = env_number("FILES", 600);
    let paths: Vec<String> = (0..count).map(|number| format!("many/f{number:06}")).collect();
    paths.chunks(100).for_each(|some| put(&cluster, 0, some, ""));
    cluster.await_converged();
    fs::write(cluster.path(1, "many").join(OsStr::from_bytes(NASTY)), "odd content").unwrap();
    cluster.await_converged();
    fs::rename(cluster.path(1, "many"), cluster.root().join("lost")).unwrap();
    let browser = open(port);
    press(&browser, "Review the files");
    browser.await_text(" and 1 directory deleted");
    press(&browser, "List all ");
    let mut listed = Vec::new();
    loop {
        browser.await_that("!document.querySelector('[aria-busy]')");
        listed.extend(texts(&browser, "#held-files li"));
        if !browser.text().contains("Next page") {
            break;
        }
        press(&browser, "Next page");
    }
    assert_eq!(listed[1..], paths);

    let _ = browser.run("document.querySelector('#search').focus()");
    browser.type_keys(&format!("$(ID){ENTER}"));
    await_texts(&browser, "#held-files li", &[&listed[0]]);
    press(&browser, "many/--x");
    browser.await_text("odd content");
    cluster.assert_prints(1, &["approve", "--all"], 0, &[]);
    let _ = browser.run("history.back()");
    browser.await_that("document.querySelector('[role=alert]')");
    assert!(!browser.text().contains('`'), "{}", browser.text());
    assert_unharmed(&browser);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_cuts_of_a_service_share_rows_and_a_pinned_one_lists_its_files() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (cluster, port) = cluster("--hold-deletes=25,1");
    let owner = serve(&cluster, 1);
    work(&cluster, 1, &fill("many"));
    let cut = |round: u32| work(&cluster, 1, &format!("echo {round} | tee rows >wal"));
    cut(0);
    put(&cluster, 2, ["before"], "");
    put(&cluster, 1, ["first"], "");
    cut(1);
    put(&cluster, 1, ["second"], "");
    put(&cluster, 2, ["after"], "");
    (2..6).for_each(cut);
    cluster.await_content("app/rows", "5\n");
    let browser = open(port);
    browser.await_text(" changes since");
    let rows = texts(&browser, "#changes td.name");
    assert_eq!(rows.iter().filter(|it| *it == "Data of service app").count(), 1, "{rows:?}");
    assert!(!rows.iter().any(|it| it.starts_with("app/")), "{rows:?}");

    // The undo of the edits leaves the cut between them alone.
    press(&browser, "Timeline");
    browser.await_text("node3 changed 1 item");
    let card = "document.querySelector('.timeline > li:has([href*=second])')";
    let _ = browser.run(&format!("{card}.querySelector('button').click()"));
    confirm(&browser, "Undo");
    cluster.await_gone("second");
    cluster.await_content("app/rows", "5\n");

    press(&browser, "Overview");
    // In one step: a slow `rm -r` could be sent in parts.
    work(&cluster, 1, &format!("mv many {}", cluster.root().join("gone").display()));
    press(&browser, "Review the files");
    browser.await_text(&format!(" --folder {}", cluster.folder(0).display()));
    press(&browser, "List all files");
    browser.await_text("app/many/49");
    let files = texts(&browser, "#held-files li");
    assert_eq!(files.iter().filter(|it| it.starts_with("app/many/")).count(), 40);
    stop(owner);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_page_shows_how_to_add_a_host() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (cluster, port) = cluster(HOLD);
    let browser = open(port);
    browser.await_text("Add a host");
    let _ = browser.run("document.querySelector('.nodes + details summary').click()");
    paste(&cluster, &browser, "pickbox token create --folder");
    assert!(fs::read_to_string(cluster.root().join("token")).unwrap().starts_with("pickbox-join"));
    // The others would change this machine, so only their words are checked.
    let commands = texts(&browser, "#joining .command code");
    assert_eq!(commands.len(), 5);
    assert_unharmed(&browser);
    for command in commands {
        let command = command.rsplit(" && ").next().unwrap();
        let words = command.split(' ').skip(1).chain(["--help"]);
        let output = Command::new(tool_program()).args(words).output().unwrap();
        let help = String::from_utf8_lossy(&output.stdout);
        let mut flags = command.split(' ').filter(|word| word.starts_with('-'));
        assert!(
            output.status.success() && flags.all(|it| help.contains(it)),
            "{command}: {output:?}"
        );
    }
}
