//! How far the standbys of each service are behind, and the problems of its data.

use pickbox_types::cuts::CutMode;
use pickbox_types::service_lag::{
    LONG_LAG_MS, REPORT_VALID_MS, ServiceProgress, WriterProgress, has_recovered,
};
use pickbox_types::writers::WriterStatus;

use crate::report::node_report::{NodeReport, Reached};
use crate::report::problems::{Problem, ProblemKind, WriterDisk, of_cuts, of_size};
use crate::report::status::StatusReport;

impl StatusReport {
    /// Fills in the lag of each service's hosts, and returns the problems. It needs the standbys that cannot take over
    /// too.
    pub(super) fn judge_service_data(&mut self) -> Vec<Problem> {
        let mut all = Vec::new();
        for status in &mut self.writers {
            let found = judge(status, &self.nodes).into_iter();
            all.extend(found.map(|it| Problem { directory: Some(status.directory.clone()), ..it }));
        }
        // No client needs what the figures were made of, and it has names of files.
        for vitals in self.nodes.iter_mut().filter_map(|node| node.vitals.as_mut()) {
            vitals.services.clear();
        }
        all
    }
}

fn judge(status: &mut WriterStatus, nodes: &[NodeReport]) -> Vec<Problem> {
    let writer = nodes.iter().find(|node| node.node_id == status.writer);
    let history = writer.and_then(|node| node.vitals.as_ref()?.history.as_ref());
    let has_reflinks = history.is_some_and(|history| history.has_reflinks);
    let disk = if has_reflinks { WriterDisk::WithReflinks } else { WriterDisk::Plain };
    let writer = writer.and_then(|node| progress(node, status)).filter(|it| it.writer.is_some());
    if let Some(ServiceProgress { lag_ms, writer: Some(writer), .. }) = writer {
        (status.unsent_ms, status.cuts) = (Some(*lag_ms), writer.cuts.clone());
    }
    let mut problems = Vec::new();
    for node in nodes {
        let name = &node.node_id;
        let is_host = status.standbys.contains(name)
            || status.service.as_ref().is_some_and(|it| it.hosts.contains_key(name));
        let Some(own) = progress(node, status) else { continue };
        if !is_host || *name == status.writer || node.reached == Reached::No {
            continue;
        }
        let lag_ms = writer.map_or(own.lag_ms, |writer| own.behind_ms(writer));
        // Without the writer's part, a small figure would promise too much.
        if writer.is_some() {
            status.lag_ms.insert(name.clone(), lag_ms);
        }
        if own.is_lagging && !has_recovered(lag_ms, LONG_LAG_MS) || lag_ms >= LONG_LAG_MS {
            problems.push(slow_standby(status, name, lag_ms));
        }
    }
    if let Some(writer) = writer.filter(|it| it.is_problem()) {
        problems =
            vec![of_size(status, disk).unwrap_or_else(|| slow_writer(status, writer.lag_ms))];
    }
    problems.extend(writer.and_then(|it| open_files(status, it.writer.as_ref()?)));
    problems.extend(of_cuts(status, disk));
    if problems.iter().all(|it| it.node_id != status.writer) {
        problems.extend(backlog(status, nodes));
    }
    problems
}

/// The problem of a writer that still bars a takeover after its pause. The pause itself is a problem already.
fn backlog(status: &WriterStatus, nodes: &[NodeReport]) -> Option<Problem> {
    let WriterStatus { directory, writer, .. } = status;
    status.service.as_ref()?.awaited_turn().filter(|_| status.is_running)?;
    let host = nodes.iter().find(|it| it.node_id == *writer && it.reached == Reached::Yes)?;
    let text = format!(
        "no standby takes over the service in {directory} until {writer} has sent the changes that were held up \
         there. If this lasts, `pickbox flush` on {writer} shows what it waits for"
    );
    let is_paused = host.vitals.as_ref()?.is_paused();
    (!is_paused).then(|| Problem::new(ProblemKind::ServiceLagging, writer, text))
}

