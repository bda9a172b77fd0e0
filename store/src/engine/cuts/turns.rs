//! Keeps this host's cuts in step with the log: takes up and ends turns, and turns their cuts on and off.
//!
//! The log has a *mode* for each turn: cuts, or single files. The [`Switch`] decides which mode is wanted, and this
//! file asks the log for it. The host acts only on what the log then says.
//!
//! A turn is *unsent* while the log may lack changes of its writer. That outlasts the service's processes, so the last
//! cut is taken after they have ended. The *supervisor* is the process that runs and pauses the service.

use crossbeam_channel::{Receiver, TryRecvError, bounded};
use pickbox_raft_core::ids::Index;
use pickbox_types::cuts::{CutMode, PauseAnswer};
use pickbox_types::name::RelPath;
use pickbox_types::requests::{Answer, Freshness, Query, Request};
use pickbox_types::services::{ServiceAction, ServiceChange, TurnReport};

use super::directory::CutDirectory;
use super::doubts::EndedCuts;
use super::noted_turns::is_deciding_disk;
use super::ports::CutEffect;
use super::service::{Interruption, Phase, ServiceCuts};
use super::step::{Step, Task};
use super::switch::{Standing, Switch, SwitchOrder};
use super::view::Condition;
use crate::engine::fatal::Fatal;

