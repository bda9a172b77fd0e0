//! How many bytes may be requested from one peer at a time.
//!
//! TCP fills the queue before the narrowest link, and the log's messages wait in the same queue. So the window follows
//! the delay of the answers, as in LEDBAT (RFC 6817): it shrinks while they take longer than over the empty link. The
//! time that the two nodes themselves take does not count, or a slow disk would close the window.
//!
//! On a long link, an answer is also late while TCP speeds up or repeats a lost packet. Those bytes wait in the sender's
//! socket, where no edit is behind them, and a smaller window would only leave TCP idle. So the window first shrinks when
//! every answer has been late for several round trips. And it never shrinks below what the link has carried in one of the
//! last round trips, since a queue adds nothing to that.
//!
//! An answer is also late if a thread had to wait for a processor, and smaller pieces would keep that busier still. So
//! both hosts measure such waits, and only the delay beyond them counts as a queue. Besides, once a long piece has shown
//! that the link is fast, the window keeps what that link carries within the allowed delay.

use std::collections::VecDeque;
use std::time::Duration;

use super::headroom::Headroom;
use crate::contents::{PIECE_BYTES_U64, WINDOW_PIECES};

/// The smallest piece. Pieces are multiples of it, so that pages of zeros stay whole.
pub(super) const PIECE_BYTES_MIN: u64 = 4 * 1024;
const WINDOW_BYTES_MIN: u64 = PIECE_BYTES_MIN;
const WINDOW_BYTES_FIRST: u64 = 64 * 1024;
pub(super) const WINDOW_BYTES_MAX: u64 = WINDOW_PIECES * PIECE_BYTES_U64;
/// Most pieces into which the window is cut.
const PIECES_MAX: u64 = 32;
/// The queue that a transfer may cause, besides a quarter of the round trip.
const QUEUE_DELAY_MAX: Duration = Duration::from_millis(3);
/// The shortest time over which the least delay is taken. Single answers are late for many reasons.
const ROUND_MIN: Duration = Duration::from_millis(25);
/// The same in round trips, unless the link is known to have a queue. A lost packet delays the answers of about two.
const ROUND_TRIPS_MIN: u32 = 4;
/// How long that is known after such a long round. Meanwhile short rounds remove a new queue sooner.
const QUEUE_KNOWN: Duration = Duration::from_secs(30);
/// The round trips for which the rate of a round counts.
const RATE_LIFE_TRIPS: u32 = 8;
/// After this time the link is drained and measured again: the route may have changed.
const BASE_LIFE: Duration = Duration::from_secs(10);

/// Bytes a millisecond up to which a link gets [`Headroom`]: 200 Mbit/s. On a faster one, busy nodes look like a queue.
const SLOW_RATE_MAX: u128 = 25_000;
/// The longest round trip with [`Headroom`]. Beyond it a queue shows too late, and matters less.
const NEAR_MAX: Duration = Duration::from_millis(100);
/// More delay than this beyond the window's own is from other traffic: the link's rate cannot be measured then.
const OWN_DELAY_MAX: Duration = Duration::from_millis(25);

/// A shorter piece shows nothing about the link: a shaper lets a burst pass at once.
const PROOF_BYTES_MIN: u64 = 64 * 1024;
/// After so much delay without a fast piece, the link has become slower.
const DOUBT_MAX: Duration = Duration::from_millis(500);

