//! Turns cuts on and off.
//!
//! With cuts, the disk decides whatever it has. So the log's word is not enough: the index must also say that this very disk
//! had all the service's files, durably, when they were turned on. A folder that was replaced or restored lacks that note.

use crossbeam_channel::{Receiver, TryRecvError};

use super::directory::CutDirectory;
use super::draft::CutDraft;
use super::service::{Habits, Interruption, Phase, ServiceCuts};
use crate::cuts::marks::{CutMark, Suspicion};
use crate::cuts::{CutMode, PauseAnswer};
use crate::engine::fatal::Fatal;
use crate::engine::ports::WatchRequest;
use crate::engine::state::Engine;
use crate::files::Index;
use crate::folder::{Found, Kind, Stat};
use crate::name::RelPath;
use crate::requests::{Answer, Query};
use crate::services::{ServiceAction, ServiceChange, TurnReport};
use crate::time::Time;

/// The row of the engine's table with the tokens of the turns for which this disk decides.
const TURNS_ROW: &str = "cut-turns";
/// The pause after a report that failed.
const AGAIN_MS: u64 = 1_000;

/// The way from the mode that the log has to the one that is wanted.
#[derive(Debug, Default)]
pub(super) struct Switch {
    step: Option<SwitchStep>,
    fallback: Option<Fallback>,
}

/// A time in which the service sends single files, because its cuts kept failing.
#[derive(Debug)]
struct Fallback {
    until_ms: u64,
    /// The only file that it may overwrite meanwhile.
    database: RelPath,
}

#[derive(Debug)]
enum SwitchStep {
    /// The next step is taken at this time.
    Due(u64),
    /// So many checkpoints had been made when the note was written.
    Checkpoint(u64),
    Reported(Receiver<Answer>),
}

impl Switch {
    pub(super) fn is_under_way(&self) -> bool {
        self.step.is_some()
    }

    pub(super) fn fall_back(&mut self, until_ms: u64, database: RelPath) {
        let fallback = Some(Fallback { until_ms, database });
        *self = Self { step: Some(SwitchStep::Due(0)), fallback };
    }

    /// The database of the fallback, while that lasts.
    pub(super) fn fallback_database(&self, now_ms: u64) -> Option<&RelPath> {
        self.fallback.as_ref().filter(|it| now_ms < it.until_ms).map(|it| &it.database)
    }

    pub(super) fn end_fallback(&mut self) {
        self.fallback = None;
    }
}

impl Engine {
    fn noted_turns(&self) -> Result<Vec<Index>, Fatal> {
        Ok(self.meta(TURNS_ROW)?.and_then(|it| postcard::from_bytes(&it).ok()).unwrap_or_default())
    }

    fn note_turn(&mut self, token: Index) -> Result<(), Fatal> {
        let mut turns = self.noted_turns()?;
        let known = || self.index.services().all().iter().flat_map(|it| &it.turns);
        turns.retain(|noted| *noted != token && known().any(|it| it.token == *noted));
        turns.push(token);
        self.set_meta(TURNS_ROW, &postcard::to_allocvec(&turns).map_err(|_| Fatal::Encode)?)
    }

    /// Whether the last turn has cuts, and it or a turn whose cuts it continues is noted.
    fn is_deciding_disk(&self, directory: &RelPath) -> Result<bool, Fatal> {
        let turns = self.index.services().at(directory).map_or(&[][..], |it| &it.turns);
        let (noted, node) = (self.noted_turns()?, turns.last().map(|it| &it.node));
        let mut series =
            turns.iter().rev().take_while(|it| it.cuts == CutMode::On && Some(&it.node) == node);
        Ok(series.any(|it| noted.contains(&it.token)))
    }

    /// Whether this disk has decided the cuts of a recent turn.
    pub(in crate::engine) fn has_cut_turns(&self) -> Result<bool, Fatal> {
        Ok(!self.noted_turns()?.is_empty())
    }

    /// The folder is another one than in the last run.
    pub(in crate::engine) fn forget_cut_turns(&mut self) -> Result<(), Fatal> {
        self.drop_meta(TURNS_ROW)
    }

    fn logged_mode(&self, directory: &RelPath) -> CutMode {
        self.index
            .services()
            .at(directory)
            .and_then(|it| it.unsent())
            .map_or(CutMode::Off, |it| it.cuts)
    }

    /// Whether the rule `defaults` keeps a service from having cuts, and they are off.
    pub(super) fn is_without_cuts(&self, directory: &RelPath) -> bool {
        self.index.rules().has_former_defaults(directory)
            && self.logged_mode(directory) == CutMode::Off
    }

