//! The table of metrics: the name, the kind and the meaning of each figure in a [`StatusReport`].

use std::collections::BTreeSet;
use std::fmt::{self, Write};
use std::time::Duration;

use pickbox_types::cuts::{CutMode, CutStatus};
use pickbox_types::hook_status::HookStatus;
use pickbox_types::mirror_status::MirrorStatus;
use pickbox_types::writers::WriterStatus;

use crate::report::node_report::Reached;
use crate::report::problems::{Problem, ProblemId, ProblemKind};
use crate::report::status::{Distribution, StatusReport};

/// The kind of a metric.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetricKind {
    /// It only grows, and starts at zero with the process.
    Counter,
    /// It goes up and down.
    Gauge,
    /// Counts in buckets.
    Histogram,
}

impl fmt::Display for MetricKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Counter => "counter",
            Self::Gauge => "gauge",
            Self::Histogram => "histogram",
        })
    }
}

/// A metric: its name for Prometheus, and its meaning.
#[derive(Clone, Copy, Debug)]
pub struct Metric {
    /// Its key in [`StatusReport::counters`] or [`StatusReport::histograms`].
    pub key: &'static str,
    /// Its name as a metric.
    pub name: &'static str,
    /// Its kind.
    pub kind: MetricKind,
    /// Its meaning, in a sentence.
    pub help: &'static str,
}

const fn counter(key: &'static str, name: &'static str, help: &'static str) -> Metric {
    Metric { key, name, kind: MetricKind::Counter, help }
}

const fn gauge(key: &'static str, name: &'static str, help: &'static str) -> Metric {
    Metric { key, name, kind: MetricKind::Gauge, help }
}

const fn histogram(key: &'static str, name: &'static str, help: &'static str) -> Metric {
    Metric { key, name, kind: MetricKind::Histogram, help }
}