/// The window towards one peer.
#[derive(Debug)]
pub(super) struct Window {
    bytes: u64,
    /// The bytes that the link has been seen to carry in [`QUEUE_DELAY_MAX`], if it is fast.
    proven_bytes: u64,
    /// The delays of the rounds with a queue since a piece was last fast.
    doubt: Duration,
    /// Whether the limit of the link was met since it was drained: from then on the window grows slowly.
    has_shrunk: bool,
    /// The least delay since the link was last drained, and in the two periods before.
    bases: [Duration; 3],
    drained_at: Option<Duration>,
    queue_known_until: Duration,
    round_begun: Duration,
    /// The least delay of the requests that were sent in this round.
    round_delay: Duration,
    /// The bytes that have arrived in this round.
    round_bytes: u64,
    /// When each recent round ended, and its bytes a second.
    rates: VecDeque<(Duration, u128)>,
    headroom: Headroom,
    /// When to ask [`Self::admit`] again, if only the time held a request back.
    pub(super) resumes_at: Option<Duration>,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            bytes: WINDOW_BYTES_FIRST,
            proven_bytes: 0,
            doubt: Duration::ZERO,
            has_shrunk: false,
            bases: [Duration::MAX; 3],
            drained_at: None,
            queue_known_until: Duration::ZERO,
            round_begun: Duration::ZERO,
            round_delay: Duration::MAX,
            round_bytes: 0,
            rates: VecDeque::new(),
            headroom: Headroom::default(),
            resumes_at: None,
        }
    }
}

impl Window {
    /// The length of the next request, if there is room for one beside `unanswered` bytes.
    pub(super) fn admit(&mut self, unanswered: u64, now: Duration) -> Option<u64> {
        if self.drained_at.is_none_or(|at| now >= at + BASE_LIFE) {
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
        if unanswered > 0 && unanswered + piece / 2 > self.bytes {
            return None;
        }
        let Some(next) = self.headroom.next_request() else { return Some(piece) };
        self.resumes_at = (next > now).then_some(next);
        // A small message waits for the piece that is on the wire.
        let smallest = self.headroom.inflation().saturating_mul(PIECE_BYTES_MIN);
        (next <= now).then_some(piece.min(smallest))
    }

    /// Whether it has grown since its start.
    pub(super) fn is_wide(&self) -> bool {
        self.bytes > WINDOW_BYTES_FIRST
    }

    /// So many of the admitted bytes were requested.
    pub(super) fn requested(&mut self, len: u64, now: Duration) {
        self.headroom.requested(len, now);
    }

    /// A piece came.
    pub(super) fn answered(&mut self, piece: &Sample, now: Duration) {
        self.note_speed(piece);
        let [newest, ..] = &mut self.bases;
        *newest = piece.delay.min(*newest);
        let base = self.base().unwrap_or_default();
        let queue_max = QUEUE_DELAY_MAX + base / 4;
        let is_slow = u128::from(self.bytes) <= SLOW_RATE_MAX * (base + queue_max).as_millis();
        // On a busy host, the times of arrival say nothing about the link's rate.
        let is_measurable =
            piece.jitter <= queue_max && piece.delay <= base + queue_max + OWN_DELAY_MAX;
        let delay = piece.delay.saturating_sub(piece.jitter);
        if is_slow && base <= NEAR_MAX && is_measurable {
            let was_queued = piece.delay > base + queue_max / 4;
            self.headroom.answered(piece, was_queued, now);
        } else {
            self.headroom = Headroom::default();
        }
        if delay <= base + queue_max / 2 && 2 * piece.unanswered >= self.bytes {
            self.resize(self.bytes + if self.has_shrunk { piece.len / 8 } else { piece.len });
        }
        self.round_bytes += piece.len;
        if piece.asked_at < self.round_begun {
            return;
        }
        self.round_delay = self.round_delay.min(delay);
        let is_queue_known = now < self.queue_known_until;
        let trips = if is_queue_known { 0 } else { ROUND_TRIPS_MIN };
        if now < self.round_begun + ROUND_MIN.max(base * trips) {
            return;
        }
        let best_rate = self.note_rate(base, now);
        if self.round_delay > base + queue_max {
            if !is_queue_known {
                self.queue_known_until = now + QUEUE_KNOWN;
            }
            self.doubt += self.round_delay;
            if self.doubt > DOUBT_MAX {
                self.proven_bytes = 0;
            }
            let wanted = (base + queue_max / 2).as_micros();
            let fitting = u128::from(self.bytes) * wanted / self.round_delay.as_micros();
            let carried = best_rate * wanted / 1_000_000;
            let kept = u64::try_from(fitting.max(carried)).unwrap_or(u64::MAX);
            self.resize(kept.clamp(self.bytes / 8, self.bytes));
            self.has_shrunk = true;
        }
        (self.round_begun, self.round_delay) = (now, Duration::MAX);
    }

    /// Takes the rate of the round that ends now. Returns the highest of the recent ones.
    fn note_rate(&mut self, base: Duration, now: Duration) -> u128 {
        let bytes = u128::from(std::mem::take(&mut self.round_bytes));
        let length = now.saturating_sub(self.round_begun).as_micros().max(1);
        self.rates.retain(|(ended, _)| now < *ended + base * RATE_LIFE_TRIPS);
        self.rates.push_back((now, bytes * 1_000_000 / length));
        self.rates.iter().map(|(_, rate)| *rate).max().unwrap_or(0)
    }

    fn note_speed(&mut self, piece: &Sample) {
        let rate = u128::from(piece.wire_bytes) * 1_000 / piece.delay.as_micros().max(1);
        if piece.wire_bytes >= PROOF_BYTES_MIN && rate > SLOW_RATE_MAX {
            let carried = u64::try_from(rate * QUEUE_DELAY_MAX.as_millis()).unwrap_or(u64::MAX);
            self.proven_bytes = self.proven_bytes.max(carried.min(WINDOW_BYTES_MAX));
            self.doubt = Duration::ZERO;
            self.resize(self.bytes);
        }
    }

    /// Nothing came for seconds. The pieces may still be queued, so few are requested again.
    pub(super) fn stalled(&mut self) {
        (self.bytes, self.proven_bytes, self.has_shrunk) = (WINDOW_BYTES_MIN, 0, false);
        self.headroom = Headroom::default();
    }

    /// The delay over the empty link.
    pub(super) fn base(&self) -> Option<Duration> {
        self.bases.into_iter().min().filter(|base| *base < Duration::MAX)
    }

    fn resize(&mut self, bytes: u64) {
        self.bytes = bytes.max(self.proven_bytes).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
    }
}

/// An answered request.
#[derive(Debug)]
pub(super) struct Sample {
    pub(super) len: u64,
    /// Its bytes on the link.
    pub(super) wire_bytes: u64,
    pub(super) asked_at: Duration,
    /// How long request and answer were in the network.
    pub(super) delay: Duration,
    /// How much of that may well have been waits for the processors of the two hosts.
    pub(super) jitter: Duration,
    /// Bytes that were under way, with these.
    pub(super) unanswered: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A shaper has been idle by then.
    const START: Duration = Duration::from_secs(1);

