//! The audit log of refused requests: a line of the target `audit` for each, at a limited rate. It names the
//! command, never its arguments.

use std::time::{Duration, Instant};

use crate::server::authority::Caller;
use crate::server::stream::Origin;

/// Most lines at once.
const BURST: u32 = 10;
/// The time after which one more line is allowed.
const REFILL: Duration = Duration::from_secs(1);

/// Limits the rate and counts the suppressed lines.
#[derive(Debug)]
pub(crate) struct Audit {
    /// How many lines are allowed now.
    left: u32,
    filled: Option<Instant>,
    held_back: u64,
}

impl Audit {
    pub(crate) fn new() -> Self {
        Self { left: BURST, filled: None, held_back: 0 }
    }

    /// Logs that a client lacks the right for a command.
    pub(crate) fn denied(&mut self, command: &str, caller: Caller, origin: &Origin, now: Instant) {
        if let Some(held_back) = self.speak(now) {
            log::warn!(
                target: "audit",
                "event=denied command={command} uid={caller} address={origin} held_back={held_back}"
            );
        }
    }

    /// Logs a wrong token, or a client that is locked out. `count` is how many wrong tokens its address sent
    /// lately.
    pub(crate) fn wrong_token(&mut self, count: u32, origin: &Origin, now: Instant) {
        if let Some(held_back) = self.speak(now) {
            log::warn!(
                target: "audit",
                "event=wrong_token count={count} address={origin} held_back={held_back}"
            );
        }
    }

    /// Whether one more line is allowed; then, how many were suppressed before it.
    fn speak(&mut self, now: Instant) -> Option<u64> {
        let passed = self.filled.map_or(Duration::ZERO, |at| now.saturating_duration_since(at));
        let more = u32::try_from(passed.as_millis() / REFILL.as_millis()).unwrap_or(BURST);
        if more > 0 || self.filled.is_none() {
            self.left = self.left.saturating_add(more).min(BURST);
            self.filled = Some(now);
        }
        let Some(left) = self.left.checked_sub(1) else {
            self.held_back = self.held_back.saturating_add(1);
            return None;
        };
        self.left = left;
        Some(std::mem::take(&mut self.held_back))
    }
}

#[cfg(test)]
mod tests {
    use pickbox_support::clock;

    use super::*;

    #[test]
    fn a_flood_is_counted_and_not_written() {
        let (mut audit, now) = (Audit::new(), clock::now());
        let said = (0..1000).filter(|_| audit.speak(now).is_some()).count();
        assert_eq!(said, 10);
        assert_eq!(audit.speak(now + REFILL), Some(990));
        assert_eq!(audit.speak(now + REFILL), None);
        assert_eq!(audit.speak(now + REFILL * 2), Some(1));
        let later = now + REFILL * 1000;
        assert_eq!((0..1000).filter(|_| audit.speak(later).is_some()).count(), 10);
    }
}
