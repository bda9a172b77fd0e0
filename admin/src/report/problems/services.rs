//! The problems of a service that follow from its lock, its standbys and its record.

use std::collections::BTreeMap;

use pickbox_support::terminal::shell_word;
use pickbox_types::cuts::{CutMode, STALE_CUT_MS};
use pickbox_types::name::RelPath;
use pickbox_types::node_status::NodeStatus;
use pickbox_types::services::{
    Ailment, HostTrouble, Notice, ServiceDetails, ServiceOrder, ServiceRecord, ServiceState,
    TurnEnd,
};
use pickbox_types::writers::WriterStatus;

use super::attributes::of_attributes;
use super::settings::of_settings;
use super::{Problem, ProblemKind};
use crate::report::node_report::{NodeReport, Reached};
use crate::report::service_words::{addresses_words, trouble_words, turn_words};
use crate::report::status::StatusReport;

/// The time for a supervisor to stand by again after the admin has moved or stopped its service.
const STANDS_AGAIN_MS: u64 = 10_000;
/// A supervisor whose directory is so far behind does not stand by.
const BEHIND_MS: u64 = 10_000;

/// All of them, still without their directory.
pub(in crate::report) fn of_service(report: &StatusReport, status: &WriterStatus) -> Vec<Problem> {
    let two_voters = report.two_voters_words().filter(|_| report.witness().is_none()).map(|_| {
        format!(
            "the service in {} stops if either host fails, because only two hosts vote: add a third host, which \
             need not run the service, or a witness",
            status.directory
        )
    });
    let texts = [
        (ProblemKind::ServiceFailing, failing_text(status, &ServiceDetails::default())),
        (ProblemKind::ServiceDown, down_text(report, status)),
        (ProblemKind::NoStandby, alone_text(report, status)),
        (ProblemKind::ServiceTwoVoters, two_voters),
    ];
    let of_cluster = texts
        .into_iter()
        .filter_map(|(kind, text)| Some(Problem::new(kind, &report.node_id, text?)));
    let hosts = status.service.iter().flat_map(|it| &it.hosts);
    of_cluster
        .chain(hosts.filter_map(|(node, trouble)| of_host(status, node, (*trouble)?)))
        .collect()
}

/// The problems that the supervisors and the writers have found.
///
/// A service that fails on its writer gets the state `failing`, which its record does not show.
pub fn of_supervisors(
    report: &mut StatusReport,
    services: &BTreeMap<RelPath, ServiceDetails>,
) -> Vec<Problem> {
    let mut all = Vec::new();
    for (path, details) in services {
        let directory = path.to_string();
        let mut found = of_notices(report, &directory, details);
        if let Some(status) = report.writers.iter_mut().find(|it| it.directory == directory) {
            let is_failing = |it: &Problem| it.kind == ProblemKind::ServiceFailing;
            // This takes the place of the same problem without the unit that has failed.
            if !found.iter().any(is_failing)
                && let Some(text) = failing_text(status, details)
            {
                found.push(Problem::new(ProblemKind::ServiceFailing, &report.node_id, text));
            }
            found.extend(of_addresses(status, details));
            let settings = of_settings(status, details, &found);
            found.extend(settings.problems);
            report.notices.extend(settings.notices);
            found.extend(of_attributes(path, &status.label(), &details.attributes));
            let runs = matches!(status.state, Some(ServiceState::Starting | ServiceState::Running));
            if runs && details.ailment().is_some_and(|(_, it)| it.is_failure) {
                status.state = Some(ServiceState::Failing);
            }
        }
        all.extend(
            found.into_iter().map(|it| Problem { directory: Some(directory.clone()), ..it }),
        );
    }
    all
}

/// Where a service is, in words that follow its name. They claim no more than the host of the report knows.
fn place_words(report: &StatusReport, node: &str) -> String {
    match report.doubt_about_host(node) {
        None => format!("runs on {node}"),
        Some(_) => format!("was last seen on {node}"),
    }
}

fn of_notices(report: &StatusReport, directory: &str, details: &ServiceDetails) -> Vec<Problem> {
    let me = &report.node_id;
    let running = |node: &str, text: &str| {
        format!("the service in {directory} {}, but {text}", place_words(report, node))
    };
    let ailment = details.ailment().map(|(node, Ailment { text, is_failure })| {
        if *is_failure {
            Problem::new(ProblemKind::ServiceFailing, me, running(node, text))
        } else {
            Problem::new(ProblemKind::Late, node, running(node, text))
        }
    });
    let notices = details.notices.iter().map(|(node, Notice { text, is_bar })| {
        if *is_bar {
            let text = format!("{node} cannot run the service in {directory}: {text}");
            Problem::new(ProblemKind::StandbyUnfit, node, text)
        } else {
            Problem::new(ProblemKind::ServiceFailing, me, running(node, text))
        }
    });
    ailment.into_iter().chain(notices).collect()
}

