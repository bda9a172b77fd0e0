//! Whether the whole cluster is well.
//!
//! The verdict follows from the [list of problems](super::problems) alone, so every bad verdict comes with an
//! explanation.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::advice::Adviser;
use crate::report::node_report::NodeReport;
use crate::report::problems::{
    Problem, ProblemKind, explain_stranded, is_explained, of_hook, of_members,
};
use crate::report::status::{Role, StatusReport};

/// The answer to "is everything well?".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClusterVerdict {
    /// There is a leader, every member is reached, and nothing has waited for long or needs a person.
    Ok,
    /// Changes are accepted, but the reasons need attention. Also the verdict of a node that must rejoin: only
    /// the others know the state of the cluster.
    Degraded,
    /// There is no leader, or no majority of the voters is reached.
    #[default]
    NoQuorum,
}

impl fmt::Display for ClusterVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ok => "OK",
            Self::Degraded => "DEGRADED",
            Self::NoQuorum => "NO-QUORUM",
        })
    }
}

impl ClusterVerdict {
    /// The verdict that follows from problems of these kinds.
    #[must_use]
    pub fn of(kinds: impl IntoIterator<Item = ProblemKind>) -> Self {
        kinds.into_iter().fold(Self::Ok, |verdict, kind| match (verdict, kind) {
            (Self::NoQuorum, _) | (_, ProblemKind::NoQuorum) => Self::NoQuorum,
            _ => Self::Degraded,
        })
    }
}

impl StatusReport {
    /// The report with the problems, the verdict and the upgrade message that follow from its other fields.
    #[must_use]
    pub fn judged(self) -> Self {
        self.judged_with(Vec::new())
    }

    /// The same, with problems of mirrors and of supervisors that the fields do not show.
    #[must_use]
    pub fn judged_with(mut self, further: Vec<Problem>) -> Self {
        let of_data = self.judge_service_data();
        self.reasons = if self.role == Role::Mirror {
            let hooks = self.nodes.iter().flat_map(NodeReport::hooks);
            let of_hooks = hooks.flat_map(|hook| of_hook(&self.node_id, hook));
            further.into_iter().chain(of_hooks).map(Problem::on_mirror).collect()
        } else if self.is_excluded() {
            of_members(&self)
        } else {
            let of_members = of_members(&self);
            self.drop_lost_standbys(&of_members);
            let missing = self.missing_services(&of_members);
            let mut of_services = [self.writer_problems(), missing].concat();
            of_services.retain(|it| !is_explained(it, &further));
            [of_members, of_services, of_data, further].concat()
        };
        explain_stranded(&mut self);
        self.verdict = ClusterVerdict::of(self.reasons.iter().map(|problem| problem.kind));
        self.upgrade = self.upgrade_words();
        // Not every client may know the path of the folder.
        let adviser = Adviser { folder: None, ..Adviser::of(&self) };
        self.without_doubtful_states().escaped().summarized(&adviser)
    }