    fn wanted_mode(&self, service: &ServiceCuts) -> CutMode {
        match (self.logged_mode(&service.directory), service.supervisor.can_pause) {
            _ if self.index.rules().has_former_defaults(&service.directory) => CutMode::Off,
            (CutMode::On, _) if !self.cuts.directories.contains_key(&service.directory) => {
                CutMode::Off
            }
            _ if service.switch.fallback_database(self.clock.now_ms).is_some() => CutMode::Failed,
            (CutMode::Failed, _) => CutMode::On,
            (_, Some(false)) if !self.has_had_cuts(service) => CutMode::Off,
            (_, Some(_)) if !self.has_turn_ended(service) => CutMode::On,
            (logged, _) => logged,
        }
    }

    /// Whether the service relies on cuts. One that could never be paused is sent file by file.
    fn has_had_cuts(&self, service: &ServiceCuts) -> bool {
        let record = self.index.services().at(&service.directory);
        service.was_paused || record.is_some_and(|it| it.has_had_cuts(self.wall_now_ms()))
    }

    /// Whether cuts are being turned on for a service that relies on them, so that its single files have to wait.
    pub(super) fn is_returning_to_cuts(&self, service: &ServiceCuts) -> bool {
        // An adoption, or a file that the folder lacks, may itself wait for one of those files.
        let must_wait = match self.logged_mode(&service.directory) {
            CutMode::On => false,
            CutMode::Off => self.has_had_cuts(service) && self.is_whole(&service.directory),
            CutMode::Failed => true,
        };
        must_wait && self.lifecycle.adoption.is_none() && self.wanted_mode(service) == CutMode::On
    }

    /// Whether the folder is known to have all files of a service.
    fn is_whole(&self, directory: &RelPath) -> bool {
        self.has_scanned() && self.lifecycle.suspects.is_empty() && self.has_all_files_of(directory)
    }

    /// Takes the next step towards the mode that is wanted.
    pub(super) fn switch_cuts(&mut self, service: &mut ServiceCuts) -> Result<(), Fatal> {
        let (wanted, now_ms, checkpoints) =
            (self.wanted_mode(service), self.clock.now_ms, self.lifecycle.checkpoint.count);
        let is_reached = wanted == self.logged_mode(&service.directory);
        let is_whole = self.is_whole(&service.directory);
        service.switch.step = match service.switch.step.take() {
            Some(SwitchStep::Reported(answer))
                if matches!(answer.try_recv(), Err(TryRecvError::Empty)) =>
            {
                Some(SwitchStep::Reported(answer))
            }
            Some(_) if is_reached => {
                if service.attempt.is_none() {
                    service.supervisor.let_run();
                }
                None
            }
            None if is_reached => None,
            Some(SwitchStep::Reported(_)) => Some(SwitchStep::Due(now_ms + AGAIN_MS)),
            Some(SwitchStep::Due(due_ms)) if now_ms < due_ms => Some(SwitchStep::Due(due_ms)),
            _ if wanted != CutMode::On => Some(self.report_mode(service, wanted)?),
            _ if !is_whole => Some(SwitchStep::Due(0)),
            Some(SwitchStep::Checkpoint(before)) if before == checkpoints => {
                Some(SwitchStep::Checkpoint(before))
            }
            Some(SwitchStep::Checkpoint(_)) if self.lifecycle.adoption.is_some() => {
                Some(SwitchStep::Due(now_ms + AGAIN_MS))
            }
            Some(SwitchStep::Checkpoint(_)) => Some(self.report_mode(service, wanted)?),
            None | Some(SwitchStep::Due(_)) => {
                self.note_turn(service.token)?;
                self.checkpoint_within(0);
                Some(SwitchStep::Checkpoint(checkpoints))
            }
        };
        Ok(())
    }

    fn report_mode(&mut self, service: &ServiceCuts, mode: CutMode) -> Result<SwitchStep, Fatal> {
        self.report_turn(service, TurnReport::Cuts(mode)).map(SwitchStep::Reported)
    }

    pub(super) fn report_turn(
        &mut self,
        service: &ServiceCuts,
        report: TurnReport,
    ) -> Result<Receiver<Answer>, Fatal> {
        let action = ServiceAction::Report(service.token, report);
        self.ask_as_client(Query::ChangeService(ServiceChange {
            directory: service.directory.clone(),
            action,
        }))
    }

