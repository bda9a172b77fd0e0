//! `pickbox cluster restart`: restarts one node at a time, so that the cluster stays available.

use std::time::Duration;

use pickbox_admin::StatusReport;
use pickbox_admin::status::Role;
use pickbox_base::exit::{CliError, Exit};
use pickbox_base::text::output::say;
use pickbox_client::ask;
use pickbox_support::clock;

use super::layout::{Layout, LocalNode};
use super::process::{self, LaunchMode, Started};
use super::{Form, bring_up, ready, say_removed, start_node, status};

/// How long a restarted node may take to catch up.
const PATIENCE: Duration = Duration::from_mins(10);
const LOOK_AGAIN: Duration = Duration::from_millis(30);

/// Restarts every node, the leader last, each after the previous one has caught up. Stopped nodes
/// are started first: without them the majority might be lost.
pub(super) fn roll(layout: &mut Layout, form: Form) -> Result<Exit, CliError> {
    let nodes = layout.nodes();
    let mut waiting = Vec::new();
    for node in &nodes {
        if process::running(node)?.is_some() {
            waiting.push(node);
        }
    }
    if waiting.len() < nodes.len() {
        bring_up(layout)?;
    }
    while !waiting.is_empty() {
        let leader = find_leader(&nodes).map(|report| report.node_id);
        // Asked again for each node, since the leader may have changed.
        let next = waiting.iter().position(|node| leader.as_ref() != Some(&node.name)).unwrap_or(0);
        let node = waiting.remove(next);
        if leader.as_ref() == Some(&node.name) && nodes.len() > 1 {
            hand_over(&nodes, node)?;
        }
        start_over(&nodes, node)?;
    }
    status(layout, form)
}

/// The status of the leader.
fn find_leader(nodes: &[LocalNode]) -> Option<StatusReport> {
    let reports = nodes.iter().filter_map(|node| ask::fetch_status(node.admin).ok());
    reports.into_iter().find(|report| report.role == Role::Leader)
}

/// Transfers leadership to another node, and waits until it leads.
fn hand_over(nodes: &[LocalNode], leader: &LocalNode) -> Result<(), CliError> {
    ask::ask_ok(leader.admin, "TRANSFER")?;
    wait(leader, || find_leader(nodes).is_some_and(|report| report.node_id != leader.name))
}

fn start_over(nodes: &[LocalNode], node: &LocalNode) -> Result<(), CliError> {
    process::terminate(node)?;
    process::await_end(node)?;
    // The node has state. This start mode applies only if the state was lost in the meantime.
    let member = nodes.iter().find(|other| other.name != node.name);
    let mode = member.map_or(LaunchMode::Found, |member| LaunchMode::Join(member.peer));
    let mut started = [start_node(node, mode)?];
    ready::await_answers(std::slice::from_ref(node), &mut started)?;
    await_caught_up(nodes, node, &mut started)
}

/// Waits until the leader reaches the node, and its folder contains everything that was committed
/// when it came back.
fn await_caught_up(
    nodes: &[LocalNode],
    node: &LocalNode,
    started: &mut [Started],
) -> Result<(), CliError> {
    let (mut goal, mut is_out) = (None, false);
    wait(node, || {
        let Some(report) = find_leader(nodes) else { return false };
        let goal = *goal.get_or_insert(report.commit_index);
        let member = report.members.iter().find(|member| member.node_id == node.name);
        let is_there = member.is_some_and(|member| member.connected && member.placed >= Some(goal));
        // The leader may still have the figures of its former run.
        let is_there = is_there
            && ask::fetch_status(node.admin)
                .is_ok_and(|own| own.leader_id.is_some() && own.placed_index >= goal);
        // A removed node receives no changes any more.
        is_out =
            member.is_none() && ask::fetch_status(node.admin).is_ok_and(|report| report.is_removed);
        is_there || is_out || started.iter_mut().any(Started::has_ended)
    })?;
    let others = nodes.iter().find(|other| other.name != node.name);
    if let Some(member) = others.filter(|_| is_out) {
        say_removed(node, member.peer);
    }
    // A daemon that ended has logged the reason.
    ready::await_answers(std::slice::from_ref(node), started)
}

fn wait(node: &LocalNode, mut is_done: impl FnMut() -> bool) -> Result<(), CliError> {
    let end = clock::now() + PATIENCE;
    let mut told = clock::now() + Duration::from_secs(2);
    while !is_done() {
        if clock::now() > end {
            return Err(CliError::Cluster(format!(
                "{} did not catch up within {} minutes, so the remaining nodes were not restarted. Its \
                 log is {}.",
                node.name,
                PATIENCE.as_secs() / 60,
                node.log_file.display()
            )));
        }
        if clock::now() > told {
            say(format_args!("waiting until {} has caught up", node.name));
            told = end;
        }
        std::thread::sleep(LOOK_AGAIN);
    }
    Ok(())
}
