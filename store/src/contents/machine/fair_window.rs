//! How many bytes may be requested from one peer while a service waits for some, or the link loses packets.
//!
//! Unlike [`super::window`], this one keeps the connection busy, so that TCP decides its share of the link. It allows what
//! has arrived within a short time. So it doubles with each round trip until an answer takes that time, and the other
//! messages on the connection wait no longer than that.

use std::collections::VecDeque;
use std::time::Duration;

use super::window::{PIECE_BYTES_MIN, Sample, WINDOW_BYTES_MAX};

const BYTES_MIN: u64 = 32 * 1024;
/// The pieces into which the window is cut.
const PIECES: u64 = 8;
/// Arrivals count for two round trips, within these bounds.
const HORIZON_MIN: Duration = Duration::from_millis(250);
const HORIZON_MAX: Duration = Duration::from_secs(2);

/// The fair window towards one peer.
#[derive(Debug, Default)]
pub(super) struct FairWindow {
    /// The time and length of each piece within the horizon.
    arrivals: VecDeque<(Duration, u64)>,
    arrived_bytes: u64,
    /// The least delay since the window was last idle. It includes the queue of other traffic.
    round_trip: Option<Duration>,
    last_request: Option<Duration>,
}

impl FairWindow {
    /// The length of the next request, if there is room for one beside `unanswered` bytes.
    pub(super) fn admit(&mut self, unanswered: u64, now: Duration) -> Option<u64> {
        let horizon = (2 * self.round_trip.unwrap_or_default()).clamp(HORIZON_MIN, HORIZON_MAX);
        while let Some((_, len)) = self.arrivals.pop_front_if(|(at, _)| *at + horizon < now) {
            self.arrived_bytes -= len;
        }
        if self.arrivals.is_empty() {
            self.round_trip = None;
        }
        let bytes = (BYTES_MIN + self.arrived_bytes).min(WINDOW_BYTES_MAX);
        if unanswered >= bytes {
            return None;
        }
        self.last_request = Some(now);
        Some((bytes / PIECES).next_multiple_of(PIECE_BYTES_MIN))
    }

    /// Counts a piece unless it was requested after all of this window. Returns whether it did.
    pub(super) fn take(&mut self, piece: &Sample, now: Duration) -> bool {
        let is_own = Some(piece.asked_at) <= self.last_request;
        if is_own {
            self.arrivals.push_back((now, piece.len));
            self.arrived_bytes += piece.len;
            self.round_trip = Some(self.round_trip.map_or(piece.delay, |it| it.min(piece.delay)));
        }
        is_own
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// TCP gets `bytes_per_ms`, behind a queue that other traffic keeps filled.
        #[test]
        fn the_connection_stays_busy_and_its_queue_short(bytes_per_ms in 100..5_000_u64, queue_ms in 0..400_u64) {
            let time_of = |bytes| Duration::from_micros(bytes * 1_000 / bytes_per_ms);
            let (mut window, mut under_way) = (FairWindow::default(), VecDeque::new());
            let ([mut now, mut free_at], [mut unanswered, mut received]) = ([Duration::ZERO; 2], [0; 2]);
            let queue = Duration::from_millis(queue_ms);
            while now < Duration::from_mins(1) {
                while let Some(len) = window.admit(unanswered, now) {
                    (free_at, unanswered) = (free_at.max(now) + time_of(len), unanswered + len);
                    under_way.push_back((now, free_at + queue, len));
                }
                let (asked_at, at, len) = under_way.pop_front().unwrap();
                let delay = at.saturating_sub(asked_at);
                prop_assert!(delay < 2 * (HORIZON_MIN.max(2 * queue) + time_of(BYTES_MIN)));
                window.take(&Sample { len, wire_bytes: len, asked_at, delay, jitter: Duration::ZERO, unanswered }, at);
                (now, unanswered, received) = (at, unanswered - len, received + len);
            }
            prop_assert!(time_of(received) > now * 9 / 10);
        }
    }
}
