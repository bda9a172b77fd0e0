//! `pickbox wait --hooks`: waits until the hooks have run for the changes up to an index.

use std::path::Path;
use std::time::{Duration, Instant};

use pickbox_admin::StatusReport;
use pickbox_admin::advice::inert;
use pickbox_admin::client::Target;
use pickbox_admin::files::client::Client;
use pickbox_admin::hooks::{failure_words, state_word};
use pickbox_admin::node::Scope;
use pickbox_admin::node_report::{NodeReport, Reached};
use pickbox_admin::problems::{Problem, ProblemKind, of_hooks};
use pickbox_base::exit::CliError;
use pickbox_client::StatusPoll;
use pickbox_hooks::recipients::defined_hooks;
use pickbox_hooks::{Route, unstarted};
use pickbox_support::clock;
use pickbox_types::hook_status::{HookState, HookStatus, HookStep, HookTrigger};
use pickbox_types::name::RelPath;

/// A node reuses the reports of the others for a moment. Even the shortest wait outlasts that.
const SHORTEST: Duration = Duration::from_millis(400);

/// How long a missing service may take to return.
const SERVICE_PATIENCE: Duration = Duration::from_secs(15);

/// The hooks to wait for.
#[derive(Debug)]
pub(crate) struct HookGoal {
    pub(crate) index: u64,
    /// Only hooks whose path overlaps this one, or leads there through a symlink, count.
    pub(crate) below: RelPath,
    pub(crate) scope: Scope,
}

/// How far the hooks are, with a line for each that is not done.
#[derive(Debug, PartialEq, Eq)]
enum HookProgress {
    Done,
    Behind(Vec<String>),
    Failed(Vec<String>),
}

pub(crate) fn wait(target: &Target, goal: &HookGoal, until: Instant) -> Result<(), CliError> {
    unstarted::announce();
    let (started, index) = (clock::now(), goal.index);
    let until = until.max(started + SHORTEST);
    let (mut poll, defined) = (StatusPoll::new(target, Some(until)), owed_hooks(target, goal));
    loop {
        let report = poll.next_report()?;
        let age = clock::now().saturating_duration_since(started);
        let age_ms = u64::try_from(age.as_millis()).unwrap_or(u64::MAX);
        let mut nodes = through_links(target, &report, goal);
        let own = nodes.iter_mut().filter(|it| it.node_id == report.node_id);
        for vitals in own.flat_map(|it| &mut it.vitals) {
            let is_unreported =
                |hook: &&HookStatus| vitals.hooks.iter().all(|it| it.name != hook.name);
            let unreported: Vec<_> = defined.iter().filter(is_unreported).cloned().collect();
            vitals.hooks.extend(unreported);
        }
        match progress(&nodes, &report.node_id, goal, age_ms) {
            HookProgress::Done => {
                let failures = missing_services(&report, goal);
                if failures.is_empty() {
                    return Ok(());
                }
                // A supervisor that restarts is missing for a moment.
                if poll.is_late() || age >= SERVICE_PATIENCE {
                    return Err(listed(
                        "The hooks have run, but a host lacks a service",
                        &failures,
                    ));
                }
            }
            HookProgress::Failed(lines) => {
                return Err(listed(
                    &format!("The hooks did not succeed for index {index}"),
                    &lines,
                ));
            }
            HookProgress::Behind(lines) if poll.is_late() => {
                let text =
                    format!("Timed out: not all hooks have run for index {index} (timed-out)");
                return Err(listed(&text, &lines));
            }
            HookProgress::Behind(_) => {}
        }
    }
}

/// The hooks that this host defines, as they count while the daemon has no report of them. An alert must be reported too.
fn owed_hooks(target: &Target, goal: &HookGoal) -> Vec<HookStatus> {
    let all = defined_hooks(target).into_iter();
    let concerned = all.filter(|it| it.trigger == HookTrigger::Changes || goal.below.is_root());
    concerned.map(|it| HookStatus { trigger: HookTrigger::Changes, ..it }).collect()
}

