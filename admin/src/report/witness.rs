//! The witness of two servers in a status report, and its problems.
//!
//! With a witness, `OK` promises that any one machine can fail. Only the leader knows whether both servers have
//! everything, and only each server knows whether it is in touch with the witness. They raise alarms among their
//! vitals, and the server that is asked turns those into problems.
//!
//! A missing second copy is a `no-standby` without a directory. A witness that does not work is `unreachable`, `joining`
//! or `witness-unfit`.

use pickbox_types::alarm::Alarm;
use pickbox_types::node_status::NodeStatus;
use serde::Serialize;

use crate::report::node_report::{NodeReport, Reached};
use crate::report::problems::{Problem, ProblemId, ProblemKind};
use crate::report::status::{MemberReport, MemberRole, StatusReport};

/// The kind of the problem that only one server is known to have a current copy.
pub const ONE_COPY: ProblemKind = ProblemKind::NoStandby;

/// Whether the witness works. It is the field `witness` of `STATUS json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WitnessState {
    /// Its name.
    pub node_id: String,
    /// Where the servers reach it.
    pub address: String,
    /// Whether it would vote in time, follows a leader, and is in touch with each server that answers.
    pub is_working: bool,
    /// See [`StatusReport::may_have_one_copy`].
    pub one_copy: bool,
    /// Its state for people.
    pub text: String,
}

/// The alarm of a server that is not in touch with the witness.
#[must_use]
pub fn unreached_alarm(witness: &str, address: &str, server: &str) -> Alarm {
    let text = format!(
        "the witness cannot be reached from {server} at {address}: check that its host is up, and that each of the \
         two can connect to the other. `systemctl status 'pickbox-witness@*'` there shows its state"
    );
    Alarm { member: Some(witness.to_owned()), ..Alarm::new(ProblemKind::Unreachable, text) }
}

/// The alarm of a server to which the witness has refused its vote, while the other server is missing. A refusal does not
/// say which of its two reasons it has.
#[must_use]
pub fn refused_alarm(server: &str, missing: &str) -> Alarm {
    let text = format!(
        "there is no leader, {missing} cannot be reached, and the witness refuses to vote for {server}. If this lasts \
         more than a few seconds, {missing} has changes that {server} lacks, or still leads and is only cut off from \
         {server}. Start {missing}, or wait for it. Only if {missing} is lost for good, run `pickbox recover` on \
         {server} to see how to go on without its changes"
    );
    Alarm::new(ProblemKind::NoQuorum, text)
}

/// The alarm that stands for the leader's judgement while there is none.
#[must_use]
pub fn unconfirmed_alarm() -> Alarm {
    let text = "the leader has not confirmed that both servers have a current copy of the folder, so neither may \
                fail now. After an election this ends within seconds";
    Alarm::new(ONE_COPY, text)
}

/// Why a second copy is not certain, by the vitals of the leader of `term`. Its `member` is the server that is behind,
/// if that is known. Pass no vitals if the leader has not answered.
#[must_use]
pub fn one_copy_alarm(term: u64, of_leader: Option<&NodeStatus>) -> Option<Alarm> {
    // In an earlier term that node may have been a follower, which raises no alarm however far it is behind.
    match of_leader.filter(|vitals| vitals.term == term) {
        Some(vitals) => vitals.alarms().into_iter().find(|alarm| alarm.kind == ONE_COPY),
        None => Some(unconfirmed_alarm()),
    }
}

impl ProblemId {
    /// Whether this is the problem that only one server is known to have a current copy.
    #[must_use]
    pub fn is_one_copy(&self) -> bool {
        self.kind == ONE_COPY && self.directory.is_none()
    }
}

impl StatusReport {
    /// Whether the cluster has a witness, and a committed change may be on one disk only. The report must have its
    /// problems.
    #[must_use]
    pub fn may_have_one_copy(&self) -> bool {
        let leaves_doubt = |it: &Problem| it.id().is_one_copy() || it.kind == ProblemKind::NoQuorum;
        self.witness().is_some() && self.reasons.iter().any(leaves_doubt)
    }

    /// Whether this is the name of the witness.
    #[must_use]
    pub fn is_witness(&self, name: &str) -> bool {
        self.witness().is_some_and(|witness| witness.node_id == name)
    }

    /// The state of the witness, if there is one. The report must have its problems.
    #[must_use]
    pub fn witness_state(&self) -> Option<WitnessState> {
        // A host that was removed knows nothing current about the others.
        let MemberReport { node_id, address, .. } =
            self.witness().filter(|_| !self.is_excluded())?;
        let has_problem = self.reasons.iter().any(|it| !it.is_mirror && it.node_id == *node_id);
        let has_leader = self.leader_id.is_some();
        let state = if has_problem {
            "does not work now"
        } else if has_leader {
            "works. While the status is OK, any one machine can fail"
        } else {
            "is connected, but there is no leader"
        };
        Some(WitnessState {
            node_id: node_id.clone(),
            address: address.clone(),
            is_working: has_leader && !has_problem,
            one_copy: self.may_have_one_copy(),
            text: format!("{node_id} at {address} {state}"),
        })
    }

