//! The state of the cuts of one turn: the attempt that is under way, and what earlier ones have learnt about the files.
//!
//! An *attempt* *surveys* the paths that may have changed, notes the differences from the log in a *draft*, and lets a
//! *job* on another thread *secure* (copy) their bytes. It does that first while the service runs, and again for the
//! rest while the *supervisor* keeps the service paused. Then it sends the draft as a cut.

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

/// The status names a file for so long after a process outside the service was seen to write it. Such a process is not
/// paused, so a cut can have half of its work.
const OUTSIDER_MS: u64 = 60_000;

/// What an attempt is waiting for or working on. `Marking` to `Securing` run before the pause, and again in it.
#[derive(Debug)]
pub(super) enum Phase {
    /// The supervisor lists the open files.
    Asking,
    /// The watcher reports all marks, and then answers the question with this number.
    Marking(u64),
    /// The marked paths are compared with the log.
    Surveying,
    /// A job copies the changed bytes.
    Securing(Job),
    /// The supervisor is asked to pause the service as soon as it is ready.
    Prepared,
    /// The supervisor has been asked to pause the service.
    Pausing,
    /// The service may run again. The draft counts only if the supervisor says that the pause lasted until then.
    Resuming,
    /// There is no pause, because the turn has ended or the draft has no changes. The watcher's answer to the question
    /// with this number shows whether anything has changed during the survey.
    Confirming(u64),
    /// A job does the work that could wait until after the pause, and syncs the files.
    Finishing(Job),
    /// The supervisors lengthen their locks, since no node renews those while it applies a large cut. The attempt waits
    /// for that until this time at most.
    Announcing(u64),
    /// The draft is turned into steps for the log.
    Sealing(Sealing),
    /// The files are offered, and the steps proposed.
    Sending,
    /// The log has the cut, and the rows are written.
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
    /// The number of the last flush that its cut satisfies.
    pub(super) covers: u64,
    /// The number of the last flush before it asked for the pause. Such a flush is satisfied too, unless it needs files
    /// reread, which is done only at the start of an attempt.
    pub(super) may_cover: u64,
    /// The number of jobs that have secured files so far.
    pub(super) rounds: u32,
    /// Whether the turn has ended, so that the service has no processes.
    pub(super) is_at_rest: bool,
    /// Whether the directory stands still: the service is paused, or has ended and is being surveyed for the last time.
    pub(super) is_paused: bool,
    /// When the directory last stood still, in milliseconds since 1970. The cut bears this time.
    pub(super) paused_wall_ms: Option<u64>,
    /// Whether its databases are secured, so that only [late files](super::late_files) are added.
    pub(super) only_adds: bool,
    /// The locks that keep SQLite from writing to the databases that were copied before the pause.
    pub(super) stillness: Vec<Stillness>,
    /// Since when those locks delay commits, by the folder's clock.
    pub(super) commits_wait_since: Option<Duration>,
    /// The largest files of its last job. The status names them if the pause was too slow.
    pub(super) largest: Vec<RelPath>,
    /// The largest files, if the pause had to read more than the manual allows a service. Otherwise it is empty.
    pub(super) oversized: Vec<RelPath>,
    /// The results of its jobs, with outdated copies. They are dropped after the pause, which removing them would
    /// lengthen.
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
    /// An error that ends the node.
    Fatal(Fatal),
    /// This file could not be read, copied or sent.
    File(RelPath, Obstacle),
    /// The supervisor ended the pause at its limit, before the files were secured.
    TooSlow,
    /// The supervisor cannot pause the service, or does not answer.
    NoPause,
    /// The log refused the cut, or is not what the draft was compared with.
    Log,
    /// The turn has changed, or the host may not send now. This does not count as a failure of cuts.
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
    /// The SQLite databases whose last cut included commits from a write-ahead log, with the state of that log. A
    /// commit changes only the log, so the times of the database do not show it.
    pub(super) stamps: BTreeMap<RelPath, DatabaseStamp>,
    /// The inodes and paths of the files in the draft, and of those with several names. The supervisor lists only
    /// inodes, and a write through one hard link raises no event for the others.
    pub(super) names: BTreeSet<(u64, RelPath)>,
    /// The mapped inodes that were synced and read since they were first listed. The sync write-protects their pages,
    /// so from then on a write changes their times.
    pub(super) mapped: BTreeSet<u64>,
    /// The files that changed between their last early copy and the pause. Copying them early again would be in vain.
    pub(super) restless: BTreeSet<RelPath>,
    /// The files that were being appended to in the last pause. Once closed, such a file counts as a finished upload:
    /// it is not expected to change again, so it is sent whole from the folder, without a copy or a patch.
    pub(super) growing: BTreeSet<RelPath>,
    /// Until then all files are copied whole, because one that was not has changed after the pause and spoiled its cut.
    pub(super) careful_until_ms: u64,
    /// Whether pauses have run out so often that files should be cloned.
    pub(super) overruns: Overruns,
    /// The files for which cloning has proved slower than reading.
    pub(super) fragmented: FragmentedFiles,
}

