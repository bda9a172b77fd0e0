//! Fields of JSON, as facts: `QUESTION | nodes[].term: number`. `QUESTION | as: OTHER` stands for all that the answer to
//! the other question has.
//!
//! A null says nothing of its kind. What only rare trouble makes a node say is put into its report here, and
//! read and written by the same types as in the programs.

use std::collections::BTreeSet;

use pickbox_admin::StatusReport;
use serde_json::{Value, json};

use super::asking::Asked;

/// Stands between two questions.
const AS: &str = " | as: ";
/// How often two answers are compared: what nodes say changes between them.
const TRIES: usize = 10;
/// Fields that map names to values: the names are no promise (docs/internals/protocol.md).
const MAPS: [&str; 7] = [
    "counters",
    "histograms",
    "writers[].lag_ms",
    "service.hosts",
    "[].hosts",
    "conditions",
    "notices",
];

/// What is true of the answers to all questions of these lines.
pub(super) fn of_lines(lines: &[String], asked: &Asked) -> BTreeSet<String> {
    let (alike, own): (Vec<&String>, Vec<&String>) =
        lines.iter().partition(|line| line.contains(AS));
    let questions: BTreeSet<&str> =
        own.into_iter().filter_map(|line| Some(line.split_once(" | ")?.0)).collect();
    let facts = questions.into_iter().flat_map(|question| facts(question, &asked.json(question)));
    facts.chain(alike.into_iter().filter(|line| is_as(line, asked)).cloned()).collect()
}

fn is_as(line: &str, asked: &Asked) -> bool {
    let (question, other) = line.split_once(AS).expect("two questions");
    let fields = |question| facts("", &asked.json(question));
    (0..TRIES).any(|_| fields(question).is_superset(&fields(other)))
}

/// A fact for each field of an answer.
pub(super) fn facts(question: &str, answers: &[Value]) -> BTreeSet<String> {
    let mut facts = BTreeSet::new();
    for answer in answers {
        collect(answer, &format!("{question} | "), &mut facts);
    }
    facts
}

fn collect(value: &Value, at: &str, facts: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Null => return,
        Value::Bool(_) => "boolean",
        Value::Number(_) => "number",
        Value::String(_) => "string",
        Value::Array(items) => {
            for item in items {
                collect(item, &format!("{at}[]"), facts);
            }
            "list"
        }
        Value::Object(fields) => {
            for (name, value) in fields {
                collect(value, &below(at, name), facts);
            }
            "object"
        }
    };
    facts.insert(format!("{at}: {kind}"));
}

fn below(at: &str, name: &str) -> String {
    let is_in_map = MAPS.iter().any(|map| at.ends_with(map));
    let dot = if at.ends_with(' ') { "" } else { "." };
    format!("{at}{dot}{}", if is_in_map { "*" } else { name })
}

/// A report of a node on which everything is said that may be.
pub(super) fn in_trouble(report: &Value) -> Value {
    let mut report = report.clone();
    report["ignoring"] = json!(["a sentence"]);
    report["waiting"] = json!(["a sentence"]);
    report["notices"] = json!(["a sentence"]);
    report["reasons"] = json!([{
        "node_id": "node1", "text": "a sentence", "detail": "a file", "hook": "a", "hold": "a", "directory": "a",
        "command": "a command",
    }]);
    report["writers"] = json!([{
        "standbys": ["node1"], "state": "running", "lag_ms": { "node1": 1 }, "unsent_ms": 1,
        "cuts": {
            "count": 1, "pauses": 1, "paused_us": 1, "median_pause_us": 1, "longest_pause_us": 1,
            "trouble": "too-slow", "files": ["a"],
        },
        "pinned_cuts": [{ "id": "held.1", "index": 1, "since_ms": 1, "files": 1, "lacks_room": false }],
        "service": {
            "directory": "a", "name": "a", "order": "run", "move_failure": "held", "hosts": { "node1": "no-unit" },
            "failures_ms": [1], "restarted": ["node1"], "without_readers": ["node1"], "lost_hosts": ["node1"],
            "cut_runs": [{ "first": 1, "last": 1 }],
            "turns": [{
                "node": "node1", "token": 1, "began_ms": 1, "phase": "started", "crashes": 1, "end": "moved",
                "ended_ms": 1, "is_sent": true, "cuts": "on", "least_ttl_ms": 1,
            }],
        },
    }]);
    report["hindered"] = json!({ "shown_index": 1, "databases": ["a"] });
    report["nodes"][0]["typed_alarms"] =
        json!([{ "kind": "held", "member": "node1", "hold": "a", "text": "a sentence" }]);
    report["members"][0]["replaces"] = json!(1);
    report["nodes"][0]["waits"] = json!("a file");
    report["nodes"][0]["late"] = json!({ "for_ms": 1, "what": "placing", "detail": "a file" });
    report["unservable"] = json!("missing");
    report["nodes"][0]["hooks"] = json!([{
        "path": "a", "active_index": 1, "last_run_ms": 1,
        "failure": { "step": "check", "index": 1, "count": 1, "text": "a sentence" },
    }]);
    report["mirrors"] = json!([{
        "directory": "a", "served_by": "node1", "heard_ms_ago": 1, "behind": 1, "problem": "a sentence",
        "hooks": { "failure": "a sentence" },
    }]);
    written_again(report)
}

