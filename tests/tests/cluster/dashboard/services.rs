//! What the overview says of a service.

use std::fs;

use pickbox_tests::needs::lacks;

use super::{HOLD, assert_unharmed, await_texts, cluster, open, press, put};
use crate::failover::services::{await_service, own, stop};

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn the_overview_begins_with_the_service_and_lists_neither_its_files_nor_its_restarts() {
    if lacks(&["chromedriver"]) {
        return;
    }
    let (cluster, port) = cluster(HOLD);
    put(&cluster, 0, ["application"], "beside the service");
    let browser = open(port);
    let order = |words: &[&str]| cluster.assert_prints(0, &[&["service"], words].concat(), 0, &[]);
    let await_first = |text: &str| {
        await_texts(&browser, "#view > :first-child h2", &[text]);
    };
    let flags = "--ttl 60 --check 'test ! -e sick'";
    let first = own(&cluster, 1, flags, "exec sleep 600");
    await_service(&cluster, "node2", &[]);
    let second = own(&cluster, 2, flags, "exec sleep 600");
    await_service(&cluster, "node2", &["node3"]);
    await_first("Service app is up on node2");
    await_texts(&browser, "#changes td.name", &["Data of service app", "application"]);

    order(&["stop", "app"]);
    await_first("Service app is stopped; it was last on node2");
    order(&["start", "app"]);
    order(&["move", "app", "node3"]);
    await_first("Service app is up on node3");
    await_texts(&browser, "#turns td:nth-child(2)", &["node2 → node3"]);
    browser.picture("service-up");

    order(&["maintain", "app", "--for", "10m"]);
    fs::write(cluster.root().join("sick"), "").unwrap();
    await_first("Service app is down on node3");
    await_texts(&browser, "#writers .badge", &["maintenance"]);
    browser.await_text("In maintenance until ");
    browser.picture("service-in-maintenance");
    press(&browser, "Open the service");
    browser.await_text("excused");
    browser.picture("page-in-maintenance");
    assert_unharmed(&browser);
    [first, second].into_iter().for_each(stop);
}
