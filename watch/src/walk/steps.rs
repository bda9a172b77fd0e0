//! The steps of a walk.

use std::collections::BTreeSet;
use std::time::Instant;

use log::{info, warn};
use pickbox_types::name::RelPath;
use pickbox_types::observation::{Hint, Sighting};

use super::{DOUBTED_MAX, Purpose, SWEEP_EVERY, WALK_MARKS_MAX, Walk};
use crate::dirty::NameEvent;
use crate::lane::{EnterReason, Job, Lane};
use crate::tree::{DirId, Key};
use crate::watcher::Watcher;

impl Watcher {
    /// Continues the current walk or starts one. Returns whether there was work.
    pub(crate) fn step_walk(&mut self, entries_max: usize, now: Instant) -> bool {
        self.begin_walk(now);
        if self.dirty.owed_count() >= WALK_MARKS_MAX {
            return false;
        }
        let Some(mut walk) = self.walks.running.take() else { return false };
        let worked = walk.listed_at.is_none() && self.step_lane(&mut walk.lane, entries_max, now);
        if walk.listed_at.is_none() && walk.lane.len() == 0 {
            if walk.is_of_everything() && walk.lane.failure_count == 0 {
                self.forget_unseen();
            }
            walk.listed_at = Some(self.dirty.next_id());
        }
        self.walks.running = Some(walk);
        self.end_walk(now);
        worked
    }

    fn begin_walk(&mut self, now: Instant) {
        self.walks.sweep_awaited &= self.has_to_sweep();
        let tops = self.walks.take_waiting(now);
        if !tops.is_empty() {
            self.abandon_scan();
            self.begin(tops, Purpose::Needed, now);
            return;
        }
        let sweeps_now = self.walks.sweep_awaited && now >= self.walks.next_sweep;
        if sweeps_now && self.walks.is_scanning() {
            self.abandon_scan();
        }
        if self.walks.running.is_some() {
            return;
        }
        if self.has_to_sweep() && now >= self.walks.next_sweep {
            self.walks.next_sweep = now + SWEEP_EVERY;
            self.walks.sweep_awaited = false;
            self.walks.sweeps += 1;
            let lane = self.lane_to_sweep();
            self.walks.running = Some(Walk::new(Vec::new(), Purpose::Sweep, lane));
        } else if self.walks.next_scan.is_some_and(|next| now >= next) {
            self.begin(vec![RelPath::root()], Purpose::Scan, now);
        }
    }

    fn begin(&mut self, tops: Vec<RelPath>, purpose: Purpose, now: Instant) {
        let lane = self.lane_from(&tops, now);
        let walk = Walk::new(tops, purpose, lane);
        if walk.is_of_everything() {
            self.walks.generation += 1;
            self.notices.forget_mounts();
        }
        self.outbox.extend(walk.tops.iter().cloned().map(Sighting::WalkStarted));
        self.walks.running = Some(walk);
    }

    /// Ends a scan for another walk. It starts again at its next time.
    fn abandon_scan(&mut self) {
        for held in self.walks.running.take().into_iter().flat_map(|walk| walk.lane.into_held()) {
            self.tree.release(held);
        }
    }

    /// Prepares for a flush: waiting subtrees are walked without a pause, and directories without a
    /// watch are listed as soon as no walk runs, since no event reports writes there.
    pub(crate) fn walk_soon(&mut self, now: Instant) {
        self.walks.not_before = now;
        if self.has_to_sweep() {
            (self.walks.next_sweep, self.walks.sweep_awaited) = (now, true);
        }
    }

    /// A lane for these subtrees, or for everything if the node of one of them is not known.
    fn lane_from(&mut self, tops: &[RelPath], now: Instant) -> Lane {
        let mut lane = Lane::default();
        let keys: Vec<_> = tops.iter().map(|top| self.keys_of(top)).collect();
        if keys.iter().any(Vec::is_empty) {
            lane.push(Job::new(None, EnterReason::Walk));
            return lane;
        }
        for key in keys.into_iter().flatten().collect::<BTreeSet<_>>() {
            self.mark_unseen(&key);
            self.note(&key, NameEvent::Found(Hint::SCANNED), now);
            self.tree.hold(key.dir);
            lane.push(Job::new(Some(key), EnterReason::Walk));
        }
        lane
    }

    /// Has each directory of a subtree listed at its new place if it is renamed before the walk reaches it.
    fn mark_unseen(&mut self, top: &Key) {
        let Some(top) = self.tree.child(top.dir, &top.name) else { return };
        for id in self.tree.subtree(top) {
            if let Some(node) = self.tree.get_mut(id) {
                node.seen = 0;
            }
        }
    }

    /// The entry at a path now, and those of the directories that had the path when the walk was requested.
    fn keys_of(&self, path: &RelPath) -> Vec<Key> {
        let moved = self.old_paths.find(&self.tree, path).filter_map(|id| self.tree.key(id));
        self.key_of(path).into_iter().chain(moved).collect()
    }

