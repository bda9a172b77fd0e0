//! The status report of a mirror. It knows only itself, so the fields about consensus are empty.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Instant;

use pickbox_admin::history::HistoryExtent;
use pickbox_admin::node_report::{NodeReport, Reached};
use pickbox_admin::problems::{Problem, ProblemKind};
use pickbox_admin::status::{MemberRole, Pending, ProcessReport, Role};
use pickbox_admin::{ClusterVerdict, StatusReport};
use pickbox_types::node_status::NodeStatus;

use crate::shared::{BoardState, MirrorFacts};

pub(super) fn report(
    state: &BoardState,
    folder: &Path,
    state_dir: &Path,
    now: Instant,
) -> StatusReport {
    let (facts, hooks) = (&state.facts, state.hooks.statuses(now));
    let index = state.tree.as_ref().map_or(0, |tree| tree.index().get());
    let vitals = NodeStatus { placed_index: index, hooks, ..NodeStatus::default() };
    let own = NodeReport {
        node_id: facts.name.clone(),
        reached: Reached::Yes,
        leads: false,
        member: MemberRole::Learner,
        behind: None,
        heard_ms_ago: Some(0),
        vitals: Some(vitals),
    };
    StatusReport {
        verdict: ClusterVerdict::default(),
        reasons: Vec::new(),
        node_id: facts.name.clone(),
        cluster_id: facts.cluster_id.clone(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        role: Role::Mirror,
        is_removed: false,
        is_changing: false,
        leader_id: None,
        term: 0,
        commit_index: index,
        applied_index: index,
        placed_index: index,
        pending: 0,
        pending_parts: Pending::default(),
        waiting: Vec::new(),
        ignoring: Vec::new(),
        hindered: None,
        busiest: Vec::new(),
        alarms: Vec::new(),
        notices: origin(facts).into_iter().chain(facts.gaps.clone()).collect(),
        upgrade: None,
        conflicts: 0,
        root_digest: String::new(),
        members: Vec::new(),
        nodes: vec![own],
        is_live: state.tree.is_some(),
        unservable: None,
        counters: BTreeMap::new(),
        histograms: BTreeMap::new(),
        process: ProcessReport { started: state.started, ..ProcessReport::default() },
        data_dir: folder.to_str().map(str::to_owned),
        state_dir: state_dir.to_str().map(str::to_owned),
        transfers: Vec::new(),
        scrub: None,
        recoveries: facts.recoveries,
        owners_by_number: facts.owners_by_number,
        writers: Vec::new(),
        history: HistoryExtent::default(),
        mirrors: Vec::new(),
    }
    .judged_with(Vec::from_iter(own_problem(state)))
}

fn origin(facts: &MirrorFacts) -> Option<String> {
    let source = facts.source.as_ref()?;
    Some(if facts.directory.is_root() {
        format!("it receives the whole folder from {source}")
    } else {
        format!("it receives {} from {source}", facts.directory)
    })
}

fn own_problem(state: &BoardState) -> Option<Problem> {
    let MirrorFacts { name, problem, .. } = &state.facts;
    let (kind, text) = match (problem, &state.tree) {
        (Some(_), _) => (ProblemKind::MirrorFailing, "its files may be outdated"),
        (None, None) => (ProblemKind::MirrorStarting, "it is starting, and compares its files"),
        (None, Some(_)) => return None,
    };
    Some(Problem::new(kind, name, text).with_detail(problem.clone()))
}
