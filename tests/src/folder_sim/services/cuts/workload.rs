//! When the store of the service works: from time to time, between two calls of its daemon, and just after a pause.

use std::sync::{Arc, Mutex};

use pickbox_fs::simulated::{Call, FileSystem};
use pickbox_types::cuts::WriteAccess;
use pickbox_types::cuts::open::add_open;

use super::database::Database;
use super::deeds::{self, BURST, Deed, LAND, SPOIL_UPLOAD, Store};
use super::judge::CutJudge;
use super::pauses::Freezer;
use super::timeline::Timeline;
use crate::folder_sim::features::Feature;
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
/// The most steps for which a write stays queued. A step takes at most half a second.
const QUEUED_STEPS_MAX: usize = 40;

#[derive(Debug)]
pub(in crate::folder_sim) struct Workload {
    fs: FileSystem,
    random: Random,
    store: Store,
    database: Option<Database>,
    freezer: Shared<Freezer>,
    timeline: Shared<Timeline>,
    written: Shared<Written>,
    races_left: usize,
    /// The number of pauses when it last ran.
    pauses: u64,
    /// The number of the last state that may have a new hard link.
    linked_at: usize,
    /// For how many more steps a queued write may wait.
    queued_steps: usize,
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
        let mut store = Store::new(fs.clone(), world.random.next());
        store.syncs_data = world.features.has(Feature::UntimedWrites);
        let workload = Arc::new(Mutex::new(Self {
            store,
            database: Database::find(&fs, world.now_us),
            fs,
            random: Random::new(world.random.next()),
            freezer,
            timeline: judge.timeline.clone(),
            written: world.written.clone(),
            races_left: 0,
            pauses: 0,
            linked_at: lock(&judge.timeline).now(),
            queued_steps: 0,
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

    /// The disk works even while the service is idle or paused.
    pub(in crate::folder_sim::services) fn run_disk(&mut self, tally: &mut Tally) {
        if self.store.names_of_queued().is_none() {
            self.queued_steps = self.random.below(QUEUED_STEPS_MAX);
        } else if self.queued_steps > 0 {
            self.queued_steps -= 1;
        } else if self.may_land() {
            self.perform(LAND, tally);
        }
    }

    /// A pause reads each name of a file by itself, so they would differ.
    fn may_land(&self) -> bool {
        self.store
            .names_of_queued()
            .is_some_and(|names| names <= 1 || !lock(&self.freezer).is_frozen())
    }

    pub(in crate::folder_sim) fn before_call(&mut self, call: &Call, tally: &mut Tally) {
        if call.path.starts_with(TOP) && self.may_land() && self.random.per_mille(5) {
            self.perform(LAND, tally);
        }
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
            if self.database.is_some() && self.random.per_mille(500) {
                self.before_change();
                if let Some(Ok(kind)) = self.database.as_mut().map(Database::work) {
                    log::debug!("{kind}");
                    tally.note(kind);
                }
                self.after_change();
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
        let mut open = self.store.open_files();
        for ino in self.database.iter().flat_map(Database::open_inodes) {
            add_open(&mut open, ino, WriteAccess::Writes.into());
        }
        lock(&self.freezer).open = open;
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        self.before_change();
        // The end of a process waits for its queued writes.
        if self.store.land().is_ok() {
            self.after_change();
        }
        lock(&self.freezer).open.clear();
    }
}