    fn key_of(&self, path: &RelPath) -> Option<Key> {
        let (parent, name) = path.split()?;
        Some(Key { dir: self.tree.find(self.root()?, &parent)?, name })
    }

    /// Whether there are directories where files may change without an event.
    pub(crate) fn has_to_sweep(&self) -> bool {
        !self.unwatched.is_empty() || !self.doubted.is_empty()
    }

    /// Has the part of a sweep listed that concerns one directory. A sweep itself would wait for the marks of all others.
    pub(crate) fn sweep_at(&mut self, directory: &RelPath) {
        let top = self.root().and_then(|root| self.tree.find(root, directory));
        let is_below = |id: &DirId| top.is_some_and(|top| self.tree.is_within(*id, top));
        let mut doubted: BTreeSet<_> = self.doubted.extract_if(.., is_below).collect();
        if !doubted.is_empty() && self.tree.linked_count() <= DOUBTED_MAX {
            doubted.extend(self.tree.linked().map(|(id, _)| id));
            // The next sweep lists the rest.
            self.doubted.extend(self.root());
        }
        let running = self.walks.running.iter().filter(|walk| walk.purpose == Purpose::Sweep);
        let begun = running.flat_map(|walk| walk.lane.unlisted(&self.tree));
        let keys = self.unwatched.union(&doubted).filter_map(|id| self.tree.key(*id)).chain(begun);
        for key in keys.filter(|key| self.concerns(key, directory)).collect::<BTreeSet<_>>() {
            self.push_fresh(key, EnterReason::Sweep);
        }
    }

    fn lane_to_sweep(&mut self) -> Lane {
        let mut lane = Lane::default();
        let mut doubted = std::mem::take(&mut self.doubted);
        if !doubted.is_empty() && self.tree.linked_count() <= DOUBTED_MAX {
            // The file's other name may be in any of them.
            doubted.extend(self.tree.linked().map(|(id, _)| id));
        }
        if self.root().is_some_and(|root| doubted.contains(&root)) {
            lane.push(Job::new(None, EnterReason::Sweep));
        }
        let all = self.unwatched.union(&doubted);
        let keys: Vec<_> = all.filter_map(|&id| self.tree.key(id)).collect();
        for key in keys {
            self.tree.hold(key.dir);
            lane.push(Job::new(Some(key), EnterReason::Sweep));
        }
        lane
    }

    /// Ends a walk when everything it found is reported, so the store may conclude which files are
    /// missing.
    fn end_walk(&mut self, now: Instant) {
        let Some(listed_at) = self.walks.running.as_ref().and_then(|walk| walk.listed_at) else {
            return;
        };
        if !self.dirty.is_settled_before(listed_at) {
            return;
        }
        let Some(walk) = self.walks.running.take() else { return };
        self.say_unwatched();
        if walk.purpose == Purpose::Needed {
            self.walks.ended(now);
        }
        if walk.is_of_everything() {
            self.walks.looked_at_all(now);
        }
        let complete = walk.lane.failure_count == 0;
        for top in walk.tops {
            if !complete {
                warn!(
                    "the scan of '{top}' is incomplete: {} directories could not be read",
                    walk.lane.failure_count
                );
            }
            self.outbox.push_back(Sighting::WalkDone { top, complete });
        }
    }

    /// Handles directories that a walk of everything did not meet. They are gone, or were moved
    /// during the walk to a part that it had passed; those are listed again.
    fn forget_unseen(&mut self) {
        let generation = self.walks.generation;
        let root = self.root();
        let unseen: BTreeSet<DirId> = self
            .tree
            .linked()
            .filter(|(id, node)| node.seen < generation && Some(*id) != root)
            .map(|(id, _)| id)
            .collect();
        for &id in &unseen {
            // A previous one may have removed it too.
            let Some(key) = self.tree.key(id) else { continue };
            if self.reach(id).is_err() {
                self.forget(id);
            } else if !unseen.contains(&key.dir) {
                // This lists everything below it too.
                self.push_fresh(key, EnterReason::Appeared);
            }
        }
    }

    /// Whether no walk is needed and all new directories are listed.
    pub(crate) fn is_walked(&self) -> bool {
        self.fresh.len() == 0 && self.walks.count() == 0
    }

    /// The same for a barrier that needs this sweep. It does not wait for those of later flushes, which may never end.
    pub(crate) fn is_walked_up_to(&self, sweep: u64) -> bool {
        self.is_walked() || self.fresh.len() == 0 && self.walks.is_past_sweep(sweep)
    }

    /// Logs when some directories have no watch, and when all have one again. Called after a walk,
    /// when the number is known.
    fn say_unwatched(&mut self) {
        let lacks = !self.unwatched.is_empty();
        if !self.notices.lacks_watches(lacks) {
            return;
        }
        if lacks {
            warn!(
                "event=watch_limit unwatched={} text=\"{}\"",
                self.unwatched.len(),
                self.budget()
            );
        } else {
            info!("event=watch_limit unwatched=0 text=\"every directory is watched\"");
        }
    }
}