impl Habits {
    /// Notes that a pause has ended, by itself or at its limit.
    pub(super) fn note_pause(&mut self, has_overrun: bool, limit_ms: u64) {
        let called_for_clones = self.overruns.call_for_clones();
        self.overruns.paused(has_overrun, limit_ms);
        // Only when clones have just become necessary. Doing it after each pause would have busy files copied early in
        // vain.
        if self.overruns.call_for_clones() && !called_for_clones {
            // The first clone of a file may be slow, so it is made before the pause.
            self.restless.clear();
        }
    }

    /// Forgets the name of a file that has left the draft. Those of hard links stay, since a row knows only one.
    pub(super) fn forget_sole_name(&mut self, path: &RelPath, stat: Option<Stat>) {
        if let Some(Stat { ino, nlink: ..=1, .. }) = stat {
            self.names.remove(&(ino, path.clone()));
        }
    }

    /// The known paths of an inode.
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
    /// The token of the turn's lock, which identifies the turn.
    pub(super) token: Index,
    pub(super) supervisor: Supervisor,
    pub(super) switch: Switch,
    /// Where the answer will be, while the log is being asked to turn cuts on or off.
    pub(super) mode_report: Option<Receiver<Answer>>,
    /// When the next attempt may begin, and whether attempts keep failing.
    pub(super) pace: CutPace,
    /// Whether the changed files have become too large for timely cuts.
    pub(super) growth: Growth,
    pub(super) attempt: Option<Attempt>,
    pub(super) draft: CutDraft,
    /// The entries whose rows were written in this pass. Their copies are removed together, on another thread.
    pub(super) landed_copies: Vec<DraftEntry>,
    pub(super) habits: Habits,
    /// The files that were read while they were open for writing, so that their times may hide a late write.
    pub(super) doubts: CutDoubts,
    pub(super) trouble: Option<Trouble>,
    /// Whether a pause of the running service has succeeded. From then on, a failure to pause does not turn cuts off:
    /// the service relies on them, and single files could give a standby a state that it never had.
    pub(super) was_paused: bool,
    /// A file that a cut has carried while it was open, in spite of the rule `open=skip`. A cut without it would be a
    /// state that never existed. The path is kept for the alarm about that rule.
    pub(super) unskipped: Option<RelPath>,
    /// The files that a process outside the service has written, and when that was last seen.
    outsiders: BTreeMap<RelPath, u64>,
}

impl ServiceCuts {
    pub(super) fn new(directory: RelPath, token: Index) -> Self {
        Self { directory, token, ..Self::default() }
    }

    pub(super) fn phase(&self) -> Option<&Phase> {
        self.attempt.as_ref().map(|attempt| &attempt.phase)
    }

