//! The loop of a hook with `--once-per-cluster`.
//!
//! A host that has something to say takes the lock of the hook, looks again, runs the command, and records the alert in
//! the replicated log. It releases the lock also if the command fails, so the next host tries. Any failure in between
//! repeats an alert, and none loses one.

use std::time::{Duration, Instant};

use pickbox_admin::service_words::failed_move_words;
use pickbox_client::hook_reports::{fetch_alerts, record_alert};
use pickbox_support::clock;
use pickbox_types::hook_status::HookState;

use super::facts::{Fact, has_sound_host, reported_part, sighting};
use super::message::{Message, host_name};
use super::summary::{NoticedVerdict, StatusSummary};
use super::view::ClusterView;
use super::voice::{PLANNED_FACTOR, Sighting, Voice};
use super::{LOOK_MAX, LOOK_MIN};
use crate::backlog::Backlog;
use crate::journal::HookJournal;
use crate::launcher::HookLauncher;
use crate::turn::{HookTurn, TurnAnswer};

/// The looks within one quiet time, at least.
const LOOKS: u32 = 12;

/// The result of one look.
struct Situation {
    view: ClusterView,
    seen: Sighting,
    is_due: bool,
    /// Whether this host can agree with the others.
    is_shared: bool,
}

/// One host's part in the alerts of the cluster.
struct Speaker<'a, 'j> {
    launcher: &'a HookLauncher<'a>,
    journal: &'a mut HookJournal<'j>,
    node: String,
    voice: Voice,
    summary: StatusSummary,
    looked: Instant,
    /// Since when an alert has waited for the lock.
    blocked_since: Option<Instant>,
    /// The time of the next try after a failure of the command.
    retry_at: Instant,
    /// The first alert that the command has refused. Its cause may be gone by the time that the command works again.
    refused: Option<Message>,
}

pub(super) fn send(launcher: &HookLauncher<'_>, journal: &mut HookJournal<'_>) {
    let (quiet_time, now) = (launcher.hook.job.quiet_time(), clock::now());
    let mut speaker = Speaker {
        launcher,
        summary: journal.memory().notified.clone(),
        journal,
        node: host_name(),
        voice: Voice::new(quiet_time),
        looked: now,
        blocked_since: None,
        retry_at: now,
        refused: None,
    };
    loop {
        speaker.step(launcher.inbox.with_backlog(Backlog::take_request));
        let is_owed = speaker.journal.memory().failure.is_some();
        speaker.journal.show_state(if is_owed { HookState::Pending } else { HookState::Idle });
        if !launcher.inbox.rest((quiet_time / LOOKS).clamp(LOOK_MIN, LOOK_MAX)) {
            return;
        }
    }
}

impl Speaker<'_, '_> {
    fn step(&mut self, request: Option<u64>) {
        let Some(mut situation) = self.look(request.is_some()) else { return };
        if request.is_none() && clock::now() < self.retry_at {
            return;
        }
        // The lock is released when this ends.
        let mut turn = HookTurn::new(self.launcher.hook, None);
        if situation.is_due && situation.is_shared {
            match turn.ask(None) {
                Ok(TurnAnswer::Granted) => situation = self.look(true).unwrap_or(situation),
                answer => {
                    let since = *self.blocked_since.get_or_insert_with(clock::now);
                    if clock::now() < since + self.patience(&situation, answer.is_ok()) {
                        return self.show_present(&situation, request);
                    }
                }
            }
        }
        self.blocked_since = None;
        if situation.is_due {
            self.alert(&situation, request);
        } else {
            self.show_present(&situation, request);
        }
    }

    /// How long an alert waits for the lock. A host that cannot take it, as with a full disk, leaves the alert to others.
    fn patience(&self, situation: &Situation, is_taken: bool) -> Duration {
        let Situation { view, seen, .. } = situation;
        let has_others =
            is_taken || view.report.iter().any(|it| has_sound_host(it, &seen.other_hosts));
        let quiet_time = self.launcher.hook.job.quiet_time();
        if has_others { quiet_time * PLANNED_FACTOR } else { quiet_time / LOOKS }
    }

