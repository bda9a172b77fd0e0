//! Rows whose changes were just committed: they have *landed*.
//!
//! They are collected while the outcomes of an entry are linked, and compared with the log only when the whole entry
//! has been taken in. Before that, a row whose outcome is not linked yet still has its former base, and would look
//! unsent.

use crate::placed::LocalId;
use crate::placed::journal::DiskFacts;

/// Rows of this disk whose changes an entry committed, until they are compared again.
#[derive(Debug, Default)]
pub(super) struct LandedRows {
    /// Rows of which the log has all that was proposed, each with those facts. If a row is queued again with the same
    /// facts, its proposal has made no progress. Such rounds are counted, so that a loop is slowed down.
    pub(super) whole: Vec<(LocalId, DiskFacts)>,
    /// Rows of which only the rename was sent, because another row needed the former name. Their contents follow in a
    /// later change, so being queued again is no lack of progress for them.
    pub(super) names: Vec<LocalId>,
}