/// The standbys that would take other addresses than the last writer.
fn of_addresses(status: &WriterStatus, details: &ServiceDetails) -> Vec<Problem> {
    let WriterStatus { directory, writer, standbys, service, .. } = status;
    let has_reported =
        |node: &String| service.as_ref().is_some_and(|it| it.hosts.contains_key(node));
    let words = |node: &str| addresses_words(&details.condition_on(node).addresses);
    let others = standbys.iter().filter(|it| has_reported(it) && has_reported(writer));
    let problem = |node: &String| {
        let text = format!(
            "{node} would run the service in {directory} with {}, but {writer} has {} for it: pass the same --address \
             to `pickbox service add` or `pickbox own` on each host",
            words(node),
            words(writer)
        );
        Problem::new(ProblemKind::StandbyUnfit, node, text)
    };
    others.filter(|it| words(it) != words(writer)).map(problem).collect()
}

/// Whether one of these `notices` says better what a problem says.
pub(in crate::report) fn is_explained(problem: &Problem, notices: &[Problem]) -> bool {
    let kind = match problem.kind {
        ProblemKind::ServiceMissing => ProblemKind::StandbyUnfit,
        kind => kind,
    };
    notices.iter().any(|it| {
        (it.kind, &it.node_id, &it.directory) == (kind, &problem.node_id, &problem.directory)
    })
}

/// The problem of a host that is meant to have a service, and neither runs it nor stands by.
pub(in crate::report) fn of_absent_host(
    status: &WriterStatus,
    host: &NodeReport,
) -> Option<Problem> {
    let (record, node) = (status.service.as_ref()?, &host.node_id);
    let state = match record.hosts.get(node)? {
        Some(HostTrouble::Replaced) => "is missing since the host was replaced: run",
        None if is_absent(status, record, host) => {
            "neither runs nor stands by: start its supervisor there, or read its messages. If it is not set up, run"
        }
        _ => return None,
    };
    let (directory, name) = (&status.directory, shell_word(status.label()));
    let text = format!(
        "the service in {directory} {state} `pickbox host apply FILE` on {node}, or add the service there again. If it \
         is no longer wanted there, run `pickbox service remove {name} --node {node}`"
    );
    Some(Problem {
        directory: Some(directory.clone()),
        ..Problem::new(ProblemKind::ServiceMissing, node, text)
    })
}

fn is_absent(status: &WriterStatus, record: &ServiceRecord, host: &NodeReport) -> bool {
    let node = &host.node_id;
    let is_there = status.standbys.contains(node) || status.is_running && status.writer == *node;
    let is_behind =
        status.lag_ms.get(node).is_some_and(|ms| *ms >= BEHIND_MS && Some(*ms) > status.unsent_ms);
    // Each of these is a problem of its own, or becomes one.
    let is_explained = is_behind
        || host.reached != Reached::Yes
        || matches!(status.state, Some(ServiceState::Adding | ServiceState::Failing));
    // Both times are from the clock of that host.
    let now_ms = host.vitals.as_ref().map_or(0, |it| it.wall_ms);
    let is_returning = record.turns.iter().rfind(|turn| turn.node == *node).is_some_and(|turn| {
        matches!(turn.end, Some(TurnEnd::Moved | TurnEnd::Stopped))
            && turn.ended_ms.is_some_and(|ms| ms.abs_diff(now_ms) < STANDS_AGAIN_MS)
    });
    !(is_there || is_explained || is_returning)
}

fn failing_text(status: &WriterStatus, details: &ServiceDetails) -> Option<String> {
    if status.state != Some(ServiceState::Failing) {
        return None;
    }
    let last = status.service.as_ref()?.turns.iter().rfind(|turn| {
        turn.crashes > 0 || matches!(turn.end, Some(TurnEnd::Failed(_) | TurnEnd::FailedToStart(_)))
    });
    let last = last.map(|turn| {
        let cause = details.last_ailment(turn).map_or_default(|it| format!(": {it}"));
        format!(" (on {} it {}{cause})", turn.node, turn_words(turn))
    });
    Some(format!(
        "the service in {} keeps failing{}: read its messages on its hosts",
        status.directory,
        last.unwrap_or_default()
    ))
}

fn is_awaited(status: &WriterStatus) -> bool {
    status.service.as_ref().and_then(ServiceRecord::awaited_turn).is_some()
}