/// Everything that the daemon counts and times.
pub const METRICS: &[Metric] = &[
    counter(
        "files",
        "pickbox_files_replicated_total",
        "File versions applied from the replicated log, from any host.",
    ),
    counter(
        "deleted",
        "pickbox_files_deleted_total",
        "Deletions of files, directories and symlinks applied from the replicated log.",
    ),
    counter(
        "bytes",
        "pickbox_replicated_bytes_total",
        "Total size of the file versions applied from the replicated log, in bytes.",
    ),
    counter(
        "conflicts",
        "pickbox_conflicts_total",
        "Changes that lost a conflict with a concurrent change.",
    ),
    counter(
        "holds",
        "pickbox_holds_total",
        "Number of times a mass deletion or overwrite was held for approval.",
    ),
    counter(
        "blocked",
        "pickbox_blocked_total",
        "Number of times a file could not be written to the folder.",
    ),
    counter(
        "fetch_failures",
        "pickbox_fetch_failures_total",
        "Number of times the content of a file could not be fetched.",
    ),
    counter(
        "digest_differences",
        "pickbox_digest_differences_total",
        "Number of times another host had a different root digest at the same index.",
    ),
    counter(
        "space_shortages",
        "pickbox_space_shortages_total",
        "Number of times replication stopped because the disk was full.",
    ),
    counter(
        "log_full",
        "pickbox_log_full_total",
        "Number of times the disk had no space for the replicated log.",
    ),
    counter("recovered", "pickbox_recovered_files_total", "Files restored after a power failure."),
    counter(
        "watch_overflows",
        "pickbox_watch_overflows_total",
        "Number of times inotify events were lost and the folder was rescanned.",
    ),
    counter("watch_walks", "pickbox_watch_walks_total", "Full scans of the folder."),
    counter(
        "elections",
        "pickbox_elections_total",
        "Elections that this host started because it heard from no leader.",
    ),
    counter("leader_changes", "pickbox_leader_changes_total", "Leader changes seen by this host."),
    counter(
        "refused_connections",
        "pickbox_refused_connections_total",
        "Refused connections on the peer port.",
    ),
    counter("messages_sent", "pickbox_sent_messages_total", "Messages sent to other hosts."),
    counter("bytes_sent", "pickbox_sent_bytes_total", "Bytes sent to other hosts."),
    counter("wal_syncs", "pickbox_log_syncs_total", "Disk syncs of the replicated log."),
    counter("wal_bytes", "pickbox_log_written_bytes_total", "Bytes written to the replicated log."),
    counter(
        "content_sent",
        "pickbox_content_sent_bytes_total",
        "Bytes of file content sent outside the replicated log, after compression.",
    ),
    counter(
        "content_received",
        "pickbox_content_received_bytes_total",
        "Bytes of file content received outside the replicated log, before decompression.",
    ),
    counter(
        "content_reused",
        "pickbox_content_reused_bytes_total",
        "Bytes of incoming files that were reused from this disk instead of transferred.",
    ),
    counter(
        "rotten",
        "pickbox_rotten_files_total",
        "Corrupt files found: their content changed while their size and times did not.",
    ),
    gauge("transfers", "pickbox_transfers", "Large files being transferred to or from this host."),
    gauge(
        "transfer_bytes_left",
        "pickbox_transfer_remaining_bytes",
        "Bytes remaining in the current transfers.",
    ),
    gauge("history_versions", "pickbox_history_versions", "Old versions stored on this disk."),
    gauge("history_bytes", "pickbox_history_bytes", "Disk space used by old versions, in bytes."),
    gauge(
        "history_pinned_bytes",
        "pickbox_history_pinned_bytes",
        "The part of the old versions that snapshots keep, in bytes.",
    ),
    gauge(
        "history_packed_bytes",
        "pickbox_history_packed_bytes",
        "Disk space used by copies of small files, in bytes.",
    ),
    gauge(
        "log_first",
        "pickbox_log_first_index",
        "Index of the oldest entry kept in the replicated log.",
    ),
    gauge("log_last", "pickbox_log_last_index", "Index of the newest entry in the replicated log."),
    gauge("records", "pickbox_records", "Files, directories and symlinks in the cluster."),
    gauge(
        "left_out",
        "pickbox_left_out",
        "Paths in this folder that are not replicated: devices, sockets, unreadable files.",
    ),
    gauge(
        "last_change",
        "pickbox_last_change_timestamp_seconds",
        "Time of the newest change, or 0 if there was none since the daemon started.",
    ),
    gauge(
        "unwatched",
        "pickbox_unwatched_directories",
        "Directories without an inotify watch; changes in them are found by periodic scans.",
    ),
    gauge(
        crate::advice::OTHER_PATHS,
        "pickbox_hosts_with_other_path",
        "Other hosts that have the folder at another path, or have not reported theirs.",
    ),
    gauge("watches", "pickbox_watches", "Inotify watches in use."),
    gauge(
        "hot",
        "pickbox_hot_files",
        "Files that stay open for writing and are replicated as snapshots.",
    ),
    gauge("linked", "pickbox_linked_files", "Files with more than one hard link."),
    histogram(
        "commit",
        "pickbox_commit_seconds",
        "Time from detecting a change in this folder until it is committed.",
    ),
    histogram(
        "everywhere",
        "pickbox_everywhere_seconds",
        "Time from the leader logging a change until it is in every member's folder; \
         reported by the leader, accurate to 0.1 s.",
    ),
    histogram(
        "sync",
        "pickbox_log_sync_seconds",
        "Time to write and sync one batch of the replicated log.",
    ),
    histogram("apply", "pickbox_apply_seconds", "Time to apply one log entry to the index."),
];

/// A metric computed from the report itself.
struct ReportMetric {
    name: &'static str,
    kind: MetricKind,
    help: &'static str,
    /// Each value, with its labels.
    values: fn(&StatusReport) -> Vec<(String, Value)>,
}

/// A number as it is shown.
enum Value {
    Count(u64),
    Time(Duration),
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Count(count) => write!(f, "{count}"),
            Self::Time(time) => write!(f, "{}", time.as_secs_f64()),
        }
    }
}

