//! Leads an event to the service that it concerns, and collects the effects.
//!
//! Some work reads what the effects before it have changed, such as the row of a directory that has just landed. Such
//! work is a [`Task`], which waits in line with the effects.

use std::mem::Discriminant;

use pickbox_raft_core::ids::Index;
use pickbox_types::cuts::doubts::CutDoubts;
use pickbox_types::cuts::marks::CutMark;
use pickbox_types::name::RelPath;

use super::Cuts;
use super::draft::CutDraft;
use super::ports::{CutEffect, CutEvent};
use super::sealed::SealedCut;
use super::service::{Habits, Phase, ServiceCuts};
use super::view::CutView;
use crate::engine::fatal::Fatal;

/// The rest of a step, for one service.
#[derive(Debug)]
pub(super) enum Task {
    /// Take the next step towards the mode that is wanted.
    Switch,
    /// Take the next step of the attempt.
    Advance,
    /// The same, unless it is still in this phase, and so waits for an event.
    AdvanceFrom(Option<Discriminant<Phase>>),
    /// Tell the log and the supervisor what is due.
    Report,
    /// Survey up to so many paths.
    Survey(usize),
    Send(SealedCut),
    /// Write up to so many rows.
    Land(usize),
    /// Follow the log, in which this turn of the service is unsent now.
    Follow(Option<Index>),
    /// Turn cuts off, and forget the service unless its turn `goes_on`.
    End {
        goes_on: bool,
    },
    /// Have the files in doubt compared like any others, now that cuts are off.
    HandOver(Box<(CutDoubts, Habits, CutDraft)>),
    /// Take up this unsent turn.
    Begin(Index),
}

#[derive(Debug)]
enum Item {
    Effect(CutEffect),
    Task(RelPath, Task),
}

/// What is left to do about an event. [`Cuts::next_effect`] takes it apart.
#[derive(Debug)]
#[must_use]
pub(in crate::engine) struct Agenda {
    /// The next one is the last.
    items: Vec<Item>,
}

/// The cuts at work.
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

    /// Works on one service, and then sends the answers that its supervisor has got.
    pub(super) fn with_service(
        &mut self,
        directory: &RelPath,
        work: impl FnOnce(&mut Self, &mut ServiceCuts) -> Result<(), Fatal>,
    ) -> Result<(), Fatal> {
        let Some((directory, mut service)) = self.cuts.services.remove_entry(directory) else {
            return Ok(());
        };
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
                self.review_holds();
                for directory in self.cuts.services.keys().cloned().collect::<Vec<_>>() {
                    for task in [Task::Switch, Task::Advance, Task::Report] {
                        self.then(&directory, task);
                    }
                }
            }
            CutEvent::ServicesChanged => self.follow_services(),
            CutEvent::Supervisor(request, report) => self.take_message(request, report)?,
            CutEvent::Marked(number) => self.take_marks(number)?,
            CutEvent::Content(event) => self.follow_offer(event),
            CutEvent::BeforeFiles => self.review_single_files()?,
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
                step.report_stale_cut(service);
                service.supervisor.answer_if_due(step.now_ms, service.switch.is_under_way());
                Ok(())
            }),
            Task::Survey(most) => self.with_service(directory, |step, service| {
                let result = step.survey_next(service, most);
                step.end_interrupted(service, result)
            }),
            Task::Send(cut) => self.with_service(directory, |step, it| step.send_cut(it, cut)),
            Task::Land(most) => self.with_service(directory, |step, it| step.land_next(it, most)),
            Task::Follow(token) => {
                self.with_service(directory, |step, it| step.follow_turn(it, token))
            }
            Task::End { goes_on } => self.end_turn_or_cuts(directory, goes_on),
            Task::HandOver(ended) => self.hand_over_doubts(directory, *ended),
            Task::Begin(token) => self.begin_turn(directory, token),
        }
    }
}