/// The nodes of a report. A hook that is behind has the goal's path there if a symlink leads it to that path, or if that
/// cannot be looked up.
fn through_links(target: &Target, report: &StatusReport, goal: &HookGoal) -> Vec<NodeReport> {
    let (mut nodes, mut client) = (report.nodes.clone(), Client::new(vec![target.clone()]));
    let hooks = nodes.iter_mut().flat_map(|node| &mut node.vitals).flat_map(|it| &mut it.hooks);
    let behind = hooks.filter(|hook| is_undone(hook, goal.index)).flat_map(|hook| &mut hook.path);
    for path in behind.filter(|path| !path.overlaps(&goal.below)) {
        let route = Route::present(&mut client, path, report.data_dir.as_deref().map(Path::new));
        if route.ok().is_none_or(|route| route.places().any(|it| it.overlaps(&goal.below))) {
            path.clone_from(&goal.below);
        }
    }
    nodes
}

/// A line for each host of the goal that lacks a service with files at its path.
fn missing_services(report: &StatusReport, goal: &HookGoal) -> Vec<String> {
    let is_missing = |problem: &&Problem| {
        let writer =
            report.writers.iter().find(|it| Some(&it.directory) == problem.directory.as_ref());
        let service = writer.and_then(|it| it.service.as_ref());
        problem.kind == ProblemKind::ServiceMissing
            && (goal.scope == Scope::All || problem.node_id == report.node_id)
            && service.is_none_or(|it| it.directory.overlaps(&goal.below))
    };
    report.reasons.iter().filter(is_missing).map(ToString::to_string).collect()
}

fn listed(text: &str, lines: &[String]) -> CliError {
    CliError::Cluster(format!("{text}:\n  {}", lines.join("\n  ")))
}

/// Decides how far the hooks are. A report that is older than `age_ms` may lack a hook that was just added.
fn progress(nodes: &[NodeReport], own: &str, goal: &HookGoal, age_ms: u64) -> HookProgress {
    let (mut failed, mut turns, mut behind) = (Vec::new(), Vec::new(), Vec::new());
    for node in nodes.iter().filter(|node| goal.scope == Scope::All || node.node_id == own) {
        let name = &node.node_id;
        let Some(hooks) = current_hooks(node, age_ms) else {
            behind.push(format!("{name}: does not answer, so the state of its hooks is unknown"));
            continue;
        };
        for hook in hooks.iter().filter(|hook| is_behind(node, hook, goal)) {
            let lacks_turn = hook.failure.as_ref().is_some_and(|it| it.step == HookStep::Turn);
            if has_failed(hook, goal.index) {
                failed.push(trouble_line(node, hook));
            } else if lacks_turn && has_failed_anywhere(nodes, &hook.name, goal.index, age_ms) {
                turns.push(trouble_line(node, hook));
            } else {
                behind.push(behind_line(name, hook));
            }
        }
    }
    if !failed.is_empty() || !turns.is_empty() {
        HookProgress::Failed([failed, turns].concat())
    } else if behind.is_empty() {
        HookProgress::Done
    } else {
        HookProgress::Behind(behind)
    }
}

fn current_hooks(node: &NodeReport, age_ms: u64) -> Option<&[HookStatus]> {
    let is_current =
        node.reached == Reached::Yes && node.heard_ms_ago.is_some_and(|ms| ms <= age_ms);
    node.vitals.as_ref().filter(|_| is_current).map(|vitals| vitals.hooks.as_slice())
}

/// A hook whose path is hidden may be concerned. An alert concerns no path, only the folder as a whole.
fn is_behind(node: &NodeReport, hook: &HookStatus, goal: &HookGoal) -> bool {
    match hook.trigger {
        HookTrigger::Changes => {
            hook.path.as_ref().is_none_or(|path| path.overlaps(&goal.below))
                && is_undone(hook, goal.index)
        }
        HookTrigger::Status => {
            let is_missing = node.vitals.iter().any(|it| it.missing_hooks.contains(&hook.name));
            // Once a runner has it, it is pending only after a failure.
            let awaits_runner = hook.state == HookState::Pending && hook.failure.is_none();
            goal.below.is_root()
                && (is_missing || awaits_runner || hook.state == HookState::Stopped)
        }
    }
}