/// Why the standbys wait for the writer without a limit, and what ends that. The record does not have the cause.
fn awaited_advice(report: &StatusReport, status: &WriterStatus) -> String {
    let writer = &status.writer;
    let host = report.nodes.iter().find(|it| it.node_id == *writer);
    let is_online = host.is_some_and(|it| it.reached == Reached::Yes);
    let was_paused = host.and_then(|it| it.vitals.as_ref()).is_some_and(NodeStatus::is_paused);
    let start = format!("Start {writer}, and run `pickbox resume --all` if it is still paused");
    let (cause, remedy) = if is_online && was_paused {
        ("it is paused".to_owned(), format!("Run `pickbox resume` on {writer}"))
    } else if is_online {
        let remedy = format!("If this lasts, solve the problems of {writer}");
        ("it is still sending them".to_owned(), remedy)
    } else if was_paused || status.cut_mode() != Some(CutMode::On) {
        ("it was paused".to_owned(), start)
    } else {
        let minutes = STALE_CUT_MS / 60_000;
        (format!("it was paused or its cuts failed for over {minutes} minutes"), start)
    };
    format!(
        "only {writer} has its last changes, because {cause}, so no standby takes over by itself. {remedy}. To go on \
         without those changes, run `pickbox service start {}`",
        shell_word(status.label())
    )
}

fn down_text(report: &StatusReport, status: &WriterStatus) -> Option<String> {
    let WriterStatus { directory, writer, .. } = status;
    let is_unsent = status.service.as_ref().and_then(ServiceRecord::unsent).is_some();
    let advice = match status.state {
        _ if status.is_running => return None,
        Some(ServiceState::Stopped) => return None,
        Some(ServiceState::Adding) => format!("let `pickbox service add` finish on {writer}, or run it again there"),
        _ if let Some(ServiceOrder::Restoring { whole_at, .. }) = status.service.as_ref().map(|it| &it.order) => format!(
            "a restore has not finished. If it was interrupted, run it again on {writer}, or take it back with \
             `pickbox restore {} --at @{whole_at} --exact` on {writer}",
            shell_word(format!("./{directory}"))
        ),
        _ if is_awaited(status) => awaited_advice(report, status),
        _ if is_unsent && !status.standbys.is_empty() => {
            format!("its standbys wait up to 90 s for the last changes of {writer}; start that host, or solve its problems")
        }
        state if state == Some(ServiceState::Moving) || !status.standbys.is_empty() => {
            format!("it is moving from {writer} to a standby. If this lasts, read the messages of the supervisors there")
        }
        _ => "start `pickbox own` on the hosts and read its messages, or remove its rule `writer` if the service is retired".to_owned(),
    };
    Some(format!("no host runs the service in {directory}: {advice}"))
}

fn alone_text(report: &StatusReport, status: &WriterStatus) -> Option<String> {
    let WriterStatus { directory, writer, is_running, standbys, .. } = status;
    (*is_running && standbys.is_empty()).then(|| {
        format!(
            "the service in {directory} {}, but no other host could take it over: if the host of a standby is \
             down, start it. Otherwise run `pickbox service add` or `pickbox own` on another host, or read its messages there",
            place_words(report, writer)
        )
    })
}

fn has_sent_all(status: &WriterStatus, node: &str) -> bool {
    let mut turns = status.service.iter().flat_map(|it| &it.turns);
    turns.rfind(|turn| turn.node == node).is_some_and(|turn| turn.is_sent)
}

fn of_host(status: &WriterStatus, node: &str, trouble: HostTrouble) -> Option<Problem> {
    let (directory, name) = (&status.directory, shell_word(status.label()));
    let advice = match trouble {
        _ if status.writer == node && (status.is_running || is_awaited(status)) => return None,
        HostTrouble::Replaced => return None,
        // That problem says it for all hosts.
        HostTrouble::FailedToStart if status.state == Some(ServiceState::Failing) => return None,
        // The host has stopped between sending its last changes and taking its bar down.
        HostTrouble::LeftBehind if has_sent_all(status, node) => return None,
        HostTrouble::LeftBehind => {
            let text = format!(
                "the service in {directory} was taken over before {node} had sent its last changes: {node} sets them \
                 aside when it returns. `pickbox service start {name}` clears this problem"
            );
            return Some(Problem::new(ProblemKind::ServiceDataLeft, node, text));
        }
        HostTrouble::FailedToStart => {
            format!("fix the cause, then run `pickbox service start {name}`")
        }
        _ => format!("fix that, or run `pickbox service remove {name}` on that host"),
    };
    let why = trouble_words(trouble);
    let text = format!("{node} could not run the service in {directory}, because {why}: {advice}");
    Some(Problem::new(ProblemKind::StandbyUnfit, node, text))
}
