//! The views of files and of their past, at the width of a phone.

use std::fs;

use pickbox_tests::cluster::{Browser, Cluster, env_number, free_pair, http};
use pickbox_tests::needs::lacks;
use serde_json::json;

use super::{ENTER, assert_unharmed, press, put};
use crate::guarantees::files::noise;

const SCRIPT: &str = "<script src=/page.js></script><img src=x>";

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_page_browses_searches_compares_and_downloads() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (port, _) = free_pair();
    let cluster = Cluster::start_with(1, &[&format!("--dashboard-port={port}")]);
    let ask = |line: &str| assert!(cluster.ask(0, line).unwrap().starts_with("OK"));
    let (large, hundreds) = (noise(1, 600_000), env_number("FILES", 1100) / 100);
    for hundred in 0..hundreds {
        put(&cluster, 0, (0..100).map(|number| format!("many/f{hundred:04}{number:02}")), "");
    }
    cluster.write(0, "a.bin", &large);
    cluster.write(0, "page.html", SCRIPT);
    cluster.await_converged();
    ask("SNAPSHOT CREATE then");
    ask("DELETE a.bin");
    cluster.write(0, "page.html", "harmless");
    cluster.await_converged();

    let (browser, saved) = (Browser::start(&[]), cluster.root().join("saved"));
    browser.devtools(
        "Page.setDownloadBehavior",
        &json!({ "behavior": "allow", "downloadPath": saved }),
    );
    let phone = json!({ "width": 390, "height": 800, "deviceScaleFactor": 1, "mobile": false });
    browser.devtools("Emulation.setDeviceMetricsOverride", &phone);
    let visit = |label: &str, text: &str| {
        press(&browser, label);
        browser.await_text(text);
        assert_eq!(
            browser.run("return document.documentElement.scrollWidth <= 390"),
            true,
            "{label}"
        );
        assert_unharmed(&browser);
    };
    browser.open(&format!("http://localhost:{port}/"));
    visit("Timeline", "Snapshot then");
    visit("Load the rest", "The history begins here.");
    visit("Browse", "As it was on");
    press(&browser, "Download");
    cluster
        .await_that("it is saved", |_| fs::read(saved.join("a.bin")).is_ok_and(|it| it == large));
    visit("Compare with now", SCRIPT);
    browser.await_text("This file is not text.");
    visit("Files", "As it is now");
    visit("page.html", SCRIPT);

    let address = browser.run("return location.href");
    browser.open("about:blank");
    browser.open(address.as_str().unwrap());
    browser.await_text(SCRIPT);
    let link = browser
        .run("return [...document.querySelectorAll('[download]')].at(-1).getAttribute('href')");
    let answer = http::get(([127, 0, 0, 1], port).into(), link.as_str().unwrap(), "").unwrap();
    assert_eq!(answer.body, SCRIPT);
    assert!(["attachment", "octet-stream", "nosniff"].iter().all(|it| answer.fields.contains(it)));

    press(&browser, "Files");
    visit("many", "on this page");
    assert_eq!(browser.run("return document.querySelectorAll('tbody tr').length <= 1000"), true);
    visit("Next page", "f001000");
    visit("Files", "page.html");
    let _ = browser.run("document.querySelector('#search').focus()");
    browser.type_keys(&format!("F{:04}99{ENTER}", hundreds - 1));
    browser.await_text(&format!("many/f{:04}99", hundreds - 1));
    browser.await_text("1 item");

    // The key Home moves the slider to the empty folder, and a late time leads back.
    let _ = browser.run("document.querySelector('#moment').focus()");
    browser.type_keys("\u{e011}");
    browser.await_text("No name contains this text.");
    let _ = browser.run("document.querySelector('#clock').value = '2200-01-01T00:00'");
    visit("Go", "1 item");
}
