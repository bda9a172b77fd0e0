//! Counters and times since the start. No decision depends on them.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use pickbox_raft_core::event::{RoleChange, RoleName};
use pickbox_raft_core::ids::{Index, NodeId};
use pickbox_support::histogram::Histogram;

use crate::wal::WalCounters;

/// Number of changes that are timed at once until all members have them. While a member is away, no
/// further ones are timed.
const TRACKED_MAX: usize = 256;

/// Counts and times.
#[derive(Debug, Default)]
pub(super) struct Metrics {
    /// The log writer's counters.
    pub(super) wal: WalCounters,
    /// Time until each batch of the log was durable.
    pub(super) syncs: Histogram,
    /// Time from this leader's log until an entry is in the folders of all members.
    pub(super) everywhere: Histogram,
    /// Elections that this node began.
    pub(super) elections: u64,
    /// Changes of the leader.
    pub(super) leader_changes: u64,
    /// Times that the log ran out of disk space.
    pub(super) log_full: u64,
    /// Whether it still waits for space.
    pub(super) is_log_full: bool,
    leader: Option<NodeId>,
    /// The newest entry since this node became leader.
    newest: Option<Index>,
    tracked: VecDeque<(Index, Instant)>,
}

impl Metrics {
    /// A batch is durable.
    pub(super) fn synced(&mut self, wal: WalCounters, took: Duration) {
        self.wal = wal;
        self.is_log_full = false;
        self.syncs.record(took);
    }

    /// This node's role or leader has changed.
    pub(super) fn role(&mut self, change: &RoleChange) {
        self.elections += u64::from(change.role == RoleName::PreCandidate);
        if change.leader.is_some() && change.leader != self.leader {
            self.leader = change.leader;
            self.leader_changes += 1;
        }
    }

    /// Times the entries that this node appends as leader. `last` is the newest entry; all members
    /// have placed the entries up to `placed`, which they report ten times a second.
    pub(super) fn track(&mut self, last: Index, placed: impl FnOnce() -> Index, now: Instant) {
        let newest = self.newest.replace(last);
        if newest.is_some_and(|newest| newest < last) && self.tracked.len() < TRACKED_MAX {
            self.tracked.push_back((last, now));
        }
        if self.tracked.is_empty() {
            return;
        }
        let placed = placed();
        while let Some((_, since)) = self.tracked.pop_front_if(|(index, _)| *index <= placed) {
            self.everywhere.record(now.saturating_duration_since(since));
        }
    }

    /// This node does not lead.
    pub(super) fn stop_tracking(&mut self) {
        self.newest = None;
        self.tracked.clear();
    }
}

#[cfg(test)]
mod tests {
    use pickbox_support::clock;

    use super::*;

    fn count(histogram: &Histogram) -> u64 {
        histogram.counts().iter().sum()
    }

    #[test]
    fn a_change_is_followed_until_all_have_placed_it() {
        let (mut metrics, start) = (Metrics::default(), clock::now());
        let mut track = |last, placed, after_ms| {
            let now = start + Duration::from_millis(after_ms);
            metrics.track(Index::new(last), || Index::new(placed), now);
            metrics.everywhere
        };
        track(5, 5, 0);
        track(6, 5, 10);
        let before = track(8, 5, 20);
        assert_eq!(count(&before), 0);
        let between = track(8, 7, 30);
        assert_eq!((count(&between), between.sum()), (1, Duration::from_millis(20)));
        let after = track(8, 8, 60);
        assert_eq!((count(&after), after.sum()), (2, Duration::from_millis(60)));
    }

    #[test]
    fn what_is_followed_is_bounded_and_over_with_leadership() {
        let (mut metrics, now) = (Metrics::default(), clock::now());
        for last in 0..1000 {
            metrics.track(Index::new(last), Index::default, now);
        }
        assert_eq!(metrics.tracked.len(), TRACKED_MAX);
        metrics.stop_tracking();
        metrics.track(Index::new(1000), || Index::new(1000), now);
        assert_eq!(count(&metrics.everywhere), 0);
    }
}
