//! Takes [cuts](pickbox_types::cuts) of the services that run here, and brings them into the log.
//!
//! [`Cuts`] is a state machine that does not know the engine. It takes a [`CutEvent`], reads through a [`CutView`], and
//! answers with [`CutEffect`]s. `cut_adapter` connects it.
//!
//! `switch` decides whether a turn has cuts, and `turns` turns them on and off. While they are on, the adapter makes a mark
//! of all that would otherwise propose or place a file of the directory. `attempt` then leads each cut through its phases,
//! in step with the `supervisor`:
//!
//! 1. `survey` compares the marked paths with the log, and notes the differences in the `draft`.
//! 2. `jobs` has their bytes [secured](crate::securing). Both steps run before the pause, and again in it, and then for
//!    `late_files`.
//! 3. `sealing` makes steps of the draft, `holds` weighs them, and `sending` proposes them.
//! 4. `landing` writes the rows.
//!
//! `doubts` marks the files whose times prove nothing, and `failing` decides what follows when no attempt succeeds.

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
    /// The turns that are not sent yet. One is taken out while a step works on it.
    services: BTreeMap<RelPath, ServiceCuts>,
    /// The directories in which cuts are on.
    directories: BTreeMap<RelPath, CutDirectory>,
    /// Those that send no single files, because cuts are about to be on again.
    returning: Vec<RelPath>,
    /// The files in directories with cuts that are placed as usual, because something else than a cut has changed them, and since when.
    pub(super) to_place: BTreeMap<FileId, u64>,
    /// The last number that an attempt, a job, a question or a flush has got.
    count: u64,
    /// The entry of the last cut that has landed.
    landed: Index,
    pub(super) sending: Sending,
    holds: CutHolds,
}

