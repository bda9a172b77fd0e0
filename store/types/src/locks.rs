//! Locks that programs hold on paths. They are agreed state, so every node refuses the same writes.
//!
//! A lock's token is the index of the entry that grants it. A write must show tokens of locks that
//! are still held, so a program that lost its lock without noticing writes nothing. Time plays no
//! part here: the leader measures it, and proposes the end of a lock in an entry.
//!
//! After a forced recovery, the hosts that were given up may go on from the same entry, and grant
//! locks at the same indices. So each epoch adds a *base* of its own to its tokens.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::files::{FileRefusal, LOCK_TTL_MS};
use crate::name::RelPath;

/// Most bytes of all locks together: they are stored in one row.
pub const LOCKS_BYTES_MAX: usize = 48 * 1024;
/// Size of a lock without its path, rounded up.
const LOCK_BYTES: usize = 32;
/// The distance between the bases of two epochs. A log with 10,000 entries a second needs 30 years for it, and the
/// tokens of 900 epochs are exact as JSON numbers.
const TOKENS_PER_EPOCH: u64 = 10_000_000_000_000;

/// The entry that granted the lock with this token.
#[must_use]
pub fn granted_at(token: Index) -> Index {
    Index::new(token.get() % TOKENS_PER_EPOCH)
}

/// One lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    /// The locked path; everything below it is locked too.
    pub path: RelPath,
    /// How long the lock is held without a renewal.
    pub ttl_ms: u64,
    /// The entry of the last renewal.
    pub renewed: Index,
}

/// An operation on the locks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LockOp {
    /// Takes a lock. An entry grants one lock at most, since its index makes the token.
    Take {
        /// The path to lock.
        path: RelPath,
        /// For how long.
        ttl_ms: u64,
    },
    /// Extends a lock.
    Renew {
        /// The locked path.
        path: RelPath,
        /// The token.
        token: Index,
        /// For how long from now on.
        ttl_ms: u64,
    },
    /// Releases a lock. Releasing an ended lock is no error.
    Release {
        /// The locked path.
        path: RelPath,
        /// The token.
        token: Index,
    },
    /// Ends a lock whose time is over, unless it was renewed meanwhile.
    Expire {
        /// The token.
        token: Index,
        /// The last renewal that the leader knew.
        renewed: Index,
    },
}

impl LockOp {
    /// The path that it names.
    #[must_use]
    pub fn path(&self) -> Option<&RelPath> {
        match self {
            Self::Take { path, .. } | Self::Renew { path, .. } | Self::Release { path, .. } => {
                Some(path)
            }
            Self::Expire { .. } => None,
        }
    }
}

/// All held locks, by token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Locks {
    held: BTreeMap<Index, Lock>,
    /// Added to the index of an entry for a token. Lower tokens are from before the last forced recovery.
    #[serde(skip)]
    base: Index,
}

impl Locks {
    /// All locks with their tokens.
    pub fn iter(&self) -> impl Iterator<Item = (Index, &Lock)> {
        self.held.iter().map(|(token, lock)| (*token, lock))
    }

    /// The lock with this token.
    #[must_use]
    pub fn get(&self, token: Index) -> Option<&Lock> {
        self.held.get(&token)
    }

