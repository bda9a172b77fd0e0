//! Takes [cuts](pickbox_types::cuts) of the services that run here, and brings them into the log.
//!
//! A *cut* is the directory of a service as it was while all its processes were paused. Files that are sent one by one
//! would give a standby a mixture of moments, on which the service may not start.
//!
//! [`Cuts`] is a state machine that does not know the engine. It takes a [`CutEvent`], reads through a [`CutView`], and
//! answers with [`CutEffect`]s. `cut_adapter` connects it. While cuts are on in a directory, nothing there is proposed
//! or placed file by file. A path that may have changed only gets a *mark*, and the next *attempt* to take a cut looks
//! at it.
//!
//! The machine:
//! - `ports`, `view`: its events and effects, and what it can read.
//! - `step`: leads an event to its service, and keeps the effects in order.
//! - `service`, `directory`: the state of a turn, and the marks and flushes of a directory with cuts.
//! - `switch`, `turns`: decide whether a turn has cuts, and turn them on and off.
//! - `noted_turns`: the stored proof that this disk had all files of a service when its cuts began.
//!
//! An attempt, in order:
//! - `attempt`, `supervisor`: lead it through its phases, in step with the process that pauses the service.
//! - `survey`, `draft`: compare the marked paths with the log, and keep the differences.
//! - `jobs`: asks a thread to [secure](crate::securing) the changed bytes. Survey and job run before the pause and in it.
//! - `late_files`: adds the files that a process outside the service has written for an SQLite database.
//! - `sealing`, `sealed`: turn the draft into steps for the log.
//! - `holds`: pins the former cut before a mass deletion or overwrite.
//! - `sending`: offers the files and proposes the steps.
//! - `landing`: writes the rows when the log has the cut.
//!
//! Special cases:
//! - `doubts`: rereads the files whose times may hide a late write.
//! - `failing`: decides what follows when no attempt succeeds.

mod attempt;
mod directory;
mod doubts;
mod draft;
mod failing;
mod holds;
mod jobs;
mod landing;
mod late_files;
pub(super) mod noted_turns;
mod ports;
mod sealed;
mod sealing;
mod sending;
mod service;
mod step;
mod supervisor;
mod survey;
mod switch;
#[cfg(test)]
mod tests;
mod turns;
mod view;

use std::collections::BTreeMap;

use self::directory::CutDirectory;
use self::holds::CutHolds;
pub(super) use self::ports::{CutEffect, CutEvent};
pub(super) use self::sealed::SealedCut;
pub(super) use self::sending::CutEntry;
use self::sending::Sending;
use self::service::{Phase, ServiceCuts};
pub(super) use self::survey::known_names_in;
pub(super) use self::view::{Condition, CutView};
use pickbox_raft_core::ids::Index;
use pickbox_types::cuts::marks::{CutMark, Suspicion};
use pickbox_types::cuts::open::IoMode;
use pickbox_types::cuts::{CutStatus, CutTrouble, PauseAnswer};
use pickbox_types::name::{Name, RelPath};
use pickbox_types::record::FileId;
use pickbox_types::requests::Request;

use crate::engine::clock::TICK_MS;

/// The paths that one pass of the loop surveys, seals or lands. Locks are renewed between the passes.
const PATHS_PER_PASS: usize = 512;

/// The cuts of all services whose writer is this node.
#[derive(Debug, Default)]
pub(super) struct Cuts {
    /// This host's turns whose changes the log may still lack, by directory. One is taken out while a step works on it.
    services: BTreeMap<RelPath, ServiceCuts>,
    /// The directories in which cuts are on.
    directories: BTreeMap<RelPath, CutDirectory>,
    /// The directories that are about to get cuts again. Their single files wait, since those would mix moments.
    returning: Vec<RelPath>,
    /// The files in directories with cuts that a client or a scrub wants placed, and since when. No attempt begins
    /// meanwhile, because its cut would send the disk's outdated version back to the log. The time limits that wait, so
    /// that a file which cannot be placed does not stop cuts for ever.
    pub(super) to_place: BTreeMap<FileId, u64>,
    /// The last number that an attempt, a job, a question to the watcher or a flush has got. They share one counter, so
    /// the numbers tell whether a flush came before an attempt.
    count: u64,
    /// The entry of the last cut that has landed.
    landed: Index,
    pub(super) sending: Sending,
    /// Counts what the cuts delete and overwrite, to notice a mass change.
    holds: CutHolds,
}

