//! Makes a status report safe to print. Its texts repeat what users wrote into files and requests, on any node.

use std::borrow::Cow;

use pickbox_support::terminal::escaped;
use pickbox_types::alarm::Alarm;
use pickbox_types::node_status::NodeStatus;

use crate::report::problems::Problem;
use crate::report::status::StatusReport;

impl StatusReport {
    /// Escapes the characters that would control a terminal in all names of nodes and in all messages. Paths
    /// that programs read keep their exact bytes, and are escaped when they are printed.
    #[must_use]
    pub fn escaped(mut self) -> Self {
        escape([&mut self.node_id, &mut self.version, &mut self.root_digest]);
        escape(self.leader_id.iter_mut().chain(&mut self.upgrade));
        for lines in [&mut self.waiting, &mut self.ignoring, &mut self.alarms, &mut self.notices] {
            escape(lines);
        }
        for Problem { node_id, text, detail, hook, hold, directory, .. } in &mut self.reasons {
            escape(
                [node_id, text].into_iter().chain(detail).chain(hook).chain(hold).chain(directory),
            );
        }
        for member in &mut self.members {
            escape([&mut member.node_id, &mut member.address]);
        }
        for mirror in &mut self.mirrors {
            escape(mirror.served_by.iter_mut().chain([&mut mirror.name]));
            escape(mirror.texts());
        }
        for it in &mut self.writers {
            escape(it.standbys.iter_mut().chain([&mut it.directory, &mut it.writer]));
            escape(it.cuts.iter_mut().flat_map(|cuts| &mut cuts.files));
            it.lag_ms =
                it.lag_ms.iter().map(|(node, ms)| (escaped(node).into_owned(), *ms)).collect();
            if let Some(record) = &mut it.service {
                escape(record.turns.iter_mut().map(|turn| &mut turn.node).chain(&mut record.name));
            }
        }
        for transfer in &mut self.transfers {
            escape(&mut transfer.nodes);
        }
        for node in &mut self.nodes {
            escape([&mut node.node_id]);
            node.vitals.iter_mut().for_each(escape_node);
        }
        self
    }
}

fn escape_node(node: &mut NodeStatus) {
    escape([&mut node.version, &mut node.root_digest]);
    escape(node.alarms.iter_mut().chain(&mut node.waits));
    escape(node.typed_alarms.iter_mut().flat_map(Alarm::texts));
    escape(node.late.iter_mut().flat_map(|late| &mut late.detail));
    escape(node.overwrites.iter_mut().map(|held| &mut held.id));
    escape(&mut node.forgetting.waits);
    escape(&mut node.missing_hooks);
    for hook in &mut node.hooks {
        escape(hook.failure.iter_mut().map(|failure| &mut failure.text).chain([&mut hook.name]));
    }
    for hold in &mut node.holds {
        escape(hold.paths.iter_mut().chain([&mut hold.id]));
    }
}

fn escape<'a>(texts: impl IntoIterator<Item = &'a mut String>) {
    for text in texts {
        if let Cow::Owned(safe) = escaped(text) {
            *text = safe;
        }
    }
}

#[cfg(test)]
mod tests {
    use pickbox_support::terminal::is_misleading;
    use pickbox_types::name::RelPath;
    use pickbox_types::node_status::{Hold, OverdueWork, WorkKind};

    use super::*;
    use crate::report::problems::ProblemKind;
    use crate::report::status::BusyPath;
    use crate::report::status::tests::healthy;

    const RAW: &str = "a\x1b[2J\u{9b}\u{202e}\nb";

    /// A report with [`RAW`] in every text that a user or another node can choose.
    fn hostile() -> StatusReport {
        let raw = || RAW.to_owned();
        let mut report = healthy();
        report.leader_id = Some(raw());
        (report.waiting, report.ignoring) = (vec![raw()], vec![raw()]);
        (report.alarms, report.notices) = (vec![raw()], vec![raw()]);
        (report.members[1].node_id, report.members[1].address) = (raw(), raw());
        report.nodes[1].node_id = raw();
        report.nodes[1].vitals = Some(NodeStatus {
            version: raw(),
            alarms: vec![raw()],
            typed_alarms: vec![Alarm {
                kind: ProblemKind::Held,
                member: Some(raw()),
                hold: Some(raw()),
                text: raw(),
            }],
            blocked: 1,
            waits: Some(raw()),
            late: Some(OverdueWork { for_ms: 1, what: WorkKind::Proposing, detail: Some(raw()) }),
            holds: vec![Hold {
                id: raw(),
                since_ms: 0,
                files: 1,
                directories: 0,
                paths: vec![raw()],
            }],
            ..NodeStatus::default()
        });
        report
    }

    #[test]
    fn no_message_of_a_report_controls_a_terminal() {
        let report = hostile().judged();
        let json = serde_json::to_string(&report).unwrap();
        assert!(!json.contains(is_misleading) && !json.contains("\\u001b"), "{json}");
        assert_eq!(report.waiting, ["a\\u{1b}[2J\\u{9b}\\u{202e}\\u{a}b"]);
        assert_eq!(report.clone().escaped(), report);
    }

    #[test]
    fn a_path_is_exact_for_programs_and_escaped_for_people() {
        let path = RelPath::new(RAW.as_bytes()).unwrap();
        let busy = BusyPath { path, bytes_per_hour: 1, ignore_line: Some(RAW.to_owned()) };
        let report = StatusReport { busiest: vec![busy.clone()], ..hostile() }.judged();
        assert_eq!(report.busiest, [busy]);
        let text = report.to_text();
        assert!(!text.lines().any(|line| line.contains(is_misleading) || line == "b"), "{text}");
    }
}