impl Cuts {
    fn next_number(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    fn directory_of(&mut self, path: &RelPath) -> Option<&mut CutDirectory> {
        self.directories.values_mut().find(|it| path.is_within(&it.path))
    }

    /// Whether a service is paused.
    pub(super) fn is_pausing(&self) -> bool {
        self.services.values().any(|it| it.attempt.as_ref().is_some_and(|it| it.is_paused))
    }

    /// Whether the next pass has work even without an event.
    pub(super) fn has_work(&self) -> bool {
        self.services.values().any(|it| {
            matches!(it.phase(), Some(Phase::Surveying | Phase::Sealing(_) | Phase::Landing(_)))
        })
    }

    /// The paths that wait for a cut.
    pub(super) fn pending_count(&self) -> usize {
        let drafted: usize =
            self.services.values().map(|it| it.draft.len().max(it.attempt.iter().len())).sum();
        drafted + self.directories.values().map(CutDirectory::mark_count).sum::<usize>()
    }

    /// A flush wants cuts of all that was written at or below a path. Returns a number for [`Self::owes`].
    pub(super) fn demand(&mut self, below: &RelPath) -> u64 {
        let number = self.next_number();
        self.directories
            .values_mut()
            .filter(|it| it.path.overlaps(below))
            .for_each(|it| it.demanded = number);
        number
    }

    /// Whether such a cut is still missing.
    pub(super) fn owes(&self, below: &RelPath, number: u64) -> bool {
        self.directories.values().any(|it| it.path.overlaps(below) && it.owes(number))
    }

    /// The directories that will get no such cut, because their cuts keep failing, and why.
    pub(super) fn refusals(
        &self,
        below: &RelPath,
        number: u64,
    ) -> impl Iterator<Item = (&RelPath, CutTrouble)> {
        let concerned = self.directories.values().filter(|it| it.path.overlaps(below));
        concerned.filter_map(move |it| Some((&it.path, it.refusal(number)?)))
    }

    /// How a service may have written a file since it was last read; `None` if its times prove its bytes.
    pub(super) fn doubt_about(&self, ino: u64) -> Option<IoMode> {
        self.services.values().find_map(|it| it.doubts.mode_of(ino))
    }

    /// What a flush of a path waits for, if that is a cut.
    pub(super) fn flush_delay(&self, below: &RelPath) -> Option<String> {
        let path =
            &self.directories.values().find(|it| it.path.overlaps(below) && it.is_urgent())?.path;
        Some(format!("the next cut of {path} {}", self.services.get(path)?.progress()))
    }

    /// Since when a directory has changes that no cut has brought into the log.
    pub(super) fn unsent_since_ms(&self, directory: &RelPath) -> Option<u64> {
        let marked = self.directories.get(directory)?.marked_ms;
        self.services.get(directory).and_then(|it| it.draft.since_ms).or(marked)
    }

    /// How the cuts of a service are getting on, unless they are off.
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

    /// Whether a turn of this node is not sent yet, with or without cuts.
    pub(super) fn has_turns(&self) -> bool {
        !self.services.is_empty()
    }

    /// Whether the next cut may find changes at a path.
    pub(super) fn may_find_changes(&self, path: &RelPath) -> bool {
        self.directories().any(|it| path.is_within(it) && self.unsent_since_ms(it).is_some())
    }

    /// The directories that send no single files, because cuts are about to be on again.
    pub(super) fn returning(&self) -> &[RelPath] {
        &self.returning
    }

    /// Whether the rows follow the cut of this entry anyway.
    pub(super) fn has_landed(&self, index: Index) -> bool {
        self.landed == index
    }

    /// The names in a directory at or below which the next cuts have entries.
    pub(super) fn drafted_names_in(&self, directory: &RelPath) -> impl Iterator<Item = Name> {
        self.services.values().flat_map(|it| it.draft.names_in(directory))
    }

    /// A file that a cut of a directory has carried while it was open, in spite of the rule `open=skip`.
    pub(super) fn unskipped(&self, directory: &RelPath) -> Option<&RelPath> {
        self.services.get(directory)?.unskipped.as_ref()
    }

    /// Has the next cut look at a path, if it is in a directory with cuts.
    pub(super) fn mark(&mut self, path: RelPath, mark: impl Into<CutMark>, now_ms: u64) {
        if let Some(directory) = self.directory_of(&path) {
            directory.mark(path, mark.into(), now_ms);
        }
    }

    /// The same for a path at which the rows do not match the log.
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

    fn asker_of(&self, number: u64) -> Option<&RelPath> {
        let has_asked = |it: &&ServiceCuts| match it.phase() {
            Some(Phase::Marking(asked) | Phase::Confirming(asked)) => *asked == number,
            _ => false,
        };
        self.services.values().find(has_asked).map(|it| &it.directory)
    }

    /// Lets all services run, because the node stops. Returns the answers for their supervisors.
    pub(super) fn release_supervisors(&mut self) -> Vec<(Request, PauseAnswer)> {
        let release = |service: &mut ServiceCuts| {
            service.supervisor.let_run();
            service.supervisor.take_answers()
        };
        self.services.values_mut().flat_map(release).collect()
    }

    fn has_changes_to_cut(&self, service: &ServiceCuts) -> bool {
        self.directories.get(&service.directory).is_some_and(|it| {
            it.is_urgent() || it.marked_ms.is_some() || service.draft.since_ms.is_some()
        })
    }

    /// When [`CutEvent::Pass`] is due without another event.
    pub(super) fn deadline(&self, now_ms: u64) -> Option<u64> {
        let is_busy = |it: &ServiceCuts| {
            it.switch.is_under_way() || it.attempt.is_some() || self.has_changes_to_cut(it)
        };
        let answers = self.services.values().filter_map(|it| it.supervisor.answer_ms());
        let idle = self.services.values().filter(|it| it.attempt.is_none());
        let readings = idle.filter_map(|it| it.doubts.due_ms());
        let tick = self.services.values().any(is_busy).then_some(now_ms + TICK_MS);
        answers.chain(readings).chain(tick).chain(self.holds.deadline(now_ms)).min()
    }
}
