//! What was written against a release goes on working.
//!
//! `tests/interfaces` lists what the releases offer, a line for each fact. The tests here find out the same
//! facts of today's programs, and fail with each line that is not true any more. What is new is free until it is
//! released: tests/README.md says how a release extends the lists.

mod asking;
mod columns;
mod commands;
mod defaults;
mod fields;
mod lists;
mod services;

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use pickbox_admin::{ClusterVerdict, Code};
use pickbox_tests::cluster::{Cluster, daemon_program, free};
use rustix::process::geteuid;
use serde_json::Value;

use crate::dashboard::quarrel;
use asking::Asked;
use lists::{List, must_be_none};

/// Files whose deletion is held.
const HELD_COUNT: usize = 8;

#[test]
fn codes_of_errors_are_called_as_in_a_release() {
    for word in List::read("codes.txt").lines() {
        assert_eq!(Code::from_word(word).map(|code| code.to_string()).as_ref(), Some(word));
    }
}

#[test]
fn command_lines_of_a_release_are_understood() {
    let commands = List::read("commands.txt");
    must_be_none(&commands.held_against(&commands::facts(commands.lines())));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn defaults_are_those_of_a_release() {
    let defaults = List::read("defaults.txt");
    must_be_none(&defaults.held_against(&defaults::facts(&defaults.names(), &Cluster::start(1))));
}

/// Each line of this list is one of a configuration.
#[test]
#[ignore = "needs built programs: make test-cluster"]
fn configurations_of_a_release_are_understood() {
    let root = tempfile::tempdir().unwrap();
    let settings = List::read("settings.txt");
    let fact = |line| format!("{line} -> {}", set(line, root.path()));
    must_be_none(&settings.held_against(&settings.names().into_iter().map(fact).collect()));
}

/// What a daemon says of a configuration with this line: whether the same is in force, or what is wrong.
fn set(line: &str, directory: &Path) -> String {
    let port = if line.starts_with("port ") { "" } else { "port = 8001\n" };
    fs::write(directory.join("settings"), format!("{port}{line}\n")).unwrap();
    let mut daemon = Command::new(daemon_program());
    daemon
        .args(["--config=settings", "--check-config"])
        .current_dir(directory)
        .stdin(Stdio::null());
    let output = daemon.output().unwrap();
    let [report, error] =
        [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());
    let is_it = |said: &str| said.strip_prefix(line).is_some_and(|rest| rest.starts_with(' '));
    // What only root may want is known to others too.
    let is_for_root = !geteuid().is_root() && error.contains("needs root");
    if report.lines().any(is_it) || is_for_root {
        return "in force".to_owned();
    }
    if output.status.success() { "not in force".to_owned() } else { error.trim().to_owned() }
}

/// The names stand in the sources of the programs as whole texts.
#[test]
fn variables_of_the_environment_are_read_as_in_a_release() {
    let top = Path::new(env!("CARGO_MANIFEST_DIR")).join("../cli");
    let sources = sources(&top);
    let variables = List::read("environment.txt");
    let is_read = |name: &&str| sources.contains(&format!("\"{name}\""));
    let read = variables.names().into_iter().filter(is_read).map(str::to_owned).collect();
    must_be_none(&variables.held_against(&read));
}

fn sources(path: &Path) -> String {
    if path.is_dir() {
        let paths = fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path());
        return paths.map(|path| sources(&path)).collect();
    }
    let is_source = path.extension().is_some_and(|end| end == "rs");
    if is_source { fs::read_to_string(path).unwrap() } else { String::new() }
}

/// `CONDITION: COMMAND -> EXIT CODE`.
#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn exit_codes_mean_what_they_meant_in_a_release() {
    let mut cluster = Cluster::start(3);
    cluster.write(0, "note", "note");
    cluster.await_converged();
    let exits = List::read("exits.txt");
    let mut facts = BTreeSet::new();
    for (condition, verdict) in [
        ("all is well", ClusterVerdict::Ok),
        ("one of three is gone", ClusterVerdict::Degraded),
        ("two of three are gone", ClusterVerdict::NoQuorum),
    ] {
        cluster.await_that(condition, |cluster| {
            cluster.status(0).is_some_and(|report| report.verdict == verdict)
        });
        let asked = Asked::new(&cluster);
        let of_now = |name: &&str| name.split_once(": ").is_some_and(|(when, _)| when == condition);
        facts.extend(exits.names().into_iter().filter(of_now).map(|name| {
            let (_, command) = name.split_once(": ").expect("a command");
            format!("{name} -> {}", asked.outline(command))
        }));
        if let Some(last) = cluster.running().pop().filter(|last| *last > 0) {
            cluster.kill(last);
        }
    }
    must_be_none(&exits.held_against(&facts));
}

