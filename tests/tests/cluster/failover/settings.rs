//! What the cluster makes of the reports on `--settings`. The reports are those of a packaged supervisor, which needs
//! systemd: `make test-service-parts` has that, and `pickbox host apply --archive`.

use pickbox_tests::cluster::Cluster;
use serde_json::json;

use super::services::{await_service, await_status, own, stop};
use crate::security::rights::{WATCHER, run, set_groups, start};

const FILE: &str = "/etc/app/secret-site";

fn report(cluster: &Cluster, node: usize, fingerprint: u64, must_match: bool) {
    let hints = json!({ "names": { "node2": [FILE] } });
    let finding =
        json!({ "trees": { "/etc/app": fingerprint }, "must_match": must_match, "hints": hints });
    let change = json!({ "directory": "app", "action": { "settings": finding } });
    let answer = cluster.ask(node, &format!("SERVICE CHANGE {change}")).unwrap();
    assert!(answer.starts_with("OK "), "{answer}");
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_change_of_the_writer_stays_the_right_one_after_a_move_and_only_full_rights_see_its_file() {
    let Some(mut cluster) = start(&[&["--reader-group=readers"], &[], &[]]) else { return };
    set_groups(&cluster, "readers:x:5002:watcher\n");
    let first = own(&cluster, 0, "--ttl 60", "exec sleep 600");
    await_service(&cluster, "node1", &[]);
    let second = own(&cluster, 1, "--ttl 60", "exec sleep 600");
    await_service(&cluster, "node1", &["node2"]);
    cluster.await_that("both hosts are recorded", |it| {
        let mut writers = it.status(0).into_iter().flat_map(|it| it.writers);
        writers.any(|it| it.service.is_some_and(|it| it.hosts.len() == 2))
    });
    report(&cluster, 0, 1, false);
    report(&cluster, 1, 1, false);
    report(&cluster, 0, 2, false);
    let lacks = "node2 lacks changes that node1 has";
    await_status(&cluster, 0, lacks);

    cluster.assert_prints(0, &["service", "move", "app", "node2"], 0, &[lacks, FILE]);
    report(&cluster, 0, 2, true);
    cluster.terminate(0);
    cluster.restart(0);
    await_status(&cluster, 1, "--archive files.tar` on node1, copy");
    await_status(&cluster, 1, "The service runs on node2 now (in /etc/app)");
    cluster.assert_prints(0, &["service", "list"], 0, &[FILE]);
    let of_reader = run(&cluster, 0, WATCHER, "service list").unwrap();
    assert!(of_reader.contains(lacks) && !of_reader.contains(FILE), "{of_reader}");
    let status = cluster.status(0).unwrap();
    assert!(!json!(status.without_names()).to_string().contains("/etc/app"));

    report(&cluster, 1, 2, true);
    await_status(&cluster, 0, "running");
    stop(first);
    stop(second);
}
