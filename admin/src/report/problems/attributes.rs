//! The problems of a service whose files have extended attributes that are not replicated.

use pickbox_support::terminal::shell_word;
use pickbox_types::name::RelPath;
use pickbox_types::services::{AttributeReport, AttributeReports, accepting_command};

use super::{Problem, ProblemKind};

/// One for each host that has or had such attributes, still without their directory. `label` names the service.
pub(super) fn of_attributes(
    directory: &RelPath,
    label: &str,
    reports: &AttributeReports,
) -> Vec<Problem> {
    let accept = accepting_command(directory);
    let present = reports.present.as_ref().map(|it| {
        let text = format!(
            "the service in {directory} has extended attributes that are not replicated, so a move or takeover drops \
             them: {}. Remove them and keep the service from setting them, or accept their loss with `{accept}`",
            it.finding.names.join(", ")
        );
        problem(it, text)
    });
    // If the service is back on that host, the two problems would have the same identity.
    let is_apart =
        |it: &&AttributeReport| present.as_ref().is_none_or(|own| own.node_id != it.node);
    let dropped = reports.dropped.as_ref().filter(is_apart).map(|it| {
        let text = format!(
            "the service in {directory} has run without the extended attributes that it had on {}, because they are \
             not replicated: {}. That host keeps them until their files change. Check what depends on them, then \
             clear this problem with `pickbox service start {}`, or accept such losses with `{accept}`",
            it.node,
            it.finding.names.join(", "),
            shell_word(label)
        );
        problem(it, text)
    });
    present.into_iter().chain(dropped).collect()
}

fn problem(report: &AttributeReport, text: String) -> Problem {
    let example = format!("such as on {}", report.finding.example);
    Problem::new(ProblemKind::LongAcl, &report.node, text).with_detail(Some(example))
}
