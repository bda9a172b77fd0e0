//! Decides between cuts and single files, and leads from the mode that the log has to the one that is wanted.

#[cfg(test)]
mod tests;

use pickbox_types::cuts::CutMode;
use pickbox_types::name::RelPath;

/// The pause after a report that failed.
const AGAIN_MS: u64 = 1_000;

/// What the decision depends on.
#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(super) struct Standing {
    /// The mode of the turn in the log.
    pub(super) logged: CutMode,
    /// Whether this host takes cuts of the directory now.
    pub(super) is_cutting: bool,
    /// Whether the rule `defaults` keeps the service from having cuts.
    pub(super) has_former_defaults: bool,
    /// Whether the supervisor can pause the service, if it has said so.
    pub(super) can_pause: Option<bool>,
    /// Whether the service relies on cuts. One that could never be paused is sent file by file.
    pub(super) has_had_cuts: bool,
    pub(super) has_turn_ended: bool,
    /// Whether the folder is known to have all files of the service.
    pub(super) is_whole: bool,
    pub(super) is_adopting: bool,
    /// The number of checkpoints so far.
    pub(super) checkpoints: u64,
    pub(super) now_ms: u64,
}

/// What a step of the switch needs done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SwitchOrder {
    /// Note that this disk decides the turn, and make a checkpoint.
    NoteTurn,
    Report(CutMode),
    /// The switch is over, so the service need not wait any longer.
    Release,
}

/// The way from one mode to another.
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

#[derive(Clone, Copy, Debug)]
enum SwitchStep {
    /// The next step is taken at this time.
    Due(u64),
    /// So many checkpoints had been made when the note was written.
    Checkpoint(u64),
    Reported,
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

    fn wanted(&self, standing: &Standing) -> CutMode {
        match (standing.logged, standing.can_pause) {
            _ if standing.has_former_defaults => CutMode::Off,
            // This disk is not the one that had them, so it has to get all files first.
            (CutMode::On, _) if !standing.is_cutting => CutMode::Off,
            _ if self.fallback_database(standing.now_ms).is_some() => CutMode::Failed,
            (CutMode::Failed, _) => CutMode::On,
            (_, Some(false)) if !standing.has_had_cuts => CutMode::Off,
            (_, Some(_)) if !standing.has_turn_ended => CutMode::On,
            (logged, _) => logged,
        }
    }

    /// Whether cuts are being turned on for a service that relies on them, so that its single files have to wait.
    pub(super) fn holds_single_files(&self, standing: &Standing) -> bool {
        // An adoption, or a file that the folder lacks, may itself wait for one of those files.
        let must_wait = match standing.logged {
            CutMode::On => false,
            CutMode::Off => standing.has_had_cuts && standing.is_whole,
            CutMode::Failed => true,
        };
        must_wait && !standing.is_adopting && self.wanted(standing) == CutMode::On
    }

    /// Takes the next step towards the mode that is wanted. `is_answered` says whether the last report is.
    pub(super) fn advance(
        &mut self,
        standing: &Standing,
        is_answered: bool,
    ) -> Option<SwitchOrder> {
        let wanted = self.wanted(standing);
        let now_ms = standing.now_ms;
        let is_reached = wanted == standing.logged;
        let report = (Some(SwitchStep::Reported), Some(SwitchOrder::Report(wanted)));
        let due = |at_ms| (Some(SwitchStep::Due(at_ms)), None);
        let (step, order) = match self.step {
            Some(SwitchStep::Reported) if !is_answered => return None,
            Some(_) if is_reached => (None, Some(SwitchOrder::Release)),
            None if is_reached => return None,
            Some(SwitchStep::Reported) => due(now_ms + AGAIN_MS),
            Some(SwitchStep::Due(due_ms)) if now_ms < due_ms => return None,
            _ if wanted != CutMode::On => report,
            _ if !standing.is_whole => due(0),
            Some(SwitchStep::Checkpoint(before)) if before == standing.checkpoints => return None,
            Some(SwitchStep::Checkpoint(_)) if standing.is_adopting => due(now_ms + AGAIN_MS),
            Some(SwitchStep::Checkpoint(_)) => report,
            None | Some(SwitchStep::Due(_)) => {
                (Some(SwitchStep::Checkpoint(standing.checkpoints)), Some(SwitchOrder::NoteTurn))
            }
        };
        self.step = step;
        order
    }
}
