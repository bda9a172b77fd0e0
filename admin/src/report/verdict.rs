//! Whether the whole cluster is well, and if not: what is wrong, why, and what to do.
//!
//! The verdict follows from a list of reasons: without a reason the cluster is well. So every bad verdict comes
//! with an explanation.

use std::fmt;

use pickbox_types::node_status::{NodeStatus, OverdueWork, WorkKind};
use serde::{Deserialize, Serialize};

use crate::report::hooks::trouble_words;
use crate::report::node_report::{NodeReport, Reached};
use crate::report::status::{MemberReport, MemberRole, StatusReport};
use crate::text::table::bytes_words;

/// The answer to "is everything well?".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ClusterVerdict {
    /// There is a leader, every member is reached, and nothing has waited for long or needs a person.
    Ok,
    /// Changes are accepted, but the reasons need attention. Also the verdict of a node that was removed: only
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

/// Why the cluster is not well.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusReason {
    /// The node that has the problem, or that reports it.
    pub node_id: String,
    /// What is wrong and what to do, without names of files.
    pub text: String,
    /// One of the files and what is wrong with it, or the error of a hook. None for clients that may not read.
    pub detail: Option<String>,
}

impl fmt::Display for StatusReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.node_id, self.text)?;
        self.detail.iter().try_for_each(|detail| write!(f, " ({detail})"))
    }
}

/// Judges the whole cluster by what is known about its nodes.
pub(crate) fn judge(report: &StatusReport) -> (ClusterVerdict, Vec<StatusReason>) {
    if report.is_removed {
        let (node_id, text) = (report.node_id.clone(), report.removed_words());
        return (ClusterVerdict::Degraded, vec![StatusReason { node_id, text, detail: None }]);
    }
    let mut reasons: Vec<StatusReason> = no_quorum(report).into_iter().collect();
    let verdict =
        if reasons.is_empty() { ClusterVerdict::Degraded } else { ClusterVerdict::NoQuorum };
    for node in &report.nodes {
        let found = reasons_of(node, report).into_iter();
        // Several nodes may raise the same alarm about a third one, or about all. Other reasons are about the node.
        let is_alarm =
            |text| node.vitals.as_ref().is_some_and(|vitals| vitals.alarms.contains(text));
        let repeated: Vec<_> =
            reasons.iter().map(|known| &known.text).filter(|text| is_alarm(text)).collect();
        let is_new = |reason: &StatusReason| !repeated.contains(&&reason.text);
        let new: Vec<StatusReason> = found.filter(is_new).collect();
        reasons.extend(new);
    }
    if reasons.is_empty() { (ClusterVerdict::Ok, reasons) } else { (verdict, reasons) }
}

fn no_quorum(report: &StatusReport) -> Option<StatusReason> {
    let voters = || report.members.iter().filter(|member| member.role == MemberRole::Voter);
    let (all, reached) = (voters().count(), voters().filter(|voter| voter.connected).count());
    let needed = all / 2 + 1;
    let text = if all == 0 {
        "this node has not heard from the leader since it joined: check that the other nodes \
         can reach its --host and --port"
            .to_owned()
    } else if reached < needed {
        let lost = voters().filter(|voter| !voter.connected);
        let lost: Vec<&str> = lost.map(|voter| voter.node_id.as_str()).collect();
        format!(
            "only {reached} of {all} voters can be reached and {needed} are needed, so no \
             change can be committed. Changes in the folders are kept and will be replicated \
             later. Check that pickboxd is running and reachable on {}",
            lost.join(" and ")
        )
    } else if report.leader_id.is_none() {
        "there is no leader at the moment; an election usually takes a few seconds. If this \
         lasts, check the daemons' logs"
            .to_owned()
    } else {
        return None;
    };
    Some(StatusReason { node_id: report.node_id.clone(), text, detail: None })
}

