//! The last step of `sync`: it fails if a host keeps files to itself that no rule ignores any more.

use std::time::Instant;

use pickbox_admin::Code;
use pickbox_admin::client::Target;
use pickbox_admin::node_report::{NodeReport, Reached};
use pickbox_base::exit::CliError;
use pickbox_client::StatusPoll;
use pickbox_types::name::RelPath;
use pickbox_types::problem_kind::ProblemKind;

/// Looks for such files at or below a path, in reports that include the entry `index`.
pub(crate) fn check(
    target: &Target,
    below: &RelPath,
    index: u64,
    deadline: Instant,
) -> Result<(), CliError> {
    let mut poll = StatusPoll::new(target, Some(deadline));
    let nodes = loop {
        let nodes = match poll.next_report() {
            // A user who may only flush and wait gets no status.
            Err(CliError::Refused { code: Code::Denied, .. }) => return Ok(()),
            report => report?.nodes,
        };
        let Some(late) = nodes.iter().find(|node| owes_report(node, index)) else { break nodes };
        if poll.is_late() {
            let text = format!(
                "{} has not reported whether it still ignores files whose rule is gone; run the command again",
                late.node_id
            );
            return Err(CliError::Refused { code: Code::TimedOut, text });
        }
    };
    let lines: Vec<_> = nodes.iter().flat_map(|node| sentences(node, below)).collect();
    if lines.is_empty() {
        return Ok(());
    }
    let text = format!("all other changes have arrived. {}", lines.join(". "));
    Err(CliError::Refused { code: Code::Partial, text })
}

/// A status has the last report of each node, which may be from before the change of the rules.
fn owes_report(node: &NodeReport, index: u64) -> bool {
    node.reached != Reached::No && node.vitals.as_ref().is_none_or(|it| it.applied_index < index)
}

fn sentences(node: &NodeReport, below: &RelPath) -> Vec<String> {
    let Some(vitals) = &node.vitals else { return Vec::new() };
    // Without the right to see names, only the alarm is left.
    if vitals.unreleased.is_empty() && below.is_root() {
        let alarms = vitals.typed_alarms.iter().filter(|it| it.kind == ProblemKind::StillIgnored);
        return alarms.map(|it| it.text.clone()).collect();
    }
    let groups = vitals.unreleased.iter().filter(|it| it.concerns(below));
    groups.map(|it| it.sentence(&node.node_id)).collect()
}
