//! When the store of the service works: from time to time, between two calls of its daemon, and just after a pause.

use std::sync::{Arc, Mutex};

use pickbox_store::folder::simulated::{Call, FileSystem};

use super::deeds::{self, BURST, Deed, SPOIL_UPLOAD, Store};
use super::judge::CutJudge;
use super::pauses::Freezer;
use super::timeline::Timeline;
use crate::folder_sim::people::{Shared, Written, lock};
use crate::folder_sim::services::TOP;
use crate::folder_sim::tally::Tally;
use crate::folder_sim::world::World;
use crate::raft_sim::Random;

/// The directory of the store, within that of the service.
pub(in crate::folder_sim::services) const STORE: &str = "store";
/// The most deeds in a row.
const DEEDS_MAX: usize = 6;
/// The most races with the daemon after a step. Each causes more calls, so they need a limit.
const RACES_MAX: usize = 3;

#[derive(Debug)]
pub(in crate::folder_sim) struct Workload {
    fs: FileSystem,
    random: Random,
    store: Store,
    freezer: Shared<Freezer>,
    timeline: Shared<Timeline>,
    written: Shared<Written>,
    races_left: usize,
    /// The number of pauses when it last ran.
    pauses: u64,
    /// The number of the last state that may have a new hard link.
    linked_at: usize,
}

impl Workload {
    /// It runs on a host until it is dropped.
    pub(in crate::folder_sim::services) fn start(
        world: &mut World,
        at: usize,
        freezer: Shared<Freezer>,
        judge: &CutJudge,
    ) -> Shared<Self> {
        let fs = world.hosts[at].fs.clone();
        let workload = Arc::new(Mutex::new(Self {
            store: Store::new(fs.clone(), world.random.next()),
            fs,
            random: Random::new(world.random.next()),
            freezer,
            timeline: judge.timeline.clone(),
            written: world.written.clone(),
            races_left: 0,
            pauses: 0,
            linked_at: lock(&judge.timeline).now(),
        }));
        lock(&world.hosts[at].between).workload = Arc::downgrade(&workload);
        workload
    }

    pub(in crate::folder_sim::services) fn step(&mut self, tally: &mut Tally) {
        if self.random.per_mille(200) {
            self.races_left = self.random.below(RACES_MAX + 1);
            self.work(tally);
        } else if self.random.per_mille(10) {
            log::debug!("the kernel writes back");
            self.fs.write_back();
        }
    }

    pub(in crate::folder_sim) fn before_call(&mut self, call: &Call, tally: &mut Tally) {
        let pauses = {
            let mut freezer = lock(&self.freezer);
            freezer.note_call();
            if freezer.is_frozen() {
                return;
            }
            freezer.pauses()
        };
        let has_resumed = std::mem::replace(&mut self.pauses, pauses) != pauses;
        let chance = match &call.path {
            _ if has_resumed => 500,
            path if path.starts_with(TOP) || path.starts_with("state/staging") => 15,
            _ => 0,
        };
        if self.races_left > 0 && self.random.per_mille(chance) {
            self.races_left -= 1;
            log::debug!("the store works before {} {}", call.what, call.path);
            if has_resumed {
                self.perform(SPOIL_UPLOAD, tally);
            }
            self.work(tally);
        }
    }

    pub(super) fn burst(&mut self, tally: &mut Tally) {
        self.perform(BURST, tally);
    }

    fn work(&mut self, tally: &mut Tally) {
        for _ in 0..=self.random.below(DEEDS_MAX) {
            if let Some(deed) = deeds::draw(&mut self.random) {
                self.perform(deed, tally);
            }
        }
    }

    fn perform(&mut self, deed: Deed, tally: &mut Tally) {
        self.before_change();
        let links = self.store.links;
        self.store.are_links_sent = lock(&self.timeline).sent >= self.linked_at;
        if (deed.run)(&mut self.store).is_ok() {
            log::debug!("{}", deed.kind);
            tally.note(deed.kind);
        }
        self.after_change();
        if self.store.links != links {
            self.linked_at = lock(&self.timeline).now();
        }
    }

    pub(in crate::folder_sim::services) fn before_change(&self) {
        lock(&self.timeline).compare(&self.fs);
    }

    pub(in crate::folder_sim::services) fn after_change(&self) {
        let mut timeline = lock(&self.timeline);
        timeline.note(&self.fs);
        lock(&self.written).finished.extend(timeline.present().contents());
        lock(&self.freezer).open = self.store.open_inodes();
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        lock(&self.timeline).compare(&self.fs);
        lock(&self.freezer).open.clear();
    }
}
