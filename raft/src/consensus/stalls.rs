//! Finds members that lack entries and get no further. The time is an argument.
//!
//! Such a member may not know that it is behind, so the leader decides. A long entry on a slow link and the transfer of
//! a state are progress that the leader cannot see, so the member reports those.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use pickbox_raft_core::ids::{Index, NodeId};

use crate::api::{Stall, StallCause};

/// A member is stalled after this time without progress.
const STALLED_AFTER: Duration = Duration::from_secs(10);
/// A member without a connection for this long is offline. A broken connection is dialed again sooner.
const OFFLINE_AFTER: Duration = Duration::from_secs(3);
/// The shortest time between two reports of a member that it is receiving.
const REPORT_EVERY: Duration = Duration::from_secs(1);
/// Bytes that count as progress with a state. Requests for the status use the same connections, and stay below this.
const STATE_STEP_BYTES: u64 = 16 * 1024;

/// What the leader knows of a member that lacks entries.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) matched: Index,
    pub(super) is_connected: bool,
}

/// The time that a member has spent at one entry, while the leader had later ones.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lag {
    matched: Index,
    since: Instant,
    down_since: Option<Instant>,
    has_reconnected: bool,
    was_offline: bool,
}

impl Lag {
    pub(super) fn new(matched: Index, now: Instant) -> Self {
        Self { matched, since: now, down_since: None, has_reconnected: false, was_offline: false }
    }

    pub(super) fn observe(&mut self, sample: Sample, now: Instant) {
        if sample.matched > self.matched {
            *self = Self::new(sample.matched, now);
        }
        if !sample.is_connected {
            self.down_since.get_or_insert(now);
        } else if let Some(down_since) = self.down_since.take() {
            self.has_reconnected = true;
            // A member that returns gets time to begin, but only once: a flapping link must not hide a stall.
            if !self.was_offline && now >= down_since + OFFLINE_AFTER {
                *self = Self { was_offline: true, ..Self::new(self.matched, now) };
            }
        }
    }

    pub(super) fn stall(&self, now: Instant) -> Option<Stall> {
        let lasted = now.saturating_duration_since(self.since);
        let cause = match self.down_since {
            Some(since) if now >= since + OFFLINE_AFTER => StallCause::NoConnection,
            None if !self.has_reconnected => StallCause::NoAcknowledgement,
            _ => StallCause::BrokenConnections,
        };
        (lasted >= STALLED_AFTER).then_some(Stall { lasted, cause })
    }
}

/// Decides when this node reports that it is receiving something long.
#[derive(Debug, Default)]
pub(super) struct Reception {
    /// The senders of incomplete frames, each with the time of the first part or of the last report.
    frames: BTreeMap<NodeId, Instant>,
    /// Set while this node needs a state.
    state: Option<StateMark>,
}

/// The time and the count of received bytes at the last report.
#[derive(Clone, Copy, Debug)]
struct StateMark {
    at: Instant,
    bytes: u64,
}

impl Reception {
    /// A part of a frame has arrived. Returns whether to report that.
    pub(super) fn part_arrived(&mut self, from: NodeId, now: Instant) -> bool {
        let since = self.frames.entry(from).or_insert(now);
        let is_due = now >= *since + REPORT_EVERY;
        if is_due {
            *since = now;
        }
        is_due
    }

    pub(super) fn frame_arrived(&mut self, from: NodeId) {
        self.frames.remove(&from);
    }

    /// This node needs a state. `bytes` counts all that has arrived on content connections.
    pub(super) fn await_state(&mut self, bytes: u64, now: Instant) {
        self.state.get_or_insert(StateMark { at: now, bytes });
    }

    pub(super) fn end_state(&mut self) {
        self.state = None;
    }

    /// Returns whether to report progress with a state.
    pub(super) fn state_advanced(&mut self, bytes: u64, now: Instant) -> bool {
        let Some(mark) = &mut self.state else { return false };
        let is_due = now >= mark.at + REPORT_EVERY && bytes >= mark.bytes + STATE_STEP_BYTES;
        // A trickle of other messages must not add up to a step.
        if is_due || now >= mark.at + STALLED_AFTER {
            *mark = StateMark { at: now, bytes };
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use pickbox_support::clock;
    use proptest::prelude::*;

    use super::*;

    /// The stall after one sample a second.
    fn after(seconds: u64, sample: impl Fn(u64) -> Sample) -> Option<StallCause> {
        let start = clock::now();
        let mut lag = Lag::new(Index::ZERO, start);
        for second in 0..=seconds {
            lag.observe(sample(second), start + Duration::from_secs(second));
        }
        lag.stall(start + Duration::from_secs(seconds)).map(|stall| stall.cause)
    }

    fn still(is_connected: bool) -> Sample {
        Sample { matched: Index::ZERO, is_connected }
    }

    #[test]
    fn the_cause_follows_from_the_connection() {
        assert_eq!(after(9, |_| still(true)), None);
        assert_eq!(after(10, |_| still(true)), Some(StallCause::NoAcknowledgement));
        assert_eq!(after(10, |_| still(false)), Some(StallCause::NoConnection));
        assert_eq!(after(10, |second| still(second != 5)), Some(StallCause::BrokenConnections));
    }

    #[test]
    fn a_member_that_returns_gets_time_once() {
        assert_eq!(after(69, |second| still(second >= 60)), None);
        assert!(after(69, |second| still(second % 5 == 4)).is_some());
    }

    #[test]
    fn only_a_frame_that_takes_long_is_reported() {
        let (mut reception, from, start) = (Reception::default(), NodeId::new(1), clock::now());
        let reports =
            [0, 1, 1, 2].map(|step| reception.part_arrived(from, start + REPORT_EVERY * step));
        assert_eq!(reports, [false, true, false, true]);
        reception.frame_arrived(from);
        assert!(!reception.part_arrived(from, start + STALLED_AFTER));
    }

    #[test]
    fn a_slow_state_is_progress_and_requests_for_the_status_are_not() {
        let reports = |bytes_per_second: u64| {
            let (mut reception, start) = (Reception::default(), clock::now());
            reception.await_state(0, start);
            let is_reported = |second: &u64| {
                reception
                    .state_advanced(second * bytes_per_second, start + Duration::from_secs(*second))
            };
            (1..=100).filter(is_reported).count()
        };
        assert_eq!([1000, 4096, 1 << 20].map(reports), [0, 25, 100]);
    }

    proptest! {
        #[test]
        fn a_member_that_advances_is_never_stalled(seconds in 0..64_u64, step in 1..=10_u64, link: u64) {
            let sample = |second: u64| Sample {
                matched: Index::new(second / step),
                is_connected: (link >> second) & 1 == 1,
            };
            prop_assert_eq!(after(seconds, sample), None);
        }
    }
}
