//! The core's clock, which runs slowly while the whole cluster is idle. The real time is an argument.
//!
//! Heartbeats are nearly all that an idle node does. So each node tells the others when it has had nothing else to do
//! for a while, and when that ends. While all are idle, their clocks slow down, and with them both heartbeats and
//! election timeouts. The first request on any node ends that on all, so it meets the usual timeouts. Raft's safety
//! does not depend on clocks: if the nodes disagree, the worst result is an election. A cluster does not rest while a
//! member is offline or has another version.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use pickbox_raft_core::ids::NodeId;
use pickbox_raft_core::time::Time;

/// A node is idle after this time with nothing but heartbeats.
const IDLE_AFTER: Duration = Duration::from_secs(3);
/// How many times slower the clock runs then.
const SLOWDOWN: u32 = 20;

/// The time of one node's core.
#[derive(Debug)]
pub(super) struct IdleClock {
    origin: Instant,
    /// The real time and the core's when the speed last changed.
    anchor: (Instant, Time),
    slowdown: u32,
    last_work: Instant,
    /// What the peers were told last.
    is_idle: bool,
    idle_peers: BTreeSet<NodeId>,
}

impl IdleClock {
    pub(super) fn new(origin: Instant) -> Self {
        let (anchor, idle_peers) = ((origin, Time::default()), BTreeSet::new());
        Self { origin, anchor, slowdown: 1, last_work: origin, is_idle: false, idle_peers }
    }

    /// The core's time.
    pub(super) fn at(&self, now: Instant) -> Time {
        let (real, core) = self.anchor;
        core.after(now.saturating_duration_since(real) / self.slowdown)
    }

    /// Whether the core's time falls behind the real one.
    pub(super) fn is_slow(&self) -> bool {
        self.slowdown > 1
    }

    /// How far it has fallen behind.
    pub(super) fn rested(&self, now: Instant) -> Duration {
        let passed = self.at(now).since(Time::default());
        now.saturating_duration_since(self.origin).saturating_sub(passed)
    }

    /// The real time until a deadline of the core.
    pub(super) fn until(&self, deadline: Time, now: Instant) -> Duration {
        deadline.since(self.at(now)).saturating_mul(self.slowdown)
    }

    /// This node had something to do, or cannot rest because a leader or a member is missing.
    pub(super) fn worked(&mut self, now: Instant) {
        self.last_work = now;
    }

    /// A peer says that it is idle.
    pub(super) fn peer_is_idle(&mut self, peer: NodeId) {
        self.idle_peers.insert(peer);
    }

    /// A peer has work, or a connection with it is new. This node then says again when it is idle, so a lost
    /// message is made up for.
    pub(super) fn peer_is_busy(&mut self, peer: NodeId, now: Instant) {
        self.idle_peers.remove(&peer);
        self.worked(now);
    }

    /// Sets the speed. Returns whether this node is idle, if the peers have to hear of that.
    pub(super) fn update(
        &mut self,
        mut peers: impl Iterator<Item = NodeId>,
        now: Instant,
    ) -> Option<bool> {
        let is_idle = now >= self.last_work + IDLE_AFTER;
        let are_all_idle = is_idle && peers.all(|peer| self.idle_peers.contains(&peer));
        let slowdown = if are_all_idle { SLOWDOWN } else { 1 };
        if slowdown != self.slowdown {
            (self.anchor, self.slowdown) = ((now, self.at(now)), slowdown);
        }
        (std::mem::replace(&mut self.is_idle, is_idle) != is_idle).then_some(is_idle)
    }
}

#[cfg(test)]
mod tests {
    use pickbox_support::clock;
    use proptest::prelude::*;

    use super::*;

    const STEP: Duration = Duration::from_millis(100);

    /// Lets three nodes exchange their news until there is none.
    fn exchange(clocks: &mut [IdleClock; 3], now: Instant) {
        let id = |at: usize| NodeId::new(u64::try_from(at).unwrap() + 1);
        for (turn, at) in (0..3).cycle().take(9).enumerate() {
            let others = [(at + 1) % 3, (at + 2) % 3];
            let Some(is_idle) = clocks[at].update(others.into_iter().map(id), now) else {
                continue;
            };
            assert!(turn < 6, "the nodes wake each other without end");
            for other in others {
                if is_idle {
                    clocks[other].peer_is_idle(id(at));
                } else {
                    clocks[other].peer_is_busy(id(at), now);
                }
            }
        }
    }

    proptest! {
        #[test]
        fn the_clocks_are_slow_together_and_only_without_work(
            work in prop::collection::vec((0..3_usize, 1..70_u32), 1..8),
        ) {
            let mut now = clock::now();
            let mut clocks = [now; 3].map(IdleClock::new);
            for (node, steps) in work {
                clocks[node].worked(now);
                for step in 0..steps {
                    let before = clocks[0].at(now);
                    exchange(&mut clocks, now);
                    let passed = if STEP * step < IDLE_AFTER { STEP } else { STEP / SLOWDOWN };
                    for clock in &clocks {
                        prop_assert_eq!(clock.at(now + STEP), before.after(passed));
                        prop_assert_eq!(clock.rested(now + STEP) + passed, clock.rested(now) + STEP);
                        prop_assert_eq!(clock.until(before.after(passed), now), STEP);
                    }
                    now += STEP;
                }
            }
        }
    }
}
