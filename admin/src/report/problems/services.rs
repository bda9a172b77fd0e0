//! The problems of a service that follow from its lock, its standbys and its record.

use pickbox_types::services::{HostTrouble, ServiceOrder, ServiceRecord, ServiceState, TurnEnd};
use pickbox_types::terminal::shell_word;
use pickbox_types::writers::WriterStatus;

use super::{Problem, ProblemKind};
use crate::report::service_words::{trouble_words, turn_words};
use crate::report::status::StatusReport;

/// All of them, still without their directory.
pub(in crate::report) fn of_service(report: &StatusReport, status: &WriterStatus) -> Vec<Problem> {
    let two_voters = report.two_voters_words().map(|_| {
        format!(
            "the service in {} stops if either voter fails, because the cluster has only two: add a third node, which \
             need not run the service",
            status.directory
        )
    });
    let texts = [
        (ProblemKind::ServiceFailing, failing_text(status)),
        (ProblemKind::ServiceDown, down_text(status)),
        (ProblemKind::NoStandby, alone_text(status)),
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

fn failing_text(status: &WriterStatus) -> Option<String> {
    if status.state != Some(ServiceState::Failing) {
        return None;
    }
    let last = status.service.as_ref()?.turns.iter().rfind(|turn| {
        turn.crashes > 0 || matches!(turn.end, Some(TurnEnd::Failed(_) | TurnEnd::FailedToStart(_)))
    });
    let last = last.map(|turn| format!(" (on {} it {})", turn.node, turn_words(turn)));
    Some(format!(
        "the service in {} keeps failing{}: read its messages on its hosts",
        status.directory,
        last.unwrap_or_default()
    ))
}

fn down_text(status: &WriterStatus) -> Option<String> {
    let WriterStatus { directory, writer, .. } = status;
    let is_unsent = status.service.as_ref().and_then(ServiceRecord::unsent).is_some();
    let advice = match status.state {
        _ if status.is_running => return None,
        Some(ServiceState::Stopped) => return None,
        Some(ServiceState::Adding) => format!("let `pickbox service add` finish on {writer}, or run it again there"),
        _ if let Some(ServiceOrder::Restoring { whole_at, .. }) = status.service.as_ref().map(|it| &it.order) => format!(
            "a restore has not finished. If it was interrupted, run it again on {writer}, or take it back in the \
             folder there with `pickbox restore {} --at @{whole_at} --exact`",
            shell_word(format!("./{directory}"))
        ),
        _ if is_unsent && !status.standbys.is_empty() => {
            format!("its standbys wait up to 90 s for the last changes of {writer}; start that host, or solve its problems")
        }
        _ => "start `pickbox own` on the hosts and read its messages, or remove its rule `writer` if the service is retired".to_owned(),
    };
    Some(format!("no host runs the service in {directory}: {advice}"))
}

fn alone_text(status: &WriterStatus) -> Option<String> {
    let WriterStatus { directory, writer, is_running, standbys, .. } = status;
    (*is_running && standbys.is_empty()).then(|| {
        format!(
            "the service in {directory} runs on {writer}, but no other host could take it over: run `pickbox service \
             add` or `pickbox own` on another host, or read its messages there"
        )
    })
}

fn of_host(status: &WriterStatus, node: &str, trouble: HostTrouble) -> Option<Problem> {
    let (directory, name) = (&status.directory, shell_word(status.label()));
    let advice = match trouble {
        _ if status.is_running && status.writer == node => return None,
        // That problem says it for all hosts.
        HostTrouble::FailedToStart if status.state == Some(ServiceState::Failing) => return None,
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
