//! Leads an attempt to take a cut from one [`Phase`] to the next.

use pickbox_fs::Whereabouts;
use pickbox_types::cuts::marks::{CutMark, Suspicion};
use pickbox_types::cuts::open::OpenFiles;
use pickbox_types::cuts::{CutTrouble, PauseAnswer};
use pickbox_types::name::RelPath;
use pickbox_types::observation::{Question, WatchRequest};

use super::PATHS_PER_PASS;
use super::jobs::take_job;
use super::late_files::has_commits;
use super::ports::CutEffect;
use super::sealed::SendFailure;
use super::sealing::Sealing;
use super::service::{Attempt, Interruption, Phase, ServiceCuts, Trouble};
use super::step::{Step, Task};
use super::view::Condition;
use crate::contents::staging::LEFT_BYTES;
use crate::engine::fatal::Fatal;
use crate::securing::{Obstacle, Secured};

/// How long files are copied whole after one has spoiled a cut.
const CAREFUL_MS: u64 = 300_000;
/// Databases are held still for a pause that does not come only so long after their copy.
const STILL_MS: u64 = 500;

impl Step<'_> {
    pub(super) fn has_turn_ended(&self, service: &ServiceCuts) -> bool {
        self.view.index().services().at(&service.directory).is_none_or(|it| it.running().is_none())
    }

    /// Takes all steps that need no further event.
    pub(super) fn advance(&mut self, service: &mut ServiceCuts) -> Result<(), Fatal> {
        let before = service.phase().map(std::mem::discriminant);
        let result = self.step_cut(service);
        self.end_interrupted(service, result)?;
        self.then(&service.directory, Task::AdvanceFrom(before));
        Ok(())
    }

    fn step_cut(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        let is_outdated =
            self.has_turn_ended(service) != service.is_at_rest() || !self.may_cut(service);
        let Some(attempt) = &mut service.attempt else { return self.begin_attempt(service) };
        if !attempt.is_paused && self.now_ms > attempt.prepared_ms + STILL_MS {
            attempt.stillness.clear();
        }
        match &attempt.phase {
            Phase::Sending => return self.follow_sending(service),
            Phase::Announcing(until_ms) => {
                if self.now_ms >= *until_ms || self.do_locks_outlast(service) {
                    service.enter(Phase::Sealing(Sealing::default()));
                }
            }
            Phase::Sealing(_) => self.seal_cut(service)?,
            Phase::Landing(_) => self.then(&service.directory, Task::Land(PATHS_PER_PASS)),
            Phase::Finishing(job) => {
                if let Some(result) = job.result() {
                    take_job(service, result)?;
                    self.announce_cut(service);
                }
            }
            _ if is_outdated => return Err(Interruption::Circumstances),
            Phase::Marking(_) | Phase::Confirming(_) => {}
            Phase::Surveying => self.then(&service.directory, Task::Survey(PATHS_PER_PASS)),
            Phase::Securing(job) => {
                if let Some(result) = job.result() {
                    let was_long = result.was_long;
                    attempt.prepared_ms = self.now_ms;
                    take_job(service, result)?;
                    if was_long {
                        self.ask_for_marks(service, Phase::Marking);
                    } else {
                        self.draft_is_secured(service)?;
                    }
                }
            }
            Phase::Prepared if attempt.is_at_rest => {
                // The end of a stillness can raise an event, which would count as a change.
                attempt.stillness.clear();
                attempt.may_cover = self.cuts.count;
                self.begin_pause(service);
            }
            Phase::Prepared if service.supervisor.can_pause == Some(false) => {
                return Err(Interruption::NoPause);
            }
            Phase::Prepared if service.supervisor.is_ready() => {
                service.supervisor.answer(PauseAnswer::Pause(attempt.number));
                attempt.phase = Phase::Pausing;
                attempt.may_cover = self.cuts.count;
            }
            Phase::Asking | Phase::Prepared | Phase::Pausing | Phase::Resuming => {
                self.await_supervisor(service)?;
            }
        }
        Ok(())
    }

    fn await_supervisor(&self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        let lock = self.view.index().locks().get(service.token);
        if lock.is_some_and(|it| service.supervisor.is_overdue(self.now_ms, it.renewed)) {
            Err(Interruption::NoPause)
        } else {
            Ok(())
        }
    }

    /// Whether the disk can be compared with the log.
    fn may_cut(&self, service: &ServiceCuts) -> bool {
        self.view.holds(Condition::MaySend)
            && self.cuts.to_place.is_empty()
            && !service.switch.is_under_way()
    }

    fn begin_attempt(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        self.mark_due_doubts(service)?;
        let Some(directory) = self.cuts.directories.get_mut(&service.directory) else {
            return Ok(());
        };
        directory.send_failure = None;
        let now_ms = self.now_ms;
        let due_ms = service.pace.next_ms(directory.is_urgent());
        if now_ms < due_ms
            || !self.cuts.has_changes_to_cut(service)
            || !self.may_cut(service)
            || self.lacks_parent(&service.directory)?
        {
            return Ok(());
        }
        let is_at_rest = self.has_turn_ended(service);
        if !is_at_rest && !service.supervisor.is_ready() {
            return self.await_supervisor(service);
        }
        service.attempt = Some(Attempt::new(self.cuts.next_number(), now_ms, is_at_rest));
        service.supervisor.let_run();
        if is_at_rest {
            service.supervisor.set_open(OpenFiles::new());
            self.ask_for_marks(service, Phase::Marking);
        }
        Ok(())
    }

    /// Whether the directory above a service's is still on its way to the log. It may be what keeps the files private.
    fn lacks_parent(&self, directory: &RelPath) -> Result<bool, Fatal> {
        let Some((parent, _)) = directory.split() else { return Ok(false) };
        let file = self
            .view
            .rows()
            .resolve(&parent)?
            .map_or(Ok(None), |id| self.view.rows().file_of(id))?;
        Ok((file.is_none() || file != self.view.index().resolve(&parent)?)
            && self.view.folder().look(directory).surely_exists())
    }

    /// Asks the watcher for the marks of all that has happened so far.
    pub(super) fn ask_for_marks(&mut self, service: &mut ServiceCuts, phase: fn(u64) -> Phase) {
        let number = self.cuts.next_number();
        let ask = WatchRequest::FlushService(Question::Cut(number), service.directory.clone());
        self.effect(CutEffect::Watch(ask));
        service.enter(phase(number));
    }

    /// The watcher has answered the question with this number.
    pub(super) fn take_marks(&mut self, number: u64) -> Result<(), Fatal> {
        let Some(directory) = self.cuts.asker_of(number).cloned() else { return Ok(()) };
        self.with_service(&directory, |step, service| {
            let result = if let Some(Phase::Confirming(_)) = service.phase() {
                step.confirm_draft(service)
            } else {
                step.begin_survey(service)
            };
            step.end_interrupted(service, result)
        })
    }

    fn begin_survey(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        if service.only_adds() {
            service.enter(Phase::Surveying);
            return self.mark_late_files(service);
        }
        self.mark_open_files(service)?;
        self.mark_doubts(service)?;
        let is_paused = service.is_paused();
        let ServiceCuts { draft, supervisor, habits, .. } = service;
        let marked_ms = self
            .cuts
            .directory_of(&service.directory)
            .and_then(|it| it.hand_marks_to(&mut draft.unsurveyed));
        draft.since_ms = draft.since_ms.or(marked_ms);
        if is_paused {
            habits.restless.clear();
        }
        for (path, entry) in &draft.entries {
            if entry.as_ref().is_some_and(|it| {
                let ino = &it.seen.stat.ino;
                let is_unread = it.secured().is_none() && draft.doubted.contains(ino);
                is_paused && it.is_in_doubt() || is_unread || supervisor.open.contains_key(ino)
            }) {
                draft.unsurveyed.insert(path.clone(), Suspicion::Unknown);
            }
        }
        service.enter(Phase::Surveying);
        Ok(())
    }

    /// The last job before the pause, or the one in it, is done.
    pub(super) fn draft_is_secured(
        &mut self,
        service: &mut ServiceCuts,
    ) -> Result<(), Interruption> {
        if !service.is_paused() {
            // An idle service is not paused.
            if self.differs_from_log(service)? {
                service.enter(Phase::Prepared);
            } else {
                self.ask_for_marks(service, Phase::Confirming);
            }
            return Ok(());
        }
        if let Some(attempt) = &mut service.attempt {
            attempt.stillness.clear();
            attempt.paused_wall_ms = Some(self.view.wall_ms());
            let waited = attempt
                .commits_wait_since
                .take()
                .map(|since| self.view.folder().root().wall().saturating_sub(since));
            let waited_ms = waited.and_then(|it| u64::try_from(it.as_millis()).ok()).unwrap_or(0);
            service
                .pace
                .held_up(waited_ms.min(self.now_ms - attempt.began_ms) * 1_000, self.now_ms);
        }
        if service.is_at_rest() {
            self.ask_for_marks(service, Phase::Confirming);
        } else if let Some(attempt) = service.attempt.as_mut().filter(|it| !it.only_adds)
            && has_commits(&service.draft)
        {
            attempt.only_adds = true;
            self.ask_for_marks(service, Phase::Marking);
        } else {
            service.supervisor.let_run();
            service.enter(Phase::Resuming);
        }
        Ok(())
    }

    fn confirm_draft(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        let Some(directory) = self.cuts.directories.get(&service.directory) else { return Ok(()) };
        match (service.is_paused(), directory.marked_ms.is_some()) {
            (true, _) => match self.changed_since_survey(&service.draft, directory.marks())? {
                Some(path) => return Err(Interruption::File(path, Obstacle::Changed)),
                None => self.end_pause(service)?,
            },
            // A file may have been renamed before the survey reached it.
            (false, true) if directory.is_urgent() => service.enter(Phase::Prepared),
            (false, _) => self.land_draft(service),
        }
        Ok(())
    }

    /// From now on the directory stands still.
    pub(super) fn begin_pause(&mut self, service: &mut ServiceCuts) {
        let has_doubts = service.has_doubts_for_flush();
        if let Some(attempt) = &mut service.attempt {
            attempt.is_paused = true;
            if !has_doubts {
                attempt.covers = attempt.may_cover;
            }
        }
        self.ask_for_marks(service, Phase::Marking);
    }

    /// The directory stood still until the draft was secured.
    pub(super) fn end_pause(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        if self.view.folder().whereabouts() != Whereabouts::Here {
            return Err(Interruption::Circumstances);
        }
        if let Some(attempt) = &mut service.attempt {
            attempt.is_paused = false;
        }
        self.finish_draft(service)
    }

    fn follow_sending(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        match self.cuts.directory_of(&service.directory).and_then(|it| it.send_failure.take()) {
            Some(SendFailure::File(path)) => {
                return Err(Interruption::File(path, Obstacle::Changed));
            }
            Some(SendFailure::Log) => return Err(Interruption::Log),
            None => {}
        }
        let files = service.attempt.iter().flat_map(|it| it.largest.clone());
        if self.cut_lacks_room(&service.directory) {
            service.trouble = Some(Trouble { kind: CutTrouble::NoRoom, files: files.collect() });
        } else if service.lacks_room() {
            service.trouble = None;
        }
        Ok(())
    }

    /// Ends the attempt if a step of it was interrupted.
    pub(super) fn end_interrupted(
        &mut self,
        service: &mut ServiceCuts,
        result: Result<(), Interruption>,
    ) -> Result<(), Fatal> {
        let Err(why) = result else { return Ok(()) };
        let now_ms = self.now_ms;
        self.effect(CutEffect::LogFailure(service.directory.clone(), format!("{why:?}")));
        // Peers may still read the copies of a cut that was being sent, so those are not used again.
        let is_late = matches!(service.phase(), Some(Phase::Finishing(_) | Phase::Sending));
        service.draft.unsecure(|it: &Secured| is_late || it.is_unfinished());
        // Without an attempt, it is the supervisor that has failed all flushes.
        let (largest, covers) = service
            .end_attempt()
            .map_or((Vec::new(), self.cuts.count), |it| (it.largest, it.covers));
        let (kind, files) = match why {
            Interruption::Fatal(error) => return Err(error),
            Interruption::Circumstances => return Ok(()),
            Interruption::File(path, Obstacle::NoRoom(bytes)) => {
                self.effect(CutEffect::MakeRoom(bytes.saturating_add(LEFT_BYTES)));
                // The next attempt then fails before its pause.
                service.habits.restless.clear();
                service.draft.unsecure(|_| true);
                service.trouble = Some(Trouble { kind: CutTrouble::NoRoom, files: vec![path] });
                service.pace.delay(now_ms);
                return Ok(());
            }
            Interruption::File(path, Obstacle::Changed) => {
                if is_late {
                    service.habits.careful_until_ms = now_ms + CAREFUL_MS;
                }
                (CutTrouble::Outsider, vec![path])
            }
            Interruption::File(path, Obstacle::Unreadable) => (CutTrouble::Unreadable, vec![path]),
            Interruption::File(path, Obstacle::BusyDatabase) => {
                (CutTrouble::BusyDatabase, vec![path])
            }
            Interruption::TooSlow => (CutTrouble::TooSlow, largest),
            Interruption::NoPause => (CutTrouble::NoPause, largest),
            Interruption::Log => {
                self.mark(service.directory.clone(), CutMark::TREE);
                (CutTrouble::Unreadable, Vec::new())
            }
        };
        service.pace.failed(now_ms);
        if service.pace.keeps_failing() {
            self.fall_back_or_stall(service, Trouble { kind, files }, covers)?;
        }
        Ok(())
    }
}
