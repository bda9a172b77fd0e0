//! Deletions: whether a file that left its place was deleted, and whether the deletion may be proposed.
//!
//! - `vanish` waits whether the file turns up under another name.
//! - `weigh` decides whether the recent deletions are too many, by the rule in `store/types/src/breaker.rs`. It is
//!   called before each proposal.
//! - `holds` keeps deletions that are too many until a person approves or rejects them. `held_deletions` is their
//!   state in memory; each row stores its own hold.
//! - `escaped` restores the first file of a rejected mass deletion, which did not wait.
//! - `emptied` delays changes of directories above deletions.
//! - `git` finds deletions that git made itself.

mod emptied;
mod emptied_directories;
mod escaped;
mod git;
pub(super) mod held_deletions;
mod holds;
mod repositories;
mod tick;
mod vanish;
mod weigh;

use std::collections::BTreeMap;

use self::emptied_directories::EmptiedDirectories;
use self::held_deletions::HeldDeletions;
use self::repositories::Repositories;
use crate::breaker::HoldRule;
use crate::placed::LocalId;

/// A file that lost its place to another one may be found elsewhere for this time. Then it counts as deleted.
pub(super) const MISSING_MS: u64 = 500;

/// The state of deletions that are not committed yet.
#[derive(Debug)]
pub(super) struct Deletions {
    emptied: EmptiedDirectories,
    pub(super) held: HeldDeletions,
    repositories: Repositories,
    /// Rows whose files left their place, and when they count as deleted.
    pub(super) missing: BTreeMap<LocalId, u64>,
}

impl Deletions {
    pub(super) fn new(rule: HoldRule) -> Self {
        Self {
            emptied: EmptiedDirectories::default(),
            held: HeldDeletions::by(rule),
            repositories: Repositories::default(),
            missing: BTreeMap::new(),
        }
    }

    /// Missing rows whose time is over.
    fn overdue(&self, now_ms: u64) -> Vec<LocalId> {
        let overdue = self.missing.iter().filter(|(_, at_ms)| **at_ms <= now_ms);
        overdue.map(|(id, _)| *id).collect()
    }

    /// Whether any deletion waits for time only.
    fn waits_for_time(&self, now_ms: u64) -> bool {
        !self.missing.is_empty()
            || self.held.fresh_count() > 0
            || self.emptied.waits_for_time(now_ms)
    }
}
