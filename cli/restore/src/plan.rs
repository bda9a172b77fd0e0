//! What a restore or an undo will do, and what it leaves.

use pickbox_types::files::Step;
use pickbox_types::name::RelPath;
use pickbox_types::record::Body;
use pickbox_types::restoring::FileData;

/// The tasks in their order, and the paths that stay as they are.
#[derive(Debug, Default)]
pub struct Plan {
    /// The tasks.
    pub tasks: Vec<Task>,
    /// The paths that they leave.
    pub left: Vec<LeftPath>,
}

/// Steps that take effect together or not at all.
#[derive(Clone, Debug, Default)]
pub struct Task {
    /// The steps.
    pub steps: Vec<Step>,
    /// What they do; nothing if they only set the time of a directory.
    pub changes: Vec<PathChange>,
    /// The size and the version of each file whose bytes it replaces or removes.
    pub displaced: Vec<(u64, u64)>,
}

/// What happens to a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verb {
    /// Nothing was there.
    Create,
    /// It gets other bytes, or another target.
    Replace,
    /// It only gets another mode, owner, time or extended attributes.
    Adjust,
    /// It only gets this name.
    Rename,
    /// It is deleted.
    Remove,
}

/// One line of the report.
#[derive(Clone, Debug)]
pub struct PathChange {
    /// What happens.
    pub verb: Verb,
    /// The path afterwards, or that of a removed item before the restore.
    pub path: RelPath,
    /// The path before the restore, if the item is renamed.
    pub from: Option<RelPath>,
    /// The item afterwards, or the removed one.
    pub data: FileData,
    /// An index at which it had these data.
    pub version: u64,
}

impl PathChange {
    /// The size of the item, if it is a regular file.
    #[must_use]
    pub fn size(&self) -> Option<u64> {
        size(&self.data)
    }

    /// The content that is written, if one is.
    #[must_use]
    pub fn written(&self) -> Option<&Body> {
        matches!(self.verb, Verb::Create | Verb::Replace).then_some(&self.data.body)
    }
}

/// The size of a regular file.
pub(crate) fn size(data: &FileData) -> Option<u64> {
    if let Body::File { size, .. } = data.body { Some(size) } else { None }
}

/// A path that is left as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftPath {
    /// Its path.
    pub path: RelPath,
    /// Why.
    pub reason: LeftReason,
    /// The node and the time of the change in the way, if that is known.
    pub by: Option<(String, u64)>,
}

impl LeftPath {
    /// One for which no change is named.
    #[must_use]
    pub fn new(path: RelPath, reason: LeftReason) -> Self {
        Self { path, reason, by: None }
    }
}

/// Why a path is left as it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeftReason {
    /// It has not changed.
    Same,
    /// There was nothing at that moment.
    Newer,
    /// The same, and it gives up this path to the former item.
    MovedAside(RelPath),
    /// A directory has its name now.
    IsDirectory,
    /// A file has its name now, or that of a directory above it.
    FileInTheWay,
    /// Other work has changed it after the selected change.
    Changed,
    /// Other work has deleted it.
    Deleted,
    /// It is other work, in a directory that would be removed.
    InDirectory,
    /// Another item has its former name, or that of its former directory.
    NameTaken,
    /// It is a git repository, of which only a part would be taken back.
    Repository,
}
