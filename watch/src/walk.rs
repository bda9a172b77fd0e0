//! Walks list the folder: at the start, after lost events, on request, and regularly for
//! directories without a watch. There is one walk at a time, in small steps, with longer pauses the
//! more often walks are needed. A new walk covers all subtrees that are waiting.
//!
//! A *scan* is a regular walk of everything without a known reason: writes through `mmap` change
//! the modification time and raise no event (traps T7, T22, fault 59). Nobody waits for a scan, so
//! it does not count as pending work, and a walk with a reason interrupts it.

mod steps;

use std::time::{Duration, Instant};

use pickbox_types::name::RelPath;

use crate::lane::Lane;

/// Pause after a walk. It doubles up to the longest while walks follow each other, since a walk
/// that causes overflows must not repeat without end.
pub(crate) const PAUSE_MIN: Duration = Duration::from_millis(100);
pub(crate) const PAUSE_MAX: Duration = Duration::from_secs(10);
/// After this time without a walk the pause is short again.
const QUIET_PERIOD: Duration = Duration::from_mins(1);
/// Interval between two listings of directories without a watch.
pub(crate) const SWEEP_EVERY: Duration = Duration::from_secs(30);
/// If a file was written through a name that disappeared before it was examined, all directories
/// are listed in a folder with up to this many; in a larger one only the directory of that name.
const DOUBTED_MAX: usize = 100;
/// Most subtrees waiting for a walk; beyond that everything is walked.
const WAITING_MAX: usize = 1024;
/// A walk pauses while this many marks are not yet reported.
pub(crate) const WALK_MARKS_MAX: usize = 4096;

const _: () = assert!(PAUSE_MIN.as_millis() < PAUSE_MAX.as_millis());
const _: () = assert!(WALK_MARKS_MAX < crate::dirty::MARKS_MAX);

/// The current walk.
#[derive(Debug)]
struct Walk {
    /// The subtrees that it covers; empty for a sweep.
    tops: Vec<RelPath>,
    purpose: Purpose,
    lane: Lane,
    /// Set when everything is listed. The walk ends when all marks up to this id are reported.
    listed_at: Option<u64>,
}

impl Walk {
    fn new(tops: Vec<RelPath>, purpose: Purpose, lane: Lane) -> Self {
        Self { tops, purpose, lane, listed_at: None }
    }

    fn is_of_everything(&self) -> bool {
        self.tops.iter().any(RelPath::is_root)
    }
}

/// The reason for a walk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// Something may have been missed, or the store asked for it.
    Needed,
    /// Some directories have no watch.
    Sweep,
    /// Some changes raise no event.
    Scan,
}

/// The current walk and the waiting ones.
#[derive(Debug)]
pub(crate) struct Walks {
    running: Option<Walk>,
    waiting: Vec<RelPath>,
    not_before: Instant,
    pause: Duration,
    last_start: Instant,
    last_end: Instant,
    next_sweep: Instant,
    /// Whether a flush waits for the next sweep.
    sweep_awaited: bool,
    /// The number of sweeps that have begun.
    sweeps: u64,
    /// Longest interval between two scans.
    scan_every: Option<Duration>,
    next_scan: Option<Instant>,
    /// Counts the walks of everything.
    generation: u64,
}

impl Walks {
    pub(crate) fn new(scan_every: Option<Duration>, now: Instant) -> Self {
        Self {
            scan_every,
            next_scan: scan_every.map(|every| now + early(every)),
            running: None,
            waiting: Vec::new(),
            not_before: now,
            pause: PAUSE_MIN,
            last_start: now,
            last_end: now,
            next_sweep: now + SWEEP_EVERY,
            sweep_awaited: false,
            sweeps: 0,
            generation: 0,
        }
    }

