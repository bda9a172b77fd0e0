//! Leads an event to the service that it concerns, and collects the effects that the engine has to carry out.
//!
//! The machine of cuts changes nothing outside itself. But some of its work reads what the effects before it have
//! changed: the row of a file needs the row of its directory, for example. Such work is a [`Task`], which waits in line
//! with the effects and runs only when those before it are done.

use std::mem::Discriminant;

use pickbox_raft_core::ids::Index;

use pickbox_types::cuts::marks::CutMark;
use pickbox_types::name::RelPath;

use super::Cuts;
use super::doubts::EndedCuts;
use super::ports::{CutEffect, CutEvent};
use super::sealed::SealedCut;
use super::service::{Phase, ServiceCuts};
use super::view::CutView;
use crate::engine::fatal::Fatal;

/// The rest of a step, for one service.
#[derive(Debug)]
pub(super) enum Task {
    /// Take the next step towards turning cuts on or off, if that is wanted.
    Switch,
    /// Take the next step of the attempt to take a cut, or begin one.
    Advance,
    /// Take a further step if the attempt has left this phase. If it has not, it waits for an event, and would loop.
    AdvanceFrom(Option<Discriminant<Phase>>),
    /// Answer a supervisor that has waited long enough.
    Report,
    /// Compare up to so many marked paths with the log. The limit ends the pass in time to renew locks.
    Survey(usize),
    /// Check a finished cut for mass changes, and begin to send it.
    Send(SealedCut),
    /// Write up to so many rows of a cut that the log has.
    Land(usize),
    /// Adjust to the turn whose changes this host still has to send, named by its *token*, the entry that granted its
    /// lock. With `None` there is no such turn, so cuts end and the service is forgotten.
    Follow(Option<Index>),
    /// Turn cuts off. If the turn `goes_on`, the service is kept and sends single files. Otherwise it is forgotten, and
    /// its supervisor is told that it has no turn.
    End { goes_on: bool },
    /// Cuts are off now: reread the files whose times may hide a late write, so that they are sent as ordinary edits.
    HandOver(Box<EndedCuts>),
    /// Take up the turn with this token, and its cuts if they are on.
    Begin(Index),
}

#[derive(Debug)]
enum Item {
    Effect(CutEffect),
    Task(RelPath, Task),
}

/// What is left to do about an event. [`Cuts::next_effect`] works through it.
#[derive(Debug)]
#[must_use]
pub(in crate::engine) struct Agenda {
    /// A stack, so that what a task adds comes before the items that were already waiting.
    items: Vec<Item>,
}

/// The machine at work on one event or task, with the effects and tasks that this has produced so far.
pub(super) struct Step<'a> {
    pub(super) cuts: &'a mut Cuts,
    pub(super) view: &'a mut dyn CutView,
    pub(super) now_ms: u64,
    items: Vec<Item>,
}

impl Cuts {
    /// Takes an event.
    pub(in crate::engine) fn step(
        &mut self,
        event: CutEvent<'_>,
        view: &mut dyn CutView,
    ) -> Result<Agenda, Fatal> {
        let mut step = Step::new(self, view);
        step.take_event(event)?;
        step.items.reverse();
        Ok(Agenda { items: step.items })
    }

    /// The next effect of an event. Each has to be carried out before the next one is asked for.
    pub(in crate::engine) fn next_effect(
        &mut self,
        agenda: &mut Agenda,
        view: &mut dyn CutView,
    ) -> Result<Option<CutEffect>, Fatal> {
        loop {
            match agenda.items.pop() {
                None => return Ok(None),
                Some(Item::Effect(effect)) => return Ok(Some(effect)),
                Some(Item::Task(directory, task)) => {
                    let mut step = Step::new(self, view);
                    step.take_task(&directory, task)?;
                    agenda.items.extend(step.items.into_iter().rev());
                }
            }
        }
    }
}

impl<'a> Step<'a> {
    fn new(cuts: &'a mut Cuts, view: &'a mut dyn CutView) -> Self {
        Self { cuts, now_ms: view.now_ms(), view, items: Vec::new() }
    }

    pub(super) fn effect(&mut self, effect: CutEffect) {
        self.items.push(Item::Effect(effect));
    }

    /// Goes on with a task when the effects so far are carried out.
    pub(super) fn then(&mut self, directory: &RelPath, task: Task) {
        self.items.push(Item::Task(directory.clone(), task));
    }

