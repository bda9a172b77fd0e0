//! Leads an attempt to take a cut from one [`Phase`] to the next, and handles its failure.
//!
//! An attempt asks the watcher for the *marks* (the paths that may have changed), *surveys* them into a *draft* of
//! differences from the log, and *secures* (copies) the changed bytes. It does so while the service runs, to keep the
//! pause short, and again for the rest while the supervisor keeps the service paused. Then the draft is sent as a cut.
//!
//! Attempts and flushes get their numbers from one counter, `cuts.count`. An attempt satisfies the flushes up to its
//! `covers`. `may_cover` is the last number before it asked for the pause.
//!
//! After its turn has ended, a service is *at rest*: it has no processes to pause. The second survey then runs without a
//! pause, and counts only if the watcher confirms that nothing has changed meanwhile.

use pickbox_fs::{Found, Whereabouts};
use pickbox_types::cuts::marks::{CutMark, Suspicion};
use pickbox_types::cuts::open::OpenFiles;
use pickbox_types::cuts::{CutTrouble, PauseAnswer};
use pickbox_types::name::RelPath;
use pickbox_types::observation::{Question, WatchRequest};
use rustix::io::Errno;

use super::PATHS_PER_PASS;
use super::jobs::take_job;
use super::late_files::has_commits;
use super::ports::CutEffect;
use super::sealed::SendFailure;
use super::sealing::Sealing;
use super::service::{Attempt, Interruption, Phase, ServiceCuts, Trouble};
use super::step::{Step, Task};
use super::view::{Condition, CutView};
use crate::contents::staging::LEFT_BYTES;
use crate::engine::fatal::Fatal;
use crate::securing::{Obstacle, Secured};

/// How long all files are copied whole after one that was not has changed after the pause, and so spoiled its cut.
const CAREFUL_MS: u64 = 300_000;
/// An SQLite database that was copied early is kept still by locks, which hold up its commits or checkpoints. They are
/// released if the pause has not begun so long after the copy.
const STILL_MS: u64 = 500;

/// Whether the directory above a service's is still on its way to the log. The cut waits for it, because its
/// permissions may be what keeps the files private. If the service's directory is not on the disk, nothing is
/// exposed.
pub(super) fn lacks_parent(view: &dyn CutView, directory: &RelPath) -> Result<bool, Fatal> {
    let Some((parent, _)) = directory.split() else { return Ok(false) };
    let file = view.rows().resolve(&parent)?.map_or(Ok(None), |id| view.rows().file_of(id))?;
    // The parent's row must stand for the very directory that the log has at that path, since another one may have
    // other permissions. Without `is_some`, a parent that neither has would pass, as `None` equals `None`.
    let is_parent_logged = file.is_some() && file == view.index().resolve(&parent)?;
    if is_parent_logged {
        return Ok(false);
    }
    Ok(match view.folder().look(directory) {
        Found::Present(_) => true,
        // The cut that deletes the service's directory must not wait for a parent that is gone too.
        Found::Absent => false,
        // The survey may succeed where this look has failed, and does not ask about the parent again. But it takes
        // nothing from beyond a mount, and a mount point never gets into the log, so that wait would have no end.
        Found::Unknown(error) => error.errno() != Errno::XDEV,
    })
}

