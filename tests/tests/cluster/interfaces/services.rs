//! A service and an alert for the answers to describe. The lines are those of a supervisor and of the runner of hooks.

use pickbox_tests::cluster::Cluster;
use serde_json::{Value, json};

/// Records a service with parts, which the second node has taken over from the first and has in maintenance, and an
/// alert about the takeover.
pub(super) fn record_takeover(cluster: &Cluster) {
    let change = |node, action: Value| {
        let change = json!({ "directory": "service", "action": action });
        commit(cluster, node, &format!("SERVICE CHANGE {change}"));
    };
    let begin_turn = |node| {
        change(node, json!({ "stand": {} }));
        let token = commit(cluster, node, "LOCK service 1h");
        commit(cluster, node, &format!("RULE CLAIM {token} /service"));
        change(node, json!({ "report": [token, "started"] }));
        let ailment = json!({ "text": "a sentence", "is_failure": true });
        let condition =
            json!({ "addresses": ["192.0.2.1"], "has_check": true, "ailment": ailment });
        change(node, json!({ "condition": condition }));
        token
    };
    commit(cluster, 0, "MKDIR service");
    change(0, json!({ "add": "service" }));
    change(0, json!("added"));
    let parts = json!({ "units": ["a"], "containers": ["a"], "data": ["/a"], "settings": ["/b"] });
    change(0, json!({ "define": parts }));
    let token = begin_turn(0);
    change(0, json!({ "report": [token, { "ended": { "how": "lost", "is_sent": true } }] }));
    commit(cluster, 0, &format!("UNLOCK service {token}"));
    begin_turn(1);
    change(1, json!({ "maintain": { "begin": 3_600_000 } }));
    change(0, json!({ "notice": { "text": "a sentence", "is_bar": true } }));

    let hook = r#"HOOK SET {"name":"alert","trigger":"status","state":"idle"}"#;
    assert!(cluster.ask(0, hook).unwrap().starts_with("OK "));
    cluster.await_that("the cluster records alerts", |cluster| {
        cluster.ask(0, "HOOK ALERTS").is_ok_and(|answer| answer.starts_with("OK "))
    });
    commit(cluster, 0, r#"HOOK SENT {"hook":"alert","is_open":true,"conflicts":0,"facts":[1]}"#);
}

/// Sends a change, and returns the index or token in its answer.
fn commit(cluster: &Cluster, node: usize, line: &str) -> u64 {
    let answer = cluster.ask(node, line).unwrap();
    let number = answer.strip_prefix("OK ").and_then(|rest| rest.split(' ').nth(1)?.parse().ok());
    number.unwrap_or_else(|| panic!("{line}: {answer}"))
}
