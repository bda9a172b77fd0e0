//! What the rules mean for one row.

use pickbox_types::record::Body;
use pickbox_types::stat::Kind;

use crate::placed::Placed;

/// What the rules mean for a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IgnoreState {
    /// It is compared and replicated.
    Replicated,
    /// It is ignored, and the log still has it. Before level 9 also if the log had it.
    Dormant,
    /// It is ignored, and not in the log.
    Untracked,
    /// A user moved it to an ignored path.
    MovedAway,
}

/// Whether a row is a directory, as far as rules for directories go.
pub(super) fn is_directory(row: &Placed) -> bool {
    match (&row.seen, &row.base) {
        (Some(seen), _) => seen.stat.kind == Kind::Directory,
        (None, Some(base)) => base.view.body == Body::Directory,
        (None, None) => false,
    }
}