/// What a node has recently reported about a service.
fn progress<'a>(node: &'a NodeReport, status: &WriterStatus) -> Option<&'a ServiceProgress> {
    if node.heard_ms_ago? > REPORT_VALID_MS {
        return None;
    }
    let mut all = node.vitals.as_ref()?.services.iter();
    all.find(|it| WriterStatus::directory_text(&it.directory) == status.directory)
}

/// It completes a sentence whose subject is a node.
fn behind_words(lag_ms: u64) -> String {
    let (seconds, limit) = (lag_ms / 1_000, LONG_LAG_MS / 1_000);
    if lag_ms >= LONG_LAG_MS {
        format!("is {seconds} s behind (the limit is {limit} s)")
    } else {
        format!("is {seconds} s behind")
    }
}

fn slow_standby(status: &WriterStatus, node: &str, lag_ms: u64) -> Problem {
    let text = format!(
        "{node} {} with the data of the service in {}, and has to catch up before it can take over: `pickbox status` \
         there shows what it waits for",
        behind_words(lag_ms),
        status.directory
    );
    Problem::new(ProblemKind::ServiceLagging, node, text)
}

fn slow_writer(status: &WriterStatus, lag_ms: u64) -> Problem {
    let WriterStatus { directory, writer, .. } = status;
    let seconds = lag_ms / 1_000;
    let text = format!(
        "the writer {writer} is {seconds} s behind with sending the changes of the service in {directory}, so a takeover \
         would lose them: `pickbox status` there shows what they wait for"
    );
    Problem::new(ProblemKind::ServiceLagging, writer, text)
}

fn open_files(status: &WriterStatus, writer: &WriterProgress) -> Option<Problem> {
    let files = match writer.open_count {
        _ if !status.is_running => return None,
        // Cuts cover them, and their failure is a problem of its own.
        _ if matches!(status.cut_mode(), Some(CutMode::On | CutMode::Failed)) => return None,
        0 => return None,
        1 => "a file open and writes to it".to_owned(),
        count => format!("{count} files open and writes to them"),
    };
    let text = format!(
        "the service in {} keeps {files}. Standbys get open files late and out of step with the others, so the service \
         may lose data or fail to start after a takeover: turn its cuts on. Without cuts, keep its data in SQLite, and add \
         only caches and text logs to .pickboxignore",
        status.directory
    );
    let (names, count) = (writer.open_files.join(", "), writer.open_count);
    let detail = match u64::try_from(writer.open_files.len()).unwrap_or(count) {
        0 => None,
        shown if shown < count => Some(format!("{names} and {} more", count - shown)),
        _ => Some(names),
    };
    Some(Problem::new(ProblemKind::ServiceOpenFile, &status.writer, text).with_detail(detail))
}

#[cfg(test)]
mod tests {
    use pickbox_types::cuts::{CutStatus, CutTrouble};
    use pickbox_types::service_lag::CommitAge;
    use pickbox_types::services::{ServiceRecord, Turn};

    use super::*;
    use crate::report::status::tests::healthy;

    /// The writer is node1. node2 has its last entry; node3 lacks it, and is no standby any more if that is an old one.
    fn report(unsent_ms: u64, writer: WriterProgress) -> StatusReport {
        report_with(CutMode::Off, unsent_ms, writer)
    }

    fn report_with(cuts: CutMode, unsent_ms: u64, writer: WriterProgress) -> StatusReport {
        let standbys =
            if writer.commits.is_empty() { vec!["node2", "node3"] } else { vec!["node2"] };
        let (mut report, of) = (healthy(), |shown_index| ServiceProgress {
            shown_index,
            ..ServiceProgress::default()
        });
        let all =
            [ServiceProgress { lag_ms: unsent_ms, writer: Some(writer), ..of(9) }, of(9), of(8)];
        for (node, progress) in report.nodes.iter_mut().zip(all) {
            node.vitals.as_mut().unwrap().services = vec![progress];
        }
        let hosts = ["node1", "node3"].map(|name| (name.to_owned(), None)).into();
        report.writers = vec![WriterStatus {
            directory: ".".to_owned(),
            writer: "node1".to_owned(),
            is_service: true,
            is_running: true,
            standbys: standbys.into_iter().map(str::to_owned).collect(),
            service: Some(ServiceRecord {
                hosts,
                turns: vec![Turn { cuts, ..Turn::default() }],
                ..ServiceRecord::default()
            }),
            ..WriterStatus::default()
        }];
        report.judged()
    }

