//! The directories with a writer in a status report, and their problems.

use pickbox_types::services::HostTrouble;
use pickbox_types::writers::WriterStatus;

use crate::report::node_report::Reached;
use crate::report::problems::{Problem, ProblemKind, of_absent_host, of_service};
use crate::report::service_briefs::ServiceBrief;
use crate::report::service_words::{
    MAINTENANCE_WORD, cut_words, lag_words, state_word, turn_words, unknown_words,
};
use crate::report::status::StatusReport;
use crate::table::table;

/// The turns that the status names, the newest first.
const TURNS_SHOWN: usize = 3;

impl Problem {
    /// Whether it keeps a node from taking over a service, because the node could not send the service's changes.
    #[must_use]
    pub fn bars_takeover_by(&self, node: &str) -> bool {
        use ProblemKind::{DigestsDiffer, DiskFull, DiskLow, Paused, UpgradeUnfinished};
        self.node_id == node
            && !self.is_mirror
            && matches!(self.kind, DigestsDiffer | DiskFull | DiskLow | Paused | UpgradeUnfinished)
    }
}

impl StatusReport {
    /// Drops the standbys that were removed, cannot be reached, or cannot take over. They may be unable to release their locks.
    pub(super) fn drop_lost_standbys(&mut self, problems: &[Problem]) {
        for WriterStatus { service, standbys, .. } in &mut self.writers {
            let trouble = |node: &String| service.as_ref()?.trouble_on(node);
            standbys
                .retain(|node| matches!(trouble(node), None | Some(HostTrouble::FailedToStart)));
            standbys.retain(|node| self.members.iter().any(|it| it.node_id == *node));
        }
        let lost = self.nodes.iter().filter(|node| {
            node.reached != Reached::Yes
                || problems.iter().any(|problem| problem.bars_takeover_by(&node.node_id))
        });
        for node in lost {
            self.writers.iter_mut().for_each(|it| it.standbys.retain(|name| *name != node.node_id));
        }
    }

    /// The problems of the writers and the services.
    pub(super) fn writer_problems(&self) -> Vec<Problem> {
        let mut all = Vec::new();
        for status in &self.writers {
            let mut found = if status.is_service { of_service(self, status) } else { Vec::new() };
            if found.is_empty() {
                found.extend(self.missing_writer(status));
            }
            all.extend(
                found
                    .into_iter()
                    .map(|it| Problem { directory: Some(status.directory.clone()), ..it }),
            );
        }
        all
    }

    /// The hosts that lack a service, except those whose other problems keep them from standing by.
    pub(super) fn missing_services(&self, problems: &[Problem]) -> Vec<Problem> {
        let hosts = self
            .nodes
            .iter()
            .filter(|node| !problems.iter().any(|it| it.bars_takeover_by(&node.node_id)));
        hosts
            .flat_map(|host| self.writers.iter().filter_map(|it| of_absent_host(it, host)))
            .collect()
    }

    fn missing_writer(&self, status: &WriterStatus) -> Option<Problem> {
        let WriterStatus { directory, writer, .. } = status;
        let text = format!(
            "no host can change {directory}, because its writer {writer} is not in the cluster: choose another \
             one with `pickbox rule set PATTERN writer=NODE`, or remove the rule"
        );
        let is_member = self.servers().any(|member| member.node_id == *writer);
        (!is_member).then(|| Problem::new(ProblemKind::WriterMissing, &self.node_id, text))
    }

    /// The table of the directories with a writer; `None` if there are none.
    #[must_use]
    pub fn writers_text(&self) -> Option<String> {
        self.writers_text_with(&[])
    }

    /// The same with the maintenance that these briefs show.
    #[must_use]
    pub fn writers_text_with(&self, briefs: &[ServiceBrief]) -> Option<String> {
        let row = |it: &WriterStatus| {
            let standbys =
                if it.standbys.is_empty() { "-".to_owned() } else { it.standbys.join(",") };
            let brief = briefs.iter().find(|brief| brief.directory == it.directory);
            let state = match brief.and_then(|brief| brief.maintenance_until_ms) {
                Some(_) => MAINTENANCE_WORD,
                None => state_word(self, it),
            };
            vec![it.directory.clone(), it.writer.clone(), state.to_owned(), standbys]
        };
        let head = ["DIRECTORY", "WRITER", "SERVICE", "STANDBY"].map(str::to_owned).to_vec();
        let rows: Vec<_> = [head].into_iter().chain(self.writers.iter().map(row)).collect();
        let unknown = |it: &WriterStatus| Some(unknown_words(&it.label(), &self.unknown(it)?));
        let details: String = self
            .writers
            .iter()
            .filter_map(unknown)
            .chain(self.writers.iter().map(details))
            .collect();
        (rows.len() > 1 && !self.is_excluded()).then(|| table(&rows, &[]) + &details)
    }
}

/// The lines about the standbys, the cuts and the recent turns of a service.
fn details(status: &WriterStatus) -> String {
    let turns = status.service.iter().flat_map(|it| it.turns.iter().rev());
    let turns = turns.filter(|turn| turn.end.is_some() || turn.crashes > 0).take(TURNS_SHOWN);
    let turns = turns.map(|turn| format!("on {} it {}", turn.node, turn_words(turn)));
    let turns = turns.reduce(|all, next| format!("{all}; {next}"));
    let lag = if status.lag_ms.is_empty() { None } else { lag_words(status) };
    let lines = [("standbys", lag), ("cuts", cut_words(status)), ("last turns", turns)].into_iter();
    lines
        .filter_map(|(what, text)| Some(format!("{what} of {}: {}\n", status.label(), text?)))
        .collect()
}

