//! Rows whose changes were just committed: they have *landed*.
//!
//! They are collected while the outcomes of an entry are linked, and compared with the log only when the whole entry
//! has been taken in.

use crate::placed::LocalId;
use crate::placed::journal::DiskFacts;

/// Rows of this disk whose changes an entry committed, until they are compared again.
#[derive(Debug, Default)]
pub(super) struct LandedRows {
    /// Rows of which the log has all that was proposed, each with those facts. If a row is queued again with the same
    /// facts, its proposal has made no progress.
    pub(super) whole: Vec<(LocalId, DiskFacts)>,
    /// Rows that have only given up their former names. Their contents follow in a later change.
    pub(super) names: Vec<LocalId>,
}
