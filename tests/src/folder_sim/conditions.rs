//! How hostile the hosts of a seed are.

use std::time::Duration;

use pickbox_store::agreed::level;
use pickbox_types::breaker::HoldRule;
use pickbox_types::level::Level;
use pickbox_types::owner::OwnerRule;

use super::features::{Feature, Features};
use super::host::Host;
use super::people::lock;
use crate::raft_sim::Random;

/// Of a thousand seeds, so many draw a released level. They begin there if it still replicates files.
const FORMER_LEVEL: u64 = 320;

/// What a run counts for the level at which it begins.
pub(super) const KINDS: [&str; 2] =
    ["a start at the newest level", "a start before finish-upgrade"];

/// The conditions of all hosts of a world. Chances are per thousand.
#[derive(Clone, Copy, Debug)]
pub(super) struct Conditions {
    /// The chance that a user acts before a system call.
    users: u64,
    /// The chance that a system call is refused.
    refusals: u64,
    /// The chance that a step ends a daemon.
    pub(super) kills: u64,
    /// The chance that a message between engines is lost without an error.
    pub(super) lost_messages: u64,
    /// The chance that in a step all daemons catch up, except for a part that is slow.
    pub(super) rounds: u64,
    /// The level at which the cluster begins.
    pub(super) level: Level,
    /// Events that inotify queues.
    queue: usize,
    /// Directories that inotify watches.
    watches: usize,
    /// The resolution of file times.
    stamp_ns: u64,
}

impl Conditions {
    /// Nothing happens by chance.
    pub(super) const CALM: Self = Self {
        users: 0,
        refusals: 0,
        kills: 0,
        lost_messages: 0,
        rounds: 0,
        level: level::NEWEST,
        queue: 64,
        watches: usize::MAX,
        stamp_ns: 1,
    };

    pub(super) fn draw(random: &mut Random, features: &Features) -> Self {
        let editions = &level::EDITIONS[..level::EDITIONS.len() - 1];
        let former = random.pick(editions).map_or(Level::FIRST, |edition| edition.level);
        let is_former = random.per_mille(FORMER_LEVEL) && former >= level::OLDEST_LIVE;
        let level = if is_former { former } else { level::NEWEST };
        let has_kills = features.has(Feature::Kills) || features.has(Feature::PowerCuts);
        Self {
            users: random.pick(&[0, 0, 2, 10, 40]).unwrap_or(0),
            refusals: if features.has(Feature::Refusals) { 5 } else { 0 },
            kills: if has_kills { random.pick(&[5, 20]).unwrap_or(5) } else { 0 },
            lost_messages: if features.has(Feature::LostMessages) { 50 } else { 0 },
            rounds: random.pick(&[0, 30, 100]).unwrap_or(0),
            level,
            queue: random.pick(&[8, 16, 64, 64]).unwrap_or(64),
            watches: if features.has(Feature::FewWatches) { 6 } else { usize::MAX },
            stamp_ns: random.pick(&[1, 1, 4_000_000]).unwrap_or(1),
        }
    }

    /// Whether some directories have no watch, and are listed now and then.
    pub(super) fn lacks_watches(&self) -> bool {
        self.watches < usize::MAX
    }

    /// Whether only a full scan finds some changes: those that have no event, and leave the change time as it was.
    pub(super) fn needs_scan(&self) -> bool {
        self.lacks_watches() && self.stamp_ns > 1
    }

    pub(super) fn apply(&self, host: &mut Host, features: &Features) {
        if features.has(Feature::Holds) {
            host.holds = HoldRule::Above { files: 2, percent: 5 };
        }
        if features.has(Feature::Owners) {
            host.owners = OwnerRule::Keep;
        }
        if features.has(Feature::Accounts) {
            host.set_accounts(&super::accounts::COMMON);
        }
        host.fs.set_notifier_limits(self.queue, self.watches);
        host.fs.set_stamps(Duration::from_nanos(self.stamp_ns));
        if features.has(Feature::SeparateDisks) {
            // Each host has this directory from its beginning.
            let _ = host.fs.set_system_disk("state", super::old_disks::is_on_system_disk);
            host.fs.allow_short_files();
        }
        if features.has_reboots() {
            host.fs.show_uptime();
        }
        let mut between = lock(&host.between);
        (between.users, between.refusals) = (self.users, self.refusals);
        lock(&host.people).features = features.clone();
    }
}
