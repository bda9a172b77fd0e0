//! The parts of the transactions with which `pickbox restore` and `pickbox undo` take changes back.

use pickbox_raft_core::ids::Index;
use serde::{Deserialize, Serialize};

use crate::content_id::ContentId;
use crate::record::{Attributes, Body, FileId};
use crate::time::Time;

/// Most files of one transaction that may be too large for the log entry. Each stays on offer until a majority holds
/// all of them, and the number of open offers is limited: more would wait for each other forever.
pub const VERSIONS_AHEAD_MAX: usize = 48;

/// All of a file, symlink or directory but its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileData {
    /// Its kind and content.
    pub body: Body,
    /// Its attributes. The time of a directory is zero.
    pub attributes: Attributes,
}

impl FileData {
    /// Leaves out the time of a directory, which is no part of its state.
    #[must_use]
    pub fn new(body: Body, mut attributes: Attributes) -> Self {
        if body == Body::Directory {
            attributes.mtime = Time::default();
        }
        Self { body, attributes }
    }
}

/// A short hash of a file's identity, content and attributes. Unlike a version, it changes with the mode and the
/// owner, and not with the name of the file or of a directory above it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateHash(pub u64);

impl StateHash {
    /// The hash of a file in this state.
    #[must_use]
    pub fn of(id: FileId, data: &FileData) -> Self {
        // These types always encode.
        let ContentId(hash) = ContentId::of(&postcard::to_vec(&(id, data)).unwrap_or_default());
        Self(u64::from_be_bytes(hash.first_chunk().copied().unwrap_or_default()))
    }
}

/// Says that a transaction is part of a job: one restore or undo, over all its runs. The past keeps the mark with
/// each change, so that any node can continue the job or take it back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobMark {
    /// A hash of the command's arguments.
    pub command: u32,
    /// The newest index when the job began.
    pub began: Index,
    /// The job takes back changes after this index.
    pub after: Index,
    /// The job takes back changes up to this index.
    pub upto: Index,
    /// Whether this transaction ends the job.
    pub is_last: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hash decides whether an entry is applied, so all versions must compute the same one.
    #[test]
    fn the_hash_of_a_state_is_fixed() {
        let id = FileId { epoch: 0, index: Index::new(7), ordinal: 1 };
        let mtime = Time { secs: 5, nanos: 0 };
        let attributes = Attributes { mode: 0o100, mtime, ..Attributes::default() };
        let ContentId(hash) = ContentId::of(&[0, 7, 1, 1, 0o100, 0, 0, 0, 0]);
        let StateHash(short) = StateHash::of(id, &FileData::new(Body::Directory, attributes));
        assert_eq!(short.to_be_bytes(), hash[..8]);
    }
}