    /// A link that transfers share. A shaper lets a `burst` pass at once after a pause; a wire has none.
    struct Link {
        bytes_per_ms: u64,
        burst: u64,
        transfers: usize,
        /// How many times smaller pieces get on the link, by the bytes that came before.
        compression: fn(u64) -> u64,
        /// What the hosts have measured.
        jitter: Duration,
    }

    const SLOW: Link = Link {
        bytes_per_ms: 2_500,
        burst: 0,
        transfers: 1,
        compression: |_| 1,
        jitter: Duration::ZERO,
    };

    /// What two minutes over a link gave.
    #[derive(Debug)]
    struct Outcome {
        /// Each transfer's share of the link's rate, in percent.
        shares: Vec<u64>,
        /// How long small messages wait, sorted. They are sent all the time.
        waits: Vec<Duration>,
    }

    impl Link {
        fn time_of(&self, bytes: u64) -> Duration {
            Duration::from_nanos(bytes * 1_000_000 / self.bytes_per_ms)
        }

        fn run(&self, round_trip: impl Fn(Duration) -> Duration) -> Outcome {
            let mut ends: Vec<_> = (0..self.transfers).map(|_| (Window::default(), 0, 0)).collect();
            let ([mut now, mut message_at], mut free_at) = ([START; 2], Duration::ZERO);
            let (mut under_way, mut waits) = (VecDeque::new(), Vec::new());
            let credit = self.time_of(self.burst);
            while now < START + Duration::from_mins(2) {
                for (at, (window, unanswered, received)) in ends.iter_mut().enumerate() {
                    window.resumes_at = None;
                    while let Some(len) = window.admit(*unanswered, now) {
                        window.requested(len, now);
                        let wire_bytes = len / (self.compression)(*received + *unanswered);
                        free_at =
                            free_at.max(now.saturating_sub(credit)) + self.time_of(wire_bytes);
                        under_way.push_back((
                            free_at.max(now) + round_trip(now),
                            at,
                            len,
                            wire_bytes,
                            now,
                        ));
                        *unanswered += len;
                    }
                }
                let resumes = ends.iter().filter_map(|(window, ..)| window.resumes_at);
                now = resumes.chain(under_way.front().map(|piece| piece.0)).min().unwrap().max(now);
                while message_at < now {
                    waits.push(free_at.saturating_sub(message_at));
                    message_at += Duration::from_micros(9_973);
                }
                if let Some((_, at, len, wire_bytes, asked_at)) =
                    under_way.pop_front_if(|it| it.0 <= now)
                {
                    let (window, unanswered, received) = &mut ends[at];
                    let delay = now.saturating_sub(asked_at);
                    window.answered(
                        &Sample {
                            len,
                            wire_bytes,
                            asked_at,
                            delay,
                            jitter: self.jitter,
                            unanswered: *unanswered,
                        },
                        now,
                    );
                    (*unanswered, *received) = (*unanswered - len, *received + len);
                }
            }
            waits.sort_unstable();
            let shares = ends.iter().map(|(.., received)| received / (self.bytes_per_ms * 1_200));
            Outcome { shares: shares.collect(), waits }
        }
    }