fn one(count: u64) -> Vec<(String, Value)> {
    vec![(String::new(), Value::Count(count))]
}

const REPORT_METRICS: &[ReportMetric] = &[
    ReportMetric {
        name: "pickbox_node_info",
        kind: MetricKind::Gauge,
        help: "Always 1; the labels identify this host.",
        values: |report| {
            let StatusReport { node_id, cluster_id, version, .. } = report;
            let labels =
                format!("{{node=\"{node_id}\",cluster=\"{cluster_id}\",version=\"{version}\"}}");
            vec![(labels, Value::Count(1))]
        },
    },
    ReportMetric {
        name: "pickbox_ready",
        kind: MetricKind::Gauge,
        help: "Whether the host is an active member and has caught up.",
        values: |report| one(u64::from(report.unready().is_none())),
    },
    ReportMetric {
        name: "pickbox_has_leader",
        kind: MetricKind::Gauge,
        help: "Whether a leader is known; without one, no change can be committed.",
        values: |report| one(u64::from(report.leader_id.is_some())),
    },
    ReportMetric {
        name: "pickbox_leads",
        kind: MetricKind::Gauge,
        help: "Whether this host is the leader.",
        values: |report| one(u64::from(report.leader_id.as_ref() == Some(&report.node_id))),
    },
    ReportMetric {
        name: "pickbox_term",
        kind: MetricKind::Gauge,
        help: "The Raft term.",
        values: |report| one(report.term),
    },
    ReportMetric {
        name: "pickbox_commit_index",
        kind: MetricKind::Gauge,
        help: "Index of the last entry known to be committed.",
        values: |report| one(report.commit_index),
    },
    ReportMetric {
        name: "pickbox_applied_index",
        kind: MetricKind::Gauge,
        help: "Index of the last entry that this host has applied.",
        values: |report| one(report.applied_index),
    },
    ReportMetric {
        name: "pickbox_placed_index",
        kind: MetricKind::Gauge,
        help: "Index up to which all changes have been written to this folder.",
        values: |report| one(report.placed_index),
    },
    ReportMetric {
        name: "pickbox_pending",
        kind: MetricKind::Gauge,
        help: "Pending work on this host; if all parts are zero, the folder is up to date.",
        values: |report| {
            let parts = report.pending_parts;
            let unread = u64::from(parts.unread_bytes > 0);
            [
                ("unread", unread),
                ("dirty", parts.dirty),
                ("undecided", parts.undecided),
                ("unplaced", parts.unplaced),
                ("held", parts.held),
                ("blocked", parts.blocked),
                ("open", parts.open),
            ]
            .map(|(part, count)| (format!("{{part=\"{part}\"}}"), Value::Count(count)))
            .into()
        },
    },
    ReportMetric {
        name: "pickbox_open_conflicts",
        kind: MetricKind::Gauge,
        help: "Unresolved conflict copies.",
        values: |report| one(report.conflicts),
    },
    ReportMetric {
        name: "pickbox_problems",
        kind: MetricKind::Gauge,
        help: "Problems of the cluster, its mirrors and their hooks; 0 if the verdict is OK.",
        values: |report| one(wide(problem_ids(report).len())),
    },
    ReportMetric {
        name: "pickbox_problem",
        kind: MetricKind::Gauge,
        help: "1 for each problem while it lasts; the labels identify it, and `pickbox status` describes it.",
        values: |report| {
            let value = |id| (problem_labels(&report.cluster_id, &id), Value::Count(1));
            problem_ids(report).into_iter().map(value).collect()
        },
    },
    ReportMetric {
        name: "pickbox_alarms",
        kind: MetricKind::Gauge,
        help: "Alarms that this host raises; they are part of pickbox_problems.",
        values: |report| one(wide(report.alarms.len())),
    },
    ReportMetric {
        name: "pickbox_member_connected",
        kind: MetricKind::Gauge,
        help: "Whether this host is connected to the member.",
        values: |report| {
            let members = report.members.iter();
            let value = |connected| Value::Count(u64::from(connected));
            members.map(|one| (member(&one.node_id), value(one.connected))).collect()
        },
    },
    ReportMetric {
        name: "pickbox_witness_working",
        kind: MetricKind::Gauge,
        help: "Whether the witness votes, follows a leader, and is in touch with the servers.",
        values: |report| {
            let witness = report.witness_state().into_iter();
            witness
                .map(|it| (member(&it.node_id), Value::Count(u64::from(it.is_working))))
                .collect()
        },
    },
    ReportMetric {
        name: "pickbox_one_copy",
        kind: MetricKind::Gauge,
        help: "Whether only one server beside a witness is known to have a current copy; 0 without a witness.",
        values: |report| one(u64::from(report.may_have_one_copy())),
    },
    ReportMetric {
        name: "pickbox_member_placed_index",
        kind: MetricKind::Gauge,
        help: "Index up to which all changes have been written to the member's folder.",
        values: |report| {
            let known = |one: &crate::report::status::MemberReport| {
                Some((member(&one.node_id), Value::Count(one.placed?)))
            };
            report.members.iter().filter_map(known).collect()
        },
    },
    ReportMetric {
        name: "pickbox_hook_failing",
        kind: MetricKind::Gauge,
        help: "Whether the member's hook has a problem.",
        values: |report| of_hooks(report, |hook| Some(Value::Count(u64::from(hook.is_failing())))),
    },
    ReportMetric {
        name: "pickbox_hook_runs_total",
        kind: MetricKind::Counter,
        help: "Runs of the member's hook, including those that failed.",
        values: |report| of_hooks(report, |hook| Some(Value::Count(hook.runs))),
    },
    ReportMetric {
        name: "pickbox_hook_failures_total",
        kind: MetricKind::Counter,
        help: "Failed runs of the member's hook.",
        values: |report| of_hooks(report, |hook| Some(Value::Count(hook.failures))),
    },
    ReportMetric {
        name: "pickbox_hook_last_run_time_seconds",
        kind: MetricKind::Gauge,
        help: "End of the latest run of the member's hook, in seconds since the Unix epoch.",
        values: |report| {
            of_hooks(report, |hook| {
                hook.last_run_ms.map(|ms| Value::Time(Duration::from_millis(ms)))
            })
        },
    },
    ReportMetric {
        name: "pickbox_mirror_connected",
        kind: MetricKind::Gauge,
        help: "Whether a host is serving the mirror.",
        values: |report| of_mirrors(report, |mirror| Some(u64::from(mirror.served_by.is_some()))),
    },
    ReportMetric {
        name: "pickbox_mirror_behind_entries",
        kind: MetricKind::Gauge,
        help: "Entries of the log from the first change that the mirror lacks.",
        values: |report| of_mirrors(report, |mirror| mirror.behind),
    },
    ReportMetric {
        name: "pickbox_mirror_failing",
        kind: MetricKind::Gauge,
        help: "Whether the mirror reports a problem or a failed hook.",
        values: |report| {
            let reported = |it: &&Problem| it.is_mirror && it.kind != ProblemKind::MirrorOffline;
            let failing: BTreeSet<_> =
                report.reasons.iter().filter(reported).map(|it| &it.node_id).collect();
            of_mirrors(report, |mirror| Some(u64::from(failing.contains(&mirror.name))))
        },
    },
    ReportMetric {
        name: "pickbox_service_running",
        kind: MetricKind::Gauge,
        help: "Whether the member is known to run the service of `pickbox own` in the directory.",
        values: |report| {
            of_services(report, |it, member| {
                Some(Value::Count((it.is_running && it.writer == *member).into()))
            })
        },
    },
    ReportMetric {
        name: "pickbox_service_standby",
        kind: MetricKind::Gauge,
        help: "Whether the member is ready to take the service in the directory over.",
        values: |report| {
            of_services(report, |it, member| {
                Some(Value::Count(it.standbys.contains(member).into()))
            })
        },
    },
    ReportMetric {
        name: "pickbox_service_lag_seconds",
        kind: MetricKind::Gauge,
        help: "Age of the oldest change of the service in the directory that the member lacks.",
        values: |report| {
            of_services(report, |it, member| {
                Some(Value::Time(Duration::from_millis(*it.lag_ms.get(member)?)))
            })
        },
    },
    ReportMetric {
        name: "pickbox_service_cuts_on",
        kind: MetricKind::Gauge,
        help: "Whether the member replicates the service in the directory in cuts.",
        values: |report| {
            of_services(report, |it, member| {
                let is_on = it.writer == *member && it.cut_mode() == Some(CutMode::On);
                Some(Value::Count(is_on.into()))
            })
        },
    },
    ReportMetric {
        name: "pickbox_service_cuts_total",
        kind: MetricKind::Counter,
        help: "Cuts that the member has committed in this turn of the service.",
        values: |report| {
            of_services(report, |it, member| Some(Value::Count(cuts_on(it, member)?.count)))
        },
    },
    ReportMetric {
        name: "pickbox_service_pauses_total",
        kind: MetricKind::Counter,
        help: "Pauses for these cuts, and for failed attempts.",
        values: |report| {
            of_services(report, |it, member| Some(Value::Count(cuts_on(it, member)?.pauses)))
        },
    },
    ReportMetric {
        name: "pickbox_service_paused_seconds_total",
        kind: MetricKind::Counter,
        help: "Sum of these pauses.",
        values: |report| {
            of_services(report, |it, member| {
                Some(Value::Time(Duration::from_micros(cuts_on(it, member)?.paused_us)))
            })
        },
    },
    ReportMetric {
        name: "pickbox_threads",
        kind: MetricKind::Gauge,
        help: "Threads of the daemon.",
        values: |report| one(report.process.threads),
    },
    ReportMetric {
        name: "process_resident_memory_bytes",
        kind: MetricKind::Gauge,
        help: "Memory in use.",
        values: |report| one(report.process.memory_bytes),
    },
    ReportMetric {
        name: "process_cpu_seconds_total",
        kind: MetricKind::Counter,
        help: "CPU time used, in seconds.",
        values: |report| {
            vec![(String::new(), Value::Time(Duration::from_millis(report.process.cpu_ms)))]
        },
    },
    ReportMetric {
        name: "process_start_time_seconds",
        kind: MetricKind::Gauge,
        help: "Start time of the daemon, in seconds since the Unix epoch.",
        values: |report| one(report.process.started),
    },
];

