//! How many bytes may be requested from one peer at a time.
//!
//! TCP fills the queue before the narrowest link, and the log's messages wait in the same queue. So the window follows
//! the delay of the answers, as in LEDBAT (RFC 6817): it shrinks while they take longer than over the empty link. The
//! time that the two nodes themselves take does not count, or a slow disk would close the window.

use std::time::Duration;

use crate::contents::{PIECE_BYTES_U64, WINDOW_PIECES};

/// The smallest piece. Pieces are multiples of it, so that pages of zeros stay whole.
pub(super) const PIECE_BYTES_MIN: u64 = 4 * 1024;
const WINDOW_BYTES_MIN: u64 = PIECE_BYTES_MIN;
const WINDOW_BYTES_FIRST: u64 = 64 * 1024;
const WINDOW_BYTES_MAX: u64 = WINDOW_PIECES * PIECE_BYTES_U64;
/// Most pieces into which the window is cut.
const PIECES_MAX: u64 = 32;
/// The queue that a transfer may cause, besides a quarter of the round trip.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(3);
/// The shortest time over which the least delay is taken. Single answers are late for many reasons.
const ROUND_MIN: Duration = Duration::from_millis(25);
/// After this time the link is drained and measured again: the route may have changed.
const BASE_LIFE: Duration = Duration::from_secs(10);

/// The window towards one peer.
#[derive(Debug)]
pub(super) struct Window {
    bytes: u64,
    /// Whether the peer tells how long it took to answer.
    adapts: bool,
    /// Whether the limit of the link was met since it was drained: from then on the window grows slowly.
    has_shrunk: bool,
    /// The least delay since the link was last drained, and in the two periods before.
    bases: [Duration; 3],
    drained_at: Option<Duration>,
    round_begun: Duration,
    /// The least delay of the requests that were sent in this round.
    round_delay: Duration,
}

impl Default for Window {
    /// The largest window, for good.
    fn default() -> Self {
        Self { bytes: WINDOW_BYTES_MAX, adapts: false, ..Self::adaptive() }
    }
}

impl Window {
    pub(super) fn adaptive() -> Self {
        Self {
            bytes: WINDOW_BYTES_FIRST,
            adapts: true,
            has_shrunk: false,
            bases: [Duration::MAX; 3],
            drained_at: None,
            round_begun: Duration::ZERO,
            round_delay: Duration::MAX,
        }
    }

    /// The length of the next request, if there is room for one beside `unanswered` bytes.
    pub(super) fn admit(&mut self, unanswered: u64, now: Duration) -> Option<u64> {
        if self.adapts && self.drained_at.is_none_or(|at| now >= at + BASE_LIFE) {
            if unanswered > 0 {
                return None;
            }
            let [last, before, _] = self.bases;
            (self.bases, self.drained_at) = ([Duration::MAX, last, before], Some(now));
            self.has_shrunk = false;
            return Some(PIECE_BYTES_MIN);
        }
        // The time of a piece on the link counts as delay too, so a long link gets more and smaller ones.
        let more =
            self.base().map_or(0, |base| u64::try_from(base.as_millis()).unwrap_or(u64::MAX));
        let piece =
            (self.bytes / more.clamp(WINDOW_PIECES, PIECES_MAX)).next_multiple_of(PIECE_BYTES_MIN);
        (unanswered == 0 || unanswered + piece / 2 <= self.bytes).then_some(piece)
    }

