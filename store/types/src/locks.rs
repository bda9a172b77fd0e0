//! Locks that programs hold on paths. They are agreed state, so every node refuses the same writes.
//!
//! The index of the entry that grants a lock is its token. A write must show tokens of locks that
//! are still held, so a program that lost its lock without noticing writes nothing. Time plays no
//! part here: the leader measures it, and proposes the end of a lock in an entry.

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
    /// Takes a lock. An entry grants one lock at most, since its index is the token.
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
pub struct Locks(BTreeMap<Index, Lock>);

impl Locks {
    /// All locks with their tokens.
    pub fn iter(&self) -> impl Iterator<Item = (Index, &Lock)> {
        self.0.iter().map(|(token, lock)| (*token, lock))
    }

    /// The lock with this token.
    #[must_use]
    pub fn get(&self, token: Index) -> Option<&Lock> {
        self.0.get(&token)
    }

    /// Whether none is held.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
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
                if self.0.contains_key(&at) || self.bytes() + bytes_of(&lock) > LOCKS_BYTES_MAX {
                    return Err(FileRefusal::TooMuch);
                }
                self.0.insert(at, lock);
                Ok(Some(at))
            }
            LockOp::Renew { path, token, ttl_ms } => {
                let lock = self.0.get_mut(token).filter(|lock| lock.path == *path);
                let lock = lock.ok_or(FileRefusal::NoLock)?;
                (lock.ttl_ms, lock.renewed) = (bounded(*ttl_ms), at);
                Ok(Some(*token))
            }
            LockOp::Release { path, token } => {
                self.0.retain(|held, lock| held != token || lock.path != *path);
                Ok(None)
            }
            LockOp::Expire { token, renewed } => {
                self.0.retain(|held, lock| held != token || lock.renewed != *renewed);
                Ok(None)
            }
        }
    }

    /// Whether all of these are held.
    ///
    /// # Errors
    /// When one of them has ended.
    pub fn are_held(&self, tokens: &[Index]) -> Result<(), FileRefusal> {
        let held = tokens.iter().all(|token| self.0.contains_key(token));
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
        match self.0.iter().find(hinders) {
            Some((_, lock)) => Err(FileRefusal::Locked { path: lock.path.clone() }),
            None => Ok(()),
        }
    }

    /// Whether entries up to this one can have produced these locks.
    #[must_use]
    pub fn are_sound(&self, upto: Index) -> bool {
        let is_sound = |(token, lock): (&Index, &Lock)| {
            *token <= lock.renewed && lock.renewed <= upto && LOCK_TTL_MS.contains(&lock.ttl_ms)
        };
        self.bytes() <= LOCKS_BYTES_MAX && self.0.iter().all(is_sound)
    }

    fn bytes(&self) -> usize {
        self.0.values().map(bytes_of).sum()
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
    fn locks_are_bounded() {
        let mut locks = Locks::default();
        let long = |n: u64| take(&format!("{n}/{}", vec!["x".repeat(200); 15].join("/")));
        let refused = (1..99).find(|n| locks.apply(&long(*n), at(*n)) == Err(FileRefusal::TooMuch));
        assert!(refused.is_some_and(|count| count > 10) && locks.are_sound(at(99)));
        assert!(!locks.are_sound(at(9)), "of the future");
    }
}