fn problem_ids(report: &StatusReport) -> BTreeSet<ProblemId> {
    report.reasons.iter().map(Problem::id).collect()
}

fn problem_labels(cluster: &str, id: &ProblemId) -> String {
    // Other nodes choose the values. A report has no control characters.
    let label = |(name, value): (&str, &str)| {
        format!("{name}=\"{}\"", value.replace('\\', r"\\").replace('"', "\\\""))
    };
    let own = [("cluster", cluster), ("kind", id.kind.word())];
    let labels: Vec<_> = own.into_iter().chain(id.labels()).map(label).collect();
    format!("{{{}}}", labels.join(","))
}

/// A value for each hook of each member that is connected.
fn of_hooks(
    report: &StatusReport,
    value: fn(&HookStatus) -> Option<Value>,
) -> Vec<(String, Value)> {
    let mut values = Vec::new();
    for node in report.nodes.iter().filter(|node| node.reached != Reached::No) {
        for hook in node.hooks() {
            let labels = format!("{{member=\"{}\",hook=\"{}\"}}", node.node_id, hook.name);
            values.extend(value(hook).map(|value| (labels, value)));
        }
    }
    values
}

/// A value for each mirror.
fn of_mirrors(
    report: &StatusReport,
    count: impl Fn(&MirrorStatus) -> Option<u64>,
) -> Vec<(String, Value)> {
    let value = |mirror: &MirrorStatus| {
        Some((format!("{{mirror=\"{}\"}}", mirror.name), Value::Count(count(mirror)?)))
    };
    report.mirrors.iter().filter_map(value).collect()
}

