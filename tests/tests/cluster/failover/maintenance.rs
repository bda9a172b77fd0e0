//! `pickbox service maintain`. `tests/system/service-parts` stops real units and containers during it.

use std::fs;

use pickbox_tests::cluster::Cluster;

use super::alerts::{alert, await_mail, crash, mails, service};
use super::services::stop;

fn await_status(cluster: &Cluster, code: i32, words: &str) {
    cluster.await_that(words, |it| {
        let (text, exit) = it.pickbox(0, &["status"]);
        exit == Some(code) && text.contains(words)
    });
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_failing_check_is_excused_until_the_time_is_over_and_a_dead_host_is_not() {
    let mut cluster = Cluster::start(3);
    // The check counts its failures, which come every 2 s.
    let check = "--check 'test ! -e sick || { echo >>failures; false; }'";
    let [first, second, mut third] = service(&cluster, check);
    let (sick, failures) = (cluster.root().join("sick"), cluster.root().join("failures"));
    await_status(&cluster, 0, "\n\nService app is up on node3.\n\n");
    let runner = alert(&cluster, 0, "each", &["--quiet-time", "3s"]);
    assert_eq!(runner.hook(&["run", "each"]).1, Some(0));
    let maintain = |flags: &[&str], code, words: &str| {
        cluster.assert_prints(
            1,
            &[&["service", "maintain", "app"], flags].concat(),
            code,
            &[words],
        );
    };
    maintain(&[], 64, "either --for");
    maintain(&["--for", "25h"], 64, "from 1s to 24h");
    maintain(&["--end"], 0, "app is not in maintenance");

    maintain(&["--for", "10m"], 0, "app is in maintenance on node3 until 20");
    fs::write(&sick, "").unwrap();
    await_status(&cluster, 0, "Service app is down on node3, in maintenance until 20");
    cluster.assert_prints(0, &["service", "list"], 0, &[" maintenance "]);
    cluster.write(2, "app/work", "done");
    cluster.await_content("app/work", "done");
    // So many failures take longer than the 20 s after which the service would be restarted.
    cluster.await_that("the failures", |_| fs::read(&failures).is_ok_and(|it| it.len() >= 13));
    fs::remove_file(&sick).unwrap();
    maintain(&["--end"], 0, "The maintenance has ended. app runs on node3");
    assert_eq!(cluster.read(2, "app/turns").unwrap(), b"2\n");
    let sent = mails(&cluster, "each");
    assert!(sent.iter().all(|it| !it.contains("its check")), "{sent:#?}");

    maintain(&["--for", "10m"], 0, "in maintenance");
    fs::write(&sick, "").unwrap();
    maintain(&["--for", "5s"], 0, "in maintenance");
    await_mail(&cluster, "each", "Service app is failing on node3; ");
    maintain(&["--for", "10m"], 0, "in maintenance");
    fs::remove_file(&sick).unwrap();
    await_status(&cluster, 0, "Service app is up on node3, in maintenance until 20");

    crash(&mut cluster, &mut third);
    await_mail(&cluster, "each", "app moved from node3");
    assert!(!cluster.pickbox(0, &["status"]).0.contains("maintenance"));
    [first, second].into_iter().for_each(stop);
}