    /// Whether none is held.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.held.is_empty()
    }

    /// The base of the tokens, which is stored apart from the locks.
    #[must_use]
    pub fn base(&self) -> Index {
        self.base
    }

    /// Takes up a stored base.
    pub fn set_base(&mut self, base: Index) {
        self.base = base;
    }

    /// A forced recovery has begun this epoch. No earlier lock can be renewed or used any more. It still keeps others
    /// out until it expires, since its holder counts on the time that it was promised.
    pub fn begin_epoch(&mut self, epoch: u32) {
        let last = Index::MAX.get() / TOKENS_PER_EPOCH - 1;
        self.base = Index::new(u64::from(epoch).min(last) * TOKENS_PER_EPOCH);
    }

    /// The lock with this token, if its holder may still use it.
    #[must_use]
    pub fn usable(&self, token: Index) -> Option<&Lock> {
        self.held.get(&token).filter(|_| token >= self.base)
    }

    /// Applies the operation of entry `at`. Returns the token of the lock that it grants or
    /// extends.
    ///
    /// # Errors
    /// When another holder has the lock, or the lock has ended.
    pub fn apply(&mut self, asked: &LockOp, at: Index) -> Result<Option<Index>, FileRefusal> {
        match asked {
            LockOp::Take { path, ttl_ms } => {
                self.is_free(path, &[])?;
                let lock = Lock { path: path.clone(), ttl_ms: bounded(*ttl_ms), renewed: at };
                let token = Index::new(self.base.get().saturating_add(at.get()));
                if self.held.contains_key(&token)
                    || self.bytes() + bytes_of(&lock) > LOCKS_BYTES_MAX
                {
                    return Err(FileRefusal::TooMuch);
                }
                self.held.insert(token, lock);
                Ok(Some(token))
            }
            LockOp::Renew { path, token, ttl_ms } => {
                self.are_held(&[*token])?;
                let lock = self.held.get_mut(token).filter(|lock| lock.path == *path);
                let lock = lock.ok_or(FileRefusal::NoLock)?;
                (lock.ttl_ms, lock.renewed) = (bounded(*ttl_ms), at);
                Ok(Some(*token))
            }
            LockOp::Release { path, token } => {
                self.held.retain(|held, lock| held != token || lock.path != *path);
                Ok(None)
            }
            LockOp::Expire { token, renewed } => {
                self.held.retain(|held, lock| held != token || lock.renewed != *renewed);
                Ok(None)
            }
        }
    }

    /// Whether all of these are held.
    ///
    /// # Errors
    /// When one of them has ended, or is from before a forced recovery.
    pub fn are_held(&self, tokens: &[Index]) -> Result<(), FileRefusal> {
        let held = tokens.iter().all(|token| self.usable(*token).is_some());
        if held { Ok(()) } else { Err(FileRefusal::NoLock) }
    }

    /// Whether the holder of these tokens may change a path. A lock above or below the path counts
    /// too: a change may move what is below, and depends on what is above.
    ///
    /// # Errors
    /// When another holder has such a lock.
    pub fn is_free(&self, path: &RelPath, tokens: &[Index]) -> Result<(), FileRefusal> {
        let hinders = |(token, lock): &(&Index, &Lock)| {
            !tokens.contains(token) && (path.is_within(&lock.path) || lock.path.is_within(path))
        };
        match self.held.iter().find(hinders) {
            Some((_, lock)) => Err(FileRefusal::Locked { path: lock.path.clone() }),
            None => Ok(()),
        }
    }

    /// Whether entries up to this one can have produced these locks.
    #[must_use]
    pub fn are_sound(&self, upto: Index) -> bool {
        let is_sound = |(token, lock): (&Index, &Lock)| {
            let is_granted = token.get() <= self.base.get().saturating_add(lock.renewed.get());
            is_granted && lock.renewed <= upto && LOCK_TTL_MS.contains(&lock.ttl_ms)
        };
        let is_base = self.base < Index::MAX && granted_at(self.base) == Index::ZERO;
        is_base && self.bytes() <= LOCKS_BYTES_MAX && self.held.iter().all(is_sound)
    }

    fn bytes(&self) -> usize {
        self.held.values().map(bytes_of).sum()
    }
}

fn bytes_of(lock: &Lock) -> usize {
    lock.path.as_bytes().len() + LOCK_BYTES
}

fn bounded(ttl_ms: u64) -> u64 {
    let range: RangeInclusive<u64> = LOCK_TTL_MS;
    ttl_ms.clamp(*range.start(), *range.end())
}

#[cfg(test)]
mod tests {
    use super::*;
    fn rel(path: &str) -> RelPath {
        RelPath::new(path).unwrap()
    }

    fn at(index: u64) -> Index {
        Index::new(index)
    }

    fn take(path: &str) -> LockOp {
        LockOp::Take { path: rel(path), ttl_ms: 5_000 }
    }

    /// The log index is the fencing token.
    #[test]
    fn a_path_is_locked_with_all_above_and_below() {
        let mut locks = Locks::default();
        assert_eq!(locks.apply(&take("a/b"), at(3)), Ok(Some(at(3))));
        let locked = Err(FileRefusal::Locked { path: rel("a/b") });
        for path in ["a/b", "a", "a/b/c/d", ""] {
            assert_eq!(locks.apply(&take(path), at(4)), locked.clone().map(|()| None), "{path}");
            assert_eq!(locks.is_free(&rel(path), &[]), locked);
            assert_eq!(locks.is_free(&rel(path), &[at(3)]), Ok(()));
        }
        for path in ["a/bc", "b", "a/a"] {
            assert_eq!(locks.is_free(&rel(path), &[]), Ok(()));
        }
        assert_eq!(
            locks.apply(&take("c"), at(3)),
            Err(FileRefusal::TooMuch),
            "one token, one lock"
        );
    }

