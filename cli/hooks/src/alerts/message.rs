//! The words of an alert, and its delivery.

use std::time::Duration;

use pickbox_admin::StatusReport;
use pickbox_admin::advice::Adviser;
use pickbox_admin::service_briefs::{Availability, ServiceBrief};
use pickbox_admin::service_words::{takeover_headline, takeover_words};
use pickbox_base::installed::mark::adviser_of;
use pickbox_base::text::output::harmless;
use pickbox_base::text::time_text;
use pickbox_types::hook_status::{HookState, HookStep};

use super::summary::{StatusSummary, as_hold};
use super::view::ClusterView;
use crate::backlog::LogPlace;
use crate::hook::Hook;
use crate::journal::{HookJournal, RunRecord, StepFailure, wall_ms};
use crate::launcher::{CommandEnd, HookLauncher};

/// Most problems in a variable, whose size the kernel limits.
const NAMED_MAX: usize = 100;
/// Most services that a subject names.
const SUBJECT_SERVICES_MAX: usize = 3;

/// An alert that the command has not accepted yet.
#[derive(Debug)]
pub(super) struct Message {
    pub(super) subject: String,
    pub(super) lines: Vec<String>,
    pub(super) variables: [(&'static str, String); 5],
}

impl Message {
    /// The message of the host `node` about the change from `earlier` to `summary`, which must have the verdict of `view`.
    pub(super) fn new(
        (hook, node): (&Hook, &str),
        view: &ClusterView,
        (earlier, summary): (&StatusSummary, &StatusSummary),
    ) -> Self {
        let (folder, report) = (hook.folder.as_deref(), view.report.as_ref());
        // A message may be read much later, so its commands name even the only folder of a host.
        let adviser =
            report.ok().map(Adviser::of).or_else(|| folder.map(adviser_of)).unwrap_or_default();
        let report = report.map(|it| it.clone().advised(&adviser));
        let status = report.as_ref().map_or_else(ToString::to_string, StatusReport::verdict_text);
        let place = format!("{} on {node}", folder.unwrap_or("".as_ref()).display());
        let mut subject = vec![summary.subject(earlier, &place)];
        let mut lines = vec![time_text::local(wall_ms()), status.trim_end().to_owned()];
        // The services matter most to the reader, so they come first in the subject and in the text.
        let services = report.as_ref().map_or_default(|it| ServiceBrief::all(it, &view.services));
        let outage = report.as_ref().ok().and_then(StatusReport::outage_headline);
        subject.splice(..0, outage.or_else(|| services_headline(&services)));
        lines.splice(..0, service_lines(&services, node));
        let new: Vec<_> = summary.problems_since(earlier).collect();
        if let Some(report) = report.as_ref().ok().filter(|it| it.reasons.len() > new.len()) {
            let listed = report.reasons.iter().filter(|problem| new.contains(&&problem.id()));
            lines.extend(
                listed.map(|problem| format!("New on {}: {}", problem.node_id, problem.text)),
            );
        }
        lines.extend(summary.decisions().iter().map(|line| adviser.message(line)));
        for (service, takeover) in view.takeovers() {
            if summary.is_new_takeover(takeover.to.token.get(), earlier) {
                subject.push(takeover_headline(&service, &takeover));
                lines.push(String::new());
                lines.extend(takeover_words(&service, &takeover, time_text::local));
            }
        }
        let new = new.iter().filter(|it| as_hold(it).is_none());
        let new: Vec<_> = new.take(NAMED_MAX).map(ToString::to_string).collect();
        let variables = [
            ("PICKBOX_NODE", node.to_owned()),
            ("PICKBOX_VERDICT", summary.verdict.word().to_owned()),
            ("PICKBOX_PREVIOUS_VERDICT", earlier.verdict.word().to_owned()),
            ("PICKBOX_NEW_PROBLEMS", new.join(" ")),
            ("PICKBOX_EVENTS", summary.events_since(earlier).join(" ")),
        ];
        Self { subject: subject.join("; "), lines, variables }
    }

    /// Runs the command. `accepted` notes its success before the journal shows that. The error is the pause before the
    /// next try.
    pub(super) fn deliver(
        &self,
        (launcher, journal): (&HookLauncher<'_>, &mut HookJournal<'_>),
        request: Option<u64>,
        accepted: impl FnOnce(&mut HookJournal<'_>),
    ) -> Result<(), Duration> {
        let mut command = launcher.command();
        command.envs(self.variables.clone());
        journal.show_state(HookState::Running);
        let mut record = RunRecord::begin(0, harmless(&self.subject), request);
        let text = format!("{}\n\n{}\n", self.subject, self.lines.join("\n"));
        let finished = launcher.run(command, harmless(&text).as_bytes(), None);
        record.print(&finished.output);
        match &finished.end {
            CommandEnd::Succeeded => {
                accepted(journal);
                journal.succeed(record, LogPlace::default());
                Ok(())
            }
            CommandEnd::Interrupted => Err(Duration::ZERO),
            CommandEnd::Failed(how) => {
                let text = format!("the command {how}{}", finished.quote());
                Err(journal.fail(record, StepFailure { step: HookStep::Command, text }))
            }
        }
    }
}

/// The services in a few words, if there are any. Of many, only those are named that are not up.
fn services_headline(services: &[ServiceBrief]) -> Option<String> {
    let (up, others): (Vec<_>, Vec<_>) =
        services.iter().partition(|it| it.availability == Availability::Up);
    let headline = |service: &&ServiceBrief| match service.availability {
        Availability::DownForMaintenance => service.headline() + " for maintenance",
        _ => service.headline(),
    };
    let named = |all: &[&ServiceBrief]| {
        let headlines: Vec<_> = all.iter().map(headline).collect();
        format!("Service {}", headlines.join(", "))
    };
    Some(match (services.len(), others.len()) {
        (0, _) => return None,
        (..=SUBJECT_SERVICES_MAX, _) => named(&[others, up].concat()),
        (all, 0) => format!("All {all} services are up"),
        (_, ..=SUBJECT_SERVICES_MAX) => named(&others),
        (all, not_up) => format!("{not_up} of {all} services are not known to be up"),
    })
}

/// The paragraph with a line for each service, as the host `node` sees them.
fn service_lines(services: &[ServiceBrief], node: &str) -> Vec<String> {
    let line = |service: &ServiceBrief| match service.availability {
        Availability::Unknown => format!(
            "{} {node} cannot tell: check it from outside.",
            service.sentence(time_text::local)
        ),
        _ => service.sentence(time_text::local),
    };
    let gap = (!services.is_empty()).then(String::new);
    services.iter().map(line).chain(gap).collect()
}

/// The name of this host, until its daemon has told its own.
pub(super) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}