fn reasons_of(node: &NodeReport, report: &StatusReport) -> Vec<StatusReason> {
    let reason = |text: String, detail: Option<String>| {
        let node_id = node.node_id.clone();
        StatusReason { node_id, text, detail }
    };
    let mut reasons = Vec::new();
    match node.reached {
        Reached::Yes => {}
        Reached::No => {
            let found = report.members.iter().find(|member| member.node_id == node.node_id);
            let address = found.map_or("its address", |MemberReport { address, .. }| address);
            // With a leader, a node that has moved finds the others by itself.
            let moved = if report.leader_id.is_none() {
                ". If it runs at another address now, set join = \"HOST:PORT\" to that in this \
                 node's settings, and restart this node"
            } else {
                ""
            };
            reasons.push(reason(
                format!(
                    "cannot be reached from {} at {address}: check that the host is up, and \
                     that pickboxd is running there with the same --data-dir as before{moved}",
                    report.node_id
                ),
                None,
            ));
            return reasons;
        }
        Reached::Silent => reasons.push(reason(
            "is connected but does not answer: its daemon is overloaded or hung. Check the \
             daemon's log on that host"
                .to_owned(),
            None,
        )),
    }
    let Some(vitals) = &node.vitals else { return reasons };
    reasons.extend(vitals.alarms.iter().map(|alarm| reason(alarm.clone(), None)));
    if vitals.blocked > 0 {
        let changes = if vitals.blocked == 1 { "change" } else { "changes" };
        let text = format!(
            "{} {changes} cannot be written to its folder until you fix the cause: `pickbox \
             why PATH` shows what to do",
            vitals.blocked
        );
        reasons.push(reason(text, vitals.waits.clone()));
    }
    reasons.extend(late(vitals).map(|(text, detail)| reason(text, detail)));
    if let Some(disk) = vitals.disk.filter(|disk| disk.is_low()) {
        let (free, total) = (bytes_words(disk.free_bytes), bytes_words(disk.total_bytes));
        let text = format!(
            "its disk is nearly full ({free} of {total} free): free some space, because \
             replication stops on a node with a full disk"
        );
        reasons.push(reason(text, None));
    }
    for hook in &vitals.hooks {
        let error = hook.failure.as_ref().map(|failure| failure.text.clone());
        let detail = error.filter(|text| !text.is_empty());
        reasons.extend(trouble_words(&node.node_id, hook).map(|text| reason(text, detail)));
    }
    reasons
}

/// What has waited for long. Blocked changes are left out: they are reported already.
fn late(vitals: &NodeStatus) -> Option<(String, Option<String>)> {
    let OverdueWork { for_ms, what, detail } = vitals.late.as_ref()?;
    let seconds = for_ms / 1000;
    let text = match what {
        WorkKind::Proposing => format!(
            "a change made on this node has been waiting for {seconds} s to be committed: \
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
    Some((text, detail.clone()))
}

#[cfg(test)]
mod tests {
    use pickbox_types::node_status::DiskSpace;

    use super::*;
    use crate::report::status::tests::healthy;

    /// The verdict after this was done to the third node, and the last reason.
    fn with_third(change: impl FnOnce(&mut NodeStatus)) -> (ClusterVerdict, String) {
        let mut report = healthy();
        change(report.nodes[2].vitals.as_mut().unwrap());
        let (verdict, reasons) = judge(&report);
        (verdict, reasons.last().map(ToString::to_string).unwrap_or_default())
    }

    #[test]
    fn without_a_reason_all_is_well() {
        assert_eq!(judge(&healthy()), (ClusterVerdict::Ok, Vec::new()));
        let busy = with_third(|third| (third.pending, third.placed_index) = (5, 18_000));
        assert_eq!(busy.0, ClusterVerdict::Ok, "ordinary work");
        assert_eq!(with_third(|third| third.open = 3).0, ClusterVerdict::Ok, "programs may write");
    }

    #[test]
    fn trouble_of_any_node_is_everybodys() {
        let (verdict, why) = with_third(|third| third.alarms.push("look at the fan".to_owned()));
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

    #[test]
    fn the_same_is_said_once() {
        let mut report = healthy();
        for node in &mut report.nodes {
            node.vitals.as_mut().unwrap().alarms.push("digests differ".to_owned());
        }
        assert_eq!(judge(&report).1.len(), 1);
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
        assert!(why.contains("1 of 3 voters can be reached and 2 are needed"), "{why}");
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
