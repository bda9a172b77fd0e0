//! The problem of a service whose last cut no reachable host has.

use pickbox_types::node_status::{NodeStatus, WorkKind};
use pickbox_types::services::HostTrouble;

use super::{Problem, ProblemKind};
use crate::report::node_report::{NodeReport, Reached};
use crate::report::status::StatusReport;

/// Puts one problem for each such service in the place of those that follow from it. Their advice would not help.
pub(in crate::report) fn explain_stranded(report: &mut StatusReport) {
    let mut nodes: Vec<_> = report.nodes.iter().filter(|it| it.reached != Reached::No).collect();
    // Each host that lacks the cut names an earlier one of its own. `pickbox service start` takes that of the host on
    // which it runs, so that one comes last, and stays.
    nodes.sort_by_key(|node| node.node_id == report.node_id);
    let mut reasons = report.reasons.clone();
    for node in nodes {
        for alarm in node.vitals.iter().flat_map(NodeStatus::alarms) {
            let Some(directory) = alarm.stranded_directory() else { continue };
            reasons.retain(|it| !follows(it, report, node, directory));
            let problem = Problem::new(alarm.kind, &node.node_id, &alarm.text);
            reasons.push(Problem { directory: Some(directory.to_owned()), ..problem });
        }
    }
    report.reasons = reasons;
}

/// Whether a problem only says that a node lacks the last cut of the service in a directory.
fn follows(problem: &Problem, report: &StatusReport, node: &NodeReport, directory: &str) -> bool {
    let is_of_node = problem.node_id == node.node_id && !problem.is_mirror;
    let is_of_service = problem.directory.as_deref() == Some(directory);
    match problem.kind {
        ProblemKind::ServiceDown => is_of_service || problem.hold.as_deref() == Some(directory),
        ProblemKind::ServiceLagging | ProblemKind::ServiceMissing => is_of_node && is_of_service,
        ProblemKind::StandbyUnfit => {
            let status = report.writers.iter().find(|it| it.directory == directory);
            let trouble = status.and_then(|it| it.service.as_ref()?.trouble_on(&node.node_id));
            is_of_node && is_of_service && trouble == Some(HostTrouble::NotReady)
        }
        ProblemKind::Late => {
            let late = node.vitals.as_ref().and_then(|it| it.late.as_ref());
            is_of_node && late.is_some_and(|it| it.what == WorkKind::Placing)
        }
        _ => false,
    }
}
