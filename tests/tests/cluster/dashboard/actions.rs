//! Each action of the page, by keyboard, and what it does to the folders.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

use pickbox_tests::cluster::tool_program;
use pickbox_tests::needs::lacks;

use super::{HOLD, NASTY, ODD, assert_unharmed, cluster, confirm, open, press};

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_page_takes_snapshots_restores_and_undoes() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (cluster, port) = cluster("--hold-deletes=100,50");
    let nasty = cluster.folder(1).join(OsStr::from_bytes(NASTY));
    fs::write(&nasty, "first").unwrap();
    cluster.write(1, ODD, "good");
    let good = cluster.await_converged();
    let browser = open(port);
    press(&browser, "Take a snapshot");
    browser.await_text("pickbox snapshot create --folder /");
    confirm(&browser, "Take the snapshot");
    assert!(cluster.ask(2, "SNAPSHOT LIST").unwrap().contains("manual-"));

    fs::remove_file(&nasty).unwrap();
    cluster.write(1, ODD, "bad");
    let bad = cluster.await_converged();
    press(&browser, "Timeline");
    press(&browser, "Undo");
    browser.await_text("2 items will be restored");
    assert_unharmed(&browser);
    assert_eq!(cluster.await_converged(), bad, "a preview changes nothing");
    confirm(&browser, "Undo");
    assert_eq!(cluster.await_converged(), good);

    // One file comes back by the button, and then by the command that the page shows for it.
    fs::write(&nasty, "second").unwrap();
    cluster.await_converged();
    press(&browser, "Files");
    press(&browser, "--x");
    press(&browser, "Restore");
    browser.await_text("1 item will be restored");
    let command = browser.run("return document.querySelector('.command code').textContent");
    confirm(&browser, "Restore");
    assert_eq!(cluster.await_converged(), good);
    fs::write(&nasty, "third").unwrap();
    cluster.await_converged();
    let line = command.as_str().unwrap().replacen("pickbox", "\"$0\"", 1);
    let output = Command::new("sh").args(["-c", &line]).arg(tool_program()).output().unwrap();
    assert_eq!(cluster.await_converged(), good, "{line}: {output:?}");

    cluster.write(2, "added", "x");
    cluster.await_converged();
    press(&browser, "Timeline");
    press(&browser, "Restore");
    browser.await_text("There is nothing to change.");
    browser.type_keys(" ");
    browser.await_text("1 item will be deleted");
    cluster.write(2, "unseen", "x");
    let later = cluster.await_converged();
    press(&browser, "Restore");
    browser.await_text("2 items will be deleted");
    assert_eq!(cluster.await_converged(), later, "an outdated preview is not carried out");
    confirm(&browser, "Restore");
    assert_eq!(cluster.await_converged(), good);
    assert!(cluster.daemon(0).log_text().contains("event=dashboard_action"));
    assert_unharmed(&browser);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn unticked_paths_are_left_out_of_an_undo() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (cluster, port) = cluster(HOLD);
    fs::create_dir(cluster.path(0, "uploads")).unwrap();
    cluster.write(0, "page", "good");
    cluster.await_converged();
    for path in ["page", ODD, "uploads/1", "uploads/2"] {
        cluster.write(1, path, "later");
    }
    cluster.await_converged();
    let browser = open(port);
    press(&browser, "Timeline");
    press(&browser, "Undo");
    let untick = |path: &str| {
        let label = serde_json::json!(format!("Include {path}"));
        let boxes = "[...document.querySelectorAll('input')]";
        let _ = browser.run(&format!("{boxes}.find((it) => it.ariaLabel === {label}).click()"));
    };
    browser.await_text("3 items will be deleted");
    untick("uploads");
    browser.await_text("1 item will be deleted");
    untick(ODD);
    browser.await_that("!document.body.textContent.includes('will be deleted')");
    confirm(&browser, "Undo");
    cluster.await_content("page", "good");
    for path in [ODD, "uploads/1", "uploads/2"] {
        cluster.await_content(path, "later");
    }
    assert_unharmed(&browser);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_page_pauses_resolves_rejects_and_approves() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (cluster, port) = cluster(HOLD);
    fs::create_dir(cluster.path(0, "many")).unwrap();
    for number in 0..20 {
        cluster.write(0, &format!("many/{number}{ODD}"), "content");
    }
    let whole = cluster.await_converged();
    let browser = open(port);
    press(&browser, "Decisions");
    for (label, verb, left) in
        [("Reject", "Restore the files", whole.len()), ("Approve", "Delete on all", 0)]
    {
        browser.await_text("No changes are held.");
        fs::rename(cluster.path(1, "many"), cluster.root().join(label)).unwrap();
        browser.await_text("20 files and 1 directory deleted on node2");
        press(&browser, label);
        browser.await_text("This affects 20 files");
        confirm(&browser, verb);
        assert_eq!(cluster.await_converged().len(), left);
    }

    press(&browser, "Overview");
    press(&browser, "Pause");
    browser.type_keys("status");
    browser.await_that("document.querySelector('.command code')?.textContent.endsWith(' status')");
    confirm(&browser, "Pause");
    let names = ["a", "b", "c"].map(|name| format!("{name}{ODD}"));
    for name in &names {
        cluster.write(0, name, "<script>one</script>");
        cluster.write(1, name, "<script>two</script>");
    }
    assert!(cluster.ask(0, "FLUSH").unwrap().contains("paused"));
    // The button Pause goes and returns beside the one that has the focus.
    let buttons = "[...document.querySelectorAll('button')]";
    let has_pause = format!("{buttons}.some((it) => it.textContent === 'Pause')");
    browser.await_that(&format!("!{has_pause}"));
    let _ = browser.run(&format!("{buttons}.find((it) => it.textContent === 'Resume').focus()"));
    cluster.ask(1, "RESUME").unwrap();
    assert!(cluster.ask(1, "FLUSH").unwrap().starts_with("OK"));
    browser.await_that(&has_pause);
    assert_eq!(browser.run("return document.activeElement.textContent === 'Resume'"), true);
    press(&browser, "Resume");
    confirm(&browser, "Resume");
    assert_eq!(cluster.await_converged().len(), 6);

    press(&browser, "Decisions");
    for (label, kept, count) in
        [("Keep the file", "two", 5), ("Use the copy", "one", 4), ("Keep both", "two", 4)]
    {
        browser.await_text("<script>one</script>");
        press(&browser, label);
        assert_unharmed(&browser);
        let name = browser.run("return document.querySelector('#conflicts h3').textContent");
        confirm(&browser, label);
        assert_eq!(cluster.await_converged().len(), count);
        cluster.await_content(name.as_str().unwrap(), format!("<script>{kept}</script>"));
    }
    browser.await_text("There are no conflicts.");
}