impl Cuts {
    fn next_number(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    fn directory_of(&mut self, path: &RelPath) -> Option<&mut CutDirectory> {
        self.directories.values_mut().find(|directory| path.is_within(&directory.path))
    }

    /// Whether a service is paused. The engine must then not put off the watcher's reports, which the pause waits for.
    pub(super) fn is_pausing(&self) -> bool {
        self.services
            .values()
            .any(|service| service.attempt.as_ref().is_some_and(|attempt| attempt.is_paused))
    }

    /// Whether the next pass has work even without an event. These three phases do a limited share in each pass, and
    /// nothing else would wake the engine for the rest. All others wait for a job, a message or a time.
    pub(super) fn has_work(&self) -> bool {
        self.services.values().any(|service| {
            matches!(
                service.phase(),
                Some(Phase::Surveying | Phase::Sealing(_) | Phase::Landing(_))
            )
        })
    }

    /// The number of paths that wait for a cut. An attempt under way counts as one at least, or the node would seem to
    /// have sent everything while an attempt with a draft that is still empty looks for changes.
    pub(super) fn pending_count(&self) -> usize {
        let drafted: usize = self
            .services
            .values()
            .map(|service| service.draft.len().max(service.attempt.iter().len()))
            .sum();
        drafted + self.directories.values().map(CutDirectory::mark_count).sum::<usize>()
    }

    /// Notes that a flush wants cuts of all that was written at or below a path. Returns its number, for [`Self::owes`].
    pub(super) fn demand(&mut self, below: &RelPath) -> u64 {
        let number = self.next_number();
        self.directories
            .values_mut()
            .filter(|directory| directory.path.overlaps(below))
            .for_each(|directory| directory.demanded = number);
        number
    }

    /// Whether the flush with this number still waits for a cut at or below a path. When cuts are turned on or off, the
    /// waiting flushes begin again with new numbers, so none waits for a cut that it has not demanded.
    pub(super) fn owes(&self, below: &RelPath, number: u64) -> bool {
        self.directories
            .values()
            .any(|directory| directory.path.overlaps(below) && directory.owes(number))
    }

    /// The directories in which the flush with this number will get no cut, because cuts keep failing, and the causes.
    pub(super) fn refusals(
        &self,
        below: &RelPath,
        number: u64,
    ) -> impl Iterator<Item = (&RelPath, CutTrouble)> {
        let concerned =
            self.directories.values().filter(|directory| directory.path.overlaps(below));
        concerned.filter_map(move |directory| Some((&directory.path, directory.refusal(number)?)))
    }

    /// How a service may have written a file since it was last read; `None` if its times prove its bytes.
    pub(super) fn doubt_about(&self, ino: u64) -> Option<IoMode> {
        self.services.values().find_map(|service| service.doubts.mode_of(ino))
    }

    /// What a flush of a path waits for, if that is a cut. A directory is *urgent* while a flush waits for its cut. Any
    /// other one delays no flush, and must not be named as the cause.
    pub(super) fn flush_delay(&self, below: &RelPath) -> Option<String> {
        let path = &self
            .directories
            .values()
            .find(|directory| directory.path.overlaps(below) && directory.is_urgent())?
            .path;
        Some(format!("the next cut of {path} {}", self.services.get(path)?.progress()))
    }

    /// Since when a directory has changes that no cut has brought into the log.
    pub(super) fn unsent_since_ms(&self, directory: &RelPath) -> Option<u64> {
        let marked = self.directories.get(directory)?.marked_ms;
        self.services.get(directory).and_then(|service| service.draft.since_ms).or(marked)
    }

    /// How the cuts of a service are getting on. A turn without cuts has no such status, unless it has a trouble: cuts
    /// that keep failing can be turned off for a while, in favour of single files, and the failure must stay visible.
    pub(super) fn status(&self, directory: &RelPath, now_ms: u64) -> Option<CutStatus> {
        let status = self.services.get(directory)?.status(now_ms);
        (self.directories.contains_key(directory) || status.trouble.is_some()).then_some(status)
    }

    /// Whether the changes at a path reach the log only in cuts of this node.
    pub(super) fn covers(&self, path: &RelPath) -> bool {
        self.directories.keys().any(|directory| path.is_within(directory))
    }

    /// The directories in which cuts are on.
    pub(super) fn directories(&self) -> impl Iterator<Item = &RelPath> {
        self.directories.keys()
    }

    pub(super) fn are_on(&self) -> bool {
        !self.directories.is_empty()
    }

    /// Whether the log may still lack changes from a turn of this node, with or without cuts.
    pub(super) fn has_turns(&self) -> bool {
        !self.services.is_empty()
    }

    /// Whether the next cut may find changes at a path. A check of the folder must then not take a difference from the
    /// log for damage. A directory without unsent changes has no such excuse, or the check could never find anything
    /// in a service. A write without an event is not known here; the check excuses open files by a test of its own.
    pub(super) fn may_find_changes(&self, path: &RelPath) -> bool {
        self.directories().any(|top| path.is_within(top) && self.unsent_since_ms(top).is_some())
    }

    /// The directories that send no single files, because cuts are about to be on again.
    pub(super) fn returning(&self) -> &[RelPath] {
        &self.returning
    }

    /// Whether this entry has a cut of this host's own draft, from which `landing` writes the rows. The caller must
    /// then not place its files: they came from this disk, where the service has moved on.
    pub(super) fn has_landed(&self, index: Index) -> bool {
        self.landed == index
    }

    /// The names in a directory at or below which the next cuts have entries.
    pub(super) fn drafted_names_in(&self, directory: &RelPath) -> impl Iterator<Item = Name> {
        self.services.values().flat_map(|service| service.draft.names_in(directory))
    }

    /// A file that a cut of a directory has carried while it was open, in spite of the rule `open=skip`. A cut without
    /// its open files would be a state that never existed, so it overrides that rule, and an alarm says so.
    pub(super) fn unskipped(&self, directory: &RelPath) -> Option<&RelPath> {
        self.services.get(directory)?.unskipped.as_ref()
    }

    /// Asks the next cut to look at a path, if that is in a directory with cuts.
    pub(super) fn mark(&mut self, path: RelPath, mark: impl Into<CutMark>, now_ms: u64) {
        if let Some(directory) = self.directory_of(&path) {
            directory.mark(path, mark.into(), now_ms);
        }
    }

    /// Marks a path at which the rows do not match the log, and remembers it as *uneven*. If cuts end before one has
    /// covered it, it is compared then. No event would bring it up again, so the difference would stay for good.
    pub(super) fn mark_uneven(&mut self, path: RelPath, now_ms: u64) {
        if let Some(directory) = self.directory_of(&path) {
            directory.uneven.insert(path.clone());
            directory.mark(path, Suspicion::Unknown.into(), now_ms);
        }
    }

    /// Whether an attempt waits for the watcher's answer to the question with this number.
    pub(super) fn awaits_answer(&self, number: u64) -> bool {
        self.asker_of(number).is_some()
    }

    /// The directory of the service that has put the question with this number to the watcher.
    fn asker_of(&self, number: u64) -> Option<&RelPath> {
        let has_asked = |service: &&ServiceCuts| match service.phase() {
            Some(Phase::Marking(asked) | Phase::Confirming(asked)) => *asked == number,
            _ => false,
        };
        self.services.values().find(has_asked).map(|service| &service.directory)
    }

    /// Lets all services run, because the node stops. Returns the answers for their supervisors.
    pub(super) fn release_supervisors(&mut self) -> Vec<(Request, PauseAnswer)> {
        let release = |service: &mut ServiceCuts| {
            service.supervisor.let_run();
            service.supervisor.take_answers()
        };
        self.services.values_mut().flat_map(release).collect()
    }

    /// Whether an attempt is called for: by a flush, by new marks, or by the draft that a failed attempt has left.
    fn has_changes_to_cut(&self, service: &ServiceCuts) -> bool {
        self.directories.get(&service.directory).is_some_and(|noted| {
            // A flush needs one even without marks, since writes can raise no event. A failed attempt has taken the
            // marks into its draft, so without the last test its changes would stay unsent until the next write.
            noted.is_urgent() || noted.marked_ms.is_some() || service.draft.since_ms.is_some()
        })
    }

    /// When [`CutEvent::Pass`] is due without another event.
    pub(super) fn deadline(&self, now_ms: u64) -> Option<u64> {
        // A switch between cuts and single files waits for a time or a checkpoint, an attempt for its timeouts, and
        // changes for the interval between cuts. None brings an event, so without a tick they would stand still on an
        // idle node.
        let is_busy = |service: &ServiceCuts| {
            service.switch.is_under_way()
                || service.attempt.is_some()
                || self.has_changes_to_cut(service)
        };
        let answers = self.services.values().filter_map(|service| service.supervisor.answer_ms());
        let idle = self.services.values().filter(|service| service.attempt.is_none());
        // Only an attempt that begins takes up the due files. During one, their overdue time would wake the engine
        // without end.
        let readings = idle.filter_map(|service| service.doubts.due_ms());
        let tick = self.services.values().any(is_busy).then_some(now_ms + TICK_MS);
        answers.chain(readings).chain(tick).chain(self.holds.deadline(now_ms)).min()
    }
}