    /// The verdict without the problems of mirrors and services.
    #[must_use]
    pub fn verdict_of_members(&self) -> ClusterVerdict {
        if self.reasons.iter().all(|it| it.is_mirror || it.directory.is_some()) {
            ClusterVerdict::Ok
        } else {
            self.verdict
        }
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::alarm::Alarm;
    use pickbox_types::node_status::{DiskSpace, NodeStatus, OverdueWork, WorkKind};
    use proptest::prelude::*;

    use super::*;
    use crate::report::node_report::Reached;
    use crate::report::status::tests::healthy;

    fn judge(report: &StatusReport) -> (ClusterVerdict, Vec<Problem>) {
        let report = report.clone().judged();
        (report.verdict, report.reasons)
    }

    fn ids(report: &StatusReport) -> Vec<String> {
        report.reasons.iter().map(|problem| problem.id().to_string()).collect()
    }

    /// The verdict after this was done to the third node, and the last reason.
    fn with_third(change: impl FnOnce(&mut NodeStatus)) -> (ClusterVerdict, String) {
        let mut report = healthy();
        change(report.nodes[2].vitals.as_mut().unwrap());
        let (verdict, reasons) = judge(&report);
        (verdict, reasons.last().map_or_default(ToString::to_string))
    }

    #[test]
    fn without_a_reason_all_is_well() {
        assert_eq!(judge(&healthy()), (ClusterVerdict::Ok, Vec::new()));
        let busy = with_third(|third| (third.pending, third.placed_index) = (5, 18_000));
        assert_eq!(busy.0, ClusterVerdict::Ok, "ordinary work");
        assert_eq!(with_third(|third| third.open = 3).0, ClusterVerdict::Ok, "programs may write");
    }

    #[test]
    fn a_stall_that_the_leader_sees_is_one_problem_unless_another_explains_it() {
        let mut report = healthy();
        let stall =
            Alarm { member: Some("node3".to_owned()), ..Alarm::new(ProblemKind::Late, "stalled") };
        report.nodes[0].vitals.as_mut().unwrap().typed_alarms.push(stall);
        let own = OverdueWork { for_ms: 1, what: WorkKind::Proposing, detail: None };
        for late in [None, Some(own)] {
            report.nodes[2].vitals.as_mut().unwrap().late = late;
            let judged = report.clone().judged();
            assert_eq!(ids(&judged), ["late,member=node3"]);
            assert_eq!(judged.reasons[0].to_string(), "node3: stalled");
        }
        report.nodes[2].reached = Reached::No;
        assert_eq!(ids(&report.judged()), ["unreachable,member=node3"]);
    }

    #[test]
    fn trouble_of_any_node_is_everybodys() {
        let (verdict, why) = with_third(|third| {
            third.typed_alarms.push(Alarm::new(ProblemKind::Other, "look at the fan"));
        });
        assert_eq!((verdict, why.as_str()), (ClusterVerdict::Degraded, "node3: look at the fan"));
        let disk = DiskSpace { free_bytes: 100 << 20, total_bytes: 100 << 30 };
        let (verdict, why) = with_third(|third| third.disk = Some(disk));
        assert!(
            verdict == ClusterVerdict::Degraded && why.contains("104 MB of 107 GB free"),
            "{why}"
        );
        let (verdict, why) = with_third(|third| {
            (third.blocked, third.waits) = (2, Some("a/b: no such user".to_owned()));
        });
        assert!(
            verdict == ClusterVerdict::Degraded && why.starts_with("node3: 2 changes"),
            "{why}"
        );
        assert!(why.ends_with("(a/b: no such user)"), "{why}");
    }

    #[test]
    fn what_waits_for_long_is_said_with_its_reason() {
        for (what, words) in [
            (WorkKind::Proposing, "waiting for 42 s to be committed"),
            (WorkKind::Placing, "behind for 42 s"),
            (WorkKind::Scanning, "started 42 s ago and is still catching up or scanning"),
        ] {
            let detail = Some("docs/a: its content is on its way".to_owned());
            let late = Some(OverdueWork { for_ms: 42_999, what, detail });
            let (verdict, why) = with_third(|third| third.late = late);
            assert!(verdict == ClusterVerdict::Degraded && why.contains(words), "{why}");
            assert!(why.ends_with("(docs/a: its content is on its way)"), "{why}");
        }
    }

    /// It reaches nobody, and that is nobody's fault: whoever reads of hosts that are down looks at the wrong ones.
    #[test]
    fn a_removed_node_says_so_and_blames_nobody() {
        let mut report = healthy();
        (report.node_id, report.is_removed, report.leader_id) = ("node3".to_owned(), true, None);
        for number in [0, 1] {
            (report.members[number].connected, report.nodes[number].reached) = (false, Reached::No);
        }
        let report = report.judged();
        assert_eq!((report.verdict, report.reasons.len()), (ClusterVerdict::Degraded, 1));
        let text = report.verdict_text() + &report.nodes_text();
        assert!(text.starts_with("DEGRADED  node3 was removed  index 18204 here"), "{text}");
        assert!(text.contains("--join 127.0.0.1:8001 --rejoin"), "{text}");
        assert!(!text.contains("node1") && !text.contains("node2"), "{text}");
        assert_eq!(report.unready(), Some(report.reasons[0].text.clone()));
    }

    proptest! {
        #[test]
        fn identities_depend_neither_on_figures_nor_on_texts_nor_on_the_reporters(
            figure in 1..u64::MAX,
            text in ".*",
            first_reporter in 0..3_usize,
        ) {
            let mut report = healthy();
            let mut raise = |first: usize, alarm: Alarm| {
                for node in &mut report.nodes[first..] {
                    node.vitals.as_mut().unwrap().typed_alarms.push(alarm.clone());
                }
            };
            let member = Some("node1".to_owned());
            raise(first_reporter, Alarm::new(ProblemKind::LostRefs, &text));
            raise(first_reporter, Alarm { member, ..Alarm::new(ProblemKind::Clock, &text) });
            raise(1, Alarm::new(ProblemKind::FolderMissing, &text));
            report.nodes[0].vitals.as_mut().unwrap().blocked = figure;
            let mut found = ids(&report.judged());
            found.sort();
            prop_assert_eq!(found, [
                "blocked,member=node1",
                "clock,member=node1",
                "folder-missing,member=node2",
                "folder-missing,member=node3",
                "lost-refs",
            ]);
        }
    }

    #[test]
    fn who_is_not_reached_is_named_with_its_address() {
        let mut report = healthy();
        (report.members[2].connected, report.nodes[2].reached) = (false, Reached::No);
        let (verdict, reasons) = judge(&report);
        assert_eq!(verdict, ClusterVerdict::Degraded);
        let why = reasons[0].to_string();
        assert!(why.starts_with("node3: cannot be reached from node1 at 127.0.0.1:8003"), "{why}");
        (report.members[1].connected, report.nodes[1].reached) = (false, Reached::No);
        let (verdict, reasons) = judge(&report);
        assert_eq!(verdict, ClusterVerdict::NoQuorum);
        let why = reasons[0].to_string();
        assert!(why.contains("1 of 3 hosts that vote can be reached and 2 are needed"), "{why}");
        assert!(why.ends_with("running and reachable on node2 and node3"), "{why}");
        let mut report = healthy();
        report.nodes[1].reached = Reached::Silent;
        assert_eq!(judge(&report).0, ClusterVerdict::Degraded);
        report.leader_id = None;
        assert_eq!(judge(&report).0, ClusterVerdict::NoQuorum);
    }

    #[test]
    fn two_nodes_with_the_same_trouble_are_both_named() {
        let mut report = healthy();
        for node in &mut report.nodes[1..] {
            node.reached = Reached::Silent;
        }
        let named: Vec<_> = judge(&report).1.into_iter().map(|reason| reason.node_id).collect();
        assert_eq!(named, ["node2", "node3"]);
    }
}
