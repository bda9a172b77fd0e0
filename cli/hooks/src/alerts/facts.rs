//! Turns a view of the cluster into facts, and tells planned work from trouble.
//!
//! Work counts as planned only if the cluster has a record of it: a daemon that was told to stop, or a service that is
//! being added. A witness can record nothing, so its absence always counts as planned.

use std::collections::BTreeSet;
use std::fmt;

use pickbox_admin::StatusReport;
use pickbox_admin::node_report::{NodeReport, Reached};
use pickbox_admin::problems::{ProblemId, ProblemKind};
use pickbox_types::alert_board::AlertBoard;
use pickbox_types::services::{ServiceRecord, ServiceState};
use pickbox_types::writers::WriterStatus;
use twox_hash::XxHash3_64;

use super::summary::{NoticedVerdict, StatusSummary, as_hold};
use super::view::ClusterView;
use super::voice::{Reported, Sighting, Urgency};

/// Something that an alert reports.
pub(super) enum Fact<'a> {
    Problem(&'a ProblemId),
    Takeover(u64),
    FailedMove(&'a ServiceRecord),
    SilentDaemon,
}

/// Hosts of different versions compare the hashes of these words.
impl fmt::Display for Fact<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Problem(id) => match as_hold(id) {
                Some((host, hold)) => write!(f, "hold,{host},{hold}"),
                None => id.fmt(f),
            },
            Self::Takeover(token) => write!(f, "takeover,{token}"),
            Self::FailedMove(record) => write!(f, "move,{}", record.directory),
            Self::SilentDaemon => f.write_str("silent"),
        }
    }
}

impl Fact<'_> {
    fn hash(&self) -> u64 {
        XxHash3_64::oneshot(self.to_string().as_bytes())
    }

    pub(super) fn is_in(&self, reported: &Reported) -> bool {
        reported.facts.contains(&self.hash())
    }
}

/// What the hook `name` sees. `summary` is that of the view.
pub(super) fn sighting(
    (name, reported): (&str, &Reported),
    (view, summary): (&ClusterView, &StatusSummary),
    board: Option<&AlertBoard>,
) -> Sighting {
    let mut seen =
        Sighting { verdict: summary.verdict, conflicts: summary.conflicts, ..Sighting::default() };
    let Ok(report) = &view.report else {
        // The other hosts know whether this daemon was stopped on purpose, and report it.
        let urgency = if reported.has_other_hosts { Urgency::Planned } else { Urgency::Trouble };
        seen.facts = [(Fact::SilentDaemon.hash(), urgency)].into();
        return seen;
    };
    let is_stopped = |node: &str| board.is_some_and(|it| it.is_stopped(node));
    let problems =
        summary.problems.iter().map(|id| (Fact::Problem(id), urgency(id, report, is_stopped)));
    let takeovers = summary.takeovers.iter().flatten().map(|it| Fact::Takeover(*it));
    let records = view.services.iter().map(|it| &it.record);
    let moves = records.filter(|it| it.move_failure.is_some()).map(Fact::FailedMove);
    let events = takeovers.chain(moves).map(|it| (it, Urgency::Event));
    seen.facts = problems.chain(events).map(|(it, urgency)| (it.hash(), urgency)).collect();
    seen.is_complete = report.is_live && summary.verdict != NoticedVerdict::NoQuorum;
    seen.awaits_takeover =
        seen.is_complete && report.writers.iter().any(|it| awaits_takeover(it, view));
    seen.other_hosts =
        others(report).filter(|it| may_have(it, name)).map(|it| it.node_id.clone()).collect();
    seen
}

/// The summary of the present facts that were reported already.
pub(super) fn reported_part(summary: &StatusSummary, reported: &Reported) -> StatusSummary {
    let mut part = StatusSummary {
        verdict: reported.verdict,
        conflicts: reported.conflicts,
        ..summary.clone()
    };
    part.problems.retain(|it| Fact::Problem(it).is_in(reported));
    part.takeovers.iter_mut().for_each(|all| all.retain(|it| Fact::Takeover(*it).is_in(reported)));
    part
}

/// Whether one of these hosts answers and has no problem, so that its hook can speak.
pub(super) fn has_sound_host(report: &StatusReport, hosts: &BTreeSet<String>) -> bool {
    let is_sound = |host: &String| {
        report.reasons.iter().all(|it| it.node_id != *host || it.kind.is_cluster_wide())
    };
    hosts.iter().any(is_sound)
}

fn others(report: &StatusReport) -> impl Iterator<Item = &NodeReport> {
    report.nodes.iter().filter(|it| it.node_id != report.node_id)
}

