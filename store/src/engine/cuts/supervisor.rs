//! The daemon's side of the [messages](pickbox_types::cuts::PauseStep) of a supervisor.

use std::collections::BTreeSet;

use pickbox_raft_core::ids::Index;
use pickbox_types::cuts::open::{OpenFiles, PauseReport};
use pickbox_types::cuts::{PAUSE_MAX_MS_ENDED, PauseAnswer, PauseStep, READY_HELD_MS};
use pickbox_types::requests::Request;

use super::ports::CutEffect;
use super::service::{Interruption, Phase, ServiceCuts};
use super::step::Step;
use crate::engine::clock::TICK_MS;
use crate::engine::fatal::Fatal;

/// How long the start of a service waits for cuts to be turned on.
const SWITCH_HELD_MS: u64 = 4_000;
/// A supervisor that is silent for so long beyond its longest pause has failed.
const SILENCE_MS: u64 = 5_000;

/// The supervisor of one turn.
#[derive(Debug, Default)]
pub(super) struct Supervisor {
    /// Its message that is not answered yet.
    waiting: Option<Request>,
    /// The answers that are not sent yet.
    answers: Vec<(Request, PauseAnswer)>,
    /// When its message came, unless the service is paused for it.
    ready_ms: Option<u64>,
    /// Whether it can pause the service, if it has said so in this run.
    pub(super) can_pause: Option<bool>,
    pause_max_ms: u64,
    pub(super) open: OpenFiles,
    /// The inodes that have left that list since they were last looked at. A file that was opened by a name which is gone
    /// raises no event, not even when it is closed.
    pub(super) closed: BTreeSet<u64>,
    /// Since when a message is missed.
    missed_ms: Option<u64>,
    /// The entry that had last renewed its lock when that message became overdue.
    overdue_at: Option<Index>,
}

impl Supervisor {
    pub(super) fn is_ready(&self) -> bool {
        self.ready_ms.is_some()
    }

    /// Whether it has last said that no process of the service is left.
    pub(super) fn has_ended(&self) -> bool {
        self.can_pause == Some(true) && self.pause_max_ms >= PAUSE_MAX_MS_ENDED
    }

    pub(super) fn answer(&mut self, answer: PauseAnswer) {
        self.ready_ms = None;
        self.answers.extend(self.waiting.take().map(|request| (request, answer)));
    }

    pub(super) fn take_answers(&mut self) -> Vec<(Request, PauseAnswer)> {
        std::mem::take(&mut self.answers)
    }

    pub(super) fn let_run(&mut self) {
        self.answer(PauseAnswer::Run);
    }

    /// When it has to get an answer.
    pub(super) fn answer_ms(&self) -> Option<u64> {
        self.ready_ms.map(|ready_ms| ready_ms + READY_HELD_MS - TICK_MS)
    }

    pub(super) fn answer_if_due(&mut self, now_ms: u64, is_switching: bool) {
        let due_ms = if is_switching {
            self.ready_ms.map(|it| it + SWITCH_HELD_MS)
        } else {
            self.answer_ms()
        };
        if due_ms.is_some_and(|due_ms| due_ms <= now_ms) {
            self.let_run();
        }
    }

    /// A message is awaited. Returns whether it is overdue although the lock, last `renewed` at that entry, is kept alive.
    /// A supervisor that is dead or cut off is no failure of cuts: its turn will end.
    pub(super) fn is_overdue(&mut self, now_ms: u64, renewed: Index) -> bool {
        let is_late = now_ms - *self.missed_ms.get_or_insert(now_ms)
            > self.pause_max_ms.saturating_add(SILENCE_MS);
        let is_overdue = is_late && *self.overdue_at.get_or_insert(renewed) != renewed;
        if is_overdue {
            self.missed_ms = None;
            self.overdue_at = None;
        }
        is_overdue
    }

