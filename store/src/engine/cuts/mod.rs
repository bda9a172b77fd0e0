//! Takes [cuts](crate::cuts) of the services that run here, and brings them into the log.
//!
//! `switch` turns cuts on and off. While they are on, `diverting` makes a mark of all that would otherwise propose or place
//! a file of the directory. `attempt` then leads each cut through its phases, in step with the `supervisor`:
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
mod diverting;
mod doubts;
mod draft;
mod failing;
mod holds;
mod jobs;
mod landing;
mod late_files;
mod sealed;
mod sealing;
mod sending;
mod service;
mod supervisor;
mod survey;
mod switch;

use std::collections::BTreeMap;

use crossbeam_channel::{Receiver, Sender, bounded};
use pickbox_raft::terminal::shell_word;

use self::directory::CutDirectory;
use self::holds::CutHolds;
use self::sending::Sending;
use self::service::{Phase, ServiceCuts};
use crate::alarm::Alarm;
use crate::cuts::marks::CutMark;
use crate::cuts::open::IoMode;
use crate::cuts::{CutStatus, CutTrouble};
use crate::engine::fatal::Fatal;
use crate::engine::state::Engine;
use crate::files::Index;
use crate::name::RelPath;
use crate::pattern::Pattern;
use crate::problem_kind::ProblemKind;
use crate::record::FileId;
use crate::rules::{Assignment, OpenFiles};

/// The paths that one turn of the engine surveys, seals or lands. Locks are renewed between the turns.
const PATHS_PER_TURN: usize = 512;

/// The cuts of all services whose writer is this node.
#[derive(Debug, Default)]
pub(super) struct Cuts {
    /// The turns that are not sent yet. One is taken out while the engine works on it.
    services: BTreeMap<RelPath, ServiceCuts>,
    /// The directories in which cuts are on.
    directories: BTreeMap<RelPath, CutDirectory>,
    /// Those that send no single files, because cuts are about to be on again.
    returning: Vec<RelPath>,
    /// The files in directories with cuts that are placed as usual, because something else than a cut has changed them, and since when.
    to_place: BTreeMap<FileId, u64>,
    /// The last number that an attempt, a job, a question or a flush has got.
    count: u64,
    /// The entry of the last cut that has landed.
    landed: Index,
    bell: Bell,
    pub(super) sending: Sending,
    pub(super) holds: CutHolds,
}

/// Wakes the engine when a job is done. A paused service cannot wait for the next tick.
#[derive(Debug)]
struct Bell {
    ring: Sender<()>,
    heard: Receiver<()>,
}

impl Default for Bell {
    fn default() -> Self {
        let (ring, heard) = bounded(1);
        Self { ring, heard }
    }
}

impl Cuts {
    fn next_number(&mut self) -> u64 {
        self.count += 1;
        self.count
    }

    fn directory_of(&mut self, path: &RelPath) -> Option<&mut CutDirectory> {
        self.directories.values_mut().find(|it| path.is_within(&it.path))
    }

    /// Has a message when a job is done.
    pub(super) fn bell(&self) -> &Receiver<()> {
        &self.bell.heard
    }

    /// Whether a service is paused.
    pub(super) fn is_pausing(&self) -> bool {
        self.services.values().any(|it| it.attempt.as_ref().is_some_and(|it| it.is_paused))
    }

    /// Whether the next turn has work even without an event.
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
}

impl Engine {
    /// Whether the changes at a path reach the log only in cuts of this node.
    pub(super) fn is_cut_path(&self, path: &RelPath) -> bool {
        self.cuts.directories.keys().any(|directory| path.is_within(directory))
    }

    /// Whether the next cut may find changes at a path.
    pub(super) fn awaits_cut(&self, path: &RelPath) -> bool {
        self.cuts
            .directories
            .keys()
            .any(|it| path.is_within(it) && self.cuts.unsent_since_ms(it).is_some())
    }

    /// The problem of a rule `open=skip` that cuts override: one that covers a service or names a path in it, or that has
    /// matched an open file of a cut.
    pub(super) fn overridden_rule_alarm(&self) -> Option<Alarm> {
        let (rules, skip) = (self.index.rules(), Assignment::Open(OpenFiles::Skip));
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
            let carried = self.cuts.services.get(*directory).and_then(|it| it.unskipped.clone());
            let mut paths = named.chain(carried).chain([(*directory).clone()]);
            paths.any(|path| path.is_within(directory) && is_skipped(&path))
        };
        let directory = self.cuts.directories.keys().find(is_overridden)?;
        let text = format!(
            "the rule open=skip does not hold in {directory}, because the cuts of its service include open files. If \
             other hosts must not show unfinished files, write those elsewhere and rename them, or pass --no-cuts to \
             `pickbox own`. Otherwise run `pickbox rule set {} open=default`",
            shell_word(Pattern::of_path(directory)?.as_str())
        );
        Some(Alarm::new(ProblemKind::ServiceOpenFile, text))
    }

    /// Has the next cut look at a path, if it is in a directory with cuts.
    fn mark_for_cut(&mut self, path: RelPath, mark: impl Into<CutMark>) {
        if let Some(directory) = self.cuts.directory_of(&path) {
            directory.mark(path, mark.into(), self.clock.now_ms);
        }
    }

    /// Works on the cuts of one service.
    fn with_service(
        &mut self,
        directory: &RelPath,
        work: impl FnOnce(&mut Self, &mut ServiceCuts) -> Result<(), Fatal>,
    ) -> Result<(), Fatal> {
        let Some((directory, mut service)) = self.cuts.services.remove_entry(directory) else {
            return Ok(());
        };
        let result = work(self, &mut service);
        self.cuts.services.insert(directory, service);
        result
    }

    /// Takes the next steps for all services.
    pub(super) fn cuts_turn(&mut self) -> Result<(), Fatal> {
        self.end_placing_among_cuts();
        for directory in self.cuts.services.keys().cloned().collect::<Vec<_>>() {
            self.with_service(&directory, |engine, service| {
                engine.switch_cuts(service)?;
                engine.advance_cut(service)?;
                engine.report_stale_cut(service)?;
                service
                    .supervisor
                    .answer_if_due(engine.clock.now_ms, service.switch.is_under_way());
                Ok(())
            })?;
        }
        Ok(())
    }

    /// When [`Self::cuts_turn`] has work without an event.
    pub(super) fn cuts_deadline(&self) -> Option<u64> {
        let has_work = |it: &ServiceCuts| {
            it.switch.is_under_way() || it.attempt.is_some() || self.has_changes_to_cut(it)
        };
        let answers = self.cuts.services.values().filter_map(|it| it.supervisor.answer_ms());
        let idle = self.cuts.services.values().filter(|it| it.attempt.is_none());
        let readings = idle.filter_map(|it| it.doubts.due_ms());
        answers
            .chain(readings)
            .chain(self.next_tick(self.cuts.services.values().any(has_work)))
            .min()
    }
}
