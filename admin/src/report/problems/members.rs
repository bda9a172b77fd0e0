//! The problems of the members, from what each reports and from who is reached.

use pickbox_types::alarm::Alarm;
use pickbox_types::node_status::{NodeStatus, OverdueWork, WorkKind};

use super::{Problem, ProblemKind, of_hooks};
use crate::report::node_report::{NodeReport, Reached};
use crate::report::status::{MemberReport, MemberRole, StatusReport};
use crate::text::table::bytes_words;

/// The problems of all members, a lost majority first.
pub(in crate::report) fn of_members(report: &StatusReport) -> Vec<Problem> {
    if let Some(text) = report.exclusion_words() {
        return vec![Problem::new(ProblemKind::Excluded, &report.node_id, text)];
    }
    let mut all = Vec::from_iter(no_quorum(report));
    for node in &report.nodes {
        let name = &node.node_id;
        all.extend(
            unreached(node, report).map(|it| Problem::new(ProblemKind::Unreachable, name, it)),
        );
        if let Some(vitals) = node.vitals.as_ref().filter(|_| node.reached != Reached::No) {
            // Several nodes may raise the same alarm about a third one, or about all.
            let known: Vec<_> = all.iter().map(Problem::id).collect();
            let is_new =
                |it: &Problem| !known.contains(&it.id()) && !report.is_judged_with_witness(it);
            all.extend(reported(name, vitals).into_iter().filter(is_new));
        }
    }
    all.extend(report.witness_problems());
    for stall in stalls(report) {
        if !all.iter().any(|it| it.node_id == stall.node_id && explains_stall(it.kind)) {
            // The member's own late work follows from the stall.
            all.retain(|it| it.id() != stall.id());
            all.push(stall);
        }
    }
    all
}

/// The members that get no further, as a leader reports them now.
fn stalls(report: &StatusReport) -> impl Iterator<Item = Problem> {
    let answering = report.nodes.iter().filter(|node| node.reached == Reached::Yes);
    let alarms = answering.filter_map(|node| node.vitals.as_ref()).flat_map(NodeStatus::alarms);
    alarms.filter(is_stall).filter_map(|it| Some(Problem::new(it.kind, &it.member?, it.text)))
}

fn is_stall(alarm: &Alarm) -> bool {
    alarm.kind == ProblemKind::Late && alarm.member.is_some()
}

fn explains_stall(kind: ProblemKind) -> bool {
    matches!(
        kind,
        ProblemKind::Unreachable
            | ProblemKind::DiskFull
            | ProblemKind::OldVersion
            | ProblemKind::WitnessUnfit
    )
}

fn no_quorum(report: &StatusReport) -> Option<Problem> {
    let voters = || report.members.iter().filter(|member| member.role == MemberRole::Voter);
    let (all, reached) = (voters().count(), voters().filter(|voter| voter.connected).count());
    let needed = all / 2 + 1;
    let outage = report.outage_headline();
    let text = if all == 0 {
        "this host has not heard from the leader since it joined: check that the other hosts \
         can reach its --host and --port"
            .to_owned()
    } else if !report.reaches_majority() {
        let lost = voters().filter(|voter| !voter.connected);
        let name = |voter: &MemberReport| {
            let role = if voter.is_witness() { "the witness " } else { "" };
            format!("{role}{}", voter.node_id)
        };
        let lost = lost.map(name).collect::<Vec<_>>().join(" and ");
        let advice = outage.as_ref().map_or_default(|_| outage_advice(&report.node_id));
        format!(
            "only {reached} of {all} hosts that vote can be reached and {needed} are needed, so no \
             change can be committed. Changes in the folders are kept and will be replicated \
             later. Check that pickboxd is running and reachable on {lost}{advice}"
        )
    } else if report.leader_id.is_none() {
        report.refused_vote_words().unwrap_or_else(|| {
            "there is no leader at the moment; an election usually takes a few seconds. If this \
             lasts, check the daemons' logs"
                .to_owned()
        })
    } else {
        return None;
    };
    let text = match outage {
        Some(headline) => format!("{headline}: {text}"),
        None => text,
    };
    Some(Problem::new(ProblemKind::NoQuorum, &report.node_id, text))
}

