//! The loop of a hook that reports each change that this host sees.

use std::time::Instant;

use pickbox_support::clock;
use pickbox_types::hook_status::HookState;

use super::message::{Message, host_name};
use super::summary::{QuietFilter, StatusSummary};
use super::view::ClusterView;
use super::{LOOK_MAX, LOOK_MIN};
use crate::backlog::Backlog;
use crate::journal::HookJournal;
use crate::launcher::HookLauncher;

/// A message that the command has not accepted yet.
struct StatusNotice {
    summary: StatusSummary,
    message: Message,
    request: Option<u64>,
    due: Instant,
}

/// A message is repeated until the command accepts it.
pub(super) fn send(launcher: &HookLauncher<'_>, journal: &mut HookJournal<'_>) {
    let (hook, inbox) = (launcher.hook, launcher.inbox);
    let quiet_time = hook.job.quiet_time();
    let (mut filter, mut pending) = (QuietFilter::default(), None::<StatusNotice>);
    let mut node = host_name();
    loop {
        let request = inbox.with_backlog(Backlog::take_request);
        if let Some(notice) = pending.as_mut().filter(|_| request.is_some()) {
            (notice.request, notice.due) = (request, clock::now());
        }
        if pending.is_none()
            && let Some(view) = ClusterView::take(hook, request.is_some())
        {
            if let Ok(report) = &view.report {
                node.clone_from(&report.node_id);
            }
            let notified = &journal.memory().notified;
            let seen = notified.after(&view);
            let counted = filter.pass((notified, seen.clone()), quiet_time, clock::now());
            // After a restart, the failure of an earlier message is cleared by the next one that is accepted.
            let is_owed = request.is_some() || journal.memory().failure.is_some();
            if is_owed || !counted.events_since(notified).is_empty() {
                // The text shows the present verdict, so the subject must not have the former one.
                let summary = if counted.verdict == seen.verdict { counted } else { seen };
                let message = Message::new((hook, &node), &view, (notified, &summary));
                pending = Some(StatusNotice { summary, message, request, due: clock::now() });
            } else {
                journal.remember(|memory| memory.notified = counted);
            }
        }
        if let Some(notice) = pending.take_if(|notice| notice.due <= clock::now()) {
            let result = notice.message.deliver((launcher, journal), notice.request, |journal| {
                journal.remember(|memory| memory.notified.clone_from(&notice.summary));
            });
            pending = result.err().map(|pause| StatusNotice {
                request: None,
                due: clock::now() + pause,
                ..notice
            });
        }
        journal.show_state(if pending.is_some() { HookState::Pending } else { HookState::Idle });
        if !inbox.rest(quiet_time.clamp(LOOK_MIN, LOOK_MAX)) {
            return;
        }
    }
}