    impl Outcome {
        fn wait(&self, percent: usize) -> Duration {
            self.waits[self.waits.len() * percent / 100]
        }
    }

    #[test]
    fn a_transfer_nearly_fills_the_link_but_not_its_queue() {
        for (mbit, round_trip_us) in
            [(1, 40_000), (20, 200), (20, 40_000), (20, 400_000), (1_000, 200), (1_000, 10_000)]
        {
            let round_trip = Duration::from_micros(round_trip_us);
            let link = Link { bytes_per_ms: mbit * 125, ..SLOW };
            let outcome = link.run(|_| round_trip);
            let (share, wait) = (outcome.shares[0], outcome.wait(50));
            let case = format!("{mbit} Mbit/s, {round_trip:?}: {share} %, {wait:?}");
            assert!(share >= if mbit > 200 { 95 } else { 82 }, "{case}");
            let queue_max = QUEUE_DELAY_MAX + round_trip / 4;
            assert!(wait <= queue_max + 2 * link.time_of(PIECE_BYTES_MIN), "{case}");
        }
    }

    /// They wait only for the piece that is on the wire, and not at all in a shaper.
    #[test]
    fn most_small_messages_meet_no_queue_on_a_slow_link() {
        for (mbit, round_trip_us) in [(5, 200), (20, 200), (20, 20_000), (20, 80_000), (100, 1_000)]
        {
            for (burst, transfers) in [(0, 1), (0, 2), (32 * 1024, 1), (32 * 1024, 2)] {
                let link = Link { bytes_per_ms: mbit * 125, burst, transfers, ..SLOW };
                let outcome = link.run(|_| Duration::from_micros(round_trip_us));
                let (shares, wait) = (&outcome.shares, outcome.wait(60));
                let case = format!("{mbit} {round_trip_us} {burst}: {shares:?} %, {wait:?}");
                let pieces = if burst == 0 { u64::try_from(transfers).unwrap() } else { 0 };
                assert!(wait <= link.time_of(pieces * PIECE_BYTES_MIN), "{case}");
                assert!(shares.iter().sum::<u64>() >= 85, "{case}");
                assert!(shares.iter().all(|share| *share >= 10), "{case}");
            }
        }
    }