    /// Takes a new list of the open files.
    pub(super) fn set_open(&mut self, open: OpenFiles) {
        let former = std::mem::replace(&mut self.open, open);
        self.closed.extend(former.into_keys().filter(|ino| !self.open.contains_key(ino)));
    }

    /// Another turn begins. The files of this one are still looked at once more.
    pub(super) fn dismiss(&mut self) {
        self.answer(PauseAnswer::NoTurn);
        self.set_open(OpenFiles::new());
        let Self { closed, answers, .. } = std::mem::take(self);
        *self = Self { answers, closed, ..Self::default() };
    }

    fn receive(&mut self, request: Request, report: &PauseReport, now_ms: u64) {
        self.let_run();
        self.waiting = Some(request);
        self.missed_ms = None;
        self.overdue_at = None;
        match report.message.step {
            PauseStep::Ready { pause_max_ms, .. } => {
                self.can_pause = Some(true);
                self.ready_ms = Some(now_ms);
                self.pause_max_ms = pause_max_ms;
                self.set_open(report.open_files());
            }
            PauseStep::Paused { .. } => self.set_open(report.open_files()),
            PauseStep::Unable => (self.can_pause, self.ready_ms) = (Some(false), Some(now_ms)),
            PauseStep::Resumed { .. } => self.let_run(),
        }
    }
}

impl Step<'_> {
    /// Takes a message of a supervisor.
    pub(super) fn take_message(
        &mut self,
        request: Request,
        report: &PauseReport,
    ) -> Result<(), Fatal> {
        let message = &report.message;
        if self
            .cuts
            .services
            .get(&message.directory)
            .is_none_or(|it| it.token != message.token || self.has_turn_ended(it))
            || self.is_without_cuts(&message.directory)
        {
            self.effect(CutEffect::Answer(request, PauseAnswer::NoTurn));
            return Ok(());
        }
        self.with_service(&message.directory, |step, service| {
            service.supervisor.receive(request, report, step.now_ms);
            step.review_fallback(service)?;
            let result = step.follow_supervisor(service, &message.step);
            step.end_interrupted(service, result)
        })
    }

    fn follow_supervisor(
        &mut self,
        service: &mut ServiceCuts,
        step: &PauseStep,
    ) -> Result<(), Interruption> {
        let current = service.attempt.as_ref().map(|it| it.number);
        let is_paused = service.is_paused();
        let is_asked = matches!(service.phase(), Some(Phase::Pausing));
        match *step {
            PauseStep::Paused { number, .. } if is_asked && current == Some(number) => {
                self.begin_pause(service);
            }
            PauseStep::Paused { .. } => service.supervisor.let_run(),
            PauseStep::Resumed { number, pause_us, is_whole } => {
                service.pace.paused(pause_us, self.now_ms);
                service.habits.note_pause(is_paused && !is_whole, service.supervisor.pause_max_ms);
                if let Some(attempt) = &service.attempt {
                    service.growth.paused(pause_us, &attempt.oversized, self.now_ms);
                }
                // A pause without processes takes no time.
                service.was_paused |= is_whole && pause_us > 0;
                match service.phase() {
                    _ if current != Some(number) => {}
                    Some(Phase::Resuming) if is_whole => self.end_pause(service)?,
                    _ if is_paused => return Err(Interruption::TooSlow),
                    _ if is_asked => return Err(Interruption::NoPause),
                    _ => {}
                }
            }
            _ if is_paused || is_asked => {
                // The pause is unknown, so the longest one is charged.
                service.pace.held_up(
                    service.supervisor.pause_max_ms.min(READY_HELD_MS) * 1_000,
                    self.now_ms,
                );
                return Err(Interruption::NoPause);
            }
            // Even without a pause, the survey shows whether anything has changed, and what.
            PauseStep::Ready { .. } | PauseStep::Unable => match service.phase() {
                None => self.mark_open_files(service)?,
                Some(Phase::Asking) => self.ask_for_marks(service, Phase::Marking),
                Some(_) => {}
            },
        }
        Ok(())
    }
}
