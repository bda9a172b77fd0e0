//! What a node tells on its monitor port, and what Prometheus makes of it.

use std::fmt::Write;
use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use pickbox_admin::monitor;
use pickbox_tests::cluster::{Cluster, free, http};
use pickbox_tests::needs::lacks;
use serde_json::Value;

fn packaging(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../packaging/monitoring").join(name)
}

/// What a node tells in Prometheus' format.
fn metrics(cluster: &Cluster, number: usize) -> String {
    let answer = cluster.daemon(number).monitor("/metrics", "").unwrap();
    assert_eq!(answer.status, 200, "{}", answer.body);
    assert!(answer.fields.contains("text/plain; version=0.0.4"), "{}", answer.fields);
    answer.body
}

/// One value of a node.
fn value(cluster: &Cluster, number: usize, name: &str) -> f64 {
    let text = metrics(cluster, number);
    let found = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    found.unwrap_or_else(|| panic!("{name} is not in\n{text}")).parse().unwrap()
}

fn json(cluster: &Cluster, path: &str, fields: &str) -> Value {
    let answer = cluster.daemon(1).monitor(path, fields).unwrap();
    assert_eq!(answer.status, 200, "{}", answer.body);
    serde_json::from_str(&answer.body).unwrap()
}

/// fault 91: whoever may read this may not read the folder.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_node_tells_how_it_is() {
    let cluster = Cluster::start(3);
    cluster.write(1, "secret-plan", "12345");
    cluster.write(1, "short-lived", "");
    cluster.await_converged();
    fs::remove_file(cluster.path(0, "short-lived")).unwrap();
    cluster.await_gone("short-lived");
    cluster.await_converged();
    let hook = r#"HOOK SET {"name":"reload","path":"secret-plan","state":"idle","last_run_ms":1}"#;
    assert_eq!(cluster.ask(1, hook).unwrap(), "OK noted");
    let text = metrics(&cluster, 1);
    // This cluster has no mirror, service or witness to label these with.
    let has_no_label = |name: &str| {
        ["pickbox_mirror_", "pickbox_service_", "pickbox_witness_"]
            .iter()
            .any(|it| name.starts_with(it))
    };
    for name in monitor::names().filter(|name| !has_no_label(name)) {
        assert!(text.contains(&format!("\n{name}")), "{name} is not told:\n{text}");
    }
    assert!(!text.contains("secret-plan") && !text.contains("short-lived"), "{text}");
    assert!(value(&cluster, 2, "pickbox_files_replicated_total") >= 2.0);
    assert!(value(&cluster, 2, "pickbox_files_deleted_total") >= 1.0);
    assert!(value(&cluster, 2, "pickbox_replicated_bytes_total") >= 5.0);
    assert!(value(&cluster, 1, "pickbox_commit_seconds_count") >= 2.0);
    assert!(value(&cluster, 2, "pickbox_log_sync_seconds_count") >= 2.0);
    assert!(value(&cluster, 2, "pickbox_apply_seconds_count") >= 3.0);
    let leader = cluster.leader();
    cluster.await_that("the leader has heard of all folders", |cluster| {
        value(cluster, leader, "pickbox_everywhere_seconds_count") >= 1.0
    });
    let figures = json(&cluster, "/metrics", "Accept: application/json\n");
    assert_eq!(figures["node_id"], "node2");
    assert!(figures["files_replicated"].as_u64() >= Some(2), "{figures}");
    assert!(figures["memory_usage_bytes"].as_u64() > Some(1_000_000), "{figures}");
    let health = json(&cluster, "/health", "");
    assert_eq!(health["applied_index"], health["commit_index"], "{health}");
    assert_eq!(health["peers"][0]["connected"], true, "{health}");
    for (path, status) in [("/ready", 200), ("/live", 200), ("/", 200), ("/dashboard", 404)] {
        assert_eq!(cluster.daemon(0).monitor(path, "").unwrap().status, status, "{path}");
    }
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_node_without_a_majority_says_that_it_is_not_ready() {
    let mut cluster = Cluster::start(3);
    let before = value(&cluster, 2, "pickbox_leader_changes_total");
    cluster.kill(0);
    cluster.await_that("another leader", |cluster| {
        cluster.daemon(2).monitor("/ready", "").is_ok_and(|answer| answer.status == 200)
            && value(cluster, 2, "pickbox_leader_changes_total") > before
    });
    cluster.kill(1);
    cluster.await_that("the last one is not ready", |cluster| {
        let answer = cluster.daemon(2).monitor("/ready", "").unwrap();
        answer.status == 503 && answer.body.contains("no leader")
    });
    cluster.await_that("it asks for votes", |cluster| {
        value(cluster, 2, "pickbox_elections_total") >= 1.0
    });
    assert_eq!(cluster.daemon(2).monitor("/live", "").unwrap().status, 200);
    assert!(metrics(&cluster, 2).contains("\npickbox_member_connected{member=\"node1\"} 0\n"));
}

