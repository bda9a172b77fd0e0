//! The monitor port: the state of a node for Prometheus, for load balancers and for people with `curl`.
//!
//! Every user of the host may read it, so it shows no names of files.

mod metrics;

use std::borrow::Cow;
use std::time::Duration;

use pickbox_support::clock;
use serde::Serialize;

pub use metrics::{METRICS, Metric, MetricKind, names, text};

use crate::http::{Act, Answer, Get, Question, Route, Status};
use crate::protocol::node::{Reply, Request};
use crate::protocol::refusal::{Code, Refusal};
use crate::report::status::{Role, StatusReport};

/// The routes of this port.
pub const ROUTES: &[Route] = &[
    Route { path: "/", about: "this list", act: Act::Index },
    Route {
        path: "/metrics",
        about: "metrics for Prometheus; some as JSON with Accept: application/json",
        act: Act::Ask { ask: ask_metrics, render: metrics },
    },
    Route {
        path: "/health",
        about: "role, leader and position in the replicated log, as JSON",
        act: Act::Ask { ask: status, render: health },
    },
    Route {
        path: "/ready",
        about: "200 if the host is an active member and has caught up, otherwise 503 with the reason",
        act: Act::Ask { ask: status, render: ready },
    },
    Route {
        path: "/serving",
        about: "200 if this host's folder may be served, also without a majority, otherwise 503 with the reason",
        act: Act::Ask { ask: status, render: serving },
    },
    Route {
        path: "/live",
        about: "200 if the daemon is responding, otherwise 503",
        act: Act::Ask { ask: status, render: live },
    },
];

/// The text format's version, as Prometheus asks for it.
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

fn status(_: &Get) -> Question {
    Question::Node(Request::Own)
}

/// The metrics include the hooks of all nodes. The JSON form does not, so it need not wait for them.
fn ask_metrics(get: &Get) -> Question {
    Question::Node(if get.accepts_json { Request::Own } else { Request::Status })
}

/// The node's report about itself, or the answer that says why there is none.
fn report(result: Result<Reply, Refusal>) -> Result<Box<StatusReport>, Answer> {
    match result {
        Ok(Reply::Status(report)) => Ok(report),
        Ok(_) => Err(Answer::text(
            Status::Internal,
            "internal error: the daemon gave an unexpected answer",
        )),
        Err(why) => Err(Answer::text(Status::Unavailable, &why.to_string())),
    }
}

pub(crate) fn metrics(get: &Get, result: Result<Reply, Refusal>) -> Answer {
    let told = report(result).map(|report| {
        if get.accepts_json {
            return Answer::json(Status::Ok, &MetricsSummary::of(&report));
        }
        let body = Cow::Owned(text(&report).into_bytes());
        Answer { status: Status::Ok, media: PROMETHEUS, body }
    });
    told.unwrap_or_else(|answer| answer)
}

pub(crate) fn health(_: &Get, result: Result<Reply, Refusal>) -> Answer {
    let told = report(result).map(|report| Answer::json(Status::Ok, &Health::of(&report)));
    told.unwrap_or_else(|answer| answer)
}

fn ready(_: &Get, result: Result<Reply, Refusal>) -> Answer {
    let told = report(result).map(|report| match report.unready() {
        None => Answer::text(Status::Ok, "ready"),
        Some(why) => Answer::text(Status::Unavailable, &why),
    });
    told.unwrap_or_else(|answer| answer)
}

fn serving(_: &Get, result: Result<Reply, Refusal>) -> Answer {
    let told = report(result).map(|report| match report.unserving() {
        None => Answer::text(Status::Ok, "serving"),
        Some(why) => Answer::text(Status::Unavailable, &why),
    });
    told.unwrap_or_else(|answer| answer)
}

fn live(_: &Get, result: Result<Reply, Refusal>) -> Answer {
    match result {
        // A node that starts counts as alive: if it were restarted for that, it would never take part.
        Err(why) if why.code == Code::Starting => Answer::text(Status::Ok, &why.to_string()),
        other => report(other).map_or_else(|answer| answer, |_| Answer::text(Status::Ok, "live")),
    }
}

/// Seconds since 1970.
fn timestamp() -> u64 {
    clock::wall().as_secs()
}

/// The figures that people want most, since the daemon's start.
#[derive(Debug, Serialize)]
struct MetricsSummary<'a> {
    node_id: &'a str,
    files_replicated: u64,
    files_deleted: u64,
    bytes_replicated: u64,
    /// Files that could not be placed or fetched, each time.
    replication_errors: u64,
    /// From finding a change in this folder to its commit; none without any.
    avg_replication_time_ms: Option<f64>,
    /// Seconds since 1970; none without any change.
    last_replication_time: Option<u64>,
    memory_usage_bytes: u64,
    threads: u64,
    /// Seconds.
    uptime: u64,
    timestamp: u64,
}