impl Step<'_> {
    /// Whether the log has no running turn of the service.
    pub(super) fn has_turn_ended(&self, service: &ServiceCuts) -> bool {
        self.view
            .index()
            .services()
            .at(&service.directory)
            .is_none_or(|record| record.running().is_none())
    }

    /// Takes all steps that need no further event.
    pub(super) fn advance(&mut self, service: &mut ServiceCuts) -> Result<(), Fatal> {
        let before = service.phase().map(std::mem::discriminant);
        let result = self.step_cut(service);
        self.end_interrupted(service, result)?;
        self.then(&service.directory, Task::AdvanceFrom(before));
        Ok(())
    }

    /// Takes one step of the attempt, or begins one.
    fn step_cut(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        // An attempt relies either on a pause or on the service having ended, so it cannot survive a change of that: it
        // would copy a restarted service without a pause, or wait for a supervisor that is gone.
        let is_outdated =
            self.has_turn_ended(service) != service.is_at_rest() || !self.may_cut(service);
        let Some(attempt) = &mut service.attempt else { return self.begin_attempt(service) };
        // A late pause must not hold up the database for long. But once it has begun, the locks stay until the job has
        // secured the database, because a process outside the service could still outdate the early copy.
        if !attempt.is_paused && self.now_ms > attempt.prepared_ms + STILL_MS {
            attempt.stillness.clear();
        }
        match &attempt.phase {
            // The next five phases follow the pause. Their draft is a state that existed, so they ignore `is_outdated`.
            Phase::Sending => return self.follow_sending(service),
            Phase::Announcing(until_ms) => {
                // No node renews locks while it applies a large cut. So the lock of every running service has to last
                // that long, or a healthy service would be stopped. A supervisor of an earlier release never lengthens
                // its lock, so the wait has a limit.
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
            // This includes `Resuming`: until the supervisor has said that the pause was whole, the draft proves
            // nothing.
            _ if is_outdated => return Err(Interruption::Circumstances),
            // The watcher's answer moves these on, in `take_marks`.
            Phase::Marking(_) | Phase::Confirming(_) => {}
            Phase::Surveying => self.then(&service.directory, Task::Survey(PATHS_PER_PASS)),
            Phase::Securing(job) => {
                if let Some(result) = job.result() {
                    let was_long = result.was_long;
                    attempt.prepared_ms = self.now_ms;
                    take_job(service, result)?;
                    // Much may have changed during a long job. A further round keeps that work out of the pause. The
                    // last round that is allowed never reports `was_long`, so the pause does come.
                    if was_long {
                        self.ask_for_marks(service, Phase::Marking);
                    } else {
                        self.draft_is_secured(service)?;
                    }
                }
            }
            Phase::Prepared if attempt.is_at_rest => {
                // There is nothing to pause. The databases are released before the last survey.
                // Releasing them can raise an event, which would later count as a change.
                attempt.stillness.clear();
                attempt.may_cover = self.cuts.count;
                self.begin_pause(service);
            }
            // The supervisor has said that it cannot pause the service. Without a pause, the copies may mix moments.
            Phase::Prepared if service.supervisor.can_pause == Some(false) => {
                return Err(Interruption::NoPause);
            }
            // A pause can only be asked for as the answer to a message, so one has to be waiting.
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

    /// Waits for a message of the supervisor. Its silence is a failure only while it keeps renewing its lock: otherwise
    /// it is dead or cut off, and the turn will end anyway.
    fn await_supervisor(&self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        let lock = self.view.index().locks().get(service.token);
        if lock.is_some_and(|lock| service.supervisor.is_overdue(self.now_ms, lock.renewed)) {
            Err(Interruption::NoPause)
        } else {
            Ok(())
        }
    }

    /// Whether the disk can be compared with the log, and the difference sent as a cut.
    fn may_cut(&self, service: &ServiceCuts) -> bool {
        // A cut would undo a client's write or a scrub's repair that is not in the folder yet. The list does not say
        // which service a file is in, so all wait. That is only caution, and a file that is stuck leaves the list after
        // a few seconds.
        let awaits_placing = !self.cuts.to_place.is_empty();
        // Cuts are being turned on or off, and the log refuses a cut while they are off.
        let is_switching = service.switch.is_under_way();
        // `MaySend` is false in three cases. Before the first scan has ended, the changes from the time without a
        // daemon have no marks, so the cut would lack them. While the text of an ignore file is missing, everything below
        // it counts as ignored, so the cut would lack those changes too. And during a halt that stops flushes, either
        // the folder or the agreed tree is the wrong one, so that the cut could delete good files, or no entry is
        // applied, so that it would never take effect.
        self.view.meets(Condition::MaySend) && !awaits_placing && !is_switching
    }

    /// Begins an attempt if cuts are on, and one is needed, due and possible.
    fn begin_attempt(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        // A file that was read while it was open for writing is *in doubt*: the bytes of a direct or asynchronous write
        // can land after that reading, under the same times. That raises no event, so only these marks bring an attempt
        // for it.
        self.mark_due_doubts(service)?;
        let Some(directory) = self.cuts.directories.get_mut(&service.directory) else {
            return Ok(());
        };
        // It belongs to an earlier attempt.
        directory.send_failure = None;
        let now_ms = self.now_ms;
        // Attempts are spaced so that the service runs most of the time. A waiting flush shortens the interval.
        let due_ms = service.pace.next_ms(directory.is_urgent());
        if now_ms < due_ms
            || !self.cuts.has_changes_to_cut(service)
            || !self.may_cut(service)
            || lacks_parent(self.view, &service.directory)?
        {
            return Ok(());
        }
        let is_at_rest = self.has_turn_ended(service);
        // A running service needs a waiting message of its supervisor, whose answer asks for the open files. One at
        // rest has no supervisor to wait for.
        if !is_at_rest && !service.supervisor.is_ready() {
            return self.await_supervisor(service);
        }
        service.attempt = Some(Attempt::new(self.cuts.next_number(), now_ms, is_at_rest));
        // The supervisor replies to this answer with a fresh list of the open files, for which `Phase::Asking` waits.
        service.supervisor.let_run();
        if is_at_rest {
            // No supervisor will report that the files are closed. They would count as being written, and miss the look
            // that follows a close.
            service.supervisor.set_open(OpenFiles::new());
            self.ask_for_marks(service, Phase::Marking);
        }
        Ok(())
    }

    /// Asks the watcher for the marks of all that has happened so far, and waits in `phase` for its answer.
    pub(super) fn ask_for_marks(&mut self, service: &mut ServiceCuts, phase: fn(u64) -> Phase) {
        let number = self.cuts.next_number();
        let ask = WatchRequest::FlushService(Question::Cut(number), service.directory.clone());
        self.effect(CutEffect::Watch(ask));
        service.enter(phase(number));
    }

    /// Goes on with the attempt that waits for the watcher's answer to the question with this number, if one still does.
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

    /// Collects the paths that the survey has to look at.
    fn begin_survey(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        // The second survey of a pause takes only some marks, and leaves all of them for the next cut too.
        if service.only_adds() {
            service.enter(Phase::Surveying);
            return self.mark_late_files(service);
        }
        // Writes through mappings and queued writes raise no events, so the watcher's marks are not enough.
        self.mark_open_files(service)?;
        self.mark_doubts(service)?;
        let is_paused = service.is_paused();
        let ServiceCuts { draft, supervisor, habits, .. } = service;
        let marked_ms = self
            .cuts
            .directory_of(&service.directory)
            .and_then(|directory| directory.hand_marks_to(&mut draft.unsurveyed));
        // The oldest time stays, since the lag and the age of a stale cut count from it.
        draft.since_ms = draft.since_ms.or(marked_ms);
        if is_paused {
            // The survey in the pause finds anew which files have changed since their early copy. Those are `restless`,
            // and get no early copy in the next attempt.
            habits.restless.clear();
        }
        // An entry of an earlier survey can be outdated although it has no new mark.
        for (path, entry) in &draft.entries {
            let Some(entry) = entry else { continue };
            let ino = &entry.seen.stat.ino;
            // Its early copy is missing or cannot be trusted, and the pause is the last chance.
            let needs_copy_in_pause = is_paused && entry.is_in_doubt();
            // It is in doubt (`doubted`), and no job has reread it yet. A rename of its directory may have sent its
            // mark to the wrong path.
            let is_unread = entry.secured().is_none() && draft.doubted.contains(ino);
            // An open file can change without an event.
            let is_open = supervisor.open.contains_key(ino);
            if needs_copy_in_pause || is_unread || is_open {
                draft.unsurveyed.insert(path.clone(), Suspicion::Unknown);
            }
        }
        service.enter(Phase::Surveying);
        Ok(())
    }

    /// Goes on after the last job before the pause, or after a job in the pause.
    pub(super) fn draft_is_secured(
        &mut self,
        service: &mut ServiceCuts,
    ) -> Result<(), Interruption> {
        if !service.is_paused() {
            // A service whose directory equals the log is not paused for nothing.
            if self.differs_from_log(service)? {
                service.enter(Phase::Prepared);
            } else {
                self.ask_for_marks(service, Phase::Confirming);
            }
            return Ok(());
        }
        if let Some(attempt) = &mut service.attempt {
            // The databases are secured, so their locks would only hold up commits and checkpoints from now on.
            attempt.stillness.clear();
            // The cut bears the time of its pause, so that a restore to a time has no later writes.
            attempt.paused_wall_ms = Some(self.view.wall_ms());
            // Commits that waited for an early copy count like a pause when the next attempt is scheduled. The
            // length of the attempt bounds that time, since the folder's clock can jump.
            let waited = attempt
                .commits_wait_since
                .take()
                .map(|since| self.view.folder().root().wall().saturating_sub(since));
            let waited_ms =
                waited.and_then(|time| u64::try_from(time.as_millis()).ok()).unwrap_or(0);
            service
                .pace
                .held_up(waited_ms.min(self.now_ms - attempt.began_ms) * 1_000, self.now_ms);
        }
        if service.is_at_rest() {
            self.ask_for_marks(service, Phase::Confirming);
        } else if let Some(attempt) = service.attempt.as_mut().filter(|attempt| !attempt.only_adds)
            && has_commits(&service.draft)
        {
            // A process outside the service is not paused. It may have written a file after the survey, and committed a
            // row for it before the database was copied. A second survey adds such files. The cut would otherwise have
            // the row without its file. Only a draft with a changed database (`has_commits`) can have such a row. And
            // `only_adds` allows one such survey, or the pause would never end.
            attempt.only_adds = true;
            self.ask_for_marks(service, Phase::Marking);
        } else {
            service.supervisor.let_run();
            service.enter(Phase::Resuming);
        }
        Ok(())
    }

    /// Decides on a draft that no pause has protected, now that the watcher has reported all changes since its survey.
    fn confirm_draft(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        let Some(directory) = self.cuts.directories.get(&service.directory) else { return Ok(()) };
        match (service.is_paused(), directory.marked_ms.is_some()) {
            // The service is at rest. If another process has changed a path since the survey, the draft may mix moments.
            (true, _) => match self.changed_since_survey(&service.draft, directory.marks())? {
                Some(path) => return Err(Interruption::File(path, Obstacle::Changed)),
                None => self.end_pause(service)?,
            },
            // The survey found no change, but there are new marks. A file may have been renamed before the survey
            // reached it, so a waiting flush (`is_urgent`) needs a pause after all. Otherwise it would succeed although
            // the log lacks an earlier write.
            (false, true) if directory.is_urgent() => service.enter(Phase::Prepared),
            // The log needs nothing, so only the rows are updated. A change that the survey has missed has a new mark,
            // which brings the next attempt, and no flush waits for this one.
            (false, _) => self.land_draft(service),
        }
        Ok(())
    }

    /// Begins the survey that counts. From now on the directory stands still.
    pub(super) fn begin_pause(&mut self, service: &mut ServiceCuts) {
        let has_doubts = service.has_doubts_for_flush();
        if let Some(attempt) = &mut service.attempt {
            attempt.is_paused = true;
            // The pause also has all writes from before the flushes that came during the preparation. But if those need
            // files reread, they wait for the next attempt, since that is done only at its start.
            if !has_doubts {
                attempt.covers = attempt.may_cover;
            }
        }
        self.ask_for_marks(service, Phase::Marking);
    }

    /// Goes on with a draft for which the directory stood still until all of it was secured.
    pub(super) fn end_pause(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        // If the folder was moved, deleted or covered by a mount, the draft may not be what the service sees, and the
        // cut could delete or revert its files on all hosts.
        if self.view.folder().whereabouts() != Whereabouts::Here {
            return Err(Interruption::Circumstances);
        }
        if let Some(attempt) = &mut service.attempt {
            attempt.is_paused = false;
        }
        self.finish_draft(service)
    }

    /// Ends the attempt if its cut was given up. Otherwise it keeps the status right on whether the cut waits for room,
    /// on this host or on the peers that its majority needs.
    fn follow_sending(&mut self, service: &mut ServiceCuts) -> Result<(), Interruption> {
        match self
            .cuts
            .directory_of(&service.directory)
            .and_then(|directory| directory.send_failure.take())
        {
            Some(SendFailure::File(path)) => {
                return Err(Interruption::File(path, Obstacle::Changed));
            }
            Some(SendFailure::Log) => return Err(Interruption::Log),
            None => {}
        }
        let files = service.attempt.iter().flat_map(|attempt| attempt.largest.clone());
        if self.cut_lacks_room(&service.directory) {
            service.trouble = Some(Trouble { kind: CutTrouble::NoRoom, files: files.collect() });
        } else if service.lacks_room() {
            service.trouble = None;
        }
        Ok(())
    }

    /// Ends the attempt if a step of it was interrupted. The draft stays, so that the next attempt has less to do.
    pub(super) fn end_interrupted(
        &mut self,
        service: &mut ServiceCuts,
        result: Result<(), Interruption>,
    ) -> Result<(), Fatal> {
        let Err(why) = result else { return Ok(()) };
        let now_ms = self.now_ms;
        self.effect(CutEffect::LogFailure(service.directory.clone(), format!("{why:?}")));
        // The next attempt must not reuse these copies:
        // - All, after a failure in `Finishing`. A copy whose completion has failed there can look finished, although
        //   it mixes two moments or has half of a write-ahead log applied.
        // - All, after a failure in `Sending`. Peers may still read them, and the next job would update them.
        // - In any phase, one that still needs work after the pause (`is_unfinished`), such as applying a write-ahead
        //   log. It is valid only with that pause.
        // In `Announcing` and `Sealing`, all copies are complete and none is offered yet, so they stay.
        let is_late = matches!(service.phase(), Some(Phase::Finishing(_) | Phase::Sending));
        service.draft.unsecure(|secured: &Secured| is_late || secured.is_unfinished());
        // Without an attempt, it is the supervisor's silence that has failed, and that concerns all flushes so far.
        let (largest, covers) = service
            .end_attempt()
            .map_or((Vec::new(), self.cuts.count), |attempt| (attempt.largest, attempt.covers));
        let (kind, files) = match why {
            Interruption::Fatal(error) => return Err(error),
            // The turn has changed, `may_cut` no longer holds, or the folder is not at its place. That does not show
            // that cuts cannot work, so it must not count towards ending them or failing flushes.
            Interruption::Circumstances => return Ok(()),
            Interruption::File(path, Obstacle::NoRoom(bytes)) => {
                // This does not count towards failing cuts, because a full disk would hinder single files too. Staging
                // has to leave `LEFT_BYTES` free, so room for the copy alone would not do.
                self.effect(CutEffect::MakeRoom(bytes.saturating_add(LEFT_BYTES)));
                // With all files copied early, the next attempt runs out of room before it has paused the service.
                service.habits.restless.clear();
                // This frees the room of the copies.
                service.draft.unsecure(|_| true);
                service.trouble = Some(Trouble { kind: CutTrouble::NoRoom, files: vec![path] });
                service.pace.delay(now_ms);
                return Ok(());
            }
            Interruption::File(path, Obstacle::Changed) => {
                // After the pause (`is_late`), only a file that was not copied whole in it can change, so for a while
                // all are, or each cut would be spoiled again. In the pause, only a process outside the service can
                // have changed it, and whole copies would not help.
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
                // It is unknown where the log differs from what the draft assumed, so everything is compared again. No
                // kind of trouble stands for the log, so it is reported as `Unreadable` without a file.
                self.mark(service.directory.clone(), CutMark::TREE);
                (CutTrouble::Unreadable, Vec::new())
            }
        };
        service.pace.failed(now_ms);
        // A few failures are only retried. Giving up at once would fail flushes, or end cuts, for a passing cause.
        if service.pace.keeps_failing() {
            // A service that overwrites only one SQLite database goes on with single files. Any other stays at its last
            // cut, and the flushes up to `covers` may fail.
            self.fall_back_or_stall(service, Trouble { kind, files }, covers)?;
        }
        Ok(())
    }
}
