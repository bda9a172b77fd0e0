//! The changes of a directory in their order. They tell a copy what was renamed, and what must appear first.

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::HistoryKey;
use pickbox_types::name::RelPath;
use pickbox_types::past::PastChange;
use pickbox_types::record::Body;
use serde::{Deserialize, Serialize};

/// A request for one page of changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct OrderQuery {
    /// The changes are those after this entry,
    pub since: Index,
    /// and up to this one.
    pub until: Index,
    /// The `next` of the page before.
    pub after: Option<HistoryKey>,
}

/// Some changes, the oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrderPage {
    /// The changes. There may be none though more follow.
    pub changes: Vec<OrderedChange>,
    /// The `after` of the next page; `None` on the last one.
    pub next: Option<HistoryKey>,
}

/// One change, with paths from the top of the directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OrderedChange {
    /// The entry at this path was created, changed or removed.
    Edit(RelPath),
    /// A directory was moved. The moves of one log entry happen at once.
    Move {
        /// That entry.
        index: Index,
        /// The path before it; `None` if that is outside.
        from: Option<RelPath>,
        /// The path after it; `None` if that is outside.
        to: Option<RelPath>,
    },
}

impl OrderedChange {
    /// A change of the folder as it is seen from within a directory. It has no path from outside.
    #[must_use]
    pub fn within(directory: &RelPath, change: &PastChange) -> Vec<Self> {
        let inside = |path: &RelPath| path.rebased(directory, &RelPath::root());
        let is_directory = change.after.as_ref().is_some_and(|it| it.body == Body::Directory);
        let Some(from) = change.from.as_ref().filter(|_| is_directory) else {
            let paths = change.from.iter().chain([&change.path]);
            return paths.filter_map(inside).map(Self::Edit).collect();
        };
        let end = |path| inside(path).or_else(|| directory.is_within(path).then(RelPath::root));
        let (index, from, to) = (change.key.index, end(from), end(&change.path));
        Vec::from_iter((from.is_some() || to.is_some()).then_some(Self::Move { index, from, to }))
    }
}

/// A file or symlink that has left the tree because it is ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UntrackedFile {
    /// Its last path, from the top of the directory.
    pub path: RelPath,
    /// Its last content, if it is a file.
    pub content: Option<ContentId>,
}

impl UntrackedFile {
    /// The file that a change has ended, as it is seen from within a directory.
    #[must_use]
    pub fn within(directory: &RelPath, change: &PastChange) -> Option<Self> {
        let content = match change.before.as_ref()?.body {
            Body::Directory => return None,
            Body::File { content, .. } => Some(content),
            Body::Symlink { .. } => None,
        };
        Some(Self { path: change.path.rebased(directory, &RelPath::root())?, content })
    }
}

/// Some of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UntrackedPage {
    /// The files. There may be none though more follow.
    pub files: Vec<UntrackedFile>,
    /// The `after` of the next page; `None` on the last one.
    pub next: Option<HistoryKey>,
}