    fn look(&mut self, is_requested: bool) -> Option<Situation> {
        let hook = self.launcher.hook;
        // The board comes first, so that the view is no older than the alerts on it.
        let board = fetch_alerts(&hook.target).ok();
        let view = ClusterView::take(hook, is_requested)?;
        if let Ok(report) = &view.report {
            self.node.clone_from(&report.node_id);
        }
        self.summary = self.summary.after(&view);
        let mut reported = self.journal.memory().reported.clone();
        board.iter().filter_map(|it| it.latest(&hook.name)).for_each(|it| reported.hear(it));
        let seen = sighting((&hook.name, &reported), (&view, &self.summary), board.as_ref());
        if seen.is_complete {
            reported.has_other_hosts = !seen.other_hosts.is_empty();
        }
        let now = clock::now();
        self.voice.observe(&seen, now - std::mem::replace(&mut self.looked, now), &mut reported);
        let is_due = self.voice.is_due(&seen, &reported, &self.node);
        self.journal.remember(|memory| memory.reported = reported);
        let has_majority = matches!(seen.verdict, NoticedVerdict::Ok | NoticedVerdict::Degraded);
        Some(Situation { is_shared: board.is_some() && has_majority, view, seen, is_due })
    }

    /// Sends what is due, for the whole cluster if it can.
    fn alert(&mut self, situation: &Situation, request: Option<u64>) {
        let Situation { view, seen, is_shared, .. } = situation;
        let (hook, node, message) = (self.launcher.hook, self.node.clone(), self.message(view));
        let result = message.deliver((self.launcher, self.journal), request, |journal| {
            journal.remember(|memory| memory.reported.note_own(seen, &node));
            if *is_shared {
                // Without the record, another host sends the alert again.
                let _ = record_alert(&hook.target, &seen.alert(&hook.name));
            }
        });
        self.follow(result);
        if result.is_err() && seen.verdict != NoticedVerdict::Ok {
            self.refused.get_or_insert(message);
        }
    }

    /// Sends the present state if `hook run` asks for it, or if only a success can clear a failure. That stands for no alert.
    fn show_present(&mut self, situation: &Situation, request: Option<u64>) {
        if request.is_some() || self.journal.memory().failure.is_some() {
            let result = self.message(&situation.view).deliver(
                (self.launcher, self.journal),
                request,
                |_| {},
            );
            self.follow(result);
        }
    }

    fn follow(&mut self, result: Result<(), Duration>) {
        self.retry_at = clock::now() + result.err().unwrap_or_default();
        self.refused.take_if(|_| result.is_ok());
    }

    fn message(&self, view: &ClusterView) -> Message {
        let reported = &self.journal.memory().reported;
        let earlier = reported_part(&self.summary, reported);
        let mut message =
            Message::new((self.launcher.hook, &self.node), view, (&earlier, &self.summary));
        let mut problems = view.report.iter().flat_map(|it| &it.reasons);
        let names_outage = view.report.iter().any(|it| it.outage_headline().is_some());
        if let Some(first) =
            problems.find(|it| self.summary.problems_since(&earlier).any(|id| *id == it.id()))
            && !names_outage
        {
            let host = if first.kind.is_cluster_wide() {
                String::new()
            } else {
                first.node_id.clone() + ": "
            };
            message.subject = format!("{}; {host}{}", message.subject, first.summary);
        }
        for record in view.services.iter().map(|it| &it.record) {
            if let Some(why) =
                failed_move_words(record).filter(|_| !Fact::FailedMove(record).is_in(reported))
            {
                let service = record.label();
                message.subject = format!("{}; the move of {service} failed", message.subject);
                message.lines.push(format!("The move of {service} failed, because {why}."));
            }
        }
        if let Some(Message { subject, lines, .. }) = &self.refused {
            message.lines.push(format!("\nThis host could not send an earlier alert:\n{subject}"));
            message.lines.extend_from_slice(lines);
        }
        message
    }
}