    /// A disk image: 4 MB of data and 4 MB that shrink to a fortieth, in turns.
    #[test]
    fn bytes_that_compress_are_not_spaced_like_those_that_do_not() {
        let compression = |bytes| if bytes / 4_000_000 % 2 == 0 { 1 } else { 40 };
        for round_trip in [200, 20_000].map(Duration::from_micros) {
            let share = Link { compression, ..SLOW }.run(|_| round_trip).shares[0];
            assert!(share >= 140, "{round_trip:?}: {share} % of 195");
        }
    }

    /// Every five seconds a packet is lost, or other traffic fills the queue for a moment.
    #[test]
    fn short_disturbances_cost_little_more_than_they_last() {
        for base_ms in [1, 20] {
            for (lasts_ms, more_ms) in [(5, 200), (200, 50), (2_000, 2)] {
                let round_trip = |now: Duration| {
                    let is_disturbed = now.as_millis() % 5_003 < lasts_ms;
                    Duration::from_millis(base_ms + if is_disturbed { more_ms } else { 0 })
                };
                let share = SLOW.run(round_trip).shares[0];
                assert!(share >= 75, "{base_ms} ms, {more_ms} more for {lasts_ms}: {share} %");
            }
        }
    }

    #[test]
    fn a_longer_route_is_not_taken_for_a_queue_for_ever() {
        let round_trip =
            |now: Duration| Duration::from_millis(if now.as_secs() < 5 { 1 } else { 50 });
        let share = SLOW.run(round_trip).shares[0];
        assert!(share >= 65, "{share} %");
    }

    /// Each answer waits up to 40 ms for processors, and a few do not wait at all.
    #[test]
    fn busy_hosts_fill_a_fast_link_and_keep_the_queue_of_a_slow_one_short() {
        let round_trip = |now: Duration| {
            let drawn = now.subsec_nanos().wrapping_mul(2_654_435_761) >> 8;
            Duration::from_micros(200 + u64::from(drawn % 41_000).saturating_sub(1_000))
        };
        // The hosts count twice their mean wait.
        let jitter = Duration::from_millis(40);
        let run = |bytes_per_ms, jitter| Link { bytes_per_ms, jitter, ..SLOW }.run(round_trip);
        let [unaware, aware] = [Duration::ZERO, jitter].map(|it| run(25_000, it).shares[0]);
        assert!(unaware < 10 && aware >= 50, "{unaware} % and {aware} %");
        let wait = run(2_500, jitter).wait(50);
        assert!(wait <= jitter, "{wait:?}");
    }

    /// The length of a request after one quick piece and twenty that took so long.
    fn piece_after_delays(delay: Duration) -> Option<u64> {
        let (mut window, mut now) = (Window::default(), START);
        window.admit(0, now);
        for delay in [Duration::from_micros(200)].into_iter().chain([delay; 20]) {
            let (len, asked_at) = (PROOF_BYTES_MIN, now);
            now += delay;
            window.answered(
                &Sample {
                    len,
                    wire_bytes: len,
                    asked_at,
                    delay,
                    jitter: Duration::ZERO,
                    unanswered: len,
                },
                now,
            );
        }
        window.admit(0, now)
    }

    #[test]
    fn a_busy_processor_does_not_close_the_window_of_a_fast_link() {
        assert!(piece_after_delays(Duration::from_millis(10)) > Some(200_000));
        assert_eq!(piece_after_delays(Duration::from_millis(100)), Some(PIECE_BYTES_MIN));
    }
}