/// A value for each service and member.
fn of_services(
    report: &StatusReport,
    value: fn(&WriterStatus, &String) -> Option<Value>,
) -> Vec<(String, Value)> {
    let mut values = Vec::new();
    for service in report.writers.iter().filter(|it| it.is_service) {
        let directory = service.directory.replace('\\', r"\\").replace('"', "\\\"");
        for name in report.servers().map(|member| &member.node_id) {
            let labels = format!("{{member=\"{name}\",directory=\"{directory}\"}}");
            values.extend(value(service, name).map(|value| (labels, value)));
        }
    }
    values
}

fn cuts_on<'a>(service: &'a WriterStatus, member: &str) -> Option<&'a CutStatus> {
    if service.writer == member { service.cuts.as_ref() } else { None }
}

fn member(name: &str) -> String {
    format!("{{member=\"{name}\"}}")
}

fn wide(count: usize) -> u64 {
    u64::try_from(count).unwrap_or(u64::MAX)
}

/// Every name that a sample may have, for checks of dashboards and alert rules.
pub fn names() -> impl Iterator<Item = String> {
    let own = REPORT_METRICS.iter().map(|metric| (metric.name, metric.kind));
    let counted = METRICS.iter().map(|metric| (metric.name, metric.kind));
    own.chain(counted).flat_map(|(name, kind)| {
        let ends: &[&str] =
            if kind == MetricKind::Histogram { &["_bucket", "_sum", "_count"] } else { &[""] };
        ends.iter().map(move |end| format!("{name}{end}"))
    })
}

