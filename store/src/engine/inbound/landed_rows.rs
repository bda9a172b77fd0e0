//! Rows whose changes were just committed.

use crate::placed::LocalId;

/// Rows of this disk whose changes an entry committed, until they are compared again.
#[derive(Debug, Default)]
pub(super) struct LandedRows {
    /// The log has all that was seen of them.
    pub(super) whole: Vec<LocalId>,
    /// The log has only their names.
    pub(super) names: Vec<LocalId>,
}