    /// A piece came.
    pub(super) fn answered(&mut self, piece: &Sample, now: Duration) {
        if !self.adapts {
            return;
        }
        let [newest, ..] = &mut self.bases;
        *newest = piece.delay.min(*newest);
        let base = self.base().unwrap_or_default();
        let queue_max = QUEUE_DELAY_MAX + base / 4;
        if piece.delay <= base + queue_max / 2 && 2 * piece.unanswered >= self.bytes {
            self.resize(self.bytes + if self.has_shrunk { piece.len / 8 } else { piece.len });
        }
        if piece.asked_at < self.round_begun {
            return;
        }
        self.round_delay = self.round_delay.min(piece.delay);
        if now < self.round_begun + ROUND_MIN {
            return;
        }
        if self.round_delay > base + queue_max {
            let wanted = (base + queue_max / 2).as_micros();
            let fitting = u128::from(self.bytes) * wanted / self.round_delay.as_micros();
            self.resize(u64::try_from(fitting).unwrap_or(u64::MAX).max(self.bytes / 8));
            self.has_shrunk = true;
        }
        (self.round_begun, self.round_delay) = (now, Duration::MAX);
    }

    /// Nothing came for seconds. The pieces may still be queued, so few are requested again.
    pub(super) fn stalled(&mut self) {
        if self.adapts {
            (self.bytes, self.has_shrunk) = (WINDOW_BYTES_MIN, false);
        }
    }

    /// The delay over the empty link.
    fn base(&self) -> Option<Duration> {
        self.bases.into_iter().min().filter(|base| *base < Duration::MAX)
    }

    fn resize(&mut self, bytes: u64) {
        self.bytes = bytes.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
    }
}

/// An answered request.
#[derive(Debug)]
pub(super) struct Sample {
    pub(super) len: u64,
    pub(super) asked_at: Duration,
    /// How long request and answer were in the network.
    pub(super) delay: Duration,
    /// Bytes that were under way, with these.
    pub(super) unanswered: u64,
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// Two minutes over one link: the share of its rate in percent, and the median time in its queue.
    fn transfer(bytes_per_ms: u64, round_trip: impl Fn(Duration) -> Duration) -> (u64, Duration) {
        let (mut window, mut now, mut free_at) =
            (Window::adaptive(), Duration::ZERO, Duration::ZERO);
        let (mut under_way, mut waits) = (VecDeque::new(), Vec::new());
        let (mut unanswered, mut received) = (0, 0);
        while now < Duration::from_mins(2) {
            while let Some(len) = window.admit(unanswered, now) {
                waits.push(free_at.saturating_sub(now));
                free_at = free_at.max(now) + Duration::from_nanos(len * 1_000_000 / bytes_per_ms);
                under_way.push_back((len, now, free_at + round_trip(now)));
                unanswered += len;
            }
            let (len, asked_at, arrival) = under_way.pop_front().unwrap();
            now = arrival;
            let delay = now.saturating_sub(asked_at);
            window.answered(&Sample { len, asked_at, delay, unanswered }, now);
            (unanswered, received) = (unanswered - len, received + len);
        }
        waits.sort_unstable();
        (received / (bytes_per_ms * 1_200), waits[waits.len() / 2])
    }

    #[test]
    fn a_transfer_fills_the_link_but_not_its_queue() {
        for (mbit, round_trip_us) in
            [(1, 40_000), (20, 200), (20, 40_000), (20, 400_000), (1_000, 200), (1_000, 10_000)]
        {
            let round_trip = Duration::from_micros(round_trip_us);
            let (share, wait) = transfer(mbit * 125, |_| round_trip);
            let one_piece = Duration::from_micros(PIECE_BYTES_MIN * 8 / mbit);
            assert!(share >= 85, "{mbit} Mbit/s, {round_trip:?}: {share} %");
            assert!(
                wait <= QUEUE_DELAY_MAX + round_trip / 4 + one_piece,
                "{mbit} Mbit/s, {round_trip:?}: {wait:?}"
            );
        }
    }

    #[test]
    fn a_longer_route_is_not_taken_for_a_queue_for_ever() {
        let round_trip =
            |now: Duration| Duration::from_millis(if now.as_secs() < 5 { 1 } else { 50 });
        let (share, _) = transfer(2_500, round_trip);
        assert!(share >= 70, "{share} %");
    }
}
