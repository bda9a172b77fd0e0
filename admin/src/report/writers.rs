//! The directories with a writer in a status report, and their problems.

use pickbox_types::writers::WriterStatus;

use crate::report::node_report::Reached;
use crate::report::problems::{Problem, ProblemKind};
use crate::report::status::StatusReport;
use crate::table::table;

impl Problem {
    /// Whether it keeps a node from taking over a service, because the node could not send the service's changes.
    #[must_use]
    pub fn bars_takeover_by(&self, node: &str) -> bool {
        use ProblemKind::{DigestsDiffer, DiskFull, DiskLow, Paused};
        self.node_id == node
            && !self.is_mirror
            && matches!(self.kind, DigestsDiffer | DiskFull | DiskLow | Paused)
    }
}

impl StatusReport {
    /// Drops the standbys that cannot be reached, or cannot take over. They may be unable to release their locks.
    pub(super) fn drop_lost_standbys(&mut self, problems: &[Problem]) {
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
        let of = |it: &WriterStatus| {
            let (kind, text) = self.problem_of(it)?;
            let directory = Some(it.directory.clone());
            Some(Problem { directory, ..Problem::new(kind, &self.node_id, text) })
        };
        self.writers.iter().filter_map(of).collect()
    }

    fn problem_of(&self, status: &WriterStatus) -> Option<(ProblemKind, String)> {
        let WriterStatus { directory, writer, is_service, is_running, standbys } = status;
        let is_member = self.members.iter().any(|member| member.node_id == *writer);
        Some(if *is_service && !is_running {
            let text = format!(
                "no host runs the service in {directory}: start `pickbox own` on the hosts and read its messages, or \
                 remove its rule `writer` if the service is retired"
            );
            (ProblemKind::ServiceDown, text)
        } else if *is_service && standbys.is_empty() {
            let text = format!(
                "the service in {directory} runs on {writer}, but no other host could take it over: start `pickbox \
                 own` on another host, or read its messages there"
            );
            (ProblemKind::NoStandby, text)
        } else {
            let text = format!(
                "no host can change {directory}, because its writer {writer} is no member: choose another one with \
                 `pickbox rule set`, or remove the rule"
            );
            (!is_member).then_some((ProblemKind::WriterMissing, text))?
        })
    }

    /// The table of the directories with a writer; `None` if there are none.
    #[must_use]
    pub fn writers_text(&self) -> Option<String> {
        let row = |it: &WriterStatus| {
            let state = match (it.is_service, it.is_running) {
                (false, _) => "-",
                (true, true) => "running",
                (true, false) => "down",
            };
            let standbys =
                if it.standbys.is_empty() { "-".to_owned() } else { it.standbys.join(",") };
            vec![it.directory.clone(), it.writer.clone(), state.to_owned(), standbys]
        };
        let head = ["DIRECTORY", "WRITER", "SERVICE", "STANDBY"].map(str::to_owned).to_vec();
        let rows: Vec<_> = [head].into_iter().chain(self.writers.iter().map(row)).collect();
        (rows.len() > 1 && !self.is_removed).then(|| table(&rows, &[]))
    }
}

#[cfg(test)]
mod tests {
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
}