    /// Requests a walk of a subtree, unless a waiting walk covers it.
    pub(crate) fn request(&mut self, top: RelPath) {
        if self.waiting.iter().any(|waiting| top.is_within(waiting)) {
            return;
        }
        self.waiting.retain(|waiting| !waiting.is_within(&top));
        self.waiting.push(top);
        if self.waiting.len() > WAITING_MAX {
            self.waiting = vec![RelPath::root()];
        }
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Walks everything in place of the waiting subtrees, whose paths may lead nowhere now.
    pub(crate) fn widen_waiting(&mut self) {
        if self.has_waiting() {
            self.request(RelPath::root());
        }
    }

    /// Shortens the pause to the time that the last walk took, because a flush waits. Renamed
    /// directories often need one more walk after the one that the flush began.
    pub(crate) fn hurry(&mut self) {
        let pause = self.last_end.saturating_duration_since(self.last_start).min(PAUSE_MIN);
        self.not_before = self.not_before.min(self.last_end + pause);
    }

    /// Whether a walk is running.
    pub(crate) fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// If the running walk has listed everything: a number above the marks for which it still waits.
    pub(crate) fn listed_at(&self) -> Option<u64> {
        self.running.as_ref()?.listed_at
    }

    /// Number of running and waiting walks, without scans.
    pub(crate) fn count(&self) -> usize {
        let needed = self.running.is_some() && !self.is_scanning();
        self.waiting.len() + usize::from(needed) + usize::from(self.sweep_awaited)
    }

    /// The number that the next sweep will have.
    pub(crate) fn next_sweep_number(&self) -> u64 {
        self.sweeps + 1
    }

    /// Whether the sweep with this number has ended, and only later sweeps and scans are left.
    fn is_past_sweep(&self, number: u64) -> bool {
        let purpose = self.running.as_ref().map(|walk| walk.purpose);
        let ended = self.sweeps - u64::from(purpose == Some(Purpose::Sweep));
        ended >= number && self.waiting.is_empty() && purpose != Some(Purpose::Needed)
    }

    /// Whether a running or waiting walk covers everything because something may have been missed.
    pub(crate) fn seeks_everything(&self) -> bool {
        let running = self.running.as_ref().filter(|walk| walk.purpose == Purpose::Needed);
        running.is_some_and(Walk::is_of_everything) || self.waiting.iter().any(RelPath::is_root)
    }

    /// Whether a running or waiting walk is to find something that was missed in or above a directory.
    pub(crate) fn seeks_at(&self, directory: &RelPath) -> bool {
        let running = self.running.iter().filter(|walk| walk.purpose == Purpose::Needed);
        running.flat_map(|walk| &walk.tops).chain(&self.waiting).any(|top| top.overlaps(directory))
    }

    fn is_scanning(&self) -> bool {
        self.running.as_ref().is_some_and(|walk| walk.purpose == Purpose::Scan)
    }

    /// Longest interval between two scans.
    pub(crate) fn scan_every(&self) -> Option<Duration> {
        self.scan_every
    }

    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    /// When the next walk may start, or the current one continue.
    pub(crate) fn next_due(&self, has_unwatched: bool) -> Option<Instant> {
        let waiting = (!self.waiting.is_empty()).then_some(self.not_before);
        match &self.running {
            Some(Walk { purpose: Purpose::Scan, lane, .. }) => {
                lane.next_due().into_iter().chain(waiting).min()
            }
            Some(walk) => walk.lane.next_due(),
            None => {
                let sweep = has_unwatched.then_some(self.next_sweep);
                [waiting, sweep, self.next_scan].into_iter().flatten().min()
            }
        }
    }

    /// Whether the running walk has directories left to list.
    pub(crate) fn has_work(&self) -> bool {
        self.running.as_ref().is_some_and(|walk| {
            walk.listed_at.is_none() && (walk.lane.has_work() || walk.lane.len() == 0)
        })
    }

    /// Takes the waiting subtrees, if a walk may start now.
    fn take_waiting(&mut self, now: Instant) -> Vec<RelPath> {
        let is_busy = self.running.is_some() && !self.is_scanning();
        if is_busy || self.waiting.is_empty() || now < self.not_before {
            return Vec::new();
        }
        if now > self.last_end + QUIET_PERIOD {
            self.pause = PAUSE_MIN;
        }
        self.last_start = now;
        std::mem::take(&mut self.waiting)
    }

    /// Everything was walked, so the next scan can wait.
    fn looked_at_all(&mut self, now: Instant) {
        self.next_scan = self.scan_every.map(|every| now + early(every));
    }

    fn ended(&mut self, now: Instant) {
        self.last_end = now;
        self.not_before = now + self.pause;
        self.pause = self.pause.saturating_mul(2).min(PAUSE_MAX);
    }
}

/// The time until a scan that must end within `every`: up to a fifth shorter, so that nodes that
/// were started together do not scan together. The last digits of the clock are random enough for
/// that.
fn early(every: Duration) -> Duration {
    let percent = pickbox_support::clock::wall().subsec_micros() % 20;
    every.saturating_mul(100 - percent - 1) / 100
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flush_does_not_wait_for_a_long_pause() {
        let (start, took) = (pickbox_support::clock::now(), Duration::from_millis(3));
        let (mut walks, now) = (Walks::new(None, start), start + took);
        (0..10).for_each(|_| walks.ended(now));
        walks.request(RelPath::root());
        assert_eq!(walks.next_due(false), Some(now + PAUSE_MAX));
        walks.hurry();
        assert_eq!(walks.next_due(false), Some(now + took));
    }
}