    pub(super) fn enter(&mut self, phase: Phase) {
        if let Some(attempt) = &mut self.attempt {
            attempt.phase = phase;
        }
    }

    pub(super) fn is_paused(&self) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| attempt.is_paused)
    }

    pub(super) fn only_adds(&self) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| attempt.only_adds)
    }

    pub(super) fn is_at_rest(&self) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| attempt.is_at_rest)
    }

    /// Whether no process of the service is left. All files in doubt are reread then, so that a move loses no late
    /// write, and a flush outlasts failed attempts. The supervisor knows it first: in a planned move, the last cut is
    /// taken while the turn still runs. `is_at_rest` covers a turn that is over, whose supervisor may be dead.
    pub(super) fn has_ended(&self) -> bool {
        self.is_at_rest() || self.supervisor.has_ended()
    }

    /// Whether a flush would need files reread whose times may hide a write. That happens only at the start of an
    /// attempt, so a flush that came later has to wait for the next one.
    pub(super) fn has_doubts_for_flush(&self) -> bool {
        // A service without open files may have ended since its supervisor last said that it runs. Then the flush may
        // be the last before a move, which would lose a late write in any file in doubt, however it was written
        // (`Occasion::End`). Otherwise only files with direct or asynchronous I/O count (`Occasion::Flush`), since
        // other writes have landed when their call returns.
        let may_have_ended = self.supervisor.open.is_empty();
        let occasion = if may_have_ended { Occasion::End } else { Occasion::Flush };
        // The end of a service needs a reading that began with no writer left, since only that has all queued writes. A
        // copy in the draft that was made with a writer is not among the doubts until its cut has landed, so it is
        // checked here.
        let is_unproven = |secured: &Secured| may_have_ended && secured.writer.is_some();
        self.doubts.wanted(occasion).next().is_some()
            || self.draft.present().filter_map(|(_, entry)| entry.secured()).any(is_unproven)
    }

    pub(super) fn lacks_room(&self) -> bool {
        self.trouble.as_ref().is_some_and(|trouble| trouble.kind == CutTrouble::NoRoom)
    }

    /// Ends the attempt, and lets the service go on.
    pub(super) fn end_attempt(&mut self) -> Option<Attempt> {
        // Only a pause needs the answer, or the service would stay stopped until its limit. Any other waiting message
        // is kept, since the next attempt needs one to begin.
        if self.is_paused() {
            self.supervisor.let_run();
        }
        self.attempt.take()
    }

    /// Notes that a process outside the service has written a file. Only as many are kept as the status can name.
    pub(super) fn saw_outsider(&mut self, path: RelPath, now_ms: u64) {
        // Expired notes make room for new ones. The path's own note goes too, or a full list could not renew its time.
        self.outsiders.retain(|other, seen_ms| *other != path && now_ms < *seen_ms + OUTSIDER_MS);
        if self.outsiders.len() < OPEN_NAMED_MAX {
            self.outsiders.insert(path, now_ms);
        }
    }

    /// The status names one cause: failing attempts before outside writers, and those before files that are too large.
    pub(super) fn status(&self, now_ms: u64) -> CutStatus {
        let outsiders =
            self.outsiders.iter().filter(|(_, seen_ms)| now_ms < **seen_ms + OUTSIDER_MS);
        let outsiders = Trouble {
            kind: CutTrouble::Outsider,
            files: outsiders.map(|(path, _)| path.clone()).collect(),
        };
        let trouble = match &self.trouble {
            Some(trouble) => Some(trouble),
            None if outsiders.files.is_empty() => None,
            None => Some(&outsiders),
        };
        let files = trouble.map_or(self.growth.oversized_files(now_ms), |trouble| &trouble.files);
        let files = files.iter().map(ToString::to_string).collect();
        CutStatus { trouble: trouble.map(|trouble| trouble.kind), files, ..self.pace.status() }
    }

    /// The state of the next cut, as the rest of a sentence about it. It is rough: all waits between attempts or for
    /// the supervisor share one text.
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