    #[test]
    fn a_long_lag_is_one_problem_of_the_node_that_causes_it() {
        for (unsent_ms, age_ms, blamed) in
            [(0, 59_999, ""), (5, 60_000, "node3"), (60_000, 70_000, "node1")]
        {
            let commits = vec![CommitAge { index: 9, age_ms }];
            let report = report(unsent_ms, WriterProgress { commits, ..WriterProgress::default() });
            assert!(report.writers[0].lag_ms.values().eq(&[unsent_ms, age_ms]));
            assert_eq!(
                report.reasons.iter().map(|it| it.node_id.as_str()).collect::<String>(),
                blamed
            );
        }
    }

    #[test]
    fn a_service_that_has_outgrown_its_cuts_is_told_the_cause_and_no_other_file_system() {
        let cuts = CutStatus { files: vec!["table".to_owned()], ..CutStatus::default() };
        let writer = WriterProgress { cuts: Some(cuts), ..WriterProgress::default() };
        let report = report_with(CutMode::On, LONG_LAG_MS, writer);
        let [problem] = &report.reasons[..] else { panic!("{:?}", report.reasons) };
        assert_eq!(problem.kind, ProblemKind::ServiceLagging);
        assert_eq!(problem.detail.as_deref(), Some("table"));
        assert!(problem.text.contains("has outgrown its cuts") && problem.text.contains("memory"));
        assert!(!problem.text.contains("XFS"));
    }

    #[test]
    fn the_trouble_of_cuts_is_one_problem_that_names_its_files_only_to_readers() {
        for (mode, trouble, kind) in [
            (CutMode::On, None, ""),
            (CutMode::On, Some(CutTrouble::TooSlow), "cuts-failed"),
            (CutMode::On, Some(CutTrouble::NoRoom), "cut-no-room"),
            (CutMode::On, Some(CutTrouble::Outsider), "cut-outsider"),
            (CutMode::Failed, Some(CutTrouble::TooSlow), "cuts-failed"),
            (CutMode::Failed, None, "cuts-failed"),
        ] {
            let files = vec!["secret\x1b".to_owned()];
            let cuts = Some(CutStatus {
                pauses: 1,
                median_pause_us: 7_000,
                longest_pause_us: 9_000,
                trouble,
                files,
                ..CutStatus::default()
            });
            let report = report_with(
                mode,
                1_250,
                WriterProgress { open_count: 1, cuts, ..WriterProgress::default() },
            );
            assert_eq!(report.reasons.iter().map(|it| it.kind.word()).collect::<String>(), kind);
            assert!(report.reasons.iter().all(|it| it.detail.as_deref() == Some("secret\\u{1b}")));
            assert!(
                report
                    .writers_text()
                    .unwrap()
                    .contains("median pause 7 ms, longest 9 ms; lag 1.2 s")
            );
            assert!(!serde_json::to_string(&report.without_names()).unwrap().contains("secret"));
        }
    }

    #[test]
    fn open_files_are_named_safely_and_only_to_readers() {
        let open_files = vec!["secret\x1b".to_owned()];
        let report =
            report(0, WriterProgress { open_count: 3, open_files, ..WriterProgress::default() });
        assert_eq!(
            report.reasons[0].id().to_string(),
            "service-open-file,member=node1,directory=."
        );
        assert_eq!(report.reasons[0].detail.as_deref(), Some("secret\\u{1b} and 2 more"));
        assert!(!serde_json::to_string(&report.without_names()).unwrap().contains("secret"));
    }
}
