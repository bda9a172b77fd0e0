//! Notices that a long link keeps losing packets.
//!
//! TCP holds back all bytes behind a lost packet until it has repeated that one. So the pieces stop for about a round
//! trip, and then several come at once. A queue looks different: it delays pieces, but spreads them evenly.

use std::time::Duration;

use super::window::Sample;

/// On a shorter link, a thread that is late stops the pieces for as long as a lost packet does.
const ROUND_TRIP_MIN: Duration = Duration::from_millis(20);
/// After a pause of so many round trips, TCP starts slowly again.
const IDLE_TRIPS: u32 = 4;
/// For so many round trips after such a start, the pieces come in bunches without any loss.
const START_TRIPS: u32 = 8;
/// For so many round trips a loss counts as recent.
const RECENT_TRIPS: u32 = 40;
/// Pieces that were held back follow each other within this part of a round trip.
const BUNCH_DIVISOR: u32 = 16;

/// What the pieces of one peer have shown.
#[derive(Debug, Default)]
pub(super) struct Losses {
    last: Option<Arrival>,
    /// When the first piece came after the link was idle.
    started_at: Duration,
    /// Until when the newest loss is recent.
    recent_until: Duration,
    /// Until when a loss is recent that has followed another one.
    frequent_until: Duration,
}

#[derive(Clone, Copy, Debug)]
struct Arrival {
    at: Duration,
    delay: Duration,
    /// Whether it took much longer than the piece before.
    was_held_back: bool,
}

impl Losses {
    /// A piece came over a link whose least delay is `round_trip`.
    pub(super) fn answered(&mut self, piece: &Sample, round_trip: Duration, now: Duration) {
        let before = self.last.filter(|it| now < it.at + round_trip * IDLE_TRIPS);
        let was_held_back =
            before.is_some_and(|it| piece.delay >= it.delay + round_trip / 2 + piece.jitter);
        self.last = Some(Arrival { at: now, delay: piece.delay, was_held_back });
        let Some(before) = before else {
            self.started_at = now;
            return;
        };
        if round_trip < ROUND_TRIP_MIN || now < self.started_at + round_trip * START_TRIPS {
            return;
        }
        // On a very narrow link each piece is later than the one before, but none follows at once.
        if before.was_held_back && now < before.at + round_trip / BUNCH_DIVISOR {
            let until = now + round_trip * RECENT_TRIPS;
            if now < self.recent_until {
                self.frequent_until = until;
            }
            self.recent_until = until;
        }
    }

    /// Whether packets are being lost again and again.
    pub(super) fn are_frequent(&self, now: Duration) -> bool {
        now < self.frequent_until
    }
}
