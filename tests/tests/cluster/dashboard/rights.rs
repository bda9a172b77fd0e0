//! One page for several folders, in the browser of a user who has different rights in each.

use std::net::{TcpListener, UdpSocket};

use pickbox_tests::cluster::{Browser, Cluster, free_pair};
use pickbox_tests::needs::lacks;
use pickbox_types::content_id::ContentId;
use rustix::process::Uid;
use serde_json::{Value, json};

use super::{confirm, press};
use crate::security::rights::{ADMIN, set_groups, start};

/// The status of a request from the page.
fn status(browser: &Browser, method: &str, route: &str) -> Value {
    browser.run(&format!(
        "return fetch('/api/folders/{route}', {{ method: '{method}' }}).then((it) => it.status)"
    ))
}

/// Tries every route that needs rights.
fn assert_answers(browser: &Browser, folder: &Cluster, reading: u16, acting: u16) {
    let report = folder.status(0).unwrap();
    let (index, content) = (report.applied_index, format!("{}-3", ContentId::of(b"key")));
    let query = format!(
        "daemon={}&cluster={}&request=CONFLICTS&index={index}&since={index}&until={index}&name=tried&new={content}\
         &content={content}&action=snapshot&plan=0",
        folder.daemon(0).admin_address(),
        report.cluster_id
    );
    for route in ["query", "totals", "services", "search", "diff", "download", "compare"] {
        assert_eq!(status(browser, "GET", &format!("{route}?{query}")), reading, "{route}");
    }
    let no_such_hold = if reading == 200 { 409 } else { reading };
    assert_eq!(status(browser, "GET", &format!("held?{query}&hold=node1-1")), no_such_hold);
    for route in ["preview", "act"] {
        assert_eq!(status(browser, "POST", &format!("{route}?{query}")), acting, "{route}");
    }
    assert_eq!(folder.ask(0, "SNAPSHOT LIST").unwrap().contains("tried"), acting == 200);
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn rights_in_one_folder_do_not_reach_another() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (port, _) = free_pair();
    let flag = format!("--dashboard-port={port}");
    let flags: &[&str] = &[&flag, "--admin-group=admins", "--reader-group=readers"];
    let Some((serving, mut other)) = start(&[flags]).zip(start(&[flags])) else { return };
    let grant = |folder: &Cluster, group: &str, rights: &str| {
        set_groups(folder, &format!("{group}:x:5003:admin\n"));
        folder.await_that(rights, |it| it.ask(0, &format!("RIGHTS {ADMIN}")).unwrap() == rights);
        folder.await_converged();
    };
    grant(&serving, "admins", "OK full");
    let browser = Browser::start_as(ADMIN, &serving.root().join("browser"));
    browser.open(&format!("http://localhost:{port}/"));
    browser.await_text(serving.folder(0).to_str().unwrap());
    press(&browser, "Folder ");
    browser.await_text("File names and actions are hidden.");
    assert!(!browser.text().contains(other.folder(0).to_str().unwrap()));
    assert_answers(&browser, &other, 403, 403);

    grant(&other, "readers", "OK read");
    browser.await_text("secret-key");
    assert_eq!(browser.run("return document.querySelectorAll('main button').length"), 0);
    assert_answers(&browser, &other, 200, 403);

    grant(&other, "admins", "OK full");
    grant(&serving, "users", "OK none");
    press(&browser, "Take a snapshot");
    confirm(&browser, "Take the snapshot");
    let has_snapshot = |it: &Cluster| it.ask(0, "SNAPSHOT LIST").unwrap().contains("manual-");
    assert_eq!([&serving, &other].map(has_snapshot), [false, true]);
    assert_answers(&browser, &serving, 403, 403);
    assert_answers(&browser, &other, 200, 200);
    let address = other.daemon(0).admin_address();
    let mistaken = format!("act?daemon={address}&cluster=another&action=pause&plan=0");
    assert_eq!(status(&browser, "POST", &mistaken), 409);

    // The page does not change over to the folder that is left, nor to a user's program that poses as the daemon.
    other.kill(0);
    browser.await_text("No daemon of the folder");
    let pose = || {
        rustix::thread::set_thread_uid(Uid::from_raw(ADMIN)).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let entry = UdpSocket::bind(listener.local_addr().unwrap()).unwrap();
        entry.connect(("127.0.0.1", port)).unwrap();
        (listener, entry)
    };
    let (listener, _entry) = std::thread::scope(|scope| scope.spawn(pose).join().unwrap());
    let route = format!("status?daemon={}", listener.local_addr().unwrap());
    assert_eq!(status(&browser, "GET", &route), 404);
    let listed = browser.run("return fetch('/api/folders').then((it) => it.json())");
    assert_eq!(listed, json!([serving.daemon(0).admin_address()]));
}