    /// Whether a problem from a server's alarms must be left to [`Self::witness_problems`], which knows whose word counts.
    pub(super) fn is_judged_with_witness(&self, reported: &Problem) -> bool {
        use ProblemKind::{NoQuorum, Unreachable, WitnessUnfit};
        self.witness().is_some()
            && matches!(reported.kind, ONE_COPY | NoQuorum | Unreachable | WitnessUnfit)
    }

    /// The problem of the witness, and that of a missing second copy.
    pub(super) fn witness_problems(&self) -> Vec<Problem> {
        let Some(witness) = self.witness() else { return Vec::new() };
        let one_copy = self.one_copy_problem();
        let mut trouble = self.trouble_of(witness);
        // Without the leader or the second server, something has stopped or is about to.
        if let Some(problem) = &mut trouble
            && self.leader_id.is_some()
            && one_copy.is_none()
        {
            problem.text.push_str(". Nothing stops, but neither server may fail now");
        }
        trouble.into_iter().chain(one_copy).collect()
    }

    fn one_copy_problem(&self) -> Option<Problem> {
        // Without a leader, the problem `no-quorum` says what there is to know.
        let leader = self.leader_id.as_deref()?;
        let vitals = self.answers().find(|(name, _)| *name == leader).map(|(_, vitals)| vitals);
        let Alarm { kind, member, text, .. } = one_copy_alarm(self.term, vitals)?;
        Some(Problem::new(kind, member.as_deref().unwrap_or(leader), text))
    }

    fn trouble_of(&self, witness: &MemberReport) -> Option<Problem> {
        let MemberReport { node_id: name, address, .. } = witness;
        let alarm = if !witness.connected {
            unreached_alarm(name, address, &self.node_id)
        } else if let Some(unfit) = self.alarm(ProblemKind::WitnessUnfit) {
            // This may be why it is behind, or does not vote yet.
            unfit
        } else if witness.role == MemberRole::Voter {
            self.alarm(ProblemKind::Unreachable)?
        } else {
            Alarm::new(ProblemKind::Joining, "the witness is catching up, and does not vote yet")
        };
        Some(Problem::new(alarm.kind, name, alarm.text))
    }

    /// The names and vitals of the servers that have just answered. Older vitals may lack an alarm.
    fn answers(&self) -> impl Iterator<Item = (&str, &NodeStatus)> {
        let answering = self.nodes.iter().filter(|node| node.reached == Reached::Yes);
        answering.filter_map(|NodeReport { node_id, vitals, .. }| {
            Some((node_id.as_str(), vitals.as_ref()?))
        })
    }

    /// An alarm of this kind from a server that has just answered.
    fn alarm(&self, kind: ProblemKind) -> Option<Alarm> {
        self.answers().flat_map(|(_, vitals)| vitals.alarms()).find(|alarm| alarm.kind == kind)
    }

