//! The keys of jobs that run on one host. The first claim in the log gets a key, and keeps it for a time.
//!
//! That time is measured by the wall clocks that the entries carry, so it goes on while nodes restart and leaders
//! change.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::content_id::ContentId;
use crate::files::FileRefusal;

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// Shortest and longest key, in bytes.
pub const KEY_BYTES: RangeInclusive<usize> = 1..=1024;
/// Shortest and longest time for which a key is taken, in milliseconds.
pub const KEY_TTL_MS: RangeInclusive<u64> = 1_000..=366 * DAY_MS;
/// Most keys that are stored.
pub const KEYS_MAX: u64 = 1_000_000;
/// How long a key is stored after its end, so that a clock that is ahead does not remove keys that are still taken.
pub const ENDED_KEY_KEPT_MS: u64 = DAY_MS;
/// A key ends a twentieth of its time early, and at most this much: a daily job does not start at the same instant each
/// day. It is less than the minute by which cron counts, so a key with the date is not free again on that date.
const EARLY_MS_MAX: u64 = 30_000;

/// A key in the log and the index: the beginning of its SHA-256.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyHash(pub [u8; 12]);

impl KeyHash {
    /// The hash of a key.
    #[must_use]
    pub fn of(key: &[u8]) -> Self {
        Self(ContentId::of(key).0.first_chunk().copied().unwrap_or_default())
    }
}

/// A client's request for a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyClaim {
    /// The key.
    pub key: KeyHash,
    /// For how long; within [`KEY_TTL_MS`]. With 0, the client only asks who has the key.
    pub ttl_ms: u64,
    /// A random number of the client. A claim that is repeated with it gets the same answer.
    pub ticket: u64,
}

/// A key that was taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TakenKey {
    /// The key.
    pub key: KeyHash,
    /// The ticket of the claim that got it.
    pub ticket: u64,
    /// The name of the node that proposed that claim.
    pub node: String,
    /// When it was taken, in milliseconds since 1970.
    pub since_ms: u64,
    /// When it is free again.
    pub until_ms: u64,
}

impl TakenKey {
    /// The key as a claim takes it at `now_ms`.
    #[must_use]
    pub fn new(claim: &KeyClaim, node: String, now_ms: u64) -> Self {
        let ttl_ms = claim.ttl_ms.clamp(*KEY_TTL_MS.start(), *KEY_TTL_MS.end());
        let until_ms = now_ms.saturating_add(ttl_ms - (ttl_ms / 20).min(EARLY_MS_MAX));
        Self { key: claim.key, ticket: claim.ticket, node, since_ms: now_ms, until_ms }
    }

    /// Why a claim of this key fails at `now_ms`, if it does.
    #[must_use]
    pub fn refusal(&self, claim: &KeyClaim, now_ms: u64) -> Option<FileRefusal> {
        let is_repeated = claim.ticket == self.ticket && claim.ttl_ms > 0;
        (now_ms < self.until_ms && !is_repeated).then(|| FileRefusal::KeyTaken {
            node: self.node.clone(),
            age_ms: now_ms.saturating_sub(self.since_ms),
            left_ms: self.until_ms - now_ms,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_of_a_day_is_taken_all_that_day_and_free_for_the_next_run() {
        let claim = KeyClaim { key: KeyHash::of(b"backup"), ttl_ms: DAY_MS, ticket: 1 };
        let taken = TakenKey::new(&claim, "web1".to_owned(), 900);
        let other = KeyClaim { ticket: 2, ..claim };
        let last_minute_ms = DAY_MS - 60_000 + 5_000;
        for now_ms in [0, 900, last_minute_ms] {
            assert!(taken.refusal(&other, now_ms).is_some(), "{now_ms}");
            assert_eq!(taken.refusal(&claim, now_ms), None, "the same claim again");
        }
        assert_eq!(taken.refusal(&other, DAY_MS), None, "cron is a little earlier today");
    }
}
