//! The daemon's side of the [messages](pickbox_types::cuts::PauseStep) of a supervisor.
//!
//! The *supervisor* runs a service, and only it can pause the processes. Only the daemon knows when a cut is needed. So
//! the supervisor keeps asking, one message at a time, and the daemon steers by when and how it answers:
//!
//! | message | answer |
//! |---|---|
//! | `Ready`, with the open files | withheld for up to a second; then `Run`, or `Pause` as soon as a cut is prepared |
//! | `Paused`, with the open files | `Run`, when the changed files are copied |
//! | `Resumed` | `Run` at once. The message says whether the pause lasted until the answer; only then does the cut count |
//!
//! The supervisor ends a pause at its limit by its own clock, so a slow daemon cannot keep the service stopped.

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
    /// When its waiting message came, if that is `Ready` or `Unable`. The answer to `Paused` has no deadline here.
    ready_ms: Option<u64>,
    /// Whether it can pause the service, if it has said so in this run.
    pub(super) can_pause: Option<bool>,
    /// The longest pause that it allows.
    pause_max_ms: u64,
    /// The files that the service had open for writing at the last message.
    pub(super) open: OpenFiles,
    /// The inodes that have left that list since they were last looked at. A file that was opened by a name which is
    /// gone raises no event, not even when it is closed.
    pub(super) closed: BTreeSet<u64>,
    /// Since when a message is awaited.
    missed_ms: Option<u64>,
    /// The entry that had last renewed its lock when that message became overdue.
    overdue_at: Option<Index>,
}

impl Supervisor {
    /// Whether a message waits whose answer can begin an attempt or a pause.
    pub(super) fn is_ready(&self) -> bool {
        self.ready_ms.is_some()
    }

    /// Whether it has last said that no process of the service is left. It says so by a limit that no admin can set.
    pub(super) fn has_ended(&self) -> bool {
        // Only `Ready` sets the limit, so after `Unable` it is outdated.
        self.can_pause == Some(true) && self.pause_max_ms >= PAUSE_MAX_MS_ENDED
    }

    /// Answers its waiting message, if there is one.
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

    /// When its `Ready` has to be answered: a tick before the time that the protocol promises.
    pub(super) fn answer_ms(&self) -> Option<u64> {
        self.ready_ms.map(|ready_ms| ready_ms + READY_HELD_MS - TICK_MS)
    }

    /// Answers a `Ready` for which no pause was needed in time. The service starts on the first answer, so that waits
    /// longer while cuts are being turned on: its first writes should not be sent file by file.
    pub(super) fn answer_if_due(&mut self, now_ms: u64, is_switching: bool) {
        let due_ms = if is_switching {
            self.ready_ms.map(|ready_ms| ready_ms + SWITCH_HELD_MS)
        } else {
            self.answer_ms()
        };
        if due_ms.is_some_and(|due_ms| due_ms <= now_ms) {
            self.let_run();
        }
    }

    /// Notes that a message is awaited, and returns whether the supervisor has failed to send it. `renewed` is the entry
    /// that has last renewed its lock.
    ///
    /// Silence counts only if the lock was renewed after the message became late. A supervisor that is dead or cut off
    /// is no failure of cuts: its turn will end.
    pub(super) fn is_overdue(&mut self, now_ms: u64, renewed: Index) -> bool {
        let is_late = now_ms - *self.missed_ms.get_or_insert(now_ms)
            > self.pause_max_ms.saturating_add(SILENCE_MS);
        let is_overdue = is_late && *self.overdue_at.get_or_insert(renewed) != renewed;
        // The next failure takes a whole wait of its own.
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

    /// Forgets this supervisor, because another turn begins. Its open files count as closed, so they get one more look.
    pub(super) fn dismiss(&mut self) {
        self.answer(PauseAnswer::NoTurn);
        self.set_open(OpenFiles::new());
        let Self { closed, answers, .. } = std::mem::take(self);
        *self = Self { answers, closed, ..Self::default() };
    }

    /// Keeps a new message for its answer. A former one that still waits is answered first.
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
            PauseStep::Unable => {
                self.can_pause = Some(false);
                self.ready_ms = Some(now_ms);
            }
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
        // The supervisor of a former or unknown turn must not vouch for a pause of the present one. Nor can one whose
        // lock has ended: the last cut of its turn is taken without a pause. On `NoTurn` it pauses nothing, and asks
        // again later.
        let is_of_running_turn =
            self.cuts.services.get(&message.directory).is_some_and(|service| {
                service.token == message.token && !self.has_turn_ended(service)
            });
        if !is_of_running_turn {
            self.effect(CutEffect::Answer(request, PauseAnswer::NoTurn));
            return Ok(());
        }
        self.with_service(&message.directory, |step, service| {
            service.supervisor.receive(request, report, step.now_ms);
            // A service whose cuts kept failing may be sent file by file while it overwrites only one SQLite database.
            // The new list may show another file of the log that is open for writing, which ends that.
            step.review_fallback(service)?;
            let result = step.follow_supervisor(service, &message.step);
            step.end_interrupted(service, result)
        })
    }