    /// Why there is no leader, if the witness has refused a server its vote.
    pub(super) fn refused_vote_words(&self) -> Option<String> {
        self.witness().and(self.alarm(ProblemKind::NoQuorum)).map(|alarm| alarm.text)
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft_core::ids::NodeId;
    use pickbox_types::writers::WriterStatus;
    use proptest::prelude::*;

    use super::*;
    use crate::report::status::tests::healthy;
    use crate::report::verdict::ClusterVerdict;

    /// Two healthy servers and the witness node3, seen by the follower node2.
    fn with_witness() -> StatusReport {
        let mut report = StatusReport { node_id: "node2".to_owned(), ..healthy() };
        report.members[2].number = NodeId::new(3).as_witness().get();
        report.nodes.pop();
        report
    }

    fn raise(report: &mut StatusReport, node: usize, alarm: Alarm) {
        report.nodes[node].vitals.as_mut().unwrap().typed_alarms.push(alarm);
    }

    fn behind(server: &str) -> Alarm {
        Alarm { member: Some(server.to_owned()), ..Alarm::new(ONE_COPY, "one copy") }
    }

    fn ids(report: &StatusReport) -> Vec<String> {
        report.reasons.iter().map(|problem| problem.id().to_string()).collect()
    }

    #[test]
    fn a_witness_that_works_is_shown_as_one_and_is_no_problem() {
        let report = with_witness().judged();
        assert_eq!((report.verdict, &report.upgrade), (ClusterVerdict::Ok, &None));
        let text = report.to_text();
        assert!(text.starts_with("OK  3/3 nodes  index 18204 everywhere"), "{text}");
        for words in [
            "\nnode3  witness ",
            "\nwitness: node3 at 127.0.0.1:8003 works",
            "\nmember.node3: 127.0.0.1:8003 witness connected number 3 ",
        ] {
            assert!(text.contains(words), "{text}");
        }
        let json = serde_json::to_value(report.as_json()).unwrap();
        let member = &json["members"][2];
        assert_eq!((&member["number"], &member["role"]), (&3.into(), &"voter".into()));
        assert_eq!(
            (&member["is_witness"], &json["witness"]["is_working"]),
            (&true.into(), &true.into())
        );
        assert_eq!(serde_json::from_value::<StatusReport>(json).unwrap(), report);
    }

    #[test]
    fn a_witness_that_only_the_other_server_misses_is_one_problem() {
        let mut report = with_witness();
        raise(&mut report, 0, unreached_alarm("node3", "there", "node1"));
        let judged = report.clone().judged();
        assert_eq!(ids(&judged), ["unreachable,member=node3"]);
        assert!(judged.reasons[0].text.ends_with("neither server may fail now"));
        assert!(!judged.witness_state().unwrap().is_working && !judged.may_have_one_copy());
        report.members[2].connected = false;
        assert_eq!(ids(&report.judged()), ["unreachable,member=node3"]);
    }

    #[test]
    fn an_unfit_witness_has_that_one_problem_even_if_it_is_behind_too() {
        let mut report = with_witness();
        for kind in [ProblemKind::Unreachable, ProblemKind::WitnessUnfit, ProblemKind::Late] {
            raise(
                &mut report,
                0,
                Alarm { member: Some("node3".to_owned()), ..Alarm::new(kind, "slow") },
            );
        }
        let report = report.judged();
        assert_eq!(ids(&report), ["witness-unfit,member=node3"]);
        assert_eq!(report.verdict, ClusterVerdict::Degraded);
        assert!(!report.witness_state().unwrap().is_working);
    }

    #[test]
    fn only_the_leader_says_that_there_is_one_copy() {
        let mut report = with_witness();
        raise(&mut report, 1, unconfirmed_alarm());
        assert_eq!(ids(&report.clone().judged()), [""; 0]);
        raise(&mut report, 0, behind("node2"));
        let report = report.judged();
        assert_eq!(ids(&report), ["no-standby"]);
        assert_eq!(report.reasons[0].summary, "Only one copy is known to be current");
        assert!(report.may_have_one_copy() && report.witness_state().unwrap().is_working);
    }

    #[test]
    fn only_a_server_that_was_refused_a_vote_names_the_one_to_wait_for() {
        let mut report = StatusReport { leader_id: None, ..with_witness() };
        report.members[0].connected = false;
        report.nodes[0].reached = Reached::No;
        let waiting = report.clone().judged();
        assert!(
            waiting.reasons[0].text.starts_with("there is no leader at the moment"),
            "{:?}",
            waiting.reasons
        );
        raise(&mut report, 1, refused_alarm("node2", "node1"));
        let report = report.judged();
        assert_eq!(ids(&report), ["no-quorum,member=node2", "unreachable,member=node1"]);
        for words in ["Start node1, or wait for it", "run `pickbox recover` on node2"] {
            assert!(report.reasons[0].text.contains(words), "{:?}", report.reasons);
        }
    }

    #[test]
    fn a_service_lacks_no_voter_while_a_new_witness_catches_up() {
        let service = WriterStatus {
            writer: "node1".to_owned(),
            standbys: vec!["node2".to_owned()],
            is_service: true,
            is_running: true,
            ..WriterStatus::default()
        };
        let mut report = StatusReport { writers: vec![service], ..with_witness() };
        assert_eq!(ids(&report.clone().judged()), [""; 0]);
        report.members[2].role = MemberRole::Staging;
        assert_eq!(ids(&report.judged()), ["joining,member=node3"]);
    }

    proptest! {
        #[test]
        fn ok_needs_the_present_word_of_the_leader_and_both_servers_in_touch_with_the_witness(
            faults in prop::collection::btree_set(0..8_u8, 0..3),
        ) {
            let mut report = with_witness();
            for fault in faults.iter().copied() {
                match fault {
                    0 => raise(&mut report, 0, behind("node2")),
                    1 => raise(&mut report, 0, unreached_alarm("node3", "there", "node1")),
                    2 => report.members[2].connected = false,
                    3 => report.members[2].role = MemberRole::Staging,
                    4 => report.nodes[0].reached = Reached::Silent,
                    5 => report.term += 1,
                    6 => report.leader_id = None,
                    _ => report.nodes[0].vitals = None,
                }
            }
            let report = report.judged();
            prop_assert_eq!(report.verdict == ClusterVerdict::Ok, faults.is_empty());
            prop_assert_eq!(report.may_have_one_copy(), faults.iter().any(|it| !(1..=3).contains(it)));
        }
    }
}