/// What a lost majority means for services. The host cannot tell dead hosts from a broken network, and a recovery beside
/// a majority that works would run each service twice.
fn outage_advice(me: &str) -> String {
    format!(
        ". If {me} is only cut off, the other hosts go on without it. Otherwise no service runs until a majority is \
         back. Only if you have made sure that the missing hosts are switched off, run `pickbox \
         recover` on {me} to see how to go on without them. While they run, a recovery would start each service twice"
    )
}

/// Why a node does not answer, if it does not.
fn unreached(node: &NodeReport, report: &StatusReport) -> Option<String> {
    match node.reached {
        Reached::Yes => None,
        Reached::No => {
            let found = report.members.iter().find(|member| member.node_id == node.node_id);
            let address = found.map_or("its address", |MemberReport { address, .. }| address);
            // With a leader, a node that has moved finds the others by itself.
            let moved = if report.leader_id.is_none() {
                ". If it runs at another address now, set join = \"HOST:PORT\" to that in this \
                 host's settings, and restart its daemon"
            } else {
                ""
            };
            Some(format!(
                "cannot be reached from {} at {address}: check that the host is up, and \
                 that its daemon runs; `pickbox status` there shows that{moved}",
                report.node_id
            ))
        }
        Reached::Silent => Some(
            "is connected but does not answer: its daemon is overloaded or hung, or the network \
             is saturated or drops large packets. Check the daemon's log on that host, and the MTU"
                .to_owned(),
        ),
    }
}

/// The problems in the report of one node.
fn reported(name: &str, vitals: &NodeStatus) -> Vec<Problem> {
    let unreleased: Vec<_> = vitals.unreleased.iter().map(|it| it.sentence(name)).collect();
    let of_alarm = |Alarm { kind, member, hold, text }| Problem {
        hold,
        detail: (kind == ProblemKind::StillIgnored && !unreleased.is_empty())
            .then(|| unreleased.join(". ")),
        ..Problem::new(kind, member.as_deref().unwrap_or(name), text)
    };
    let mut all: Vec<_> =
        vitals.alarms().into_iter().filter(|it| !is_stall(it)).map(of_alarm).collect();
    if vitals.blocked > 0 {
        let changes = if vitals.blocked == 1 { "change" } else { "changes" };
        let text = format!(
            "{} {changes} cannot be written to its folder until you fix the cause: `pickbox \
             why PATH` shows what to do",
            vitals.blocked
        );
        all.push(Problem::new(ProblemKind::Blocked, name, text).with_detail(vitals.waits.clone()));
    }
    all.extend(late(name, vitals));
    if let Some(disk) = vitals.disk.filter(|disk| disk.is_low()) {
        let (free, total) = (bytes_words(disk.free_bytes), bytes_words(disk.total_bytes));
        let text = format!(
            "its disk is nearly full ({free} of {total} free): free some space, because \
             replication stops on a host with a full disk"
        );
        all.push(Problem::new(ProblemKind::DiskLow, name, text));
    }
    all.extend(of_hooks(name, vitals));
    all
}

/// What has waited for long. Blocked changes are left out: they are reported already.
fn late(name: &str, vitals: &NodeStatus) -> Option<Problem> {
    let OverdueWork { for_ms, what, detail } = vitals.late.as_ref()?;
    let seconds = for_ms / 1000;
    let text = match what {
        WorkKind::Proposing => format!(
            "a change made on this host has been waiting for {seconds} s to be committed: \
             `pickbox why PATH` shows the reason"
        ),
        WorkKind::Placing if vitals.blocked > 0 => return None,
        WorkKind::Placing => format!(
            "it has been behind for {seconds} s: some committed changes are not in its folder yet. `pickbox why PATH` \
             shows the reason"
        ),
        WorkKind::Scanning => {
            format!("it started {seconds} s ago and is still catching up or scanning its folder")
        }
    };
    Some(Problem::new(ProblemKind::Late, name, text).with_detail(detail.clone()))
}
