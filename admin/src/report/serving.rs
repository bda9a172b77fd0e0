//! What a host can still do without a majority: serve its folder. And what a cluster of two voters should know
//! about that beforehand.

use pickbox_types::node_status::NodeStatus;

use crate::report::problems::ProblemKind;
use crate::report::status::StatusReport;
pub use crate::report::unservable::Unservable;

impl StatusReport {
    /// Why a load balancer should not send requests to this host, if so. A folder that has been whole stays in service
    /// while it lags, without a majority and during the scan after a restart: each can hit all servers at once.
    #[must_use]
    pub fn unserving(&self) -> Option<String> {
        self.unservable.map(|why| why.to_string())
    }

    /// Whether the node must rejoin to take part again.
    #[must_use]
    pub fn is_excluded(&self) -> bool {
        self.is_removed || self.unservable == Some(Unservable::Excluded)
    }

    /// Why the node must rejoin and how, if it must.
    pub(crate) fn exclusion_words(&self) -> Option<String> {
        if self.is_removed {
            return Some(self.removed_words());
        }
        let why = self.unservable.filter(|why| *why == Unservable::Excluded)?;
        let own = self.nodes.iter().filter(|node| node.node_id == self.node_id);
        let mut alarms = own.flat_map(|node| &node.vitals).flat_map(NodeStatus::alarms);
        let alarm = alarms.find(|alarm| alarm.kind == ProblemKind::Excluded);
        Some(alarm.map_or_else(|| why.to_string(), |alarm| alarm.text))
    }

    /// For a cluster with exactly two voters: what stops without one of them, and how to go on.
    #[must_use]
    pub fn two_voters_words(&self) -> Option<String> {
        let voters: Vec<_> = self.voters().collect();
        let ([one, other], false) = (voters.as_slice(), self.is_excluded()) else { return None };
        let stops = "replication, flush, wait, lock, log, restore and changes to the list of hosts stop, \
                     and /ready fails";
        let stays = "The folder stays readable and writable, and /serving still succeeds";
        Some(match [one, other].into_iter().find(|voter| !voter.connected) {
            None => format!(
                "if {} or {} fails, {stops}. {stays}. With a third host that votes, or a witness, nothing stops",
                one.node_id, other.node_id
            ),
            Some(lost) => format!(
                "without {0}, {stops}. {stays}. Only if {0} is lost for good, run `pickbox recover \
                 --force-new-cluster` on the other host that votes",
                lost.node_id
            ),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::status::tests::healthy;
    use crate::report::status::{MemberRole, Role};
    use crate::report::verdict::ClusterVerdict;

    #[test]
    fn only_an_unusable_folder_is_not_served() {
        let restarted_alone = StatusReport { leader_id: None, is_live: false, ..healthy() };
        assert!(restarted_alone.unready().is_some() && restarted_alone.unserving().is_none());
        let lagging = StatusReport { applied_index: 100, role: Role::Follower, ..healthy() };
        assert!(lagging.unready().is_some() && lagging.unserving().is_none());
        for why in [Unservable::Excluded, Unservable::Missing, Unservable::Incomplete] {
            assert!(StatusReport { unservable: Some(why), ..healthy() }.unserving().is_some());
        }
        assert_eq!(serde_json::from_str::<Unservable>("\"new\"").unwrap(), Unservable::Other);
    }

    #[test]
    fn a_host_that_was_left_behind_is_not_ready_and_has_no_other_problem() {
        let mut report = StatusReport { unservable: Some(Unservable::Excluded), ..healthy() };
        assert!(report.unready().is_some(), "even as the only voter");
        (report.leader_id, report.members[1].connected) = (None, false);
        let report = report.judged();
        let kinds: Vec<_> = report.reasons.iter().map(|problem| problem.kind).collect();
        assert_eq!(kinds, [ProblemKind::Excluded]);
        assert!(report.verdict_line().starts_with("DEGRADED  node1 was left behind"));
    }

    #[test]
    fn two_voters_are_warned_and_stay_ok() {
        let mut report = healthy();
        assert_eq!(report.two_voters_words(), None);
        report.members[2].role = MemberRole::Learner;
        assert!(report.two_voters_words().unwrap().starts_with("if node1 or node2 fails"));
        assert_eq!(report.clone().judged().verdict, ClusterVerdict::Ok);
        report.members[1].connected = false;
        assert!(report.two_voters_words().unwrap().contains("if node2 is lost for good"));
        report.unservable = Some(Unservable::Excluded);
        assert_eq!(report.two_voters_words(), None, "a recovery here would split the cluster");
    }
}
