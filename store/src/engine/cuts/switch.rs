//! Decides whether a turn sends cuts or single files, and leads from the mode that the log has to the one that is
//! wanted.
//!
//! Turning cuts off takes only a report to the log. Turning them on takes more, because a cut makes the log equal to
//! this disk, and deletes whatever that lacks. So the folder first has to have all files of the service. Then the index
//! notes that, a checkpoint makes both durable, and only then is the log told.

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
    /// Whether the supervisor can pause the service, if it has said so.
    pub(super) can_pause: Option<bool>,
    /// Whether the service relies on cuts. One that could never be paused is sent file by file.
    pub(super) has_had_cuts: bool,
    pub(super) has_turn_ended: bool,
    /// Whether the folder is known to have all files of the service.
    pub(super) is_whole: bool,
    /// Whether the host is still comparing the files that its folder had when it joined.
    pub(super) is_adopting: bool,
    /// The number of checkpoints so far.
    pub(super) checkpoints: u64,
    pub(super) now_ms: u64,
}

/// What a step of the switch needs done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SwitchOrder {
    /// Note in the index that this disk has all files of the turn, and make a checkpoint.
    NoteTurn,
    /// Ask the log for this mode.
    Report(CutMode),
    /// The switch is over, so the start of the service need not wait any longer.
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
    /// The note is written, and waits for a checkpoint. So many had been made before.
    Checkpoint(u64),
    /// The log has been asked for the wanted mode.
    Reported,
}

impl Switch {
    pub(super) fn is_under_way(&self) -> bool {
        self.step.is_some()
    }

    /// Gives up cuts until this time, in which the service may overwrite only this SQLite database.
    pub(super) fn fall_back(&mut self, until_ms: u64, database: RelPath) {
        let fallback = Some(Fallback { until_ms, database });
        *self = Self { step: Some(SwitchStep::Due(0)), fallback };
    }

    /// The database of the fallback, while that lasts.
    pub(super) fn fallback_database(&self, now_ms: u64) -> Option<&RelPath> {
        self.fallback
            .as_ref()
            .filter(|fallback| now_ms < fallback.until_ms)
            .map(|fallback| &fallback.database)
    }

    pub(super) fn end_fallback(&mut self) {
        self.fallback = None;
    }

    /// The mode that the turn should have. The first case that applies decides.
    fn wanted(&self, standing: &Standing) -> CutMode {
        match (standing.logged, standing.can_pause) {
            // The host begins to take cuts as soon as it applies the entry that turns them on, if its index has the
            // note from `NoteTurn`. So this disk lacks the note: it was replaced or restored, and its cut would delete
            // what it lacks. With cuts off it gets all files, and can then turn them on.
            (CutMode::On, _) if !standing.is_cutting => CutMode::Off,
            // Cuts have kept failing, and would leave the standbys ever further behind. Single files are sound for this
            // service as long as the fallback lasts.
            _ if self.fallback_database(standing.now_ms).is_some() => CutMode::Failed,
            // The fallback is over, so cuts are tried again. That holds even for a turn that has ended or a silent
            // supervisor: the service relies on cuts, and its rest must not leave as single files.
            (CutMode::Failed, _) => CutMode::On,
            // A service that could never be paused is sent file by file. One that relies on cuts keeps them, and stays
            // at its last cut, because single files could give it a state that it never had.
            (_, Some(false)) if !standing.has_had_cuts => CutMode::Off,
            // The supervisor of a running service has spoken, so it knows about pauses; an old one never speaks, and
            // its cuts would all fail. A turn that has ended only has to send its rest, in the mode that it has.
            (_, Some(_)) if !standing.has_turn_ended => CutMode::On,
            // The supervisor has not spoken yet, or the turn is over: there is no reason for a change.
            (logged, _) => logged,
        }
    }

    /// Whether cuts are being turned on for a service that relies on them. Its single files then wait for the first cut,
    /// since they would give the log a mixture of moments.
    pub(super) fn withholds_single_files(&self, standing: &Standing) -> bool {
        let must_wait = match standing.logged {
            // Nothing is being turned on. If this disk may not take the cuts, they are turned off first.
            CutMode::On => false,
            // A service that has not had cuts relies on none, and may never get them.
            // Without `is_whole`, a file that the folder lacks could itself wait for one of the withheld files, and
            // cuts would never begin.
            CutMode::Off => standing.has_had_cuts && standing.is_whole,
            // The service had cuts until the fallback. Once that ends, its files may be ones that it cannot carry.
            // So they wait even while the folder lacks a file, as during the scan after a restart. The engine lets
            // just those pass that such a file waits for (`rows_needed_for_cuts`).
            CutMode::Failed => true,
        };
        // Unless cuts are wanted, none would come, and the files would wait for ever. Nor do cuts begin during an
        // adoption, which can last as long as a path is unreadable or hidden by a mount. The service would send
        // nothing for all that time.
        must_wait && !standing.is_adopting && self.wanted(standing) == CutMode::On
    }

    /// Takes the next step towards the mode that is wanted. `is_answered` says whether the last report has its answer.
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
            // A report under way may still change the mode, so nothing is concluded before its answer.
            Some(SwitchStep::Reported) if !is_answered => return None,
            Some(_) if is_reached => (None, Some(SwitchOrder::Release)),
            None if is_reached => return None,
            // The report has failed, or another mode is wanted by now.
            Some(SwitchStep::Reported) => due(now_ms + AGAIN_MS),
            Some(SwitchStep::Due(due_ms)) if now_ms < due_ms => return None,
            // Single files need no preparation.
            _ if wanted != CutMode::On => report,
            // The first cut would delete the files that the folder still lacks.
            _ if !standing.is_whole => due(0),
            // Without a checkpoint, a power outage could lose placed files, with the same result.
            Some(SwitchStep::Checkpoint(before)) if before == standing.checkpoints => return None,
            // A cut would send the files that the folder had before it joined, although they are not judged yet. An
            // adoption ends only with a checkpoint, so this is tested after one, and the next is asked for in a second.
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
