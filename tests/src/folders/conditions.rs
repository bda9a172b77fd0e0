//! How hostile the hosts of a seed are.

use std::time::Duration;

use pickbox_store::breaker::HoldRule;

use super::features::{Feature, Features};
use super::host::Host;
use super::people::lock;
use crate::sim::Random;
use pickbox_store::owner::OwnerRule;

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
    pub(super) has_power_cuts: bool,
    /// Whether the cluster begins at the newest level, which has access lists.
    pub(super) is_upgraded: bool,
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
        has_power_cuts: false,
        is_upgraded: false,
        queue: 64,
        watches: usize::MAX,
        stamp_ns: 1,
    };

    pub(super) fn draw(random: &mut Random) -> Self {
        Self {
            users: random.pick(&[0, 0, 2, 10, 40]).unwrap_or(0),
            refusals: random.pick(&[0, 0, 5]).unwrap_or(0),
            kills: random.pick(&[0, 5, 20]).unwrap_or(0),
            lost_messages: random.pick(&[0, 0, 50]).unwrap_or(0),
            rounds: random.pick(&[0, 30, 100]).unwrap_or(0),
            has_power_cuts: random.per_mille(300),
            is_upgraded: random.per_mille(800),
            queue: random.pick(&[8, 16, 64, 64]).unwrap_or(64),
            watches: random.pick(&[usize::MAX, usize::MAX, usize::MAX, 6]).unwrap_or(6),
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
        host.fs.set_notifier_limits(self.queue, self.watches);
        host.fs.set_stamps(Duration::from_nanos(self.stamp_ns));
        let mut between = lock(&host.between);
        (between.users, between.refusals) = (self.users, self.refusals);
        let mut people = lock(&host.people);
        people.features = features.clone();
        (people.is_upgraded, people.lone.uses_lists) = (self.is_upgraded, self.is_upgraded);
    }
}