    pub(super) fn mark(&mut self, path: RelPath, mark: impl Into<CutMark>) {
        self.cuts.mark(path, mark, self.now_ms);
    }

    /// Works on one service, and then sends the answers that its supervisor has got. The service is taken out of the map
    /// meanwhile, so that `work` can borrow both. Nothing happens if an earlier task has ended its turn.
    pub(super) fn with_service(
        &mut self,
        directory: &RelPath,
        work: impl FnOnce(&mut Self, &mut ServiceCuts) -> Result<(), Fatal>,
    ) -> Result<(), Fatal> {
        let Some((directory, mut service)) = self.cuts.services.remove_entry(directory) else {
            return Ok(());
        };
        // The service is put back even after an error, but nothing depends on that. Such an error ends the node, and
        // the effects are dropped with it; the supervisor then ends a pause by its own clock.
        let result = work(self, &mut service);
        for (request, answer) in service.supervisor.take_answers() {
            self.effect(CutEffect::Answer(request, answer));
        }
        self.cuts.services.insert(directory, service);
        result
    }

    fn take_event(&mut self, event: CutEvent<'_>) -> Result<(), Fatal> {
        match event {
            CutEvent::Pass => {
                // Many deletions in a service may be an update, whose new files follow. If those do not come in time,
                // the cut before the deletions is kept as a snapshot. This is outside the loop, since the turn may be
                // over by then, and the service no longer in `services`. No cut waits for it.
                self.review_holds();
                for directory in self.cuts.services.keys().cloned().collect::<Vec<_>>() {
                    // `Switch` comes first, so that no attempt begins for cuts that are about to be turned off. An
                    // attempt can ask for a pause only as the answer to the supervisor's waiting message. So `Advance`
                    // comes before `Report`, which may use that answer up.
                    for task in [Task::Switch, Task::Advance, Task::Report] {
                        self.then(&directory, task);
                    }
                }
            }
            CutEvent::ServicesChanged => self.follow_services(),
            CutEvent::Supervisor(request, report) => self.take_message(request, report)?,
            CutEvent::Marked(number) => self.take_marks(number)?,
            CutEvent::Content(event) => self.follow_offer(event),
            // A service that is about to get cuts again must send no single files, which would mix moments.
            CutEvent::BeforeFiles => self.review_single_files()?,
            // A cut is proposed in *parts*, one to an entry. It is *spoiled* if one of its files has changed before a
            // majority had it. It is never proposed again then, and has to end so that a new attempt can begin.
            CutEvent::BeforePart => self.end_spoiled_cuts(),
            CutEvent::PartApplied(part, outcome) => self.follow_part(part, outcome)?,
        }
        Ok(())
    }

    fn take_task(&mut self, directory: &RelPath, task: Task) -> Result<(), Fatal> {
        match task {
            Task::Switch => self.with_service(directory, |step, service| {
                step.switch_cuts(service);
                Ok(())
            }),
            Task::Advance => self.with_service(directory, Self::advance),
            Task::AdvanceFrom(before) => self.with_service(directory, |step, service| {
                let has_moved = service.phase().map(std::mem::discriminant) != before;
                if has_moved { step.advance(service) } else { Ok(()) }
            }),
            Task::Report => self.with_service(directory, |step, service| {
                // The service starts on the first answer. So that waits longer during a switch, or its first writes
                // would be sent file by file.
                service.supervisor.answer_if_due(step.now_ms, service.switch.is_under_way());
                Ok(())
            }),
            Task::Survey(most) => self.with_service(directory, |step, service| {
                let result = step.survey_next(service, most);
                // A file that is unreadable, or changes during the pause, ends the attempt and lets the service run.
                step.end_interrupted(service, result)
            }),
            Task::Send(cut) => {
                self.with_service(directory, |step, service| step.send_cut(service, cut))
            }
            Task::Land(most) => {
                self.with_service(directory, |step, service| step.land_next(service, most))
            }
            Task::Follow(token) => {
                self.with_service(directory, |step, service| step.follow_turn(service, token))
            }
            Task::End { goes_on } => self.end_turn_or_cuts(directory, goes_on),
            Task::HandOver(ended) => self.hand_over_doubts(directory, *ended),
            Task::Begin(token) => self.begin_turn(directory, token),
        }
    }
}