fn may_have(node: &NodeReport, hook: &str) -> bool {
    node.vitals.as_ref().is_none_or(|it| it.hooks.iter().any(|it| it.name == hook))
}

fn awaits_takeover(status: &WriterStatus, view: &ClusterView) -> bool {
    let mut listed = view.services.iter().filter(|it| {
        status.service.as_ref().is_some_and(|own| own.directory == it.record.directory)
    });
    match status.state {
        Some(ServiceState::Down) => !status.standbys.is_empty(),
        // That is also the state of a service that is down for maintenance.
        Some(ServiceState::Starting) => listed.all(|it| it.maintenance.is_none()),
        state => state == Some(ServiceState::Moving),
    }
}

fn urgency(id: &ProblemId, report: &StatusReport, is_stopped: impl Fn(&str) -> bool) -> Urgency {
    use ProblemKind::{DiskFull, Joining, NoQuorum, NoStandby, ServiceDown, Unreachable};
    let halts_host = |kind| matches!(kind, Unreachable | DiskFull);
    let follows_halt = !halts_host(id.kind)
        && report.reasons.iter().any(|it| halts_host(it.kind) && it.id().member == id.member);
    let absent: Vec<_> = others(report).filter(|it| it.reached != Reached::Yes).collect();
    let is_absence_planned = !absent.is_empty() && absent.iter().all(|it| is_stopped(&it.node_id));
    let service = report.writers.iter().find(|it| Some(&it.directory) == id.directory.as_ref());
    let record = service.and_then(|it| it.service.as_ref());
    let is_planned = match id.kind {
        // It needs a decision, whatever becomes of its host.
        _ if id.hold.is_some() => false,
        _ if follows_halt => return Urgency::Consequence,
        Unreachable | Joining if id.member.as_deref().is_some_and(|it| report.is_witness(it)) => {
            true
        }
        // The record of a stop ends with the server's start, and the catching up begins only then. A server that makes
        // no progress has a problem of its own.
        NoStandby if id.is_one_copy() && report.witness().is_some() => {
            absent.is_empty() || is_absence_planned
        }
        Unreachable => id.member.as_deref().is_some_and(is_stopped),
        NoQuorum => is_absence_planned,
        // The admin has not added the service on a second host yet.
        NoStandby => is_absence_planned || record.is_some_and(|it| it.hosts.len() == 1),
        ServiceDown => record.is_some_and(|it| it.state() == ServiceState::Adding),
        _ => false,
    };
    if is_planned { Urgency::Planned } else { Urgency::Trouble }
}

#[cfg(test)]
mod tests {
    use pickbox_admin::problems::Problem;
    use pickbox_admin::status::MemberRole;
    use pickbox_admin::witness::ONE_COPY;
    use pickbox_raft_core::ids::NodeId;

    use super::*;
    use crate::alerts::tests::report;

    /// The urgencies of these problems on web1, beside the server web2 and the witness web3.
    fn urgencies(problems: &[Problem], web2: Reached, stopped: &str) -> Vec<Urgency> {
        let mut report = report(problems.to_vec());
        report.members[2].number = NodeId::new(3).as_witness().get();
        report.nodes.push(NodeReport {
            node_id: "web2".to_owned(),
            reached: web2,
            leads: false,
            member: MemberRole::Voter,
            behind: None,
            heard_ms_ago: None,
            vitals: None,
        });
        problems.iter().map(|it| urgency(&it.id(), &report, |node| node == stopped)).collect()
    }

    #[test]
    fn one_copy_is_planned_during_a_reboot_and_after_it_but_not_after_a_crash() {
        let one_copy = Problem::new(ONE_COPY, "web2", "");
        let down = [Problem::new(ProblemKind::Unreachable, "web2", ""), one_copy.clone()];
        assert_eq!(urgencies(&down, Reached::No, "web2"), [Urgency::Planned; 2]);
        assert_eq!(urgencies(&[one_copy], Reached::Yes, ""), [Urgency::Planned]);
        assert_eq!(urgencies(&down, Reached::No, ""), [Urgency::Trouble; 2]);
    }

    #[test]
    fn the_absence_of_a_witness_is_planned_but_its_clone_is_not() {
        let of = |kind| urgencies(&[Problem::new(kind, "web3", "")], Reached::Yes, "");
        assert_eq!(of(ProblemKind::Unreachable), [Urgency::Planned]);
        assert_eq!(of(ProblemKind::Cloned), [Urgency::Trouble]);
    }
}