impl<'a> MetricsSummary<'a> {
    fn of(report: &'a StatusReport) -> Self {
        let count = |key: &str| report.counters.get(key).copied().unwrap_or_default();
        let average = report.histograms.get("commit").and_then(|commits| {
            let count = u32::try_from(commits.counts.iter().sum::<u64>()).ok()?;
            let average = Duration::from_micros(commits.sum_us).checked_div(count)?;
            Some(average.as_secs_f64() * 1000.0)
        });
        Self {
            node_id: &report.node_id,
            files_replicated: count("files"),
            files_deleted: count("deleted"),
            bytes_replicated: count("bytes"),
            replication_errors: count("blocked") + count("fetch_failures"),
            avg_replication_time_ms: average,
            last_replication_time: Some(count("last_change")).filter(|time| *time > 0),
            memory_usage_bytes: report.process.memory_bytes,
            threads: report.process.threads,
            uptime: timestamp().saturating_sub(report.process.started),
            timestamp: timestamp(),
        }
    }
}

/// The role and the position of a node.
#[derive(Debug, Serialize)]
struct Health<'a> {
    node_id: &'a str,
    state: Role,
    leader: Option<&'a str>,
    peers: Vec<PeerHealth<'a>>,
    last_log_index: u64,
    commit_index: u64,
    applied_index: u64,
    /// Seconds.
    uptime: u64,
    /// Seconds since 1970.
    timestamp: u64,
}

/// Another member.
#[derive(Debug, Serialize)]
struct PeerHealth<'a> {
    node_id: &'a str,
    connected: bool,
}

impl<'a> Health<'a> {
    fn of(report: &'a StatusReport) -> Self {
        let others = report.members.iter().filter(|member| member.node_id != report.node_id);
        Self {
            node_id: &report.node_id,
            state: report.role,
            leader: report.leader_id.as_deref(),
            peers: others
                .map(|one| PeerHealth { node_id: &one.node_id, connected: one.connected })
                .collect(),
            last_log_index: report.counters.get("log_last").copied().unwrap_or_default(),
            commit_index: report.commit_index,
            applied_index: report.applied_index,
            uptime: timestamp().saturating_sub(report.process.started),
            timestamp: timestamp(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::report::status::Distribution;
    use crate::report::status::tests::healthy;

    fn told(report: StatusReport) -> Reply {
        Reply::Status(Box::new(report))
    }

    fn json(answer: &Answer) -> Value {
        serde_json::from_slice(&answer.body).unwrap()
    }

    #[test]
    fn metrics_are_json_for_those_who_ask_for_it() {
        let mut report = healthy();
        for (key, count) in [("files", 4), ("deleted", 1), ("blocked", 2), ("fetch_failures", 1)] {
            report.counters.insert(key.to_owned(), count);
        }
        let commits = Distribution { up_to_us: vec![1], counts: vec![0, 4], sum_us: 6_000 };
        report.histograms.insert("commit".to_owned(), commits);
        let get = Get { accepts_json: true, ..Get::default() };
        let value = json(&metrics(&get, Ok(told(report.clone()))));
        assert_eq!((&value["node_id"], &value["files_replicated"]), (&"node1".into(), &4.into()));
        assert_eq!(
            (&value["replication_errors"], &value["last_replication_time"]),
            (&3.into(), &Value::Null)
        );
        assert_eq!(value["avg_replication_time_ms"], 1.5);
        let text = metrics(&Get::default(), Ok(told(report)));
        assert_eq!(text.media, PROMETHEUS);
        assert!(text.body.starts_with(b"# HELP "));
    }

    #[test]
    fn health_names_the_others() {
        let value = json(&health(&Get::default(), Ok(told(healthy()))));
        assert_eq!((&value["state"], &value["leader"]), (&"leader".into(), &"node1".into()));
        assert_eq!(value["peers"].as_array().unwrap().len(), 2);
        assert_eq!(value["peers"][0]["node_id"], "node2");
    }

    #[test]
    fn a_node_that_does_not_take_part_is_not_ready() {
        let answer = |report| ready(&Get::default(), Ok(told(report))).status;
        let mut report = healthy();
        assert_eq!(answer(report.clone()), Status::Ok);
        report.is_live = false;
        assert_eq!(answer(report.clone()), Status::Unavailable);
        let report = StatusReport { leader_id: None, ..healthy() };
        assert_eq!(answer(report), Status::Unavailable);
        let report = StatusReport { applied_index: 100, ..healthy() };
        assert_eq!(answer(report), Status::Unavailable);
        let report = StatusReport { is_removed: true, ..healthy() };
        assert_eq!(answer(report), Status::Unavailable);
        let starts = || Err(Refusal::new(Code::Starting, "it asks to be let in"));
        assert_eq!(ready(&Get::default(), starts()).status, Status::Unavailable);
        assert_eq!(live(&Get::default(), starts()).status, Status::Ok);
        let hangs = Err(Refusal::new(Code::Unknown, "it hangs"));
        assert_eq!(live(&Get::default(), hangs).status, Status::Unavailable);
        assert_eq!(live(&Get::default(), Ok(told(healthy()))).status, Status::Ok);
    }
}
