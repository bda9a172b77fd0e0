//! The work on patches that would hold up the worker. It is done on threads of its own, a few jobs at a time.

use std::collections::VecDeque;
use std::fmt;

use crossbeam_channel::{Receiver, Sender, bounded};
use pickbox_fs::File;
use pickbox_raft_core::ids::NodeId;
use pickbox_types::content_id::ContentId;

use crate::background::{Background, DeferredJobs};
use crate::contents::machine::PullKey;
use crate::patches::{OpenVersion, PatchError, Scratch, Summary};

/// The jobs of each kind that run at a time.
const RUNNING_MAX: usize = 3;

/// The result of a job.
#[derive(Debug)]
pub(super) enum JobDone {
    /// The patch of an offer was verified and stored.
    Accepted(PullKey, Result<OpenVersion, PatchError>),
    /// This host knows from which version it catches up with that one.
    Summed(ContentId, Option<OpenVersion>, Summary),
    /// The patch that a peer has made for that was verified and stored.
    CaughtUp(ContentId, Result<OpenVersion, PatchError>),
    /// The patch to a version for a peer, with its hash and size.
    Made(NodeId, ContentId, Result<(File, ContentId, u64), PatchError>),
    /// A version as a whole file.
    Written(ContentId, Result<Scratch, PatchError>),
    /// All patches were read: so many bytes.
    Checked(u64),
}

/// How long a job may take.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Length {
    /// It follows the change, and a cut waits for it.
    Short,
    /// It follows the size of a file.
    Long,
}

/// A job that has ended, and its lane.
type Ended = (Length, JobDone);

type Work = Box<dyn FnOnce() -> JobDone + Send>;

#[derive(Default)]
struct Lane {
    waiting: VecDeque<Work>,
    running: usize,
}

/// The jobs that run or wait.
pub(super) struct PatchJobs {
    short: Lane,
    long: Lane,
    done: (Sender<Ended>, Receiver<Ended>),
    /// The result that ended the worker's sleep.
    pub(super) first: Option<Ended>,
    /// Where a simulation takes the jobs from.
    pub(super) deferred: Option<DeferredJobs>,
}

impl fmt::Debug for PatchJobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PatchJobs").finish_non_exhaustive()
    }
}

impl Default for PatchJobs {
    fn default() -> Self {
        Self {
            short: Lane::default(),
            long: Lane::default(),
            done: bounded(2 * RUNNING_MAX),
            first: None,
            deferred: None,
        }
    }
}

impl PatchJobs {
    fn lane(&mut self, length: Length) -> &mut Lane {
        if length == Length::Short { &mut self.short } else { &mut self.long }
    }

    pub(super) fn results(&self) -> &Receiver<Ended> {
        &self.done.1
    }

    pub(super) fn waiting_long(&self) -> usize {
        self.long.waiting.len()
    }

    pub(super) fn add(&mut self, length: Length, work: impl FnOnce() -> JobDone + Send + 'static) {
        self.lane(length).waiting.push_back(Box::new(work));
        self.start(length);
    }

    fn start(&mut self, length: Length) {
        let (done, lane) = (self.done.0.clone(), self.lane(length));
        if lane.running < RUNNING_MAX
            && let Some(work) = lane.waiting.pop_front()
        {
            lane.running += 1;
            // Nobody takes the result once the worker has ended.
            let job = move || drop(done.send((length, work())));
            match &self.deferred {
                Some(deferred) => drop(deferred.start(job)),
                // Tests have one thread, so that a seed always gives the same run.
                None if cfg!(test) => job(),
                None => drop(Background::start(job)),
            }
        }
    }

    pub(super) fn next_result(&mut self) -> Option<JobDone> {
        let (length, done) = self.first.take().or_else(|| self.done.1.try_recv().ok())?;
        self.lane(length).running -= 1;
        self.start(length);
        Some(done)
    }
}
