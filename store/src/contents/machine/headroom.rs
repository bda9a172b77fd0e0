//! Keeps a transfer just below the rate of a slow link.
//!
//! A window alone keeps a few milliseconds in the link's queue, and an edit passes that queue three times. Below the
//! rate of the link there is no queue. So when a queue shows, the transfer measures its rate, and then spaces its
//! requests out: a fifth slower at first, and faster and faster until the queue is back. All transfers over a link see
//! the same queue, so they slow down together.

use std::time::Duration;

use super::window::Sample;

/// Pieces in a row after which a queue counts as standing, or as gone.
const STREAK_MIN: u32 = 8;
/// The shortest measurement.
const MEASURED_MIN: Duration = Duration::from_millis(100);
/// Round trips in the shortest measurement, since pieces come in bunches.
const MEASURED_TRIPS_MIN: u32 = 4;
/// Pieces in the shortest measurement: one more or less must hardly count.
const MEASURED_PIECES_MIN: u32 = 24;
/// A pause between two pieces that is this much longer than their way shows that the link was idle.
const IDLE_MIN: Duration = Duration::from_millis(2);
/// A longer pause between two pieces is a lost packet or a node that stood still.
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// The first rate, in percent of the measured one. It grows by one in the time that the measurement took, or in
/// [`STEP_MAX`].
const PERCENT_FIRST: u128 = 80;
const STEP_MAX: Duration = Duration::from_millis(200);
/// Up to here a queue is what the measurements left, also those of other transfers.
const PERCENT_DRAINED: u128 = 82;
/// Here the spacing ends, so a measurement that was too low costs a few seconds at most.
const PERCENT_MAX: u128 = 102;
/// Unused time that may be made up for, since the thread also hashes and copies between two requests.
const CREDIT_MAX: Duration = Duration::from_millis(10);

/// When the next request to one peer may go.
#[derive(Debug, Default)]
pub(super) struct Headroom {
    phase: HeadroomPhase,
    /// Whether the last pieces waited in a queue, and how many in a row did the same.
    streak: (bool, u32),
    last_arrival: Duration,
    /// The bytes of recent pieces, and on the link. The rate is that of the link, so it holds for any content.
    recent: (u64, u64),
}

#[derive(Clone, Copy, Debug, Default)]
enum HeadroomPhase {
    /// Only the window limits.
    #[default]
    Free,
    /// The same, and the link is full.
    Measuring(Measurement),
    /// The next request goes at `next`.
    Spacing { measured: Measurement, next: Duration },
}

/// The pieces that came in a time.
#[derive(Clone, Copy, Debug, Default)]
struct Measurement {
    begun: Duration,
    taken: Duration,
    bytes: u64,
    pieces: u32,
}

impl Measurement {
    fn percent_at(&self, now: Duration) -> u128 {
        let passed = now.saturating_sub(self.begun + self.taken);
        PERCENT_FIRST + passed.as_nanos() / self.taken.min(STEP_MAX).as_nanos().max(1)
    }

    /// How long so many bytes may take now.
    fn time_of(&self, len: u64, now: Duration) -> Duration {
        let bytes = u128::from(self.bytes) * self.percent_at(now) / 100;
        let nanos = self.taken.as_nanos() * u128::from(len) / bytes.max(1);
        u64::try_from(nanos).map_or(self.taken, Duration::from_nanos)
    }
}

impl Headroom {
    /// A piece came; `was_queued` if it waited in the network.
    pub(super) fn answered(&mut self, piece: &Sample, was_queued: bool, now: Duration) {
        let Sample { len, wire_bytes, delay, .. } = *piece;
        self.recent = (self.recent.0 / 2 + len, self.recent.1 / 2 + wire_bytes);
        let was_idle = now > self.last_arrival + PAUSE_MAX.min(delay + IDLE_MIN);
        self.last_arrival = now;
        let before = if self.streak.0 == was_queued { self.streak.1 } else { 0 };
        self.streak = (was_queued, before.saturating_add(1));
        let is_steady = self.streak.1 >= STREAK_MIN;
        self.phase = match self.phase {
            HeadroomPhase::Measuring(_) if was_idle || is_steady && !was_queued => {
                HeadroomPhase::Free
            }
            HeadroomPhase::Measuring(Measurement { begun, bytes, pieces, .. }) => {
                let taken = now.saturating_sub(begun);
                let measured =
                    Measurement { begun, taken, bytes: bytes + wire_bytes, pieces: pieces + 1 };
                if taken < MEASURED_MIN.max(delay * MEASURED_TRIPS_MIN)
                    || measured.pieces < MEASURED_PIECES_MIN
                {
                    HeadroomPhase::Measuring(measured)
                } else {
                    HeadroomPhase::Spacing { measured, next: now }
                }
            }
            HeadroomPhase::Spacing { measured, .. }
                if measured.percent_at(now) < PERCENT_DRAINED =>
            {
                return;
            }
            _ if is_steady && was_queued => {
                HeadroomPhase::Measuring(Measurement { begun: now, ..Measurement::default() })
            }
            HeadroomPhase::Spacing { measured, .. } if measured.percent_at(now) > PERCENT_MAX => {
                HeadroomPhase::Free
            }
            phase => phase,
        };
    }

    /// The time of the next request, while requests are spaced out.
    pub(super) fn next_request(&self) -> Option<Duration> {
        match self.phase {
            HeadroomPhase::Spacing { next, .. } => Some(next),
            HeadroomPhase::Free | HeadroomPhase::Measuring(_) => None,
        }
    }

    /// How many times recent pieces were larger than on the link, rounded down.
    pub(super) fn inflation(&self) -> u64 {
        (self.recent.0 / self.recent.1.max(1)).max(1)
    }

    /// So many bytes were requested.
    pub(super) fn requested(&mut self, len: u64, now: Duration) {
        if let HeadroomPhase::Spacing { measured, next } = &mut self.phase {
            let wire_bytes = len.saturating_mul(self.recent.1) / self.recent.0.max(1);
            *next = (*next).max(now.saturating_sub(CREDIT_MAX)) + measured.time_of(wire_bytes, now);
        }
    }
}
