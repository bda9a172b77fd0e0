//! Pauses between attempts, and limits on repeated log messages.

use std::time::{Duration, Instant};

/// The first pause for a peer that does not answer. A random part of up to half is taken off.
const WAIT_MIN: Duration = Duration::from_millis(100);
/// The longest pause.
const WAIT_MAX: Duration = Duration::from_secs(1);
/// The same problem is logged once in this time.
const LOG_INTERVAL: Duration = Duration::from_mins(10);

/// Pauses that double up to a limit. Each is randomized, so that peers do not retry at the same
/// moment.
#[derive(Debug)]
pub(crate) struct Backoff {
    wait: Duration,
    state: u64,
}

impl Backoff {
    pub(crate) fn new(seed: u64) -> Self {
        Self { wait: WAIT_MIN, state: seed | 1 }
    }

    /// The next pause: between half and all of the current step.
    pub(crate) fn next_wait(&mut self) -> Duration {
        // xorshift64 (Marsaglia, 2003)
        self.state ^= self.state << 13;
        self.state ^= self.state >> 7;
        self.state ^= self.state << 17;
        let half = self.wait / 2;
        let share = u32::try_from(self.state % 1_024).unwrap_or_default();
        self.wait = self.wait.saturating_mul(2).min(WAIT_MAX);
        half + half * share / 1_024
    }

    /// After a success, starts again with the shortest pause.
    pub(crate) fn reset(&mut self) {
        self.wait = WAIT_MIN;
    }
}

/// Lets one of many equal messages through.
#[derive(Debug, Default)]
pub(crate) struct LogLimiter {
    last: Option<Instant>,
    held_back: u64,
}

impl LogLimiter {
    /// Whether to log now. Returns how many messages were suppressed before.
    pub(crate) fn allow(&mut self, now: Instant) -> Option<u64> {
        if self.last.is_some_and(|last| now.saturating_duration_since(last) < LOG_INTERVAL) {
            self.held_back += 1;
            return None;
        }
        self.last = Some(now);
        Some(std::mem::take(&mut self.held_back))
    }

    /// Whether no message is suppressed and the next one may be logged.
    fn is_over(&self, now: Instant) -> bool {
        let recent = |last| now.saturating_duration_since(last) < LOG_INTERVAL;
        self.held_back == 0 && !self.last.is_some_and(recent)
    }

    /// The problem is over, and the next one counts as new. Returns whether there was one.
    pub(crate) fn reset(&mut self) -> bool {
        std::mem::take(self).last.is_some()
    }
}
/// Like [`LogLimiter`], but separately for each source, so that a noisy one does not hide another.
#[derive(Debug)]
pub(crate) struct KeyedLogLimiter<K> {
    sources: Vec<(K, LogLimiter)>,
    others: LogLimiter,
}

/// Number of separate sources. Further ones share one limit until one of these has been silent for
/// long.
const SOURCES_MAX: usize = 64;

impl<K> Default for KeyedLogLimiter<K> {
    fn default() -> Self {
        Self { sources: Vec::new(), others: LogLimiter::default() }
    }
}

impl<K: PartialEq> KeyedLogLimiter<K> {
    /// Whether to log about this source now. Returns how many messages were suppressed before.
    pub(crate) fn allow(&mut self, source: K, now: Instant) -> Option<u64> {
        if let Some((_, limiter)) = self.sources.iter_mut().find(|(known, _)| *known == source) {
            return limiter.allow(now);
        }
        if self.sources.len() >= SOURCES_MAX {
            self.sources.retain(|(_, limiter)| !limiter.is_over(now));
        }
        if self.sources.len() >= SOURCES_MAX {
            return self.others.allow(now);
        }
        let mut limiter = LogLimiter::default();
        let allowed = limiter.allow(now);
        self.sources.push((source, limiter));
        allowed
    }
}

#[cfg(test)]
mod tests {
    use pickbox_support::clock;

    use super::*;

    /// fault 64, 80: many messages of one kind give one line, and do not hide another kind.
    #[test]
    fn one_noisy_source_does_not_hide_another() {
        let (mut limiter, now) = (KeyedLogLimiter::default(), clock::now());
        assert_eq!(limiter.allow(1, now), Some(0));
        assert!((0..1_000).all(|_| limiter.allow(1, now).is_none()));
        assert_eq!(limiter.allow(2, now), Some(0));
        assert_eq!(limiter.allow(1, now + LOG_INTERVAL), Some(1_000));
        // Many sources with a few messages each do not fill the log either.
        let allowed = (3..10_000).filter(|source| limiter.allow(*source, now).is_some()).count();
        assert_eq!(allowed, SOURCES_MAX - 2 + 1);
        assert!(limiter.sources.len() <= SOURCES_MAX);
        let later = now + 2 * LOG_INTERVAL;
        assert_eq!(
            limiter.allow(20_000, later),
            Some(0),
            "those that have long been silent make room"
        );
    }
}