#[test]
#[ignore = "needs built daemons: make test-cluster"]
fn a_node_answers_as_in_a_release() {
    let dashboard = free();
    let cluster = eventful_cluster(dashboard);
    let asked = Asked::new(&cluster)
        .with("{monitor}", &format!("127.0.0.1:{}", cluster.daemon(0).monitor_port))
        .with("{dashboard}", &format!("127.0.0.1:{dashboard}"))
        .with("{root}", &cluster.root().display())
        .with("{settings}", &settings_of(&cluster).display());
    let [entry] = &asked.json("STAT note")[..] else { panic!("one answer") };
    let entry = &entry["entry"];
    let asked = asked
        .with("{version}", &entry["version"])
        .with("{size}", &entry["size"])
        .with("{sha256}", &entry["sha256"].as_str().expect("a hash"));
    let report = fields::in_trouble(&asked.json("STATUS json")[0]);

    let fields = List::read("fields.txt");
    let mut facts = fields::of_lines(fields.lines(), &asked);
    facts.extend(fields::facts("STATUS json", std::slice::from_ref(&report)));
    let mut broken = fields.held_against(&facts);
    broken.extend(fields::overlooked(&report, fields.lines()));
    broken.extend(List::read("metrics.txt").held_against(&metrics(&cluster)));
    let words = List::read("words.txt");
    broken.extend(words.held_against(&words_taken(&words, &report)));
    let columns = List::read("columns.txt");
    broken.extend(columns.held_against(&columns::facts(columns.lines(), &asked)));

    // These change something.
    let answers = List::read("answers.txt");
    let fact = |question| format!("{question} -> {}", asked.outline(question));
    broken.extend(answers.held_against(&answers.names().into_iter().map(fact).collect()));
    must_be_none(&broken);
}

/// `FIELD = WORD`: a field of `STATUS json` may say this.
fn words_taken(words: &List, report: &Value) -> BTreeSet<String> {
    let is_taken = |line: &&str| {
        line.split_once(" = ").is_some_and(|(path, word)| fields::takes(report, path, word))
    };
    words.names().into_iter().filter(is_taken).map(str::to_owned).collect()
}

/// Three nodes with files, a snapshot, a rule, a lock, a hook, a service, a conflict, and deletions that the first one holds.
fn eventful_cluster(dashboard: u16) -> Cluster {
    let dashboard = format!("--dashboard-port={dashboard}");
    let cluster = Cluster::start_with(3, &[&dashboard, "--hold-deletes=5,10"]);
    let held = |number| cluster.path(0, &format!("held{number}"));
    let held: Vec<PathBuf> = (0..HELD_COUNT).map(held).collect();
    for path in &held {
        fs::write(path, "held").unwrap();
    }
    symlink("note", cluster.path(0, "link")).unwrap();
    for change in ["MKDIR former", "RENAME former directory", "TOKEN CREATE", "LOCK listed 1h"] {
        assert!(cluster.ask(0, change).unwrap().starts_with("OK "), "{change}");
    }
    // A later version has more fields than a first one, and a quarrel alone may leave either.
    cluster.write(0, "note", "first");
    cluster.await_converged();
    let hook = r#"HOOK SET {"name":"site","state":"idle","path":"note","last_run_ms":1}"#;
    for change in ["SNAPSHOT CREATE first", "RULE SET conflicts=hidden /hidden", hook] {
        assert!(cluster.ask(0, change).unwrap().starts_with("OK "), "{change}");
    }
    services::record_takeover(&cluster);
    quarrel(&cluster, "note");
    for path in &held {
        fs::remove_file(path).unwrap();
    }
    // Something for `pickbox doctor` to find.
    fs::set_permissions(&cluster.daemon(0).state, Permissions::from_mode(0o755)).unwrap();
    // The leader alone knows how far the others are.
    if cluster.leader() != 0 {
        assert!(cluster.ask(0, "TRANSFER node1").unwrap().starts_with("OK "));
    }
    cluster.await_that("all know of held deletions", |cluster| {
        let report = cluster.status(0).expect("a report");
        let holds =
            report.nodes.iter().filter_map(|node| node.vitals.as_ref()).map(|it| it.holds.len());
        report.nodes.len() == 3 && !report.alarms.is_empty() && holds.sum::<usize>() > 0
    });
    cluster
}

/// A configuration that says what the first node was told on its command line.
fn settings_of(cluster: &Cluster) -> PathBuf {
    let (daemon, path) = (cluster.daemon(0), cluster.root().join("pickbox.toml"));
    let ports = format!("port = {}\nadmin-port = {}\n", daemon.port, daemon.admin_port);
    let ports = format!("{ports}monitor-port = {}\ndashboard-port = 0\n", daemon.monitor_port);
    let [folder, state] = [&daemon.folder, &daemon.state].map(|path| path.display());
    let places = format!("data-dir = \"{folder}\"\nstate-dir = \"{state}\"\n");
    fs::write(&path, format!("node-id = \"{}\"\n{ports}{places}", daemon.name)).unwrap();
    path
}

/// `NAME: KIND` and `NAME{LABEL}` for each metric.
fn metrics(cluster: &Cluster) -> BTreeSet<String> {
    let text = cluster.daemon(0).monitor("/metrics", "").unwrap().body;
    let kinds = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
    let mut facts: BTreeSet<String> = kinds.map(|(name, kind)| format!("{name}: {kind}")).collect();
    for (name, rest) in text.lines().filter_map(|line| line.split_once('{')) {
        let labels = rest.split_once('}').map_or(rest, |(labels, _)| labels).split(',');
        let names = labels.filter_map(|label| Some(label.split_once('=')?.0));
        facts.extend(names.map(|label| format!("{name}{{{label}}}")));
    }
    facts
}
