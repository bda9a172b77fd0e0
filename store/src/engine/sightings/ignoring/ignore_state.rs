//! What the rules mean for one row.

use pickbox_types::record::Body;
use pickbox_types::stat::Kind;

use crate::placed::Placed;

/// What the rules mean for a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum IgnoreState {
    /// It is compared and replicated.
    Replicated,
    /// It is ignored, and the log still has it. The row stays as it is, and is neither proposed nor placed. If the rule
    /// goes, its base tells which side has changed. This is also the state if the log has deleted it before level 9.
    /// (The *level* says which features all nodes have. Below 9, ignored files do not leave the log's tree.) That
    /// deletion was a user's, and without the row the file would be sent again as a new one when the rule goes.
    Dormant,
    /// It is ignored, and not in the log. The row is dropped, and the file stays on this disk.
    Untracked,
    /// A user moved it to an ignored path. For the other hosts that is a deletion.
    MovedAway,
}

/// Whether a row is a directory, which decides whether a rule such as `build/` matches it. A file that is gone has the
/// kind of its base, so that the same rules match its deletion.
pub(super) fn is_directory(row: &Placed) -> bool {
    match (&row.seen, &row.base) {
        (Some(seen), _) => seen.stat.kind == Kind::Directory,
        (None, Some(base)) => base.view.body == Body::Directory,
        (None, None) => false,
    }
}