#[cfg(test)]
mod tests {
    use pickbox_types::alarm::Alarm;
    use pickbox_types::cuts::CutMode;
    use pickbox_types::services::ServiceRecord;
    use pickbox_types::services::{Turn, TurnEnd};

    use super::*;
    use crate::report::status::tests::healthy;

    fn problems(writer: &str, service: Option<bool>, standbys: &[&str]) -> Vec<String> {
        let mut report = healthy();
        report.nodes[2].reached = Reached::Silent;
        report.writers = vec![WriterStatus {
            directory: "app".to_owned(),
            writer: writer.to_owned(),
            is_service: service.is_some(),
            is_running: service == Some(true),
            standbys: standbys.iter().map(ToString::to_string).collect(),
            ..WriterStatus::default()
        }];
        let reasons = report.judged().reasons.into_iter().filter(|it| it.directory.is_some());
        reasons.map(|it| it.id().to_string()).collect()
    }

    #[test]
    fn a_service_needs_a_holder_and_a_standby_that_answers() {
        assert_eq!(problems("node1", Some(true), &["node2"]), [""; 0]);
        assert_eq!(problems("node1", None, &[]), [""; 0]);
        assert_eq!(problems("node1", Some(true), &["node3"]), ["no-standby,directory=app"]);
        assert_eq!(problems("node1", Some(false), &["node2"]), ["service-down,directory=app"]);
        assert_eq!(problems("gone", None, &[]), ["writer-missing,directory=app"]);
    }

    /// A healthy cluster in which node1 runs a service, and node2 stands by.
    fn with_service() -> StatusReport {
        let service = WriterStatus {
            directory: "app".to_owned(),
            writer: "node1".to_owned(),
            is_service: true,
            is_running: true,
            standbys: vec!["node2".to_owned()],
            ..WriterStatus::default()
        };
        StatusReport { writers: vec![service], ..healthy() }
    }

    /// Supervisors ask the same question before they take over, so such a host must not count as a standby.
    #[test]
    fn a_host_that_could_not_send_the_changes_of_a_service_is_no_standby() {
        use ProblemKind::{Clock, DigestsDiffer, DiskFull, DiskLow, NoStandby, Paused};
        let lacks_standby = |kind: ProblemKind| {
            let mut report = with_service();
            report.nodes[1].vitals.as_mut().unwrap().typed_alarms.push(Alarm::new(kind, "trouble"));
            report.judged().reasons.iter().any(|it| it.kind == NoStandby)
        };
        for kind in [DigestsDiffer, DiskFull, DiskLow, Paused] {
            assert!(lacks_standby(kind), "{kind:?}");
        }
        assert!(!lacks_standby(Clock));
    }

    #[test]
    fn changes_that_a_takeover_left_behind_are_a_problem_while_the_service_runs_elsewhere() {
        let mut report = with_service();
        let hosts = [("node3".to_owned(), Some(HostTrouble::LeftBehind))].into();
        report.writers[0].service = Some(ServiceRecord { hosts, ..ServiceRecord::default() });
        let ids: Vec<_> = report.judged().reasons.iter().map(|it| it.id().to_string()).collect();
        assert_eq!(ids, ["service-data-left,member=node3,directory=app"]);
    }

    /// The same cluster, in which node1 has barred a takeover of this turn.
    fn barred(mut turn: Turn) -> StatusReport {
        let mut report = with_service();
        "node1".clone_into(&mut turn.node);
        report.writers[0].is_running = turn.end.is_none();
        report.writers[0].service = Some(ServiceRecord {
            hosts: [("node1".to_owned(), Some(HostTrouble::LeftBehind))].into(),
            turns: vec![turn],
            ..ServiceRecord::default()
        });
        report
    }

    #[test]
    fn a_service_that_waits_for_a_paused_writer_says_why_and_what_to_type() {
        let text = |reached, is_paused: bool, cuts| {
            let mut report = barred(Turn { end: Some(TurnEnd::Lost), cuts, ..Turn::default() });
            let alarm = is_paused.then(|| Alarm::new(ProblemKind::Paused, "paused"));
            report.nodes[0].vitals.as_mut().unwrap().typed_alarms.extend(alarm);
            report.nodes[0].reached = reached;
            let mut reasons = report.judged().reasons.into_iter();
            reasons.find(|it| it.kind == ProblemKind::ServiceDown).unwrap().text
        };
        for (text, expected) in [
            (text(Reached::Yes, true, CutMode::On), "Run `pickbox resume` on node1"),
            (text(Reached::Yes, false, CutMode::On), "it is still sending them"),
            (text(Reached::No, true, CutMode::On), "because it was paused, so"),
            (text(Reached::No, false, CutMode::Off), "because it was paused, so"),
            (text(Reached::No, false, CutMode::On), "paused or its cuts failed"),
        ] {
            assert!(
                text.contains(expected) && text.contains("`pickbox service start app`"),
                "{text}"
            );
        }
    }

    #[test]
    fn a_bar_is_a_problem_until_the_changes_are_sent() {
        let kinds =
            |turn| barred(turn).judged().reasons.iter().map(|it| it.kind).collect::<Vec<_>>();
        assert_eq!(kinds(Turn::default()), [ProblemKind::ServiceLagging]);
        let sent = Turn { end: Some(TurnEnd::Terminated), is_sent: true, ..Turn::default() };
        assert_eq!(kinds(sent), [ProblemKind::ServiceDown]);
    }
}
