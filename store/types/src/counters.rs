//! Counters of the store since its start. They are for measuring; no decision uses them.

use std::collections::BTreeSet;

use pickbox_support::histogram::Histogram;

use crate::cut_part::CutPart;
use crate::files::{Step, Transaction};
use crate::op::{Change, Op, Outcome};
use crate::record::Body;

/// Counts and times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Versions of files that the log brought, from any node.
    pub files: u64,
    /// Files, directories and symlinks that the log deleted.
    pub deleted: u64,
    /// Bytes of those versions.
    pub bytes: u64,
    /// Time of the newest change by its node's clock: milliseconds since 1970, 0 for none.
    pub last_change_ms: u64,
    /// Changes that lost a conflict.
    pub conflicts: u64,
    /// Number of times that deletions were held for a person to decide.
    pub holds: u64,
    /// Number of times that a file became blocked from being placed, or for a new reason.
    pub blocked: u64,
    /// Number of times that content could not be fetched.
    pub fetch_failures: u64,
    /// Log positions at which another node had another root digest.
    pub digest_differences: u64,
    /// Number of times that the store had to stop for lack of disk space.
    pub space_shortages: u64,
    /// Time from finding a change in this folder to its commit.
    pub committed: Histogram,
    /// Time to apply each entry to the index.
    pub applied: Histogram,
}

impl Counters {
    /// Counts the outcomes of a change.
    pub fn change(&mut self, change: &Change, outcomes: &[Outcome]) {
        self.last_change_ms = self.last_change_ms.max(change.wall_ms);
        // When names are swapped, a file passes over a name that is taken. Only its last move can lose a conflict.
        let mut moved_later = BTreeSet::new();
        for (op, outcome) in change.ops.iter().zip(outcomes).rev() {
            if !matches!(op, Op::Move { id, .. } if !moved_later.insert(*id)) {
                self.operation(op, outcome);
            }
        }
    }

    fn operation(&mut self, op: &Op, outcome: &Outcome) {
        match outcome {
            Outcome::Conflict { .. } | Outcome::History { .. } => self.conflicts += 1,
            Outcome::Done(_) | Outcome::Merged(_) | Outcome::Transacted => {}
            _ => return,
        }
        for (_, new) in op.brings() {
            if let Body::File { size, .. } = new.body {
                self.files += 1;
                self.bytes = self.bytes.saturating_add(size);
            }
        }
        self.deleted += match op {
            Op::Delete { .. } => 1,
            Op::Transact(Transaction { steps, .. }) | Op::Cut(CutPart { steps, .. }) => {
                steps.iter().map(|step| u64::from(matches!(step, Step::Remove(_)))).sum()
            }
            _ => 0,
        };
    }
}
