//! Cuts in the log. Their parts are only collected, and the last one applies all steps like a transaction.
//!
//! Locks do not count: the steps describe what has happened on the writer's disk already.

use pickbox_types::content_id::INLINE_BYTES_MAX;
use pickbox_types::cut_part::CutPart;
use pickbox_types::files::{FileRefusal, Step};
use pickbox_types::name::RelPath;
use pickbox_types::op::{Incoming, Outcome, Refusal};
use pickbox_types::services::ServiceRecord;

use super::content::check;
use super::level::Level;
use super::{Namespace, Stop, refuse};
use crate::index::cut_steps::{self, CollectedStep};

impl Namespace<'_, '_> {
    /// The outcome is `Nothing` for a part that is collected, and `Transacted` for one that completes its cut.
    pub(super) fn cut(&mut self, part: &CutPart) -> Result<Outcome, Stop> {
        let &CutPart { ref directory, token, offset, ref steps, is_last, .. } = part;
        let turn = self.state.services.at(directory).and_then(ServiceRecord::cut_turn);
        if !turn.is_some_and(|turn| turn.token == token && turn.node == self.origin_node()) {
            return Err(Stop::Not(FileRefusal::NoLock));
        }
        let is_next = offset == 0 || offset == cut_steps::count(self.tables, token)?;
        let is_sound = is_next && steps.iter().all(|step| is_step_of_cut(step, directory));
        if offset == 0 || !is_sound {
            cut_steps::take(self.tables, self.state, token)?;
        }
        if !is_sound {
            return refuse(Refusal::Malformed);
        }
        if !is_last {
            for (ordinal, step) in (offset..u32::MAX).zip(steps.iter().cloned()) {
                cut_steps::push(self.tables, self.state, &CollectedStep { token, ordinal, step })?;
            }
            self.effects.collected_steps += steps.len();
            return Ok(Outcome::Nothing);
        }
        let earlier = cut_steps::take(self.tables, self.state, token)?;
        let outcome = self.atomically(|it| it.take_steps(earlier.iter().chain(steps)))?;
        self.effects.earlier_steps.push((self.op, earlier));
        self.state.services.note_cut(directory, self.context.index);
        if self.context.level >= Level::DEFAULTS {
            self.state.services.note_cut_time(directory, self.context.wall_ms);
        }
        self.keep_due_cut();
        Ok(outcome)
    }
}

/// Whether a cut of this directory may have a step. That also bounds its size.
pub(crate) fn is_step_of_cut(step: &Step<Incoming>, directory: &RelPath) -> bool {
    step.paths().chain([step.target()]).all(|path| path.is_within(directory))
        && !matches!(step, Step::Put { content, .. } if check(content, INLINE_BYTES_MAX).is_err())
}
