//! Connects the state machine of [`cuts`](super::cuts) with the engine. It decides nothing about a cut.
//!
//! The machine does not know the engine, so that it can be tested alone. This file hands it the engine's events.
//!
//! - `view`: answers what the machine reads.
//! - `effects`: carries out what it asks for.
//! - `diverting`: turns the engine's own work in a directory with cuts into *marks*, the paths that the next cut looks at.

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
    /// Hands an event to the cuts, and carries out its effects. They come one at a time, because the machine's later
    /// work reads what earlier effects have changed.
    pub(super) fn step_cuts(&mut self, event: CutEvent<'_>) -> Result<(), Fatal> {
        let mut agenda = self.with_cuts(|cuts, view| cuts.step(event, view))?;
        while let Some(effect) = self.with_cuts(|cuts, view| cuts.next_effect(&mut agenda, view))? {
            self.carry_out_for_cuts(effect)?;
        }
        Ok(())
    }

    /// Takes the machine out of the engine, so that it can borrow the engine as its view. Nothing that the view answers
    /// depends on the machine, so it is not missed meanwhile.
    fn with_cuts<T>(&mut self, work: impl FnOnce(&mut Cuts, &mut Self) -> T) -> T {
        let mut cuts = std::mem::take(&mut self.cuts);
        let result = work(&mut cuts, self);
        self.cuts = cuts;
        result
    }

    /// Takes the next steps for all services.
    pub(super) fn cuts_pass(&mut self) -> Result<(), Fatal> {
        // A client's write or a scrub's repair may wait to be placed in a directory with cuts. No attempt begins
        // meanwhile, since its cut would undo that. This ends the wait for the files that are placed by now, or are
        // stuck.
        self.end_placing_among_cuts();
        self.step_cuts(CutEvent::Pass)
    }

    /// Whether a part of a cut can be proposed now: a majority holds its files, no other proposal is in flight, the log
    /// is replayed, and no halt forbids it.
    pub(super) fn has_cut_to_propose(&self) -> bool {
        // A cut moves on only when its part is applied, so with a proposal in flight the same part could be sent twice.
        // `is_live` is only defensive: no cut is taken before the log is replayed.
        self.cuts.sending.has_part_ready()
            && self.outbound.in_flight.is_none()
            && self.is_live()
            && self.may(Activity::Propose)
    }

    /// The next entry of a cut, if one can be proposed now.
    pub(super) fn draft_cut(&mut self) -> Result<Option<CutEntry>, Fatal> {
        // This ends the cuts that were spoiled while a proposal was in flight, so that new attempts can begin.
        self.step_cuts(CutEvent::BeforePart)?;
        if !self.has_cut_to_propose() {
            return Ok(None);
        }
        let quorum = self.quorum();
        Ok(self.cuts.sending.next_entry(&quorum))
    }

    /// Tells the cuts what became of their parts in a change of this node. Only that moves a cut on to its next part.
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

    /// Gives up all cuts on their way, because a proposal of this node was decided without a known outcome. It is then
    /// unknown which parts the log has, so the next attempt compares everything again.
    pub(super) fn give_up_sent_cuts(&mut self) {
        self.cuts.give_up_sending().into_iter().for_each(|ticket| self.end_ticket(ticket));
    }

    /// The alarm for a rule `open=skip` that cuts override. The rule promises that other hosts see no unfinished files,
    /// but a cut without its open files would be a state that never existed.
    pub(super) fn overridden_rule_alarm(&self) -> Option<Alarm> {
        let rules = self.index.rules();
        let skip = Assignment::Open(OpenFiles::Skip);
        let is_skipped = |path: &RelPath| {
            [true, false].into_iter().any(|is_directory| {
                rules.policy(path.as_bytes(), is_directory).open == OpenFiles::Skip
            })
        };
        // A pattern cannot be tried on all possible paths. So these are tried: the paths that such rules name, an open
        // file that a cut has really carried, and the directory itself. Each may be a file or a directory.
        let is_overridden = |directory: &&RelPath| {
            let named = rules
                .all()
                .iter()
                .filter(|rule| rule.assignment == skip)
                .filter_map(|rule| rule.pattern.path());
            let carried = self.cuts.unskipped(directory).cloned();
            let mut paths = named.chain(carried).chain([(*directory).clone()]);
            // A rule may name a path outside this directory. These cuts do not override it there.
            paths.any(|path| path.is_within(directory) && is_skipped(&path))
        };
        let directory = self.cuts.directories().find(is_overridden)?;
        // The advice needs a pattern. There is none for the top of the folder or for a name that no pattern can have,
        // and no alarm is raised then.
        let text = format!(
            "the rule open=skip does not hold in {directory}, because the cuts of its service include open files. If \
             other hosts must not show unfinished files, write those elsewhere and rename them, or pass --no-cuts to \
             `pickbox own`. Otherwise run `pickbox rule set {} open=default`",
            shell_word(Pattern::of_path(directory)?.as_str())
        );
        Some(Alarm::new(ProblemKind::ServiceOpenFile, text))
    }
}
