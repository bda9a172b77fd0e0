//! The clocks by which the leader ends locks that are not renewed.
//!
//! A holder counts the time of its lock from when it sent the last renewal. The leader's clock must not start before
//! that, or the lock could end while its holder still relies on it. But the engine reads the time only at the beginning
//! of a pass, and a long pass can apply a renewal that was sent later. So a clock starts with the next pass.

use std::collections::BTreeMap;

use pickbox_raft_core::ids::Index;
use pickbox_types::locks::{Lock, LockOp, Locks};
use pickbox_types::op::Op;

/// Time after which an expiry is proposed again that did not get into the log.
const AGAIN_MS: u64 = 2_000;

/// The clocks by the *tokens* of their locks: the entries that granted them.
#[derive(Debug, Default)]
pub(in crate::engine) struct LockClocks {
    /// The entry of the last renewal, and the time at which the lock expires.
    running: BTreeMap<Index, (Index, u64)>,
    /// The clocks that wait for the next pass: the entry of the last renewal, and for how long the lock lasts.
    starting: BTreeMap<Index, (Index, u64)>,
}

impl LockClocks {
    /// The time at which the first lock expires.
    pub(in crate::engine) fn due_ms(&self) -> Option<u64> {
        self.running.values().map(|(_, due_ms)| *due_ms).min()
    }

    /// Whether a clock waits for the next pass.
    pub(super) fn is_starting(&self) -> bool {
        !self.starting.is_empty()
    }

    /// Notes new and renewed locks, and removes the clocks of released ones.
    pub(super) fn update(&mut self, locks: &Locks) {
        // A renewed lock loses its running clock, and gets a new one below. The log ignores an expiry that names an
        // outdated renewal. So the old clock could not end the lock early, but it would never end it at all. A released
        // lock needs no clock.
        self.running.retain(|token, (renewed, _)| {
            locks.get(*token).is_some_and(|lock| lock.renewed == *renewed)
        });
        // A clock that runs is left alone. If each update started it again, no lock would ever expire.
        let new = locks.iter().filter(|(token, _)| !self.running.contains_key(token));
        let former = std::mem::take(&mut self.starting);
        let clock = |(token, Lock { renewed, ttl_ms, .. }): (Index, &Lock)| {
            // A clock that is already waiting for this renewal is kept, since it may have been prolonged.
            // One for an earlier renewal is not: the log would ignore its expiry.
            let noted = former.get(&token).filter(|(since, _)| since == renewed);
            (token, noted.copied().unwrap_or((*renewed, *ttl_ms)))
        };
        self.starting = new.map(clock).collect();
    }

    /// Starts the clocks that were noted before the time was read.
    pub(super) fn start(&mut self, now_ms: u64) {
        while let Some((token, (renewed, ttl_ms))) = self.starting.pop_first() {
            self.running.insert(token, (renewed, now_ms.saturating_add(ttl_ms)));
        }
    }

    /// Gives a clock that waits for the next pass at least so much time. A leader that is elected after an outage does
    /// this for the locks of services, whose writers may still be reconnecting. None of its clocks runs yet.
    pub(super) fn prolong(&mut self, token: Index, least_ms: u64) {
        if let Some((_, ttl_ms)) = self.starting.get_mut(&token) {
            *ttl_ms = least_ms.max(*ttl_ms);
        }
    }

    /// Whether there are no clocks, as when this node has just become the leader.
    pub(super) fn is_cleared(&self) -> bool {
        self.running.is_empty() && self.starting.is_empty()
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// The operations that end the expired locks.
    pub(super) fn expire(&mut self, now_ms: u64) -> Vec<Op> {
        let late = self.running.iter_mut().filter(|(_, (_, due_ms))| *due_ms <= now_ms);
        late.map(|(token, (renewed, due_ms))| {
            // The clock stays until the log ends the lock, since the proposal may be lost. The operation names the
            // renewal, so that it has no effect if another one commits first.
            *due_ms = now_ms + AGAIN_MS;
            Op::Lock(LockOp::Expire { token: *token, renewed: *renewed })
        })
        .collect()
    }
}
