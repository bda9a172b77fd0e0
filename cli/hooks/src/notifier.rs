//! The loop of an `--on-status` hook.

use std::path::Path;
use std::time::{Duration, Instant};

use pickbox_admin::StatusReport;
use pickbox_admin::advice::Adviser;
use pickbox_client::ask::with_client;
use pickbox_host::exit::CliError;
use pickbox_host::installed::mark::adviser_of;
use pickbox_host::installed::undone::undone_folders;
use pickbox_host::text::output::harmless;
use pickbox_host::text::time_text;
use pickbox_raft::clock;
use pickbox_store::hook_status::{HookState, HookStep};

use crate::backlog::{Backlog, LogPlace};
use crate::journal::{HookJournal, RunRecord, StepFailure, wall_ms};
use crate::launcher::{CommandEnd, HookLauncher};
use crate::notices::{QuietFilter, StatusSummary};

/// The shortest and the longest pause between two looks at the cluster.
const LOOK_MIN: Duration = Duration::from_millis(100);
const LOOK_MAX: Duration = Duration::from_secs(2);
/// A daemon that takes longer for its status counts as unreachable.
const PATIENCE: Duration = Duration::from_secs(8);
/// Most problems in a variable, whose size the kernel limits.
const NAMED_MAX: usize = 100;

/// A message that the command has not accepted yet.
struct StatusNotice {
    summary: StatusSummary,
    subject: String,
    body: String,
    request: Option<u64>,
    due: Instant,
}

/// Runs the command for each piece of news, until the order to stop. A message is repeated until the command accepts it.
pub(super) fn notify(launcher: &HookLauncher<'_>, journal: &mut HookJournal<'_>) {
    let (hook, inbox) = (launcher.hook, launcher.inbox);
    let quiet_time = hook.job.quiet_time();
    let (mut filter, mut pending) = (QuietFilter::default(), None::<StatusNotice>);
    let mut node = rustix::system::uname().nodename().to_string_lossy().into_owned();
    loop {
        let request = inbox.with_backlog(Backlog::take_request);
        if let Some(notice) = pending.as_mut().filter(|_| request.is_some()) {
            (notice.request, notice.due) = (request, clock::now());
        }
        if pending.is_none()
            && let Some(report) = look(launcher, request.is_some())
        {
            if let Ok(report) = &report {
                node.clone_from(&report.node_id);
            }
            let notified = &journal.memory().notified;
            let seen = notified.after(report.as_ref().ok(), &hook.name);
            let summary = filter.pass((notified, seen), quiet_time, clock::now());
            // After a restart, the failure of an earlier message is cleared by the next one that is accepted.
            let is_owed = request.is_some() || journal.memory().failure.is_some();
            if is_owed || !summary.events_since(notified).is_empty() {
                let folder = hook.folder.clone().unwrap_or_default();
                let subject = summary.subject(notified, &format!("{} on {node}", folder.display()));
                let body = body(&summary, notified, report, hook.folder.as_deref());
                pending = Some(StatusNotice { summary, subject, body, request, due: clock::now() });
            } else {
                journal.remember(|memory| memory.notified = summary);
            }
        }
        if let Some(notice) = pending.take_if(|notice| notice.due <= clock::now()) {
            pending = deliver(launcher, journal, notice, &node);
        }
        journal.show_state(if pending.is_some() { HookState::Pending } else { HookState::Idle });
        if !inbox.rest(quiet_time.clamp(LOOK_MIN, LOOK_MAX)) {
            return;
        }
    }
}

/// The status, or why there is none. That `pickbox setup --undo` has stopped the daemon is told only on request.
fn look(launcher: &HookLauncher<'_>, is_requested: bool) -> Option<Result<StatusReport, CliError>> {
    let hook = launcher.hook;
    let is_undone = || hook.folder.as_ref().is_some_and(|it| undone_folders().contains(it));
    match with_client(&hook.target, |client| client.status(PATIENCE)) {
        Err(_) if !is_requested && is_undone() => None,
        report => Some(report.map(StatusReport::with_kinds)),
    }
}

fn body(
    summary: &StatusSummary,
    earlier: &StatusSummary,
    report: Result<StatusReport, CliError>,
    folder: Option<&Path>,
) -> String {
    // A message may be read much later, so its commands name even the only folder of a host.
    let adviser = report
        .as_ref()
        .ok()
        .map(Adviser::of)
        .or_else(|| folder.map(adviser_of))
        .unwrap_or_default();
    let report = report.map(|report| report.advised(&adviser));
    let status = report.as_ref().map_or_else(ToString::to_string, StatusReport::verdict_text);
    let mut lines = vec![time_text::local(wall_ms()), status.trim_end().to_owned()];
    let new: Vec<_> = summary.problems_since(earlier).collect();
    if let Some(report) = report.as_ref().ok().filter(|it| it.reasons.len() > new.len()) {
        let listed = report.reasons.iter().filter(|problem| new.contains(&&problem.id()));
        lines.extend(listed.map(|problem| format!("New on {}: {}", problem.node_id, problem.text)));
    }
    lines.extend(summary.decisions().iter().map(|line| adviser.message(line)));
    lines.join("\n")
}

/// Runs the command. Returns the notice if it must be tried again.
fn deliver(
    launcher: &HookLauncher<'_>,
    journal: &mut HookJournal<'_>,
    notice: StatusNotice,
    node: &str,
) -> Option<StatusNotice> {
    let StatusNotice { summary, subject, body, request, .. } = &notice;
    let notified = &journal.memory().notified;
    let new: Vec<_> =
        summary.problems_since(notified).take(NAMED_MAX).map(ToString::to_string).collect();
    let mut command = launcher.command();
    command
        .env("PICKBOX_NODE", node)
        .env("PICKBOX_VERDICT", summary.verdict.word())
        .env("PICKBOX_PREVIOUS_VERDICT", notified.verdict.word())
        .env("PICKBOX_NEW_PROBLEMS", new.join(" "))
        .env("PICKBOX_EVENTS", summary.events_since(notified).join(" "));
    journal.show_state(HookState::Running);
    let mut record = RunRecord::begin(0, subject.clone(), *request);
    let finished =
        launcher.run(command, harmless(&format!("{subject}\n\n{body}\n")).as_bytes(), None);
    record.print(&finished.output);
    let pause = match &finished.end {
        CommandEnd::Succeeded => {
            journal.remember(|memory| memory.notified = notice.summary);
            journal.succeed(record, LogPlace::default());
            return None;
        }
        CommandEnd::Interrupted => Duration::ZERO,
        CommandEnd::Failed(how) => {
            let text = format!("the command {how}{}", finished.quote());
            journal.fail(record, StepFailure { step: HookStep::Command, text })
        }
    };
    Some(StatusNotice { request: None, due: clock::now() + pause, ..notice })
}
