//! The state of the cuts of one turn.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crossbeam_channel::Receiver;
use pickbox_raft_core::ids::Index;
use pickbox_types::cuts::doubts::{CutDoubts, Occasion};
use pickbox_types::cuts::growth::Growth;
use pickbox_types::cuts::pace::CutPace;
use pickbox_types::cuts::{CutStatus, CutTrouble};
use pickbox_types::name::RelPath;
use pickbox_types::requests::Answer;
use pickbox_types::service_lag::OPEN_NAMED_MAX;
use pickbox_types::stat::Stat;

use super::draft::{CutDraft, DraftEntry};
use super::jobs::Job;
use super::landing::Landing;
use super::sealing::Sealing;
use super::supervisor::Supervisor;
use super::switch::Switch;
use crate::engine::fatal::Fatal;
use crate::index::IndexError;
use crate::securing::{FragmentedFiles, JobResult, Obstacle, Overruns, Secured};
use crate::sqlite::files::DatabaseStamp;
use crate::sqlite::paused::Stillness;

/// A process outside the service is reported for so long after it was seen.
const OUTSIDER_MS: u64 = 60_000;

/// What an attempt is waiting for or working on.
#[derive(Debug)]
pub(super) enum Phase {
    /// The supervisor lists the open files.
    Asking,
    /// The watcher reports all marks, and then answers the question with this number.
    Marking(u64),
    Surveying,
    Securing(Job),
    /// The supervisor is asked to pause the service as soon as it is ready.
    Prepared,
    Pausing,
    /// The supervisor says whether the pause was whole.
    Resuming,
    /// Without a pause, the draft counts if the watcher answers this question without further marks.
    Confirming(u64),
    /// The work after the pause is done, and the files are synced.
    Finishing(Job),
    /// The supervisors lengthen their locks for a large cut, until this time at most.
    Announcing(u64),
    Sealing(Sealing),
    Sending,
    Landing(Landing),
}

/// One attempt to take a cut.
#[derive(Debug)]
pub(super) struct Attempt {
    pub(super) number: u64,
    pub(super) phase: Phase,
    pub(super) began_ms: u64,
    /// When its last job ended.
    pub(super) prepared_ms: u64,
    /// The last flush that it satisfies.
    pub(super) covers: u64,
    /// The last flush before it asked for the pause.
    pub(super) may_cover: u64,
    /// The jobs so far.
    pub(super) rounds: u32,
    /// Whether the turn has ended, so that the service has no processes.
    pub(super) is_at_rest: bool,
    /// Whether the directory stands still.
    pub(super) is_paused: bool,
    /// When it last did, in milliseconds since 1970.
    pub(super) paused_wall_ms: Option<u64>,
    /// Whether its databases are secured, so that only [late files](super::late_files) are added.
    pub(super) only_adds: bool,
    pub(super) stillness: Vec<Stillness>,
    /// Since when that delays commits, by the folder's clock.
    pub(super) commits_wait_since: Option<Duration>,
    /// The largest files that had to be secured in the pause.
    pub(super) largest: Vec<RelPath>,
    /// The same files, if the pause had to read more than a service should have. Otherwise it is empty.
    pub(super) oversized: Vec<RelPath>,
    /// What the jobs have left to be removed after the pause.
    pub(super) leftovers: Vec<JobResult>,
}

impl Attempt {
    pub(super) fn new(number: u64, now_ms: u64, is_at_rest: bool) -> Self {
        Self {
            number,
            phase: Phase::Asking,
            began_ms: now_ms,
            prepared_ms: now_ms,
            covers: number,
            may_cover: number,
            rounds: 0,
            is_at_rest,
            is_paused: false,
            paused_wall_ms: None,
            only_adds: false,
            stillness: Vec::new(),
            commits_wait_since: None,
            largest: Vec::new(),
            oversized: Vec::new(),
            leftovers: Vec::new(),
        }
    }
}

/// Why an attempt has ended without a cut.
#[derive(Debug)]
pub(super) enum Interruption {
    Fatal(Fatal),
    File(RelPath, Obstacle),
    /// The pause ended too early.
    TooSlow,
    NoPause,
    /// The log refused the cut, or is not what the draft was compared with.
    Log,
    /// The node or the turn is in a state that has nothing to do with cuts.
    Circumstances,
}

impl From<Fatal> for Interruption {
    fn from(error: Fatal) -> Self {
        Self::Fatal(error)
    }
}

impl From<IndexError> for Interruption {
    fn from(error: IndexError) -> Self {
        Self::Fatal(error.into())
    }
}

/// What earlier attempts have learnt about the files.
#[derive(Debug, Default)]
pub(super) struct Habits {
    /// The databases whose last version has commits of a log.
    pub(super) stamps: BTreeMap<RelPath, DatabaseStamp>,
    /// The inodes and paths of the files in the draft, and of those with several names.
    pub(super) names: BTreeSet<(u64, RelPath)>,
    /// The mapped inodes that were read since they were first listed.
    pub(super) mapped: BTreeSet<u64>,
    /// The files that changed between the last preparation and its pause.
    pub(super) restless: BTreeSet<RelPath>,
    /// The files that were being appended to in the last pause.
    pub(super) growing: BTreeSet<RelPath>,
    /// Until then all files are copied whole, because one has spoiled a cut.
    pub(super) careful_until_ms: u64,
    pub(super) overruns: Overruns,
    pub(super) fragmented: FragmentedFiles,
}

impl Habits {
    /// A pause has ended, by itself or at its limit.
    pub(super) fn note_pause(&mut self, has_overrun: bool, limit_ms: u64) {
        let called_for_clones = self.overruns.call_for_clones();
        self.overruns.paused(has_overrun, limit_ms);
        if self.overruns.call_for_clones() && !called_for_clones {
            // The first clone of a file may be slow, so it is made before the pause.
            self.restless.clear();
        }
    }

