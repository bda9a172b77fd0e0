//! Connects the state machine of [`cuts`](super::cuts) with the engine. It decides nothing about a cut.
//!
//! `view` answers what the machine reads, `effects` carries out what it asks for, and `diverting` turns the engine's own
//! work in a directory with cuts into marks.

mod diverting;
mod effects;
mod view;

use pickbox_support::terminal::shell_word;
use pickbox_types::alarm::Alarm;
use pickbox_types::name::RelPath;
use pickbox_types::op::{Change, Op, Outcome};
use pickbox_types::pattern::Pattern;
use pickbox_types::problem_kind::ProblemKind;
use pickbox_types::rules::{Assignment, OpenFiles};

use crate::engine::cuts::{CutEntry, CutEvent, Cuts};
use crate::engine::fatal::Fatal;
use crate::engine::gates::Activity;
use crate::engine::state::Engine;

impl Engine {
    /// Hands an event to the cuts, and carries out its effects.
    pub(super) fn step_cuts(&mut self, event: CutEvent<'_>) -> Result<(), Fatal> {
        let mut agenda = self.with_cuts(|cuts, view| cuts.step(event, view))?;
        while let Some(effect) = self.with_cuts(|cuts, view| cuts.next_effect(&mut agenda, view))? {
            self.carry_out_for_cuts(effect)?;
        }
        Ok(())
    }

    /// Nothing that the view answers depends on the cuts, so it does not miss them meanwhile.
    fn with_cuts<T>(&mut self, work: impl FnOnce(&mut Cuts, &mut Self) -> T) -> T {
        let mut cuts = std::mem::take(&mut self.cuts);
        let result = work(&mut cuts, self);
        self.cuts = cuts;
        result
    }

    /// Takes the next steps for all services.
    pub(super) fn cuts_pass(&mut self) -> Result<(), Fatal> {
        self.end_placing_among_cuts();
        self.step_cuts(CutEvent::Pass)
    }

    /// Whether a part of a cut can be proposed now.
    pub(super) fn has_cut_to_propose(&self) -> bool {
        self.cuts.sending.has_part_ready()
            && self.outbound.in_flight.is_none()
            && self.is_live()
            && self.may(Activity::Propose)
    }

    /// The next entry of a cut, if one can be proposed now.
    pub(super) fn draft_cut(&mut self) -> Result<Option<CutEntry>, Fatal> {
        self.step_cuts(CutEvent::BeforePart)?;
        if !self.has_cut_to_propose() {
            return Ok(None);
        }
        let quorum = self.quorum();
        Ok(self.cuts.sending.next_entry(&quorum))
    }

    /// Follows a change of this node.
    pub(super) fn cut_parts_applied(
        &mut self,
        change: &Change,
        outcomes: &[Outcome],
    ) -> Result<(), Fatal> {
        for (op, outcome) in change.ops.iter().zip(outcomes) {
            if let Op::Cut(part) = op {
                self.step_cuts(CutEvent::PartApplied(part, outcome))?;
            }
        }
        Ok(())
    }

    /// Gives up all cuts, because a proposal of this node was decided without a known outcome.
    pub(super) fn give_up_sent_cuts(&mut self) {
        self.cuts.give_up_sending().into_iter().for_each(|ticket| self.end_ticket(ticket));
    }

    /// The problem of a rule `open=skip` that cuts override: one that covers a service or names a path in it, or that has
    /// matched an open file of a cut.
    pub(super) fn overridden_rule_alarm(&self) -> Option<Alarm> {
        let rules = self.index.rules();
        let skip = Assignment::Open(OpenFiles::Skip);
        let is_skipped = |path: &RelPath| {
            [true, false].into_iter().any(|is_directory| {
                rules.policy(path.as_bytes(), is_directory).open == OpenFiles::Skip
            })
        };
        let is_overridden = |directory: &&RelPath| {
            let named = rules
                .all()
                .iter()
                .filter(|it| it.assignment == skip)
                .filter_map(|it| it.pattern.path());
            let carried = self.cuts.unskipped(directory).cloned();
            let mut paths = named.chain(carried).chain([(*directory).clone()]);
            paths.any(|path| path.is_within(directory) && is_skipped(&path))
        };
        let directory = self.cuts.directories().find(is_overridden)?;
        let text = format!(
            "the rule open=skip does not hold in {directory}, because the cuts of its service include open files. If \
             other hosts must not show unfinished files, write those elsewhere and rename them, or pass --no-cuts to \
             `pickbox own`. Otherwise run `pickbox rule set {} open=default`",
            shell_word(Pattern::of_path(directory)?.as_str())
        );
        Some(Alarm::new(ProblemKind::ServiceOpenFile, text))
    }
}