/// Nothing vouches for the last report of a hook that is stopped.
fn is_undone(hook: &HookStatus, index: u64) -> bool {
    hook.done_index < index || hook.state == HookState::Stopped
}

/// Whether a hook that is behind will stay so, for a reason of its own.
fn has_failed(hook: &HookStatus, index: u64) -> bool {
    hook.state == HookState::Stopped
        || hook.failure.as_ref().is_some_and(|it| it.step != HookStep::Turn && it.index >= index)
}

/// Whether a host keeps the turn for good. One that is trying a newer change may be about to pass it on.
fn has_failed_anywhere(nodes: &[NodeReport], name: &str, index: u64, age_ms: u64) -> bool {
    let mut hooks = nodes.iter().filter_map(|node| current_hooks(node, age_ms)).flatten();
    hooks.any(|hook| hook.name == name && hook.failure.is_some() && has_failed(hook, index))
}

fn trouble_line(
    NodeReport { node_id: node, vitals, .. }: &NodeReport,
    hook: &HookStatus,
) -> String {
    let mut problems = vitals.iter().flat_map(|vitals| of_hooks(node, vitals));
    let problem = problems.find(|it| it.hook.as_ref() == Some(&hook.name)).unwrap_or_default();
    match problem.detail {
        Some(error) => format!("{node}: {}\n    {}", problem.text, inert(&error)),
        None => format!("{node}: {}", problem.text),
    }
}

fn behind_line(node: &str, hook: &HookStatus) -> String {
    let line = format!("{node}: hook {} is {}", hook.name, state_word(hook.state));
    match &hook.failure {
        Some(failure) => {
            format!("{line}; it last {}\n    {}", failure_words(failure), inert(&failure.text))
                .trim_end()
                .to_owned()
        }
        None if hook.runs == 0 => format!(
            "{line}, and has not succeeded yet. If it never starts, check that pickbox-hooks or `pickbox hook serve` runs there"
        ),
        None if hook.done_index == 0 => format!("{line}, and has not succeeded yet"),
        None => format!("{line}, and has run for the changes up to index {}", hook.done_index),
    }
}

#[cfg(test)]
mod tests {
    use pickbox_admin::status::MemberRole;
    use pickbox_types::hook_status::HookFailure;
    use pickbox_types::node_status::NodeStatus;
    use proptest::prelude::*;

    use super::*;

    const INDEX: u64 = 10;

    fn hook(done_index: u64, failure: Option<(HookStep, u64)>) -> HookStatus {
        let failure = failure.map(|(step, index)| HookFailure {
            step,
            index,
            count: 1,
            text: format!("{step:?} text"),
        });
        let (name, path) = ("nginx".to_owned(), RelPath::new("conf/nginx").ok());
        HookStatus {
            name,
            path,
            state: HookState::Pending,
            done_index,
            failure,
            ..HookStatus::default()
        }
    }

    fn nodes(hooks: Vec<HookStatus>) -> Vec<NodeReport> {
        let node = |(number, hook): (u64, HookStatus)| NodeReport {
            node_id: format!("web{number}"),
            reached: Reached::Yes,
            leads: false,
            member: MemberRole::Voter,
            behind: None,
            heard_ms_ago: Some(5),
            vitals: Some(NodeStatus { hooks: vec![hook], ..NodeStatus::default() }),
        };
        (1..).zip(hooks).map(node).collect()
    }

    fn judged(nodes: &[NodeReport], scope: Scope, below: &str) -> HookProgress {
        let goal = HookGoal { index: INDEX, below: RelPath::new(below).unwrap(), scope };
        progress(nodes, "web1", &goal, 5)
    }