    /// A file with this `stat` has left the draft.
    pub(super) fn forget_sole_name(&mut self, path: &RelPath, stat: Option<Stat>) {
        if let Some(Stat { ino, nlink: ..=1, .. }) = stat {
            self.names.remove(&(ino, path.clone()));
        }
    }

    pub(super) fn names_of(&self, ino: u64) -> impl Iterator<Item = RelPath> {
        self.names
            .range((ino, RelPath::root())..)
            .take_while(move |(other, _)| *other == ino)
            .map(|(_, path)| path.clone())
    }
}

/// What the status says about failed attempts.
#[derive(Debug)]
pub(super) struct Trouble {
    pub(super) kind: CutTrouble,
    pub(super) files: Vec<RelPath>,
}

/// The cuts of one turn.
#[derive(Debug, Default)]
pub(super) struct ServiceCuts {
    pub(super) directory: RelPath,
    pub(super) token: Index,
    pub(super) supervisor: Supervisor,
    pub(super) switch: Switch,
    /// Where the answer to the last report of a mode will be.
    pub(super) mode_report: Option<Receiver<Answer>>,
    pub(super) pace: CutPace,
    pub(super) growth: Growth,
    pub(super) attempt: Option<Attempt>,
    pub(super) draft: CutDraft,
    /// The entries that have landed in this pass, and whose copies are left to be removed.
    pub(super) landed_copies: Vec<DraftEntry>,
    pub(super) habits: Habits,
    pub(super) doubts: CutDoubts,
    pub(super) trouble: Option<Trouble>,
    /// Whether a pause of the running service has succeeded.
    pub(super) was_paused: bool,
    /// Whether an attempt has succeeded since cuts last kept failing.
    pub(super) is_current: bool,
    /// The earliest time for the next report about a stale cut.
    pub(super) report_ms: u64,
    /// A file that a cut has carried while it was open, in spite of the rule `open=skip`.
    pub(super) unskipped: Option<RelPath>,
    /// The files that a process outside the service has written, and when that was last seen.
    outsiders: BTreeMap<RelPath, u64>,
}

impl ServiceCuts {
    pub(super) fn new(directory: RelPath, token: Index) -> Self {
        Self { directory, token, ..Self::default() }
    }

    pub(super) fn phase(&self) -> Option<&Phase> {
        self.attempt.as_ref().map(|it| &it.phase)
    }

    pub(super) fn enter(&mut self, phase: Phase) {
        if let Some(attempt) = &mut self.attempt {
            attempt.phase = phase;
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.attempt.as_ref().is_some_and(|it| it.is_paused)
    }

    pub(super) fn only_adds(&self) -> bool {
        self.attempt.as_ref().is_some_and(|it| it.only_adds)
    }

    pub(super) fn is_at_rest(&self) -> bool {
        self.attempt.as_ref().is_some_and(|it| it.is_at_rest)
    }

    /// Whether no process of the service is left.
    pub(super) fn has_ended(&self) -> bool {
        self.is_at_rest() || self.supervisor.has_ended()
    }

    /// Whether a flush would have files in doubt read. That is done before the pause.
    pub(super) fn has_doubts_for_flush(&self) -> bool {
        // A service without open files may have ended since its supervisor last said that it runs.
        let may_have_ended = self.supervisor.open.is_empty();
        let occasion = if may_have_ended { Occasion::End } else { Occasion::Flush };
        let is_unproven = |secured: &Secured| may_have_ended && secured.writer.is_some();
        self.doubts.wanted(occasion).next().is_some()
            || self.draft.present().filter_map(|(_, it)| it.secured()).any(is_unproven)
    }

    pub(super) fn lacks_room(&self) -> bool {
        self.trouble.as_ref().is_some_and(|it| it.kind == CutTrouble::NoRoom)
    }

    /// Ends the attempt, and lets the service go on.
    pub(super) fn end_attempt(&mut self) -> Option<Attempt> {
        if self.is_paused() {
            self.supervisor.let_run();
        }
        self.attempt.take()
    }

    pub(super) fn saw_outsider(&mut self, path: RelPath, now_ms: u64) {
        self.outsiders.retain(|other, seen_ms| *other != path && now_ms < *seen_ms + OUTSIDER_MS);
        if self.outsiders.len() < OPEN_NAMED_MAX {
            self.outsiders.insert(path, now_ms);
        }
    }

    pub(super) fn status(&self, now_ms: u64) -> CutStatus {
        let outsiders =
            self.outsiders.iter().filter(|(_, seen_ms)| now_ms < **seen_ms + OUTSIDER_MS);
        let outsiders = Trouble {
            kind: CutTrouble::Outsider,
            files: outsiders.map(|(path, _)| path.clone()).collect(),
        };
        let trouble = self.trouble.as_ref().or((!outsiders.files.is_empty()).then_some(&outsiders));
        let files = trouble.map_or(self.growth.oversized_files(now_ms), |it| &it.files);
        let files = files.iter().map(ToString::to_string).collect();
        CutStatus { trouble: trouble.map(|it| it.kind), files, ..self.pace.status() }
    }

    /// The state of the next cut, as the rest of a sentence about it.
    pub(super) fn progress(&self) -> &'static str {
        match self.phase() {
            _ if self.lacks_room() => "waits for free space: see `pickbox status`",
            None | Some(Phase::Asking | Phase::Prepared | Phase::Pausing | Phase::Resuming) => {
                "waits for `pickbox own` to pause the service"
            }
            Some(Phase::Sending) => "is being sent to the other hosts",
            Some(_) => "is being copied",
        }
    }
}
