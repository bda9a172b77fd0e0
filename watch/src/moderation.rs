//! Reads the events of a burst in batches, as network cards moderate interrupts.
//!
//! The writing program, or the thread that places files, pays for waking this thread inside its
//! own system call. So while events keep coming, the thread pauses instead of listening. The
//! first events after a calm are never delayed.

use std::time::{Duration, Instant};

/// The pause during a burst. The kernel's queue holds far more than comes in this time.
const PAUSE: Duration = Duration::from_millis(1);
/// Wake-ups within this time of each other belong to one burst.
const GAP_MAX: Duration = Duration::from_millis(3);
/// Wake-ups of a burst that are not delayed: more than one save of an editor causes.
const FREE_WAKE_UPS: u32 = 16;

/// The wake-ups of the current burst.
#[derive(Debug, Default)]
pub(crate) struct Moderation {
    last: Option<Instant>,
    count: u32,
}

impl Moderation {
    /// There are events in the queue.
    pub(crate) fn woken(&mut self, now: Instant) {
        let goes_on = self.last.replace(now).is_some_and(|last| now <= last + GAP_MAX);
        self.count = if goes_on { self.count.saturating_add(1) } else { 1 };
    }

    /// How long not to listen for events.
    pub(crate) fn pause(&self, now: Instant) -> Duration {
        let last = self.last.filter(|_| self.count > FREE_WAKE_UPS);
        last.map_or(Duration::ZERO, |last| (last + PAUSE).saturating_duration_since(now))
    }
}

#[cfg(test)]
mod tests {
    use pickbox_raft::clock;

    use super::*;

    #[test]
    fn only_a_burst_is_delayed() {
        let (mut moderation, mut now) = (Moderation::default(), clock::now());
        for _burst in 0..2 {
            for count in 1..=2 * FREE_WAKE_UPS {
                moderation.woken(now);
                assert_eq!(moderation.pause(now).is_zero(), count <= FREE_WAKE_UPS);
                now += PAUSE;
                assert!(moderation.pause(now).is_zero(), "one pause for each wake-up");
            }
            now += GAP_MAX;
        }
    }
}