    /// Takes up the turns and modes that the log has now.
    pub(in crate::engine) fn follow_cuts(&mut self) -> Result<(), Fatal> {
        if !self.is_live() {
            return Ok(());
        }
        let own =
            self.index.services().all().iter().filter(|it| self.writers.is_own(&it.directory));
        let turns: Vec<_> =
            own.filter_map(|it| Some((it.directory.clone(), it.unsent()?.token))).collect();
        for (directory, mut service) in std::mem::take(&mut self.cuts.services) {
            if let Some(&(_, token)) = turns.iter().find(|(it, _)| *it == directory)
                && token != service.token
                && self.is_deciding_disk(&directory)?
            {
                self.continue_cuts(&mut service, token)?;
            }
            let goes_on = turns.contains(&(directory.clone(), service.token));
            if !goes_on || self.logged_mode(&directory) != CutMode::On {
                self.end_cuts(&mut service)?;
            }
            if goes_on {
                self.cuts.services.insert(directory, service);
            } else {
                service.supervisor.answer(PauseAnswer::NoTurn);
            }
        }
        for (directory, token) in turns {
            self.cuts
                .services
                .entry(directory.clone())
                .or_insert_with(|| ServiceCuts::new(directory.clone(), token));
            if self.logged_mode(&directory) == CutMode::On
                && !self.cuts.directories.contains_key(&directory)
                && self.is_deciding_disk(&directory)?
            {
                self.note_turn(token)?;
                self.begin_cuts(&directory)?;
            }
        }
        Ok(())
    }

    /// This node has begun another turn before the last one was sent.
    fn continue_cuts(&mut self, service: &mut ServiceCuts, token: Index) -> Result<(), Fatal> {
        service.supervisor.dismiss();
        (service.token, service.switch) = (token, Switch::default());
        if let Some(Phase::Sending) = service.phase() {
            // The log refuses the former token.
            self.abandon_cut(&service.directory);
            self.end_interrupted(service, Err(Interruption::Circumstances))?;
        }
        self.note_turn(token)
    }

    fn begin_cuts(&mut self, directory: &RelPath) -> Result<(), Fatal> {
        log::info!("event=cuts_on directory=\"{directory}\"");
        self.cuts.directories.insert(directory.clone(), CutDirectory::new(directory.clone()));
        self.tell_watcher_services();
        self.clients.barriers.flushes.begin_again_at(directory);
        for id in self.pending.ids().chain(self.contents.snapshots.ended()).collect::<Vec<_>>() {
            if let Some((row, path)) = self.row(id)?.zip(self.path_of_row(id)?)
                && self.divert_row(id, &row)?
            {
                self.mark_for_cut(path, Suspicion::Written);
            }
        }
        let left_out = self
            .sightings
            .left_out
            .iter()
            .map(|(path, _)| path)
            .chain(&self.sightings.open_for_writing);
        for path in left_out.cloned().collect::<Vec<_>>() {
            self.mark_for_cut(path, CutMark::TREE);
        }
        Ok(())
    }

    /// Hands a directory back to the replication of single files. A walk finds what has changed since the last cut.
    fn end_cuts(&mut self, service: &mut ServiceCuts) -> Result<(), Fatal> {
        self.land_paths(service, usize::MAX)?;
        let Some(CutDirectory { path: directory, mut uneven, .. }) =
            self.cuts.directories.remove(&service.directory)
        else {
            return Ok(());
        };
        log::info!("event=cuts_off directory=\"{directory}\"");
        if let Some(Phase::Sending) = service.end_attempt().map(|it| it.phase) {
            self.abandon_cut(&directory);
            // A state that this node took over may have it.
            uneven.extend(service.draft.entries.keys().cloned());
        }
        self.tell_watcher_services();
        self.ask_watch(WatchRequest::Rescan(directory.clone()));
        self.clients.barriers.flushes.begin_again_at(&directory);
        if self.writers.is_own(&directory) {
            uneven.iter().try_for_each(|path| self.take_as_edit_of_log(path))?;
        }
        for path in uneven {
            let file = self.index.resolve(&path)?;
            let rows = [self.resolve_local(&path)?, file.map_or(Ok(None), |it| self.row_of(it))?];
            rows.into_iter().flatten().try_for_each(|id| self.settle(id))?;
            if let Some(file) = file {
                self.inbound.unplaced.insert(file);
            }
        }
        self.hand_over_doubts(service)?;
        (service.draft, service.habits) = (CutDraft::default(), Habits::default());
        Ok(())
    }

    /// The log's version at a path came from this disk, although its row does not say so. Without that base, the file would
    /// conflict with its own former version.
    fn take_as_edit_of_log(&mut self, path: &RelPath) -> Result<(), Fatal> {
        let mut seen = self.rows().at_path(path)?.and_then(|(_, row)| row.seen);
        if seen.is_none()
            && let Found::Present(stat) = self.disk.folder.look(path)
            && stat.kind != Kind::Special
        {
            // Without its change time, the walk reads its attributes.
            seen = Some(self.seen(Stat { ctime: Time::default(), ..stat }, None, None));
        }
        if let Some(seen) = &mut seen {
            seen.body = None;
        }
        self.base_row_on_log(path, seen).map(drop)
    }
}
