//! The deletions that have to be committed before a directory is moved or made readable.
//!
//! After `rm private/*; chmod 755 private`, no other host may show the deleted files with the new permissions. But
//! deletions reach the log later than other changes, so the directory waits for them. `deletions/emptied.rs` does the
//! search, a step in each *draft* (an attempt to build the next proposal).

use pickbox_types::name::Name;

use crate::placed::LocalId;

/// What the change of one directory depends on. The rows are collected once, so later deletions do not prolong the
/// wait.
#[derive(Debug)]
pub(in crate::engine) enum Prerequisites {
    /// The watcher had reported all deletions below the directory when it was moved. So they can be collected from the
    /// pending work, without a search of the directory. That has not happened yet. The watcher vouches for this only at
    /// a rename of which it saw both halves, and not at a change of permissions.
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
    /// When the search last went on, in milliseconds of this run. The wait for deletions that the watcher has not
    /// reported is limited from then on, since such a report may never come. The directory then goes ahead of them.
    /// Deletions that the engine knows are awaited without a limit.
    pub(in crate::engine) searched_ms: u64,
}