/// The report as the types of today understand it.
fn written_again(report: Value) -> Value {
    let report: StatusReport = serde_json::from_value(report)
        .unwrap_or_else(|error| panic!("what a released node may say is not read: {error}"));
    serde_json::to_value(report).unwrap()
}

/// What a tool of today overlooks when a node of the last release answers: a field that it needs and no such node
/// says keeps it from reading the rest.
pub(super) fn overlooked(report: &Value, lines: &[String]) -> Vec<String> {
    let released = as_released(report, "STATUS json | ", lines);
    let report = match serde_json::from_value::<StatusReport>(released) {
        Ok(report) => serde_json::to_value(report.as_json()).unwrap(),
        Err(error) => {
            return vec![format!("`STATUS json` of a released node is not read: {error}")];
        }
    };
    let read = facts("STATUS json", &[report]);
    let is_lost = |line: &&String| line.starts_with("STATUS json | ") && !read.contains(*line);
    let sentence = |line| format!("`{line}` is not read when a released node says it");
    lines.iter().filter(is_lost).map(sentence).collect()
}

/// The same without the fields that no line tells of.
fn as_released(value: &Value, at: &str, lines: &[String]) -> Value {
    let is_listed = |at: &str| lines.iter().any(|line| line.starts_with(&format!("{at}: ")));
    match value {
        Value::Array(items) => {
            items.iter().map(|item| as_released(item, &format!("{at}[]"), lines)).collect()
        }
        Value::Object(fields) => {
            let listed = fields.iter().filter(|(name, _)| is_listed(&below(at, name)));
            let listed = listed
                .map(|(name, value)| (name.clone(), as_released(value, &below(at, name), lines)));
            Value::Object(listed.collect())
        }
        other => other.clone(),
    }
}

/// Whether a field of a report may still hold this word.
pub(super) fn takes(report: &Value, path: &str, word: &str) -> bool {
    let pointer = format!("/{}", path.replace("[]", "/0").replace('.', "/"));
    let mut report = report.clone();
    *report.pointer_mut(&pointer).unwrap_or_else(|| panic!("no field {path}")) = json!(word);
    let read = serde_json::from_value::<StatusReport>(report);
    let written = read.ok().and_then(|report| serde_json::to_value(report).ok());
    written.is_some_and(|report| report.pointer(&pointer) == Some(&json!(word)))
}

#[test]
fn each_field_is_a_fact() {
    let answer = json!({ "a": [{ "b": 1 }, { "c": null }], "counters": { "x": 1 } });
    let facts = facts("Q", &[answer]);
    let wanted = [
        "Q | : object",
        "Q | a: list",
        "Q | a[].b: number",
        "Q | a[]: object",
        "Q | counters.*: number",
        "Q | counters: object",
    ];
    assert_eq!(facts.iter().map(String::as_str).collect::<Vec<_>>(), wanted);
}
