//! The mark on the top of a folder, which names its cluster even while the daemon is stopped.

use std::path::Path;

use pickbox_admin::advice::{Adviser, FolderId};

/// The extended attribute: `pickbox 1 CLUSTER NODE` (docs/internals/format.md).
const MARK: &str = "user.pickbox";

/// The cluster and the number of the member that the mark on a directory names.
#[must_use]
pub fn mark_of(top: &Path) -> Option<(String, u64)> {
    let mut mark = [0_u8; 256];
    let length = rustix::fs::getxattr(top, MARK, &mut mark).ok()?;
    let text = str::from_utf8(mark.get(..length)?).ok()?;
    let mut words = text.strip_prefix("pickbox 1 ")?.split(' ');
    Some((words.next()?.to_owned(), words.next()?.parse().ok()?))
}

/// Whether a directory is marked as a folder of the cluster with this id.
#[must_use]
pub fn has_id(top: &Path, id: FolderId<'_>) -> bool {
    mark_of(top).is_some_and(|(cluster, _)| id.is_of(&cluster))
}

/// The adviser for a folder of this host, without asking its daemon.
#[must_use]
pub fn adviser_of(top: &Path) -> Adviser {
    let cluster_id = mark_of(top).map_or_default(|(cluster, _)| cluster);
    Adviser { folder: Some(top.to_owned()), cluster_id, ..Adviser::default() }
}
