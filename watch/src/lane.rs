//! Queues of directories to be entered.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use pickbox_fs::{Dir, Listing};
use pickbox_types::name::Name;
use pickbox_types::stat::Stat;

use crate::tree::{DirId, Key, Tree};

/// How often to look for a directory that is not where it should be. The event that explains this
/// is queued a moment after the change is visible, and is read before the next try. All tries
/// together take longer than a half of a rename waits.
pub(crate) const TRIES_MAX: u32 = 8;

const _: () = assert!((1 << TRIES_MAX) > crate::moves::HOLD.as_millis());

/// The pause before another try: 1, 2, 4... ms.
pub(crate) fn retry_pause(tries: u32) -> Duration {
    Duration::from_millis(1 << tries.min(TRIES_MAX))
}

/// Why a directory is entered, which decides what happens with its entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum EnterReason {
    /// It is new: its files are read, since the events of their writers may be lost.
    Appeared,
    /// It was moved within the folder and kept its watch: it is listed only if that turns out
    /// wrong.
    MovedWithin,
    /// A walk: names are reported, and files are examined without reading them.
    Walk,
    /// It has no watch: as a walk, but known directories below it are left out.
    Sweep,
}

/// A directory to enter: the folder itself (`None`), or an entry whose directory is held.
#[derive(Clone, Debug)]
pub(crate) struct Job {
    pub(crate) at: Option<Key>,
    pub(crate) why: EnterReason,
    tries: u32,
}

impl Job {
    pub(crate) fn new(at: Option<Key>, why: EnterReason) -> Self {
        Self { at, why, tries: 0 }
    }
}

/// The directory that is being listed; its node is held.
#[derive(Debug)]
pub(crate) struct Current {
    pub(crate) id: DirId,
    pub(crate) dir: Arc<Dir>,
    /// The inode number of the directory.
    pub(crate) ino: u64,
    pub(crate) why: EnterReason,
    pub(crate) listing: Listing,
    pub(crate) names: Vec<Name>,
    /// Files that were examined and are not reported yet.
    pub(crate) looks: Vec<(Name, Stat)>,
}

/// Directories to enter, and the one being listed: only one descriptor is open.
#[derive(Debug, Default)]
pub(crate) struct Lane {
    jobs: VecDeque<Job>,
    pub(crate) current: Option<Box<Current>>,
    /// Jobs whose directory was not found, with the time of the next try.
    later: Vec<(Instant, Job)>,
    /// Directories that could not be listed although they seem to exist.
    pub(crate) failure_count: u64,
}

impl Lane {
    /// Number of known directories that are not fully listed.
    pub(crate) fn len(&self) -> usize {
        self.jobs.len() + self.later.len() + usize::from(self.current.is_some())
    }

    /// Whether there is work now.
    pub(crate) fn has_work(&self) -> bool {
        self.current.is_some() || !self.jobs.is_empty()
    }

    /// When the next waiting job is tried again.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.later.iter().map(|(due, _)| *due).min()
    }

    /// Adds a job; the caller must hold its directory.
    pub(crate) fn push(&mut self, job: Job) {
        self.jobs.push_back(job);
    }

    /// Adds a job in front of all others: going depth first keeps the queue of a walk short.
    pub(crate) fn push_next(&mut self, job: Job) {
        self.jobs.push_front(job);
    }

    /// Moves some jobs to the front, in their order.
    pub(crate) fn bring_forward(&mut self, is_urgent: impl Fn(&Key) -> bool) {
        let jobs = self.jobs.make_contiguous();
        jobs.sort_by_cached_key(|job| !job.at.as_ref().is_some_and(&is_urgent));
    }

    /// The directories below the top that are not fully listed.
    pub(crate) fn unlisted(&self, tree: &Tree) -> impl Iterator<Item = Key> {
        let jobs = self.jobs.iter().chain(self.later.iter().map(|(_, job)| job));
        let current = self.current.as_ref().and_then(|current| tree.key(current.id));
        jobs.filter_map(|job| job.at.clone()).chain(current)
    }

    /// Takes the next job.
    pub(crate) fn pop(&mut self, now: Instant) -> Option<Job> {
        if let Some(at) = self.later.iter().position(|(due, _)| *due <= now) {
            return Some(self.later.swap_remove(at).1);
        }
        self.jobs.pop_front()
    }

    /// Queues a job whose directory was not found for another try. Returns the job after the last
    /// try.
    pub(crate) fn try_later(&mut self, mut job: Job, now: Instant) -> Option<Job> {
        if job.tries >= TRIES_MAX {
            return Some(job);
        }
        let due = now + retry_pause(job.tries);
        job.tries += 1;
        self.later.push((due, job));
        None
    }

    /// As [`Self::try_later`] if the explaining event is queued already. The job stays only until that is read, so that
    /// no flush passes in between.
    pub(crate) fn try_once_more(&mut self, job: Job, now: Instant) -> Option<Job> {
        if job.tries >= TRIES_MAX {
            return Some(job);
        }
        self.later.push((now + retry_pause(0), Job { tries: TRIES_MAX, ..job }));
        None
    }

    /// Adds the jobs of another lane.
    pub(crate) fn append(&mut self, mut newer: Self) {
        self.jobs.append(&mut newer.jobs);
        self.later.append(&mut newer.later);
    }

    /// Drops all jobs and returns the nodes that were held for them.
    pub(crate) fn into_held(self) -> impl Iterator<Item = DirId> {
        let jobs = self.jobs.into_iter().chain(self.later.into_iter().map(|(_, job)| job));
        let above = jobs.filter_map(|job| Some(job.at?.dir));
        above.chain(self.current.map(|current| current.id))
    }
}
