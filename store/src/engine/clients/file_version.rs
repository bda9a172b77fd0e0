//! One type for a version of a file, whether it is current (a `Record`) or was replaced or deleted (a `HistoryRow`). So
//! reads and restores treat both alike.

use pickbox_raft_core::ids::Index;
use pickbox_types::content_id::ContentId;
use pickbox_types::history_rows::HistoryRow;
use pickbox_types::record::{Attributes, Body, Record};
use pickbox_types::time::Time;

/// A version, current or from the history.
#[derive(Clone, Debug)]
pub(in crate::engine) struct FileVersion {
    pub(super) body: Body,
    pub(super) attributes: Attributes,
    /// The entry that made it.
    pub(super) made: Index,
}

impl FileVersion {
    pub(super) fn of_row(row: HistoryRow) -> Self {
        Self { body: row.body, attributes: row.attributes, made: row.made }
    }

    pub(super) fn of_record(record: Record) -> Self {
        let made = record.made();
        Self { body: record.body, attributes: record.attributes, made }
    }
}

/// The content of a file and its size; no content for directories and links.
pub(super) fn content_of(body: &Body) -> (Option<ContentId>, u64) {
    match body {
        Body::File { size, content } => (Some(*content), *size),
        Body::Directory | Body::Symlink { .. } => (None, 0),
    }
}

/// The modification time that clients see. Directories have none here: theirs changes with every file that is written
/// into them, and is no part of a version.
pub(super) fn mtime_of(body: &Body, mtime: Time) -> Option<Time> {
    (*body != Body::Directory).then_some(mtime)
}