/// Whoever waits to be let in, for as long as that takes, says so at every port, and that for whom it waits.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_node_that_is_not_let_in_yet_says_what_it_waits_for() {
    let mut cluster = Cluster::start(1);
    cluster.terminate(0);
    let number = cluster.prepare_node();
    cluster.daemon_mut(number).start();
    let told = format!("node2 is waiting for {} to let it join", cluster.daemon(0).peer_address());
    cluster.await_that("it answers", |cluster| {
        cluster.ask(number, "STATUS").is_ok_and(|answer| answer.contains(&told))
    });
    let monitor = |cluster: &Cluster, path| cluster.daemon(number).monitor(path, "").unwrap();
    let ready = monitor(&cluster, "/ready");
    assert!(ready.status == 503 && ready.body.contains(&told), "{ready:?}");
    assert_eq!(monitor(&cluster, "/live").status, 200, "nobody has to start it anew");
    cluster.restart(0);
    cluster.await_that("it is ready", |cluster| monitor(cluster, "/ready").status == 200);
    cluster.await_members();
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_taken_monitor_port_ends_the_start_with_a_reason() {
    let mut cluster = Cluster::start(1);
    cluster.terminate(0);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port();
    cluster.daemon_mut(0).monitor_port = port;
    let output = cluster.daemon(0).command().output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(1), "{text}");
    let told = format!("cannot serve the monitor at 127.0.0.1:{port}: Address already in use");
    assert!(text.contains(&told) && text.contains("--monitor-port, or 0 to turn it off"), "{text}");
}

/// Ends it also when the test fails.
struct Prometheus {
    child: Child,
    port: u16,
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Prometheus {
    /// One that asks all nodes and knows the alerts.
    fn start(cluster: &Cluster) -> Self {
        let nodes = 0..cluster.count();
        let targets: Vec<String> =
            nodes.map(|one| format!("127.0.0.1:{}", cluster.daemon(one).monitor_port)).collect();
        // JSON is YAML as well.
        let config = serde_json::json!({
            "global": { "scrape_interval": "250ms", "evaluation_interval": "250ms" },
            "rule_files": [packaging("alerts.yml")],
            "scrape_configs": [
                { "job_name": "pickbox", "static_configs": [{ "targets": targets }] }
            ],
        });
        let (file, port) = (cluster.root().join("prometheus.yml"), free());
        fs::write(&file, config.to_string()).unwrap();
        let log = fs::File::create(cluster.root().join("prometheus.log")).unwrap();
        let child = Command::new("prometheus")
            .arg(format!("--config.file={}", file.display()))
            .arg(format!("--storage.tsdb.path={}", cluster.root().join("tsdb").display()))
            .arg(format!("--web.listen-address=127.0.0.1:{port}"))
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .unwrap_or_else(|error| panic!("prometheus: {error}; see `make setup`"));
        Self { child, port }
    }

    /// What it answers to a request, if it is there.
    fn ask(&self, path: &str) -> Option<Value> {
        let answer = http::get(([127, 0, 0, 1], self.port).into(), path, "").ok()?;
        let value: Value = serde_json::from_str(answer.body.trim()).ok()?;
        assert!(value["status"] == "success", "{path}: {value}");
        Some(value["data"].clone())
    }

    /// How many series a query gives.
    fn count(&self, query: &str) -> usize {
        let mut path = "/api/v1/query?query=".to_owned();
        query.bytes().for_each(|byte| write!(path, "%{byte:02x}").unwrap());
        let data = self.ask(&path);
        data.and_then(|data| data["result"].as_array().map(Vec::len)).unwrap_or(0)
    }
}

/// The queries of the dashboard, as Grafana would send them.
fn dashboard_queries() -> Vec<String> {
    let text = fs::read_to_string(packaging("grafana.json")).unwrap();
    let dashboard: Value = serde_json::from_str(&text).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    let targets = panels.iter().flat_map(|panel| panel["targets"].as_array().unwrap());
    let queries = targets.map(|target| target["expr"].as_str().unwrap());
    queries
        .map(|query| query.replace("$job", "pickbox").replace("$__rate_interval", "1m"))
        .collect()
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn prometheus_finds_what_dashboard_and_alerts_ask_for() {
    if lacks(&["prometheus"]) {
        return;
    }
    let mut cluster = Cluster::start(3);
    let prometheus = Prometheus::start(&cluster);
    cluster.await_that("all nodes are asked", |_| prometheus.count("up == 1") == 3);
    cluster.write(1, "a", "a");
    cluster.await_converged();
    for query in dashboard_queries() {
        cluster.await_that(&query, |_| prometheus.count(&query) > 0);
    }
    let firing = |alert: &str| {
        let data = prometheus.ask("/api/v1/alerts").unwrap_or_default();
        let alerts = data["alerts"].as_array().cloned().unwrap_or_default();
        alerts.iter().any(|one| one["labels"]["alertname"] == alert)
    };
    for alert in ["PickboxDown", "PickboxMemberUnreachable", "PickboxNoLeader", "PickboxAlarm"] {
        assert!(!firing(alert), "{alert}: all is well");
    }
    cluster.kill(2);
    cluster.await_that("the loss of a node is noticed", |_| {
        firing("PickboxDown") && firing("PickboxMemberUnreachable")
    });
}

/// Each alert fires where its trouble is, and none where all is well.
#[test]
#[ignore = "with the other tests of monitoring: make test-cluster"]
fn each_alert_tells_of_its_trouble() {
    if lacks(&["promtool"]) {
        return;
    }
    let rules = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/settings/alerts.yml");
    let output = Command::new("promtool").args(["test", "rules"]).arg(rules).output();
    let output = output.unwrap_or_else(|error| panic!("promtool: {error}; see `make setup`"));
    assert!(output.status.success(), "{output:?}");
}