impl Step<'_> {
    /// The mode that the log has for the unsent turn of a service. Without such a turn, cuts are off.
    fn logged_mode(&self, directory: &RelPath) -> CutMode {
        let record = self.view.index().services().at(directory);
        record.and_then(|record| record.unsent()).map_or(CutMode::Off, |turn| turn.cuts)
    }

    /// Collects the facts from which the switch decides.
    pub(super) fn standing(&self, service: &ServiceCuts) -> Standing {
        let directory = &service.directory;
        let index = self.view.index();
        let record = index.services().at(directory);
        Standing {
            logged: self.logged_mode(directory),
            is_cutting: self.cuts.directories.contains_key(directory),
            can_pause: service.supervisor.can_pause,
            // A service that has had cuts keeps them even if it can no longer be paused, since single files could give
            // it a state that it never had. A whole pause proves that it has. So does a turn that has run with cuts for
            // a while, which is measured by the wall clock.
            has_had_cuts: service.was_paused
                || record.is_some_and(|record| record.has_had_cuts(self.view.wall_ms())),
            // A turn that has ended does not begin to have cuts; it only sends its rest.
            has_turn_ended: self.has_turn_ended(service),
            // Cuts are not turned on while the folder lacks a file of the log, since the first would delete it.
            is_whole: self.view.meets(Condition::HasAllOf(directory)),
            // Nor while the files from before the host joined are being compared: a cut would send them unjudged.
            is_adopting: self.view.meets(Condition::Adopting),
            // Nor before a further checkpoint has made the placed files durable.
            checkpoints: self.view.checkpoints(),
            now_ms: self.now_ms,
        }
    }

    /// Takes the next step towards the mode that is wanted.
    pub(super) fn switch_cuts(&mut self, service: &mut ServiceCuts) {
        // Only the end of the request matters. Whether it has succeeded shows in the log.
        service
            .mode_report
            .take_if(|answer| !matches!(answer.try_recv(), Err(TryRecvError::Empty)));
        let standing = self.standing(service);
        // While a report has no answer, the switch waits, since that report may still change the mode.
        match service.switch.advance(&standing, service.mode_report.is_none()) {
            Some(SwitchOrder::NoteTurn) => {
                // The note, in this host's index, says that this disk has all files of the service. `is_deciding_disk`
                // reads it. Both the note and the files have to survive a power outage, or a later cut would delete
                // what was lost.
                self.effect(CutEffect::NoteTurn(service.token));
                self.effect(CutEffect::Checkpoint);
            }
            Some(SwitchOrder::Report(mode)) => {
                let action = ServiceAction::Report(service.token, TurnReport::Cuts(mode));
                service.mode_report = Some(self.change_service(&service.directory, action));
            }
            // The start of the service has waited for this answer. During an attempt, the answer could end a pause
            // before the files are secured. The attempt or the message's own deadline answers it then.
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
        // The receiver may be dropped before the answer comes, which is no error.
        let reply = Box::new(move |answer| drop(sender.try_send(answer)));
        self.effect(CutEffect::Request(Request { query, freshness: Freshness::Local, reply }));
        receiver
    }

    /// Takes up the turns and modes that the log has now.
    pub(super) fn follow_services(&mut self) {
        // The turns in a log that is still being replayed may be long over.
        if !self.view.meets(Condition::Live) {
            return;
        }
        let all = self.view.index().services().all().iter();
        // Only the writer of a directory may send its changes; the log would refuse the cuts of any other host.
        let own = all.filter(|record| self.view.meets(Condition::Writes(&record.directory)));
        let turns: Vec<_> = own
            .filter_map(|record| Some((record.directory.clone(), record.unsent()?.token)))
            .collect();
        // Former turns end first, so that a new one in the same directory starts afresh.
        for directory in self.cuts.services.keys().cloned().collect::<Vec<_>>() {
            let turn = turns.iter().find(|(own, _)| *own == directory);
            self.then(&directory, Task::Follow(turn.map(|(_, token)| *token)));
        }
        for (directory, token) in turns {
            self.then(&directory, Task::Begin(token));
        }
    }

    /// Continues or ends what this host does for a service. `unsent` is the token of the turn it still has to send.
    pub(super) fn follow_turn(
        &mut self,
        service: &mut ServiceCuts,
        unsent: Option<Index>,
    ) -> Result<(), Fatal> {
        // This host has begun another turn with cuts still on. Starting afresh would send its backlog file by file. But
        // only the disk that had all files when they were turned on may go on (`is_deciding_disk`): any other would
        // delete what it lacks on all hosts.
        if let Some(token) = unsent.filter(|token| *token != service.token)
            && is_deciding_disk(self.view.index(), &service.directory)?
        {
            self.continue_cuts(service, token)?;
        }
        let goes_on = unsent == Some(service.token);
        // Cuts end if this turn is sent or superseded (not `goes_on`), or if the log has turned them off. Otherwise the
        // directory's changes would only be marked, for cuts that the log refuses or no longer expects, and the
        // versions of the next writer would not be placed.
        if !goes_on || self.logged_mode(&service.directory) != CutMode::On {
            // A cut that the log has gets all its rows first. Otherwise its files would conflict with their own
            // versions.
            self.then(&service.directory, Task::Land(usize::MAX));
            self.then(&service.directory, Task::End { goes_on });
        }
        Ok(())
    }

    /// Carries the marks and the draft over to a turn that this host has begun before its last one was sent.
    fn continue_cuts(&mut self, service: &mut ServiceCuts, token: Index) -> Result<(), Fatal> {
        // The former supervisor is told that it has no turn. It must not vouch for a pause of the new one.
        service.supervisor.dismiss();
        service.token = token;
        // A switch under way was for the former token, whose reports the log ignores now.
        service.switch = Switch::default();
        if let Some(Phase::Sending) = service.phase() {
            // The log refuses a cut with the former token. The next attempt sends the changes again. `Circumstances`
            // keeps this from counting as a failure of cuts.
            self.abandon_cut(&service.directory);
            self.end_interrupted(service, Err(Interruption::Circumstances))?;
        }
        // The log remembers only the last turns, so the note has to move on to the new one. It needs no checkpoint: if
        // it is lost, an earlier note counts, or cuts are turned on anew.
        self.effect(CutEffect::NoteTurn(token));
        Ok(())
    }

    /// Takes up an unsent turn, and begins to take cuts if the log has them on.
    ///
    /// The disk must also be the one that had all files when they were turned on. A replaced or restored one would
    /// delete or revert files on all hosts with its first cut. Such a disk takes no cuts, so the switch turns them off
    /// in the log, and on again when it has all files.
    pub(super) fn begin_turn(&mut self, directory: &RelPath, token: Index) -> Result<(), Fatal> {
        let service = self.cuts.services.entry(directory.clone());
        service.or_insert_with(|| ServiceCuts::new(directory.clone(), token));
        // The test of the mode only saves reading the notes: `is_deciding_disk` is false in any other mode too.
        if self.logged_mode(directory) == CutMode::On
            // This runs again and again. Beginning anew would drop the marks and flushes that have collected.
            && !self.cuts.directories.contains_key(directory)
            && is_deciding_disk(self.view.index(), directory)?
        {
            log::info!("event=cuts_on directory=\"{directory}\"");
            self.cuts.directories.insert(directory.clone(), CutDirectory::new(directory.clone()));
            // The proof may be the note of an earlier turn, which the log will forget.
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
                // Its waiting message would otherwise be dropped with the service.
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
        // `uneven` has the paths whose rows differ from the log, such as those that were unsent when cuts began. No
        // event would bring them up again.
        let Some(CutDirectory { path: directory, mut uneven, .. }) =
            self.cuts.directories.remove(&service.directory)
        else {
            return;
        };
        log::info!("event=cuts_off directory=\"{directory}\"");
        if let Some(Phase::Sending) = service.end_attempt().map(|attempt| attempt.phase) {
            self.abandon_cut(&directory);
            // The log may have this cut all the same, for example in a state that this node took over from another. Its
            // rows are not written, so they may differ from the log.
            uneven.extend(service.draft.entries.keys().cloned());
        }
        self.effect(CutEffect::Ended { directory, uneven });
        let ServiceCuts { directory, doubts, habits, draft, .. } = service;
        let ended = EndedCuts {
            doubts: std::mem::take(doubts),
            habits: std::mem::take(habits),
            draft: std::mem::take(draft),
        };
        // Files whose times may hide a late write are reread, once the engine replicates single files again. `doubts`
        // has their inodes, and `habits` their hard links. The draft goes along only so that another thread removes its
        // copies.
        self.then(directory, Task::HandOver(Box::new(ended)));
    }
}