/// The report in Prometheus' text format:
/// <https://prometheus.io/docs/instrumenting/exposition_formats/#text-based-format>. It has no names of files.
#[must_use]
pub fn text(report: &StatusReport) -> String {
    let mut text = String::new();
    // Writing to a String cannot fail.
    let _ = write(report, &mut text);
    text
}

fn write(report: &StatusReport, out: &mut String) -> fmt::Result {
    for ReportMetric { name, kind, help, values } in REPORT_METRICS {
        head(out, name, *kind, help)?;
        for (labels, value) in values(report) {
            writeln!(out, "{name}{labels} {value}")?;
        }
    }
    for Metric { key, name, kind, help } in METRICS {
        if let Some(count) = report.counters.get(*key) {
            head(out, name, *kind, help)?;
            writeln!(out, "{name} {count}")?;
        } else if let Some(distribution) = report.histograms.get(*key) {
            head(out, name, *kind, help)?;
            write_histogram(out, name, distribution)?;
        }
    }
    Ok(())
}

fn head(out: &mut String, name: &str, kind: MetricKind, help: &str) -> fmt::Result {
    writeln!(out, "# HELP {name} {help}\n# TYPE {name} {kind}")
}

/// Buckets are cumulative: each counts all durations up to its bound.
fn write_histogram(out: &mut String, name: &str, distribution: &Distribution) -> fmt::Result {
    let Distribution { up_to_us, counts, sum_us } = distribution;
    let seconds = |us: &u64| Duration::from_micros(*us).as_secs_f64();
    let bounds = up_to_us.iter().map(|us| seconds(us).to_string()).chain(["+Inf".to_owned()]);
    let mut sum = 0;
    for (bound, count) in bounds.zip(counts) {
        sum += count;
        writeln!(out, "{name}_bucket{{le=\"{bound}\"}} {sum}")?;
    }
    writeln!(out, "{name}_sum {}\n{name}_count {sum}", seconds(sum_us))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use pickbox_raft_core::ids::NodeId;

    use super::*;
    use crate::report::hooks::tests::failing;
    use crate::report::status::tests::healthy;

    /// A report in which every figure has a value.
    fn full() -> StatusReport {
        let (counted, timed): (Vec<&Metric>, Vec<&Metric>) =
            METRICS.iter().partition(|metric| metric.kind != MetricKind::Histogram);
        let distribution = Distribution {
            up_to_us: vec![250, 1_000_000],
            counts: vec![3, 4, 1],
            sum_us: 9_500_000,
        };
        let timed = timed.iter().map(|metric| (metric.key.to_owned(), distribution.clone()));
        let counters = counted.iter().map(|metric| (metric.key.to_owned(), 7)).collect();
        let mut report = healthy();
        report.nodes[1].vitals.as_mut().unwrap().hooks = vec![failing()];
        report.members[2].number = NodeId::new(3).as_witness().get();
        let service = WriterStatus {
            is_service: true,
            writer: "node1".to_owned(),
            cuts: Some(CutStatus::default()),
            lag_ms: [("node2".to_owned(), 7)].into(),
            ..Default::default()
        };
        report.writers = vec![service];
        let name = "edge".to_owned();
        report.mirrors = vec![MirrorStatus { name, behind: Some(2), ..MirrorStatus::default() }];
        StatusReport { counters, histograms: timed.collect::<BTreeMap<_, _>>(), ..report }.judged()
    }

    /// Source: Prometheus' conventions, <https://prometheus.io/docs/practices/naming/>.
    #[test]
    fn names_follow_the_conventions() {
        let all: Vec<(&str, MetricKind)> = METRICS
            .iter()
            .map(|metric| (metric.name, metric.kind))
            .chain(REPORT_METRICS.iter().map(|metric| (metric.name, metric.kind)))
            .collect();
        assert_eq!(all.iter().map(|(name, _)| name).collect::<BTreeSet<_>>().len(), all.len());
        for (name, kind) in all {
            assert_eq!(name.ends_with("_total"), kind == MetricKind::Counter, "{name}");
            assert_eq!(
                kind == MetricKind::Histogram,
                name.ends_with("_seconds") && !name.contains("time") && !name.contains("lag"),
                "{name}"
            );
            assert!(name.starts_with("pickbox_") || name.starts_with("process_"), "{name}");
        }
    }

    #[test]
    fn a_histogram_is_told_in_seconds_and_adds_up() {
        let text = text(&full());
        let lines = "# TYPE pickbox_commit_seconds histogram\n\
                     pickbox_commit_seconds_bucket{le=\"0.00025\"} 3\n\
                     pickbox_commit_seconds_bucket{le=\"1\"} 7\n\
                     pickbox_commit_seconds_bucket{le=\"+Inf\"} 8\n\
                     pickbox_commit_seconds_sum 9.5\n\
                     pickbox_commit_seconds_count 8\n";
        assert!(text.contains(lines), "{text}");
        assert!(text.contains("\npickbox_member_connected{member=\"node2\"} 1\n"), "{text}");
    }

    #[test]
    fn every_name_is_told_and_no_other() {
        let text = text(&full());
        let samples = text.lines().filter(|line| !line.starts_with('#'));
        let told: BTreeSet<&str> =
            samples.filter_map(|line| line.split(['{', ' ']).next()).collect();
        let known: BTreeSet<String> = names().collect();
        assert_eq!(told, known.iter().map(String::as_str).collect());
    }

    /// fault 91: every local user may read this.
    #[test]
    fn names_of_files_are_not_told() {
        let waiting = vec!["secret: no space left".to_owned()];
        let report = StatusReport { waiting, alarms: vec!["secret".into()], ..full() };
        assert!(!text(&report).contains("secret"));
    }

    #[test]
    fn a_problem_is_one_series_whatever_its_names_are() {
        let problem = Problem::new(ProblemKind::Clock, r#"a"\"#, "");
        let text = text(&StatusReport { reasons: vec![problem; 2], ..healthy() });
        assert_eq!(text.matches(r#",kind="clock",member="a\"\\"} 1"#).count(), 1, "{text}");
        assert!(text.contains("\npickbox_problems 1\n"), "{text}");
    }
}
