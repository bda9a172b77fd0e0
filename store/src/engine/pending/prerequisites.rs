//! The deletions that have to be committed before a directory is moved or made readable.

use pickbox_types::name::Name;

use crate::placed::LocalId;

/// What the change of one directory depends on. The rows are collected once, so later deletions do not prolong the
/// wait.
#[derive(Debug)]
pub(in crate::engine) enum Prerequisites {
    /// The watcher had reported all deletions below the directory when it was moved. They are not collected yet.
    Reported,
    /// They are being collected, or waited for.
    Search(DeletionSearch),
}

/// A search for deleted files below a directory, which goes on over several drafts if the directory is large.
#[derive(Debug, Default)]
pub(in crate::engine) struct DeletionSearch {
    /// Directories that are still to be searched, each with the last name that was checked.
    pub(in crate::engine) directories: Vec<(LocalId, Option<Name>)>,
    /// Rows that were found deleted and may not be committed yet.
    pub(in crate::engine) rows: Vec<LocalId>,
    /// When the search last went on, in milliseconds of this run.
    pub(in crate::engine) searched_ms: u64,
}
