//! When a host cannot know whether a service runs.
//!
//! The state of a service comes from the replicated log, and only a later entry ends it. A host that gets no such
//! entries would go on saying `running` for ever. Everything that shows a service asks [`StatusReport::doubt_about`].

use pickbox_types::node_status::NodeStatus;
use pickbox_types::services::{ServiceRecord, ServiceState};
use pickbox_types::writers::WriterStatus;
use serde::Serialize;

use crate::report::node_report::Reached;
use crate::report::problems::ProblemKind;
use crate::report::status::{BEHIND_MAX, StatusReport};
use crate::report::witness::WitnessState;

/// The most services that a sentence names.
const NAMED_MAX: usize = 3;

/// Why a host cannot know the state of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Doubt {
    /// The host was removed, or the others refuse it.
    Excluded,
    /// It reaches no majority. The other hosts are down, or it is cut off from them.
    NoMajority,
    /// It reaches a majority, which has no leader to renew the service's lock.
    NoLeader,
    /// It has not applied the latest entries of the log.
    Behind,
    /// The host of the service does not answer, and its lock has not expired yet.
    WriterSilent,
}

/// A service whose state a host cannot know.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct UnknownService {
    /// Its [`WriterStatus::directory`].
    pub directory: String,
    /// Why its state is unknown.
    pub cause: Doubt,
    /// That cause for people, as a clause.
    pub text: String,
}

/// The JSON of a report. It has the fields for which the released type has no room.
#[derive(Serialize)]
struct ReportJson<'a> {
    #[serde(flatten)]
    report: &'a StatusReport,
    unknown_services: Vec<UnknownService>,
    #[serde(skip_serializing_if = "Option::is_none")]
    witness: Option<WitnessState>,
}

impl StatusReport {
    /// The report as `STATUS json` has it.
    #[must_use]
    pub fn as_json(&self) -> impl Serialize {
        let unknown_services = self.writers.iter().filter_map(|it| self.unknown(it)).collect();
        ReportJson { report: self, unknown_services, witness: self.witness_state() }
    }

    /// Why this host cannot know the state of a service, if so. The report must have its problems.
    #[must_use]
    pub fn doubt_about(&self, service: &WriterStatus) -> Option<Doubt> {
        let doubt = self.doubt_about_host(&service.writer)?;
        let is_listed_as_down = self.reasons.iter().any(|it| {
            it.kind == ProblemKind::ServiceDown && it.directory.as_ref() == Some(&service.directory)
        });
        match service.state {
            _ if !service.is_service => None,
            // The admin keeps it from running, so no failure changes this.
            Some(
                ServiceState::Stopped
                | ServiceState::Adding
                | ServiceState::Restoring
                | ServiceState::Removed,
            ) => None,
            // The majority has seen its lock end, so the last writer has nothing to add.
            _ if doubt == Doubt::WriterSilent && is_listed_as_down => None,
            _ => Some(doubt),
        }
    }

    /// The same with its directory and its words.
    #[must_use]
    pub fn unknown(&self, service: &WriterStatus) -> Option<UnknownService> {
        let cause = self.doubt_about(service)?;
        let me = &self.node_id;
        let text = match cause {
            Doubt::Excluded => format!("{me} is no longer a part of the cluster"),
            Doubt::NoMajority => format!("{me} reaches no majority"),
            Doubt::NoLeader => "the cluster has no leader".to_owned(),
            Doubt::Behind => format!("{me} lacks the latest changes of the cluster"),
            Doubt::WriterSilent => format!("{} does not answer", service.writer),
        };
        Some(UnknownService { directory: service.directory.clone(), cause, text })
    }

    /// Why this host cannot confirm that `writer` runs what the log says.
    pub(super) fn doubt_about_host(&self, writer: &str) -> Option<Doubt> {
        if self.is_excluded() {
            Some(Doubt::Excluded)
        } else if !self.reaches_majority() {
            Some(Doubt::NoMajority)
        } else if self.leader_id.is_none() {
            Some(Doubt::NoLeader)
        } else if self.is_behind_on(writer) {
            Some(Doubt::Behind)
        } else if !self.hears(writer) {
            Some(Doubt::WriterSilent)
        } else {
            None
        }
    }

