//! Follows the turns and modes of the log, and tells it what the [`Switch`] decides.

use crossbeam_channel::{Receiver, TryRecvError, bounded};
use pickbox_raft_core::ids::Index;
use pickbox_types::cuts::{CutMode, PauseAnswer};
use pickbox_types::name::RelPath;
use pickbox_types::requests::{Answer, Freshness, Query, Request};
use pickbox_types::services::{ServiceAction, ServiceChange, TurnReport};

use super::directory::CutDirectory;
use super::noted_turns::is_deciding_disk;
use super::ports::CutEffect;
use super::service::{Interruption, Phase, ServiceCuts};
use super::step::{Step, Task};
use super::switch::{Standing, Switch, SwitchOrder};
use super::view::Condition;
use crate::engine::fatal::Fatal;

impl Step<'_> {
    fn logged_mode(&self, directory: &RelPath) -> CutMode {
        let record = self.view.index().services().at(directory);
        record.and_then(|it| it.unsent()).map_or(CutMode::Off, |it| it.cuts)
    }

    /// Whether the rule `defaults` keeps a service from having cuts, and they are off.
    pub(super) fn is_without_cuts(&self, directory: &RelPath) -> bool {
        self.view.index().rules().has_former_defaults(directory)
            && self.logged_mode(directory) == CutMode::Off
    }

    pub(super) fn standing(&self, service: &ServiceCuts) -> Standing {
        let directory = &service.directory;
        let index = self.view.index();
        let record = index.services().at(directory);
        Standing {
            logged: self.logged_mode(directory),
            is_cutting: self.cuts.directories.contains_key(directory),
            has_former_defaults: index.rules().has_former_defaults(directory),
            can_pause: service.supervisor.can_pause,
            has_had_cuts: service.was_paused
                || record.is_some_and(|it| it.has_had_cuts(self.view.wall_ms())),
            has_turn_ended: self.has_turn_ended(service),
            is_whole: self.view.holds(Condition::HasAllOf(directory)),
            is_adopting: self.view.holds(Condition::Adopting),
            checkpoints: self.view.checkpoints(),
            now_ms: self.now_ms,
        }
    }

    /// Takes the next step towards the mode that is wanted.
    pub(super) fn switch_cuts(&mut self, service: &mut ServiceCuts) {
        service
            .mode_report
            .take_if(|answer| !matches!(answer.try_recv(), Err(TryRecvError::Empty)));
        let standing = self.standing(service);
        match service.switch.advance(&standing, service.mode_report.is_none()) {
            Some(SwitchOrder::NoteTurn) => {
                self.effect(CutEffect::NoteTurn(service.token));
                self.effect(CutEffect::Checkpoint);
            }
            Some(SwitchOrder::Report(mode)) => {
                let action = ServiceAction::Report(service.token, TurnReport::Cuts(mode));
                service.mode_report = Some(self.change_service(&service.directory, action));
            }
            Some(SwitchOrder::Release) if service.attempt.is_none() => service.supervisor.let_run(),
            Some(SwitchOrder::Release) | None => {}
        }
    }

    /// Asks the log for a change, and returns where the answer will be.
    pub(super) fn change_service(
        &mut self,
        directory: &RelPath,
        action: ServiceAction,
    ) -> Receiver<Answer> {
        self.ask(Query::ChangeService(ServiceChange { directory: directory.clone(), action }))
    }

    /// Makes a request as a client would, and returns where its answer will be.
    pub(super) fn ask(&mut self, query: Query) -> Receiver<Answer> {
        let (sender, receiver) = bounded(1);
        // Nobody listens if the turn is sent by then.
        let reply = Box::new(move |answer| drop(sender.try_send(answer)));
        self.effect(CutEffect::Request(Request { query, freshness: Freshness::Local, reply }));
        receiver
    }

    /// Takes up the turns and modes that the log has now.
    pub(super) fn follow_services(&mut self) {
        if !self.view.holds(Condition::Live) {
            return;
        }
        let all = self.view.index().services().all().iter();
        let own = all.filter(|it| self.view.holds(Condition::Writes(&it.directory)));
        let turns: Vec<_> =
            own.filter_map(|it| Some((it.directory.clone(), it.unsent()?.token))).collect();
        for directory in self.cuts.services.keys().cloned().collect::<Vec<_>>() {
            let turn = turns.iter().find(|(it, _)| *it == directory);
            self.then(&directory, Task::Follow(turn.map(|(_, token)| *token)));
        }
        for (directory, token) in turns {
            self.then(&directory, Task::Begin(token));
        }
    }

    /// The log's unsent turn of a service has this token, if this host has one.
    pub(super) fn follow_turn(
        &mut self,
        service: &mut ServiceCuts,
        unsent: Option<Index>,
    ) -> Result<(), Fatal> {
        if let Some(token) = unsent.filter(|it| *it != service.token)
            && is_deciding_disk(self.view.index(), &service.directory)?
        {
            self.continue_cuts(service, token)?;
        }
        let goes_on = unsent == Some(service.token);
        if !goes_on || self.logged_mode(&service.directory) != CutMode::On {
            self.then(&service.directory, Task::Land(usize::MAX));
            self.then(&service.directory, Task::End { goes_on });
        }
        Ok(())
    }

    /// This node has begun another turn before the last one was sent.
    fn continue_cuts(&mut self, service: &mut ServiceCuts, token: Index) -> Result<(), Fatal> {
        service.supervisor.dismiss();
        service.token = token;
        service.switch = Switch::default();
        if let Some(Phase::Sending) = service.phase() {
            // The log refuses the former token.
            self.abandon_cut(&service.directory);
            self.end_interrupted(service, Err(Interruption::Circumstances))?;
        }
        self.effect(CutEffect::NoteTurn(token));
        Ok(())
    }

    /// Takes up an unsent turn, and turns its cuts on if the log has them and this disk decides them.
    pub(super) fn begin_turn(&mut self, directory: &RelPath, token: Index) -> Result<(), Fatal> {
        let service = self.cuts.services.entry(directory.clone());
        service.or_insert_with(|| ServiceCuts::new(directory.clone(), token));
        if self.logged_mode(directory) == CutMode::On
            && !self.cuts.directories.contains_key(directory)
            && is_deciding_disk(self.view.index(), directory)?
        {
            log::info!("event=cuts_on directory=\"{directory}\"");
            self.cuts.directories.insert(directory.clone(), CutDirectory::new(directory.clone()));
            self.effect(CutEffect::NoteTurn(token));
            self.effect(CutEffect::Began(directory.clone()));
        }
        Ok(())
    }

    /// Turns the cuts of a service off, and forgets it unless its turn `goes_on`.
    pub(super) fn end_turn_or_cuts(
        &mut self,
        directory: &RelPath,
        goes_on: bool,
    ) -> Result<(), Fatal> {
        self.with_service(directory, |step, service| {
            step.end_cuts(service);
            if !goes_on {
                service.supervisor.answer(PauseAnswer::NoTurn);
            }
            Ok(())
        })?;
        if !goes_on {
            self.cuts.services.remove(directory);
        }
        Ok(())
    }

    /// Hands a directory back to the replication of single files.
    fn end_cuts(&mut self, service: &mut ServiceCuts) {
        let Some(CutDirectory { path: directory, mut uneven, .. }) =
            self.cuts.directories.remove(&service.directory)
        else {
            return;
        };
        log::info!("event=cuts_off directory=\"{directory}\"");
        if let Some(Phase::Sending) = service.end_attempt().map(|it| it.phase) {
            self.abandon_cut(&directory);
            // A state that this node took over may have it.
            uneven.extend(service.draft.entries.keys().cloned());
        }
        self.effect(CutEffect::Ended { directory, uneven });
        let ServiceCuts { directory, doubts, habits, draft, .. } = service;
        let ended = (std::mem::take(doubts), std::mem::take(habits), std::mem::take(draft));
        self.then(directory, Task::HandOver(Box::new(ended)));
    }
}