    #[test]
    fn a_lock_ends_unless_its_holder_was_heard_since() {
        let mut locks = Locks::default();
        locks.apply(&take("a"), at(3)).unwrap();
        let renew = |path: &str, token| LockOp::Renew { path: rel(path), token, ttl_ms: 1 };
        assert_eq!(locks.apply(&renew("a", at(3)), at(5)), Ok(Some(at(3))));
        assert_eq!(locks.apply(&renew("b", at(3)), at(6)), Err(FileRefusal::NoLock));
        let expire = |renewed| LockOp::Expire { token: at(3), renewed };
        locks.apply(&expire(at(3)), at(7)).unwrap();
        assert_eq!(locks.are_held(&[at(3)]), Ok(()));
        locks.apply(&expire(at(5)), at(8)).unwrap();
        assert_eq!(locks.are_held(&[at(3)]), Err(FileRefusal::NoLock));
        assert_eq!(locks.apply(&renew("a", at(3)), at(9)), Err(FileRefusal::NoLock));
        let release = LockOp::Release { path: rel("a"), token: at(3) };
        assert_eq!(locks.apply(&release, at(9)), Ok(None), "it is given back already");
    }

    #[test]
    fn a_lock_from_before_a_recovery_only_keeps_others_out_until_it_ends() {
        let mut locks = Locks::default();
        locks.apply(&take("a"), at(3)).unwrap();
        locks.begin_epoch(1);
        let renew = LockOp::Renew { path: rel("a"), token: at(3), ttl_ms: 1 };
        assert_eq!(locks.apply(&renew, at(5)), Err(FileRefusal::NoLock));
        assert_eq!(locks.are_held(&[at(3)]), Err(FileRefusal::NoLock));
        assert_eq!(locks.apply(&take("a"), at(6)), Err(FileRefusal::Locked { path: rel("a") }));
        locks.apply(&LockOp::Expire { token: at(3), renewed: at(3) }, at(7)).unwrap();
        assert_eq!(locks.apply(&take("a"), at(8)), Ok(Some(at(10_000_000_000_008))));
        assert!(locks.are_sound(at(8)));
    }

    proptest::proptest! {
        /// Both sides of a recovery go on from the same entry, and each grants a lock on the same path.
        #[test]
        fn no_token_of_the_side_that_was_given_up_counts_or_is_higher(
            epoch in 0_u32..900,
            old_entry in 1..TOKENS_PER_EPOCH,
            new_entry in proptest::option::of(1..TOKENS_PER_EPOCH),
        ) {
            let new_entry = at(new_entry.unwrap_or(old_entry));
            let mut old = Locks::default();
            old.begin_epoch(epoch);
            let mut new = old.clone();
            new.begin_epoch(epoch + 1);
            let stale = old.apply(&take("a"), at(old_entry)).unwrap().unwrap();
            let token = new.apply(&take("a"), new_entry).unwrap().unwrap();
            assert!(stale < token && token.get() < 1 << 53);
            assert_eq!(granted_at(token), new_entry);
            let renew = LockOp::Renew { path: rel("a"), token: stale, ttl_ms: 1 };
            assert_eq!(new.apply(&renew, new_entry.next()), Err(FileRefusal::NoLock));
            new.apply(&LockOp::Release { path: rel("a"), token: stale }, new_entry.next()).unwrap();
            assert_eq!(new.are_held(&[token]), Ok(()));
        }
    }

    #[test]
    fn locks_are_bounded() {
        let mut locks = Locks::default();
        let long = |n: u64| take(&format!("{n}/{}", vec!["x".repeat(200); 15].join("/")));
        let refused = (1..99).find(|n| locks.apply(&long(*n), at(*n)) == Err(FileRefusal::TooMuch));
        assert!(refused.is_some_and(|count| count > 10) && locks.are_sound(at(99)));
        assert!(!locks.are_sound(at(9)), "of the future");
    }
}