    #[test]
    fn the_host_with_the_real_error_is_named_first() {
        let nodes = nodes(vec![
            hook(5, Some((HookStep::Turn, INDEX))),
            hook(5, Some((HookStep::Command, INDEX))),
        ]);
        let HookProgress::Failed(lines) = judged(&nodes, Scope::All, "") else {
            panic!("a failure")
        };
        assert!(
            lines[0].starts_with("web2: hook nginx ") && lines[0].ends_with("Command text"),
            "{lines:?}"
        );
        assert!(lines[1].starts_with("web1: hook nginx "), "{lines:?}");
        assert!(
            matches!(judged(&nodes, Scope::Here, ""), HookProgress::Failed(lines) if lines.len() == 1)
        );
    }

    #[test]
    fn the_failure_of_an_older_change_is_no_reason_to_give_up() {
        let nodes = nodes(vec![
            hook(5, Some((HookStep::Turn, INDEX))),
            hook(5, Some((HookStep::Command, INDEX - 1))),
        ]);
        let HookProgress::Behind(lines) = judged(&nodes, Scope::All, "") else { panic!("a wait") };
        assert!(lines[1].starts_with("web2: hook nginx is pending; it last failed"), "{lines:?}");
    }

    #[test]
    fn only_the_hooks_of_the_path_and_the_scope_count() {
        let stopped = HookStatus { state: HookState::Stopped, ..hook(5, None) };
        let status = HookStatus { trigger: HookTrigger::Status, path: None, ..stopped.clone() };
        let nodes = nodes(vec![status, stopped]);
        for below in ["", "conf", "conf/nginx/a"] {
            assert!(
                matches!(judged(&nodes, Scope::All, below), HookProgress::Failed(_)),
                "{below}"
            );
        }
        assert_eq!(judged(&nodes, Scope::All, "conf/nginx2"), HookProgress::Done);
        assert_eq!(judged(&nodes, Scope::Here, "conf"), HookProgress::Done);
        assert!(
            matches!(judged(&nodes, Scope::Here, ""), HookProgress::Failed(lines) if lines.len() == 1)
        );
    }

    #[test]
    fn an_alert_that_no_runner_has_started_is_waited_for() {
        let alert = |state| HookStatus { trigger: HookTrigger::Status, state, ..hook(0, None) };
        let progress = |state| judged(&nodes(vec![alert(state)]), Scope::All, "");
        assert!(matches!(progress(HookState::Pending), HookProgress::Behind(_)));
        assert_eq!(progress(HookState::Idle), HookProgress::Done);
    }

    #[test]
    fn a_stopped_hook_fails_even_if_its_path_has_not_changed() {
        let nodes = nodes(vec![HookStatus { state: HookState::Stopped, ..hook(INDEX, None) }]);
        assert!(matches!(judged(&nodes, Scope::All, "conf"), HookProgress::Failed(_)));
    }

    proptest! {
        #[test]
        fn the_wait_succeeds_only_if_every_node_has_just_said_that_it_is_done(
            all in prop::collection::vec(
                (INDEX - 1..INDEX + 3, prop::option::of(INDEX - 1..INDEX + 2), 0..12_u8),
                1..4,
            ),
        ) {
            let failure = |index: &Option<u64>| index.map(|index| (HookStep::Check, index));
            let mut nodes = nodes(all.iter().map(|(done, index, _)| hook(*done, failure(index))).collect());
            for (node, (.., flaw)) in nodes.iter_mut().zip(&all) {
                match flaw {
                    0 => node.reached = Reached::Silent,
                    1 => node.heard_ms_ago = Some(6),
                    2 => node.vitals = None,
                    _ => {}
                }
            }
            let is_done = all.iter().all(|(done, _, flaw)| *done >= INDEX && *flaw > 2);
            let fails = all.iter().any(|(done, index, flaw)| *done < INDEX && *index >= Some(INDEX) && *flaw > 2);
            let found = judged(&nodes, Scope::All, "");
            prop_assert_eq!((found == HookProgress::Done, matches!(found, HookProgress::Failed(_))), (is_done, fails));
        }
    }
}