    /// Moves the attempt on, or fails it, according to the supervisor's message.
    fn follow_supervisor(
        &mut self,
        service: &mut ServiceCuts,
        step: &PauseStep,
    ) -> Result<(), Interruption> {
        let current = service.attempt.as_ref().map(|attempt| attempt.number);
        let is_paused = service.is_paused();
        let is_asked = matches!(service.phase(), Some(Phase::Pausing));
        match *step {
            // Only the pause that this very attempt has asked for counts. An attempt that is not prepared for one, or a
            // successor of the one that asked, would take it for its own.
            PauseStep::Paused { number, .. } if is_asked && current == Some(number) => {
                self.begin_pause(service);
            }
            // The attempt that asked for this pause has ended.
            PauseStep::Paused { .. } => service.supervisor.let_run(),
            PauseStep::Resumed { number, pause_us, is_whole } => {
                // Even a pause without a cut has held up the service, so it delays the next one.
                service.pace.paused(pause_us, self.now_ms);
                // The pause has overrun only if it ended early while files were being secured. One that never began
                // says nothing about the speed of copying, and must not make later cuts clone files instead of
                // comparing them: clones fragment a file, which slows down each later pause.
                service.habits.note_pause(is_paused && !is_whole, service.supervisor.pause_max_ms);
                if let Some(attempt) = &service.attempt {
                    // If pauses are long because the changed files are too large (`oversized`), the status names those.
                    service.growth.paused(pause_us, &attempt.oversized, self.now_ms);
                }
                // A service that has been paused keeps its cuts even if pausing fails later. A broken pause does not
                // show that it can be paused, nor does one without processes, which takes no time. If they counted,
                // cuts would stay on when the supervisor later says `Unable`, and the standbys would stay behind.
                service.was_paused |= is_whole && pause_us > 0;
                match service.phase() {
                    // The report is of an earlier attempt's pause, and must neither confirm nor fail this one.
                    _ if current != Some(number) => {}
                    Some(Phase::Resuming) if is_whole => self.end_pause(service)?,
                    // The service has run while its files were read, so the copies may mix moments.
                    _ if is_paused => return Err(Interruption::TooSlow),
                    // The supervisor could not stop all processes in time.
                    _ if is_asked => return Err(Interruption::NoPause),
                    _ => {}
                }
            }
            _ if is_paused || is_asked => {
                // The supervisor has started over without a report of the pause. Its length is unknown, so the next
                // attempt is delayed as after a long one. The limit is capped, since it is huge for a service that has
                // ended.
                service.pace.held_up(
                    service.supervisor.pause_max_ms.min(READY_HELD_MS) * 1_000,
                    self.now_ms,
                );
                return Err(Interruption::NoPause);
            }
            // Even without a pause, the survey shows whether anything has changed, and what.
            PauseStep::Ready { .. } | PauseStep::Unable => match service.phase() {
                // Open files can change without events, so this is what notices the need for a cut.
                None => self.mark_open_files(service)?,
                // The attempt has waited for this fresh list of the open files, which can change without events. Now it
                // asks the watcher for the other changed paths.
                Some(Phase::Asking) => self.ask_for_marks(service, Phase::Marking),
                Some(_) => {}
            },
        }
        Ok(())
    }
}