    /// Whether this host reaches a majority of the voters, itself included.
    pub(super) fn reaches_majority(&self) -> bool {
        self.voters().filter(|it| it.connected).count() > self.voters().count() / 2
    }

    fn is_behind_on(&self, writer: &str) -> bool {
        let own = self.nodes.iter().filter(|it| it.node_id == self.node_id);
        let mut alarms = own.flat_map(|it| &it.vitals).flat_map(NodeStatus::alarms);
        let is_halted = alarms.any(|it| match it.kind {
            // The writer of a service goes on with a full disk.
            ProblemKind::DiskFull => writer != self.node_id,
            ProblemKind::OldVersion => it.member.is_none(),
            _ => false,
        });
        let answering = self.nodes.iter().filter(|it| it.reached == Reached::Yes);
        let of_others = answering.flat_map(|it| &it.vitals).map(|it| it.commit_index);
        let committed = of_others.fold(self.commit_index, u64::max);
        is_halted || committed.saturating_sub(self.applied_index) > BEHIND_MAX
    }

    /// A report that was made without asking the other nodes has only the connections.
    fn hears(&self, host: &str) -> bool {
        let is_connected = self.members.iter().any(|it| it.node_id == host && it.connected);
        is_connected && self.nodes.iter().all(|it| it.node_id != host || it.reached == Reached::Yes)
    }

    /// The report without the claim that a service runs, where this host cannot know that. Released clients have no word
    /// for an unknown state, so they get the one that promises the least.
    #[must_use]
    pub fn without_doubtful_states(mut self) -> Self {
        let doubts: Vec<_> = self.writers.iter().map(|it| self.doubt_about(it)).collect();
        for (service, doubt) in self.writers.iter_mut().zip(doubts) {
            let Some(doubt) = doubt else { continue };
            service.is_running = false;
            service.state = service.state.map(|_| ServiceState::Down);
            // In the other cases a standby may still take over.
            if matches!(doubt, Doubt::Excluded | Doubt::NoMajority) {
                service.standbys.clear();
                service.lag_ms.clear();
            }
        }
        self
    }

    /// A service as the log of this host has it, for commands that must not take an unknown state for a stopped service.
    #[must_use]
    pub fn as_recorded(&self, service: &WriterStatus) -> WriterStatus {
        if self.doubt_about(service).is_none() {
            return service.clone();
        }
        let record = service.service.as_ref();
        WriterStatus {
            is_running: record.is_none_or(|it| it.running().is_some()),
            state: record.map(ServiceRecord::state),
            ..service.clone()
        }
    }

    /// Names the services that may be down for want of a majority, as in "Service wiki may be down"; `None` if there are
    /// none.
    #[must_use]
    pub fn outage_headline(&self) -> Option<String> {
        let is_concerned = |it: &&WriterStatus| {
            matches!(self.doubt_about(it), Some(Doubt::NoMajority | Doubt::NoLeader))
        };
        let names: Vec<_> =
            self.writers.iter().filter(is_concerned).map(WriterStatus::label).collect();
        let subject = match names.as_slice() {
            [] => return None,
            [one] => format!("Service {one}"),
            all if all.len() > NAMED_MAX => format!("{} services", all.len()),
            [first @ .., last] => format!("Services {} and {last}", first.join(", ")),
        };
        Some(format!("{subject} may be down"))
    }
}

#[cfg(test)]
mod tests {
    use pickbox_types::alarm::Alarm;
    use pickbox_types::services::Turn;

    use super::*;
    use crate::report::status::tests::healthy;

    /// node1 reports on a service that runs on node2, with node3 as its standby.
    fn with_service() -> StatusReport {
        let turn = Turn { node: "node2".to_owned(), ..Turn::default() };
        let service = WriterStatus {
            directory: "app".to_owned(),
            writer: "node2".to_owned(),
            is_service: true,
            is_running: true,
            standbys: vec!["node3".to_owned()],
            service: Some(ServiceRecord { turns: vec![turn], ..ServiceRecord::default() }),
            state: Some(ServiceState::Running),
            ..WriterStatus::default()
        };
        StatusReport { writers: vec![service], ..healthy() }
    }

