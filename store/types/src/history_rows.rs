//! The list of displaced versions. It is agreed state, and only the log prunes it. The bytes are
//! not agreed: each node keeps what it can.

use pickbox_raft_core::ids::{Index, NodeId};
use serde::{Deserialize, Serialize};

use crate::content_id::ContentId;
use crate::kept_cuts::KeptCuts;
use crate::name::RelPath;
use crate::record::{Attributes, Body, FileId, VersionVector};
use crate::services::Services;

/// How long a displaced version stays in the list: 30 days by the wall clocks of the node that
/// displaced it and of the leader. A node keeps the bytes no longer than that either.
pub const HISTORY_KEPT_MS: u64 = 30 * 24 * 60 * 60 * 1000;
/// Most displaced versions in the list; beyond that the oldest are removed before their 30 days.
pub const HISTORY_ROWS_MAX: u64 = 1_000_000;
/// Most rows that one `PruneHistory` removes, at about 50 us each. The leader proposes another
/// while there are more.
pub const PRUNE_ROWS_MAX: usize = 1_000;

/// Identifies a row: the entry that displaced the version, and a counter within that entry.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct HistoryKey {
    /// The entry.
    pub index: Index,
    /// Counts the versions that the entry displaced, from 0.
    pub ordinal: u32,
}

impl HistoryKey {
    /// Twelve bytes that sort like the keys.
    #[must_use]
    pub fn to_bytes(self) -> [u8; 12] {
        let mut bytes = [0; 12];
        let (index, ordinal) = bytes.split_at_mut(8);
        index.copy_from_slice(&self.index.get().to_be_bytes());
        ordinal.copy_from_slice(&self.ordinal.to_be_bytes());
        bytes
    }

    /// The key in these bytes.
    #[must_use]
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (index, ordinal) = bytes.split_first_chunk::<8>()?;
        let ordinal: [u8; 4] = ordinal.try_into().ok()?;
        Some(Self {
            index: Index::new(u64::from_be_bytes(*index)),
            ordinal: u32::from_be_bytes(ordinal),
        })
    }
}

/// Why a version is not current any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    /// Another content took its place.
    Replaced,
    /// The file was deleted.
    Deleted,
    /// It lost a conflict where no copy may be made (below `.git`), and never was current.
    Lost,
}

/// One displaced version of a file or symlink.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HistoryRow {
    /// Its place in the list.
    pub key: HistoryKey,
    /// The file; for [`Reason::Lost`] the one that won.
    pub file: FileId,
    /// The path at that time; of a path over `PATH_BYTES_MAX` only the lower part.
    pub path: RelPath,
    /// Its kind and content.
    pub body: Body,
    /// Its mode, time, owner and extended attributes.
    pub attributes: Attributes,
    /// Its version.
    pub version: VersionVector,
    /// The node that made it.
    pub author: NodeId,
    /// The entry that made it.
    pub made: Index,
    /// The node that displaced it.
    pub displaced_by: NodeId,
    /// That node's wall clock at that time, in milliseconds since 1970.
    pub wall_ms: u64,
    /// Why it was displaced.
    pub reason: Reason,
}

impl HistoryRow {
    /// The content, if it was a regular file.
    #[must_use]
    pub fn content(&self) -> Option<ContentId> {
        match self.body {
            Body::File { content, .. } => Some(content),
            _ => None,
        }
    }

    /// Whether a kept cut of a service has this version.
    #[must_use]
    pub fn is_in_cut(&self, cuts: &KeptCuts, services: &Services) -> bool {
        cuts.first_in(self.made..self.key.index).is_some()
            && services.position_above(&self.path).is_some()
    }

    /// Whether this version was current when entry `index` had just been applied.
    #[must_use]
    pub fn was_current_at(&self, index: Index) -> bool {
        self.reason != Reason::Lost && self.made <= index && index < self.key.index
    }
}

/// Selects the rows to list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HistoryFilter<'a> {
    /// Rows of files that were at this path.
    Path(&'a RelPath),
    /// Rows of this file.
    File(FileId),
    /// Rows with this content.
    Content(ContentId),
    /// Rows of versions that lost a conflict and never were current.
    Lost,
}

impl HistoryFilter<'_> {
    /// The common prefix of these rows' keys in the table of keys.
    #[must_use]
    pub fn prefix(&self) -> Vec<u8> {
        match self {
            Self::Content(content) => [b"c".as_slice(), &content.0].concat(),
            Self::Lost => b"l".to_vec(),
            Self::File(file) => [b"f".as_slice(), &file.to_bytes()].concat(),
            // A path holds no zero byte, so no prefix is the start of another.
            Self::Path(path) => [b"p".as_slice(), path.as_bytes(), b"\0"].concat(),
        }
    }
}

/// The prefix of the keys that list rows by age.
pub const BY_TIME: &[u8] = b"t";

/// The keys by which a row can be found.
#[must_use]
pub fn keys_of(row: &HistoryRow) -> Vec<Vec<u8>> {
    let mut keys = vec![
        HistoryFilter::File(row.file).prefix(),
        HistoryFilter::Path(&row.path).prefix(),
        [BY_TIME, &row.wall_ms.to_be_bytes()].concat(),
    ];
    keys.extend(row.content().map(|content| HistoryFilter::Content(content).prefix()));
    keys.extend((row.reason == Reason::Lost).then(|| HistoryFilter::Lost.prefix()));
    for key in &mut keys {
        key.extend_from_slice(&row.key.to_bytes());
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_keep_their_order_as_bytes() {
        let key = |index, ordinal| HistoryKey { index: Index::new(index), ordinal };
        let keys = [key(0, 0), key(0, 1), key(1, 0), key(256, 3), key(u64::MAX, u32::MAX)];
        assert!(keys.is_sorted_by_key(|key| key.to_bytes()));
        for key in keys {
            assert_eq!(HistoryKey::from_bytes(&key.to_bytes()), Some(key));
        }
        assert_eq!(HistoryKey::from_bytes(&[0; 11]), None);
        assert_eq!(HistoryKey::from_bytes(&[0; 13]), None);
    }
}
