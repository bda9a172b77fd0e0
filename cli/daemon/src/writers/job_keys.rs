//! The keys that an account of a service takes with `pickbox once`.
//!
//! The account must gain no power over the jobs of others. So its keys are apart from theirs, and it cannot fill the
//! cluster's table of keys.

use std::time::{Duration, Instant};

use pickbox_admin::{Code, Refusal};
use pickbox_types::once::{ENDED_KEY_KEPT_MS, KEYS_MAX, KeyClaim, KeyHash};

/// How many keys of one account and host are stored in the long run. That is enough for 34 jobs that run every minute.
const STORED_KEYS_MAX: u64 = KEYS_MAX / 10;
/// How far an account may be ahead of that rate: by about 1,000 keys of a day.
const ADVANCE_MAX: Duration = Duration::from_mins(30);

/// Limits the keys that one account takes.
#[derive(Debug)]
pub(super) struct KeyBudget {
    /// The time at which its keys so far are paid for.
    spent_until: Instant,
}

impl KeyBudget {
    pub(super) fn new(now: Instant) -> Self {
        Self { spent_until: now }
    }

    /// Whether this remembers nothing that a new budget would not.
    pub(super) fn is_full(&self, now: Instant) -> bool {
        self.spent_until <= now
    }

    /// Pays for a claim. The price is the time for which its key is stored, divided by [`STORED_KEYS_MAX`].
    pub(super) fn spend(&mut self, claim: &KeyClaim, now: Instant) -> Result<(), Refusal> {
        // Such a claim only asks who has the key.
        if claim.ttl_ms == 0 {
            return Ok(());
        }
        let stored_ms = claim.ttl_ms.saturating_add(ENDED_KEY_KEPT_MS);
        let spent_until =
            self.spent_until.max(now) + Duration::from_millis(stored_ms / STORED_KEYS_MAX);
        if spent_until > now + ADVANCE_MAX {
            let text = "your account has taken too many keys for jobs: try again in a few minutes, run \
                        the job less often, or pass a shorter --for";
            return Err(Refusal::new(Code::Busy, text));
        }
        self.spent_until = spent_until;
        Ok(())
    }
}

/// The key in the log for a key of an account. It goes by the account's name, since its number can differ between hosts.
pub(super) fn key_of_account(account: &[u8], key: KeyHash) -> KeyHash {
    // The second hash keeps it apart from the keys of other clients, which are hashed once.
    let named = KeyHash::of(&[key.0.as_slice(), account].concat());
    KeyHash::of(&named.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

    fn claim(ttl_ms: u64) -> KeyClaim {
        KeyClaim { key: KeyHash::of(b"job"), ttl_ms, ticket: 1 }
    }

    /// How many claims pass in two days, if the account sends so many at the start of each minute.
    fn passed(each_minute: usize, ttl_ms: u64) -> usize {
        let start = pickbox_support::clock::now();
        let mut budget = KeyBudget::new(start);
        let moments = (0..2 * 24 * 60).map(|minute| start + Duration::from_mins(minute));
        let claims = moments.flat_map(|now| std::iter::repeat_n(now, each_minute));
        claims.filter(|now| budget.spend(&claim(ttl_ms), *now).is_ok()).count()
    }

    #[test]
    fn many_jobs_a_minute_pass_but_a_flood_takes_only_a_share_of_the_table() {
        assert_eq!(passed(30, DAY_MS), 30 * 2 * 24 * 60);
        assert!(passed(100, DAY_MS) < 102_000);
        assert!(passed(100, 366 * DAY_MS) < 600);
        assert_eq!(passed(100, 0), 100 * 2 * 24 * 60, "a question is free");
    }

    #[test]
    fn the_key_of_an_account_is_neither_that_of_another_nor_the_plain_one() {
        let key = KeyHash::of(b"backup");
        let own = key_of_account(b"www-data", key);
        assert_ne!(own, key);
        assert_ne!(own, key_of_account(b"mysql", key));
        assert_ne!(own, key_of_account(b"www-data", KeyHash::of(b"other")));
    }
}