    fn lose(report: &mut StatusReport, node: usize) {
        report.members[node].connected = false;
        report.nodes[node].reached = Reached::No;
    }

    fn fill_disk(report: &mut StatusReport) {
        let alarm = Alarm::new(ProblemKind::DiskFull, "");
        report.nodes[0].vitals.as_mut().unwrap().typed_alarms.push(alarm);
    }

    #[test]
    fn a_host_that_cannot_know_says_nowhere_that_a_service_runs() {
        type Trouble = fn(&mut StatusReport);
        let cases: [(Doubt, Trouble); 8] = [
            (Doubt::Excluded, |it| it.is_removed = true),
            (Doubt::NoMajority, |it| (1..3).for_each(|node| lose(it, node))),
            (Doubt::NoLeader, |it| it.leader_id = None),
            (Doubt::Behind, |it| it.applied_index = 1),
            (Doubt::Behind, fill_disk),
            (Doubt::WriterSilent, |it| lose(it, 1)),
            (Doubt::WriterSilent, |it| it.nodes[1].reached = Reached::Silent),
            (Doubt::WriterSilent, |it| it.writers[0].writer = "removed".to_owned()),
        ];
        for (doubt, trouble) in cases {
            let mut report = with_service();
            trouble(&mut report);
            let report = report.judged();
            let service = &report.writers[0];
            assert_eq!(report.doubt_about(service), Some(doubt));
            assert!(report.as_recorded(service).is_running, "{doubt:?}");

            let text = report.to_text();
            assert!(!text.contains("runs on") && !text.contains("  running"), "{text}");
            assert!(report.is_removed || text.contains("  unknown"), "{text}");

            let json = serde_json::to_value(report.as_json()).unwrap();
            assert_eq!(json["unknown_services"][0]["directory"], "app");
            let released: StatusReport = serde_json::from_value(json).unwrap();
            assert!(!released.writers[0].is_running, "{doubt:?}");
            assert_eq!(released.writers[0].state, Some(ServiceState::Down));
        }
    }

    #[test]
    fn what_a_host_does_know_stays() {
        let state = |report: StatusReport| {
            let report = report.judged();
            assert_eq!(report.doubt_about(&report.writers[0]), None);
            assert_eq!(report.outage_headline(), None);
            report.writers[0].state.unwrap()
        };
        let mut without_standby = with_service();
        lose(&mut without_standby, 2);
        assert_eq!(state(without_standby), ServiceState::Running);

        let mut full_writer = with_service();
        full_writer.writers[0].writer = "node1".to_owned();
        fill_disk(&mut full_writer);
        assert_eq!(state(full_writer), ServiceState::Running);

        let mut ended = with_service();
        lose(&mut ended, 1);
        ended.writers[0].is_running = false;
        ended.writers[0].state = Some(ServiceState::Down);
        assert_eq!(state(ended.clone()), ServiceState::Down);

        lose(&mut ended, 2);
        ended.writers[0].state = Some(ServiceState::Stopped);
        assert_eq!(state(ended), ServiceState::Stopped);
    }

    #[test]
    fn a_recovery_is_advised_only_without_a_majority_and_under_a_condition() {
        let mut report = StatusReport { leader_id: None, ..with_service() };
        let electing = report.clone().judged().reasons.remove(0);
        assert!(electing.summary.starts_with("Service app may be down"), "{electing:?}");
        assert!(!electing.text.contains("recover"), "{electing}");

        (1..3).for_each(|node| lose(&mut report, node));
        let alone = report.judged().reasons.remove(0);
        assert!(alone.text.starts_with("Service app may be down"), "{alone}");
        let (before, _) = alone.text.split_once("`pickbox recover`").unwrap();
        assert!(before.contains("only cut off") && before.contains("Only if you have"), "{alone}");
        assert_eq!(alone.command, None);
    }
}
