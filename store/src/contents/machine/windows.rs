//! Which window limits the requests to one peer.

use std::time::Duration;

use super::fair_window::FairWindow;
use super::losses::Losses;
use super::window::{Sample, Window};

/// Both windows towards one peer.
#[derive(Debug, Default)]
pub(super) struct Windows {
    /// Keeps the link's queue short.
    pub(super) usual: Window,
    /// Leaves the rate to TCP.
    fair: FairWindow,
    losses: Losses,
}

impl Windows {
    /// The length of the next request, if there is room for one beside `unanswered` bytes.
    pub(super) fn admit(
        &mut self,
        service_waits: bool,
        unanswered: u64,
        now: Duration,
    ) -> Option<u64> {
        if self.is_left_to_tcp(service_waits, now) {
            self.fair.admit(unanswered, now)
        } else {
            self.usual.admit(unanswered, now)
        }
    }

    /// So many of the admitted bytes were requested.
    pub(super) fn requested(&mut self, service_waits: bool, len: u64, now: Duration) {
        if !self.is_left_to_tcp(service_waits, now) {
            self.usual.requested(len, now);
        }
    }

    /// A piece came.
    pub(super) fn answered(&mut self, piece: &Sample, now: Duration) {
        // The queue that the fair window causes is gone when the usual one goes on.
        if !self.fair.take(piece, now) {
            self.usual.answered(piece, now);
        }
        if let Some(round_trip) = self.usual.base() {
            self.losses.answered(piece, round_trip, now);
        }
    }

    /// A service must get its share beside other traffic. And where packets are lost, nearly every answer is late although
    /// there is no queue, so the usual window would leave the link idle.
    fn is_left_to_tcp(&self, service_waits: bool, now: Duration) -> bool {
        service_waits || self.losses.are_frequent(now)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const TRIP: Duration = Duration::from_millis(80);
    const SECONDS: u64 = 60;
    /// Every hundredth packet.
    const LOST_EVERY_BYTES: u64 = 144_800;

    /// A minute of a transfer over a long link.
    struct Run {
        /// The share of TCP's rate that the transfer got.
        percent: u64,
        /// The requests that the fair window admitted.
        fair_requests: usize,
    }

    /// TCP sends `bytes_per_s`, and repeats a packet in every `lost_every` bytes.
    fn run(bytes_per_s: u64, lost_every: u64) -> Run {
        let mut windows = Windows::default();
        let mut under_way = VecDeque::new();
        let mut now = Duration::ZERO;
        let mut sent_at = Duration::ZERO;
        let mut delivered_at = Duration::ZERO;
        let mut unanswered = 0;
        let mut received = 0;
        let mut fair_requests = 0;
        while now < Duration::from_secs(SECONDS) {
            windows.usual.resumes_at = None;
            while let Some(len) = windows.admit(false, unanswered, now) {
                windows.requested(false, len, now);
                fair_requests += usize::from(windows.is_left_to_tcp(false, now));
                sent_at = now.max(sent_at) + Duration::from_micros(len * 1_000_000 / bytes_per_s);
                let is_lost = (received + unanswered) % lost_every + len >= lost_every;
                // The pieces behind a lost one wait for it.
                delivered_at = delivered_at.max(sent_at + TRIP * if is_lost { 2 } else { 1 });
                under_way.push_back((delivered_at, len, now));
                unanswered += len;
            }
            let next = under_way.front().map(|piece| piece.0);
            now = windows.usual.resumes_at.into_iter().chain(next).min().unwrap().max(now);
            if let Some((_, len, asked_at)) = under_way.pop_front_if(|piece| piece.0 <= now) {
                let delay = now.saturating_sub(asked_at);
                let jitter = Duration::ZERO;
                let piece = Sample { len, wire_bytes: len, asked_at, delay, jitter, unanswered };
                windows.answered(&piece, now);
                unanswered -= len;
                received += len;
            }
        }
        Run { percent: 100 * received / (SECONDS * bytes_per_s), fair_requests }
    }

    #[test]
    fn lost_packets_on_a_long_link_cost_little_more_than_they_cost_tcp() {
        for bytes_per_s in [225_000, 750_000, 2_000_000, 12_000_000] {
            let percent = run(bytes_per_s, LOST_EVERY_BYTES).percent;
            assert!(percent >= 70, "{bytes_per_s} bytes a second: {percent} %");
        }
    }

    #[test]
    fn a_long_link_that_loses_packets_rarely_keeps_its_short_queue() {
        for bytes_per_s in [30_000, 125_000, 1_250_000, 12_000_000] {
            for lost_every in [10 * bytes_per_s, u64::MAX] {
                let fair_requests = run(bytes_per_s, lost_every).fair_requests;
                assert_eq!(fair_requests, 0, "{bytes_per_s} bytes a second, {lost_every}");
            }
        }
    }
}
